//! Commits and resets the offsets of native clients.

use std::sync::Arc;
use std::time::Duration;

use super::super::commands::{MemberOffset, MemberSession, ToMember};
use super::super::dead_letters::tracked_topic;
use super::super::engine::{OwnedPartition, TopicPartition};
use super::super::offsets::{CommittedOffset, NewOffset};
use super::super::options::METADATA_BYTES_MAX;
use super::super::returned;
use super::super::state::{GroupState, PendingOutput};
use super::truncation::to_committed_offset;
use super::{ResolvedOffsets, Shard};
use crate::cluster::SharedView;
use crate::error::{Argument, BrokerError};

impl Shard {
    pub(super) fn commit(
        &mut self,
        session: &MemberSession,
        request_id: u64,
        offsets: Vec<MemberOffset>,
    ) {
        let (now, wall_ms) = (self.now(), self.time.wall_ms);
        let Some(state) = self.groups.get_mut(&session.group) else { return };
        if !state.is_current(&session.member_id, session.stream_id) {
            return;
        }
        state.group.renew_deadlines(now, &session.member_id, true, Duration::ZERO);
        let outcome = select_owned(&self.view, state, &session.member_id, offsets, wall_ms);
        let outcome = outcome.map(|(owned, fenced)| {
            for (topic_partition, committed) in owned {
                state.advance(&session.group, topic_partition, committed, &mut self.output);
            }
            self.deps.metrics.group_committed();
            fenced
        });
        let body = ToMember::Committed { request_id, outcome };
        state.send(&session.member_id, body, &mut self.output);
    }

    /// Advances committed offsets that retention has overtaken to the log start, and reports the
    /// skipped events.
    pub(super) fn skip_deleted(
        &mut self,
        session: &MemberSession,
        starts: Vec<(OwnedPartition, i64)>,
    ) {
        let now_ms = self.time.wall_ms;
        let Some(state) = self.groups.get_mut(&session.group) else { return };
        for (owned, start) in starts {
            let topic_partition = (owned.topic.clone(), owned.partition);
            // This record would take precedence over the transaction's.
            if state.offsets.pending.may_move(&topic_partition) {
                continue;
            }
            let known =
                state.offsets.get(&topic_partition).filter(|known| known.offset <= start).cloned();
            let Some(known) = known.filter(|_| state.group.owns(&session.member_id, &owned)) else {
                continue;
            };
            let (group, from) = (&session.group, known.offset);
            // An unchanged offset only gets a new time.
            if from < start {
                tracing::warn!(
                    group,
                    topic = owned.topic,
                    partition = owned.partition,
                    from,
                    to = start,
                    "retention deleted events before a consumer group had read them; it continues at the first remaining event"
                );
                self.deps.metrics.group_skipped(start.abs_diff(from));
                state.jumps.record(topic_partition.clone(), self.time.monotonic);
            }
            let committed = CommittedOffset { offset: start, committed_at_ms: now_ms, ..known };

            state.reset(group, topic_partition, committed, &mut self.output);
        }
    }

    /// Validates a commit from a non-member, which is allowed only while the group is empty.
    pub(super) fn check_non_member_commit(
        &self,
        group: &str,
        offsets: &[NewOffset],
    ) -> Result<(), BrokerError> {
        self.check_not_share_group(group)?;
        let members = self.groups.get(group).map_or(0, GroupState::members);
        if members > 0 {
            return Err(BrokerError::GroupNotEmpty { group: group.to_owned(), members });
        }
        for new in offsets {
            let Some(topic) = self.view.topics.get(&new.topic) else {
                return Err(self.deps.node.unknown_topic(&new.topic));
            };
            if !new.topic_id.is_empty() && new.topic_id != topic.id {
                return Err(BrokerError::TopicIdMismatch {
                    topic: new.topic.clone(),
                    expected: new.topic_id.clone(),
                    found: topic.id.clone(),
                });
            }
            let partitions = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
            if new.partition >= partitions {
                let (topic, partition) = (new.topic.clone(), new.partition);
                return Err(BrokerError::UnknownPartition { topic, partition, partitions });
            }
            check_offset(new.offset, &new.metadata)?;
        }
        Ok(())
    }

