//! Tests of lease expiry, with fixed cases and with random renewals, stalls and leader changes.

use highwater_wire::v1;
use proptest::prelude::*;

use super::*;
use crate::cluster::registry::instances::POLL_INTERVAL;

const MS: Duration = Duration::from_millis(1);
const LEASE: Duration = Duration::from_secs(10);

fn registry(ids: &[u64]) -> Registry {
    let mut registry = Registry::default();
    for id in ids {
        grant(&mut registry, *id, *id);
    }
    registry
}

fn grant(registry: &mut Registry, id: u64, granted_index: u64) {
    let instance = v1::ServiceInstance {
        service: "pricing".into(),
        id: id.to_string(),
        lease_ms: u32::try_from(LEASE.as_millis()).unwrap(),
        ..Default::default()
    };
    registry.grant(&instance, granted_index).unwrap();
}

/// A leader that polls at the regular interval.
struct Leader {
    leases: Leases,
    epoch: u64,
    clock: Duration,
}

impl Leader {
    fn new() -> Self {
        Self { leases: Leases::default(), epoch: 3, clock: Duration::from_secs(1_000) }
    }

    /// Advances by `time`, or until a lease expires. Returns the expired ids.
    fn advance(&mut self, time: Duration, registry: &Registry) -> Vec<String> {
        let until = self.clock + time;
        loop {
            let expired = self.leases.expired(self.epoch, self.clock, registry);
            if self.clock >= until || !expired.is_empty() {
                return expired.into_iter().map(|lease| lease.id).collect();
            }
            self.clock = (self.clock + POLL_INTERVAL).min(until);
        }
    }

    fn renew(&mut self, registry: &Registry, id: u64) -> bool {
        let service = registry.service("pricing");
        self.leases.renew(self.epoch, self.clock, &service[&id.to_string()])
    }
}

#[test]
fn unrenewed_lease_expires_after_its_duration() {
    let (mut leader, registry) = (Leader::new(), registry(&[1, 2]));
    assert!(leader.advance(LEASE / 2, &registry).is_empty());
    assert!(leader.renew(&registry, 2));
    assert!(leader.advance(LEASE / 2 - MS, &registry).is_empty());
    assert_eq!(leader.advance(MS, &registry), ["1"]);
    // An expired lease cannot be renewed, even before its removal is committed.
    assert!(!leader.renew(&registry, 1));
    assert_eq!(leader.leases.expired(3, leader.clock, &registry)[0].granted_index, 1);
}

#[test]
fn registering_again_restarts_the_lease() {
    let (mut leader, mut registry) = (Leader::new(), registry(&[1]));
    assert!(leader.advance(LEASE - MS, &registry).is_empty());
    grant(&mut registry, 1, 9);
    assert!(leader.renew(&registry, 1));
    assert!(leader.advance(LEASE - MS, &registry).is_empty());
    assert_eq!(leader.advance(MS, &registry), ["1"]);
}

#[test]
fn new_leader_restarts_every_lease() {
    let (mut leader, registry) = (Leader::new(), registry(&[1, 2]));
    assert!(leader.advance(LEASE - MS, &registry).is_empty());
    leader.epoch += 1;
    assert!(leader.advance(LEASE - MS, &registry).is_empty());
    assert!(leader.renew(&registry, 2));
    assert_eq!(leader.advance(MS, &registry), ["1"]);
    // A re-elected leader discards its old deadlines.
    leader.epoch += 1;
    assert!(leader.renew(&registry, 1));
}

#[test]
fn leader_stall_does_not_age_leases() {
    let (mut leader, registry) = (Leader::new(), registry(&[1]));
    assert!(leader.advance(Duration::ZERO, &registry).is_empty());
    leader.clock += 60 * LEASE;
    assert!(leader.advance(LEASE - TIME_STEP_MAX - MS, &registry).is_empty());
    assert_eq!(leader.advance(MS, &registry), ["1"]);
}

#[test]
fn deadline_of_removed_instance_is_dropped() {
    let (mut leader, mut registry) = (Leader::new(), registry(&[1, 2]));
    leader.advance(Duration::ZERO, &registry);
    registry.remove_lease(&EndedLease {
        service: "pricing".into(),
        id: "1".into(),
        granted_index: 0,
    });
    leader.advance(Duration::ZERO, &registry);
    assert_eq!(leader.leases.deadlines.len(), 1);
}

#[derive(Clone, Debug)]
enum Step {
    Advance(u64),
    Stall(u64),
    Renew(u64),
    Elect,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..6_000u64).prop_map(Step::Advance),
        1 => (0..60_000u64).prop_map(Step::Stall),
        4 => (1..4u64).prop_map(Step::Renew),
        1 => Just(Step::Elect),
    ]
}

proptest! {
    /// A lease never expires before its duration has passed since the last renewal or election. It
    /// expires at most one poll later, not counting stalls.
    #[test]
    fn leases_expire_neither_early_nor_late(steps in proptest::collection::vec(step(), 0..40)) {
        let (mut leader, registry) = (Leader::new(), registry(&[1, 2, 3]));
        // Per instance: when its lease last restarted, and the time since then without stalls.
        let mut since = [(leader.clock, Duration::ZERO); 3];
        leader.advance(Duration::ZERO, &registry);
        for step in steps {
            match step {
                Step::Advance(ms) => {
                    let from = leader.clock;
                    let expired = leader.advance(Duration::from_millis(ms), &registry);
                    for timer in &mut since {
                        timer.1 += leader.clock - from;
                    }
                    for (id, (start, elapsed)) in (1u64..).zip(since) {
                        match expired.contains(&id.to_string()) {
                            true => prop_assert!(leader.clock - start >= LEASE),
                            false => prop_assert!(elapsed < LEASE + POLL_INTERVAL),
                        }
                    }
                    // Restart all leases, as if the instances had registered again.
                    if !expired.is_empty() {
                        leader.epoch += 1;
                        since = [(leader.clock, Duration::ZERO); 3];
                        leader.advance(Duration::ZERO, &registry);
                    }
                }
                Step::Stall(ms) => leader.clock += Duration::from_millis(ms),
                Step::Renew(id) => {
                    if leader.renew(&registry, id) {
                        since[usize::try_from(id - 1).unwrap()] = (leader.clock, Duration::ZERO);
                    } else {
                        let (start, _) = since[usize::try_from(id - 1).unwrap()];
                        prop_assert!(leader.clock - start >= LEASE);
                    }
                }
                Step::Elect => {
                    leader.epoch += 1;
                    since = [(leader.clock, Duration::ZERO); 3];
                    leader.advance(Duration::ZERO, &registry);
                }
            }
        }
    }
}
