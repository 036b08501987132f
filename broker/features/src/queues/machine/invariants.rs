//! Checks a machine's whole state. The cost grows with the unfinished messages, so only tests and
//! the simulator do it; single operations have their own assertions.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_wire::internal::FailedMessageState;

use super::Machine;
use super::advance::TIMER_RESOLUTION;
use super::changes::Changes;
use super::hand_off::HandOff;
use super::queue::{Durability, Queue};
use super::survey::is_subset;
use crate::cluster::QueueOrder;
use crate::replica::queue_limits::{
    LETTERS_PER_INTENT_MAX, REASONS_BYTES_MAX, REOPENED_EXTRA, UNACKED_GUARANTEED,
    UNACKED_SHARED_MAX,
};

impl Machine {
    /// Panics if the machine violates an invariant.
    pub(in crate::queues) fn check_invariants(&self) {
        let is_writing = self.entries_taken == self.entries_committed + 1;
        assert!(is_writing || self.entries_taken == self.entries_committed);
        match self.hand_off {
            HandOff::Storing | HandOff::Revoking => assert!(is_writing),
            HandOff::Stored { .. } => assert!(!is_writing, "an entry revokes the hand-off"),
            HandOff::None | HandOff::Requested | HandOff::Obsolete => {}
        }
        assert!(self.deleted.iter().all(|id| !self.queues.contains_key(id)));

        let mut unfinished = 0;
        let mut reason_bytes = 0;
        for queue in self.queues.values() {
            assert!(is_writing || queue.writing.is_empty());
            queue.check_invariants();
            unfinished += queue.state.end_offset() - queue.state.finished_count();
            reason_bytes += queue.reason_bytes();
        }
        // These limits bound the size of the log state.
        let guaranteed = UNACKED_GUARANTEED * self.queues.len() as u64;
        assert!(unfinished <= UNACKED_SHARED_MAX + REOPENED_EXTRA + guaranteed);
        assert!(reason_bytes <= REASONS_BYTES_MAX);
    }
}

impl Queue {
    fn check_invariants(&self) {
        assert!(self.dead_letters.relay.routes().count() <= 1, "the relay has several targets");
        assert!(self.letters_in_flight().len() <= LETTERS_PER_INTENT_MAX);
        self.survey.check_invariants();
        assert!(self.spares_kept_messages(), "a kept message is filtered out");
        self.keys.check_invariants(|offset| self.locks.contains_key(&offset));
        if self.is_moving() {
            assert!(self.ready.is_empty() && self.suspects.ready.is_empty());
            assert!(self.locks.is_empty() && self.backoffs.is_empty());
            assert!(self.dead_letters.waiting.is_empty());
            return;
        }
        assert!(self.state.end_offset() <= self.frontier);
        self.check_changes(&self.writing);
        self.check_changes(&self.pending);
        self.check_ready();
        self.check_locks();
        self.check_failures();
        self.check_order();
    }

    fn is_open(&self, offset: u64) -> bool {
        offset < self.frontier && !self.state.is_finished(offset)
    }

    fn check_changes(&self, changes: &Changes) {
        assert!(changes.acknowledged.end().max(changes.expired.end()) <= self.frontier);
        assert!(is_subset(&changes.passed, &changes.acknowledged));
        assert!(is_subset(&changes.promised, &changes.locks));
        assert!(is_subset(&changes.released, &changes.locks));
        let reopened = changes.failed.keys().filter(|offset| self.state.is_finished(**offset));
        assert_eq!(changes.reopened, reopened.count() as u64);
    }

    /// Checks that a message is ready exactly if nothing holds it back.
    fn check_ready(&self) {
        let mut others = self.unclaimed(0..self.frontier);
        for offset in self.ready.ranges().flatten() {
            assert!(!self.is_held_back(offset), "{offset} is ready, but held back");
            assert!(!self.is_suspect(offset), "suspect {offset} is ready with other messages");
        }
        for &offset in &self.suspects.ready {
            assert!(!self.is_held_back(offset), "suspect {offset} is ready, but held back");
            assert!(self.is_suspect(offset), "{offset} is not a suspect");
            others.remove(offset..offset + 1);
        }
        // A reopened message is offered only once the outcome of a later one is committed.
        let is_settled = self.pending.is_empty() && self.writing.is_empty();
        if self.order() == QueueOrder::None || is_settled {
            self.ready.ranges().for_each(|range| others.remove(range));
            for offset in others.ranges().flatten() {
                assert!(self.is_held_back(offset), "{offset} was never offered");
            }
        }
    }

    fn check_locks(&self) {
        let stored: BTreeSet<u64> = self.state.locks.iter().map(|(offset, _)| offset).collect();
        for (&offset, lock) in &self.locks {
            assert!(self.is_open(offset) && !self.is_changing(offset), "{offset} is locked");
            assert!(!self.is_exhausted(offset) && !self.backoffs.contains_key(&offset));
            assert!(lock.expires_at <= lock.limit_at);
            self.check_timer(lock.expires_at);
            if let Some(orphan) = lock.orphan {
                assert!(self.next_orphan.is_some_and(|next| next <= orphan.until));
            }
            if lock.durability != Durability::Memory {
                let is_marked =
                    self.pending.locks.contains(offset) || self.writing.locks.contains(offset);
                assert!(is_marked || stored.contains(&offset), "{offset} has no stored lock");
            }
        }
        assert!(self.suspects.trials.keys().all(|offset| self.locks.contains_key(offset)));
    }

    /// Checks that a tick is planned for a lock or a backoff that ends at `end`.
    fn check_timer(&self, end: Duration) {
        let latest = end.max(self.now() + TIMER_RESOLUTION);
        assert!(self.next_timer.is_some_and(|next| next <= latest), "no timer for {end:?}");
    }

    fn check_failures(&self) {
        assert!(self.state.failed().values().all(|failed| failed.outage <= failed.failures));
        for (&offset, &end) in &self.backoffs {
            assert!(self.failure(offset).is_some() && !self.is_exhausted(offset));
            assert!(!self.is_changing(offset), "{offset} is delayed while it changes");
            self.check_timer(end);
        }
        let dead_lettering = self.state.failed().values().filter(|failed| {
            failed.state() == FailedMessageState::DeadLettering && !self.is_changing(failed.offset)
        });
        let dead_lettering: BTreeSet<u64> = dead_lettering.map(|failed| failed.offset).collect();
        assert_eq!(self.dead_letters.waiting, dead_lettering);
        for &offset in self.long_reasons.keys() {
            assert!(self.failure(offset).is_some() || self.is_changing(offset));
        }
    }

    fn check_order(&self) {
        if self.order() != QueueOrder::Key {
            assert!(self.unscanned.is_empty() && self.keys.offsets().next().is_none());
            return;
        }
        assert!(is_subset(&self.unscanned, &self.state.unfinished(0..self.frontier)));
        for offset in self.keys.offsets() {
            assert!(self.is_open(offset) && !self.unscanned.contains(offset), "{offset} has a key");
        }
    }
}
