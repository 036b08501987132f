//! Counts the events that each client sends to each topic through this node, for the console.
//!
//! A stream or connection keeps its counters, so that counting a batch takes no lock and no clock.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_wire::internal::TopicProducer;
use parking_lot::Mutex;

use crate::access::{AuthMethod, CLIENT_ID_BYTES_MAX, Principal};
use crate::cluster::{GroupId, TopicView};

/// The most pairs of client and topic that a node counts.
const PRODUCERS_MAX: usize = 10_000;
/// The most counters that one stream or connection keeps.
const CACHED_TOPICS_MAX: usize = 1_024;
/// How long a producer stays listed after its last event.
const LISTED_FOR_MS: i64 = 3_600_000;

/// Identifies a topic by the Raft group of its first partition, which is cheaper than its ID.
type TopicKey = GroupId;

fn topic_key(topic: &TopicView) -> TopicKey {
    topic.partitions.first().map_or(0, |it| it.group)
}

/// The counters of one stream or connection.
#[derive(Debug, Default)]
pub(super) struct ProducerCounters(BTreeMap<TopicKey, Arc<AtomicU64>>);

/// The clients that have recently published through this node.
#[derive(Default)]
pub(super) struct RecentProducers {
    /// By topic and a hash of the client, so that a lookup allocates nothing.
    producers: Mutex<BTreeMap<(TopicKey, u64), Producer>>,
    hasher: RandomState,
}

struct Producer {
    sampled: TopicProducer,
    /// The events since the last sample.
    events: Arc<AtomicU64>,
}

impl RecentProducers {
    /// Counts the events of a single request.
    pub(super) fn count(&self, principal: &Principal, topic: &TopicView, events: u32) {
        if let Some(counter) = self.counter(principal, topic) {
            counter.fetch_add(events.into(), Ordering::Relaxed);
        }
    }

    /// Counts the events of a stream or connection.
    pub(super) fn count_cached(
        &self,
        ProducerCounters(cached): &mut ProducerCounters,
        principal: &Principal,
        topic: &TopicView,
        events: u32,
    ) {
        if let Some(counter) = cached.get(&topic_key(topic)) {
            counter.fetch_add(events.into(), Ordering::Relaxed);
        } else if let Some(counter) = self.counter(principal, topic) {
            counter.fetch_add(events.into(), Ordering::Relaxed);
            if cached.len() == CACHED_TOPICS_MAX {
                cached.pop_first();
            }
            cached.insert(topic_key(topic), counter);
        }
    }

    fn counter(&self, principal: &Principal, topic: &TopicView) -> Option<Arc<AtomicU64>> {
        let (user, client_id) = listed_names(principal);
        let key = (topic_key(topic), self.hasher.hash_one((user, client_id, principal.host())));
        let mut producers = self.producers.lock();
        if producers.len() >= PRODUCERS_MAX && !producers.contains_key(&key) {
            return None;
        }
        let producer = producers.entry(key).or_insert_with(|| {
            let (user, client_id, host) = (user.into(), client_id.into(), principal.host().into());
            let sampled = TopicProducer { user, client_id, host, ..Default::default() };
            Producer { sampled, events: Arc::default() }
        });
        Some(Arc::clone(&producer.events))
    }

    /// Turns the counts of the last `interval` into rates, and forgets inactive producers.
    pub(super) fn sample(&self, interval: Duration, now_ms: i64) {
        let mut producers = self.producers.lock();
        let kept_for_ms = if producers.len() < PRODUCERS_MAX { LISTED_FOR_MS } else { 0 };
        producers.retain(|_, Producer { sampled, events }| {
            let is_in_use = Arc::strong_count(events) > 1;
            let events = events.swap(0, Ordering::Relaxed);
            sampled.events_per_s = events as f64 / interval.as_secs_f64().max(1.0);
            if events > 0 {
                sampled.last_sent_at_ms = now_ms;
            }
            is_in_use || now_ms - sampled.last_sent_at_ms <= kept_for_ms
        });
    }

