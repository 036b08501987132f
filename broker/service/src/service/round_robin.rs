//! Spreads requests evenly over partitions or nodes.

use std::sync::atomic::{AtomicU32, Ordering};

/// A counter that selects each index in turn.
#[derive(Default)]
pub(super) struct RoundRobin(AtomicU32);

impl RoundRobin {
    /// Returns the next index below `count`, or 0 if there is none.
    pub(super) fn pick(&self, count: usize) -> u32 {
        let count = u32::try_from(count).unwrap_or(u32::MAX).max(1);
        self.0.fetch_add(1, Ordering::Relaxed) % count
    }
}
