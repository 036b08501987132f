//! A group member's partitions of one topic: which events may be delivered, and what may be
//! committed and released.
//!
//! The application's stream, its deliveries and the coordinator session share this state. Nothing
//! here waits or does I/O.

mod transactional;
mod worker;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

use highwater_wire::v1;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};

use super::finished::{FinishedByPartition, FinishedOffsets};
use super::first_offsets::FirstOffsets;
use super::tracker::Tracker;
use crate::breaker::BreakerState;
use crate::consumer::queue::{ByteBudget, Command, ReadState, ReadStates, Seek};
use crate::env::NEVER;
use crate::error::ConsumeError;
use crate::types::Start;
pub(super) use transactional::{OffsetError, PreparedOffset};

/// How a member is used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Role {
    /// Whether an event is done only once a transaction has committed it, or it was skipped.
    pub(super) is_transactional: bool,
    /// Whether a worker reads it. A worker drops the waiting events of a revoked partition, so it
    /// releases the partition even if the coordinator cancels the revocation.
    pub(super) is_worker: bool,
}

/// A partition that this member owns.
#[derive(Debug)]
struct Ownership {
    /// Unique within this member, unlike the epoch, which can repeat in another cluster.
    id: u64,
    epoch: u64,
    /// `None` if the coordinator did not send it.
    topic_id: Option<Arc<str>>,
    /// The seek generation. Events requested in an earlier one are discarded.
    generation: u64,
    /// Whether events may be delivered.
    is_open: bool,
    /// The position to start from if nothing has been delivered yet.
    start: Start,
    tracker: Tracker,
    /// The last offset sent to the coordinator.
    sent: Option<i64>,
    /// The finished events that were listed with it.
    sent_finished: Option<FinishedOffsets>,
}

impl Ownership {
    /// Returns whether the coordinator was sent everything that can be committed.
    fn is_sent(&self) -> bool {
        self.sent >= self.tracker.committable() && self.sent_finished == self.tracker.finished()
    }

    /// Returns whether the partition is being revoked and none of its events is being handled.
    fn is_idle(&self) -> bool {
        !self.is_open && self.tracker.handling() == 0
    }
}

#[derive(Debug, Default)]
struct State {
    owned: BTreeMap<u32, Ownership>,
    /// The epoch at which each partition was released. Assignments up to that epoch are stale.
    /// Cleared when the cluster changes, because epochs restart.
    released: BTreeMap<u32, u64>,
    /// Released partitions that the coordinator still assigns to this member. The release may have
    /// been lost with the previous coordinator.
    unconfirmed_releases: BTreeMap<u32, u64>,
    /// The state of offsets that are committed in transactions.
    transactions: transactional::Commits,
    last_generation: u64,
    /// The total number of events in all trackers.
    unacked: usize,
    /// Increases whenever the application receives or finishes an event.
    progress: u64,
    /// The tracker entry of the current [`Run`].
    run: Option<DeliveryId>,
    extend_ms: u32,
    /// Whether the application has disabled the progress timeout.
    is_progress_timeout_disabled: bool,
    errors: VecDeque<ConsumeError>,
    has_ended: bool,
    waker: Option<Waker>,
}

impl State {
    /// Removes a partition.
    fn remove_partition(&mut self, partition: u32) {
        if let Some(ownership) = self.owned.remove(&partition) {
            self.unacked -= ownership.tracker.unacked();
        }
    }

    /// Updates a partition's tracker, if the delivery's ownership is still current.
    /// Returns true if the partition can now be released.
    fn track(&mut self, delivery: DeliveryId, update: impl FnOnce(&mut Tracker)) -> bool {
        let ownership = self
            .owned
            .get_mut(&delivery.partition)
            .filter(|ownership| ownership.id == delivery.ownership_id);
        let Some(ownership) = ownership else { return false };
        self.unacked -= ownership.tracker.unacked();
        update(&mut ownership.tracker);
        self.unacked += ownership.tracker.unacked();
        ownership.is_idle()
    }

