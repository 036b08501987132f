//! Lists topics, and changes their configuration and partition count.

use std::collections::BTreeMap;

use std::sync::Arc;

use highwater_wire::deletion::Deletion;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::v1::topic_service_plan_request::Change;
use highwater_wire::{internal, v1};

use super::TopicService;
use super::creation::split;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster::QueueOrder;
use crate::cluster::SharedView;
use crate::cluster::topic_config::TieringConfig;
use crate::cluster::{self, Node, TopicView, topic_config};
use crate::error::{Argument, BrokerError};
use crate::service::partitions::describe::DescribeFor;
use crate::service::{NodeId, count, is_internal, reject_internal_topic, replication_factor};

/// Returns a topic's entry in a topic list.
pub(crate) fn summary(view: &SharedView, topic: &TopicView) -> v1::TopicSummary {
    v1::TopicSummary {
        name: topic.name.clone(),
        id: topic.id.clone(),
        partitions: count(topic.partitions.len()),
        replication_factor: replication_factor(topic),
        config: topic.config.clone(),
        follows_default_replicas: view.follows_default_replicas(&topic.name),
    }
}

/// An authorized update of a topic that has not been applied yet.
pub struct TopicUpdate<'a> {
    service: &'a TopicService,
    principal: &'a Principal,
    node: Node,
    request: v1::TopicServiceUpdateRequest,
}

/// The effect that an update would have.
pub struct UpdatePlan {
    /// The topic now; `None` if the principal may not see its configuration.
    pub current: Option<v1::TopicSummary>,
    /// The topic after the update. If `current` is `None`, its configuration holds only the keys
    /// that the update sets.
    pub planned: v1::TopicSummary,
    pub deletion: Deletion,
    /// How many of its oldest offsets each partition would lose, where that is known.
    pub(in crate::service) deleted_offsets: BTreeMap<u32, u64>,
}

impl TopicUpdate<'_> {
    /// The topic's current number of partitions, and its replication factor.
    pub fn size(&self) -> Result<(usize, u32), BrokerError> {
        let topic = self.service.partitions.known_topic(&self.request.name)?;
        Ok((topic.partitions.len(), replication_factor(&topic)))
    }

    /// Whether the topic has a queue that delivers in order.
    pub fn has_ordered_queue(&self) -> bool {
        let view = self.service.node.shared_view();
        let queues =
            view.topics.get(&self.request.name).map(|topic| view.queues.of_topic(&topic.id));
        queues.unwrap_or_default().iter().any(|queue| queue.settings.order != QueueOrder::None)
    }

    /// Validates the update without applying it.
    pub async fn plan(&self) -> Result<UpdatePlan, BrokerError> {
        let Self { service, principal, .. } = *self;
        let mut request = self.request.clone();
        let topic = service.check_update(&mut request)?;
        let mut planned = summary(&service.node.shared_view(), &topic);
        if request.partitions > planned.partitions {
            service.node.check_partitions_limit(request.partitions - planned.partitions)?;
        }
        planned.partitions = planned.partitions.max(request.partitions);
        planned.config = topic_config::changed(&topic.config, &request.set, &request.unset);
        let (deletion, deleted_offsets) =
            service.preview_deletion(principal, &topic, &planned.config).await;
        service.check_mirror_keeps_records(&topic, &deletion)?;
        let current = service
            .authorizer
            .may_see_config(principal, &topic.name)
            .then(|| summary(&service.node.shared_view(), &topic));
        if current.is_none() {
            planned.config = request.set;
        }
        Ok(UpdatePlan { current, planned, deletion, deleted_offsets })
    }

    /// Applies the update, and returns a warning if it deletes records.
    pub async fn apply(self) -> Result<Option<String>, BrokerError> {
        self.service.apply_update(self.principal, &self.node, self.request, Vec::new()).await
    }

    /// Applies the update, with the first nodes of each new partition.
    pub async fn apply_assigned(self, assignment: Vec<Vec<NodeId>>) -> Result<(), BrokerError> {
        self.service
            .apply_update(self.principal, &self.node, self.request, assignment)
            .await
            .map(drop)
    }
}

