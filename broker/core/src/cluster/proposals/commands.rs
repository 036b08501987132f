//! Proposes metadata commands: finds the metadata leader, retries, and waits until the command is
//! applied locally. `metadata` defines what each command does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::feature_level;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    self, Authorization, MetadataCommand, MetadataOutcome, PartitionPlacement,
    ProposeMetadataRequest, RequestId, TopicLimits,
};
use prost::Message;

use crate::cluster::forwarding::{REQUEST_TIMEOUT, RetryMode, prerequisite_failed, response_lost};
use crate::cluster::metadata::REQUEST_EXPIRED;
use crate::cluster::node::Node;
use crate::cluster::peer::PeerError;
use crate::cluster::settings::cluster_config::ClusterConfig;
use crate::cluster::settings::names::check_topic_name;
use crate::cluster::view::TopicView;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId};
use crate::error::{
    Argument, BrokerError, CapacityLimit, MirrorErrorKind, QueueErrorKind, Reason,
    check_feature_level,
};
use crate::internal_topics::is_internal;
use crate::open_files;

/// Timeout for a new topic's leader elections. The topic is created even if they time out.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(5);
const ANNOUNCEMENT_POLL_INTERVAL: Duration = Duration::from_millis(2);

impl Node {
    /// Returns a handle whose metadata commands are applied only while `authorization` holds.
    pub fn authorized_by(&self, authorization: Option<Authorization>) -> Self {
        Self { inner: Arc::clone(&self.inner), authorization: authorization.map(Arc::new) }
    }

    /// Adds the preconditions that the state machine checks before applying the command.
    pub(super) fn add_checks(&self, command: &mut MetadataCommand) {
        let metadata = self.metadata();
        if let Some(authorization) = &self.authorization {
            command.authorization = Some(Authorization::clone(authorization));
        }
        if let Some(Command::CreateTopic(_) | Command::AddPartitions(_)) = command.command {
            let config = &self.inner.config;
            let (topics_max, partitions_max) = (config.topics_max, config.partitions_max);
            command.limits = Some(TopicLimits { topics_max, partitions_max });
        }
        if let Some(Command::DeleteTopic(delete)) = &command.command
            && let Some(topic) = metadata.topics.get(&delete.name)
        {
            let raft_groups = topic.partitions.iter().map(|partition| partition.group);
            command.last_leader_epoch = self.inner.leadership.highest_term(raft_groups);
        }
        // These commands need a request id to be applied only once. The others are idempotent, but
        // need an id if they carry an authorization: if the permission were revoked before a retry,
        // the retry would fail although the command had been applied.
        let needs_id = matches!(
            command.command,
            Some(
                Command::EditAccess(_)
                    | Command::UpdateTopic(_)
                    | Command::AdmitNode(_)
                    | Command::SetGroupConfig(_)
                    | Command::SetClusterConfig(_)
                    | Command::DrainNode(_)
                    | Command::SetBalancing(_)
                    | Command::SetMaintenance(_)
                    | Command::SetVoters(_)
                    | Command::SetReplicationRates(_)
                    | Command::CreateQueue(_)
                    | Command::UpdateQueue(_)
                    | Command::DeleteQueue(_)
                    | Command::CreateMirror(_)
                    | Command::ChangeMirror(_)
            )
        );
        if needs_id || command.authorization.is_some() {
            let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
            let (after_index, nonce) = (metadata.applied_index, high ^ low);
            command.request_id = Some(RequestId { after_index, nonce });
        }
    }

