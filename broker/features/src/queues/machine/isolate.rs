//! Keeps a message that makes whole batches fail from using up the deliveries of the others.
//!
//! A message that has failed several times is a *suspect*, and never shares a response with
//! messages that are not. Whether it is one follows from its stored failures, so every leader agrees.

use super::deliver::Next;
use super::messages::{Availability, Worker, WorkerKind};
use super::queue::Queue;
use super::suspects::LOST_WORKERS_MAX;

/// After this many failures, a message is a suspect however many deliveries it has left. With its
/// default limit, Kafka begins to shrink deliveries at the same point.
const SUSPECT_FAILURES: u32 = 3;
/// The size of a response with next-to-last deliveries. If it fails, each needs its own.
const NEXT_TO_LAST_MAX: usize = 16;
/// Once this many suspects have succeeded in a row, their workers were probably lost to something
/// else, such as a deployment.
const ACQUITTING_SUCCESSES: usize = 2;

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
    fn needs_own_response(&self, offset: u64, worker: &Worker) -> bool {
        self.is_within_last(offset, 1)
            || (worker.kind != WorkerKind::Member && self.may_crash_workers(offset))
    }

    /// Returns whether the worker must hold nothing else. That costs it all its concurrency, so it
    /// takes a lost worker, or a Kafka client, which merges responses into one poll.
    pub(super) fn needs_idle_worker(&self, offset: u64, worker: &Worker) -> bool {
        self.may_crash_workers(offset)
            || ((self.lost_workers(offset) > 0 || worker.kind == WorkerKind::Member)
                && self.is_within_last(offset, 1))
    }

    /// Returns whether the worker holds a message beside which it must get no other.
    pub(super) fn runs_message_alone(&self, worker: &Worker) -> bool {
        let mut alone = self.suspects.locked_alone.iter();
        alone.any(|(offset, until)| self.now() < *until && self.locks[offset].worker.is(worker))
    }

    /// Returns the suspect whose turn it is.
    pub(super) fn due_suspect(&self) -> Option<u64> {
        let next = self.suspects.ready.range(self.suspects.turn..).next();
        next.copied().filter(|offset| *offset < self.visible_end() && !self.suspects.yields)
    }

    /// Returns the next step for the suspect `first`, or `None` if this worker passes it over.
    pub(super) fn next_for_suspect(
        &mut self,
        first: u64,
        worker: &Worker,
        availability: Availability,
        wanted: usize,
    ) -> Option<Next> {
        if !availability.accepts_last_delivery && self.is_within_last(first, 1) {
            return None;
        }
        if self.needs_idle_worker(first, worker) {
            if !availability.is_idle || self.has_locks_of(worker) {
                return (availability.may_drain && self.must_drain(worker)).then_some(Next::Drain);
            }
            if self.needs_own_response(first, worker) {
                return Some(Next::ReadAlone(first));
            }
        }
        if !availability.is_response_empty {
            return Some(Next::Respond);
        }
        let following = self.suspects.ready.range(first..self.visible_end()).copied();
        let together = following.take_while(|offset| !self.needs_own_response(*offset, worker));
        let wanted =
            if self.is_within_last(first, 2) { wanted.min(NEXT_TO_LAST_MAX) } else { wanted };
        let others = together.take(wanted.min(self.suspects.successes.saturating_add(1))).skip(1);
        Some(Next::ReadSuspects([first].into_iter().chain(others).collect()))
    }

    /// Chooses one busy worker to become idle for a suspect, while the others continue.
    fn must_drain(&mut self, worker: &Worker) -> bool {
        let (now, draining) = (self.now(), &mut self.suspects.draining);
        draining.take_if(|(_, until)| *until <= now);
        let until = now + self.definition.settings.lock;
        worker.kind != WorkerKind::Request
            && draining.get_or_insert_with(|| (worker.clone(), until)).0.is(worker)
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
