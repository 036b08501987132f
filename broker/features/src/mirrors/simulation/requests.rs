//! Checks from a copier's requests that it follows new leaders. The next election or crash would
//! otherwise hide a partition that is stuck.

use std::collections::BTreeMap;

use super::World;
use super::oracle::Invariant;
use crate::cluster::NodeId;
use crate::mirrors::source::{SourceMetadata, SourceTopicId};

/// The requests that may follow a change before it takes effect: two of each broker's fetcher.
const LATE_REQUESTS_MAX: u32 = 4;

/// What one process knows about the source's partitions, by topic ID and index.
pub(super) type Requests = BTreeMap<(SourceTopicId, usize), PartitionRequests>;

#[derive(Debug, Default)]
pub(super) struct PartitionRequests {
    /// The leader epoch in the latest metadata, and the later requests with another one.
    leader_epoch: i32,
    stale_requests: u32,
}

impl World {
    pub(super) fn observe_metadata(&mut self, node: NodeId, metadata: &SourceMetadata) {
        let requests = self.requests.entry(node).or_default();
        for topic in metadata.topics.values().flatten() {
            for (index, leader) in topic.leaders.iter().flatten().enumerate() {
                let partition = requests.entry((topic.id, index)).or_default();
                if partition.leader_epoch != leader.epoch {
                    (partition.leader_epoch, partition.stale_requests) = (leader.epoch, 0);
                }
            }
        }
    }

    pub(super) fn check_request(
        &mut self,
        node: NodeId,
        origin: (SourceTopicId, usize),
        leader_epoch: i32,
    ) {
        let partition = self.requests.entry(node).or_default().entry(origin).or_default();
        partition.stale_requests += u32::from(leader_epoch != partition.leader_epoch);
        self.oracle.checks.require(
            Invariant::Routes,
            partition.stale_requests <= LATE_REQUESTS_MAX,
            format_args!("node {node} still sends leader epoch {leader_epoch}: {partition:?}"),
        );
    }
}
