//! A redo journal that makes appends to many files durable with one write and one fsync.
//!
//! An fsync costs about the same per file however little was written. Small appends are therefore
//! written to the journal as one record, and only the journal is synced. Their own files receive
//! them later, in larger blocks. At startup the journal is replayed to restore what a crash dropped.
//!
//! The journal consists of two files, its *halves*, which are used alternately. A full half is
//! *checkpointed*: the data files that it covers are synced directly ("in place"), and
//! only then is the half reused under the next generation. This relies on four rules:
//! - A file's directory entry is durable before its bytes are journaled. Files that are synced
//!   together with their directory bypass the journal.
//! - Synced bytes never change, so replay is idempotent.
//! - A path in the journal, or a directory above it, is neither reused nor renamed until the journal
//!   is checkpointed.
//! - After any failed sync, no half is reused. The kernel reports a write error once and then marks
//!   the page clean, so the journal may hold the only copy. The next startup replays it.

mod failure;
mod file;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod journal;
mod load;
mod progress;
mod record;
mod replay;
mod tail;
#[cfg(test)]
mod tests;
mod write_behind;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use super::{Disk, DiskFile, DiskSpace};
use crate::error::StorageError;
use failure::Failure;
pub use file::Unsynced;
use file::{JournaledFile, PendingSync, TrackedFile};
use journal::{Append, Journal};
use load::Load;
use record::STEP_BYTES;
pub use replay::Replayed;
pub(crate) use replay::{FileAppends, replay, replay_file};
use write_behind::WriteBehind;

const FILE_NAMES: [&str; 2] = ["appends-a.journal", "appends-b.journal"];
/// A half takes at most one part in this many of a small disk.
const DISK_SHARE_DIVISOR: u64 = 64;
/// A background checkpoint writes this many files between pauses, so that the journal's syncs never
/// queue behind many writes.
const CHECKPOINT_STEP_FILES: usize = 4;
const CHECKPOINT_PAUSE: Duration = Duration::from_millis(3);

/// Wraps a disk and routes group syncs through a redo journal. Clones share the journal.
#[derive(Clone, Debug)]
pub struct JournaledDisk {
    inner: Arc<dyn Disk>,
    root: PathBuf,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    journal: Journal,
    write_behind: WriteBehind,
    load: Load,
    failure: Arc<Failure>,
    /// Whether a file has been removed, whose appends the journal may still contain.
    has_removed: AtomicBool,
    /// The generation up to which the next [`JournaledDisk::erase_removed`] erases, or 0.
    erasure_due: AtomicU64,
}

impl JournaledDisk {
    /// Maximum size of each half of the journal.
    pub const HALF_BYTES_MAX: u64 = 32 << 20;

    /// Opens or creates the journal for the files below `root`, which must exist.
    ///
    /// Replays the journal first; the result is durable on return. Returns `Corrupt` if a record
    /// that had been durable is damaged. After any error, the journal still holds whatever was not
    /// replayed.
    pub fn open(inner: Arc<dyn Disk>, root: &Path) -> Result<Self, StorageError> {
        let replayed = Self::replay(&*inner, root)?;
        Self::open_replayed(inner, root, replayed)
    }

    /// The first step of [`Self::open`], which leaves the journal's files unchanged.
    #[doc(hidden)]
    pub fn replay(inner: &dyn Disk, root: &Path) -> Result<Replayed, StorageError> {
        replay(inner, root, |_, _, _| Ok(false))
    }

    /// The second step of [`Self::open`], which empties or creates both halves.
    #[doc(hidden)]
    pub fn open_replayed(
        inner: Arc<dyn Disk>,
        root: &Path,
        replayed: Replayed,
    ) -> Result<Self, StorageError> {
        // The size is only a hint: a half that cannot grow is bypassed.
        let disk_bytes = inner.space(root).ok().flatten().map_or(u64::MAX, |it| it.total_bytes);
        let half_bytes = (disk_bytes / DISK_SHARE_DIVISOR).clamp(STEP_BYTES, Self::HALF_BYTES_MAX);
        Self::begin(inner, root, replayed, half_bytes - half_bytes % STEP_BYTES)
    }

    /// Opens the journal with halves of `half_bytes`, which simulations keep small.
    #[doc(hidden)]
    pub fn open_with(
        inner: Arc<dyn Disk>,
        root: &Path,
        half_bytes: u64,
    ) -> Result<Self, StorageError> {
        let replayed = Self::replay(&*inner, root)?;
        Self::begin(inner, root, replayed, half_bytes)
    }

