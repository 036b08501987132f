//! Derives the cluster time from the readings of several clocks. It reads no clock itself.
//!
//! Times are stored as *offsets* from this node's monotonic clock, because an offset stays constant
//! until a clock is set. The cluster time keeps its offset unless a majority of the clocks are all
//! ahead of it or all behind it, so a minority cannot move it.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::rounded;

/// Clocks within this distance agree. It also covers the usual delay of a peer's reading.
pub const TOLERANCE_MS: u64 = 2_000;
/// A change or disagreement of at least this size is a jump, rather than drift or its correction.
pub(crate) const JUMP_MS_MIN: u64 = 60_000;
/// How long a majority must show another time before the cluster time follows. This outlasts
/// delayed readings, and gives a wrong clock time to be corrected.
const STEP_DELAY: Duration = Duration::from_secs(60);
/// How long retention ignores a forward step, which makes fresh records look old.
const RETENTION_STEP_DELAY: Duration = Duration::from_secs(24 * 3_600);
/// How long a peer's reading counts. Shorter than [`STEP_DELAY`], so that a step needs new readings.
const READING_TTL: Duration = Duration::from_secs(45);

/// Whether two times, or two offsets, count as equal.
pub(super) fn agree(a_ms: i64, b_ms: i64) -> bool {
    a_ms.abs_diff(b_ms) <= TOLERANCE_MS
}

/// The offsets of a peer's last report.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) received_at: Duration,
    pub(super) clock_ms: i64,
    pub(super) cluster_ms: Option<i64>,
}

/// Why a node's clock needs attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockProblem {
    /// The clock differs from the cluster time, which the node uses instead.
    Wrong { error_ms: i64 },
    /// The clock has jumped together with the majority, and the cluster time has not followed yet.
    Jumped { error_ms: i64 },
    /// The clocks disagree, and no majority has decided the time yet.
    Disputed { spread_ms: u64 },
}

impl fmt::Display for ClockProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Wrong { error_ms } => write!(
                f,
                "its clock is {} {} the cluster time, which it uses instead: synchronize its clock",
                rounded(error_ms.unsigned_abs()),
                if error_ms > 0 { "ahead of" } else { "behind" },
            ),
            Self::Jumped { error_ms } => write!(
                f,
                "its clock jumped {} by {}; schedules are suspended, and the new time applies \
                 unless the clock is corrected within a minute",
                if error_ms > 0 { "forward" } else { "back" },
                rounded(error_ms.unsigned_abs()),
            ),
            Self::Disputed { spread_ms } => write!(
                f,
                "its clock and other nodes' clocks differ by {}, and no majority agrees; \
                 schedules and deletion by age are suspended: synchronize the clocks",
                rounded(spread_ms),
            ),
        }
    }
}

/// The cluster time, and what it may be used for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Estimate {
    pub(super) offset_ms: i64,
    pub(super) retention_offset_ms: i64,
    pub(super) is_trusted: bool,
    pub(super) problem: Option<ClockProblem>,
}

/// An offset, and the monotonic time at which it was recorded.
#[derive(Clone, Copy, Debug)]
struct DatedOffset {
    offset_ms: i64,
    since: Duration,
}

/// One node's knowledge of the cluster time.
#[derive(Debug, Default)]
pub(super) struct Estimator {
    /// The fewest clocks that may decide the time; `None` while the cluster's size is unknown.
    pub(super) quorum: Option<usize>,
    pub(super) peers: BTreeMap<u64, Reading>,
    /// The cluster time, once it is known.
    offset_ms: Option<i64>,
    /// The other time that a majority currently shows.
    pending_step: Option<DatedOffset>,
    /// The cluster time before the recent forward steps, dated by the last of them.
    before_steps: Option<DatedOffset>,
}

