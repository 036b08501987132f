//! Asserts the invariants of [`Core`].
//!
//! Debug builds make the constant-time checks on every call. No message from a peer and no file can
//! make those fail. Tests and the simulator also check the whole state, which assumes correct peers.

use raft::eraftpb::{Message, MessageType};

use super::Core;

impl Core {
    /// Whether `message` carries a vote that a power loss could still undo.
    pub(super) fn has_unsynced_vote(&self, message: &Message) -> bool {
        let is_vote = matches!(
            message.get_msg_type(),
            MessageType::MsgRequestVote | MessageType::MsgRequestVoteResponse
        );
        is_vote && !message.reject && message.term > self.durable_term
    }

    /// Panics if raft, the log and the core disagree about what is appended, committed or durable.
    pub(super) fn check_positions(&self) {
        let raft_log = &self.raw.raft.raft_log;
        let last_index = self.log.last_index();
        assert_eq!(raft_log.last_index(), last_index, "raft's entries must be in the log");
        assert_eq!(self.tail().last_index(), last_index);
        assert_eq!(self.tail().first_index(), self.log.first_index());
        assert!(self.committed <= last_index, "committed entries must be in the log");
        assert!(self.high_watermark <= self.log.next_offset());
        if self.unpersisted.is_empty() {
            // Responses are now sent without waiting for a sync.
            assert_eq!(self.log.durable_index(), last_index, "no sync covers the last entries");
            assert_eq!(self.durable_term, self.raw.raft.term, "no sync covers the term");
        }
    }

    /// Panics if the state between two calls is inconsistent. A quarantined replica may have stopped
    /// anywhere, so it is not checked.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn check_invariants(&self) {
        if self.quarantined.is_some() {
            return;
        }
        let last_index = self.log.last_index();
        self.check_positions();
        self.log.check_invariants();
        self.tail().check_invariants(&self.log);
        self.derived.check_invariants(last_index);
        self.ending.check_invariants(self.high_watermark..self.log.next_offset());
        self.waiters.check_invariants(self.committed, last_index);
        assert!(self.is_leader() || self.waiters.is_empty(), "only a leader has waiters");
        assert!(self.raw.raft.raft_log.applied <= self.committed);
        assert!(self.unpersisted.iter().is_sorted_by(|a, b| a.number < b.number));

        let log_start = self.state.log_start_offset;
        assert!((log_start..=self.high_watermark).contains(&self.stable_offset()));
        let local_start = self.local_start_offset();
        if self.compacted.end().is_none() {
            assert!(self.log.start().next_offset <= local_start, "retained records were dropped");
        }
        if let Some(pointer) = self.remote_pointer().filter(|_| local_start > log_start) {
            assert!(pointer.end_offset >= local_start, "evicted records must be remote");
        }
    }
}
