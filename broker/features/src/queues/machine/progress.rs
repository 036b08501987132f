//! Measures for how long a queue has waited in vain, whatever the cause.
//!
//! Progress is a worker's verdict on a message, or the delivery of a new one. Handing the same
//! messages out again and again is not.

use std::time::Duration;

use super::queue::Queue;

/// The lack of progress in one or more partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stall {
    /// The longest that any of them has had a backlog.
    pub waiting: Duration,
    /// The time since any of them made progress.
    pub idle: Duration,
    /// Whether the latest delivery went to a subscriber that misses its deadlines.
    pub is_probing: bool,
}

impl Stall {
    /// That of no partitions.
    pub const NONE: Self = Self { waiting: Duration::ZERO, idle: Duration::MAX, is_probing: false };

    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            waiting: self.waiting.max(other.waiting),
            idle: self.idle.min(other.idle),
            is_probing: self.is_probing || other.is_probing,
        }
    }

    /// Returns for how long messages have waited while no partition made progress.
    pub fn duration(self) -> Duration {
        self.waiting.min(self.idle)
    }
}

impl Queue {
    pub(super) fn record_progress(&mut self) {
        (self.progress_at, self.is_probing) = (Some(self.now()), false);
    }

    /// Notes a delivery of ascending offsets. A probe goes to a worker that may be frozen.
    pub(super) fn observe_delivery(&mut self, offsets: &[u64], is_probe: bool) {
        let newest = offsets.last().copied();
        if newest > self.newest_delivered && !is_probe {
            self.record_progress();
        }
        (self.newest_delivered, self.is_probing) = (self.newest_delivered.max(newest), is_probe);
    }

    /// Notes whether messages wait for anything but a backoff or an operator.
    pub(super) fn observe_backlog(&mut self) {
        let next_message = self.survey.excluded().next_absent(self.frontier);
        let has_backlog = !self.definition.settings.is_paused
            && (self.is_ready()
                || self.keys.waiting() > 0
                || next_message < self.context.log.high_watermark);
        let since = self.backlog_since.unwrap_or(self.now());
        self.backlog_since = has_backlog.then_some(since);
    }

    pub(in crate::queues) fn stall(&mut self) -> Stall {
        self.observe_backlog();
        let elapsed = |since: Duration| self.now().saturating_sub(since);
        let idle = self.progress_at.map_or(Duration::MAX, elapsed);
        Stall {
            waiting: self.backlog_since.map_or(Duration::ZERO, elapsed),
            idle: if idle < self.job_max { Duration::ZERO } else { idle },
            is_probing: self.is_probing,
        }
    }
}
