//! Keeps a message that makes its worker fail from using up the deliveries of the others (ADR 128).
//!
//! A message that has failed several times is a *suspect*, and never shares a response with
//! messages that are not. One that may crash its worker also prefers a worker that holds nothing,
//! for a bounded time. No worker is ever kept from messages so that it becomes idle. Instead, a crash
//! exhausts only a message that was held alone.
//!
//! Whether a message is a suspect follows from its stored failures, so every leader agrees.

use std::time::Duration;

use highwater_wire::queue::isolation_window;

use super::deliver::Next;
use super::messages::{Availability, Holding, Worker, WorkerKind};
use super::queue::Queue;
use super::suspects::{LOST_WORKERS_MAX, Trial};

/// After this many failures, a message is a suspect however many deliveries it has left. With its
/// default limit, Kafka begins to shrink deliveries at the same point.
const SUSPECT_FAILURES: u32 = 3;
/// The size of a response with next-to-last deliveries. If it fails, each needs its own.
const NEXT_TO_LAST_MAX: usize = 16;
/// Once this many suspects have succeeded in a row, their workers were probably lost to something
/// else, such as a deployment.
const ACQUITTING_SUCCESSES: usize = 2;
/// The longest that a suspect waits for an idle worker, such as the crashed one after its restart.
const IDLE_WAIT_MAX: Duration = Duration::from_secs(5);
/// After this many deliveries beyond its limit, any crash exhausts a message.
pub(super) const SHARED_CRASHES_MAX: u32 = 10;

impl Queue {
    /// Returns whether the message has failed, and has at most `count` deliveries left.
    fn is_within_last(&self, offset: u64, count: u32) -> bool {
        let failures = self.failures(offset);
        failures > 0 && failures.saturating_add(count) >= self.deliveries_max(offset)
    }

    fn lost_workers(&self, offset: u64) -> u32 {
        self.failure(offset).map_or(0, |failed| failed.lost_workers)
    }

    /// Returns whether the message is treated as the cause of its lost workers. One with deliveries
    /// to spare gets a single chance among others, so that innocent ones do not all run in turn.
    fn may_crash_workers(&self, offset: u64) -> bool {
        let has_chance = self.suspects.successes >= ACQUITTING_SUCCESSES
            && self.failures(offset) == LOST_WORKERS_MAX
            && !self.is_within_last(offset, 2);
        self.lost_workers(offset) >= LOST_WORKERS_MAX && !has_chance
    }

    pub(super) fn is_suspect(&self, offset: u64) -> bool {
        self.failure(offset).is_some_and(|it| {
            let own_failures = it.failures.saturating_sub(u32::from(it.outage > 0));
            own_failures >= SUSPECT_FAILURES
                || it.lost_workers >= LOST_WORKERS_MAX
                || (own_failures > 0 && self.is_within_last(offset, 2))
        })
    }

    /// Returns whether the message shares its response with no other suspect. Kafka clients get
    /// groups for as long as possible, because a response can cost them a wait at every other node.
    fn needs_own_response(&self, offset: u64, kind: WorkerKind) -> bool {
        self.is_within_last(offset, 1)
            || (kind != WorkerKind::Member && self.may_crash_workers(offset))
    }

    /// Returns whether the worker should hold nothing else. That costs it all its concurrency, so it
    /// takes a lost worker, or a Kafka client, which merges responses into one poll.
    fn prefers_idle_worker(&self, offset: u64, kind: WorkerKind) -> bool {
        self.may_crash_workers(offset)
            || (self.is_within_last(offset, 1)
                && (self.lost_workers(offset) > 0 || kind == WorkerKind::Member))
    }

    fn isolation_window(&self) -> Duration {
        isolation_window(self.definition.settings.lock)
    }

    /// Returns whether the worker holds a message beside which it must get no other.
    pub(super) fn runs_message_alone(&self, worker: &Worker) -> bool {
        self.suspects.trials.iter().any(|(offset, trial)| {
            trial.is_alone
                && self.now() < trial.started_at + self.isolation_window()
                && self.locks[offset].worker.is(worker)
        })
    }

    /// Returns what a worker holds in this partition. It visits every lock.
    pub(in crate::queues) fn holding_of(&self, worker: &Worker) -> Holding {
        if self.runs_message_alone(worker) {
            Holding::MessageAlone
        } else if self.has_locks_of(worker) {
            Holding::Messages
        } else {
            Holding::Nothing
        }
    }

    /// Returns whether a delivery depends on what its worker holds in other partitions.
    pub(in crate::queues) fn has_crash_suspects(&self) -> bool {
        let prefers_idle = |offset| self.prefers_idle_worker(offset, WorkerKind::Stream);
        !self.suspects.trials.is_empty() || self.upcoming_suspect().is_some_and(prefers_idle)
    }

    fn upcoming_suspect(&self) -> Option<u64> {
        let ready = &self.suspects.ready;
        ready.range(self.suspects.turn..).next().or(ready.first()).copied()
    }

