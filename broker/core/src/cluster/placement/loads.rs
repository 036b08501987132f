//! The sizes and the traffic of partitions, which `survey` collects.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::ReplicaLoad;
use parking_lot::Mutex;

use super::arriving;
use crate::cluster::metadata::Metadata;
use crate::cluster::{GroupId, NodeId};

/// The result of a survey.
#[derive(Clone, Debug, Default)]
pub(crate) struct Loads {
    /// The highest size and traffic among each partition's replicas.
    partitions: HashMap<GroupId, (u64, u64)>,
    /// The sizes of the replicas that moves are creating.
    copied: HashMap<(GroupId, NodeId), u64>,
    /// The total size of each node's replicas.
    totals: HashMap<NodeId, u64>,
    /// Whether a partition that no node has reported has an unknown size. If not, it counts as empty.
    pub(crate) is_complete: bool,
}

impl Loads {
    pub(crate) fn record(&mut self, metadata: &Metadata, node: NodeId, replicas: &[ReplicaLoad]) {
        let moving = metadata.topics.moving().filter_map(|group| metadata.topics.partition(group));
        for partition in moving.filter(|it| arriving(it).any(|new| new == node)) {
            self.copied.insert((partition.group, node), 0);
        }
        self.totals.insert(node, replicas.iter().map(|it| it.size_bytes).sum());
        for replica in replicas {
            // The high watermark of a new replica advances at the speed of the copy.
            if let Some(copied) = self.copied.get_mut(&(replica.group_id, node)) {
                *copied = replica.size_bytes;
                continue;
            }
            let (bytes, events_per_s) = self.partitions.entry(replica.group_id).or_default();
            *bytes = replica.size_bytes.max(*bytes);
            *events_per_s = replica.events_per_s.max(*events_per_s);
        }
    }

    pub(crate) fn is_unknown(&self, group: GroupId) -> bool {
        self.is_complete && !self.is_reported(group)
    }

    pub(crate) fn is_reported(&self, group: GroupId) -> bool {
        self.partitions.contains_key(&group)
    }

    /// Returns the size of the replicas of each node that has reported.
    pub(crate) fn totals(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.totals.iter().map(|(node, bytes)| (*node, *bytes))
    }

    pub(crate) fn bytes(&self, group: GroupId) -> u64 {
        self.of(group).0
    }

    /// Returns a partition's size and its events per second.
    pub(crate) fn of(&self, group: GroupId) -> (u64, u64) {
        self.partitions.get(&group).copied().unwrap_or_default()
    }

    /// Returns the bytes that a new replica on `node` lacks.
    pub(crate) fn bytes_left(&self, group: GroupId, node: NodeId) -> u64 {
        self.bytes(group).saturating_sub(self.copied.get(&(group, node)).copied().unwrap_or(0))
    }
}

/// What a node keeps between surveys.
#[derive(Default)]
pub(crate) struct Surveys {
    pub(super) last: Mutex<Arc<Loads>>,
    pub(super) traffic: Mutex<Traffic>,
}

impl Surveys {
    pub(crate) fn last(&self) -> Arc<Loads> {
        Arc::clone(&self.last.lock())
    }
}

/// The traffic of the local replicas.
#[derive(Default)]
pub(super) struct Traffic {
    pub(super) sampled_at: Option<Duration>,
    /// The high watermark at that time, and the events per second until then.
    pub(super) by_group: HashMap<GroupId, (u64, u64)>,
}
