//! Metrics of the requests of all protocols.

use std::hash::Hash;
use std::sync::atomic::{AtomicUsize, Ordering};

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::{Family, MetricConstructor};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::names::OTHER;
use super::{Metrics, latency_histogram};

/// The pairs of method and status that compact metrics count separately.
const COMPACT_COUNTERS_MAX: usize = 200;
/// The methods that they time separately. Each takes 23 series, and there are over 200.
const COMPACT_HISTOGRAMS_MAX: usize = 40;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    method: &'static str,
    code: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct MethodLabels {
    method: &'static str,
}

/// A family in which only the first label sets get their own series.
struct BoundedFamily<L, M, C = fn() -> M> {
    family: Family<L, M, C>,
    /// How many more label sets may get one.
    room: AtomicUsize,
}

impl<L: Clone + Eq + Hash, M, C: MetricConstructor<M>> BoundedFamily<L, M, C> {
    fn update(&self, labels: &L, overflow: &L, update: impl FnOnce(&M)) {
        if let Some(metric) = self.family.get(labels) {
            return update(&metric);
        }
        let take_one = |room: usize| room.checked_sub(1);
        let fits = self.room.try_update(Ordering::Relaxed, Ordering::Relaxed, take_one).is_ok();
        update(&self.family.get_or_create(if fits { labels } else { overflow }));
    }
}

/// The request series.
pub(super) struct RequestSeries {
    counts: BoundedFamily<RequestLabels, Counter>,
    seconds: BoundedFamily<MethodLabels, Histogram>,
}

impl RequestSeries {
    pub(super) fn new(is_compact: bool) -> Self {
        let room =
            |compact_max| AtomicUsize::new(if is_compact { compact_max } else { usize::MAX });
        Self {
            counts: BoundedFamily { family: Family::default(), room: room(COMPACT_COUNTERS_MAX) },
            seconds: BoundedFamily {
                family: Family::new_with_constructor(latency_histogram),
                room: room(COMPACT_HISTOGRAMS_MAX),
            },
        }
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "requests",
            "Completed calls, by method (such as `ProducerService/Produce`, `Kafka/Fetch` or \
             `http/publish`) and status code (such as `OK` or `UNAVAILABLE`)",
            self.counts.family.clone(),
        );
        registry.register(
            "request_seconds",
            "Duration of calls other than streams, including the time that a long poll waits",
            self.seconds.family.clone(),
        );
    }
}

impl Metrics {
    /// Counts a finished request. `seconds` is `None` for streams, whose duration is not a measure
    /// of latency.
    pub fn request_done(&self, method: &'static str, code: &'static str, seconds: Option<f64>) {
        let [labels, overflow] = [method, OTHER].map(|method| RequestLabels { method, code });
        self.requests.counts.update(&labels, &overflow, |count| _ = count.inc());
        if let Some(seconds) = seconds {
            let [labels, overflow] = [method, OTHER].map(|method| MethodLabels { method });
            self.requests.seconds.update(&labels, &overflow, |times| times.observe(seconds));
        }
    }
}
