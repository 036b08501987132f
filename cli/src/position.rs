//! Parses positions (`start`, `end`, an offset, `-5`, `@TIME`), and parses and formats times.

use std::fmt;
use std::str::FromStr;

use highwater_client::Start;

use crate::env;
use crate::failure::Failure;
use crate::output::parse_duration;

/// A position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    /// The first retained record.
    Start,
    /// After the last record.
    End,
    /// The record with this offset.
    Offset(i64),
    /// This many records before the end of each partition.
    BeforeEnd(i64),
    /// The first record at or after this many milliseconds since the Unix epoch.
    TimeMs(i64),
}

impl Position {
    /// Converts to the client's [`Start`]. Fails for [`Self::BeforeEnd`], which only `consume`
    /// resolves.
    pub(crate) fn start(self) -> Result<Start, Failure> {
        match self {
            Self::Start => Ok(Start::Earliest),
            Self::End => Ok(Start::Latest),
            Self::Offset(offset) => Ok(Start::Offset(offset)),
            Self::TimeMs(timestamp_ms) => Ok(Start::Timestamp(timestamp_ms)),
            Self::BeforeEnd(count) => {
                let message = format!(
                    "-{count} is relative to the end, which only 'consume' without a group supports"
                );
                Err(Failure::usage(message)
                    .hint("use an absolute offset: 'topic describe' shows where partitions end"))
            }
        }
    }
}

/// The accepted time formats, for error messages.
const TIME_FORMATS: &str =
    "write @2026-01-31, @2026-01-31T12:00:00Z, @-15m, or seconds or milliseconds since 1970";

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(time) = text.strip_prefix('@') {
            return parse_time(time, env::wall_ms()).map(Self::TimeMs);
        }
        match text {
            "start" | "earliest" | "beginning" => Ok(Self::Start),
            "end" | "latest" => Ok(Self::End),
            _ => match text.parse::<i64>() {
                Ok(offset) if offset >= 0 => Ok(Self::Offset(offset)),
                Ok(before) => Ok(Self::BeforeEnd(before.saturating_neg())),
                Err(_) if parse_time(text, 0).is_ok() => {
                    Err(format!("'{text}' is a time: write @{text}"))
                }
                Err(_) => Err(format!("'{text}' is not one of start, end, OFFSET, -COUNT, @TIME")),
            },
        }
    }
}

/// Parses a duration before now, or an absolute time, into milliseconds since the Unix epoch.
pub(crate) fn parse_since(text: &str) -> Result<i64, String> {
    let now_ms = env::wall_ms();
    match parse_duration(text) {
        Ok(_) => parse_time(&format!("-{text}"), now_ms),
        // A bare number would be a time in 1970, where a duration was probably meant.
        Err(error) if text.bytes().all(|byte| byte.is_ascii_digit()) => Err(error),
        Err(_) => parse_time(text.strip_prefix('@').unwrap_or(text), now_ms),
    }
}

/// Parses a time that is not relative to now, into milliseconds since the Unix epoch.
pub(crate) fn parse_absolute_time(text: &str) -> Result<i64, String> {
    let time = text.strip_prefix('@').unwrap_or(text);
    let at_ms = parse_time(time, 0).ok().filter(|_| !time.starts_with('-'));
    at_ms.ok_or_else(|| match parse_duration(time.trim_start_matches('+')) {
        Ok(_) => format!("'{text}' is a duration: use --delay"),
        Err(_) => format!(
            "'{text}' is not a valid time: write 2027-01-31T12:00:00Z, or seconds or milliseconds since 1970"
        ),
    })
}

/// Parses a time into milliseconds since the Unix epoch. Accepts a duration before now (`-15m`), a
/// number, a date, or a date and time in UTC or with an offset.
fn parse_time(text: &str, now_ms: i64) -> Result<i64, String> {
    let invalid = || format!("'{text}' is not a valid time: {TIME_FORMATS}");
    if let Some(ago) = text.strip_prefix('-') {
        let ago_ms = parse_duration(ago).ok().and_then(|ago| i64::try_from(ago.as_millis()).ok());
        return ago_ms.and_then(|ago_ms| now_ms.checked_sub(ago_ms)).ok_or_else(invalid);
    }
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return parse_numeric_time(text);
    }
    parse_date(text).ok_or_else(invalid)
}

const YEAR_1971_MS: i64 = 31_536_000_000;
const YEAR_2000_S: i64 = 946_684_800;
const YEAR_2100_S: i64 = 4_102_444_800;
const YEAR_10000_MS: i64 = 253_402_300_800_000;

