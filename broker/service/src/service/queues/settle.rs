//! Acknowledges, retries, rejects, extends and releases messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use highwater_wire::internal::call_queue_request::Request;
use highwater_wire::internal::{CallQueueResponse, SettleMessages, SubscriberState};
use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1::{self, SettleAction};

use super::delivery::receipts;
use super::routing::CONCURRENT_CALLS_MAX;
use super::{QueueService, check_max, parse_offset, worker_name};
use crate::access::Principal;
use crate::cluster::{QUEUE_DELAYS, QueueView};
use crate::error::{BrokerError, QueueErrorKind};
use crate::queues::{Action, Outcome, Settlement, Worker};
use crate::service::error::invalid;
use crate::service::{CallError, FaultPoint};

/// The length to which a reason is cut before it is copied for each partition.
pub(in crate::service) const REASON_BYTES_MAX: usize = 1_024;

/// Receipts whose action failed for one cause.
#[derive(Debug)]
pub struct SettleFailure {
    pub receipts: Vec<v1::QueueReceipt>,
    pub error: CallError,
}

/// Validates a request's settlements, and splits them by partition.
pub(super) fn by_partition(
    settlements: Vec<v1::Settlement>,
) -> Result<BTreeMap<u32, Vec<v1::Settlement>>, BrokerError> {
    check_max("receipts", receipts(&settlements).count(), RECEIPTS_MAX)?;
    let mut partitions: BTreeMap<u32, Vec<v1::Settlement>> = BTreeMap::new();
    for mut settlement in settlements {
        settlement.reason.truncate(settlement.reason.floor_char_boundary(REASON_BYTES_MAX));
        parse_action(&settlement)?;
        let mut all = std::mem::take(&mut settlement.receipts);
        all.iter().try_for_each(|receipt| parse_offset("receipts", receipt.offset).map(drop))?;
        all.sort_by_key(|receipt| receipt.partition);
        for same in all.chunk_by(|one, other| one.partition == other.partition) {
            let part = v1::Settlement { receipts: same.to_vec(), ..settlement.clone() };
            partitions.entry(same[0].partition).or_default().push(part);
        }
    }
    Ok(partitions)
}

pub(super) fn receipts(settlements: &[v1::Settlement]) -> impl Iterator<Item = v1::QueueReceipt> {
    settlements.iter().flat_map(|settlement| &settlement.receipts).copied()
}

/// Checks that an action may have this delay. `field` is the delay's name in the request.
pub fn check_settle_delay(
    field: &str,
    action: SettleAction,
    delay: Duration,
) -> Result<(), BrokerError> {
    if !matches!(action, SettleAction::Retry | SettleAction::Release) {
        return Err(invalid(field, "applies only to a retry or a release"));
    }
    if !QUEUE_DELAYS.contains(&delay) {
        let hours = QUEUE_DELAYS.end().as_secs() / 3_600;
        return Err(invalid(field, format!("must be at most {hours} hours")));
    }
    Ok(())
}

fn parse_action(settlement: &v1::Settlement) -> Result<Action, BrokerError> {
    let (delay, reason) = (settlement.delay_ms.map(Duration::from_millis), &settlement.reason);
    if let Some(delay) = delay {
        check_settle_delay("delay_ms", settlement.action(), delay)?;
    }
    match settlement.action() {
        SettleAction::Retry => Ok(Action::Retry { delay, reason: reason.clone() }),
        SettleAction::Release => Ok(Action::Release { delay: delay.unwrap_or_default() }),
        SettleAction::Unspecified => {
            Err(invalid("action", format!("{} is not a valid action", settlement.action)))
        }
        SettleAction::Acknowledge => Ok(Action::Acknowledge),
        SettleAction::Reject => Ok(Action::Reject { reason: reason.clone() }),
        SettleAction::Extend => Ok(Action::Extend),
    }
}

fn parse_settlement(
    settlement: &v1::Settlement,
    subscriber: SubscriberState,
) -> Result<Settlement, BrokerError> {
    let action = match (parse_action(settlement)?, subscriber) {
        (Action::Retry { reason, .. }, SubscriberState::Unresponsive) => Action::Abandon { reason },
        (Action::Release { .. }, SubscriberState::Reconnecting) => Action::Suspend,
        (action, _) => action,
    };
    let receipts: Result<_, BrokerError> =
        settlement.receipts.iter().map(receipts::parse).collect();
    Ok(Settlement { action, receipts: receipts? })
}

/// Returns the failures in one partition's response to `sent`.
pub(super) fn failures(
    sent: impl Iterator<Item = v1::QueueReceipt>,
    response: Result<CallQueueResponse, CallError>,
) -> Vec<SettleFailure> {
    let CallQueueResponse { stale, unconfirmed, .. } = match response {
        Ok(response) => response,
        Err(error) => return vec![SettleFailure { receipts: sent.collect(), error }],
    };
    let mut failures = Vec::new();
    if !stale.is_empty() {
        let why = "the receipt is stale: its lock has ended, or the queue was moved";
        let error = QueueErrorKind::StaleReceipt.error(why).into();
        failures.push(SettleFailure { receipts: stale, error });
    }
    if !unconfirmed.is_empty() {
        let why = "the partition's new leader cannot confirm the lock yet".to_owned();
        let error = BrokerError::NotReady { why }.into();
        failures.push(SettleFailure { receipts: unconfirmed, error });
    }
    failures
}

