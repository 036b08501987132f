//! Parses the times that users type, for every program and protocol (ADR 82), and formats times.
//!
//! A time is a number of milliseconds since the Unix epoch.

mod calendar;
#[cfg(test)]
mod tests;

use std::ops::Range;

use crate::duration;
use crate::quantity::ParseError;

const EXAMPLES: &str = "write 2027-01-31, 2027-01-31T09:30:00Z, -15m (ago), or seconds or \
                        milliseconds since 1970";
/// The numbers that mean milliseconds: the years 1971 to 9999.
pub const PLAUSIBLE_MS: Range<i64> = 31_536_000_000..253_402_300_800_000;
/// The times that may also be given in seconds, microseconds or nanoseconds: 2000 to 2099.
const THIS_CENTURY_MS: Range<i64> = 946_684_800_000..4_102_444_800_000;

/// Parses a date, a date and time, a Unix time, `now`, or a duration before now such as `-15m`. A
/// leading `@` is ignored, and the zone defaults to UTC.
pub fn parse(text: &str, now_ms: i64) -> Result<i64, ParseError> {
    parse_in_zone(text, now_ms, 0)
}

/// Parses a time as [`parse`] does. A date without a zone is `zone_minutes` ahead of UTC.
pub fn parse_in_zone(text: &str, now_ms: i64, zone_minutes: i64) -> Result<i64, ParseError> {
    let text = trim(text);
    if let Some(ago) = duration_before_now(text) {
        let time_ms = now_ms.checked_sub_unsigned(duration::parse_ms(ago)?);
        return time_ms.ok_or_else(|| invalid(text, "it is too long ago"));
    }
    let number = text.trim_prefix('+');
    let (digits, fraction) = number.split_once('.').unwrap_or((number, "0"));
    if !is_digits(digits) || !is_digits(fraction) {
        return calendar::parse(text, zone_minutes);
    }
    // Dates without separators, from `date +%Y%m%d`, `+%Y%m%d%H%M` and `+%Y%m%d%H%M%S`.
    if let Some((date, clock)) = digits.split_at_checked("20270131".len())
        && (date.starts_with("19") || date.starts_with("20"))
    {
        if clock.is_empty() {
            return calendar::parse(number, zone_minutes);
        }
        if let (4 | 6, Ok(time_ms)) = (clock.len(), calendar::parse(&format!("{date}T{clock}"), 0))
        {
            let why = format!(
                "it can be a date without separators or milliseconds since 1970; write {}",
                rfc3339(time_ms)
            );
            return Err(ParseError::ambiguous(text, &why));
        }
    }
    unix_time_ms(digits, fraction).map_err(|why| invalid(text, &format!("{why}; {EXAMPLES}")))
}

/// Whether the meaning of a valid time depends on the current time.
pub fn is_relative(text: &str) -> bool {
    duration_before_now(trim(text)).is_some()
}

/// Whether `text` is a valid `date-time` in the strict sense of RFC 3339, section 5.6.
pub fn is_rfc3339(text: &str) -> bool {
    let layout = text.to_ascii_uppercase().replace(|c: char| c.is_ascii_digit(), "0");
    let Some(rest) = layout.strip_prefix("0000-00-00T00:00:00") else { return false };
    let zone = rest.strip_prefix(".0").map_or(rest, |rest| rest.trim_start_matches('0'));
    matches!(zone, "Z" | "+00:00" | "-00:00") && calendar::parse(text, 0).is_ok()
}

/// Formats a time in UTC. A whole second has no fraction.
pub fn rfc3339(ms: i64) -> String {
    // Producers can set any timestamp, and jiff's range ends with the year 9999.
    let nanos = i32::try_from(ms.rem_euclid(1_000) * 1_000_000).unwrap_or(0);
    prost_types::Timestamp { seconds: ms.div_euclid(1_000), nanos }.to_string()
}

fn trim(text: &str) -> &str {
    text.trim().trim_start_matches('@')
}

fn duration_before_now(text: &str) -> Option<&str> {
    let now = text.eq_ignore_ascii_case("now").then_some("0");
    now.or(text.strip_prefix('-')).or(text.strip_prefix("now-")).or(text.strip_suffix(" ago"))
}

/// Converts a Unix time, whose magnitude determines its unit. A time in 1970 other than 0 is
/// probably an offset or a duration.
fn unix_time_ms(digits: &str, fraction: &str) -> Result<i64, &'static str> {
    let number: i64 = digits.parse().map_err(|_| "the number is too large")?;
    if number == 0 || PLAUSIBLE_MS.contains(&number) {
        return Ok(number);
    }
    let from_seconds = format!("{digits}{fraction:0<3.3}").parse().unwrap_or(i64::MAX);
    let mut candidates = [from_seconds, number / 1_000, number / 1_000_000].into_iter();
    candidates.find(|ms| THIS_CENTURY_MS.contains(ms)).ok_or(if number < PLAUSIBLE_MS.start {
        "as milliseconds, it would be in 1970"
    } else {
        "as milliseconds, it would be after the year 9999"
    })
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn invalid(text: &str, why: &str) -> ParseError {
    ParseError::invalid(text, "time", why)
}
