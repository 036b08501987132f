//! One call of a handler: its concurrency limit, circuit breaker and timeout, and whether a failure
//! counts against the event.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::Instant;
use tower::{Service, ServiceExt};
use tracing::Instrument;

use super::Outcome;
use super::attribution::{FailureAttribution, TrackedEvent};
use super::executor::{Job, KeyedExecutor};
use super::handler::Context;
use super::ledger::{Disposition, Finished};
use crate::breaker::CallOutcome;
use crate::client::Client;
use crate::event::{self, Cause};
use crate::producer::{HeldOutput, HeldRecord};
use crate::record::Event;
use crate::spans::ProcessSpan;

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
    /// or `None` if the partition was lost.
    pub(super) async fn attempt(
        self: &Arc<Self>,
        job: &Job,
        event: &Arc<Event>,
        history: &mut Attempts<'_>,
    ) -> Option<(Outcome, bool)> {
        let env = &self.client.shared.env;
        let (permit, slot) = loop {
            let slot = Arc::clone(&self.running).acquire_owned();
            let slot = slot.await.expect("the semaphore is never closed");
            let Some(breaker) = &self.breaker else { break (None, slot) };
            if let Ok(permit) = breaker.try_permit(env.now()) {
                break (Some(permit), slot);
            }
            // Free the handler slot while waiting for the breaker.
            drop(slot);
            drop(self.wait(breaker.permit(|| env.now())).await);
        };
        // The partition may have been lost during the wait.
        if self.is_lost(job) {
            return None;
        }
        history.attempts += 1;
        let started = env.now();
        let output = self.ledger.is_some().then(|| HeldOutput::new(&self.client));
        let outcome = self.call(event, history.attempts, output.clone()).await;
        history.output = output.map(|output| output.take()).unwrap_or_default();
        drop(slot);
        let now = env.now();
        let failed = matches!(outcome, Outcome::Retry(_));
        if matches!(outcome, Outcome::Done | Outcome::Skip | Outcome::DeadLetter(_)) {
            history.tracked.record_success();
        }
        let (Some(permit), Some(breaker)) = (permit, &self.breaker) else {
            history.backoff_steps += u32::from(failed);
            return Some((outcome, true));
        };
        let is_at_fault = failed && history.tracked.record_failure();
        let is_counted = history.last_counted_at.is_some_and(|at| now - at < breaker.window());
        let call_outcome = match failed {
            false => CallOutcome::Success,
            true if is_at_fault && is_counted => CallOutcome::RepeatedFailure,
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

    /// Calls the handler. `output` receives what it publishes, if set.
    async fn call(
        &self,
        event: &Arc<Event>,
        number: u32,
        output: Option<Arc<HeldOutput>>,
    ) -> Outcome {
        let state = Arc::clone(&self.state);
        let client = match &output {
            Some(output) => output.bound_client(),
            None => Client { shared: Arc::clone(&self.client.shared), held_records: None },
        };
        let context = Context::new(state, Arc::clone(event), number, client);
        // Propagate the received parent span unchanged: the id of a span that is never recorded
        // would leave a gap in the trace.
        let received = event.trace_context();
        let span = tracing::info_span!(
            "handle",
            topic = %event.topic, partition = event.partition, offset = event.offset, attempt = number,
            event_type = event.event_type(), traceparent = received.as_ref().map(|trace_context| tracing::field::display(trace_context.trace)),
        );
        let processing = ProcessSpan::begin(event, &self.group, received.as_ref());
        let handling = async { self.service.clone().ready().await?.call(context).await };
        let handling = HeldOutput::scope(output, handling);
        let handling =
            event::within_trace(processing.trace_context(received), handling.instrument(span));
        let handling = AssertUnwindSafe(processing.in_scope(handling)).catch_unwind();
        let outcome = match tokio::time::timeout(self.handling_max, handling).await {
            Ok(Ok(Ok(outcome))) => outcome,
            Ok(Ok(Err(error))) => Outcome::Retry(error.to_string()),
            Ok(Err(panic)) => {
                Outcome::Retry(format!("the handler panicked: {}", panic_message(&panic)))
            }
            Err(_elapsed) => {
                let limit = self.handling_max;
                Outcome::Retry(format!(
                    "the handler did not finish within {limit:?} (handling_max)"
                ))
            }
        };
        processing.end(match &outcome {
            Outcome::Retry(why) | Outcome::DeadLetter(why) | Outcome::Fatal(why) => Some(why),
            Outcome::Done | Outcome::Skip | Outcome::RetryAfter(_) => None,
        });
        outcome
    }
}

/// Calls application code, and converts a panic into an error.
pub(super) async fn catch_panic<'a, T>(
    call: impl FnOnce() -> BoxFuture<'a, Result<T, Cause>>,
) -> Result<T, String> {
    match AssertUnwindSafe(async { call().await }).catch_unwind().await {
        Ok(outcome) => outcome.map_err(|error| error.to_string()),
        Err(panic) => Err(format!("the call panicked: {}", panic_message(&panic))),
    }
}

fn panic_message(panic: &Box<dyn Any + Send>) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}
