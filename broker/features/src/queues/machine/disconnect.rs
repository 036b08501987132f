//! Decides what the end of a worker's stream or session costs its messages (ADR 128).
//!
//! A crashed worker and a broken connection look alike. But a message can only crash the worker that
//! holds it, so streams of several workers that break together indicate an *outage*, such as a load
//! balancer's reset. One process may have several streams, so each message is excused only once.

use std::time::Duration;

use super::GRACE_PERIOD;
use super::messages::{Disconnect, Worker};
use super::queue::{Cause, Durability, Orphan, Queue};
use super::settle::Failure;

/// Streams that break within this time of each other have a common cause. It is shorter than the
/// grace period, so that a message which crashes one worker after another is not an outage.
const OUTAGE_WINDOW: Duration = Duration::from_secs(1);
/// The deliveries that a message has left after an outage, whatever its queue's limit: one with
/// other messages, and one alone in case that loses its worker.
const DELIVERIES_AFTER_OUTAGE: u32 = 2;

impl Queue {
    pub(in crate::queues) fn disconnect(&mut self, worker: &Worker, how: Disconnect) {
        // The worker may have moved locks to a new stream before the old one is seen to be broken.
        let has_moved = |holder: &Worker| {
            matches!(how, Disconnect::Broken | Disconnect::NodeFailure | Disconnect::Silent)
                && holder.stream_id != worker.stream_id
        };
        let held = self
            .locks
            .iter()
            .filter(|(_, lock)| lock.worker.is(worker) && !has_moved(&lock.worker));
        let held: Vec<u64> = held.map(|(offset, _)| *offset).collect();
        for offset in held {
            match how {
                Disconnect::Clean => self.release(offset, Duration::ZERO),
                Disconnect::Lost if self.context.is_stopping => {
                    self.release(offset, Duration::ZERO)
                }
                Disconnect::Lost => self.fail(offset, Failure::WorkerLost),
                Disconnect::Silent => {
                    if !self.is_disputable(offset, self.locks[&offset].stamp) {
                        self.set_durability(offset, Durability::Stored);
                    }
                }
                Disconnect::Broken | Disconnect::NodeFailure => {
                    let cause =
                        if how == Disconnect::Broken { Cause::Break } else { Cause::NodeFailure };
                    let orphan = self.new_orphan(cause);
                    self.next_orphan.get_or_insert(orphan.until);
                    self.locks.entry(offset).and_modify(|it| _ = it.orphan.get_or_insert(orphan));
                }
            }
        }
        self.report.take_if(|lock| lock.worker.is(worker) && !has_moved(&lock.worker));
        if how == Disconnect::Broken {
            self.detect_outage(worker);
        }
    }

    pub(super) fn new_orphan(&self, cause: Cause) -> Orphan {
        Orphan { until: self.context.running + GRACE_PERIOD, cause }
    }

    /// Records a broken stream. Its worker need not have held anything in this partition.
    fn detect_outage(&mut self, worker: &Worker) {
        // A short lock returns a message before the grace period ends.
        let window = OUTAGE_WINDOW.min(self.definition.settings.lock / 2);
        let now = self.now();
        let previous = self.last_break.replace((worker.clone(), now));
        if previous.is_some_and(|(other, at)| !other.is(worker) && now < at + window) {
            let orphans = self.locks.values_mut().filter_map(|lock| lock.orphan.as_mut());
            for orphan in orphans.filter(|orphan| orphan.cause == Cause::Break) {
                orphan.cause = Cause::Outage;
            }
        }
    }

    /// Returns which of the message's failures was its last outage, or 0.
    pub(super) fn outage(&self, offset: u64) -> u32 {
        self.failure(offset).map_or(0, |failed| failed.outage)
    }

    /// Returns whether an outage would leave the message's worker uncounted.
    pub(super) fn may_excuse(&self, offset: u64) -> bool {
        self.may_extend_limit() && self.outage(offset) == 0
    }

    /// A limit of one delivery promises that no message is handled twice.
    pub(super) fn may_extend_limit(&self) -> bool {
        self.definition.settings.max_deliveries > 1
    }

    /// Returns the number of failures that exhaust the message.
    pub(super) fn deliveries_max(&self, offset: u64) -> u32 {
        match (self.definition.settings.max_deliveries, self.outage(offset)) {
            (limit @ 1, _) | (limit, 0) => limit,
            (limit, outage) => limit.max(outage.saturating_add(DELIVERIES_AFTER_OUTAGE)),
        }
    }
}
