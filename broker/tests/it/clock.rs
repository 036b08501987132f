//! A clock that tests can set.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use highwater_broker::env::{Clock, SystemClock};

/// A clock that can be wrong, and on which time can pass quickly.
#[derive(Debug, Default)]
pub(crate) struct SettableClock {
    system: SystemClock,
    skipped_ms: AtomicU64,
    error_ms: AtomicI64,
}

impl SettableClock {
    /// Makes the wall clock differ from the true time.
    pub(crate) fn set_error_ms(&self, error_ms: i64) {
        self.error_ms.store(error_ms, Ordering::SeqCst);
    }

    /// Advances both the monotonic clock and the wall clock.
    pub(crate) fn skip_ms(&self, time_ms: u64) {
        self.skipped_ms.fetch_add(time_ms, Ordering::SeqCst);
    }
}

impl Clock for SettableClock {
    fn monotonic(&self) -> Duration {
        self.system.monotonic() + Duration::from_millis(self.skipped_ms.load(Ordering::SeqCst))
    }

    fn wall_ms(&self) -> i64 {
        let skipped_ms = self.skipped_ms.load(Ordering::SeqCst).cast_signed();
        self.system.wall_ms() + skipped_ms + self.error_ms.load(Ordering::SeqCst)
    }
}
