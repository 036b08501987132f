//! The settings that decide which timestamps a topic's records get, or may have.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

pub(super) const TYPE: &str = "message.timestamp.type";
pub(super) const LOG_APPEND_TIME: &str = "LogAppendTime";
pub(super) const AFTER_MAX: &str = "message.timestamp.after.max.ms";
pub(super) const BEFORE_MAX: &str = "message.timestamp.before.max.ms";
pub(super) const DIFFERENCE_MAX: &str = "message.timestamp.difference.max.ms";

/// How a topic treats the timestamps of published records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampPolicy {
    /// Records keep their timestamps, which must lie within these distances from the broker's
    /// clock. `None` means no limit.
    CreateTime { before_ms_max: Option<i64>, after_ms_max: Option<i64> },
    /// The leader replaces them with the time of the append.
    LogAppendTime,
}

impl TimestampPolicy {
    pub fn read(config: &BTreeMap<String, String>) -> Self {
        if config.get(TYPE).is_some_and(|value| value == LOG_APPEND_TIME) {
            return Self::LogAppendTime;
        }
        let limit = |name| config.get(name)?.parse().ok().filter(|ms| (0..i64::MAX).contains(ms));
        // The older setting applies in each direction that has no limit of its own (KIP-937).
        let difference = limit(DIFFERENCE_MAX);
        Self::CreateTime {
            before_ms_max: limit(BEFORE_MAX).or(difference),
            after_ms_max: limit(AFTER_MAX).or(difference),
        }
    }

    /// Returns the timestamps that may be published, or `None` if all may. Reads the clock only if
    /// there is a limit.
    pub fn allowed(self, now_ms: impl FnOnce() -> i64) -> Option<RangeInclusive<i64>> {
        let Self::CreateTime { before_ms_max, after_ms_max } = self else { return None };
        let now_ms = before_ms_max.or(after_ms_max).map(|_| now_ms())?;
        let earliest_ms = before_ms_max.map_or(i64::MIN, |ms| now_ms.saturating_sub(ms));
        Some(earliest_ms..=after_ms_max.map_or(i64::MAX, |ms| now_ms.saturating_add(ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(config: &[(&str, &str)]) -> Option<RangeInclusive<i64>> {
        let config = config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        TimestampPolicy::read(&config.collect()).allowed(|| 1_000)
    }

    #[test]
    fn limits_are_relative_to_the_clock_and_newer_settings_take_precedence() {
        assert_eq!(allowed(&[]), None);
        assert_eq!(allowed(&[(AFTER_MAX, "9223372036854775807")]), None);
        assert_eq!(allowed(&[(AFTER_MAX, "0")]), Some(i64::MIN..=1_000));
        assert_eq!(allowed(&[(BEFORE_MAX, "10")]), Some(990..=i64::MAX));
        assert_eq!(allowed(&[(DIFFERENCE_MAX, "5")]), Some(995..=1_005));
        assert_eq!(allowed(&[(DIFFERENCE_MAX, "5"), (BEFORE_MAX, "10")]), Some(990..=1_005));
        assert_eq!(allowed(&[(TYPE, LOG_APPEND_TIME), (BEFORE_MAX, "10")]), None);
    }
}
