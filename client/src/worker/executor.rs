//! Runs each event from its delivery to its acknowledgement: ordering by key, retries and outcomes.
//!
//! Each key with events in progress has a queue that one task handles in order. `attempt` calls the
//! handlers, and the group session commits the acknowledged offsets. An exactly-once worker passes
//! finished events to its `ledger` instead.
//!
//! The worker reads while it is short of events that a handler could take. Events that wait for
//! their key or for a retry count only towards its memory limits, so they keep no handler idle.

use std::sync::Arc;
use std::time::Duration;

use super::attempt::Attempts;
use super::attribution::FailureAttribution;
use super::dead_letter::{DeadLetterError, send_to_dead_letter};
use super::inbox::EventId;
use super::key_queues::{Job, KeyQueues};
use super::ledger::{Disposition, Finished, Ledger};
use super::load::{Load, Share};
use super::runner::{Phase, Runner, location_of};
use super::{Outcome, WorkerError};
use crate::breaker::{BreakerState, CircuitBreaker};
use crate::error::SendError;
use crate::group::Delivery;
use crate::producer::{HeldOutput, Producer};
use crate::record::Event;
use crate::tasks::Task;

/// The number and size of the events in progress at which the worker stops reading.
const HELD_EVENTS_MAX: usize = 10_000;
const HELD_BYTES_MAX: usize = 64 << 20;
/// How long a revocation waits for an event to be stored in the inbox or as a dead letter.
const STORE_GRACE: Duration = Duration::from_secs(5);

/// The state that the tasks of a consumer group's worker share.
pub(super) struct KeyedExecutor<S> {
    pub(super) runner: Arc<Runner<S>>,
    pub(super) failures_max: u32,
    pub(super) dead_letter_producer: Producer,
    /// The number of runnable events at which the worker stops reading.
    pub(super) runnable_max: usize,
    pub(super) queues: KeyQueues,
    pub(super) attribution: FailureAttribution,
    /// The events that await their transaction. Only an exactly-once worker has it.
    pub(super) ledger: Option<Ledger>,
}

