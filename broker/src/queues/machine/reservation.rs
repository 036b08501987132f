//! Stores locks ahead of their deliveries, so that a busy worker without a stream waits for one
//! commit in each cycle instead of two (ADR 66).
//!
//! The entry that stores such workers' settlements also *reserves* as many of the next messages.
//! This leader may deliver each of them once without waiting, and the next entry replaces the
//! reservation with the locks that exist by then. A leader that finds a reservation cannot tell which
//! of its messages were delivered, and treats all of them as locked.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_proto::internal::LockedOffsets;

use super::messages::Worker;
use super::queue::{Durability, Lock, Queue};
use super::stamp::Stamp;
use crate::cluster::QueueOrder;
use crate::replica::OffsetSet;

/// For how long after the last settlement messages stay reserved.
pub(super) const RESERVATION: Duration = Duration::from_millis(250);
/// Workers count as busy after this many settlements, each within [`RESERVATION`] of the last.
pub(super) const BUSY_SETTLEMENTS: u32 = if cfg!(test) { 3 } else { 16 };
/// These two limit how many undelivered messages a crash can delay, and for how long.
const RESERVED_MAX: usize = 1_000;
const RESERVED_LOCK_MAX: Duration = Duration::from_secs(15 * 60);

/// The deliveries that an entry's reservation allows.
#[derive(Debug, Default)]
struct Allowance {
    offsets: OffsetSet,
    until: Duration,
    lock: Duration,
}

impl Allowance {
    fn allows(&self, offset: u64, now: Duration, lock: Duration) -> bool {
        now < self.until && lock <= self.lock && self.offsets.contains(offset)
    }
}

/// A queue's reservation, and the demand from which the next one follows.
#[derive(Debug, Default)]
pub(super) struct Reservation {
    /// The offsets that the latest entry reserved.
    offsets: OffsetSet,
    /// A delivery needs both, because either entry may turn out to be the last of this leader.
    committed: Allowance,
    writing: Option<Allowance>,
    /// How many more messages the workers have settled than received.
    demand: usize,
    settlements: u32,
    busy_until: Duration,
}

impl Reservation {
    pub(super) fn settled(&mut self, now: Duration, messages: usize) {
        if self.busy_until <= now {
            (self.settlements, self.demand) = (0, 0);
        }
        self.settlements = self.settlements.saturating_add(1);
        self.demand = (self.demand + messages).min(RESERVED_MAX);
        self.busy_until = now + RESERVATION;
    }

    /// Counts a delivery, and returns whether its lock is already as good as stored.
    pub(super) fn deliver(&mut self, offset: u64, now: Duration, lock: Duration) -> bool {
        self.demand = self.demand.saturating_sub(1);
        self.writing.iter().chain([&self.committed]).all(|it| it.allows(offset, now, lock))
    }

    /// Excludes a second delivery, whose receipt a new leader could not tell from the first.
    pub(super) fn locked(&mut self, offset: u64) {
        for allowance in self.writing.iter_mut().chain([&mut self.committed]) {
            allowance.offsets.remove(offset..offset + 1);
        }
    }

    pub(super) fn committed(&mut self) {
        self.committed = self.writing.take().unwrap_or_default();
    }

    /// Returns the offset after the last reserved one, or 0.
    pub(super) fn end_offset(&self) -> u64 {
        self.offsets.end()
    }

    /// Returns when the reservation must be ended, if there is one.
    pub(super) fn deadline(&self) -> Option<Duration> {
        (!self.offsets.is_empty()).then_some(self.busy_until)
    }
}

impl Queue {
    /// Makes the next entry remove the reservation.
    pub(super) fn end_reservation(&mut self) {
        self.mark_reserved();
        self.reservation.settlements = 0;
    }

    fn mark_reserved(&mut self) {
        let reserved = std::mem::take(&mut self.reservation.offsets);
        reserved.ranges().for_each(|range| self.pending.locks.insert(range));
    }

    /// Replaces the reservation, just before the pending changes are written.
    pub(super) fn renew_reservation(&mut self) -> Option<LockedOffsets> {
        self.mark_reserved();
        let (until, settings) = (self.reservation.busy_until, &self.definition.settings);
        let is_wanted = self.reservation.settlements >= BUSY_SETTLEMENTS
            && self.now() < until
            && settings.lock <= RESERVED_LOCK_MAX
            && self.is_delivering()
            && !self.context.is_stopping
            && self.grace.offsets.is_empty();
        let offsets = if is_wanted { self.next_deliveries() } else { OffsetSet::default() };
        let reserved = (!offsets.is_empty()).then(|| {
            let epoch = self.context.takeover.leader_epoch;
            let lock = Lock {
                worker: Worker::request("unknown"),
                stamp: Stamp::new(epoch, 0, 0, self.deliveries),
                expires_at: until + settings.lock,
                limit_at: until + settings.lock_max,
                reliance: settings.lock,
                orphaned_until: None,
                durability: Durability::Reserved,
            };
            self.locked_offsets(&offsets, &lock)
        });
        self.reservation.offsets.clone_from(&offsets);
        self.reservation.writing = Some(Allowance { offsets, until, lock: settings.lock });
        reserved
    }

    /// Predicts which messages will meet the demand once the pending changes are committed.
    fn next_deliveries(&self) -> OffsetSet {
        let (demand, finishing) = (self.reservation.demand, &self.pending.acknowledged);
        let unblocked = finishing.ranges().flat_map(|range| self.keys.successors(range));
        let unblocked = unblocked.filter(|offset| {
            self.failure(*offset).is_none()
                && !self.locks.contains_key(offset)
                && !self.is_changing(*offset)
        });
        let known: BTreeSet<u64> =
            self.ready.ranges().flatten().take(demand).chain(unblocked).collect();
        let missing = demand.saturating_sub(known.len());
        let wanted = match self.order() {
            QueueOrder::None => missing,
            // Some of them will turn out to wait for their key.
            QueueOrder::Key => (2 * missing).min(RESERVED_MAX.saturating_sub(known.len())),
            QueueOrder::Partition => missing.min(1),
        };
        let count = (wanted as u64).min(self.room() + finishing.len());
        let unread = self.frontier..self.visible_end().min(self.frontier + count);
        known.into_iter().take(demand).map(|offset| offset..offset + 1).chain([unread]).collect()
    }

    /// Turns an earlier leader's reservation into the lock of the receipt that was issued under it.
    pub(super) fn claim_reserved(&mut self, offset: u64, stamp: Stamp) {
        if let Some(lock) = self.locks.get_mut(&offset)
            && lock.durability == Durability::Reserved
            && stamp.follows(lock.stamp)
        {
            lock.stamp = stamp;
            self.set_durability(offset, Durability::Stored);
        }
    }
}
