//! The bounded queue of the batches that wait for one stream to a peer.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use futures::Stream;
use highwater_wire::internal::PeerBatch;
use tokio::sync::mpsc;

use super::batches::batch_bytes;
use super::pieces::{Pieces, WHOLE_BYTES_MAX};

/// The limit on batches queued for one stream.
const QUEUED_BATCHES_MAX: usize = 1_024;

/// The limit on bytes queued for all streams to one peer.
const QUEUED_BYTES_MAX: u64 = 64 << 20;

/// The sending end.
pub(super) struct Queue {
    batches: mpsc::Sender<(u64, PeerBatch)>,
    bytes: Arc<AtomicU64>,
}

/// The receiving end.
pub(super) struct QueuedBatches {
    batches: mpsc::Receiver<(u64, PeerBatch)>,
    pieces: Pieces,
    bytes: Arc<AtomicU64>,
}

impl Queue {
    /// Creates a queue that counts its contents in `bytes`.
    pub(super) fn new(bytes: Arc<AtomicU64>) -> (Self, QueuedBatches) {
        let (batches, receiver) = mpsc::channel(QUEUED_BATCHES_MAX);
        let queued = QueuedBatches {
            batches: receiver,
            pieces: Pieces::default(),
            bytes: Arc::clone(&bytes),
        };
        (Self { batches, bytes }, queued)
    }

    /// Queues the batch, or returns false if the queue is full or closed.
    pub(super) fn push(&self, batch: PeerBatch) -> bool {
        // Otherwise a snapshot above the limit could never be sent.
        let bytes = batch_bytes(&batch).min(WHOLE_BYTES_MAX);
        // Concurrent pushes may each overshoot by one batch. That is acceptable for a memory bound.
        if self.bytes.load(Ordering::Relaxed) + bytes > QUEUED_BYTES_MAX {
            return false;
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let is_queued = self.batches.try_send((bytes, batch)).is_ok();
        if !is_queued {
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        is_queued
    }
}

impl QueuedBatches {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.pieces.is_empty()
    }
}

impl Stream for QueuedBatches {
    type Item = PeerBatch;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<PeerBatch>> {
        if let Some(piece) = self.pieces.next() {
            return Poll::Ready(Some(piece));
        }
        self.batches.poll_recv(context).map(|queued| {
            let (bytes, batch) = queued?;
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
            if bytes < WHOLE_BYTES_MAX {
                return Some(batch);
            }
            self.pieces = Pieces::of(&batch);
            self.pieces.next()
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;
    use crate::rpc::peers::batches::tests::{batch, message};

    #[tokio::test]
    async fn full_queue_rejects_batches_until_drained() {
        let (queue, mut queued) = Queue::new(Arc::default());
        let mut pushed = 0_u64;
        while queue.push(batch(vec![message(1, 4 << 20)])) {
            pushed += 1;
        }
        assert_eq!(pushed, QUEUED_BYTES_MAX / (4 << 20) - 1);
        queued.next().await.unwrap();
        assert!(queue.push(batch(vec![message(1, 4 << 20)])));
        assert!(!queue.push(batch(vec![message(1, 4 << 20)])));
    }

    #[test]
    fn many_small_batches_are_bounded_by_number() {
        let (queue, _queued) = Queue::new(Arc::default());
        let taken = (0..2 * QUEUED_BATCHES_MAX).filter(|_| queue.push(batch(Vec::new()))).count();
        assert_eq!(taken, QUEUED_BATCHES_MAX);
    }
}
