//! Samples the partitions, consumer groups and queues of this node at intervals.
//!
//! It compares offsets and counters, and skips that while the node neither appends nor delivers.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_wire::internal::Measure;
use highwater_wire::v1;
use tokio::sync::watch;

use super::meter::{
    Counts, HISTORY_INTERVAL, INTERVALS_PER_RATE, Interval, PositionKey, SAMPLE_INTERVAL,
};
use super::report::COORDINATOR_TIMEOUT;
use super::series::{Owner, Sample};
use crate::cluster::{GroupId, QueueId, SharedView};
use crate::groups::{OFFSETS_TOPIC, ObservedOffset};
use crate::service::groups::lag::LagCache;
use crate::service::monitoring::MonitoringService;

/// A node that appends nothing still measures lag once in this many intervals, because its groups
/// may read partitions of other nodes.
const IDLE_LAG_INTERVALS: u32 = 4;

/// The offsets at the previous sample.
#[derive(Default)]
struct Readings {
    /// The high watermark of every partition; `None` if it has no replica here.
    ends: HashMap<GroupId, Option<u64>>,
    committed: HashMap<PositionKey, ObservedOffset>,
    /// The counts of every queue, in each partition that this node leads.
    queues: HashMap<QueueId, HashMap<u32, v1::QueueCounts>>,
}

impl Readings {
    /// Whether a backoff or a lock may end, which changes a queue's counts without an append.
    fn has_timers(&self) -> bool {
        self.queues.values().flat_map(HashMap::values).any(|it| it.delayed + it.in_flight > 0)
    }

    fn add_depths(&self, sample: &mut Sample) {
        for (&id, partitions) in &self.queues {
            for counts in partitions.values() {
                sample.add(Owner::Queue(id), Measure::Ready, counts.ready as f64);
                sample.add(Owner::Queue(id), Measure::InFlight, counts.in_flight as f64);
                sample.add(Owner::Queue(id), Measure::Unfinished, unfinished(counts) as f64);
            }
        }
    }
}

impl MonitoringService {
    /// Takes samples forever, once the node is ready: until then its offsets jump as it catches up.
    pub async fn run_meter(self: Arc<Self>, mut ready: watch::Receiver<bool>) {
        if ready.wait_for(|is_ready| *is_ready).await.is_ok() {
            // Lag needs other nodes, whose timeouts must not delay the samples.
            futures::join!(self.sample_rates(), self.sample_lags());
        }
    }

    async fn sample_rates(&self) {
        let (mut readings, view) = (Readings::default(), self.node.shared_view());
        let mut sampled_at = self.clock.monotonic();
        self.read_ends(&view, &mut readings);
        self.read_committed(&view, &mut readings).await;
        self.read_queues(&view, &mut readings, &mut Interval::default()).await;
        drop(view);
        // An entry that is appended just before a sample is committed after it, so a sample is
        // skipped only after two intervals without activity.
        let mut activity = [0; 2];
        for step in (0..INTERVALS_PER_RATE).cycle() {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let (now, view) = (self.clock.monotonic(), self.node.shared_view());
            let activity_now = self.metrics.appended_entries() + self.metrics.fetched_records();
            let mut interval =
                Interval { length: now.saturating_sub(sampled_at), ..Interval::default() };
            self.monitor.producers.sample(interval.length, self.clock.wall_ms());
            if activity_now != activity[0] {
                (interval.published, interval.read) = self.read_ends(&view, &mut readings);
                let has_commits = view.topics.get(OFFSETS_TOPIC).is_some_and(|topic| {
                    topic.partitions.iter().any(|it| interval.published.of(&it.group) > 0)
                });
                if has_commits {
                    interval.consumed = self.read_committed(&view, &mut readings).await;
                }
            }
            if activity_now != activity[0] || readings.has_timers() {
                self.read_queues(&view, &mut readings, &mut interval).await;
            }
            (sampled_at, activity) = (now, [activity[1], activity_now]);
            self.monitor.meter.lock().record(interval);

            let mut sample = self.monitor.lags.lock().clone();
            readings.add_depths(&mut sample);
            self.monitor.meter.lock().add_rates(&view, &mut sample);
            match step {
                0 => self.monitor.series.lock().push(sample),
                _ => self.monitor.series.lock().replace_newest(sample),
            }
        }
    }

