//! The metadata commands that add, update and remove nodes.
//!
//! Node ids are never reused. This module also derives the metadata group's target configuration.
//! The destinations of a draining node's replicas are chosen before a command is proposed.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::feature_level;
use highwater_wire::internal::{
    FoundingMember, JoinNode, MetadataOutcome, NodeImage, NodeStarted, RaiseFeatureLevel,
    ReplaceMetadataReplica, SetReplicationRates,
};

use super::replay;
use super::{Metadata, rejected};
use crate::cluster::planner::{Candidate, VOTERS_MAX, choose_voters};
use crate::cluster::{NodeId, ReplicaId, ReplicationRates};
use crate::error::Reason;

/// Maximum number of members. As many replaced nodes may return.
const NODES_MAX: usize = 1_000;

/// The metadata group's target configuration: replica ids with their nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MetadataTarget {
    pub(crate) voters: BTreeMap<ReplicaId, NodeId>,
    pub(crate) learners: BTreeMap<ReplicaId, NodeId>,
}

impl Metadata {
    /// Says that a node is not a member.
    pub(crate) fn non_member_message(&self, id: NodeId) -> String {
        match self.replaced_nodes.contains_key(&id) {
            true => format!("node {id} stayed down and was replaced; it rejoins if you start it"),
            false => format!("node {id} is not in the cluster"),
        }
    }

    pub(super) fn no_such_node(&self, id: NodeId) -> MetadataOutcome {
        rejected(Reason::InvalidArgument, &self.non_member_message(id))
    }

    /// Returns the metadata group's target configuration. The nodes that do not vote are learners,
    /// a draining node only while it holds partition replicas.
    pub(crate) fn metadata_target(&self) -> MetadataTarget {
        let (mut target, voters) =
            (MetadataTarget::default(), Vec::from_iter(self.metadata_voters()));
        for node in self.nodes_by_age() {
            if voters.contains(&node.id) {
                target.voters.insert(node.metadata_replica_id, node.id);
            } else if !node.is_draining || self.has_replicas_on(node.id) {
                target.learners.insert(node.metadata_replica_id, node.id);
            }
        }
        target
    }

    /// Returns the nodes that should vote: those that the controller has chosen, or else the oldest.
    pub(crate) fn metadata_voters(&self) -> impl Iterator<Item = NodeId> {
        let chosen = &self.balance.voters;
        let has_choice = self.active_nodes().any(|node| chosen.contains(&node.id));
        let active = self.nodes_by_age().filter(|node| !node.is_draining).map(|node| node.id);
        active.filter(move |node| !has_choice || chosen.contains(node)).take(VOTERS_MAX)
    }

    /// Returns the nodes with a replica of the metadata group, that with the oldest first.
    pub(crate) fn nodes_by_age(&self) -> impl Iterator<Item = &NodeImage> {
        let mut nodes: Vec<&NodeImage> =
            self.nodes.values().filter(|node| node.metadata_replica_id != 0).collect();
        nodes.sort_by_key(|node| node.metadata_replica_id);
        nodes.into_iter()
    }

    /// Spreads the first voters over the racks, so that a new cluster survives the loss of one at once.
    pub(super) fn choose_founding_voters(&mut self) {
        let nodes = self.nodes_by_age();
        let candidates = nodes.map(|it| Candidate {
            id: it.id,
            rack: &it.rack,
            is_voter: false,
            is_available: true,
            is_obsolete: false,
        });
        let voters = choose_voters(&candidates.collect::<Vec<_>>());
        if voters != self.metadata_voters().collect() {
            self.balance.voters = voters;
        }
    }

    /// Whether any partition has a current or planned replica on a node.
    pub(crate) fn has_replicas_on(&self, node: NodeId) -> bool {
        self.topics.partitions().any(|partition| partition.assigned_to(node).is_some())
    }

    /// Returns the nodes that are not draining.
    pub(crate) fn active_nodes(&self) -> impl Iterator<Item = &NodeImage> {
        self.nodes.values().filter(|node| !node.is_draining)
    }

    /// Raises the feature level. It never decreases, because commands that needed it stay in the
    /// log.
    pub(super) fn raise_feature_level(&mut self, raise: &RaiseFeatureLevel) -> MetadataOutcome {
        if !self.nodes.keys().eq(&raise.node_ids) {
            return rejected(
                "STALE_NODES",
                "the cluster's nodes have changed; check their levels first",
            );
        }
        self.adopt_feature_level(raise.to);
        MetadataOutcome::default()
    }

