//! Compares a follower's log with its leader's, and takes a follower that differs out of service
//! (ADR 130).
//!
//! The leader's digests travel in the context of its append messages. So a follower compares them
//! before the first message of a term can change its log, and a busy group sends no extra message.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::internal::{
    Conflict, DigestRequest, DigestResponse, ReplicaCheckpoint, TermDigest,
};
use prost::Message as _;
use raft::eraftpb::{Message, MessageType};

use super::{Core, Effects, Quarantine};

/// How long the replicas that differ from a leader have to elect one of their own, in election
/// timeouts.
const DISPUTE_TIMEOUTS: usize = 10;

/// The state of a replica's comparisons.
#[derive(Debug, Default)]
pub(super) struct Agreement {
    /// On the leader, by follower.
    comparisons: BTreeMap<u64, Comparison>,
    /// On a follower: the digests in the message that is being stepped.
    pub(super) request: Option<Box<LeaderDigests>>,
    /// On a follower: the compared index for the next response to that leader.
    response: Option<(Leader, u64)>,
    dispute: Option<Box<Dispute>>,
    /// The entries up to this index count as committed in comparisons.
    defended_to: u64,
}

/// What a leader knows of its comparison with one follower.
#[derive(Clone, Copy, Debug, Default)]
struct Comparison {
    /// The highest index at which the follower has confirmed the digest since it connected.
    compared_index: u64,
    /// Whether a request was sent in this election timeout.
    is_requested: bool,
    /// See [`DigestRequest::foreign_index`].
    foreign_index: u64,
}

/// The sender of an append message or a snapshot.
#[derive(Clone, Copy, Debug)]
struct Leader {
    replica: u64,
    term: u64,
}

/// The digests in an append message.
#[derive(Debug)]
pub(super) struct LeaderDigests {
    leader: Leader,
    terms: Vec<TermDigest>,
}

/// A conflict with some leaders. They may be the ones that differ from the majority, so this
/// replica ignores them, and stays available for another election.
#[derive(Debug)]
struct Dispute {
    conflict: Conflict,
    leaders: BTreeSet<u64>,
    ticks_left: usize,
}

impl Agreement {
    /// Forgets the comparisons of an earlier term.
    pub(super) fn role_changed(&mut self) {
        self.comparisons.clear();
    }

    pub(super) fn is_in_dispute(&self) -> bool {
        self.dispute.is_some()
    }

    /// Whether messages from and to `replica` are dropped.
    #[inline]
    pub(super) fn ignores(&self, replica: u64) -> bool {
        self.dispute.as_ref().is_some_and(|dispute| dispute.leaders.contains(&replica))
    }
}

/// Describes a conflict as the reason for a quarantine.
pub(super) fn quarantine_for(conflict: &Conflict, is_metadata: bool) -> Quarantine {
    let Conflict { index, offset, leader_node_id } = conflict;
    let from = if is_metadata { format!("entry {index}") } else { format!("offset {offset}") };
    let why = format!(
        "from {from} on, it conflicts with the replica on node {leader_node_id}, and both may have \
         been acknowledged"
    );
    Quarantine { why, is_damage: false }
}

impl Core {
    // The leader's side.

    /// Adds the digests to an append message if they are due, or the result to a response.
    #[inline]
    pub(super) fn add_comparison(&mut self, message: &mut Message) {
        match message.get_msg_type() {
            MessageType::MsgAppend if self.is_request_due(message.to) => self.add_request(message),
            MessageType::MsgAppendResponse if self.agreement.response.is_some() => {
                let is_for = |(leader, _): &mut (Leader, u64)| {
                    (leader.replica, leader.term) == (message.to, message.term)
                };
                if let Some((_, compared_index)) = self.agreement.response.take_if(is_for) {
                    message.context = DigestResponse { compared_index }.encode_to_vec().into();
                }
            }
            _ => {}
        }
    }

    /// A follower gets the digests with every message until it has confirmed the term's opening,
    /// and then once per election timeout in which there are new entries.
    #[inline]
    fn is_request_due(&self, follower: u64) -> bool {
        let Some(current) = self.derived.digests.terms().last() else { return false };
        let known = self.agreement.comparisons.get(&follower).copied().unwrap_or_default();
        let lacks_opening = known.compared_index < current.last_index.min(current.first_index + 1);
        lacks_opening || (!known.is_requested && known.compared_index < current.last_index)
    }

