//! Rate limiting for one frequent log message.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::env::Clock;

/// Lets a log message through at most once a minute.
#[derive(Debug)]
pub(crate) struct LogThrottle {
    clock: Arc<dyn Clock>,
    /// The time of the last log line, and the occurrences since.
    state: Mutex<(Option<Duration>, u64)>,
}

impl LogThrottle {
    const INTERVAL: Duration = Duration::from_secs(60);

    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, state: Mutex::default() }
    }

    /// Counts an occurrence. If a log line is due, calls `write_line` with the count since the last
    /// one.
    pub(crate) fn log(&self, write_line: impl FnOnce(u64)) {
        let now = self.clock.monotonic();
        let times = {
            let mut state = self.state.lock();
            state.1 += 1;
            if state.0.is_some_and(|last| now < last + Self::INTERVAL) {
                return;
            }
            state.0 = Some(now);
            std::mem::take(&mut state.1)
        };
        write_line(times);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::SystemClock;

    #[test]
    fn frequent_event_is_logged_once() {
        let throttle = LogThrottle::new(Arc::new(SystemClock::new()));
        let mut logged = Vec::new();
        for _ in 0..1_000 {
            throttle.log(|times| logged.push(times));
        }
        assert_eq!(logged, [1]);
        assert_eq!(throttle.state.lock().1, 999, "the others are counted for the next time");
    }
}
