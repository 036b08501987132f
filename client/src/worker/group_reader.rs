//! Feeds the events of all its topics to the worker of a consumer group, and keeps its membership
//! alive.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::{SelectAll, select_all};
use tokio::sync::watch;

use super::executor::KeyedExecutor;
use super::runner::Phase;
use super::{WorkerError, committer};
use crate::error::ConsumeError;
use crate::group::GroupEvents;

/// The extension of the progress timeout that a busy worker requests, because handlers and retries
/// may take longer than that timeout.
const PROGRESS_EXTENSION: Duration = Duration::from_secs(60);
/// The interval between extensions, and between attempts to read a partition that has failed.
const TICK: Duration = Duration::from_secs(PROGRESS_EXTENSION.as_secs() / 4);

/// Consumes until the worker stops, then waits for the running handlers, commits and leaves the
/// group.
pub(super) async fn read<S: Send + Sync + 'static>(
    executor: Arc<KeyedExecutor<S>>,
    topics: Vec<GroupEvents>,
    _reading: watch::Receiver<()>,
) {
    let (runner, mut topics) = (&executor.runner, select_all(topics));
    let mut ticks = tokio::time::interval(TICK);
    let extend_if_busy = |topics: &SelectAll<GroupEvents>| {
        let is_busy = executor.is_busy();
        if is_busy {
            topics.iter().for_each(|topic| topic.extend(PROGRESS_EXTENSION));
        }
        is_busy
    };
    let mut is_extended = false;
    loop {
        let next = async {
            executor.wait_for_room().await;
            topics.next().await
        };
        let next = tokio::select! {
            biased;
            () = runner.wait_for_phase(Phase::Draining) => break,
            _ = ticks.tick() => {
                is_extended = extend_if_busy(&topics);
                topics.iter().for_each(GroupEvents::resume_ended);
                executor.warn_if_full();
                continue;
            }
            next = next => next,
        };
        match next {
            Some(Ok(delivery)) => {
                executor.dispatch(delivery);
                // After an idle period, the progress timeout may expire before the next tick.
                is_extended = is_extended || extend_if_busy(&topics);
            }
            Some(Err(
                error @ (ConsumeError::Fenced { .. }
                | ConsumeError::Stopped { .. }
                | ConsumeError::Missed { .. }
                | ConsumeError::MissedTombstones { .. }),
            )) => {
                runner.fail(WorkerError::Consume(Box::new(error)));
            }
            Some(Err(error)) => tracing::warn!(%error, "consumer error; continuing"),
            None => runner.fail(WorkerError::Ended),
        }
    }
    loop {
        tokio::select! {
            () = runner.drained() => break,
            () = runner.wait_for_phase(Phase::Abandoned) => break,
            _ = ticks.tick() => { extend_if_busy(&topics); }
        }
    }
    committer::wait_for_last_commit(&executor).await;
    join_all(topics.into_iter().map(GroupEvents::close)).await;
}