    fn begin(
        inner: Arc<dyn Disk>,
        root: &Path,
        Replayed { generation, .. }: Replayed,
        half_bytes: u64,
    ) -> Result<Self, StorageError> {
        let failure = Arc::default();
        let journal = Journal::begin(&*inner, root, generation, half_bytes, Arc::clone(&failure))?;
        // A buffered write must not find the disk full.
        let can_preallocate = matches!(inner.free_bytes_if_unreservable(root), Ok(None));
        let write_behind = WriteBehind::new(can_preallocate);
        let shared = Shared {
            journal,
            write_behind,
            load: Load::default(),
            failure,
            has_removed: AtomicBool::new(false),
            erasure_due: AtomicU64::new(0),
        };
        Ok(Self { inner, root: root.to_path_buf(), shared: Arc::new(shared) })
    }

    /// Records the journal's progress in its witness from now on, so that [`Self::replay`] detects
    /// a stale or truncated journal.
    #[doc(hidden)]
    pub fn keep_witness(&self) -> Result<(), StorageError> {
        self.shared.journal.keep_witness(&*self.inner, &self.root)
    }

    /// Waits up to `timeout` for background work, and does it: moves journaled appends to the disk,
    /// and checkpoints a full half so that appending threads do not have to. Call it in a loop.
    ///
    /// After an error, which may come from another thread's sync, the durability of appends is
    /// unknown and the caller must stop acknowledging them.
    pub fn checkpoint_full_half(&self, timeout: Duration) -> io::Result<()> {
        let Shared { journal, write_behind, failure, .. } = &*self.shared;
        failure.check()?;
        journal.update_witness();
        if !journal.wait_for_work(timeout) && write_behind.was_quiet() {
            // Under little load, the next checkpoint may be hours away.
            self.stop_buffering(&write_behind.next_sweep())?;
        }
        journal.checkpoint_if_full(&|files| self.checkpoint_paced(files, timeout))
    }

    /// Overwrites the journal's copies of the files that were removed before the previous call.
    /// Call it at intervals, on the thread of [`Self::checkpoint_full_half`], and treat errors alike.
    /// The delay lets a busy journal overwrite them by itself.
    pub fn erase_removed(&self) -> io::Result<()> {
        let Shared { journal, has_removed, erasure_due, .. } = &*self.shared;
        let due = erasure_due.load(Ordering::Relaxed);
        let is_erased = due == 0
            || journal.erase(due, &|files| self.checkpoint_paced(files, CHECKPOINT_PAUSE))?;
        let is_due = has_removed.swap(false, Ordering::AcqRel) || !is_erased;
        erasure_due.store(if is_due { journal.live_generation() } else { 0 }, Ordering::Relaxed);
        Ok(())
    }

    fn checkpoint_paced(&self, files: &[Arc<TrackedFile>], pause_max: Duration) -> io::Result<()> {
        let journal = &self.shared.journal;
        let mut done = 0;
        for step in files.chunks(CHECKPOINT_STEP_FILES) {
            self.stop_buffering(step)?;
            step.iter().for_each(|it| it.file.start_sync(0, 0));
            done += step.len();
            journal.update_witness();
            journal.pause_checkpoint(done, files.len(), CHECKPOINT_PAUSE.min(pause_max));
        }
        self.sync_flushed(files)
    }

    /// Checkpoints both halves, so that the next startup has nothing to replay.
    pub fn checkpoint_all(&self) -> io::Result<()> {
        self.stop_buffering_below(&self.root)?;
        self.shared.journal.checkpoint_all(&|files| self.checkpoint(files))
    }

