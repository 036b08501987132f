//! The next unacknowledged sequence number of each producer and partition on one connection.
//!
//! A partition that may have forgotten a producer accepts any first sequence number. If the
//! partition accepted a batch that was pipelined after a rejected one, the client would count both
//! as delivered. Only the connection sees both batches, so it flags the second for rejection.
//!
//! A batch that the client will not retry cannot be overtaken, so it does not block its successor.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hasher, RandomState};
use std::time::Duration;

use highwater_wire::batch::{BatchHeader, sequence_add};
use parking_lot::Mutex;
use uuid::Uuid;

use super::errors;
use super::software::ClientSoftware;
use crate::service::EarlierBatches;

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
    /// All sequence numbers below this one belong to batches that have failed permanently.
    failed_end: i32,
    expires_at: Duration,
    /// The ID that the topic had when a batch was last rejected, if it existed.
    rejected_in: Option<Uuid>,
}

/// A batch of an idempotent producer that the connection has received.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReceivedBatch {
    key: u64,
    base_sequence: i32,
    next_sequence: i32,
    pub(super) earlier: EarlierBatches,
}

impl ReceivedBatch {
    /// Whether the client gives up on the batch after this error, and may continue with the next
    /// sequence number.
    fn is_skipped_after(self, code: i16, software: ClientSoftware) -> bool {
        match code {
            errors::INVALID_TXN_STATE | errors::TRANSACTION_ABORTABLE => true,
            _ if software.restarts_sequence_after_failure() => false,
            // A client may split a batch of several records, and send the parts.
            errors::MESSAGE_TOO_LARGE => self.next_sequence == sequence_add(self.base_sequence, 1),
            errors::INVALID_RECORD
            | errors::INVALID_TIMESTAMP
            | errors::TOPIC_AUTHORIZATION_FAILED => true,
            _ => false,
        }
    }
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
        let base_sequence = header.base_sequence;
        let mut earlier = if is_oldest { EarlierBatches::Settled } else { EarlierBatches::Pending };
        if let Some(expected) = state.expected.get_mut(&key) {
            expected.received_end = next_sequence;
            // Some clients reuse the numbers of failed batches.
            expected.failed_end = expected.failed_end.min(base_sequence.max(0));
            if base_sequence > 0 && base_sequence == expected.failed_end {
                earlier = EarlierBatches::Failed;
            }
        }
        Some(ReceivedBatch { key, base_sequence, next_sequence, earlier })
    }

    pub(super) fn reject(&self, batch: ReceivedBatch, topic_id: Option<Uuid>) {
        if let Some(expected) = self.state.lock().expected.get_mut(&batch.key) {
            expected.rejected_in = topic_id;
        }
    }

    /// Records the error codes of a response that is about to be sent.
    pub(super) fn respond(
        &self,
        batches: impl IntoIterator<Item = (ReceivedBatch, i16)>,
        software: ClientSoftware,
        now: Duration,
    ) {
        let mut state = self.state.lock();
        for (batch, code) in batches {
            if code == errors::NONE {
                state.expect(batch.key, batch.next_sequence, now);
            } else if batch.is_skipped_after(code, software) {
                state.skip(batch, now);
            }
        }
    }
}

impl State {
    /// Stops waiting for a failed batch, unless an earlier one is still pending.
    fn skip(&mut self, batch: ReceivedBatch, now: Duration) {
        let known = self.expected.get_mut(&batch.key);
        let Some(known) = known.filter(|it| it.sequence == batch.base_sequence) else { return };
        if known.failed_end == batch.base_sequence {
            known.failed_end = batch.next_sequence;
        }
        self.expect(batch.key, batch.next_sequence, now);
    }

