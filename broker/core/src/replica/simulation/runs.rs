//! Runs the simulation over a range of seeds, and prints statistics and the command that replays a
//! failure.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::groups::MAIN_GROUP;
use super::plan::{Counters, EXPECTED, FaultEvent, Faults, InjectedBug};
use super::{Feature, Subject, World};

/// The default number of seeds. CI and `scripts/faults/simulate` run more.
const SEEDS: u64 = 10;
/// A feature runs this many times fewer seeds, because it has several Raft groups and takes longer.
const FEATURE_SEEDS_DIVISOR: u64 = 10;
/// The default simulated duration of a run. `scripts/faults/simulate` overrides it.
const SECONDS: u64 = 60;
/// Minimum runs for checking event frequencies. Fewer may miss a kind of fault by chance.
const FREQUENCY_CHECK_RUNS_MIN: u64 = 10;
/// Minimum runs for checking the lower bounds of a feature's event frequencies.
const FEATURE_CHECK_RUNS_MIN: u64 = 3;

/// What a run simulates.
pub enum Workload {
    /// One partition with producers and consumers.
    Partition,
    /// One Raft group that replicates a state machine.
    Machine(Box<dyn Subject>),
    /// A feature's partitions, beside the one of `Partition`.
    Feature(Box<dyn Feature>),
}

/// A kind of simulation.
pub struct Runs {
    /// The value for `scripts/faults/simulate --group`.
    pub group: &'static str,
    pub workload: fn() -> Workload,
    /// Expected events per simulated hour, in addition to `EXPECTED`. For a feature, whose few runs
    /// vary more, these are lower bounds.
    pub expected: &'static [(&'static str, u64)],
}

impl Runs {
    fn world(&self, seed: u64, injected_bug: Option<InjectedBug>) -> World {
        World::new(seed, (self.workload)(), |random| Faults { injected_bug, ..Faults::all(random) })
    }

    fn world_with_varying_workers(&self, seed: u64) -> World {
        World::new(seed, (self.workload)(), |it| Faults { varies_workers: true, ..Faults::all(it) })
    }

    /// Runs the seeds selected by the environment, and prints the event counts.
    pub fn check_seeds(&self) {
        let first = env_or("HIGHWATER_SIMULATION_FIRST", 1);
        let is_feature = matches!((self.workload)(), Workload::Feature(_));
        let seeds = env_or("HIGHWATER_SIMULATION_SEEDS", SEEDS);
        let feature_seeds =
            env_or("HIGHWATER_SIMULATION_FEATURE_SEEDS", seeds.div_ceil(FEATURE_SEEDS_DIVISOR));
        let (seeds, seeds_to_check_frequencies) = match is_feature {
            true => (feature_seeds, FEATURE_CHECK_RUNS_MIN),
            false => (seeds, FREQUENCY_CHECK_RUNS_MIN),
        };
        let seconds = env_or("HIGHWATER_SIMULATION_SECONDS", SECONDS);
        let group = self.group;
        let mut sum = Counters::default();
        let mut failed = Vec::new();
        for seed in first..first + seeds {
            match run(self.world_with_varying_workers(seed), seconds) {
                Ok(world) => sum.add_all(&world.counters),
                Err(why) => {
                    println!(
                        "{why}\nseed {seed} fails; replay it with: scripts/faults/simulate --group {group} --seeds 1 --first {seed} --seconds {seconds}\n"
                    );
                    failed.push(seed);
                }
            }
        }
        println!("group {group}, seeds {first} to {}\n{sum}", first + seeds - 1);
        assert!(failed.is_empty(), "failing seeds of group {group}: {failed:?}");
        let too_rare = match is_feature {
            true => sum.below_minimum(self.expected),
            false => sum.too_rare(EXPECTED, self.expected),
        };
        assert!(
            seeds < seeds_to_check_frequencies || too_rare.is_empty(),
            "too rare: {too_rare:#?}"
        );
    }

    /// Checks that the same seed gives an identical trace, and another seed a different one.
    pub fn check_traces(&self, seconds: u64) {
        let trace = |seed| {
            let world = run(self.world_with_varying_workers(seed), seconds)
                .unwrap_or_else(|why| panic!("{why}"));
            (world.trace, world.digest, world.counters)
        };
        let (a, b) = (trace(42), trace(42));
        assert!(a.0.len() > 1_000);
        assert_eq!(a, b);
        assert_ne!(a.0, trace(43).0);
    }

    /// Runs one seed without faults, and returns its event counts by name.
    pub fn run_without_faults(&self, seconds: u64) -> impl Fn(&str) -> u64 {
        let world = World::new(1, (self.workload)(), |_| Faults::NONE);
        let counters = run(world, seconds).unwrap_or_else(|why| panic!("{why}")).counters;
        move |label| counters.get(label)
    }

    /// Checks that a workload with an injected bug fails one of `seeds` runs, with a message that
    /// contains `expected_text`.
    pub fn assert_fails(
        bug: &str,
        expected_text: &str,
        seeds: u64,
        workload: impl Fn() -> Workload,
    ) {
        find_failure(bug, expected_text, seeds, |seed| World::new(seed, workload(), Faults::all));
    }

    /// Checks that a bug injected by the subject fails one of `seeds` runs with a message that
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
        find_failure(bug, expected_text, seeds, world);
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
        find_failure(&format!("{injected_bug:?}"), "", seeds, world);
    }
}

/// Runs the seeds until one fails with a message that contains `expected_text`, and panics if none
/// does. A bug may break other things first.
fn find_failure(bug: &str, expected_text: &str, seeds: u64, world: impl Fn(u64) -> World) {
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let found = (1..=seeds).find_map(|seed| {
        let why = run(world(seed), SECONDS).err()?;
        println!("{bug} fails seed {seed}: {}", why.lines().last().unwrap_or_default());
        why.contains(expected_text).then_some(seed)
    });
    std::panic::set_hook(hook);
    assert!(found.is_some(), "none of {seeds} runs with {bug} failed with '{expected_text}'");
}

/// Runs a world. On failure, returns the end of the trace and the panic message.
fn run(mut world: World, seconds: u64) -> Result<World, String> {
    match catch_unwind(AssertUnwindSafe(|| world.run(seconds))) {
        Ok(()) => Ok(world),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            Err(format!("{}\n{}", world.failure_report(), text.unwrap_or_default()))
        }
    }
}

pub(crate) fn env_or(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|value| value.parse().ok()).unwrap_or(default)
}
