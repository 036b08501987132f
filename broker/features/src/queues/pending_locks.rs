//! Locks that their worker must not learn of until they are committed.

use std::time::Duration;

use super::machine::Receipt;
use super::partition::QueuePartition;
use crate::error::BrokerError;

/// Shorter than the deadline of a call between nodes, so that a forwarded request gets the error.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(3);

/// Locks that are being stored. Dropping them releases their messages without counting a failure.
pub struct PendingLocks {
    pub(super) partition: QueuePartition,
    pub(super) awaited_entry: u64,
    pub(super) receipts: Vec<Receipt>,
}

impl PendingLocks {
    /// Waits until the locks are committed.
    pub async fn committed(&self) -> Result<(), BrokerError> {
        let leader = &self.partition.leader;
        let committed = leader.wait_for_commit(self.awaited_entry);
        if let Ok(Ok(())) = tokio::time::timeout(COMMIT_WAIT_MAX, committed).await {
            return Ok(());
        }
        let why = format!(
            "partition {} cannot store locks: its leader is changing, or a disk is full or slow",
            leader.partition
        );
        Err(BrokerError::NotReady { why })
    }

    /// Leaves the locks to their worker.
    pub fn keep(mut self) {
        self.receipts.clear();
    }
}

impl Drop for PendingLocks {
    fn drop(&mut self) {
        if !self.receipts.is_empty() {
            let QueuePartition { leader, id, .. } = &self.partition;
            leader.notify(*id, |queue| queue.cancel(&self.receipts));
        }
    }
}
