//! The metadata group's state machine: nodes, topics, assignments and id allocation.
//!
//! Applying a command is deterministic. Choices that depend on liveness are made before it is
//! proposed.

pub(super) mod balance;
mod checks;
pub(super) mod epoch_floors;
mod group_configs;
mod invariants;
pub(super) mod log_history;
mod mirrors;
mod nodes;
mod queues;
mod recovery;
mod rejected_topics;
mod replay;
mod requests;
#[cfg(test)]
mod simulation;
mod successors;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    self, Founding, MetadataCommand, MetadataImage, MetadataOutcome, NodeImage, PartitionImage,
    ReplicaImage, TopicImage, TopicLimits,
};
use litemap::LiteMap;
use prost::Message;
use tokio::sync::watch;

use super::metadata::balance::Balance;
use super::metadata::epoch_floors::EpochFloors;
use super::metadata::log_history::LogHistory;
use super::placement::throttle::ReplicationRates;
use super::registry::Registry;
use super::settings::cluster_config::ClusterConfig;
use super::settings::group_config::GroupConfig;
use super::topic_config;
use super::view::mirrors::MirrorCatalog;
use super::view::queues::QueueCatalog;
use super::view::remote_ownership::OwnershipChange;
use super::view::tiering::TieringCatalog;
use super::view::topics::Topics;
use super::view::{PartitionView, TopicView};
use super::{GroupId, NodeId, ReplicaId};
use crate::access::Access;
use crate::error::{BrokerError, CapacityLimit, Reason};
use crate::replica::StateMachine;
use crate::shared_map::SharedMap;

pub(crate) use nodes::{MetadataTarget, STALE_DIRECTORY_REASON, too_old_message};
pub use nodes::{removed_message, was_removed};
pub(crate) use requests::REQUEST_EXPIRED;
use requests::Requests;

/// The applied state. Cheap to clone: large collections are shared, and a command copies only what
/// it changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metadata {
    pub(crate) cluster_id: String,
    pub(crate) feature_level: u32,
    pub(crate) nodes: LiteMap<NodeId, NodeImage>,
    /// Dead nodes that nothing depends on. They are not members, but may return.
    pub(crate) replaced_nodes: LiteMap<NodeId, NodeImage>,
    /// Nodes that have left.
    pub(crate) removed_nodes: BTreeSet<NodeId>,
    /// Last addresses of removed nodes, where known.
    pub(crate) removed_addresses: BTreeMap<NodeId, String>,
    pub(crate) topics: Topics,
    /// Tombstones, kept until every node has removed the data and `CreateTopic` can no longer be
    /// retried (see `tombstones`). Each has its topic's name, from feature level 9.
    pub(crate) deleted_topic_ids: SharedMap<String, Option<String>>,
    /// By name. Lacks the topics that were created below feature level 9.
    pub(crate) topic_creation_times_ms: SharedMap<String, i64>,
    /// Names that are not created on first use, each with the index of its last rejection.
    pub(crate) rejected_topics: SharedMap<String, u64>,
    pub(crate) next_group_id: GroupId,
    pub(crate) next_replica_id: ReplicaId,
    pub(crate) next_producer_id: i64,
    /// Ids below this predate the last recovery of the metadata group; 0 if there was none.
    pub(crate) id_floor: u64,
    /// The lowest node id that may be assigned.
    pub(crate) node_id_floor: NodeId,
    pub(crate) queues: QueueCatalog,
    pub(crate) mirrors: MirrorCatalog,
    pub(crate) tiering: TieringCatalog,
    pub(crate) registry: Arc<Registry>,
    pub(crate) access: Arc<Access>,
    pub(crate) log_history: Arc<LogHistory>,
    /// The replica counts that do not follow from a partition's placement or the configuration.
    pub(crate) desired_replicas: SharedMap<GroupId, u32>,
    /// By topic name: true if its replication factor follows the cluster's default, and false if a
    /// user has confirmed it.
    pub(crate) follows_default_replicas: SharedMap<String, bool>,
    pub(crate) epoch_floors: EpochFloors,
    pub(crate) group_configs: SharedMap<String, GroupConfig>,
    pub(crate) cluster_config: ClusterConfig,
    pub(crate) replication_rates: ReplicationRates,
    pub(crate) balance: Balance,
    pub(crate) requests: Requests,
    /// Log index of the last applied command plus `id_floor`, so that a recovery never lowers it. A
    /// snapshot's index may be higher, because not every entry is a command.
    pub(crate) applied_index: u64,
}

impl Metadata {
    /// Returns the initial state of a cluster, which is identical on every seed.
    pub(crate) fn bootstrapped(founding: &Founding) -> Self {
        let mut state = Self {
            cluster_id: founding.cluster_id.clone(),
            feature_level: founding.feature_level,
            next_group_id: 1,
            next_replica_id: 1,
            next_producer_id: 1,
            access: Arc::new(Access::bootstrap(founding.auth_is_on)),
            ..Self::default()
        };
        for member in &founding.members {
            let node = state.new_node(member.node_id, member);
            state.nodes.insert(member.node_id, node);
        }
        if state.feature_level >= replay::BALANCE {
            state.balance.is_on = true;
            state.choose_founding_voters();
        }
        state
    }

    /// Returns the initial voters and learners of the metadata group, with their nodes.
    pub(crate) fn initial_metadata_members(
        founding: &Founding,
    ) -> (BTreeMap<ReplicaId, NodeId>, BTreeMap<ReplicaId, NodeId>) {
        let MetadataTarget { voters, learners } = Self::bootstrapped(founding).metadata_target();
        (voters, learners)
    }