    /// Decides what the stream yields next, and registers the waker for changes.
    fn next(&mut self, unacked_events_max: usize, waker: &Waker) -> Next {
        if let Some(error) = self.errors.pop_front() {
            return Next::Error(error);
        }
        if self.has_ended {
            return Next::End;
        }
        if !self.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            self.waker = Some(waker.clone());
        }
        if self.unacked < unacked_events_max { Next::Event } else { Next::Wait }
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// A sequence of consecutive events of one partition, delivered without explicit acknowledgements:
/// each event is done when the application requests the next.
///
/// The tracker holds a single entry for the whole run, because locking for each event would cost
/// more than the rest of its delivery.
#[derive(Debug)]
struct Run {
    /// The offset of the last event delivered. All earlier ones are done.
    last: AtomicI64,
    /// An offset that the application marked as done before requesting the next event.
    marked_done: AtomicI64,
    /// Set if there is no current run, or if the state has changed and must be checked under the
    /// lock before the next delivery.
    is_interrupted: AtomicBool,
}

impl Run {
    /// Returns the offset after the last event that is done.
    fn committable_offset(&self) -> i64 {
        let last = self.last.load(SeqCst);
        if self.marked_done.load(SeqCst) == last { last + 1 } else { last }
    }
}

/// The shared state of a group member.
///
/// Invariants: an event is delivered only while its partition is owned and not being revoked, and
/// nothing is committed for a partition after its release.
#[derive(Debug)]
pub(crate) struct Membership {
    topic: Arc<str>,
    /// The start position of partitions without a committed offset.
    start: Start,
    /// The limit on tracked events: those that are not done, plus finished ones that cannot be
    /// committed because an earlier event is not done.
    unacked_events_max: usize,
    /// Replaces `start`, if the member commits it.
    first_offsets: Option<FirstOffsets>,
    role: Role,
    state: Mutex<State>,
    run: Run,
    /// Whether the session already knows of uncommitted offsets, and will collect them after its
    /// commit interval.
    is_session_notified: AtomicBool,
    commands: mpsc::UnboundedSender<Command>,
    read_states: ReadStates,
    budget: Arc<ByteBudget>,
    /// The partitions are reported as paused while this breaker is not closed.
    breaker: OnceLock<watch::Receiver<BreakerState>>,
    /// Notifies the session of offsets to commit or partitions to release.
    pub(super) changed: Arc<Notify>,
    /// Notified whenever a partition is revoked, lost or rewound.
    stopped_reading: Notify,
}

/// The next action of the application's stream.
#[derive(Debug)]
pub(super) enum Next {
    /// Yield an event, once one is available.
    Event,
    /// Yield this error.
    Error(ConsumeError),
    /// Wait, because `unacked_events_max` is reached.
    Wait,
    /// End the stream.
    End,
}

/// One event, or a batch of events, received for a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReceivedRange {
    pub(super) partition: u32,
    /// The seek generation in which they were requested.
    pub(super) generation: u64,
    /// The first and last offset, inclusive.
    pub(super) first: i64,
    pub(super) last: i64,
    pub(super) events: usize,
}

/// Identifies a delivered event, batch or run by its first offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DeliveryId {
    pub(super) partition: u32,
    /// The id of the partition's [`Ownership`] at the time of delivery.
    pub(super) ownership_id: u64,
    pub(super) first: i64,
}

/// The offsets of one commit.
pub(super) type Offsets = Vec<v1::OwnedOffset>;

impl Membership {
    pub(super) fn new(
        topic: Arc<str>,
        start: Start,
        unacked_events_max: usize,
        commands: mpsc::UnboundedSender<Command>,
        read_states: ReadStates,
        budget: Arc<ByteBudget>,
    ) -> Self {
        let (state, is_session_notified, breaker, changed) = Default::default();
        let run = Run {
            last: AtomicI64::new(0),
            marked_done: AtomicI64::new(-1),
            is_interrupted: AtomicBool::new(true),
        };
        Self {
            topic,
            start,
            unacked_events_max,
            first_offsets: None,
            role: Role::default(),
            state,
            run,
            is_session_notified,
            commands,
            read_states,
            budget,
            breaker,
            changed,
            stopped_reading: Notify::new(),
        }
    }

