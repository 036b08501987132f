//! Limits repeated log messages without hiding distinct ones.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::env::Clock;

/// The default interval.
const INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of tracked keys. Clients control part of a key, so any further keys share one
/// entry.
const KEYS_MAX: usize = 1_024;

/// Lets one log line through for each key and interval.
#[derive(Debug)]
pub struct LogThrottle {
    clock: Arc<dyn Clock>,
    interval: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    by_key: HashMap<String, Repeats>,
    overflow: Repeats,
}

/// The occurrences of one message since it was last logged.
#[derive(Debug, Default)]
struct Repeats {
    /// The monotonic time from which the next occurrence is logged.
    due_at: Duration,
    unlogged: u64,
}

impl Repeats {
    /// Counts an occurrence. If it should be logged, returns the number since the last line.
    fn count(&mut self, now: Duration, interval: Duration) -> Option<u64> {
        self.unlogged += 1;
        (now >= self.due_at).then(|| {
            self.due_at = now.saturating_add(interval);
            std::mem::take(&mut self.unlogged)
        })
    }
}

impl LogThrottle {
    /// Creates a throttle with an interval of one minute.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self::with_interval(clock, INTERVAL)
    }

    pub fn with_interval(clock: Arc<dyn Clock>, interval: Duration) -> Self {
        Self { clock, interval, state: Mutex::default() }
    }

    /// Counts an occurrence of a message without a key, and calls `write_line` if it is due.
    pub fn log(&self, write_line: impl FnOnce(u64)) {
        if let Some(times) = self.count("") {
            write_line(times);
        }
    }

    /// Counts an occurrence. If it should be logged, returns the number since the last line.
    pub fn count(&self, key: &str) -> Option<u64> {
        self.count_at(self.clock.monotonic(), key)
    }

    fn count_at(&self, now: Duration, key: &str) -> Option<u64> {
        let state = &mut *self.state.lock();
        if let Some(repeats) = state.by_key.get_mut(key) {
            return repeats.count(now, self.interval);
        }
        if state.by_key.len() >= KEYS_MAX && now >= state.overflow.due_at {
            state.by_key.retain(|_, repeats| now < repeats.due_at);
        }
        match state.by_key.len() < KEYS_MAX {
            true => state.by_key.entry(key.to_owned()).or_default().count(now, self.interval),
            false => state.overflow.count(now, self.interval),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::ManualClock;

    #[test]
    fn frequent_event_is_logged_once() {
        let throttle = LogThrottle::new(Arc::new(ManualClock::default()));
        let mut logged = Vec::new();
        for _ in 0..1_000 {
            throttle.log(|times| logged.push(times));
        }
        assert_eq!(logged, [1]);
        assert_eq!(throttle.count_at(Duration::MAX, ""), Some(1_000));
    }

    #[test]
    fn each_key_is_logged_once_a_minute_with_its_count() {
        let throttle = LogThrottle::new(Arc::new(ManualClock::default()));
        let round = |now| ["a", "b", "a"].map(|key| throttle.count_at(now, key));
        assert_eq!(round(Duration::ZERO), [Some(1), Some(1), None]);
        assert_eq!(round(INTERVAL / 2), [None; 3]);
        assert_eq!(round(INTERVAL), [Some(4), Some(2), None]);
    }

    #[test]
    fn interval_starts_with_the_last_line() {
        let clock = Arc::new(ManualClock::default());
        let throttle = LogThrottle::with_interval(clock.clone(), Duration::from_secs(10));
        let counts = [3, 12, 13, 22, 40].map(|seconds| {
            *clock.0.lock() = Duration::from_secs(seconds);
            throttle.count("")
        });
        assert_eq!(counts, [Some(1), None, Some(2), None, Some(2)]);
    }

    #[test]
    fn lines_and_memory_are_bounded_for_any_number_of_keys() {
        let throttle = LogThrottle::new(Arc::new(ManualClock::default()));
        let keys = (0..3 * KEYS_MAX).map(|key| key.to_string());
        assert_eq!(
            keys.filter_map(|key| throttle.count_at(Duration::ZERO, &key)).count(),
            KEYS_MAX + 1
        );
        assert_eq!(throttle.state.lock().by_key.len(), KEYS_MAX);
        assert_eq!(throttle.count_at(INTERVAL, "new"), Some(1));
    }
}
