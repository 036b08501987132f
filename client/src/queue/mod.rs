//! Work queues: a topic's events, delivered one by one to competing workers.
//!
//! Most services call [`WorkerBuilder::queue`](crate::worker::WorkerBuilder::queue), which runs
//! handlers. This module has the consumer below it, and the types of the
//! [`Admin`](crate::Admin) calls that manage queues.
//!
//! ```no_run
//! use futures::StreamExt;
//! use highwater_client::queue::NewQueue;
//!
//! # async fn run(client: highwater_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! client.admin().create_queue(NewQueue::new("charges", "orders").setting("order", "key")).await?;
//!
//! let mut messages = client.queue("charges").subscribe().await?;
//! while let Some(message) = messages.next().await {
//!     let message = message?;
//!     match message.value_str() {
//!         Some(_order) => message.ack().await?,
//!         None => message.reject("the value is not text").await?,
//!     }
//! }
//! # Ok(()) }
//! ```
//!
//! # Guarantees
//!
//! - A message is delivered at least once. After its acknowledgement is confirmed, only an operator
//!   can have it delivered again.
//! - The consumer extends a message's lock until the message is settled, up to the queue's
//!   `lock_max`. Locks survive a reconnect or a leader change that takes less than 2 s.
//! - Settlements are sent in batches, and resent to the next leader until they are confirmed.
//! - The consumer holds at most [`QueueConsumerBuilder::in_flight_max`] messages.

mod admin;
mod backlog;
mod driver;
mod error;
mod kept;
mod locks;
mod message;
mod messages;
mod nodes;
mod requests;
mod stream;
mod types;

use std::time::Duration;

use highwater_wire::v1;
use tokio::sync::{mpsc, oneshot};

pub use self::admin::MessagePage;
pub use self::backlog::{Browse, BrowsePage, PurgePlan, ValuePreview};
pub use self::error::QueueError;
pub use self::kept::{KeptFilter, WaitingMessages};
pub use self::message::{QueueMessage, Settlement};
pub use self::messages::QueueMessages;
pub use self::requests::{MessageFilter, MessageSelection, NewQueue};
pub use self::types::{
    MessageState, Queue, QueueCounts, QueueDescription, QueueListing, QueuePartition,
    QueueProgress, QueueState, QueueWorker, Redriven, UnfinishedMessage,
};

use self::driver::{Driver, Settings};
use crate::client::Client;
use crate::config::Backoff;
use crate::env::clamp_duration;
use crate::error::{AdminError, Refusal, reason};
use crate::tasks::Task;

/// Configures a consumer of a queue; created by [`Client::queue`].
#[derive(Debug)]
#[must_use]
pub struct QueueConsumerBuilder {
    client: Client,
    queue: String,
    name: String,
    queue_wait: Duration,
    settings: Settings,
}

impl Client {
    /// Returns a builder for a consumer of the queue `name`.
    pub fn queue(&self, name: impl Into<String>) -> QueueConsumerBuilder {
        QueueConsumerBuilder {
            client: self.clone(),
            queue: name.into(),
            name: self.shared.config.client_id.clone(),
            queue_wait: Duration::from_millis(500),
            settings: Settings {
                in_flight_max: 16,
                remaining: None,
                stops_when_empty: false,
                stall_timeout: Duration::from_secs(30),
                on_deleted_events: None,
            },
        }
    }
}

impl QueueConsumerBuilder {
    /// Sets how many unsettled messages the consumer holds, including those that the stream has not
    /// yielded yet. Other workers cannot take them, so choose 1 for slow work that is done
    /// sequentially. Default: 16. The minimum is 1.
    pub fn in_flight_max(mut self, messages: usize) -> Self {
        self.settings.in_flight_max = messages.max(1);
        self
    }

    /// Ends the stream after this many messages, and locks no more than that.
    pub fn limit(mut self, messages: u64) -> Self {
        self.settings.remaining = Some(messages);
        self
    }

