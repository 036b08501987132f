//! What a queue's settings destroy when it is created or changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::PreviewRetentionRequest;
use highwater_wire::internal::count_messages::Selection;
use highwater_wire::v1::{self, position::At};

use super::Preview;
use super::consumers::letter_loss;
use super::cut::Cut;
use super::cut::Holds;
use crate::access::{Principal, Resource};
use crate::cluster::topic_config::TopicConfig;
use crate::cluster::{QueueRetention, QueueSettings, QueueView, TopicView};
use crate::findings::{Count, Finding, Kind};
use crate::service::CallError;
use crate::service::inspection::InspectionService;
use crate::service::queues::risks::{Risk, risks};

/// The offset before which each partition loses its events; `None` if that is not known.
type CutEnds = BTreeMap<u32, Option<i64>>;

impl Preview {
    /// Completes the summary with the events that `effect` deletes from `topic`.
    fn summarized(self, effect: &str, topic: &str) -> Self {
        let summary = match self.events.is_zero() {
            true => effect.to_owned(),
            false => {
                format!("{effect}, which deletes {} from topic '{topic}'", self.events.of("event"))
            }
        };
        Self { summary, ..self }
    }
}

impl InspectionService {
    pub(super) async fn queue_creation(
        &self,
        principal: &Principal,
        request: v1::QueueServiceCreateRequest,
    ) -> Result<Preview, CallError> {
        let check = v1::QueueServiceCreateRequest { validate_only: true, ..request.clone() };
        let is_new = self.queue_service.create(principal, check).await?.is_new;
        let settings = QueueSettings::parse(&request.name, &request.topic, &request.settings)?;
        let mut preview = Preview::default();
        if is_new && settings.retention == QueueRetention::Acknowledged {
            let topic = self.node.topic(&request.topic, "")?;
            let (mut ends, mut is_estimate) = (self.finished_by_all(&topic).await, false);
            for (partition, end) in &mut ends {
                let offset = request.start_offsets.get(partition).copied().map(At::Offset);
                let start = match offset.or(request.start.and_then(|start| start.at)) {
                    Some(At::End(_)) => Some(i64::MAX),
                    // The queue passes over the events before its first match.
                    _ if settings.filter.is_some() => None,
                    Some(At::TimestampMs(_)) => None,
                    Some(At::Offset(offset)) => Some(offset),
                    Some(At::Start(_)) | None => Some(0),
                };
                is_estimate |= start.is_none();
                *end = end.map(|end| end.min(start.unwrap_or(i64::MAX)));
            }
            preview = self.preview_prefixes(principal, &topic, &ends).await;
            preview.events.is_estimate |= is_estimate;
        }
        Ok(preview.summarized(&format!("creates queue '{}'", request.name), &request.topic))
    }

    pub(super) async fn queue_update(
        &self,
        principal: &Principal,
        request: v1::QueueServiceUpdateRequest,
    ) -> Result<Preview, CallError> {
        let check = v1::QueueServiceUpdateRequest { validate_only: true, ..request.clone() };
        self.queue_service.update(principal, check).await?;
        let queue = self.queue_service.queue(&request.name, 0)?;
        let new = queue.updated(&request.set, &request.unset)?.settings;
        let mut found = risks(&queue.settings, &new);
        // Setting the same filter again can discard the messages that were kept.
        if request.set.contains_key(QueueSettings::FILTER)
            && new.filter == queue.settings.filter
            && !queue.kept_filters.is_empty()
        {
            found.push(Risk::PassesOver);
        }
        let mut preview = Preview::default();
        if let Ok(topic) = self.queue_service.queue_topic(&queue) {
            for risk in found {
                let part = self.preview_risk(principal, &topic, &queue, &new, risk).await;
                preview.events = [preview.events, part.events].into_iter().sum();
                preview.losses.extend(part.losses);
                preview.notes.extend(part.notes);
            }
        }
        Ok(preview.summarized(&format!("changes queue '{}'", queue.name), &queue.topic))
    }

    async fn preview_risk(
        &self,
        principal: &Principal,
        topic: &Arc<TopicView>,
        queue: &Arc<QueueView>,
        new: &QueueSettings,
        risk: Risk,
    ) -> Preview {
        let count = Count::from(self.queue_service.count_at_risk(queue, new, risk).await);
        let losses = match risk {
            Risk::DeletesFinished => {
                let ends = self.finished_by_all(topic).await;
                return self.preview_prefixes(principal, topic, &ends).await;
            }
            Risk::ReleasesUnfinished => {
                return self.preview_release(principal, topic, queue, new.retention).await;
            }
            Risk::AbandonsLetters => Vec::from_iter(letter_loss(queue, count)),
            Risk::PassesOver => {
                let messages = count.of("waiting event");
                let predicate =
                    format!("passes over {messages} that the new filter does not match");
                message_loss(Kind::UnmatchedMessages, queue, count, &predicate)
            }
            Risk::Drops { .. } => {
                let messages = count.of("failing event");
                let predicate = format!("drops {messages} if the last delivery fails too");
                message_loss(Kind::FailingMessages, queue, count, &predicate)
            }
        };
        Preview { losses, ..Preview::default() }
    }

