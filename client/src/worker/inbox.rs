//! Deduplication of redelivered events: the [`Inbox`] trait and an in-memory implementation.

use std::borrow::Cow;
use std::collections::{HashSet, VecDeque};

use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::event::{Cause, ID, SOURCE};
use crate::record::Event;

/// The identity of an event: its CloudEvents source and id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct EventId {
    /// The publisher.
    pub source: String,
    /// The id, unique within the source.
    pub id: String,
}

impl EventId {
    /// Returns an event's identity, or `None` if it lacks a source or an id.
    pub fn of(event: &Event) -> Option<Self> {
        let text = |name| event.attribute(name).map(Cow::into_owned);
        Some(Self { source: text(SOURCE)?, id: text(ID)? })
    }
}

/// A store of handled events, which a worker uses to skip duplicates.
///
/// An inbox that is separate from the service's database, such as [`MemoryInbox`], catches most
/// duplicates, but not one caused by a crash between handling an event and recording it. To catch
/// those too, have the handler write the id ([`EventId::of`]) in the same transaction as its
/// changes, and make [`Inbox::remember`] a no-op.
pub trait Inbox: Send + Sync + 'static {
    /// Returns whether the event has been handled. An error is retried with backoff.
    fn contains<'a>(&'a self, id: &'a EventId) -> BoxFuture<'a, Result<bool, Cause>>;

    /// Records that the event has been handled, before its offset is committed. An error is retried
    /// with backoff, without calling the handler again.
    fn remember<'a>(&'a self, id: &'a EventId) -> BoxFuture<'a, Result<(), Cause>>;
}

/// An in-memory inbox of the most recent events. It is empty after a restart.
#[derive(Debug)]
pub struct MemoryInbox {
    events_max: usize,
    seen: Mutex<SeenEvents>,
}

#[derive(Debug, Default)]
struct SeenEvents {
    ids: HashSet<EventId>,
    order: VecDeque<EventId>,
}

impl MemoryInbox {
    /// Creates an inbox that holds up to `events_max` events, and evicts the oldest.
    pub fn new(events_max: usize) -> Self {
        Self { events_max: events_max.max(1), seen: Mutex::default() }
    }
}

impl Inbox for MemoryInbox {
    fn contains<'a>(&'a self, id: &'a EventId) -> BoxFuture<'a, Result<bool, Cause>> {
        let seen = self.seen.lock().ids.contains(id);
        Box::pin(std::future::ready(Ok(seen)))
    }

    fn remember<'a>(&'a self, id: &'a EventId) -> BoxFuture<'a, Result<(), Cause>> {
        let mut seen = self.seen.lock();
        if seen.ids.insert(id.clone()) {
            seen.order.push_back(id.clone());
            if seen.order.len() > self.events_max
                && let Some(oldest) = seen.order.pop_front()
            {
                seen.ids.remove(&oldest);
            }
        }
        Box::pin(std::future::ready(Ok(())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u32) -> EventId {
        EventId { source: "/shop".into(), id: number.to_string() }
    }

    #[tokio::test]
    async fn oldest_event_is_evicted_for_a_new_one() {
        let inbox = MemoryInbox::new(2);
        for number in [1, 2, 2, 3] {
            inbox.remember(&id(number)).await.unwrap();
        }
        assert!(!inbox.contains(&id(1)).await.unwrap());
        assert!(inbox.contains(&id(2)).await.unwrap() && inbox.contains(&id(3)).await.unwrap());
        let elsewhere = EventId { source: "/other".into(), id: "3".into() };
        assert!(!inbox.contains(&elsewhere).await.unwrap());
    }
}
