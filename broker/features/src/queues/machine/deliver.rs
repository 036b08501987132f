//! Chooses messages for a worker, and locks them.
//!
//! A delivery has three steps, because the machine cannot read the log: [`Queue::next`] names
//! offsets, the caller reads their records, and [`Queue::deliver`] locks those that are still
//! ready. A caller that gives up in between leaves nothing behind.

use std::ops::Range;
use std::time::Duration;

use super::LOCK_RELIANCE;
use super::messages::{Availability, Receipt, Worker};
use super::queue::{Durability, Lock, Queue};
use super::stamp::Stamp;
use super::survey::{Exclusions, Missing};
use crate::cluster::QueueOrder;

/// With a filter, this many messages are admitted together, so that they wait for one commit.
const FILTERED_ADMISSION_MIN: u64 = 128;
/// A worker of last resort gets a message once no other has requested any for this long.
const LAST_RESORT_WAIT: Duration = Duration::from_millis(500);

/// What the caller should do next to serve a worker.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::queues) enum Next {
    /// Read these ready offsets, which ascend.
    Read(Vec<u64>),
    /// Read these offsets, and add nothing else to the response.
    ReadSuspects(Vec<u64>),
    /// Read this offset, and deliver nothing else while the worker holds it.
    ReadAlone(u64),
    /// Pass the keys from this offset on to [`Queue::scanned`].
    Scan(u64),
    /// Serve [`Queue::survey_request`].
    Survey,
    /// Add nothing to the response, because the worker runs a suspect, or gets one next.
    Respond,
    Nothing,
}

/// A message that was locked.
#[derive(Clone, Copy, Debug)]
pub(in crate::queues) struct Delivery {
    pub(in crate::queues) receipt: Receipt,
    pub(in crate::queues) count: u32,
}

impl Queue {
    pub(super) fn is_delivering(&self) -> bool {
        !self.definition.settings.is_paused
            && !self.context.is_handed_off
            && !self.is_moving()
            && !self.is_purging()
    }

    /// Returns how many more messages may be locked. Only with order by key can more than
    /// `unacked_max` be ready.
    fn lock_room(&self) -> usize {
        match self.order() {
            QueueOrder::Key => {
                (self.definition.settings.unacked_max as usize).saturating_sub(self.locks.len())
            }
            QueueOrder::None | QueueOrder::Partition => usize::MAX,
        }
    }

    /// Returns past how many messages the frontier should advance at most.
    fn admissible(&self) -> u64 {
        let room = match self.order() {
            QueueOrder::Partition => u64::from(self.unacked() == 0),
            QueueOrder::None | QueueOrder::Key => self.room(),
        };
        if self.has_filter() && self.is_frontier_withheld() {
            return 0;
        }
        let next_message = self.survey.excluded().next_absent(self.frontier);
        let count = room.min(self.visible_end().saturating_sub(next_message));
        // Withheld messages alone would take the room that other queues need for reported locks.
        let withheld = self.grace.offsets.next_absent(self.frontier) - self.frontier;
        if withheld < count { count } else { 0 }
    }

    fn next_unscanned(&self) -> Option<u64> {
        self.unscanned.first().filter(|offset| *offset < self.visible_end())
    }

    /// Returns whether a worker would probably get a message.
    pub(in crate::queues) fn is_ready(&self) -> bool {
        let first =
            [self.ready.first(), self.suspects.ready.first().copied(), self.unscanned.first()];
        let has_ready = first.into_iter().flatten().any(|offset| offset < self.visible_end());
        self.is_delivering() && self.lock_room() > 0 && (has_ready || self.admissible() > 0)
    }

