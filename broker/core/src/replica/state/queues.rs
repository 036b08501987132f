//! The log state of a partition's queues: which messages are finished, have failed or are locked.
//!
//! Applying an entry never fails, and makes no decision. The leader's state machine in
//! `crate::queues` decides, and keeps the state within the limits below.

mod stored_locks;

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_wire::internal::{
    DeadLetterRoute, FailedMessage, PartitionQueuesImage, QueueChange, QueueHandOff,
    QueueRetentionMode, QueueStateImage, QueuesEntry, RedrivenLetters,
};
use prost::Message as _;

use self::stored_locks::StoredLocks;
use super::offset_set::OffsetSet;
use crate::replica::envelope::MalformedEntry;

/// How a partition's queues change its retention.
#[derive(Clone, Copy, Debug, Default)]
pub struct QueueDemands {
    /// The first offset that a queue with `retention=hold` still needs.
    pub held_from: Option<u64>,
    /// If a queue has `retention=acknowledged`: the offset that all queues have passed.
    pub passed_to: Option<u64>,
}

/// The limits that bound the state's size.
pub mod limits {
    /// Queues of one topic.
    pub(crate) const QUEUES_MAX: usize = 100;
    /// Unfinished messages below the highest delivered offsets, in all queues together.
    pub const UNACKED_SHARED_MAX: u64 = 24_000;
    /// The number of such messages that a queue may have even if others use up the shared limit.
    pub const UNACKED_GUARANTEED: u64 = 25;
    /// The part of the shared limit up to which queues with order by key look for a free key.
    pub const LOOK_AHEAD_MAX: u64 = 20_000;
    /// By how many reopened messages such queues may exceed both limits.
    pub const REOPENED_EXTRA: u64 = 2_000;
    /// The most messages that these limits allow together.
    #[expect(clippy::cast_possible_truncation, reason = "all are small constants")]
    pub(crate) const UNFINISHED_MAX: usize =
        (UNACKED_SHARED_MAX + REOPENED_EXTRA) as usize + QUEUES_MAX * UNACKED_GUARANTEED as usize;
    /// A worker's name in a stored lock.
    pub const WORKER_NAME_BYTES_MAX: usize = 64;
    /// The failure reasons of all messages together.
    pub const REASONS_BYTES_MAX: usize = 320 << 10;
    /// Messages in one intent of a queue's relay.
    pub const LETTERS_PER_INTENT_MAX: usize = 128;
    /// Ranges in a queue's set of redriven dead letters.
    pub const REDRIVEN_RANGES_MAX: usize = 256;
    /// An encoded hand-off.
    pub const HAND_OFF_BYTES_MAX: usize = 256 << 10;
}

/// An upper bound on the encoded state. Each unfinished message may have a `FailedMessage` (43
/// bytes without its reason) and a lock (52 without its worker's name), and precede a finished range.
/// The length of that range takes at most 8 bytes on average, because all of them add up to less
/// than 2^63.
pub(crate) const QUEUES_BYTES_MAX: usize = {
    use limits::*;
    let message = 43 + 52 + WORKER_NAME_BYTES_MAX + 1 + 8;
    let queue = 272 + 9 * (LETTERS_PER_INTENT_MAX + 2 * REDRIVEN_RANGES_MAX);
    UNFINISHED_MAX * message + REASONS_BYTES_MAX + QUEUES_MAX * queue + HAND_OFF_BYTES_MAX
};

/// The state of all queues of a partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueueStates {
    /// The queues match the metadata as of this index. A leader with older metadata must wait,
    /// or it would delete newer queues and create deleted ones again.
    pub metadata_index: u64,
    pub by_id: BTreeMap<u64, QueueState>,
    /// While this is set, no leader grants a lock, so it lists all locks that exist.
    pub hand_off: Option<QueueHandOff>,
}

pub(crate) fn decode_entry(index: u64, payload: &[u8]) -> Result<QueuesEntry, MalformedEntry> {
    QueuesEntry::decode(payload).map_err(|error| MalformedEntry {
        index,
        why: format!("its changes to queues cannot be decoded: {error}"),
    })
}

impl QueueStates {
    pub fn apply(&mut self, entry: QueuesEntry, append_time_ms: i64) {
        self.metadata_index = self.metadata_index.max(entry.metadata_index);
        self.hand_off = entry.hand_off;
        for id in &entry.deleted {
            self.by_id.remove(id);
        }
        for (id, change) in &entry.changes {
            if change.start_offset.is_some() {
                self.by_id.entry(*id).or_default();
            }
            if let Some(queue) = self.by_id.get_mut(id) {
                queue.apply(change, append_time_ms);
            }
        }
    }

