//! A coordinator's state for one group: its members of every protocol, and its committed offsets.
//!
//! This module does no I/O. Records, messages and responses are returned as data, and `shard` sends
//! the messages and responses only after the records are committed.

mod consumers;
mod describe;
mod mixed;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::HashMap;
use std::time::Duration;

use litemap::LiteMap;
use tokio::sync::mpsc;

use self::consumers::PendingHeartbeat;
use super::chunks::StoredChunks;
use super::classic::{ClassicGroup, Reply};
use super::commands::{
    Activity, AssignedPartition, GroupType, MemberSession, ResponseSender, ToMember,
};
use super::consumer_protocol::{JoinRejection, Session};
use super::context::{Catalog, Context};
use super::engine::{Group, JoinSpec, OwnedPartition, RemovalReason, Topic, TopicPartition};
use super::jumps::Jumps;
use super::loader::StoredGroup;
use super::offsets::{CommittedOffset, Offsets};
use super::options::LEADERSHIP_LEASE;
use super::pending::TransactionId;
use super::records;
use crate::coordinator::EncodedRecord;
use crate::error::BrokerError;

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

/// The output of one iteration: records to commit, then messages and responses to send.
#[derive(Default)]
pub(super) struct PendingOutput {
    pub(super) records: Vec<EncodedRecord>,
    pub(super) messages: Vec<Message>,
    pub(super) responses: Vec<Box<dyn FnOnce() + Send>>,
    /// The transactions to have aborted.
    pub(super) aborts: Vec<TransactionId>,
    /// Whether membership or ownership changed.
    pub(super) has_rebalanced: bool,
}

impl PendingOutput {
    /// Queues a response until the records are committed.
    pub(super) fn respond<T: Send + 'static>(
        &mut self,
        reply_to: ResponseSender<T>,
        value: Result<T, BrokerError>,
    ) {
        // The caller may have stopped waiting.
        self.responses.push(Box::new(move || _ = reply_to.send(value)));
    }
}

/// One group's members, committed offsets and connections.
#[derive(Default)]
pub(super) struct GroupState {
    pub(super) group: Group,
    pub(super) classic: ClassicGroup<ResponseSender<Reply>>,
    pub(super) offsets: Offsets,
    pub(super) jumps: Jumps,
    /// When the group next needs [`Self::tick`]. Zero after a command has changed it.
    pub(super) due: Duration,
    group_type: GroupType,
    classic_chunks: StoredChunks,
    /// The KIP-848 members that have sent this coordinator a heartbeat.
    sessions: HashMap<String, Session>,
    pending_heartbeats: Vec<PendingHeartbeat>,
    /// When this coordinator first saw the group empty.
    empty_since: Option<Duration>,
    /// How long it was empty under earlier coordinators. This is a duration, not a timestamp,
    /// because clock skew between nodes could otherwise expire every group.
    empty_before: Duration,
    /// The empty duration last written to the log.
    empty_stored: Duration,
    /// When to repeat the abort requests, while there are abandoned transactions.
    next_abort_request: Option<Duration>,
    connections: HashMap<String, Connection>,
    activity: HashMap<TopicPartition, Activity>,
}

impl GroupState {
    pub(super) fn new(group: Group) -> Self {
        Self { group, ..Self::default() }
    }

    /// Restores a stored group. Its members get a full session timeout to find this coordinator.
    pub(super) fn restore(now: Duration, stored: StoredGroup) -> Self {
        // The old coordinator may have kept renewing sessions for `LEADERSHIP_LEASE`.
        let start = now + LEADERSHIP_LEASE;
        let value = stored.value.unwrap_or_default();
        let empty_for = Duration::from_millis(value.empty_for_ms);
        let (classic_chunks, classic) = StoredChunks::load(&stored.classic_chunks);
        let mut state = Self {
            group_type: if value.is_consumer_type {
                GroupType::Consumer
            } else {
                GroupType::Classic
            },
            group: records::restore(start, value),
            classic: classic.map(|it| ClassicGroup::restore(start, it)).unwrap_or_default(),
            classic_chunks,
            offsets: stored.offsets,
            empty_before: empty_for,
            empty_stored: empty_for,
            ..Self::default()
        };
        state.update_empty_since(now);
        state.update_holds();
        state
    }

