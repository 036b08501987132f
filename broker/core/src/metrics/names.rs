//! Per-topic and per-group series, with bounded cardinality. Callers cache their
//! counter handles, so the hot path takes no lock.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use litemap::LiteMap;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::compact::{OwnSeries, RETURNED_SUFFIX};
use super::{Metrics, gauge_value};

/// The default maximum number of topics that get their own series. The same limit applies to
/// (group, topic) pairs.
pub const SERIES_MAX: u32 = 10_000;

/// The label that aggregates everything over the limit, and any topic or group with this name.
pub(super) const OTHER: &str = "other";

/// From this lag on, a group has priority for a series in compact metrics. It is well below the
/// threshold of the alert, which needs the group's history.
const FAR_BEHIND_SECONDS: f64 = 60.0;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct TopicLabels {
    pub(super) topic: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabels {
    group: String,
    topic: String,
}

/// The bytes produced to and fetched from a topic on this node.
#[derive(Debug, Default)]
pub struct TopicTraffic {
    produced: Counter,
    fetched: Counter,
}

impl TopicTraffic {
    /// Counts bytes acknowledged to a publisher.
    pub fn produced(&self, bytes: u64) {
        self.produced.inc_by(bytes);
    }

    /// Counts bytes sent to a consumer.
    pub fn fetched(&self, bytes: u64) {
        self.fetched.inc_by(bytes);
    }
}

/// A group's lag in a topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupLag {
    /// The group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// Records that the group has not committed, summed over all partitions.
    pub records: u64,
    /// The age of the oldest of them; `None` if it could not be read.
    pub seconds: Option<f64>,
}

/// The traffic counters of all topics.
#[derive(Debug)]
pub(super) struct TopicSeries {
    by_name: Mutex<LiteMap<String, Arc<TopicTraffic>>>,
    /// The counters of topics over the limit. A topic never moves between these and its own
    /// counters, because the jump in the values would look like traffic.
    overflow: Arc<TopicTraffic>,
    pub(super) series_max: usize,
    /// Kept outside [`GroupLag`], because adding a field would break that public type.
    partitions_without_offset: Mutex<Vec<(GroupLabels, u64)>>,
    held_back_records: Mutex<Vec<(GroupLabels, u64)>>,
}

impl TopicSeries {
    pub(super) fn new(series_max: u32) -> Self {
        let series_max = usize::try_from(series_max).unwrap_or(usize::MAX);
        Self {
            by_name: Mutex::default(),
            overflow: Arc::default(),
            series_max,
            partitions_without_offset: Mutex::default(),
            held_back_records: Mutex::default(),
        }
    }

    fn find(&self, topic: &str) -> Arc<TopicTraffic> {
        let mut by_name = self.by_name.lock();
        if let Some(known) = by_name.get(topic) {
            return Arc::clone(known);
        }
        if topic == OTHER || by_name.len() >= self.series_max {
            return Arc::clone(&self.overflow);
        }
        Arc::clone(by_name.entry(topic.to_owned()).or_default())
    }

