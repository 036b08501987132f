//! The JSON views of `transaction`.

use std::time::Duration;

use highwater_client::{TransactionDescription, TransactionPartition};
use serde::Serialize;

#[derive(Debug, Serialize)]
pub(crate) struct TransactionListView {
    pub(crate) name: String,
    pub(crate) state: &'static str,
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: u32,
    pub(crate) timeout_ms: u64,
    /// `None` unless the transaction is open, like `open_ms`.
    pub(crate) started_at_ms: Option<i64>,
    pub(crate) open_ms: Option<u64>,
    pub(crate) partition_count: u32,
    pub(crate) coordinator: u64,
}

impl From<TransactionDescription> for TransactionListView {
    fn from(transaction: TransactionDescription) -> Self {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Self {
            name: transaction.name,
            state: transaction.state.as_str(),
            producer_id: transaction.producer_id,
            producer_epoch: transaction.producer_epoch,
            timeout_ms: ms(transaction.timeout),
            started_at_ms: transaction.started_at_ms,
            open_ms: transaction.open_for.map(ms),
            partition_count: transaction.partition_count,
            coordinator: transaction.coordinator,
        }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct TransactionView {
    #[serde(flatten)]
    pub(crate) summary: TransactionListView,
    /// The partitions that the user may see.
    pub(crate) partitions: Vec<ParticipantView>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ParticipantView {
    pub(crate) topic: String,
    pub(crate) partition: u32,
}

impl From<TransactionDescription> for TransactionView {
    fn from(mut transaction: TransactionDescription) -> Self {
        let partitions = std::mem::take(&mut transaction.partitions).into_iter();
        let view =
            |TransactionPartition { topic, partition, .. }| ParticipantView { topic, partition };
        Self { partitions: partitions.map(view).collect(), summary: transaction.into() }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct AbortView {
    pub(crate) name: String,
    /// Whether this command aborted a transaction.
    pub(crate) aborted: bool,
}
