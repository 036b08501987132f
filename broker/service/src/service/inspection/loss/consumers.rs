//! What is lost with a queue or a consumer group. The topic keeps its events.

use std::sync::Arc;

use highwater_wire::v1;

use super::Preview;
use crate::access::{Principal, Resource, Right};
use crate::cluster::QueueView;
use crate::error::BrokerError;
use crate::findings::{Count, Finding, Kind};
use crate::service::inspection::counts::count_unconsumed;
use crate::service::inspection::{InspectionService, LOOKUP_TIMEOUT};
use crate::service::{GroupReport, PartitionReport};

impl InspectionService {
    pub(super) async fn queue_deletion(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Preview, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Queue(name))?;
        let queue = self.queue_service.find_queue(name, 0).await?;
        Ok(Preview {
            summary: format!("deletes queue '{name}', its settings and its progress"),
            losses: self.deleted_queue_losses(&[queue]).await,
            ..Preview::default()
        })
    }

    pub(super) async fn group_deletion(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Preview, BrokerError> {
        let group = Resource::Group(name);
        self.authorizer.authorize(principal, Right::See, group)?;
        // A share group is deleted together with its own queues.
        let view = self.node.shared_view();
        let own = view.queues.values().filter(|it| it.share_group() == Some(name));
        let own = own.filter(|it| self.authorizer.may_see(principal, Resource::Topic(&it.topic)));
        let queues: Vec<Arc<QueueView>> = own.cloned().collect();
        let mut losses = self.deleted_queue_losses(&queues).await;
        match tokio::time::timeout(LOOKUP_TIMEOUT, self.group_service.report(principal, name)).await
        {
            Ok(Ok(report)) => losses.extend(offset_losses(&report)),
            Ok(Err(BrokerError::UnknownGroup { .. })) if !queues.is_empty() => {}
            Ok(Err(error @ BrokerError::UnknownGroup { .. })) => return Err(error),
            _ => losses.push(Finding::unchecked(group, "the group's offsets")),
        }
        let summary = format!("deletes group '{name}' and its committed offsets in every topic");
        Ok(Preview { summary, losses, ..Preview::default() })
    }

    async fn deleted_queue_losses(&self, queues: &[Arc<QueueView>]) -> Vec<Finding> {
        let (statuses, mut losses) =
            futures::join!(self.queue_service.statuses(queues), self.abandoned_letters(queues));
        let summaries =
            queues.iter().zip(statuses.into_iter().map(|it| it.summary.unwrap_or_default()));
        losses.extend(summaries.filter_map(|(queue, it)| message_loss(&queue.name, &it)));
        losses
    }

    /// Reports the letters that stay in their topic when `queues` are deleted or lose theirs.
    pub(super) async fn abandoned_letters(&self, queues: &[Arc<QueueView>]) -> Vec<Finding> {
        let counts = self.queue_service.count_waiting_letters(queues).await;
        let losses = queues.iter().zip(counts);
        losses.filter_map(|(queue, count)| letter_loss(queue, Count::from(count))).collect()
    }
}

/// Returns the finding about a queue's waiting dead letters, unless there are none.
pub(super) fn letter_loss(queue: &QueueView, count: Count) -> Option<Finding> {
    let predicate = format!("leaves {} behind", count.of("waiting dead letter"));
    let finding =
        Finding::about(Kind::WaitingDeadLetters, Resource::Queue(&queue.name), &predicate);
    (!count.is_zero()).then(|| finding.count(count).command("queue dead-letters"))
}

fn message_loss(queue: &str, summary: &v1::QueueSummary) -> Option<Finding> {
    let it = summary.counts.unwrap_or_default();
    let unfinished = it.ready + it.in_flight + it.delayed + it.dead_lettering + it.stuck;
    let lost = Count::new(unfinished, summary.partitions_missing > 0);
    let predicate = format!("loses {}", lost.of("unfinished event"));
    let finding = Finding::about(Kind::UnfinishedMessages, Resource::Queue(queue), &predicate);
    (!lost.is_zero()).then(|| finding.count(lost).command("queue describe"))
}

/// Reports each topic in which a group has committed offsets, with its lag there.
fn offset_losses(report: &GroupReport) -> impl Iterator<Item = Finding> {
    report.partitions.chunk_by(|a, b| a.topic == b.topic).filter_map(|partitions| {
        let committed = partitions.iter().find(|it| it.committed_offset.is_some())?;
        let topic = Resource::Topic(&committed.topic);
        let held_back = partitions.iter().map(PartitionReport::held_back).sum();
        let lag = count_unconsumed(partitions.iter().collect(), held_back);
        let text =
            format!("the group loses its offsets in {topic}, with {} waiting", lag.of("event"));
        Some(Finding::new(Kind::CommittedOffsets, topic, text).count(lag))
    })
}
