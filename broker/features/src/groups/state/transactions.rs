//! Offsets in transactions: who may send them, and what they mean for partition ownership.
//!
//! A member must not start from a committed offset that a pending one may still move, or it would
//! process the transaction's events again. Kafka members wait for themselves, by fetching offsets
//! with `require_stable` (KIP-447). Native members receive the offset with the partition, so the
//! coordinator holds the partition back instead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::super::classic::{ClassicError, MemberIdentity};
use super::super::commands::{CommitRejection, FetchedOffsets};
use super::super::consumer_protocol::MemberError;
use super::super::context::Context;
use super::super::engine::{Hold, MemberProtocol, OwnedPartition, TopicPartition};
use super::super::options::PENDING_OFFSETS_MAX;
use super::super::pending::{PendingOffset, TransactionId, WriteId};
use super::super::records;
use super::{GroupState, PendingOutput};
use crate::coordinator::EncodedRecord;
use crate::error::BrokerError;

/// Interval at which the abort of an abandoned transaction is requested again.
const ABORT_INTERVAL: Duration = Duration::from_secs(1);

impl GroupState {
    /// Checks whether the sender of a `TxnOffsetCommit` request may commit `partitions`.
    pub(in crate::groups) fn check_transactional_commit(
        &mut self,
        now: Duration,
        sender: MemberIdentity<'_>,
        generation: i32,
        partitions: impl Iterator<Item = TopicPartition>,
    ) -> Result<(), CommitRejection> {
        // Before version 3 the request does not identify a member, even if it is from one.
        let is_anonymous = sender.member_id.is_empty() && sender.instance_id.is_none();
        if generation < 0 && (is_anonymous || self.is_empty()) {
            return Ok(());
        }
        // Producers treat these two codes as fatal, so Kafka does not return them here.
        match self.check_kafka_commit(now, sender, generation, partitions) {
            Err(CommitRejection::Classic(ClassicError::RebalanceInProgress)) => Ok(()),
            Err(CommitRejection::Consumer(MemberError::StaleEpoch)) => {
                Err(CommitRejection::Classic(ClassicError::IllegalGeneration))
            }
            checked => checked,
        }
    }

    /// Returns the id of a partition's topic if a native member owns it at the given epoch.
    pub(in crate::groups) fn owned_topic_id(
        &self,
        member_id: &str,
        owned: &OwnedPartition,
    ) -> Option<&str> {
        let is_native = self.group.members.get(member_id)?.spec.protocol == MemberProtocol::Native;
        let topic = self.group.topics().get(&owned.topic)?;
        (is_native && self.group.owns(member_id, owned)).then_some(topic.id.as_str())
    }

    /// Adds pending offsets, and returns their records. They count from now on, so that no partition
    /// changes hands while they are being written.
    pub(in crate::groups) fn add_pending(
        &mut self,
        Context { name, now, .. }: Context<'_>,
        id: WriteId,
        offsets: BTreeMap<TopicPartition, PendingOffset>,
        output: &mut PendingOutput,
    ) -> Result<Vec<EncodedRecord>, BrokerError> {
        if self.offsets.pending.len() + offsets.len() > PENDING_OFFSETS_MAX {
            let what = "offsets of one group in open transactions";
            return Err(BrokerError::Overloaded { what, limit: PENDING_OFFSETS_MAX.to_string() });
        }
        self.touch(name, now, output);
        let mut encoded = Vec::with_capacity(offsets.len());
        for (partition, pending) in offsets {
            encoded.push(records::pending_offset(name, &partition, &pending));
            self.offsets.pending.add(partition, pending, id);
        }
        self.update_holds();
        Ok(encoded)
    }

    /// Tells the engine which partitions must not get a new owner yet.
    pub(super) fn update_holds(&mut self) {
        let mut holds = BTreeMap::new();
        // The engine has no members while a classic group assigns its own partitions.
        if !self.group.members.is_empty() {
            for (partition, pending) in self.offsets.pending.effective() {
                let hold = holds.entry(partition.clone()).or_insert(Hold::FromNativeMembers);
                if pending.ownership_epoch.is_some() {
                    *hold = Hold::FromAllMembers;
                }
            }
        }
        self.group.set_holds(holds);
    }

    /// Returns the pending offsets of native members that no longer own their partitions.
    fn abandoned(&self) -> impl Iterator<Item = (&TopicPartition, &PendingOffset)> {
        self.offsets.pending.effective().filter(|(partition, pending)| {
            let current = self.group.owners.get(*partition).map(|owner| owner.epoch);
            pending.ownership_epoch.is_some_and(|epoch| Some(epoch) != current)
        })
    }

    /// Requests the abort of transactions that hold up a partition's next owner, and returns when to
    /// do so again. A transaction whose commit is already decided commits regardless.
    pub(super) fn request_aborts(
        &mut self,
        now: Duration,
        output: &mut PendingOutput,
    ) -> Option<Duration> {
        let abandoned: BTreeSet<TransactionId> =
            self.abandoned().map(|(_, pending)| pending.transaction.clone()).collect();
        if abandoned.is_empty() {
            self.next_abort_request = None;
        } else if self.next_abort_request.is_none_or(|due| due <= now) {
            self.next_abort_request = Some(now + ABORT_INTERVAL);
            output.aborts.extend(abandoned);
        }
        self.next_abort_request
    }

    /// Returns the committed offsets, and the partitions for which they may still change.
    pub(in crate::groups) fn fetch_offsets(&self) -> FetchedOffsets {
        FetchedOffsets {
            committed: self.offsets.iter().map(|(at, it)| (at.clone(), it.clone())).collect(),
            pending: self.offsets.pending.partitions().cloned().collect(),
            abandoned: self.abandoned().map(|(partition, _)| partition.clone()).collect(),
        }
    }
}