    /// Proposes a command through the metadata leader, and waits until this node has applied it. A
    /// rejection by the state machine becomes the matching [`BrokerError`].
    pub async fn propose_command(
        &self,
        mut command: MetadataCommand,
    ) -> Result<MetadataOutcome, BrokerError> {
        let cluster_level = self.metadata().feature_level;
        check_level(&command, cluster_level)?;
        self.add_checks(&mut command);
        let mut retries = self.retries(RetryMode::IdempotentWrite("the metadata leader"), None);
        let attempt = || async {
            let requested_at = self.inner.deps.clock.monotonic();
            self.try_propose(&command).await.map(|outcome| (outcome, requested_at))
        };
        let (outcome, requested_at) = retries.run_with_timeout(REQUEST_TIMEOUT, attempt).await?;
        if matches!(
            outcome.reason.parse(),
            Ok(Reason::TopicExists | Reason::QueueExists | Reason::MirrorExists)
        ) {
            // The loser of a race then uses what the winner created. Other rejections do not
            // wait, because a removed node never applies them.
            self.wait_applied(outcome.applied_index).await?;
        }
        let outcome = outcome_to_result(outcome, &command)?;
        // Not `NotReady`, after which a client would repeat the command.
        let why = "the change was committed, but this node has not applied it yet";
        self.wait_applied(outcome.applied_index)
            .await
            .map_err(|_| BrokerError::OutcomeUnknown { why })?;
        self.record_confirmation(requested_at);
        Ok(outcome)
    }

    /// Makes one attempt. Every error is retriable.
    async fn try_propose(&self, command: &MetadataCommand) -> Result<MetadataOutcome, BrokerError> {
        let failed = |reason| match reason {
            Reason::OutcomeUnknown | Reason::Internal => response_lost(),
            _ => BrokerError::NotReady {
                why: "the metadata group has no leader; a majority of the nodes must be up".into(),
            },
        };
        let leader = self.metadata_leader();
        if leader == self.id() {
            let outcome = self.propose_command_here(command.clone()).await;
            return outcome.map_err(|error| failed(error.reason()));
        }
        let address = self.internal_address_of(leader).map_err(|error| failed(error.reason()))?;
        let request = ProposeMetadataRequest { command: Some(command.clone()) };
        match self.inner.deps.calls.propose_metadata(&address, request).await {
            Ok(response) => Ok(response.outcome.unwrap_or_default()),
            Err(PeerError::Refused { reason, .. }) => Err(failed(reason)),
            Err(PeerError::Unreachable { .. }) => Err(response_lost()),
        }
    }

    /// Proposes a command without forwarding it, for `NodeService.ProposeMetadata`. Fails with
    /// `NotLeader` unless this node is the metadata leader. The outcome may be a rejection by the
    /// state machine.
    pub async fn propose_command_here(
        &self,
        mut command: MetadataCommand,
    ) -> Result<MetadataOutcome, BrokerError> {
        let Some(replica) = self.replica(METADATA_GROUP) else {
            return Err(BrokerError::NotReady { why: self.inner.membership.waiting_reason() });
        };
        let is_recovery = matches!(command.command, Some(Command::RecoverMetadata(_)));
        if self.has_abandoned_metadata() && !is_recovery {
            return Err(BrokerError::NotReady { why: "the metadata is being recovered".into() });
        }
        command.time_ms = Some(self.inner.deps.clock.wall_ms());
        let outcome = replica.command(command.encode_to_vec().into()).await?;
        MetadataOutcome::decode(outcome).map_err(|error| BrokerError::Internal(error.to_string()))
    }

    pub(crate) async fn wait_applied(&self, index: u64) -> Result<(), BrokerError> {
        let mut view = self.inner.metadata.applied.subscribe();
        let applied = view.wait_for(|metadata| metadata.applied_index >= index);
        // `wait_for` returns a read guard. Drop it before reading the metadata again: a waiting
        // writer blocks new readers.
        let is_applied =
            tokio::time::timeout(REQUEST_TIMEOUT, applied).await.is_ok_and(|seen| seen.is_ok());
        match is_applied {
            true => {
                self.refresh_view();
                Ok(())
            }
            false => Err(BrokerError::NotReady {
                why: "the change was committed, but this node is behind and has not applied it yet"
                    .into(),
            }),
        }
    }

