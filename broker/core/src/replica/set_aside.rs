//! Lists and reads the copies that no longer serve: those that were set aside, and those that
//! conflict with their group. It modifies none of their logs.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{
    DamagedCompacted, DamagedLog, Log, LogStart, Piece, StorageError, StoredEntry,
};
use highwater_wire::batch::BatchHeader;
use highwater_wire::internal::ReplicaState;

use super::engine::Engine;
use super::envelope::EntryKind;
use super::files::directories::{SET_ASIDE, unless_corrupt};
use super::files::set_aside::group_of_copy;
use super::files::staging::io;
use super::state::marker::Outcome;
use super::state::marker_entry::MarkerEntry;

/// Bytes of batches per read.
const PAGE_BYTES: usize = 2 << 20;

/// A copy of a partition that no longer serves.
#[derive(Debug)]
pub(crate) struct RetiredCopy {
    /// Relative to the data directory.
    pub(crate) directory: String,
    /// Empty apart from the group's ID, if the `replica` file is damaged or another log's.
    pub(crate) state: ReplicaState,
}

/// Part of a copy.
pub(crate) struct Page {
    pub(crate) batches: Vec<Bytes>,
    pub(crate) damaged: Vec<Range<u64>>,
    /// Where to continue, if there is more.
    pub(crate) next_offset: Option<u64>,
}

impl Engine {
    /// Returns the Raft groups and directories of the copies that were set aside, and of the replicas
    /// for which `is_retired` holds. Blocks.
    pub(crate) fn retired_directories(
        &self,
        is_retired: impl Fn(u64) -> bool,
    ) -> Result<Vec<(u64, String)>, StorageError> {
        let mut directories = self.set_aside_directories()?;
        let in_place = self.groups_on_disk()?.into_iter().filter(|group| is_retired(*group));
        directories.extend(in_place.map(|group| (group, format!("groups/{group}"))));
        Ok(directories)
    }

    /// Returns the Raft group of `directory`, if [`Self::retired_directories`] would list it. No other
    /// path is accepted. Blocks.
    pub(crate) fn retired_group(
        &self,
        directory: &str,
        is_retired: impl Fn(u64) -> bool,
    ) -> Result<Option<u64>, StorageError> {
        let is_plain =
            |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        let group = match directory.split_once('/').filter(|(_, name)| is_plain(name)) {
            Some((SET_ASIDE, name)) => group_of_copy(name),
            Some(("groups", name)) => name.parse().ok().filter(|group| is_retired(*group)),
            _ => None,
        };
        let Some(group) = group else { return Ok(None) };
        let path = self.inner.config.dir.join(directory);
        Ok(self.disk().try_exists(&path).map_err(io("look up", &path))?.then_some(group))
    }

    /// Reads the state of a copy that [`Self::retired_directories`] has returned. Blocks.
    pub(crate) fn retired_copy(
        &self,
        group_id: u64,
        directory: &str,
    ) -> Result<RetiredCopy, StorageError> {
        let dir = self.inner.config.dir.join(directory);
        let log = self.open_damaged_log(&dir)?;
        let files = self.files_in(&dir).of_log(log.identity());
        let state = unless_corrupt(files.load_state())?;
        let mut state = state.unwrap_or(ReplicaState { group_id, ..ReplicaState::default() });
        if dir == self.group_dir(group_id) {
            state.conflict = self.conflict_of(group_id).or(state.conflict);
        }
        Ok(RetiredCopy { directory: directory.to_owned(), state })
    }

    /// Returns the leader epoch and the offset at which a copy ends, unless it is damaged. Blocks.
    pub(crate) fn end_of(&self, copy: &RetiredCopy) -> Result<Option<(u64, u64)>, StorageError> {
        let end = self.intact_end(&self.inner.config.dir.join(&copy.directory))?;
        Ok(end.map(|end| (end.prev_term, end.next_offset)))
    }

    /// Returns the end of the log in `dir`, unless damage hides it.
    fn intact_end(&self, dir: &Path) -> Result<Option<LogStart>, StorageError> {
        let end = Log::peek_end(&**self.disk(), dir).and_then(|end| {
            // That takes a damaged last entry, which may have been acknowledged, for a torn write.
            let mut is_damaged = self.lacks_last_segment(dir)?;
            self.walk_copy(dir, end.next_offset, |piece, _| {
                is_damaged |= matches!(piece, Piece::Hole(it) if it.offsets.end > end.next_offset);
                ControlFlow::Continue(())
            })?;
            Ok((!is_damaged).then_some(end))
        });
        end.or_else(|error| match error {
            StorageError::Io { .. } => Err(error),
            _ => Ok(None),
        })
    }