    #[cold]
    fn add_request(&mut self, message: &mut Message) {
        // The message may have waited for a sync.
        if !self.is_leader() || message.term != self.raw.raft.term {
            return;
        }
        let known = self.agreement.comparisons.entry(message.to).or_default();
        known.is_requested = true;
        let terms = self.derived.digests.terms();
        let confirmed = terms.partition_point(|term| term.last_index < known.compared_index);
        let terms = terms[confirmed..].to_vec();
        let request = DigestRequest { terms, foreign_index: known.foreign_index };
        message.context = request.encode_to_vec().into();
    }

    /// Records what a follower's response shows about its log.
    #[inline]
    pub(super) fn record_comparison(&mut self, response: &Message) {
        let last_index = self.tail().last_index();
        let is_foreign = !response.reject && response.index > last_index;
        let has_news = is_foreign || !response.context.is_empty();
        if !has_news || !self.is_leader() || response.term != self.raw.raft.term {
            return;
        }
        let known = self.agreement.comparisons.entry(response.from).or_default();
        if is_foreign {
            // A leader's log never shrinks, so these entries are another leader's.
            *known = Comparison { foreign_index: last_index + 1, ..Comparison::default() };
        } else if let Ok(DigestResponse { compared_index }) =
            DigestResponse::decode(&response.context[..])
        {
            known.compared_index = known.compared_index.max(compared_index.min(last_index));
        }
    }

    /// Whether a follower has compared its log up to this leader's term.
    pub(super) fn has_compared(&self, follower: u64) -> bool {
        let first_index = self.derived.digests.terms().last().map_or(0, |term| term.first_index);
        self.has_compared_to(follower, first_index)
    }

    pub(super) fn has_compared_to(&self, follower: u64, index: u64) -> bool {
        let known = self.agreement.comparisons.get(&follower);
        known.is_some_and(|it| it.compared_index >= index)
    }

    /// Compares the replicas on `node` again, because it may return with another disk.
    pub(super) fn forget_comparisons_with(&mut self, node: u64) {
        let nodes = &self.state.nodes;
        self.agreement.comparisons.retain(|replica, _| nodes.get(replica) != Some(&node));
    }

    /// Sends the requests that no entry has carried, and ends a dispute that has lasted too long.
    pub(super) fn tick_agreement(&mut self) {
        if let Some(dispute) = &mut self.agreement.dispute {
            dispute.ticks_left = dispute.ticks_left.saturating_sub(1);
            if dispute.ticks_left == 0 {
                self.end_dispute_in_quarantine();
            }
        }
        if !self.is_leader() {
            return;
        }
        if self.ticks.is_multiple_of(self.election_ticks as u64) {
            let progress = self.raw.raft.prs();
            self.agreement.comparisons.retain(|replica, _| progress.get(*replica).is_some());
            self.agreement.comparisons.values_mut().for_each(|known| known.is_requested = false);
        } else if self.ticks.is_multiple_of(self.raw.raft.heartbeat_timeout() as u64) {
            // Raft sends appends to the followers that lag.
            let (progress, last_index) = (self.raw.raft.prs().iter(), self.tail().last_index());
            let idle = progress.filter(|(id, it)| **id != self.replica && it.matched == last_index);
            let due: Vec<u64> =
                idle.map(|(id, _)| *id).filter(|id| self.is_request_due(*id)).collect();
            due.into_iter().for_each(|follower| self.raw.raft.send_append(follower));
        }
    }

    // The follower's side.

    /// See `Engine::defend_logs`.
    pub(crate) fn defend_log(&mut self) {
        self.agreement.defended_to = self.log.last_index();
    }

    /// Fails if a leader's append message shows a conflict. Returns its digests, if it has any.
    #[inline]
    pub(super) fn check_append(
        &mut self,
        message: &Message,
    ) -> Result<Option<Box<LeaderDigests>>, String> {
        let raft_log = &self.raw.raft.raft_log;
        let replaced = message.entries.iter().find(|entry| {
            entry.index <= raft_log.committed.max(self.agreement.defended_to)
                && entry.index >= raft_log.first_index()
                && !raft_log.match_term(entry.index, entry.term)
        });
        if message.context.is_empty() && replaced.is_none() {
            return Ok(None);
        }
        let request = DigestRequest::decode(&message.context[..])
            .map_err(|error| format!("the digests cannot be decoded: {error}"))?;
        let leader = Leader { replica: message.from, term: message.term };
        let foreign = Some(request.foreign_index).filter(|index| *index > 0);
        let evidence =
            [self.first_difference(&request.terms), replaced.map(|it| it.index), foreign];
        match evidence.into_iter().flatten().min() {
            Some(index) => Err(self.found_conflict(leader, index)),
            None => Ok(Some(Box::new(LeaderDigests { leader, terms: request.terms }))),
        }
    }