    fn apply(&mut self, index: u64, command: &MetadataCommand) -> MetadataOutcome {
        if let Err(error) = self.check_topic_owner(command) {
            return outcome(Err(error));
        }
        let (limits, now_ms) = (command.limits.as_ref(), command.time_ms.unwrap_or_default());
        match &command.command {
            Some(Command::CreateTopic(create)) => self.create_topic(create, command),
            Some(Command::RejectTopic(reject)) => self.reject_topic(index, &reject.name),
            Some(Command::UpdateTopic(update)) => self.update_topic(update),
            Some(Command::ConfirmReplicas(name)) => self.confirm_replicas(name),
            Some(Command::DeleteTopic(delete)) => self.delete_topic(delete, command),
            Some(Command::NodeStarted(started)) => self.node_started(started),
            Some(Command::LeaseProducerIds(lease)) => {
                let first_producer_id = self.next_producer_id;
                self.next_producer_id += i64::from(lease.count.max(1));
                MetadataOutcome { first_producer_id, ..MetadataOutcome::default() }
            }
            Some(Command::ReassignPartition(reassign)) => self.reassign(reassign),
            Some(Command::FinishReassignment(finish)) => self.finish_reassignment(finish, now_ms),
            Some(Command::ReassignPartitions(batch)) => self.reassign_all(batch, now_ms),
            Some(Command::SetMaintenance(change)) => self.set_maintenance(change, now_ms),
            Some(Command::SetBalancing(is_on)) => {
                self.balance.is_on = *is_on;
                MetadataOutcome::default()
            }
            Some(Command::SetVoters(voters)) => {
                self.balance.voters = voters.node_ids.iter().copied().collect();
                MetadataOutcome::default()
            }
            Some(Command::JoinNode(join)) => self.join_node(join),
            Some(Command::AdmitNode(admit)) => self.admit_node(admit.node_id),
            Some(Command::DrainNode(drain)) => self.drain_node(drain.node_id),
            Some(Command::RetireNode(retire)) => self.retire_node(retire.node_id),
            Some(Command::MarkReplaced(node)) => self.mark_replaced(*node),
            Some(Command::AddPartitions(add)) => self.add_partitions(add, limits),
            Some(Command::RaiseFeatureLevel(raise)) => self.raise_feature_level(raise),
            Some(Command::ReplaceMetadataReplica(lost)) => self.replace_metadata_replica(lost),
            Some(Command::GrantLease(grant)) => self.grant_lease(self.id_floor + index, grant),
            Some(Command::RecoverMetadata(recover)) => {
                self.tiering.record_recovery(command.time_ms);
                if self.feature_level >= replay::OWNERSHIP {
                    self.tiering.ownership_mut().record_recovery(recover.id_floor);
                }
                self.recover(recover)
            }
            Some(Command::EndLeases(end)) => self.end_leases(end),
            Some(Command::ChangeAccess(change)) => self.change_access(change),
            Some(Command::EditAccess(edit)) => self.edit_access(edit),
            Some(Command::SetClusterConfig(change)) => outcome(self.cluster_config.apply(change)),
            Some(Command::SetGroupConfig(change)) => self.set_group_config(change),
            Some(Command::RecordRecovery(record)) => self.record_recovery(record, command.time_ms),
            Some(Command::RecordCopiedGap(gap)) => self.record_copied_gap(gap),
            Some(Command::SetReplicationRates(change)) => self.set_replication_rates(change),
            Some(Command::CreateQueue(create)) => self.create_queue(index, create),
            Some(Command::UpdateQueue(update)) => self.update_queue(update),
            Some(Command::DeleteQueue(delete)) => self.delete_queue(delete),
            Some(Command::CreateMirror(create)) => outcome(self.create_mirror(index, create)),
            Some(Command::ChangeMirror(change)) => outcome(self.change_mirror(change)),
            Some(Command::FailMirroredTopic(fail)) => self.fail_mirrored_topic(fail),
            Some(Command::RecordRemoteUrl(url)) => outcome(self.tiering.record_url(url)),
            Some(Command::ForgetRemoteTopic(id)) => {
                self.tiering.forget_topic(id);
                MetadataOutcome::default()
            }
            Some(Command::ChangeRemoteOwnership(change)) => {
                let Some(change) = OwnershipChange::from_proto(change) else {
                    return rejected(
                        Reason::InvalidArgument,
                        "this version does not support the change",
                    );
                };
                self.tiering.ownership_mut().apply(change, self.id_floor + index, now_ms);
                MetadataOutcome::default()
            }
            Some(Command::ForgetTopics(forget)) => {
                for id in &forget.topic_ids {
                    self.deleted_topic_ids.remove(id);
                }
                MetadataOutcome::default()
            }
            None => rejected(Reason::InvalidArgument, "this version does not support the command"),
        }
    }