/// Parses seconds, milliseconds, microseconds or nanoseconds since the Unix epoch, or a date
/// without dashes. The magnitude determines the unit. Times in 1970 are rejected as likely
/// mistakes, except for 0.
fn parse_numeric_time(digits: &str) -> Result<i64, String> {
    let number: i64 = digits
        .parse()
        .map_err(|_| format!("'{digits}' is too large for a time: {TIME_FORMATS}"))?;
    let since_2000 = |per_second: i64| {
        (YEAR_2000_S.saturating_mul(per_second)..YEAR_2100_S.saturating_mul(per_second))
            .contains(&number)
    };
    if number == 0 || (YEAR_1971_MS..YEAR_10000_MS).contains(&number) {
        Ok(number)
    } else if since_2000(1) {
        Ok(number * 1_000)
    } else if since_2000(1_000_000) {
        Ok(number / 1_000)
    } else if since_2000(1_000_000_000) {
        Ok(number / 1_000_000)
    } else if let Some(days) = days_since_epoch_undashed(digits) {
        Ok(days * 86_400_000)
    } else {
        Err(format!("'{digits}' would be a time in {}: {TIME_FORMATS}", nearest_year(number)))
    }
}

/// Describes the year of an implausible timestamp, for an error message.
fn nearest_year(ms: i64) -> &'static str {
    if ms < YEAR_1971_MS { "1970" } else { "a year beyond 9999" }
}

/// Parses a date such as `20260131` into days since the Unix epoch.
fn days_since_epoch_undashed(digits: &str) -> Option<i64> {
    let (year, month, day) = (digits.get(..4)?, digits.get(4..6)?, digits.get(6..)?);
    let days = days_since_epoch(&format!("{year}-{month}-{day}"))?;
    (1_900..2_100).contains(&year.parse::<i64>().ok()?).then_some(days)
}

/// Parses an ISO 8601 date, or date and time, into milliseconds since the Unix epoch.
fn parse_date(text: &str) -> Option<i64> {
    let (date, time) = text.split_once(['T', 't', ' ']).unwrap_or((text, "00:00:00Z"));
    let days = days_since_epoch(date)?;
    let (clock, shift_ms) = split_zone(time)?;
    let time_ms = clock_ms(clock)?;
    days.checked_mul(86_400_000)?.checked_add(time_ms)?.checked_sub(shift_ms)
}

/// Displays milliseconds since the Unix epoch as `2026-01-31T12:00:00.250Z`, which [`parse_time`]
/// accepts.
pub(crate) struct Timestamp(pub(crate) i64);

impl fmt::Display for Timestamp {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (days, ms) = (self.0.div_euclid(86_400_000), self.0.rem_euclid(86_400_000));
        // Years start in March here, as in `days_since_epoch`, and repeat in 400-year cycles.
        let days = days + 719_468;
        let (cycle, day_of_cycle) = (days.div_euclid(146_097), days.rem_euclid(146_097));
        let year_of_cycle = (day_of_cycle - day_of_cycle / 1_460 + day_of_cycle / 36_524
            - day_of_cycle / 146_096)
            / 365;
        let day_of_year =
            day_of_cycle - (365 * year_of_cycle + year_of_cycle / 4 - year_of_cycle / 100);
        let month = (5 * day_of_year + 2) / 153;
        let day = day_of_year - (153 * month + 2) / 5 + 1;
        let (month, next) = if month < 10 { (month + 3, 0) } else { (month - 9, 1) };
        let year = cycle * 400 + year_of_cycle + next;
        let (hour, minute) = (ms / 3_600_000, ms / 60_000 % 60);
        let (second, ms) = (ms / 1_000 % 60, ms % 1_000);
        write!(
            formatter,
            "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z"
        )
    }
}

/// Parses exactly `digits` ASCII digits into a number in `from..=to`.
fn number(text: &str, digits: usize, from: i64, to: i64) -> Option<i64> {
    let plain = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|value| plain && (from..=to).contains(value))
}

