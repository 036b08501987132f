//! A coordinator's state for one group: the engine, the committed offsets and the connected
//! members.
//!
//! This module does no I/O. Records and messages are returned as data, and `shard` sends the
//! messages only after the records are committed.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use litemap::LiteMap;
use tokio::sync::mpsc;

use super::classic::consumer::{self, CONSUMER};
use super::classic::{ClassicDescription, ClassicGroup, Phase, Reply};
use super::commands::{
    Activity, AssignedPartition, DescribedGroup, DescribedMember, DescribedPartition, GroupStatus,
    MemberSession, ResponseSender, ToMember,
};
use super::engine::{Group, JoinSpec, OwnedPartition, RemovalReason, Topic, TopicPartition};
use super::offsets::{CommittedOffset, Offsets};
use super::records::{self, EncodedRecord};
use crate::cluster::SharedView;

/// A connected member's stream.
#[derive(Debug)]
struct Connection {
    session: MemberSession,
    outbox: mpsc::Sender<ToMember>,
}

impl Connection {
    fn message(&self, body: ToMember) -> Message {
        Message { to: self.session.clone(), outbox: self.outbox.clone(), body }
    }
}

/// A message to send to a member once the records that it depends on are committed.
#[derive(Debug)]
pub(super) struct Message {
    pub(super) to: MemberSession,
    pub(super) outbox: mpsc::Sender<ToMember>,
    pub(super) body: ToMember,
}

/// The output of one iteration: records to commit, then messages to send.
#[derive(Debug, Default)]
pub(super) struct PendingOutput {
    pub(super) records: Vec<EncodedRecord>,
    pub(super) messages: Vec<Message>,
    /// Whether membership or ownership changed.
    pub(super) has_rebalanced: bool,
}

/// One group's members, committed offsets and connections.
#[derive(Debug, Default)]
pub(super) struct GroupState {
    pub(super) group: Group,
    /// The classic members. A group never has both kinds of member.
    pub(super) classic: ClassicGroup<ResponseSender<Reply>>,
    pub(super) offsets: Offsets,
    /// When this coordinator first saw the group empty.
    empty_since: Option<Duration>,
    /// How long it was empty under earlier coordinators. This is a duration, not a timestamp,
    /// because clock skew between nodes could otherwise expire every group.
    empty_before: Duration,
    /// The empty duration last written to the log.
    empty_stored: Duration,
    connections: HashMap<String, Connection>,
    activity: HashMap<TopicPartition, Activity>,
}

impl GroupState {
    pub(super) fn new(group: Group) -> Self {
        Self { group, ..Self::default() }
    }

    /// Installs a stored group that had been empty for `empty_for`.
    pub(super) fn restore(&mut self, now: Duration, group: Group, empty_for: Duration) {
        self.empty_since = group.members.is_empty().then_some(now);
        self.group = group;
        (self.empty_before, self.empty_stored) = (empty_for, empty_for);
    }

    /// Returns how long the group has been empty.
    fn empty_for(&self, now: Duration) -> Duration {
        let since = self.empty_since.map_or(Duration::ZERO, |since| now.saturating_sub(since));
        self.empty_before + since
    }

    /// Restarts the retention period of the group's committed offsets, as every commit does.
    pub(super) fn touch(&mut self, name: &str, now: Duration, output: &mut PendingOutput) {
        self.empty_since = Some(now);
        self.empty_before = Duration::ZERO;
        if self.offsets.is_empty() || !self.empty_stored.is_zero() {
            self.store(name, now, output);
        }
    }

    fn store(&mut self, name: &str, now: Duration, output: &mut PendingOutput) {
        self.empty_stored = self.empty_for(now);
        output.records.push(records::group(name, &self.group, self.empty_stored));
    }

    /// Stores how long the group has been empty, if that has grown by `step` or was reset by a
    /// join, so that the next coordinator continues from there.
    pub(super) fn store_empty_duration(
        &mut self,
        name: &str,
        now: Duration,
        step: Duration,
        output: &mut PendingOutput,
    ) {
        if !(self.empty_stored..self.empty_stored + step).contains(&self.empty_for(now)) {
            self.store(name, now, output);
        }
    }

    pub(super) fn join(
        &mut self,
        now: Duration,
        spec: JoinSpec,
        session: &MemberSession,
        outbox: mpsc::Sender<ToMember>,
        output: &mut PendingOutput,
    ) {
        let id = spec.member_id.clone();
        (self.empty_since, self.empty_before) = (None, Duration::ZERO);
        self.group.join(now, spec);
        let connection = Connection { session: session.clone(), outbox };
        if let Some(old) = self.connections.insert(id, connection) {
            output.messages.push(old.message(ToMember::Removed(RemovalReason::Replaced)));
        }
    }

