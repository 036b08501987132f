//! Restores the journaled appends at startup.

use std::collections::BTreeMap;
use std::path::{Component, Path};
use std::sync::Arc;

use super::FILE_NAMES;
use super::record::{self, Contents, Piece};
use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StorageError};

/// The maximum number of files that replay opens before it syncs and closes them.
const OPEN_FILES_MAX: usize = 256;

/// Replays the journal into the files and syncs them. Returns the latest generation.
pub(super) fn replay(disk: &dyn Disk, root: &Path) -> Result<u64, StorageError> {
    let mut halves = Vec::new();
    for name in FILE_NAMES {
        let path = root.join(name);
        if disk.exists(&path) {
            halves.push(record::read(&*disk.open(&path, 0).io_context("open", &path)?, &path)?);
        }
    }
    halves.sort_by_key(|half| half.generation);
    let mut by_file: BTreeMap<&Path, Vec<Piece<'_>>> = BTreeMap::new();
    for piece in halves.iter().flat_map(Contents::pieces) {
        by_file.entry(piece.path).or_default().push(piece);
    }
    let by_file: Vec<_> = by_file.into_iter().collect();
    for chunk in by_file.chunks(OPEN_FILES_MAX) {
        let mut files = Vec::new();
        for (path, pieces) in chunk {
            files.extend(replay_file(disk, root, path, pieces)?);
        }
        disk.sync_many(&files, &[]).io_context("sync files below", root)?;
    }
    Ok(halves.last().map_or(0, |half| half.generation))
}

/// Replays the pieces of one file, if it still exists.
fn replay_file(
    disk: &dyn Disk,
    root: &Path,
    path: &Path,
    pieces: &[Piece<'_>],
) -> Result<Option<Arc<dyn DiskFile>>, StorageError> {
    let is_below_root = path.components().all(|part| matches!(part, Component::Normal(_)));
    let path = root.join(path);
    // A missing file was removed after its bytes had been synced.
    if !is_below_root || !disk.exists(&path) {
        return Ok(None);
    }
    let file = disk.open(&path, 0).io_context("open", &path)?;
    for piece in pieces {
        if piece.offset > file.len() {
            // Durable bytes before this piece are missing. Log recovery reports that.
            continue;
        }
        let end = piece.offset + piece.bytes.len() as u64;
        file.allocate(end).io_context("allocate space in", &path)?;
        file.write_at(piece.offset, &[piece.bytes]).io_context("write", &path)?;
    }
    Ok(Some(file))
}