    async fn sample_lags(&self) {
        let (mut cache, mut appended) = (LagCache::default(), 0);
        // Half an interval before a sample, so that the result is ready for it.
        tokio::time::sleep(SAMPLE_INTERVAL / 2).await;
        for step in (0..IDLE_LAG_INTERVALS).cycle() {
            let appended_now = self.metrics.appended_entries();
            if std::mem::replace(&mut appended, appended_now) != appended_now || step == 0 {
                self.group_service.count_lags(&mut cache).await;
                let mut sample = Sample::default();
                for ((group, topic), lag, held_back) in cache.counts() {
                    let owner = Owner::Group(group.clone(), topic.clone());
                    sample.add(owner.clone(), Measure::Lag, lag.map_or(f64::NAN, |it| it as f64));
                    sample.add(owner, Measure::HeldBack, held_back as f64);
                }
                *self.monitor.lags.lock() = sample;
            }
            tokio::time::sleep(HISTORY_INTERVAL).await;
        }
    }

    /// Reads the queues' counts, and adds the messages that they have finished to `interval`.
    async fn read_queues(
        &self,
        view: &SharedView,
        readings: &mut Readings,
        interval: &mut Interval,
    ) {
        let queues: Vec<_> = view.queues.values().cloned().collect();
        let mut described = self.queue_service.count_here(&queues).await;
        let previous = std::mem::take(&mut readings.queues);
        for queue in queues {
            let current = readings.queues.entry(queue.id).or_default();
            let report = described.remove(&queue.id).unwrap_or_default();
            for led in report.partitions {
                // In a reading, only a worker's success counts as acknowledged.
                let acknowledged = report.handled.get(&led.partition).copied().unwrap_or(0);
                let counts = v1::QueueCounts { acknowledged, ..led.counts.unwrap_or_default() };
                // A new queue started at 0. A partition that another node led has no baseline.
                let before = previous
                    .get(&queue.id)
                    .map_or((0, 0), |known| outcomes(known.get(&led.partition).unwrap_or(&counts)));
                let after = outcomes(&counts);
                interval.succeeded.add(|| queue.id, &queue.topic, before.0, after.0);
                interval.failed.add(|| queue.id, &queue.topic, before.1, after.1);
                current.insert(led.partition, counts);
            }
        }
    }

    /// Returns how far the led partitions have advanced, and how much each replica has sent.
    fn read_ends(
        &self,
        view: &SharedView,
        readings: &mut Readings,
    ) -> (Counts<GroupId>, Counts<GroupId>) {
        let mut ends = HashMap::with_capacity(view.topics.partition_count());
        let (mut published, mut read) = (Counts::default(), Counts::default());
        for topic in view.topics.values() {
            for raft_group in topic.partitions.iter().map(|it| it.group) {
                let replica = self.node.replica(raft_group);
                let end = replica.as_ref().map(|replica| replica.high_watermark());
                let sent = replica.as_ref().map(|it| it.records_sent().swap(0, Ordering::Relaxed));
                read.add(|| raft_group, &topic.name, 0, sent.unwrap_or(0));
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
        (published, read)
    }

    /// Reads the committed offsets, and returns what the groups consumed. If the coordinators do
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
                if let Some(before) = readings.committed.get(&key) {
                    consumed.add(|| key.clone(), &topic, 0, offset.consumed_since(*before));
                }
                committed.insert(key, offset);
            }
        }
        readings.committed = committed;
        consumed
    }
}

/// Returns the numbers of messages that have succeeded and that have failed.
fn outcomes(counts: &v1::QueueCounts) -> (u64, u64) {
    (counts.acknowledged, counts.dead_lettered + counts.dropped + counts.expired)
}

pub(super) fn unfinished(counts: &v1::QueueCounts) -> u64 {
    counts.ready + counts.in_flight + counts.delayed + counts.dead_lettering + counts.stuck
}
