//! The open transactions that a consumer group waits for.

use highwater_wire::v1;

use super::admin::ByPartition;
use crate::admin::Admin;
use crate::backlog::BlockingTransaction;
use crate::error::AdminError;
use crate::unary::RetryMode;

/// How an open transaction holds a group back in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupHold {
    /// It has written to the partition, and the group has to stop at its first record.
    Records(BlockingTransaction),
    /// It has sent an offset for the partition, so no new owner can start to read.
    Offsets(PendingOffset),
}

/// An offset that takes effect if its transaction commits.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingOffset {
    /// The transaction's name; `None` if the caller may not see it.
    pub transaction: Option<String>,
    /// The transaction's producer id.
    pub producer_id: i64,
    /// When the group received the offset, in milliseconds since the Unix epoch.
    pub sent_at_ms: i64,
}

impl Admin {
    /// Returns the oldest pending offset of each of a group's partitions.
    pub(super) async fn pending_offsets(
        &self,
        group: &str,
    ) -> Result<ByPartition<PendingOffset>, AdminError> {
        let request = v1::ListPendingOffsetsRequest { group: group.to_owned() };
        let offsets = self.call(RetryMode::Always, request).await?.offsets;
        let from_wire = |offset: v1::PendingOffset| {
            let v1::PendingOffset { topic, partition, transaction, producer_id, sent_at_ms } =
                offset;
            let transaction = Some(transaction).filter(|name| !name.is_empty());
            ((topic, partition), PendingOffset { transaction, producer_id, sent_at_ms })
        };
        Ok(offsets.into_iter().map(from_wire).collect())
    }
}