    /// Returns the next step towards at most `wanted` more messages. `from` follows the offsets
    /// that the caller has chosen, if it has any.
    pub(in crate::queues) fn next(
        &mut self,
        worker: &Worker,
        availability: Availability,
        from: Option<u64>,
        wanted: usize,
    ) -> Next {
        (self.requested_at, self.job_max) = (Some(self.now()), availability.job_max);
        let wanted = wanted.min(self.lock_room());
        if !self.is_delivering() || wanted == 0 {
            return Next::Nothing;
        }
        if self.runs_message_alone(worker) {
            return Next::Respond;
        }
        if self.waits_for_other_workers(availability) {
            return Next::Nothing;
        }
        self.pass_admitted();
        if let Some(offset) = self.next_unscanned() {
            return Next::Scan(offset);
        }
        // A worker of last resort may only hang on the messages that have failed. One that has not
        // lets it show that it is alive.
        if availability.is_last_resort
            && from.is_none()
            && let Some(last_failed) = self.state.failed().keys().next_back().copied()
            && let next = self.next(worker, availability, Some(last_failed + 1), wanted)
            && next != Next::Nothing
        {
            return next;
        }
        let suspect = self.due_suspect().filter(|_| from.is_none());
        if let Some(next) =
            suspect.and_then(|it| self.next_for_suspect(it, worker, availability, wanted))
        {
            return next;
        }
        loop {
            let (start, end) = (from.unwrap_or(0), self.visible_end());
            let ready = self.ready.within(start..end.min(self.cleared_end())).flatten();
            let ready: Vec<u64> = ready.take(wanted).collect();
            if !ready.is_empty() {
                return Next::Read(ready);
            }
            if let Some(held) = self.ready.within(start..end).next() {
                let is_passing = self.first_passing().is_some_and(|it| it < held.start);
                return if is_passing { Next::Nothing } else { Next::Survey };
            }
            match self.admissible().min(wanted as u64) {
                0 if from.is_none() && self.suspects.yields => {
                    self.suspects.yields = false;
                    return self.next(worker, availability, from, wanted);
                }
                0 if from.is_none() && suspect.is_none() && self.suspects.turn > 0 => {
                    self.suspects.turn = 0;
                    return self.next(worker, availability, from, wanted);
                }
                0 => return Next::Nothing,
                count if self.has_filter() => {
                    let count = self.admissible().min(count.max(FILTERED_ADMISSION_MIN));
                    // Without a message to admit, passing over offsets can wait for its interval.
                    let next_message = self.survey.excluded().next_absent(self.frontier);
                    if next_message >= self.survey.listed_end() || !self.admit_listed(count, end) {
                        return Next::Survey;
                    }
                    if let Some(offset) = self.next_unscanned() {
                        return Next::Scan(offset);
                    }
                }
                _ if self.order() == QueueOrder::Key => return Next::Scan(self.frontier),
                count if self.admit(self.frontier + count - 1) => self.pass_excluded(),
                _ => return Next::Nothing,
            }
        }
    }

    /// Returns whether a worker of last resort must leave the ready messages to others.
    fn waits_for_other_workers(&mut self, availability: Availability) -> bool {
        let since = self.unclaimed_since.unwrap_or(self.now());
        self.unclaimed_since = availability.is_last_resort.then_some(since);
        availability.is_last_resort && self.now() < since + LAST_RESORT_WAIT
    }

    pub(super) fn has_locks_of(&self, worker: &Worker) -> bool {
        self.locks.values().any(|lock| lock.worker.is(worker))
    }

    /// Takes the offset and key of every record in `offsets`, in order. It ignores those that it
    /// knows, and those for which it has no room.
    pub(in crate::queues) fn scanned<'a>(
        &mut self,
        offsets: Range<u64>,
        records: impl IntoIterator<Item = (u64, Option<&'a [u8]>)>,
        missing: Missing,
    ) {
        if self.is_moving() || offsets.start > self.frontier {
            return;
        }
        let mut expected = offsets.start;
        for (offset, key) in records {
            self.skip_gap(expected..offset, missing);
            expected = offset + 1;
            if (self.has_filter() && offset >= self.frontier) || !self.admit(offset) {
                return;
            }
            if !self.unscanned.contains(offset) {
                continue;
            }
            self.unscanned.remove(offset..offset + 1);
            if let Some(displaced) = key.and_then(|key| self.keys.insert(offset, key)) {
                self.hold_back(displaced..displaced + 1);
            }
            match self.locks.contains_key(&offset) {
                true => self.occupy_order(offset),
                false => self.offer(offset),
            }
        }
        self.skip_gap(expected..offsets.end, missing);
    }