    /// Raises the feature level to at least `level`, and migrates the state.
    pub(super) fn adopt_feature_level(&mut self, level: u32) {
        let before = self.feature_level;
        self.feature_level = before.max(level);
        if before < replay::LOG_HISTORY && level >= replay::LOG_HISTORY {
            Arc::make_mut(&mut self.log_history).begin(self.next_producer_id);
            self.epoch_floors.assume_unknown_deletions();
        }
        if before < feature_level::SAFE_QUEUES && level >= feature_level::SAFE_QUEUES {
            self.adopt_safe_queue_defaults();
        }
    }

    /// Rejects a node that does not support the cluster's feature level.
    fn check_level(&self, id: NodeId, version: &str, level: u32) -> Result<(), MetadataOutcome> {
        // The earliest versions report no level.
        let level = level.max(1);
        match level < self.feature_level {
            true => Err(rejected(
                "OLD_VERSION",
                &too_old_message(id, version, level, self.feature_level),
            )),
            false => Ok(()),
        }
    }

    pub(super) fn node_started(&mut self, started: &NodeStarted) -> MetadataOutcome {
        if self.removed_nodes.contains(&started.node_id) {
            return was_removed(started.node_id);
        }
        let level = self.check_level(started.node_id, &started.version, started.feature_level);
        if let Some(replaced) = self.replaced_nodes.get(&started.node_id) {
            if replaced.incarnation != started.incarnation {
                return other_directory(started.node_id);
            }
            if let Err(rejection) = level.clone().and_then(|()| self.check_capacity()) {
                return rejection;
            }
            self.reinstate(started.node_id);
        }
        let Some(node) = self.nodes.get_mut(&started.node_id) else {
            return self.no_such_node(started.node_id);
        };
        if node.incarnation != started.incarnation {
            return other_directory(node.id);
        }
        if started.boot_counter < node.boot_counter {
            let message = format!(
                "the data directory of node {} is an old copy: its boot counter is {}, but {} was already seen",
                node.id, started.boot_counter, node.boot_counter
            );
            return rejected(STALE_DIRECTORY_REASON, &message);
        }
        if let Err(rejection) = level {
            return rejection;
        }
        // The node returned with its data, so it no longer needs to be replaced.
        node.awaits_directory = false;
        let is_retry = node.boot_counter == started.boot_counter;
        node.boot_counter = started.boot_counter;
        node.internal_address.clone_from(&started.internal_address);
        node.listeners.clone_from(&started.listeners);
        node.version.clone_from(&started.version);
        node.rack.clone_from(&started.rack);
        if started.is_restored && !is_retry {
            self.replace_replicas_of(started.node_id);
        }
        MetadataOutcome::default()
    }

    /// Adds a node with an empty data directory, under a new id or under that of a node that an
    /// operator has allowed to rejoin after losing its directory.
    pub(super) fn join_node(&mut self, join: &JoinNode) -> MetadataOutcome {
        let Some(member) = &join.node else {
            return rejected(Reason::InvalidArgument, "the join request does not identify a node");
        };
        if member.incarnation.is_empty() || member.internal_address.is_empty() {
            let message = "the join request must specify a data directory and an address";
            return rejected(Reason::InvalidArgument, message);
        }
        if self.nodes.values().any(|node| node.incarnation == member.incarnation) {
            // A retry.
            return MetadataOutcome::default();
        }
        let id = match member.node_id {
            0 => self.next_node_id(),
            requested => requested,
        };
        if self.removed_nodes.contains(&id) {
            return was_removed(id);
        }
        if let Err(rejection) = self.check_level(id, &member.version, member.feature_level) {
            return rejection;
        }
        let is_lost = match self.nodes.get(&id) {
            None => match self.check_capacity() {
                Ok(()) => false,
                Err(rejection) => return rejection,
            },
            Some(known) if known.awaits_directory => true,
            Some(_) => {
                let message = format!(
                    "node {id} of the cluster has another data directory. If that is permanently lost, \
                     'broker-cli cluster add-node {id}' allows this directory to replace it; a new node needs an unused id"
                );
                return rejected("FOREIGN_NODE", &message);
            }
        };
        // A replaced node held nothing, so any directory may take its ID.
        self.replaced_nodes.remove(&id);
        let node = self.new_node(id, member);
        self.nodes.insert(id, node);
        if is_lost {
            self.replace_replicas_of(id);
        } else {
            self.forget_reached_replica_counts();
        }
        MetadataOutcome::default()
    }

