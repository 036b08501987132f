//! Rate limiting for one frequent log message.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::env::Clock;

/// Lets a log message through at most once a minute.
#[derive(Debug)]
pub(crate) struct Seldom {
    clock: Arc<dyn Clock>,
    /// The time of the last log line, and the occurrences since.
    state: Mutex<(Option<Duration>, u64)>,
}

impl Seldom {
    const PAUSE: Duration = Duration::from_secs(60);

    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, state: Mutex::default() }
    }

    /// Counts an occurrence. If a log line is due, calls `how` with the count since the last one.
    pub(crate) fn say(&self, how: impl FnOnce(u64)) {
        let now = self.clock.monotonic();
        let times = {
            let mut state = self.state.lock();
            state.1 += 1;
            if state.0.is_some_and(|last| now < last + Self::PAUSE) {
                return;
            }
            state.0 = Some(now);
            std::mem::take(&mut state.1)
        };
        how(times);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::SystemClock;

    #[test]
    fn what_happens_all_the_time_is_said_once() {
        let seldom = Seldom::new(Arc::new(SystemClock::new()));
        let mut said = Vec::new();
        for _ in 0..1_000 {
            seldom.say(|times| said.push(times));
        }
        assert_eq!(said, [1]);
        assert_eq!(seldom.state.lock().1, 999, "the others are counted for the next time");
    }
}
