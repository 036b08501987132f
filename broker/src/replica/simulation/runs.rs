//! Runs of the simulation by seed, for every kind of group.
//!
//! Owns: which seeds run for how long, what is printed of them, and the command that replays one. Never: what the group replicates.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::plan::{Accident, EXPECTED, Faults, Plant, Tally};
use super::{Subject, World};

/// Seeds of one `cargo test`, and how long each runs; `scripts/simulate` asks for others.
const SEEDS: u64 = 30;
const SECONDS: u64 = 60;
/// Fewer runs than this may happen to miss a kind of fault.
const RUNS_FOR_RARITY: u64 = 10;

/// A kind of group to simulate.
pub(crate) struct Runs {
    /// What `scripts/simulate --group` calls it.
    pub(crate) group: &'static str,
    /// What its commands are about; none for record batches.
    pub(crate) subject: fn() -> Option<Box<dyn Subject>>,
    /// What must not be rare beside what never may be, with how often it must happen in an hour of simulated time.
    pub(crate) expected: &'static [(&'static str, u64)],
}

impl Runs {
    fn world(&self, seed: u64, plant: Option<Plant>) -> World {
        World::new(seed, (self.subject)(), |random| Faults { plant, ..Faults::all(random) })
    }

    /// Runs as many seeds as the environment says, and prints what happened how often.
    pub(crate) fn check_seeds(&self) {
        let first = variable("HIGHWATER_SIMULATION_FIRST", 1);
        let seeds = variable("HIGHWATER_SIMULATION_SEEDS", SEEDS);
        let seconds = variable("HIGHWATER_SIMULATION_SECONDS", SECONDS);
        let group = self.group;
        let mut sum = Tally::default();
        let mut failed = Vec::new();
        for seed in first..first + seeds {
            match run(self.world(seed, None), seconds) {
                Ok(world) => sum.add_all(&world.tally),
                Err(why) => {
                    println!(
                        "{why}\nseed {seed} fails; replay it with: scripts/simulate --group {group} --seeds 1 --first {seed} --seconds {seconds}\n"
                    );
                    failed.push(seed);
                }
            }
        }
        println!("group {group}, seeds {first} to {}\n{sum}", first + seeds - 1);
        assert!(failed.is_empty(), "seeds of group {group} that fail: {failed:?}");
        let rare = sum.rare(EXPECTED, self.expected);
        assert!(seeds < RUNS_FOR_RARITY || rare.is_empty(), "too rare: {rare:#?}");
    }

    /// The same seed gives the same trace, byte for byte, and another seed another.
    pub(crate) fn check_traces(&self) {
        let trace = |seed| {
            let world = run(self.world(seed, None), 30).unwrap_or_else(|why| panic!("{why}"));
            (world.trace, world.digest, world.tally)
        };
        let (a, b) = (trace(42), trace(42));
        assert!(a.0.len() > 1_000);
        assert_eq!(a, b);
        assert_ne!(a.0, trace(43).0);
    }

    /// The oracle must be able to fail: a bug that the subject plants is found in one of a few runs, with these words. Unless
    /// `omniscient`, by what users would see of it.
    pub(crate) fn finds(&self, bug: &str, words: &str, seeds: u64, omniscient: bool) {
        let world = |seed| {
            let mut world = self.world(seed, None);
            world.oracle.omniscient = omniscient;
            world
        };
        let why = find(bug, seeds, world);
        assert!(why.contains(words), "{why}");
    }

    /// The same for a bug in what is under every group, by what users would see of it.
    pub(super) fn finds_planted(&self, plant: Plant, only: Option<Accident>, seeds: u64) {
        let world = |seed| {
            let mut world = self.world(seed, Some(plant));
            world.oracle.omniscient = false;
            world.faults.only = only;
            world
        };
        find(&format!("{plant:?}"), seeds, world);
    }
}

/// The first failure of these worlds.
fn find(bug: &str, seeds: u64, world: impl Fn(u64) -> World) -> String {
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let found = (1..=seeds).find_map(|seed| run(world(seed), SECONDS).err().map(|why| (seed, why)));
    std::panic::set_hook(hook);
    let (seed, why) = found.unwrap_or_else(|| panic!("{seeds} runs with {bug} passed"));
    println!("{bug} is found with seed {seed}: {}", why.lines().last().unwrap_or_default());
    why
}

/// Runs a seed; what went wrong, with the end of the trace, if anything did.
pub(super) fn run(mut world: World, seconds: u64) -> Result<World, String> {
    match catch_unwind(AssertUnwindSafe(|| world.run(seconds))) {
        Ok(()) => Ok(world),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            Err(format!("{}\n{}", world.last_words(), text.unwrap_or_default()))
        }
    }
}

fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|value| value.parse().ok()).unwrap_or(default)
}
