//! The state machine of one partition of the offsets topic: executes commands on its groups.

mod commits;
mod kafka;
mod mirrored;
mod share;
mod transactions;
mod truncation;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use self::truncation::rewind_fetched;
use super::commands::{
    ActivityReport, Command, Heartbeat, MemberSession, ResponseSender, ToMember,
};
use super::consumer_protocol::JoinRejection;
use super::context::Context;
use super::dead_letters::is_exempt_from_expiry;
use super::engine::{Group, JoinSpec, TopicPartition};
use super::loader::Loader;
use super::offsets::CommittedOffset;
use super::options::IDLE_AFTER;
use super::options::{GroupOptions, LEADERSHIP_LEASE, PROGRESS_TIMEOUT_MAX};
use super::pending::{TransactionId, WriteId};
use super::records;
use super::rejected_joins::RejectedJoins;
use super::share::ShareGroup;
use super::state::{GroupState, Message, PendingOutput};
use super::transactions::AbortRequest;
use crate::cluster::{Node, SharedView};
use crate::coordinator::{EncodedRecord, Now, Output, QueuedWrite, StateMachine, StoredRecord};
use crate::error::{BrokerError, CapacityLimit};
use crate::metrics::{GroupGauges, Metrics};
use crate::replica::{Outcome, PartitionHandle, ProducerEpoch};

/// Interval between checks for expired groups.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(30);
/// Number of times per week, or per shorter retention period, that an empty group's age is stored.
/// A change of coordinator loses at most one such interval.
const AGE_STEPS: u32 = 16;

/// Offsets that are ready to be stored.
type ResolvedOffsets = Vec<(TopicPartition, CommittedOffset)>;

/// Dependencies shared by all coordinators.
#[derive(Clone)]
pub(super) struct CoordinatorDeps {
    pub(super) node: Node,
    pub(super) metrics: Arc<Metrics>,
    pub(super) options: GroupOptions,
    pub(super) rejected_joins: Arc<RejectedJoins>,
    pub(super) aborts: mpsc::Sender<AbortRequest>,
}

/// The coordinator of the groups in one partition of the offsets topic.
pub(super) struct Shard {
    deps: CoordinatorDeps,
    handle: PartitionHandle,
    /// The records restored so far. Empty once the coordinator has started.
    loader: Loader,
    groups: HashMap<String, GroupState>,
    /// No name is in both maps.
    share_groups: HashMap<String, ShareGroup>,
    output: PendingOutput,
    /// The current iteration's transactional writes.
    writes: Vec<QueuedWrite<Self>>,
    last_write_id: WriteId,
    /// Whether the current iteration returns offsets that a consumer starts from. The lease is not
    /// enough for those: a successor may already have committed a transaction's offsets.
    returns_offsets: bool,
    /// The time at which the current iteration began.
    time: Now,
    /// The view for the current iteration, fixed so that all of its commands see the same topics.
    view: Arc<SharedView>,
    /// The metadata index up to which topic changes have been applied.
    applied_index: u64,
    /// The highest `applied_index` that is stored in the offsets topic.
    stored_index: u64,
    next_expiry_check: Duration,
    gauges: GroupGauges,
}

impl StateMachine for Shard {
    type Command = Command;

    const LEADERSHIP_LEASE: Duration = LEADERSHIP_LEASE;

    fn leadership_record() -> EncodedRecord {
        records::leadership()
    }

    fn restore(&mut self, record: StoredRecord) -> Result<(), BrokerError> {
        self.loader.apply(records::read(record.key, record.value));
        Ok(())
    }

    fn restore_transactional(&mut self, producer: ProducerEpoch, record: StoredRecord) {
        self.loader.apply_transactional(producer, record);
    }

    fn restore_marker(&mut self, producer_id: i64, outcome: Outcome) {
        self.loader.apply_marker(producer_id, outcome);
    }

    fn required_metadata_index(&self) -> u64 {
        self.loader.metadata_index
    }

    fn start(&mut self, now: Now, log_end: u64) {
        self.stored_index = self.loader.metadata_index;
        self.share_groups = self.loader.take_share_groups(now.monotonic);
        self.groups = std::mem::take(&mut self.loader).finish(now.monotonic, log_end);
        tracing::info!(groups = self.groups.len(), "coordinating consumer groups");
    }

    fn begin_iteration(&mut self, now: Now, view: Arc<SharedView>) {
        self.time = now;
        self.apply_topic_changes(view);
    }

