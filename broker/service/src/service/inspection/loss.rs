//! Previews what a change would destroy. Nothing is cached, and nothing is changed.

mod consumers;
mod cut;
mod moves;
mod queue_settings;
pub(super) mod warnings;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures::FutureExt;
use highwater_wire::v1;
use highwater_wire::v1::loss_service_preview_request::Change as ConsumerChange;
use highwater_wire::v1::preview_loss_request::Change;

use self::cut::{Cut, Holds};
use super::{InspectionService, in_time};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster::topic_config::TopicConfig;
use crate::cluster::{QueueOrder, TopicView};
use crate::error::BrokerError;
use crate::findings::{Count, Finding, Kind, sort};
use crate::service::error::invalid;
use crate::service::topics::deletion::check_trimmable;
use crate::service::{CallError, UpdatePlan, offset_range, reject_internal_topic};

/// What a change would destroy.
#[derive(Default)]
struct Preview {
    summary: String,
    events: Count,
    losses: Vec<Finding>,
    notes: Vec<String>,
}

impl From<Preview> for v1::PreviewLossResponse {
    fn from(Preview { summary, events, mut losses, notes }: Preview) -> Self {
        sort(&mut losses);
        Self {
            summary,
            events: (!events.is_partial).then_some(events.known),
            is_complete: !events.is_partial && losses.iter().all(|it| it.message.is_complete()),
            losses: losses.iter().filter_map(|it| it.message.to_entry()).collect(),
            notes,
            id: String::new(),
        }
    }
}

impl Preview {
    fn of(self, id: String) -> v1::PreviewLossResponse {
        v1::PreviewLossResponse { id, ..self.into() }
    }
}

impl InspectionService {
    fn topic_id(&self, name: &str) -> String {
        self.node.topic(name, "").map(|it| it.id.clone()).unwrap_or_default()
    }

    fn queue_id(&self, name: &str) -> String {
        self.queue_service.queue(name, 0).map(|it| it.id.to_string()).unwrap_or_default()
    }

    /// Reports what `change` would destroy. It requires `see` on the resource, except that an
    /// update requires its own permissions.
    pub async fn preview_loss(
        &self,
        principal: &Principal,
        change: impl Into<Option<Change>>,
    ) -> Result<v1::PreviewLossResponse, CallError> {
        self.authorizer.check_authenticated(principal)?;
        Ok(match change.into().ok_or_else(|| invalid("change", "is missing"))? {
            Change::DeleteTopic(name) => {
                self.topic_deletion(principal, &name).boxed().await?.of(self.topic_id(&name))
            }
            Change::TrimTopic(trim) => {
                self.topic_trim(principal, &trim).boxed().await?.of(self.topic_id(&trim.topic))
            }
            Change::DeleteQueue(name) => {
                self.queue_deletion(principal, &name).boxed().await?.of(self.queue_id(&name))
            }
            Change::DeleteGroup(name) => {
                self.group_deletion(principal, &name).boxed().await?.into()
            }
            Change::UpdateTopic(request) => {
                let plan = self.topics.begin_update(principal, request).await?.plan().await?;
                self.preview_update(principal, &plan).boxed().await?
            }
        })
    }

    /// Reports what a change of a queue or a group would destroy. It requires the change's
    /// permissions, except that a reset requires only `see` on the group and the topic.
    pub async fn preview_consumer_loss(
        &self,
        principal: &Principal,
        change: impl Into<Option<ConsumerChange>>,
    ) -> Result<v1::PreviewLossResponse, CallError> {
        self.authorizer.check_authenticated(principal)?;
        let change: Option<ConsumerChange> = change.into();
        Ok(match change {
            Some(ConsumerChange::CreateQueue(request)) => {
                self.queue_creation(principal, request).boxed().await?.into()
            }
            Some(ConsumerChange::UpdateQueue(request)) => {
                let id = self.queue_id(&request.name);
                self.queue_update(principal, request).boxed().await?.of(id)
            }
            Some(ConsumerChange::SeekQueue(request)) => self
                .queue_seek(principal, &request)
                .boxed()
                .await?
                .of(self.queue_id(&request.queue)),
            Some(ConsumerChange::ResetOffsets(request)) => self
                .offset_reset(principal, &request)
                .boxed()
                .await?
                .of(self.topic_id(&request.topic)),
            _ => return Err(invalid("change", "is missing").into()),
        })
    }

