//! Syncs appends off the appending thread.
//!
//! The writer takes a sync point, any thread syncs it, and the writer marks it durable. A failed
//! sync is never retried.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StorageError};

/// The files to sync so that everything appended so far is durable.
#[derive(Clone, Debug)]
pub struct SyncPoint {
    pub(super) disk: Arc<dyn Disk>,
    /// Unsynced sealed segments. Almost always empty, so it does not allocate.
    pub(super) sealed: Vec<Arc<dyn DiskFile>>,
    /// The active segment, unless it is empty.
    pub(super) active: Option<Arc<dyn DiskFile>>,
    /// The log's directory, if a segment was added to it.
    pub(super) dir: Option<PathBuf>,
    /// The directory version that this point covers.
    pub(super) dir_version: u64,
    /// The log's generation. A truncation or reset invalidates earlier points.
    pub(super) generation: u64,
    pub(super) last_index: u64,
}

impl SyncPoint {
    /// The last entry that is durable once this is synced.
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// True if everything was durable already.
    pub fn is_empty(&self) -> bool {
        !self.has_files() && self.dir.is_none()
    }

    pub(super) fn has_files(&self) -> bool {
        self.active.is_some() || !self.sealed.is_empty()
    }

    /// Makes this one point durable.
    pub fn sync(&self) -> io::Result<()> {
        sync_group(std::slice::from_ref(self))
    }
}

/// A token showing that all directory entries below a root were synced together.
///
/// It is valid only until the next write below that root. It does not cover file contents written
/// by an earlier process, because a failed sync in that process may have marked unwritten pages
/// clean.
#[derive(Debug)]
pub struct SyncedTree {
    root: Option<PathBuf>,
}

impl SyncedTree {
    /// Syncs everything below `root`, which must not be in use, in one step. If the disk does not
    /// support that, the result covers nothing and each log syncs individually.
    pub fn below(disk: &dyn Disk, root: &Path) -> Result<Self, StorageError> {
        let done = disk.sync_tree(root).io_context("sync the file system of", root)?;
        Ok(Self { root: done.then(|| root.to_path_buf()) })
    }

    /// Returns whether `dir` is in the synced tree.
    pub fn covers(&self, dir: &Path) -> bool {
        self.root.as_ref().is_some_and(|root| dir.starts_with(root))
    }
}

/// Blocks until all points are durable, using `Disk::sync_many`. After an error their durability is
/// unknown even if a retry succeeds, so the caller must stop acknowledging appends.
pub fn sync_group(points: &[SyncPoint]) -> io::Result<()> {
    let Some(first) = points.first() else { return Ok(()) };
    if points.iter().all(|point| Arc::ptr_eq(&point.disk, &first.disk)) {
        return sync_together(&first.disk, points.iter());
    }
    points.iter().try_for_each(|point| sync_together(&point.disk, std::iter::once(point)))
}

fn sync_together<'a>(
    disk: &Arc<dyn Disk>,
    points: impl Iterator<Item = &'a SyncPoint>,
) -> io::Result<()> {
    let mut files: Vec<Arc<dyn DiskFile>> = Vec::new();
    let mut dirs: Vec<PathBuf> = Vec::new();
    for point in points {
        files.extend(point.sealed.iter().chain(&point.active).cloned());
        dirs.extend(point.dir.iter().cloned());
    }
    disk.sync_many(&files, &dirs)
}