impl Estimator {
    /// Returns the cluster time, given the offset of this node's own clock.
    pub(super) fn update(&mut self, now: Duration, own_ms: i64) -> Estimate {
        self.peers.retain(|_, peer| now.saturating_sub(peer.received_at) < READING_TTL);
        self.before_steps.take_if(|it| now.saturating_sub(it.since) >= RETENTION_STEP_DELAY);
        let bounds = self.majority_bounds(own_ms);
        let Some(current_ms) = self.offset_ms.or_else(|| self.initial_offset(bounds)) else {
            // A timestamp that is too late deletes nothing early.
            let offset_ms = bounds.map_or(own_ms, |(_, latest)| latest);
            let spread_ms = bounds.map(|(earliest, latest)| latest.abs_diff(earliest));
            let problem = spread_ms.map(|spread_ms| ClockProblem::Disputed { spread_ms });
            let retention_offset_ms = offset_ms;
            return Estimate { offset_ms, retention_offset_ms, is_trusted: false, problem };
        };
        let majority_ms = bounds.map_or(current_ms, |(min, max)| current_ms.clamp(min, max));
        // The node's own clock is more precise than a reading that has crossed the network. Without
        // a majority on its side, it could drag the time along in small steps.
        let is_own_right =
            bounds.is_some_and(|(min, max)| agree(own_ms, min) && agree(own_ms, max));
        let target_ms = if is_own_right { own_ms } else { majority_ms };
        let offset_ms = self.follow(now, current_ms, target_ms, own_ms);
        self.offset_ms = Some(offset_ms);

        let error_ms = own_ms.saturating_sub(offset_ms);
        Estimate {
            offset_ms,
            retention_offset_ms: self.without_steps(offset_ms),
            is_trusted: target_ms.abs_diff(offset_ms) < JUMP_MS_MIN,
            problem: (!agree(own_ms, offset_ms)).then_some(match target_ms == own_ms {
                true => ClockProblem::Jumped { error_ms },
                false => ClockProblem::Wrong { error_ms },
            }),
        }
    }

    /// Returns the inclusive range of offsets that no majority contradicts: the median of an odd
    /// number of clocks, or the middle two of an even number.
    fn majority_bounds(&self, own_ms: i64) -> Option<(i64, i64)> {
        let peers = self.peers.values().map(|peer| peer.clock_ms);
        let mut clocks: Vec<i64> = peers.chain([own_ms]).collect();
        clocks.sort_unstable();
        let majority = self.quorum?.max(clocks.len() / 2 + 1);
        Some((clocks[clocks.len().checked_sub(majority)?], clocks[majority - 1]))
    }

    /// Returns the time with which a node starts: a peer's cluster time, or else the majority's.
    fn initial_offset(&self, bounds: Option<(i64, i64)>) -> Option<i64> {
        let agreed = bounds.filter(|(earliest, latest)| latest.abs_diff(*earliest) < JUMP_MS_MIN);
        self.peers_cluster_times().min().or(agreed.map(|(earliest, _)| earliest))
    }

    fn peers_cluster_times(&self) -> impl Iterator<Item = i64> {
        self.peers.values().filter_map(|peer| peer.cluster_ms)
    }

    /// Returns `target_ms` if the cluster time may move there now, and otherwise `current_ms`.
    fn follow(&mut self, now: Duration, current_ms: i64, target_ms: i64, own_ms: i64) -> i64 {
        let pending = self.pending_step.take().filter(|step| agree(step.offset_ms, target_ms));
        if agree(current_ms, target_ms) {
            return target_ms;
        }
        let step = pending.unwrap_or(DatedOffset { offset_ms: target_ms, since: now });
        let (is_own, is_forward) = (target_ms == own_ms, target_ms > current_ms);
        let is_correction = is_own && target_ms.abs_diff(current_ms) < JUMP_MS_MIN;
        // Delayed readings make all peers seem to be behind, so they alone justify no step back.
        let is_catching_up = (is_own || is_forward)
            && self.peers_cluster_times().any(|peer_ms| agree(peer_ms, target_ms));
        if !is_correction && !is_catching_up && now.saturating_sub(step.since) < STEP_DELAY {
            self.pending_step = Some(step);
            return current_ms;
        }
        if is_forward {
            let offset_ms = self.without_steps(current_ms);
            self.before_steps = Some(DatedOffset { offset_ms, since: now });
        }
        target_ms
    }