    /// Adds the series of topics and of these groups to a scrape.
    pub(super) fn register(
        &self,
        registry: &mut Registry,
        lags: &[GroupLag],
        own: Option<&OwnSeries>,
    ) {
        let produced = Family::<TopicLabels, Counter>::default();
        let fetched = Family::<TopicLabels, Counter>::default();
        let by_name = self.by_name.lock();
        // The overflow counters are in use once a caller holds them.
        let has_overflow =
            Arc::strong_count(&self.overflow) > 1 || self.overflow.produced.get() > 0;
        let overflow = has_overflow.then_some((OTHER, &self.overflow));
        for (name, traffic) in
            by_name.iter().map(|(name, traffic)| (name.as_str(), traffic)).chain(overflow)
        {
            let labels = TopicLabels { topic: name.to_owned() };
            produced.get_or_create(&labels).inc_by(traffic.produced.get());
            fetched.get_or_create(&labels).inc_by(traffic.fetched.get());
        }
        drop(by_name);
        registry.register(
            "topic_produce_bytes",
            "Bytes of batches acknowledged to publishers, by topic",
            produced,
        );
        registry.register(
            "topic_fetch_bytes",
            "Bytes of events sent to readers, by topic",
            fetched,
        );
        let without_offset = self.partitions_without_offset.lock();
        let exceeds_limit = lags.len().max(without_offset.len()) > self.series_max
            || own.is_some_and(|own| own.is_partial);
        registry.register(
            "group_partitions_without_offset",
            "Partitions in which the group's lag is unknown, because it has not committed an \
             offset. Absent if there are none",
            group_gauges(&without_offset, self.series_max),
        );
        registry.register(
            "group_held_back_records",
            "Upper bound of the further events that open transactions hide from the group. Absent \
             while it is 0",
            group_gauges(&self.held_back_records.lock(), self.series_max),
        );
        register_lags(registry, &limit_lags(lags, self.series_max, own.is_some()));
        let summed = Gauge::<i64>::default();
        summed.set(i64::from(has_overflow || exceeds_limit));
        registry.register(
            "series_summed",
            "1 while topics or groups are summed as `other`, because there are more than \
             `metrics.series_max`",
            summed,
        );
    }
}

fn register_lags(registry: &mut Registry, lags: &[GroupLag]) {
    let records = Family::<GroupLabels, Gauge>::default();
    let seconds = Family::<GroupLabels, Gauge<f64, AtomicU64>>::default();
    for lag in lags {
        let labels = GroupLabels { group: lag.group.clone(), topic: lag.topic.clone() };
        records.get_or_create(&labels).set(gauge_value(lag.records));
        if let Some(age) = lag.seconds {
            seconds.get_or_create(&labels).set(age);
        }
    }
    registry.register(
        "group_lag_records",
        "Events that a group coordinated by this node can read and has not committed, as in \
         `broker-cli group lag`. Absent while the leader of one of its partitions does not \
         respond. A lower bound while a partition has no committed offset",
        records,
    );
    registry.register(
        "group_lag_seconds",
        "Age of the oldest uncommitted event, by its timestamp, or of the open transaction at \
         which the group waits. Absent while that event cannot be read",
        seconds,
    );
}

fn label(((group, topic), count): ((String, String), u64)) -> (GroupLabels, u64) {
    (GroupLabels { group, topic }, count)
}

fn group_gauges(counts: &[(GroupLabels, u64)], series_max: usize) -> Family<GroupLabels, Gauge> {
    let other = || OTHER.to_owned();
    let overflow = GroupLabels { group: other(), topic: other() };
    let gauges = Family::<GroupLabels, Gauge>::default();
    for (index, (labels, count)) in counts.iter().enumerate() {
        let labels = if index < series_max { labels } else { &overflow };
        gauges.get_or_create(labels).inc_by(gauge_value(*count));
    }
    gauges
}

/// Returns a lag's age, unless its group only records which dead letters were returned.
fn age_of(lag: &GroupLag) -> Option<f64> {
    lag.seconds.filter(|_| !lag.group.ends_with(RETURNED_SUFFIX))
}

/// Keeps the largest lags, and sums the others. Compact metrics keep few, and so must not change
/// them with every scrape: they keep the groups that are far behind, and then the first by name.
fn limit_lags(lags: &[GroupLag], series_max: usize, is_compact: bool) -> Vec<GroupLag> {
    let mut kept = lags.to_vec();
    if kept.len() <= series_max {
        return kept;
    }
    let is_other = |lag: &GroupLag| lag.group == OTHER && lag.topic == OTHER;
    if is_compact {
        let is_far_behind = |lag: &GroupLag| age_of(lag).is_some_and(|it| it >= FAR_BEHIND_SECONDS);
        kept.sort_by(|a, b| (&a.group, &a.topic).cmp(&(&b.group, &b.topic)));
        kept.sort_by_key(|lag| (is_other(lag), !is_far_behind(lag)));
    } else {
        kept.sort_by_key(|lag| (is_other(lag), Reverse(lag.records)));
    }
    let overflow = kept.split_off(series_max);
    let oldest = overflow.iter().filter_map(age_of).reduce(f64::max);
    kept.push(GroupLag {
        group: OTHER.to_owned(),
        topic: OTHER.to_owned(),
        records: overflow.iter().map(|lag| lag.records).sum(),
        seconds: oldest,
    });
    kept
}

