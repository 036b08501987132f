//! A message of a queue, and the ways to settle it.

use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use highwater_wire::v1::SettleAction;
use tokio::sync::{mpsc, oneshot};

use super::driver::{Command, Received};
use super::error::QueueError;
use super::locks::{Action, LockId, Validity};
use crate::env::Env;
use crate::error::Refusal;
use crate::record::Event;

/// What the messages of one consumer share.
#[derive(Debug)]
pub(super) struct DriverHandle {
    commands: mpsc::UnboundedSender<Command>,
    env: Env,
}

impl DriverHandle {
    pub(super) fn new(commands: mpsc::UnboundedSender<Command>, env: Env) -> Self {
        Self { commands, env }
    }

    /// Sends a command. If the driver has exited, the command's reply is dropped.
    pub(super) fn send(&self, command: Command) {
        _ = self.commands.send(command);
    }
}

/// A locked message. It dereferences to its [`Event`].
///
/// The consumer extends the lock until one of the methods settles the message. Dropping the message
/// instead counts as a failed delivery, like [`QueueMessage::retry`].
#[derive(Debug)]
pub struct QueueMessage {
    event: Arc<Event>,
    delivery_count: u32,
    /// `None` once the message is settled.
    lock: Option<LockId>,
    validity: Validity,
    driver: Arc<DriverHandle>,
}

impl QueueMessage {
    pub(super) fn new(received: Received, driver: Arc<DriverHandle>) -> Self {
        let Received { event, delivery_count, lock, validity } = received;
        Self { event: Arc::new(event), delivery_count, lock: Some(lock), validity, driver }
    }

    /// Returns the event, which can outlive the message.
    pub fn event(&self) -> &Arc<Event> {
        &self.event
    }

    /// Returns 1 for the first delivery, plus 1 for each that failed.
    pub fn delivery_count(&self) -> u32 {
        self.delivery_count
    }

    /// Returns whether no other worker can hold the message now. This is false once the lock is
    /// lost, and while the leader has not confirmed it for a second.
    pub fn is_locked(&self) -> bool {
        self.validity.covers(self.driver.env.now())
    }

    /// Returns whether the lock is lost for good.
    pub(crate) fn is_lost(&self) -> bool {
        self.validity.has_ended()
    }

    /// Finishes the message. This succeeds even after the lock was lost, unless another worker
    /// holds the message or an operator has moved the queue.
    pub fn ack(self) -> Settlement {
        self.settle(Action::ACKNOWLEDGE)
    }

    /// Counts a failed delivery. The message is delivered again after the queue's backoff, or
    /// dead-lettered if it has no deliveries left. Operators see `reason`.
    pub fn retry(self, reason: impl Into<String>) -> Settlement {
        self.settle(Action::new(SettleAction::Retry, reason.into(), None))
    }

    /// Like [`QueueMessage::retry`], with `delay` (at most 12 h) in place of the backoff.
    pub fn retry_after(self, delay: Duration, reason: impl Into<String>) -> Settlement {
        self.settle(Action::new(SettleAction::Retry, reason.into(), Some(delay)))
    }

    /// Dead-letters the message now, or applies whatever else the queue's `on_failure` specifies.
    pub fn reject(self, reason: impl Into<String>) -> Settlement {
        self.settle(Action::new(SettleAction::Reject, reason.into(), None))
    }

    /// Returns the message to the queue without counting a failure.
    pub fn release(self) -> Settlement {
        self.settle(Action::RELEASE)
    }

    /// Like [`QueueMessage::release`], but the next delivery waits for `delay` (at most 12 h).
    pub fn release_after(self, delay: Duration) -> Settlement {
        self.settle(Action::new(SettleAction::Release, String::new(), Some(delay)))
    }

    fn settle(mut self, action: Action) -> Settlement {
        let (reply, outcome) = oneshot::channel();
        if let Some(lock) = self.lock.take() {
            self.driver.send(Command::Settle(lock, action, Some(reply)));
        }
        Settlement(outcome)
    }
}

impl Deref for QueueMessage {
    type Target = Event;

    fn deref(&self) -> &Event {
        &self.event
    }
}

impl Drop for QueueMessage {
    fn drop(&mut self) {
        if let Some(lock) = self.lock {
            let reason = "the worker dropped the event without settling it".to_owned();
            let retry = Action::new(SettleAction::Retry, reason, None);
            self.driver.send(Command::Settle(lock, retry, None));
        }
    }
}

/// Completes when a majority of the replicas has stored a settlement, or fails after a minute.
///
/// The settlement is sent even if this is dropped; an acknowledgement in an unordered queue may then
/// wait up to 25 ms for others. Awaiting each one in turn limits a consumer to
/// one message for each disk sync.
#[derive(Debug)]
pub struct Settlement(oneshot::Receiver<Result<(), Refusal>>);

impl Future for Settlement {
    type Output = Result<(), QueueError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map(|outcome| {
            let stopped = |_| Refusal::connection("the consumer has stopped or was closed");
            outcome.map_err(stopped).flatten().map_err(|refusal| QueueError::NotSettled { refusal })
        })
    }
}
