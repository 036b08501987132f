//! A seeded model test of workers: each seed draws a worker's options, its handlers' behaviour and
//! its deployments, runs them against a real broker, and checks the guarantees of
//! docs/guides/rust.md.
//!
//! | module | role |
//! | --- | --- |
//! | `scenario`, `generator` | what a run does, and how a seed selects it |
//! | `driver` | executes the steps |
//! | `fixture` | the run's topics and queues |
//! | `instance`, `handler` | the service under test |
//! | `history` | what was published and attempted |
//! | `safety`, `progress` | the oracle |
//! | `coverage` | how often each case occurred |
//!
//! A seed fixes the scenario but not the thread schedule, so a race may need several replays.
//! `scripts/faults/simulate --group workers` runs more seeds.

mod coverage;
mod driver;
mod fixture;
mod generator;
mod handler;
mod history;
mod instance;
mod progress;
mod safety;
mod scenario;
mod watchdog;

use futures::{StreamExt, stream};

use crate::coverage::Coverage;

/// The default number of seeds.
const SEEDS: u64 = 8;
/// The default number of seeds that run concurrently. They mostly wait for timeouts.
const PARALLEL: usize = 8;

/// An error is a violated guarantee, or a request of the test that failed.
type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn env_or<T: std::str::FromStr>(name: &str, default: T) -> T {
    let Ok(text) = std::env::var(name) else { return default };
    text.parse().unwrap_or_else(|_| panic!("{name} is not a valid number: '{text}'"))
}

#[tokio::test]
async fn workers_never_lose_stall_or_repeat_a_job() {
    let first = env_or("HIGHWATER_SIMULATION_FIRST", 1);
    let seeds = first..first + env_or("HIGHWATER_SIMULATION_FEATURE_SEEDS", SEEDS);
    let mut runs = stream::iter(seeds.clone())
        .map(async |seed| {
            let scenario = generator::draw(seed);
            (driver::run(&scenario).await, scenario)
        })
        .buffer_unordered(env_or("HIGHWATER_SIMULATION_PARALLEL", PARALLEL).max(1));
    let mut coverage = Coverage::default();
    let mut failed = Vec::new();
    while let Some((outcome, scenario)) = runs.next().await {
        coverage.count_scenario(&scenario);
        match outcome {
            Ok(observed) => coverage.merge(observed),
            Err(why) => {
                let seed = scenario.seed;
                println!("seed {seed} fails: {why}\n{scenario}");
                println!(
                    "replay it with: scripts/faults/simulate --group workers --seeds 1 --first {seed}\n"
                );
                failed.push(seed);
            }
        }
    }
    println!("group workers, seeds {seeds:?}\n{coverage}");
    failed.sort_unstable();
    assert!(failed.is_empty(), "failing seeds of group workers: {failed:?}");
}