    /// Makes this one of a session's topics, which share `changed`.
    pub(super) fn in_session(
        self,
        role: Role,
        first_offsets: Option<FirstOffsets>,
        changed: Arc<Notify>,
    ) -> Self {
        Self { role, first_offsets, changed, ..self }
    }

    pub(super) fn topic(&self) -> &str {
        &self.topic
    }

    /// Returns the offset that this member must commit to fix where a partition starts.
    pub(super) fn first_offset(&self, assigned: &v1::AssignedPartition) -> Option<i64> {
        self.first_offsets.as_ref()?.get(assigned).filter(|_| assigned.committed_offset.is_none())
    }

    /// Applies an assignment from the coordinator.
    pub(super) fn apply_assignment(&self, assigned: &[v1::AssignedPartition]) {
        self.take_over(assigned, &mut FinishedByPartition::new());
    }

    /// Applies an assignment, with the events that the previous owners have finished.
    pub(super) fn take_over(
        &self,
        assigned: &[v1::AssignedPartition],
        finished: &mut FinishedByPartition,
    ) {
        let for_topic = assigned.iter().filter(|assignment| assignment.topic == *self.topic);
        let assignments: BTreeMap<u32, &v1::AssignedPartition> =
            for_topic.map(|assignment| (assignment.partition, assignment)).collect();
        let mut state = self.state.lock();
        self.run.is_interrupted.store(true, SeqCst);
        let run = state.run;
        state.unconfirmed_releases.clear();
        // A different topic id means a different partition, whatever the epoch.
        let is_lost = |partition: &u32, ownership: &Ownership| {
            assignments.get(partition).is_none_or(|assignment| {
                assignment.epoch != ownership.epoch
                    || (!assignment.topic_id.is_empty()
                        && ownership
                            .topic_id
                            .as_deref()
                            .is_some_and(|id| id != assignment.topic_id))
            })
        };
        let lost =
            state.owned.iter().filter(|(partition, ownership)| is_lost(partition, ownership));
        let lost: Vec<u32> = lost.map(|(partition, _)| *partition).collect();
        for partition in lost {
            state.remove_partition(partition);
            self.stop_reading(partition);
        }
        for (partition, assignment) in assignments {
            if state.released.get(&partition).is_some_and(|epoch| *epoch >= assignment.epoch) {
                // Release it again. Usually the first release is still in flight, and a second one
                // is harmless. But if the first was lost, the partition would go unread for as long
                // as this member lives.
                state.unconfirmed_releases.insert(partition, assignment.epoch);
                continue;
            }
            state.last_generation += 1;
            let generation = state.last_generation;
            let committed = assignment.committed_offset.max(state.transactions.offset(assignment));
            let may_open = !(self.role.is_worker && state.owned.contains_key(&partition));
            let ownership = state.owned.entry(partition).or_insert_with(|| {
                let mut tracker = Tracker::default();
                if let Some(first) = self.first_offset(assignment) {
                    tracker.skip_to(committed.unwrap_or(first));
                }
                if let Some(finished) = finished.remove(&(assignment.topic.clone(), partition)) {
                    tracker.inherit(finished);
                }
                Ownership {
                    id: generation,
                    epoch: assignment.epoch,
                    topic_id: (!assignment.topic_id.is_empty())
                        .then(|| Arc::from(&*assignment.topic_id)),
                    generation,
                    is_open: false,
                    start: committed.map_or(self.start, Start::Offset),
                    tracker,
                    sent: assignment.committed_offset,
                    sent_finished: None,
                }
            });
            if ownership.is_open && assignment.is_wanted_back {
                ownership.is_open = false;
                self.stop_reading(partition);
            } else if !ownership.is_open && !assignment.is_wanted_back && may_open {
                ownership.is_open = true;
                ownership.generation = generation;
                let run = run
                    .filter(|run| (run.partition, run.ownership_id) == (partition, ownership.id));
                let after_run = run.map(|_| self.run.last.load(SeqCst) + 1);
                let position = after_run.or(ownership.tracker.position());
                let start = position.map_or(ownership.start, Start::Offset);
                self.start_reading(partition, ownership.topic_id.clone(), start, generation);
            }
        }
        // Removing partitions may have brought `unacked` below the limit.
        state.wake();
        drop(state);
        self.changed.notify_one();
    }

