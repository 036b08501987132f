//! Metrics of the decompression and reader memory budgets.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{GaugeGuard, Metrics};

/// This module's counters and gauges.
#[derive(Debug, Default)]
pub(super) struct BudgetSeries {
    reserved_bytes: Gauge,
    decompressed_bytes: Counter,
}

impl BudgetSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "fetch_reserved_bytes",
            "Memory reserved for decoded events that are not sent yet",
            self.reserved_bytes.clone(),
        );
        registry.register(
            "fetch_decompressed_bytes",
            "Bytes decompressed into the readers' batch cache; far more than \
             `highwater_fetch_bytes_total` means that the cache is thrashing",
            self.decompressed_bytes.clone(),
        );
    }
}

impl Metrics {
    /// Counts `bytes` as reserved for a reader until the guard is dropped.
    pub fn reader_memory_reserved(&self, bytes: usize) -> GaugeGuard {
        GaugeGuard::add(&self.budget.reserved_bytes, i64::try_from(bytes).unwrap_or(i64::MAX))
    }

    /// Counts a batch that was decompressed into the cache.
    pub(crate) fn batch_decompressed(&self, decompressed_bytes: usize) {
        self.budget.decompressed_bytes.inc_by(decompressed_bytes as u64);
    }
}
