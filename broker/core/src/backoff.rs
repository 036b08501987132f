//! Exponential backoff. It only computes delays: the caller waits, and adds any jitter.

use std::time::Duration;

/// The delays between attempts, which double after each consecutive failure up to a maximum.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// No delay exceeds `max`, even if `first` does.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, failures: 0 }
    }

    /// Counts a failure, and returns the delay that follows it.
    pub fn next_delay(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.delay_after(self.failures)
    }

    /// Returns what [`Self::next_delay`] would, without counting a failure.
    pub fn peek(&self) -> Duration {
        self.delay_after(self.failures.saturating_add(1))
    }

    /// Returns the delay after this many consecutive failures, for a caller that counts them
    /// itself. Zero counts as one.
    pub fn delay_after(&self, failures: u32) -> Duration {
        let doublings = failures.saturating_sub(1).min(u32::BITS - 1);
        self.first.saturating_mul(1 << doublings).min(self.max)
    }

    /// Returns the number of failures since the last reset.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Starts again from the first delay.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Duration = Duration::from_millis(5);
    const MAX: Duration = Duration::from_millis(30);

    #[test]
    fn delay_doubles_up_to_the_maximum_until_it_is_reset() {
        let mut backoff = Backoff::new(FIRST, MAX);
        for _ in 0..2 {
            for (failures, expected) in (1..).zip([5, 10, 20, 30, 30].map(Duration::from_millis)) {
                assert_eq!(backoff.peek(), expected);
                assert_eq!(backoff.next_delay(), expected);
                assert_eq!(backoff.failures(), failures);
                assert_eq!(backoff.delay_after(failures), expected);
            }
            backoff.reset();
        }
    }

    #[test]
    fn extreme_values_stay_within_the_bounds() {
        assert_eq!(Backoff::new(FIRST, MAX).delay_after(0), FIRST);
        assert_eq!(Backoff::new(MAX, FIRST).next_delay(), FIRST);
        assert_eq!(Backoff::new(Duration::ZERO, MAX).delay_after(u32::MAX), Duration::ZERO);
        let mut backoff = Backoff { failures: u32::MAX, ..Backoff::new(Duration::MAX, MAX) };
        assert_eq!([backoff.peek(), backoff.next_delay()], [MAX; 2]);
    }
}
