//! The leader memory for locks that are stored ahead of their deliveries. `reserve.rs` has the rules.

use std::time::Duration;

use crate::replica::OffsetSet;

/// For how long after the last settlement messages stay reserved.
pub(super) const RESERVATION: Duration = Duration::from_millis(250);
/// Workers count as busy after this many settlements, each within [`RESERVATION`] of the last.
pub(super) const BUSY_SETTLEMENTS: u32 = if cfg!(test) { 3 } else { 16 };
/// These two limit how many undelivered messages a crash can delay, and for how long.
pub(super) const RESERVED_MAX: usize = 1_000;
pub(super) const RESERVED_LOCK_MAX: Duration = Duration::from_secs(15 * 60);

/// The deliveries that an entry's reservation allows.
#[derive(Debug, Default)]
pub(super) struct Allowance {
    pub(super) offsets: OffsetSet,
    pub(super) until: Duration,
    pub(super) lock: Duration,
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
    pub(super) offsets: OffsetSet,
    /// A delivery needs both, because either entry may turn out to be the last of this leader.
    committed: Allowance,
    pub(super) writing: Option<Allowance>,
    /// How many more messages the workers have settled than received.
    pub(super) demand: usize,
    pub(super) settlements: u32,
    pub(super) busy_until: Duration,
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