    fn handle(&mut self, command: Command) {
        let affected = command.affected_group().map(str::to_owned);
        self.returns_offsets |= matches!(command, Command::Fetch { .. } | Command::Join { .. });
        self.handle_command(command);
        if let Some(state) = affected.and_then(|name| self.groups.get_mut(&name)) {
            state.due = Duration::ZERO;
        }
    }

    fn tick(&mut self) {
        self.tick_groups();
        self.tick_share_groups();
        self.update_gauges();
    }

    fn next_deadline(&self) -> Option<Duration> {
        let share_groups = self.share_groups.values().map(|group| group.due);
        self.groups.values().map(|state| state.due).chain(share_groups).min()
    }

    fn take_output(&mut self) -> Output<Self> {
        if !self.output.records.is_empty() {
            self.store_metadata_index();
        }
        let PendingOutput { records, messages, responses, aborts, has_rebalanced } =
            std::mem::take(&mut self.output);
        let mut output = Output::<Self>::default();
        output.records = records;
        output.must_confirm_leadership = std::mem::take(&mut self.returns_offsets);
        output.writes = std::mem::take(&mut self.writes);
        for TransactionId { name, producer } in aborts {
            let request = AbortRequest { name: name.to_string(), producer };
            // The group repeats a request that does not fit in the queue.
            output.after_commit(|shard| _ = shard.deps.aborts.try_send(request));
        }
        if has_rebalanced {
            output.after_commit(|shard| shard.deps.metrics.group_rebalanced());
        }
        if !messages.is_empty() || !responses.is_empty() {
            output.after_commit(|shard| {
                shard.deliver(messages);
                responses.into_iter().for_each(|send| send());
            });
        }
        output
    }
}

impl Shard {
    pub(super) fn new(deps: CoordinatorDeps, handle: PartitionHandle) -> Self {
        Self {
            gauges: deps.metrics.group_gauges(),
            deps,
            handle,
            loader: Loader::default(),
            groups: HashMap::new(),
            share_groups: HashMap::new(),
            output: PendingOutput::default(),
            writes: Vec::new(),
            last_write_id: 0,
            returns_offsets: false,
            time: Now::default(),
            view: Arc::default(),
            applied_index: 0,
            stored_index: 0,
            next_expiry_check: Duration::ZERO,
        }
    }

    fn now(&self) -> Duration {
        self.time.monotonic
    }

    /// Stores the metadata index that this iteration's records depend on, if it is new.
    fn store_metadata_index(&mut self) {
        if self.applied_index > self.stored_index {
            self.stored_index = self.applied_index;
            self.output.records.push(records::metadata_index(self.stored_index));
        }
    }

    fn deliver(&mut self, messages: Vec<Message>) {
        for Message { outbox, body, to } in messages {
            // The stream is closed or full, so disconnect it. The member will reconnect.
            if outbox.try_send(body).is_err()
                && let Some(state) = self.groups.get_mut(&to.group)
            {
                state.disconnected(&to.member_id, to.stream_id);
            }
        }
    }

    /// Updates the gauges of groups and members.
    fn update_gauges(&mut self) {
        let members: usize = self.groups.values().map(GroupState::members).sum();
        self.gauges.set(self.groups.len(), members);
    }

    /// Applies topic changes. Runs first in each iteration, so that no response includes offsets of
    /// a deleted topic.
    fn apply_topic_changes(&mut self, view: Arc<SharedView>) {
        let previous_view = std::mem::replace(&mut self.view, view);
        let (now, now_ms) = (self.now(), self.time.wall_ms);
        let is_new = self.view.metadata_index != self.applied_index;
        self.applied_index = self.view.metadata_index;
        for (name, state) in &mut self.groups {
            if !is_new && state.group.unassigned_over_limit() == 0 {
                continue;
            }
            let context = Context { name, now, catalog: &*self.view };
            state.apply_topic_changes(context, &*previous_view, now_ms, &mut self.output);
            state.apply_effects(context, &mut self.output);
        }
        if is_new && !self.view.log_history.has_same_recoveries(&previous_view.log_history) {
            self.rewind_truncated();
        }
    }

    /// Processes timeouts and expires groups.
    fn tick_groups(&mut self) {
        let now = self.now();
        let retention = self.deps.options.offsets_retention;
        let is_expiry_due = now >= self.next_expiry_check;
        if is_expiry_due {
            self.next_expiry_check = now + EXPIRY_INTERVAL.min(retention / AGE_STEPS);
        }
        let mut expired = Vec::new();
        for (name, state) in &mut self.groups {
            if state.due <= now {
                state.tick(Context { name, now, catalog: &*self.view }, &mut self.output);
            }
            if is_expiry_due
                && state.is_expired(now, retention)
                && !is_exempt_from_expiry(name, &self.view)
            {
                state.write_tombstones(name, &mut self.output);
                expired.push(name.clone());
            } else if is_expiry_due {
                state.jumps.expire(now);
                state.store_empty_duration(
                    name,
                    now,
                    retention.min(IDLE_AFTER) / AGE_STEPS,
                    &mut self.output,
                );
            }
        }
        for name in expired {
            self.groups.remove(&name);
        }
    }

