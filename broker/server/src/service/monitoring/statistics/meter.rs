//! Measures how fast the partitions that this node leads grow, and how fast the groups that it
//! coordinates commit.
//!
//! It compares offsets at intervals, so requests count nothing. While the node appends nothing, it
//! reads no offsets either.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::internal::ThroughputSample;
use tokio::sync::watch;

use super::report::COORDINATOR_TIMEOUT;
use crate::cluster::{GroupId, SharedView};
use crate::groups::OFFSETS_TOPIC;
use crate::service::is_internal;
use crate::service::monitoring::MonitoringService;

/// The time between two samples.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// A rate is the average of this many intervals, which smooths out periodic commits.
const INTERVALS_PER_RATE: usize = 3;
/// An hour of samples.
const THROUGHPUT_SAMPLES_MAX: usize = 720;

/// A consumer group's name, and the Raft group of one of its partitions.
type PositionKey = (String, GroupId);

/// The node's recent measurements.
#[derive(Default)]
pub(super) struct Meter {
    intervals: VecDeque<Interval>,
    throughput: VecDeque<ThroughputSample>,
}

/// What happened between two samples.
#[derive(Default)]
struct Interval {
    length: Duration,
    published: Counts<GroupId>,
    consumed: Counts<PositionKey>,
}

/// Numbers of events. Keys without events are absent.
#[derive(Default)]
struct Counts<K> {
    by_key: HashMap<K, u64>,
    /// Their sum, without internal topics.
    total: u64,
}

impl<K: Eq + Hash> Counts<K> {
    /// Counts an offset's advance. One that has moved back counts as standing still.
    fn add(&mut self, key: impl FnOnce() -> K, topic: &str, before: u64, after: u64) {
        if after > before {
            self.by_key.insert(key(), after - before);
            self.total += if is_internal(topic) { 0 } else { after - before };
        }
    }

    fn of(&self, key: &K) -> u64 {
        self.by_key.get(key).copied().unwrap_or(0)
    }
}

impl Meter {
    fn record(&mut self, interval: Interval) {
        if self.intervals.len() == INTERVALS_PER_RATE {
            self.intervals.pop_front();
        }
        self.intervals.push_back(interval);
        if self.throughput.len() == THROUGHPUT_SAMPLES_MAX {
            self.throughput.pop_front();
        }
        let published_per_s = self.rate(|it| it.published.total).unwrap_or(0.0);
        let consumed_per_s = self.rate(|it| it.consumed.total).unwrap_or(0.0);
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

    pub(super) fn throughput(&self) -> Vec<ThroughputSample> {
        self.throughput.iter().copied().collect()
    }
}

/// The offsets at the previous sample.
#[derive(Default)]
struct Readings {
    /// The high watermark of every partition; `None` if it has no replica here.
    ends: HashMap<GroupId, Option<u64>>,
    committed: HashMap<PositionKey, u64>,
}

impl MonitoringService {
    /// Takes samples forever, once the node is ready: until then its offsets jump as it catches up.
    pub(crate) async fn run_meter(self: Arc<Self>, mut ready: watch::Receiver<bool>) {
        if ready.wait_for(|is_ready| *is_ready).await.is_err() {
            return;
        }
        let (mut readings, view) = (Readings::default(), self.node.shared_view());
        let mut sampled_at = self.clock.monotonic();
        self.read_ends(&view, &mut readings);
        self.read_committed(&view, &mut readings).await;
        drop(view);
        // An entry that is appended just before a sample is committed after it, so a sample is
        // skipped only after two intervals without an append.
        let mut appended = [0; 2];
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let (now, appended_now) = (self.clock.monotonic(), self.metrics.appended_entries());
            let mut interval =
                Interval { length: now.saturating_sub(sampled_at), ..Interval::default() };
            if appended_now != appended[0] {
                let view = self.node.shared_view();
                interval.published = self.read_ends(&view, &mut readings);
                let has_commits = view.topics.get(OFFSETS_TOPIC).is_some_and(|topic| {
                    topic.partitions.iter().any(|it| interval.published.of(&it.group) > 0)
                });
                if has_commits {
                    interval.consumed = self.read_committed(&view, &mut readings).await;
                }
            }
            (sampled_at, appended) = (now, [appended[1], appended_now]);
            self.monitor.meter.lock().record(interval);
        }
    }

    /// Reads the high watermarks, and returns how far those of the led partitions have advanced.
    fn read_ends(&self, view: &SharedView, readings: &mut Readings) -> Counts<GroupId> {
        let mut ends = HashMap::with_capacity(view.topics.partition_count());
        let mut published = Counts::default();
        for topic in view.topics.values() {
            for raft_group in topic.partitions.iter().map(|it| it.group) {
                let replica = self.node.replica(raft_group);
                let end = replica.as_ref().map(|replica| replica.high_watermark());
                // A partition that did not exist at the previous sample started at 0.
                let before = readings.ends.get(&raft_group).copied().unwrap_or(Some(0));
                if let (Some(before), Some(end)) = (before, end)
                    && replica.is_some_and(|replica| replica.is_leader())
                {
                    published.add(|| raft_group, &topic.name, before, end);
                }
                ends.insert(raft_group, end);
            }
        }
        readings.ends = ends;
        published
    }

    /// Reads the committed offsets, and returns how far they have advanced. If the coordinators do
    /// not respond, a later sample includes this interval's commits.
    async fn read_committed(
        &self,
        view: &SharedView,
        readings: &mut Readings,
    ) -> Counts<PositionKey> {
        let mut consumed = Counts::default();
        let observed = tokio::time::timeout(COORDINATOR_TIMEOUT, self.groups.observe_offsets());
        let Ok(Ok(observed)) = observed.await else { return consumed };
        let mut committed = HashMap::with_capacity(readings.committed.len());
        for (group, offsets) in observed {
            for ((topic, partition), offset) in offsets {
                let Some(placement) = view.placement(&topic, partition) else { continue };
                let key = (group.clone(), placement.group);
                let offset = u64::try_from(offset).unwrap_or(0);
                if let Some(before) = readings.committed.get(&key) {
                    consumed.add(|| key.clone(), &topic, *before, offset);
                }
                committed.insert(key, offset);
            }
        }
        readings.committed = committed;
        consumed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