    pub(super) fn of_topic(&self, topic: &TopicView, now_ms: i64) -> Vec<TopicProducer> {
        let (producers, key) = (self.producers.lock(), topic_key(topic));
        let listed = producers.range((key, 0)..=(key, u64::MAX)).filter_map(|(_, it)| {
            let is_sending = it.events.load(Ordering::Relaxed) > 0;
            let last_sent_at_ms = if is_sending { now_ms } else { it.sampled.last_sent_at_ms };
            (now_ms - last_sent_at_ms <= LISTED_FOR_MS)
                .then(|| TopicProducer { last_sent_at_ms, ..it.sampled.clone() })
        });
        listed.collect()
    }
}

/// Returns the user and the client ID under which the console lists a caller.
pub(super) fn listed_names(caller: &Principal) -> (&str, &str) {
    let is_anonymous = *caller.auth_method() == AuthMethod::Anonymous;
    let client_id = caller.client_id();
    (
        if is_anonymous { "" } else { caller.name() },
        &client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)],
    )
}

/// Adds up each client's reports from several nodes, and returns the busiest first.
pub(super) fn merge(reported: impl Iterator<Item = TopicProducer>) -> Vec<TopicProducer> {
    let mut merged = BTreeMap::<_, TopicProducer>::new();
    for it in reported {
        merged
            .entry((it.client_id.clone(), it.user.clone(), it.host.clone()))
            .and_modify(|sum| {
                sum.events_per_s += it.events_per_s;
                sum.last_sent_at_ms = sum.last_sent_at_ms.max(it.last_sent_at_ms);
            })
            .or_insert(it);
    }
    let mut merged: Vec<_> = merged.into_values().collect();
    merged.sort_by(|a, b| {
        b.events_per_s.total_cmp(&a.events_per_s).then(b.last_sent_at_ms.cmp(&a.last_sent_at_ms))
    });
    merged
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::PartitionView;

    const INTERVAL: Duration = Duration::from_secs(5);

    fn topic(group: GroupId) -> TopicView {
        let (name, id, config) = Default::default();
        let partitions = [PartitionView { group, ..Default::default() }].into();
        TopicView { name, id, partitions, config }
    }

    #[test]
    fn producer_is_listed_for_an_hour_and_again_when_its_stream_resumes() {
        let (producers, mut cached) = (RecentProducers::default(), ProducerCounters::default());
        let (client, orders) = (Principal::anonymous(), topic(1));
        producers.count(&client, &orders, 20);
        producers.count_cached(&mut cached, &client, &orders, 30);
        producers.sample(INTERVAL, 7);
        let expected =
            TopicProducer { events_per_s: 10.0, last_sent_at_ms: 7, ..Default::default() };
        assert_eq!(producers.of_topic(&orders, 8), [expected]);
        assert_eq!(producers.of_topic(&topic(2), 8), []);

        let later_ms = 8 + LISTED_FOR_MS;
        producers.sample(INTERVAL, later_ms);
        assert_eq!(producers.of_topic(&orders, later_ms), []);
        producers.count_cached(&mut cached, &client, &orders, 1);
        assert_eq!(producers.of_topic(&orders, later_ms)[0].last_sent_at_ms, later_ms);
    }

    #[test]
    fn inactive_producers_make_room_at_the_limit() {
        let (producers, client) = (RecentProducers::default(), Principal::anonymous());
        (0..=PRODUCERS_MAX as u64).for_each(|group| producers.count(&client, &topic(group), 1));
        producers.sample(INTERVAL, 1);
        assert_eq!(producers.producers.lock().len(), PRODUCERS_MAX);
        producers.count(&client, &topic(1), 1);
        producers.sample(INTERVAL, 2);
        assert_eq!(producers.producers.lock().len(), 1);
    }
}
