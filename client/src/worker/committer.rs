//! Commits an exactly-once worker's finished events, one transaction after another.
//!
//! The events that finish during one transaction form the next. They stay in the ledger until they
//! are committed or their partition is lost, so an aborted transaction is repeated without calling
//! the handlers again. The group's coordinator rejects it if a partition has moved meanwhile.
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::WorkerError;
use super::dead_letter::ensure_topic;
use super::executor::KeyedExecutor;
use super::ledger::{Disposition, Ledger, ReadyEvent};
use super::runner::Phase;
use crate::config::Backoff;
use crate::error::{SendError, reason};
use crate::transaction::{AbortCause, TransactionError, TransactionalProducer};

/// The default timeout of a transaction. It is short because the transaction of a crashed worker
/// delays the readers of its output until then.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The most events in one transaction.
const TRANSACTION_EVENTS_MAX: usize = 10_000;
/// How many transactions in a row may fail with an error that is not retriable. The worker then
/// dead-letters the event at fault, or stops if there is none.
const PERMANENT_FAILURES_MAX: u32 = 6;
/// The interval at which the events of revoked partitions are discarded while none is ready.
const SWEEP_INTERVAL: Duration = Duration::from_millis(250);
/// How long a worker that has abandoned its handlers may take to commit the finished events.
const LAST_COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of an exactly-once worker's committing task.
pub(super) struct Committer<S: Send + Sync + 'static> {
    executor: Arc<KeyedExecutor<S>>,
    timeout: Duration,
    producer: TransactionalProducer,
    /// The limit for the next transaction. A failure halves it and a success doubles it, which
    /// isolates an event whose output is rejected, and fits a throttled worker into the timeout.
    events_max: usize,
    commits: usize,
    permanent_failures: u32,
    backoff: Backoff,
}

impl<S: Send + Sync + 'static> Drop for Committer<S> {
    fn drop(&mut self) {
        self.ledger().close();
    }
}

