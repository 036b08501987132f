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
const UNKNOWN_TOPIC_PATIENCE: Duration = Duration::from_secs(1);

/// The result of a refresh.
#[derive(Debug)]
pub(crate) enum MetadataUpdate {
    /// The topic's current metadata.
    View(Arc<TopicView>),
    /// The refresh failed and will be retried.
    Obstacle(Refusal),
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
    wanted: bool,
    asking: bool,
    not_before: Instant,
    /// The time of the next periodic refresh.
    due: Instant,
    backoff: Backoff,
    unknown_since: Option<Instant>,
    answers_in: mpsc::UnboundedSender<Result<Arc<TopicView>, Refusal>>,
    answers: mpsc::UnboundedReceiver<Result<Arc<TopicView>, Refusal>>,
}

/// Delivers a refresh's result, or an error if the task dies first.
struct Reply(Option<mpsc::UnboundedSender<Result<Arc<TopicView>, Refusal>>>);

impl Reply {
    fn send(mut self, answer: Result<Arc<TopicView>, Refusal>) {
        // The receiver may be gone.
        _ = self.0.take().map(|asker| asker.send(answer));
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        let why = "the metadata refresh task has stopped";
        _ = self.0.take().map(|asker| asker.send(Err(Refusal::connection(why))));
    }
}

impl Refresher {
    pub(crate) fn new(client: Client, topic: String) -> Self {
        let now = client.shared.env.now();
        let due = now + client.shared.config.metadata_age_max;
        // At most one refresh is in flight.
        let (answers_in, answers) = mpsc::unbounded_channel();
        Self {
            client,
            topic,
            generation: 0,
            wanted: false,
            asking: false,
            not_before: now,
            due,
            backoff: Backoff::default(),
            unknown_since: None,
            answers_in,
            answers,
        }
    }

    /// Requests a refresh as soon as the backoff allows.
    pub(crate) fn want(&mut self) {
        self.wanted = true;
    }

    /// Records that the owner already has this view.
    pub(crate) fn knows(&mut self, view: &TopicView) {
        self.generation = view.generation;
    }

    /// Resets the backoff, because a refresh brought a change.
    pub(crate) fn was_new(&mut self) {
        self.backoff.succeeded();
    }

    /// Starts a refresh if one is due. Otherwise returns when the next one is.
    pub(crate) fn turn(&mut self, now: Instant) -> Option<Instant> {
        if self.asking {
            return None;
        }
        if !self.wanted && now < self.due {
            return Some(self.due);
        }
        if now < self.not_before {
            return Some(self.not_before);
        }
        self.wanted = false;
        self.asking = true;
        let (client, topic) = (self.client.clone(), self.topic.clone());
        let (seen, reply) = (self.generation, Reply(Some(self.answers_in.clone())));
        self.client.shared.env.spawn(Task::Question, async move {
            let shared = &client.shared;
            let view = shared.metadata.refresh(&shared.connections, &topic, seen).await;
            reply.send(view);
        });
        None
    }

    /// Waits for the result of a refresh. Never completes if none is in flight.
    pub(crate) async fn answer(&mut self) -> Result<Arc<TopicView>, Refusal> {
        match self.answers.recv().await {
            Some(answer) => answer,
            // Unreachable: `self` holds a sender.
            None => std::future::pending().await,
        }
    }

    /// Classifies the result of a refresh and schedules the next.
    pub(crate) fn judge(&mut self, answer: Result<Arc<TopicView>, Refusal>) -> MetadataUpdate {
        self.asking = false;
        let shared = &self.client.shared;
        let now = shared.env.now();
        let next = self.backoff.failed(&shared.config.retry, &shared.env);
        self.not_before = next.min(now + WAIT_MAX);
        self.due = now + shared.config.metadata_age_max;
        let refusal = match answer {
            Ok(view) => {
                self.unknown_since = None;
                self.generation = view.generation;
                return MetadataUpdate::View(view);
            }
            Err(refusal) => refusal,
        };
        self.wanted = true;
        if refusal.reason() != reason::UNKNOWN_TOPIC {
            self.unknown_since = None;
            return MetadataUpdate::Obstacle(refusal);
        }
        let since = *self.unknown_since.get_or_insert(now);
        if now.duration_since(since) > UNKNOWN_TOPIC_PATIENCE {
            MetadataUpdate::Gone(refusal)
        } else {
            MetadataUpdate::Obstacle(refusal)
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
