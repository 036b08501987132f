//! One attempt of a consumer group's worker, and whether a failure counts against the event.

use std::sync::Arc;

use tokio::time::Instant;

use super::Outcome;
use super::attribution::{FailureAttribution, TrackedEvent};
use super::executor::KeyedExecutor;
use super::ledger::{Disposition, Finished};
use crate::breaker::CallOutcome;
use crate::group::Delivery;
use crate::producer::{HeldOutput, HeldRecord};
use crate::record::Event;

/// The history of one event's attempts.
pub(super) struct Attempts<'a> {
    /// The number of handler calls.
    pub(super) attempts: u32,
    /// The number of failures attributed to the event.
    pub(super) failures: u32,
    /// The number of failures while the breaker was closed. Only such failures increase the
    /// backoff, so that retries resume promptly after an outage.
    pub(super) backoff_steps: u32,
    /// What the last attempt of an exactly-once worker published.
    pub(super) output: Vec<HeldRecord>,
    /// When the breaker last counted a failure of this event. While other events succeed, it counts
    /// at most one such failure per window.
    last_counted_at: Option<Instant>,
    tracked: TrackedEvent<'a>,
}

impl<'a> Attempts<'a> {
    pub(super) fn new(attribution: &'a FailureAttribution) -> Self {
        Self {
            attempts: 0,
            failures: 0,
            backoff_steps: 0,
            output: Vec::new(),
            last_counted_at: None,
            tracked: attribution.track(),
        }
    }

    /// Returns the result of an event whose last attempt succeeded.
    pub(super) fn finish(self, disposition: Disposition, event: &Arc<Event>) -> Finished {
        Finished::new(disposition, event, self.attempts, self.output)
    }
}

impl<S: Send + Sync + 'static> KeyedExecutor<S> {
    /// Calls the handler once. Returns its outcome and whether a failure counts against the event,
    /// or `None` if the event is left to the partition's next owner.
    pub(super) async fn attempt(
        &self,
        delivery: &Delivery,
        event: &Arc<Event>,
        history: &mut Attempts<'_>,
    ) -> Option<(Outcome, bool)> {
        let env = &self.runner.client.shared.env;
        let unhandled = self.runner.unhandled_outcome(event);
        if let Some(outcome) = self.unless_leaving(delivery, unhandled).await? {
            history.attempts += 1;
            // Only a deployment can help, so wait as long as the policy allows.
            history.backoff_steps = u32::MAX / 2;
            return Some((outcome, true));
        }
        if let Some((ledger, claim)) = self.ledger.as_ref().zip(delivery.claim()) {
            self.unless_leaving(delivery, ledger.wait_for_room_for(claim)).await?;
        }
        let admitted = self.runner.admit(history.last_counted_at.is_some());
        let (permit, slot) = self.unless_leaving(delivery, admitted).await?;
        history.attempts += 1;
        let started = env.now();
        let output = self.ledger.is_some().then(|| HeldOutput::new(&self.runner.client));
        let outcome = self.runner.call(event, history.attempts, output.clone()).await;
        let outcome = match (outcome, output.as_ref().and_then(|output| output.misuse())) {
            // Every retry would fail too.
            (Outcome::Retry(_), Some(misuse)) => Outcome::Fatal(misuse.to_owned()),
            (outcome, _) => outcome,
        };
        history.output = output.map(|output| output.take()).unwrap_or_default();
        drop(slot);
        let now = env.now();
        let failed = matches!(outcome, Outcome::Retry(_));
        if matches!(outcome, Outcome::Done | Outcome::Skip | Outcome::DeadLetter(_)) {
            history.tracked.record_success();
        }
        let (Some(permit), Some(breaker)) = (permit, &self.runner.breaker) else {
            history.backoff_steps += u32::from(failed);
            return Some((outcome, true));
        };
        let is_among_successes = history.tracked.has_seen_success_since_failure();
        let is_at_fault = failed && history.tracked.record_failure();
        let is_counted = history.last_counted_at.is_some_and(|at| now - at < breaker.window());
        let call_outcome = match failed {
            false => CallOutcome::Success,
            true if is_among_successes || (is_at_fault && is_counted) => {
                CallOutcome::RepeatedFailure
            }
            true => CallOutcome::Failure,
        };
        if call_outcome == CallOutcome::Failure {
            history.last_counted_at = Some(now);
        }
        let counts_against_event = match outcome {
            // These outcomes do not indicate whether the handlers are healthy, so the breaker
            // ignores them.
            Outcome::RetryAfter(_) | Outcome::Fatal(_) => false,
            Outcome::Retry(_) => {
                let is_closed = permit.finish(call_outcome, now - started, now);
                history.backoff_steps += u32::from(is_closed);
                is_at_fault && is_closed
            }
            Outcome::Done | Outcome::Skip | Outcome::DeadLetter(_) => {
                permit.finish(call_outcome, now - started, now)
            }
        };
        Some((outcome, counts_against_event))
    }
}
