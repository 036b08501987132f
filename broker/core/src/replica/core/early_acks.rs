//! Acknowledges entries before they are synced, for `acks` of `leader` and `quorum`.

use super::{AppendedAck, Core, Effects};

impl Core {
    /// Acknowledges appended entries before their fsync, if the leader requested it.
    pub(super) fn report_appended(&mut self, effects: &mut Effects) {
        let Some(request) = self.wants_appended.take() else { return };
        let raft = &self.raw.raft;
        let has_entry = self.log.reader().term(request.index) == Some(request.entry_term);
        if raft.term == request.leader_term && raft.leader_id != 0 && has_entry {
            effects.appended.push(AppendedAck {
                group_id: self.group,
                from_replica: self.replica,
                to_replica: raft.leader_id,
                term: request.leader_term,
                index: request.index,
            });
        }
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
        self.waiters.acknowledge_quorum(index, effects);
    }
}
