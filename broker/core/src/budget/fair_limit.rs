//! A counting semaphore that no single topic can monopolize.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::env::Tasks;
use crate::error::BrokerError;

/// A node-wide limit with a smaller or equal limit for each topic.
///
/// A caller queues for its topic first, so the node's queue holds at most one share of each topic,
/// however many callers that topic has.
///
/// Permits are granted to a waiting future even if it is not polled. Never wait for one in a future
/// whose polling depends on a client reading its socket.
#[derive(Debug)]
pub struct FairLimit {
    node: Arc<Semaphore>,
    node_max: u32,
    topics: Mutex<HashMap<String, Weak<Semaphore>>>,
    topic_max: u32,
}

/// Units of a [`FairLimit`], returned on drop.
#[derive(Debug)]
pub(super) struct Permit {
    _topic: OwnedSemaphorePermit,
    _node: OwnedSemaphorePermit,
}

impl FairLimit {
    pub(super) fn new(node_max: u32, topic_max: u32) -> Self {
        assert!((1..=node_max).contains(&topic_max));
        let node = Arc::new(Semaphore::new(node_max as usize));
        Self { node, node_max, topics: Mutex::default(), topic_max }
    }

    /// Returns the maximum number of units that one topic can hold.
    pub(super) fn topic_max(&self) -> u32 {
        self.topic_max
    }

    /// Waits for `units`, or for the topic's whole share if that is less.
    pub(super) async fn acquire(&self, topic: &str, units: u32) -> Permit {
        const NEVER_CLOSED: &str = "the semaphores are never closed";
        let units = units.min(self.topic_max);
        let _topic = self.share_of(topic).acquire_many_owned(units).await.expect(NEVER_CLOSED);
        let _node = Arc::clone(&self.node).acquire_many_owned(units).await.expect(NEVER_CLOSED);
        Permit { _topic, _node }
    }

    /// Acquires `units` without waiting, but only if half of both limits stays free for callers of
    /// [`Self::acquire`].
    pub(super) fn try_acquire_spare(&self, topic: &str, units: u32) -> Option<Permit> {
        let take = |semaphore: Arc<Semaphore>, max: u32| {
            let is_spare = semaphore.available_permits() >= units as usize + max as usize / 2;
            is_spare.then(|| semaphore.try_acquire_many_owned(units).ok()).flatten()
        };
        let _topic = take(self.share_of(topic), self.topic_max)?;
        let _node = take(Arc::clone(&self.node), self.node_max)?;
        Some(Permit { _topic, _node })
    }

    /// Runs `work` on a blocking thread while holding one unit.
    ///
    /// The unit is held until the caller resumes, so that the threads cannot produce results faster
    /// than the runtime consumes them. If the caller is cancelled, it is held until the work ends.
    pub async fn run<T: Send + 'static>(
        &self,
        tasks: &Tasks,
        topic: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, BrokerError> {
        let permit = self.acquire(topic, 1).await;
        match tasks.run_blocking(move || (work(), permit)).await {
            Ok((outcome, _permit)) => Ok(outcome),
            Err(error) => Err(BrokerError::Internal(format!("decoding a batch failed: {error}"))),
        }
    }

    fn share_of(&self, topic: &str) -> Arc<Semaphore> {
        let mut topics = self.topics.lock();
        if let Some(share) = topics.get(topic).and_then(Weak::upgrade) {
            return share;
        }
        // Removing unused entries only when the map would grow keeps the cost constant per call.
        if topics.len() == topics.capacity() {
            topics.retain(|_, share| share.strong_count() > 0);
        }
        let share = Arc::new(Semaphore::new(self.topic_max as usize));
        topics.insert(topic.to_owned(), Arc::downgrade(&share));
        share
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_topic_is_not_queued_behind_the_backlog_of_another() {
        let limit = FairLimit::new(1, 1);
        let running = limit.acquire("busy", 1).now_or_never().unwrap();
        let mut backlog: Vec<_> = (0..100).map(|_| limit.acquire("busy", 1).boxed()).collect();
        assert!(backlog.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
        let mut quiet = limit.acquire("quiet", 1).boxed();
        assert!(quiet.as_mut().now_or_never().is_none());
        drop(running);
        assert!(backlog.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
        assert!(quiet.now_or_never().is_some());
    }

    #[test]
    fn try_acquire_spare_leaves_half_of_the_limit_free() {
        let limit = FairLimit::new(400, 100);
        let _spare = limit.try_acquire_spare("a", 50).unwrap();
        assert!(limit.try_acquire_spare("a", 1).is_none());
        let _needed = limit.acquire("a", 50).now_or_never().unwrap();
        assert!(limit.acquire("a", 1).now_or_never().is_none());
        assert!(limit.try_acquire_spare("b", 50).is_some());
    }

    #[test]
    fn a_request_above_the_share_takes_the_whole_share() {
        let limit = FairLimit::new(4, 2);
        let _all = limit.acquire("a", 9).now_or_never().unwrap();
        assert!(limit.acquire("a", 1).now_or_never().is_none());
    }

    #[test]
    fn unused_topics_are_evicted() {
        let limit = FairLimit::new(4, 2);
        for topic in 0..1_000 {
            limit.try_acquire_spare(&topic.to_string(), 1).unwrap();
        }
        assert!(limit.topics.lock().len() < 10);
    }
}
