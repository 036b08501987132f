//! The metadata leader's report on the replicas of the metadata group.

use highwater_wire::internal::{DescribeQuorumResponse, QuorumReplica};

use super::ClusterMembers;
use crate::cluster::{METADATA_GROUP, NodeId};
use crate::error::BrokerError;
use crate::replica::ReplicaPosition;

impl ClusterMembers<'_> {
    /// Returns the node that can describe the metadata group: its leader.
    pub fn quorum_reporter(self) -> Result<NodeId, BrokerError> {
        let leader = self.node.metadata_leader();
        if leader == 0 || !self.node.is_alive(leader) {
            return Err(BrokerError::NotLeader { leader: None });
        }
        Ok(leader)
    }

    /// Handles `NodeService.DescribeQuorum`. Fails unless this node can confirm that it leads the
    /// metadata group.
    pub async fn describe_led_quorum(self) -> Result<DescribeQuorumResponse, BrokerError> {
        let leader =
            self.node.replica(METADATA_GROUP).ok_or(BrokerError::NotLeader { leader: None })?;
        let progress = leader.confirmed_progress().await?;
        let (metadata, now_ms) = (self.node.metadata(), self.node.inner.deps.clock.wall_ms());
        let describe = |position: &ReplicaPosition| {
            let node = metadata.nodes.get(&position.node);
            let directory = node.filter(|node| {
                node.metadata_replica_id == position.replica && !node.awaits_directory
            });
            let silence_ms = if position.node == self.node.id() {
                Some(0)
            } else {
                let silence = self.node.inner.peers.silence(position.node);
                silence.and_then(|time| i64::try_from(time.as_millis()).ok())
            };
            let last_seen_ms = silence_ms.map(|silence_ms| now_ms - silence_ms);
            // A replica that lags was caught up until the first entry that it lacks was appended.
            let complete_until_ms = position.last_index.and_then(|index| {
                if index < progress.last_index {
                    leader.append_time_ms(index + 1)
                } else {
                    Some(now_ms)
                }
            });
            QuorumReplica {
                node_id: position.node,
                incarnation: directory.map(|node| node.incarnation.clone()).unwrap_or_default(),
                internal_address: node.map(|it| it.internal_address.clone()).unwrap_or_default(),
                is_voter: position.is_voter,
                last_index: position.last_index,
                last_seen_ms,
                last_caught_up_ms: complete_until_ms.zip(last_seen_ms).map(|(a, b)| a.min(b)),
            }
        };
        let mut replicas: Vec<_> = progress.replicas.iter().map(describe).collect();
        replicas.sort_by_key(|replica| replica.node_id);
        Ok(DescribeQuorumResponse {
            leader_node_id: self.node.id(),
            leader_epoch: progress.term,
            committed_index: progress.committed_index,
            replicas,
        })
    }
}
