//! When the leases of services' instances end.
//!
//! Owns: the renewals, which only the metadata group's leader knows and only in memory. A node that becomes the leader knows of none: it gives every
//! lease its whole duration from then on.

use std::collections::HashMap;
use std::time::Duration;

use highwater_proto::internal::EndedLease;

use super::registry::{Lease, Registry};

/// The most that a lease gets older between two looks or renewals: while this node stood still it could hear no renewal.
const AGED_MAX: Duration = Duration::from_millis(500);

/// When the leases end, on the leader of the metadata group.
#[derive(Debug, Default)]
pub(super) struct Leases {
    /// The leader epoch that this was learned in.
    epoch: u64,
    /// Time that passed for leases, and the monotonic clock when it was last moved on.
    now: Duration,
    clock: Duration,
    /// By the index that names the lease.
    ends: HashMap<u64, Duration>,
}

impl Leases {
    /// Lets time pass. In another epoch others heard the renewals since: nothing is known any more.
    fn turn(&mut self, epoch: u64, clock: Duration) {
        let aged = clock.saturating_sub(self.clock);
        self.now += aged.min(AGED_MAX);
        self.clock = clock;
        if epoch != self.epoch {
            self.epoch = epoch;
            self.ends.clear();
        }
    }

    /// Lets a lease last for its whole duration from now on; false if it is over.
    pub(super) fn renew(&mut self, epoch: u64, clock: Duration, lease: &Lease) -> bool {
        self.turn(epoch, clock);
        let end = self.ends.get(&lease.granted_index);
        let is_over = end.is_some_and(|end| *end <= self.now);
        if !is_over {
            self.ends.insert(lease.granted_index, self.now + duration_of(lease));
        }
        !is_over
    }

    /// Looks at all leases there are; those that are over. New ones begin now.
    pub(super) fn over(
        &mut self,
        epoch: u64,
        clock: Duration,
        registry: &Registry,
    ) -> Vec<EndedLease> {
        self.turn(epoch, clock);
        let (mut ends, mut over) = (HashMap::new(), Vec::new());
        for lease in registry.leases() {
            let known = self.ends.get(&lease.granted_index).copied();
            let end = known.unwrap_or_else(|| self.now + duration_of(lease));
            ends.insert(lease.granted_index, end);
            if end <= self.now {
                over.push(EndedLease {
                    service: lease.instance.service.clone(),
                    id: lease.instance.id.clone(),
                    granted_index: lease.granted_index,
                });
            }
        }
        self.ends = ends;
        over
    }
}

fn duration_of(lease: &Lease) -> Duration {
    Duration::from_millis(lease.instance.lease_ms.into())
}

#[cfg(test)]
mod tests;
