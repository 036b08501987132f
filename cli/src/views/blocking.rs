//! The open transaction that holds back a partition's readers.

use std::fmt;

use highwater_client::views::transaction::BlockingTransactionView;
use highwater_client::{BlockingTransaction, GroupHold, escape};
use serde::Serialize;

use crate::position::Timestamp;

/// Adds the wording for tables and warnings to the view.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub(crate) struct BlockingView(BlockingTransactionView);

impl From<BlockingTransaction> for BlockingView {
    fn from(blocking: BlockingTransaction) -> Self {
        Self(BlockingTransactionView {
            transaction: blocking.name,
            producer_id: blocking.producer_id,
            stable_offset: Some(blocking.stable_offset),
            started_at_ms: blocking.started_at_ms,
        })
    }
}

impl From<GroupHold> for BlockingView {
    fn from(hold: GroupHold) -> Self {
        match hold {
            GroupHold::Records(blocking) => blocking.into(),
            GroupHold::Offsets(pending) => Self(BlockingTransactionView {
                transaction: pending.transaction,
                producer_id: pending.producer_id,
                stable_offset: None,
                started_at_ms: pending.sent_at_ms,
            }),
        }
    }
}

/// Continues a sentence about a partition.
impl fmt::Display for BlockingView {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(view) = self;
        match view.stable_offset {
            Some(offset) => write!(formatter, "is held back at offset {offset} by ")?,
            None => formatter.write_str("waits for the offsets of ")?,
        }
        match &view.transaction {
            Some(name) => write!(formatter, "transaction '{}'", escape::line(name))?,
            None => write!(formatter, "the transaction of producer {}", view.producer_id)?,
        }
        let state = if view.stable_offset.is_some() { "open" } else { "pending" };
        write!(formatter, ", {state} since {}", Timestamp(view.started_at_ms))
    }
}
