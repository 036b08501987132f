//! Runs each event from its delivery to its acknowledgement: ordering by key, retries and outcomes.
//!
//! Each key with events in progress has a queue that one task handles in order. `attempt` calls the
//! handlers, and the group session commits the acknowledged offsets. An exactly-once worker passes
//! finished events to its `ledger` instead.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use super::attempt::{Attempts, catch_panic};
use super::attribution::FailureAttribution;
use super::dead_letter::{DeadLetterError, is_for_another_group, send_to_dead_letter};
use super::handler::{HandlerService, Routes};
use super::inbox::{EventId, Inbox};
use super::ledger::{Disposition, Finished, Ledger};
use super::{Outcome, WorkerError, WorkerStats};
use crate::breaker::{BreakerState, CircuitBreaker};
use crate::client::Client;
use crate::config::RetryPolicy;
use crate::error::SendError;
use crate::group::Delivery;
use crate::producer::{HeldOutput, Producer};
use crate::record::Event;
use crate::tasks::Task;

/// The stage of a worker's shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// The worker accepts events.
    Running,
    /// The worker accepts no more events, and finishes those in progress.
    Draining,
    /// The worker drops the events in progress.
    Abandoned,
}

/// The topic, partition and key whose events are handled in order.
pub(super) type OrderingKey = (Arc<str>, u32, Bytes);

/// Identifies an event across deliveries: topic, topic id, partition and offset.
type EventKey = (Arc<str>, Option<Arc<str>>, u32, i64);

/// The events in progress, each with its redeliveries. A partition that is lost and regained
/// redelivers events that are still being handled.
pub(super) type EventsInProgress = Mutex<HashMap<EventKey, Vec<Delivery>>>;

/// An event in progress, with its permit.
pub(super) struct Job {
    delivery: Delivery,
    event_key: EventKey,
    _permit: OwnedSemaphorePermit,
}

/// The state that a worker's tasks share.
pub(super) struct KeyedExecutor<S> {
    pub(super) client: Client,
    pub(super) group: String,
    pub(super) state: Arc<S>,
    pub(super) routes: Arc<Routes<S>>,
    pub(super) service: HandlerService<S>,
    pub(super) retry: RetryPolicy,
    pub(super) failures_max: u32,
    pub(super) inbox: Option<Arc<dyn Inbox>>,
    pub(super) dead_letter_producer: Producer,
    pub(super) breaker: Option<Arc<CircuitBreaker>>,
    /// Limits the handlers that run concurrently.
    pub(super) running: Arc<Semaphore>,
    /// Limits the events in progress, including those that are waiting.
    pub(super) in_progress: Arc<Semaphore>,
    pub(super) in_progress_max: u32,
    pub(super) phase: watch::Sender<Phase>,
    pub(super) stats: Mutex<WorkerStats>,
    pub(super) error: Mutex<Option<WorkerError>>,
    pub(super) key_queues: Mutex<HashMap<OrderingKey, VecDeque<Job>>>,
    pub(super) events: EventsInProgress,
    pub(super) attribution: FailureAttribution,
    /// The timeout of one attempt.
    pub(super) handling_max: Duration,
    /// The events that await their transaction. Only an exactly-once worker has it.
    pub(super) ledger: Option<Ledger>,
}

/// Fails the worker if one of its tasks is dropped before it finishes.
struct ExitGuard<S: Send + Sync + 'static> {
    executor: Arc<KeyedExecutor<S>>,
    is_finished: bool,
}

impl<S: Send + Sync + 'static> ExitGuard<S> {
    fn new(executor: &Arc<KeyedExecutor<S>>) -> Self {
        Self { executor: Arc::clone(executor), is_finished: false }
    }

    /// Marks the task as finished normally.
    fn disarm(mut self) {
        self.is_finished = true;
    }
}

impl<S: Send + Sync + 'static> Drop for ExitGuard<S> {
    fn drop(&mut self) {
        if !self.is_finished {
            self.executor.fail(WorkerError::Ended);
        }
    }
}