    /// Creates a topic and waits until its partitions have leaders. A `replication_factor` of 0
    /// selects the default. `assignment` has each partition's first nodes, or is empty. The caller
    /// must have validated `config`.
    pub async fn create_assigned_topic(
        &self,
        name: &str,
        partitions: u32,
        replication_factor: u32,
        assignment: Vec<Vec<NodeId>>,
        config: BTreeMap<String, String>,
    ) -> Result<Arc<TopicView>, BrokerError> {
        let create = self.place_topic(name, partitions, replication_factor, assignment)?;
        self.propose_topic(internal::CreateTopic { config, ..create }).await
    }

    /// Creates a topic on first use, with the default settings. Fails with `UnknownTopic` after
    /// [`Self::reject_topic`], or if a mirror would copy a topic of this name.
    pub async fn auto_create_topic(
        &self,
        name: &str,
        partitions: u32,
    ) -> Result<Arc<TopicView>, BrokerError> {
        // The state machine makes the binding check. This early one only keeps a client's retries
        // out of the metadata log.
        if !self.metadata().may_auto_create(name) {
            return Err(BrokerError::UnknownTopic { topic: name.to_owned() });
        }
        let create = self.place_topic(name, partitions, 0, Vec::new())?;
        let create = internal::CreateTopic { is_automatic: true, ..create };
        self.propose_topic(create).await.map_err(prerequisite_failed)
    }

    /// Prevents a topic from being created on first use, until it has been created explicitly.
    pub async fn reject_topic(&self, name: &str) -> Result<(), BrokerError> {
        let reject = internal::RejectTopic { name: name.to_owned() };
        self.propose_command(command(Command::RejectTopic(reject))).await.map(drop)
    }

    async fn propose_topic(
        &self,
        create: internal::CreateTopic,
    ) -> Result<Arc<TopicView>, BrokerError> {
        let name = create.name.clone();
        self.propose_command(command(Command::CreateTopic(create))).await?;
        self.wait_for_leaders(&name).await
    }

    /// Validates a new topic and chooses the nodes of its replicas.
    pub(super) fn place_topic(
        &self,
        name: &str,
        partitions: u32,
        replication_factor: u32,
        assignment: Vec<Vec<NodeId>>,
    ) -> Result<internal::CreateTopic, BrokerError> {
        let partitions = partitions.max(1);
        let follows_default_replicas = replication_factor == 0
            && assignment.is_empty()
            && !is_internal(name)
            && self.feature_level() >= feature_level::DEFAULT_REPLICAS;
        let replication_factor = self.check_new_topic(name, partitions, replication_factor)?;
        let placements =
            self.cluster_state().place(&[], partitions as usize, replication_factor, &assignment);
        self.check_open_files(&placements)?;
        Ok(internal::CreateTopic {
            name: name.to_owned(),
            id: uuid::Uuid::new_v4().to_string(),
            placements,
            follows_default_replicas,
            ..Default::default()
        })
    }

    /// Validates a new topic and returns its replication factor. 0 selects the default.
    pub fn check_new_topic(
        &self,
        name: &str,
        partitions: u32,
        replication_factor: u32,
    ) -> Result<usize, BrokerError> {
        check_topic_name(name)?;
        if self.shared_member_view()?.topics.contains_key(name) {
            return Err(BrokerError::TopicExists { topic: name.to_owned() });
        }
        self.check_limits(partitions)?;
        self.check_replication_factor(replication_factor)
    }

    /// Returns the number of replicas for a replication factor. 0 selects the default.
    pub(crate) fn check_replication_factor(
        &self,
        replication_factor: u32,
    ) -> Result<usize, BrokerError> {
        let active = self.metadata().active_nodes().count();
        match usize::try_from(replication_factor).unwrap_or(usize::MAX) {
            0 => {
                let default = self.inner.config.default_replication_factor;
                Ok(usize::try_from(default).unwrap_or(1).clamp(1, active.max(1)))
            }
            requested if requested <= active => Ok(requested),
            requested => Err(Argument::ReplicationFactor.error(format!(
                "{requested} replicas need at least {requested} nodes; this cluster has {active} active"
            ))),
        }
    }

