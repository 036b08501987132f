//! The clocks. No other module of the CLI reads the time directly.
#![expect(clippy::disallowed_methods, reason = "the only module that may read the clocks")]

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Returns the monotonic time, for durations and deadlines.
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Returns the milliseconds since the Unix epoch.
pub(crate) fn wall_ms() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}
