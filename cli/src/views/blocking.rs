//! The open transaction that holds back a partition's readers.

use std::fmt;

use highwater_client::{BlockingTransaction, escape};
use serde::Serialize;

use crate::position::Timestamp;

#[derive(Clone, Debug, Serialize)]
pub(crate) struct BlockingView {
    /// Null if the caller may not see it, or its coordinator did not respond.
    pub(crate) transaction: Option<String>,
    pub(crate) producer_id: i64,
    pub(crate) stable_offset: i64,
    pub(crate) started_at_ms: i64,
}

impl From<BlockingTransaction> for BlockingView {
    fn from(blocking: BlockingTransaction) -> Self {
        let BlockingTransaction { name, producer_id, stable_offset, started_at_ms, .. } = blocking;
        Self { transaction: name, producer_id, stable_offset, started_at_ms }
    }
}

/// Continues a sentence about a partition.
impl fmt::Display for BlockingView {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "is held back at offset {} by ", self.stable_offset)?;
        match &self.transaction {
            Some(name) => write!(formatter, "transaction '{}'", escape::line(name))?,
            None => write!(formatter, "the transaction of producer {}", self.producer_id)?,
        }
        write!(formatter, ", open since {}", Timestamp(self.started_at_ms))
    }
}