    /// Ends the stream once its messages are settled and no partition has another one ready.
    pub fn until_empty(mut self) -> Self {
        self.settings.stops_when_empty = true;
        self
    }

    /// Sets the name that operators see, to which the consumer adds a random suffix. Default: the
    /// client ID.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Sets how long a partition may be unreachable before the stream yields
    /// [`QueueError::Stalled`]. Default: 30 s.
    pub fn stall_timeout(mut self, time: Duration) -> Self {
        self.settings.stall_timeout = clamp_duration(time);
        self
    }

    /// Sets a function that is called instead of yielding [`QueueError::Missed`]. Its arguments are the
    /// topic, the partition and the offset at which the queue continues. It must not block.
    pub fn on_deleted_events(mut self, report: fn(&str, u32, i64)) -> Self {
        self.settings.on_deleted_events = Some(report);
        self
    }

    /// Sets how long `subscribe` waits for the queue to be created. Default: 0.5 s.
    pub fn queue_wait(mut self, time: Duration) -> Self {
        self.queue_wait = clamp_duration(time);
        self
    }

    /// Starts consuming. Fails if the queue does not exist, or the caller may not consume it.
    pub async fn subscribe(self) -> Result<QueueMessages, QueueError> {
        let queue = self.find_queue().await?;
        self.subscribe_to(queue).await
    }

    /// Looks up the queue, waiting up to `queue_wait` for it.
    pub(crate) async fn find_queue(&self) -> Result<Queue, QueueError> {
        let shared = &self.client.shared;
        let deadline = shared.env.now() + self.queue_wait;
        let mut backoff = Backoff::default();
        let refusal = loop {
            let refusal = match self.client.admin().get_queue(&self.queue).await {
                Ok(queue) if queue.is_topic_deleted => break error::topic_deleted(&queue.topic),
                Ok(queue) => return Ok(queue),
                Err(AdminError::Refused(refusal)) => refusal,
                Err(error) => Refusal::local(reason::INTERNAL, error.code(), error.to_string()),
            };
            if refusal.reason() != reason::UNKNOWN_QUEUE || shared.env.now() >= deadline {
                break refusal;
            }
            let next = backoff.record_failure(&shared.config.retry, &shared.env);
            tokio::time::sleep_until(next.min(deadline)).await;
        };
        Err(QueueError::CannotSubscribe { queue: self.queue.clone(), refusal })
    }

    /// Starts consuming the queue that [`Self::find_queue`] returned.
    pub(crate) async fn subscribe_to(self, queue: Queue) -> Result<QueueMessages, QueueError> {
        let shared = &self.client.shared;
        let open = self.open_request(&queue);
        let (commands, commands_rx) = mpsc::unbounded_channel();
        // Bounded by `in_flight_max`, and by one error for each stall timeout or loss.
        let (items_tx, items) = mpsc::unbounded_channel();
        let (accepted_tx, accepted) = oneshot::channel();
        let driver = Driver::new(&self.client, &queue, open, self.settings, items_tx, accepted_tx);
        shared.env.spawn(Task::QueueConsumer, driver.run(commands_rx));
        let messages = QueueMessages::new(queue, items, commands, shared.env.clone());
        // Without a leader nothing responds. The consumer then starts, and reports a stall later.
        match tokio::time::timeout(shared.connections.connect_timeout(), accepted).await {
            Ok(Ok(Err(refusal))) => Err(QueueError::CannotSubscribe { queue: self.queue, refusal }),
            _ => Ok(messages),
        }
    }

    fn open_request(&self, queue: &Queue) -> v1::WorkOpen {
        let shared = &self.client.shared;
        let random = || u64::from(shared.env.random_below(u32::MAX));
        let (high, low) = (random(), random() + 1);
        let name = if self.name.is_empty() { "worker" } else { &self.name };
        let client_id = format!("{name}-{low:08x}");
        v1::WorkOpen {
            client: Some(v1::ClientInfo { client_id, ..shared.connections.client_info() }),
            queue: queue.name.clone(),
            queue_id: queue.id,
            worker_id: high << 32 | low,
        }
    }
}