    /// Fails if one of these offsets would take precedence over a higher one that is pending.
    pub(super) fn check_not_behind_pending(
        &self,
        group: &str,
        offsets: &[NewOffset],
    ) -> Result<(), BrokerError> {
        let state = self.groups.get(group).filter(|state| !state.offsets.pending.is_empty());
        let Some(state) = state.filter(|state| state.members() == 0) else { return Ok(()) };
        for new in offsets {
            let Some(topic) = self.view.topics.get(&new.topic) else { continue };
            let new = NewOffset { topic_id: topic.id.clone(), ..new.clone() };
            let (partition, committed) = to_committed_offset(&self.view, new, self.time.wall_ms);
            state.offsets.check_advance(&partition, &committed, None)?;
        }
        Ok(())
    }

    pub(super) fn commit_as_non_member(
        &mut self,
        group: &str,
        offsets: Vec<NewOffset>,
        store: fn(&mut GroupState, &str, TopicPartition, CommittedOffset, &mut PendingOutput),
    ) -> Result<(), BrokerError> {
        self.check_non_member_commit(group, &offsets)?;
        let (now, wall_ms) = (self.now(), self.time.wall_ms);
        let view = Arc::clone(&self.view);
        self.create_group(group)?;
        let state = self.groups.entry(group.to_owned()).or_default();
        state.touch(group, now, &mut self.output);
        for new in offsets {
            let topic_id = view.topics.get(&new.topic).map(|it| it.id.clone()).unwrap_or_default();
            let (topic_partition, committed) =
                to_committed_offset(&view, NewOffset { topic_id, ..new }, wall_ms);
            store(state, group, topic_partition, committed, &mut self.output);
        }
        Ok(())
    }

    /// Moves the offsets of an empty group in either direction.
    pub(super) fn reset(
        &mut self,
        group: &str,
        offsets: Vec<NewOffset>,
    ) -> Result<(), BrokerError> {
        let moved: Vec<_> = offsets.iter().map(|new| (new.topic.clone(), new.partition)).collect();
        self.commit_as_non_member(group, offsets, GroupState::reset)?;
        if let Some(state) = self.groups.get_mut(group) {
            for partition in moved {
                state.jumps.record(partition, self.time.monotonic);
            }
        }
        Ok(())
    }

    pub(super) fn merge_returned_letters(&self, group: &str, offsets: &mut [NewOffset]) {
        let state = self.groups.get(group).filter(|_| tracked_topic(group).is_some());
        let Some(state) = state else { return };
        for new in offsets {
            if let Some(known) = state.offsets.get(&(new.topic.clone(), new.partition)) {
                returned::merge(new, known);
            }
        }
    }
}

/// Validates a native member's commit. Returns the offsets of the partitions that it owns, and the
/// other partitions.
fn select_owned(
    view: &SharedView,
    state: &GroupState,
    member_id: &str,
    offsets: Vec<MemberOffset>,
    wall_ms: i64,
) -> Result<(ResolvedOffsets, Vec<OwnedPartition>), BrokerError> {
    let (mut owned, mut fenced) = (Vec::new(), Vec::new());
    for offset in offsets {
        check_offset(offset.offset, &offset.metadata)?;
        // Use the id of the assigned topic, even if the name has since been reused.
        let Some(topic_id) = state.owned_topic_id(member_id, &offset.owned) else {
            fenced.push(offset.owned);
            continue;
        };
        let new = offset.into_new(topic_id.to_owned());
        let (topic_partition, committed) = to_committed_offset(view, new, wall_ms);
        state.offsets.check_advance(&topic_partition, &committed, None)?;
        owned.push((topic_partition, committed));
    }
    Ok((owned, fenced))
}

pub(super) fn check_offset(offset: i64, metadata: &str) -> Result<(), BrokerError> {
    if offset < 0 {
        let why = format!("{offset} is not a valid offset: offsets start at 0");
        return Err(BrokerError::InvalidArgument { field: "offset".to_owned(), why });
    }
    if metadata.len() > METADATA_BYTES_MAX {
        let why = format!("must be at most {METADATA_BYTES_MAX} bytes");
        return Err(Argument::OffsetMetadata.error(why));
    }
    Ok(())
}
