//! Ends and extends locks: by a worker's action, or by time.

use std::ops::Range;
use std::time::Duration;

use highwater_wire::internal::{FailedMessage, FailedMessageState};

use super::LOCK_RELIANCE;
use super::messages::{Action, Outcome, Receipt, Settlement, Worker, WorkerKind, shortened};
use super::queue::{Cause, Durability, Queue};
use super::stamp::Stamp;
use super::suspects::LOST_WORKERS_MAX;
use crate::backoff::Backoff;
use crate::cluster::{OnFailure, QUEUE_DELAYS, QueueOrder};

const OUTAGE_REASON: &str = "a node or the network failed during its delivery";

/// Longer reasons are shortened.
pub(super) const REASON_BYTES_MAX: usize = 1_024;
/// A stored reason takes at most this fraction of the space that is left for reasons.
const REASON_ROOM_DIVISOR: usize = 128;

/// Why a delivery failed.
#[derive(Clone, Copy)]
pub(super) enum Failure<'a> {
    Retried { delay: Option<Duration>, reason: &'a str },
    Rejected { reason: &'a str },
    LockExpired { kind: WorkerKind },
    Abandoned { reason: &'a str },
    WorkerLost,
    Outage,
}

impl Queue {
    /// Applies the actions in order, and returns one outcome for each receipt.
    pub(in crate::queues) fn settle(
        &mut self,
        worker: &Worker,
        settlements: &[Settlement],
    ) -> Vec<Outcome> {
        let receipts = settlements.iter().flat_map(|settlement| {
            settlement.receipts.iter().map(|receipt| (&settlement.action, *receipt))
        });
        let held = self.locks.len();
        let outcomes = receipts.map(|(action, it)| self.settle_one(worker, action, it)).collect();
        if self.stores_locks_of(worker) && self.locks.len() < held {
            self.reservation.settled(self.now(), held - self.locks.len());
        }
        outcomes
    }

    fn settle_one(&mut self, worker: &Worker, action: &Action, receipt: Receipt) -> Outcome {
        let Receipt { offset, delivery_id, generation } = receipt;
        if self.is_report(receipt) {
            return self.settle_report(action, offset);
        }
        let is_current = generation == self.state.generation && !self.is_moving();
        let Some(stamp) = Stamp::of(delivery_id, self.scope(), offset).filter(|_| is_current)
        else {
            return Outcome::Stale;
        };
        if !stamp.has_epoch(self.context.takeover.leader_epoch) {
            self.claim_reserved(offset, stamp);
        }
        let lock = self.locks.get(&offset);
        let is_valid = match (action, lock) {
            (_, Some(lock)) if lock.stamp == stamp => {
                let has_moved = worker.has_stream() && lock.previous_worker == Some(worker.id);
                !has_moved || matches!(action, Action::Acknowledge)
            }
            (Action::Acknowledge, Some(lock)) => lock.worker.is(worker),
            (Action::Acknowledge, None) if self.is_finishing(offset) => return Outcome::Done,
            (Action::Acknowledge, None) => self.admit_delivered(offset),
            _ => self.adopt(worker, offset, stamp),
        };
        if is_valid { self.act(worker, action, offset) } else { Outcome::Stale }
    }

    /// Admits a message that an earlier leader may have delivered.
    fn admit_delivered(&mut self, offset: u64) -> bool {
        // The keys before it are not known yet, so all of those messages may be waiting.
        let waiting = if self.order() == QueueOrder::Key { u64::MAX } else { 0 };
        offset < self.frontier.max(self.context.takeover.offset)
            && self.admit_within(offset, self.room_if_waiting(waiting))
    }

    /// Restores a lock that an earlier leader granted, unless it is known to have ended.
    fn adopt(&mut self, worker: &Worker, offset: u64, stamp: Stamp) -> bool {
        let is_free = match self.locks.get(&offset) {
            Some(lock) => self.is_disputable(offset, lock.stamp) && lock.stamp.0 < stamp.0,
            None => self.is_in_order(offset),
        };
        let is_adopted = is_free
            && !stamp.has_epoch(self.context.takeover.leader_epoch)
            && stamp.has_failures(self.failures(offset))
            && !self.state.is_finished(offset)
            && !self.is_changing(offset)
            && !self.is_exhausted(offset)
            && self.admit_delivered(offset);
        if is_adopted {
            // The setting under which the lock was granted is unknown.
            self.lock(offset, self.new_lock(worker, stamp, LOCK_RELIANCE));
        }
        is_adopted
    }

    /// Returns whether another worker may hold a newer lock that it has not reported yet. A leader
    /// stores a failure before it redelivers a message that it has locked. But it redelivers without
    /// a trace those that earlier leaders locked, and an operator can reset the count of failures.
    pub(super) fn is_disputable(&self, offset: u64, stamp: Stamp) -> bool {
        self.grace.offsets.contains(offset)
            && self.locks.get(&offset).is_none_or(|lock| lock.durability == Durability::Memory)
            && !(stamp.has_epoch(self.context.takeover.previous_epoch)
                && stamp.has_resets(self.state.resets))
    }

    /// Applies a share group member's actions. Returns false, and changes nothing, if the member
    /// does not hold one of the offsets from the ack floor on.
    pub(in crate::queues) fn settle_ranges(
        &mut self,
        worker: &Worker,
        ranges: &[(Range<u64>, Action)],
    ) -> bool {
        let floor = self.ack_floor();
        let (mut held, mut previous_end) = (Vec::new(), 0);
        for (range, action) in ranges {
            if range.is_empty() || range.start < std::mem::replace(&mut previous_end, range.end) {
                return false;
            }
            let mut missing = range.end.saturating_sub(range.start.max(floor));
            for (offset, _) in self.locks.range(range.clone()).filter(|it| it.1.worker.is(worker)) {
                missing -= u64::from(*offset >= floor);
                held.push((*offset, action));
            }
            if missing > 0 {
                return false;
            }
        }
        for (offset, action) in held {
            self.act(worker, action, offset);
        }
        true
    }

    fn act(&mut self, worker: &Worker, action: &Action, offset: u64) -> Outcome {
        // A node retries a probe in place of its client.
        if matches!(action, Action::Acknowledge | Action::Reject { .. })
            || (matches!(action, Action::Retry { .. }) && !self.is_probing)
        {
            self.record_progress();
        }
        match action {
            Action::Acknowledge => {
                if self.is_suspect(offset) {
                    self.acquit();
                }
                self.handled += 1;
                self.acknowledge(offset);
            }
            Action::Retry { delay, reason } => {
                self.fail(offset, Failure::Retried { delay: *delay, reason });
            }
            Action::Reject { reason } => self.fail(offset, Failure::Rejected { reason }),
            Action::Release { delay } => self.release(offset, *delay),
            Action::Abandon { reason } => self.fail(offset, Failure::Abandoned { reason }),
            Action::Suspend => self.suspend(offset),
            Action::Extend => return self.extend(worker, offset),
        }
        Outcome::Done
    }

    pub(super) fn acknowledge(&mut self, offset: u64) {
        debug_assert!(offset < self.frontier, "{offset} is finished before it is admitted");
        debug_assert!(!self.is_finishing(offset), "{offset} is finished twice");
        self.detach(offset);
        self.pending.acknowledged.insert(offset..offset + 1);
    }

    /// Takes a message from whatever deals with it, before its new state is stored.
    fn detach(&mut self, offset: u64) {
        if self.unlock(offset) {
            self.pending.unlocked += 1;
        } else {
            self.withdraw(offset..offset + 1);
            self.dead_letters.waiting.remove(&offset);
        }
    }

    fn extend(&mut self, worker: &Worker, offset: u64) -> Outcome {
        debug_assert!(!self.context.is_handed_off, "{offset} is extended during a hand-off");
        self.continue_trial(offset);
        let (now, duration) = (self.now(), self.definition.settings.lock);
        let Some(lock) = self.locks.get_mut(&offset) else { return Outcome::Stale };
        let duration = duration.max(lock.reliance);
        if lock.worker.has_stream() && worker.has_stream() && !lock.worker.is(worker) {
            lock.previous_worker = Some(lock.worker.id);
        }
        // Only the request that received the message carried the name that its worker chose.
        if (lock.worker.kind, worker.kind) != (WorkerKind::Request, WorkerKind::Request) {
            lock.worker.clone_from(worker);
        }
        lock.orphan = None;
        lock.expires_at = lock.expires_at.max(lock.limit_at.min(now + duration));
        let (stamp, expires_at) = (lock.stamp, lock.expires_at);
        if expires_at < now + duration.min(LOCK_RELIANCE) {
            // It reaches `lock_max` before the worker would stop relying on a confirmation.
            Outcome::Stale
        } else if self.is_disputable(offset, stamp) {
            Outcome::Unconfirmed
        } else {
            match self.stores_locks_of(worker) {
                true => self.store_before_response(offset),
                false => self.set_durability(offset, Durability::Memory),
            }
            Outcome::Done
        }
    }

    /// Keeps a lock for a worker that has no stream for the moment. Like a reservation, it is
    /// stored, and nothing is known to have gone wrong if it expires.
    fn suspend(&mut self, offset: u64) {
        let (now, duration) = (self.now(), self.definition.settings.lock);
        let Some(lock) = self.locks.get_mut(&offset) else { return };
        lock.worker = Worker::request(&lock.worker.name);
        (lock.orphan, lock.reliance) = (None, duration.max(lock.reliance));
        lock.expires_at = lock.expires_at.max(lock.limit_at.min(now + duration));
        self.set_durability(offset, Durability::Reserved);
    }

    pub(super) fn release(&mut self, offset: u64, delay: Duration) {
        debug_assert!(self.locks.contains_key(&offset), "{offset} is released without a lock");
        if delay.is_zero() {
            if self.may_have_stored_lock(offset) {
                // Until this commits, a new leader would prefer that lock to the next worker's.
                self.pending.locks.insert(offset..offset + 1);
                self.pending.released.insert(offset..offset + 1);
            }
            self.unlock(offset);
            return self.offer(self.first_like(offset));
        }
        let before = self.failure(offset).cloned().unwrap_or_default();
        let reason = self.reason(offset).to_owned();
        self.store_failure(FailedMessage { offset, delay_ms: delay_ms(delay), ..before }, &reason);
    }

    pub(super) fn fail(&mut self, offset: u64, failure: Failure<'_>) {
        debug_assert!(self.locks.contains_key(&offset), "{offset} fails without a lock");
        let is_outage = matches!(failure, Failure::Outage);
        if self.is_suspect(offset) && !is_outage {
            self.suspects.successes = 0;
        }
        let failures = self.failures(offset).saturating_add(1);
        // An expired lock is the only sign that a worker hangs, or that one without a stream is gone.
        let is_lost = matches!(
            failure,
            Failure::WorkerLost
                | Failure::Abandoned { .. }
                | Failure::LockExpired { kind: WorkerKind::Request | WorkerKind::Stream }
        );
        let (is_exhausted, crash_delay) = match failure {
            _ if is_lost => self.judge_crash(offset, failures),
            Failure::Rejected { .. } => (true, Duration::ZERO),
            _ => (!is_outage && failures >= self.deliveries_max(offset), Duration::ZERO),
        };
        let settings = &self.definition.settings;
        let (delay, reason) = match failure {
            Failure::Retried { delay, reason } => {
                let backoff = Backoff::new(settings.backoff, settings.backoff_max);
                (delay.unwrap_or(backoff.delay_after(failures)), reason)
            }
            Failure::Rejected { reason } => (Duration::ZERO, reason),
            Failure::LockExpired { .. } => (crash_delay, "the lock expired"),
            Failure::Abandoned { reason } => (crash_delay, reason),
            Failure::WorkerLost => (crash_delay, "the worker disconnected"),
            Failure::Outage => (Duration::ZERO, OUTAGE_REASON),
        };
        let (state, delay) = match settings.on_failure {
            _ if !is_exhausted => (FailedMessageState::Delayed, delay),
            OnFailure::DeadLetter => (FailedMessageState::DeadLettering, Duration::ZERO),
            OnFailure::DropRejected if matches!(failure, Failure::Rejected { .. }) => {
                return self.discard(offset);
            }
            OnFailure::Keep | OnFailure::DropRejected => {
                (FailedMessageState::Stuck, Duration::ZERO)
            }
            OnFailure::Drop => return self.discard(offset),
        };
        let lost_workers =
            self.failure(offset).map_or(0, |before| before.lost_workers) + u32::from(is_lost);
        let failed = FailedMessage {
            offset,
            state: state.into(),
            failures,
            lost_workers: lost_workers.min(LOST_WORKERS_MAX),
            outage: if is_outage { failures } else { self.outage(offset) },
            delay_ms: delay_ms(delay),
            ..FailedMessage::default()
        };
        self.store_failure(failed, reason);
    }

    pub(super) fn discard(&mut self, offset: u64) {
        self.acknowledge(offset);
        self.pending.dropped += 1;
    }

    /// Stores a message's new state, with as much of `reason` as the log state has room for.
    pub(super) fn store_failure(&mut self, failed: FailedMessage, reason: &str) {
        let offset = failed.offset;
        debug_assert!(offset < self.frontier, "{offset} fails before it is admitted");
        debug_assert!(!self.is_changing(offset), "{offset} has an uncommitted change");
        self.detach(offset);
        let reason = shortened(reason, REASON_BYTES_MAX);
        let stored = shortened(reason, self.context.reason_room / REASON_ROOM_DIVISOR);
        match stored.len() < reason.len() {
            true => self.long_reasons.insert(offset, reason.into()),
            false => self.long_reasons.remove(&offset),
        };
        self.context.reason_room -= stored.len();
        self.pending.reason_bytes += stored.len();
        let failed = FailedMessage { reason: stored.to_owned(), stored_at_ms: 0, ..failed };
        self.pending.failed.insert(offset, failed);
    }

    /// Returns why the message's last delivery failed.
    pub(super) fn reason(&self, offset: u64) -> &str {
        let stored = self.failure(offset).map_or("", |failed| failed.reason.as_str());
        self.long_reasons.get(&offset).map_or(stored, |reason| reason)
    }

    pub(super) fn expire_locks(&mut self) {
        if self.context.is_stopping {
            // The workers cannot extend their locks here any more. The next leader decides.
            return;
        }
        let (now, running) = (self.now(), self.context.running);
        let ended = self.locks.iter().filter(|(_, lock)| {
            lock.expires_at <= now || lock.orphan.is_some_and(|orphan| orphan.until <= running)
        });
        for offset in ended.map(|(offset, _)| *offset).collect::<Vec<_>>() {
            let lock = &self.locks[&offset];
            let kind = lock.worker.kind;
            match (lock.durability, lock.orphan.map(|orphan| orphan.cause)) {
                // No worker is known to have received it, or to have failed.
                (Durability::Reserved, _) => self.release(offset, Duration::ZERO),
                (Durability::Stored, _) if self.is_storing_lock(offset) => {}
                // Only an earlier leader's lock may end without a trace: see `is_disputable`.
                (_, Some(Cause::HandOff)) => self.release(offset, Duration::ZERO),
                (_, Some(Cause::Outage)) if self.may_excuse(offset) => {
                    self.fail(offset, Failure::Outage);
                }
                (_, Some(Cause::NodeFailure)) if self.may_extend_limit() => {
                    self.fail(offset, Failure::Outage);
                }
                (_, Some(Cause::NodeFailure)) => {
                    self.fail(offset, Failure::Abandoned { reason: OUTAGE_REASON });
                }
                (_, Some(Cause::Outage | Cause::Break)) => self.fail(offset, Failure::WorkerLost),
                (_, None) => self.fail(offset, Failure::LockExpired { kind }),
            }
        }
    }
}

fn delay_ms(delay: Duration) -> u32 {
    u32::try_from(delay.min(*QUEUE_DELAYS.end()).as_millis()).unwrap_or(u32::MAX)
}
