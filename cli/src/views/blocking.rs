//! The open transaction that holds back a partition's readers.

use std::fmt;

use highwater_client::{BlockingTransaction, GroupHold, PendingOffset, escape};
use serde::Serialize;

use crate::position::Timestamp;

#[derive(Clone, Debug, Serialize)]
pub(crate) struct BlockingView {
    /// Null if the caller may not see it, or its coordinator did not respond.
    pub(crate) transaction: Option<String>,
    pub(crate) producer_id: i64,
    /// Null if a group waits for the transaction's offsets, not for its records.
    pub(crate) stable_offset: Option<i64>,
    pub(crate) started_at_ms: i64,
}

impl From<BlockingTransaction> for BlockingView {
    fn from(blocking: BlockingTransaction) -> Self {
        let BlockingTransaction { name, producer_id, stable_offset, started_at_ms, .. } = blocking;
        Self { transaction: name, producer_id, stable_offset: Some(stable_offset), started_at_ms }
    }
}

impl From<GroupHold> for BlockingView {
    fn from(hold: GroupHold) -> Self {
        match hold {
            GroupHold::Records(blocking) => blocking.into(),
            GroupHold::Offsets(PendingOffset { transaction, producer_id, sent_at_ms, .. }) => {
                Self { transaction, producer_id, stable_offset: None, started_at_ms: sent_at_ms }
            }
        }
    }
}

/// Continues a sentence about a partition.
impl fmt::Display for BlockingView {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.stable_offset {
            Some(offset) => write!(formatter, "is held back at offset {offset} by ")?,
            None => formatter.write_str("waits for the offsets of ")?,
        }
        match &self.transaction {
            Some(name) => write!(formatter, "transaction '{}'", escape::line(name))?,
            None => write!(formatter, "the transaction of producer {}", self.producer_id)?,
        }
        let state = if self.stable_offset.is_some() { "open" } else { "pending" };
        write!(formatter, ", {state} since {}", Timestamp(self.started_at_ms))
    }
}
