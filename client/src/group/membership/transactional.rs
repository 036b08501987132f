//! The offsets of a member that commits its events in transactions. Its session commits only
//! what has no output: the start position, skipped events and transaction markers.
//!
//! An event stays in its tracker until its transaction has committed, so a revoked partition is not
//! released before that. The coordinator accepts any offset from the partition's owner, so it is
//! this module that prevents an event from being committed twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_wire::v1;

use super::{DeliveryId, Membership, State};
use crate::error::{ConsumeError, Refusal};
use crate::types::Start;

/// The offset that a transaction commits for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) struct PreparedOffset {
    pub(in crate::group) partition: u32,
    pub(in crate::group) offset: i64,
    ownership_id: u64,
    epoch: u64,
    topic_id: Option<Arc<str>>,
}

/// Why a transaction cannot commit the offsets of its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::group) enum OffsetError {
    /// The partition was lost or rewound since the events were delivered.
    Stale,
    /// Another transaction is committing events of the partition.
    Busy,
    /// The earlier event at this offset is neither done nor in the transaction.
    Skips(i64),
}

/// A member's transactional commits, by partition.
#[derive(Debug, Default)]
pub(super) struct Commits {
    /// The partitions with a commit whose outcome is not known yet.
    in_flight: BTreeSet<u32>,
    /// The last offset committed. A member that reconnects regains a partition at the same epoch,
    /// and the assignment may predate a commit that was in flight.
    last: BTreeMap<u32, PreparedOffset>,
}

impl Commits {
    pub(super) fn is_in_flight(&self, partition: u32) -> bool {
        self.in_flight.contains(&partition)
    }

    /// Returns the last offset that this member committed under the assignment's epoch.
    pub(super) fn offset(&self, assignment: &v1::AssignedPartition) -> Option<i64> {
        let last = self.last.get(&assignment.partition)?;
        let is_same_topic = last.topic_id.as_deref().unwrap_or_default() == assignment.topic_id;
        (is_same_topic && last.epoch == assignment.epoch).then_some(last.offset)
    }

    /// Forgets a partition's last offset, because it is no longer in the log.
    pub(super) fn forget(&mut self, partition: u32) {
        self.last.remove(&partition);
    }
}

impl Membership {
    /// Starts a commit of the events at `offsets`, which are sorted and were delivered under the
    /// same ownership as `delivery`. [`Membership::end_commit`] must follow.
    pub(in crate::group) fn begin_commit(
        &self,
        delivery: DeliveryId,
        offsets: &[i64],
    ) -> Result<PreparedOffset, OffsetError> {
        let DeliveryId { partition, ownership_id, .. } = delivery;
        let mut state = self.state.lock();
        let State { owned, transactions, .. } = &mut *state;
        let ownership = owned.get(&partition).filter(|ownership| ownership.id == ownership_id);
        let ownership = ownership.ok_or(OffsetError::Stale)?;
        let offset = ownership.tracker.committable_with(offsets).ok_or(OffsetError::Stale)?;
        if offsets.last().is_some_and(|last| *last >= offset) {
            return Err(OffsetError::Skips(offset));
        }
        if !transactions.in_flight.insert(partition) {
            return Err(OffsetError::Busy);
        }
        let (epoch, topic_id) = (ownership.epoch, ownership.topic_id.clone());
        Ok(PreparedOffset { partition, offset, ownership_id, epoch, topic_id })
    }

    /// Returns a prepared offset as the coordinator expects it.
    pub(in crate::group) fn owned_offset(&self, prepared: &PreparedOffset) -> v1::OwnedOffset {
        let partition = Some(self.owned_partition(prepared.partition, prepared.epoch));
        v1::OwnedOffset { partition, offset: prepared.offset, metadata: String::new() }
    }

    /// Records the outcome of a commit.
    pub(in crate::group) fn end_commit(&self, prepared: &PreparedOffset, is_committed: bool) {
        let mut state = self.state.lock();
        state.transactions.in_flight.remove(&prepared.partition);
        // The session has left this partition out meanwhile.
        self.changed.notify_one();
        if !is_committed {
            return;
        }
        state.transactions.last.insert(prepared.partition, prepared.clone());
        let ownership = state.owned.get_mut(&prepared.partition).filter(|ownership| {
            (ownership.epoch, &ownership.topic_id) == (prepared.epoch, &prepared.topic_id)
        });
        let Some(ownership) = ownership else { return };
        ownership.sent = ownership.sent.max(Some(prepared.offset));
        if ownership.id != prepared.ownership_id {
            self.read_again(&mut state, prepared.partition, prepared.offset);
        }
    }

    /// Rewinds the delivery's partition to its first event that is not done, because the delivery
    /// was dropped without being committed.
    pub(in crate::group) fn redeliver(&self, delivery: DeliveryId) {
        let mut state = self.state.lock();
        let ownership = state.owned.get(&delivery.partition);
        let ownership = ownership.filter(|ownership| ownership.id == delivery.ownership_id);
        if let Some(offset) = ownership.and_then(|ownership| ownership.tracker.committable()) {
            self.read_again(&mut state, delivery.partition, offset);
        }
    }

    fn read_again(&self, state: &mut State, partition: u32, offset: i64) {
        self.reposition(state, partition, Start::Offset(offset));
        if let Some(ownership) = state.owned.get_mut(&partition) {
            // The skipped events before it may not be committed yet.
            ownership.tracker.skip_to(offset);
        }
        // The stream may be below its limit now, and a revoked partition ready for release.
        state.wake();
        self.changed.notify_one();
    }

    /// Ends the application's stream, because the outcome of a commit will never be known. Reading
    /// on could repeat or skip its events.
    pub(in crate::group) fn abandon_commit(&self) {
        let refusal = Refusal::stopped("a transaction's commit");
        self.report_error(ConsumeError::Stopped { topic: self.topic.to_string(), refusal });
        self.end();
    }
}
