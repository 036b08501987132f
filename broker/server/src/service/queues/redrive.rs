//! Converts `QueueService.Redrive` to the steps in which leaders process dead letters.

use highwater_wire::internal::ProcessLetters;
use highwater_wire::v1::{
    self, DeadLetterAction, DeadLetterServiceProcessRequest as Request,
    DeadLetterServiceProcessResponse as Outcome,
};

use super::QueueService;
use crate::cluster::QueueView;
use crate::error::BrokerError;
use crate::queues::letters_done;
use crate::service::count;

impl QueueService {
    /// Serves a redrive that a node of version 0.3 has authorized and forwarded.
    pub(super) async fn redrive_for_old_node(
        &self,
        queue: &QueueView,
        partition: u32,
        request: v1::QueueServiceRedriveRequest,
    ) -> Result<v1::QueueServiceRedriveResponse, BrokerError> {
        let Ok(topic) = self.node.topic(&queue.settings.dead_letter_topic, "") else {
            return Ok(Default::default());
        };
        let ranges = bounded_ranges(&topic.name, &[], &vec![i64::MAX; topic.partitions.len()])?;
        let request = Some(Request { ranges, ..to_step(request) });
        let step = ProcessLetters { request, topic_id: topic.id.clone(), from_offset: 0 };
        let part = self.queues.partition(queue, partition)?.process_letters(step).await?;
        let has_progress = part.outcome.as_ref().is_none_or(|it| letters_done(it) > 0);
        Ok(to_response(
            &part.outcome.unwrap_or_default(),
            part.next_offset.is_some() && has_progress,
        ))
    }
}

/// Limits a selection, which is empty for all letters, to the partitions' `ends`.
pub(in crate::service) fn bounded_ranges(
    topic: &str,
    ranges: &[v1::DeadLetterRange],
    ends: &[i64],
) -> Result<Vec<v1::DeadLetterRange>, BrokerError> {
    let whole =
        |partition| v1::DeadLetterRange { partition, start_offset: 0, end_offset: i64::MAX };
    let partitions = count(ends.len());
    let bound = |range: v1::DeadLetterRange| {
        let partition = range.partition;
        let unknown =
            || BrokerError::UnknownPartition { topic: topic.into(), partition, partitions };
        let end = ends.get(partition as usize).ok_or_else(unknown)?;
        Ok(v1::DeadLetterRange { end_offset: (*end).clamp(0, range.end_offset), ..range })
    };
    match ranges {
        [] => (0..partitions).map(whole).map(bound).collect(),
        _ => ranges.iter().copied().map(bound).collect(),
    }
}

pub(in crate::service) fn to_step(request: v1::QueueServiceRedriveRequest) -> Request {
    let v1::QueueServiceRedriveRequest { queue, count_max, republish } = request;
    let action = DeadLetterAction::Redrive.into();
    Request { action, queue, count_max, republish, ..Default::default() }
}

pub(in crate::service) fn to_response(
    outcome: &Outcome,
    has_more: bool,
) -> v1::QueueServiceRedriveResponse {
    let Outcome { reopened, republished, missing, lost, expired, .. } = *outcome;
    v1::QueueServiceRedriveResponse {
        reopened,
        republished,
        missing,
        lost: lost + expired,
        has_more,
    }
}