    /// Updates the group's topics from `view`, up to the size limit of its record.
    pub(super) fn set_topics(&mut self, name: &str, view: &SharedView) {
        let before = self.group.unassigned_over_limit();
        let partitions_max = records::partitions_max(&self.group).unwrap_or(0);
        self.group.set_topics(|topic| topic_of(view, topic), partitions_max);
        let unassigned_over_limit = self.group.unassigned_over_limit();
        if unassigned_over_limit != before {
            tracing::warn!(
                group = name,
                partitions = unassigned_over_limit,
                "a consumer group is too large, so these partitions are unassigned; spread its topics over several groups"
            );
        }
    }

    /// Applies the topic changes since `previous_view`. Partitions newer than the group are read
    /// from their first event, regardless of the members' start position. Otherwise events
    /// published before the members noticed would be skipped.
    pub(super) fn apply_topic_changes(
        &mut self,
        name: &str,
        previous_view: &SharedView,
        view: &SharedView,
        now_ms: i64,
        output: &mut PendingOutput,
    ) {
        let subscribed = self.group.subscribed_topics().into_iter();
        let mut known: LiteMap<String, (bool, Option<Topic>)> = subscribed
            .map(|topic| (topic.to_owned(), (true, self.group.topics().get(topic).cloned())))
            .collect();
        for (topic, id) in self.offsets.topics() {
            // A new coordinator assumes that its predecessor had seen all partitions.
            let all = || Topic { id: id.to_owned(), partitions: u32::MAX };
            let previous =
                || topic_of(previous_view, topic).filter(|it| it.id == id).unwrap_or_else(all);
            known.entry(topic.to_owned()).or_insert_with(|| (false, Some(previous())));
        }
        self.set_topics(name, view);
        for (topic, (is_subscribed, known)) in known {
            let now = match is_subscribed {
                true => self.group.topics().get(&topic).cloned(),
                false => topic_of(view, &topic),
            };
            let changes =
                self.offsets.apply_topic_change(&topic, known.as_ref(), now.as_ref(), now_ms);
            let record =
                |(topic_partition, committed): (TopicPartition, Option<CommittedOffset>)| {
                    records::offset(name, &topic_partition, committed.as_ref())
                };
            output.records.extend(changes.into_iter().map(record));
        }
    }

    /// Whether `stream_id` is the member's current stream.
    pub(super) fn is_current(&self, member_id: &str, stream_id: u64) -> bool {
        self.connections
            .get(member_id)
            .is_some_and(|connection| connection.session.stream_id == stream_id)
    }

    /// Forgets a closed stream. The member may reconnect.
    pub(super) fn disconnected(&mut self, member_id: &str, stream_id: u64) {
        if self.is_current(member_id, stream_id) {
            self.connections.remove(member_id);
        }
    }

    /// Queues a message for a member, if it is connected.
    pub(super) fn send(&self, member_id: &str, body: ToMember, output: &mut PendingOutput) {
        if let Some(connection) = self.connections.get(member_id) {
            output.messages.push(connection.message(body));
        }
    }

    pub(super) fn report(
        &mut self,
        member_id: &str,
        topic_partition: TopicPartition,
        activity: Activity,
    ) {
        if self.group.owners.get(&topic_partition).is_some_and(|owner| owner.member_id == member_id)
        {
            self.activity.insert(topic_partition, activity);
        }
    }

    /// Turns the engine's effects into records and messages.
    pub(super) fn apply_effects(&mut self, name: &str, now: Duration, output: &mut PendingOutput) {
        let effects = self.group.take_effects();
        if effects.must_store {
            output.has_rebalanced = true;
            if self.group.members.is_empty() {
                self.empty_since.get_or_insert(now);
            }
            let owners = &self.group.owners;
            self.activity.retain(|topic_partition, _| owners.contains_key(topic_partition));
            self.store(name, now, output);
        }
        for id in effects.notify {
            self.send(&id, self.assignment(&id), output);
        }
        for (id, why) in effects.removed {
            if let Some(connection) = self.connections.remove(&id) {
                output.messages.push(connection.message(ToMember::Removed(why)));
            }
        }
    }

