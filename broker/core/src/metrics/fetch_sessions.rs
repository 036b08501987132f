//! Metrics of Kafka's fetch sessions.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::Metrics;

/// This module's counters and gauges.
#[derive(Debug, Default)]
pub(super) struct FetchSessionSeries {
    sessions: Gauge,
    slots: Gauge,
    evictions: Counter,
    partition_visits: Counter,
}

impl FetchSessionSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("fetch_sessions", "Cached Kafka fetch sessions", self.sessions.clone());
        registry.register(
            "fetch_session_slots",
            "Cache slots that the partitions and topics of fetch sessions use",
            self.slots.clone(),
        );
        registry.register(
            "fetch_session_evictions",
            "Fetch sessions evicted or declined because the cache was full",
            self.evictions.clone(),
        );
        registry.register(
            "fetch_partition_visits",
            "Partitions that Kafka fetches looked up and read; idle partitions are skipped",
            self.partition_visits.clone(),
        );
    }
}

impl Metrics {
    /// Records the size of the fetch session cache.
    pub fn fetch_sessions_cached(&self, sessions: usize, slots: usize) {
        self.fetch_sessions.sessions.set(i64::try_from(sessions).unwrap_or(i64::MAX));
        self.fetch_sessions.slots.set(i64::try_from(slots).unwrap_or(i64::MAX));
    }

    /// Counts a fetch session for which the cache had no room.
    pub fn fetch_session_evicted(&self) {
        self.fetch_sessions.evictions.inc();
    }

    /// Counts the partitions that a Kafka fetch visited.
    pub fn fetch_visited(&self, partitions: usize) {
        self.fetch_sessions.partition_visits.inc_by(partitions as u64);
    }
}
