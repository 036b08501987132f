//! Immutable views of the cluster, which `metadata` and `shared_view` build.

pub(super) mod authorization_marker;
pub(super) mod confirmation;
pub(super) mod confirmation_state;
pub(super) mod kept_filters;
pub(super) mod metadata_client;
pub(super) mod mirrors;
pub(super) mod queues;
pub(super) mod remote_ownership;
pub(super) mod shared_view;
pub(super) mod tiering;
pub(super) mod topics;

use std::collections::{BTreeMap, BTreeSet};

use super::{GroupId, NodeId, ReplicaId};

/// A node of the cluster.
#[derive(Clone, Debug)]
pub struct NodeView {
    /// Its id.
    pub id: NodeId,
    /// The address advertised to other nodes.
    pub internal_address: String,
    /// The addresses advertised to clients, by listener name.
    pub listeners: BTreeMap<String, String>,
    /// Its software version.
    pub version: String,
    /// Its rack; empty if not set.
    pub rack: String,
    /// Whether it is being drained for removal.
    pub is_draining: bool,
}

/// A topic.
#[derive(Clone, Debug)]
pub struct TopicView {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: String,
    /// Its partitions, by number.
    pub partitions: Vec<PartitionView>,
    /// Configuration that differs from the defaults.
    pub config: BTreeMap<String, String>,
}

/// A partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionView {
    /// Its Raft group.
    pub group: GroupId,
    /// Its replicas with their nodes; the first is the preferred leader.
    pub replicas: Vec<(ReplicaId, NodeId)>,
    /// The target replicas of a reassignment in progress; otherwise empty.
    pub target: Vec<(ReplicaId, NodeId)>,
    /// Replicas of abandoned targets, which may still be Raft members.
    pub leaving: Vec<(ReplicaId, NodeId)>,
    /// Former members, whose data may be deleted.
    pub removed: Vec<ReplicaId>,
    /// The lowest replica id added after the group was created; 0 if it was never reassigned.
    pub joined_from: ReplicaId,
    /// A counter that increases with each reassignment.
    pub reassignments: u64,
}

impl PartitionView {
    /// Returns the replica assigned to a node, or the newest one if there are several.
    pub fn assigned_to(&self, node: NodeId) -> Option<ReplicaId> {
        let all = self.replicas.iter().chain(&self.target).chain(&self.leaving);
        all.filter(|(_, on)| *on == node).map(|(id, _)| *id).max()
    }

    /// Whether a move replaces all replicas, also on a node that stays, as a recovery does. The group
    /// then continues without a majority of `replicas`.
    pub(crate) fn is_being_recovered(&self) -> bool {
        self.target.iter().all(|replica| !self.replicas.contains(replica))
            && self.target.iter().any(|(_, node)| self.replica_nodes().any(|old| old == *node))
    }

    /// Whether a replica on a node is or was assigned to the partition.
    pub(crate) fn knows(&self, replica: ReplicaId, node: NodeId) -> bool {
        let mut all = self.replicas.iter().chain(&self.target).chain(&self.leaving);
        self.removed.contains(&replica) || all.any(|it| *it == (replica, node))
    }

    /// Returns the nodes of its replicas, without those that a reassignment is adding.
    pub fn replica_nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.replicas.iter().map(|(_, node)| *node)
    }

    /// Returns the partition's nodes once any reassignment has finished, preferred leader first.
    pub fn target_nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        let placed = if self.target.is_empty() { &self.replicas } else { &self.target };
        placed.iter().map(|(_, node)| *node)
    }

    /// Returns the nodes that have a replica, including those that it is moving to or from.
    pub(crate) fn holders(&self) -> BTreeSet<NodeId> {
        let all = self.replicas.iter().chain(&self.target).chain(&self.leaving);
        all.map(|(_, node)| *node).collect()
    }

    /// Whether a replica is an initial member: one that the Raft group was created with.
    pub fn is_founding(&self, replica: ReplicaId) -> bool {
        self.joined_from == 0 || replica < self.joined_from
    }
}

/// The result of the readiness checks.
#[derive(Clone, Debug, Default)]
pub struct ReadyState {
    /// Whether the node has joined, caught up and is serving.
    pub ready: bool,
    /// One human-readable line per check, such as "ok metadata: ..." or "waiting cluster: ...".
    pub checks: Vec<String>,
}

impl ReadyState {
    /// The first word of a check that has not passed. It is part of the `/readyz` format.
    pub const WAITING: &str = "waiting";

    /// Returns the first check that has not passed.
    pub fn first_waiting(&self) -> Option<&str> {
        self.checks.iter().map(String::as_str).find(|check| check.starts_with(Self::WAITING))
    }

    /// Returns the checks that have not passed, and the replicas that are out of service.
    pub fn problems(&self) -> impl Iterator<Item = &str> {
        self.checks.iter().filter_map(|check| match check.starts_with(Self::WAITING) {
            true => Some(check.as_str()),
            false => check.strip_prefix("ok quarantine: "),
        })
    }
}
