//! What the workers of consumer groups and of queues share: calling a handler within its
//! concurrency limit, circuit breaker and timeout; the inbox; statistics; and shutdown.

use std::any::Any;
use std::mem::DropGuard;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tower::{Service, ServiceExt};
use tracing::Instrument;

use super::dead_letter::is_for_another_group;
use super::handler::{Context, HandlerService, Routes};
use super::inbox::{EventId, Inbox};
use super::load::{Load, LoadMeter};
use super::unhandled::UnhandledLog;
use super::{Outcome, Unhandled, WorkerError, WorkerStats};
use crate::breaker::{CircuitBreaker, Permit};
use crate::client::Client;
use crate::config::RetryPolicy;
use crate::event::{self, Cause};
use crate::producer::HeldOutput;
use crate::record::Event;
use crate::spans::ProcessSpan;
use crate::tasks::Task;

/// The stage of a worker's shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// The worker accepts events.
    Running,
    /// The worker accepts no more events, and lets the running handlers finish.
    Draining,
    /// The worker drops the events in progress.
    Abandoned,
}

/// The state that a worker's tasks share.
pub(super) struct Runner<S> {
    pub(super) client: Client,
    /// The worker's name, which is also its consumer group unless it consumes queues.
    pub(super) group: String,
    pub(super) state: Arc<S>,
    pub(super) routes: Arc<Routes<S>>,
    pub(super) service: HandlerService<S>,
    pub(super) retry: RetryPolicy,
    pub(super) inbox: Option<Arc<dyn Inbox>>,
    pub(super) breaker: Option<Arc<CircuitBreaker>>,
    /// Limits the handlers that run concurrently.
    pub(super) running: Arc<Semaphore>,
    pub(super) load: LoadMeter,
    pub(super) unhandled_log: UnhandledLog,
    pub(super) phase: watch::Sender<Phase>,
    pub(super) stats: Mutex<WorkerStats>,
    pub(super) error: Mutex<Option<WorkerError>>,
    /// The timeout of one attempt.
    pub(super) handling_max: Duration,
}

/// Fails the worker if one of its tasks is dropped before it finishes.
struct ExitGuard<S: Send + Sync + 'static> {
    runner: Arc<Runner<S>>,
    is_finished: bool,
}

impl<S: Send + Sync + 'static> ExitGuard<S> {
    fn new(runner: &Arc<Runner<S>>) -> Self {
        Self { runner: Arc::clone(runner), is_finished: false }
    }

    /// Marks the task as finished normally.
    fn disarm(mut self) {
        self.is_finished = true;
    }
}

impl<S: Send + Sync + 'static> Drop for ExitGuard<S> {
    fn drop(&mut self) {
        if !self.is_finished {
            self.runner.fail(WorkerError::Ended);
        }
    }
}