    /// Fails if a snapshot would replace entries that its sender never had.
    pub(super) fn check_snapshot_digests(
        &mut self,
        message: &Message,
        snapshot: &ReplicaCheckpoint,
    ) -> Result<(), String> {
        let leader = Leader { replica: message.from, term: message.term };
        match self.first_difference(&snapshot.digests) {
            Some(index) if message.term >= self.raw.raft.term => {
                Err(self.found_conflict(leader, index))
            }
            _ => Ok(()),
        }
    }

    /// Compares again once the message's entries are in the log, which may now end where the
    /// leader's does.
    #[inline]
    pub(super) fn compare_appended(&mut self) {
        let Some(request) = self.agreement.request.take() else { return };
        let leader = request.leader;
        match self.first_difference(&request.terms) {
            Some(index) => _ = self.found_conflict(leader, index),
            None => {
                let last_index = self.tail().last_index();
                let compared = self.derived.digests.compared_index(&request.terms, last_index);
                self.agreement.response = Some((leader, compared));
            }
        }
    }

    fn first_difference(&self, theirs: &[TermDigest]) -> Option<u64> {
        let (reader, committed) =
            (&self.raw.store().reader, self.committed.max(self.agreement.defended_to));
        self.derived.digests.first_difference(theirs, committed, |index| reader.term(index))
    }

    /// Handles an entry that the leader has given other offsets. It cannot be appended, so there is
    /// no time for a dispute.
    #[cold]
    pub(super) fn found_offset_conflict(&mut self, index: u64) {
        let (replica, term) = (self.raw.raft.leader_id, self.raw.raft.term);
        self.found_conflict(Leader { replica, term }, index);
        self.end_dispute_in_quarantine();
    }

    /// Handles a difference from `leader` at `index`, and returns its description.
    #[cold]
    fn found_conflict(&mut self, leader: Leader, index: u64) -> String {
        let in_log = self.log.reader().end_offset(index.saturating_sub(1));
        let in_term = self.derived.digests.containing(index).map(|term| term.first_offset);
        let conflict = Conflict {
            index,
            offset: in_log.or(in_term).unwrap_or(self.state.log_start_offset),
            leader_node_id: self.node_of(leader.replica).unwrap_or(0),
        };
        let ticks_left = DISPUTE_TIMEOUTS * self.election_ticks;
        let new = || Box::new(Dispute { conflict, leaders: BTreeSet::new(), ticks_left });
        self.agreement.dispute.get_or_insert_with(new).leaders.insert(leader.replica);
        quarantine_for(&conflict, self.has_state_machine()).why
    }

    /// Ends a dispute once this replica belongs to a majority without the leaders that it ignores.
    #[inline]
    pub(super) fn end_settled_dispute(&mut self) {
        let raft = &self.raw.raft;
        if self.agreement.dispute.is_some()
            && self.quarantined.is_none()
            && raft.leader_id != 0
            && !self.agreement.ignores(raft.leader_id)
            && raft.commit_to_current_term()
        {
            self.agreement.dispute = None;
        }
    }

    fn end_dispute_in_quarantine(&mut self) {
        let dispute = self.agreement.dispute.as_ref().filter(|_| self.quarantined.is_none());
        let Some(conflict) = dispute.map(|dispute| dispute.conflict) else { return };
        self.state.conflict = Some(conflict);
        // The leader's digests will forget the term that shows the conflict.
        if let Err(error) = self.retry_with_reserve(|core| core.files.store_state(&core.state)) {
            tracing::warn!(group = self.group, %error, "cannot store a conflict");
        }
        self.enter_quarantine(quarantine_for(&conflict, self.has_state_machine()));
    }

    /// Returns the conflict for which the replica is quarantined, if any.
    pub(crate) fn conflict(&self) -> Option<Conflict> {
        self.state.conflict
    }

    /// Starts an election above `term`, so that clients see a recovery. Raft allows any replica to
    /// raise its term at any time.
    pub(crate) fn raise_term(&mut self, term: u64, effects: &mut Effects) {
        if self.quarantined.is_some() || term <= self.raw.raft.term {
            return;
        }
        self.wake(effects);
        self.raw.raft.become_follower(term, raft::INVALID_ID);
        if !self.must_not_campaign() {
            // As after a transfer, the others vote although they have just heard from a leader.
            let mut campaign = Message::default();
            campaign.set_msg_type(MessageType::MsgTimeoutNow);
            if let Err(error) = self.raw.raft.step(campaign) {
                tracing::debug!(group = self.group, %error, "cannot start an election");
            }
        }
        self.advance(effects);
    }
}