    fn create_topic(
        &mut self,
        create: &internal::CreateTopic,
        command: &MetadataCommand,
    ) -> MetadataOutcome {
        if self.deleted_topic_ids.contains_key(&create.id) {
            // This is a retry, and the topic has since been deleted. Recreating it under the same
            // id is unsafe: a node that replays the log after a restart would delete the new
            // topic's data.
            return MetadataOutcome::default();
        }
        if let Some(topic) = self.topics.get(&create.name) {
            // A retry after a lost response is not a conflict.
            if topic.id == create.id {
                return MetadataOutcome::default();
            }
            return rejected(
                Reason::TopicExists,
                &format!("topic '{}' already exists", create.name),
            );
        }
        if create.is_automatic && !self.may_auto_create(&create.name) {
            return unknown_topic(&create.name);
        }
        if let Some(rejection) =
            self.over_limit(command.limits.as_ref(), 1, create.placements.len())
        {
            return rejection;
        }
        let partitions = match self.new_partitions(&create.placements) {
            Ok(partitions) => partitions,
            Err(rejection) => return rejection,
        };
        let topic = TopicView {
            name: create.name.clone(),
            id: create.id.clone(),
            partitions,
            config: create.config.clone(),
        };
        self.topics.insert(topic);
        if create.follows_default_replicas {
            self.follows_default_replicas.insert(create.name.clone(), true);
        }
        self.record_creation_time(&create.name, command.time_ms);
        self.rejected_topics.remove(&create.name);
        self.epoch_floors.topic_created(&create.name);
        self.record_topic_origin(create, command.mirror_id);
        if self.feature_level >= replay::TIERING {
            self.tiering.topic_configured(&create.name, &BTreeMap::new(), &create.config);
        }
        MetadataOutcome::default()
    }

    fn new_partitions(
        &mut self,
        placements: &[internal::PartitionPlacement],
    ) -> Result<Vec<PartitionView>, MetadataOutcome> {
        let mut placed = placements.iter().flat_map(|placement| &placement.nodes);
        if let Some(node) = placed.find(|node| !self.nodes.contains_key(node)) {
            return Err(self.no_such_node(*node));
        }
        let mut partitions = Vec::with_capacity(placements.len());
        for placement in placements {
            let group = self.next_group_id;
            self.next_group_id += 1;
            let mut replicas = Vec::with_capacity(placement.nodes.len());
            for node in &placement.nodes {
                replicas.push((self.next_replica_id, *node));
                self.next_replica_id += 1;
            }
            if placement.is_pinned && self.feature_level >= replay::BALANCE {
                self.balance.pin(group);
            }
            partitions.push(PartitionView { group, replicas, ..PartitionView::default() });
        }
        Ok(partitions)
    }

    fn add_partitions(
        &mut self,
        add: &internal::AddPartitions,
        limits: Option<&TopicLimits>,
    ) -> MetadataOutcome {
        let Some(topic) = self.topics.get(&add.name).filter(|topic| topic.id == add.id) else {
            return unknown_topic(&add.name);
        };
        let current_count = topic.partitions.len();
        let expected_count = usize::try_from(add.partitions).unwrap_or(usize::MAX);
        if expected_count.checked_add(add.placements.len()) == Some(current_count) {
            // The topic already has the requested count, so this is a retry.
            return MetadataOutcome::default();
        }
        if expected_count != current_count {
            let message = format!(
                "topic '{}' has {current_count} partitions now; refresh and retry",
                add.name
            );
            return rejected("STALE_PARTITIONS", &message);
        }
        if let Some(rejection) = self.over_limit(limits, 0, add.placements.len()) {
            return rejection;
        }
        match self.new_partitions(&add.placements) {
            Ok(partitions) => {
                self.topics.add_partitions(&add.name, partitions);
                MetadataOutcome::default()
            }
            Err(rejection) => rejection,
        }
    }

    fn update_topic(&mut self, update: &internal::UpdateTopic) -> MetadataOutcome {
        // Reject the update if the topic was recreated: it was validated, and any data deletion
        // that it causes was confirmed, only for the topic with this id.
        let has_id = self.feature_level >= replay::CHECKED_COMMANDS && !update.id.is_empty();
        if has_id && self.topics.get(&update.name).is_some_and(|topic| topic.id != update.id) {
            let message = format!("topic '{}' was deleted and created again", update.name);
            return rejected(Reason::UnknownTopic, &message);
        }
        let Some(topic) = self.topics.get(&update.name) else {
            return unknown_topic(&update.name);
        };
        let changed = topic_config::changed(&topic.config, &update.set, &update.unset);
        // Two concurrent updates may each be valid, and still contradict each other.
        if self.feature_level >= replay::CHECKED_COMMANDS
            && let Err(error) = topic_config::check_combination(&changed)
        {
            return outcome(Err(error));
        }
        if self.feature_level >= replay::TIERING {
            if let Err(error) = self.tiering.check_change(topic, &changed) {
                return outcome(Err(error));
            }
            self.tiering.topic_configured(&topic.name, &topic.config, &changed);
        }
        if let Some(config) = self.topics.config_mut(&update.name) {
            *config = changed;
        }
        MetadataOutcome::default()
    }

    fn confirm_replicas(&mut self, name: &str) -> MetadataOutcome {
        if !self.topics.contains_key(name) {
            return unknown_topic(name);
        }
        self.follows_default_replicas.insert(name.to_owned(), false);
        MetadataOutcome::default()
    }

