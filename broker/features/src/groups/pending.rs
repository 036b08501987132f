//! The offsets that open transactions have sent to a group.
//!
//! A pending offset becomes the committed one when its transaction's commit marker arrives, unless a
//! later record of the same partition has taken effect by then. Log order decides, not marker
//! order, because that is the record which compaction keeps.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::engine::TopicPartition;
use super::offsets::CommittedOffset;
use crate::replica::{Outcome, ProducerEpoch};

/// Identifies a transaction to its coordinator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionId {
    pub name: Arc<str>,
    pub producer: ProducerEpoch,
}

/// Identifies one write of pending offsets within a coordinator.
pub(super) type WriteId = u64;

/// An offset that awaits its transaction's outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PendingOffset {
    pub(super) transaction: TransactionId,
    pub(super) offset: CommittedOffset,
    /// The epoch at which the sender owned the partition, if it is a native member.
    pub(super) ownership_epoch: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    pending: PendingOffset,
    /// Its write, until the log has accepted that.
    in_flight: Option<WriteId>,
    /// Whether a later record has taken effect, so that a commit changes nothing.
    is_superseded: bool,
}

impl Entry {
    fn is_logged_by(&self, producer_id: i64) -> bool {
        self.in_flight.is_none() && self.pending.transaction.producer.id == producer_id
    }
}

/// The pending offsets of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PendingOffsets {
    /// Each list is in log order, is not empty, and has at most one logged entry per producer.
    by_partition: BTreeMap<TopicPartition, Vec<Entry>>,
}

impl PendingOffsets {
    /// Adds an offset from the log.
    pub(super) fn restore(&mut self, partition: TopicPartition, pending: PendingOffset) {
        let entries = self.by_partition.entry(partition).or_default();
        entries.retain(|it| !it.is_logged_by(pending.transaction.producer.id));
        entries.push(Entry { pending, in_flight: None, is_superseded: false });
    }

    /// Adds an offset that is about to be written. [`Self::confirm`] or [`Self::discard`] follows.
    pub(super) fn add(&mut self, partition: TopicPartition, pending: PendingOffset, id: WriteId) {
        let entry = Entry { pending, in_flight: Some(id), is_superseded: false };
        self.by_partition.entry(partition).or_default().push(entry);
    }

    /// Records that a write was committed. Its offsets replace their producer's earlier ones.
    pub(super) fn confirm(&mut self, id: WriteId) {
        for entries in self.by_partition.values_mut() {
            let Some(new) = entries.iter().find(|it| it.in_flight == Some(id)) else { continue };
            let producer_id = new.pending.transaction.producer.id;
            entries.retain(|it| !it.is_logged_by(producer_id));
            for entry in entries {
                entry.in_flight.take_if(|it| *it == id);
            }
        }
    }

    /// Removes the offsets of a write that the log rejected.
    pub(super) fn discard(&mut self, id: WriteId) {
        self.by_partition.retain(|_, entries| {
            entries.retain(|it| it.in_flight != Some(id));
            !entries.is_empty()
        });
    }

    /// Applies a marker, and returns the offsets that it commits. Offsets that are still in flight
    /// follow the marker in the log, so they stay.
    pub(super) fn end(
        &mut self,
        producer_id: i64,
        outcome: Outcome,
    ) -> Vec<(TopicPartition, CommittedOffset)> {
        let mut committed = Vec::new();
        self.by_partition.retain(|partition, entries| {
            let Some(index) = entries.iter().position(|it| it.is_logged_by(producer_id)) else {
                return true;
            };
            let ended = entries.remove(index);
            if outcome == Outcome::Commit && !ended.is_superseded {
                entries.iter_mut().take(index).for_each(|earlier| earlier.is_superseded = true);
                committed.push((partition.clone(), ended.pending.offset));
            }
            !entries.is_empty()
        });
        committed
    }

    /// Applies a commit outside any transaction. The offsets of an earlier topic of the same name
    /// are removed. The others stay pending until their markers, as in Kafka, but have no effect.
    pub(super) fn supersede(&mut self, partition: &TopicPartition, topic_id: &str) {
        let Some(entries) = self.by_partition.get_mut(partition) else { return };
        entries.retain(|it| it.pending.offset.topic_id == topic_id);
        entries.iter_mut().for_each(|it| it.is_superseded = true);
        if entries.is_empty() {
            self.remove(partition);
        }
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) {
        self.by_partition.remove(partition);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &PendingOffset)> {
        self.entries().map(|(partition, it)| (partition, &it.pending))
    }

    /// Returns the offsets that a commit would still apply.
    pub(super) fn effective(&self) -> impl Iterator<Item = (&TopicPartition, &PendingOffset)> {
        let effective = self.entries().filter(|(_, it)| !it.is_superseded);
        effective.map(|(partition, it)| (partition, &it.pending))
    }

    /// Like [`Self::effective`], for one partition.
    pub(super) fn effective_in(
        &self,
        partition: &TopicPartition,
    ) -> impl Iterator<Item = &PendingOffset> {
        let entries = self.by_partition.get(partition).into_iter().flatten();
        entries.filter(|it| !it.is_superseded).map(|it| &it.pending)
    }

    /// Whether a commit would still move the partition's committed offset.
    pub(super) fn may_move(&self, partition: &TopicPartition) -> bool {
        self.effective_in(partition).next().is_some()
    }

    pub(super) fn has_producer(&self, producer_id: i64) -> bool {
        self.entries().any(|(_, it)| it.is_logged_by(producer_id))
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.by_partition.keys()
    }

    pub(super) fn len(&self) -> usize {
        self.by_partition.values().map(Vec::len).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_partition.is_empty()
    }

    fn entries(&self) -> impl Iterator<Item = (&TopicPartition, &Entry)> {
        let lists = self.by_partition.iter();
        lists.flat_map(|(partition, entries)| entries.iter().map(move |it| (partition, it)))
    }
}
