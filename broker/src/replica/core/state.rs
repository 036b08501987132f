//! State derived from a partition's log. Replicas with the same entries have the same state.
//!
//! Any new log-derived state belongs here, so that appends, recovery, truncation, checkpoints and
//! snapshots all maintain it.

use highwater_proto::batch::BatchHeader;
use highwater_proto::internal::ReplicaCheckpoint;
use highwater_storage::{EntryMeta, Log, LogReader};

use crate::replica::producers::{Producers, RememberedBatch};

/// The state after an entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PartitionState {
    pub(super) producers: Producers,
    /// The highest append time in the log. Append times never decrease.
    pub(super) append_time_ms: i64,
}

impl PartitionState {
    /// Returns the state of a state machine's log, which is only the append time. The state machine
    /// tracks the senders of commands itself.
    pub(super) fn for_state_machine(start: &ReplicaCheckpoint, log: &Log) -> Self {
        let segments = log.segments();
        let times = segments.iter().map(|segment| segment.last_append_time_ms);
        let append_time_ms = times.max().unwrap_or(0).max(start.append_time_ms);
        Self { append_time_ms, ..Self::default() }
    }

    /// Updates the state for a newly appended entry. `batch` is its header, if it is a batch.
    pub(super) fn apply(
        &mut self,
        meta: &EntryMeta,
        base_offset: u64,
        batch: Option<&BatchHeader>,
    ) {
        self.append_time_ms = self.append_time_ms.max(meta.append_time_ms);
        if let Some(header) = batch {
            let (index, term, time_ms) = (meta.index, meta.term, meta.append_time_ms);
            self.producers
                .record(header, RememberedBatch::new(header, index, term, base_offset, time_ms));
        }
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

    fn to_partial_checkpoint(&self) -> ReplicaCheckpoint {
        ReplicaCheckpoint {
            producers: self.producers.to_proto(),
            evicted_producer_id_max: self.producers.evicted_id_max(),
            append_time_ms: self.append_time_ms,
            ..ReplicaCheckpoint::default()
        }
    }

    /// Restores the state from a checkpoint.
    pub(super) fn restore(checkpoint: &ReplicaCheckpoint) -> Self {
        Self {
            producers: Producers::from_proto(
                &checkpoint.producers,
                checkpoint.evicted_producer_id_max,
            ),
            append_time_ms: checkpoint.append_time_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::batch::{BatchBuilder, Compression};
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
            kind: 1,
            offset_span: records.into(),
            append_time_ms: time_ms,
            max_timestamp_ms: 0,
        };
        let header = producer.map(|id| {
            let mut builder = BatchBuilder::new(Compression::None);
            builder.set_producer(id, epoch, i32::try_from(index).unwrap());
            for _ in 0..records {
                builder.push(0, None, Some(b"v"), &[]).unwrap();
            }
            BatchHeader::read(&builder.build().unwrap()).unwrap()
        });
        state.apply(&meta, index * 10, header.as_ref());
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
