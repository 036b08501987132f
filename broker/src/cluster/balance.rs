//! Balances load across nodes: replicas on an operator's request, leaders automatically.
//!
//! `placement` computes the plan, and `reassignment` executes it a few partitions at a time.

use std::time::Duration;

use super::metadata::Metadata;
use super::node::Node;
use super::placement::{self, Loads};
use super::{GroupId, NodeId};
use crate::error::BrokerError;

/// Delay between leadership transfers, to spread out elections and client redirects.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of moves that one call starts. A later call continues with the rest.
const MOVES_PER_CALL_MAX: usize = 1_000;

/// A partition reassignment in a rebalance plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The current nodes, preferred leader first.
    pub from: Vec<NodeId>,
    /// The planned nodes.
    pub to: Vec<NodeId>,
}

/// Identifies a partition in a plan.
#[derive(Clone)]
struct PartitionRef {
    topic: String,
    partition: u32,
    group: GroupId,
    reassignments: u64,
}

impl Node {
    /// Plans moves that balance replicas and preferred leaders, and starts them if `execute` is
    /// set. Returns the plan and the number of moves started. Skips partitions that are already
    /// being reassigned.
    pub async fn rebalance(&self, execute: bool) -> Result<(Vec<PlannedMove>, usize), BrokerError> {
        self.shared_member_view()?;
        let metadata = self.metadata();
        let nodes = self.eligible_nodes(&metadata);
        let loads = Loads::new(&nodes, &metadata.topics);
        let mut partitions = Vec::new();
        for topic in metadata.topics.values() {
            for (number, partition) in (0u32..).zip(&topic.partitions) {
                if partition.target.is_empty() {
                    let partition_ref = PartitionRef {
                        topic: topic.name.clone(),
                        partition: number,
                        group: partition.group,
                        reassignments: partition.reassignments,
                    };
                    partitions.push((partition_ref, partition.target_nodes().collect()));
                }
            }
        }
        // Planning is slow with many partitions.
        let plan =
            self.run_blocking(move || placement::plan_rebalance(&nodes, loads, partitions)).await;
        let mut started = 0;
        for planned in plan.iter().take(if execute { MOVES_PER_CALL_MAX } else { 0 }) {
            let PartitionRef { group, reassignments, .. } = planned.partition;
            started += usize::from(
                self.propose_reassignment(group, reassignments, planned.to.clone()).await?,
            );
        }
        let moves = plan.into_iter().map(|planned| PlannedMove {
            topic: planned.partition.topic,
            partition: planned.partition.partition,
            from: planned.from,
            to: planned.to,
        });
        Ok((moves.collect(), started))
    }

    /// Periodically transfers leadership to the preferred leaders, until the node stops.
    pub(super) async fn leader_balance_loop(self) {
        let interval = match self.inner.config.leader_balance_ms {
            0 => return,
            ms => Duration::from_millis(ms),
        };
        loop {
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(interval) => self.transfer_to_preferred_leaders().await,
            }
        }
    }

    async fn transfer_to_preferred_leaders(&self) {
        for (group, preferred) in preferred_elsewhere(&self.metadata(), self.id()) {
            let Some(replica) = self.engine().get(group) else { continue };
            if !replica.is_leader()
                || !self.is_alive(preferred)
                || !replica.status().in_sync.contains(&preferred)
            {
                continue;
            }
            if let Err(error) = replica.transfer_leadership(preferred).await {
                tracing::debug!(group, %error, "cannot transfer leadership to the preferred leader");
            }
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(TRANSFER_INTERVAL) => {}
            }
        }
    }
}

/// Returns the Raft groups whose preferred leader is another node, with that node. Skips partitions
/// being reassigned, and draining nodes.
fn preferred_elsewhere(metadata: &Metadata, own: NodeId) -> Vec<(GroupId, NodeId)> {
    let is_active = |node| metadata.nodes.get(&node).is_some_and(|node| !node.is_draining);
    let partitions = metadata.topics.partitions();
    let not_moving = partitions.filter(|partition| partition.target.is_empty());
    let preferred =
        not_moving.filter_map(|partition| Some((partition.group, partition.replicas.first()?.1)));
    preferred.filter(|(_, node)| *node != own && is_active(*node)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_proto::internal::NodeImage;

    use super::*;
    use crate::cluster::{PartitionView, TopicView};

    #[test]
    fn leader_balancing_skips_draining_nodes_and_moving_partitions() {
        let partition = |group, preferred, target: &[(u64, NodeId)]| PartitionView {
            group,
            replicas: vec![(group * 10, preferred), (group * 10 + 1, 1)],
            target: target.to_vec(),
            ..PartitionView::default()
        };
        let partitions = vec![
            partition(1, 1, &[]),
            partition(2, 2, &[]),
            partition(3, 3, &[]),
            partition(4, 2, &[(50, 1)]),
            partition(5, 9, &[]),
        ];
        let topic =
            TopicView { name: "a".into(), id: "a".into(), partitions, config: BTreeMap::new() };
        let node = |id| NodeImage { id, is_draining: id == 3, ..NodeImage::default() };
        let metadata = Metadata {
            nodes: (1..=3).map(|id| (id, node(id))).collect(),
            topics: [topic].into_iter().collect(),
            ..Metadata::default()
        };
        assert_eq!(preferred_elsewhere(&metadata, 1), [(2, 2)]);
        assert_eq!(preferred_elsewhere(&metadata, 2), [(1, 1)]);
    }
}
