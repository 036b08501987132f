//! Parses positions (`start`, `end`, an offset, `-5`, `@TIME`), and parses and formats times.

use std::fmt;
use std::str::FromStr;

use highwater_client::{Start, timestamp};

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
    timestamp::parse(text).ok_or_else(invalid)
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
    } else if let Some(ms) = parse_undashed_date(digits) {
        Ok(ms)
    } else {
        Err(format!("'{digits}' would be a time in {}: {TIME_FORMATS}", nearest_year(number)))
    }
}

/// Describes the year of an implausible timestamp, for an error message.
fn nearest_year(ms: i64) -> &'static str {
    if ms < YEAR_1971_MS { "1970" } else { "a year beyond 9999" }
}

/// Parses a date such as `20260131` into milliseconds since the Unix epoch.
fn parse_undashed_date(digits: &str) -> Option<i64> {
    let (year, month, day) = (digits.get(..4)?, digits.get(4..6)?, digits.get(6..)?);
    let ms = timestamp::parse(&format!("{year}-{month}-{day}"))?;
    (1_900..2_100).contains(&year.parse::<i64>().ok()?).then_some(ms)
}

/// Displays milliseconds since the Unix epoch as `2026-01-31T12:00:00.250Z`, which [`parse_time`]
/// accepts.
pub(crate) struct Timestamp(pub(crate) i64);

impl fmt::Display for Timestamp {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The fraction is always shown, so that columns align.
        let text = timestamp::rfc3339(self.0);
        let fraction = if self.0 % 1_000 == 0 { ".000" } else { "" };
        write!(formatter, "{}{fraction}Z", text.trim_matches(['+', 'Z']))
    }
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
        assert_eq!(Timestamp(0).to_string(), "1970-01-01T00:00:00.000Z");
        assert_eq!(Timestamp(i64::MAX).to_string(), "292278994-08-17T07:12:55.807Z");
        assert_eq!(Timestamp(-1).to_string(), "1969-12-31T23:59:59.999Z");
        // Days around month ends, year ends and leap days.
        for day in [0, 58, 59, 60, 364, 365, 10_956, 11_015, 11_016, 11_017, 11_323, 47_540, 47_541]
        {
            let ms = day * 86_400_000 + 1;
            assert_eq!(timestamp::parse(&Timestamp(ms).to_string()), Some(ms), "{day}");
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
