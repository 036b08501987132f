//! Tells a segment that was moved away from one that its log has dropped.

use std::path::Path;

use super::recovery::visible_segments;
use super::segment::parse_file_name;
use super::start_file;
use crate::disk::Disk;
use crate::error::StorageError;

/// Returns whether the missing file at `path` is a segment that its log still needs. That is
/// assumed if the log is missing or damaged.
pub(crate) fn lacks_segment(disk: &dyn Disk, path: &Path) -> Result<bool, StorageError> {
    let name = path.file_name().and_then(|name| parse_file_name(name.to_str()?, "log"));
    let (Some(dir), Some((sequence, first_index))) = (path.parent(), name) else {
        return Ok(false);
    };
    match was_dropped(disk, dir, sequence, first_index) {
        Ok(was_dropped) => Ok(!was_dropped),
        Err(StorageError::Corrupt { .. } | StorageError::NotFound { .. }) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Returns whether a segment precedes the start of the log, or a truncation has superseded it.
fn was_dropped(
    disk: &dyn Disk,
    dir: &Path,
    sequence: u64,
    first_index: u64,
) -> Result<bool, StorageError> {
    if start_file::read(disk, dir)?.is_some_and(|start| sequence < start) {
        return Ok(true);
    }
    let visible = visible_segments(disk, dir)?;
    let precedes_reset = visible.first().is_some_and(|(first, _)| sequence < *first);
    let supersedes = |(later, from): &(u64, u64)| *later > sequence && *from <= first_index;
    Ok(precedes_reset || visible.iter().any(supersedes))
}
