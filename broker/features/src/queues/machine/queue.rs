//! One queue in one partition: its leader memory, and which of its messages are ready.
//!
//! The leader looks only at the messages below its *frontier*, which it advances when a worker
//! wants more. The backlog above the frontier has only a survey of bounded size. The unfinished
//! offsets below it are limited, which bounds both this memory and the log state.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::{
    FailedMessage, FailedMessageState, QueueHandOff, QueueRetentionMode,
};

use super::changes::Changes;
use super::dead_letters::DeadLetters;
use super::keys::Keys;
use super::messages::Worker;
use super::reservation::Reservation;
use super::stamp::{Scope, Stamp};
use super::survey::Survey;
use super::suspects::Suspects;
use super::{Context, Definition, GRACE_PERIOD, visibility};
use crate::cluster::{QueueId, QueueOrder, QueueRetention};
use crate::replica::queue_limits::{
    LOOK_AHEAD_MAX, REOPENED_EXTRA, UNACKED_GUARANTEED, UNACKED_SHARED_MAX,
};
use crate::replica::{OffsetSet, QueueState, Visibility};

/// How a lock reaches the next leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Durability {
    /// Only by a hand-off, or if its worker reports it.
    Memory,
    /// Through the log state.
    Stored,
    /// Through the log state, while a worker may or may not hold the message: under an earlier
    /// leader's reservation, or after its stream was suspended.
    Reserved,
}

/// A worker's hold on a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) worker: Worker,
    /// The worker from whose stream it has moved. Behind a proxy, that stream may still be open.
    pub(super) previous_worker: Option<u64>,
    pub(super) stamp: Stamp,
    pub(super) expires_at: Duration,
    /// It cannot be extended beyond this time.
    pub(super) limit_at: Duration,
    /// For how long its worker relies on a confirmation. The worker does not learn of a shorter
    /// `lock` setting, so every extension lasts at least this long.
    pub(super) reliance: Duration,
    /// Set while its worker has no stream to this leader.
    pub(super) orphan: Option<Orphan>,
    pub(super) durability: Durability,
}

/// The state of a lock whose worker has no stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Orphan {
    /// The running time at which the lock ends, unless the worker extends it.
    pub(super) until: Duration,
    pub(super) cause: Cause,
}

/// Why a worker has no stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// Its stream broke, perhaps because a message crashed it.
    Break,
    /// Its stream broke together with another worker's.
    Outage,
    /// Its stream broke between two nodes, which no message can cause.
    NodeFailure,
    /// Its stream led to the previous leader.
    HandOff,
}

/// Messages that are not delivered because a worker that the leader does not know may hold them.
#[derive(Debug, Default)]
pub(super) struct Grace {
    pub(super) offsets: OffsetSet,
    /// In running time.
    pub(super) until: Duration,
}

/// A worker's claim to the current report of lost messages.
#[derive(Debug)]
pub(super) struct ReportLock {
    pub(super) worker: Worker,
    pub(super) expires_at: Duration,
}

