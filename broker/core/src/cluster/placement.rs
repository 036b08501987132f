//! Connects the planner to the cluster: what it knows, what it plans, and how the moves are made.
//!
//! [`ClusterState`] and the modules `caution` and `moves` have no clock or I/O.

pub(super) mod balance;
pub(super) mod caution;
mod changes;
pub(super) mod desired_replicas;
pub(super) mod leadership;
pub(super) mod loads;
pub(super) mod moves;
mod obstacles;
mod racks;
pub(super) mod reassignment;
pub(super) mod replication;
pub(super) mod report;
pub(super) mod stalls;
pub(super) mod survey;
pub(super) mod throttle;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::PartitionPlacement;

use self::loads::Loads;
use super::metadata::Metadata;
use super::node::Node;
use super::options::BalancePolicy;
use super::planner::{Layout, Load, NodeFacts, Partition};
use super::{GroupId, NodeId, PartitionView};

/// The moves and leaderships of partitions, as one node plans or executes them.
#[derive(Clone, Copy)]
pub struct Placement<'a> {
    node: &'a Node,
}

/// What one node knows about the cluster at one moment.
#[derive(Clone, Debug)]
pub(crate) struct ClusterState {
    pub(crate) metadata: Arc<Metadata>,
    /// All members, sorted by ID.
    pub(crate) nodes: Vec<NodeFacts>,
    pub(crate) loads: Arc<Loads>,
    /// The moves that have stalled, each with its last error or an empty text.
    pub(crate) stalled_moves: BTreeMap<GroupId, String>,
    pub(crate) now_ms: i64,
    /// Whether a node supports a higher feature level than the cluster has.
    pub(crate) is_upgrading: bool,
    pub(crate) policy: BalancePolicy,
    pub(crate) default_replicas: super::node::DefaultReplicas,
}

/// Returns the nodes on which a partition's move creates a replica, even in place of an old one.
pub(crate) fn arriving(partition: &PartitionView) -> impl Iterator<Item = NodeId> {
    let new = partition.target.iter().filter(|replica| !partition.replicas.contains(replica));
    new.map(|(_, node)| *node)
}

impl ClusterState {
    pub(crate) fn node(&self, id: NodeId) -> Option<&NodeFacts> {
        self.nodes.get(self.nodes.binary_search_by_key(&id, |node| node.id).ok()?)
    }

    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(NodeFacts::is_up)
    }

    /// Returns the nodes that are not being removed.
    pub(crate) fn active(&self) -> impl Iterator<Item = &NodeFacts> {
        self.nodes.iter().filter(|node| !node.is_leaving)
    }

    /// Returns the live nodes whose disks and files are unknown.
    pub(crate) fn unmeasured(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().filter(|node| node.is_up() && node.is_unmeasured).map(|node| node.id)
    }

    /// Whether a node will have a replica once the moves in progress have finished.
    pub(crate) fn is_assigned(&self, node: NodeId) -> bool {
        self.metadata.topics.partition_counts(node).target_replicas > 0
    }

    pub(crate) fn moving(&self) -> impl Iterator<Item = &PartitionView> {
        self.metadata.topics.moving().filter_map(|group| self.metadata.topics.partition(group))
    }

    pub(crate) fn is_tiered(&self, group: GroupId) -> bool {
        let located = self.metadata.topics.locate(group);
        located.is_some_and(|(topic, ..)| self.metadata.tiering.was_tiered(&topic.name))
    }

    /// Returns what one replica of a partition needs.
    pub(crate) fn load_of(&self, group: GroupId) -> Load {
        Load { bytes: self.loads.bytes(group), is_tiered: self.is_tiered(group) }
    }

    /// Returns a layout without topics, as it will be once the moves in progress have finished.
    pub(crate) fn layout(&self) -> Layout {
        let mut layout = Layout::new(&self.nodes, |node| {
            let counts = self.metadata.topics.partition_counts(node);
            (counts.target_replicas, counts.preferred)
        });
        for (node, bytes) in self.loads.totals() {
            layout.set_replica_bytes(node, bytes);
        }
        for partition in self.moving() {
            for node in arriving(partition) {
                layout.expect_arrival(node, self.loads.bytes_left(partition.group, node));
            }
            let is_departing = |node: &NodeId| !partition.target_nodes().any(|it| it == *node);
            for node in partition.replica_nodes().filter(is_departing) {
                layout.expect_departure(node, self.loads.bytes(partition.group));
            }
            // An abandoned copy keeps its files until the move ends.
            for node in partition.leaving.iter().map(|(_, node)| *node).filter(is_departing) {
                layout.expect_departure(node, 0);
            }
        }
        layout
    }

    /// Returns a layout of one topic, whose partitions keep their indexes.
    pub(crate) fn layout_of(&self, partitions: &[PartitionView]) -> Layout {
        let mut layout = self.layout();
        layout.add_topic(false);
        for view in partitions {
            let partition = Partition::new(view.group, self.load_of(view.group));
            layout.add_partition(partition, view.target_nodes());
        }
        layout
    }

    /// Chooses the nodes of `count` partitions that follow the `existing` ones of a topic.
    /// `assignment` has the first nodes of each, or is empty.
    pub(crate) fn place(
        &self,
        existing: &[PartitionView],
        count: usize,
        replicas: usize,
        assignment: &[Vec<NodeId>],
    ) -> Vec<PartitionPlacement> {
        let mut layout = self.layout_of(existing);
        for number in 0..count {
            layout.place(assignment.get(number).map_or(&[], Vec::as_slice), replicas);
        }
        let (new, is_pinned) = (existing.len()..existing.len() + count, !assignment.is_empty());
        layout.choose_leaders(new.clone());
        new.map(|it| PartitionPlacement { nodes: layout.nodes_of(it), is_pinned }).collect()
    }
}

impl Node {
    pub fn placement(&self) -> Placement<'_> {
        Placement { node: self }
    }

    /// Returns the current state, with the sizes of the last survey.
    pub(crate) fn cluster_state(&self) -> ClusterState {
        let (metadata, now_ms) = (self.metadata(), self.inner.deps.clock.wall_ms());
        let mut levels = metadata.nodes.keys().map(|node| self.inner.peers.level(*node));
        let (statuses, policy) = (self.node_statuses(), &self.inner.balance_policy);
        let now = (self.inner.deps.clock.monotonic(), now_ms);
        let nodes = self.inner.statuses.stability.lock().facts(&metadata, &statuses, policy, now);
        ClusterState {
            nodes,
            stalled_moves: statuses.stalled_moves(&metadata),
            loads: self.inner.surveys.last(),
            now_ms,
            is_upgrading: self.inner.deps.feature_level > metadata.feature_level
                || levels.any(|level| level > metadata.feature_level),
            policy: self.inner.balance_policy,
            default_replicas: self.inner.default_replicas,
            metadata: Arc::clone(&metadata),
        }
    }
}