    /// Drops every partition, because the membership has ended.
    pub(super) fn drop_all_partitions(&self) {
        self.apply_assignment(&[]);
    }

    /// Forgets all partition state, because the coordinator belongs to another cluster.
    pub(super) fn reset_for_new_cluster(&self) {
        self.drop_all_partitions();
        self.state.lock().released.clear();
    }

    fn start_reading(
        &self,
        partition: u32,
        topic_id: Option<Arc<str>>,
        to: Start,
        generation: u64,
    ) {
        let position = match to {
            Start::Offset(offset) => Some(offset),
            Start::Earliest | Start::Latest | Start::Timestamp(_) => None,
        };
        let read_state = ReadState { position, generation, ..ReadState::default() };
        self.read_states.lock().insert(partition, read_state);
        // The driver lives as long as the application's stream.
        _ = self.commands.send(Command::Seek(Seek { partition, to, generation, topic_id }));
    }

    fn stop_reading(&self, partition: u32) {
        self.read_states.lock().remove(&partition);
        _ = self.commands.send(Command::RemovePartition(partition));
        self.stopped_reading.notify_waiters();
    }

    /// Restarts a partition at its earliest event, because the group's position is no longer in the
    /// log. Commits the log start if it is known, since no further event may follow.
    pub(super) fn restart_at_log_start(&self, partition: u32, log_start: Option<i64>) {
        let generation =
            self.restart(partition, |_| log_start.map_or(Start::Earliest, Start::Offset));
        if let Some((generation, log_start)) = generation.zip(log_start) {
            self.skip_to(partition, generation, log_start);
        }
    }

    /// Restarts a truncated partition at `truncated_to`, or at an earlier event that is not done.
    pub(super) fn rewind(&self, partition: u32, truncated_to: i64) {
        self.restart(partition, |ownership| {
            Start::Offset(ownership.tracker.committable().unwrap_or(i64::MAX).min(truncated_to))
        });
    }

    /// Returns the partition's new generation, or `None` if the member no longer reads it.
    fn restart(&self, partition: u32, start: impl FnOnce(&Ownership) -> Start) -> Option<u64> {
        let mut state = self.state.lock();
        let ownership = state.owned.get(&partition).filter(|ownership| ownership.is_open)?;
        let start = start(ownership);
        state.transactions.forget(partition);
        self.reposition(&mut state, partition, start);
        Some(state.last_generation)
    }

    /// Forgets a partition's deliveries, and continues at `start`.
    fn reposition(&self, state: &mut State, partition: u32, start: Start) {
        state.last_generation += 1;
        let generation = state.last_generation;
        let Some(ownership) = state.owned.get_mut(&partition) else { return };
        // Offsets may be delivered again, so use a new id: acknowledgements from before the restart
        // must not apply to the new deliveries.
        (ownership.id, ownership.generation, ownership.start) = (generation, generation, start);
        state.unacked -= std::mem::take(&mut ownership.tracker).unacked();
        ownership.sent_finished = None;
        if ownership.is_open {
            self.stop_reading(partition);
            self.start_reading(partition, ownership.topic_id.clone(), start, generation);
        }
    }

    /// Marks the previous delivery `done`, decides what the stream yields next, and registers the
    /// waker for changes.
    pub(super) fn next(&self, done: Option<DeliveryId>, waker: &Waker) -> Next {
        let mut state = self.state.lock();
        let must_notify = done.is_some_and(|done| self.record_done(&mut state, done));
        let next = state.next(self.unacked_events_max, waker);
        drop(state);
        self.notify_session(must_notify);
        next
    }