/// A queue's state on the leader of one partition.
///
/// Invariant: an unfinished message below `frontier` is in at most one of `ready`, `suspects`,
/// `locks`, `backoffs` and the uncommitted changes. If it is in none, it waits for its order, the
/// grace period, the relay or an operator. Only `survey`, `reservation` and `grace` may reach beyond
/// `frontier`. `invariants.rs` has the details.
#[derive(Debug)]
pub(in crate::queues) struct Queue {
    pub(super) id: QueueId,
    pub(super) definition: Definition,
    pub(super) context: Context,
    pub(super) state: QueueState,
    /// The changes of the next entry, and of the entry that is being written.
    pub(super) pending: Changes,
    pub(super) writing: Changes,
    pub(super) frontier: u64,
    pub(super) survey: Survey,
    /// Until this time, only a request makes the frontier pass over excluded offsets.
    pub(super) pass_at: Duration,
    /// May include offsets without a message, which are discovered when they are read.
    pub(super) ready: OffsetSet,
    pub(super) suspects: Suspects,
    pub(super) locks: BTreeMap<u64, Lock>,
    pub(super) reservation: Reservation,
    /// When each delayed message becomes ready.
    pub(super) backoffs: BTreeMap<u64, Duration>,
    /// No lock or backoff ends before this time.
    pub(super) next_timer: Option<Duration>,
    /// No orphaned lock ends before this running time.
    pub(super) next_orphan: Option<Duration>,
    /// The worker whose stream broke last, and when.
    pub(super) last_break: Option<(Worker, Duration)>,
    pub(super) report: Option<ReportLock>,
    pub(super) grace: Grace,
    pub(super) keys: Keys,
    /// With order by key: the messages whose keys are not known yet.
    pub(super) unscanned: OffsetSet,
    /// The full text of the reasons that were shortened to fit in the log state.
    pub(super) long_reasons: BTreeMap<u64, Arc<str>>,
    pub(super) dead_letters: DeadLetters,
    pub(super) deliveries: u64,
    /// The number of messages that workers have acknowledged to this leader.
    pub(super) handled: u64,
    /// When a worker last requested messages.
    pub(super) requested_at: Option<Duration>,
    /// Since when only workers of last resort have requested messages.
    pub(super) unclaimed_since: Option<Duration>,
    /// The highest offset that this leader has delivered.
    pub(super) newest_delivered: Option<u64>,
    /// When the queue last made progress, as `progress.rs` defines it.
    pub(super) progress_at: Option<Duration>,
    /// Whether the latest delivery since then went to a worker of last resort.
    pub(super) is_probing: bool,
    /// That of the worker that asked last.
    pub(super) job_max: Duration,
    /// Since when messages have waited without interruption.
    pub(super) backlog_since: Option<Duration>,
}

impl Queue {
    fn new(id: QueueId, definition: &Definition, state: QueueState, context: Context) -> Self {
        Self {
            id,
            definition: definition.clone(),
            context,
            dead_letters: DeadLetters::restore(state.route.as_ref()),
            state,
            pending: Changes::default(),
            writing: Changes::default(),
            frontier: 0,
            survey: Survey::default(),
            pass_at: Duration::ZERO,
            ready: OffsetSet::default(),
            suspects: Suspects::default(),
            locks: BTreeMap::new(),
            reservation: Reservation::default(),
            backoffs: BTreeMap::new(),
            next_timer: None,
            next_orphan: None,
            last_break: None,
            report: None,
            grace: Grace::default(),
            keys: Keys::default(),
            unscanned: OffsetSet::default(),
            long_reasons: BTreeMap::new(),
            deliveries: 0,
            handled: 0,
            requested_at: None,
            unclaimed_since: None,
            newest_delivered: None,
            progress_at: None,
            is_probing: false,
            job_max: Duration::ZERO,
            backlog_since: None,
        }
    }

    pub(super) fn create(
        id: QueueId,
        definition: &Definition,
        start: u64,
        context: Context,
    ) -> Self {
        let mut queue = Self::new(id, definition, QueueState::default(), context);
        queue.pending.start_offset = Some(start);
        queue.pending.retention = Some(retention_mode(definition));
        queue
    }

    /// Takes over a queue from an earlier leader.
    pub(super) fn load(
        id: QueueId,
        definition: &Definition,
        state: QueueState,
        hand_off: Option<&QueueHandOff>,
        context: Context,
    ) -> Self {
        let mut queue = Self::new(id, definition, state, context);
        if hand_off.is_none() && definition.share_group.is_none() {
            queue.start_grace_period(queue.state.unfinished(0..context.takeover.offset));
        }
        queue.rebuild();
        queue.restore_locks();
        if let Some(hand_off) = hand_off {
            queue.take_over_locks(hand_off);
        }
        queue.configure(definition);
        queue
    }

