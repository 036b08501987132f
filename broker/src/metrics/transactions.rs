//! Metrics of the transactions that this node coordinates.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::{Metrics, OutcomeLabels};

/// The transaction series that are updated as events happen.
#[derive(Debug, Default)]
pub(super) struct TransactionSeries {
    ended: Family<OutcomeLabels, Counter>,
}

impl TransactionSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        // Start at zero, or `increase` would miss the first transaction with each outcome.
        for outcome in ["committed", "aborted", "timed_out"] {
            self.ended.get_or_create(&OutcomeLabels { outcome }).inc_by(0);
        }
        registry.register(
            "transactions_ended",
            "Transactions ended by the coordinators here, by outcome (committed, aborted, timed_out)",
            self.ended.clone(),
        );
    }
}

impl Metrics {
    /// Counts a transaction that ended as `committed`, `aborted` or `timed_out`.
    pub(crate) fn transaction_ended(&self, outcome: &'static str) {
        self.transactions.ended.get_or_create(&OutcomeLabels { outcome }).inc();
    }
}
