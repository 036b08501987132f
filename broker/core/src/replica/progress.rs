//! Queries a leader for the exact position of every replica.
//!
//! The published follower state is refreshed only periodically, so it cannot be compared with the
//! current commit index.

use tokio::sync::oneshot;

use super::PartitionHandle;
use super::members::GroupProgress;
use super::runtime::input::{Input, Queue};
use crate::error::BrokerError;

impl PartitionHandle {
    /// Confirms leadership, and returns the positions of all replicas.
    pub(crate) async fn confirmed_progress(&self) -> Result<GroupProgress, BrokerError> {
        self.confirmed_status().await?;
        let (response, progress) = oneshot::channel();
        self.inbox.push_and_run(Input::Progress { group: self.group(), response });
        progress.await.ok().flatten().ok_or(BrokerError::NotLeader { leader: None })
    }

    /// Returns the time at which an entry was appended, or `None` if the log no longer has the
    /// entry or holds no time for it.
    pub(crate) fn append_time_ms(&self, index: u64) -> Option<i64> {
        let entries = self.shared.reader.log.entries_verified_if(index, index + 1, 0, |_| false);
        Some(entries.ok()?.first()?.meta.append_time_ms).filter(|time_ms| *time_ms > 0)
    }
}
