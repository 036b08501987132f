//! The JSON view of a transaction.

use std::time::Duration;

use highwater_client::views::transaction::{
    ParticipantView, TransactionSummaryView, TransactionView,
};
use highwater_client::{TransactionDescription, TransactionPartition};

pub(crate) fn transaction(transaction: TransactionDescription) -> TransactionView {
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let summary = TransactionSummaryView {
        name: transaction.name,
        state: transaction.state.as_str(),
        producer_id: transaction.producer_id,
        producer_epoch: transaction.producer_epoch,
        timeout_ms: ms(transaction.timeout),
        started_at_ms: transaction.started_at_ms,
        open_ms: transaction.open_for.map(ms),
        partition_count: transaction.partition_count,
        coordinator: transaction.coordinator,
    };
    let participant =
        |TransactionPartition { topic, partition, .. }| ParticipantView { topic, partition };
    let partitions = transaction.partitions.into_iter().map(participant).collect();
    TransactionView { summary, partitions }
}
