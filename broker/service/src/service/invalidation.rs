//! Lets an area invalidate a cache that belongs to an area above it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::env::Clock;

/// The time of the latest change that a cached value must reflect. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Invalidation(Arc<Mutex<Duration>>);

impl Invalidation {
    /// Invalidates every value whose computation has already started.
    pub(super) fn invalidate(&self, clock: &dyn Clock) {
        *self.0.lock() = clock.monotonic();
    }

    /// Whether a value whose computation began at `started_at` may be served.
    pub(super) fn is_valid(&self, started_at: Duration) -> bool {
        started_at >= *self.0.lock()
    }
}
