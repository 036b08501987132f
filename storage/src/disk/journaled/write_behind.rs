//! The appends of all files that are on their way to the disk: in buffers, then in the page cache.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::ops::{Bound, Range};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::file::TrackedFile;
use super::paths_below;
use super::tail::Tail;
use crate::disk::DiskFile;

/// The memory of all tails above which an append flushes its file.
pub(super) const BUFFERED_BYTES_MAX: u64 = if cfg!(test) { 64 << 10 } else { 16 << 20 };
/// The memory of all tails above which appends are not copied, and so are synced in place.
const COPIED_BYTES_MAX: u64 = 2 * BUFFERED_BYTES_MAX;
/// Sweeps pause while this many blocks fill up between two of them.
const BUSY_BLOCKS_MIN: u64 = 4;
const WRITEBACK_BLOCKS_MAX: usize = 4096;
/// A sweep flushes one in this many buffering files, and at least `SWEEP_FILES_MIN`.
const SWEEP_DIVISOR: usize = 16;
const SWEEP_FILES_MIN: usize = 8;

type Blocks = (Weak<dyn DiskFile>, Range<u64>);

/// No lock here is held during I/O, or while a file's lock is taken.
#[derive(Debug, Default)]
pub(super) struct WriteBehind {
    is_enabled: bool,
    tail_bytes: Arc<AtomicU64>,
    buffering: Mutex<Buffering>,
    /// Full blocks in the page cache. Left there, they would all hit the disk at the checkpoint.
    writeback: Mutex<Vec<Blocks>>,
    recent_blocks: AtomicU64,
}

#[derive(Debug, Default)]
struct Buffering {
    files: BTreeMap<Arc<OsStr>, Arc<TrackedFile>>,
    last_swept: Option<Arc<OsStr>>,
}

impl WriteBehind {
    pub(super) fn new(is_enabled: bool) -> Self {
        Self { is_enabled, ..Self::default() }
    }

    pub(super) fn new_tail(&self) -> Tail {
        Tail::new(Arc::clone(&self.tail_bytes))
    }

    pub(super) fn tail_bytes(&self) -> u64 {
        self.tail_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn may_buffer(&self) -> bool {
        self.is_enabled && self.tail_bytes() < BUFFERED_BYTES_MAX
    }

    pub(super) fn may_copy(&self) -> bool {
        self.tail_bytes() < COPIED_BYTES_MAX
    }

    /// Lists a file as buffering. Returns false if another handle of its path already is.
    pub(super) fn add(&self, file: &Arc<TrackedFile>) -> bool {
        let files = &mut self.buffering.lock().files;
        Arc::ptr_eq(files.entry(Arc::clone(&file.path)).or_insert_with(|| Arc::clone(file)), file)
    }

    pub(super) fn remove(&self, path: &OsStr) {
        let removed = self.buffering.lock().files.remove(path);
        debug_assert!(removed.is_some(), "{path:?} was not buffering");
    }

    /// Whether this handle is listed as buffering.
    pub(super) fn lists(&self, file: &Arc<TrackedFile>) -> bool {
        self.buffering.lock().files.get(&file.path).is_some_and(|listed| Arc::ptr_eq(listed, file))
    }

    /// Returns all buffering files.
    pub(super) fn files(&self) -> Vec<Arc<TrackedFile>> {
        self.buffering.lock().files.values().cloned().collect()
    }

    /// Returns the buffering files at or below `path`.
    pub(super) fn below(&self, path: &Path) -> Vec<Arc<TrackedFile>> {
        paths_below(&self.buffering.lock().files, path).map(|(_, file)| Arc::clone(file)).collect()
    }

    /// Returns the next few buffering files, in rotation.
    pub(super) fn next_sweep(&self) -> Vec<Arc<TrackedFile>> {
        let Buffering { files, last_swept } = &mut *self.buffering.lock();
        let count = SWEEP_FILES_MIN.max(files.len() / SWEEP_DIVISOR);
        let from = last_swept.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let rest = files.range::<OsStr, _>((from, Bound::Unbounded));
        let next: Vec<_> = rest.take(count).map(|(_, file)| Arc::clone(file)).collect();
        *last_swept = next.get(count - 1).map(|file| Arc::clone(&file.path));
        next
    }

    /// Queues full blocks for writeback.
    pub(super) fn queue_writeback(&self, file: &Arc<dyn DiskFile>, blocks: Range<u64>) {
        let mut queue = self.writeback.lock();
        if queue.len() < WRITEBACK_BLOCKS_MAX {
            queue.push((Arc::downgrade(file), blocks));
        }
        self.recent_blocks.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether few blocks have filled up since the last call.
    pub(super) fn was_quiet(&self) -> bool {
        self.recent_blocks.swap(0, Ordering::Relaxed) < BUSY_BLOCKS_MIN
    }

    pub(super) fn start_writeback(&self) {
        let mut queue = std::mem::take(&mut *self.writeback.lock());
        queue.sort_by_key(|(file, _)| file.as_ptr().addr());
        for blocks in queue.chunk_by(|a, b| a.0.ptr_eq(&b.0) && a.1.end == b.1.start) {
            let ((file, first), (_, last)) = (&blocks[0], &blocks[blocks.len() - 1]);
            if let Some(file) = file.upgrade() {
                file.start_sync(first.start, last.end - first.start);
            }
        }
    }
}
