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
use tokio::sync::OwnedSemaphorePermit;

use super::attempt::Attempts;
use super::attribution::FailureAttribution;
use super::dead_letter::{DeadLetterError, is_for_another_group, send_to_dead_letter};
use super::inbox::EventId;
use super::ledger::{Disposition, Finished, Ledger};
use super::runner::{Phase, Runner, location_of};
use super::{Outcome, WorkerError};
use crate::breaker::{BreakerState, CircuitBreaker};
use crate::error::SendError;
use crate::group::Delivery;
use crate::producer::{HeldOutput, Producer};
use crate::record::Event;
use crate::tasks::Task;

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

/// The state that the tasks of a consumer group's worker share.
pub(super) struct KeyedExecutor<S> {
    pub(super) runner: Arc<Runner<S>>,
    pub(super) failures_max: u32,
    pub(super) dead_letter_producer: Producer,
    pub(super) key_queues: Mutex<HashMap<OrderingKey, VecDeque<Job>>>,
    pub(super) events: EventsInProgress,
    pub(super) attribution: FailureAttribution,
    /// The events that await their transaction. Only an exactly-once worker has it.
    pub(super) ledger: Option<Ledger>,
}

impl<S: Send + Sync + 'static> KeyedExecutor<S> {
    /// Waits for a permit for one more event. No events are accepted while the breaker blocks
    /// calls, or while the ledger is full.
    pub(super) async fn reserve(&self) -> OwnedSemaphorePermit {
        if let Some(ledger) = &self.ledger {
            ledger.wait_for_room().await;
        }
        if let Some(breaker) = &self.runner.breaker {
            let env = &self.runner.client.shared.env;
            // Wait until the breaker allows calls. The permit itself is not needed.
            drop(breaker.permit(|| env.now()).await);
        }
        let permit = Arc::clone(&self.runner.in_progress).acquire_owned().await;
        permit.expect("the semaphore is never closed")
    }

    /// Returns whether any event is in progress or awaits its transaction, or the breaker has
    /// paused consumption.
    pub(super) fn is_busy(&self) -> bool {
        let is_closed = |breaker: &Arc<CircuitBreaker>| breaker.state() == BreakerState::Closed;
        !self.events.lock().is_empty()
            || !self.ledger.as_ref().is_none_or(Ledger::is_empty)
            || !self.runner.breaker.as_ref().is_none_or(is_closed)
    }

    /// Starts handling an event, or appends it to its key's queue.
    pub(super) fn dispatch(self: &Arc<Self>, delivery: Delivery, permit: OwnedSemaphorePermit) {
        if let Some(ledger) = &self.ledger {
            ledger.register(&delivery);
        }
        if !self.runner.routes.accepts(&delivery)
            || is_for_another_group(&delivery, &self.runner.group)
        {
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
        self.runner.spawn(Task::WorkerKeyQueue, async move {
            tokio::select! {
                () = work(Arc::clone(&executor)) => {}
                () = executor.runner.wait_for_phase(Phase::Abandoned) => {
                    executor.key_queues.lock().clear();
                }
            }
        });
    }

    async fn run_key_queue(self: &Arc<Self>, key: OrderingKey, first: Job) {
        let mut next = Some(first);
        while let Some(job) = next {
            self.handle(job).await;
            // Later events must not overtake the one that stopped the worker.
            if *self.runner.phase.borrow() == Phase::Abandoned {
                return;
            }
            let mut queues = self.key_queues.lock();
            next = queues.get_mut(&key).and_then(VecDeque::pop_front);
            if next.is_none() {
                queues.remove(&key);
            }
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
            finished.disposition.count(&mut self.runner.stats.lock());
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
        let id = self.runner.inbox.as_ref().and_then(|_| EventId::of(&event));
        let mut history = Attempts::new(&self.attribution);
        let dead_letter_reason = loop {
            let (outcome, counts_against_event) = match self.runner.is_duplicate(id.as_ref()).await
            {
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
                    self.runner.remember(id.as_ref()).await;
                    return self.finish(job, history.finish(Disposition::Done, &event));
                }
                Outcome::Skip => {
                    return self.finish(job, history.finish(Disposition::Skipped, &event));
                }
                Outcome::Fatal(why) => {
                    return self.runner.fail(WorkerError::Fatal { at: location_of(&event), why });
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
                    self.runner
                        .retry
                        .backoff(history.backoff_steps.max(1), &self.runner.client.shared.env)
                }
            };
            history.output.clear();
            self.runner.stats.lock().retried += 1;
            self.runner.wait(tokio::time::sleep(delay)).await;
        };
        match self.dead_letter(&event, &dead_letter_reason, history.attempts).await {
            Ok(finished) => self.finish(job, finished),
            Err(error) => self.runner.fail(error),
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
        let held = self.ledger.is_some().then(|| HeldOutput::new(&self.runner.client));
        let mut failures = 0;
        loop {
            let publishing = send_to_dead_letter(
                &self.runner.client,
                &self.dead_letter_producer,
                &self.runner.group,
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
                    self.runner.back_off(failures, "publishing a dead letter", &error).await;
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
}

/// The extension of the progress timeout that a busy worker requests.
pub(super) const PROGRESS_EXTENSION: Duration = Duration::from_secs(60);