fn days_since_epoch(date: &str) -> Option<i64> {
    let mut parts = date.splitn(3, '-');
    let year = number(parts.next()?, 4, 1, 9999)?;
    let month = number(parts.next()?, 2, 1, 12)?;
    let day = number(parts.next()?, 2, 1, 31)?;
    let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let month_days = match month {
        2 => 28 + i64::from(leap),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    if day > month_days {
        return None;
    }
    // Years start in March here, so that the leap day is the last day of a year.
    let (year, month) = if month <= 2 { (year - 1, month + 9) } else { (year, month - 3) };
    let day_of_year = (153 * month + 2) / 5 + day - 1;
    let days = 365 * year + year / 4 - year / 100 + year / 400 + day_of_year;
    // 1 March of year 0 lies this many days before 1970.
    Some(days - 719_468)
}

/// Splits `12:00:00+01:00` into the time of day and the UTC offset in milliseconds.
fn split_zone(time: &str) -> Option<(&str, i64)> {
    if let Some(clock) = time.strip_suffix(['Z', 'z']) {
        return Some((clock, 0));
    }
    match time.rfind(['+', '-']) {
        None => Some((time, 0)),
        Some(at) => {
            let (hours, minutes) = time[at + 1..].split_once(':')?;
            let shift_ms =
                number(hours, 2, 0, 23)? * 3_600_000 + number(minutes, 2, 0, 59)? * 60_000;
            Some((&time[..at], if time[at..].starts_with('-') { -shift_ms } else { shift_ms }))
        }
    }
}

fn clock_ms(clock: &str) -> Option<i64> {
    let mut parts = clock.splitn(3, ':');
    let hours = number(parts.next()?, 2, 0, 23)?;
    let minutes = number(parts.next()?, 2, 0, 59)?;
    let seconds = parts.next().unwrap_or("00");
    let (whole, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
    let plain = (1..=9).contains(&fraction.len()) && fraction.bytes().all(|b| b.is_ascii_digit());
    let fraction_ms: i64 = format!("{fraction:0<3}").get(..3)?.parse().ok().filter(|_| plain)?;
    Some((hours * 3_600 + minutes * 60 + number(whole, 2, 0, 59)?) * 1_000 + fraction_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_and_relative_times_are_parsed() {
        let now_ms = 1_000_000;
        for (text, expected) in [
            ("1970-01-01", 0),
            ("2013-01-01T10:00:00Z", 1_357_034_400_000),
            ("2013-01-01T10:00", 1_357_034_400_000),
            ("2013-01-01T11:00:00.250+01:00", 1_357_034_400_250),
            ("2024-02-29", 1_709_164_800_000),
            ("-15m", now_ms - 900_000),
        ] {
            assert_eq!(parse_time(text, now_ms), Ok(expected), "{text}");
        }
    }

    #[test]
    fn unit_of_a_numeric_time_is_inferred_from_its_magnitude() {
        for (text, expected) in [
            ("0", 0),
            // Milliseconds.
            ("1357034400000", 1_357_034_400_000),
            ("31536000000", 31_536_000_000),
            // date +%s, date +%s%6N, date +%s%N, date +%Y%m%d
            ("1357034400", 1_357_034_400_000),
            ("1357034400000123", 1_357_034_400_000),
            ("1357034400000123456", 1_357_034_400_000),
            ("20260131", 1_769_817_600_000),
        ] {
            assert_eq!(parse_time(text, 0), Ok(expected), "{text}");
        }
        for wrong in ["1", "86400000", "20261331", "99999999999999999", "99999999999999999999"] {
            let cause = parse_time(wrong, 0).unwrap_err();
            assert!(cause.contains(wrong) && cause.contains("write @2026-01-31"), "{cause}");
        }
    }

    #[test]
    fn invalid_times_are_rejected() {
        for text in [
            "",
            "yesterday",
            "2023-02-29",
            "2023-13-01",
            "2023-1-1",
            "2023-01-01T25:00",
            "-",
            "-15",
        ] {
            assert!(parse_time(text, 0).is_err(), "{text}");
        }
    }

    #[test]
    fn formatted_timestamps_round_trip() {
        assert_eq!(Timestamp(1_357_034_400_250).to_string(), "2013-01-01T10:00:00.250Z");
        assert_eq!(Timestamp(-1).to_string(), "1969-12-31T23:59:59.999Z");
        // Days around month ends, year ends and leap days.
        for day in [0, 58, 59, 60, 364, 365, 10_956, 11_015, 11_016, 11_017, 11_323, 47_540, 47_541]
        {
            let ms = day * 86_400_000 + 1;
            assert_eq!(parse_date(&Timestamp(ms).to_string()), Some(ms), "{day}");
        }
    }

    #[test]
    fn positions_parse_from_keywords_offsets_and_times() {
        for (text, position) in [
            ("start", Position::Start),
            ("end", Position::End),
            ("earliest", Position::Start),
            ("latest", Position::End),
            ("42", Position::Offset(42)),
            ("-5", Position::BeforeEnd(5)),
            ("@1970-01-01", Position::TimeMs(0)),
            ("@0", Position::TimeMs(0)),
        ] {
            assert_eq!(text.parse(), Ok(position), "{text}");
        }
        assert!("begin".parse::<Position>().is_err());
        // Treating this as the end would make `topic trim` delete everything.
        assert_eq!(Position::BeforeEnd(5).start().unwrap_err().exit_code(), 2);
        let cause = "2026-01-31".parse::<Position>().unwrap_err();
        assert!(cause.contains("write @2026-01-31"), "{cause}");
    }
}
