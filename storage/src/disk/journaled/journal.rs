//! The journal's two halves: appending records to one, and reusing the other.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::failure::Failure;
use super::file::TrackedFile;
use super::progress::{AppendsWitness, Progress, WITNESS_NAME};
use super::record::{self, FIRST_RECORD, HalfId, Piece, STEP_BYTES};
use super::{FILE_NAMES, paths_below};
use crate::disk::group_commit::GroupCommit;
use crate::disk::{Disk, DiskFile, open_or_create};
use crate::error::{IoContext, StorageError};

/// Bytes to journal for a file.
#[derive(Debug)]
pub(super) struct Append {
    pub(super) file: Arc<TrackedFile>,
    pub(super) offset: u64,
    pub(super) bytes: Bytes,
}

impl Append {
    fn piece(&self) -> Piece<'_> {
        Piece { path: Path::new(&*self.file.path), offset: self.offset, bytes: &self.bytes }
    }
}

/// One thread's part of a record. That thread computes the checksum, outside the journal's lock.
#[derive(Debug)]
struct RecordPart {
    appends: Vec<Append>,
    checksum: crc32fast::Hasher,
}

/// Syncs the files of a half in place.
pub(super) type Checkpoint<'a> = &'a dyn Fn(&[Arc<TrackedFile>]) -> io::Result<()>;

/// The files that a half covers, by path. The half may hold the only durable copy of some of their
/// bytes. Keys are strings because `Path` comparison is slow.
///
/// The handle used for writing is kept until the file is removed, because the kernel remembers a
/// write error only while the file is open.
type JournaledFiles = BTreeMap<Arc<OsStr>, Option<Arc<TrackedFile>>>;

#[derive(Debug)]
pub(super) struct Journal {
    pub(super) half_bytes: u64,
    /// Files on other file systems are not journaled.
    pub(super) file_system: Option<u64>,
    state: Mutex<State>,
    /// Signalled when a half fills up or is checkpointed.
    changed: Condvar,
    /// This lock is never held during I/O. Lock order: `state`, then `files`.
    files: Mutex<[JournaledFiles; 2]>,
    /// Concurrent appends share a record. Replay relies on at most one record being unsynced.
    group: GroupCommit<RecordPart, bool>,
    failure: Arc<Failure>,
    /// Updated by the background thread, and whenever a half grows or starts a generation.
    witness: OnceLock<AppendsWitness>,
}

/// The two halves, and which of them is live (receives new records).
///
/// Invariants: a half holds no needed data unless it is live, being checkpointed or waiting for a
/// checkpoint. Generations ascend in the order in which the halves receive records.
#[derive(Debug)]
struct State {
    halves: [Half; 2],
    live: usize,
    is_checkpointing: bool,
    /// Whether a thread waits for the running checkpoint.
    is_awaited: bool,
}

impl State {
    fn live_half(&mut self) -> &mut Half {
        &mut self.halves[self.live]
    }

    fn needs_checkpoint(&self) -> bool {
        !self.is_checkpointing && !self.halves[1 - self.live].is_empty()
    }

    fn progress(&self) -> [u64; 8] {
        Progress::to_words(self.halves.each_ref().map(|half| Progress {
            id: half.id,
            position: half.position,
            len: half.durable_len,
        }))
    }

    /// Makes the other half live. It must have been checkpointed.
    fn switch_halves(&mut self) {
        let (live, next) = (&self.halves[self.live], &self.halves[1 - self.live]);
        assert!(!self.is_checkpointing && next.is_empty(), "a checkpoint would drop new records");
        assert!(next.id.generation > live.id.generation, "replay would apply older bytes last");
        self.live = 1 - self.live;
    }
}

#[derive(Clone, Debug)]
struct Half {
    file: Arc<dyn DiskFile>,
    id: HalfId,
    /// Sequence number and position of the next record.
    sequence: u64,
    position: u64,
    /// A length of the file that a power loss cannot undo.
    durable_len: u64,
    /// What the records of earlier generations have left in the file.
    residue: Option<Residue>,
}

/// Invalid records, which still contain their events.
#[derive(Clone, Copy, Debug)]
struct Residue {
    oldest_generation: u64,
    end: u64,
}