    /// Makes a suspect ready.
    pub(super) fn offer_suspect(&mut self, offset: u64) {
        // One that a worker has only released must not begin its wait again.
        if self.suspects.ready.is_empty() && self.suspects.idle_wait_until.is_none() {
            self.wait_for_idle_worker();
        }
        self.suspects.ready.insert(offset);
    }

    fn wait_for_idle_worker(&mut self) {
        let wait = IDLE_WAIT_MAX.min(self.definition.settings.lock);
        self.suspects.idle_wait_until = Some(self.now() + wait);
    }

    fn is_waiting_for_idle_worker(&self) -> bool {
        self.suspects.idle_wait_until.is_some_and(|until| self.now() < until)
    }

    /// Records the delivery of a suspect.
    pub(super) fn start_trial(&mut self, offset: u64, worker: &Worker, is_alone: bool) {
        self.suspects.turn = offset + 1;
        if self.prefers_idle_worker(offset, worker.kind) {
            let trial = Trial { started_at: self.now(), survived: Duration::ZERO, is_alone };
            self.suspects.trials.insert(offset, trial);
            if !is_alone {
                // Otherwise the next suspect would join it at once, and share its crash.
                self.wait_for_idle_worker();
            }
        }
    }

    /// Records that a message's worker is alive.
    pub(super) fn continue_trial(&mut self, offset: u64) {
        let now = self.now();
        if let Some(trial) = self.suspects.trials.get_mut(&offset) {
            trial.survived = now.saturating_sub(trial.started_at);
        }
    }

    /// Records that a suspect has succeeded, after which the next one need not wait.
    pub(super) fn acquit(&mut self) {
        self.suspects.successes += 1;
        self.suspects.yields = true;
        self.suspects.idle_wait_until = None;
    }

    /// Records that a delivery has lost its worker. Returns whether that exhausts the message once
    /// it has `failures`, and otherwise its delay.
    pub(super) fn judge_crash(&mut self, offset: u64, failures: u32) -> (bool, Duration) {
        let (window, trial) = (self.isolation_window(), self.suspects.trials.get(&offset));
        // After the window, other messages may crash the worker, but not keep this one unfinished.
        let has_reached_lock_max = self.locks[&offset].limit_at <= self.now();
        let was_alone = trial.is_some_and(|trial| {
            trial.is_alone && (trial.survived < window || has_reached_lock_max)
        });
        // The suspect that preceded the crash most closely returns first, and gets the idle worker.
        let delay = trial.map_or(Duration::ZERO, |trial| trial.survived.min(window));
        let limit = self.deliveries_max(offset);
        // Kafka counts every delivery, and a limit of one promises that nothing is handled twice.
        let counts_fully =
            was_alone || limit == 1 || self.locks[&offset].worker.kind == WorkerKind::Member;
        let limit = if counts_fully { limit } else { limit.saturating_add(SHARED_CRASHES_MAX) };
        // The restarted worker is worth another wait, but a crash loop must not prolong one.
        if self.suspects.ready.is_empty() {
            self.suspects.idle_wait_until = None;
        } else if !self.is_waiting_for_idle_worker() {
            self.wait_for_idle_worker();
        }
        (failures >= limit, delay)
    }

    /// Returns the suspect whose turn it is.
    pub(super) fn due_suspect(&self) -> Option<u64> {
        let next = self.suspects.ready.range(self.suspects.turn..).next();
        next.copied().filter(|offset| *offset < self.visible_end() && !self.suspects.yields)
    }

    /// Returns the next step for the suspect `first`, or `None` if this worker passes it over.
    pub(super) fn next_for_suspect(
        &self,
        first: u64,
        worker: &Worker,
        availability: Availability,
        wanted: usize,
    ) -> Option<Next> {
        if !availability.accepts_last_delivery && self.is_within_last(first, 1) {
            return None;
        }
        let prefers_idle = self.prefers_idle_worker(first, worker.kind);
        let is_idle = prefers_idle && availability.is_idle && !self.has_locks_of(worker);
        if prefers_idle && !is_idle && self.is_waiting_for_idle_worker() {
            return None;
        }
        if !availability.is_response_empty {
            return Some(Next::Respond);
        }
        if self.needs_own_response(first, worker.kind) {
            return Some(if is_idle {
                Next::ReadAlone(first)
            } else {
                Next::ReadSuspects(vec![first])
            });
        }
        let following = self.suspects.ready.range(first..self.visible_end()).copied();
        let together = following.take_while(|it| !self.needs_own_response(*it, worker.kind));
        let wanted =
            if self.is_within_last(first, 2) { wanted.min(NEXT_TO_LAST_MAX) } else { wanted };
        let others = together.take(wanted.min(self.suspects.successes.saturating_add(1))).skip(1);
        Some(Next::ReadSuspects([first].into_iter().chain(others).collect()))
    }

    /// Decides again which ready messages are suspects, after `max_deliveries` has changed.
    pub(super) fn review_suspects(&mut self) {
        let is_ready = |it: &u64| self.ready.contains(*it) || self.suspects.ready.contains(it);
        for offset in self.state.failed().keys().copied().filter(is_ready).collect::<Vec<_>>() {
            self.hold_back(offset..offset + 1);
            self.offer(offset);
        }
    }
}
