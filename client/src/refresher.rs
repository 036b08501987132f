//! Schedules the metadata refreshes of one producer or consumer, and decides when its topic counts
//! as deleted.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::client::Client;
use crate::config::Backoff;
use crate::error::{Refusal, reason};
use crate::metadata::TopicView;
use crate::tasks::Task;

/// The longest interval between refreshes during a failure, which bounds how long a new leader goes
/// unnoticed.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// How long refreshes must keep failing with `UNKNOWN_TOPIC` before the topic counts as deleted.
const UNKNOWN_TOPIC_GRACE: Duration = Duration::from_secs(1);

/// The result of a refresh.
#[derive(Debug)]
pub(crate) enum MetadataUpdate {
    /// The topic's current metadata.
    View(Arc<TopicView>),
    /// The refresh failed and will be retried.
    Failed(Refusal),
    /// The topic was deleted.
    Gone(Refusal),
}

/// The refresh schedule of one topic. Its owner calls [`Refresher::tick`] in every iteration and
/// awaits [`Refresher::next_result`] in its `select!`.
#[derive(Debug)]
pub(crate) struct Refresher {
    client: Client,
    topic: String,
    generation: u64,
    is_requested: bool,
    is_in_flight: bool,
    not_before: Instant,
    /// The time of the next periodic refresh.
    due: Instant,
    backoff: Backoff,
    unknown_since: Option<Instant>,
    results_tx: mpsc::UnboundedSender<Result<Arc<TopicView>, Refusal>>,
    results: mpsc::UnboundedReceiver<Result<Arc<TopicView>, Refusal>>,
}

/// Delivers a refresh's result, or an error if the task dies first.
struct Reply(Option<mpsc::UnboundedSender<Result<Arc<TopicView>, Refusal>>>);

impl Reply {
    fn send(mut self, result: Result<Arc<TopicView>, Refusal>) {
        // The receiver may be gone.
        _ = self.0.take().map(|sender| sender.send(result));
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        let why = "the metadata refresh task has stopped";
        _ = self.0.take().map(|sender| sender.send(Err(Refusal::connection(why))));
    }
}

impl Refresher {
    pub(crate) fn new(client: Client, topic: String) -> Self {
        let now = client.shared.env.now();
        let due = now + client.shared.config.metadata_age_max;
        // At most one refresh is in flight.
        let (results_tx, results) = mpsc::unbounded_channel();
        Self {
            client,
            topic,
            generation: 0,
            is_requested: false,
            is_in_flight: false,
            not_before: now,
            due,
            backoff: Backoff::default(),
            unknown_since: None,
            results_tx,
            results,
        }
    }

    /// Requests a refresh as soon as the backoff allows.
    pub(crate) fn request_refresh(&mut self) {
        self.is_requested = true;
    }

    /// Records that the owner already has this view.
    pub(crate) fn mark_seen(&mut self, view: &TopicView) {
        self.generation = view.generation;
    }

    /// Resets the backoff, because a refresh brought a change.
    pub(crate) fn reset_backoff(&mut self) {
        self.backoff.reset();
    }

    /// Starts a refresh if one is due. Otherwise returns when the next one is.
    pub(crate) fn tick(&mut self, now: Instant) -> Option<Instant> {
        if self.is_in_flight {
            return None;
        }
        if !self.is_requested && now < self.due {
            return Some(self.due);
        }
        if now < self.not_before {
            return Some(self.not_before);
        }
        self.is_requested = false;
        self.is_in_flight = true;
        let (client, topic) = (self.client.clone(), self.topic.clone());
        let (seen, reply) = (self.generation, Reply(Some(self.results_tx.clone())));
        self.client.shared.env.spawn(Task::MetadataRefresh, async move {
            let shared = &client.shared;
            let view = shared.metadata.refresh(&shared.connections, &topic, seen).await;
            reply.send(view);
        });
        None
    }

    /// Waits for the result of a refresh. Never completes if none is in flight.
    pub(crate) async fn next_result(&mut self) -> Result<Arc<TopicView>, Refusal> {
        match self.results.recv().await {
            Some(result) => result,
            // Unreachable: `self` holds a sender.
            None => std::future::pending().await,
        }
    }

    /// Classifies the result of a refresh and schedules the next.
    pub(crate) fn classify(&mut self, result: Result<Arc<TopicView>, Refusal>) -> MetadataUpdate {
        self.is_in_flight = false;
        let shared = &self.client.shared;
        let now = shared.env.now();
        let next = self.backoff.record_failure(&shared.config.retry, &shared.env);
        self.not_before = next.min(now + WAIT_MAX);
        self.due = now + shared.config.metadata_age_max;
        let refusal = match result {
            Ok(view) => {
                self.unknown_since = None;
                self.generation = view.generation;
                return MetadataUpdate::View(view);
            }
            Err(refusal) => refusal,
        };
        self.is_requested = true;
        if refusal.reason() != reason::UNKNOWN_TOPIC {
            self.unknown_since = None;
            return MetadataUpdate::Failed(refusal);
        }
        let since = *self.unknown_since.get_or_insert(now);
        if now.duration_since(since) > UNKNOWN_TOPIC_GRACE {
            MetadataUpdate::Gone(refusal)
        } else {
            MetadataUpdate::Failed(refusal)
        }
    }
}

/// Returns the earlier of two optional deadlines.
pub(crate) fn earliest(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    }
}
