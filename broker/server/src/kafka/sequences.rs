//! The next unacknowledged sequence number of each producer and partition on one connection.
//!
//! A partition that may have forgotten a producer accepts any first sequence number. If the
//! partition accepted a batch that was pipelined after a rejected one, the client would count both
//! as delivered. Only the connection sees both batches, so it flags the second for rejection.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hasher, RandomState};
use std::time::Duration;

use highwater_proto::batch::{BatchHeader, sequence_add};
use parking_lot::Mutex;
use uuid::Uuid;

/// How long a batch counts as unacknowledged. The limit is needed because the client may resend the
/// batch through another node, and this connection would never learn of that.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(30);
/// The limit on producer and partition pairs tracked per connection. Batches of further pairs are
/// never flagged.
const TRACKED_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct Sequences {
    hasher: RandomState,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Keyed by a hash of producer id, producer epoch, topic and partition.
    expected: HashMap<u64, ExpectedSequence, BuildHasherDefault<Prehashed>>,
    /// When a full table may be searched for expired entries again.
    prune_at: Duration,
}

/// Passes through a key that is already a keyed hash.
#[derive(Default)]
struct Prehashed(u64);

impl Hasher for Prehashed {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.first_chunk().map_or(0, |key| u64::from_ne_bytes(*key));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[derive(Clone, Copy, Debug)]
struct ExpectedSequence {
    sequence: i32,
    /// The sequence number after the last batch received. If it equals `sequence`, all are
    /// acknowledged.
    received_end: i32,
    expires_at: Duration,
    /// The ID that the topic had when a batch was last rejected, if it existed.
    rejected_in: Option<Uuid>,
}

/// A batch of an idempotent producer that the connection has received.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReceivedBatch {
    key: u64,
    next_sequence: i32,
    /// No earlier batch on this connection is in flight or was rejected.
    pub(super) is_oldest: bool,
}

impl Sequences {
    /// Records a batch before anything can reject it; `None` if its producer is not idempotent.
    /// `topic_id` looks up the topic, and is called only after a rejection.
    pub(super) fn receive(
        &self,
        topic: &str,
        partition: i32,
        batch: &[u8],
        now: Duration,
        topic_id: impl Fn() -> Option<Uuid>,
    ) -> Option<ReceivedBatch> {
        let header = BatchHeader::read(batch).ok().filter(BatchHeader::is_idempotent)?;
        let key =
            self.hasher.hash_one((header.producer_id, header.producer_epoch, topic, partition));
        let mut state = self.state.lock();
        let is_oldest = state.expected.get(&key).is_none_or(|expected| {
            // A batch for a topic that has since been deleted cannot be overtaken.
            let is_recreated = |old| topic_id().is_some_and(|id| id != old);
            expected.expires_at <= now
                || expected.received_end == expected.sequence
                || !is_after(header.base_sequence, expected.sequence)
                || expected.rejected_in.is_some_and(is_recreated)
        });
        if is_oldest {
            state.expect(key, header.base_sequence, now);
        }
        let next_sequence = sequence_add(header.last_sequence(), 1);
        if let Some(expected) = state.expected.get_mut(&key) {
            expected.received_end = next_sequence;
        }
        Some(ReceivedBatch { key, next_sequence, is_oldest })
    }

    pub(super) fn reject(&self, batch: ReceivedBatch, topic_id: Option<Uuid>) {
        if let Some(expected) = self.state.lock().expected.get_mut(&batch.key) {
            expected.rejected_in = topic_id;
        }
    }

    pub(super) fn acknowledge(
        &self,
        batches: impl IntoIterator<Item = ReceivedBatch>,
        now: Duration,
    ) {
        let mut state = self.state.lock();
        for batch in batches {
            state.expect(batch.key, batch.next_sequence, now);
        }
    }
}