impl<S: Send + Sync + 'static> KeyedExecutor<S> {
    /// Waits until the worker may read another event.
    pub(super) async fn wait_for_room(&self) {
        if let Some(ledger) = &self.ledger {
            ledger.wait_for_room().await;
        }
        let has_room = |load: &Load| load.runnable < self.runnable_max && !self.is_full(load);
        self.runner.load.wait_for(has_room).await;
    }

    /// Returns whether a memory limit is reached. However large the events are, there is room to
    /// occupy every handler.
    fn is_full(&self, load: &Load) -> bool {
        load.events >= self.runnable_max
            && (load.events >= HELD_EVENTS_MAX || load.bytes >= HELD_BYTES_MAX)
    }

    /// Logs a warning if a memory limit keeps handlers idle.
    pub(super) fn warn_if_full(&self) {
        let load = self.runner.load.get();
        let is_full = self.is_full(&load) || self.ledger.as_ref().is_some_and(Ledger::is_full);
        if is_full && self.runner.running.available_permits() > 0 {
            tracing::warn!(
                group = self.runner.group,
                events = load.events,
                "the worker has paused reading, because the events that wait for a retry or for an earlier event fill its memory limit"
            );
        }
    }

    /// Returns whether any event is in progress or awaits its transaction, or the breaker has
    /// paused consumption.
    pub(super) fn is_busy(&self) -> bool {
        let is_closed = |breaker: &Arc<CircuitBreaker>| breaker.state() == BreakerState::Closed;
        self.runner.load.get().events > 0
            || !self.ledger.as_ref().is_none_or(Ledger::is_empty)
            || !self.runner.breaker.as_ref().is_none_or(is_closed)
    }

    /// Starts handling an event, or appends it to its key's queue.
    pub(super) fn dispatch(self: &Arc<Self>, delivery: Delivery) {
        if let Some(ledger) = &self.ledger {
            ledger.register(&delivery);
        }
        if self.runner.skips(&delivery, &self.runner.group) {
            let skipped = Arc::new(Finished::without_output(Disposition::Skipped));
            self.count(&skipped);
            return self.complete(delivery, &skipped);
        }
        if let Some(first) = self.queues.push(Job::new(delivery, &self.runner.load)) {
            let task = Arc::clone(self).run_key_queue(first, self.runnable());
            self.runner.spawn(Task::WorkerKeyQueue, task);
        }
    }

    fn runnable(&self) -> Share {
        self.runner.load.add(Load { runnable: 1, ..Load::default() })
    }

    async fn run_key_queue(self: Arc<Self>, first: Job, runnable: Share) {
        let (key, mut runnable) = (first.key(), Some(runnable));
        let mut last = None;
        for job in std::iter::once(first).chain(std::iter::from_fn(|| self.queues.pop(&key))) {
            let identity = (job.topic_id.clone(), Arc::new(job.delivery.event().clone()));
            // A partition that is lost and regained redelivers the event that was being handled.
            if let Some((_, finished)) = last.as_ref().filter(|(last, _)| *last == identity) {
                self.complete(job.delivery, finished);
                continue;
            }
            runnable.get_or_insert_with(|| self.runnable());
            let finished = tokio::select! {
                biased;
                () = self.runner.wait_for_phase(Phase::Abandoned) => None,
                finished = self.handle(&job.delivery, &identity.1, &mut runnable) => finished,
            };
            if let Some(finished) = finished.map(Arc::new) {
                self.count(&finished);
                self.complete(job.delivery, &finished);
                last = Some((identity, finished));
            } else if let Some((ledger, claim)) = self.ledger.as_ref().zip(job.delivery.claim()) {
                ledger.give_up(claim);
            }
        }
    }

    /// Counts a finished event, or leaves that to its transaction.
    fn count(&self, finished: &Finished) {
        if self.ledger.is_none() {
            finished.disposition.count(&mut self.runner.stats.lock());
        }
    }

    /// Acknowledges a delivery, or leaves that to its transaction.
    fn complete(&self, delivery: Delivery, finished: &Arc<Finished>) {
        match self.ledger.as_ref().zip(delivery.claim()) {
            Some((ledger, claim)) => ledger.finish(claim, finished),
            None => delivery.ack(),
        }
    }

    /// Awaits `future`, unless the event is left to its partition's next owner, because the
    /// partition is revoked or the worker stops. Both are final, so the later events with its key
    /// are left too.
    pub(super) async fn unless_leaving<F: Future>(
        &self,
        delivery: &Delivery,
        future: F,
    ) -> Option<F::Output> {
        let is_leaving = || *self.runner.phase.borrow() != Phase::Running || delivery.is_revoked();
        if is_leaving() {
            return None;
        }
        let output = tokio::select! {
            biased;
            output = future => output,
            () = delivery.revoked() => return None,
            () = self.runner.wait_for_phase(Phase::Draining) => return None,
        };
        (!is_leaving()).then_some(output)
    }

    /// Handles one event, with retries. Returns `None` if it stays unfinished. `runnable` is dropped
    /// when the event has to wait for a retry.
    async fn handle(
        &self,
        delivery: &Delivery,
        event: &Arc<Event>,
        runnable: &mut Option<Share>,
    ) -> Option<Finished> {
        let id = self.runner.inbox.as_ref().and_then(|_| EventId::of(event));
        let mut history = Attempts::new(&self.attribution);
        let dead_letter_reason = loop {
            let is_duplicate = self.unless_leaving(delivery, self.runner.is_duplicate(id.as_ref()));
            let (outcome, counts_against_event) = match is_duplicate.await? {
                Ok(true) => return Some(Finished::without_output(Disposition::Duplicate)),
                Ok(false) => self.attempt(delivery, event, &mut history).await?,
                Err(why) => {
                    // The event stays runnable, since reading others would only fail them too.
                    history.backoff_steps += 1;
                    let backoff =
                        self.runner.back_off(history.backoff_steps, "checking an event", &why);
                    self.unless_leaving(delivery, backoff).await?;
                    continue;
                }
            };
            let delay = match outcome {
                Outcome::Done => {
                    store(delivery, self.runner.remember(id.as_ref())).await?;
                    return Some(history.finish(Disposition::Done, event));
                }
                Outcome::Skip => return Some(history.finish(Disposition::Skipped, event)),
                Outcome::Fatal(why) => {
                    self.runner.fail(WorkerError::Fatal { at: location_of(event), why });
                    return None;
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
            *runnable = None;
            self.unless_leaving(delivery, self.runner.wait(tokio::time::sleep(delay))).await?;
        };
        let letter = self.dead_letter(event, &dead_letter_reason, history.attempts);
        store(delivery, letter).await?.map_err(|error| self.runner.fail(error)).ok()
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

/// Awaits the storing of an event's result, which is retried without limit, unless it keeps a
/// revoked partition from moving.
async fn store<F: Future>(delivery: &Delivery, storing: F) -> Option<F::Output> {
    let overdue = async {
        delivery.revoked().await;
        tokio::time::sleep(STORE_GRACE).await;
    };
    tokio::select! {
        biased;
        output = storing => Some(output),
        () = overdue => None,
    }
}
