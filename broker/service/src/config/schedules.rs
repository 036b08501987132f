//! The settings of scheduled publishing.

/// `schedules.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SchedulesSection {
    /// The number of partitions with which the internal topic is created.
    pub partitions: u32,
    /// Whether this node publishes no schedules. They can still be created, listed and cancelled.
    pub paused: bool,
}

impl Default for SchedulesSection {
    fn default() -> Self {
        Self { partitions: 16, paused: false }
    }
}
