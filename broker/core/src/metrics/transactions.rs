//! Metrics of the transactions that this node coordinates, and of the readers that they hold back.

use std::cmp::Reverse;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::names::{OTHER, TopicLabels};
use super::{Metrics, OutcomeLabels, gauge_value};

/// How many of the oldest open transactions get a series. Some applications use a new name for
/// every transaction, and each name that is scraped creates a series in the monitoring system.
const NAMED_MAX: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TransactionLabels {
    transaction: String,
}

/// The values that are read at scrape time. They are not in [`ScrapeFigures`](super::ScrapeFigures),
/// because adding a field would break that public type.
#[derive(Debug, Default)]
pub struct TransactionFigures {
    /// The name and age of each open transaction that this node coordinates.
    pub open: Vec<(String, Duration)>,
    /// The topics in which stable offsets trail the high watermarks, with the sum of the distances.
    pub unstable_offsets: Vec<(String, u64)>,
}

/// The transaction series.
#[derive(Debug, Default)]
pub(super) struct TransactionSeries {
    ended: Family<OutcomeLabels, Counter>,
    /// Invariant: both lists are in descending order.
    figures: Mutex<TransactionFigures>,
}

impl TransactionSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        // Start at zero, or `increase` would miss the first transaction with each outcome.
        for outcome in ["committed", "aborted", "timed_out"] {
            self.ended.get_or_create(&OutcomeLabels { outcome }).inc_by(0);
        }
        registry.register(
            "transactions_ended",
            "Transactions that this node's coordinators ended: `committed`, `aborted` (by the \
             producer, its successor or an operator) or `timed_out`",
            self.ended.clone(),
        );
    }

    /// Adds the latest figures to a scrape, with a series for at most `topics_max` topics.
    pub(super) fn register_figures(&self, registry: &mut Registry, topics_max: usize) {
        let figures = self.figures.lock();
        let open = Gauge::<i64>::default();
        open.set(gauge_value(figures.open.len() as u64));
        registry.register(
            "transactions_open",
            "Open transactions that this node coordinates, including those whose outcome has not \
             reached every partition",
            open,
        );
        let ages = Family::<TransactionLabels, Gauge<f64, AtomicU64>>::default();
        for (name, age) in figures.open.iter().take(NAMED_MAX) {
            let labels = TransactionLabels { transaction: name.clone() };
            ages.get_or_create(&labels).set(age.as_secs_f64());
        }
        registry.register(
            "transaction_open_seconds",
            "Age of each of the ten oldest open transactions that this node coordinates",
            ages,
        );
        let unstable = Family::<TopicLabels, Gauge>::default();
        for (index, (topic, offsets)) in figures.unstable_offsets.iter().enumerate() {
            let topic = if index < topics_max { topic.as_str() } else { OTHER };
            let labels = TopicLabels { topic: topic.to_owned() };
            unstable.get_or_create(&labels).inc_by(gauge_value(*offsets));
        }
        registry.register(
            "topic_unstable_offsets",
            "Offsets that open transactions hold back from readers: the high watermark minus the \
             stable offset, summed over the partitions that this node leads. Absent while it is 0",
            unstable,
        );
    }
}

impl Metrics {
    /// Counts a transaction that ended as `committed`, `aborted` or `timed_out`.
    pub fn transaction_ended(&self, outcome: &'static str) {
        self.transactions.ended.get_or_create(&OutcomeLabels { outcome }).inc();
    }

    /// Replaces the figures of open transactions.
    pub fn set_transaction_figures(&self, mut figures: TransactionFigures) {
        figures.open.sort_by_key(|(_, age)| Reverse(*age));
        figures.unstable_offsets.sort_by_key(|(_, offsets)| Reverse(*offsets));
        *self.transactions.figures.lock() = figures;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::ScrapeFigures;

    fn lines(metrics: &Metrics, prefix: &str) -> Vec<String> {
        let page = metrics.render(&ScrapeFigures::default());
        let found = page.lines().filter_map(|line| line.strip_prefix(prefix));
        let mut found: Vec<String> = found.map(ToOwned::to_owned).collect();
        found.sort();
        found
    }

    #[test]
    fn all_open_transactions_are_counted_and_only_the_oldest_are_named() {
        let metrics = Metrics::new();
        let open = (0..20).map(|age| (format!("\"{age}"), Duration::from_secs(age))).collect();
        metrics.set_transaction_figures(TransactionFigures { open, ..Default::default() });
        assert_eq!(lines(&metrics, "highwater_transactions_open "), ["20"]);
        let oldest: Vec<_> = (10..20).map(|age| format!(r#""\"{age}"}} {age}.0"#)).collect();
        let prefix = "highwater_transaction_open_seconds{transaction=";
        assert_eq!(lines(&metrics, prefix), oldest);
        metrics.set_transaction_figures(TransactionFigures::default());
        assert_eq!(lines(&metrics, prefix), [""; 0]);
    }

    #[test]
    fn topics_over_the_limit_are_summed_and_largest_are_kept() {
        let metrics = Metrics::with_series_max(1);
        let topics = [("a", 1), ("b", 9), ("c", 5)].map(|(name, lag)| (name.to_owned(), lag));
        let figures = TransactionFigures { unstable_offsets: topics.into(), ..Default::default() };
        metrics.set_transaction_figures(figures);
        let found = lines(&metrics, "highwater_topic_unstable_offsets{topic=");
        assert_eq!(found, [r#""b"} 9"#, r#""other"} 6"#]);
    }
}