    fn delete_topic(
        &mut self,
        delete: &internal::DeleteTopic,
        command: &MetadataCommand,
    ) -> MetadataOutcome {
        let last_epoch = command.last_leader_epoch;
        if let Some(topic) = self.topics.get(&delete.name).filter(|topic| topic.id == delete.id) {
            if self.feature_level >= replay::LOG_HISTORY {
                let raft_groups = topic.partitions.iter().map(|partition| partition.group);
                let recoveries = raft_groups.clone().map(|it| self.log_history.recovery_epoch(it));
                self.epoch_floors.topic_deleted(&topic.name, recoveries.fold(last_epoch, u64::max));
                let history = Arc::make_mut(&mut self.log_history);
                history.topic_deleted(&topic.name, raft_groups, self.next_producer_id);
            }
            for partition in &topic.partitions {
                self.desired_replicas.remove(&partition.group);
                self.balance.forget_partition(partition.group);
            }
            self.tiering.topic_deleted(topic, command.time_ms.unwrap_or_default());
            self.mirrors.by_topic.remove(&delete.name);
            self.follows_default_replicas.remove(&delete.name);
            self.topics.remove(&delete.name);
            self.delete_share_queues(&delete.id);
            self.add_tombstone(delete);
        } else if !self.deleted_topic_ids.contains_key(&delete.id) {
            return unknown_topic(&delete.name);
        }
        MetadataOutcome::default()
    }

    fn record_copied_gap(&mut self, gap: &internal::RecordCopiedGap) -> MetadataOutcome {
        if self.topics.locate(gap.group_id).is_none() {
            return unknown_group(gap.group_id);
        }
        Arc::make_mut(&mut self.log_history).gap_copied(gap.group_id, gap.end_offset);
        MetadataOutcome::default()
    }

    fn record_recovery(
        &mut self,
        record: &internal::RecordRecovery,
        time_ms: Option<i64>,
    ) -> MetadataOutcome {
        let Some((topic, ..)) = self.topics.locate(record.group_id) else {
            return unknown_group(record.group_id);
        };
        if self.tiering.was_tiered(&topic.name) {
            self.tiering.record_recovery(time_ms);
        }
        Arc::make_mut(&mut self.log_history).recovered(&topic.name, record, self.next_producer_id);
        MetadataOutcome::default()
    }

    /// Whether a producer may have written to a log of `topic` that no longer exists: the log was
    /// deleted or truncated, or belongs to another cluster that issued the producer id.
    pub(super) fn may_have_lost_producer(&self, topic: &str, producer_id: i64) -> bool {
        self.feature_level < replay::LOG_HISTORY
            || producer_id >= self.next_producer_id
            || self.log_history.may_have_lost(topic, producer_id)
    }

    fn reassign(&mut self, reassign: &internal::ReassignPartition) -> MetadataOutcome {
        let nodes = &reassign.node_ids;
        let distinct: BTreeSet<NodeId> = nodes.iter().copied().collect();
        if nodes.is_empty() || distinct.len() != nodes.len() {
            return rejected(
                Reason::InvalidArgument,
                "a partition needs at least one node, and no node may be listed twice",
            );
        }
        if let Some(node) = nodes.iter().find(|node| !self.nodes.contains_key(node)) {
            return self.no_such_node(*node);
        }
        let mut next_replica_id = self.next_replica_id;
        let Some(mut partition) = self.topics.partition(reassign.group_id).cloned() else {
            return unknown_group(reassign.group_id);
        };
        if reassign.reassignments.checked_add(1) == Some(partition.reassignments)
            && reassign.replace_node_ids.is_empty()
            && partition.target_nodes().eq(nodes.iter().copied())
        {
            // A retry, or another request for the same target. A retried replacement cannot be
            // recognized this way, because it leaves the nodes unchanged, so it is rejected as
            // stale.
            return MetadataOutcome::default();
        }
        if partition.reassignments != reassign.reassignments {
            return rejected(
                "STALE_REASSIGNMENT",
                "the partition was reassigned concurrently; refresh and retry",
            );
        }
        let kept = |node: NodeId| match reassign.replace_node_ids.contains(&node) {
            true => None,
            false => partition.assigned_to(node),
        };
        let first_new = next_replica_id;
        let mut target = Vec::with_capacity(nodes.len());
        for node in nodes {
            let id = kept(*node).unwrap_or_else(|| {
                next_replica_id += 1;
                next_replica_id - 1
            });
            target.push((id, *node));
        }
        partition.reassignments += 1;
        if partition.joined_from == 0 {
            partition.joined_from = first_new;
        }
        let previous_target = std::mem::replace(&mut partition.target, target);
        partition.leaving.extend(previous_target);
        let PartitionView { replicas, target, leaving, .. } = &mut partition;
        leaving.retain(|(id, _)| !replicas.iter().chain(&*target).any(|(other, _)| other == id));
        self.next_replica_id = next_replica_id;
        self.topics.replace_partition(partition);
        self.record_desired_replicas(reassign);
        if self.feature_level >= replay::BALANCE {
            self.balance.move_started(reassign);
        }
        MetadataOutcome::default()
    }

    fn finish_reassignment(
        &mut self,
        finish: &internal::FinishReassignment,
        now_ms: i64,
    ) -> MetadataOutcome {
        let Some(mut partition) = self.topics.partition(finish.group_id).cloned() else {
            return unknown_group(finish.group_id);
        };
        if partition.reassignments != finish.reassignments {
            return rejected("STALE_REASSIGNMENT", "the partition's target has changed");
        }
        if partition.target.is_empty() {
            // A retry.
            return MetadataOutcome::default();
        }
        let before =
            std::mem::replace(&mut partition.replicas, std::mem::take(&mut partition.target));
        let left = before
            .iter()
            .map(|(_, node)| *node)
            .filter(|node| !partition.target_nodes().any(|it| it == *node));
        self.balance.move_finished(partition.group, left, now_ms);
        let leaving = std::mem::take(&mut partition.leaving);
        let is_kept = |id: &ReplicaId| partition.replicas.iter().any(|(kept, _)| kept == id);
        let removed_ids =
            before.into_iter().chain(leaving).map(|(id, _)| id).filter(|id| !is_kept(id));
        partition.removed.extend(removed_ids);
        self.topics.replace_partition(partition);
        MetadataOutcome::default()
    }