    /// Queues a response until this iteration's records are committed.
    fn respond<T: Send + 'static>(
        &mut self,
        reply_to: ResponseSender<T>,
        value: Result<T, BrokerError>,
    ) {
        self.output.respond(reply_to, value);
    }

    fn handle_command(&mut self, command: Command) {
        match command {
            Command::Join { session, spec, is_rejoin, outbox, reply_to } => {
                let joined = self.join(&session, spec, is_rejoin, outbox);
                if let Err(error) = &joined
                    && error.is_at_limit()
                {
                    self.record_rejected_join(&session.group, error);
                }
                self.respond(reply_to, joined);
            }
            Command::Heartbeat(session, heartbeat) => self.heartbeat(&session, heartbeat),
            Command::Release(session, partitions) => self.with_member(&session, |state, id| {
                state.group.release(id, &partitions);
            }),
            Command::Commit { session, request_id, offsets } => {
                self.commit(&session, request_id, offsets);
            }
            Command::SkipDeleted(session, starts) => self.skip_deleted(&session, starts),
            Command::Leave(session) => {
                self.with_member(&session, |state, id| state.group.leave(id))
            }
            Command::Disconnected(session) => {
                if let Some(state) = self.groups.get_mut(&session.group) {
                    state.disconnected(&session.member_id, session.stream_id);
                }
            }
            Command::CommitAsNonMember { group, offsets, reply_to } => {
                let result = self
                    .check_not_behind_pending(&group, &offsets)
                    .and_then(|()| self.commit_as_non_member(&group, offsets, GroupState::advance));
                self.respond(reply_to, result);
            }
            Command::Reset { group, mut offsets, dry_run, reply_to } => {
                self.merge_returned_letters(&group, &mut offsets);
                let result = match dry_run {
                    true => self.check_non_member_commit(&group, &offsets),
                    false => self.reset(&group, offsets),
                };
                self.respond(reply_to, result);
            }
            Command::Mirror { offsets, reply_to } => {
                let kept = self.store_mirrored(offsets);
                self.respond(reply_to, kept);
            }
            Command::Fetch { group, reply_to } => {
                let state = self.groups.get(&group);
                let mut fetched = state.map(GroupState::fetch_offsets).unwrap_or_default();
                rewind_fetched(&self.view, &mut fetched);
                self.respond(reply_to, Ok(fetched));
            }
            Command::Describe { group, reply_to } => {
                self.apply_all_effects();
                let now = self.now();
                let found = self.groups.get(&group).map(|state| state.describe(now));
                let found = self
                    .check_not_share_group(&group)
                    .and_then(|()| found.ok_or(BrokerError::UnknownGroup { group }));
                self.respond(reply_to, found);
            }
            Command::Delete { group, reply_to } => {
                let deleted = self.delete(group);
                self.respond(reply_to, deleted);
            }
            Command::List { reply_to } => {
                self.apply_all_effects();
                let listed =
                    self.groups.iter().map(|(name, state)| state.summary(name, self.now()));
                let share_groups = self.share_groups.iter().map(|(name, it)| it.summary(name));
                let listed = listed.chain(share_groups).collect();
                self.respond(reply_to, Ok(listed));
            }
            Command::Inspect(read) => {
                self.apply_all_effects();
                read(&self.groups, self.groups.len() + self.share_groups.len(), self.now());
            }
            Command::DeleteOffsets { group, topic_partitions, reply_to } => {
                let skipped = self.delete_offsets(&group, topic_partitions);
                self.respond(reply_to, skipped);
            }
            Command::Classic { group, call } => self.handle_classic(group, call),
            Command::Share { group, call } => self.handle_share(group, call),
            Command::ConsumerHeartbeat { request, is_visible, reply_to } => {
                self.consumer_heartbeat(*request, is_visible, reply_to);
            }
            Command::KafkaCommit { group, member, generation, offsets, reply_to } => {
                let result = self.commit_for_kafka(&group, &member, generation, offsets);
                self.respond(reply_to, result);
            }
            Command::KafkaTransactionalCommit {
                group,
                verified,
                member,
                generation,
                offsets,
                reply_to,
            } => {
                let sender = (member, generation);
                self.commit_in_kafka_transaction(group, verified, sender, offsets, reply_to);
            }
            Command::NativeTransactionalCommit {
                group,
                verified,
                member_id,
                offsets,
                reply_to,
            } => {
                self.commit_in_native_transaction(group, verified, &member_id, offsets, reply_to);
            }
            Command::WriteMarker { marker, reply_to } => self.write_marker(marker, reply_to),
            Command::AbortOrphan { open, reply_to } => self.abort_orphan(open, reply_to),
        }
    }

    /// Applies pending effects, for commands that read the groups during an iteration.
    fn apply_all_effects(&mut self) {
        let now = self.now();
        for (name, state) in self.groups.iter_mut().filter(|(_, state)| state.due <= now) {
            state.apply_effects(Context { name, now, catalog: &*self.view }, &mut self.output);
        }
    }

    fn record_rejected_join(&self, group: &str, error: &BrokerError) {
        self.deps.rejected_joins.record(self.now(), group, error.to_string());
    }

    /// Fails if this coordinator cannot take another group.
    fn check_group_count(&self) -> Result<(), BrokerError> {
        let groups_max = self.deps.options.groups_max;
        if self.groups.len() + self.share_groups.len() >= groups_max {
            return Err(CapacityLimit::Groups.exceeded(groups_max.to_string()));
        }
        Ok(())
    }

    /// Creates a consumer group unless it exists.
    fn create_group(&mut self, name: &str) -> Result<(), BrokerError> {
        if self.groups.contains_key(name) {
            return Ok(());
        }
        self.check_not_share_group(name)?;
        self.check_group_count()?;
        // Each record raises a group's epoch by at most one, so no earlier group of this name
        // reached an epoch above the log position.
        let epoch = self.handle.high_watermark() + self.output.records.len() as u64;
        self.groups.insert(name.to_owned(), GroupState::new(Group::new(epoch)));
        Ok(())
    }

    fn join(
        &mut self,
        session: &MemberSession,
        spec: JoinSpec,
        is_rejoin: bool,
        outbox: mpsc::Sender<ToMember>,
    ) -> Result<(), BrokerError> {
        self.create_group(&session.group)?;
        let context = Context { name: &session.group, now: self.now(), catalog: &*self.view };
        let state = self.groups.entry(session.group.clone()).or_default();
        if is_rejoin && state.group.was_replaced(&spec) {
            return Err(BrokerError::member_replaced());
        }
        let members_max = self.deps.options.members_max;
        let joined = state.join(context, spec, members_max, (session, outbox), &mut self.output);
        joined.map_err(|rejection| match rejection {
            JoinRejection::Incompatible(why) => BrokerError::InvalidArgument {
                field: format!("group '{}'", session.group),
                why: why.to_owned(),
            },
            JoinRejection::Full(limit) => limit,
        })
    }

    /// Runs `act` if `session` is the member's current stream. The effects of all joins and
    /// leaves are applied together at the end of the iteration.
    fn with_member(&mut self, session: &MemberSession, act: impl FnOnce(&mut GroupState, &str)) {
        let Some(state) = self.groups.get_mut(&session.group) else { return };
        if state.is_current(&session.member_id, session.stream_id) {
            act(state, &session.member_id);
        }
    }

    fn heartbeat(&mut self, session: &MemberSession, heartbeat: Heartbeat) {
        let now = self.now();
        let Some(state) = self.groups.get_mut(&session.group) else { return };
        if !state.is_current(&session.member_id, session.stream_id) {
            return;
        }
        let Heartbeat { sequence, has_progressed, extend, reports } = heartbeat;
        state.group.renew_deadlines(
            now,
            &session.member_id,
            has_progressed,
            extend.min(PROGRESS_TIMEOUT_MAX),
        );
        for ActivityReport { topic_partition, activity } in reports {
            state.report(&session.member_id, topic_partition, activity);
        }
        state.send(&session.member_id, ToMember::Heartbeat { sequence }, &mut self.output);
    }

    fn delete(&mut self, group: String) -> Result<(), BrokerError> {
        if self.share_groups.contains_key(&group) {
            return self.delete_share_group(&group);
        }
        // A member that has just left may still await its response.
        self.apply_all_effects();
        let Some(state) = self.groups.get_mut(&group) else {
            return Err(BrokerError::UnknownGroup { group });
        };
        let members = state.members();
        if members > 0 {
            return Err(BrokerError::GroupNotEmpty { group, members });
        }
        state.write_tombstones(&group, &mut self.output);
        self.groups.remove(&group);
        Ok(())
    }
}
