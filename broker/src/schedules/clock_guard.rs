//! Detects jumps of the wall clock, after which schedules are suspended: publishing cannot be
//! undone, and a wrong clock is often corrected soon.

use std::time::Duration;

use crate::coordinator::Now;

/// The largest change of the wall clock, relative to the monotonic clock, that is not a jump.
const STEP_MS_MAX: u64 = 60_000;
/// How long the clock must be stable after a jump.
const STABLE_FOR: Duration = Duration::from_secs(60);

/// Compares consecutive readings of a node's clocks.
#[derive(Debug, Default)]
pub(super) struct ClockGuard {
    /// The wall time minus the monotonic time, at the last reading.
    offset_ms: Option<i64>,
    /// The monotonic time at which the last suspension ends.
    suspended_until: Duration,
}

impl ClockGuard {
    /// Records a reading, and returns the size of the jump that it reveals, if any.
    pub(super) fn observe(&mut self, now: Now) -> Option<i64> {
        let monotonic_ms = i64::try_from(now.monotonic.as_millis()).unwrap_or(i64::MAX);
        let offset_ms = now.wall_ms.saturating_sub(monotonic_ms);
        let step_ms = offset_ms.saturating_sub(self.offset_ms.replace(offset_ms)?);
        (step_ms.unsigned_abs() > STEP_MS_MAX).then(|| {
            self.suspended_until = now.monotonic + STABLE_FOR;
            step_ms
        })
    }

    pub(super) fn is_suspended(&self, now: Now) -> bool {
        now.monotonic < self.suspended_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_in_either_direction_suspends_until_the_clock_is_stable_for_a_minute() {
        let mut guard = ClockGuard::default();
        for (second, error_s, is_suspended) in [
            (0, 0, false),
            (1, 60, false),
            (2, 121, true),
            (61, 121, true),
            (62, 121, false),
            (63, 0, true),
            (100, 9_000, true),
            (159, 9_000, true),
            (160, 9_000, false),
        ] {
            let monotonic = Duration::from_secs(second);
            let now = Now { monotonic, wall_ms: (second.cast_signed() + error_s) * 1_000 };
            guard.observe(now);
            assert_eq!(guard.is_suspended(now), is_suspended, "at {second} s");
        }
    }
}
