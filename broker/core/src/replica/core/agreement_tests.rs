//! Tests of replicas whose disks go back in time, without the node's own check for that (ADR 129).

use std::collections::{BTreeMap, BTreeSet};

use highwater_storage::{SimDisk, StoredEntry};
use highwater_wire::v1::Acks;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::test_group::{Group, batch_proposal};
use super::{Core, Proposal, ProposalBody};
use crate::replica::envelope::EntryKind;
use crate::replica::simulation::env_or;

/// Longer than a dispute and the elections around it.
const SETTLE_TICKS: usize = 250;

/// A group in which every batch is unique.
struct World {
    group: Group,
    now_ms: i64,
}

impl World {
    fn new(replicas: u64) -> Self {
        let mut group = Group::with_size(replicas, 0);
        group.may_quarantine = true;
        Self { group, now_ms: 0 }
    }

    fn propose(&mut self, replica: u64, body: ProposalBody) {
        self.now_ms += 1;
        let (proposal, now_ms) = (Proposal { token: self.group.next_token(), body }, self.now_ms);
        self.group.call(replica, |core, effects| core.propose(vec![proposal], now_ms, effects));
    }

    fn publish(&mut self, count: usize) {
        self.group.run(|group| group.leader().is_some());
        let leader = self.group.leader().unwrap();
        (0..count).for_each(|_| self.propose(leader, batch_proposal(Acks::QuorumFsync, 900)));
    }

    fn snapshot(&self, replica: u64) -> SimDisk {
        self.group.members[&replica].disk.fork(replica)
    }

    fn only(&mut self, replicas: &[u64]) {
        let all = self.group.members.keys().copied();
        self.group.cut = all.filter(|replica| !replicas.contains(replica)).collect();
    }

    fn settle(&mut self) {
        self.group.cut.clear();
        self.group.ticks(SETTLE_TICKS);
    }

    fn conflicts(&self) -> Vec<(u64, u64)> {
        let members = self.group.members.iter();
        members.filter_map(|(id, it)| Some((*id, it.core.conflict()?.offset))).collect()
    }

    /// Gives replicas 1 and 3 other batches from offset 1 on than replica 2 has.
    fn fork(&mut self, lost: usize, new: usize) {
        self.publish(1);
        self.group.ticks(4);
        let snapshot = self.snapshot(3);
        self.only(&[2, 3]);
        self.publish(lost);
        self.group.ticks(4);
        self.only(&[1, 3]);
        self.group.restore(3, &snapshot);
        self.group.crash(1);
        self.publish(new);
    }
}

/// Returns the committed batches by offset.
fn batches(core: &Core) -> BTreeMap<u64, StoredEntry> {
    let reader = core.reader();
    let entries = reader.entries(reader.first_index(), core.committed() + 1, u64::MAX).unwrap();
    let batches = entries.into_iter().filter(|it| it.meta.kind == EntryKind::Batch as u8);
    let copy = |it: StoredEntry| StoredEntry { payload: it.payload.to_vec().into(), ..it };
    batches.map(|it| (it.base_offset, copy(it))).collect()
}

#[test]
fn the_replica_that_differs_from_a_majority_keeps_its_entries_and_stops_serving() {
    for (lost, new) in [(3, 3), (3, 5), (5, 3), (3, 0)] {
        let mut world = World::new(3);
        world.fork(lost, new);
        world.settle();
        assert_eq!(world.conflicts(), [(2, 1)], "{lost} and {new} batches");
        assert_eq!(world.group.core(2).view().log_end_offset, 1 + lost as u64);
        world.publish(1);
        assert_eq!(world.group.core(1).view().log_end_offset, 2 + new as u64);
    }
}

#[test]
fn a_conflict_outlasts_a_restart_and_the_digests_that_showed_it() {
    let mut world = World::new(3);
    world.fork(3, 3);
    world.settle();
    for _ in 0..40 {
        world.group.crash(world.group.leader().unwrap());
        world.publish(1);
    }
    world.group.crash(2);
    world.settle();
    assert_eq!(world.conflicts(), [(2, 1)]);
}

#[test]
fn a_leader_that_differs_from_both_followers_is_the_one_that_stops() {
    let mut world = World::new(3);
    world.fork(3, 3);
    world.only(&[2, 3]);
    world.group.ticks(30);
    world.settle();
    assert_eq!(world.conflicts(), [(2, 1)]);
    assert!(world.group.leader().is_some());
}

