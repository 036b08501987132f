//! A redo journal that makes appends to many files durable with one write and one fsync.
//!
//! An fsync costs about the same per file however little was written. When many files have small
//! appends, the new bytes are also written to the journal as one record, and only the journal is
//! synced. At startup the journal is replayed to restore any appends that a power loss dropped.
//!
//! The journal consists of two files, its *halves*, which are used alternately. A full half is
//! *checkpointed*: the data files that it covers are synced directly ("in place"), and
//! only then is the half reused under the next generation. This relies on four rules:
//! - A file's directory entry is durable before its bytes are journaled. A group sync that includes
//!   directories bypasses the journal.
//! - Synced bytes never change, so replay is idempotent.
//! - A path in the journal is neither reused nor renamed until the journal is checkpointed.
//! - After any failed sync, no half is reused. The kernel reports a write error once and then marks
//!   the page clean, so the journal may hold the only copy. The next startup replays it.

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod record;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::ops::{Bound, Range};
use std::path::{Component, Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{Disk, DiskFile, DiskSpace, InUse};
use crate::error::{IoContext, StorageError};
use record::{Contents, FIRST_RECORD, HalfId, Piece};

const FILE_NAMES: [&str; 2] = ["appends-a.journal", "appends-b.journal"];
/// A half grows in steps of this size.
const STEP_BYTES: u64 = 1 << 20;
/// The minimum number of files for a journaled sync. A single file is synced in place.
const FILES_MIN: usize = 2;
/// The maximum unsynced bytes per file for a journaled sync. Above this, writing the bytes to both
/// the journal and the file does not pay off.
const COPY_BYTES_MAX: u64 = 32 << 10;
/// Limits of the buffer pool: number of buffers, and capacity of each.
const BUFFERS_MAX: usize = 1024;
const BUFFER_BYTES_MAX: usize = 8 << 10;
/// The maximum number of files that replay opens before it syncs and closes them.
const OPEN_FILES_MAX: usize = 256;

const _: () = assert!(STEP_BYTES < JournaledDisk::HALF_BYTES_MAX);

/// Wraps a disk and routes group syncs through a redo journal. Clones share the journal.
#[derive(Clone, Debug)]
pub struct JournaledDisk {
    inner: Arc<dyn Disk>,
    root: PathBuf,
    half_bytes: u64,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    journal: Mutex<Journal>,
    /// Signalled when a half fills up or is checkpointed, or a sync fails.
    changed: Condvar,
    /// The files in each half. This lock is never held during I/O. Lock order: `journal`, then
    /// `journaled_files`.
    journaled_files: Mutex<[JournaledFiles; 2]>,
    /// The error of the first failed sync.
    first_sync_error: OnceLock<String>,
    buffers: BufferPool,
    /// The journal's file system. Files on other file systems are not journaled.
    file_system: Option<u64>,
}

/// The files that a half covers, by path. The half may hold the only durable copy of some of their
/// bytes. Keys are strings because `Path` comparison is slow.
///
/// The handle used for writing is kept until the file is removed, because the kernel remembers a
/// write error only while the file is open.
type JournaledFiles = BTreeMap<Arc<OsStr>, Option<Arc<dyn DiskFile>>>;

/// The two halves, and which of them is live (receives new records).
///
/// Invariant: a half holds no needed data unless it is live, being checkpointed or waiting for a
/// checkpoint.
#[derive(Debug)]
struct Journal {
    halves: [Half; 2],
    live: usize,
    is_checkpointing: bool,
}

#[derive(Debug)]
struct Half {
    file: Arc<dyn DiskFile>,
    id: HalfId,
    /// Sequence number and position of the next record.
    sequence: u64,
    position: u64,
}

impl Half {
    /// Durably empties `file` and starts a new generation in it.
    fn begin(file: Arc<dyn DiskFile>, generation: u64) -> io::Result<Self> {
        let id = HalfId::new(generation);
        record::begin(&*file, id)?;
        Ok(Self { file, id, sequence: 0, position: FIRST_RECORD as u64 })
    }

    fn is_empty(&self) -> bool {
        self.position == FIRST_RECORD as u64
    }
}

/// Tracks the writes to a file that are not yet durable.
#[derive(Debug)]
pub struct Unsynced {
    path: Arc<OsStr>,
    file: Arc<dyn DiskFile>,
    dirty: Mutex<DirtyRange>,
    /// The last journal generation in which this file was registered.
    registered_in: AtomicU64,
}

/// The writes to a file since its last sync.
#[derive(Debug, Default)]
struct DirtyRange {
    /// A file range that covers all the writes.
    range: Range<u64>,
    /// A copy of the range, unless it is too large or was not written sequentially. Reading it back
    /// would cost a system call or page fault per file.
    copy: Option<Vec<u8>>,
    /// Number of syncs in progress.
    syncs_in_progress: u32,
    /// Whether the last sync covered only this file.
    is_single_file_sync: bool,
}

impl DirtyRange {
    fn add(&mut self, offset: u64, parts: &[&[u8]], buffers: &BufferPool) {
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        let end = offset + bytes as u64;
        let is_first = self.range.is_empty();
        if is_first {
            self.range = offset..offset;
        }
        let can_copy = self.range.end == offset && end - self.range.start <= COPY_BYTES_MAX;
        if is_first && can_copy {
            self.copy = Some(buffers.take());
        }
        match &mut self.copy {
            Some(copy) if can_copy => {
                copy.reserve(bytes);
                parts.iter().for_each(|part| copy.extend_from_slice(part));
            }
            copy => *copy = None,
        }
        self.range = self.range.start.min(offset)..self.range.end.max(end);
    }
}

impl Unsynced {
    /// Takes the unsynced writes for a sync. `is_single_file_sync` is true if that sync covers only
    /// this file. The caller must then call `finish_sync`.
    fn begin_sync(&self, is_single_file_sync: bool) -> PendingSync {
        let mut dirty = self.dirty.lock();
        dirty.syncs_in_progress += 1;
        dirty.is_single_file_sync = is_single_file_sync;
        PendingSync {
            range: std::mem::take(&mut dirty.range),
            copy: dirty.copy.take(),
            covers_all_writes: dirty.syncs_in_progress == 1,
        }
    }

    /// Completes a `begin_sync`. If the writes are durable, returns their buffer for reuse;
    /// otherwise marks them unsynced again.
    fn finish_sync(&self, pending: PendingSync, is_durable: bool) -> Option<Vec<u8>> {
        let mut dirty = self.dirty.lock();
        dirty.syncs_in_progress -= 1;
        if is_durable || pending.range.is_empty() {
            return pending.copy;
        }
        if dirty.range.is_empty() {
            (dirty.range, dirty.copy) = (pending.range, pending.copy);
        } else {
            let start = pending.range.start.min(dirty.range.start);
            let end = pending.range.end.max(dirty.range.end);
            (dirty.range, dirty.copy) = (start..end, None);
        }
        None
    }
}

/// A pool of copy buffers. Reuse is cheaper than fresh pages, which the kernel must zero.
#[derive(Debug, Default)]
struct BufferPool(Mutex<Vec<Vec<u8>>>);

impl BufferPool {
    fn take(&self) -> Vec<u8> {
        self.0.lock().pop().unwrap_or_default()
    }

    fn recycle(&self, mut used: Vec<Vec<u8>>) {
        used.retain_mut(|buffer| {
            buffer.clear();
            buffer.capacity() <= BUFFER_BYTES_MAX
        });
        let mut buffers = self.0.lock();
        used.truncate(BUFFERS_MAX.saturating_sub(buffers.len()));
        buffers.append(&mut used);
    }
}

/// The writes to one file that a sync in progress covers.
#[derive(Debug)]
struct PendingSync {
    range: Range<u64>,
    copy: Option<Vec<u8>>,
    /// Whether this sync covers all unsynced writes, because no other sync was in progress.
    covers_all_writes: bool,
}

impl JournaledDisk {
    /// Maximum size of each half of the journal.
    pub const HALF_BYTES_MAX: u64 = 32 << 20;

    /// Opens or creates the journal for the files below `root`, which must exist.
    ///
    /// Replays the journal first; the result is durable on return. Returns `Corrupt` if a record
    /// that had been durable is damaged.
    pub fn open(inner: Arc<dyn Disk>, root: &Path) -> Result<Self, StorageError> {
        Self::open_with(inner, root, Self::HALF_BYTES_MAX)
    }

    pub(crate) fn open_with(
        inner: Arc<dyn Disk>,
        root: &Path,
        half_bytes: u64,
    ) -> Result<Self, StorageError> {
        let generation = replay(&*inner, root)?;
        let begin = |name: &str, generation: u64| {
            let path = root.join(name);
            let file = if inner.exists(&path) {
                inner.open(&path, 0).io_context("open", &path)?
            } else {
                inner.create(&path, 0).io_context("create", &path)?
            };
            Half::begin(file, generation).io_context("write", &path)
        };
        let [a, b] = FILE_NAMES;
        let halves = [begin(a, generation + 1)?, begin(b, generation + 2)?];
        inner.sync_dir(root).io_context("sync directory", root)?;
        let shared = Shared {
            file_system: halves[0].file.file_system(),
            journal: Mutex::new(Journal { halves, live: 0, is_checkpointing: false }),
            changed: Condvar::new(),
            journaled_files: Mutex::default(),
            buffers: BufferPool::default(),
            first_sync_error: OnceLock::new(),
        };
        Ok(Self { inner, root: root.to_path_buf(), half_bytes, shared: Arc::new(shared) })
    }

    /// Waits up to `timeout` for a half to fill up, and checkpoints it so that appending threads
    /// do not have to.
    ///
    /// After an error, which may come from another thread's sync, the durability of appends is
    /// unknown and the caller must stop acknowledging them.
    pub fn checkpoint_full_half(&self, timeout: Duration) -> io::Result<()> {
        let mut journal = self.shared.journal.lock();
        if !journal.needs_checkpoint() {
            self.shared.check_no_sync_failed()?;
            self.shared.changed.wait_for(&mut journal, timeout);
        }
        self.shared.check_no_sync_failed()?;
        if journal.needs_checkpoint() {
            self.checkpoint_inactive_half(journal).map(drop)
        } else {
            Ok(())
        }
    }

    /// Former name of [`Self::checkpoint_full_half`].
    #[deprecated(note = "renamed to `checkpoint_full_half`")]
    pub fn settle_full_half(&self, timeout: Duration) -> io::Result<()> {
        self.checkpoint_full_half(timeout)
    }

    /// Checkpoints both halves, so that the next startup has nothing to replay.
    pub fn checkpoint_all(&self) -> io::Result<()> {
        let mut journal = self.checkpoint_inactive_half(self.shared.journal.lock())?;
        if journal.live_half().is_empty() {
            return Ok(());
        }
        journal.live = 1 - journal.live;
        self.checkpoint_inactive_half(journal).map(drop)
    }

    /// Former name of [`Self::checkpoint_all`].
    #[deprecated(note = "renamed to `checkpoint_all`")]
    pub fn settle_all(&self) -> io::Result<()> {
        self.checkpoint_all()
    }

    /// Checkpoints the inactive half, or waits for the thread that is already doing so.
    fn checkpoint_inactive_half<'a>(
        &'a self,
        mut journal: MutexGuard<'a, Journal>,
    ) -> io::Result<MutexGuard<'a, Journal>> {
        while journal.is_checkpointing {
            self.shared.changed.wait(&mut journal);
        }
        self.shared.check_no_sync_failed()?;
        let other = 1 - journal.live;
        if journal.halves[other].is_empty() {
            return Ok(journal);
        }
        journal.is_checkpointing = true;
        // Higher than both halves' generations, so that replay applies newer bytes last.
        let generation = journal.live_half().id.generation + 1;
        let file = Arc::clone(&journal.halves[other].file);
        drop(journal);
        let new_half = self.sync_in_place(other).and_then(|()| {
            self.shared.check_no_sync_failed()?;
            self.shared.record_failure(Half::begin(file, generation))
        });
        if new_half.is_ok() {
            // No files are added until the half is live again.
            let released = std::mem::take(&mut self.shared.journaled_files.lock()[other]);
            drop(released);
        }
        let mut journal = self.shared.journal.lock();
        journal.is_checkpointing = false;
        self.shared.changed.notify_all();
        journal.halves[other] = new_half?;
        Ok(journal)
    }

    fn sync_in_place(&self, half: usize) -> io::Result<()> {
        if self.sync_tree(&self.root)? {
            return Ok(());
        }
        // Removed files need no sync.
        let files: Vec<_> =
            self.shared.journaled_files.lock()[half].values().flatten().cloned().collect();
        files.iter().try_for_each(|file| self.shared.record_failure(file.sync()))
    }

    /// Drops the handles of a removed file or directory tree, so that its space is freed. The paths
    /// stay registered until the half is checkpointed.
    fn release_handles(&self, path: &Path) {
        let Ok(relative) = path.strip_prefix(&self.root) else { return };
        let prefix = relative.as_os_str();
        let has_prefix =
            |name: &OsStr| name.as_encoded_bytes().starts_with(prefix.as_encoded_bytes());
        let mut removed = Vec::new();
        for journaled_files in &mut *self.shared.journaled_files.lock() {
            let from =
                journaled_files.range_mut::<OsStr, _>((Bound::Included(prefix), Bound::Unbounded));
            for (name, file) in from.take_while(|(name, _)| has_prefix(name)) {
                if Path::new(&**name).starts_with(relative) {
                    removed.extend(file.take());
                }
            }
        }
    }

    /// Checkpoints the journal if it refers to `path`, so that replay cannot write into a different
    /// file of that name.
    fn checkpoint_if_journaled(&self, path: &Path) -> io::Result<()> {
        if self.is_path_journaled(path) { self.checkpoint_all() } else { Ok(()) }
    }

    /// Makes the writes to `files` durable through the journal. Returns false, and does nothing, if
    /// they should be synced in place.
    fn sync_by_journal(&self, files: &[Arc<dyn DiskFile>]) -> io::Result<bool> {
        if files.len() < FILES_MIN {
            return Ok(false);
        }
        let Some(unsynced) = files.iter().map(|f| f.unsynced()).collect::<Option<Vec<_>>>() else {
            return Ok(false);
        };
        let pending: Vec<PendingSync> =
            unsynced.iter().map(|unsynced| unsynced.begin_sync(false)).collect();
        let bytes: u64 =
            pending.iter().map(|pending| pending.range.end - pending.range.start).sum();
        // Writes taken by a concurrent sync are not durable until that sync completes.
        let is_small = pending.iter().all(|pending| {
            pending.covers_all_writes && (pending.copy.is_some() || pending.range.is_empty())
        });
        let outcome = if is_small && bytes <= self.half_bytes / 4 {
            let pieces = unsynced.iter().zip(&pending).filter_map(|(unsynced, pending)| {
                let (path, offset) = (Path::new(&*unsynced.path), pending.range.start);
                Some(Piece { path, offset, bytes: pending.copy.as_deref()? })
            });
            self.append(&unsynced, &pieces.collect::<Vec<_>>())
        } else {
            Ok(false)
        };
        let is_durable = matches!(outcome, Ok(true));
        let pending = unsynced.iter().zip(pending);
        let used =
            pending.filter_map(|(unsynced, pending)| unsynced.finish_sync(pending, is_durable));
        self.shared.buffers.recycle(used.collect());
        outcome
    }

    /// Appends a record and syncs it. Returns false if it does not fit or cannot be written.
    fn append(&self, files: &[&Unsynced], pieces: &[Piece<'_>]) -> io::Result<bool> {
        let bytes = record::encoded_len(pieces);
        let mut journal = self.shared.journal.lock();
        self.shared.check_no_sync_failed()?;
        while journal.live_half().position + bytes > self.half_bytes {
            if journal.live_half().is_empty() {
                return Ok(false);
            }
            if journal.is_checkpointing || journal.needs_checkpoint() {
                journal = self.checkpoint_inactive_half(journal)?;
            } else {
                journal.live = 1 - journal.live;
                self.shared.changed.notify_all();
            }
        }
        let live = journal.live;
        let half = journal.live_half();
        let end = half.position + bytes;
        let grown = end.next_multiple_of(STEP_BYTES).min(self.half_bytes).max(end);
        if half.file.len() < end {
            if half.file.allocate(grown).is_err() {
                return Ok(false);
            }
            // Later records are cheaper to sync in blocks that were already written.
            half.file.fill(end, grown - end);
        }
        self.register_files(live, half.id.generation, files);
        if record::write(&*half.file, half.position, half.id.salt, half.sequence, pieces).is_err() {
            // The next record overwrites any partial write.
            return Ok(false);
        }
        self.shared.record_failure(half.file.sync())?;
        half.position = end;
        half.sequence += 1;
        Ok(true)
    }

    /// Registers `files` as having bytes in a half.
    fn register_files(&self, half: usize, generation: u64, files: &[&Unsynced]) {
        let is_new = |file: &&&Unsynced| {
            file.registered_in.swap(generation, Ordering::Relaxed) != generation
        };
        let mut new = files.iter().filter(is_new).peekable();
        if new.peek().is_some() {
            let mut journaled_files = self.shared.journaled_files.lock();
            journaled_files[half]
                .extend(new.map(|new| (Arc::clone(&new.path), Some(Arc::clone(&new.file)))));
        }
    }

    fn wrap(&self, file: Arc<dyn DiskFile>, path: &Path, mapped_len: u64) -> Arc<dyn DiskFile> {
        // Unmapped files are either replaced as a whole or are journals themselves.
        let is_journaled = mapped_len > 0 && file.file_system() == self.shared.file_system;
        let path = path.strip_prefix(&self.root).ok().filter(|_| is_journaled);
        let unsynced = path.map(|path| Unsynced {
            path: path.as_os_str().into(),
            file: Arc::clone(&file),
            dirty: Mutex::default(),
            registered_in: AtomicU64::new(0),
        });
        Arc::new(JournaledFile { inner: file, unsynced, shared: Arc::clone(&self.shared) })
    }
}