    fn check_capacity(&self) -> Result<(), MetadataOutcome> {
        let message = || format!("the cluster has {NODES_MAX} nodes, and more are not supported");
        match self.nodes.len() < NODES_MAX {
            true => Ok(()),
            false => Err(rejected(Reason::InvalidArgument, &message())),
        }
    }

    /// Ends the membership of a dead node that has neither replicas nor a vote.
    pub(super) fn mark_replaced(&mut self, id: NodeId) -> MetadataOutcome {
        if self.has_replicas_on(id) || self.metadata_voters().any(|voter| voter == id) {
            return rejected(
                Reason::InvalidArgument,
                &format!("the cluster still depends on node {id}"),
            );
        }
        if self.nodes.get(&id).is_some_and(|node| !node.is_draining) {
            self.balance.forget_node(id);
            self.replaced_nodes.extend(self.nodes.remove(&id).map(|node| (id, node)));
        }
        let oldest = self.replaced_nodes.keys().next().copied();
        if let Some(oldest) = oldest.filter(|_| self.replaced_nodes.len() > NODES_MAX) {
            self.remove_node(oldest);
        }
        MetadataOutcome::default()
    }

    /// Makes a replaced node a member again. The metadata group has removed its replica, and never
    /// takes one back. Its directory may even be an old copy, because none of its replicas counts.
    fn reinstate(&mut self, id: NodeId) {
        let Some(mut node) = self.replaced_nodes.remove(&id) else { return };
        (node.metadata_replica_id, node.boot_counter) = (self.next_replica_id, 0);
        self.next_replica_id += 1;
        self.nodes.insert(id, node);
    }

    pub(super) fn next_node_id(&self) -> NodeId {
        let known = self.nodes.keys().chain(self.replaced_nodes.keys()).chain(&self.removed_nodes);
        known.copied().max().unwrap_or(0).saturating_add(1).max(self.node_id_floor)
    }

    /// Builds a node record with a newly allocated metadata replica id.
    pub(super) fn new_node(&mut self, id: NodeId, member: &FoundingMember) -> NodeImage {
        let metadata_replica_id = self.next_replica_id;
        self.next_replica_id += 1;
        NodeImage {
            id,
            incarnation: member.incarnation.clone(),
            boot_counter: 0,
            internal_address: member.internal_address.clone(),
            listeners: member.listeners.clone(),
            version: member.version.clone(),
            metadata_replica_id,
            rack: member.rack.clone(),
            is_draining: false,
            awaits_directory: false,
        }
    }

    /// Assigns a new id to a node's unrepairable metadata replica. Its other replicas are
    /// unaffected.
    pub(super) fn replace_metadata_replica(
        &mut self,
        lost: &ReplaceMetadataReplica,
    ) -> MetadataOutcome {
        if self.removed_nodes.contains(&lost.node_id) {
            return was_removed(lost.node_id);
        }
        let new = self.next_replica_id;
        let Some(node) = self.nodes.get_mut(&lost.node_id) else {
            return self.no_such_node(lost.node_id);
        };
        if node.incarnation != lost.incarnation {
            return other_directory(node.id);
        }
        // If the ids differ, the replica was already replaced and this is a retry.
        if node.metadata_replica_id == lost.replica_id {
            node.metadata_replica_id = new;
            self.next_replica_id += 1;
        }
        MetadataOutcome::default()
    }

    /// Replaces every partition replica of a node whose data directory was lost or has gone back.
    fn replace_replicas_of(&mut self, node: NodeId) {
        let partitions = self.topics.partitions();
        let affected: Vec<_> = partitions
            .filter_map(|partition| {
                let nodes: Vec<NodeId> = partition.target_nodes().collect();
                nodes.contains(&node).then_some((partition.group, nodes, partition.reassignments))
            })
            .collect();
        for (group_id, node_ids, reassignments) in affected {
            let replace_node_ids = vec![node];
            self.reassign(&highwater_wire::internal::ReassignPartition {
                group_id,
                node_ids,
                replace_node_ids,
                reassignments,
                ..Default::default()
            });
        }
    }