    /// Panics if the journal's state is inconsistent. For tests, which must not use the disk on
    /// another thread meanwhile.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        let Shared { journal, write_behind, .. } = &*self.shared;
        journal.check_invariants();
        for file in journal.handles().iter().chain(&write_behind.files()) {
            file.check_invariants(&self.shared);
        }
    }

    fn checkpoint(&self, files: &[Arc<TrackedFile>]) -> io::Result<()> {
        self.stop_buffering(files)?;
        self.sync_flushed(files)
    }

    fn sync_flushed(&self, files: &[Arc<TrackedFile>]) -> io::Result<()> {
        let failure = &self.shared.failure;
        if failure.record(self.inner.sync_tree(&self.root))? {
            return Ok(());
        }
        files.iter().try_for_each(|it| failure.record(it.file.sync()))
    }

    fn stop_buffering(&self, files: &[Arc<TrackedFile>]) -> io::Result<()> {
        files.iter().try_for_each(|file| file.stop_buffering(&self.shared))
    }

    /// Flushes the files at or below `path`. Only the handle that buffers an append can read it.
    fn stop_buffering_below(&self, path: &Path) -> io::Result<()> {
        let path = if self.root.starts_with(path) { &self.root } else { path };
        let Ok(relative) = path.strip_prefix(&self.root) else { return Ok(()) };
        self.stop_buffering(&self.shared.write_behind.below(relative))
    }

    /// Closes the handles of a removed file or directory tree, so that its space is freed.
    fn release_handles(&self, path: &Path) -> io::Result<()> {
        self.shared.has_removed.store(true, Ordering::Release);
        if let Ok(relative) = path.strip_prefix(&self.root) {
            self.shared.journal.release_handles(relative);
        }
        self.stop_buffering_below(path)
    }

    /// Closes the handles below `dir`, whose files may stay. No checkpoint will sync those files,
    /// so this does.
    fn sync_and_release_handles(&self, dir: &Path) -> io::Result<()> {
        let Ok(relative) = dir.strip_prefix(&self.root) else { return Ok(()) };
        let files = self.shared.journal.handles_below(relative);
        self.checkpoint(&files)?;
        self.release_handles(dir)?;
        // A later append must register its file again.
        files.iter().for_each(|file| file.registered_in.store(0, Ordering::Relaxed));
        Ok(())
    }

    /// Checkpoints the journal if it refers to `path`, so that replay cannot write into a different
    /// file of that name.
    fn checkpoint_if_journaled(&self, path: &Path) -> io::Result<()> {
        if self.is_path_journaled(path) { self.checkpoint_all() } else { Ok(()) }
    }

    /// Syncs as much of `pending` as possible through the journal, and everything else in place.
    fn sync_pending(
        &self,
        pending: &[PendingSync<'_>],
        mut in_place: Vec<Arc<dyn DiskFile>>,
        dirs: &[PathBuf],
    ) -> io::Result<()> {
        let Shared { journal, write_behind, failure, .. } = &*self.shared;
        failure.check()?;
        let append = |it: &PendingSync<'_>| {
            let bytes = it.bytes.clone().filter(|bytes| !bytes.is_empty())?;
            Some(Append { file: Arc::clone(it.file), offset: it.range.start, bytes })
        };
        let appends: Vec<_> = pending.iter().filter_map(append).collect();
        let bytes: u64 = appends.iter().map(|it| it.bytes.len() as u64).sum();
        let is_journaled = (1..=journal.half_bytes / 4).contains(&bytes)
            && journal.commit(appends, &|files| self.checkpoint(files))?;
        // Only now, so that the journal's write did not queue behind these.
        write_behind.start_writeback();
        let is_durable = is_journaled || bytes == 0;
        for it in pending.iter().filter(|it| !is_durable || it.bytes.is_none()) {
            if it.file.flush(failure)? {
                // The disk writes this file while the next one is flushed.
                it.file.file.start_sync(0, 0);
            }
            in_place.push(Arc::clone(&it.file.file));
        }
        if !in_place.is_empty() || !dirs.is_empty() {
            failure.record(self.inner.sync_many(&in_place, dirs))?;
        }
        // The kernel reports a write error only once. If another thread received the error, this
        // sync's success does not prove durability.
        failure.check()
    }

    fn wrap(&self, file: Arc<dyn DiskFile>, path: &Path, mapped_len: u64) -> Arc<dyn DiskFile> {
        // Unmapped files are either replaced as a whole or are journals themselves.
        let is_journaled = mapped_len > 0 && file.file_system() == self.shared.journal.file_system;
        let unsynced = path.strip_prefix(&self.root).ok().filter(|_| is_journaled).map(|path| {
            let tail = self.shared.write_behind.new_tail();
            Unsynced(Arc::new(TrackedFile::new(path.as_os_str(), Arc::clone(&file), tail)))
        });
        Arc::new(JournaledFile { inner: file, unsynced, shared: Arc::clone(&self.shared) })
    }
}