impl Shared {
    /// Passes a sync's result through, and records the first failure.
    fn record_failure<T>(&self, outcome: io::Result<T>) -> io::Result<T> {
        outcome.inspect_err(|error| {
            // A file that was removed in the meantime needs no sync.
            if error.kind() != io::ErrorKind::NotFound {
                self.first_sync_error.get_or_init(|| error.to_string());
                self.changed.notify_all();
            }
        })
    }

    /// Returns an error if any sync has failed.
    fn check_no_sync_failed(&self) -> io::Result<()> {
        match self.first_sync_error.get() {
            // Include the cause: the process may exit before the thread whose sync failed logs it.
            Some(cause) => Err(io::Error::other(format!(
                "another sync has failed: {cause}; later writes may be lost"
            ))),
            None => Ok(()),
        }
    }
}

impl Journal {
    fn live_half(&mut self) -> &mut Half {
        &mut self.halves[self.live]
    }

    fn needs_checkpoint(&self) -> bool {
        !self.is_checkpointing && !self.halves[1 - self.live].is_empty()
    }
}

/// Replays the journal into the files and syncs them. Returns the latest generation.
fn replay(disk: &dyn Disk, root: &Path) -> Result<u64, StorageError> {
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

impl Disk for JournaledDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn exists(&self, path: &Path) -> bool {
        self.inner.exists(path)
    }

    fn create(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        // Only mapped files are journaled.
        if mapped_len > 0 {
            self.checkpoint_if_journaled(path)?;
        }
        Ok(self.wrap(self.inner.create(path, mapped_len)?, path, mapped_len))
    }

    fn open(&self, path: &Path, mapped_len: u64) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(self.inner.open(path, mapped_len)?, path, mapped_len))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        // After a crash the file may have both names, so replay could write to it through either
        // one. Checkpoint both.
        self.checkpoint_if_journaled(from)?;
        self.checkpoint_if_journaled(to)?;
        self.inner.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)?;
        self.release_handles(path);
        Ok(())
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(dir)?;
        self.release_handles(dir);
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.shared.record_failure(self.inner.sync_dir(dir))
    }

    fn sync_tree(&self, root: &Path) -> io::Result<bool> {
        self.shared.record_failure(self.inner.sync_tree(root))
    }

    fn sync_many(&self, files: &[Arc<dyn DiskFile>], dirs: &[PathBuf]) -> io::Result<()> {
        if dirs.is_empty() && self.sync_by_journal(files)? {
            return Ok(());
        }
        self.shared.check_no_sync_failed()?;
        let is_single_file_sync = files.len() == 1;
        let unsynced: Vec<&Unsynced> = files.iter().filter_map(|file| file.unsynced()).collect();
        let pending: Vec<PendingSync> =
            unsynced.iter().map(|unsynced| unsynced.begin_sync(is_single_file_sync)).collect();
        let outcome = self.shared.record_failure(self.inner.sync_many(files, dirs));
        // The kernel reports a write error only once. If another thread received the error, this
        // sync's success does not prove durability.
        let outcome = outcome.and_then(|()| self.shared.check_no_sync_failed());
        let pending = unsynced.iter().zip(pending);
        let used = pending
            .filter_map(|(unsynced, pending)| unsynced.finish_sync(pending, outcome.is_ok()));
        self.shared.buffers.recycle(used.collect());
        outcome
    }

    fn file_system_name(&self, dir: &Path) -> Option<&'static str> {
        self.inner.file_system_name(dir)
    }

    fn free_bytes_if_unreservable(&self, dir: &Path) -> io::Result<Option<u64>> {
        self.inner.free_bytes_if_unreservable(dir)
    }

    fn room(&self, dir: &Path) -> io::Result<Option<u64>> {
        self.free_bytes_if_unreservable(dir)
    }

    fn space(&self, dir: &Path) -> io::Result<Option<DiskSpace>> {
        self.inner.space(dir)
    }

    fn is_path_journaled(&self, path: &Path) -> bool {
        let Ok(name) = path.strip_prefix(&self.root) else { return false };
        // The prefix of all paths below the directory.
        let below = name.join("");
        let from = (Bound::Included(below.as_os_str()), Bound::Unbounded);
        self.shared.journaled_files.lock().iter().any(|journaled_files| {
            let first = journaled_files.range::<OsStr, _>(from).next();
            journaled_files.contains_key(name.as_os_str())
                || first.is_some_and(|(found, _)| Path::new(&**found).starts_with(name))
        })
    }

    fn is_name_kept(&self, path: &Path) -> bool {
        self.is_path_journaled(path)
    }
}