    pub(super) fn configure(&mut self, definition: &Definition) {
        let (old, new) = (&self.definition.settings, &definition.settings);
        if (&old.filter, old.is_uncommitted) != (&new.filter, new.is_uncommitted)
            || self.definition.kept != definition.kept
        {
            // What the new filter sees should not depend on when the last pass was due.
            self.pass_excluded();
            self.survey = Survey::default();
        }
        let before = std::mem::replace(&mut self.definition, definition.clone());
        if before.settings.max_deliveries != definition.settings.max_deliveries {
            self.review_suspects();
        }
        let stored = self.pending.retention.or(self.writing.retention);
        let retention = retention_mode(definition);
        if retention != stored.unwrap_or(self.state.retention) {
            self.pending.retention = Some(retention);
        }
    }

    /// Makes the next entry store the index of the current metadata, as any entry with a retention
    /// mode does. No later leader then runs the queue with older settings.
    pub(in crate::queues) fn pin_settings(&mut self) {
        self.pending.retention = Some(retention_mode(&self.definition));
    }

    pub(in crate::queues) fn definition(&self) -> &Definition {
        &self.definition
    }

    /// Returns whether the queue's starting offset is committed.
    pub(in crate::queues) fn is_started(&self) -> bool {
        self.pending.start_offset.is_none() && self.writing.start_offset.is_none()
    }

    pub(in crate::queues) fn visibility(&self) -> Visibility {
        visibility(&self.definition.settings)
    }

    pub(super) fn now(&self) -> Duration {
        self.context.now.monotonic
    }

    pub(super) fn order(&self) -> QueueOrder {
        self.definition.settings.order
    }

    pub(super) fn scope(&self) -> Scope {
        [self.context.takeover.raft_group, self.id, self.state.generation]
    }

    /// Returns the first retained offset. A new leader's log may not show a recent deletion yet.
    pub(super) fn log_start(&self) -> u64 {
        self.context.log.start_offset.max(self.state.expired_end_offset)
    }

    /// Returns the first offset that cannot be delivered yet.
    pub(super) fn visible_end(&self) -> u64 {
        match self.definition.settings.is_uncommitted {
            true => self.context.log.high_watermark,
            false => self.context.log.stable_offset,
        }
    }

    /// Returns whether a start or a seek is about to replace the state of every message.
    pub(super) fn is_moving(&self) -> bool {
        self.pending.moves_queue() || self.writing.moves_queue()
    }

    pub(super) fn is_changing(&self, offset: u64) -> bool {
        self.pending.includes(offset) || self.writing.includes(offset)
    }

    /// Returns whether the message is finished, or will be once the changes so far are committed.
    pub(super) fn is_finishing(&self, offset: u64) -> bool {
        self.state.is_finished(offset)
            || self.pending.finishes(offset)
            || self.writing.finishes(offset)
    }

    pub(super) fn failure(&self, offset: u64) -> Option<&FailedMessage> {
        self.state.failed().get(&offset)
    }

    pub(super) fn failures(&self, offset: u64) -> u32 {
        self.failure(offset).map_or(0, |failed| failed.failures)
    }

    /// Returns whether the message is stuck or on its way to the dead-letter topic.
    pub(super) fn is_exhausted(&self, offset: u64) -> bool {
        self.failure(offset).is_some_and(|failed| failed.state() != FailedMessageState::Delayed)
    }

    /// Returns the number of unfinished offsets below the frontier that are not being passed over.
    pub(super) fn unacked(&self) -> u64 {
        let reopening = self.pending.reopened + self.writing.reopened;
        let passing = self.pending.passed.len() + self.writing.passed.len();
        self.frontier.saturating_sub(self.state.finished_count().saturating_add(passing))
            + reopening
    }

    /// Returns what [`Self::unacked`] would be on a leader that took over the reservation.
    pub(super) fn unacked_or_reserved(&self) -> u64 {
        self.unacked().saturating_add(self.reservation.end_offset().saturating_sub(self.frontier))
    }

    /// Returns by how much [`Self::unacked`] may grow.
    pub(super) fn room(&self) -> u64 {
        self.room_if_waiting(self.keys.waiting())
    }

