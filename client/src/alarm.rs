//! A timer for a task whose deadline changes in every iteration.

use std::pin::Pin;

use tokio::time::{Instant, Sleep, sleep_until};

/// A timer that may fire early, but never late.
///
/// Registering the runtime's earliest timer wakes the I/O thread, so a new timer for every record
/// would be expensive. Deadlines mostly move later, so this timer is reset only when the deadline
/// moves earlier, at the cost of an occasional spurious wake-up.
#[derive(Debug, Default)]
pub(crate) struct Alarm(Option<Pin<Box<Sleep>>>);

impl Alarm {
    /// Completes no later than `at`. Without a deadline it may never complete.
    pub(crate) async fn until(&mut self, at: Option<Instant>) {
        match (&mut self.0, at) {
            (None, Some(at)) => self.0 = Some(Box::pin(sleep_until(at))),
            (Some(timer), Some(at)) if at < timer.deadline() => timer.as_mut().reset(at),
            _ => {}
        }
        match &mut self.0 {
            Some(timer) => timer.await,
            None => std::future::pending().await,
        }
        self.0 = None;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;

    use super::*;
    use crate::env::Env;

    #[tokio::test]
    async fn fires_no_later_than_the_requested_deadline() {
        let start = Env::new(tokio::runtime::Handle::current(), Some(1)).now();
        let (hour, soon) = (start + Duration::from_secs(3_600), start + Duration::from_millis(5));
        let mut alarm = Alarm::default();
        for at in [None, Some(hour), None] {
            assert!(alarm.until(at).now_or_never().is_none());
        }
        alarm.until(Some(soon)).await;
        // The timer that fired has been cleared.
        assert!(alarm.until(Some(hour)).now_or_never().is_none());
    }

    #[tokio::test]
    async fn later_deadline_does_not_reset_the_timer() {
        let start = Env::new(tokio::runtime::Handle::current(), Some(1)).now();
        let hours = |count: u64| start + Duration::from_secs(3_600 * count);
        let mut alarm = Alarm::default();
        for (requested, expected) in [(2, 2), (3, 2), (1, 1), (2, 1)] {
            assert!(alarm.until(Some(hours(requested))).now_or_never().is_none());
            assert_eq!(alarm.0.as_ref().map(|timer| timer.deadline()), Some(hours(expected)));
        }
    }
}
