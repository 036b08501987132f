//! The limits of scheduled publishing, the format of schedule IDs, and the headers of occurrences.

use crate::quantity::format_duration;
use crate::v1::recurrence::Rule;
use crate::v1::{Recurrence, ScheduleState};

/// The maximum size of a schedule's ID, in bytes.
pub const ID_BYTES_MAX: usize = 256;

/// How far ahead a record can be scheduled, in milliseconds: 365 days.
pub const HORIZON_MS: u64 = 365 * 24 * 3_600_000;

/// The maximum size of a scheduled record's key, value and headers, whatever its topic allows.
pub const RECORD_BYTES_MAX: usize = 3 << 20;

/// The maximum number of schedules in one request.
pub const REQUEST_SCHEDULES_MAX: usize = 10_000;

/// The maximum encoded size of one request.
pub const REQUEST_BYTES_MAX: usize = 4 << 20;

/// The maximum number of schedules in one page of a list.
pub const PAGE_MAX: u32 = 1_000;

/// The header of an occurrence with the ID of its recurring schedule.
pub const ID_HEADER: &str = "schedule-id";

/// The header of an occurrence with the time at which it was due, in RFC 3339.
pub const TIME_HEADER: &str = "schedule-time";

/// The header of an occurrence that follows skipped ones, with the time of the first of those.
pub const MISSED_SINCE_HEADER: &str = "schedule-missed-since";

/// Formats a rule for people, such as `every 5m` or `0 9 * * MON-FRI (Europe/Berlin)`.
pub fn describe_recurrence(recurrence: &Recurrence) -> String {
    match (&recurrence.rule, &*recurrence.time_zone) {
        (Some(Rule::EveryMs(ms)), _) => format!("every {}", format_duration(*ms, usize::MAX)),
        (Some(Rule::Cron(cron)), "") => format!("{cron} (UTC)"),
        (Some(Rule::Cron(cron)), zone) => format!("{cron} ({zone})"),
        (None, _) => "unknown".to_owned(),
    }
}

/// Returns the text that selects the partition in which a schedule is stored: its ID up to the
/// first `~`. Schedules of one series are therefore published in order.
pub fn series_of(id: &str) -> &str {
    id.split_once('~').map_or(id, |(series, _)| series)
}

/// Formats a generated ID in a series. `unique` must be random, or follow a random number.
pub fn generated_id(series: u16, unique: u128) -> String {
    format!("{series:04x}~{unique:032x}")
}

/// Returns the name that users see for a schedule's state.
pub fn state_name(state: ScheduleState) -> &'static str {
    match state {
        ScheduleState::Unspecified => "unknown",
        ScheduleState::Scheduled => "scheduled",
        ScheduleState::Publishing => "publishing",
        ScheduleState::Failed => "failed",
        ScheduleState::Published => "published",
        ScheduleState::Cancelled => "cancelled",
    }
}

/// Parses the state by which a list is filtered; empty means any. The error is a message for users.
pub fn listed_state(name: &str) -> Result<ScheduleState, &'static str> {
    let listed = [ScheduleState::Scheduled, ScheduleState::Publishing, ScheduleState::Failed];
    let state = listed.into_iter().find(|state| state_name(*state) == name);
    let any = name.is_empty().then_some(ScheduleState::Unspecified);
    state.or(any).ok_or("must be scheduled, publishing or failed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_series_ends_at_the_first_tilde() {
        assert_eq!(series_of("order-7"), "order-7");
        assert_eq!(series_of("order-7~reminder~2"), "order-7");
        assert_eq!(series_of(&generated_id(0xab, 1)), "00ab");
    }
}