    fn assignment(&self, member_id: &str) -> ToMember {
        let partitions =
            self.group.owned_by(member_id).map(|(topic_partition, owner)| AssignedPartition {
                topic_id: self
                    .group
                    .topics()
                    .get(&topic_partition.0)
                    .map(|it| it.id.clone())
                    .unwrap_or_default(),
                owned: OwnedPartition {
                    topic: topic_partition.0.clone(),
                    partition: topic_partition.1,
                    epoch: owner.epoch,
                },
                committed: self.offsets.get(topic_partition).map(|committed| committed.offset),
                is_revoking: owner.is_revoking,
            });
        ToMember::Assignment { epoch: self.group.epoch, partitions: partitions.collect() }
    }

    /// Returns the number of members of either kind.
    pub(super) fn members(&self) -> usize {
        self.group.members.len() + self.classic.len()
    }

    /// Processes the classic protocol's timeouts, and updates how long the group has been empty.
    pub(super) fn tick_classic(&mut self, now: Duration) {
        self.classic.tick(now);
        if !self.classic.is_empty() {
            (self.empty_since, self.empty_before) = (None, Duration::ZERO);
        } else if self.group.members.is_empty() {
            self.empty_since.get_or_insert(now);
        }
    }

    /// Returns the next time at which a timeout expires.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        self.group.next_deadline().into_iter().chain(self.classic.next_deadline()).min()
    }

    /// Describes the classic members, if there are any.
    pub(super) fn describe_classic(&self) -> Option<ClassicDescription> {
        (!self.classic.is_empty()).then(|| self.classic.describe())
    }

    /// Whether any member may subscribe to `topic`.
    pub(super) fn may_be_subscribed_to(&self, topic: &str) -> bool {
        self.group.subscribed_topics().contains(topic) || self.classic.may_be_subscribed_to(topic)
    }

    pub(super) fn status(&self) -> GroupStatus {
        match self.classic.phase() {
            Phase::Empty => {}
            Phase::Stable => return GroupStatus::Stable,
            Phase::Preparing | Phase::Completing => return GroupStatus::Rebalancing,
        }
        match (self.group.members.is_empty(), self.group.is_stable()) {
            (true, _) => GroupStatus::Empty,
            (false, true) => GroupStatus::Stable,
            (false, false) => GroupStatus::Rebalancing,
        }
    }

    pub(super) fn describe(&self, now: Duration) -> DescribedGroup {
        let members = self.group.members.iter().map(|(id, member)| DescribedMember {
            member_id: id.clone(),
            static_id: member.spec.static_id.clone(),
            client_id: member.spec.client_id.clone(),
            is_connected: self.connections.contains_key(id),
            topics: member.spec.topics.iter().cloned().collect(),
            partitions: self.group.owned_by(id).count(),
            session_ends_in: member.session_deadline.saturating_sub(now),
            progress_due_in: member.progress_deadline.saturating_sub(now),
        });
        let mut topic_partitions: BTreeMap<TopicPartition, DescribedPartition> = self
            .group
            .partitions()
            .map(|topic_partition| {
                (topic_partition.clone(), DescribedPartition::unassigned(topic_partition))
            })
            .collect();
        for (topic_partition, owner) in &self.group.owners {
            let described = topic_partitions
                .entry(topic_partition.clone())
                .or_insert_with(|| DescribedPartition::unassigned(topic_partition.clone()));
            described.member_id.clone_from(&owner.member_id);
            described.epoch = owner.epoch;
            described.is_moving = owner.is_revoking;
            described.activity = self.activity.get(topic_partition).copied().unwrap_or_default();
        }
        for (topic_partition, committed) in self.offsets.iter() {
            let described = topic_partitions
                .entry(topic_partition.clone())
                .or_insert_with(|| DescribedPartition::unassigned(topic_partition.clone()));
            described.committed = Some(committed.clone());
        }
        let classic = self.describe_classic();
        let mut members: Vec<DescribedMember> = members.collect();
        for member in classic.iter().flat_map(|it| &it.members) {
            let assigned = match classic.as_ref().is_some_and(|it| it.protocol_type == CONSUMER) {
                true => consumer::assigned_partitions(&member.assignment),
                false => Vec::new(),
            };
            members.push(DescribedMember {
                member_id: member.member_id.clone(),
                static_id: member.instance_id.clone().unwrap_or_default(),
                client_id: member.client_id.clone(),
                is_connected: true,
                topics: consumer::subscribed_topics(&member.metadata),
                partitions: assigned.len(),
                session_ends_in: Duration::ZERO,
                progress_due_in: Duration::ZERO,
            });
            for topic_partition in assigned {
                let described = topic_partitions
                    .entry(topic_partition.clone())
                    .or_insert_with(|| DescribedPartition::unassigned(topic_partition));
                described.member_id.clone_from(&member.member_id);
            }
        }
        DescribedGroup {
            status: self.status(),
            epoch: self.group.epoch,
            members,
            partitions: topic_partitions.into_values().collect(),
            classic,
        }
    }

    /// Deletes a partition's committed offset.
    pub(super) fn delete_offset(
        &mut self,
        name: &str,
        topic_partition: &TopicPartition,
        output: &mut PendingOutput,
    ) {
        self.offsets.remove(topic_partition);
        output.records.push(records::offset(name, topic_partition, None));
    }

    /// Commits an offset unless it is lower than the current one, or identical to it.
    pub(super) fn advance(
        &mut self,
        name: &str,
        topic_partition: TopicPartition,
        committed: CommittedOffset,
        output: &mut PendingOutput,
    ) {
        if self.offsets.advance(topic_partition.clone(), committed.clone()) {
            output.records.push(records::offset(name, &topic_partition, Some(&committed)));
        }
    }

    /// Commits an offset unconditionally.
    pub(super) fn reset(
        &mut self,
        name: &str,
        topic_partition: TopicPartition,
        committed: CommittedOffset,
        output: &mut PendingOutput,
    ) {
        output.records.push(records::offset(name, &topic_partition, Some(&committed)));
        self.offsets.set(topic_partition, committed);
    }

    /// Writes tombstones for all of the group's records.
    pub(super) fn write_tombstones(&self, name: &str, output: &mut PendingOutput) {
        for topic_partition in self.offsets.topic_partitions() {
            output.records.push(records::offset(name, topic_partition, None));
        }
        output.records.push(records::group_tombstone(name));
    }

    /// Whether the group is empty, and its offsets have expired or there are none.
    pub(super) fn is_expired(&self, now: Duration, retention: Duration) -> bool {
        let is_old = self.empty_for(now) >= retention;
        self.members() == 0 && self.classic.is_empty() && (is_old || self.offsets.is_empty())
    }
}

