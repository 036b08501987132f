//! A stream's time, which stands still while its node is paused.
//!
//! A client's settlements wait unread during a pause, so it must not count towards their deadlines.

use std::sync::Arc;
use std::time::Duration;

use super::REFRESH_INTERVAL;
use crate::env::Clock;

/// A stream wakes at least once in each [`REFRESH_INTERVAL`], so a gap this long is a pause.
const PAUSE_MIN: Duration = REFRESH_INTERVAL.saturating_mul(2);

pub(super) struct RunningTime {
    clock: Arc<dyn Clock>,
    read_at: Duration,
    latest: Duration,
}

impl RunningTime {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { read_at: clock.monotonic(), clock, latest: Duration::ZERO }
    }

    /// Reads the clock.
    pub(super) fn now(&mut self) -> Duration {
        let now = self.clock.monotonic();
        let gap = now.saturating_sub(std::mem::replace(&mut self.read_at, now));
        if gap < PAUSE_MIN {
            self.latest += gap;
        }
        self.latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::ManualClock;

    #[test]
    fn pause_takes_no_time() {
        let clock = Arc::<ManualClock>::default();
        let mut time = RunningTime::new(clock.clone());
        let read_at = |seconds| {
            *clock.0.lock() = Duration::from_secs(seconds);
            time.now().as_secs()
        };
        assert_eq!([1, 2, 60, 61].map(read_at), [1, 2, 2, 3]);
    }
}
