//! Restores the journaled appends at startup.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::FILE_NAMES;
use super::progress::{AppendsWitness, Progress, WITNESS_NAME};
use super::record::{self, Contents, GENERATION_MAX};
use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StorageError};

/// The maximum number of files that replay opens before it syncs and closes them.
const OPEN_FILES_MAX: usize = 256;

/// The offsets and bytes of a file's journaled appends, in the order in which they were synced.
pub(crate) type FileAppends = Vec<(u64, Bytes)>;

/// Proof that the journal was read completely and replayed, and what was found missing. Only the
/// caller knows whether that is a loss.
#[doc(hidden)]
#[derive(Debug)]
#[non_exhaustive]
pub struct Replayed {
    /// The latest generation.
    pub(super) generation: u64,
    /// A half that is absent, blank, truncated, stale or another machine's. It was lost, unless the
    /// journal was never fully created.
    pub missing_half: Option<PathBuf>,
    /// The appends of missing files, by relative path. Those were either deleted or moved away.
    pub(crate) skipped: BTreeMap<PathBuf, FileAppends>,
}

/// Decides whether appends were made to another file than the one that is now at the path.
pub(crate) type IsForeign = fn(&dyn Disk, &Path, &FileAppends) -> Result<bool, StorageError>;

/// Replays the journal into the files and syncs them. Leaves the journal unchanged.
pub(crate) fn replay(
    disk: &dyn Disk,
    root: &Path,
    is_foreign: IsForeign,
) -> Result<Replayed, StorageError> {
    let witnessed = AppendsWitness::read(disk, &root.join(WITNESS_NAME))?.map(Progress::from_words);
    let mut halves = Vec::new();
    let (mut generation, mut missing_half) = (0, None);
    for (at, name) in FILE_NAMES.into_iter().enumerate() {
        let path = root.join(name);
        let half = if disk.try_exists(&path).io_context("look up", &path)? {
            record::read(&*disk.open(&path, 0).io_context("open", &path)?, &path)?
        } else {
            Contents::default()
        };
        let witnessed = witnessed.map(|halves| halves[at]);
        let is_stale = witnessed.is_some_and(|progress| progress.is_contradicted_by(&half));
        let mut appends = appends_by_file(&half);
        let mut has_foreign = false;
        for path in Vec::from_iter(appends.keys().cloned()) {
            // They would overwrite intact entries.
            if is_foreign(disk, &root.join(&path), &appends[&path])? {
                appends.remove(&path);
                has_foreign = true;
            }
        }
        // If the witness knows the half, it is the file that came from elsewhere.
        let is_witnessed = witnessed.is_some_and(|it| it.id.salt == half.salt);
        let is_replaced = is_stale || (has_foreign && !is_witnessed);
        if half.generation == 0 || half.is_truncated() || is_replaced {
            missing_half.get_or_insert(path);
        }
        // A copy of a lost half must not pass for a later one than its replacement.
        let witnessed_generation = witnessed.map_or(0, |it| it.id.generation.min(GENERATION_MAX));
        generation = generation.max(half.generation).max(witnessed_generation);
        halves.push((half.generation, appends));
    }
    halves.sort_by_key(|(generation, _)| *generation);
    let mut by_file: BTreeMap<PathBuf, FileAppends> = BTreeMap::new();
    for (path, appends) in halves.into_iter().flat_map(|(_, appends)| appends) {
        by_file.entry(path).or_default().extend(appends);
    }
    let by_file: Vec<_> = by_file.into_iter().collect();
    let mut skipped = BTreeMap::new();
    for chunk in by_file.chunks(OPEN_FILES_MAX) {
        let mut files = Vec::new();
        for (relative, appends) in chunk {
            let path = root.join(relative);
            if disk.try_exists(&path).io_context("look up", &path)? {
                files.push(replay_file(disk, &path, appends)?);
            } else {
                skipped.insert(relative.clone(), appends.clone());
            }
        }
        disk.sync_many(&files, &[]).io_context("sync files below", root)?;
    }
    Ok(Replayed { generation, missing_half, skipped })
}

fn appends_by_file(half: &Contents) -> BTreeMap<PathBuf, FileAppends> {
    let mut by_file: BTreeMap<&Path, FileAppends> = BTreeMap::new();
    for piece in half.pieces() {
        by_file.entry(piece.path).or_default().push((piece.offset, half.bytes_of(&piece)));
    }
    by_file.retain(|path, _| path.components().all(|part| matches!(part, Component::Normal(_))));
    by_file.into_iter().map(|(path, appends)| (path.to_owned(), appends)).collect()
}

/// Writes the appends of one file, and returns the file to sync.
pub(crate) fn replay_file(
    disk: &dyn Disk,
    path: &Path,
    appends: &FileAppends,
) -> Result<Arc<dyn DiskFile>, StorageError> {
    let file = disk.open(path, 0).io_context("open", path)?;
    for (offset, bytes) in appends {
        if *offset > file.len() {
            // Durable bytes before this append are missing. Log recovery reports that.
            continue;
        }
        file.allocate(offset + bytes.len() as u64).io_context("allocate space in", path)?;
        file.write_at(*offset, &[bytes]).io_context("write", path)?;
    }
    Ok(file)
}
