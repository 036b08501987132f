//! Keeps a queue's leader memory in step with its committed state, with retention, and with time.

use std::time::Duration;

use highwater_wire::internal::{FailedMessage, FailedMessageState, QueueChange};

use super::GRACE_TICK;
use super::queue::{Grace, Queue};
use crate::cluster::QueueOrder;

/// The shortest interval between two passes over the locks and backoffs.
pub(super) const TIMER_RESOLUTION: Duration = Duration::from_millis(10);

impl Queue {
    /// Forgets everything about single messages.
    pub(super) fn clear(&mut self) {
        (self.ready, self.suspects, self.locks, self.reservation) = Default::default();
        (self.backoffs, self.keys, self.unscanned, self.long_reasons) = Default::default();
        self.dead_letters.waiting.clear();
        (self.pending.skipped, self.pending.expired_excluded, self.pending.lost) =
            Default::default();
        (self.survey, self.pending.excluded, self.pending.passed) = Default::default();
    }

    /// Derives the leader memory from the committed state.
    pub(super) fn rebuild(&mut self) {
        self.clear();
        self.frontier = self.state.end_offset();
        if self.order() == QueueOrder::Key {
            self.unscanned = self.state.unfinished(0..self.frontier);
        }
        let now_ms = self.context.now.wall_ms;
        let waited =
            |it: &FailedMessage| now_ms.saturating_sub(it.stored_at_ms).max(0).unsigned_abs();
        let failed: Vec<_> =
            self.state.failed().values().map(|it| (it.offset, waited(it))).collect();
        for (offset, waited_ms) in failed {
            self.follow_failure(offset, waited_ms);
        }
        self.offer_all();
    }

    /// Starts the backoff of a failed message, or passes it to the relay.
    fn follow_failure(&mut self, offset: u64, waited_ms: u64) {
        let Some(failed) = self.failure(offset).filter(|_| !self.is_changing(offset)) else {
            return;
        };
        let delay = Duration::from_millis(u64::from(failed.delay_ms).saturating_sub(waited_ms));
        match failed.state() {
            FailedMessageState::Delayed if !delay.is_zero() => {
                self.backoffs.insert(offset, self.now() + delay);
                self.set_timer(self.now() + delay);
            }
            FailedMessageState::DeadLettering => _ = self.dead_letters.waiting.insert(offset),
            FailedMessageState::Delayed | FailedMessageState::Stuck => {}
        }
    }

    pub(super) fn take_change(&mut self) -> QueueChange {
        debug_assert!(self.writing.is_empty(), "one entry is written at a time");
        let reserved = self.renew_reservation();
        self.writing = std::mem::take(&mut self.pending);
        let mut change = self.writing.to_proto();
        self.write_locks(&mut change);
        change.locked.extend(reserved);
        change
    }

    pub(super) fn committed(&mut self, change: &QueueChange, append_time_ms: i64) {
        let changes = std::mem::take(&mut self.writing);
        let failed = changes.failed.keys().copied();
        let reopened: Vec<u64> = failed.clone().filter(|it| self.state.is_finished(*it)).collect();
        let floor = self.state.ack_floor();
        self.state.apply(change, append_time_ms);
        debug_assert!(
            self.state.ack_floor() >= floor || changes.moves_queue(),
            "only a seek moves the floor backward (Q7)"
        );
        if self.is_moving() {
            return;
        }
        if changes.moves_queue() {
            return self.rebuild();
        }
        debug_assert!(self.state.end_offset() <= self.frontier, "the state passes the frontier");
        self.reservation.committed();
        self.start_locks(&changes.promised);
        for offset in reopened {
            match self.order() {
                QueueOrder::None => {}
                QueueOrder::Key => self.unscanned.insert(offset..offset + 1),
                QueueOrder::Partition => self.hold_back(offset..u64::MAX),
            }
        }
        for offset in failed.clone() {
            self.survey.forget(offset..offset + 1);
            self.follow_failure(offset, 0);
        }
        let freed = failed.chain(changes.released.ranges().flatten());
        freed.for_each(|offset| self.offer(self.first_like(offset)));
        for range in changes.acknowledged.ranges().chain(changes.expired.ranges()) {
            self.unscanned.remove(range.clone());
            self.survey.forget(range.clone());
            self.grace.offsets.remove(range.clone());
            self.long_reasons.extract_if(range.clone(), |_, _| true).for_each(drop);
            self.keys.remove(range).into_iter().for_each(|next| self.offer(next));
        }
        if self.order() == QueueOrder::Partition {
            self.offer(self.state.first_unfinished());
        }
    }

    /// Finishes the messages that retention has deleted, except those that are in flight.
    pub(in crate::queues) fn expire_deleted(&mut self) {
        if !self.is_moving() && self.state.first_unfinished() < self.log_start() {
            let deleted = self.abandon(0..self.log_start());
            self.expire(&deleted);
        }
    }

    pub(super) fn tick(&mut self) {
        if self.is_moving() {
            return;
        }
        let (now, running) = (self.now(), self.context.running);
        self.expire_deleted();
        self.report.take_if(|lock| lock.expires_at <= now);
        if self.reservation.deadline().is_some_and(|at| at <= now) {
            self.end_reservation();
        }
        if !self.grace.offsets.is_empty() && running >= self.grace.until {
            self.grace = Grace::default();
            self.offer_all();
        }
        if self.next_timer.is_some_and(|at| at <= now)
            || self.next_orphan.is_some_and(|at| at <= running)
        {
            self.expire_locks();
            let due: Vec<_> = self.backoffs.extract_if(.., |_, at| *at <= now).collect();
            due.into_iter().for_each(|(offset, _)| self.offer(offset));
            let expiries = self.locks.values().map(|lock| lock.expires_at);
            let next = expiries.chain(self.backoffs.values().copied()).min();
            self.next_timer = next.map(|at| at.max(now + TIMER_RESOLUTION));
            self.next_orphan =
                self.locks.values().filter_map(|lock| Some(lock.orphan?.until)).min();
        }
        self.pass_when_due();
        self.observe_backlog();
    }

    /// Returns the monotonic time by which the queue needs a tick.
    pub(in crate::queues) fn next_deadline(&self) -> Option<Duration> {
        if self.is_moving() {
            return None;
        }
        let is_in_grace = !self.grace.offsets.is_empty() || self.next_orphan.is_some();
        let grace = is_in_grace.then(|| self.now() + GRACE_TICK);
        let deadlines = [
            self.next_timer,
            grace,
            self.reservation.deadline(),
            self.report.as_ref().map(|lock| lock.expires_at),
            self.next_relay_step_at(),
            self.next_pass_at(),
            self.next_survey_at(),
        ];
        deadlines.into_iter().flatten().min()
    }
}
