//! The settings of transactions.

use std::time::Duration;

use super::Config;
use crate::transactions::{Limits, TransactionOptions};

/// `transactions.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionsSection {
    /// The number of partitions with which the internal topic is created.
    pub partitions: u32,
    /// The longest timeout that a producer may request, in milliseconds.
    pub timeout_ms_max: u32,
    /// How long an unused transactional ID is kept, in milliseconds.
    pub names_retention_ms: u64,
}

impl Default for TransactionsSection {
    fn default() -> Self {
        Self { partitions: 16, timeout_ms_max: 3_600_000, names_retention_ms: 604_800_000 }
    }
}

impl Config {
    pub(crate) fn to_transaction_options(&self) -> TransactionOptions {
        let TransactionsSection { partitions, timeout_ms_max, names_retention_ms } =
            self.transactions;
        let name_retention = Duration::from_millis(names_retention_ms);
        TransactionOptions {
            partitions,
            // A transaction's outcome needs the same durability as the offsets that it commits.
            replication_factor: self.groups.offsets_replication_factor,
            limits: Limits { timeout_ms_max, name_retention },
        }
    }
}