    /// Grows a topic to `partitions` partitions and waits until they have leaders. `assignment` has
    /// each new partition's first nodes, or is empty.
    pub async fn add_assigned_partitions(
        &self,
        name: &str,
        partitions: u32,
        assignment: Vec<Vec<NodeId>>,
    ) -> Result<Arc<TopicView>, BrokerError> {
        let view = self.shared_member_view()?;
        let Some(topic) = view.topics.get(name) else { return Err(self.unknown_topic(name)) };
        let Some(add) = self.place_partitions(topic, partitions, assignment)? else {
            return Ok(Arc::clone(topic));
        };
        self.propose_command(command(Command::AddPartitions(add))).await?;

        self.wait_for_leaders(name).await
    }

    /// Chooses the nodes of the partitions that a topic lacks. Returns `None` if it lacks none.
    pub(super) fn place_partitions(
        &self,
        topic: &TopicView,
        partitions: u32,
        assignment: Vec<Vec<NodeId>>,
    ) -> Result<Option<internal::AddPartitions>, BrokerError> {
        let name = topic.name.as_str();
        let current = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        let added = check_partitions(topic, partitions)?;
        if added == 0 {
            return Ok(None);
        }
        if !assignment.is_empty() && assignment.len() != added as usize {
            let why = format!("topic '{name}' has {current} partitions now; refresh and retry");
            return Err(Argument::Partitions.error(why));
        }
        self.check_partitions_limit(added)?;
        let state = self.cluster_state();
        let replica_counts =
            topic.partitions.iter().map(|partition| partition.target_nodes().count());
        let replicas = replica_counts.max().unwrap_or(1).clamp(1, state.active().count());
        let placements = state.place(&topic.partitions, added as usize, replicas, &assignment);
        self.check_open_files(&placements)?;
        Ok(Some(internal::AddPartitions {
            name: name.to_owned(),
            id: topic.id.clone(),
            partitions: current,
            placements,
        }))
    }

    /// Rejects new partitions for which one of their nodes has too few descriptors. The limits of
    /// nodes that are down, or run an older version, are unknown.
    pub(super) fn check_open_files(
        &self,
        placed: &[PartitionPlacement],
    ) -> Result<(), BrokerError> {
        let mut added: BTreeMap<NodeId, usize> = BTreeMap::new();
        placed
            .iter()
            .flat_map(|it| &it.nodes)
            .for_each(|node| *added.entry(*node).or_default() += 1);
        let state = self.cluster_state();
        let total = |node: NodeId| {
            let counts = state.metadata.topics.partition_counts(node);
            Some(counts.replicas.max(counts.target_replicas) + added.get(&node)?)
        };
        if let Some(replicas) = total(self.id()) {
            open_files::check_fit(self.file_demand_with(replicas))?;
        }
        for node in state.nodes.iter().filter(|node| node.id != self.id()) {
            if let Some((replicas, max)) =
                total(node.id).zip(node.replicas_max).filter(|(it, max)| it > max)
            {
                return Err(Argument::Partitions.error(format!(
                    "node {} would have {replicas} partitions, but its limit on open files allows only {max}: raise the \
                     limit (ulimit -Hn, LimitNOFILE=) or use fewer partitions",
                    node.id
                )));
            }
        }
        Ok(())
    }

    fn check_limits(&self, partitions: u32) -> Result<(), BrokerError> {
        let limit = self.inner.config.topics_max;
        let topics = self.metadata().topics.len();
        if topics >= usize::try_from(limit).unwrap_or(usize::MAX) {
            return Err(CapacityLimit::Topics.exceeded(limit.to_string()));
        }
        self.check_partitions_limit(partitions)
    }

