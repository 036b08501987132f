//! Acknowledges entries before they are synced, for `acks` of `leader` and `quorum`.
//!
//! Such entries must survive a killed process, but a partition's log buffers small appends. Every
//! early acknowledgement therefore flushes the log first.

use highwater_storage::StorageError;
use highwater_wire::v1::Acks;

use super::waiters::Waiter;
use super::{AppendedAck, Core, CoreResponse, Effects};
use crate::error::BrokerError;

impl Core {
    /// Acknowledges appended entries before their fsync, if the leader requested it.
    pub(super) fn report_appended(&mut self, effects: &mut Effects) -> Result<(), StorageError> {
        let Some(request) = self.wants_appended.take() else { return Ok(()) };
        let raft = &self.raw.raft;
        let has_entry = self.log.reader().term(request.index) == Some(request.entry_term);
        let is_following = raft.leader_id != 0 && !self.agreement.ignores(raft.leader_id);
        if raft.term == request.leader_term && is_following && has_entry {
            self.log.flush()?;
            effects.appended.push(AppendedAck {
                group_id: self.group,
                from_replica: self.replica,
                to_replica: raft.leader_id,
                term: request.leader_term,
                index: request.index,
            });
        }
        Ok(())
    }

    /// Records that a follower has appended entries, which it may not have fsynced yet.
    pub(crate) fn peer_appended(&mut self, ack: &AppendedAck, effects: &mut Effects) {
        let in_term = self.is_leader() && ack.term == self.raw.raft.term;
        if in_term && ack.index <= self.log.last_index() {
            let known = self.appended.entry(ack.from_replica).or_insert(0);
            *known = (*known).max(ack.index);
            self.acknowledge_quorum(effects);
        }
    }

    /// Acknowledges the `acks=quorum` batches that a majority has appended.
    pub(super) fn acknowledge_quorum(&mut self, effects: &mut Effects) {
        if !self.is_leader() || !self.waiters.has_quorum_waiters() {
            return;
        }
        let own = self.replica;
        let last_index = self.log.last_index();
        let prs = self.raw.raft.prs();
        let appended = &self.appended;
        let quorum_index = |voters: &[u64]| {
            let mut indexes: Vec<u64> = voters
                .iter()
                .map(|id| {
                    if *id == own {
                        return last_index;
                    }
                    let synced = prs.get(*id).map_or(0, |progress| progress.matched);
                    synced.max(appended.get(id).copied().unwrap_or(0))
                })
                .collect();
            indexes.sort_unstable_by(|a, b| b.cmp(a));
            indexes.get(indexes.len() / 2).copied().unwrap_or(u64::MAX)
        };
        let members = &self.raw.store().members;
        // A joint configuration needs a majority of both halves. An empty outgoing half yields
        // `u64::MAX`.
        let index = quorum_index(&members.voters).min(quorum_index(&members.voters_outgoing));
        if self.flush_or_quarantine(effects) {
            self.waiters.acknowledge_quorum(index, effects);
        }
    }

    /// Acknowledges an `acks=leader` batch that is in the log.
    pub(super) fn acknowledge_appended(&mut self, waiter: Waiter, effects: &mut Effects) {
        debug_assert!(waiter.acks == Acks::Leader && !waiter.awaits_apply);
        let response = match self.flush_or_quarantine(effects) {
            true => Ok(CoreResponse::Appended(waiter.appended)),
            false => Err(BrokerError::OutcomeUnknown {
                why: "the replica was quarantined while the batch was appended",
            }),
        };
        effects.responses.push((waiter.token, response));
    }

    /// Flushes the log. Returns false if the replica is quarantined.
    fn flush_or_quarantine(&mut self, effects: &mut Effects) -> bool {
        if self.quarantined.is_none()
            && let Err(error) = self.log.flush()
        {
            self.quarantine(format!("the log cannot be written: {error}"));
            self.advance(effects);
        }
        self.quarantined.is_none()
    }
}

#[cfg(test)]
mod tests {
    use highwater_storage::SimOp;
    use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};

    use super::*;
    use crate::replica::core::test_group::Group;
    use crate::replica::core::{Conditions, Proposal, ProposalBody};

    const VALUE: &[u8] = b"a value that survives kill -9";

    /// Returns a group whose logs buffer their appends, and its leader.
    fn buffering_group() -> (Group, u64) {
        let mut group = Group::new();
        group.restarts_with_journal = true;
        (1..=3).for_each(|replica| group.crash(replica));
        group.run(|group| group.leader().is_some());
        let leader = group.leader().unwrap();
        (group, leader)
    }

    /// Proposes the same idempotent batch on every call, and neither syncs nor sends anything.
    fn propose(group: &mut Group, leader: u64, acks: Acks) -> Effects {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(1, None, Some(VALUE), &[]).unwrap();
        builder.set_producer(1, 0, 0);
        let batch = builder.build().unwrap();
        let header = BatchHeader::read(&batch).unwrap();
        let body = ProposalBody::Batch { batch, header, acks, conditions: Conditions::default() };
        let (token, mut effects) = (group.next_token(), Effects::default());
        group.core_mut(leader).propose(vec![Proposal { token, body }], 1, &mut effects);
        effects
    }

    #[test]
    fn leader_flushes_before_acknowledging_a_batch_or_its_duplicate() {
        for is_duplicate in [false, true] {
            let (mut group, leader) = buffering_group();
            if is_duplicate {
                propose(&mut group, leader, Acks::QuorumFsync);
                assert!(!group.has_written(leader, VALUE), "the original is buffered");
            }
            let responses = propose(&mut group, leader, Acks::Leader).responses;
            let [(_, Ok(CoreResponse::Appended(appended)))] = responses[..] else {
                panic!("{responses:?}")
            };
            assert_eq!(appended.duplicate, is_duplicate);
            assert!(group.has_written(leader, VALUE));
        }
    }

    #[test]
    fn majority_flushes_before_a_quorum_acknowledgement() {
        let (mut group, leader) = buffering_group();
        let append = propose(&mut group, leader, Acks::Quorum).messages.remove(0);
        let (follower, mut effects) = (append.message.to, Effects::default());
        group.core_mut(follower).step(append.message, append.wants_appended, &mut effects).unwrap();
        let ack = effects.appended.remove(0);
        group.core_mut(leader).peer_appended(&ack, &mut effects);
        assert!(matches!(effects.responses[..], [(_, Ok(_))]));
        assert!(group.has_written(leader, VALUE) && group.has_written(follower, VALUE));
    }

    #[test]
    fn failed_flush_fails_the_batch_and_quarantines_the_replica() {
        for acks in [Acks::Leader, Acks::Quorum] {
            let (mut group, leader) = buffering_group();
            group.members[&leader].disk.fail_next(SimOp::Write, std::io::ErrorKind::Other);
            let responses = propose(&mut group, leader, acks).responses;
            assert!(matches!(responses[..], [(_, Err(BrokerError::OutcomeUnknown { .. }))]));
            assert!(group.core(leader).quarantined().is_some());
        }
    }
}