#[test]
fn a_replica_that_returns_is_not_in_sync_before_it_has_compared() {
    let mut world = World::new(3);
    world.publish(1);
    world.group.ticks(40);
    let in_sync =
        |world: &World| world.group.core(1).followers().iter().filter(|it| it.in_sync).count();
    assert_eq!(in_sync(&world), 2);
    world.group.crash(3);
    world.group.call(1, |core, effects| core.node_unresponsive(3, effects));
    assert_eq!(in_sync(&world), 1);
    world.group.ticks(4);
    assert_eq!(in_sync(&world), 2);
}

/// A random history, and what each replica has known to be committed since its last restore.
struct Simulation {
    seed: u64,
    random: SmallRng,
    world: World,
    snapshots: Vec<(u64, SimDisk)>,
    committed: BTreeMap<u64, BTreeMap<u64, StoredEntry>>,
    restores: u32,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let world = World::new([3, 3, 5][random.random_range(0..3)]);
        Self { seed, random, world, snapshots: Vec::new(), committed: BTreeMap::new(), restores: 0 }
    }

    fn step(&mut self, may_restore: bool) {
        let Self { random, world, .. } = self;
        let replicas = world.group.members.len() as u64;
        let replica = random.random_range(1..=replicas);
        match random.random_range(0..16) {
            0..5 => {
                for leader in 1..=replicas {
                    if world.group.core(leader).is_leader() {
                        world.propose(leader, batch_proposal(Acks::QuorumFsync, 2_500));
                    }
                }
            }
            5..8 => world.group.ticks(random.random_range(1..40)),
            8 | 9 => self.snapshots.push((replica, world.snapshot(replica))),
            10 => {
                world.group.crash(replica);
                // The commit index is stored lazily.
                let end = world.group.core(replica).view().high_watermark;
                self.committed.entry(replica).or_default().split_off(&end);
            }
            11 | 12 => {
                let cut = (0..replicas / 2).map(|_| random.random_range(1..=replicas));
                world.group.cut = cut.collect();
            }
            13 => {
                let end = world.group.core(replica).view().high_watermark;
                world.propose(replica, ProposalBody::AdvanceLogStart(random.random_range(0..=end)));
            }
            _ if may_restore && !self.snapshots.is_empty() => {
                let (replica, disk) = &self.snapshots[random.random_range(0..self.snapshots.len())];
                world.group.restore(*replica, disk);
                world.group.cut = BTreeSet::from([random.random_range(1..=replicas)]);
                world.group.cut.remove(replica);
                self.committed.remove(replica);
                self.restores += 1;
            }
            _ => {}
        }
        self.check_nothing_is_replaced();
    }

    fn check_nothing_is_replaced(&mut self) {
        for (replica, member) in &self.world.group.members {
            let known = self.committed.entry(*replica).or_default();
            for (offset, entry) in batches(&member.core) {
                let is_same = *known.entry(offset).or_insert_with(|| entry.clone()) == entry;
                let seed = self.seed;
                assert!(
                    is_same,
                    "A3: replica {replica} has replaced offset {offset}\nseed {seed} fails"
                );
            }
        }
    }

    /// Returns whether a conflict was reported.
    fn check_final_state(&mut self) -> bool {
        self.world.settle();
        self.check_nothing_is_replaced();
        let (group, seed) = (&self.world.group, self.seed);
        let cores = group.members.values().map(|member| &member.core);
        let serving: Vec<&Core> = cores.filter(|core| core.quarantined().is_none()).collect();
        let stopped = group.members.len() - serving.len();
        assert!(stopped == 0 || self.restores > 0, "A1: a false conflict\nseed {seed} fails");
        let Some(leader) = group.leader().map(|leader| group.core(leader)) else {
            assert!(
                stopped > 0,
                "A3: no leader, and no report: {:?}\nseed {seed} fails",
                group.states()
            );
            return true;
        };
        let expected = batches(leader);
        for core in serving {
            let is_same = core.committed() == leader.committed()
                && batches(core)
                    .iter()
                    .all(|(at, it)| expected.get(at).is_none_or(|own| own == it));
            let replica = core.replica();
            assert!(
                is_same,
                "A1: replica {replica} differs: {:?}\nseed {seed} fails",
                group.states()
            );
        }
        !self.world.conflicts().is_empty()
    }
}

#[test]
fn replicas_agree_or_report_a_conflict_after_any_restores() {
    let first = env_or("HIGHWATER_SIMULATION_FIRST", 1);
    let seeds = env_or("HIGHWATER_SIMULATION_SEEDS", 60);
    let mut conflicts = 0;
    for seed in first..first + seeds {
        let mut simulation = Simulation::new(seed);
        (0..120).for_each(|_| simulation.step(seed % 5 != 0));
        conflicts += u64::from(simulation.check_final_state());
    }
    println!("{conflicts} of {seeds} histories ended with a conflict");
    assert!(conflicts >= seeds / 30, "too rare");
}
