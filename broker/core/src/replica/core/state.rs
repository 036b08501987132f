//! State derived from a partition's log. Replicas with the same entries have the same state.
//!
//! Any new log-derived state belongs here, so that appends, recovery, truncation, checkpoints and
//! snapshots all maintain it.

use highwater_storage::{EntryMeta, LogReader};
use highwater_wire::batch::BatchHeader;
use highwater_wire::conditions::NAME_BYTES_MAX;
use highwater_wire::internal::ReplicaCheckpoint;

use crate::replica::envelope::{EntryKind, MalformedEntry};
use crate::replica::state::digests::{Digests, payload_checksum};
use crate::replica::state::fences::{FENCES_MAX, Fences, decode_claim};
use crate::replica::state::keyed_batches::{ENCODED_KEY_BYTES, KEYS_MAX, KeyedBatches, is_keyed};
use crate::replica::state::marker::OpenTransaction;
use crate::replica::state::marker_entry::MarkerEntry;
use crate::replica::state::mirror::MirrorStatus;
use crate::replica::state::producers::{
    BATCHES_REMEMBERED, PRODUCERS_MAX, Producers, RememberedBatch,
};
use crate::replica::state::queue_relays::{QUEUE_RELAYS_MAX, decode_retired};
use crate::replica::state::queues::{self, QUEUES_BYTES_MAX, QueueStates};
use crate::replica::state::transactions::{
    EntryPosition, MARKERS_MAX, OPEN_TRANSACTIONS_MAX, Transactions,
};

/// Maximum size of the encoded state, which must fit in the one message of a snapshot.
pub const STATE_BYTES_MAX: usize = 16 << 20;

/// Returns an upper bound on the encoded size of a nested message with `wide` numbers of up to 63
/// bits and `narrow` ones of up to 32. None of them is negative.
const fn message_bytes_max(wide: usize, narrow: usize) -> usize {
    3 + 10 * wide + 6 * narrow
}

/// The share of the most producers and queues' relays.
const PRODUCERS_BYTES_MAX: usize = PRODUCERS_MAX
    * (message_bytes_max(1, 1) + BATCHES_REMEMBERED * message_bytes_max(4, 2))
    + QUEUE_RELAYS_MAX * (message_bytes_max(1, 1) + message_bytes_max(4, 2));
/// The share of a full marker table and the most open transactions.
const TRANSACTIONS_BYTES_MAX: usize =
    MARKERS_MAX * message_bytes_max(7, 2) + OPEN_TRANSACTIONS_MAX * message_bytes_max(4, 0);
/// The share of the most fences and idempotency keys.
const CONDITIONS_BYTES_MAX: usize = FENCES_MAX * (message_bytes_max(1, 1) + NAME_BYTES_MAX)
    + KEYS_MAX * (ENCODED_KEY_BYTES + size_of::<u32>());

const _: () = assert!(
    PRODUCERS_BYTES_MAX + TRANSACTIONS_BYTES_MAX + CONDITIONS_BYTES_MAX + QUEUES_BYTES_MAX
        < STATE_BYTES_MAX
);
// Eviction skips the producers with an open transaction, and must find another.
const _: () = assert!(OPEN_TRANSACTIONS_MAX < PRODUCERS_MAX);

/// How an entry changed the open transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TransactionChange {
    Opened,
    Ended(OpenTransaction),
}

/// The state after an entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PartitionState {
    pub(super) producers: Producers,
    pub(super) transactions: Transactions,
    pub(super) fences: Fences,
    pub(super) keyed_batches: KeyedBatches,
    pub(super) queues: QueueStates,
    /// `None` unless the partition is or was mirrored.
    pub(super) mirror: Option<MirrorStatus>,
    /// The highest append time in the log. Append times never decrease.
    pub(super) append_time_ms: i64,
    pub(super) digests: Digests,
}

impl PartitionState {
    /// Updates the state for a newly appended entry. It never decompresses a batch, because a
    /// truncation replays up to a segment of entries.
    pub(super) fn apply(
        &mut self,
        meta: &EntryMeta,
        base_offset: u64,
        payload: &[u8],
    ) -> Result<Option<TransactionChange>, MalformedEntry> {
        let malformed = |why: String| MalformedEntry { index: meta.index, why };
        self.append_time_ms = self.append_time_ms.max(meta.append_time_ms);
        let at = EntryPosition::new(meta, base_offset);
        let kind = EntryKind::from_number(meta.kind);
        if kind != Some(EntryKind::Batch) {
            self.digests.record(meta, base_offset, payload_checksum(meta, payload));
        }
        match kind {
            Some(EntryKind::Batch) => {
                let header = BatchHeader::read(payload)
                    .map_err(|error| malformed(format!("the batch cannot be decoded: {error}")))?;
                self.digests.record(meta, base_offset, header.crc);
                if is_keyed(&header) {
                    self.keyed_batches.record(&header, at);
                    return Ok(None);
                }
                let opens =
                    header.is_transactional() && self.transactions.record_batch(&header, at);
                let produced =
                    RememberedBatch::new(&header, at.index, at.term, at.offset, at.append_time_ms);
                self.producers.record(&header, produced, |id| self.transactions.is_open(id));
                Ok(opens.then_some(TransactionChange::Opened))
            }
            Some(EntryKind::Queues) => {
                self.queues.apply(queues::decode_entry(meta.index, payload)?, meta.append_time_ms);
                Ok(None)
            }
            Some(EntryKind::Marker) => {
                let entry = MarkerEntry::decode(meta.index, payload)?;
                let ended = self.transactions.record_marker(&entry, at).map_err(malformed)?;
                Ok(ended.map(TransactionChange::Ended))
            }
            Some(EntryKind::RetireRelays) => {
                self.producers.retire_relays(&decode_retired(payload).map_err(malformed)?);
                Ok(None)
            }
            Some(EntryKind::Fence) => {
                self.fences.record(decode_claim(meta.index, payload)?, meta.index);
                Ok(None)
            }
            Some(EntryKind::Mirror) => {
                self.mirror = Some(MirrorStatus::decode(payload).map_err(malformed)?);
                Ok(None)
            }
            _ => Ok(None),
        }
    }

