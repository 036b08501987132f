//! Gives the simulation of transactions the real offsets of consumer groups: their records, their
//! loader, and the rules for pending offsets. The groups have no members, and read one partition.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_storage::StoredEntry;
use highwater_wire::batch::{BatchHeader, MarkerBatch};

use super::engine::TopicPartition;
use super::loader::Loader;
use super::offsets::{CommittedOffset, Offsets};
use super::pending::{PendingOffset, TransactionId};
use super::records;
use crate::coordinator::EncodedRecord;
use crate::coordinator::simulation::decode_records;
use crate::replica::{Outcome, ProducerEpoch};

/// The offsets that one group coordinator holds in memory.
#[derive(Debug)]
pub(crate) struct SimulatedOffsets {
    by_group: BTreeMap<String, Offsets>,
}

impl SimulatedOffsets {
    pub(crate) fn leadership_record() -> EncodedRecord {
        records::leadership()
    }

    /// Loads the batches and markers of the coordinator's partition.
    pub(crate) fn load(batches: Vec<StoredEntry>) -> Self {
        let mut loader = Loader::default();
        for StoredEntry { payload, .. } in batches {
            let header = BatchHeader::read(&payload).expect("a stored batch is valid");
            let producer = ProducerEpoch { id: header.producer_id, epoch: header.producer_epoch };
            if header.is_control() {
                let marker = MarkerBatch::parse(&payload).expect("a stored marker is valid");
                loader.apply_marker(producer.id, Outcome::from_is_commit(marker.is_commit));
            } else if header.is_transactional() {
                for record in decode_records(payload) {
                    loader.apply_transactional(producer, record);
                }
            }
        }
        let groups = loader.finish(Duration::ZERO, 0).into_iter();
        Self { by_group: groups.map(|(name, state)| (name, state.offsets)).collect() }
    }

    /// Adds a pending offset and returns its record. [`Self::finish_write`] must follow with the
    /// same `write_id`.
    pub(crate) fn add_pending(
        &mut self,
        group: String,
        write_id: u64,
        transaction: TransactionId,
        offset: i64,
        metadata: String,
    ) -> EncodedRecord {
        let offset = CommittedOffset {
            offset,
            topic_id: "input".into(),
            metadata,
            committed_at_ms: 0,
            leader_epoch: None,
            recovery_epoch: 0,
            mirror_round: None,
        };
        let pending = PendingOffset { transaction, offset, ownership_epoch: None };
        let record = records::pending_offset(&group, &input(), &pending);
        self.by_group.entry(group).or_default().pending.add(input(), pending, write_id);
        record
    }

    pub(crate) fn finish_write(&mut self, write_id: u64, is_committed: bool) {
        for offsets in self.by_group.values_mut() {
            match is_committed {
                true => offsets.pending.confirm(write_id),
                false => offsets.pending.discard(write_id),
            }
        }
    }

    pub(crate) fn apply_marker(&mut self, producer_id: i64, outcome: Outcome) {
        self.by_group.values_mut().for_each(|it| it.end_transaction(producer_id, outcome));
    }

    pub(crate) fn committed(&self, group: &str) -> Option<i64> {
        Some(self.by_group.get(group)?.get(&input())?.offset)
    }

    pub(crate) fn has_pending(&self, group: &str) -> bool {
        self.by_group.get(group).is_some_and(|offsets| !offsets.pending.is_empty())
    }
}

fn input() -> TopicPartition {
    ("input".into(), 0)
}