impl<S: Send + Sync + 'static> Committer<S> {
    /// Takes a transaction name, so that a missing permission or an old broker fails the worker's
    /// start. Returns `None` unless the worker is exactly-once.
    pub(super) async fn start(
        executor: &Arc<KeyedExecutor<S>>,
        timeout: Option<Duration>,
    ) -> Result<Option<Self>, WorkerError> {
        if executor.ledger.is_none() {
            return Ok(None);
        }
        let timeout = timeout.unwrap_or(TRANSACTION_TIMEOUT);
        let producer = new_producer(executor, timeout);
        drop(producer.begin().await.map_err(|error| WorkerError::Transaction(Box::new(error)))?);
        Ok(Some(Self {
            executor: Arc::clone(executor),
            timeout,
            producer,
            events_max: TRANSACTION_EVENTS_MAX,
            commits: 0,
            permanent_failures: 0,
            backoff: Backoff::default(),
        }))
    }

    fn ledger(&self) -> &Ledger {
        self.executor.ledger.as_ref().expect("a committer's worker has a ledger")
    }

    /// Commits until the worker's reader, which holds the receiver of `reading`, has ended.
    pub(super) async fn run(mut self, reading: watch::Sender<()>) {
        let executor = Arc::clone(&self.executor);
        tokio::select! {
            error = self.commit_until_error() => executor.runner.fail(error),
            () = reading.closed() => {}
        }
    }

    async fn commit_until_error(&mut self) -> WorkerError {
        loop {
            _ = tokio::time::timeout(SWEEP_INTERVAL, self.ledger().wait_for_ready()).await;
            let mut events = Vec::new();
            match self.commit(&mut events).await {
                Ok(()) if events.is_empty() => {}
                Ok(()) => {
                    self.events_max = (self.events_max * 2).min(TRANSACTION_EVENTS_MAX);
                    self.commits = self.commits.wrapping_add(1);
                    self.permanent_failures = 0;
                    self.backoff.reset();
                }
                Err(error) => {
                    if let Err(error) = self.recover(error, &events).await {
                        return error;
                    }
                }
            }
        }
    }

    /// Commits the ready events, which it stores in `events`.
    async fn commit(&self, events: &mut Vec<ReadyEvent>) -> Result<(), TransactionError> {
        // This first resolves a commit whose outcome was unknown.
        let transaction = self.producer.begin().await?;
        self.sweep();
        *events = self.ledger().ready(self.events_max, self.commits);
        for event in events.iter() {
            for held in &event.finished.output {
                transaction.send_held(held).await?;
            }
            transaction.add_claim(&event.claim);
        }
        transaction.commit().await?;
        self.sweep();
        Ok(())
    }

    fn sweep(&self) {
        self.ledger()
            .sweep(|disposition| disposition.count(&mut self.executor.runner.stats.lock()));
    }

    /// Prepares the next attempt after the transaction of `events` has failed.
    async fn recover(
        &mut self,
        error: TransactionError,
        events: &[ReadyEvent],
    ) -> Result<(), WorkerError> {
        let name = self.producer.name();
        tracing::warn!(name, events = events.len(), %error, "a transaction failed");
        if !events.is_empty() {
            self.events_max = events.len().div_ceil(2);
        }
        let dead_letter_topic = self.executor.dead_letter_producer.topic();
        match (&error, publish_failure(&error)) {
            (TransactionError::Fenced { .. }, _) => {
                self.producer = new_producer(&self.executor, self.timeout);
            }
            (TransactionError::OutcomeUnknown { .. }, _) => {}
            _ if error.is_retriable() => {}
            (_, Some((topic, cause)))
                if topic == dead_letter_topic && cause.reason() == reason::UNKNOWN_TOPIC =>
            {
                // The topic was deleted, probably to empty it.
                if let Err(error) = ensure_topic(&self.executor.runner.client, topic).await {
                    tracing::warn!(topic, %error, "cannot create the dead-letter topic");
                }
            }
            // Smaller transactions will show which event is at fault.
            (_, Some((_, cause))) if is_caused_by_record(cause) && events.len() > 1 => {}
            _ => {
                self.permanent_failures += 1;
                if self.permanent_failures >= PERMANENT_FAILURES_MAX {
                    self.permanent_failures = 0;
                    self.give_up(&error, events).await?;
                }
            }
        }
        let shared = &self.executor.runner.client.shared;
        let retry_at = self.backoff.record_failure(&shared.config.retry, &shared.env);
        tokio::time::sleep_until(retry_at).await;
        Ok(())
    }

    /// Replaces the output of the event at fault with its dead letter. Returns the worker's error
    /// if no event is at fault, or that output already is a dead letter.
    async fn give_up(
        &self,
        error: &TransactionError,
        events: &[ReadyEvent],
    ) -> Result<(), WorkerError> {
        if let (Some((topic, cause)), [ReadyEvent { claim, finished }]) =
            (publish_failure(error), events)
            && let Some(event) = &finished.event
            && is_caused_by_record(cause)
        {
            if finished.disposition == Disposition::DeadLettered {
                return Err(self.executor.dead_letter_error(event, cause.clone()));
            }
            let why = format!("its output cannot be published to '{topic}': {cause}");
            let letter = self.executor.dead_letter(event, &why, finished.attempts).await?;
            self.ledger().finish(claim, &Arc::new(letter));
            return Ok(());
        }
        Err(WorkerError::Transaction(Box::new(error.clone())))
    }
}

/// Creates a producer with a name that no other worker has.
fn new_producer<S>(executor: &KeyedExecutor<S>, timeout: Duration) -> TransactionalProducer {
    let client = &executor.runner.client;
    let name = format!("{}.worker-{:032x}", executor.runner.group, client.shared.env.random_id());
    client.transaction(name).timeout(timeout).delivery_timeout(timeout).build()
}

/// Returns the topic and the error if the transaction failed because of an event that it published.
fn publish_failure(error: &TransactionError) -> Option<(&str, &SendError)> {
    let TransactionError::Aborted(cause) = error else { return None };
    match &**cause {
        AbortCause::Publish { topic, error } => Some((topic, error)),
        AbortCause::Refused(_) => None,
    }
}

/// Returns whether other records would be accepted, unlike after a missing permission or topic.
fn is_caused_by_record(error: &SendError) -> bool {
    matches!(
        error.reason(),
        reason::TOO_LARGE
            | reason::INVALID_BATCH
            | reason::INVALID_ARGUMENT
            | reason::UNKNOWN_PARTITION
    )
}

/// Waits until a stopping worker has committed its finished events.
pub(super) async fn wait_for_last_commit<S: Send + Sync + 'static>(executor: &KeyedExecutor<S>) {
    let Some(ledger) = &executor.ledger else { return };
    let timeout = async {
        executor.runner.wait_for_phase(Phase::Abandoned).await;
        tokio::time::sleep(LAST_COMMIT_TIMEOUT).await;
    };
    tokio::select! {
        () = ledger.wait_for_commits() => {}
        () = timeout => {}
    }
}