/// A file that tracks its unsynced writes. It keeps the path it was opened with, so it must be
/// reopened after a rename.
#[derive(Debug)]
struct JournaledFile {
    inner: Arc<dyn DiskFile>,
    /// `None` if the file is always synced in place.
    unsynced: Option<Unsynced>,
    shared: Arc<Shared>,
}

impl DiskFile for JournaledFile {
    fn len(&self) -> u64 {
        self.inner.len()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.inner.allocate(len)
    }

    fn write_at(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()> {
        self.inner.write_at(offset, parts)?;
        if let Some(unsynced) = &self.unsynced {
            unsynced.dirty.lock().add(offset, parts, &self.shared.buffers);
        }
        Ok(())
    }

    fn fill(&self, offset: u64, bytes: u64) {
        // Zero-filling speeds up only in-place syncs, which are rare for a file that is synced
        // through the journal.
        if self.unsynced.as_ref().is_none_or(|unsynced| unsynced.dirty.lock().is_single_file_sync) {
            self.inner.fill(offset, bytes);
        }
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        self.inner.read(offset, len)
    }

    fn written_from(&self, offset: u64) -> io::Result<Option<u64>> {
        self.inner.written_from(offset)
    }

    fn lease(&self) -> Option<InUse> {
        self.inner.lease()
    }

    fn start_sync(&self, offset: u64, bytes: u64) {
        self.inner.start_sync(offset, bytes);
    }

    fn sync(&self) -> io::Result<()> {
        let pending = self.unsynced.as_ref().map(|unsynced| (unsynced, unsynced.begin_sync(true)));
        let outcome = self.shared.record_failure(self.inner.sync());
        if let Some((unsynced, pending)) = pending {
            self.shared
                .buffers
                .recycle(unsynced.finish_sync(pending, outcome.is_ok()).into_iter().collect());
        }
        outcome
    }

    fn file_system(&self) -> Option<u64> {
        self.inner.file_system()
    }

    fn unsynced(&self) -> Option<&Unsynced> {
        self.unsynced.as_ref()
    }
}