impl TopicService {
    /// The topics that `principal` may see, by name.
    pub fn list(
        &self,
        principal: &Principal,
        include_internal: bool,
    ) -> Result<Vec<v1::TopicSummary>, BrokerError> {
        let cluster = self.cluster.current_cluster(principal)?;
        let topics = cluster.topics().filter(|it| include_internal || !is_internal(&it.name));
        let view = self.node.shared_view();
        let summaries = topics.map(|topic| {
            let mut summary = summary(&view, topic);
            if !self.authorizer.may_see_config(principal, &topic.name) {
                summary.config.clear();
            }
            summary
        });
        Ok(summaries.collect())
    }

    /// Requires ALTER on the topic to add partitions, and ALTER_CONFIGS for anything else.
    pub async fn begin_update<'a>(
        &'a self,
        principal: &'a Principal,
        request: v1::TopicServiceUpdateRequest,
    ) -> Result<TopicUpdate<'a>, BrokerError> {
        let changes_config = !request.set.is_empty() || !request.unset.is_empty();
        let operations: &[Operation] = match (request.partitions > 0, changes_config) {
            (true, true) => &[Operation::ALTER_CONFIGS, Operation::ALTER],
            (true, false) => &[Operation::ALTER],
            (false, _) => &[Operation::ALTER_CONFIGS],
        };
        let node = self.authorizer.authorize_on_topic(principal, operations, &request.name).await?;
        Ok(TopicUpdate { service: self, principal, node, request })
    }

    /// Returns the changed topic, and a warning if the change deletes records.
    pub async fn update(
        &self,
        principal: &Principal,
        request: v1::TopicServiceUpdateRequest,
    ) -> Result<(v1::Topic, Option<String>), BrokerError> {
        let (name, adds_partitions) = (request.name.clone(), request.partitions > 0);
        let warning = self.begin_update(principal, request).await?.apply().await?;
        let topic = self.node.topic(&name, "")?;
        let mut described = match adds_partitions {
            true => self.partitions.describe_started(principal, &topic).await,
            false => {
                self.partitions.describe_permitted(principal, &topic, DescribeFor::Health).await
            }
        };
        // ALTER_CONFIGS does not imply DESCRIBE.
        if !self.authorizer.may_see(principal, Resource::Topic(&name)) {
            described.partitions.clear();
        }
        Ok((described, warning))
    }

    /// Validates a change, and returns the resulting topic and the records that it would delete.
    /// Requires the same permission as the change.
    pub async fn plan(
        &self,
        principal: &Principal,
        change: Change,
    ) -> Result<(v1::TopicSummary, Deletion), BrokerError> {
        match change {
            Change::Create(request) => {
                let (name, topic) = split(request);
                let planned = self.begin_creation(principal, &name).await?.plan(topic)?;
                Ok((planned, Deletion::default()))
            }
            Change::Update(request) => {
                let plan = self.begin_update(principal, request).await?.plan().await?;
                Ok((plan.planned, plan.deletion))
            }
        }
    }

    /// Validates an update and normalizes its values. Returns the topic as it is now.
    pub(in crate::service) fn check_update(
        &self,
        request: &mut v1::TopicServiceUpdateRequest,
    ) -> Result<Arc<TopicView>, BrokerError> {
        reject_internal_topic(&request.name)?;
        let topic = self.node.topic(&request.name, "")?;
        self.check_update_of(&topic, request)?;
        Ok(topic)
    }

    /// Validates an update of this version of a topic, and normalizes its values.
    pub(in crate::service) fn check_update_of(
        &self,
        topic: &TopicView,
        request: &mut v1::TopicServiceUpdateRequest,
    ) -> Result<(), BrokerError> {
        let v1::TopicServiceUpdateRequest { name, set, unset, partitions } = request;
        topic_config::check_and_normalize(set)?;
        topic_config::check_names(unset)?;
        if let Some(both) = unset.iter().find(|key| set.contains_key(*key)) {
            return Err(Argument::TopicConfig
                .error_for(both, "cannot be set and unset in the same request"));
        }
        topic_config::check_change(&topic.config, set, unset)?;
        topic_config::check_replicas(set, replication_factor(topic))?;
        topic_config::check_level(set, self.node.feature_level())?;
        let grows = *partitions > 0 && cluster::check_partitions(topic, *partitions)? > 0;
        if grows || !topic_config::is_local_change(&topic.config, set, unset) {
            self.node.check_writable(name)?;
        }
        let changed = topic_config::changed(&topic.config, set, unset);
        self.node.shared_view().tiering.check_change(topic, &changed)?;
        // A node that has lost its `[remote]` settings can still change a tiered topic.
        let has_store =
            self.config.remote.is_configured() || TieringConfig::read(&topic.config).is_enabled;
        topic_config::check_tiering(name, &changed, has_store)
    }

    /// Rejects an update that deletes a mirrored topic's records, which its mirror would not copy
    /// again. Of the settings that users may change there, only turning tiering off does that.
    fn check_mirror_keeps_records(
        &self,
        topic: &TopicView,
        deletion: &Deletion,
    ) -> Result<(), BrokerError> {
        let may_delete = deletion.records > 0 || deletion.unknown_partitions > 0;
        if !may_delete || !self.node.shared_view().mirrors.is_read_only(&topic.name) {
            return Ok(());
        }
        let effect = deletion.summary().unwrap_or_else(|| "may delete records".to_owned());
        Err(Argument::TopicConfig.error_for(
            "remote.storage.enable",
            format!(
                "turning it off {effect} in the mirrored topic '{}', and the mirror would not copy \
                 them again; stop the uploads with remote.log.copy.disable=true, or delete the \
                 topic here to copy it again without tiering",
                topic.name
            ),
        ))
    }

    /// Applies an update through the handle that its authorization returned. If it deletes records,
    /// a warning is logged and returned.
    pub(in crate::service) async fn apply_update(
        &self,
        principal: &Principal,
        node: &Node,
        mut request: v1::TopicServiceUpdateRequest,
        assignment: Vec<Vec<NodeId>>,
    ) -> Result<Option<String>, BrokerError> {
        // Validate both parts before either is applied.
        let before = self.check_update(&mut request)?;
        let change = describe_change(&before, &request);
        let v1::TopicServiceUpdateRequest { name, set, unset, partitions } = request;
        let planned = topic_config::changed(&before.config, &set, &unset);
        let (deletion, _) = Box::pin(self.preview_deletion(principal, &before, &planned)).await;
        self.check_mirror_keeps_records(&before, &deletion)?;
        let update =
            internal::UpdateTopic { name: name.clone(), set, unset, id: before.id.clone() };
        node.propose_command(cluster::command(Command::UpdateTopic(update))).await?;
        let summary = deletion.summary().filter(|_| deletion.is_destructive());
        let warning = summary.map(|summary| format!("the change {summary} in topic '{name}'"));
        if let Some(warning) = &warning {
            tracing::warn!(user = principal.name(), "{warning}");
        }
        if partitions > 0 {
            node.add_assigned_partitions(&name, partitions, assignment).await?;
        }
        self.authorizer.audit_change(principal, Resource::Topic(&name).to_string(), change);

        Ok(warning)
    }
}

/// The old and the new value of everything that an update changes, for the audit log.
fn describe_change(before: &TopicView, request: &v1::TopicServiceUpdateRequest) -> String {
    let was = |key: &String| before.config.get(key).map_or("default", String::as_str);
    let set = request.set.iter().map(|(key, value)| format!("{key} {} -> {value}", was(key)));
    let unset = request.unset.iter().filter(|key| before.config.contains_key(*key));
    let unset = unset.map(|key| format!("{key} {} -> default", was(key)));
    let (count, requested) = (before.partitions.len(), request.partitions);
    let grown = (requested > 0).then(|| format!("partitions {count} -> {requested}"));
    set.chain(unset).chain(grown).collect::<Vec<_>>().join(", ")
}