    pub(crate) fn demands(&self) -> QueueDemands {
        let queues = || self.by_id.values();
        let with_mode = |mode| queues().filter(move |queue| queue.retention == mode);
        let deletes_early = with_mode(QueueRetentionMode::Acknowledged).next().is_some();
        QueueDemands {
            held_from: with_mode(QueueRetentionMode::Hold).map(QueueState::first_unfinished).min(),
            passed_to: queues().map(QueueState::first_unfinished).min().filter(|_| deletes_early),
        }
    }

    pub(crate) fn to_proto(&self) -> Option<PartitionQueuesImage> {
        (*self != Self::default()).then(|| PartitionQueuesImage {
            metadata_index: self.metadata_index,
            queues: self.by_id.iter().map(|(id, queue)| (*id, queue.to_proto())).collect(),
            hand_off: self.hand_off.clone(),
        })
    }

    pub(crate) fn from_proto(image: &PartitionQueuesImage) -> Self {
        Self {
            metadata_index: image.metadata_index,
            by_id: image.queues.iter().map(|(id, it)| (*id, QueueState::from_proto(it))).collect(),
            hand_off: image.hand_off.clone(),
        }
    }
}

/// The state of one queue. A message is finished if it is in `passed` and not in `failed`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueueState {
    pub start_offset: u64,
    /// The number of seeks.
    pub generation: u64,
    pub retention: QueueRetentionMode,
    /// Whether the queue has held its unfinished messages ever since its start or its last seek.
    /// Whatever compaction has removed was then not among them.
    pub has_always_held: bool,
    /// The offsets that have been finished in this generation, or precede its start.
    passed: OffsetSet,
    failed: BTreeMap<u64, FailedMessage>,
    /// The number of `failed` messages that are in `passed`.
    reopened: u64,
    reason_bytes: usize,
    pub expired: u64,
    /// Retention has deleted every message below this offset.
    pub expired_end_offset: u64,
    /// The number of finished offsets of this generation that compaction had removed.
    pub compacted: u64,
    /// The number of messages that were deleted or lost to damage before they were finished.
    pub lost: u64,
    /// How many of them are in reports that a worker has acknowledged.
    pub reported: u64,
    pub locks: StoredLocks,
    pub dead_lettered: u64,
    pub dropped: u64,
    pub purged: u64,
    /// The number of finished offsets whose events did not match the filter.
    pub filtered: u64,
    /// The number of finished offsets that were dead-lettered, dropped, purged or gaps. Outcomes
    /// are not stored by offset, so a reopened message is assumed to be one of these.
    pub unhandled: u64,
    /// The number of entries that gave a message a new set of deliveries.
    pub resets: u64,
    pub route: Option<DeadLetterRoute>,
    pub redriven: Option<RedrivenLetters>,
}

impl QueueState {
    /// Returns the offset below which all messages are finished, except reopened ones.
    pub fn ack_floor(&self) -> u64 {
        self.passed.next_absent(0)
    }

    /// Returns the first offset from `offset` on that has not been finished in this generation.
    pub fn next_unpassed(&self, offset: u64) -> u64 {
        self.passed.next_absent(offset)
    }

    pub fn first_unfinished(&self) -> u64 {
        self.failed.keys().next().map_or(u64::MAX, |offset| *offset).min(self.ack_floor())
    }

    /// Returns the offset after the last message that is finished or has failed.
    pub fn end_offset(&self) -> u64 {
        let last_failed = self.failed.keys().next_back();
        self.passed.end().max(last_failed.map_or(0, |offset| offset.saturating_add(1)))
    }

    pub fn is_finished(&self, offset: u64) -> bool {
        self.passed.contains(offset) && !self.failed.contains_key(&offset)
    }

    /// Returns the number of finished offsets, including those before the queue's start.
    pub fn finished_count(&self) -> u64 {
        self.passed.len() - self.reopened
    }

    pub fn finished_since_start(&self) -> u64 {
        self.finished_count().saturating_sub(self.start_offset)
    }

    pub fn unfinished(&self, bounds: Range<u64>) -> OffsetSet {
        let mut unfinished = OffsetSet::from(bounds.clone());
        if bounds.is_empty() {
            return unfinished;
        }
        self.passed.within(bounds.clone()).for_each(|range| unfinished.remove(range));
        self.failed.range(bounds).for_each(|(offset, _)| unfinished.insert(*offset..offset + 1));
        unfinished
    }

