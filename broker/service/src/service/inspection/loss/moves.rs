//! What a queue or a consumer group skips when it is moved forward. The topic keeps its events.

use std::collections::BTreeMap;

use highwater_wire::v1;

use super::Preview;
use super::cut::Cut;
use super::cut::Holds;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::findings::{Count, Finding, Kind};
use crate::service::CallError;
use crate::service::inspection::{InspectionService, LOOKUP_TIMEOUT};

impl InspectionService {
    pub(super) async fn queue_seek(
        &self,
        principal: &Principal,
        request: &v1::QueueServiceSeekRequest,
    ) -> Result<Preview, BrokerError> {
        let skipped = Count::from(self.queue_service.plan_seek(principal, request).await?);
        let queue = Resource::Queue(&request.queue);
        let mut preview = Preview {
            summary: format!(
                "moves {queue}, and delivers every event from there on, even a finished one"
            ),
            ..Preview::default()
        };
        if !skipped.is_zero() {
            let predicate = format!("skips {}", skipped.of("unfinished event"));
            let finding = Finding::about(Kind::UnfinishedMessages, queue, &predicate);
            preview.losses.push(finding.count(skipped).command("queue describe"));
        }
        Ok(preview)
    }

    pub(super) async fn offset_reset(
        &self,
        principal: &Principal,
        request: &v1::ResetOffsetsRequest,
    ) -> Result<Preview, CallError> {
        let (group, topic) = (Resource::Group(&request.group), Resource::Topic(&request.topic));
        self.authorizer.authorize(principal, Right::See, group)?;
        self.authorizer.authorize(principal, Right::See, topic)?;
        let counted = tokio::time::timeout(LOOKUP_TIMEOUT, self.skipped_events(principal, request));
        let skipped = counted.await.unwrap_or(Ok(Count::new(0, true)))?;
        let mut preview = Preview {
            summary: format!("resets the offsets of {group} in {topic}"),
            ..Preview::default()
        };
        if !skipped.is_zero() {
            let predicate = format!("skips {} of {topic}", skipped.of("event"));
            let finding = Finding::about(Kind::UnconsumedEvents, group, &predicate);
            preview.losses.push(finding.count(skipped).command("group describe"));
        }
        Ok(preview)
    }

    /// Counts the events between a group's committed offsets and those of a reset.
    async fn skipped_events(
        &self,
        principal: &Principal,
        request: &v1::ResetOffsetsRequest,
    ) -> Result<Count, CallError> {
        let report = match self.group_service.report(principal, &request.group).await {
            Ok(report) => report,
            Err(BrokerError::UnknownGroup { .. }) => return Ok(Count::default()),
            Err(_) => return Ok(Count::new(0, true)),
        };
        let mut committed = BTreeMap::new();
        for partition in report.partitions.iter().filter(|it| it.topic == request.topic) {
            committed
                .extend(partition.committed_offset.map(|offset| (partition.partition, offset)));
        }
        if committed.is_empty() {
            return Ok(Count::default());
        }
        let mut ranges = BTreeMap::new();
        for target in self.offsets.reset_positions(request).await? {
            if let Some(&from) = committed.get(&target.partition) {
                ranges.insert(target.partition, Some(from..target.offset));
            }
        }
        let topic = self.node.topic(&request.topic, "")?;
        Ok(self
            .count_events(&Cut {
                topic: &topic,
                ranges,
                deletes_topic: false,
                holds: Holds::Ignored,
            })
            .await)
    }
}
