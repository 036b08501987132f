//! Connects requests of Kafka's classic protocol to a group's [`classic`](super::super::classic)
//! state machine.

use std::sync::Arc;

use super::super::classic::{ClassicError, MemberIdentity, Reply};
use super::super::commands::{ClassicCall, MemberName, NotStored};
use super::super::engine::TopicPartition;
use super::super::offsets::NewOffset;
use super::super::options::METADATA_BYTES_MAX;
use super::{Shard, committed, group_full};
use crate::error::BrokerError;

fn identity_of(member: &MemberName) -> MemberIdentity<'_> {
    MemberIdentity { member_id: &member.0, instance_id: member.1.as_deref() }
}

impl Shard {
    pub(super) fn take_classic(&mut self, group: String, call: ClassicCall) {
        let now = self.now();
        let options = &self.deps.options;
        let (gather, members_max) = (options.gather, options.members_max);
        match call {
            ClassicCall::Join { request, reply_to } => match self.group(&group) {
                Err(error) => {
                    self.note_refused(&group, &error);
                    self.respond(reply_to, Err(error));
                }
                // The group already has members whose partitions the coordinator assigns.
                Ok(state) if !state.group.members.is_empty() => {
                    self.respond(reply_to, Ok(Reply::Refused(ClassicError::InconsistentProtocol)));
                }
                Ok(state) => {
                    if !state.classic.join(now, request, gather, members_max, reply_to) {
                        self.note_refused(&group, &group_full(members_max));
                    }
                }
            },
            ClassicCall::Sync { member, generation, protocol, assignments, reply_to } => {
                let Some(state) = self.groups.get_mut(&group) else {
                    return self.respond(reply_to, Ok(Reply::Refused(ClassicError::UnknownMember)));
                };
                let protocol = protocol.as_ref().map(|(kind, name)| (kind.as_str(), name.as_str()));
                let (member, classic) = (identity_of(&member), &mut state.classic);
                classic.sync(now, member, generation, protocol, assignments, reply_to);
            }
            ClassicCall::Heartbeat { member, generation, reply_to } => {
                let state = self.groups.get_mut(&group);
                let outcome = state.map_or(Err(ClassicError::UnknownMember), |state| {
                    state.classic.heartbeat(now, identity_of(&member), generation)
                });
                self.respond(reply_to, Ok(outcome));
            }
            ClassicCall::Leave { members, reply_to } => {
                let mut state = self.groups.get_mut(&group);
                let leave = |member: &MemberName| match &mut state {
                    Some(state) => state.classic.leave(now, identity_of(member)),
                    None => Err(ClassicError::UnknownMember),
                };
                let outcomes = members.iter().map(leave).collect();
                self.respond(reply_to, Ok(outcomes));
            }
            ClassicCall::Commit { member, generation, offsets, reply_to } => {
                let outcome = self.commit_classic(&group, &member, generation, offsets);
                self.respond(reply_to, outcome);
            }
        }
    }

    /// Commits offsets even if they are lower, because a consumer may seek backwards.
    fn commit_classic(
        &mut self,
        group: &str,
        member: &MemberName,
        generation: i32,
        offsets: Vec<NewOffset>,
    ) -> Result<Result<Vec<(TopicPartition, NotStored)>, ClassicError>, BrokerError> {
        let (now, wall_ms) = (self.now(), self.deps.clock.wall_ms());
        let view = Arc::clone(&self.view);
        let state = self.group(group)?;
        let checked = match state.group.members.is_empty() {
            true => state.classic.may_commit(now, identity_of(member), generation),
            false => Err(ClassicError::UnknownMember),
        };
        if let Err(refusal) = checked {
            return Ok(Err(refusal));
        }
        let mut outcome = std::mem::take(&mut self.outcome);
        let state = self.groups.entry(group.to_owned()).or_default();
        state.touch(group, now, &mut outcome);
        let mut not_stored = Vec::new();
        for new in offsets {
            let NewOffset { topic, topic_id: _, partition, offset, metadata, leader_epoch } = new;
            let found =
                view.topics.get(&topic).filter(|it| (partition as usize) < it.partitions.len());
            let topic_id = match found {
                None => {
                    not_stored.push(((topic, partition), NotStored::NoSuchPartition));
                    continue;
                }
                Some(_) if metadata.len() > METADATA_BYTES_MAX => {
                    not_stored.push(((topic, partition), NotStored::MetadataTooLarge));
                    continue;
                }
                Some(found) => found.id.clone(),
            };
            let new = NewOffset { topic, topic_id, partition, offset, metadata, leader_epoch };
            let (topic_partition, progress) = committed(&view, new, wall_ms);
            state.reset(group, topic_partition, progress, &mut outcome);
        }
        self.outcome = outcome;
        self.deps.metrics.group_committed();
        Ok(Ok(not_stored))
    }

    /// Deletes committed offsets. Returns the partitions that were skipped because members
    /// subscribe to their topics.
    pub(super) fn forget(
        &mut self,
        group: &str,
        topic_partitions: Vec<TopicPartition>,
    ) -> Result<Vec<TopicPartition>, BrokerError> {
        let Some(state) = self.groups.get_mut(group) else {
            return Err(BrokerError::UnknownGroup { group: group.to_owned() });
        };
        let (kept, gone): (Vec<TopicPartition>, Vec<TopicPartition>) =
            topic_partitions.into_iter().partition(|(topic, _)| state.may_read(topic));
        for topic_partition in gone {
            state.forget(group, &topic_partition, &mut self.outcome);
        }
        Ok(kept)
    }

    /// Queues the pending classic responses of all groups.
    pub(super) fn send_classic_replies(&mut self) {
        let replies = self.groups.values_mut().flat_map(|state| state.classic.take_replies());
        for (waiting, reply) in replies.collect::<Vec<_>>() {
            self.respond(waiting, Ok(reply));
        }
    }
}
