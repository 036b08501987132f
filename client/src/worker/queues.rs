//! Runs a worker's handlers on the messages of queues.
//!
//! The brokers keep the order, the backoff and the dead letters, so each delivery is one attempt,
//! whose outcome settles the message.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;

use super::inbox::EventId;
use super::load::{Load, Share};
use super::runner::{Phase, Runner, location_of};
use super::{Outcome, WorkerError};
use crate::breaker::{BreakerState, CallOutcome};
use crate::config::RetryPolicy;
use crate::queue::{QueueError, QueueMessage, QueueMessages};
use crate::tasks::Task;

/// The delay before a message is delivered again after the inbox has failed.
const INBOX_RETRY_DELAY: Duration = Duration::from_secs(1);

/// How a delivery ends.
enum Verdict {
    Acknowledge,
    Retry(String),
    Reject(String),
    /// Returns the message after a delay, without counting a failure.
    Release(Duration),
}

/// The state that the tasks of a queue's worker share.
pub(super) struct QueueExecutor<S> {
    runner: Arc<Runner<S>>,
    concurrency: usize,
    /// Replaces the queue's backoff.
    retry: Option<RetryPolicy>,
    /// Lowers the queue's `max_deliveries`.
    failures_max: Option<u32>,
}

impl<S: Send + Sync + 'static> QueueExecutor<S> {
    pub(super) fn new(
        runner: Arc<Runner<S>>,
        concurrency: usize,
        retry: Option<RetryPolicy>,
        failures_max: Option<u32>,
    ) -> Arc<Self> {
        Arc::new(Self { runner, concurrency, retry, failures_max })
    }

    /// Consumes the queues until the worker stops, waits for the handlers, and releases the rest.
    pub(super) async fn read(self: Arc<Self>, mut consumers: Vec<QueueMessages>) {
        let runner = &self.runner;
        let mut capacity = self.concurrency;
        loop {
            let (index, next) = tokio::select! {
                biased;
                () = runner.wait_for_phase(Phase::Draining) => break,
                changed = self.capacity_other_than(capacity) => {
                    capacity = changed;
                    consumers.iter().for_each(|it| it.set_in_flight_max(capacity));
                    continue;
                }
                next = self.next_message(&mut consumers) => next,
            };
            match next {
                Some(Ok(message)) => self.dispatch(message, &consumers[index]),
                Some(Err(error @ QueueError::Missed { .. })) => runner.fail(error.into()),
                Some(Err(error)) if error.is_retriable() => {
                    tracing::warn!(%error, "consumer error; continuing");
                }
                Some(Err(error)) => runner.fail(error.into()),
                None => runner.fail(WorkerError::Ended),
            }
        }
        consumers.iter_mut().for_each(QueueMessages::stop);
        tokio::select! {
            () = runner.drained() => {}
            () = runner.wait_for_phase(Phase::Abandoned) => {}
        }
        for closed in join_all(consumers.into_iter().map(QueueMessages::close)).await {
            _ = closed
                .inspect_err(|error| tracing::warn!(%error, "cannot close a consumer cleanly"));
        }
    }

    /// Waits until the breaker calls for another number of messages in flight, and returns it.
    async fn capacity_other_than(&self, current: usize) -> usize {
        let Runner { breaker, client, .. } = &*self.runner;
        let Some(breaker) = breaker else { return std::future::pending().await };
        let mut states = breaker.watch();
        loop {
            let state = *states.borrow_and_update();
            let capacity = match state {
                BreakerState::Closed => self.concurrency,
                BreakerState::HalfOpen => self.concurrency.min(breaker.probes() as usize),
                BreakerState::Open => 0,
            };
            if capacity != current {
                return capacity;
            }
            match state {
                // Only the request for a permit makes the breaker half-open.
                BreakerState::Open => drop(breaker.permit(|| client.shared.env.now()).await),
                // The sender lives as long as the breaker.
                BreakerState::Closed | BreakerState::HalfOpen => _ = states.changed().await,
            }
        }
    }

    /// Waits for a free handler, then for the next item of the first consumer that has one.
    async fn next_message(
        &self,
        consumers: &mut [QueueMessages],
    ) -> (usize, Option<Result<QueueMessage, QueueError>>) {
        self.runner.load.wait_for(|load| load.events < self.concurrency).await;
        std::future::poll_fn(|context| {
            for (index, consumer) in consumers.iter_mut().enumerate() {
                if let Poll::Ready(next) = consumer.poll_next_unpin(context) {
                    return Poll::Ready((index, next));
                }
            }
            Poll::Pending
        })
        .await
    }

    fn dispatch(self: &Arc<Self>, message: QueueMessage, from: &QueueMessages) {
        let (runner, queue) = (&self.runner, from.queue());
        if runner.skips(&message, &queue.name) {
            runner.stats.lock().skipped += 1;
            return drop(message.ack());
        }
        let share = runner.load.add(Load { events: 1, ..Load::default() });
        let deliveries_max = queue.settings.get("max_deliveries").and_then(|it| it.parse().ok());
        let is_last = deliveries_max.is_some_and(|max: u32| message.delivery_count() >= max);
        runner.spawn(Task::WorkerKeyQueue, Arc::clone(self).run(message, is_last, share));
    }

    async fn run(self: Arc<Self>, message: QueueMessage, is_last: bool, _share: Share) {
        let verdict = tokio::select! {
            biased;
            () = self.runner.wait_for_phase(Phase::Abandoned) => Verdict::Release(Duration::ZERO),
            verdict = self.handle(&message, is_last) => verdict,
        };
        let (deliveries, env) = (message.delivery_count(), &self.runner.client.shared.env);
        // The consumer resends the settlement until it is confirmed, and logs a failure.
        drop(match (verdict, self.retry) {
            (Verdict::Acknowledge, _) => message.ack(),
            (Verdict::Retry(why), None) => message.retry(why),
            (Verdict::Retry(why), Some(it)) => {
                message.retry_after(it.backoff(deliveries, env), why)
            }
            (Verdict::Reject(why), _) => message.reject(why),
            (Verdict::Release(Duration::ZERO), _) => message.release(),
            (Verdict::Release(delay), _) => message.release_after(delay),
        });
    }

    /// Handles one delivery. `is_last` is true if the queue dead-letters the message on a failure.
    async fn handle(&self, message: &QueueMessage, is_last: bool) -> Verdict {
        let runner = &self.runner;
        let id = runner.inbox.as_ref().and_then(|_| EventId::of(message));
        match runner.is_duplicate(id.as_ref()).await {
            Ok(false) => {}
            Ok(true) => {
                runner.stats.lock().duplicates += 1;
                return Verdict::Acknowledge;
            }
            Err(error) => {
                tracing::warn!(error, "cannot handle an event");
                return Verdict::Release(INBOX_RETRY_DELAY);
            }
        }
        let Some(outcome) = self.attempt(message).await else {
            return Verdict::Release(Duration::ZERO);
        };
        if outcome == Outcome::Done {
            runner.remember(id.as_ref()).await;
        }
        let attempts = message.delivery_count();
        if let Outcome::Retry(why) = &outcome {
            tracing::warn!(
                topic = %message.topic, partition = message.partition, offset = message.offset,
                attempts, why, "cannot handle an event"
            );
        }
        let has_failed = self.failures_max.is_some_and(|max| attempts >= max);
        let stats = &mut *runner.stats.lock();
        let (counter, verdict) = match outcome {
            Outcome::Done => (&mut stats.done, Verdict::Acknowledge),
            Outcome::Skip => (&mut stats.skipped, Verdict::Acknowledge),
            Outcome::Retry(why) if has_failed => (&mut stats.dead_lettered, Verdict::Reject(why)),
            Outcome::Retry(why) if is_last => (&mut stats.dead_lettered, Verdict::Retry(why)),
            Outcome::Retry(why) => (&mut stats.retried, Verdict::Retry(why)),
            Outcome::RetryAfter(delay) => (&mut stats.retried, Verdict::Release(delay)),
            Outcome::DeadLetter(why) => (&mut stats.dead_lettered, Verdict::Reject(why)),
            Outcome::Fatal(why) => {
                runner.fail(WorkerError::Fatal { at: location_of(message), why });
                return Verdict::Release(Duration::ZERO);
            }
        };
        *counter += 1;
        verdict
    }

    /// Calls the handler. Returns `None` if the lock was lost before it could start.
    async fn attempt(&self, message: &QueueMessage) -> Option<Outcome> {
        let env = &self.runner.client.shared.env;
        if let Some(outcome) = self.runner.unhandled_outcome(message).await {
            return Some(outcome);
        }
        let (permit, _slot) = self.runner.admit(message.delivery_count() > 1).await;
        if message.is_lost() {
            return None;
        }
        let started = env.now();
        let outcome = self.runner.call(message.event(), message.delivery_count(), None).await;
        let call_outcome = match outcome {
            Outcome::Done | Outcome::Skip | Outcome::DeadLetter(_) => CallOutcome::Success,
            // A poison message must not keep the breaker open for all others.
            Outcome::Retry(_) if message.delivery_count() > 1 => CallOutcome::RepeatedFailure,
            Outcome::Retry(_) => CallOutcome::Failure,
            Outcome::RetryAfter(_) | Outcome::Fatal(_) => return Some(outcome),
        };
        if let Some(permit) = permit {
            let now = env.now();
            permit.finish(call_outcome, now - started, now);
        }
        Some(outcome)
    }
}
