//! Remembers the end of a replica's log, so that raft commits and applies new batches without
//! reading them back or locking the log.
//!
//! Applying a batch does not need its records, so none are kept, and no request buffer stays alive.

use std::collections::VecDeque;
use std::ops::Range;

use highwater_storage::{EntryMeta, Log};
use raft::eraftpb::Entry;

use crate::replica::envelope::EntryKind;

/// The capacity, in entries, that an empty tail keeps after a burst.
const IDLE_CAPACITY_MAX: usize = 64;

#[derive(Debug)]
struct UnappliedEntry {
    term: u64,
    end_offset: u64,
    bytes: u64,
    is_batch: bool,
}

/// The bounds of a log, and a summary of the unapplied entries that this process appended.
///
/// Invariant: `unapplied` has no gaps and ends at `last_index`. Its length is limited by
/// `UNCOMMITTED_BYTES_MAX` on the leader, and by `MESSAGES_IN_FLIGHT_MAX` for unsynced entries.
#[derive(Debug, Default)]
pub(crate) struct LogTail {
    first_index: u64,
    last_index: u64,
    last_term: u64,
    /// The entries from this index on have `last_term`. Earlier ones may have it too.
    last_term_from: u64,
    unapplied: VecDeque<UnappliedEntry>,
    unapplied_bytes: u64,
}

impl LogTail {
    pub(crate) fn new(log: &Log) -> Self {
        let mut tail = Self::default();
        tail.truncated(log);
        tail
    }

    /// Records an entry that was appended with `bytes` of payload.
    pub(crate) fn appended(&mut self, meta: &EntryMeta, base_offset: u64, bytes: u64) {
        debug_assert_eq!(meta.index, self.last_index + 1);
        self.last_index = meta.index;
        if meta.term != self.last_term {
            (self.last_term, self.last_term_from) = (meta.term, meta.index);
        }
        self.unapplied_bytes += bytes;
        self.unapplied.push_back(UnappliedEntry {
            term: meta.term,
            end_offset: base_offset + u64::from(meta.offset_span),
            bytes,
            is_batch: meta.kind == EntryKind::Batch as u8,
        });
    }

    /// Follows a log that has lost entries at either end, or was reset.
    pub(crate) fn truncated(&mut self, log: &Log) {
        let last_index = log.last_index();
        for _ in last_index..self.last_index {
            let Some(entry) = self.unapplied.pop_back() else { break };
            self.unapplied_bytes -= entry.bytes;
        }
        (self.first_index, self.last_index) = (log.first_index(), last_index);
        (self.last_term, self.last_term_from) = (log.last_term(), last_index);
        self.forget_through(self.first_index - 1);
    }

    /// Forgets the entries up to and including `index`.
    pub(crate) fn forget_through(&mut self, index: u64) {
        while self.unapplied.len() as u64 > self.last_index.saturating_sub(index)
            && let Some(entry) = self.unapplied.pop_front()
        {
            self.unapplied_bytes -= entry.bytes;
        }
        if self.unapplied.is_empty() {
            self.unapplied.shrink_to(IDLE_CAPACITY_MAX);
        }
    }

    pub(crate) fn first_index(&self) -> u64 {
        self.first_index
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.last_index
    }

    pub(crate) fn unapplied_bytes(&self) -> u64 {
        self.unapplied_bytes
    }

    /// Returns an entry's term, or `None` if only the log has it.
    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        (self.last_term_from..=self.last_index).contains(&index).then_some(self.last_term)
    }

    /// Returns the offset after an entry, or `None` if only the log has it.
    pub(crate) fn end_offset(&self, index: u64) -> Option<u64> {
        self.get(index).map(|entry| entry.end_offset)
    }

    /// Returns empty entries to apply in place of `indexes`, if all are remembered batches.
    pub(crate) fn batch_placeholders(&self, indexes: Range<u64>) -> Option<Vec<Entry>> {
        let placeholder = |index| {
            let term = self.get(index).filter(|entry| entry.is_batch)?.term;
            Some(Entry { index, term, ..Entry::default() })
        };
        indexes.map(placeholder).collect()
    }

    /// Panics unless this summary matches `log`.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn check_invariants(&self, log: &Log) {
        let reader = log.reader();
        assert_eq!(self.last_term, log.last_term());
        assert!(self.unapplied.len() as u64 <= self.last_index + 1 - self.first_index);
        assert_eq!(
            self.unapplied.iter().map(|entry| entry.bytes).sum::<u64>(),
            self.unapplied_bytes
        );
        assert!(self.unapplied.back().is_none_or(|last| last.end_offset == log.next_offset()));
        for (entry, index) in self.unapplied.iter().rev().zip((0..=self.last_index).rev()) {
            assert_eq!(reader.term(index), Some(entry.term), "entry {index}");
        }
    }

    fn get(&self, index: u64) -> Option<&UnappliedEntry> {
        let from_end = usize::try_from(self.last_index.checked_sub(index)?).ok()?;
        self.unapplied.iter().nth_back(from_end)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use highwater_storage::{Disk, LogOptions, LogStart, SimDisk};

    use super::*;

    fn append(log: &mut Log, tail: &mut LogTail, term: u64, kind: EntryKind) {
        let meta = EntryMeta {
            index: log.last_index() + 1,
            term,
            kind: kind as u8,
            offset_span: if kind == EntryKind::Batch { 2 } else { 0 },
            append_time_ms: 0,
            max_timestamp_ms: 0,
        };
        tail.appended(&meta, log.append(&meta, &[&[7; 10]]).unwrap(), 10);
    }

    /// Returns a log with batches 1 to 4 of term 1.
    fn four_batches() -> (Log, LogTail) {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        disk.create_dir_all(Path::new("data")).unwrap();
        let start = LogStart { first_index: 1, prev_term: 0, next_offset: 0 };
        let mut log =
            Log::create(disk, Path::new("data/log"), start, LogOptions::default()).unwrap();
        let mut tail = LogTail::new(&log);
        (0..4).for_each(|_| append(&mut log, &mut tail, 1, EntryKind::Batch));
        (log, tail)
    }

    #[test]
    fn replaced_and_applied_batches_have_no_placeholders() {
        let (mut log, mut tail) = four_batches();
        tail.forget_through(1);
        log.truncate_suffix(3).unwrap();
        tail.truncated(&log);
        append(&mut log, &mut tail, 2, EntryKind::Members);
        append(&mut log, &mut tail, 2, EntryKind::Batch);
        let term = |index| tail.batch_placeholders(index..index + 1).map(|found| found[0].term);
        assert_eq!([1, 2, 3, 4, 5].map(term), [None, Some(1), None, Some(2), None]);
        assert!(tail.batch_placeholders(2..5).is_none(), "the membership change must be read");
        assert_eq!((tail.end_offset(4), tail.unapplied_bytes()), (Some(6), 30));
    }

    #[test]
    fn snapshot_before_at_or_after_the_last_entry_empties_the_tail() {
        for index in [2, 4, 9] {
            let (mut log, mut tail) = four_batches();
            log.reset(LogStart { first_index: index + 1, prev_term: 3, next_offset: 50 }).unwrap();
            tail.truncated(&log);
            assert_eq!((tail.first_index(), tail.last_index()), (index + 1, index));
            assert_eq!((tail.term(index - 1), tail.term(index)), (None, Some(3)));
            assert_eq!((tail.end_offset(index), tail.unapplied_bytes()), (None, 0));
        }
    }
}
