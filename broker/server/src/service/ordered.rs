//! Yields the results of futures in order within a lane, and in completion order across lanes.
//!
//! A produce stream has one lane per partition, so that a slow partition does not delay the
//! responses of others.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::hash::Hash;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

/// Queues of futures, one per lane. Only the head of each lane is polled, so a later future cannot
/// overtake an earlier one.
///
/// Invariant: a lane is in `waiting` exactly while one of its futures is in `heads`.
pub(crate) struct OrderedLanes<K, T> {
    heads: FuturesUnordered<BoxFuture<'static, (K, T)>>,
    waiting: HashMap<K, VecDeque<BoxFuture<'static, T>>>,
}

impl<K, T> OrderedLanes<K, T>
where
    K: Clone + Eq + Hash + Send + 'static,
    T: 'static,
{
    pub(crate) fn new() -> Self {
        Self { heads: FuturesUnordered::new(), waiting: HashMap::new() }
    }

    /// Appends a future to its lane.
    pub(crate) fn push(&mut self, lane: K, future: BoxFuture<'static, T>) {
        match self.waiting.entry(lane) {
            Entry::Occupied(mut queue) => queue.get_mut().push_back(future),
            Entry::Vacant(vacant) => {
                self.heads.push(head(vacant.key().clone(), future));
                vacant.insert(VecDeque::new());
            }
        }
    }

    /// Whether no future is pending.
    pub(crate) fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    /// Returns the next result, or `None` if no future is pending. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<T> {
        let (lane, result) = self.heads.next().await?;
        let next = self.waiting.get_mut(&lane).and_then(VecDeque::pop_front);
        match next {
            Some(next) => self.heads.push(head(lane, next)),
            None => {
                self.waiting.remove(&lane);
            }
        }
        Some(result)
    }
}

fn head<K, T>(lane: K, future: BoxFuture<'static, T>) -> BoxFuture<'static, (K, T)>
where
    K: Send + 'static,
    T: 'static,
{
    Box::pin(async move { (lane, future.await) })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    fn ticket(
        ordered: &mut OrderedLanes<&'static str, u32>,
        lane: &'static str,
    ) -> oneshot::Sender<u32> {
        let (sender, receiver) = oneshot::channel();
        ordered.push(lane, Box::pin(async move { receiver.await.unwrap() }));
        sender
    }

    fn ready(ordered: &mut OrderedLanes<&'static str, u32>) -> Vec<u32> {
        std::iter::from_fn(|| ordered.next().now_or_never().flatten()).collect()
    }

    #[test]
    fn results_of_a_lane_keep_their_order() {
        let mut ordered = OrderedLanes::new();
        let (first, second) = (ticket(&mut ordered, "a"), ticket(&mut ordered, "a"));
        second.send(2).unwrap();
        assert!(ready(&mut ordered).is_empty());
        first.send(1).unwrap();
        assert_eq!(ready(&mut ordered), [1, 2]);
        assert!(ordered.is_empty() && ordered.waiting.is_empty());
    }

    #[test]
    fn future_pushed_after_a_poll_does_not_overtake() {
        let mut ordered = OrderedLanes::new();
        let first = ticket(&mut ordered, "a");
        assert!(ready(&mut ordered).is_empty());
        let second = ticket(&mut ordered, "a");
        // The first future wakes after the second was added, as on a real stream.
        second.send(2).unwrap();
        first.send(1).unwrap();
        assert_eq!(ready(&mut ordered), [1, 2]);
    }

    #[test]
    fn slow_lane_does_not_block_other_lanes() {
        let mut ordered = OrderedLanes::new();
        let slow = ticket(&mut ordered, "slow");
        ticket(&mut ordered, "fast").send(2).unwrap();
        ticket(&mut ordered, "fast").send(3).unwrap();
        assert_eq!(ready(&mut ordered), [2, 3]);
        assert!(!ordered.is_empty());
        slow.send(1).unwrap();
        assert_eq!(ready(&mut ordered), [1]);
    }

    #[test]
    fn a_lane_can_be_used_again_after_it_emptied() {
        let mut ordered = OrderedLanes::new();
        for round in 0..3 {
            ticket(&mut ordered, "a").send(round).unwrap();
            assert_eq!(ready(&mut ordered), [round]);
        }
    }
}
