//! The rule of a recurring schedule.

use std::fmt;
use std::time::Duration;

use highwater_wire::schedule::describe_recurrence;
use highwater_wire::v1::{self, recurrence::Rule};

/// When a schedule recurs. The brokers validate it.
///
/// ```
/// use highwater_client::Recurrence;
///
/// let weekdays = Recurrence::cron("0 9 * * MON-FRI").time_zone("Europe/Berlin");
/// assert_eq!(weekdays.to_string(), "0 9 * * MON-FRI (Europe/Berlin)");
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Recurrence(pub(crate) v1::Recurrence);

impl Recurrence {
    /// Recurs at each multiple of `interval` since the Unix epoch, so an hour means on the hour.
    /// The interval is a whole number of seconds, up to 365 days.
    pub fn every(interval: Duration) -> Self {
        Self(v1::Recurrence { rule: Some(Rule::EveryMs(millis(interval))), ..Default::default() })
    }

    /// Recurs by a cron expression: minute, hour, day of the month, month and day of the week.
    pub fn cron(expression: impl Into<String>) -> Self {
        Self(v1::Recurrence { rule: Some(Rule::Cron(expression.into())), ..Default::default() })
    }

    /// Sets the IANA time zone of a cron expression. Default: UTC.
    #[must_use]
    pub fn time_zone(self, name: impl Into<String>) -> Self {
        Self(v1::Recurrence { time_zone: name.into(), ..self.0 })
    }

    /// Sets how late an occurrence may be after an outage. Older ones are skipped, except for the
    /// last that is due. Default: one minute.
    #[must_use]
    pub fn catch_up(self, window: Duration) -> Self {
        Self(v1::Recurrence { catch_up_ms: Some(millis(window)), ..self.0 })
    }

    /// Returns the interval in milliseconds, if the rule is one.
    pub fn every_ms(&self) -> Option<u64> {
        if let Some(Rule::EveryMs(ms)) = self.0.rule { Some(ms) } else { None }
    }

    /// Returns the cron expression, if the rule is one.
    pub fn cron_expression(&self) -> Option<&str> {
        if let Some(Rule::Cron(cron)) = &self.0.rule { Some(cron) } else { None }
    }

    /// Returns the time zone, if one is set.
    pub fn time_zone_name(&self) -> Option<&str> {
        Some(&*self.0.time_zone).filter(|name| !name.is_empty())
    }

    /// Returns the [catch-up window](Self::catch_up) in milliseconds, if one is set.
    pub fn catch_up_ms(&self) -> Option<u64> {
        self.0.catch_up_ms
    }
}

impl fmt::Display for Recurrence {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&describe_recurrence(&self.0))
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}
