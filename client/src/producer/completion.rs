//! The outcome of a batch, and the tickets that callers await, one for each event.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

use crate::error::SendError;
use crate::record::{Ack, Acks};
use crate::spans::{BatchSpans, PublishSpan};

/// The acknowledgement of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchAck {
    pub(crate) partition: u32,
    pub(crate) base_offset: i64,
    pub(crate) epoch: u64,
    pub(crate) duplicate: bool,
    pub(crate) reached: Acks,
    pub(crate) append_time_ms: i64,
}

/// The outcome of a batch.
pub(crate) type Outcome = Result<BatchAck, SendError>;

/// A batch's outcome, shared by all of its tickets to keep each ticket cheap.
///
/// Invariant: the outcome is set once, and every waker registered before that is woken.
#[derive(Debug, Default)]
pub(crate) struct Completion {
    outcome: OnceLock<Outcome>,
    wakers: Mutex<Vec<Waker>>,
    spans: BatchSpans,
}

impl Completion {
    /// Sets the outcome and wakes the waiters. A second outcome is ignored.
    pub(crate) fn complete(&self, outcome: Outcome) {
        if self.outcome.set(outcome).is_ok() {
            let wakers = std::mem::take(&mut *self.wakers.lock());
            wakers.into_iter().for_each(Waker::wake);
            self.end_spans();
        }
    }

    /// Ends the registered spans, if the outcome is known.
    #[inline]
    fn end_spans(&self) {
        if let Some(outcome) = self.outcome.get() {
            self.spans.end(outcome.as_ref().map(|ack| (ack.partition, ack.base_offset)));
        }
    }

    /// Returns the outcome or registers the waker. `slot` holds the caller's index in the waker
    /// list.
    #[inline]
    fn poll(&self, slot: &mut Option<usize>, context: &mut Context<'_>) -> Poll<&Outcome> {
        self.outcome.get().map_or_else(|| self.register(slot, context), Poll::Ready)
    }

    fn register(&self, slot: &mut Option<usize>, context: &Context<'_>) -> Poll<&Outcome> {
        let mut wakers = self.wakers.lock();
        // Check again under the lock: `complete` takes the wakers after setting the outcome.
        if let Some(outcome) = self.outcome.get() {
            return Poll::Ready(outcome);
        }
        match slot.and_then(|slot| wakers.get_mut(slot)) {
            Some(waker) => waker.clone_from(context.waker()),
            None => {
                *slot = Some(wakers.len());
                wakers.push(context.waker().clone());
            }
        }
        Poll::Pending
    }

    /// Returns whether the outcome is known.
    pub(crate) fn is_complete(&self) -> bool {
        self.outcome.get().is_some()
    }

    /// Returns the error, if the batch has failed.
    pub(crate) fn error(&self) -> Option<&SendError> {
        self.outcome.get()?.as_ref().err()
    }

    /// Waits for the outcome.
    pub(crate) async fn wait(&self) -> Outcome {
        let mut slot = None;
        std::future::poll_fn(|context| self.poll(&mut slot, context).map(Clone::clone)).await
    }
}

/// A future that resolves when an event is acknowledged or has failed, within the delivery timeout.
/// Dropping it does not cancel the send.
#[derive(Debug)]
#[must_use = "await the ticket, or call `flush`, to learn whether the event was written"]
pub struct Ticket {
    completion: Arc<Completion>,
    /// Position of the event in its batch.
    index: u32,
    slot: Option<usize>,
}

impl Ticket {
    pub(crate) fn new(completion: Arc<Completion>, index: u32) -> Self {
        Self { completion, index, slot: None }
    }

    /// Ends the span when the event's outcome is known.
    #[inline]
    pub(crate) fn attach_span(&self, span: PublishSpan) {
        self.completion.spans.add(self.index, span);
        // The outcome may already be known.
        self.completion.end_spans();
    }

    /// Like [`Self::attach_span`], for consecutive events of which this is the last.
    #[inline]
    pub(crate) fn attach_spans_up_to_this(
        &self,
        spans: impl DoubleEndedIterator<Item = PublishSpan>,
    ) {
        for (span, index) in spans.rev().zip((0..=self.index).rev()) {
            self.completion.spans.add(index, span);
        }
        self.completion.end_spans();
    }

    pub(crate) fn shares_batch_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.completion, &other.completion)
    }

    /// Returns the event's position in its batch, from 0.
    pub fn index_in_batch(&self) -> u32 {
        self.index
    }

    /// Returns the outcome without waiting, if it is known.
    #[inline]
    pub fn try_result(&self) -> Option<Result<Ack, SendError>> {
        self.completion.outcome.get().map(|outcome| self.event_result(outcome))
    }

    #[inline]
    fn event_result(&self, outcome: &Outcome) -> Result<Ack, SendError> {
        outcome.as_ref().map_err(Clone::clone).map(|batch| Ack {
            partition: batch.partition,
            offset: batch.base_offset + i64::from(self.index),
            epoch: batch.epoch,
            duplicate: batch.duplicate,
            reached: batch.reached,
            append_time_ms: batch.append_time_ms,
        })
    }
}

impl Future for Ticket {
    type Output = Result<Ack, SendError>;

    #[inline]
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        match this.completion.poll(&mut this.slot, context) {
            Poll::Ready(outcome) => Poll::Ready(this.event_result(outcome)),
            Poll::Pending => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ack(base_offset: i64) -> BatchAck {
        BatchAck {
            partition: 3,
            base_offset,
            epoch: 2,
            duplicate: false,
            reached: Acks::QuorumFsync,
            append_time_ms: 0,
        }
    }

    #[tokio::test]
    async fn every_ticket_of_a_batch_gets_its_own_offset() {
        let completion = Arc::new(Completion::default());
        let tickets: Vec<_> = (0..3).map(|index| Ticket::new(completion.clone(), index)).collect();
        assert!(tickets[0].try_result().is_none());
        let waiting = tokio::task::LocalSet::new();
        let offsets = waiting.run_until(async {
            let all = futures::future::join_all(tickets);
            let complete = async { completion.complete(Ok(ack(40))) };
            futures::join!(all, complete).0
        });
        let offsets: Vec<_> = offsets.await.into_iter().map(|ack| ack.unwrap().offset).collect();
        assert_eq!(offsets, [40, 41, 42]);
    }

    #[test]
    fn polling_again_replaces_the_waker_instead_of_adding_one() {
        let completion = Completion::default();
        let mut slot = None;
        let mut context = Context::from_waker(Waker::noop());
        for _ in 0..10 {
            assert!(completion.poll(&mut slot, &mut context).is_pending());
        }
        assert_eq!(completion.wakers.lock().len(), 1);
    }

    #[test]
    fn first_outcome_wins() {
        let completion = Arc::new(Completion::default());
        completion.complete(Ok(ack(1)));
        completion.complete(Err(SendError::Closed));
        let ticket = Ticket::new(completion, 0);
        assert_eq!(ticket.try_result().unwrap().unwrap().offset, 1);
    }
}
