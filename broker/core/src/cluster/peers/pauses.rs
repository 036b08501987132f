//! Notices that this process keeps being paused, as by a CPU quota or an overloaded host.
//!
//! Its peers see only a slow link, and only if their pings happen to meet a pause.

use std::collections::VecDeque;
use std::time::Duration;

use crate::cluster::NodeId;
use crate::findings::{Finding, Kind, Step};

/// The window is counted in ticks, so that a long pause does not push the previous one out of it.
const WINDOW_TICKS: usize = 60;
/// A node is starved from this much delay within the window, until it has half as much.
const STARVED_FROM: Duration = Duration::from_secs(5);
/// A longer delay counts as this much: one pause, such as a live migration's, predicts no other.
const DELAY_MAX: Duration = Duration::from_secs(3);

/// How late a periodic timer has recently been.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    delays: VecDeque<Duration>,
    is_starved: bool,
}

impl Pauses {
    pub(super) fn record_tick(&mut self, delay: Duration) {
        if self.delays.len() == WINDOW_TICKS {
            self.delays.pop_front();
        }
        self.delays.push_back(delay.min(DELAY_MAX));
        let total: Duration = self.delays.iter().sum();
        self.is_starved = total >= if self.is_starved { STARVED_FROM / 2 } else { STARVED_FROM };
    }

    pub(super) fn finding(&self, node: NodeId) -> Option<Finding> {
        self.is_starved.then(|| {
            Kind::NodeStarved
                .of_node(node, "its process keeps being paused, or gets too little CPU")
                .advise("check its CPU limit, and its host's load and swapping")
                .remedy([Step::Reconfigure(node)])
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the successive verdicts on a timer whose delays repeat `cycle_ms`.
    fn verdicts(cycle_ms: &[u64]) -> Vec<bool> {
        let mut pauses = Pauses::default();
        let delays = cycle_ms.iter().cycle().take(400).chain(&[0; 60]);
        let mut verdicts = Vec::from_iter(delays.map(|delay_ms| {
            pauses.record_tick(Duration::from_millis(*delay_ms));
            pauses.finding(1).is_some()
        }));
        verdicts.dedup();
        verdicts
    }

    #[test]
    fn repeated_pauses_are_reported_without_flapping_but_a_single_one_is_not() {
        let every = |ticks: usize, delay_ms| [vec![0; ticks], vec![delay_ms]].concat();
        for cycle in [vec![170], vec![750], every(13, 1_850), every(27, 4_850), every(24, 12_000)] {
            assert_eq!(verdicts(&cycle), [false, true, false], "{cycle:?}");
        }
        for cycle in [vec![80], every(100, 60_000)] {
            assert_eq!(verdicts(&cycle), [false], "{cycle:?}");
        }
    }
}