impl Disk for JournaledDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        // After a crash, the files of a removed directory would count as missing from the new one.
        if self.is_path_journaled(dir) && !self.inner.try_exists(dir)? {
            self.checkpoint_all()?;
        }
        self.inner.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn exists(&self, path: &Path) -> bool {
        self.try_exists(path).unwrap_or(false)
    }

    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        self.inner.try_exists(path)
    }

    fn create(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        // Only mapped files are journaled.
        if mapped_len > 0 {
            self.checkpoint_if_journaled(path)?;
        }
        Ok(self.wrap(self.inner.create(path, mapped_len)?, path, mapped_len))
    }

    fn open(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        // Log recovery must not mistake bytes that only the journal has for a torn tail.
        self.stop_buffering_below(path)?;
        Ok(self.wrap(self.inner.open(path, mapped_len)?, path, mapped_len))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        // After a crash the file may have both names, so replay could write to it through either
        // one. Checkpoint both.
        self.checkpoint_if_journaled(from)?;
        self.checkpoint_if_journaled(to)?;
        self.stop_buffering_below(from)?;
        self.inner.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)?;
        self.release_handles(path)
    }

    fn remove_file_lazily(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file_lazily(path)?;
        self.release_handles(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        match self.inner.remove_dir_all(dir) {
            // NFS and FUSE only hide a removed file while it is open, so its directory stays.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::ResourceBusy
                ) =>
            {
                self.sync_and_release_handles(dir)?;
                self.inner.remove_dir_all(dir)
            }
            outcome => outcome.and_then(|()| self.release_handles(dir)),
        }
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.shared.failure.record(self.inner.sync_dir(dir))
    }

    fn sync_tree(&self, root: &Path) -> io::Result<bool> {
        self.stop_buffering_below(root)?;
        self.shared.failure.record(self.inner.sync_tree(root))
    }

    fn sync_many(&self, files: &[Arc<dyn DiskFile>], dirs: &[PathBuf]) -> io::Result<()> {
        let relative_dirs = dirs.iter().filter_map(|dir| dir.strip_prefix(&self.root).ok());
        let relative_dirs: Vec<_> = relative_dirs.collect();
        // Other files are staged for a rename, and their directory is synced only afterwards.
        let has_other_files = files.iter().any(|file| file.unsynced().is_none());
        let (mut pending, mut in_place) = (Vec::with_capacity(files.len()), Vec::new());
        for file in files {
            match file.unsynced() {
                Some(Unsynced(file)) => {
                    let is_in = |dir| Path::new(&*file.path).starts_with(dir);
                    let may_be_new = has_other_files || relative_dirs.iter().any(is_in);
                    pending.push(file.begin_sync(|bytes| {
                        !may_be_new && self.shared.load.favours_journal(bytes)
                    }));
                }
                None => in_place.push(Arc::clone(file)),
            }
        }
        let bytes = pending.iter().map(|it| it.range.end - it.range.start).sum();
        let outcome = self
            .shared
            .load
            .observe(bytes, pending.len(), || self.sync_pending(&pending, in_place, dirs));
        pending.into_iter().for_each(|it| it.finish(outcome.is_ok()));
        outcome
    }

    fn file_system_name(&self, dir: &Path) -> Option<&'static str> {
        self.inner.file_system_name(dir)
    }

    fn free_bytes_if_unreservable(&self, dir: &Path) -> io::Result<Option<u64>> {
        self.inner.free_bytes_if_unreservable(dir)
    }

    fn space(&self, dir: &Path) -> io::Result<Option<DiskSpace>> {
        self.inner.space(dir)
    }

    fn reserved_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.inner.reserved_bytes(dir)
    }

    fn is_path_journaled(&self, path: &Path) -> bool {
        path.strip_prefix(&self.root).is_ok_and(|relative| self.shared.journal.covers(relative))
    }
}

/// Returns the entries for `path` and the paths below it.
fn paths_below<'a, V>(
    by_path: &'a BTreeMap<Arc<OsStr>, V>,
    path: &'a Path,
) -> impl Iterator<Item = (&'a Arc<OsStr>, &'a V)> {
    let prefix = path.as_os_str();
    by_path
        .range::<OsStr, _>((Bound::Included(prefix), Bound::Unbounded))
        .take_while(|(name, _)| name.as_encoded_bytes().starts_with(prefix.as_encoded_bytes()))
        .filter(move |(name, _)| Path::new(&***name).starts_with(path))
}
