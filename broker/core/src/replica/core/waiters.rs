//! Tracks pending proposals until their entries reach the requested durability or are applied.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use highwater_wire::v1::Acks;

use super::{Effects, ReplicaView};
use crate::error::BrokerError;

/// The result of appending a batch, once it has reached the requested durability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record.
    pub base_offset: u64,
    /// The leader epoch in which the batch was appended.
    pub leader_epoch: u64,
    /// The batch was already in the log, and `base_offset` is that of the original.
    pub duplicate: bool,
    /// When the leader appended it, in milliseconds since the Unix epoch.
    pub append_time_ms: i64,
}

/// A committed claim of a writer fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimedFence {
    /// The index of the claim's entry.
    pub epoch: u64,
    /// The offset of the first record after the claim.
    pub next_offset: u64,
}

/// A successful response from the core to a proposal or ReadIndex request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CoreResponse {
    /// A batch reached the requested durability.
    Appended(Appended),
    /// A command was applied, with this outcome.
    Applied(Bytes),
    /// The new log start offset.
    LogStart(u64),
    /// Whether the remote pointer was replaced, or the change was ignored.
    RemoteChanged(bool),
    /// A membership change was applied.
    MembersChanged,
    /// A claim was committed.
    FenceClaimed(ClaimedFence),
    /// The replica was still the leader after the request arrived, and has this state.
    LeadershipConfirmed(ReplicaView),
}

/// A proposal that is in the log and awaits its response.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiter {
    pub(super) token: u64,
    pub(super) index: u64,
    pub(super) acks: Acks,
    pub(super) appended: Appended,
    /// Respond when the entry is applied rather than when it is committed.
    pub(super) awaits_apply: bool,
}

/// All pending proposals of a replica. Invariant: `batches` is ordered by index.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    batches: VecDeque<Waiter>,
    /// Tokens of the proposals that wait to be applied, by index.
    applied: BTreeMap<u64, u64>,
    /// How many of `batches` wait for a quorum without fsync.
    quorum: usize,
}

impl Waiters {
    pub(super) fn insert(&mut self, waiter: Waiter) {
        if waiter.awaits_apply {
            let replaced = self.applied.insert(waiter.index, waiter.token);
            debug_assert!(replaced.is_none(), "two proposals have index {}", waiter.index);
            return;
        }
        self.quorum += usize::from(waiter.acks == Acks::Quorum);
        // This is nearly always the end, but a duplicate is inserted next to its original.
        let at = self.batches.partition_point(|other| other.index <= waiter.index);
        self.batches.insert(at, waiter);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.applied.is_empty()
    }

    pub(super) fn has_quorum_waiters(&self) -> bool {
        self.quorum > 0
    }

    /// Acknowledges all batches up to the commit index.
    pub(super) fn acknowledge_committed(&mut self, committed: u64, effects: &mut Effects) {
        while let Some(waiter) = self.batches.pop_front_if(|waiter| waiter.index <= committed) {
            self.quorum -= usize::from(waiter.acks == Acks::Quorum);
            effects.responses.push((waiter.token, Ok(CoreResponse::Appended(waiter.appended))));
        }
    }

    /// Acknowledges the `acks=quorum` batches up to `index`, which a majority has appended.
    pub(super) fn acknowledge_quorum(&mut self, index: u64, effects: &mut Effects) {
        self.batches.retain(|waiter| {
            let reached = waiter.acks == Acks::Quorum && waiter.index <= index;
            if reached {
                effects.responses.push((waiter.token, Ok(CoreResponse::Appended(waiter.appended))));
            }
            !reached
        });
        self.quorum = self.batches.iter().filter(|waiter| waiter.acks == Acks::Quorum).count();
    }

    /// Responds to the proposal at `index`, which was applied successfully.
    pub(super) fn respond_applied(
        &mut self,
        index: u64,
        response: CoreResponse,
        effects: &mut Effects,
    ) {
        self.respond(index, Ok(response), effects);
    }

    /// Responds to the proposal at `index` with the result of applying it, which may be an error.
    pub(super) fn respond(
        &mut self,
        index: u64,
        outcome: Result<CoreResponse, BrokerError>,
        effects: &mut Effects,
    ) {
        if let Some(token) = self.applied.remove(&index) {
            effects.responses.push((token, outcome));
        }
    }

    /// Panics unless the waiters are in order, and wait for entries that are in the log.
    #[cfg(any(test, feature = "test-util"))]
    pub(super) fn check_invariants(&self, committed: u64, last_index: u64) {
        let batches = || self.batches.iter();
        assert!(batches().is_sorted_by_key(|waiter| waiter.index));
        assert!(batches().all(|waiter| committed < waiter.index && waiter.index <= last_index));
        assert_eq!(batches().filter(|waiter| waiter.acks == Acks::Quorum).count(), self.quorum);
        assert!(self.applied.keys().all(|index| *index <= last_index));
    }

    /// Fails all waiters, because this replica will not learn their outcome.
    pub(super) fn fail_all(&mut self, effects: &mut Effects, error: impl Fn() -> BrokerError) {
        let batches = self.batches.drain(..).map(|waiter| waiter.token);
        let applied = std::mem::take(&mut self.applied).into_values();
        effects.responses.extend(batches.chain(applied).map(|token| (token, Err(error()))));
        self.quorum = 0;
    }
}