impl Metrics {
    /// Returns a topic's counters. This takes a lock, so callers should keep them.
    pub fn topic(&self, name: &str) -> Arc<TopicTraffic> {
        self.topics.find(name)
    }

    /// Replaces the number of partitions with an unknown lag, by group and topic.
    pub fn set_partitions_without_offset(
        &self,
        counts: impl IntoIterator<Item = ((String, String), u64)>,
    ) {
        *self.topics.partitions_without_offset.lock() = counts.into_iter().map(label).collect();
    }

    /// Replaces the number of records behind open transactions, by group and topic.
    pub fn set_held_back_records(&self, counts: impl IntoIterator<Item = ((String, String), u64)>) {
        *self.topics.held_back_records.lock() = counts.into_iter().map(label).collect();
    }

    /// Drops the counters of deleted topics, unless a caller still holds them.
    pub fn forget_topics(&self, exists: impl Fn(&str) -> bool) {
        let mut by_name = self.topics.by_name.lock();
        by_name.retain(|name, traffic| Arc::strong_count(traffic) > 1 || exists(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::ScrapeFigures;

    fn lag(group: &str, records: u64) -> GroupLag {
        let (group, topic) = (group.to_owned(), "orders".to_owned());
        GroupLag { group, topic, records, seconds: Some(records as f64) }
    }

    fn lines(metrics: &Metrics, lags: Vec<GroupLag>, prefix: &str) -> Vec<String> {
        let page = metrics.render(&ScrapeFigures { group_lags: lags, ..Default::default() });
        page.lines().filter_map(|line| line.strip_prefix(prefix)).map(ToOwned::to_owned).collect()
    }

    #[test]
    fn label_values_are_escaped() {
        let name = "a\"} 1 \\ ";
        let found = lines(&Metrics::new(), vec![lag(name, 7)], "highwater_group_lag_records{");
        assert_eq!(found, [r#"group="a\"} 1 \\ ",topic="orders"} 7"#]);
    }

    #[test]
    fn groups_over_the_limit_are_summed_and_largest_are_kept() {
        let metrics = Metrics::with_series_max(2);
        let summed = |metrics: &Metrics, lags| lines(metrics, lags, "highwater_series_summed ");
        assert_eq!(summed(&metrics, vec![lag("a", 1), lag("b", 9)]), ["0"]);
        let four = || vec![lag("a", 1), lag("b", 9), lag("c", 5), lag("d", 3)];
        assert_eq!(summed(&metrics, four()), ["1"]);
        let mut found = lines(&metrics, four(), "highwater_group_lag_records{group=");
        found.sort();
        let expected =
            [r#""b",topic="orders"} 9"#, r#""c",topic="orders"} 5"#, r#""other",topic="other"} 4"#];
        assert_eq!(found, expected);
        let oldest = lines(&metrics, four(), r#"highwater_group_lag_seconds{group="other","#);
        assert_eq!(oldest, [r#"topic="other"} 3.0"#]);
    }

    #[test]
    fn topics_over_the_limit_are_summed_and_counters_never_decrease() {
        let metrics = Metrics::with_series_max(1);
        let (first, second) = (metrics.topic("first"), metrics.topic("second"));
        first.produced(5);
        second.produced(7);
        metrics.topic(OTHER).produced(1);
        let produced = |metrics: &Metrics| {
            let mut found = lines(metrics, Vec::new(), "highwater_topic_produce_bytes_total");
            found.sort();
            found
        };
        assert_eq!(produced(&metrics), [r#"{topic="first"} 5"#, r#"{topic="other"} 8"#]);
        // A series that is still in use is kept, even if its topic is not listed.
        metrics.forget_topics(|_| false);
        assert_eq!(produced(&metrics).len(), 2);
        drop(first);
        metrics.forget_topics(|name| name != "first");
        assert_eq!(produced(&metrics), [r#"{topic="other"} 8"#]);
    }
}