impl State {
    fn expect(&mut self, key: u64, sequence: i32, now: Duration) {
        let expires_at = now + UNACKNOWLEDGED_MAX;
        let expected =
            ExpectedSequence { sequence, received_end: sequence, expires_at, rejected_in: None };
        if let Some(known) = self.expected.get_mut(&key) {
            *known = ExpectedSequence { received_end: known.received_end, ..expected };
            return;
        }
        if self.expected.len() >= TRACKED_MAX && now >= self.prune_at {
            self.expected.retain(|_, expected| expected.expires_at > now);
            self.prune_at = now + Duration::from_secs(1);
        }
        if self.expected.len() < TRACKED_MAX {
            self.expected.insert(key, expected);
        }
    }
}

/// Compares sequence numbers, which wrap from `i32::MAX` to 0.
fn is_after(sequence: i32, other: i32) -> bool {
    (1..1 << 30).contains(&(sequence.wrapping_sub(other) & i32::MAX))
}

#[cfg(test)]
mod tests {
    use highwater_proto::batch::{BatchBuilder, Compression};

    use super::*;

    const TOPIC_ID: Uuid = Uuid::from_u128(2);

    fn receive(
        sequences: &Sequences,
        partition: i32,
        sequence: i32,
        now: Duration,
    ) -> ReceivedBatch {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(7, 0, sequence);
        builder.push(0, None, Some(b"v"), &[]).unwrap();
        sequences
            .receive("orders", partition, &builder.build().unwrap(), now, || Some(TOPIC_ID))
            .unwrap()
    }

    #[test]
    fn batch_after_an_unacknowledged_one_is_not_the_oldest() {
        let (sequences, now) = (Sequences::default(), Duration::ZERO);
        assert!(receive(&sequences, 0, i32::MAX, now).is_oldest);
        assert!(!receive(&sequences, 0, 0, now).is_oldest);
        assert!(receive(&sequences, 1, 0, now).is_oldest, "another partition");
        let retry = receive(&sequences, 0, i32::MAX, now);
        assert!(retry.is_oldest);
        sequences.acknowledge([retry], now);
        assert!(receive(&sequences, 0, 0, now).is_oldest);
        assert!(!receive(&sequences, 0, 9, now).is_oldest);
        assert!(receive(&sequences, 0, 9, now + UNACKNOWLEDGED_MAX).is_oldest);
    }

    #[test]
    fn batch_rejected_by_a_deleted_topic_does_not_block_its_successor() {
        let deleted = Some(Uuid::from_u128(1));
        for (rejected_in, is_oldest) in [(deleted, true), (Some(TOPIC_ID), false), (None, false)] {
            let (sequences, now) = (Sequences::default(), Duration::ZERO);
            sequences.reject(receive(&sequences, 0, 1, now), rejected_in);
            assert_eq!(receive(&sequences, 0, 4, now).is_oldest, is_oldest);
        }
    }

    #[test]
    fn producer_may_skip_ahead_only_once_all_its_batches_are_acknowledged() {
        let (sequences, now) = (Sequences::default(), Duration::ZERO);
        let (first, _rejected) = (receive(&sequences, 0, 0, now), receive(&sequences, 0, 1, now));
        sequences.acknowledge([first], now);
        let third = receive(&sequences, 0, 2, now);
        assert!(!third.is_oldest);
        sequences.acknowledge([third], now);
        // The batches in between went through another node.
        assert!(receive(&sequences, 0, 11, now).is_oldest);
    }

    #[test]
    fn table_is_bounded_and_prunes_expired_entries() {
        let sequences = Sequences::default();
        for partition in 0..=i32::try_from(TRACKED_MAX).unwrap() {
            receive(&sequences, partition, 0, Duration::ZERO);
        }
        assert_eq!(sequences.state.lock().expected.len(), TRACKED_MAX);
        receive(&sequences, -1, 0, UNACKNOWLEDGED_MAX);
        assert_eq!(sequences.state.lock().expected.len(), 1);
    }
}
