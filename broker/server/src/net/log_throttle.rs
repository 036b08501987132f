//! Limits repeated log messages without hiding distinct ones.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::env::Clock;

/// The shortest time between two log lines with the same key.
const INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of tracked keys. Clients control part of a key, so any further keys share one
/// entry.
const KEYS_MAX: usize = 1_024;

/// Lets one log line a minute through for each key.
#[derive(Debug)]
pub(crate) struct LogThrottle {
    clock: Arc<dyn Clock>,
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
    logged_at: Option<Duration>,
    unlogged: u64,
}

impl Repeats {
    fn is_due(&self, now: Duration) -> bool {
        self.logged_at.is_none_or(|at| now >= at + INTERVAL)
    }

    /// Counts an occurrence. If it should be logged, returns the number since the last line.
    fn count(&mut self, now: Duration) -> Option<u64> {
        self.unlogged += 1;
        self.is_due(now).then(|| {
            self.logged_at = Some(now);
            std::mem::take(&mut self.unlogged)
        })
    }
}

impl LogThrottle {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, state: Mutex::default() }
    }

    /// Counts an occurrence of a message without a key, and calls `write_line` if it is due.
    pub(crate) fn log(&self, write_line: impl FnOnce(u64)) {
        if let Some(times) = self.count("") {
            write_line(times);
        }
    }

    /// Counts an occurrence. If it should be logged, returns the number since the last line.
    pub(crate) fn count(&self, key: &str) -> Option<u64> {
        self.count_at(self.clock.monotonic(), key)
    }

    fn count_at(&self, now: Duration, key: &str) -> Option<u64> {
        let state = &mut *self.state.lock();
        if let Some(repeats) = state.by_key.get_mut(key) {
            return repeats.count(now);
        }
        if state.by_key.len() >= KEYS_MAX && state.overflow.is_due(now) {
            state.by_key.retain(|_, repeats| !repeats.is_due(now));
        }
        match state.by_key.len() < KEYS_MAX {
            true => state.by_key.entry(key.to_owned()).or_default().count(now),
            false => state.overflow.count(now),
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
        assert_eq!(throttle.count_at(Duration::MAX, ""), Some(1_000));
    }

    #[test]
    fn each_key_is_logged_once_a_minute_with_its_count() {
        let throttle = LogThrottle::new(Arc::new(SystemClock::new()));
        let round = |now| ["a", "b", "a"].map(|key| throttle.count_at(now, key));
        assert_eq!(round(Duration::ZERO), [Some(1), Some(1), None]);
        assert_eq!(round(INTERVAL / 2), [None; 3]);
        assert_eq!(round(INTERVAL), [Some(4), Some(2), None]);
    }

    #[test]
    fn lines_and_memory_are_bounded_for_any_number_of_keys() {
        let throttle = LogThrottle::new(Arc::new(SystemClock::new()));
        let keys = (0..3 * KEYS_MAX).map(|key| key.to_string());
        assert_eq!(
            keys.filter_map(|key| throttle.count_at(Duration::ZERO, &key)).count(),
            KEYS_MAX + 1
        );
        assert_eq!(throttle.state.lock().by_key.len(), KEYS_MAX);
        assert_eq!(throttle.count_at(INTERVAL, "new"), Some(1));
    }
}
