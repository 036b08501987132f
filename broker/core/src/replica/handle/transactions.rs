//! The methods of a partition's handle that end transactions and report their state.

use std::ops::Range;

use highwater_storage::StorageError;
use tokio::sync::oneshot;

use super::{AppendTicket, PartitionHandle};
use crate::error::BrokerError;
use crate::replica::core::{ProposalBody, ReplicaView, UnstableTransaction};
use crate::replica::runtime::input::{Input, MaySync, Queue};
use crate::replica::state::marker::{
    Marker, OpenTransaction, Outcome, ProducerDescription, ProducerEpoch,
};
use crate::replica::state::visibility::Visibility;

impl PartitionHandle {
    /// Queues a marker. The ticket completes once the marker, or the original of a duplicate, is
    /// committed. It works on a full disk.
    pub fn append_marker(&self, marker: Marker) -> Result<AppendTicket, BrokerError> {
        self.submit_marker(marker, None, None)
    }

    /// Like [`Self::append_marker`], only while this replica leads in `leader_epoch`.
    pub fn append_marker_in_epoch(
        &self,
        marker: Marker,
        leader_epoch: u64,
    ) -> Result<AppendTicket, BrokerError> {
        self.submit_marker(marker, None, Some(leader_epoch))
    }

    /// Aborts a transaction that no coordinator knows. If it has ended in the meantime, nothing is
    /// appended and the ticket reports a duplicate.
    pub fn abort_orphan(&self, open: OpenTransaction) -> Result<AppendTicket, BrokerError> {
        self.submit_marker(orphan_marker(open), Some(open.first_offset), None)
    }

    /// Like [`Self::abort_orphan`], only while this replica leads in `leader_epoch`.
    pub fn abort_orphan_in_epoch(
        &self,
        open: OpenTransaction,
        leader_epoch: u64,
    ) -> Result<AppendTicket, BrokerError> {
        self.submit_marker(orphan_marker(open), Some(open.first_offset), Some(leader_epoch))
    }

    fn submit_marker(
        &self,
        marker: Marker,
        orphan_at: Option<u64>,
        leader_epoch: Option<u64>,
    ) -> Result<AppendTicket, BrokerError> {
        // A coordinator writes to many partitions in a row, which then share one fsync.
        self.submit_append(ProposalBody::Marker { marker, orphan_at, leader_epoch }, MaySync::No)
    }

    /// Whether the log has a batch of this producer and epoch that no marker follows. This reflects
    /// every append that has been responded to.
    pub fn has_open_transaction(&self, producer: ProducerEpoch) -> bool {
        let is_open =
            |it: &UnstableTransaction| it.open.producer == producer && it.marker_offset.is_none();
        self.shared.transactions.lock().iter().any(is_open)
    }

    /// Returns the transactions that have committed batches and no committed marker, oldest first.
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        let high_watermark = self.high_watermark();
        let transactions = self.shared.transactions.lock();
        let open = transactions.iter().map(|unstable| unstable.open);
        open.take_while(|open| open.first_offset < high_watermark).collect()
    }

    /// Returns the producer and offsets of each transaction that overlaps `offsets`, and is aborted
    /// as of `view`. It may read from the disk.
    pub fn aborted_transactions(
        &self,
        offsets: Range<u64>,
        view: &ReplicaView,
    ) -> Result<Vec<(i64, Range<u64>)>, StorageError> {
        if !view.aborted.overlaps(&offsets) {
            return Ok(Vec::new());
        }
        let index = &self.shared.reader.aborted;
        let aborted = index.overlapping(offsets, view.aborted, view.committed_index)?;
        Ok(aborted.iter().map(|it| (it.producer_id, it.first_offset..it.marker_offset)).collect())
    }

    /// Like [`Self::open_transactions`], once they are at least as recent as `view`.
    pub async fn open_transactions_since(&self, view: &ReplicaView) -> Vec<OpenTransaction> {
        let mut published = self.shared.view.subscribe();
        let is_recent =
            |it: &ReplicaView| it.high_watermark >= view.high_watermark || !it.is_leader;
        // This handle keeps the sender alive, so the wait cannot fail.
        drop(published.wait_for(is_recent).await);
        self.open_transactions()
    }

    /// Returns the first offset of the oldest open transaction, or else the high watermark. It is
    /// never below the log start offset.
    pub fn stable_offset(&self) -> u64 {
        self.shared.view.borrow().stable_offset
    }

    /// Returns the first offset that a reader cannot see yet, without confirming leadership.
    pub fn readable_end_offset(&self, visibility: Visibility) -> u64 {
        visibility.end_offset(&self.shared.view.borrow())
    }

    /// Returns an offset from which the log has neither markers nor aborted records.
    pub fn markers_end_offset(&self) -> u64 {
        self.shared.view.borrow().markers_end_offset
    }

    /// Describes every producer that this replica remembers, by ID.
    pub async fn producers(&self) -> Result<Vec<ProducerDescription>, BrokerError> {
        self.check_in_service()?;
        let (sender, response) = oneshot::channel();
        self.inbox.push(Input::Producers { group: self.shared.group, response: sender });
        response.await.map_err(|_| BrokerError::NotLeader { leader: None })
    }
}

fn orphan_marker(open: OpenTransaction) -> Marker {
    Marker {
        producer: open.producer,
        outcome: Outcome::Abort,
        coordinator_epoch: 0,
        transaction_number: 0,
    }
}