    /// Records the delivery of `range`, optionally as the start of a run. Returns `None` if it
    /// must be discarded.
    pub(super) fn deliver(&self, range: ReceivedRange, begins_run: bool) -> Option<DeliveryId> {
        let ReceivedRange { partition, generation, first, last, events } = range;
        let mut state = self.state.lock();
        let ownership = state.owned.get_mut(&partition)?;
        if !ownership.is_open || ownership.generation != generation {
            return None;
        }
        let delivery = DeliveryId { partition, ownership_id: ownership.id, first };
        let is_finished = ownership.tracker.is_inherited(first);
        state.track(delivery, |tracker| tracker.delivered(first, last, events));
        if is_finished {
            self.notify_session(self.record_done(&mut state, delivery));
            return None;
        }
        state.progress += 1;
        if begins_run {
            state.run = Some(delivery);
            self.run.marked_done.store(-1, SeqCst);
            self.run.last.store(last, SeqCst);
            self.run.is_interrupted.store(false, SeqCst);
        }
        Some(delivery)
    }

    /// Records that a partition has no further events before `position`. Committing it keeps the
    /// group's offset valid when retention deletes the markers in between.
    pub(super) fn skip_to(&self, partition: u32, generation: u64, position: i64) {
        let mut state = self.state.lock();
        let Some(ownership) = state.owned.get_mut(&partition) else { return };
        if ownership.is_open && ownership.generation == generation {
            ownership.tracker.skip_to(position);
            let must_notify = self.is_first_change();
            drop(state);
            self.notify_session(must_notify);
        }
    }

    /// Returns whether the run's next event may be delivered without taking the lock.
    pub(super) fn can_extend_run(&self) -> bool {
        !self.run.is_interrupted.load(SeqCst)
    }

    /// Extends the run to the event at `offset`.
    pub(super) fn extend_run(&self, offset: i64) {
        self.run.last.store(offset, SeqCst);
        if !self.is_session_notified.load(SeqCst) {
            self.notify_session(self.is_first_change());
        }
    }

    /// Marks a delivery as done.
    pub(super) fn done(&self, delivery: DeliveryId) {
        let mut state = self.state.lock();
        let was_full = state.unacked >= self.unacked_events_max;
        let must_notify = self.record_done(&mut state, delivery);
        if was_full && state.unacked < self.unacked_events_max {
            state.wake();
        }
        drop(state);
        self.notify_session(must_notify);
    }

    /// Marks the latest delivery as done before the application requests the next.
    pub(super) fn mark_last_done(&self, delivery: DeliveryId) {
        let state = self.state.lock();
        if state.run == Some(delivery) {
            self.run.marked_done.store(self.run.last.load(SeqCst), SeqCst);
            return;
        }
        drop(state);
        self.done(delivery);
    }

    /// Returns the topic id of a delivery, if the coordinator sent it and the partition is still
    /// owned.
    pub(super) fn topic_id(&self, delivery: DeliveryId) -> Option<Arc<str>> {
        let state = self.state.lock();
        state
            .owned
            .get(&delivery.partition)
            .filter(|ownership| ownership.id == delivery.ownership_id)?
            .topic_id
            .clone()
    }

    /// Returns whether the delivery's ownership is still current.
    pub(super) fn is_owned(&self, delivery: DeliveryId) -> bool {
        self.state
            .lock()
            .owned
            .get(&delivery.partition)
            .is_some_and(|ownership| ownership.id == delivery.ownership_id)
    }

    /// Records that a delivery was dropped without an acknowledgement.
    pub(super) fn dropped(&self, delivery: DeliveryId) {
        let mut state = self.state.lock();
        let is_releasable = state.track(delivery, |tracker| tracker.dropped(delivery.first));
        let must_notify = is_releasable | self.is_first_change();
        drop(state);
        self.notify_session(must_notify);
    }

