//! A snapshot of a queue's unfinished offsets, from which the effect of a change is counted.

use std::ops::Range;

use highwater_wire::internal::{FailedMessage, FailedMessageState};

use super::exclude::SurveyRequest;
use super::queue::Queue;
use crate::error::BrokerError;
use crate::replica::{OffsetSet, Visibility};

/// The retained offsets that a queue has not finished.
#[derive(Debug)]
pub(in crate::queues) struct Waiting {
    /// From the first of them to the high watermark.
    pub(in crate::queues) offsets: Range<u64>,
    /// Those to which filters apply. Only a read shows which of them are messages.
    pub(in crate::queues) unfailed: OffsetSet,
    /// The reads that cover `offsets`: before an open transaction, and from there on.
    pub(in crate::queues) reads: [SurveyRequest; 2],
    /// The messages that have failed or were reopened.
    failed: Vec<FailedMessage>,
}

impl Waiting {
    pub(in crate::queues) fn failed_before(&self, end: u64) -> u64 {
        self.failed.iter().filter(|it| it.offset < end).count() as u64
    }

    /// Counts the messages that have failed at least this often, and do not wait for an operator.
    pub(in crate::queues) fn failing(&self, failures_min: u32) -> u64 {
        let is_failing = |it: &&FailedMessage| {
            it.failures >= failures_min && it.state() != FailedMessageState::Stuck
        };
        self.failed.iter().filter(is_failing).count() as u64
    }
}

impl Queue {
    /// Describes the committed state, so that a failover cannot add an offset before its start.
    pub(in crate::queues) fn waiting(&self) -> Result<Waiting, BrokerError> {
        if self.is_moving() {
            return Err(BrokerError::NotReady { why: "a seek is moving the queue".into() });
        }
        let end = self.context.log.high_watermark;
        let start = self.state.first_unfinished().max(self.log_start()).min(end);
        let failed: Vec<FailedMessage> =
            self.state.failed().range(start..end).map(|(_, it)| it.clone()).collect();
        let mut unfailed = self.state.unfinished(start..end);
        failed.iter().for_each(|it| unfailed.remove(it.offset..it.offset + 1));
        let visible_end = self.visible_end().clamp(start, end);
        let undecided = SurveyRequest {
            visibility: Visibility::Uncommitted,
            ..self.request_for(visible_end..end)
        };
        let reads = [self.request_for(start..visible_end), undecided];
        Ok(Waiting { offsets: start..end, unfailed, reads, failed })
    }
}