impl Half {
    /// Durably empties `file` and starts a new generation in it.
    fn begin(file: Arc<dyn DiskFile>, generation: u64) -> io::Result<Self> {
        let id = HalfId::new(generation);
        record::begin(&*file, id)?;
        let position = FIRST_RECORD as u64;
        Ok(Self { durable_len: file.len(), file, id, sequence: 0, position, residue: None })
    }

    fn is_empty(&self) -> bool {
        self.position == FIRST_RECORD as u64
    }

    /// Returns what the file will contain once its current records are invalid too.
    fn all_records(&self) -> Option<Residue> {
        let current = Residue { oldest_generation: self.id.generation, end: self.position };
        match self.residue {
            Some(older) => Some(Residue { end: older.end.max(current.end), ..older }),
            None => (!self.is_empty()).then_some(current),
        }
    }

    /// Whether the file contains bytes of `generation` or an earlier one.
    fn holds(&self, generation: u64) -> bool {
        self.all_records().is_some_and(|it| it.oldest_generation <= generation)
    }

    /// Overwrites the residue of an empty half. If the file system has no room for that, it stays.
    fn erase(&mut self) -> io::Result<()> {
        debug_assert!(self.is_empty());
        if let Some(residue) = self.residue
            && record::zero(&*self.file, self.position..residue.end).is_ok()
        {
            self.file.sync()?;
            self.residue = None;
        }
        Ok(())
    }

    /// Overwrites what the records of a nearly full half have not, so that a busy journal forgets
    /// its old generations without a further sync.
    fn erase_tail(&mut self, bytes_max: u64) {
        if let Some(residue) = self.residue
            && residue.end <= self.position + bytes_max
            && record::zero(&*self.file, self.position..residue.end).is_ok()
        {
            self.residue = None;
        }
    }
}

impl Journal {
    /// Empties or creates both halves. They must have been replayed up to `generation`.
    pub(super) fn begin(
        disk: &dyn Disk,
        root: &Path,
        generation: u64,
        half_bytes: u64,
        failure: Arc<Failure>,
    ) -> Result<Self, StorageError> {
        let begin = |name: &str, generation: u64| {
            let path = root.join(name);
            let file = open_or_create(disk, &path)?;
            let end = record::written_end(&*file).io_context("read", &path)?;
            let mut half = Half::begin(file, generation).io_context("write", &path)?;
            // The previous run may have stopped before it erased a deleted event.
            half.residue = (end > half.position).then_some(Residue { oldest_generation: 0, end });
            half.erase().io_context("sync", &path)?;
            Ok::<_, StorageError>(half)
        };
        let [a, b] = FILE_NAMES;
        let halves = [begin(a, generation + 1)?, begin(b, generation + 2)?];
        disk.sync_dir(root).io_context("sync directory", root)?;
        Ok(Self {
            half_bytes,
            file_system: halves[0].file.file_system(),
            state: Mutex::new(State {
                halves,
                live: 0,
                is_checkpointing: false,
                is_awaited: false,
            }),
            changed: Condvar::new(),
            files: Mutex::default(),
            group: GroupCommit::default(),
            failure,
            witness: OnceLock::new(),
        })
    }

    pub(super) fn keep_witness(&self, disk: &dyn Disk, root: &Path) -> Result<(), StorageError> {
        let progress = self.state.lock().progress();
        let witness = AppendsWitness::begin(disk, &root.join(WITNESS_NAME), progress)?;
        assert!(self.witness.set(witness).is_ok(), "two writers could move the witness back");
        Ok(())
    }

    /// Updates the witness without delaying appends.
    pub(super) fn update_witness(&self) {
        let progress = self.state.lock().progress();
        self.advance_witness(progress);
    }

    fn advance_witness(&self, progress: [u64; 8]) {
        if let Some(witness) = self.witness.get() {
            witness.advance(progress);
        }
    }

    /// Makes `appends` durable. Returns false if they do not fit or cannot be written.
    pub(super) fn commit(
        &self,
        appends: Vec<Append>,
        checkpoint: Checkpoint<'_>,
    ) -> io::Result<bool> {
        debug_assert!(!appends.is_empty() && appends.iter().all(|append| !append.bytes.is_empty()));
        let checksum = record::checksum(appends.iter().map(Append::piece));
        self.group
            .run(RecordPart { appends, checksum }, |group| self.commit_group(&group, checkpoint))
    }

