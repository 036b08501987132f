//! Connects requests of Kafka's classic protocol to a group's [`classic`](super::super::classic)
//! state machine.

use std::sync::Arc;

use super::super::classic::{ClassicError, MemberIdentity, Reply};
use super::super::commands::{ClassicCall, MemberName, OffsetRejection};
use super::super::engine::TopicPartition;
use super::super::offsets::NewOffset;
use super::super::options::METADATA_BYTES_MAX;
use super::{Shard, group_full, to_committed_offset};
use crate::error::BrokerError;

fn identity_of(member: &MemberName) -> MemberIdentity<'_> {
    MemberIdentity { member_id: &member.0, instance_id: member.1.as_deref() }
}

impl Shard {
    pub(super) fn handle_classic(&mut self, group: String, call: ClassicCall) {
        let now = self.now();
        let options = &self.deps.options;
        let (initial_delay, members_max) = (options.initial_delay, options.members_max);
        match call {
            ClassicCall::Join { request, reply_to } => match self.group(&group) {
                Err(error) => {
                    self.record_rejected_join(&group, &error);
                    self.respond(reply_to, Err(error));
                }
                // The group already has members whose partitions the coordinator assigns.
                Ok(state) if !state.group.members.is_empty() => {
                    self.respond(reply_to, Ok(Reply::Error(ClassicError::InconsistentProtocol)));
                }
                Ok(state) => {
                    if !state.classic.join(now, request, initial_delay, members_max, reply_to) {
                        self.record_rejected_join(&group, &group_full(members_max));
                    }
                }
            },
            ClassicCall::Sync { member, generation, protocol, assignments, reply_to } => {
                let Some(state) = self.groups.get_mut(&group) else {
                    return self.respond(reply_to, Ok(Reply::Error(ClassicError::UnknownMember)));
                };
                let protocol = protocol.as_ref().map(|(kind, name)| (kind.as_str(), name.as_str()));
                let (member, classic) = (identity_of(&member), &mut state.classic);
                classic.sync(now, member, generation, protocol, assignments, reply_to);
            }
            ClassicCall::Heartbeat { member, generation, reply_to } => {
                let state = self.groups.get_mut(&group);
                let result = state.map_or(Err(ClassicError::UnknownMember), |state| {
                    state.classic.heartbeat(now, identity_of(&member), generation)
                });
                self.respond(reply_to, Ok(result));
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
                let result = self.commit_classic(&group, &member, generation, offsets);
                self.respond(reply_to, result);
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
    ) -> Result<Result<Vec<(TopicPartition, OffsetRejection)>, ClassicError>, BrokerError> {
        let (now, wall_ms) = (self.now(), self.deps.clock.wall_ms());
        let view = Arc::clone(&self.view);
        let state = self.group(group)?;
        let checked = match state.group.members.is_empty() {
            true => state.classic.check_commit(now, identity_of(member), generation),
            false => Err(ClassicError::UnknownMember),
        };
        if let Err(error) = checked {
            return Ok(Err(error));
        }
        let mut output = std::mem::take(&mut self.output);
        let state = self.groups.entry(group.to_owned()).or_default();
        state.touch(group, now, &mut output);
        let mut rejected = Vec::new();
        for new in offsets {
            let NewOffset { topic, topic_id: _, partition, offset, metadata, leader_epoch } = new;
            let found =
                view.topics.get(&topic).filter(|it| (partition as usize) < it.partitions.len());
            let topic_id = match found {
                None => {
                    rejected.push(((topic, partition), OffsetRejection::NoSuchPartition));
                    continue;
                }
                Some(_) if metadata.len() > METADATA_BYTES_MAX => {
                    rejected.push(((topic, partition), OffsetRejection::MetadataTooLarge));
                    continue;
                }
                Some(found) => found.id.clone(),
            };
            let new = NewOffset { topic, topic_id, partition, offset, metadata, leader_epoch };
            let (topic_partition, committed) = to_committed_offset(&view, new, wall_ms);
            state.reset(group, topic_partition, committed, &mut output);
        }
        self.output = output;
        self.deps.metrics.group_committed();
        Ok(Ok(rejected))
    }

    /// Deletes committed offsets. Returns the partitions that were skipped because members
    /// subscribe to their topics.
    pub(super) fn delete_offsets(
        &mut self,
        group: &str,
        topic_partitions: Vec<TopicPartition>,
    ) -> Result<Vec<TopicPartition>, BrokerError> {
        let Some(state) = self.groups.get_mut(group) else {
            return Err(BrokerError::UnknownGroup { group: group.to_owned() });
        };
        let (skipped, deletable): (Vec<TopicPartition>, Vec<TopicPartition>) =
            topic_partitions.into_iter().partition(|(topic, _)| state.may_be_subscribed_to(topic));
        for topic_partition in deletable {
            state.delete_offset(group, &topic_partition, &mut self.output);
        }
        Ok(skipped)
    }

    /// Queues the pending classic responses of all groups.
    pub(super) fn send_classic_replies(&mut self) {
        let replies = self.groups.values_mut().flat_map(|state| state.classic.take_replies());
        for (waiter, reply) in replies.collect::<Vec<_>>() {
            self.respond(waiter, Ok(reply));
        }
    }
}
