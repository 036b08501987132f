//! Tracks when the leases of service instances expire.
//!
//! Renewals exist only in the metadata leader's memory. A new leader therefore restarts every lease
//! at its full duration.

use std::collections::HashMap;
use std::time::Duration;

use highwater_wire::internal::EndedLease;

use super::{Lease, Registry};

/// Maximum advance of lease time between two polls or renewals. A stalled node cannot receive
/// renewals, so a stall must not expire leases.
const TIME_STEP_MAX: Duration = Duration::from_millis(500);

/// Lease deadlines, on the metadata leader.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    /// The leader epoch in which the deadlines were recorded.
    epoch: u64,
    /// Lease time, which excludes stalls. `clock` is the monotonic time of its last advance.
    now: Duration,
    clock: Duration,
    /// Deadlines in lease time, by the index at which the lease was granted.
    deadlines: HashMap<u64, Duration>,
}

impl Leases {
    /// Advances lease time. A new epoch clears the deadlines, because another leader may have
    /// received renewals in between.
    fn advance(&mut self, epoch: u64, clock: Duration) {
        let elapsed = clock.saturating_sub(self.clock);
        self.now += elapsed.min(TIME_STEP_MAX);
        self.clock = clock;
        if epoch != self.epoch {
            self.epoch = epoch;
            self.deadlines.clear();
        }
    }

    /// Restarts a lease at its full duration. Returns false if it has expired.
    pub(crate) fn renew(&mut self, epoch: u64, clock: Duration, lease: &Lease) -> bool {
        self.advance(epoch, clock);
        let deadline = self.deadlines.get(&lease.granted_index);
        let is_expired = deadline.is_some_and(|deadline| *deadline <= self.now);
        if !is_expired {
            self.deadlines.insert(lease.granted_index, self.now + lease_duration(lease));
        }
        !is_expired
    }

    /// Returns the expired leases, and starts the timers of new ones.
    pub(crate) fn expired(
        &mut self,
        epoch: u64,
        clock: Duration,
        registry: &Registry,
    ) -> Vec<EndedLease> {
        self.advance(epoch, clock);
        let (mut deadlines, mut expired) = (HashMap::new(), Vec::new());
        for lease in registry.leases() {
            let known = self.deadlines.get(&lease.granted_index).copied();
            let deadline = known.unwrap_or_else(|| self.now + lease_duration(lease));
            deadlines.insert(lease.granted_index, deadline);
            if deadline <= self.now {
                expired.push(EndedLease {
                    service: lease.instance.service.clone(),
                    id: lease.instance.id.clone(),
                    granted_index: lease.granted_index,
                });
            }
        }
        self.deadlines = deadlines;
        expired
    }
}

fn lease_duration(lease: &Lease) -> Duration {
    Duration::from_millis(lease.instance.lease_ms.into())
}

#[cfg(test)]
mod tests;
