//! Replays the append journal into segments, whose names repeat between logs and machines.

use std::path::Path;

use super::frame::FrameHeader;
use super::salvage;
use crate::disk::{self, Disk, FileAppends, Replayed};
use crate::error::{IoContext, StorageError};

/// Like `JournaledDisk::replay`, but writes no frame into a segment that it does not belong to.
pub fn replay_into_segments(disk: &dyn Disk, root: &Path) -> Result<Replayed, StorageError> {
    disk::replay(disk, root, is_of_other_segment)
}

fn is_of_other_segment(
    disk: &dyn Disk,
    path: &Path,
    appends: &FileAppends,
) -> Result<bool, StorageError> {
    if !disk.try_exists(path).io_context("look up", path)? {
        return Ok(false);
    }
    let Some(header) = salvage::read_header(&*salvage::open(disk, path)?, path)? else {
        return Ok(false);
    };
    // A frame is written with one call, so an append never starts inside a payload.
    let named = Vec::from_iter(appends.iter().filter_map(|(_, it)| FrameHeader::identity_of(it)));
    Ok(!named.is_empty() && !named.contains(&header.identity()))
}