    /// Panics unless this can be the state of a log that ends at `last_index`, with nothing staged.
    #[cfg(any(test, feature = "test-util"))]
    pub(super) fn check_invariants(&self, last_index: u64) {
        self.digests.check_invariants(last_index);
        self.producers.check_invariants(last_index);
        self.transactions.check_invariants(last_index);
        self.fences.check_invariants(last_index);
        self.keyed_batches.check_invariants(last_index);
        self.queues.by_id.values().for_each(queues::QueueState::check_invariants);
    }

    /// Returns this state as the checkpoint after entry `index`. The `replica` file must reflect
    /// the control entries up to `applied_index`.
    pub(super) fn checkpoint(
        &self,
        reader: &LogReader,
        index: u64,
        applied_index: u64,
    ) -> ReplicaCheckpoint {
        ReplicaCheckpoint {
            index,
            term: reader.term(index).unwrap_or_default(),
            next_offset: reader.end_offset(index).unwrap_or_default(),
            applied_index,
            ..self.to_partial_checkpoint()
        }
    }

    pub(super) fn to_partial_checkpoint(&self) -> ReplicaCheckpoint {
        ReplicaCheckpoint {
            queues: self.queues.to_proto(),
            mirror: self.mirror.map(MirrorStatus::to_proto),
            producers: self.producers.to_proto(),
            evicted_producer_id_max: self.producers.evicted_id_max(),
            transactions: self.transactions.to_proto(),
            fences: self.fences.to_proto(),
            keyed_batches: self.keyed_batches.encode(),
            keyed_fingerprints: self.keyed_batches.fingerprints(),
            append_time_ms: self.append_time_ms,
            digests: self.digests.terms().to_vec(),
            ..ReplicaCheckpoint::default()
        }
    }

    /// Restores the state from a checkpoint.
    pub(super) fn restore(checkpoint: &ReplicaCheckpoint) -> Self {
        Self {
            queues: checkpoint.queues.as_ref().map(QueueStates::from_proto).unwrap_or_default(),
            producers: Producers::from_proto(
                &checkpoint.producers,
                checkpoint.evicted_producer_id_max,
            ),
            transactions: checkpoint
                .transactions
                .as_ref()
                .map(Transactions::from_proto)
                .unwrap_or_default(),
            fences: Fences::from_proto(&checkpoint.fences),
            keyed_batches: KeyedBatches::decode(
                &checkpoint.keyed_batches,
                &checkpoint.keyed_fingerprints,
            ),
            mirror: checkpoint.mirror.map(MirrorStatus::from_proto),
            append_time_ms: checkpoint.append_time_ms,
            digests: Digests::restore(&checkpoint.digests, checkpoint.term),
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::batch::{BatchBuilder, Compression};
    use proptest::prelude::*;
    use prost::Message;

    use super::*;

    /// An entry's producer ID (if it is a batch), producer epoch, record count and append time.
    type TestEntry = (Option<i64>, i16, u8, i64);

    fn apply(
        state: &mut PartitionState,
        index: u64,
        (producer, epoch, records, time_ms): TestEntry,
    ) {
        let meta = EntryMeta {
            index,
            term: 1 + index / 7,
            kind: producer.map_or(EntryKind::NewLeader, |_| EntryKind::Batch) as u8,
            offset_span: records.into(),
            append_time_ms: time_ms,
            max_timestamp_ms: 0,
        };
        let batch = producer.map(|id| {
            let mut builder = BatchBuilder::new(Compression::None);
            builder.set_producer(id, epoch, i32::try_from(index).unwrap());
            for _ in 0..records {
                builder.push(0, None, Some(b"v"), &[]).unwrap();
            }
            builder.build().unwrap()
        });
        state.apply(&meta, index * 10, &batch.unwrap_or_default()).unwrap();
    }

    proptest! {
        #[test]
        fn replay_from_any_checkpoint_gives_the_same_state(
            entries in prop::collection::vec(
                (prop::option::of(-1..4_i64), 0..3_i16, 1..4_u8, 0..1_000_i64), 1..40
            )
        ) {
            let all: Vec<(u64, TestEntry)> = (1..).zip(entries).collect();
            let (mut state, mut checkpoints) = (PartitionState::default(), Vec::new());
            for (index, entry) in &all {
                checkpoints.push((*index, state.to_partial_checkpoint().encode_to_vec()));
                apply(&mut state, *index, *entry);
            }
            for (from, bytes) in checkpoints {
                let mut other =
                    PartitionState::restore(&ReplicaCheckpoint::decode(&*bytes).unwrap());
                for (index, entry) in all.iter().filter(|(index, _)| *index >= from) {
                    apply(&mut other, *index, *entry);
                }
                prop_assert_eq!(&other, &state, "from entry {}", from);
            }
        }
    }
}
