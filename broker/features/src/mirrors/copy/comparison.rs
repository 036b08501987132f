//! Decides whether the source's log still contains a copy's last records (ADR 90).
//!
//! A source that is rolled back keeps its topic IDs and can repeat its leader epochs, so only the
//! records show the difference. A record that one log lacks does not: compaction may have removed it.
//! The source then has a later record with its key, and the comparison reads on to find that one.

use std::collections::{BTreeMap, VecDeque};

use highwater_wire::batch::{BatchError, BatchView};

use super::batches::{SourceBatch, SourceBatches};
use super::tail::{Digest, TAIL_RECORDS_MAX, Tail};
use crate::mirrors::source::Fetched;

/// The most keys whose replacements are awaited. Those of the copy's own records always fit.
const UNREPLACED_MAX: usize = 2 * TAIL_RECORDS_MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// More of the source's records are needed.
    Undecided,
    Equal,
    /// The logs have different contents at this offset.
    Conflict(u64),
    /// Only one log has a record at this offset, and the source has no later one with its key.
    Unreplaced(u64),
}

#[derive(Clone, Debug)]
pub(super) struct Comparison {
    /// The next offset to read at the source.
    position: u64,
    /// The copy's end offset.
    end: u64,
    /// The copy's records from `position` on.
    unseen: VecDeque<Digest>,
    /// From this offset on, the copy lacks only markers and aborted records, unless it is compacted.
    uncompacted_from: u64,
    /// The offsets of records that only one log has, by key.
    unreplaced: BTreeMap<u64, u64>,
    /// The source's high watermark in the first response.
    first_high_watermark: Option<u64>,
    /// Whether `position` has reached everything that the source can have used in a compaction.
    is_exhausted: bool,
    conflict: Option<u64>,
}

impl Comparison {
    pub(super) fn new(Tail { from, records, compacted_end }: Tail, end: u64) -> Self {
        debug_assert!(from <= end && records.iter().all(|it| (from..end).contains(&it.offset)));
        Self {
            position: from,
            end,
            uncompacted_from: records.back().map_or(0, |it| it.offset).max(compacted_end),
            unseen: records,
            unreplaced: BTreeMap::new(),
            first_high_watermark: None,
            is_exhausted: false,
            conflict: None,
        }
    }

    pub(super) fn position(&self) -> u64 {
        self.position
    }

    pub(super) fn outcome(&self) -> Outcome {
        match (self.conflict, self.unreplaced.values().min()) {
            (Some(offset), _) => Outcome::Conflict(offset),
            _ if self.position < self.end => Outcome::Undecided,
            (None, None) => Outcome::Equal,
            (None, Some(offset)) if self.is_exhausted => Outcome::Unreplaced(*offset),
            (None, Some(_)) => Outcome::Undecided,
        }
    }

    /// Whether the logs are equal if compaction has removed all of the source's remaining batches.
    pub(super) fn allows_empty_rest(&self) -> bool {
        let mut rest = self.clone();
        rest.pass_to(self.end);
        rest.outcome() == Outcome::Equal
    }

    /// Leaves out what retention has deleted at the source. The copy will delete it too.
    pub(super) fn skip_to(&mut self, log_start_offset: u64) {
        self.position = self.position.max(log_start_offset);
        self.unseen.retain(|record| record.offset >= log_start_offset);
        self.unreplaced.retain(|_, offset| *offset >= log_start_offset);
    }

    /// Takes the response to a fetch from [`Self::position`].
    pub(super) fn advance(
        &mut self,
        fetched: Fetched,
        is_compacted: bool,
    ) -> Result<(), BatchError> {
        self.skip_to(fetched.log_start_offset);
        let first_high_watermark = *self.first_high_watermark.get_or_insert(fetched.high_watermark);
        let stable_offset = fetched.stable_offset;
        let mut batches = SourceBatches::new(fetched);
        // The position may be within a compressed batch, which cannot be cut.
        while self.outcome() == Outcome::Undecided
            && let Some(batch) = batches.next_from(0)?
        {
            self.compare_batch(batch, is_compacted)?;
        }
        self.is_exhausted = self.position >= stable_offset && stable_offset >= first_high_watermark;
        Ok(())
    }

    fn compare_batch(&mut self, batch: SourceBatch, is_compacted: bool) -> Result<(), BatchError> {
        let SourceBatch { offsets, is_incomplete, is_loss, records, .. } = batch;
        if is_loss {
            // The copy keeps what the source has lost to damage.
            self.unseen.retain(|own| own.offset >= offsets.end);
        }
        self.pass_to(offsets.start);
        match records {
            Some((batch, _)) => {
                for record in BatchView::parse_verified(batch)?.records()? {
                    let record = record?;
                    if record.offset.cast_unsigned() >= self.position {
                        self.compare_record(Digest::of(&record), is_compacted);
                    }
                }
            }
            None if is_incomplete => {}
            // A committed record never becomes a marker or an aborted record.
            None => {
                let own = self.unseen.front().map(|record| record.offset);
                self.conflict = own.filter(|offset| offsets.contains(offset));
            }
        }
        self.pass_to(offsets.end);
        Ok(())
    }

    fn compare_record(&mut self, theirs: Digest, is_compacted: bool) {
        self.pass_to(theirs.offset);
        self.position = theirs.offset + 1;
        if let Some(key) = theirs.key {
            self.unreplaced.remove(&key);
        }
        if theirs.offset >= self.end {
            return;
        }
        let own = self.unseen.front().filter(|own| own.offset == theirs.offset).copied();
        if own.is_some() {
            self.unseen.pop_front();
        }
        match own {
            // The logs have a common history up to here.
            Some(own) if own == theirs => self.unreplaced.clear(),
            // The source's replicas are compacted independently of each other, and of the copy.
            None if is_compacted || theirs.offset < self.uncompacted_from => {
                if self.unreplaced.len() + self.unseen.len() < UNREPLACED_MAX {
                    self.await_replacement(theirs);
                }
            }
            Some(_) | None => self.conflict = self.conflict.or(Some(theirs.offset)),
        }
    }

    /// Passes offsets at which the source has no record.
    fn pass_to(&mut self, offset: u64) {
        while let Some(own) = self.unseen.front().filter(|own| own.offset < offset).copied() {
            self.unseen.pop_front();
            self.await_replacement(own);
        }
        self.position = self.position.max(offset);
    }

    /// Compaction removes tombstones and records without a key even if nothing replaces them.
    fn await_replacement(&mut self, record: Digest) {
        match (record.key, record.is_tombstone) {
            (Some(key), false) => _ = self.unreplaced.insert(key, record.offset),
            (Some(key), true) => _ = self.unreplaced.remove(&key),
            (None, _) => {}
        }
    }
}
