//! Stores the locks of workers that cannot report them to a new leader, and restores them (ADR 66).
//!
//! Leader memory decides. A change only marks its offset in `Changes::locks`, and the next entry
//! stores whatever lock that message has by then, or that it has none.

use std::time::Duration;

use highwater_wire::internal::{LockedOffsets, QueueChange, StoredLock};

use super::GRACE_PERIOD;
use super::messages::{Receipt, Worker, WorkerKind, shortened};
use super::queue::{Durability, Lock, Queue};
use super::reservation::RESERVATION;
use super::stamp::Stamp;
use crate::replica::OffsetSet;
use crate::replica::queue_limits::WORKER_NAME_BYTES_MAX;
use crate::time::TOLERANCE_MS;

fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_micros().div_ceil(1_000)).unwrap_or(u32::MAX)
}

impl Queue {
    /// Returns whether the worker's locks are stored before it is told of them.
    pub(super) fn stores_locks_of(&self, worker: &Worker) -> bool {
        worker.kind == WorkerKind::Request
    }

    /// Makes the next entry store the message's lock, or that it has no stored lock.
    pub(super) fn set_durability(&mut self, offset: u64, durability: Durability) {
        if let Some(lock) = self.locks.get_mut(&offset)
            && (lock.durability, durability) != (Durability::Memory, Durability::Memory)
        {
            lock.durability = durability;
            self.pending.locks.insert(offset..offset + 1);
        }
    }

    /// Stores a lock whose worker waits for the commit. It runs from then on.
    pub(super) fn store_before_response(&mut self, offset: u64) {
        self.set_durability(offset, Durability::Stored);
        self.pending.promised.insert(offset..offset + 1);
    }

    /// Returns whether the response that reports the message's lock must wait for a commit.
    pub(in crate::queues) fn is_storing_lock(&self, offset: u64) -> bool {
        self.pending.promised.contains(offset) || self.writing.promised.contains(offset)
    }

    /// Returns whether a new leader might find a lock on the message.
    pub(super) fn may_have_stored_lock(&self, offset: u64) -> bool {
        self.locks.get(&offset).is_some_and(|lock| lock.durability != Durability::Memory)
            || self.pending.locks.contains(offset)
            || self.writing.locks.contains(offset)
    }

    /// Restarts locks that are now committed, so that a slow sync does not shorten them.
    pub(super) fn start_locks(&mut self, offsets: &OffsetSet) {
        let now = self.now();
        for range in offsets.ranges() {
            for (_, lock) in self.locks.range_mut(range) {
                lock.expires_at = lock.expires_at.max(lock.limit_at.min(now + lock.reliance));
            }
        }
    }

    /// Releases messages whose worker will never receive them.
    pub(in crate::queues) fn cancel(&mut self, receipts: &[Receipt]) {
        for &Receipt { offset, delivery_id, .. } in receipts {
            let stamp = Stamp::of(delivery_id, self.scope(), offset);
            if self.locks.get(&offset).is_some_and(|lock| Some(lock.stamp) == stamp) {
                self.release(offset, Duration::ZERO);
            }
        }
    }

    /// Adds the current locks of the marked offsets to the change that is being written.
    pub(super) fn write_locks(&self, change: &mut QueueChange) {
        let marked = self.writing.locks.ranges().flat_map(|range| self.locks.range(range));
        let locks: Vec<_> = marked.filter(|it| it.1.durability != Durability::Memory).collect();
        let group = |equal: &[(&u64, &Lock)]| {
            self.locked_offsets(&equal.iter().map(|it| *it.0..it.0 + 1).collect(), equal[0].1)
        };
        change.unlocked = self.writing.locks.encode();
        change.locked.extend(locks.chunk_by(|one, next| one.1 == next.1).map(group));
    }

    pub(super) fn locked_offsets(&self, offsets: &OffsetSet, lock: &Lock) -> LockedOffsets {
        let remaining = lock.expires_at.saturating_sub(self.now());
        let is_reserved = lock.durability == Durability::Reserved;
        let duration = if is_reserved { lock.reliance } else { lock.reliance.max(remaining) };
        let stored = StoredLock {
            stamp: lock.stamp.0,
            expires_at_ms: self.context.now.wall_ms.saturating_add(millis(remaining).into()),
            duration_ms: millis(duration),
            extendable_ms: millis(lock.limit_at.saturating_sub(lock.expires_at)),
            worker: shortened(&lock.worker.name, WORKER_NAME_BYTES_MAX).to_owned(),
            is_reserved,
        };
        LockedOffsets { offsets: offsets.encode(), lock: Some(stored) }
    }

    /// Takes over the locks in the committed state.
    pub(super) fn restore_locks(&mut self) {
        let locks = self.state.locks.iter().map(|(offset, it)| (offset, self.restored(it)));
        for (offset, lock) in locks.collect::<Vec<_>>() {
            self.advance_frontier(offset + 1);
            self.lock(offset, lock);
        }
    }

    fn restored(&self, stored: &StoredLock) -> Lock {
        let reliance = Duration::from_millis(stored.duration_ms.into());
        // Whatever the clocks show, the lock began before now, or within a reservation from now.
        let (durability, longest) = match stored.is_reserved {
            true => (Durability::Reserved, reliance + RESERVATION),
            false => (Durability::Stored, reliance),
        };
        let end_ms = stored.expires_at_ms.saturating_add_unsigned(TOLERANCE_MS);
        let left_ms = end_ms.saturating_sub(self.context.now.wall_ms).max(0).unsigned_abs();
        let remaining = match self.context.takeover.is_time_disputed {
            true => longest,
            false => longest.min(Duration::from_millis(left_ms)),
        };
        // The worker could not extend its lock while the partition had no leader.
        let expires_at = self.now() + remaining.max(GRACE_PERIOD);
        Lock {
            worker: Worker::request(&stored.worker),
            previous_worker: None,
            stamp: Stamp(stored.stamp),
            expires_at,
            limit_at: expires_at + Duration::from_millis(stored.extendable_ms.into()),
            reliance,
            orphan: None,
            durability,
        }
    }
}
