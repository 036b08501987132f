//! A partition's log: numbered entries in segments, one writer, any number of readers.
//!
//! `Log` is the writer. It owns the directory, appends, rolls, truncates and tracks what is
//! durable. The caller syncs appends with a `SyncPoint`. Payloads are opaque. `recovery` opens one.

mod active;
mod compacted;
mod creation;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod index;
mod invariants;
pub(crate) mod missing;
mod open_sealed;
mod options;
mod prefix;
mod reader;
mod recovery;
mod repair;
pub(crate) mod replay;
pub(crate) mod salvage;
mod scan;
mod scrub;
mod segment;
mod spare;
mod start_file;
mod state;
mod summary;
mod sync;
mod types;

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use compacted::{
    Compacted, CompactedManifest, CompactedReader, CompactedReceiver, CompactedSegment,
    CompactedWriter, DamagedCompacted, FileRange, StagedCompaction,
};
pub(crate) use frame::mix;
pub use open_sealed::OpenSealed;
pub use options::LogOptions;
pub use prefix::{DroppedSegments, NewStart, StagedStart};
pub use reader::LogReader;
pub use repair::{Gap, Origin, Repair};
pub use scrub::{Finding, ScrubStep};
pub use spare::RecycledFiles;
pub use sync::{SyncPoint, SyncedTree, sync_group};
pub use types::{
    DurableFloor, DurablePosition, EntryMeta, Epoch, LogStart, RecoveryReport, SegmentInfo,
    StoredEntry,
};

use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StorageError};
use active::ActiveSegment;
use frame::{FrameHeader, PayloadChecksum, SegmentHeader, frame_bytes};
use scan::{Scan, SparsePoint};
use segment::{CreateFailure, Segment};
use state::{ListedSegment, Shared, State};
use summary::SegmentSummary;

/// The single writer of one partition's directory.
///
/// Invariants: `durable_index <= last_index`; bytes below a segment's published end never change; a
/// file in use is never shortened.
#[derive(Debug)]
pub struct Log {
    shared: Arc<Shared>,
    dir: PathBuf,
    options: LogOptions,
    identity: u64,
    active: ActiveSegment,
    /// Sealed segments that may not be fully durable, oldest first.
    sealed_unsynced: VecDeque<(Arc<Segment>, Arc<dyn DiskFile>)>,
    next_sequence: u64,
    /// Number of sealed segments that the on-disk summary covers.
    summarized: usize,
    durable_index: u64,
    /// Incremented by every truncation and reset.
    generation: u64,
    /// Incremented whenever a file is added. `dir_version_synced` is its value at the last
    /// directory sync.
    dir_version: u64,
    dir_version_synced: u64,
    /// A write failed and the bytes after the tail are unknown, so the next entry goes to a new
    /// file.
    must_roll: bool,
    /// A truncation or reset failed after its new segment may have reached the disk.
    interrupted: bool,
    writes_behind: bool,
}

