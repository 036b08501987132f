//! Briefly delays append messages that carry only a new commit index.
//!
//! Under load the next entries carry the commit index anyway, so each record costs one round of
//! messages instead of two. Messages that a client waits for are never delayed. The only effect is
//! that a follower exposes committed records slightly later.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::eraftpb::MessageType;

use crate::replica::core::OutboundMessage;

/// Maximum delay of a commit message.
const DELAY_MAX: Duration = Duration::from_millis(10);
/// Time for a group's next entries to make its commit message unnecessary.
const DELAY_MIN: Duration = Duration::from_millis(4);

/// The delayed commit messages of one worker.
#[derive(Debug, Default)]
pub(crate) struct DelayedCommits {
    /// The latest one by group and replica.
    messages: BTreeMap<(u64, u64), OutboundMessage>,
    /// When the delay began: no later than the oldest message was queued.
    since: Option<Duration>,
}

impl DelayedCommits {
    /// Returns the message if it must be sent now, and otherwise queues it.
    pub(crate) fn delay_if_commit_only(
        &mut self,
        group: u64,
        outbound: OutboundMessage,
        now: Duration,
    ) -> Option<OutboundMessage> {
        let message = &outbound.message;
        if message.get_msg_type() != MessageType::MsgAppend {
            return Some(outbound);
        }
        let key = (group, message.to);
        if outbound.wants_appended || !message.entries.is_empty() || !message.context.is_empty() {
            // This message's commit index is at least as new as the queued one.
            self.messages.remove(&key);
            return Some(outbound);
        }
        self.messages.insert(key, outbound);
        self.since.get_or_insert(now);
        None
    }

    /// Returns when the queued messages are due.
    pub(crate) fn due_at(&self) -> Option<Duration> {
        self.since.map(|since| since + DELAY_MAX)
    }

    /// Takes all queued messages, with their groups, if they are due. If other groups' entries are
    /// being sent, they are due early, which saves their own packets and wake-ups.
    pub(crate) fn take_due(
        &mut self,
        now: Duration,
        is_replicating: bool,
    ) -> Vec<(u64, OutboundMessage)> {
        let delay = if is_replicating { DELAY_MIN } else { DELAY_MAX };
        if self.since.is_none_or(|since| since + delay > now) {
            return Vec::new();
        }
        // Those entries will commit soon, and restarting the timer would wake the worker's thread.
        self.since = is_replicating.then_some(now);
        let due = std::mem::take(&mut self.messages);
        due.into_iter().map(|((group, _), outbound)| (group, outbound)).collect()
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::{Entry, Message};

    use super::*;

    fn append(to: u64, commit: u64, entries: usize) -> OutboundMessage {
        let mut message = Message { to, commit, ..Message::default() };
        message.set_msg_type(MessageType::MsgAppend);
        message.mut_entries().extend(vec![Entry::default(); entries]);
        OutboundMessage { message, wants_appended: false }
    }

    fn commits(outbound: impl IntoIterator<Item = (u64, OutboundMessage)>) -> Vec<(u64, u64, u64)> {
        let commit =
            |(group, sent): (u64, OutboundMessage)| (group, sent.message.to, sent.message.commit);
        outbound.into_iter().map(commit).collect()
    }

    #[test]
    fn commit_is_sent_with_the_next_entries_or_after_the_delay() {
        let mut delayed = DelayedCommits::default();
        assert!(delayed.delay_if_commit_only(1, append(2, 5, 0), Duration::ZERO).is_none());
        assert!(delayed.delay_if_commit_only(1, append(3, 5, 0), Duration::ZERO).is_none());
        assert!(
            delayed.delay_if_commit_only(9, append(2, 70, 0), Duration::ZERO).is_none(),
            "another group"
        );
        assert!(
            delayed.delay_if_commit_only(1, append(2, 5, 1), Duration::ZERO).is_some(),
            "entries are sent immediately"
        );
        assert!(delayed.delay_if_commit_only(1, append(3, 6, 0), DELAY_MAX / 2).is_none());
        assert!(delayed.take_due(DELAY_MAX / 2, false).is_empty());
        assert_eq!(
            commits(delayed.take_due(DELAY_MAX, false)),
            [(1, 3, 6), (9, 2, 70)],
            "the latest of each"
        );
        assert_eq!(delayed.due_at(), None);
    }

    #[test]
    fn commit_joins_the_entries_of_other_groups() {
        let mut delayed = DelayedCommits::default();
        assert!(delayed.delay_if_commit_only(1, append(2, 5, 0), Duration::ZERO).is_none());
        assert!(delayed.take_due(DELAY_MIN / 2, true).is_empty());
        assert_eq!(commits(delayed.take_due(DELAY_MIN, true)), [(1, 2, 5)]);
        assert!(delayed.take_due(DELAY_MIN + DELAY_MAX, false).is_empty());
        assert_eq!(delayed.due_at(), None);
    }

    #[test]
    fn awaited_messages_are_not_delayed() {
        let mut delayed = DelayedCommits::default();
        let mut heartbeat = Message::default();
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        let heartbeat = OutboundMessage { message: heartbeat, wants_appended: false };
        assert!(delayed.delay_if_commit_only(1, heartbeat, Duration::ZERO).is_some());
        let wanted = OutboundMessage { wants_appended: true, ..append(2, 5, 0) };
        assert!(delayed.delay_if_commit_only(1, wanted, Duration::ZERO).is_some());
        assert!(delayed.take_due(DELAY_MAX, false).is_empty());
    }
}
