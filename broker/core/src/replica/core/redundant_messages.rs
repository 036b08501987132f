//! Drops the messages of a busy partition that would give their receiver no new information.
//!
//! Raft tolerates the loss of any message, so this cannot affect safety, and the other replicas
//! need not know about it. Each rule states why the group still makes progress.

use raft::eraftpb::{Message, MessageType};

use super::Core;

/// Skipping a heartbeat can double the time between two messages, so an election timeout must span
/// at least this many heartbeat intervals.
const HEARTBEATS_PER_TIMEOUT_MIN: usize = 4;

impl Core {
    /// Whether `message` only advances the commit index, over entries that its sender replicated.
    pub(super) fn is_commit_notice(&self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        message.get_msg_type() == MessageType::MsgAppend
            && message.entries.is_empty()
            && (message.term, message.log_term) == (raft.term, raft.term)
            && message.commit.min(message.index) > raft.raft_log.committed
            && !self.has_state_machine()
    }

    /// Drops the response to a commit notice, unless it is a rejection. The entries have their own
    /// acknowledgement. If that is lost, the leader sends an empty append after each heartbeat,
    /// which gets a response because its commit index is no longer new.
    pub(super) fn drop_repeated_acknowledgement(&mut self) {
        let messages = &mut self.raw.raft.msgs;
        messages.pop_if(|it| it.get_msg_type() == MessageType::MsgAppendResponse && !it.reject);
    }

    /// Drops this tick's heartbeats to the followers that have acknowledged an entry appended since
    /// heartbeats were last due. That exchange has reset their election timers, and counts towards
    /// the leader's quorum check. Heartbeats that repeat a ReadIndex round are always sent.
    pub(super) fn drop_redundant_heartbeats(&mut self) {
        let is_heartbeat = |message: &Message| message.get_msg_type() == MessageType::MsgHeartbeat;
        if !self.raw.raft.msgs.iter().any(is_heartbeat)
            || self.raw.raft.heartbeat_timeout() * HEARTBEATS_PER_TIMEOUT_MIN > self.election_ticks
            || self.has_state_machine()
        {
            return;
        }
        let last_index = self.tail().last_index();
        let Some(previous) = self.last_index_at_heartbeat.replace(last_index) else { return };
        let raft = &mut self.raw.raft;
        let mut messages = std::mem::take(&mut raft.msgs);
        let has_replicated = |replica| {
            let progress = raft.prs().get(replica);
            progress.is_some_and(|it| it.matched > previous && it.recent_active && !it.is_paused())
        };
        messages.retain(|it| !(is_heartbeat(it) && it.context.is_empty() && has_replicated(it.to)));
        raft.msgs = messages;
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::v1::Acks;

    use super::*;
    use crate::replica::core::test_group::Group;

    /// Returns a group that has sent its first heartbeats.
    fn settled_group() -> Group {
        let mut group = Group::new();
        group.ticks(4);
        group.sent.clear();
        group
    }

    fn take_count(group: &mut Group, kind: MessageType) -> usize {
        group.sent.drain(..).filter(|sent| *sent == kind).count()
    }

    #[test]
    fn followers_acknowledge_a_batch_once_and_learn_of_its_commit() {
        let mut group = settled_group();
        // The first batch of a term is also compared.
        group.publish(1, Acks::QuorumFsync);
        group.sent.clear();
        group.publish(1, Acks::QuorumFsync);
        assert_eq!(take_count(&mut group, MessageType::MsgAppendResponse), 2);
        assert_eq!([1, 2, 3].map(|replica| group.core(replica).view().high_watermark), [2; 3]);
    }

    #[test]
    fn lost_acknowledgements_are_repeated() {
        let mut group = settled_group();
        group.publish(1, Acks::QuorumFsync);
        group.lose = Some(MessageType::MsgAppendResponse);
        let token = group.publish(1, Acks::QuorumFsync);
        group.lose = None;
        group.ticks(4);
        assert!(group.responses[&token].is_ok());
        assert!(group.core(1).followers().iter().all(|follower| follower.lag_entries == 0));
    }

    #[test]
    fn busy_leader_sends_heartbeats_only_after_a_quorum_check() {
        let mut group = settled_group();
        let term = group.core(1).view().term;
        for _ in 0..40 {
            group.publish_bytes(1, Acks::QuorumFsync, 10);
            group.tick();
        }
        assert!(take_count(&mut group, MessageType::MsgHeartbeat) <= 2 * 4);
        group.ticks(40);
        assert!(take_count(&mut group, MessageType::MsgHeartbeat) >= 2 * 19, "idle again");
        assert_eq!((group.leader(), group.core(1).view().term), (Some(1), term));
    }

    #[test]
    fn busy_leader_repeats_a_lost_read_index_round() {
        let mut group = settled_group();
        group.publish(1, Acks::QuorumFsync);
        group.lose = Some(MessageType::MsgHeartbeat);
        let token = group.next_token();
        group.call(1, |core, effects| core.read_index(vec![token], effects));
        group.lose = None;
        group.ticks(2);
        assert!(group.responses[&token].is_ok());
    }
}
