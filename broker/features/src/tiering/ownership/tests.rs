//! Scenarios with a cluster and its copies, in which no request is delayed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use highwater_remote::{Fault, MemoryStore, Operation};
use parking_lot::Mutex;

use super::keeper::Standing::{Lost, Missing, Owner, Waiting};
use super::keeper::{Intent, Keeper, Standing};
use crate::tiering::simulation::metadata::{CHECK_INTERVAL, MetadataClient, MetadataLog, keeper};

type Log = Arc<Mutex<MetadataLog>>;

/// Enough rounds for a process that has found another's challenge to end its wait.
const SETTLING_ROUNDS: usize = 25;

struct Process {
    keeper: Keeper,
    metadata: MetadataClient,
}

#[derive(Default)]
struct World {
    store: MemoryStore,
    now: Duration,
    seed: u64,
}

fn copy_of(log: &Log) -> Log {
    Arc::new(Mutex::new(log.lock().clone()))
}

impl World {
    /// Returns a cluster whose node 1 holds the claim.
    fn with_owner() -> (Self, Log, Process) {
        let (mut world, log) = (Self::default(), Log::default());
        let mut process = world.start(&log, 1);
        assert_eq!(world.settle([&mut process]), [Owner]);
        (world, log, process)
    }

    fn start(&mut self, log: &Log, node: u64) -> Process {
        self.seed += 1;
        let keeper = keeper(&self.store, node, log.lock().index, self.seed);
        Process { keeper, metadata: MetadataClient::new(log) }
    }

    fn step(&self, process: &mut Process, intent: Intent) -> Option<Standing> {
        process.metadata.conditions.lock().now = self.now;
        process.metadata.catch_up();
        process.keeper.step(&process.metadata, intent).now_or_never().unwrap().ok()
    }

    /// Runs the processes in turn, and returns their last standings.
    fn run<const N: usize>(
        &mut self,
        rounds: usize,
        mut processes: [&mut Process; N],
    ) -> [Standing; N] {
        let mut standings = [Waiting; N];
        for _ in 0..rounds {
            self.now += CHECK_INTERVAL;
            for (process, standing) in processes.iter_mut().zip(&mut standings) {
                *standing = self.step(process, Intent::Keep).unwrap_or(Waiting);
            }
        }
        standings
    }

    fn settle<const N: usize>(&mut self, processes: [&mut Process; N]) -> [Standing; N] {
        self.run(SETTLING_ROUNDS, processes)
    }

    fn writes(&self) -> u64 {
        self.store.requests(Operation::Put) + self.store.requests(Operation::Delete)
    }

    fn delete_claims(&self) {
        let claims = self.store.keys().into_iter().filter(|key| key.contains(".owner"));
        claims.for_each(|key| self.store.remove(&key));
    }
}

#[test]
fn restart_waits_only_if_no_peer_is_running() {
    let (mut world, log, mut first) = World::with_owner();
    let mut second = world.start(&log, 2);
    assert_eq!(world.run(2, [&mut second, &mut first]), [Owner, Owner]);

    let (mut first, mut second) = (world.start(&log, 1), world.start(&log, 2));
    assert_eq!(world.run(5, [&mut first, &mut second]), [Waiting, Waiting]);
    assert_eq!(world.settle([&mut first, &mut second]), [Owner, Owner]);
    assert_eq!(world.store.keys().len(), 1, "{:?}", world.store.keys());

    let writes = world.writes();
    world.settle([&mut first, &mut second]);
    assert_eq!(world.writes(), writes, "an idle owner only lists");
}

#[test]
fn running_cluster_keeps_the_store_from_a_copy_that_starts_at_once() {
    for is_recovered in [false, true] {
        let (mut world, log, mut production) = World::with_owner();
        let copied = copy_of(&log);
        if is_recovered {
            copied.lock().recover();
        }
        let mut copy = world.start(&copied, 1);
        assert_eq!(world.settle([&mut copy, &mut production]), [Lost, Owner]);
        assert_eq!(world.settle([&mut copy]), [Lost], "also while production is down");
    }
}

#[test]
fn old_snapshot_loses_without_a_write_even_while_production_is_down() {
    let (mut world, log, mut production) = World::with_owner();
    let snapshot = copy_of(&log);
    world.now += Duration::from_secs(3_600);
    world.settle([&mut production]);
    let (mut copy, writes) = (world.start(&snapshot, 1), world.writes());
    assert_eq!(world.settle([&mut copy]), [Lost]);
    assert_eq!(world.writes(), writes);
}

#[test]
fn first_of_two_cold_starts_wins_until_a_take_over() {
    let (mut world, log, _) = World::with_owner();
    let mut copy = world.start(&copy_of(&log), 1);
    world.run(1, [&mut copy]);
    let mut production = world.start(&log, 1);
    assert_eq!(world.settle([&mut production, &mut copy]), [Lost, Owner]);

    world.step(&mut production, Intent::TakeOver);
    assert_eq!(world.settle([&mut copy, &mut production]), [Lost, Owner]);
    let writes = world.writes();
    assert_eq!(world.step(&mut production, Intent::TakeOver), Some(Owner));
    assert_eq!(world.writes(), writes);
}

#[test]
fn stale_survivor_of_a_recovery_needs_no_command() {
    let (mut world, log, mut lost) = World::with_owner();
    let survivor = copy_of(&log);
    world.now += Duration::from_secs(3_600);
    world.settle([&mut lost]);
    survivor.lock().recover();
    let mut recovered = world.start(&survivor, 2);
    assert_eq!(world.settle([&mut recovered]), [Owner]);
    assert_eq!(world.settle([&mut lost, &mut recovered]), [Lost, Owner]);
}

#[test]
fn deleted_claim_is_replaced_by_its_holder_or_its_writer() {
    let (mut world, log, mut production) = World::with_owner();
    world.store.insert("cluster/topic/0/object", Bytes::new());
    let mut copy = world.start(&copy_of(&log), 1);
    world.delete_claims();
    assert_eq!(world.settle([&mut copy, &mut production]), [Lost, Owner]);

    world.delete_claims();
    let (mut writer, mut other) = (world.start(&log, 1), world.start(&log, 2));
    assert_eq!(world.settle([&mut copy, &mut other]), [Lost, Missing]);
    assert_eq!(world.settle([&mut writer, &mut other]), [Owner, Owner]);
}

#[test]
fn node_with_another_store_writes_nothing_to_it() {
    let (_, log, _) = World::with_owner();
    let mut elsewhere = World::default();
    let mut process = elsewhere.start(&log, 1);
    assert_eq!(elsewhere.settle([&mut process]), [Missing]);
    assert_eq!(elsewhere.writes(), 0);
}

#[test]
fn rejected_claim_is_committed_once_and_retried_at_most_once_a_second() {
    let (mut world, log) = (World::default(), Log::default());
    let mut process = world.start(&log, 1);
    world.store.set_faults(|operation, _| (operation == Operation::Put).then_some(Fault::Denied));
    world.run(8, [&mut process]);
    assert_eq!((log.lock().index, world.writes()), (1, 2));
    world.store.set_fault(None);
    assert_eq!(world.settle([&mut process]), [Owner]);
}