    /// Returns the room if this many messages wait for their key. Within the look-ahead, they do not
    /// count towards `unacked_max`, so that one key's backlog does not block the other keys.
    pub(super) fn room_if_waiting(&self, waiting: u64) -> u64 {
        let unacked_max = u64::from(self.definition.settings.unacked_max);
        let exempt = waiting.min(self.context.look_ahead.saturating_sub(unacked_max));
        self.room_within(unacked_max + exempt, UNACKED_SHARED_MAX)
    }

    /// Returns how many finished messages may be reopened. Messages that wait for their key cannot
    /// use up this room.
    pub(super) fn reopen_room(&self) -> u64 {
        match self.order() {
            QueueOrder::Key => self
                .room_within(LOOK_AHEAD_MAX + REOPENED_EXTRA, UNACKED_SHARED_MAX + REOPENED_EXTRA),
            QueueOrder::None | QueueOrder::Partition => self.room(),
        }
    }

    fn room_within(&self, own_max: u64, shared_max: u64) -> u64 {
        let share = shared_max.saturating_sub(self.context.unacked_elsewhere);
        share.max(UNACKED_GUARANTEED).min(own_max).saturating_sub(self.unacked())
    }

    pub(super) fn reason_bytes(&self) -> usize {
        self.state.reason_bytes() + self.pending.reason_bytes + self.writing.reason_bytes
    }

    /// Moves the frontier past `offset`, unless that would exceed the limit.
    pub(super) fn admit(&mut self, offset: u64) -> bool {
        self.admit_within(offset, self.room())
    }

    pub(super) fn admit_within(&mut self, offset: u64, room: u64) -> bool {
        let is_admitted = offset < self.frontier || offset - self.frontier < room;
        if is_admitted {
            self.advance_frontier(offset + 1);
        }
        is_admitted
    }

    pub(super) fn advance_frontier(&mut self, end: u64) {
        if end <= self.frontier {
            return;
        }
        let admitted = std::mem::replace(&mut self.frontier, end)..end;
        match self.order() {
            QueueOrder::Key => self.unscanned.insert(admitted),
            QueueOrder::None if self.grace.offsets.is_empty() => self.ready.insert(admitted),
            QueueOrder::None | QueueOrder::Partition => admitted.for_each(|it| self.offer(it)),
        }
    }

    /// Returns whether the queue's order lets the message be in flight, as far as keys are known.
    pub(super) fn is_in_order(&self, offset: u64) -> bool {
        match self.order() {
            QueueOrder::None => true,
            QueueOrder::Key => self.keys.allows(offset),
            QueueOrder::Partition => {
                self.locks.is_empty() && offset == self.state.first_unfinished()
            }
        }
    }

    /// Returns whether anything keeps the message from being ready.
    pub(super) fn is_held_back(&self, offset: u64) -> bool {
        offset >= self.frontier
            || self.locks.contains_key(&offset)
            || self.backoffs.contains_key(&offset)
            || self.grace.offsets.contains(offset)
            || self.unscanned.contains(offset)
            || self.state.is_finished(offset)
            || self.is_changing(offset)
            || self.is_exhausted(offset)
            || !self.is_in_order(offset)
    }

    /// Makes a message ready, unless anything holds it back. Each event that removes an obstacle
    /// calls this.
    pub(super) fn offer(&mut self, offset: u64) {
        match (self.is_held_back(offset), self.is_suspect(offset)) {
            (true, _) => {}
            (false, true) => self.offer_suspect(offset),
            (false, false) => self.ready.insert(offset..offset + 1),
        }
    }

    /// Returns the message that is first in the same order as `offset`, which may be that message.
    pub(super) fn first_like(&self, offset: u64) -> u64 {
        match self.order() {
            QueueOrder::None => offset,
            QueueOrder::Key => self.keys.oldest_like(offset),
            QueueOrder::Partition => self.state.first_unfinished(),
        }
    }

    pub(super) fn offer_all(&mut self) {
        self.unclaimed(0..self.frontier).ranges().flatten().for_each(|offset| self.offer(offset));
    }