    /// Not inlined, so that a profile shows the work that only one thread can do.
    #[inline(never)]
    fn commit_group(&self, group: &[RecordPart], checkpoint: Checkpoint<'_>) -> io::Result<bool> {
        let appends = group.iter().flat_map(|part| &part.appends);
        let pieces: Vec<_> = appends.clone().map(Append::piece).collect();
        let bytes = record::encoded_len(&pieces);
        let mut state = self.state.lock();
        self.failure.check()?;
        while state.live_half().position + bytes > self.half_bytes {
            if state.live_half().is_empty() {
                return Ok(false);
            }
            if state.is_checkpointing || state.needs_checkpoint() {
                self.checkpoint_inactive_half(&mut state, checkpoint, None)?;
            } else {
                state.switch_halves();
                self.changed.notify_all();
            }
        }
        let live = state.live;
        let half = state.live_half();
        let end = half.position + bytes;
        let grown = end.next_multiple_of(STEP_BYTES).min(self.half_bytes).max(end);
        if half.file.len() < end {
            if half.file.allocate(grown).is_err() {
                return Ok(false);
            }
            // Later records are cheaper to sync in blocks that were already written.
            half.file.fill(end, grown - end);
        }
        let generation = half.id.generation;
        let new_files = appends
            .filter(|it| it.file.registered_in.swap(generation, Ordering::Relaxed) != generation)
            .map(|it| (Arc::clone(&it.file.path), Some(Arc::clone(&it.file))));
        self.files.lock()[live].extend(new_files);
        let checksums = group.iter().map(|part| part.checksum.clone());
        if record::write(
            &*half.file,
            half.position,
            half.id.salt,
            half.sequence,
            &pieces,
            checksums,
        )
        .is_err()
        {
            // The next record overwrites any partial write.
            return Ok(false);
        }
        self.failure.record(half.file.sync())?;
        half.position = end;
        half.sequence += 1;
        if end > half.durable_len {
            // Once per step: a cut at the previous length must not pass for a power loss.
            half.durable_len = half.file.len();
            self.advance_witness(state.progress());
        }
        Ok(true)
    }

    /// Waits for a full half. Returns false if `timeout` passed first.
    pub(super) fn wait_for_work(&self, timeout: Duration) -> bool {
        let mut state = self.state.lock();
        state.needs_checkpoint() || !self.changed.wait_for(&mut state, timeout).timed_out()
    }

    /// Pauses the running checkpoint, which has written `done` of `total` files. It must be
    /// complete when the live half is half full, and must not keep another thread waiting.
    pub(super) fn pause_checkpoint(&self, done: usize, total: usize, pause: Duration) {
        let mut state = self.state.lock();
        debug_assert!(state.is_checkpointing && done <= total);
        let allowed = self.half_bytes / 2 * done as u64 / total as u64;
        if !state.is_awaited && state.live_half().position <= allowed {
            self.changed.wait_for(&mut state, pause);
        }
    }

    pub(super) fn checkpoint_if_full(&self, checkpoint: Checkpoint<'_>) -> io::Result<()> {
        let mut state = self.state.lock();
        match state.needs_checkpoint() {
            true => self.checkpoint_inactive_half(&mut state, checkpoint, None),
            false => self.failure.check(),
        }
    }

    pub(super) fn checkpoint_all(&self, checkpoint: Checkpoint<'_>) -> io::Result<()> {
        let mut state = self.state.lock();
        self.checkpoint_inactive_half(&mut state, checkpoint, None)?;
        if state.live_half().is_empty() {
            return Ok(());
        }
        state.switch_halves();
        self.checkpoint_inactive_half(&mut state, checkpoint, None)
    }

    /// Returns the generation of the latest record.
    pub(super) fn live_generation(&self) -> u64 {
        self.state.lock().live_half().id.generation
    }

    /// Overwrites the records up to `generation`. Returns whether none of them remains.
    pub(super) fn erase(&self, generation: u64, checkpoint: Checkpoint<'_>) -> io::Result<bool> {
        let mut state = self.state.lock();
        self.checkpoint_inactive_half(&mut state, checkpoint, Some(generation))?;
        if state.live_half().holds(generation) {
            state.switch_halves();
            self.checkpoint_inactive_half(&mut state, checkpoint, Some(generation))?;
        }
        Ok(!state.halves.iter().any(|half| half.holds(generation)))
    }