    /// Reports what a planned update of a topic would destroy.
    pub async fn preview_update(
        &self,
        principal: &Principal,
        plan: &UpdatePlan,
    ) -> Result<v1::PreviewLossResponse, BrokerError> {
        let UpdatePlan { planned, deletion, deleted_offsets, .. } = plan;
        let topic = self.node.topic(&planned.name, &planned.id)?;
        let mut preview = Preview::default();
        if deletion.is_destructive()
            && self.authorizer.may_see(principal, Resource::Topic(&topic.name))
        {
            let logs = self.logs(principal, &topic).await.into_iter();
            let ranges = logs.map(|(partition, log)| {
                // Compaction may remove any event.
                let deleted = if deletion.compacts_sooner {
                    Some(&u64::MAX)
                } else {
                    deleted_offsets.get(&partition)
                };
                let range = log.zip(deleted).map(|(log, deleted)| {
                    log.start..log.start.saturating_add_unsigned(*deleted).min(log.end)
                });
                (partition, range)
            });
            // With the planned settings, the counts of a compacted topic are upper bounds.
            let topic =
                Arc::new(TopicView { config: planned.config.clone(), ..TopicView::clone(&topic) });
            let cut = Cut {
                topic: &topic,
                ranges: ranges.collect(),
                deletes_topic: false,
                holds: Holds::under(&TopicConfig::read(&topic.config), None),
            };
            preview = self.preview_cut(principal, &cut).await;
        }
        if deletion.records > 0 {
            let note = "an event is deleted together with its segment, so it can stay until the segment's newest event exceeds the limit too, and while a queue holds it or it is a waiting dead letter";
            preview.notes.push(note.to_owned());
        }
        let mut effects = Vec::from_iter(deletion.summary());
        if planned.partitions as usize > topic.partitions.len() {
            let losses = self.growth_losses(principal, &topic).await;
            effects
                .extend((!losses.is_empty()).then(|| "moves keys to other partitions".to_owned()));
            preview.losses.extend(losses);
        }
        let effect = if effects.is_empty() {
            "deletes no records".to_owned()
        } else {
            effects.join(", and ")
        };
        preview.summary = format!("{effect} in topic '{}'", topic.name);
        let is_partial = deletion.unknown_partitions > 0 || deletion.compacts_sooner;
        preview.events = Count::new(deletion.records, is_partial);
        Ok(preview.of(topic.id.clone()))
    }

    /// Finds what relies on a key staying in its partition.
    async fn growth_losses(&self, principal: &Principal, topic: &TopicView) -> Vec<Finding> {
        let (view, resource) = (self.node.shared_view(), Resource::Topic(&topic.name));
        let reordering = "can deliver a key's events out of order or at the same time, unless \
                          publishers are stopped and it is drained before partitions are added";
        let ordered = view
            .queues
            .of_topic(&topic.id)
            .iter()
            .filter(|it| it.settings.order != QueueOrder::None);
        let (visible, hidden): (Vec<_>, Vec<_>) =
            ordered.partition(|it| self.authorizer.may_see(principal, Resource::Queue(&it.name)));
        let mut losses = Vec::from_iter(
            visible
                .iter()
                .map(|it| Finding::about(Kind::KeyOrder, Resource::Queue(&it.name), reordering)),
        );
        if !hidden.is_empty() {
            losses.push(Finding::new(
                Kind::KeyOrder,
                resource,
                format!("a queue that you may not see {reordering}"),
            ));
        }
        if TopicConfig::read(&topic.config).compact {
            let logs = self.logs(principal, topic).await;
            if !logs.values().all(|log| log.as_ref().is_some_and(Range::is_empty)) {
                let predicate = "is compacted, so a key that moves keeps its old value in its old partition, \
                                 where no later value or tombstone replaces it";
                losses.push(Finding::about(Kind::KeyOrder, resource, predicate));
            }
        }
        losses
    }