    fn expect(&mut self, key: u64, sequence: i32, now: Duration) {
        let expires_at = now + UNACKNOWLEDGED_MAX;
        let expected = ExpectedSequence {
            sequence,
            received_end: sequence,
            failed_end: 0,
            expires_at,
            rejected_in: None,
        };
        if let Some(known) = self.expected.get_mut(&key) {
            *known = ExpectedSequence { sequence, expires_at, rejected_in: None, ..*known };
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
    use highwater_wire::batch::{BatchBuilder, Compression};

    use super::ClientSoftware::{Java, Librdkafka, Other};
    use super::EarlierBatches::{Failed, Pending, Settled};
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
        assert_eq!(receive(&sequences, 0, i32::MAX, now).earlier, Settled);
        assert_eq!(receive(&sequences, 0, 0, now).earlier, Pending);
        assert_eq!(receive(&sequences, 1, 0, now).earlier, Settled, "another partition");
        let retry = receive(&sequences, 0, i32::MAX, now);
        assert_eq!(retry.earlier, Settled);
        sequences.respond([(retry, errors::NONE)], Other, now);
        assert_eq!(receive(&sequences, 0, 0, now).earlier, Settled);
        assert_eq!(receive(&sequences, 0, 9, now).earlier, Pending);
        assert_eq!(receive(&sequences, 0, 9, now + UNACKNOWLEDGED_MAX).earlier, Settled);
    }

    #[test]
    fn batch_rejected_by_a_deleted_topic_does_not_block_its_successor() {
        let deleted = Some(Uuid::from_u128(1));
        for (rejected_in, earlier) in
            [(deleted, Settled), (Some(TOPIC_ID), Pending), (None, Pending)]
        {
            let (sequences, now) = (Sequences::default(), Duration::ZERO);
            sequences.reject(receive(&sequences, 0, 1, now), rejected_in);
            assert_eq!(receive(&sequences, 0, 4, now).earlier, earlier);
        }
    }

    #[test]
    fn producer_may_skip_ahead_only_once_all_its_batches_are_acknowledged() {
        let (sequences, now) = (Sequences::default(), Duration::ZERO);
        let (first, _rejected) = (receive(&sequences, 0, 0, now), receive(&sequences, 0, 1, now));
        sequences.respond([(first, errors::NONE)], Other, now);
        let third = receive(&sequences, 0, 2, now);
        assert_eq!(third.earlier, Pending);
        sequences.respond([(third, errors::NONE)], Other, now);
        // The batches in between went through another node.
        assert_eq!(receive(&sequences, 0, 11, now).earlier, Settled);
    }

    #[test]
    fn only_a_batch_that_the_client_gives_up_can_be_skipped() {
        for (code, software, records, earlier) in [
            (errors::MESSAGE_TOO_LARGE, Other, 1, Failed),
            (errors::MESSAGE_TOO_LARGE, Other, 2, Pending),
            (errors::INVALID_RECORD, Other, 2, Failed),
            (errors::INVALID_RECORD, Java, 1, Pending),
            (errors::INVALID_RECORD, Librdkafka, 1, Pending),
            (errors::INVALID_TXN_STATE, Librdkafka, 1, Failed),
            (errors::NOT_LEADER_OR_FOLLOWER, Other, 1, Pending),
        ] {
            let (sequences, now) = (Sequences::default(), Duration::ZERO);
            let first = ReceivedBatch { next_sequence: records, ..receive(&sequences, 0, 0, now) };
            assert_eq!(receive(&sequences, 0, records, now).earlier, Pending, "no response yet");
            sequences.respond([(first, code)], software, now);
            assert_eq!(
                receive(&sequences, 0, records, now).earlier,
                earlier,
                "{code} {software:?}"
            );
        }
    }

    #[test]
    fn failure_never_hides_a_batch_that_may_be_retried() {
        let (failed, retried) = (errors::INVALID_RECORD, errors::NOT_LEADER_OR_FOLLOWER);
        for (history, next, earlier) in [
            ([(0, failed), (1, failed)], 2, Failed),
            ([(0, failed), (1, retried)], 1, Failed),
            ([(0, failed), (1, retried)], 2, Pending),
            ([(0, retried), (1, failed)], 2, Pending),
            ([(0, failed), (0, retried)], 1, Pending),
            // The missing batch went to another node.
            ([(1, failed), (2, failed)], 3, Settled),
            ([(0, failed), (2, failed)], 3, Settled),
        ] {
            let (sequences, now) = (Sequences::default(), Duration::ZERO);
            for (sequence, code) in history {
                sequences.respond([(receive(&sequences, 0, sequence, now), code)], Other, now);
            }
            assert_eq!(receive(&sequences, 0, next, now).earlier, earlier, "{history:?}");
        }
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