    fn grant_lease(&mut self, index: u64, grant: &internal::GrantLease) -> MetadataOutcome {
        let Some(instance) = &grant.instance else {
            return rejected(Reason::InvalidArgument, "the lease does not specify an instance");
        };
        match Arc::make_mut(&mut self.registry).grant(instance, index) {
            Ok(()) => MetadataOutcome::default(),
            Err(limit) => rejected("REGISTRY_FULL", &limit),
        }
    }

    fn end_leases(&mut self, end: &internal::EndLeases) -> MetadataOutcome {
        let registry = Arc::make_mut(&mut self.registry);
        end.leases.iter().for_each(|lease| registry.remove_lease(lease));
        MetadataOutcome::default()
    }

    fn change_access(&mut self, change: &internal::ChangeAccess) -> MetadataOutcome {
        match Arc::make_mut(&mut self.access).change(change) {
            Ok(()) => MetadataOutcome::default(),
            Err(user) => rejected("USER_EXISTS", &format!("user '{user}' already exists")),
        }
    }

    pub(crate) fn to_image(&self) -> MetadataImage {
        let topic = |topic: &Arc<TopicView>| TopicImage {
            name: topic.name.clone(),
            id: topic.id.clone(),
            partitions: topic.partitions.iter().map(partition_image).collect(),
            config: topic.config.clone(),
        };
        MetadataImage {
            cluster_id: self.cluster_id.clone(),
            feature_level: self.feature_level,
            nodes: self.nodes.values().cloned().collect(),
            topics: self.topics.values().map(topic).collect(),
            deleted_topic_ids: self.deleted_topic_ids.keys().cloned().collect(),
            deleted_topic_names: self.deleted_topic_names(),
            topic_creation_times_ms: self.topic_creation_times_ms.iter().cloned().collect(),
            next_group_id: self.next_group_id,
            next_replica_id: self.next_replica_id,
            next_producer_id: self.next_producer_id,
            id_floor: self.id_floor,
            node_id_floor: self.node_id_floor,
            replaced_nodes: self.replaced_nodes.values().cloned().collect(),
            removed_node_ids: self.removed_nodes.iter().copied().collect(),
            applied_index: self.applied_index,
            queues: self.queues.to_image(),
            mirrors: self.mirrors.values().map(|mirror| mirror.to_image()).collect(),
            mirrored_topics: self.mirrors.topics().map(|topic| topic.to_image()).collect(),
            tiering: self.tiering.to_image(),
            leases: self.registry.to_image(),
            removed_node_addresses: self.removed_addresses.clone(),
            access: self.access.to_image(),
            client_quotas: self.access.quotas.by_client_id(),
            sessions: self.access.sessions.values().cloned().collect(),
            log_history: self.log_history.to_image(),
            desired_replicas: self.desired_replicas.iter().copied().collect(),
            follows_default_replicas: self.follows_default_replicas.iter().cloned().collect(),
            epoch_floors: self.epoch_floors.to_image(),
            group_configs: group_configs::to_image(&self.group_configs),
            cluster_configs: self.cluster_config.to_image(),
            replication_rates: self.replication_rates.to_image(),
            balance: (self.feature_level >= replay::BALANCE).then(|| self.balance.to_image()),
            requests: self.requests.to_image(),
            rejected_topics: self.rejected_topics.iter().cloned().collect(),
        }
    }

    fn from_image(image: MetadataImage) -> Self {
        let topic = |topic: TopicImage| {
            let partitions = topic.partitions.iter().map(partition_view).collect();
            TopicView { name: topic.name, id: topic.id, partitions, config: topic.config }
        };
        let tombstone = |id: String| {
            let name = image.deleted_topic_names.get(&id).cloned();
            (id, name)
        };
        let access = image.access.map(Access::from_image).unwrap_or_default();
        Self {
            cluster_id: image.cluster_id,
            feature_level: image.feature_level,
            nodes: image.nodes.into_iter().map(|node| (node.id, node)).collect(),
            replaced_nodes: image.replaced_nodes.into_iter().map(|node| (node.id, node)).collect(),
            removed_nodes: image.removed_node_ids.into_iter().collect(),
            removed_addresses: image.removed_node_addresses,
            topics: image.topics.into_iter().map(topic).collect(),
            deleted_topic_ids: image.deleted_topic_ids.into_iter().map(tombstone).collect(),
            topic_creation_times_ms: image.topic_creation_times_ms.into_iter().collect(),
            rejected_topics: image.rejected_topics.into_iter().collect(),
            next_group_id: image.next_group_id,
            next_replica_id: image.next_replica_id,
            next_producer_id: image.next_producer_id,
            id_floor: image.id_floor,
            node_id_floor: image.node_id_floor,
            queues: QueueCatalog::from_image(image.queues, image.feature_level),
            mirrors: MirrorCatalog::from_images(image.mirrors, image.mirrored_topics),
            tiering: image.tiering.map(TieringCatalog::from_image).unwrap_or_default(),
            registry: Arc::new(Registry::from_image(image.leases)),
            access: Arc::new(
                access.with_client_quotas(image.client_quotas).with_sessions(image.sessions),
            ),
            log_history: Arc::new(
                image.log_history.map(LogHistory::from_image).unwrap_or_default(),
            ),
            desired_replicas: image.desired_replicas.into_iter().collect(),
            follows_default_replicas: image.follows_default_replicas.into_iter().collect(),
            epoch_floors: image.epoch_floors.map(EpochFloors::from_image).unwrap_or_default(),
            group_configs: group_configs::from_image(image.group_configs),
            cluster_config: ClusterConfig::from_image(image.cluster_configs),
            replication_rates: ReplicationRates::from_image(image.replication_rates),
            balance: image.balance.map(Balance::from_image).unwrap_or_default(),
            requests: image.requests.map(Requests::from_image).unwrap_or_default(),
            applied_index: image.applied_index,
        }
    }
}

