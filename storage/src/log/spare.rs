//! Recycles the files of dropped segments as *spares*, because blocks that were already written are
//! cheaper to sync.
//!
//! Recovery ignores a spare because of its name. Once the spare is renamed to a new segment, its
//! old header and frames are ignored because they carry the old segment's identity. Spares do not
//! survive a restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::disk::Disk;

const EXTENSION: &str = "spare";

/// A disk space budget for spare segment files, shared by logs. Each log keeps only the spares that
/// it will soon need.
#[derive(Clone, Debug)]
pub struct RecycledFiles {
    free_bytes: Arc<AtomicU64>,
}

impl RecycledFiles {
    /// Creates a pool limited to `bytes_max` in total.
    pub fn new(bytes_max: u64) -> Self {
        Self { free_bytes: Arc::new(AtomicU64::new(bytes_max)) }
    }

    fn take(&self, bytes: u64) -> Option<Permit> {
        let subtract = |free: u64| free.checked_sub(bytes);
        self.free_bytes.try_update(Ordering::AcqRel, Ordering::Acquire, subtract).ok()?;
        Some(Permit { free_bytes: Arc::clone(&self.free_bytes), bytes })
    }
}

/// A share of the budget; returned on drop.
#[derive(Debug)]
struct Permit {
    free_bytes: Arc<AtomicU64>,
    bytes: u64,
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.free_bytes.fetch_add(self.bytes, Ordering::AcqRel);
    }
}

/// A file waiting to be reused.
#[derive(Debug)]
pub(super) struct Spare {
    path: PathBuf,
    permit: Permit,
}

impl Spare {
    /// Turns a dropped segment's file into a spare. Returns `None` if the pool is full, another
    /// program uses the file, or the rename fails or would block; the caller then removes the file.
    pub(super) fn make(disk: &dyn Disk, pool: &RecycledFiles, path: &Path) -> Option<Self> {
        let to = path.with_extension(EXTENSION);
        // Recycling gains nothing where overwriting allocates new blocks.
        if disk.is_path_journaled(path)
            || disk.free_bytes_if_unreservable(path.parent()?).ok()?.is_some()
        {
            return None;
        }
        let file = disk.open(path, 0).ok()?;
        let permit = pool.take(file.len())?;
        // The segment may be a copy, and appends rely on the space of its whole length.
        file.reallocate(0..file.len()).ok()?;
        disk.rename(path, &to).ok()?;
        // Checked last, because a copy can no longer begin under the segment's name.
        if file.is_shared() {
            let _ = disk.remove_file_lazily(&to);
            return None;
        }
        Some(Self { path: to, permit })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn bytes(&self) -> u64 {
        self.permit.bytes
    }
}

/// Returns whether `name` is a spare file's name.
pub(super) fn is_spare(name: &str) -> bool {
    Path::new(name).extension().is_some_and(|extension| extension == EXTENSION)
}
