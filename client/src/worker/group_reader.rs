//! Feeds a topic's events to the worker of a consumer group, and keeps its membership alive.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use tokio::sync::watch;

use super::executor::{KeyedExecutor, PROGRESS_EXTENSION};
use super::runner::Phase;
use super::{WorkerError, committer};
use crate::error::ConsumeError;
use crate::group::GroupEvents;

/// Consumes one topic until the worker stops, then waits for the events in progress, commits and
/// leaves the group.
pub(super) async fn read<S: Send + Sync + 'static>(
    executor: Arc<KeyedExecutor<S>>,
    mut events: GroupEvents,
    _reading: watch::Receiver<()>,
) {
    let mut keep_alive = KeepAlive::new(&executor);
    let mut reserved = None;
    let stop_error = loop {
        let permit = match reserved.take() {
            Some(permit) => permit,
            None => tokio::select! {
                permit = executor.reserve() => permit,
                () = executor.runner.wait_for_phase(Phase::Draining) => break None,
                () = keep_alive.tick() => {
                    keep_alive.extend(&events);
                    continue;
                }
            },
        };
        let next = tokio::select! {
            next = events.next() => next,
            () = executor.runner.wait_for_phase(Phase::Draining) => break None,
            () = keep_alive.tick() => {
                keep_alive.extend(&events);
                reserved = Some(permit);
                continue;
            }
        };
        match next {
            Some(Ok(delivery)) => {
                executor.dispatch(delivery, permit);
                keep_alive.extend_if_stale(&events);
            }
            Some(Err(error @ (ConsumeError::Fenced { .. } | ConsumeError::Stopped { .. }))) => {
                break Some(WorkerError::Consume(Box::new(error)));
            }
            Some(Err(error)) => tracing::warn!(%error, "consumer error; continuing"),
            None => break Some(WorkerError::Ended),
        }
    };
    if let Some(error) = stop_error {
        executor.runner.fail(error);
    }
    loop {
        tokio::select! {
            () = executor.runner.drained() => break,
            () = executor.runner.wait_for_phase(Phase::Abandoned) => break,
            () = keep_alive.tick() => keep_alive.extend(&events),
        }
    }
    committer::wait_for_last_commit(&executor).await;
    events.close().await;
}

/// Extends the group's progress timeout while the worker is busy, because handlers and retries may
/// take longer.
struct KeepAlive<'a, S> {
    executor: &'a KeyedExecutor<S>,
    ticks: tokio::time::Interval,
    extended_at: Option<tokio::time::Instant>,
}

impl<'a, S: Send + Sync + 'static> KeepAlive<'a, S> {
    /// The interval between extensions: a quarter of [`PROGRESS_EXTENSION`].
    const INTERVAL: Duration = Duration::from_secs(PROGRESS_EXTENSION.as_secs() / 4);

    fn new(executor: &'a KeyedExecutor<S>) -> Self {
        Self { executor, ticks: tokio::time::interval(Self::INTERVAL), extended_at: None }
    }

    async fn tick(&mut self) {
        self.ticks.tick().await;
    }

    fn extend(&mut self, events: &GroupEvents) {
        if self.executor.is_busy() {
            self.extended_at = Some(self.executor.runner.client.shared.env.now());
            events.extend(PROGRESS_EXTENSION);
        }
    }

    /// Extends the timeout unless that was done recently. The first event after an idle period
    /// cannot wait for the next tick, because the progress timeout may expire before that tick.
    fn extend_if_stale(&mut self, events: &GroupEvents) {
        let now = self.executor.runner.client.shared.env.now();
        if self.extended_at.is_none_or(|extended_at| now - extended_at >= Self::INTERVAL) {
            self.extend(events);
        }
    }
}