    pub(super) fn admit_node(&mut self, id: NodeId) -> MetadataOutcome {
        if self.removed_nodes.contains(&id) {
            return was_removed(id);
        }
        if self.replaced_nodes.contains_key(&id) {
            return MetadataOutcome::default();
        }
        let Some(node) = self.nodes.get_mut(&id) else {
            let message = format!(
                "node {id} was never in the cluster. A new node joins automatically: start it with an empty data directory and \
                 the cluster's --seeds"
            );
            return rejected(Reason::InvalidArgument, &message);
        };
        if std::mem::take(&mut node.is_draining) {
            return MetadataOutcome::default();
        }
        node.awaits_directory = true;
        MetadataOutcome::default()
    }

    pub(super) fn drain_node(&mut self, id: NodeId) -> MetadataOutcome {
        if self.removed_nodes.contains(&id) {
            // A retry.
            return MetadataOutcome::default();
        }
        if self.replaced_nodes.contains_key(&id) {
            self.remove_node(id);
            return MetadataOutcome::default();
        }
        if self.active_nodes().all(|node| node.id == id) {
            return rejected(Reason::InvalidArgument, "the last node cannot leave");
        }
        match self.nodes.get_mut(&id) {
            Some(node) => {
                node.is_draining = true;
                node.awaits_directory = false;
                MetadataOutcome::default()
            }
            None => self.no_such_node(id),
        }
    }

    pub(super) fn set_replication_rates(
        &mut self,
        change: &SetReplicationRates,
    ) -> MetadataOutcome {
        let id = change.node_id;
        if id != ReplicationRates::DEFAULTS && !self.nodes.contains_key(&id) {
            return self.no_such_node(id);
        }
        self.replication_rates.apply(change);
        MetadataOutcome::default()
    }

    /// Forgets a member or a replaced node for good.
    fn remove_node(&mut self, id: NodeId) {
        let removed = self.nodes.remove(&id).or_else(|| self.replaced_nodes.remove(&id));
        self.removed_nodes.insert(id);
        self.replication_rates.remove_node(id);
        self.balance.forget_node(id);
        // Nodes at a lower level would drop the address, and their snapshots would differ.
        if self.feature_level >= replay::REMOVED_ADDRESSES {
            self.removed_addresses.extend(removed.map(|node| (id, node.internal_address)));
        }
    }

    pub(super) fn retire_node(&mut self, id: NodeId) -> MetadataOutcome {
        if self.removed_nodes.contains(&id) {
            return MetadataOutcome::default();
        }
        if self.has_replicas_on(id) {
            return rejected(Reason::InvalidArgument, &format!("node {id} still holds replicas"));
        }
        match self.nodes.get(&id) {
            Some(node) if node.is_draining => {
                self.remove_node(id);
                MetadataOutcome::default()
            }
            Some(_) => rejected(Reason::InvalidArgument, &format!("node {id} is not draining")),
            None => self.no_such_node(id),
        }
    }
}

/// Formats the error for a node whose version is too old for its cluster.
pub(crate) fn too_old_message(id: NodeId, version: &str, level: u32, cluster: u32) -> String {
    format!(
        "node {id} runs version {version}, which supports feature level {level}, but the cluster is at {cluster}, which cannot be \
         lowered; upgrade the node to the version that the other nodes run"
    )
}

/// Reason code for a start from a stale copy of a data directory, whose boot counter is behind.
pub(crate) const STALE_DIRECTORY_REASON: &str = "OLD_COPY";

/// Formats the error for a node that was removed from the cluster.
pub fn removed_message(id: NodeId) -> String {
    format!(
        "node {id} was removed from the cluster, and its id is never used again; to join as a new node, start with an empty data \
         directory and without that id (on Kubernetes, delete the pod's PersistentVolumeClaim, then the pod)"
    )
}

/// Builds the rejection for a node that was removed from the cluster.
pub fn was_removed(id: NodeId) -> MetadataOutcome {
    rejected("NODE_REMOVED", &removed_message(id))
}

fn other_directory(id: NodeId) -> MetadataOutcome {
    rejected("FOREIGN_NODE", &format!("node {id} is registered with another data directory"))
}

#[cfg(test)]
mod tests;