fn partition_image(partition: &PartitionView) -> PartitionImage {
    let images = |replicas: &[(ReplicaId, NodeId)]| {
        let image = |(replica_id, node_id): &(ReplicaId, NodeId)| ReplicaImage {
            replica_id: *replica_id,
            node_id: *node_id,
        };
        replicas.iter().map(image).collect()
    };
    PartitionImage {
        group_id: partition.group,
        replicas: images(&partition.replicas),
        target: images(&partition.target),
        leaving: images(&partition.leaving),
        removed_replica_ids: partition.removed.clone(),
        joined_from: partition.joined_from,
        reassignments: partition.reassignments,
    }
}

fn partition_view(image: &PartitionImage) -> PartitionView {
    let replicas = |images: &[ReplicaImage]| {
        images.iter().map(|image| (image.replica_id, image.node_id)).collect()
    };
    PartitionView {
        group: image.group_id,
        replicas: replicas(&image.replicas),
        target: replicas(&image.target),
        leaving: replicas(&image.leaving),
        removed: image.removed_replica_ids.clone(),
        joined_from: image.joined_from,
        reassignments: image.reassignments,
    }
}

fn unknown_group(group: GroupId) -> MetadataOutcome {
    rejected(
        Reason::InvalidArgument,
        &format!("Raft group {group} does not belong to any partition"),
    )
}

/// Encodes a command's result. `commands::outcome_to_result` decodes it.
pub(super) fn outcome(result: Result<(), BrokerError>) -> MetadataOutcome {
    let Err(error) = result else { return MetadataOutcome::default() };
    match &error {
        // A node that does not know the code reports an invalid `field`.
        BrokerError::Argument { kind, field, why } => {
            MetadataOutcome { field: field.clone(), ..rejected(kind.code(), why) }
        }
        BrokerError::InvalidArgument { field, why } => {
            MetadataOutcome { field: field.clone(), ..rejected(Reason::InvalidArgument, why) }
        }
        BrokerError::Capacity { kind: CapacityLimit::Queues, limit } => {
            rejected("TOO_MANY_QUEUES", limit)
        }
        BrokerError::Capacity { kind: CapacityLimit::TopicQueues, limit } => {
            rejected("TOO_MANY_TOPIC_QUEUES", limit)
        }
        BrokerError::NotReady { why } => rejected(Reason::NotReady, why),
        _ => rejected(error.reason(), &error.to_string()),
    }
}

fn rejected(reason: impl Into<&'static str>, message: &str) -> MetadataOutcome {
    MetadataOutcome {
        reason: reason.into().to_owned(),
        message: message.to_owned(),
        ..MetadataOutcome::default()
    }
}

fn unknown_topic(name: &str) -> MetadataOutcome {
    rejected(Reason::UnknownTopic, &format!("topic '{name}' does not exist"))
}

/// The state machine that the engine drives: applies commands and publishes each new state.
pub(crate) struct MetadataMachine {
    state: Metadata,
    published: watch::Sender<Arc<Metadata>>,
}

impl MetadataMachine {
    pub(crate) fn new(published: watch::Sender<Arc<Metadata>>) -> Self {
        Self { state: Metadata::default(), published }
    }

    /// A repaired, replaced or recovered replica replays its log while the node keeps running. Those
    /// states stay unpublished, or the node would delete the queues and events that they lack.
    fn publish(&self) {
        let published_index = self.published.borrow().applied_index;
        if self.state.applied_index >= published_index {
            self.published.send_replace(Arc::new(self.state.clone()));
        }
    }
}

impl StateMachine for MetadataMachine {
    fn apply(&mut self, index: u64, command: &Bytes) -> Bytes {
        let before = self.state.counters();
        let mut outcome = match MetadataCommand::decode(command.clone()) {
            Ok(command) => self.state.apply_checked(index, &command),
            Err(error) => {
                rejected(Reason::InvalidArgument, &format!("undecodable command: {error}"))
            }
        };
        self.state.applied_index = self.state.id_floor + index;
        self.state.check_invariants(before);
        outcome.applied_index = self.state.applied_index;
        self.publish();
        outcome.encode_to_vec().into()
    }

    fn restore(&mut self, index: u64, image: &Bytes) -> Result<(), String> {
        let image = MetadataImage::decode(image.clone()).map_err(|error| error.to_string())?;
        self.state = Metadata::from_image(image);
        if self.state.applied_index == 0 {
            // Older snapshots lack this field.
            self.state.applied_index = index;
        }
        self.publish();
        Ok(())
    }

