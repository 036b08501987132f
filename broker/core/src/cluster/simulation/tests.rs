//! Runs the seeds that the environment selects, and prints the event counts.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::Simulation;
use crate::replica::simulation::{Counters, env_or};

/// The default number of seeds. `scripts/faults/simulate` runs more.
const SEEDS: u64 = 30;
/// For how long a run injects faults. The cluster's timers take minutes, so it ignores the
/// `HIGHWATER_SIMULATION_SECONDS` of the other simulators.
const FAULT_SECONDS: u64 = 2_400;
/// One in this many seeds only replaces machines, this often.
const SEEDS_PER_HISTORY: u64 = 10;
const REPLACEMENTS: usize = 50;

/// Expected events per simulated hour of faults.
const EXPECTED: &[(&str, u64)] = &[
    ("metadata leaders elected", 4),
    ("nodes stopped", 2),
    ("nodes lost", 1),
    ("racks stopped", 1),
    ("links broken one way", 1),
    ("disks stalled", 1),
    ("disks filled", 1),
    ("nodes that crash-loop", 1),
    ("nodes without a listener", 1),
    ("nodes that fail every write", 1),
    ("nodes joined", 2),
    ("nodes replaced", 5),
    ("healthy verdicts checked", 10),
    ("safe stops checked", 50),
    ("remedies applied", 1),
    ("nodes retired", 1),
    ("maintenances set", 1),
    ("voters changed", 3),
    ("broken links named", 5),
    ("nodes that report being cut off", 3),
    ("leaderships given up", 20),
    ("plans judged", 3),
    ("moves for the replication factor", 2),
    ("moves for a removal", 25),
    ("moves for a replacement", 10),
    ("moves for racks", 1),
    ("moves for free space", 1),
    ("moves for a topic's spread", 30),
    ("moves for disk use", 25),
    ("moves for the number of replicas", 1),
    ("moves of leaders", 20),
    ("moves redirected", 6),
    ("moves taken back", 2),
    ("runs that end in balance", 1),
];

/// On failure, returns the state, the end of the trace and the panic message.
fn run(seed: u64) -> Result<Simulation, String> {
    let is_history = seed.is_multiple_of(SEEDS_PER_HISTORY);
    let mut simulation = Simulation::new(seed, if is_history { 3..=5 } else { 3..=12 });
    let run = || match is_history {
        true => simulation.replace_machines(REPLACEMENTS),
        false => simulation.run(FAULT_SECONDS),
    };
    let Err(panic) = catch_unwind(AssertUnwindSafe(run)) else {
        return Ok(simulation);
    };
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default();
    Err(format!("{}\n{text}", simulation.world.failure_report()))
}

#[test]
fn cluster_looks_after_itself_under_any_fault() {
    let first = env_or("HIGHWATER_SIMULATION_FIRST", 1);
    let seeds = env_or("HIGHWATER_SIMULATION_SEEDS", SEEDS);
    let (mut sum, mut failed) = (Counters::default(), Vec::new());
    for seed in first..first + seeds {
        match run(seed) {
            Ok(simulation) => sum.add_all(&simulation.world.counters),
            Err(why) => {
                println!(
                    "{why}\nseed {seed} fails; replay it with: scripts/faults/simulate --group cluster --seeds 1 --first {seed}\n"
                );
                failed.push(seed);
            }
        }
    }
    println!("group cluster, seeds {first} to {}\n{sum}", first + seeds - 1);
    assert!(failed.is_empty(), "failing seeds of group cluster: {failed:?}");
    let too_rare = sum.too_rare(&[], EXPECTED);
    assert!(seeds < SEEDS || too_rare.is_empty(), "too rare: {too_rare:#?}");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let trace = |seed| run(seed).unwrap_or_else(|why| panic!("{why}")).world.trace;
    assert_eq!(trace(42), trace(42));
    assert_ne!(trace(42), trace(43));
}
