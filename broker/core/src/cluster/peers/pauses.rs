//! Notices that this process keeps being paused, as by a CPU quota or an overloaded host.
//!
//! Its peers see only a slow link, and only if their pings happen to meet a pause.

use std::collections::VecDeque;
use std::time::Duration;

use crate::cluster::NodeId;
use crate::findings::{Finding, Kind, Step};

const WINDOW: Duration = Duration::from_secs(15);
/// A node is starved from this much delay within the window, until it has half as much.
const STARVED_FROM: Duration = Duration::from_millis(4_500);
/// A longer delay counts as this much: one pause, such as a live migration's, predicts no other.
const DELAY_MAX: Duration = Duration::from_secs(3);

/// How late a periodic timer has recently been.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    /// The monotonic time and the delay of each tick in the window.
    ticks: VecDeque<(Duration, Duration)>,
    is_starved: bool,
}

impl Pauses {
    pub(super) fn record_tick(&mut self, now: Duration, delay: Duration) {
        self.ticks.push_back((now, delay.min(DELAY_MAX)));
        self.ticks.retain(|(at, _)| now < *at + WINDOW);
        let total: Duration = self.ticks.iter().map(|(_, delay)| *delay).sum();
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

    /// Returns the verdict after each tick of a timer of 250 ms, whose delays repeat `cycle_ms`.
    fn verdicts(cycle_ms: &[u64]) -> Vec<bool> {
        let (mut pauses, mut now) = (Pauses::default(), Duration::ZERO);
        let delays = cycle_ms.iter().cycle().take(400).chain(&[0; 60]);
        let mut verdicts = Vec::from_iter(delays.map(|delay_ms| {
            now += Duration::from_millis(250 + delay_ms);
            pauses.record_tick(now, Duration::from_millis(*delay_ms));
            pauses.finding(1).is_some()
        }));
        verdicts.dedup();
        verdicts
    }

    #[test]
    fn repeated_pauses_are_reported_without_flapping_but_a_single_one_is_not() {
        let every = |ticks: usize, delay_ms| [vec![0; ticks], vec![delay_ms]].concat();
        for cycle in [vec![170], vec![750], every(13, 1_850), every(27, 4_850)] {
            assert_eq!(verdicts(&cycle), [false, true, false], "{cycle:?}");
        }
        for cycle in [vec![80], every(100, 60_000)] {
            assert_eq!(verdicts(&cycle), [false], "{cycle:?}");
        }
    }
}