    /// Marks a delivery, or a whole run, as done. Returns true if the session must be notified.
    fn record_done(&self, state: &mut State, delivery: DeliveryId) -> bool {
        let run = state.run.take_if(|run| *run == delivery);
        let last = run.map(|_| self.run.last.load(SeqCst));
        if last.is_some() {
            self.run.is_interrupted.store(true, SeqCst);
        }
        state.progress += 1 + last.map_or(0, |last| last.abs_diff(delivery.first));
        let is_releasable = state.track(delivery, |tracker| {
            if let Some(last) = last {
                tracker.extend(delivery.first, last);
            }
            tracker.done(delivery.first);
        });
        is_releasable | self.is_first_change()
    }

    /// Returns true for the first change since the session last collected offsets.
    fn is_first_change(&self) -> bool {
        !self.is_session_notified.swap(true, SeqCst)
    }

    /// Wakes the session if needed. Waking it for every event would cost more than the rest of the
    /// delivery.
    fn notify_session(&self, must_notify: bool) {
        if must_notify {
            self.changed.notify_one();
        }
    }

    /// Returns the committable offsets that have not been sent, and marks them as sent.
    pub(super) fn take_commit(&self) -> Offsets {
        let mut state = self.state.lock();
        // Cleared before the run is read, so that a later delivery notifies the session again.
        self.is_session_notified.store(false, SeqCst);
        let mut offsets = Vec::new();
        let State { owned, run, transactions, .. } = &mut *state;
        for (partition, ownership) in owned {
            // The coordinator would reject an offset below that of the transaction.
            if transactions.is_in_flight(*partition) {
                continue;
            }
            let Some(offset) = ownership.tracker.committable() else { continue };
            let is_run = *run
                == Some(DeliveryId {
                    partition: *partition,
                    ownership_id: ownership.id,
                    first: offset,
                });
            let offset = if is_run { self.run.committable_offset() } else { offset };
            let finished = ownership.tracker.finished();
            if ownership.sent >= Some(offset) && ownership.sent_finished == finished {
                continue;
            }
            let metadata = finished.as_ref().map(|it| it.encode(offset)).unwrap_or_default();
            (ownership.sent, ownership.sent_finished) = (Some(offset), finished);
            let partition = Some(self.owned_partition(*partition, ownership.epoch));
            offsets.push(v1::OwnedOffset { partition, offset, metadata });
        }
        offsets
    }

    /// Marks all offsets as unsent, because a commit may have been lost.
    pub(super) fn mark_unsent(&self) {
        for ownership in self.state.lock().owned.values_mut() {
            ownership.sent = None;
        }
        // Resend them even if no more events are done.
        self.changed.notify_one();
    }

    /// Releases and returns the revoked partitions that have no event being handled, plus earlier
    /// releases that the coordinator has not confirmed.
    pub(super) fn take_released(&self) -> Vec<v1::OwnedPartition> {
        let mut state = self.state.lock();
        // A partition's final offset must be sent before its release.
        let releasable = state.owned.iter().filter(|(_, it)| it.is_idle() && it.is_sent());
        let releasable: Vec<(u32, u64)> =
            releasable.map(|(partition, ownership)| (*partition, ownership.epoch)).collect();
        for (partition, epoch) in &releasable {
            state.remove_partition(*partition);
            state.released.insert(*partition, *epoch);
        }
        if !releasable.is_empty() {
            // Their dropped events no longer count towards the stream's limit.
            state.wake();
        }
        let unconfirmed_releases = std::mem::take(&mut state.unconfirmed_releases);
        let all = releasable.into_iter().chain(unconfirmed_releases);
        all.map(|(partition, epoch)| self.owned_partition(partition, epoch)).collect()
    }

    /// Returns whether a partition is ready for release.
    pub(super) fn can_release(&self) -> bool {
        let state = self.state.lock();
        !state.unconfirmed_releases.is_empty() || state.owned.values().any(Ownership::is_idle)
    }

    /// Stops delivering events.
    pub(super) fn stop_delivery(&self) {
        let mut state = self.state.lock();
        self.run.is_interrupted.store(true, SeqCst);
        for (partition, ownership) in &mut state.owned {
            if std::mem::take(&mut ownership.is_open) {
                self.stop_reading(*partition);
            }
        }
    }

