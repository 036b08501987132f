//! The state shared by a subscription's driver and the application: queued chunks, read positions
//! and the byte budget.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::ConsumeError;
use crate::types::Start;

/// A message from the driver to the application, in order within each partition.
#[derive(Debug)]
pub(crate) enum Item {
    Chunk(Chunk),
    /// The partition has a new [`ReadState::trailing_gap`].
    Gap(u32),
    /// A start position is now known. This wakes a reader that waits for an end offset, since no
    /// event may follow.
    Resolved,
    /// An error in a partition. If `is_final` is set, nothing follows until a seek.
    Error {
        partition: u32,
        generation: u64,
        is_final: bool,
        error: ConsumeError,
    },
}

/// Batches of one partition that arrived together.
#[derive(Debug)]
pub(crate) struct Chunk {
    pub(crate) partition: u32,
    /// The seek generation in which the batches were requested.
    pub(crate) generation: u64,
    /// The first offset to yield. The first batch may start earlier.
    pub(crate) from: i64,
    /// The offset after the last record.
    pub(crate) next_offset: i64,
    pub(crate) batches: Vec<Bytes>,
    pub(crate) buffered: BufferedBytes,
}

/// Buffered bytes, which return to the budget on drop.
#[derive(Debug)]
pub(crate) struct BufferedBytes {
    pub(crate) bytes: u64,
    budget: Arc<ByteBudget>,
}

impl Drop for BufferedBytes {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}

/// Tracks the buffered bytes, and the bytes released since the driver last checked.
#[derive(Debug)]
pub(crate) struct ByteBudget {
    buffered: AtomicU64,
    released: AtomicU64,
    /// The number of released bytes at which the driver is woken.
    wake_threshold_bytes: AtomicU64,
    pub(crate) wake: Notify,
}

impl ByteBudget {
    pub(crate) fn new() -> Self {
        Self {
            buffered: AtomicU64::new(0),
            released: AtomicU64::new(0),
            wake_threshold_bytes: AtomicU64::new(1),
            wake: Notify::new(),
        }
    }

    /// Charges received bytes to the budget.
    pub(crate) fn charge(self: &Arc<Self>, bytes: u64) -> BufferedBytes {
        self.buffered.fetch_add(bytes, Ordering::AcqRel);
        BufferedBytes { bytes, budget: self.clone() }
    }

    /// Returns whether any bytes are buffered.
    pub(crate) fn has_buffered_bytes(&self) -> bool {
        self.buffered.load(Ordering::Acquire) > 0
    }

    fn release(&self, bytes: u64) {
        self.buffered.fetch_sub(bytes, Ordering::AcqRel);
        let released = self.released.fetch_add(bytes, Ordering::AcqRel) + bytes;
        if released >= self.wake_threshold_bytes.load(Ordering::Acquire) {
            self.wake.notify_one();
        }
    }

    /// Returns the buffered bytes, and arranges to wake the driver once `wake_threshold_bytes` more
    /// are released.
    pub(crate) fn rearm_and_get_buffered(&self, wake_threshold_bytes: u64) -> u64 {
        self.wake_threshold_bytes.store(wake_threshold_bytes.max(1), Ordering::Release);
        self.released.store(0, Ordering::Release);
        self.buffered.load(Ordering::Acquire)
    }
}

/// The application's read position in one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReadState {
    /// The next offset to yield.
    pub(crate) position: Option<i64>,
    pub(crate) high_watermark: Option<i64>,
    /// The first offset and the end of the latest gap that arrived without events. Further gaps
    /// extend it, since they use no credit and could otherwise fill the queue.
    pub(crate) trailing_gap: Option<(i64, i64)>,
    /// Incremented by each seek.
    pub(crate) generation: u64,
    /// Whether the partition's final error has been delivered.
    pub(crate) has_ended: bool,
}

impl ReadState {
    /// Records that `from..to` has no events. Returns whether that starts a new gap.
    pub(crate) fn add_gap(&mut self, from: i64, to: i64) -> bool {
        let extended = self.trailing_gap.filter(|(_, end)| *end == from);
        self.trailing_gap = Some((extended.map_or(from, |(start, _)| start), to));
        extended.is_none()
    }

    /// Moves the position past the gap, if it has reached it. Returns the new position.
    pub(crate) fn skip_gap(&mut self) -> Option<i64> {
        let (_, end) = self.trailing_gap.take_if(|(start, _)| self.position == Some(*start))?;
        self.position = Some(end);
        self.position
    }
}

/// The read states, by partition.
pub(crate) type ReadStates = Arc<Mutex<BTreeMap<u32, ReadState>>>;

/// A command to the driver.
#[derive(Debug)]
pub(crate) enum Command {
    /// Moves a partition's position. A group member also uses it to add a partition.
    Seek(Seek),
    /// Removes a partition.
    RemovePartition(u32),
}

/// A partition's new position.
#[derive(Debug)]
pub(crate) struct Seek {
    pub(crate) partition: u32,
    pub(crate) to: Start,
    pub(crate) generation: u64,
    /// The topic's id, if a group coordinator supplied it.
    pub(crate) topic_id: Option<Arc<str>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_gaps_merge_and_are_skipped_only_once_reached() {
        let mut state = ReadState { position: Some(2), ..ReadState::default() };
        assert!(state.add_gap(5, 6) && !state.add_gap(6, 9));
        assert_eq!(state.skip_gap(), None, "the events before the gap are still queued");
        state.position = Some(5);
        assert_eq!((state.skip_gap(), state.position), (Some(9), Some(9)));
        assert!(state.add_gap(9, 10), "the application must be woken again");
    }

    #[test]
    fn driver_is_woken_only_when_enough_bytes_are_released() {
        let budget = Arc::new(ByteBudget::new());
        let (one, two) = (budget.charge(60), budget.charge(60));
        assert_eq!(budget.rearm_and_get_buffered(100), 120);
        drop(one);
        assert_eq!(budget.released.load(Ordering::Acquire), 60);
        let mut woken = Box::pin(budget.wake.notified());
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(woken.as_mut().poll(&mut context).is_pending());
        drop(two);
        assert!(woken.as_mut().poll(&mut context).is_ready());
        assert_eq!(budget.rearm_and_get_buffered(1), 0);
    }
}
