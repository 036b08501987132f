//! Metrics of the queues in the partitions that this node leads.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use highwater_wire::queue::state_name;
use highwater_wire::v1;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::compact::OwnSeries;
use super::names::OTHER;
use super::{Metrics, OutcomeLabels, gauge_value};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct QueueLabels {
    queue: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabels {
    queue: String,
    state: &'static str,
}

/// One queue's values at scrape time.
#[derive(Debug, Default)]
pub struct QueueFigures {
    pub queue: String,
    pub counts: v1::QueueCounts,
    /// The events that do not match its filter.
    pub filtered: u64,
    /// The state of each partition.
    pub states: Vec<v1::QueuePartitionState>,
    /// The age of the oldest unfinished message; zero if there is none.
    pub oldest_age: Duration,
    /// For how long messages have been ready without a delivery or an acknowledgement.
    pub stalled_for: Duration,
    /// What the queue keeps from its topic's retention and compaction.
    pub held_bytes: u64,
}

/// The queue series.
#[derive(Debug, Default)]
pub(super) struct QueueSeries {
    deliveries: Counter,
    redeliveries: Counter,
    settlements: Family<OutcomeLabels, Counter>,
    figures: Mutex<Vec<QueueFigures>>,
}

impl QueueSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        // Start at zero, or `increase` would miss the first of each outcome.
        for outcome in ["acknowledged", "retried", "rejected", "extended", "released", "stale"] {
            self.settlements.get_or_create(&OutcomeLabels { outcome }).inc_by(0);
        }
        registry.register(
            "queue_deliveries",
            "Events that this node delivered to workers",
            self.deliveries.clone(),
        );
        registry.register(
            "queue_redeliveries",
            "Deliveries of events that had failed before",
            self.redeliveries.clone(),
        );
        registry.register(
            "queue_settlements",
            "Events that workers settled: `acknowledged`, `retried`, `rejected`, `extended`, \
             `released` or `stale`",
            self.settlements.clone(),
        );
    }

    /// Adds the latest figures to a scrape, with series for at most `queues_max` queues.
    pub(super) fn register_figures(
        &self,
        registry: &mut Registry,
        queues_max: usize,
        own: Option<&OwnSeries>,
    ) {
        let [messages, failed, partitions] =
            [(); 3].map(|()| Family::<StateLabels, Gauge>::default());
        let [filtered, held] = [(); 2].map(|()| Family::<QueueLabels, Gauge>::default());
        let [ages, stalls] =
            [(); 2].map(|()| Family::<QueueLabels, Gauge<f64, AtomicU64>>::default());
        for (index, figures) in self.figures.lock().iter().enumerate() {
            let is_named = own.map_or(index < queues_max, |own| own.has_queue(&figures.queue));
            let name = if is_named { figures.queue.as_str() } else { OTHER };
            let queue = || name.to_owned();
            let add = |family: &Family<StateLabels, Gauge>, state, value| {
                let labels = StateLabels { queue: queue(), state };
                family.get_or_create(&labels).inc_by(gauge_value(value));
            };
            let counts = figures.counts;
            add(&messages, "ready", counts.ready);
            add(&messages, "in_flight", counts.in_flight);
            add(&messages, "delayed", counts.delayed);
            add(&messages, "dead_lettering", counts.dead_lettering);
            add(&messages, "stuck", counts.stuck);
            add(&failed, "dead_lettered", counts.dead_lettered);
            add(&failed, "dropped", counts.dropped);
            add(&failed, "expired", counts.expired);
            figures.states.iter().for_each(|state| add(&partitions, state_name(*state), 1));
            filtered
                .get_or_create(&QueueLabels { queue: queue() })
                .inc_by(gauge_value(figures.filtered));
            held.get_or_create(&QueueLabels { queue: queue() })
                .inc_by(gauge_value(figures.held_bytes));
            let age = ages.get_or_create(&QueueLabels { queue: queue() });
            // The alert on the age ignores a queue that is paused or has nothing ready, and cannot
            // tell that from the sums.
            let is_paused = figures.states.contains(&v1::QueuePartitionState::Paused);
            if is_named || (counts.ready > 0 && !is_paused) {
                age.set(age.get().max(figures.oldest_age.as_secs_f64()));
            }
            let stall = stalls.get_or_create(&QueueLabels { queue: queue() });
            stall.set(stall.get().max(figures.stalled_for.as_secs_f64()));
        }
        registry.register(
            "queue_messages",
            "Unfinished events: `ready`, `in_flight`, `delayed`, `dead_lettering` or `stuck`",
            messages,
        );
        registry.register(
            "queue_unhandled_messages",
            "Events that were `dead_lettered`, `dropped` or `expired` so far",
            failed,
        );
        registry.register(
            "queue_filtered_events",
            "Events that do not match the queue's filter",
            filtered,
        );
        registry.register(
            "queue_held_bytes",
            "Bytes that unfinished events keep beyond their topic's retention, or have kept from \
             compaction for a day",
            held,
        );
        registry.register(
            "queue_partitions",
            "Partitions by why they are or are not delivering. Absent while it is 0",
            partitions,
        );
        registry.register(
            "queue_oldest_message_seconds",
            "Age of the oldest unfinished event, by its timestamp; 0 if there is none",
            ages,
        );
        registry.register(
            "queue_stalled_seconds",
            "Time for which events have been ready while no responsive worker has settled one or \
             received a new one; 0 while the queue is paused",
            stalls,
        );
    }
}

impl Metrics {
    /// Counts delivered messages, of which `repeated` had failed before.
    pub fn queue_delivered(&self, count: u64, repeated: u64) {
        self.queues.deliveries.inc_by(count);
        self.queues.redeliveries.inc_by(repeated);
    }

    /// Counts receipts with one outcome.
    pub fn queue_settled(&self, outcome: &'static str, count: u64) {
        self.queues.settlements.get_or_create(&OutcomeLabels { outcome }).inc_by(count);
    }

    /// Replaces the figures of all queues.
    pub fn set_queue_figures(&self, figures: Vec<QueueFigures>) {
        *self.queues.figures.lock() = figures;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::ScrapeFigures;

    #[test]
    fn names_are_escaped_and_queues_over_the_limit_are_summed() {
        let metrics = Metrics::with_series_max(1);
        let figures =
            [("\"g:t", 1), ("idle", 0), ("b", 2), ("c", 3)].map(|(name, stuck)| QueueFigures {
                queue: name.to_owned(),
                counts: v1::QueueCounts { stuck, ready: stuck, ..Default::default() },
                oldest_age: Duration::from_secs(10 - stuck),
                ..Default::default()
            });
        metrics.set_queue_figures(figures.into());
        let page = metrics.render(&ScrapeFigures::default());
        for line in [
            r#"highwater_queue_messages{queue="\"g:t",state="stuck"} 1"#,
            r#"highwater_queue_messages{queue="other",state="stuck"} 5"#,
            r#"highwater_queue_oldest_message_seconds{queue="other"} 8.0"#,
        ] {
            assert!(page.lines().any(|it| it == line), "{line} is not in {page}");
        }
    }
}
