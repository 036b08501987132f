//! Converts `QueueService.Redrive` to the steps in which leaders process dead letters.

use highwater_wire::v1::{
    self, DeadLetterAction, DeadLetterServiceProcessRequest as Request,
    DeadLetterServiceProcessResponse as Outcome,
};

use crate::error::BrokerError;
use crate::service::count;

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
