//! Merges a topic's partitions by timestamp, and keeps each partition in offset order.
//!
//! A key is in several partitions if its topic has gained some. Its newest event must come last, or
//! a copy of the topic would reorder the key, and compaction would keep an older value.

use std::collections::BTreeMap;
use std::task::{Poll, ready};

use futures::{Stream, StreamExt, stream};
use highwater_client::Event;

/// Merges `streams`. Of equal timestamps, the earlier stream's comes first. An error is returned
/// when it is next in its stream.
pub(super) fn merge_by_timestamp<S, E>(
    streams: Vec<S>,
) -> impl Stream<Item = Result<Event, E>> + Unpin
where
    S: Stream<Item = Result<Event, E>> + Unpin,
{
    // Each unfinished stream is either waiting for its next event, or in `heads` with that event.
    let mut waiting: Vec<_> = streams.into_iter().map(Box::new).enumerate().collect();
    let mut heads = BTreeMap::new();
    stream::poll_fn(move |context| {
        while let Some((_, events)) = waiting.last_mut() {
            let head = ready!(events.poll_next_unpin(context)?);
            if let (Some((index, events)), Some(event)) = (waiting.pop(), head) {
                heads.insert((event.timestamp_ms, index), (event, events));
            }
        }
        Poll::Ready(heads.pop_first().map(|((_, index), (event, events))| {
            waiting.push((index, events));
            Ok(event)
        }))
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::channel::mpsc;

    use super::*;

    fn event(timestamp_ms: i64) -> Result<Event, &'static str> {
        let (topic, headers) = ("t".into(), vec![]);
        Ok(Event { topic, partition: 0, offset: 0, timestamp_ms, key: None, value: None, headers })
    }

    #[test]
    fn merge_waits_for_every_stream_and_returns_its_error() {
        let ((fast, fast_events), (slow, slow_events)) = (mpsc::unbounded(), mpsc::unbounded());
        let mut merged = merge_by_timestamp(vec![fast_events, slow_events]);
        let mut next = || merged.next().now_or_never();
        fast.unbounded_send(event(2)).unwrap();
        drop(fast);
        assert_eq!(next(), None, "the other stream may have an older event");
        slow.unbounded_send(event(1)).unwrap();
        slow.unbounded_send(Err("truncated")).unwrap();
        drop(slow);
        for expected in [Some(event(1)), Some(Err("truncated")), Some(event(2)), None] {
            assert_eq!(next(), Some(expected));
        }
    }
}
