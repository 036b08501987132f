//! Changes the number of a topic's replicas, and assigns partitions as Kafka's tools do (KIP-455).
//!
//! Both only commit new targets. `reassignment` moves the data.

use futures::{StreamExt, TryStreamExt, stream};
use highwater_wire::feature_level;
use highwater_wire::internal::ReassignPartition;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::v1::MoveReason;

use super::Placement;
use super::moves::cause;
use super::{ClusterState, desired_replicas};
use crate::cluster::NodeId;
use crate::cluster::proposals::commands::command;
use crate::cluster::topic_config;
use crate::cluster::view::{PartitionView, TopicView};
use crate::error::{Argument, BrokerError};
use crate::findings::format_list;
use crate::internal_topics::is_internal;

/// The fewest replicas that keep a majority without one of them.
pub const FAULT_TOLERANT_REPLICAS: usize = 3;
/// Maximum number of concurrent proposals of one request, which then share their fsyncs.
pub const CONCURRENT_PROPOSALS_MAX: usize = 16;
/// The log message that explains why a tool does not read back the replicas that it declared.
pub const REPLICA_ADDED: &str = "a Kafka client requested two replicas and gets three, because two \
    cannot lose a node; declare three, or set kafka.exact_replicas=true";

/// A partition's nodes as Kafka lists them, during a reassignment or otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaSet {
    /// The target nodes, preferred leader first, and then `removing`.
    pub replicas: Vec<NodeId>,
    pub adding: Vec<NodeId>,
    pub removing: Vec<NodeId>,
}

impl ReplicaSet {
    pub fn of(partition: &PartitionView) -> Self {
        let current = || partition.replica_nodes();
        let mut replicas: Vec<NodeId> = partition.target_nodes().collect();
        let is_new = |node: &NodeId| !current().any(|holder| holder == *node);
        let mut adding: Vec<NodeId> = replicas.iter().copied().filter(is_new).collect();
        let mut removing: Vec<NodeId> = current().filter(|node| !replicas.contains(node)).collect();
        adding.sort_unstable();
        removing.sort_unstable();
        replicas.extend(&removing);
        Self { replicas, adding, removing }
    }

    /// Whether the set of nodes is changing. As in Kafka, a new order takes effect at once.
    pub fn is_changing(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }
}

/// Why a partition was not reassigned.
#[derive(Debug, thiserror::Error)]
pub enum ReassignError {
    #[error("no reassignment of the partition is in progress")]
    NotInProgress,
    #[error("{0}")]
    InvalidAssignment(String),
    #[error("the request does not allow the replication factor to change from {from} to {to}")]
    FactorChange { from: usize, to: usize },
    #[error(transparent)]
    Broker(#[from] BrokerError),
}

impl Placement<'_> {
    /// Returns the number of replicas to place for a Kafka client. Two replicas survive the loss of
    /// a node in Kafka; in Raft that takes three. `is_exact` is `kafka.exact_replicas`.
    pub fn replicas_for_kafka(self, requested: usize, is_exact: bool) -> usize {
        match requested {
            2 if !is_exact
                && self.node.metadata().active_nodes().count() >= FAULT_TOLERANT_REPLICAS =>
            {
                FAULT_TOLERANT_REPLICAS
            }
            _ => requested,
        }
    }

    /// Reassigns a partition for a Kafka client. As in Kafka, a new replica may be on a node that
    /// is down; the move then waits for it.
    pub async fn assign_partition(
        self,
        topic: &TopicView,
        partition: &PartitionView,
        mut target: Vec<NodeId>,
        may_change_factor: bool,
        is_exact: bool,
    ) -> Result<(), ReassignError> {
        self.check_assignment(&target).map_err(ReassignError::InvalidAssignment)?;
        let holders: Vec<NodeId> = partition.target_nodes().collect();
        let (from, to) = (holders.len(), self.replicas_for_kafka(target.len(), is_exact));
        if !may_change_factor && from != to && from != target.len() {
            return Err(ReassignError::FactorChange { from, to });
        }
        let count = if may_change_factor { to } else { from };
        topic_config::check_replicas(&topic.config, u32::try_from(count).unwrap_or(u32::MAX))?;
        let state = self.node.cluster_state();
        // To fill up, keep a replica rather than copy the partition to yet another node.
        let is_usable = |node| state.node(node).is_some_and(|it| it.is_up() && !it.is_leaving);
        let is_spare = |node: &NodeId| is_usable(*node) && !target.contains(node);
        let spare: Vec<NodeId> = holders.iter().copied().filter(is_spare).collect();
        let missing = count - target.len();
        if missing > 0 {
            tracing::info!(topic = topic.name, "{REPLICA_ADDED}");
        }
        target.extend(spare.into_iter().take(missing));
        let mut layout = state.layout_of(&[]);
        let placed = layout.place(&target, count);
        let target = layout.nodes_of(placed);
        if target != holders {
            self.check_room(partition, &target).await?;
            let desired = desired_replicas::after_move(partition, target.len());
            self.set_target(partition, target, desired, MoveReason::Assignment).await?;
        }
        Ok(())
    }

    /// Checks that `nodes` can hold the replicas of one partition.
    pub fn check_assignment(self, nodes: &[NodeId]) -> Result<(), String> {
        if nodes.is_empty() {
            return Err("a partition needs at least one replica".to_owned());
        }
        let metadata = self.node.metadata();
        for (at, node) in nodes.iter().enumerate() {
            let problem = match metadata.nodes.get(node) {
                None => return Err(metadata.non_member_message(*node)),
                Some(known) if known.is_draining => "is being removed from the cluster",
                Some(_) if nodes[..at].contains(node) => "is listed more than once",
                Some(_) => continue,
            };
            return Err(format!("node {node} {problem}"));
        }
        Ok(())
    }