    /// Returns the messages that have failed or were reopened, by offset.
    pub fn failed(&self) -> &BTreeMap<u64, FailedMessage> {
        &self.failed
    }

    pub fn reason_bytes(&self) -> usize {
        self.reason_bytes
    }

    /// Panics if the counts differ from the messages that they summarize.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn check_invariants(&self) {
        self.passed.check_invariants();
        let reopened = self.failed.keys().filter(|offset| self.passed.contains(**offset)).count();
        assert_eq!(reopened as u64, self.reopened);
        let reason_bytes: usize = self.failed.values().map(|message| message.reason.len()).sum();
        assert_eq!(reason_bytes, self.reason_bytes);
    }

    pub fn apply(&mut self, change: &QueueChange, append_time_ms: i64) {
        if let Some(offset) = change.start_offset {
            *self = Self { start_offset: offset, passed: (0..offset).into(), ..Self::default() };
        }
        if change.retention.is_some() {
            self.retention = change.retention();
        }
        let restarts = change.start_offset.is_some() || change.seek_offset.is_some();
        self.has_always_held =
            (self.has_always_held || restarts) && self.retention != QueueRetentionMode::Topic;
        let mut finished = self.finished_since_start();
        if let Some(offset) = change.seek_offset {
            self.seek(offset);
            finished = finished.saturating_sub(self.reopen_filtered(finished));
        }
        let mut has_reset = false;
        for message in &change.failed {
            let before = self.failed.get(&message.offset);
            has_reset |= self.is_finished(message.offset)
                || before.is_some_and(|before| before.failures > message.failures);
            self.locks.remove(message.offset..message.offset.saturating_add(1));
            self.set_failed(FailedMessage { stored_at_ms: append_time_ms, ..message.clone() });
        }
        self.resets += u64::from(has_reset);
        let reopened = finished.saturating_sub(self.finished_since_start());
        self.unhandled = [change.dead_lettered, change.dropped, change.purged, change.gaps]
            .into_iter()
            .fold(self.unhandled.saturating_sub(reopened), u64::saturating_add);
        for range in OffsetSet::decode(&change.expired) {
            self.expired_end_offset = self.expired_end_offset.max(range.end);
            self.expired = self.expired.saturating_add(self.unfinished(range.clone()).len());
            self.finish(range);
        }
        self.expired = self.expired.saturating_sub(change.expired_excluded);
        self.filtered = self.filtered.saturating_add(change.filtered);
        OffsetSet::decode(&change.acknowledged).for_each(|range| self.finish(range));
        self.dead_lettered = self.dead_lettered.saturating_add(change.dead_lettered);
        self.dropped = self.dropped.saturating_add(change.dropped);
        self.purged = self.purged.saturating_add(change.purged);
        if let Some(route) = &change.route {
            self.route = (route.target_group != 0).then(|| route.clone());
        }
        if change.redriven.is_some() {
            self.redriven.clone_from(&change.redriven);
        }
        OffsetSet::decode(&change.unlocked).for_each(|range| self.locks.remove(range));
        self.locks.insert(&change.locked);
        self.compacted = self.compacted.saturating_add(change.compacted);
        self.expired = change.expired_total.unwrap_or(self.expired);
        self.lost = self.lost.saturating_add(change.lost);
        self.reported = self.reported.max(change.reported).min(self.lost);
    }

    fn seek(&mut self, offset: u64) {
        let offset = offset.max(self.expired_end_offset);
        self.start_offset = self.start_offset.min(offset);
        self.generation += 1;
        self.passed = (0..offset).into();
        self.failed.clear();
        self.locks = StoredLocks::default();
        (self.reopened, self.reason_bytes, self.compacted) = (0, 0, 0);
    }

    /// Stops counting the filtered events that a seek has reopened, and returns their number. Which
    /// offsets they have is not stored, so it takes them to be spread evenly.
    fn reopen_filtered(&mut self, finished_before: u64) -> u64 {
        let reopened = finished_before.saturating_sub(self.finished_since_start());
        let share =
            u128::from(self.filtered) * u128::from(reopened) / u128::from(finished_before.max(1));
        let share = u64::try_from(share).unwrap_or(self.filtered);
        self.filtered -= share;
        share
    }

    fn set_failed(&mut self, message: FailedMessage) {
        let offset = message.offset;
        self.reason_bytes += message.reason.len();
        match self.failed.insert(offset, message) {
            Some(before) => self.reason_bytes -= before.reason.len(),
            None => self.reopened += u64::from(self.passed.contains(offset)),
        }
    }

    fn finish(&mut self, range: Range<u64>) {
        for (offset, message) in self.failed.extract_if(range.clone(), |_, _| true) {
            self.reason_bytes -= message.reason.len();
            self.reopened -= u64::from(self.passed.contains(offset));
        }
        self.locks.remove(range.clone());
        self.passed.insert(range);
    }

    fn to_proto(&self) -> QueueStateImage {
        let ack_floor = self.ack_floor();
        QueueStateImage {
            start_offset: self.start_offset,
            generation: self.generation,
            retention: self.retention.into(),
            has_always_held: self.has_always_held,
            ack_floor,
            finished: self.passed.within(ack_floor..u64::MAX).collect::<OffsetSet>().encode(),
            failed: self.failed.values().cloned().collect(),
            expired: self.expired,
            expired_end_offset: self.expired_end_offset,
            dead_lettered: self.dead_lettered,
            dropped: self.dropped,
            purged: self.purged,
            filtered: self.filtered,
            unhandled: Some(self.unhandled),
            resets: self.resets,
            route: self.route.clone(),
            redriven: self.redriven.clone(),
            locked: self.locks.to_proto(),
            compacted: self.compacted,
            lost: self.lost,
            reported: self.reported,
        }
    }

    fn from_proto(image: &QueueStateImage) -> Self {
        let below_floor = std::iter::once(0..image.ack_floor);
        let mut state = Self {
            start_offset: image.start_offset,
            generation: image.generation,
            retention: image.retention(),
            has_always_held: image.has_always_held,
            passed: below_floor.chain(OffsetSet::decode(&image.finished)).collect(),
            expired: image.expired,
            expired_end_offset: image.expired_end_offset,
            dead_lettered: image.dead_lettered,
            dropped: image.dropped,
            purged: image.purged,
            filtered: image.filtered,
            unhandled: image.unhandled.unwrap_or(image.dead_lettered.saturating_add(image.dropped)),
            resets: image.resets,
            route: image.route.clone(),
            redriven: image.redriven.clone(),
            compacted: image.compacted,
            lost: image.lost,
            reported: image.reported,
            ..Self::default()
        };
        image.failed.iter().for_each(|message| state.set_failed(message.clone()));
        state.locks.insert(&image.locked);
        state
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::{LockedOffsets, StoredLock};
    use proptest::prelude::*;

    use super::*;

    /// Any change, including those that no leader would write.
    fn change() -> impl Strategy<Value = QueueChange> {
        let number = || prop_oneof![20 => 0..12_u64, 1 => Just(u64::MAX)];
        let offsets = || prop::collection::vec(number(), 0..5);
        let failed = (number(), 0..3_u32, "x{0,3}").prop_map(|(offset, failures, reason)| {
            FailedMessage { offset, failures, reason, ..FailedMessage::default() }
        });
        let seek = prop::option::weighted(0.1, number());
        let parts = (seek, prop::collection::vec(failed, 0..3), offsets(), offsets());
        let locked =
            (prop::collection::vec(0..6_u64, 0..5), 0..2_u64).prop_map(|(offsets, stamp)| {
                LockedOffsets { offsets, lock: Some(StoredLock { stamp, ..StoredLock::default() }) }
            });
        let parts = (parts, offsets(), prop::collection::vec(locked, 0..3), number());
        parts.prop_map(
            |((seek_offset, failed, expired, acknowledged), unlocked, locked, compacted)| {
                QueueChange {
                    unlocked,
                    locked,
                    compacted,
                    lost: compacted,
                    reported: compacted / 2,
                    purged: compacted,
                    filtered: compacted,
                    seek_offset,
                    failed,
                    expired,
                    acknowledged,
                    ..QueueChange::default()
                }
            },
        )
    }

    proptest! {
        #[test]
        fn a_checkpoint_restores_the_state_after_any_changes(
            changes in prop::collection::vec(change(), 0..12)
        ) {
            let mut states = QueueStates::default();
            let start = QueueChange { start_offset: Some(2), ..QueueChange::default() };
            for (time_ms, change) in (0..).zip([start].into_iter().chain(changes)) {
                let entry = QueuesEntry { changes: [(1, change)].into(), ..QueuesEntry::default() };
                states.apply(entry, time_ms);
                prop_assert_eq!(&QueueStates::from_proto(&states.to_proto().unwrap()), &states);
                let queue = &states.by_id[&1];
                prop_assert_eq!(queue.finished_count(), u64::MAX - queue.unfinished(0..u64::MAX).len());
            }
        }
    }

    #[test]
    fn a_partition_that_never_had_a_queue_stores_nothing() {
        assert_eq!(QueueStates::default().to_proto(), None);
    }
}
