//! Rate limiting for one frequent log message.

use std::sync::Arc;

use parking_lot::Mutex;

use super::log_throttle::Repeats;
use crate::env::Clock;

/// Lets a log message through at most once a minute.
#[derive(Debug)]
pub(crate) struct LogThrottle {
    clock: Arc<dyn Clock>,
    state: Mutex<Repeats>,
}

impl LogThrottle {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, state: Mutex::default() }
    }

    /// Counts an occurrence. If a log line is due, calls `write_line` with the count since the last
    /// one.
    pub(crate) fn log(&self, write_line: impl FnOnce(u64)) {
        let now = self.clock.monotonic();
        // The lock is released before the line is written.
        let times = self.state.lock().count(now);
        if let Some(times) = times {
            write_line(times);
        }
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
        assert_eq!(
            throttle.state.lock().unlogged,
            999,
            "the next line reports the suppressed ones"
        );
    }
}