    /// Fails if the cluster cannot have `added` more partitions.
    pub fn check_partitions_limit(&self, added: u32) -> Result<(), BrokerError> {
        let limit = self.inner.config.partitions_max;
        let total = self.metadata().topics.partition_count() as u64 + u64::from(added);
        if total > u64::from(limit) {
            return Err(CapacityLimit::Partitions.exceeded(limit.to_string()));
        }
        Ok(())
    }

    async fn wait_for_leaders(&self, name: &str) -> Result<Arc<TopicView>, BrokerError> {
        let mut view = self.watch_shared_view();
        let all_have_leaders = view.wait_for(|view| {
            view.topics.get(name).is_some_and(|topic| {
                topic.partitions.iter().all(|p| view.leaders.contains_key(&p.group))
            })
        });
        let all_announced = async {
            drop(all_have_leaders.await);
            // A local replica can learn of its leader before the leader's announcement arrives.
            while !self.has_in_sync_sets(name) {
                tokio::time::sleep(ANNOUNCEMENT_POLL_INTERVAL).await;
            }
        };
        // The topic exists even if its leaders take longer; clients try again.
        let _ = tokio::time::timeout(LEADERS_TIMEOUT, all_announced).await;
        let topic = self.shared_view().topics.get(name).cloned();
        topic.ok_or_else(|| BrokerError::UnknownTopic { topic: name.to_owned() })
    }

    /// Whether a producer may have written to a log of `topic` that was since deleted or truncated.
    pub fn may_have_lost_producer(&self, topic: &str, producer_id: i64) -> bool {
        self.metadata().may_have_lost_producer(topic, producer_id)
    }

    /// Returns the cluster-wide settings that Kafka's tools can change.
    pub fn cluster_config(&self) -> ClusterConfig {
        self.metadata().cluster_config.clone()
    }

    /// Records that a partition is about to be truncated to `end_offset`, so that coordinators
    /// rewind committed offsets before new events reuse them. Does nothing during an upgrade.
    pub(crate) async fn record_recovery(
        &self,
        group_id: GroupId,
        leader_epoch: u64,
        end_offset: u64,
        gaps: Vec<highwater_wire::v1::LostOffsets>,
    ) -> Result<(), BrokerError> {
        let record = internal::RecordRecovery {
            group_id,
            leader_epoch,
            end_offset,
            gaps,
            has_all_gaps: true,
        };
        self.propose_command(command(Command::RecordRecovery(record))).await.map(drop)
    }

    /// Records a salvage's gap that a restore or a mirror copies, so that health can name the groups
    /// that will pass it.
    pub async fn record_copied_gap(
        &self,
        group_id: GroupId,
        end_offset: i64,
    ) -> Result<(), BrokerError> {
        if self.metadata().feature_level < feature_level::COPIED_GAPS {
            return Ok(());
        }
        let gap = internal::RecordCopiedGap { group_id, end_offset };
        self.propose_command(command(Command::RecordCopiedGap(gap))).await.map(drop)
    }
}

/// Returns how many partitions to add to reach `requested`. Fails if the topic already has more.
pub fn check_partitions(topic: &TopicView, requested: u32) -> Result<u32, BrokerError> {
    let current = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
    requested.checked_sub(current).ok_or_else(|| {
        Argument::Partitions.error(format!(
            "topic '{}' has {current} partitions; the count cannot be reduced, because events would be lost",
            topic.name
        ))
    })
}

