//! Ties a transactional member's deliveries to the transactions that commit them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_wire::v1;
use tonic::Code;

use super::membership::{DeliveryId, Membership, OffsetError, PreparedOffset};
use crate::admin::Admin;
use crate::error::{AdminError, Refusal, reason};

/// One topic of a group member that commits its events in transactions.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) group: String,
    pub(super) id: String,
    pub(super) membership: Arc<Membership>,
}

/// Identifies one member's uninterrupted reading of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OwnershipKey {
    /// The address of the [`Member`].
    member: usize,
    partition: u32,
    ownership_id: u64,
}

/// A delivered event that awaits its transaction. The delivery and the transaction share it, and
/// the event is delivered again if both drop it uncommitted.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(super) delivery: DeliveryId,
    pub(super) member: Arc<Member>,
    is_done: AtomicBool,
    /// Whether a transaction has already failed because the claim is stale.
    is_reported_stale: AtomicBool,
}

impl Claim {
    pub(super) fn new(delivery: DeliveryId, member: &Arc<Member>) -> Arc<Self> {
        let (is_done, is_reported_stale) = Default::default();
        Arc::new(Self { delivery, member: Arc::clone(member), is_done, is_reported_stale })
    }

    pub(crate) fn ownership(&self) -> OwnershipKey {
        let DeliveryId { partition, ownership_id, .. } = self.delivery;
        OwnershipKey { member: Arc::as_ptr(&self.member).addr(), partition, ownership_id }
    }

    pub(crate) fn offset(&self) -> i64 {
        self.delivery.first
    }

    /// Returns whether the event was committed or skipped.
    pub(crate) fn is_done(&self) -> bool {
        self.is_done.load(Ordering::Acquire)
    }

    /// Returns whether the partition has been neither lost nor rewound since the delivery.
    pub(crate) fn is_owned(&self) -> bool {
        self.member.membership.is_owned(self.delivery)
    }

    pub(super) fn finish(&self) {
        self.is_done.store(true, Ordering::Release);
        self.member.membership.done(self.delivery);
    }

    fn error(&self, reason: &str, problem: &str) -> Refusal {
        let (topic, partition) = (self.member.membership.topic(), self.delivery.partition);
        let text =
            format!("cannot commit the event {topic}:{partition}@{}: {problem}", self.offset());
        Refusal::local(reason, Code::FailedPrecondition, text)
    }

    fn offset_error(&self, error: OffsetError) -> Refusal {
        match error {
            // The second error is final, so that a loop that retries the same events ends.
            OffsetError::Stale if self.is_reported_stale.swap(true, Ordering::AcqRel) => self.error(
                reason::INVALID_ARGUMENT,
                "its delivery is no longer valid; drop it and read the next events",
            ),
            OffsetError::Stale => {
                self.error(reason::TRANSACTION_ABORTED, "its partition was reassigned or rewound")
            }
            OffsetError::Busy => self.error(
                reason::TRANSACTION_ABORTED,
                "another transaction is committing events of its partition",
            ),
            OffsetError::Skips(earlier) => self.error(
                reason::INVALID_ARGUMENT,
                &format!(
                    "the earlier event at offset {earlier} is not committed; pass it to send_offsets too, or skip it with ack"
                ),
            ),
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if !self.is_done() {
            self.member.membership.redeliver(self.delivery);
        }
    }
}

/// The events of one partition in a commit.
#[derive(Debug)]
struct ClaimedPartition {
    member: Arc<Member>,
    prepared: PreparedOffset,
    claims: Vec<Arc<Claim>>,
}

impl ClaimedPartition {
    fn end(self, is_committed: bool) {
        if is_committed {
            self.claims.iter().for_each(|claim| claim.finish());
        }
        self.member.membership.end_commit(&self.prepared, is_committed);
    }
}

/// The offsets of a commit whose outcome is not known yet. Dropping them before it is ends the
/// members' streams.
#[derive(Debug, Default)]
pub(crate) struct ClaimedOffsets(Vec<ClaimedPartition>);

impl ClaimedOffsets {
    /// Computes the offsets that commit exactly these events, and those that were skipped.
    pub(crate) fn new(claims: Vec<Arc<Claim>>) -> Result<Self, Refusal> {
        let mut by_partition: BTreeMap<OwnershipKey, Vec<Arc<Claim>>> = BTreeMap::new();
        for claim in claims {
            by_partition.entry(claim.ownership()).or_default().push(claim);
        }
        let mut offsets = Self::default();
        for claims in by_partition.into_values() {
            if let Err(refusal) = offsets.add(claims) {
                offsets.end(false);
                return Err(refusal);
            }
        }
        Ok(offsets)
    }

    fn add(&mut self, mut claims: Vec<Arc<Claim>>) -> Result<(), Refusal> {
        claims.sort_by_key(|claim| claim.offset());
        let Some(last) = claims.last() else { return Ok(()) };
        let offsets: Vec<i64> = claims.iter().map(|claim| claim.offset()).collect();
        let member = Arc::clone(&last.member);
        let prepared = member.membership.begin_commit(last.delivery, &offsets);
        let prepared = prepared.map_err(|error| last.offset_error(error))?;
        // Checked last, because no other commit of the partition can finish from here on.
        let repeated = claims.iter().find(|claim| claim.is_done());
        let error = repeated.map(|claim| {
            claim.error(reason::INVALID_ARGUMENT, "an earlier transaction has committed it")
        });
        self.0.push(ClaimedPartition { member, prepared, claims });
        error.map_or(Ok(()), Err)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the offsets for the commit request.
    pub(crate) fn to_request(&self) -> Vec<v1::TransactionOffsets> {
        let of_member = |partitions: &[ClaimedPartition]| {
            let member = &partitions[0].member;
            let offsets =
                partitions.iter().map(|it| it.member.membership.owned_offset(&it.prepared));
            let (group, member_id) = (member.group.clone(), member.id.clone());
            v1::TransactionOffsets { group, member_id, offsets: offsets.collect() }
        };
        self.0.chunk_by(|one, next| one.member.id == next.member.id).map(of_member).collect()
    }

    /// Marks the events as done, or releases them to be delivered again.
    pub(crate) fn end(&mut self, is_committed: bool) {
        self.0.drain(..).for_each(|partition| partition.end(is_committed));
    }

    /// Ends the commit according to the groups' stored offsets. Call it only once the transaction
    /// has ended at its coordinator.
    pub(crate) async fn end_as_stored(&mut self, admin: &Admin) -> Result<(), AdminError> {
        while let Some(last) = self.0.last() {
            let member = Arc::clone(&last.member);
            let stored = admin.group_offsets(&member.group).await?;
            for partition in self.0.extract_if(.., |it| Arc::ptr_eq(&it.member, &member)) {
                let PreparedOffset { partition: number, offset, .. } = partition.prepared;
                let is_committed = stored.iter().any(|stored| {
                    (&*stored.topic, stored.partition) == (member.membership.topic(), number)
                        && stored.offset >= offset
                });
                partition.end(is_committed);
            }
        }
        Ok(())
    }
}

impl Drop for ClaimedOffsets {
    fn drop(&mut self) {
        self.0.iter().for_each(|partition| partition.member.membership.abandon_commit());
    }
}