/// Looks up a topic's id and partition count.
pub(super) fn topic_of(view: &SharedView, name: &str) -> Option<Topic> {
    let topic = view.topics.get(name)?;
    let partitions = u32::try_from(topic.partitions.len()).ok()?;
    Some(Topic { id: topic.id.clone(), partitions })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn empty_duration_carries_over_to_next_coordinator() {
        let mut output = PendingOutput::default();
        let mut state = GroupState::default();
        let committed = CommittedOffset {
            offset: 1,
            topic_id: "1".into(),
            metadata: String::new(),
            committed_at_ms: 0,
            leader_epoch: None,
            recovery_epoch: 0,
        };
        state.offsets.set(("orders".into(), 0), committed);
        // The new coordinator's clock reading is unrelated to the group's age.
        state.restore(HOUR, Group::new(0), HOUR * 5);
        assert!(!state.is_expired(HOUR * 5, HOUR * 10));
        state.store_empty_duration("g", HOUR + HOUR / 2, HOUR, &mut output);
        assert_eq!(output.records.len(), 0, "the change in age is too small to store");
        state.store_empty_duration("g", HOUR * 2, HOUR, &mut output);
        state.store_empty_duration("g", HOUR * 2, HOUR, &mut output);
        let (key, value) = output.records.pop().unwrap();
        assert_eq!(output.records.len(), 0, "the age is stored only once");
        assert_eq!((key, value), records::group("g", &state.group, HOUR * 6));
        assert!(state.is_expired(HOUR * 6, HOUR * 10));
        state.touch("g", HOUR * 6, &mut output);
        assert!(!state.is_expired(HOUR * 15, HOUR * 10));
        assert!(state.is_expired(HOUR * 16, HOUR * 10));
    }

    #[test]
    fn commits_restart_retention_and_rewrite_group_record_only_once() {
        let (mut state, mut output) = (GroupState::default(), PendingOutput::default());
        let topic = Topic { id: "a".into(), partitions: 1 };
        state.offsets.apply_topic_change("orders", None, Some(&topic), 0);
        state.restore(Duration::ZERO, Group::new(0), HOUR * 9);
        for hour in 0..20 {
            assert!(!state.is_expired(HOUR * hour, HOUR * 10));
            state.touch("g", HOUR * hour, &mut output);
        }
        assert_eq!(output.records, [records::group("g", &state.group, Duration::ZERO)]);
        assert!(state.is_expired(HOUR * 29, HOUR * 10));
    }
}