/// Returns the cluster feature level at which all nodes understand a command. A new command, or a
/// new field that a state machine must not ignore, requires a new level.
fn needed_level(command: &Command) -> u32 {
    match command {
        Command::CreateTopic(it) if it.follows_default_replicas => feature_level::DEFAULT_REPLICAS,
        Command::ConfirmReplicas(_) => feature_level::DEFAULT_REPLICAS,
        Command::RecordCopiedGap(_) => feature_level::COPIED_GAPS,
        Command::CreateQueue(it) if it.kept_filters.iter().any(|it| it.discards) => {
            feature_level::SAFE_QUEUES
        }
        Command::UpdateQueue(internal::UpdateQueue {
            kept: Some(internal::update_queue::Kept::Replace(list)),
            ..
        }) if list.filters.iter().any(|it| it.discards) => feature_level::SAFE_QUEUES,
        // A cluster needs these to reach the minimum level.
        Command::NodeStarted(_) | Command::RaiseFeatureLevel(_) | Command::RecoverMetadata(_) => 0,
        Command::AddPartitions(_)
        | Command::AdmitNode(_)
        | Command::ChangeAccess(_)
        | Command::ChangeMirror(_)
        | Command::ChangeRemoteOwnership(_)
        | Command::CreateMirror(_)
        | Command::CreateQueue(_)
        | Command::CreateTopic(_)
        | Command::DeleteQueue(_)
        | Command::DeleteTopic(_)
        | Command::DrainNode(_)
        | Command::EditAccess(_)
        | Command::EndLeases(_)
        | Command::FailMirroredTopic(_)
        | Command::FinishReassignment(_)
        | Command::ForgetRemoteTopic(_)
        | Command::ForgetTopics(_)
        | Command::GrantLease(_)
        | Command::JoinNode(_)
        | Command::LeaseProducerIds(_)
        | Command::MarkReplaced(_)
        | Command::ReassignPartition(_)
        | Command::ReassignPartitions(_)
        | Command::RecordRecovery(_)
        | Command::RecordRemoteUrl(_)
        | Command::RejectTopic(_)
        | Command::ReplaceMetadataReplica(_)
        | Command::RetireNode(_)
        | Command::SetBalancing(_)
        | Command::SetClusterConfig(_)
        | Command::SetGroupConfig(_)
        | Command::SetMaintenance(_)
        | Command::SetReplicationRates(_)
        | Command::SetVoters(_)
        | Command::UpdateQueue(_)
        | Command::UpdateTopic(_) => feature_level::MIN,
    }
}

/// Fails if the command needs a higher feature level than `cluster`.
pub(super) fn check_level(command: &MetadataCommand, cluster: u32) -> Result<(), BrokerError> {
    let needed = command.command.as_ref().map_or(0, needed_level);
    check_feature_level("this operation", needed, cluster)
}

/// Wraps a command in the current envelope version.
pub fn command(command: Command) -> MetadataCommand {
    MetadataCommand { version: 1, command: Some(command), ..MetadataCommand::default() }
}