    fn update_empty_since(&mut self, now: Duration) {
        match self.is_empty() {
            true => _ = self.empty_since.get_or_insert(now),
            false => (self.empty_since, self.empty_before) = (None, Duration::ZERO),
        }
    }

    /// Returns how long the group has been empty.
    fn empty_for(&self, now: Duration) -> Duration {
        let since = self.empty_since.map_or(Duration::ZERO, |since| now.saturating_sub(since));
        self.empty_before + since
    }

    /// Restarts the retention period of the group's committed offsets, as every commit does.
    pub(super) fn touch(&mut self, name: &str, now: Duration, output: &mut PendingOutput) {
        self.empty_since = self.is_empty().then_some(now);
        self.empty_before = Duration::ZERO;
        if self.offsets.is_empty() || !self.empty_stored.is_zero() {
            self.store(name, now, output);
        }
    }

    fn store(&mut self, name: &str, now: Duration, output: &mut PendingOutput) {
        self.empty_stored = self.empty_for(now);
        output.records.push(records::group(name, &self.group, self.group_type, self.empty_stored));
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

    /// Adds a native member, or gives it a new stream.
    pub(super) fn join(
        &mut self,
        context: Context<'_>,
        spec: JoinSpec,
        members_max: usize,
        (session, outbox): (&MemberSession, mpsc::Sender<ToMember>),
        output: &mut PendingOutput,
    ) -> Result<(), JoinRejection> {
        let id = spec.member_id.clone();
        self.add_member(context, spec, members_max)?;
        self.sessions.remove(&id);
        self.close_stream(&id, RemovalReason::Replaced, output);
        self.connections.insert(id, Connection { session: session.clone(), outbox });
        Ok(())
    }

    fn close_stream(&mut self, member_id: &str, why: RemovalReason, output: &mut PendingOutput) {
        if let Some(connection) = self.connections.remove(member_id) {
            output.messages.push(connection.message(ToMember::Removed(why)));
        }
    }

    /// Updates the group's topics from the metadata, up to the size limit of its record.
    fn set_topics(&mut self, Context { name, catalog, .. }: Context<'_>) {
        let before = self.group.unassigned_over_limit();
        let partitions_max = records::partitions_max(&self.group).unwrap_or(0);
        let known = self.classic.is_managed().then(|| self.group.topics().clone());
        self.group.set_topics(|topic| catalog.topic(topic), partitions_max);
        if let Some(known) = known.filter(|known| known != self.group.topics()) {
            // A classic member may still read a topic that had lost its last subscriber.
            for (id, partition) in self.classic.held_partitions(&self.group) {
                if !known.contains_key(&partition.0) && self.group.members.contains_key(id) {
                    self.group.adopt(id, partition);
                }
            }
        }
        let unassigned_over_limit = self.group.unassigned_over_limit();
        if unassigned_over_limit != before {
            tracing::warn!(
                group = name,
                partitions = unassigned_over_limit,
                "a consumer group is too large, so these partitions are unassigned; spread its topics over several groups"
            );
        }
    }

    /// Applies the topic changes since `previous`. Partitions newer than the group are read
    /// from their first event, regardless of the members' start position. Otherwise events
    /// published before the members noticed would be skipped.
    pub(super) fn apply_topic_changes(
        &mut self,
        context: Context<'_>,
        previous: &dyn Catalog,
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
            let before = || previous.topic(topic).filter(|it| it.id == id).unwrap_or_else(all);
            known.entry(topic.to_owned()).or_insert_with(|| (false, Some(before())));
        }
        self.set_topics(context);
        for (topic, (is_subscribed, known)) in known {
            let now = match is_subscribed {
                true => self.group.topics().get(&topic).cloned(),
                false => context.catalog.topic(&topic),
            };
            let changes =
                self.offsets.apply_topic_change(&topic, known.as_ref(), now.as_ref(), now_ms);
            let record =
                |(topic_partition, committed): (TopicPartition, Option<CommittedOffset>)| {
                    records::offset(context.name, &topic_partition, committed.as_ref())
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

    /// Processes timeouts, and completes the commands since the last call.
    pub(super) fn tick(&mut self, context: Context<'_>, output: &mut PendingOutput) {
        self.classic.tick(context.now);
        self.group.tick(context.now);
        self.apply_effects(context, output);
    }

    /// Rebalances, and turns the effects into records, messages and responses.
    pub(super) fn apply_effects(&mut self, context: Context<'_>, output: &mut PendingOutput) {
        let Context { name, now, .. } = context;
        self.sync_classic_members(context);
        self.update_holds();
        self.group.balance();
        self.release_for_kafka_members();
        let effects = self.group.take_effects();
        self.classic.deliver_assignments(now, &self.group);
        self.update_empty_since(now);
        let has_new_type = self.update_type();
        if effects.must_store || has_new_type {
            output.has_rebalanced |= effects.must_store;
            let owners = &self.group.owners;
            self.activity.retain(|topic_partition, _| owners.contains_key(topic_partition));
            self.store(name, now, output);
        }
        if let Some(value) = self.classic.take_changed_value() {
            output.records.extend(self.classic_chunks.replace(name, &value));
        }
        for id in effects.notify.iter().filter(|id| self.connections.contains_key(*id)) {
            self.send(id, self.assignment(id), output);
        }
        for (id, why) in effects.removed {
            self.sessions.remove(&id);
            self.close_stream(&id, why, output);
        }
        self.respond_to_heartbeats(context, output);
        for (waiter, reply) in self.classic.take_replies() {
            output.respond(waiter, Ok(reply));
        }
        let deadlines = self.group.next_deadline().into_iter().chain(self.classic.next_deadline());
        self.due = deadlines.chain(self.request_aborts(now, output)).min().unwrap_or(Duration::MAX);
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
                committed_at_ms: self
                    .offsets
                    .get(topic_partition)
                    .map_or(0, |it| it.committed_at_ms),
                has_missed_tombstones: false,
                skipped_from: None,
                is_revoking: owner.is_revoking,
            });
        ToMember::Assignment { epoch: self.group.epoch, partitions: partitions.collect() }
    }

    /// Returns the number of members of all protocols.
    pub(super) fn members(&self) -> usize {
        self.non_classic_members().count() + self.classic.len()
    }

    /// Whether the group has no members, not even pending ones.
    pub(super) fn is_empty(&self) -> bool {
        self.classic.is_empty() && self.non_classic_members().next().is_none()
    }

    /// Whether any member may subscribe to `topic`.
    pub(super) fn may_be_subscribed_to(&self, topic: &str) -> bool {
        self.group.subscribed_topics().contains(topic) || self.classic.may_be_subscribed_to(topic)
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
    pub(super) fn write_tombstones(&mut self, name: &str, output: &mut PendingOutput) {
        output.records.extend(self.classic_chunks.truncate(name, 0));
        for topic_partition in self.offsets.topic_partitions() {
            output.records.push(records::offset(name, topic_partition, None));
        }
        output.records.push(records::group_tombstone(name));
    }

    /// Whether the group is empty, and its offsets have expired or there are none. It never expires
    /// while offsets are pending.
    pub(super) fn is_expired(&self, now: Duration, retention: Duration) -> bool {
        let is_old = self.empty_for(now) >= retention;
        self.is_empty() && self.offsets.pending.is_empty() && (is_old || self.offsets.is_empty())
    }
}
