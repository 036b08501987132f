//! Turns the counts of the last few intervals into rates.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::Hash;
use std::time::Duration;

use highwater_wire::internal::{DeliveryRates, Measure, ThroughputSample};

use super::series::{Owner, Sample};
use crate::cluster::{GroupId, QueueId, SharedView};
use crate::service::is_internal;

/// The time between two samples.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// A rate is the average of this many intervals, which smooths out periodic commits.
pub(super) const INTERVALS_PER_RATE: usize = 3;
/// The time between two values of a series, each of which covers one such average.
pub const HISTORY_INTERVAL: Duration =
    Duration::from_secs(SAMPLE_INTERVAL.as_secs() * INTERVALS_PER_RATE as u64);
/// An hour of samples.
const THROUGHPUT_SAMPLES_MAX: usize = 720;

/// A consumer group's name, and the Raft group of one of its partitions.
pub(super) type PositionKey = (String, GroupId);

/// The node's recent measurements.
#[derive(Default)]
pub(super) struct Meter {
    intervals: VecDeque<Interval>,
    throughput: VecDeque<ThroughputSample>,
}

/// What happened between two samples.
#[derive(Default)]
pub(super) struct Interval {
    pub(super) length: Duration,
    pub(super) published: Counts<GroupId>,
    pub(super) consumed: Counts<PositionKey>,
    pub(super) read: Counts<GroupId>,
    pub(super) succeeded: Counts<QueueId>,
    pub(super) failed: Counts<QueueId>,
}

/// Numbers of events. Keys without events are absent.
#[derive(Default)]
pub(super) struct Counts<K> {
    by_key: HashMap<K, u64>,
    /// Their sum, without internal topics.
    total: u64,
}

impl<K: Eq + Hash> Counts<K> {
    /// Counts an offset's advance. One that has moved back counts as standing still.
    pub(super) fn add(&mut self, key: impl FnOnce() -> K, topic: &str, before: u64, after: u64) {
        if after > before {
            *self.by_key.entry(key()).or_default() += after - before;
            self.total += if is_internal(topic) { 0 } else { after - before };
        }
    }

    pub(super) fn of(&self, key: &K) -> u64 {
        self.by_key.get(key).copied().unwrap_or(0)
    }
}

impl Meter {
    pub(super) fn record(&mut self, interval: Interval) {
        if self.intervals.len() == INTERVALS_PER_RATE {
            self.intervals.pop_front();
        }
        self.intervals.push_back(interval);
        if self.throughput.len() == THROUGHPUT_SAMPLES_MAX {
            self.throughput.pop_front();
        }
        let published_per_s = self.rate(|it| it.published.total).unwrap_or(0.0);
        let consumed_per_s = self.rate(|it| it.consumed.total + it.succeeded.total).unwrap_or(0.0);
        self.throughput.push_back(ThroughputSample { published_per_s, consumed_per_s });
    }

    /// Returns events per second; `None` until the first interval has ended.
    fn rate(&self, events: impl Fn(&Interval) -> u64) -> Option<f64> {
        let length: Duration = self.intervals.iter().map(|it| it.length).sum();
        let events: u64 = self.intervals.iter().map(events).sum();
        (!length.is_zero()).then(|| events as f64 / length.as_secs_f64())
    }

    pub(super) fn published_per_s(&self, raft_group: GroupId) -> Option<f64> {
        self.rate(|it| it.published.of(&raft_group))
    }

    pub(super) fn consumed_per_s(&self, group: &str, raft_group: GroupId) -> Option<f64> {
        let key = (group.to_owned(), raft_group);
        self.rate(|it| it.consumed.of(&key))
    }

    /// Returns the events per second of every key that has any.
    fn rates<K: Clone + Ord>(&self, counts: fn(&Interval) -> &Counts<K>) -> BTreeMap<K, f64> {
        let length: Duration = self.intervals.iter().map(|it| it.length).sum();
        let mut rates = BTreeMap::new();
        for (key, events) in self.intervals.iter().flat_map(|it| &counts(it).by_key) {
            *rates.entry(key.clone()).or_default() +=
                *events as f64 / length.as_secs_f64().max(1.0);
        }
        rates
    }

    pub(super) fn deliveries(&self) -> Option<DeliveryRates> {
        (!self.intervals.is_empty()).then(|| DeliveryRates {
            read: self.rates(|it| &it.read),
            succeeded: self.rates(|it| &it.succeeded),
            failed: self.rates(|it| &it.failed),
        })
    }

    /// Adds the current rates of topics, consumer groups and queues to a sample.
    pub(super) fn add_rates(&self, view: &SharedView, sample: &mut Sample) {
        let Some(DeliveryRates { read, succeeded, failed }) = self.deliveries() else { return };
        let published = self.rates(|it| &it.published);
        for (measure, rates) in [(Measure::Published, published), (Measure::Read, read)] {
            for (raft_group, rate) in rates {
                let Some((topic, ..)) = view.topics.locate(raft_group) else { continue };
                sample.add(Owner::Topic(topic.id.clone()), measure, rate);
            }
        }
        for ((group, raft_group), rate) in self.rates(|it| &it.consumed) {
            let Some((topic, ..)) = view.topics.locate(raft_group) else { continue };
            sample.add(Owner::Topic(topic.id.clone()), Measure::Consumed, rate);
            sample.add(Owner::Group(group, topic.name.clone()), Measure::Consumed, rate);
        }
        for queue in view.queues.values() {
            let Some(&rate) = succeeded.get(&queue.id) else { continue };
            sample.add(Owner::Topic(queue.topic_id.clone()), Measure::Consumed, rate);
            sample.add(Owner::Queue(queue.id), Measure::Consumed, rate);
        }
        for (id, rate) in failed {
            sample.add(Owner::Queue(id), Measure::Failed, rate);
        }
    }

    pub(super) fn throughput(&self) -> Vec<ThroughputSample> {
        self.throughput.iter().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::OFFSETS_TOPIC;

    fn interval(events: u64) -> Interval {
        let mut interval = Interval { length: SAMPLE_INTERVAL, ..Interval::default() };
        interval.published.add(|| 1, "orders", 100, 100 + events);
        interval.published.add(|| 2, OFFSETS_TOPIC, 0, 5);
        interval.consumed.add(|| ("billing".to_owned(), 1), "orders", 100, 0);
        interval
    }

    #[test]
    fn rate_is_unknown_at_first_and_then_the_average_of_the_last_intervals() {
        let mut meter = Meter::default();
        assert_eq!(meter.published_per_s(1), None);
        let rates = [150, 0, 0, 0].map(|events| {
            meter.record(interval(events));
            meter.published_per_s(1).unwrap()
        });
        assert_eq!(rates, [30.0, 15.0, 10.0, 0.0]);
        assert_eq!(meter.consumed_per_s("billing", 1), Some(0.0), "a rewind consumes nothing");
    }

    #[test]
    fn throughput_covers_an_hour_and_omits_internal_topics() {
        let mut meter = Meter::default();
        (0..1_000).for_each(|_| meter.record(interval(50)));
        let sample = ThroughputSample { published_per_s: 10.0, consumed_per_s: 0.0 };
        assert_eq!(meter.throughput(), vec![sample; THROUGHPUT_SAMPLES_MAX]);
    }
}
