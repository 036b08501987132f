//! Notices that this process keeps being paused, as by a CPU quota or an overloaded host.
//!
//! Its peers see only a slow link, and only if their pings happen to meet a pause.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use crate::cluster::NodeId;
use crate::findings::{Finding, Kind, Step};

/// A node is reported if its pauses fill half of this time.
const WINDOW: Duration = Duration::from_secs(10);
/// One long pause, such as a live migration's, does not predict another.
const PAUSES_MIN: usize = 2;

/// The recent gaps between the ticks of a timer. Times are monotonic.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    last_tick: Option<Duration>,
    recent: VecDeque<Range<Duration>>,
}

impl Pauses {
    /// Records a tick. A gap longer than `gap_max` is a pause.
    pub(super) fn tick(&mut self, now: Duration, gap_max: Duration) {
        let previous = self.last_tick.replace(now).unwrap_or(now);
        if now.saturating_sub(previous) > gap_max {
            self.recent.push_back(previous..now);
        }
        self.recent.retain(|pause| now < pause.end + WINDOW);
    }

    /// Returns the node's finding, if it is paused too often.
    pub(super) fn finding(&self, node: NodeId) -> Option<Finding> {
        let window_start = self.last_tick?.saturating_sub(WINDOW);
        let lengths = self.recent.iter().map(|pause| pause.end - pause.start.max(window_start));
        let paused: Duration = lengths.sum();
        (self.recent.len() >= PAUSES_MIN && paused >= WINDOW / 2).then(|| {
            let cause = "its process keeps being paused for longer than the election timeout";
            Kind::NodeStarved
                .of_node(node, cause)
                .advise("check its CPU limit, and its host's load and swapping")
                .remedy([Step::Reconfigure(node)])
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_pauses_are_reported_but_a_single_one_is_not() {
        let (mut pauses, mut now) = (Pauses::default(), Duration::ZERO);
        let mut is_reported_after = |ticks, gap_ms| {
            for _ in 0..ticks {
                now += Duration::from_millis(gap_ms);
                pauses.tick(now, Duration::from_millis(500));
            }
            pauses.finding(1).is_some()
        };
        assert!(!is_reported_after(40, 250) && !is_reported_after(1, 60_000));
        assert!(!is_reported_after(40, 250) && !is_reported_after(6, 800));
        assert!(is_reported_after(1, 800) && is_reported_after(4, 250));
        assert!(!is_reported_after(24, 250));
    }
}