impl<S: Send + Sync + 'static> KeyedExecutor<S> {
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

    /// Waits for a permit for one more event. No events are accepted while the breaker blocks
    /// calls, or while the ledger is full.
    pub(super) async fn reserve(&self) -> OwnedSemaphorePermit {
        if let Some(ledger) = &self.ledger {
            ledger.wait_for_room().await;
        }
        if let Some(breaker) = &self.breaker {
            let env = &self.client.shared.env;
            // Wait until the breaker allows calls. The permit itself is not needed.
            drop(breaker.permit(|| env.now()).await);
        }
        let permit = Arc::clone(&self.in_progress).acquire_owned().await;
        permit.expect("the semaphore is never closed")
    }

    /// Returns whether any event is in progress or awaits its transaction, or the breaker has
    /// paused consumption.
    pub(super) fn is_busy(&self) -> bool {
        let is_closed = |breaker: &Arc<CircuitBreaker>| breaker.state() == BreakerState::Closed;
        !self.events.lock().is_empty()
            || !self.ledger.as_ref().is_none_or(Ledger::is_empty)
            || !self.breaker.as_ref().is_none_or(is_closed)
    }

    /// Completes when no event is in progress.
    pub(super) async fn drained(&self) {
        let all = self.in_progress.acquire_many(self.in_progress_max).await;
        drop(all.expect("the semaphore is never closed"));
    }

    /// Starts handling an event, or appends it to its key's queue.
    pub(super) fn dispatch(self: &Arc<Self>, delivery: Delivery, permit: OwnedSemaphorePermit) {
        if let Some(ledger) = &self.ledger {
            ledger.register(&delivery);
        }
        if !self.routes.accepts(&delivery) || is_for_another_group(&delivery, &self.group) {
            return self.complete([delivery], Finished::without_output(Disposition::Skipped));
        }
        let key = delivery.key.clone();
        let topic = delivery.topic.clone();
        let event_key = (topic, delivery.topic_id(), delivery.partition, delivery.offset);
        let mut events = self.events.lock();
        if let Some(redeliveries) = events.get_mut(&event_key) {
            // A redelivery of an event in progress is acknowledged together with the original.
            return redeliveries.push(delivery);
        }
        events.insert(event_key.clone(), Vec::new());
        drop(events);
        let job = Job { delivery, event_key, _permit: permit };
        // Without a key there is no order to keep.
        let Some(key) = key else {
            return self.start(move |executor| async move { executor.handle(job).await });
        };
        let key = (job.delivery.topic.clone(), job.delivery.partition, key);
        let mut queues = self.key_queues.lock();
        if let Some(waiting) = queues.get_mut(&key) {
            waiting.push_back(job);
            return;
        }
        queues.insert(key.clone(), VecDeque::new());
        drop(queues);
        self.start(move |executor| async move { executor.run_key_queue(key, job).await });
    }

    fn start<W, F>(self: &Arc<Self>, work: W)
    where
        W: FnOnce(Arc<Self>) -> F + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let executor = Arc::clone(self);
        self.spawn(Task::WorkerKeyQueue, async move {
            executor.until_abandoned(work(Arc::clone(&executor))).await;
        });
    }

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

    async fn run_key_queue(self: &Arc<Self>, key: OrderingKey, first: Job) {
        let mut next = Some(first);
        while let Some(job) = next {
            self.handle(job).await;
            // Later events must not overtake the one that stopped the worker.
            if *self.phase.borrow() == Phase::Abandoned {
                return;
            }
            let mut queues = self.key_queues.lock();
            next = queues.get_mut(&key).and_then(VecDeque::pop_front);
            if next.is_none() {
                queues.remove(&key);
            }
        }
    }

    async fn until_abandoned(&self, work: impl Future<Output = ()>) {
        tokio::select! {
            () = work => {}
            () = self.wait_for_phase(Phase::Abandoned) => self.key_queues.lock().clear(),
        }
    }

    /// Completes every delivery of a finished event.
    fn finish(&self, job: Job, finished: Finished) {
        let redeliveries = self.events.lock().remove(&job.event_key);
        self.complete(redeliveries.into_iter().flatten().chain([job.delivery]), finished);
    }

    /// Acknowledges the deliveries of one event, or leaves that to its transaction.
    fn complete(&self, deliveries: impl IntoIterator<Item = Delivery>, finished: Finished) {
        let Some(ledger) = &self.ledger else {
            finished.disposition.count(&mut self.stats.lock());
            return deliveries.into_iter().for_each(Delivery::ack);
        };
        let finished = Arc::new(finished);
        for delivery in deliveries {
            if let Some(claim) = delivery.claim() {
                ledger.finish(claim, &finished);
            }
        }
    }

    /// Returns whether the event's partition was lost. If so, forgets the event, which the new
    /// owner will receive.
    pub(super) fn is_lost(&self, job: &Job) -> bool {
        let mut events = self.events.lock();
        let redeliveries = events.get(&job.event_key).into_iter().flatten();
        let is_lost = !redeliveries.chain([&job.delivery]).any(Delivery::is_owned);
        if is_lost {
            events.remove(&job.event_key);
        }
        is_lost
    }

    /// Handles one event, with retries, until it has a final outcome.
    async fn handle(self: &Arc<Self>, job: Job) {
        let event = Arc::new(job.delivery.event().clone());
        let id = self.inbox.as_ref().and_then(|_| EventId::of(&event));
        let mut history = Attempts::new(&self.attribution);
        let dead_letter_reason = loop {
            let (outcome, counts_against_event) = match self.is_duplicate(id.as_ref()).await {
                Ok(true) => {
                    return self.finish(job, Finished::without_output(Disposition::Duplicate));
                }
                Ok(false) => match self.attempt(&job, &event, &mut history).await {
                    Some(outcome) => outcome,
                    None => return,
                },
                Err(why) => (Outcome::Retry(why), false),
            };
            let delay = match outcome {
                Outcome::Done => {
                    self.remember(id.as_ref()).await;
                    return self.finish(job, history.finish(Disposition::Done, &event));
                }
                Outcome::Skip => {
                    return self.finish(job, history.finish(Disposition::Skipped, &event));
                }
                Outcome::Fatal(why) => {
                    return self.fail(WorkerError::Fatal { at: location_of(&event), why });
                }
                Outcome::DeadLetter(why) => break why,
                Outcome::RetryAfter(delay) => delay,
                Outcome::Retry(why) => {
                    history.failures += u32::from(counts_against_event);
                    tracing::warn!(
                        topic = %event.topic, partition = event.partition, offset = event.offset,
                        attempts = history.attempts, why, "cannot handle an event"
                    );
                    if history.failures >= self.failures_max {
                        break why;
                    }
                    self.retry.backoff(history.backoff_steps.max(1), &self.client.shared.env)
                }
            };
            history.output.clear();
            self.stats.lock().retried += 1;
            self.wait(tokio::time::sleep(delay)).await;
        };
        match self.dead_letter(&event, &dead_letter_reason, history.attempts).await {
            Ok(finished) => self.finish(job, finished),
            Err(error) => self.fail(error),
        }
    }

    /// Publishes a dead letter, retrying until it succeeds or fails permanently. An exactly-once
    /// worker holds it as the event's output.
    pub(super) async fn dead_letter(
        &self,
        event: &Arc<Event>,
        why: &str,
        attempts: u32,
    ) -> Result<Finished, WorkerError> {
        let held = self.ledger.is_some().then(|| HeldOutput::new(&self.client));
        let mut failures = 0;
        loop {
            let publishing = send_to_dead_letter(
                &self.client,
                &self.dead_letter_producer,
                &self.group,
                event,
                why,
                attempts,
            );
            match HeldOutput::scope(held.clone(), publishing).await {
                Ok(()) => break,
                Err(DeadLetterError::Permanent(error)) => {
                    return Err(self.dead_letter_error(event, error));
                }
                Err(DeadLetterError::Retriable(error)) => {
                    failures += 1;
                    self.back_off(failures, "publishing a dead letter", &error).await;
                }
            }
        }
        let output = held.map(|held| held.take()).unwrap_or_default();
        Ok(Finished::new(Disposition::DeadLettered, event, attempts, output))
    }

    /// Returns the worker's error for an event that cannot be dead-lettered.
    pub(super) fn dead_letter_error(&self, event: &Event, error: SendError) -> WorkerError {
        let topic = self.dead_letter_producer.topic().to_owned();
        WorkerError::NotBuried { topic, at: location_of(event), error: Box::new(error) }
    }

    /// Records an event in the inbox, retrying until it succeeds: its offset must not be committed
    /// earlier.
    async fn remember(&self, id: Option<&EventId>) {
        let (Some(inbox), Some(id)) = (&self.inbox, id) else { return };
        let mut failures = 0;
        while let Err(error) = catch_panic(|| inbox.remember(id)).await {
            failures += 1;
            self.back_off(failures, "recording an event in the inbox", &error).await;
        }
    }

    async fn is_duplicate(&self, id: Option<&EventId>) -> Result<bool, String> {
        let (Some(inbox), Some(id)) = (&self.inbox, id) else { return Ok(false) };
        let known = catch_panic(|| inbox.contains(id)).await;
        known.map_err(|error| format!("the inbox lookup failed: {error}"))
    }

    async fn back_off(&self, failures: u32, what: &str, error: &str) {
        tracing::warn!(error, "{what} failed; retrying");
        let delay = self.retry.backoff(failures, &self.client.shared.env);
        self.wait(tokio::time::sleep(delay)).await;
    }

    /// Awaits `future`, and counts the event as waiting in the statistics meanwhile.
    pub(super) async fn wait<F: Future>(&self, future: F) -> F::Output {
        struct Waiting<'a>(&'a Mutex<WorkerStats>);
        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                self.0.lock().waiting -= 1;
            }
        }
        self.stats.lock().waiting += 1;
        let _waiting = Waiting(&self.stats);
        future.await
    }
}

/// Formats an event's location as `topic:partition@offset`.
fn location_of(event: &Event) -> String {
    format!("{}:{}@{}", event.topic, event.partition, event.offset)
}

/// The extension of the progress timeout that a busy worker requests.
pub(super) const PROGRESS_EXTENSION: Duration = Duration::from_secs(60);