    /// Whether the files show that a segment once followed the last one that has any bytes. Only a
    /// segment with a successor has an index file.
    fn lacks_last_segment(&self, dir: &Path) -> Result<bool, StorageError> {
        let names = self.disk().list(dir).map_err(io("list", dir))?;
        let stems = names.iter().filter_map(|name| name.strip_suffix(".index"));
        let Some(last_sealed) = stems.max() else { return Ok(false) };
        let is_later =
            |name: &&String| name.strip_suffix(".log").is_some_and(|it| it > last_sealed);
        let has_bytes =
            |name: &String| self.disk().open(&dir.join(name), 0).is_ok_and(|it| !it.is_empty());
        Ok(!names.iter().filter(is_later).any(has_bytes))
    }

    /// Whether a copy has a committed event at any of `offsets`, or with `counts_damage`, damaged bytes,
    /// which may contain intact events. Blocks.
    pub(crate) fn has_events(
        &self,
        copy: &RetiredCopy,
        offsets: Range<u64>,
        counts_damage: bool,
    ) -> Result<bool, StorageError> {
        let mut next = Some(offsets.start);
        while let Some(from) = next.filter(|from| *from < offsets.end) {
            let Page { batches, damaged, next_offset } = self.read_retired(copy, from)?;
            next = next_offset;
            let headers = batches.iter().filter_map(|batch| BatchHeader::read(batch).ok());
            let events =
                headers.filter(|it| it.record_count > 0).map(|it| it.base_offset.unsigned_abs());
            let damage = damaged.iter().map(|it| it.start).filter(|_| counts_damage);
            if events.chain(damage).any(|offset| offset < offsets.end) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the first offset whose outcome depends on a copy's entries from `offset` on. It is
    /// lower if they commit an earlier transaction. Blocks.
    pub(crate) fn first_decided_from(
        &self,
        copy: &RetiredCopy,
        offset: u64,
    ) -> Result<u64, StorageError> {
        let mut first = offset;
        self.walk_copy(&self.inner.config.dir.join(&copy.directory), offset, |piece, _| {
            if let Piece::Entry(entry) = piece
                && entry.end_offset() > offset
                && let Ok(Some(MarkerEntry { marker, first_offset: Some(start), .. })) =
                    MarkerEntry::of(&entry)
                && marker.outcome == Outcome::Commit
            {
                first = first.min(start);
            }
            ControlFlow::Continue(())
        })?;
        Ok(first)
    }

    /// Reads a copy's committed batches that end after offset `from`. Blocks.
    pub(crate) fn read_retired(&self, copy: &RetiredCopy, from: u64) -> Result<Page, StorageError> {
        let dir: &Path = &self.inner.config.dir.join(&copy.directory);
        let mut page =
            PageReader { from: from.max(copy.state.log_start_offset), ..PageReader::default() };
        self.walk_copy(dir, page.from, |piece, is_compacted| page.visit(piece, is_compacted))?;
        Ok(page.finish())
    }

    /// Hides the events of a deleted topic's copy that precede the creation of its successor. Returns
    /// false if it is certain that there are no others. The copy must not be in service. Blocks.
    pub(crate) fn keep_events_for(
        &self,
        dir: &Path,
        mut state: ReplicaState,
        successor_name: &str,
        created_ms: i64,
    ) -> Result<bool, StorageError> {
        // Damage may hide late events.
        let end = self.intact_end(dir)?;
        // Append times never decrease, so the segment of the last event usually settles it.
        let last_offset = end.map_or(0, |end| end.next_offset.saturating_sub(1));
        let mut split = self.split_at(dir, last_offset, created_ms)?;
        if split.early_end.is_none() {
            split = self.split_at(dir, state.log_start_offset, created_ms)?;
        }
        if end.is_some() && !split.may_have_more {
            return Ok(false);
        }
        let first = split.early_end.unwrap_or(0).max(state.log_start_offset);
        if first > state.log_start_offset || state.successor_name.is_empty() {
            (state.log_start_offset, state.successor_name) = (first, successor_name.to_owned());
            self.files_in(dir).store_state(&state)?;
        }
        Ok(true)
    }

    /// Finds where a copy's events reach `time_ms`, in the files from offset `from` on.
    fn split_at(&self, dir: &Path, from: u64, time_ms: i64) -> Result<Split, StorageError> {
        let mut split = Split::default();
        let walked = self.walk_copy(dir, from, |piece, _| split.visit(&piece, time_ms));
        split.may_have_more |= unless_corrupt(walked.map(Some))?.is_none();
        Ok(split)
    }

    pub(super) fn open_damaged_log(&self, dir: &Path) -> Result<DamagedLog, StorageError> {
        let named = self.files_in(dir).named_logs()?;
        DamagedLog::open(Arc::clone(self.disk()), dir, &named)
    }

    /// Visits a copy's entries from the file that holds offset `from`. The second argument of `visit`
    /// says whether they are compacted.
    fn walk_copy(
        &self,
        dir: &Path,
        from: u64,
        mut visit: impl FnMut(Piece, bool) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        let mut log = self.open_damaged_log(dir)?;
        let Some(start) = log.start() else { return Ok(()) };
        let mut flow = ControlFlow::Continue(());
        if from < start.next_offset {
            let mut compacted = DamagedCompacted::open(Arc::clone(self.disk()), dir, Some(start))?;
            compacted.skip_to(from);
            compacted.walk(start, &mut |piece| {
                flow = visit(piece, true);
                Ok(flow)
            })?;
        }
        log.skip_to(from);
        match log.start().filter(|_| flow.is_continue()) {
            Some(start) => log.walk(start, &mut |piece| Ok(visit(piece, false))),
            None => Ok(()),
        }
    }
}

/// Divides a copy's events at a time.
#[derive(Default)]
struct Split {
    /// The offset after the last intact batch that was appended before that time.
    early_end: Option<u64>,
    /// Whether a later batch follows it, or damage that may have been one.
    may_have_more: bool,
}

impl Split {
    fn visit(&mut self, piece: &Piece, time_ms: i64) -> ControlFlow<()> {
        match piece {
            Piece::Hole(hole) => self.may_have_more |= !hole.offsets.is_empty(),
            Piece::Entry(entry) if entry.meta.kind != EntryKind::Batch as u8 => {}
            Piece::Entry(entry) if entry.meta.append_time_ms < time_ms => {
                *self = Self { early_end: Some(entry.end_offset()), may_have_more: false };
            }
            Piece::Entry(_) => {
                self.may_have_more = true;
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }
}

/// Collects a page, and then reads on until its transactions are decided.
#[derive(Default)]
struct PageReader {
    from: u64,
    bytes: usize,
    /// By base offset.
    committed: BTreeMap<u64, Bytes>,
    /// The batches without a marker so far, by producer.
    undecided: BTreeMap<i64, Vec<(u64, Bytes)>>,
    damaged: Vec<Range<u64>>,
    /// Set once the page is full.
    next_offset: Option<u64>,
}

impl PageReader {
    /// Compaction has removed all aborted batches from entries that are `compacted`.
    fn visit(&mut self, piece: Piece, is_compacted: bool) -> ControlFlow<()> {
        let entry = match piece {
            Piece::Entry(entry) => entry,
            Piece::Hole(hole) => {
                let offsets = hole.offsets.start.max(self.from)..hole.offsets.end;
                if !offsets.is_empty() && self.next_offset.is_none() {
                    self.damaged.push(offsets);
                }
                return ControlFlow::Continue(());
            }
        };
        if let Ok(Some(MarkerEntry { marker, first_offset, .. })) = MarkerEntry::of(&entry) {
            let batches = self.undecided.remove(&marker.producer.id).unwrap_or_default();
            let first_offset = first_offset.filter(|_| marker.outcome == Outcome::Commit);
            let is_committed =
                |(offset, _): &(u64, Bytes)| first_offset.is_some_and(|it| it <= *offset);
            self.committed.extend(batches.into_iter().filter(is_committed));
        } else if entry.meta.kind == EntryKind::Batch as u8 && entry.end_offset() > self.from {
            self.add(entry, is_compacted);
        }
        if self.is_done() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn add(&mut self, StoredEntry { base_offset, payload, .. }: StoredEntry, is_compacted: bool) {
        if self.bytes > 0 && self.bytes + payload.len() > PAGE_BYTES {
            self.next_offset.get_or_insert(base_offset);
        }
        if self.next_offset.is_some() {
            return;
        }
        self.bytes += payload.len();
        match BatchHeader::read(&payload) {
            Ok(header) if header.is_transactional() && !is_compacted => {
                self.undecided.entry(header.producer_id).or_default().push((base_offset, payload));
            }
            _ => _ = self.committed.insert(base_offset, payload),
        }
    }

    fn is_done(&self) -> bool {
        self.next_offset.is_some() && self.undecided.is_empty()
    }

    fn finish(self) -> Page {
        let Self { committed, damaged, next_offset, .. } = self;
        Page { batches: committed.into_values().collect(), damaged, next_offset }
    }
}