impl<S: Send + Sync + 'static> Runner<S> {
    /// Spawns a task whose death fails the worker, even if it dies before its first poll.
    pub(super) fn spawn(
        self: &Arc<Self>,
        task: Task,
        future: impl Future<Output = ()> + Send + 'static,
    ) -> tokio::task::JoinHandle<()> {
        let guard = ExitGuard::new(self);
        self.client.shared.env.spawn(task, async move {
            future.await;
            guard.disarm();
        })
    }

    /// Advances to `phase`, unless the worker is already past it.
    pub(super) fn enter(&self, phase: Phase) {
        self.phase.send_if_modified(|now| {
            let is_later = phase > *now;
            *now = phase.max(*now);
            is_later
        });
    }

    /// Completes when the worker is in this phase or a later one.
    pub(super) async fn wait_for_phase(&self, phase: Phase) {
        let mut phases = self.phase.subscribe();
        // The sender lives as long as `self`.
        _ = phases.wait_for(|now| *now >= phase).await;
    }

    /// Stops the worker with an error. The first error is kept.
    pub(super) fn fail(&self, error: WorkerError) {
        self.error.lock().get_or_insert(error);
        self.enter(Phase::Abandoned);
    }

    /// Completes when no event is in progress.
    pub(super) async fn drained(&self) {
        self.load.wait_for(|load| load.events == 0).await;
    }

    /// Returns whether the event is skipped without an attempt. `reader` is the group or the queue
    /// that delivered it.
    pub(super) fn skips(&self, event: &Event, reader: &str) -> bool {
        if self.routes.ignores(event) || is_for_another_group(event, reader) {
            return true;
        }
        let is_skipped = self.routes.unhandled == Unhandled::Skip && !self.routes.accepts(event);
        if is_skipped {
            self.record_unhandled(event);
        }
        is_skipped
    }

    /// Returns the outcome of an event that has no handler.
    pub(super) async fn unhandled_outcome(&self, event: &Event) -> Option<Outcome> {
        self.routes.lacks_handler(&self.client, event).await.then(|| {
            self.record_unhandled(event);
            self.routes.unhandled.outcome(event)
        })
    }

    fn record_unhandled(&self, event: &Event) {
        let mut stats = self.stats.lock();
        stats.unhandled += 1;
        let total = stats.unhandled;
        drop(stats);
        self.unhandled_log.record(event, self.routes.unhandled, total);
    }

    /// Waits until a handler may run. Returns the breaker's permit and the handler's slot.
    ///
    /// Events that have not failed yet get the breaker's probes first. Otherwise a few events that
    /// always fail could keep it open for all others.
    pub(super) async fn admit(&self, has_failed: bool) -> (Option<Permit>, OwnedSemaphorePermit) {
        let env = &self.client.shared.env;
        let mut priority = None;
        loop {
            let slot = Arc::clone(&self.running).acquire_owned();
            let slot = slot.await.expect("the semaphore is never closed");
            let Some(breaker) = &self.breaker else { break (None, slot) };
            let has_turn = |load: &Load| !has_failed || load.probes == 0;
            if has_turn(&self.load.get())
                && let Ok(permit) = breaker.try_permit(env.now())
            {
                break (Some(permit), slot);
            }
            // Free the handler slot while waiting for the breaker.
            drop(slot);
            if !has_failed {
                priority
                    .get_or_insert_with(|| self.load.add(Load { probes: 1, ..Load::default() }));
            }
            self.wait(self.load.wait_for(has_turn)).await;
            drop(self.wait(breaker.permit(|| env.now())).await);
        }
    }

    /// Calls the handler. `output` receives what it publishes, if set.
    pub(super) async fn call(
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

    /// Records an event in the inbox, retrying until it succeeds: the event must not be
    /// acknowledged earlier.
    pub(super) async fn remember(&self, id: Option<&EventId>) {
        let (Some(inbox), Some(id)) = (&self.inbox, id) else { return };
        let mut failures = 0;
        while let Err(error) = catch_panic(|| inbox.remember(id)).await {
            failures += 1;
            self.back_off(failures, "recording an event in the inbox", &error).await;
        }
    }

    pub(super) async fn is_duplicate(&self, id: Option<&EventId>) -> Result<bool, String> {
        let (Some(inbox), Some(id)) = (&self.inbox, id) else { return Ok(false) };
        let known = catch_panic(|| inbox.contains(id)).await;
        known.map_err(|error| format!("the inbox lookup failed: {error}"))
    }

    pub(super) async fn back_off(&self, failures: u32, what: &str, error: &str) {
        tracing::warn!(error, "{what} failed; retrying");
        let delay = self.retry.backoff(failures, &self.client.shared.env);
        self.wait(tokio::time::sleep(delay)).await;
    }

    /// Awaits `future`, and counts the event as waiting in the statistics meanwhile.
    pub(super) async fn wait<F: Future>(&self, future: F) -> F::Output {
        self.stats.lock().waiting += 1;
        let _waiting = DropGuard::new(&self.stats, |stats| stats.lock().waiting -= 1);
        future.await
    }
}

/// Formats an event's location as `topic:partition@offset`.
pub(super) fn location_of(event: &Event) -> String {
    format!("{}:{}@{}", event.topic, event.partition, event.offset)
}

/// Calls application code, and converts a panic into an error.
async fn catch_panic<'a, T>(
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