    /// Returns a partition to the nodes that it had before its reassignment.
    pub async fn cancel_reassignment(self, partition: &PartitionView) -> Result<(), ReassignError> {
        if !ReplicaSet::of(partition).is_changing() {
            return Err(ReassignError::NotInProgress);
        }
        let original = partition.replica_nodes().collect();
        let desired = desired_replicas::after_move(partition, partition.replicas.len());
        Ok(self.set_target(partition, original, desired, MoveReason::Cancellation).await?)
    }

    /// Gives every partition of a topic `factor` replicas, and returns how many partitions that
    /// changes. Returns once the targets are committed, before data has moved.
    pub async fn set_replication_factor(
        self,
        name: &str,
        factor: u32,
        validate_only: bool,
    ) -> Result<usize, BrokerError> {
        let topic = self.node.topic(name, "")?;
        let state =
            self.survey_all_nodes(topic.partitions.iter().map(|it| it.group).collect()).await?;
        let mut changes =
            self.plan_replication_factor(&state, &topic.partitions, factor)?.into_iter();
        topic_config::check_replicas(&topic.config, factor)?;
        let count = changes.len();
        if validate_only {
            return Ok(count);
        }
        if self.node.feature_level() >= feature_level::DEFAULT_REPLICAS && !is_internal(name) {
            self.node.propose_command(command(Command::ConfirmReplicas(name.to_owned()))).await?;
        }
        // A topic reports the factor of its first partition. Changing that one last keeps an
        // interrupted change visible.
        let first = changes.next();
        let proposals: Vec<_> = changes
            .map(|(it, target)| self.set_target(it, target, factor, MoveReason::ReplicationFactor))
            .collect();
        stream::iter(proposals)
            .buffer_unordered(CONCURRENT_PROPOSALS_MAX)
            .try_collect::<()>()
            .await?;
        if let Some((partition, target)) = first {
            self.set_target(partition, target, factor, MoveReason::ReplicationFactor).await?;
        }
        Ok(count)
    }

    /// Returns the new target of each partition that has, or awaits, another number of replicas.
    pub(in crate::cluster) fn plan_replication_factor<'a>(
        self,
        state: &ClusterState,
        partitions: &'a [PartitionView],
        factor: u32,
    ) -> Result<Vec<(&'a PartitionView, Vec<NodeId>)>, BrokerError> {
        if factor == 0 {
            return Err(Argument::ReplicationFactor.error("a partition needs at least one replica"));
        }
        let factor = self.node.check_replication_factor(factor)?;
        let (metadata, states) = (&state.metadata, self.node.replica_states());
        let mut layout = state.layout_of(partitions);
        let mut changes = Vec::new();
        let differs = |partition: &PartitionView| {
            partition.target_nodes().count() != factor
                || metadata
                    .desired_replicas
                    .get(&partition.group)
                    .is_some_and(|it| *it as usize > factor)
        };
        for (index, partition) in partitions.iter().enumerate().filter(|(_, it)| differs(it)) {
            layout.shrink(index, factor, |node| states.is_in_sync(partition, node));
            if !layout.grow(index, factor) {
                let kept = layout.nodes_of(index).len();
                layout.fill(index, factor);
                let needed = layout.nodes_of(index).split_off(kept);
                let why = match needed.iter().any(|node| state.is_up(*node)) {
                    true => "lacks the disk space or the open files for them",
                    false => "is unreachable; start it first",
                };
                let needed = format_list(&needed);
                return Err(Argument::ReplicationFactor
                    .error(format!("{factor} replicas need node {needed}, which {why}")));
            }
            changes.push((partition, layout.nodes_of(index)));
        }
        Ok(changes)
    }

    /// Commits a new target. Fails if the partition has been reassigned since it was read.
    async fn set_target(
        self,
        partition: &PartitionView,
        node_ids: Vec<NodeId>,
        desired_replicas: u32,
        reason: MoveReason,
    ) -> Result<(), BrokerError> {
        let reassign = ReassignPartition {
            group_id: partition.group,
            node_ids,
            replace_node_ids: Vec::new(),
            reassignments: partition.reassignments,
            desired_replicas,
            cause: Some(cause(reason)),
        };
        self.node.propose_command(command(Command::ReassignPartition(reassign))).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica_set(replicas: &[NodeId], target: &[NodeId]) -> ReplicaSet {
        let placed = |nodes: &[NodeId]| nodes.iter().map(|node| (*node, *node)).collect();
        let (replicas, target) = (placed(replicas), placed(target));
        ReplicaSet::of(&PartitionView { replicas, target, ..PartitionView::default() })
    }

    #[test]
    fn moving_partition_lists_its_target_and_then_the_replicas_that_leave() {
        let ReplicaSet { replicas, adding, removing } = replica_set(&[3, 1, 2], &[5, 2, 4]);
        assert_eq!((replicas, adding, removing), (vec![5, 2, 4, 1, 3], vec![4, 5], vec![1, 3]));
    }

    #[test]
    fn new_order_is_not_a_change_in_progress() {
        for (target, expected) in [(&[][..], [1, 2, 3]), (&[3, 2, 1][..], [3, 2, 1])] {
            let set = replica_set(&[1, 2, 3], target);
            assert!(set.replicas == expected && !set.is_changing(), "{set:?}");
        }
    }
}
