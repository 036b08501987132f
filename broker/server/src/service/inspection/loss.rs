//! Previews what a change would destroy. Nothing is cached, and nothing is changed.

mod consumers;
mod cut;
mod moves;
mod queue_settings;
mod warnings;

use std::collections::BTreeMap;
use std::ops::Range;

use futures::FutureExt;
use highwater_wire::v1;
use highwater_wire::v1::loss_service_preview_request::Change as ConsumerChange;
use highwater_wire::v1::preview_loss_request::Change;

use self::cut::Cut;
use super::{InspectionService, in_time};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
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
        }
    }
}

impl InspectionService {
    /// Reports what `change` would destroy. It requires `see` on the resource, except that an
    /// update requires its own permissions.
    pub(crate) async fn preview_loss(
        &self,
        principal: &Principal,
        change: impl Into<Option<Change>>,
    ) -> Result<v1::PreviewLossResponse, CallError> {
        self.authorizer.check_authenticated(principal)?;
        let preview = match change.into().ok_or_else(|| invalid("change", "is missing"))? {
            Change::DeleteTopic(name) => self.topic_deletion(principal, &name).boxed().await?,
            Change::TrimTopic(trim) => self.topic_trim(principal, &trim).boxed().await?,
            Change::DeleteQueue(name) => self.queue_deletion(principal, &name).boxed().await?,
            Change::DeleteGroup(name) => self.group_deletion(principal, &name).boxed().await?,
            Change::UpdateTopic(request) => {
                let plan = self.topics.begin_update(principal, request).await?.plan().await?;
                return Ok(self.preview_update(principal, &plan).boxed().await?);
            }
        };
        Ok(preview.into())
    }

    /// Reports what a change of a queue or a group would destroy. It requires the change's
    /// permissions, except that a reset requires only `see` on the group and the topic.
    pub(crate) async fn preview_consumer_loss(
        &self,
        principal: &Principal,
        change: impl Into<Option<ConsumerChange>>,
    ) -> Result<v1::PreviewLossResponse, CallError> {
        self.authorizer.check_authenticated(principal)?;
        let change: Option<ConsumerChange> = change.into();
        let preview = match change {
            Some(ConsumerChange::CreateQueue(request)) => {
                self.queue_creation(principal, request).boxed().await?
            }
            Some(ConsumerChange::UpdateQueue(request)) => {
                self.queue_update(principal, request).boxed().await?
            }
            Some(ConsumerChange::SeekQueue(request)) => {
                self.queue_seek(principal, &request).boxed().await?
            }
            Some(ConsumerChange::ResetOffsets(request)) => {
                self.offset_reset(principal, &request).boxed().await?
            }
            _ => return Err(invalid("change", "is missing").into()),
        };
        Ok(preview.into())
    }

    /// Reports what a planned update of a topic would destroy.
    pub(crate) async fn preview_update(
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
                // Which events compaction will remove is not known in advance.
                let deleted = deleted_offsets.get(&partition).filter(|_| !deletion.compacts_sooner);
                let range = log.zip(deleted).map(|(log, deleted)| {
                    log.start..log.start.saturating_add_unsigned(*deleted).min(log.end)
                });
                (partition, range)
            });
            let cut = Cut { topic: &topic, ranges: ranges.collect(), deletes_topic: false };
            preview = self.preview_cut(principal, &cut).await;
        }
        if planned.partitions as usize > topic.partitions.len() {
            preview.losses.extend(self.order_losses(principal, &topic));
        }
        let effect = deletion.summary().unwrap_or_else(|| "deletes no records".to_owned());
        preview.summary = format!("{effect} in topic '{}'", topic.name);
        let is_partial = deletion.unknown_partitions > 0 || deletion.compacts_sooner;
        preview.events = Count::new(deletion.records, is_partial);
        Ok(preview.into())
    }

    /// Describes what adding partitions to `topic` does to its queues.
    pub(crate) fn growth_warnings(&self, principal: &Principal, topic: &str) -> Vec<String> {
        let Ok(topic) = self.node.topic(topic, "") else { return Vec::new() };
        self.order_losses(principal, &topic).into_iter().map(|it| it.message.text()).collect()
    }

    fn order_losses(&self, principal: &Principal, topic: &TopicView) -> Vec<Finding> {
        let predicate = "can deliver a key's events out of order or at the same time, unless \
                         publishers are stopped and it is drained before partitions are added";
        let queues = self.visible_queues(principal, topic);
        let ordered = queues.iter().filter(|queue| queue.settings.order != QueueOrder::None);
        ordered
            .map(|it| Finding::about(Kind::KeyOrder, Resource::Queue(&it.name), predicate))
            .collect()
    }

    async fn topic_deletion(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Preview, BrokerError> {
        let topic = self.partitions.topic_for(principal, name)?;
        reject_internal_topic(name)?;
        let cut =
            Cut { topic: &topic, ranges: self.logs(principal, &topic).await, deletes_topic: true };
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
        let cut = Cut { topic: &topic, ranges, deletes_topic: false };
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
