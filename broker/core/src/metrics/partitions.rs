//! Metrics of partitions that do not follow from one replica's offsets.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::compact::OwnSeries;
use super::{Metrics, PartitionLabels, gauge_value};

/// The values at scrape time.
#[derive(Debug, Default)]
pub struct PartitionFigures {
    /// The number of partitions in the cluster that have too few replicas assigned.
    pub missing_replicas: u64,
    /// The topic, number and committed records of each dead-letter partition that this node leads.
    pub dead_letters: Vec<(String, u32, u64)>,
}

impl PartitionFigures {
    pub(super) fn register(&self, registry: &mut Registry, own: Option<&OwnSeries>) {
        let missing = Gauge::<i64>::default();
        missing.set(gauge_value(self.missing_replicas));
        registry.register(
            "partitions_missing_replicas",
            "Internal or recovered partitions of the whole cluster that have too few replicas \
             assigned",
            missing,
        );
        let letters = Family::<PartitionLabels, Gauge>::default();
        for (topic, partition, count) in &self.dead_letters {
            let labels = match own {
                Some(own) => PartitionLabels::of_topic(own.topic(topic)),
                None => PartitionLabels::of(topic, *partition),
            };
            letters.get_or_create(&labels).inc_by(gauge_value(*count));
        }
        registry.register(
            "partition_dead_letters",
            "Committed events that a dead-letter topic retains, counted like a group's \
             lag; reported by the leader",
            letters,
        );
    }
}

impl Metrics {
    pub fn set_partition_figures(&self, figures: PartitionFigures) {
        *self.partitions.lock() = figures;
    }
}