    fn image(&self) -> Bytes {
        self.state.to_image().encode_to_vec().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn founding() -> Founding {
        let member = |node_id| internal::FoundingMember {
            node_id,
            incarnation: format!("incarnation-{node_id}"),
            internal_address: format!("host{node_id}:7421"),
            ..Default::default()
        };
        Founding {
            cluster_id: "c".into(),
            members: (1..=7).map(member).collect(),
            seeds: Vec::new(),
            feature_level: 1,
            auth_is_on: false,
        }
    }

    #[test]
    fn replay_publishes_no_older_state_until_a_recovery_applies() {
        let mut first = machine();
        let checkpoint = first.image();
        for (index, name) in [(6, "kept"), (7, "lost"), (8, "newest")] {
            apply(&mut first, index, create(name, name, &[1]));
        }
        let published = first.published.subscribe();
        let topics = || published.borrow().topics.values().count();

        let mut reopened = MetadataMachine::new(first.published.clone());
        reopened.restore(5, &checkpoint).unwrap();
        assert_eq!(topics(), 3);
        apply(&mut reopened, 6, create("kept", "kept", &[1]));
        assert_eq!(topics(), 3);
        let recover = internal::RecoverMetadata {
            node_id: 1,
            id_floor: 1 << 32,
            highest_node_id: 7,
            ..Default::default()
        };
        apply(&mut reopened, 7, Command::RecoverMetadata(recover));
        assert_eq!(topics(), 1);
    }

    pub(super) fn machine() -> MetadataMachine {
        let mut machine = MetadataMachine::new(watch::Sender::new(Arc::default()));
        let image = Metadata::bootstrapped(&founding()).to_image().encode_to_vec();
        machine.restore(5, &image.into()).unwrap();
        machine
    }

    pub(super) fn apply(
        machine: &mut MetadataMachine,
        index: u64,
        command: Command,
    ) -> MetadataOutcome {
        let command = crate::cluster::command(command);
        MetadataOutcome::decode(machine.apply(index, &command.encode_to_vec().into())).unwrap()
    }

    pub(super) fn create(name: &str, id: &str, nodes: &[u64]) -> Command {
        Command::CreateTopic(internal::CreateTopic {
            name: name.into(),
            id: id.into(),
            placements: vec![internal::PartitionPlacement {
                nodes: nodes.to_vec(),
                is_pinned: false,
            }],
            ..Default::default()
        })
    }

    #[test]
    fn five_initial_nodes_are_voters_and_the_rest_are_learners() {
        let (voters, learners) = Metadata::initial_metadata_members(&founding());
        assert_eq!(voters.values().copied().collect::<Vec<_>>(), [1, 2, 3, 4, 5]);
        assert_eq!(learners.values().copied().collect::<Vec<_>>(), [6, 7]);
    }

    #[test]
    fn group_and_replica_ids_are_never_reused() {
        let mut machine = machine();
        apply(&mut machine, 6, create("a", "id-1", &[1, 2, 3]));
        let first = machine.state.topics["a"].partitions[0].clone();
        let delete =
            Command::DeleteTopic(internal::DeleteTopic { name: "a".into(), id: "id-1".into() });
        assert_eq!(apply(&mut machine, 7, delete.clone()).reason, "");
        apply(&mut machine, 8, create("a", "id-2", &[1, 2, 3]));
        let second = machine.state.topics["a"].partitions[0].clone();
        assert!(second.group > first.group);
        assert!(second.replicas[0].0 > first.replicas[2].0);
        assert!(machine.state.deleted_topic_ids.contains_key("id-1"));
        // A retried delete leaves the new topic alone.
        assert_eq!(apply(&mut machine, 9, delete).reason, "");
        assert!(machine.state.topics.contains_key("a"));
    }

    #[test]
    fn retried_creation_does_not_revive_a_deleted_topic() {
        let mut machine = machine();
        apply(&mut machine, 6, create("a", "id-1", &[1, 2, 3]));
        let delete =
            Command::DeleteTopic(internal::DeleteTopic { name: "a".into(), id: "id-1".into() });
        assert_eq!(apply(&mut machine, 7, delete).reason, "");
        assert_eq!(apply(&mut machine, 8, create("a", "id-1", &[1, 2, 3])).reason, "");
        assert_eq!(machine.state.topics.len(), 0);
    }

    #[test]
    fn creating_a_topic_twice_is_refused_unless_it_is_the_same_proposal() {
        let mut machine = machine();
        assert_eq!(apply(&mut machine, 6, create("a", "id-1", &[1])).reason, "");
        assert_eq!(apply(&mut machine, 7, create("a", "id-1", &[1])).reason, "");
        assert_eq!(apply(&mut machine, 8, create("a", "id-2", &[1])).reason, "TOPIC_EXISTS");
        assert_eq!(apply(&mut machine, 9, create("b", "id-3", &[99])).reason, "INVALID_ARGUMENT");
    }

    #[test]
    fn start_from_foreign_or_stale_directory_is_rejected() {
        let mut machine = machine();
        let started = |incarnation: &str, boot_counter| {
            Command::NodeStarted(internal::NodeStarted {
                node_id: 2,
                incarnation: incarnation.into(),
                boot_counter,
                ..Default::default()
            })
        };
        assert_eq!(apply(&mut machine, 6, started("incarnation-2", 3)).reason, "");
        assert_eq!(apply(&mut machine, 7, started("other", 9)).reason, "FOREIGN_NODE");
        assert_eq!(apply(&mut machine, 8, started("incarnation-2", 2)).reason, "OLD_COPY");
    }

    fn reassign(nodes: &[u64], replace: &[u64], reassignments: u64) -> Command {
        Command::ReassignPartition(internal::ReassignPartition {
            group_id: 1,
            node_ids: nodes.to_vec(),
            replace_node_ids: replace.to_vec(),
            reassignments,
            ..Default::default()
        })
    }

    fn finish(reassignments: u64) -> Command {
        Command::FinishReassignment(internal::FinishReassignment { group_id: 1, reassignments })
    }

    #[test]
    fn reassignment_keeps_existing_replica_ids_and_allocates_new_ones() {
        let mut machine = machine();
        apply(&mut machine, 6, create("a", "id-1", &[1, 2, 3]));
        let initial = machine.state.topics["a"].partitions[0].clone();
        let [first, second, third] = [0, 1, 2].map(|at| initial.replicas[at].0);
        assert!(initial.is_founding(third));
        assert_eq!(apply(&mut machine, 7, reassign(&[4, 1, 2], &[], 0)).reason, "");
        let moving = machine.state.topics["a"].partitions[0].clone();
        assert_eq!(moving.target, [(third + 1, 4), (first, 1), (second, 2)]);
        assert_eq!((moving.assigned_to(3), moving.assigned_to(4)), (Some(third), Some(third + 1)));
        assert!(moving.is_founding(third) && !moving.is_founding(third + 1));
        assert!(moving.removed.is_empty(), "no replica is removed before the membership change");
        assert_eq!(apply(&mut machine, 8, finish(0)).reason, "STALE_REASSIGNMENT");
        assert_eq!(apply(&mut machine, 9, finish(1)).reason, "");
        assert_eq!(apply(&mut machine, 10, finish(1)).reason, "", "a retry succeeds");
        let moved = machine.state.topics["a"].partitions[0].clone();
        assert_eq!((moved.replicas, moved.removed), (moving.target, vec![third]));
        assert_eq!(apply(&mut machine, 11, reassign(&[1], &[], 0)).reason, "STALE_REASSIGNMENT");
        assert_eq!(apply(&mut machine, 12, reassign(&[1, 1], &[], 1)).reason, "INVALID_ARGUMENT");
        assert_eq!(apply(&mut machine, 13, reassign(&[99], &[], 1)).reason, "INVALID_ARGUMENT");
    }

    #[test]
    fn retried_change_is_idempotent() {
        let mut machine = machine();
        apply(&mut machine, 6, create("a", "id-1", &[1, 2]));
        let add = |nodes: &[u64]| {
            Command::AddPartitions(internal::AddPartitions {
                name: "a".into(),
                id: "id-1".into(),
                partitions: 1,
                placements: vec![
                    internal::PartitionPlacement {
                        nodes: nodes.to_vec(),
                        is_pinned: false
                    };
                    nodes.len()
                ],
            })
        };
        for change in [add(&[3]), reassign(&[3, 1], &[], 0)] {
            assert_eq!(apply(&mut machine, 7, change.clone()).reason, "");
            let once = machine.image();
            assert_eq!(apply(&mut machine, 7, change).reason, "");
            assert_eq!(machine.image(), once);
        }
        // Different changes based on the old state are rejected.
        assert_eq!(apply(&mut machine, 8, add(&[3, 4])).reason, "STALE_PARTITIONS");
        assert_eq!(apply(&mut machine, 9, reassign(&[1, 3], &[], 0)).reason, "STALE_REASSIGNMENT");
        assert_eq!(apply(&mut machine, 9, reassign(&[3, 1], &[3], 0)).reason, "STALE_REASSIGNMENT");
    }

    #[test]
    fn replacement_in_place_removes_replicas_of_abandoned_targets() {
        let mut machine = machine();
        apply(&mut machine, 6, create("a", "id-1", &[1, 2, 3]));
        let lost = machine.state.topics["a"].partitions[0].replicas[2].0;
        assert_eq!(apply(&mut machine, 7, reassign(&[1, 2, 3], &[3], 0)).reason, "");
        let first_try = machine.state.topics["a"].partitions[0].assigned_to(3).unwrap();
        assert!(first_try > lost);
        assert_eq!(apply(&mut machine, 8, reassign(&[1, 2, 3], &[3], 1)).reason, "");
        let partition = machine.state.topics["a"].partitions[0].clone();
        assert!(partition.assigned_to(3).unwrap() > first_try);
        assert_eq!(partition.leaving, [(first_try, 3)]);
        assert_eq!(apply(&mut machine, 9, finish(2)).reason, "");
        let partition = &machine.state.topics["a"].partitions[0];
        assert_eq!(partition.removed, [lost, first_try]);
        assert!(partition.target.is_empty() && partition.leaving.is_empty());
    }

    #[test]
    fn snapshot_restores_the_same_state() {
        let mut machine = machine();
        apply(&mut machine, 6, create("a", "id-1", &[1, 2, 3]));
        apply(&mut machine, 6, reassign(&[1, 2, 4], &[2], 0));
        apply(&mut machine, 6, reassign(&[1, 5], &[], 1));
        let lease = Command::LeaseProducerIds(internal::LeaseProducerIds { node_id: 1, count: 10 });
        assert_eq!(apply(&mut machine, 7, lease).first_producer_id, 1);
        let instance = highwater_wire::v1::ServiceInstance {
            service: "pricing".into(),
            id: "a".into(),
            ..Default::default()
        };
        let grant = Command::GrantLease(internal::GrantLease { instance: Some(instance) });
        assert_eq!(apply(&mut machine, 8, grant).reason, "");
        assert_eq!(machine.state.registry.service("pricing")["a"].granted_index, 8);
        let image = machine.image();
        let mut other = MetadataMachine::new(watch::Sender::new(Arc::default()));
        other.restore(8, &image).unwrap();
        assert_eq!(other.image(), image);
        assert_eq!(other.state.next_producer_id, 11);
        assert_eq!(other.state.registry.service("pricing")["a"].granted_index, 8);
    }
}