    async fn topic_deletion(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Preview, BrokerError> {
        let topic = self.partitions.topic_for(principal, name)?;
        reject_internal_topic(name)?;
        let cut = Cut {
            topic: &topic,
            ranges: self.logs(principal, &topic).await,
            deletes_topic: true,
            holds: Holds::Ignored,
        };
        let (mut preview, (schedules, pending), subjects) = futures::join!(
            self.preview_cut(principal, &cut),
            self.pending_schedules(name),
            self.subjects(name)
        );
        let events = preview.events.number();
        preview.summary =
            format!("deletes topic '{name}', its settings and all its events: {events}");
        if !schedules.is_zero() {
            let text = format!("{pending} will fail");
            let finding = Finding::new(Kind::PendingSchedules, Resource::Topic(name), text);
            preview.losses.push(finding.count(schedules).command("schedule list --topic="));
        }
        for subject in ["key", "value"].map(|part| format!("{name}-{part}")) {
            if subjects.as_ref().is_some_and(|it| it.contains(&subject))
                && self.authorizer.may_read_subject(principal, &subject)
            {
                preview.notes.push(format!(
                    "subject '{subject}' is kept, and applies to a new topic of this name"
                ));
            }
        }
        Ok(preview)
    }

    async fn topic_trim(
        &self,
        principal: &Principal,
        v1::TopicTrim { topic: name, before_offsets }: &v1::TopicTrim,
    ) -> Result<Preview, BrokerError> {
        let topic = self.partitions.topic_for(principal, name)?;
        reject_internal_topic(name)?;
        self.node.check_writable(name)?;
        check_trimmable(&topic)?;
        let (logs, mut ranges) = (self.logs(principal, &topic).await, BTreeMap::new());
        for (&partition, &before) in before_offsets {
            let Some(log) = logs.get(&partition).filter(|_| before >= 0) else {
                let why = format!("topic '{name}' has no position {partition}:{before}");
                return Err(BrokerError::InvalidArgument { field: "before".to_owned(), why });
            };
            ranges.insert(partition, log.as_ref().map(|log| log.start..before.min(log.end)));
        }
        let cut = Cut { topic: &topic, ranges, deletes_topic: false, holds: Holds::Ignored };
        let (mut preview, (schedules, pending)) =
            futures::join!(self.preview_cut(principal, &cut), self.pending_schedules(name));
        let partitions = match before_offsets.keys().next() {
            _ if before_offsets.len() == logs.len() => String::new(),
            Some(only) if before_offsets.len() == 1 => format!("partition {only} of "),
            _ => format!("{} partitions of ", before_offsets.len()),
        };
        preview.summary =
            format!("deletes {} from {partitions}topic '{name}'", preview.events.of("event"));
        if schedules.known > 0 {
            preview.notes.push(format!("{pending} will still be published"));
        }
        Ok(preview)
    }

    /// Returns the offsets that each partition holds; `None` if its leader did not respond.
    async fn logs(
        &self,
        principal: &Principal,
        topic: &TopicView,
    ) -> BTreeMap<u32, Option<Range<i64>>> {
        let mut logs: BTreeMap<_, _> =
            (0..).take(topic.partitions.len()).map(|it| (it, None)).collect();
        let described = in_time(self.partitions.get_topic(principal, &topic.name)).await;
        for partition in described.iter().flat_map(|it| &it.partitions) {
            logs.entry(partition.partition).and_modify(|log| *log = offset_range(partition));
        }
        logs
    }

    /// Warns a caller who may not see every consumer, without revealing whether there are others.
    fn visibility_note(&self, principal: &Principal) -> Option<String> {
        let is_allowed = |all| self.authorizer.is_allowed(principal, Operation::DESCRIBE, all);
        let sees_all = is_allowed(Resource::Group("*")) && is_allowed(Resource::Queue("*"));
        (!sees_all).then(|| "groups and queues that you may not see are not listed".to_owned())
    }
}
