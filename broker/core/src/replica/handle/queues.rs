//! The methods of a partition's handle that the leader of its queues uses.

use std::time::Duration;

use highwater_wire::internal::QueuesEntry;
use prost::Message as _;
use tokio::sync::{mpsc, oneshot, watch};

use super::{AppendTicket, PartitionHandle};
use crate::error::BrokerError;
use crate::replica::core::{ProposalBody, ReplicaView};
use crate::replica::runtime::input::{Input, MaySync, Queue};
use crate::replica::runtime::published::TransferNotice;
use crate::replica::state::queues::QueueStates;

/// The longest that a leadership transfer waits for the queues to hand off their locks.
const HAND_OFF_TIMEOUT: Duration = Duration::from_millis(500);

impl PartitionHandle {
    /// Queues changes to the partition's queues, only while this replica leads in `leader_epoch`.
    /// The ticket completes once they are committed. Any error but `OutcomeUnknown` means that
    /// nothing was appended.
    pub fn append_queues(
        &self,
        entry: &QueuesEntry,
        leader_epoch: u64,
    ) -> Result<AppendTicket, BrokerError> {
        let body = ProposalBody::Queues { entry: entry.encode_to_vec().into(), leader_epoch };
        // Workers continue while the entry is synced, so this thread must stay free for them.
        self.submit_append(body, MaySync::No)
    }

    /// Returns the state of the queues after the last appended entry.
    pub fn queue_states(&self) -> impl Future<Output = Result<QueueStates, BrokerError>> + use<> {
        let (sender, response) = oneshot::channel();
        self.inbox.push(Input::Queues { group: self.shared.group, response: sender });
        async { response.await.map_err(|_| BrokerError::NotLeader { leader: None }) }
    }

    /// Returns the offset below which compaction may have removed records.
    pub fn compacted_end_offset(&self) -> u64 {
        self.shared.reader.compacted.end_offset()
    }

    /// Returns the offset below which compaction may have removed superseded records. The erasure of
    /// trimmed records also makes a compacted part, but removes no others.
    pub fn cleaned_offset(&self) -> u64 {
        self.shared.reader.compacted.cleaned_to()
    }

    pub fn replica_view(&self) -> ReplicaView {
        *self.shared.view.borrow()
    }

    pub fn watch_replica_view(&self) -> watch::Receiver<ReplicaView> {
        self.shared.view.subscribe()
    }

    /// Returns a receiver of the leadership transfers that are about to start. It replaces any
    /// earlier receiver.
    pub fn watch_transfers(&self) -> mpsc::Receiver<TransferNotice> {
        let (sender, notices) = mpsc::channel(1);
        *self.shared.transfer_notices.lock() = Some(sender);
        notices
    }

    /// Lets the partition's queues hand off their locks, if it has any.
    pub(crate) async fn announce_transfer(&self) {
        let Some(notices) = self.shared.transfer_notices.lock().clone() else { return };
        let (notice, handed_off) = oneshot::channel();
        if self.has_peers() && notices.try_send(notice).is_ok() {
            // Without a hand-off, the successor waits for the grace period.
            _ = tokio::time::timeout(HAND_OFF_TIMEOUT, handed_off).await;
        }
    }
}