    fn owned_partition(&self, partition: u32, epoch: u64) -> v1::OwnedPartition {
        v1::OwnedPartition { topic: self.topic.to_string(), partition, epoch }
    }

    /// Returns the partitions whose events are being delivered.
    pub(super) fn partitions(&self) -> Vec<u32> {
        let state = self.state.lock();
        state
            .owned
            .iter()
            .filter(|(_, ownership)| ownership.is_open)
            .map(|(partition, _)| *partition)
            .collect()
    }

    /// Returns the progress counter, and whether the member is exempt from the progress timeout
    /// because it is idle or has disabled it.
    pub(super) fn progress(&self) -> (u64, bool) {
        let state = self.state.lock();
        let is_handling = state.owned.values().any(|ownership| ownership.tracker.handling() > 0);
        let run_progress =
            state.run.map_or(0, |run| self.run.last.load(SeqCst).abs_diff(run.first));
        let is_idle = !is_handling && !self.budget.has_buffered_bytes();
        (state.progress + run_progress, is_idle || state.is_progress_timeout_disabled)
    }

    /// Reports the partitions as paused whenever this breaker is not closed.
    pub(super) fn report_pauses_from(&self, breaker: watch::Receiver<BreakerState>) {
        // A member has at most one breaker.
        _ = self.breaker.set(breaker);
    }

    fn is_paused(&self) -> bool {
        self.breaker.get().is_some_and(|breaker| *breaker.borrow() != BreakerState::Closed)
    }

    /// Requests an extension of the progress timeout. [`NEVER`] disables the timeout.
    pub(super) fn extend(&self, time: Duration) {
        let mut state = self.state.lock();
        state.is_progress_timeout_disabled |= time >= NEVER;
        state.extend_ms = state.extend_ms.max(u32::try_from(time.as_millis()).unwrap_or(u32::MAX));
        drop(state);
        self.changed.notify_one();
    }

    /// Returns whether an extension is waiting to be sent.
    pub(super) fn has_pending_extension(&self) -> bool {
        self.state.lock().extend_ms > 0
    }

    pub(super) fn take_extension(&self) -> u32 {
        std::mem::take(&mut self.state.lock().extend_ms)
    }

    /// Returns each partition's activity, for the next heartbeat.
    pub(super) fn reports(&self) -> Vec<v1::PartitionReport> {
        use v1::MemberActivity as Activity;
        let state = self.state.lock();
        let read_states = self.read_states.lock();
        let (has_buffered, is_paused) = (self.budget.has_buffered_bytes(), self.is_paused());
        let report = |partition: &u32| {
            let read_state = read_states.get(partition).copied().unwrap_or_default();
            let activity = match (read_state.position, read_state.high_watermark) {
                _ if read_state.has_ended => Activity::RetentionPassed,
                _ if is_paused => Activity::Paused,
                (_, None) => Activity::NoLeader,
                (Some(position), Some(high_watermark)) if position >= high_watermark => {
                    Activity::CaughtUp
                }
                _ if has_buffered => Activity::OutOfCredit,
                _ => Activity::Reading,
            };
            let (topic, partition) = (self.topic.to_string(), *partition);
            v1::PartitionReport { topic, partition, activity: activity.into() }
        };
        state.owned.keys().map(report).collect()
    }

    /// Queues an error for the application.
    pub(super) fn report_error(&self, error: ConsumeError) {
        let mut state = self.state.lock();
        // If the queue is full, the new error replaces the last one.
        state.errors.truncate(ERRORS_MAX - 1);
        state.errors.push_back(error);
        self.run.is_interrupted.store(true, SeqCst);
        state.wake();
    }

    /// Ends the application's stream.
    pub(super) fn end(&self) {
        let mut state = self.state.lock();
        state.has_ended = true;
        self.run.is_interrupted.store(true, SeqCst);
        state.wake();
    }
}

/// The most errors queued for the application.
const ERRORS_MAX: usize = 16;

#[cfg(test)]
mod tests;
