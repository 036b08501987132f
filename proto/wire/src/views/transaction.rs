//! Transactions, and the open ones that hold back readers.

use serde::Serialize;

use super::non_empty;
use crate::v1;

#[cfg(feature = "json-schema")]
const STATE_NAMES: [&str; 7] = [
    "empty",
    "ongoing",
    "prepare-commit",
    "prepare-abort",
    "complete-commit",
    "complete-abort",
    "unknown",
];

/// Returns the name that users see for a transaction's state.
pub fn transaction_state(state: v1::TransactionState) -> &'static str {
    match state {
        v1::TransactionState::Empty => "empty",
        v1::TransactionState::Ongoing => "ongoing",
        v1::TransactionState::PrepareCommit => "prepare-commit",
        v1::TransactionState::PrepareAbort => "prepare-abort",
        v1::TransactionState::CompleteCommit => "complete-commit",
        v1::TransactionState::CompleteAbort => "complete-abort",
        v1::TransactionState::Unspecified => "unknown",
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct TransactionSummaryView {
    pub name: String,
    #[cfg_attr(feature = "json-schema", schemars(extend("enum" = STATE_NAMES)))]
    pub state: &'static str,
    pub producer_id: i64,
    pub producer_epoch: u32,
    pub timeout_ms: u64,
    /// Null unless it is open.
    pub started_at_ms: Option<i64>,
    pub open_ms: Option<u64>,
    pub partition_count: u32,
    pub coordinator: u64,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct TransactionView {
    #[serde(flatten)]
    pub summary: TransactionSummaryView,
    /// Those that the caller may see.
    pub partitions: Vec<ParticipantView>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct ParticipantView {
    pub topic: String,
    pub partition: u32,
}

impl From<v1::TransactionDescription> for TransactionView {
    fn from(wire: v1::TransactionDescription) -> Self {
        let producer = wire.producer.unwrap_or_default();
        let summary = TransactionSummaryView {
            state: transaction_state(wire.state()),
            name: wire.name,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            timeout_ms: wire.timeout_ms.into(),
            started_at_ms: wire.started_at_ms,
            open_ms: wire.open_ms,
            partition_count: wire.partition_count,
            coordinator: wire.coordinator_node_id,
        };
        let participant =
            |v1::TransactionPartition { topic, partition }| ParticipantView { topic, partition };
        Self { summary, partitions: wire.partitions.into_iter().map(participant).collect() }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct AbortOutcomeView {
    pub name: String,
    /// Whether this request aborted a transaction.
    pub aborted: bool,
}

/// The open transaction whose records or offsets the group has to wait for; absent if there is
/// none.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct BlockingTransactionView {
    /// Its name; null if the caller may not see it, or its coordinator did not respond.
    pub transaction: Option<String>,
    pub producer_id: i64,
    /// Null if the group waits for the transaction's offsets.
    pub stable_offset: Option<i64>,
    pub started_at_ms: i64,
}

impl From<v1::BlockingTransaction> for BlockingTransactionView {
    fn from(wire: v1::BlockingTransaction) -> Self {
        Self {
            transaction: non_empty(wire.name),
            producer_id: wire.producer_id,
            stable_offset: Some(wire.stable_offset),
            started_at_ms: wire.started_at_ms,
        }
    }
}

impl From<v1::PendingOffset> for BlockingTransactionView {
    fn from(wire: v1::PendingOffset) -> Self {
        Self {
            transaction: non_empty(wire.transaction),
            producer_id: wire.producer_id,
            stable_offset: None,
            started_at_ms: wire.sent_at_ms,
        }
    }
}