    /// Takes messages out of the ready ones, until they are offered again.
    pub(super) fn hold_back(&mut self, offsets: Range<u64>) {
        self.ready.remove(offsets.clone());
        self.suspects.ready.extract_if(offsets, |_| true).for_each(drop);
    }

    /// Makes messages neither ready nor delayed.
    pub(super) fn withdraw(&mut self, offsets: Range<u64>) {
        self.hold_back(offsets.clone());
        self.backoffs.extract_if(offsets, |_, _| true).for_each(drop);
    }

    /// Returns the unfinished offsets that no worker, uncommitted change or relay is dealing with.
    pub(super) fn unclaimed(&self, bounds: Range<u64>) -> OffsetSet {
        let mut offsets = self.state.unfinished(bounds.clone());
        if !offsets.is_empty() {
            let locked = self.locks.range(bounds.clone()).map(|(offset, _)| offset);
            let claimed = locked.chain(self.dead_letters.waiting.range(bounds));
            claimed.for_each(|offset| offsets.remove(*offset..offset + 1));
            self.pending.remove_from(&mut offsets);
            self.writing.remove_from(&mut offsets);
        }
        offsets
    }

    /// Stops delivering offsets that have no message, and returns those that must be finished. They
    /// must not start above the frontier.
    pub(super) fn abandon(&mut self, offsets: Range<u64>) -> OffsetSet {
        debug_assert!(offsets.start <= self.frontier, "{offsets:?} start above the frontier");
        self.frontier = self.frontier.max(offsets.end);
        // A lock from an earlier leader cannot hold back a key that nobody will learn.
        let locked = self.locks.range(offsets.clone()).map(|(offset, _)| *offset);
        for offset in locked.filter(|it| self.unscanned.contains(*it)).collect::<Vec<_>>() {
            self.unlock(offset);
        }
        self.unscanned.remove(offsets.clone());
        let unclaimed = self.unclaimed(offsets);
        unclaimed.ranges().for_each(|range| self.withdraw(range));
        unclaimed
    }

    pub(super) fn lock(&mut self, offset: u64, lock: Lock) {
        debug_assert!(offset < self.frontier, "{offset} is locked before it is admitted");
        debug_assert!(!self.is_changing(offset), "{offset} is locked while it changes");
        debug_assert!(!self.context.is_handed_off, "{offset} is locked during a hand-off");
        self.withdraw(offset..offset + 1);
        self.occupy_order(offset);
        self.reservation.locked(offset);
        self.set_timer(lock.expires_at);
        self.next_orphan = self.next_orphan.into_iter().chain(lock.orphan.map(|it| it.until)).min();
        self.locks.insert(offset, lock);
    }

    /// Makes the messages in the same order wait for a locked one. A lock from an earlier leader may
    /// be on a later message than a reopened one that is ready.
    pub(super) fn occupy_order(&mut self, offset: u64) {
        self.keys.locked(offset);
        let first = self.first_like(offset);
        if first != offset {
            self.hold_back(first..first + 1);
        }
    }

    /// Removes a message's lock, and returns whether it had one.
    pub(super) fn unlock(&mut self, offset: u64) -> bool {
        self.keys.unlocked(offset);
        self.suspects.trials.remove(&offset);
        self.locks.remove(&offset).is_some()
    }

    pub(super) fn set_timer(&mut self, at: Duration) {
        self.next_timer = Some(self.next_timer.map_or(at, |next| next.min(at)));
    }

    pub(super) fn start_grace_period(&mut self, offsets: OffsetSet) {
        if !offsets.is_empty() {
            offsets.ranges().for_each(|range| self.grace.offsets.insert(range));
            self.grace.until = self.context.running + GRACE_PERIOD;
        }
    }
}

fn retention_mode(definition: &Definition) -> QueueRetentionMode {
    match definition.settings.retention {
        QueueRetention::Topic => QueueRetentionMode::Topic,
        QueueRetention::Hold => QueueRetentionMode::Hold,
        QueueRetention::Acknowledged => QueueRetentionMode::Acknowledged,
    }
}
