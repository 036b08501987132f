//! Stores locks ahead of their deliveries, so that a busy worker without a stream waits for one
//! commit in each cycle instead of two (ADR 66).
//!
//! The entry that stores such workers' settlements also *reserves* as many of the next messages.
//! This leader may deliver each of them once without waiting, and the next entry replaces the
//! reservation with the locks that exist by then. A leader that finds a reservation cannot tell which
//! of its messages were delivered, and treats all of them as locked.

use std::collections::BTreeSet;

use highwater_wire::internal::LockedOffsets;

use super::messages::Worker;
use super::queue::{Durability, Lock, Queue};
use super::reservation::{Allowance, BUSY_SETTLEMENTS, RESERVED_LOCK_MAX, RESERVED_MAX};
use super::stamp::Stamp;
use crate::cluster::QueueOrder;
use crate::replica::OffsetSet;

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
        debug_assert!(offsets.len() <= RESERVED_MAX as u64, "too many messages are reserved");
        let reserved = (!offsets.is_empty()).then(|| {
            let epoch = self.context.takeover.leader_epoch;
            let lock = Lock {
                worker: Worker::request("unknown"),
                previous_worker: None,
                stamp: Stamp::new(epoch, 0, 0, self.deliveries),
                expires_at: until + settings.lock,
                limit_at: until + settings.lock_max,
                reliance: settings.lock,
                orphan: None,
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
            // The offsets after the frontier may not match.
            _ if self.has_filter() => 0,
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
