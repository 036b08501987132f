//! Balances load across nodes: replicas on an operator's request, leaders automatically.
//!
//! `placement` computes the plan, and `reassignment` executes it a few partitions at a time.
//! Leadership leaves a full disk, and goes only to nodes that are ready and have space.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};

use crate::cluster::metadata::Metadata;
use crate::cluster::node::Node;
use crate::cluster::placement::{self, Loads};
use crate::cluster::{GroupId, NodeId};
use crate::error::BrokerError;

/// Delay between leadership transfers, to spread out elections and client redirects.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between checks for a full disk.
const FULL_DISK_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum concurrent transfers away from a full disk. Each may wait for a queue's hand-off.
const FULL_DISK_TRANSFERS_MAX: usize = 64;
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
    pub(crate) async fn leader_balance_loop(self) {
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
        let mut declining = BTreeSet::new();
        for (group, preferred) in preferred_elsewhere(&self.metadata(), self.id()) {
            let Some(replica) = self.engine().get(group) else { continue };
            if !replica.is_leader()
                || declining.contains(&preferred)
                || !replica.status().in_sync.contains(&preferred)
            {
                continue;
            }
            if !self.accepts_leadership(preferred).await {
                declining.insert(preferred);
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

    /// Hands over this node's leaderships whenever its disk is full, until the node stops.
    pub(crate) async fn full_disk_loop(self) {
        let work = async {
            loop {
                tokio::time::sleep(FULL_DISK_INTERVAL).await;
                if self.is_disk_full() {
                    self.leave_full_disk().await;
                }
            }
        };
        tokio::select! {
            () = work => {}
            () = self.inner.cancel.cancelled() => {}
        }
    }

    async fn leave_full_disk(&self) {
        let mut led = self.engine().all();
        led.retain(|(_, replica)| replica.is_leader() && replica.has_peers());
        if led.is_empty() {
            return;
        }
        let mut requests = Vec::new();
        for node in self.shared_view().nodes.values().map(|node| node.id) {
            requests.push(async move { self.accepts_leadership(node).await.then_some(node) });
        }
        let accepting: BTreeSet<NodeId> = join_all(requests).await.into_iter().flatten().collect();
        let mut transfers = Vec::new();
        for (turn, (group, replica)) in led.into_iter().enumerate() {
            let members = replica.members();
            let voters: Vec<NodeId> =
                members.voters.iter().filter_map(|id| members.nodes.get(id)).copied().collect();
            let in_sync = replica.status().in_sync;
            let is_able = |node| accepting.contains(&node) && in_sync.contains(&node);
            let Some(to) = successor(&voters, is_able, turn) else { continue };
            transfers.push(async move {
                match replica.transfer_leadership(to).await {
                    Ok(_) => tracing::info!(group, to, "moving leadership off the full disk"),
                    Err(error) => tracing::debug!(group, %error, "cannot transfer leadership"),
                }
            });
        }
        stream::iter(transfers).buffer_unordered(FULL_DISK_TRANSFERS_MAX).count().await;
    }
}

/// Chooses among the able voters in turn. Returns `None` unless they are a majority: a new leader
/// could then commit nothing, and producers would get timeouts instead of `DISK_FULL`.
fn successor(voters: &[NodeId], is_able: impl Fn(NodeId) -> bool, turn: usize) -> Option<NodeId> {
    let able: Vec<NodeId> = voters.iter().copied().filter(|node| is_able(*node)).collect();
    (able.len() > voters.len() / 2).then(|| able[turn % able.len()])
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
    fn leadership_is_spread_over_able_voters_if_they_are_a_majority() {
        assert_eq!(
            [0, 1].map(|turn| successor(&[1, 2, 3], |it| it != 1, turn)),
            [Some(2), Some(3)]
        );
        assert_eq!(successor(&[1, 2, 3], |it| it == 3, 0), None);
        assert_eq!(successor(&[1, 2], |it| it == 2, 0), None);
    }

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
