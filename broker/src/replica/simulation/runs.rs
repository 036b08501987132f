//! Runs the simulation over a range of seeds, and prints statistics and the command that replays a
//! failure.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::groups::MAIN_GROUP;
use super::plan::{Counters, EXPECTED, FaultEvent, Faults, InjectedBug};
use super::{Feature, Subject, World};

/// The default number of seeds. `scripts/simulate` overrides it.
const SEEDS: u64 = 30;
/// The default number of seeds for a feature, whose runs have several Raft groups and take longer.
const FEATURE_SEEDS: u64 = 4;
/// The default simulated duration of a run. `scripts/simulate` overrides it.
const SECONDS: u64 = 60;
/// Minimum runs for checking event frequencies. Fewer may miss a kind of fault by chance.
const FREQUENCY_CHECK_RUNS_MIN: u64 = 10;

/// What a run simulates.
pub(crate) enum Workload {
    /// One partition with producers and consumers.
    Partition,
    /// One Raft group that replicates a state machine.
    Machine(Box<dyn Subject>),
    /// A feature's partitions, beside the one of `Partition`.
    Feature(Box<dyn Feature>),
}

/// A kind of simulation.
pub(crate) struct Runs {
    /// The value for `scripts/simulate --group`.
    pub(crate) group: &'static str,
    pub(crate) workload: fn() -> Workload,
    /// Expected events per simulated hour, in addition to `EXPECTED` unless it is a feature.
    pub(crate) expected: &'static [(&'static str, u64)],
}

impl Runs {
    fn world(&self, seed: u64, injected_bug: Option<InjectedBug>) -> World {
        World::new(seed, (self.workload)(), |random| Faults { injected_bug, ..Faults::all(random) })
    }

    /// Runs the seeds selected by the environment, and prints the event counts.
    pub(crate) fn check_seeds(&self) {
        let first = env_or("HIGHWATER_SIMULATION_FIRST", 1);
        let (seeds, common) = match (self.workload)() {
            // Faults at step boundaries change the frequencies of the common events.
            Workload::Feature(_) => {
                (env_or("HIGHWATER_SIMULATION_FEATURE_SEEDS", FEATURE_SEEDS), &[][..])
            }
            _ => (env_or("HIGHWATER_SIMULATION_SEEDS", SEEDS), EXPECTED),
        };
        let seconds = env_or("HIGHWATER_SIMULATION_SECONDS", SECONDS);
        let group = self.group;
        let mut sum = Counters::default();
        let mut failed = Vec::new();
        for seed in first..first + seeds {
            match run(self.world(seed, None), seconds) {
                Ok(world) => sum.add_all(&world.counters),
                Err(why) => {
                    println!(
                        "{why}\nseed {seed} fails; replay it with: scripts/simulate --group {group} --seeds 1 --first {seed} --seconds {seconds}\n"
                    );
                    failed.push(seed);
                }
            }
        }
        println!("group {group}, seeds {first} to {}\n{sum}", first + seeds - 1);
        assert!(failed.is_empty(), "failing seeds of group {group}: {failed:?}");
        let too_rare = sum.too_rare(common, self.expected);
        assert!(seeds < FREQUENCY_CHECK_RUNS_MIN || too_rare.is_empty(), "too rare: {too_rare:#?}");
    }

    /// Checks that the same seed gives an identical trace, and another seed a different one.
    pub(crate) fn check_traces(&self) {
        let trace = |seed| {
            let world = run(self.world(seed, None), 30).unwrap_or_else(|why| panic!("{why}"));
            (world.trace, world.digest, world.counters)
        };
        let (a, b) = (trace(42), trace(42));
        assert!(a.0.len() > 1_000);
        assert_eq!(a, b);
        assert_ne!(a.0, trace(43).0);
    }

    /// Checks that a bug injected by the workload fails one of `seeds` runs with a message that
    /// contains `expected_text`. Unless `checks_internal_state`, only client-visible behaviour is
    /// checked.
    pub(crate) fn assert_detects_bug(
        &self,
        bug: &str,
        expected_text: &str,
        seeds: u64,
        checks_internal_state: bool,
    ) {
        let world = |seed| {
            let mut world = self.world(seed, None);
            world.groups[MAIN_GROUP].oracle.checks_internal_state = checks_internal_state;
            world
        };
        let why = first_failure(bug, seeds, world);
        assert!(why.contains(expected_text), "{why}");
    }

    /// Checks that a bug injected into the replication layer is detected from client-visible
    /// behaviour.
    pub(super) fn assert_detects_replication_bug(
        &self,
        injected_bug: InjectedBug,
        only: Option<FaultEvent>,
        seeds: u64,
    ) {
        let world = |seed| {
            let mut world = self.world(seed, Some(injected_bug));
            world.groups[MAIN_GROUP].oracle.checks_internal_state = false;
            world.faults.only = only;
            world
        };
        first_failure(&format!("{injected_bug:?}"), seeds, world);
    }
}

/// Returns the first failure among the seeds, and panics if all pass.
fn first_failure(bug: &str, seeds: u64, world: impl Fn(u64) -> World) -> String {
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let found = (1..=seeds).find_map(|seed| run(world(seed), SECONDS).err().map(|why| (seed, why)));
    std::panic::set_hook(hook);
    let (seed, why) = found.unwrap_or_else(|| panic!("{seeds} runs with {bug} passed"));
    println!("{bug} was detected with seed {seed}: {}", why.lines().last().unwrap_or_default());
    why
}

/// Runs a world. On failure, returns the end of the trace and the panic message.
pub(super) fn run(mut world: World, seconds: u64) -> Result<World, String> {
    match catch_unwind(AssertUnwindSafe(|| world.run(seconds))) {
        Ok(()) => Ok(world),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            Err(format!("{}\n{}", world.failure_report(), text.unwrap_or_default()))
        }
    }
}

fn env_or(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|value| value.parse().ok()).unwrap_or(default)
}
