//! The `start` file, which records the log's first segment once older ones were dropped.
//!
//! Segments with a lower sequence number are ignored from then on, even if they reappear after a
//! crash.

use std::path::Path;

use crate::disk::Disk;
use crate::error::StorageError;
use crate::small_file::{StagedFile, read_small_file};

pub(super) const FILE: &str = "start";
const MAGIC: [u8; 8] = *b"HWSTART\0";
const VERSION: u32 = 1;

/// Stages the file. The caller syncs and installs it.
pub(super) fn stage(
    disk: &dyn Disk,
    dir: &Path,
    sequence: u64,
) -> Result<StagedFile, StorageError> {
    StagedFile::write(disk, &dir.join(FILE), MAGIC, VERSION, &sequence.to_le_bytes())
}

/// The sequence of the first segment, if older ones were ever dropped.
pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<u64>, StorageError> {
    let path = dir.join(FILE);
    let Some((_, body)) = read_small_file(disk, &path, MAGIC, VERSION)? else { return Ok(None) };
    match body.first_chunk() {
        Some(sequence) if body.len() == 8 => Ok(Some(u64::from_le_bytes(*sequence))),
        _ => Err(StorageError::corrupt(&path, 0, "wrong length")),
    }
}