impl Log {
    /// Opens the log in `dir`, or returns `NotFound`.
    ///
    /// A torn tail is truncated and reported. Any other damage is `Corrupt`, and nothing is
    /// changed. Intact entries that are not known to be durable are rewritten and synced, so the
    /// whole log is durable on return.
    ///
    /// `durable_floor` is the last index that the caller knows to have been durable, or 0. A log
    /// that ends before it is corrupt, and payloads up to it are not verified.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: LogOptions,
        durable_floor: impl Into<DurableFloor>,
    ) -> Result<(Self, RecoveryReport), StorageError> {
        recovery::open(disk, dir, options, durable_floor.into(), false)
    }

    /// Like `open`, but skips directory syncs if `synced_tree` covers `dir`. Use it to open many
    /// logs.
    pub fn open_after_tree_sync(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: LogOptions,
        durable_floor: impl Into<DurableFloor>,
        synced_tree: &SyncedTree,
    ) -> Result<(Self, RecoveryReport), StorageError> {
        recovery::open(disk, dir, options, durable_floor.into(), synced_tree.covers(dir))
    }

    /// Returns the end of the log in `dir` without modifying anything, not even a torn tail. Fails
    /// in the same cases as `open`.
    pub fn peek_end(disk: &dyn Disk, dir: &Path) -> Result<LogStart, StorageError> {
        Ok(Self::peek_range(disk, dir)?.end)
    }

    /// Builds a log from segments that are all durable.
    fn assemble(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: LogOptions,
        identity: u64,
        active: ActiveSegment,
        next_sequence: u64,
        state: State,
    ) -> Self {
        let durable_index = state.next_index - 1;
        Self {
            shared: Shared::new(disk, &options, state),
            dir: dir.to_path_buf(),
            options,
            identity,
            active,
            sealed_unsynced: VecDeque::new(),
            next_sequence,
            summarized: 0,
            durable_index,
            generation: 0,
            dir_version: 0,
            dir_version_synced: 0,
            must_roll: false,
            interrupted: false,
            writes_behind: false,
        }
    }

    /// Appends an entry whose payload is the concatenated parts, and returns its base offset.
    ///
    /// The entry is readable immediately but not yet durable. The segment rolls when full.
    ///
    /// After an error the entry is not in the log. If the disk was full, the append can be retried.
    /// After any other error the entry may still appear on reopening, unless another entry was
    /// appended at its index and synced.
    pub fn append(&mut self, meta: &EntryMeta, payload: &[&[u8]]) -> Result<u64, StorageError> {
        self.append_with(meta, payload, || PayloadChecksum::of(payload))
    }

    /// Like `append`, but uses the payload's known CRC-32C instead of computing a checksum. The
    /// value is not verified: a wrong one makes the entry corrupt.
    pub fn append_with_checksum(
        &mut self,
        meta: &EntryMeta,
        payload: &[&[u8]],
        crc32c: u32,
    ) -> Result<u64, StorageError> {
        self.append_with(meta, payload, || PayloadChecksum::Crc32c(crc32c))
    }

    fn append_with(
        &mut self,
        meta: &EntryMeta,
        payload: &[&[u8]],
        checksum: impl FnOnce() -> PayloadChecksum,
    ) -> Result<u64, StorageError> {
        let payload_len = self.check_append(meta, payload)?;
        if self.will_roll(payload_len as usize) {
            self.start_next_segment()?;
        }
        let (base_offset, last_max_timestamp) = {
            let state = self.shared.state.read();
            debug_assert_eq!(
                state.segments.back().map(|last| last.info.bytes),
                Some(self.active.position),
                "an append must start at the published end"
            );
            let last = state.segments.back().map_or(i64::MIN, |last| last.info.max_timestamp_ms);
            (state.next_offset, last)
        };
        let header = FrameHeader {
            identity: self.active.segment.identity(),
            meta: *meta,
            base_offset,
            payload_len,
            payload_sum: checksum(),
            durable_index: self.durable_index,
        };
        let could_revive = self.active.could_revive_torn_frame(&header);
        if could_revive.io_context("read", &self.active.segment.path)? {
            self.truncate_and_roll(meta.index)?;
            return self.append(meta, payload);
        }
        let position = self.active.position;
        let end = position + header.frame_bytes();
        segment::reserve(&*self.active.file, end, &self.options)
            .io_context("allocate space in", &self.active.segment.path)?;
        let written = self.active.write_frame(&header, payload, self.writes_behind);
        self.must_roll |= written.is_err();
        written.io_context("write", &self.active.segment.path)?;
        if position >= self.active.next_point_at
            && let Some(points) = self.active.segment.points()
        {
            let point = SparsePoint {
                position,
                index: meta.index,
                base_offset,
                max_timestamp_before_ms: last_max_timestamp,
            };
            let (mut points, interval) = (points.write(), self.options.index_interval_bytes);
            points.add_if_due(interval, position, point);
            self.active.next_point_at = points.next_due(interval);
        }
        self.active.position = end;
        if meta.offset_span > 0 {
            self.active.since_ms.get_or_insert(meta.append_time_ms);
        }
        // Publish the entry to readers only after it is written.
        self.shared.state.write().push_entry(meta, end);
        Ok(base_offset)
    }

    /// Checks an append's size, index, term and offsets, and returns the payload's length.
    fn check_append(&self, meta: &EntryMeta, payload: &[&[u8]]) -> Result<u32, StorageError> {
        self.check_not_interrupted()?;
        let bytes: u64 = payload.iter().map(|part| part.len() as u64).sum();
        let bytes_max = self.options.payload_bytes_max;
        let len = u32::try_from(bytes).ok().filter(|len| *len <= bytes_max);
        let len = len.ok_or(StorageError::PayloadTooLarge { bytes, bytes_max })?;
        let state = self.shared.state.read();
        // `u64::MAX` is not a valid index, because the next index must be representable.
        if meta.index != state.next_index || meta.index == u64::MAX {
            return Err(StorageError::OutOfSequence {
                expected: state.next_index,
                got: meta.index,
            });
        }
        if meta.term < state.last_term {
            return Err(StorageError::TermDecreased {
                index: meta.index,
                last: state.last_term,
                got: meta.term,
            });
        }
        if state.next_offset.checked_add(u64::from(meta.offset_span)).is_none() {
            return Err(StorageError::OffsetsExhausted { next_offset: state.next_offset });
        }
        Ok(len)
    }

    /// Lets the disk keep small appends in memory. A killed process then loses the entries that
    /// were neither synced nor [flushed](Self::flush).
    pub fn set_write_behind(&mut self, is_enabled: bool) {
        self.writes_behind = is_enabled;
    }

    /// Passes all appends to the operating system, so that they outlive this process.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.active.file.flush_writes().io_context("write", &self.active.segment.path)
    }

    /// Preallocates space for `entries` payloads of `bytes` in total, so that appending them cannot
    /// run out of disk space. Covers only the active segment, so roll first if needed. A full disk
    /// returns an error and changes nothing.
    pub fn reserve(&mut self, bytes: u64, entries: usize) -> Result<(), StorageError> {
        self.check_not_interrupted()?;
        let end = self.end_after(bytes, entries);
        let reallocated = self.active.reallocate_to(u64::MAX);
        reallocated
            .and_then(|()| segment::reserve(&*self.active.file, end, &self.options))
            .io_context("allocate space in", &self.active.segment.path)
    }

    /// Like [`Self::reserve`], but allocates nothing for later appends. For a nearly full disk.
    pub fn reserve_exact(&mut self, bytes: u64, entries: usize) -> Result<(), StorageError> {
        self.check_not_interrupted()?;
        let end = self.end_after(bytes, entries);
        let allocated =
            self.active.reallocate_to(end).and_then(|()| self.active.file.allocate(end));
        allocated.io_context("allocate space in", &self.active.segment.path)
    }

    /// Returns the active segment's greatest possible size after these appends.
    fn end_after(&self, bytes: u64, entries: usize) -> u64 {
        let frames = bytes + entries as u64 * frame_bytes(0) + entries as u64 * 8;
        (self.active.position + frames).min(segment::capacity(&self.options))
    }

    /// Returns whether appending `payload_len` bytes would start a new segment.
    pub fn will_roll(&self, payload_len: usize) -> bool {
        let end = self.active.position + frame_bytes(payload_len as u64);
        self.must_roll || (!self.active.is_empty() && end > self.active.bytes_max)
    }

    /// Continues in another file if the active segment's is recycled, even if the segment is empty.
    /// That erases the file's earlier contents.
    pub fn leave_recycled_file(&mut self) -> Result<(), StorageError> {
        if !self.active.segment.header.recycled {
            return Ok(());
        }
        self.must_roll |= self.active.is_empty();
        self.roll()
    }

    /// Seals the active segment and starts a new one, unless it is empty. A failed roll changes
    /// nothing and can be retried.
    pub fn roll(&mut self) -> Result<(), StorageError> {
        self.check_not_interrupted()?;
        if self.active.is_empty() && !self.must_roll {
            return Ok(());
        }
        self.start_next_segment()
    }

    fn start_next_segment(&mut self) -> Result<(), StorageError> {
        if self.must_roll {
            // A failed write may have left a complete frame, which recovery would accept. The next
            // segment hides that frame, so it must be durable immediately, as after a truncation.
            // Truncating also replaces an empty active segment, which must not be sealed.
            return self.truncate_and_roll(self.last_index() + 1);
        }
        let start = self.end();
        let active = match self.create_segment(start, false) {
            Ok(active) => active,
            Err(failure) => {
                // If the new header reached the disk, recovery would ignore any further appends to
                // the current file, so the next append must roll first.
                self.must_roll |= failure.header_written;
                return Err(failure.error);
            }
        };
        let old = std::mem::replace(&mut self.active, active);
        debug_assert!(!old.is_empty(), "an empty segment must not be sealed");
        old.erase_stale_tail();
        self.sealed_unsynced.push_back((old.segment, old.file));
        self.must_roll = false;
        self.dir_version += 1;
        let segment = Arc::clone(&self.active.segment);
        self.shared.state.write().push_segment(segment, &Scan::empty(start));
        self.finish_sealed();
        Ok(())
    }

    /// Creates the next segment's file. The caller adds it to the log.
    fn create_segment(
        &mut self,
        start: LogStart,
        resets: bool,
    ) -> Result<ActiveSegment, CreateFailure> {
        // Only the active segment may have buffered appends.
        self.flush().map_err(|error| CreateFailure { error, header_written: false })?;
        let header = SegmentHeader {
            log_identity: self.identity,
            sequence: self.next_sequence,
            start,
            durable_index: self.durable_index.min(start.first_index - 1),
            resets,
            recycled: false,
        };
        // A failed attempt also consumes the sequence number.
        self.next_sequence += 1;
        let spare = self.shared.spares.lock().pop();
        if let Some(spare) = spare {
            let header = SegmentHeader { recycled: true, ..header };
            let reused =
                ActiveSegment::reuse(&*self.shared.disk, &self.dir, spare, header, &self.options);
            // If recycling failed before the header was written, fall back to a new file.
            if !matches!(&reused, Err(failure) if !failure.header_written) {
                return reused;
            }
        }
        ActiveSegment::create(&*self.shared.disk, &self.dir, header, &self.options)
    }

    /// Index of the first entry in the active segment, or of the next one if it is empty.
    pub fn active_first_index(&self) -> u64 {
        self.shared.state.read().segments.back().map_or(0, |active| active.info.first_index)
    }

    /// Append time of the first record in the active segment; `None` if it holds none.
    pub fn active_since_ms(&self) -> Option<i64> {
        self.active.since_ms
    }

    /// Durably removes every entry at or after `from_index`, and syncs the entries before it.
    ///
    /// Later appends go to a new file. After an error, retry or reopen the log before doing
    /// anything else; only a full disk leaves the log unchanged.
    pub fn truncate_suffix(&mut self, from_index: u64) -> Result<(), StorageError> {
        let (first, next) = (self.first_index(), self.last_index() + 1);
        if from_index < first || from_index > next {
            let expected = from_index.clamp(first, next);
            return Err(StorageError::OutOfSequence { expected, got: from_index });
        }
        if from_index == next && !self.interrupted {
            return Ok(());
        }
        self.truncate_and_roll(from_index)
    }

    fn truncate_and_roll(&mut self, from: u64) -> Result<(), StorageError> {
        let cut = self.scan_before(from)?;
        let start = match &cut {
            Some((scan, _)) => LogStart {
                first_index: from,
                prev_term: scan.last_term,
                next_offset: scan.info.end_offset,
            },
            None => self.shared.state.read().start,
        };
        // The new segment's header will record the kept entries as durable, so sync them first.
        self.sync_before(from)?;
        let active = self.create_durable_segment(start, cut.is_none())?;
        if from > self.active_first_index() {
            self.active.erase_stale_tail();
        }
        let removed = {
            let mut state = self.shared.state.write();
            let removed = state.cut_suffix(from, cut.as_ref().map(|(scan, _)| scan.info));
            state.push_segment(Arc::clone(&active.segment), &Scan::empty(start));
            removed
        };
        self.begin_generation(active, from - 1);
        if let Some((scan, entry)) = cut {
            if let Some(points) = entry.segment.points() {
                points.write().cut(scan.info.bytes);
            }
            self.shared.register_open_sealed(&entry.segment);
            self.write_index(&entry.segment, &scan);
        }
        self.shared.remove_files(&removed);
        Ok(())
    }

    /// Scans the segment that holds entry `from - 1`, up to that entry. Returns `None` if no entry
    /// precedes `from`.
    fn scan_before(&self, from: u64) -> Result<Option<(Scan, ListedSegment)>, StorageError> {
        let entry = {
            let state = self.shared.state.read();
            let count = state.segments.partition_point(|entry| entry.info.first_index < from);
            match count.checked_sub(1).and_then(|last| state.segments.get(last)) {
                None => return Ok(None),
                Some(entry) => entry.clone(),
            }
        };
        let path = &entry.segment.path;
        let file = entry.segment.file(&*self.shared.disk)?;
        let interval = self.options.index_interval_bytes;
        let (header, end) = (&entry.segment.header, entry.info.bytes);
        let scan =
            segment::scan(&file, header, end, from, u64::MAX, interval).io_context("read", path)?;
        if scan.info.end_index != from {
            return Err(StorageError::corrupt(path, scan.info.end_index, "no valid frame"));
        }
        Ok(Some((scan, entry)))
    }

    /// Syncs the entries before `from` unless they are known to be durable.
    fn sync_before(&mut self, from: u64) -> Result<(), StorageError> {
        if self.durable_index + 1 >= from {
            return Ok(());
        }
        let point = self.sync_point();
        point.sync().io_context("sync", &self.dir)?;
        self.mark_durable(&point);
        Ok(())
    }

    /// Durably creates a segment that supersedes entries of older ones.
    fn create_durable_segment(
        &mut self,
        start: LogStart,
        resets: bool,
    ) -> Result<ActiveSegment, StorageError> {
        let active = self.create_segment(start, resets).map_err(|failure| {
            self.interrupted |= failure.header_written;
            failure.error
        })?;
        // From here on, the new segment may or may not survive a crash.
        self.interrupted = true;
        active.file.sync().io_context("sync", &active.segment.path)?;
        self.shared.disk.sync_dir(&self.dir).io_context("sync directory", &self.dir)?;
        self.interrupted = false;
        Ok(active)
    }

    /// Switches to `active` after a truncation or reset. The log ends at `durable_index` and is
    /// fully durable.
    fn begin_generation(&mut self, active: ActiveSegment, durable_index: u64) {
        debug_assert!(active.is_empty() && durable_index == self.last_index());
        self.active = active;
        self.sealed_unsynced.clear();
        // The truncated segment has changed; the summary still covers those before it.
        let unchanged = self.shared.state.read().segments.len().saturating_sub(2);
        self.summarized = self.summarized.min(unchanged);
        self.durable_index = durable_index;
        self.generation += 1;
        self.dir_version += 1;
        self.dir_version_synced = self.dir_version;
        self.must_roll = false;
    }

    /// Drops all entries and restarts the log at `start`, atomically and durably.
    pub fn reset(&mut self, start: LogStart) -> Result<(), StorageError> {
        let start = LogStart { first_index: start.first_index.max(1), ..start };
        let active = self.create_durable_segment(start, true)?;
        let removed = {
            let mut state = self.shared.state.write();
            let removed = std::mem::replace(&mut *state, State::new(start)).segments;
            state.push_segment(Arc::clone(&active.segment), &Scan::empty(start));
            Vec::from(removed)
        };
        self.begin_generation(active, start.first_index - 1);
        // If the new header were corrupted, old files that reappear after a crash would be mistaken
        // for the log. The start file prevents that. Writing it is best effort, because an intact
        // header already makes recovery ignore those files.
        let start = self.shared.stage_start(&self.dir, self.active.segment.header.sequence);
        let _ = start.and_then(|start| start.store(&*self.shared.disk));
        self.shared.remove_files(&removed);
        Ok(())
    }

    /// Returns a handle for syncing everything appended so far.
    pub fn sync_point(&self) -> SyncPoint {
        let last_index = self.last_index();
        let (mut sealed, mut active, mut dir) = (Vec::new(), None, None);
        if last_index > self.durable_index {
            sealed.extend(self.sealed_unsynced.iter().map(|(_, file)| Arc::clone(file)));
            active = (!self.active.is_empty()).then(|| Arc::clone(&self.active.file));
            dir = (self.dir_version > self.dir_version_synced).then(|| self.dir.clone());
        }
        SyncPoint {
            disk: Arc::clone(&self.shared.disk),
            sealed,
            active,
            dir,
            dir_version: self.dir_version,
            generation: self.generation,
            last_index,
        }
    }

    /// Records that `point` has been synced. Does nothing if the log has been truncated or reset
    /// since `point` was taken, because both operations sync the entries that they keep.
    pub fn mark_durable(&mut self, point: &SyncPoint) {
        if point.generation != self.generation {
            return;
        }
        debug_assert!(point.last_index <= self.last_index(), "the point belongs to another log");
        self.durable_index = self.durable_index.max(point.last_index);
        if point.has_files() {
            self.dir_version_synced = self.dir_version_synced.max(point.dir_version);
        }
        if !self.sealed_unsynced.is_empty() {
            self.finish_sealed();
        }
    }

    /// Writes the index files of sealed segments that have become fully durable.
    fn finish_sealed(&mut self) {
        while let Some((segment, _)) = self.sealed_unsynced.front() {
            let sequence = segment.header.sequence;
            let scan = {
                let state = self.shared.state.read();
                let at = state.segments.iter().rposition(|e| e.segment.header.sequence == sequence);
                at.and_then(|at| state.segments.get(at)).map(|entry| scan_from_state(&state, entry))
            };
            let Some(scan) = scan else {
                self.sealed_unsynced.pop_front();
                continue;
            };
            if scan.info.end_index - 1 > self.durable_index {
                break;
            }
            if let Some(points) = segment.points() {
                let points = points.read().clone();
                self.write_index(segment, &Scan { points, ..scan });
            }
            // The segment is durable, so its file may now be closed.
            self.shared.register_open_sealed(segment);
            self.shared.unload_index_before(segment);
            self.sealed_unsynced.pop_front();
        }
        self.summarize_if_due();
    }

    /// Writes the summary of the sealed segments once it lags too far behind. Best effort, as with
    /// index files.
    fn summarize_if_due(&mut self) {
        let state = self.shared.state.read();
        let durable = state.segments.len() - 1 - self.sealed_unsynced.len();
        if !summary::is_due(durable.saturating_sub(self.summarized), durable) {
            return;
        }
        let sealed = state.segments.iter().take(durable).map(|entry| SegmentSummary {
            header: entry.segment.header,
            scan: scan_from_state(&state, entry),
        });
        let _ = summary::write(&*self.shared.disk, &self.dir, sealed);
        // Advance even after a failure, to avoid retrying on every roll.
        self.summarized = durable;
    }

    /// Writes a segment's index file. Best effort: a missing one is rebuilt when the log is opened.
    fn write_index(&self, segment: &Segment, scan: &Scan) {
        // Recovery takes the file as proof that the segment is durable.
        debug_assert!(scan.info.end_index - 1 <= self.durable_index);
        let _ = index::write(&*self.shared.disk, &segment.index_path(), &segment.header, scan);
    }

    fn check_not_interrupted(&self) -> Result<(), StorageError> {
        if self.interrupted {
            return Err(StorageError::Interrupted { dir: self.dir.clone() });
        }
        Ok(())
    }

    /// Returns the position at which the next segment would start.
    fn end(&self) -> LogStart {
        let state = self.shared.state.read();
        LogStart {
            first_index: state.next_index,
            prev_term: state.last_term,
            next_offset: state.next_offset,
        }
    }

    /// The last entry known to be durable on this node; `first_index - 1` if none.
    pub fn durable_index(&self) -> u64 {
        self.durable_index
    }

    /// Returns the durable position, to be stored outside the log so that `open` can detect lost
    /// entries. Returns `None` if there is no durable entry.
    pub fn durable_position(&self) -> Option<DurablePosition> {
        let (state, index) = (self.shared.state.read(), self.durable_index);
        let segments = state.segments.partition_point(|entry| entry.info.first_index <= index);
        let entry_segment = state.segments.get(segments.checked_sub(1)?)?;
        Some(DurablePosition { sequence: entry_segment.segment.header.sequence, index })
    }

    /// Returns the index of the first retained entry.
    #[inline]
    pub fn first_index(&self) -> u64 {
        self.shared.state.read().start.first_index
    }

    /// Returns the index of the last entry, or `first_index - 1` if the log is empty.
    #[inline]
    pub fn last_index(&self) -> u64 {
        self.shared.state.read().next_index - 1
    }

    /// Returns the term of the last entry or, if the log is empty, of the entry before its start.
    pub fn last_term(&self) -> u64 {
        self.shared.state.read().last_term
    }

    /// The position of the first retained entry.
    pub fn start(&self) -> LogStart {
        self.shared.state.read().start
    }

    /// The base offset of the next entry.
    #[inline]
    pub fn next_offset(&self) -> u64 {
        self.shared.state.read().next_offset
    }

    /// Bytes in use by all segments, headers included.
    pub fn size_bytes(&self) -> u64 {
        self.shared.state.read().size_bytes
    }

    /// The segments, oldest first; the last one is active.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        self.shared.state.read().segments.iter().map(|entry| entry.info).collect()
    }

    /// The size limit for new segments.
    pub fn segment_bytes(&self) -> u64 {
        self.options.segment_bytes
    }

    /// Sets the size limit for new segments. The active segment is unaffected.
    pub fn set_segment_bytes(&mut self, bytes: u64) {
        self.options.segment_bytes = bytes;
    }

    /// Returns a reader of this log.
    pub fn reader(&self) -> LogReader {
        LogReader::new(Arc::clone(&self.shared))
    }
}

/// Builds a segment's `Scan`, without the sparse index, from the in-memory state.
fn scan_from_state(state: &State, entry: &ListedSegment) -> Scan {
    let info = entry.info;
    let last_term = state.term(info.end_index - 1).unwrap_or(info.start.prev_term);
    let epochs = epochs_within(&state.epochs, &info);
    Scan { info, last_term, epochs, ..Scan::empty(info.start) }
}

/// Returns the epochs that overlap a segment, clamped to its start.
fn epochs_within(epochs: &[Epoch], info: &SegmentInfo) -> Vec<Epoch> {
    let first_after_start = epochs.partition_point(|epoch| epoch.first_index <= info.first_index);
    let end = epochs.partition_point(|epoch| epoch.first_index < info.end_index);
    epochs[first_after_start.saturating_sub(1)..end]
        .iter()
        .map(|epoch| Epoch {
            first_index: epoch.first_index.max(info.first_index),
            base_offset: epoch.base_offset.max(info.base_offset),
            ..*epoch
        })
        .collect()
}
