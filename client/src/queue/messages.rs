//! The application's side of a queue consumer: its stream of messages.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::Stream;
use tokio::sync::{mpsc, oneshot};

use super::driver::{Command, Item, Received};
use super::error::QueueError;
use super::locks::{Action, LockId};
use super::message::{DriverHandle, QueueMessage};
use super::types::Queue;
use crate::env::Env;
use crate::error::Refusal;
use crate::spans::record_receive;

/// A consumer's stream of messages. After a retriable error, it continues.
///
/// Dropping it releases the messages that it has not yielded. The others can still be settled.
#[derive(Debug)]
pub struct QueueMessages {
    queue: Queue,
    items: mpsc::UnboundedReceiver<Item>,
    driver: Arc<DriverHandle>,
    has_ended: bool,
    /// The report of a loss that was yielded last. A crash repeats it, until the application has
    /// polled again or has closed the stream.
    report: Option<LockId>,
}

impl QueueMessages {
    pub(super) fn new(
        queue: Queue,
        items: mpsc::UnboundedReceiver<Item>,
        commands: mpsc::UnboundedSender<Command>,
        env: Env,
    ) -> Self {
        Self {
            queue,
            items,
            driver: Arc::new(DriverHandle::new(commands, env)),
            has_ended: false,
            report: None,
        }
    }

    /// Returns the queue, as it was when the consumer started.
    pub fn queue(&self) -> &Queue {
        &self.queue
    }

    /// Changes [`in_flight_max`](super::QueueConsumerBuilder::in_flight_max). 0 pauses the consumer.
    pub fn set_in_flight_max(&self, messages: usize) {
        self.driver.send(Command::SetInFlightMax(messages));
    }

    fn acknowledge_report(&mut self) {
        if let Some(lock) = self.report.take() {
            self.driver.send(Command::Settle(lock, Action::ACKNOWLEDGE, None));
        }
    }

    /// Ends the stream, and releases the messages that it has not yielded.
    pub(crate) fn stop(&mut self) {
        self.has_ended = true;
        self.driver.send(Command::Stop);
        self.items.close();
        while let Ok(item) = self.items.try_recv() {
            if let Item::Message(Received { lock, .. }) | Item::Missed(_, lock) = item {
                self.driver.send(Command::Settle(lock, Action::RELEASE, None));
            }
        }
    }

    /// Releases every unsettled message without counting a failure, and waits for the confirmation
    /// of all settlements. Fails if one is still unconfirmed after the client's request timeout.
    pub async fn close(mut self) -> Result<(), QueueError> {
        self.acknowledge_report();
        let (reply, closed) = oneshot::channel();
        self.driver.send(Command::Close(reply));
        // A driver that has already exited has reported every outcome.
        closed.await.unwrap_or(Ok(())).map_err(|refusal| QueueError::NotSettled { refusal })
    }
}

impl Stream for QueueMessages {
    type Item = Result<QueueMessage, QueueError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.acknowledge_report();
        if self.has_ended {
            return Poll::Ready(None);
        }
        let Some(item) = ready!(self.items.poll_recv(context)) else {
            self.has_ended = true;
            let (queue, refusal) = (self.queue.name.clone(), Refusal::stopped("the consumer"));
            return Poll::Ready(Some(Err(QueueError::Stopped { queue, refusal })));
        };
        Poll::Ready(match item {
            Item::Message(received) => {
                let message = QueueMessage::new(received, Arc::clone(&self.driver));
                record_receive(&message.topic, message.partition, std::slice::from_ref(&*message));
                Some(Ok(message))
            }
            Item::Missed(error, lock) => {
                self.report = Some(lock);
                Some(Err(error))
            }
            Item::Error(error) => Some(Err(error)),
            Item::End => {
                self.has_ended = true;
                None
            }
        })
    }
}

impl Drop for QueueMessages {
    fn drop(&mut self) {
        self.acknowledge_report();
        self.stop();
    }
}
