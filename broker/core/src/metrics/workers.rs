//! Metrics of the replica workers, which record once for a whole iteration.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeLabelSet, EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::{Metrics, latency_buckets, latency_histogram};

/// A part of a write's time on one node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WriteStage {
    /// From its submission to the start of the worker's iteration.
    Inbox,
    /// From there to the request for a sync.
    Append,
    /// From there to the start of the sync.
    SyncWait,
    Sync,
    /// From the end of the sync until the worker has acted on it.
    Respond,
}

/// The labels, in the order of [`WriteStage`].
const STAGES: [&str; 5] = ["inbox", "append", "sync_wait", "sync", "respond"];

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StageLabels {
    stage: &'static str,
}

/// This module's series.
#[derive(Debug)]
pub(super) struct WorkerSeries {
    workers: Gauge,
    commit_seconds: WeightedHistogram,
    stage_family: Family<StageLabels, Histogram, fn() -> Histogram>,
    /// The family's members, so that recording needs no lookup.
    stages: [Histogram; STAGES.len()],
}

impl Default for WorkerSeries {
    fn default() -> Self {
        let stage_family: Family<StageLabels, Histogram, fn() -> Histogram> =
            Family::new_with_constructor(latency_histogram);
        let stages = STAGES.map(|stage| stage_family.get_or_create(&StageLabels { stage }).clone());
        let commit_seconds = WeightedHistogram::new(latency_buckets());
        Self { workers: Gauge::default(), commit_seconds, stage_family, stages }
    }
}

impl WorkerSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "replica_workers",
            "Threads that drive replicas (`node.workers`)",
            self.workers.clone(),
        );
        registry.register(
            "commit_seconds",
            "Time from append to commit on the leader",
            self.commit_seconds.clone(),
        );
        registry.register(
            "write_stage_seconds",
            "Time in each stage of a write",
            self.stage_family.clone(),
        );
    }
}

impl Metrics {
    pub(crate) fn set_replica_workers(&self, count: usize) {
        self.workers.workers.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Replaces one worker's share of the sleeping replicas.
    pub(crate) fn replicas_asleep_changed(&self, before: usize, now: usize) {
        let signed = |count| i64::try_from(count).unwrap_or(i64::MAX);
        self.replicas_asleep.inc_by(signed(now) - signed(before));
    }

    /// Records the time from the arrival of an append to its commit.
    pub fn commit_latency(&self, seconds: f64) {
        self.workers.commit_seconds.observe(seconds, 1);
    }

    /// Records `count` appends that took the same time from arrival to commit.
    pub(crate) fn commits_done(&self, latency: Duration, count: u32) {
        if count > 0 {
            self.workers.commit_seconds.observe(latency.as_secs_f64(), count);
        }
    }

    /// Records a stage between two monotonic times.
    pub(crate) fn write_stage(&self, stage: WriteStage, start: Duration, end: Duration) {
        self.workers.stages[stage as usize].observe(end.saturating_sub(start).as_secs_f64());
    }
}

/// A histogram that records many equal values in one step, which [`Histogram`] cannot.
#[derive(Clone, Debug)]
struct WeightedHistogram(Arc<Mutex<Observations>>);

#[derive(Clone, Debug)]
struct Observations {
    sum: f64,
    /// Upper bounds and counts.
    buckets: Vec<(f64, u64)>,
}

impl WeightedHistogram {
    fn new(bounds: impl Iterator<Item = f64>) -> Self {
        let buckets = bounds.chain([f64::INFINITY]).map(|bound| (bound, 0)).collect();
        Self(Arc::new(Mutex::new(Observations { sum: 0.0, buckets })))
    }

    fn observe(&self, value: f64, times: u32) {
        let mut observations = self.0.lock();
        observations.sum += value * f64::from(times);
        if let Some((_, count)) = observations.buckets.iter_mut().find(|it| value <= it.0) {
            *count += u64::from(times);
        }
    }
}

impl EncodeMetric for WeightedHistogram {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> std::fmt::Result {
        let Observations { sum, buckets } = self.0.lock().clone();
        let count = buckets.iter().map(|(_, count)| count).sum();
        encoder.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}