    /// Checkpoints the inactive half, or waits for the thread that is already doing so. Erases it if
    /// it holds records up to the generation `erased`.
    fn checkpoint_inactive_half(
        &self,
        state: &mut MutexGuard<'_, State>,
        checkpoint: Checkpoint<'_>,
        erased: Option<u64>,
    ) -> io::Result<()> {
        while state.is_checkpointing {
            state.is_awaited = true;
            self.changed.wait(state);
        }
        self.failure.check()?;
        let other = 1 - state.live;
        let must_erase = erased.is_some_and(|generation| state.halves[other].holds(generation));
        if state.halves[other].is_empty() && !must_erase {
            return Ok(());
        }
        (state.is_checkpointing, state.is_awaited) = (true, false);
        // Higher than both halves' generations, so that replay applies newer bytes last.
        let mut old = state.halves[other].clone();
        let generation = state.live_half().id.generation.max(old.id.generation) + 1;
        let new_half = MutexGuard::unlocked(state, || {
            // Removed files need no sync.
            let files: Vec<_> = self.files.lock()[other].values().flatten().cloned().collect();
            checkpoint(&files)?;
            self.failure.check()?;
            let mut half = self.failure.record(Half::begin(Arc::clone(&old.file), generation))?;
            // Only now: under the old header, a gap in the records would count as corruption.
            old.erase_tail(self.half_bytes / 4);
            half.residue = old.all_records();
            if must_erase {
                self.failure.record(half.erase())?;
            }
            // No files are added until the half is live again.
            self.files.lock()[other].clear();
            io::Result::Ok(half)
        });
        debug_assert_eq!(state.live, 1 - other, "the halves switched during a checkpoint");
        state.is_checkpointing = false;
        self.changed.notify_all();
        state.halves[other] = new_half?;
        self.advance_witness(state.progress());
        Ok(())
    }

    /// Whether a half refers to `path` or a path below it.
    pub(super) fn covers(&self, path: &Path) -> bool {
        self.files.lock().iter().any(|files| paths_below(files, path).next().is_some())
    }

    /// Whether a checkpoint will sync this handle.
    pub(super) fn holds(&self, file: &Arc<TrackedFile>) -> bool {
        let halves = self.files.lock();
        let mut handles = halves.iter().filter_map(|files| files.get(&file.path)?.as_ref());
        handles.any(|handle| Arc::ptr_eq(handle, file))
    }

    /// Returns the handles that checkpoints will sync.
    pub(super) fn handles(&self) -> Vec<Arc<TrackedFile>> {
        self.files.lock().iter().flat_map(BTreeMap::values).flatten().cloned().collect()
    }

    /// Panics if the halves are inconsistent. No checkpoint may be in progress.
    pub(super) fn check_invariants(&self) {
        let state = self.state.lock();
        assert!(!state.is_checkpointing);
        let (live, other) = (&state.halves[state.live], &state.halves[1 - state.live]);
        assert_eq!(other.id.generation > live.id.generation, other.is_empty());
        for (half, files) in state.halves.iter().zip(&*self.files.lock()) {
            assert_eq!(half.is_empty(), half.sequence == 0);
            assert!(half.is_empty() || half.position <= self.half_bytes);
            assert!((half.position..=half.file.len()).contains(&half.durable_len));
            assert!(half.is_empty() || !files.is_empty(), "a half has records but no files");
        }
    }

    /// Returns the handles at or below `path` that checkpoints will sync.
    pub(super) fn handles_below(&self, path: &Path) -> Vec<Arc<TrackedFile>> {
        let halves = self.files.lock();
        let entries = halves.iter().flat_map(|files| paths_below(files, path));
        entries.filter_map(|(_, handle)| handle.clone()).collect()
    }

    /// Drops the handles of a removed file or directory tree, so that its space is freed. The paths
    /// stay registered until the half is checkpointed.
    pub(super) fn release_handles(&self, path: &Path) {
        // Closing a removed file is slow, so that happens after the lock is released.
        let mut released = Vec::new();
        for files in &mut *self.files.lock() {
            let names: Vec<_> =
                paths_below(files, path).map(|(name, _)| Arc::clone(name)).collect();
            released.extend(names.into_iter().map(|name| files.insert(name, None)));
        }
    }
}
