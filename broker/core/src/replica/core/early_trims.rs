//! Tells a follower that is behind of a trim, so that it erases the events without first catching up
//! (ADR 135). Raft does not use `reject_hint` in a leader's messages, so that carries the offset.

use highwater_wire::internal::AdvanceLogStart;
use raft::eraftpb::{Message, MessageType};

use super::{Core, Effects};

fn may_carry_trim(message: &Message) -> bool {
    matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat)
}

/// Returns the offset to which the sender has trimmed its log, or 0.
pub(super) fn trim_of(message: &Message) -> u64 {
    if may_carry_trim(message) { message.reject_hint } else { 0 }
}

impl Core {
    /// A voter whose log is not compared yet may have other events at those offsets.
    pub(super) fn add_trim(&self, message: &mut Message) {
        if self.state.trimmed_to > 0
            && may_carry_trim(message)
            && let Some(progress) = self.raw.raft.prs().get(message.to)
            && (1..self.state.applied_index).contains(&progress.matched)
            && (self.has_compared(message.to)
                || self.raw.store().members.learners.contains(&message.to))
        {
            message.reject_hint = self.state.trimmed_to.min(self.state.log_start_offset);
        }
    }

    /// Applies the leader's trim to the entries that this replica has applied.
    pub(super) fn follow_trim(&mut self, log_start_offset: u64, effects: &mut Effects) {
        let applied = self.raw.raft.raft_log.applied;
        if log_start_offset.min(self.high_watermark) > self.state.trimmed_to
            && applied >= self.state.applied_index
            && self.view().is_in_service
        {
            let trim = AdvanceLogStart { log_start_offset, is_trim: true };
            self.advance_log_start(trim, applied, effects);
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::feature_level;
    use highwater_wire::v1::Acks;

    use super::super::ProposalBody;
    use super::super::test_group::Group;
    use super::*;

    #[test]
    fn follower_trims_what_it_has_before_it_receives_the_trim() {
        let mut group = Group::new();
        group.set_feature_level(feature_level::ERASING_TRIMS);
        let publish_two = |group: &mut Group| {
            (0..2).for_each(|_| _ = group.publish(1, Acks::QuorumFsync));
            group.ticks(25);
        };
        publish_two(&mut group);
        group.cut.insert(3);
        group.publish(1, Acks::QuorumFsync);
        group.propose(1, ProposalBody::Trim(3));
        group.lose = Some(MessageType::MsgAppend);
        group.cut.clear();
        group.ticks(4);
        let view = group.core(3).view();
        assert_eq!((view.trimmed_to, view.log_end_offset), (2, 2));

        group.crash(3);
        group.lose = None;
        publish_two(&mut group);
        let view = group.core(3).view();
        assert_eq!((view.log_start_offset, view.log_end_offset), (3, 5));
    }
}
