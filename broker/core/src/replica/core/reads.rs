//! Confirms leadership with Raft's ReadIndex before the end of a partition is reported.
//!
//! A leader that has been deposed without noticing would report a stale end offset. So the leader
//! responds only after a majority has acknowledged, in its term, heartbeats sent after the request
//! arrived. This proves that no newer leader had committed anything when the request arrived. The
//! raft crate counts the acknowledgements, and this module handles the rest:
//! - The crate silently drops a request until the leader has committed an entry in its own term, so
//!   requests wait here until then.
//! - The crate forgets requests when the role changes, so they are failed here.
//! - Every ReadIndex broadcasts heartbeats, so requests that arrive during a round share the next
//!   one. If heartbeats are lost, the regular ones repeat the round.
//!
//! Every read gets a response, because a leader without a majority steps down within two
//! election timeouts.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use raft::ReadState;

use super::conditions::DeferredError;
use super::{Core, CoreResponse, Effects};
use crate::error::BrokerError;

/// Pending ReadIndex requests, by token.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// Requests that wait for the next round.
    waiting: Vec<u64>,
    /// The round in flight.
    round: Option<Round>,
    /// Confirmed requests, which get their response once the current `Ready` is handled.
    confirmed: Vec<u64>,
    /// The responses of the requests that are failed conditions, by token. Such a request stays in
    /// `confirmed` until the entry that its error describes is committed.
    pub(super) errors: BTreeMap<u64, DeferredError>,
    /// Number of rounds started. Each round has a unique number, so that responses cannot be mixed
    /// up.
    rounds: u64,
}

#[derive(Debug)]
struct Round {
    number: u64,
    tokens: Vec<u64>,
}

impl Reads {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.round.is_none() && self.confirmed.is_empty()
    }

    /// Marks the round in flight as confirmed if it is among raft's read states.
    pub(super) fn confirm_round(&mut self, states: &[ReadState]) {
        let is_confirmed = |round: &Round| {
            let context = round.number.to_be_bytes();
            states.iter().any(|state| state.request_ctx == context)
        };
        if let Some(round) = self.round.take_if(|round| is_confirmed(round)) {
            self.confirmed.extend(round.tokens);
        }
    }

    fn take_all(&mut self) -> Vec<u64> {
        let mut all = std::mem::take(&mut self.confirmed);
        all.extend(self.round.take().into_iter().flat_map(|round| round.tokens));
        all.append(&mut self.waiting);
        self.errors.clear();
        all
    }
}

impl Core {
    /// Responds to each token with this replica's state, after confirming that it was still the
    /// leader when the request arrived.
    pub fn read_index(&mut self, tokens: Vec<u64>, effects: &mut Effects) {
        self.reads.waiting.extend(tokens);
        if !self.is_leader() || self.quarantined.is_some() {
            self.fail_reads(effects);
            return;
        }
        self.wake(effects);
        self.advance(effects);
    }

    /// Starts a round for the waiting requests unless one is in flight. Returns true if it did.
    pub(super) fn start_read_round(&mut self) -> bool {
        // If the group has a single voter, the raft crate confirms without a round trip, even if
        // that voter is not this leader. `step_down_if_removed` rules that case out.
        let may_begin = !self.reads.waiting.is_empty()
            && self.reads.round.is_none()
            && self.quarantined.is_none()
            && self.is_leader()
            && self.raw.raft.commit_to_current_term();
        if may_begin {
            self.reads.rounds += 1;
            let number = self.reads.rounds;
            let tokens = std::mem::take(&mut self.reads.waiting);
            self.reads.round = Some(Round { number, tokens });
            self.raw.read_index(number.to_be_bytes().to_vec());
        }
        may_begin
    }

    /// Responds to confirmed requests. The high watermark must already reflect the commit index.
    pub(super) fn respond_to_reads(&mut self, effects: &mut Effects) {
        if self.reads.confirmed.is_empty() || self.quarantined.is_some() {
            return;
        }
        let view = self.view();
        let Reads { confirmed, errors, .. } = &mut self.reads;
        confirmed.retain(|&token| {
            let response = match errors.entry(token) {
                Entry::Vacant(_) => Ok(CoreResponse::LeadershipConfirmed(view)),
                Entry::Occupied(deferred) if deferred.get().index > self.committed => return true,
                Entry::Occupied(deferred) => Err(deferred.remove().error),
            };
            effects.responses.push((token, response));
            false
        });
    }

    /// Fails all pending requests.
    pub(super) fn fail_reads(&mut self, effects: &mut Effects) {
        for token in self.reads.take_all() {
            let rejection = match &self.quarantined {
                Some(quarantine) => BrokerError::Quarantined { why: quarantine.why.clone() },
                None => BrokerError::NotLeader { leader: self.leader_node() },
            };
            effects.responses.push((token, Err(rejection)));
        }
    }
}