/// Converts a rejection by the state machine into a client error.
pub(super) fn outcome_to_result(
    outcome: MetadataOutcome,
    command: &MetadataCommand,
) -> Result<MetadataOutcome, BrokerError> {
    let topic = match &command.command {
        Some(Command::CreateTopic(create)) => create.name.clone(),
        Some(Command::UpdateTopic(update)) => update.name.clone(),
        Some(Command::DeleteTopic(delete)) => delete.name.clone(),
        Some(Command::AddPartitions(add)) => add.name.clone(),
        Some(Command::ConfirmReplicas(name)) => name.clone(),
        Some(Command::CreateQueue(create)) => create.topic.clone(),
        _ => String::new(),
    };
    let reason = Reason::from_wire(&outcome.reason);
    if let Some(kind) = MirrorErrorKind::from_reason(reason) {
        return Err(kind.error(outcome.message));
    }
    if let Some(kind) = Argument::from_code(&outcome.reason) {
        return Err(BrokerError::Argument { kind, field: outcome.field, why: outcome.message });
    }
    // The state machine also has codes that no client sees.
    match (reason, outcome.reason.as_str()) {
        (_, "") => Ok(outcome),
        (Reason::TopicExists, _) => Err(BrokerError::TopicExists { topic }),
        (Reason::UnknownTopic, _) => Err(BrokerError::UnknownTopic { topic }),
        (_, "REGISTRY_FULL") => {
            Err(BrokerError::Overloaded { what: "the service registry", limit: outcome.message })
        }
        (_, "TOO_MANY_TOPICS") => Err(CapacityLimit::Topics.exceeded(outcome.message)),
        (_, "TOO_MANY_PARTITIONS") => Err(CapacityLimit::Partitions.exceeded(outcome.message)),
        (_, "TOO_MANY_QUEUES") => Err(CapacityLimit::Queues.exceeded(outcome.message)),
        (_, "TOO_MANY_TOPIC_QUEUES") => Err(CapacityLimit::TopicQueues.exceeded(outcome.message)),
        (Reason::QueueExists, _) => Err(QueueErrorKind::Exists.error(outcome.message)),
        (Reason::UnknownQueue, _) => Err(QueueErrorKind::Unknown.error(outcome.message)),
        (Reason::NotAuthenticated, _) => {
            Err(BrokerError::NotAuthenticated { why: outcome.message })
        }
        (Reason::NotAllowed, _) => Err(BrokerError::NotAllowed { why: outcome.message }),
        (Reason::NotReady, _) | (_, REQUEST_EXPIRED) => {
            Err(BrokerError::NotReady { why: outcome.message })
        }
        _ if !outcome.field.is_empty() => {
            Err(BrokerError::InvalidArgument { field: outcome.field, why: outcome.message })
        }
        _ => Err(BrokerError::InvalidArgument {
            field: outcome.reason.to_lowercase(),
            why: outcome.message,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::metadata::outcome;

    /// Returns the error of a node that receives this outcome from the metadata leader.
    fn received(outcome: &MetadataOutcome) -> BrokerError {
        let outcome = MetadataOutcome::decode(&*outcome.encode_to_vec()).unwrap();
        outcome_to_result(outcome, &MetadataCommand::default()).unwrap_err()
    }

    #[test]
    fn rejection_keeps_its_kind_however_it_is_worded() {
        for kind in Argument::ALL {
            for field in ["reworded", "config 'retention.ms'", ""] {
                let error = BrokerError::Argument { kind, field: field.into(), why: "bad".into() };
                let error = received(&outcome(Err(error)));
                assert_eq!(Argument::from_error(&error), Some(kind));
                assert_eq!(error.to_string(), format!("{field}: bad"));
            }
        }
        for kind in [CapacityLimit::Queues, CapacityLimit::TopicQueues] {
            let error = received(&outcome(Err(kind.exceeded("5".to_owned()))));
            assert_eq!(CapacityLimit::from_error(&error), Some(kind));
        }
    }

    #[test]
    fn rejection_has_the_field_that_older_nodes_parse() {
        for (error, field) in [
            (Argument::TopicConfig.error("bad"), "config"),
            (Argument::TopicConfig.error_for("retention.ms", "bad"), "config 'retention.ms'"),
            (Argument::TopicName.error_for("a b", "bad"), "topic name 'a b'"),
            (Argument::MissingCredential.error("bad"), "credential"),
        ] {
            let outcome = outcome(Err(error));
            assert_eq!((outcome.field.as_str(), outcome.message.as_str()), (field, "bad"));
        }
    }

    #[test]
    fn only_the_commands_of_the_migration_reach_an_old_state_machine() {
        let raise = command(Command::RaiseFeatureLevel(internal::RaiseFeatureLevel::default()));
        check_level(&raise, 3).unwrap();
        let grant = command(Command::GrantLease(internal::GrantLease::default()));
        assert!(check_level(&grant, feature_level::MIN - 1).unwrap_err().is_retriable());
        check_level(&grant, feature_level::MIN).unwrap();
    }

    #[test]
    fn command_waits_until_all_nodes_support_it() {
        let confirm = command(Command::ConfirmReplicas("orders".into()));
        let why = check_level(&confirm, feature_level::MIN).unwrap_err().to_string();
        assert!(why.contains("feature level 10"), "{why}");
        check_level(&confirm, feature_level::DEFAULT_REPLICAS).unwrap();
    }
}