    fn without_steps(&self, offset_ms: i64) -> i64 {
        self.before_steps.map_or(offset_ms, |before| before.offset_ms.min(offset_ms))
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    const ROUND: Duration = Duration::from_secs(10);

    /// Nodes that share a monotonic clock, so that the true time has the offset 0.
    struct Cluster {
        now: Duration,
        errors_ms: Vec<i64>,
        /// `None` for a node that is down.
        nodes: Vec<Option<Estimator>>,
    }

    impl Cluster {
        fn new(errors_ms: &[i64]) -> Self {
            let nodes = errors_ms.iter().map(|_| None).collect();
            let mut cluster = Self { now: Duration::ZERO, errors_ms: errors_ms.to_vec(), nodes };
            (0..errors_ms.len()).for_each(|node| cluster.restart(node));
            cluster
        }

        fn restart(&mut self, node: usize) {
            let quorum = Some(self.nodes.len() / 2 + 1);
            self.nodes[node] = Some(Estimator { quorum, ..Estimator::default() });
        }

        fn estimate(&mut self, node: usize) -> Estimate {
            self.nodes[node].as_mut().unwrap().update(self.now, self.errors_ms[node])
        }

        fn send(&mut self, from: usize, to: usize, delay_ms: i64) {
            if from != to && self.nodes[from].is_some() && self.nodes[to].is_some() {
                let sent = self.estimate(from);
                let reading = Reading {
                    received_at: self.now,
                    clock_ms: self.errors_ms[from] - delay_ms,
                    cluster_ms: sent.is_trusted.then_some(sent.offset_ms - delay_ms),
                };
                self.nodes[to].as_mut().unwrap().peers.insert(from as u64, reading);
                self.estimate(to);
            }
        }

        fn run(&mut self, time: Duration) {
            let (end, count) = (self.now + time, self.nodes.len());
            while self.now < end {
                self.now += ROUND;
                (0..count * count).for_each(|pair| self.send(pair / count, pair % count, 0));
            }
        }

        fn trusted(&mut self, node: usize) -> Option<i64> {
            Some(self.estimate(node)).filter(|it| it.is_trusted).map(|it| it.offset_ms)
        }
    }

    #[test]
    fn minority_of_wrong_clocks_never_moves_the_time_through_restarts_and_lost_reports() {
        for seed in 0..200 {
            let mut random = SmallRng::seed_from_u64(seed);
            let count = if seed % 2 == 0 { 3 } else { 5 };
            let mut cluster = Cluster::new(&vec![0; count]);
            for _ in 0..300 {
                let node = random.random_range(0..count);
                match random.random_range(0..8) {
                    0 => cluster.restart(node),
                    1 => cluster.now += ROUND * random.random_range(0..10),
                    2 => {
                        let error_ms = random.random_range(-2..=2) * HOUR_MS;
                        cluster.errors_ms[node % (count / 2)] = error_ms;
                    }
                    _ => cluster.send(random.random_range(0..count), node, 0),
                }
                assert_eq!(cluster.trusted(node).unwrap_or(0), 0, "seed {seed}");
            }
            cluster.run(ROUND);
            for node in 0..count {
                let error_ms = cluster.errors_ms[node];
                let problem = (error_ms != 0).then_some(ClockProblem::Wrong { error_ms });
                let found = (cluster.trusted(node), cluster.estimate(node).problem);
                assert_eq!(found, (Some(0), problem), "seed {seed}");
            }
        }
    }

    #[test]
    fn tie_is_decided_by_the_node_that_already_knows_the_time() {
        let mut cluster = Cluster::new(&[0, 0]);
        cluster.run(ROUND);
        cluster.errors_ms[1] = -HOUR_MS;
        cluster.restart(1);
        cluster.run(STEP_DELAY * 2);
        assert_eq!([cluster.trusted(0), cluster.trusted(1)], [Some(0); 2]);
    }

    #[test]
    fn drifting_clock_does_not_move_the_time_in_a_tie() {
        let mut cluster = Cluster::new(&[0, 0]);
        for second in 0..100 {
            cluster.errors_ms[1] = second * 1_000;
            cluster.run(ROUND);
        }
        assert!(agree(cluster.trusted(1).unwrap(), 0));
        assert!(matches!(cluster.estimate(1).problem, Some(ClockProblem::Wrong { .. })));
    }

    #[test]
    fn tie_at_startup_trusts_no_time_and_stamps_the_later_one() {
        let mut cluster = Cluster::new(&[-HOUR_MS, 0, 0]);
        cluster.nodes[2] = None;
        cluster.run(STEP_DELAY * 2);
        let Estimate { offset_ms, is_trusted, problem, .. } = cluster.estimate(0);
        let disputed = ClockProblem::Disputed { spread_ms: 3_600_000 };
        assert_eq!((offset_ms, is_trusted, problem), (0, false, Some(disputed)));
        cluster.restart(2);
        cluster.run(ROUND);
        assert_eq!(cluster.trusted(0), Some(0));
    }

    #[test]
    fn jump_of_all_clocks_applies_after_a_minute_and_to_retention_after_a_day() {
        for count in [1, 3] {
            let mut cluster = Cluster::new(&vec![0; count]);
            cluster.run(ROUND);
            assert_eq!(cluster.trusted(0), Some(0));
            // The second jump restarts the wait.
            for (error_ms, rounds) in [(HOUR_MS, 3), (2 * HOUR_MS, 5)] {
                cluster.errors_ms.fill(error_ms);
                cluster.run(ROUND);
                assert_eq!(cluster.estimate(0).problem, Some(ClockProblem::Jumped { error_ms }));
                cluster.run(ROUND * rounds);
                assert_eq!((cluster.trusted(0), cluster.estimate(0).offset_ms), (None, 0));
            }
            cluster.run(ROUND);
            assert_eq!(cluster.trusted(0), Some(2 * HOUR_MS));
            cluster.now += RETENTION_STEP_DELAY - ROUND;
            assert_eq!(cluster.estimate(0).retention_offset_ms, 0);
            cluster.run(ROUND);
            assert_eq!(cluster.estimate(0).retention_offset_ms, 2 * HOUR_MS);
        }
    }

    #[test]
    fn small_correction_of_a_single_node_applies_at_once() {
        let mut cluster = Cluster::new(&[-30_000]);
        assert_eq!(cluster.trusted(0), Some(-30_000));
        cluster.errors_ms[0] = 0;
        assert_eq!(cluster.trusted(0), Some(0));
    }

    #[test]
    fn readings_that_waited_for_a_paused_node_do_not_set_its_time_back() {
        let mut cluster = Cluster::new(&[0; 3]);
        cluster.run(ROUND);
        (1..3).for_each(|peer| cluster.send(peer, 0, HOUR_MS));
        for _ in 0..10 {
            let estimate = cluster.estimate(0);
            assert_eq!((estimate.offset_ms, estimate.problem), (0, None));
            cluster.now += ROUND;
        }
    }

    #[test]
    fn node_whose_monotonic_clock_stood_still_catches_up_at_once() {
        let mut cluster = Cluster::new(&[0; 3]);
        cluster.run(ROUND);
        cluster.nodes[0].as_mut().unwrap().offset_ms = Some(-HOUR_MS);
        assert_eq!(cluster.trusted(0), Some(0));
    }
}