    /// Returns the offsets before which a topic's first queue with `retention=acknowledged` would
    /// delete its events. A further one deletes nothing more.
    async fn finished_by_all(&self, topic: &TopicView) -> CutEnds {
        let queues = self.node.shared_view().queues.of_topic(&topic.id).to_vec();
        if queues.iter().any(|it| it.settings.retention == QueueRetention::Acknowledged) {
            return CutEnds::new();
        }
        let mut ends: CutEnds = (0..)
            .take(topic.partitions.len())
            .map(|partition| (partition, Some(i64::MAX)))
            .collect();
        for described in self.queue_service.describe_progress(&queues).await {
            for (partition, end) in &mut ends {
                let reported = described.partitions.get(*partition as usize);
                let reported = reported.filter(|it| it.progress.is_some());
                *end = end.zip(reported).map(|(end, it)| end.min(it.first_unfinished_offset));
            }
        }
        ends
    }

    /// Previews what the topic's limits delete once `queue` holds its messages only as `retention`
    /// does. Other queues may hold them longer.
    async fn preview_release(
        &self,
        principal: &Principal,
        topic: &Arc<TopicView>,
        queue: &Arc<QueueView>,
        retention: QueueRetention,
    ) -> Preview {
        let config = TopicConfig::read(&topic.config);
        let mut preview = Preview::default();
        if config.delete {
            let is_held = retention == QueueRetention::Hold;
            let factor: u64 = if is_held { 2 } else { 1 };
            let limits = PreviewRetentionRequest {
                retention_ms: config.retention_ms.filter(|_| !is_held),
                retention_bytes: config.retention_bytes.map(|limit| limit.saturating_mul(factor)),
                ..Default::default()
            };
            let counted = self.topics.count_beyond_limits(topic, &limits).await;
            let deletes_nothing = counted.len() == topic.partitions.len()
                && counted.values().all(|it| it.records_deleted == 0);
            if !deletes_nothing {
                let end = |partition: u32, start: i64| {
                    Some(start.saturating_add_unsigned(counted.get(&partition)?.records_deleted))
                };
                preview = self
                    .preview_until(principal, topic, Holds::under(&config, Some(queue.id)), end)
                    .await;
                preview.events.is_estimate = true;
            }
        }
        if config.compact && retention == QueueRetention::Topic {
            let end = v1::Position { at: Some(At::End(v1::position::End {})) };
            let count = self.queue_service.count_waiting(queue, None, Selection::Before(end)).await;
            let count = Count { is_estimate: true, ..Count::from(count) };
            let predicate = format!("can lose {} to compaction", count.of("unfinished event"));
            preview.losses.extend(message_loss(Kind::UnfinishedMessages, queue, count, &predicate));
        }
        preview
    }

    /// Previews deleting the events before `ends`.
    async fn preview_prefixes(
        &self,
        principal: &Principal,
        topic: &Arc<TopicView>,
        ends: &CutEnds,
    ) -> Preview {
        if ends.values().all(|end| *end == Some(0)) {
            return Preview::default();
        }
        self.preview_until(principal, topic, Holds::Ignored, |partition, _| {
            *ends.get(&partition)?
        })
        .await
    }

    /// Previews deleting each partition's events before an offset, which `end` derives from the
    /// partition and its log start offset.
    async fn preview_until(
        &self,
        principal: &Principal,
        topic: &Arc<TopicView>,
        holds: Holds,
        end: impl Fn(u32, i64) -> Option<i64> + Send,
    ) -> Preview {
        if !self.authorizer.may_see(principal, Resource::Topic(&topic.name)) {
            return Preview { events: Count::new(0, true), ..Preview::default() };
        }
        let mut ranges = self.logs(principal, topic).await;
        for (partition, range) in &mut ranges {
            *range = range.take().and_then(|log| {
                Some(log.start..end(*partition, log.start)?.min(log.end).max(log.start))
            });
        }
        if ranges.values().all(|range| range.as_ref().is_some_and(|it| it.is_empty())) {
            return Preview::default();
        }
        self.preview_cut(principal, &Cut { topic, ranges, deletes_topic: false, holds }).await
    }
}

/// Returns the finding about a queue's messages, unless there are none.
fn message_loss(kind: Kind, queue: &QueueView, count: Count, predicate: &str) -> Vec<Finding> {
    let finding = Finding::about(kind, Resource::Queue(&queue.name), predicate);
    Vec::from_iter((!count.is_zero()).then(|| finding.count(count).command("queue describe")))
}
