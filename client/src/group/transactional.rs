//! [`TransactionalEvents`]: the stream of a group member that commits its offsets in transactions.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{Stream, StreamExt};

use super::{Delivery, GroupConsumerBuilder, GroupEvents};
use crate::error::ConsumeError;

impl GroupConsumerBuilder {
    /// Joins the group as a member whose events are committed only by
    /// [`Transaction::send_offsets`](crate::Transaction::send_offsets), unless it skips them.
    pub async fn subscribe_transactional(self) -> Result<TransactionalEvents, ConsumeError> {
        Ok(TransactionalEvents { events: self.join(true).await?, deferred: None })
    }
}

/// The events of a group member that commits its offsets in transactions.
///
/// An event is done when a transaction that contains it commits, or when [`Delivery::ack`] skips
/// it. If its [`Delivery`] is dropped before that, the partition is read again from its first event
/// that is not done. After an abort, the application therefore only has to drop the events and
/// read on.
///
/// A partition moves to another member once its deliveries are done or dropped.
///
/// ```no_run
/// # async fn run(client: highwater_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let copier = client.transaction("copier-1").build();
/// let mut orders = client.consumer("orders").group("copier").subscribe_transactional().await?;
/// while let Some(events) = orders.next_batch(100).await {
///     let events = events?;
///     let transaction = copier.begin().await?;
///     for event in &events {
///         transaction.send("copies", event.value.clone().unwrap_or_default()).await?;
///     }
///     transaction.send_offsets(&events);
///     transaction.commit().await?;
/// }
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct TransactionalEvents {
    events: GroupEvents,
    /// An error that followed the events of the last batch.
    deferred: Option<ConsumeError>,
}

impl TransactionalEvents {
    /// Waits for an event, and returns it with those that have already arrived, up to `events_max`
    /// in total. Returns `None` when the stream has ended. Cancelling the call loses no event.
    pub async fn next_batch(
        &mut self,
        events_max: usize,
    ) -> Option<Result<Vec<Delivery>, ConsumeError>> {
        let mut batch = match self.next().await? {
            Ok(first) => vec![first],
            Err(error) => return Some(Err(error)),
        };
        while batch.len() < events_max && self.deferred.is_none() {
            match futures::poll!(self.events.next()) {
                Poll::Ready(Some(Ok(delivery))) => batch.push(delivery),
                Poll::Ready(Some(Err(error))) => self.deferred = Some(error),
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        Some(Ok(batch))
    }

    /// Returns the partitions whose events this member currently receives.
    pub fn partitions(&self) -> Vec<u32> {
        self.events.partitions()
    }

    /// Returns the member's id.
    pub fn member_id(&self) -> &str {
        self.events.member_id()
    }

    /// Extends the progress deadline; see [`GroupEvents::extend`].
    pub fn extend(&self, time: Duration) {
        self.events.extend(time);
    }

    /// Leaves the group. Events that no transaction has committed go to the next reader.
    pub async fn close(self) {
        self.events.close().await;
    }
}

impl Stream for TransactionalEvents {
    type Item = Result<Delivery, ConsumeError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        match this.deferred.take() {
            Some(error) => Poll::Ready(Some(Err(error))),
            None => this.events.poll_next_unpin(context),
        }
    }
}