    /// Finishes offsets that have no message, such as markers and aborted records.
    pub(in crate::queues) fn skip_gap(&mut self, mut offsets: Range<u64>, missing: Missing) {
        if self.has_filter() {
            // The survey may know that the later ones never matched.
            offsets.end = offsets.end.min(self.frontier);
        }
        if !offsets.is_empty() && !self.is_moving() && offsets.start <= self.frontier {
            let unclaimed = self.abandon(offsets);
            unclaimed.ranges().for_each(|range| self.pending.acknowledged.insert(range));
            self.pending.has_gaps |= !unclaimed.is_empty();
            let mut found = Exclusions::default();
            for range in unclaimed.ranges() {
                found.insert_missing(range, missing, self.state.has_always_held);
            }
            let tally = found.tally(0..u64::MAX);
            self.pending.skipped = self.pending.skipped + tally;
            self.count_lost(tally.lost);
        }
    }

    /// Returns whether later messages, or a report, may become ready once the skipped offsets are
    /// committed.
    pub(in crate::queues) fn awaits_gaps(&self) -> bool {
        let has_gaps = self.pending.has_gaps || self.writing.has_gaps;
        (has_gaps && self.frontier < self.visible_end())
            || self.pending.lost + self.writing.lost > 0
            || self.first_passing().is_some_and(|it| !self.unclaimed(it..self.frontier).is_empty())
    }

    /// Locks those of `offsets` that are still ready, or none if the leader's lease has lapsed.
    /// `is_alone` states that they come from [`Next::ReadAlone`].
    pub(in crate::queues) fn deliver(
        &mut self,
        worker: &Worker,
        offsets: &[u64],
        is_alone: bool,
    ) -> Vec<Delivery> {
        debug_assert!(offsets.is_sorted_by(|a, b| a < b), "the offsets must ascend");
        // A message that is not scanned yet may precede any of these with the same key.
        if !self.is_delivering() || !self.context.has_lease() || self.next_unscanned().is_some() {
            return Vec::new();
        }
        let (is_stored, duration) = (self.stores_locks_of(worker), self.definition.settings.lock);
        if offsets.is_empty() || (is_stored && self.context.is_stopping) {
            return Vec::new();
        }
        self.deliveries += 1;
        let is_probe = self.unclaimed_since.take().is_some();
        // The crash of a worker that was already unresponsive proves nothing.
        let is_alone = is_alone && !is_probe;
        self.observe_delivery(offsets, is_probe);
        let (reliance, durability) = match is_stored {
            true => (duration, Durability::Stored),
            false => (duration.min(LOCK_RELIANCE), Durability::Memory),
        };
        let are_suspects = offsets.iter().all(|offset| self.suspects.ready.contains(offset));
        self.suspects.yields = false;
        if self.due_suspect().is_none() {
            self.suspects.turn = 0;
        }
        let mut deliveries = Vec::with_capacity(offsets.len());
        for &offset in offsets.iter().take(self.lock_room()) {
            if are_suspects {
                self.start_trial(offset, worker, is_alone);
            } else if !self.ready.contains(offset) || !self.is_cleared(offset) {
                continue;
            }
            debug_assert!(!self.is_held_back(offset), "{offset} is ready, but held back");
            let must_store = is_stored && !self.reservation.deliver(offset, self.now(), duration);
            let (epoch, failures) = (self.context.takeover.leader_epoch, self.failures(offset));
            let stamp = Stamp::new(epoch, self.state.resets, failures, self.deliveries);
            self.lock(offset, Lock { durability, ..self.new_lock(worker, stamp, reliance) });
            if must_store {
                self.store_before_response(offset);
            }
            let delivery_id = stamp.delivery_id(self.scope(), offset);
            let receipt = Receipt { offset, delivery_id, generation: self.state.generation };
            deliveries.push(Delivery { receipt, count: failures + 1 });
        }
        deliveries
    }

    pub(super) fn new_lock(&self, worker: &Worker, stamp: Stamp, reliance: Duration) -> Lock {
        let settings = &self.definition.settings;
        let limit_at = self.now() + settings.lock_max.max(reliance);
        let expires_at = limit_at.min(self.now() + settings.lock.max(reliance));
        Lock {
            worker: worker.clone(),
            previous_worker: None,
            stamp,
            expires_at,
            limit_at,
            reliance,
            orphan: None,
            durability: Durability::Memory,
        }
    }
}