fn action_name(action: SettleAction) -> &'static str {
    match action {
        SettleAction::Unspecified => "unknown",
        SettleAction::Acknowledge => "acknowledged",
        SettleAction::Retry => "retried",
        SettleAction::Reject => "rejected",
        SettleAction::Extend => "extended",
        SettleAction::Release => "released",
    }
}

impl QueueService {
    /// Settles messages of any partitions, and returns the receipts that failed.
    pub async fn acknowledge(
        &self,
        principal: &Principal,
        request: v1::QueueServiceAcknowledgeRequest,
    ) -> Result<Vec<SettleFailure>, CallError> {
        let queue = &self.queue_to_consume(principal, &request.queue, request.queue_id).await?;
        self.queue_topic(queue)?;
        let worker = &Worker::request(worker_name(principal, "")).name;
        let mut calls = Vec::new();
        for (partition, settlements) in by_partition(request.settlements)? {
            let call = async move {
                let sent: Vec<v1::QueueReceipt> = receipts(&settlements).collect();
                let settle = SettleMessages { worker: worker.to_string(), settlements };
                let response =
                    self.call_partition(queue, partition, &Request::Settle(settle)).await;
                failures(sent.into_iter(), response)
            };
            calls.push(call.boxed());
        }
        let calls = futures::stream::iter(calls).buffer_unordered(CONCURRENT_CALLS_MAX).boxed();
        Ok(calls.concat().await)
    }

    /// Applies settlements in a partition that this node leads. The future completes after their
    /// commit, and must be polled.
    pub(super) fn settle_here(
        &self,
        queue: &QueueView,
        partition: u32,
        worker: &Worker,
        settlements: Vec<v1::Settlement>,
        subscriber: SubscriberState,
    ) -> BoxFuture<'static, Result<CallQueueResponse, BrokerError>> {
        let begin = || {
            self.faults.check(FaultPoint::Commit, &queue.topic)?;
            let parsed = settlements.iter().map(|it| parse_settlement(it, subscriber));
            let parsed = parsed.collect::<Result<_, _>>()?;
            Ok::<_, BrokerError>(self.queues.partition(queue, partition)?.settle(worker, parsed))
        };
        let (settling, metrics) = (begin(), Arc::clone(&self.metrics));
        Box::pin(async move {
            let mut outcomes = settling?.await?.into_iter();
            let mut response = CallQueueResponse::default();
            for settlement in &settlements {
                let mut done = 0;
                for (receipt, outcome) in settlement.receipts.iter().zip(&mut outcomes) {
                    match outcome {
                        Outcome::Done => done += 1,
                        Outcome::Stale => response.stale.push(*receipt),
                        Outcome::Unconfirmed => response.unconfirmed.push(*receipt),
                    }
                }
                metrics.queue_settled(action_name(settlement.action()), done);
            }
            metrics.queue_settled("stale", response.stale.len() as u64);
            Ok(response)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settlement(action: SettleAction, messages: &[(u32, i64)]) -> v1::Settlement {
        let receipt =
            |&(partition, offset)| v1::QueueReceipt { partition, offset, ..Default::default() };
        let receipts = messages.iter().map(receipt).collect();
        v1::Settlement { action: action.into(), receipts, ..Default::default() }
    }

    #[test]
    fn splitting_keeps_the_order_within_each_partition() {
        use SettleAction::{Acknowledge, Extend};
        let split = by_partition(vec![
            settlement(Extend, &[(1, 9), (0, 5), (1, 2)]),
            settlement(Acknowledge, &[]),
            settlement(Acknowledge, &[(1, 9)]),
        ]);
        let expected = [
            (0, vec![settlement(Extend, &[(0, 5)])]),
            (1, vec![settlement(Extend, &[(1, 9), (1, 2)]), settlement(Acknowledge, &[(1, 9)])]),
        ];
        assert_eq!(split.unwrap(), expected.into());
    }

    #[test]
    fn invalid_settlements_are_rejected_by_field() {
        let delayed = |action, delay_ms| v1::Settlement { delay_ms, ..settlement(action, &[]) };
        let cases = [
            (settlement(SettleAction::Unspecified, &[]), "action"),
            (settlement(SettleAction::Retry, &[(0, -1)]), "receipts"),
            (settlement(SettleAction::Retry, &vec![(0, 0); RECEIPTS_MAX + 1]), "receipts"),
            (delayed(SettleAction::Retry, Some(u64::MAX)), "delay_ms"),
            (delayed(SettleAction::Extend, Some(1)), "delay_ms"),
        ];
        for (settlement, field) in cases {
            let error = by_partition(vec![settlement]).unwrap_err().to_string();
            assert!(error.starts_with(field), "{error}");
        }
    }
}
