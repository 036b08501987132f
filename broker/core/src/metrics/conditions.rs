//! Metrics of conditional and deduplicated publishing. Failed conditions are counted with the other
//! failures of batches, by reason.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

use super::Metrics;

/// This module's counters.
#[derive(Debug, Default)]
pub(super) struct ConditionSeries {
    duplicates: Counter,
    fence_claims: Counter,
}

impl ConditionSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "produce_duplicates",
            "Batches acknowledged as repeats of a sequence number or an idempotency key",
            self.duplicates.clone(),
        );
        registry.register(
            "fence_claims",
            "Committed claims of writer fences",
            self.fence_claims.clone(),
        );
    }
}

impl Metrics {
    /// Counts a batch that was acknowledged without being written again.
    pub fn duplicate_acknowledged(&self) {
        self.conditions.duplicates.inc();
    }

    /// Counts a committed claim of a writer fence.
    pub fn fence_claimed(&self) {
        self.conditions.fence_claims.inc();
    }
}
