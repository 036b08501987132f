//! Rebuilds the groups of one partition of the offsets topic from its records.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use highwater_wire::internal::{ClassicChunk, GroupValue};

use super::offsets::Offsets;
use super::records::{self, DecodedRecord};
use super::share::{ShareGroup, StoredShareGroup};
use super::state::GroupState;
use crate::coordinator::StoredRecord;
use crate::replica::{Outcome, ProducerEpoch};

/// The latest records of one group.
#[derive(Default)]
pub(super) struct StoredGroup {
    pub(super) value: Option<GroupValue>,
    pub(super) classic_chunks: BTreeMap<u32, ClassicChunk>,
    pub(super) offsets: Offsets,
}

/// Accumulates records in log order.
#[derive(Default)]
pub(super) struct Loader {
    groups: HashMap<String, StoredGroup>,
    share_groups: HashMap<String, StoredShareGroup>,
    /// The groups to which each producer has sent offsets since its last marker.
    open_transactions: HashMap<i64, BTreeSet<String>>,
    /// The highest metadata index that an earlier coordinator had applied.
    pub(super) metadata_index: u64,
}

impl Loader {
    pub(super) fn apply(&mut self, record: DecodedRecord) {
        match record {
            DecodedRecord::Group(name, value) => self.groups.entry(name).or_default().value = value,
            DecodedRecord::ClassicChunk(name, index, chunk) => {
                let chunks = &mut self.groups.entry(name).or_default().classic_chunks;
                match chunk {
                    Some(chunk) => chunks.insert(index, chunk),
                    None => chunks.remove(&index),
                };
            }
            DecodedRecord::Offset(name, topic_partition, committed) => {
                let offsets = &mut self.groups.entry(name).or_default().offsets;
                match committed {
                    Some(committed) => offsets.set(topic_partition, committed),
                    None => offsets.remove(&topic_partition),
                }
            }
            DecodedRecord::ShareGroup(name, value) => {
                self.share_groups.entry(name).or_default().value = value;
            }
            DecodedRecord::ShareMember(key, value) => {
                let members = &mut self.share_groups.entry(key.group).or_default().members;
                match value {
                    Some(value) => members.insert(key.member_id, value),
                    None => members.remove(&key.member_id),
                };
            }
            DecodedRecord::MetadataIndex(index) => {
                self.metadata_index = self.metadata_index.max(index);
            }
            DecodedRecord::Other => {}
        }
    }

    pub(super) fn apply_transactional(&mut self, producer: ProducerEpoch, record: StoredRecord) {
        let Some((name, partition, pending)) =
            records::read_pending(producer, record.key, record.value)
        else {
            return;
        };
        self.open_transactions.entry(producer.id).or_default().insert(name.clone());
        self.groups.entry(name).or_default().offsets.pending.restore(partition, pending);
    }

    pub(super) fn apply_marker(&mut self, producer_id: i64, outcome: Outcome) {
        for name in self.open_transactions.remove(&producer_id).unwrap_or_default() {
            self.groups.entry(name).or_default().offsets.end_transaction(producer_id, outcome);
        }
    }

    /// Returns the share groups that were not deleted.
    pub(super) fn take_share_groups(&mut self, now: Duration) -> HashMap<String, ShareGroup> {
        let restore = |(name, stored)| Some((name, ShareGroup::restore(now, stored)?));
        self.share_groups.drain().filter_map(restore).collect()
    }

    /// Returns the consumer groups that were not deleted. One without a group record starts at the
    /// epoch `log_end`, like a new group.
    pub(super) fn finish(self, now: Duration, log_end: u64) -> HashMap<String, GroupState> {
        let existing = self.groups.into_iter().filter(|(_, it)| {
            it.value.is_some() || !it.classic_chunks.is_empty() || !it.offsets.is_empty()
        });
        let restore = |(name, mut stored): (String, StoredGroup)| {
            stored.value.get_or_insert_with(|| GroupValue { epoch: log_end, ..Default::default() });
            (name, GroupState::restore(now, stored))
        };
        existing.map(restore).collect()
    }
}
