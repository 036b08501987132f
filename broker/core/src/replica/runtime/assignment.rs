//! How many workers a node runs, and which of them drives a Raft group (ADR 75).

/// The most workers that a node can run.
pub const WORKERS_MAX: usize = 64;

/// 2^64 divided by the golden ratio.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// Returns the number of workers for `cores`. Listeners and syncers need the other half, and every
/// further worker makes the batches of syncs and peer messages smaller.
pub fn workers_for(cores: usize) -> usize {
    cores.div_ceil(2).clamp(1, WORKERS_MAX)
}

/// Returns the index of the worker that drives `group`.
///
/// A node of N leads every Nth group, so `group % workers` would leave workers idle whenever the
/// two numbers share a factor. Fibonacci hashing spreads such sequences evenly.
pub fn worker_of(group: u64, workers: usize) -> usize {
    let fraction = group.wrapping_mul(GOLDEN_RATIO) >> 32;
    usize::try_from((fraction * workers as u64) >> 32).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_worker_runs_for_every_two_cores() {
        assert_eq!([0, 1, 2, 3, 4, 16, 512].map(workers_for), [1, 1, 1, 2, 2, 8, WORKERS_MAX]);
    }

    #[test]
    fn groups_are_spread_evenly_for_any_cluster_size() {
        for nodes in 1..=12 {
            for workers in 1..=16 {
                let mut counts = vec![0; workers];
                for group in (1..).step_by(nodes).take(50 * workers) {
                    counts[worker_of(group, workers)] += 1;
                }
                assert!(counts.iter().all(|it| (42..=58).contains(it)), "{nodes}: {counts:?}");
            }
        }
    }
}
