//! Derives the stable offset, and reports the state of transactions and producers to readers.
//!
//! The derived state ends a transaction when its marker is appended. For readers it stays open
//! until that marker is committed, because a new leader may still truncate the marker.

use std::collections::{BTreeSet, VecDeque};

use super::Core;
use super::state::TransactionChange;
use crate::replica::state::marker::{OpenTransaction, ProducerDescription, ProducerEpoch};

/// A transaction that has records in the log, and no marker that is known to be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnstableTransaction {
    pub open: OpenTransaction,
    /// The offset of its marker, if that has been appended.
    pub(crate) marker_offset: Option<u64>,
}

/// The transactions whose markers are appended but not committed.
#[derive(Debug)]
pub(super) struct EndingTransactions {
    /// Each with the offset of its marker, in that order.
    ending: VecDeque<(u64, OpenTransaction)>,
    /// The unstable transactions may have changed since they were last taken.
    has_changed: bool,
}

impl Default for EndingTransactions {
    fn default() -> Self {
        Self { ending: VecDeque::new(), has_changed: true }
    }
}

impl EndingTransactions {
    /// Records what the entry at `offset` did.
    #[inline]
    pub(super) fn appended(&mut self, offset: u64, change: Option<TransactionChange>) {
        if let Some(change) = change {
            self.has_changed = true;
            if let TransactionChange::Ended(open) = change {
                debug_assert!(self.ending.back().is_none_or(|(last, _)| *last < offset));
                self.ending.push_back((offset, open));
            }
        }
    }

    #[inline]
    pub(super) fn committed(&mut self, high_watermark: u64) {
        while self.ending.pop_front_if(|(offset, _)| *offset < high_watermark).is_some() {
            self.has_changed = true;
        }
    }

    /// Panics unless the markers are in order, and at `uncommitted` offsets.
    #[cfg(any(test, feature = "test-util"))]
    pub(super) fn check_invariants(&self, uncommitted: std::ops::Range<u64>) {
        assert!(self.ending.iter().is_sorted_by(|a, b| a.0 < b.0));
        for (offset, open) in &self.ending {
            assert!(uncommitted.contains(offset) && open.first_offset < *offset);
        }
    }

    pub(super) fn truncated(&mut self, log_end_offset: u64) {
        self.ending.retain(|(offset, _)| *offset < log_end_offset);
        self.has_changed = true;
    }
}

impl Core {
    /// Returns the first offset of the oldest transaction without a committed marker, or else the
    /// high watermark. It is never below the log start offset.
    #[inline]
    pub(super) fn stable_offset(&self) -> u64 {
        if self.derived.transactions.is_empty() {
            return self.high_watermark;
        }
        let ending = self.ending.ending.iter().map(|(_, open)| *open);
        let oldest = self.derived.transactions.open().take(1).chain(ending);
        let first_offset = oldest.map(|open| open.first_offset).fold(u64::MAX, u64::min);
        first_offset.max(self.state.log_start_offset).min(self.high_watermark)
    }

    /// Returns the transactions without a committed marker, oldest first.
    pub(crate) fn unstable_transactions(&self) -> Vec<UnstableTransaction> {
        let open = self.derived.transactions.open().map(|open| (None, open));
        let ending = self.ending.ending.iter().map(|(offset, open)| (Some(*offset), *open));
        let all = open.chain(ending);
        let mut all: Vec<_> =
            all.map(|(marker_offset, open)| UnstableTransaction { open, marker_offset }).collect();
        all.sort_unstable_by_key(|unstable| unstable.open.first_offset);
        all
    }

    /// Returns [`Self::unstable_transactions`] if they may have changed since the last call.
    #[inline]
    pub(crate) fn take_changed_transactions(&mut self) -> Option<Vec<UnstableTransaction>> {
        std::mem::take(&mut self.ending.has_changed).then(|| self.unstable_transactions())
    }

    /// Describes every producer that the partition remembers, by ID.
    pub fn describe_producers(&self) -> Vec<ProducerDescription> {
        let (producers, transactions) = (&self.derived.producers, &self.derived.transactions);
        let ids: BTreeSet<i64> = producers.ids().chain(transactions.producer_ids()).collect();
        let describe = |id| {
            let (known, last_batch) = (transactions.get(id), producers.last_batch(id));
            let epoch = known.epoch().max(last_batch.map(|(epoch, _)| epoch)).unwrap_or(0);
            let times_ms = [
                last_batch.map(|(_, batch)| batch.append_time_ms),
                known.last_marker.map(|last| last.position.append_time_ms),
                known.open.map(|open| open.started_at_ms),
            ];
            let in_epoch = last_batch.filter(|(batch_epoch, _)| *batch_epoch == epoch);
            ProducerDescription {
                producer: ProducerEpoch { id, epoch },
                last_sequence: in_epoch.map_or(-1, |(_, batch)| batch.last_sequence),
                last_timestamp_ms: times_ms.into_iter().flatten().max().unwrap_or(-1),
                coordinator_epoch: known.last_marker.map(|last| last.coordinator_epoch),
                open_first_offset: known.open.map(|open| open.first_offset),
            }
        };
        ids.into_iter().map(describe).collect()
    }
}
