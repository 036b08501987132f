//! Parses positions (`start`, `end`, an offset, `-5`, `@TIME`), and parses and formats times.

use std::fmt;
use std::str::FromStr;

use highwater_client::position::PositionText;
use highwater_client::{Start, duration, timestamp};

use crate::env;
use crate::failure::Failure;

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

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match PositionText::parse(text) {
            PositionText::Start | PositionText::Other("earliest" | "beginning") => Ok(Self::Start),
            PositionText::End | PositionText::Other("latest") => Ok(Self::End),
            PositionText::Number(offset @ 0..) => Ok(Self::Offset(offset)),
            PositionText::Number(before) => Ok(Self::BeforeEnd(before.saturating_neg())),
            _ if text.starts_with("--") => Err("the position is missing".to_owned()),
            // Only a number needs the `@` to be a time.
            PositionText::Time(_) | PositionText::Other(_) => {
                match timestamp::parse(text, env::wall_ms()) {
                    Ok(time_ms) if text.parse::<f64>().is_err() => Ok(Self::TimeMs(time_ms)),
                    Err(error) if error.is_ambiguous() || text.contains(['@', '-']) => {
                        Err(error.into())
                    }
                    _ => Err(format!(
                        "'{text}' is not one of start, end, OFFSET, @TIME, or for 'consume' -COUNT"
                    )),
                }
            }
        }
    }
}

/// Returns the time that an offset would be as a Unix time, if that is in the years 2001 to 2099.
pub(crate) fn as_unix_time_ms(offset: i64) -> Option<i64> {
    let time_ms = timestamp::parse(&format!("@{offset}"), 0).ok()?;
    (1_000_000_000_000..4_102_444_800_000).contains(&time_ms).then_some(time_ms)
}

/// Parses a time, or a duration before now, into milliseconds since the Unix epoch.
pub(crate) fn parse_since(text: &str) -> Result<i64, String> {
    let now_ms = env::wall_ms();
    timestamp::parse(text, now_ms).or_else(|time_error| match duration::parse_ms(text) {
        // `09:30:00` is more likely a time of day than a duration.
        _ if text.contains(':') => Err(time_error.into()),
        Ok(ago_ms) => Ok(now_ms.saturating_sub_unsigned(ago_ms)),
        Err(error) if error.is_ambiguous() || text.parse::<u32>().is_ok() => Err(error.into()),
        Err(_) => Err(time_error.into()),
    })
}

/// Parses the time of `--at` into milliseconds since the Unix epoch.
pub(crate) fn parse_absolute_time(text: &str) -> Result<i64, String> {
    timestamp::parse(text, env::wall_ms()).map_err(|error| match duration::parse(text) {
        Ok(_) if !text.contains(':') => format!("'{text}' is a duration: use --delay"),
        _ => error.into(),
    })
}

/// Displays milliseconds since the Unix epoch as `2026-01-31T12:00:00.250Z`.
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
    fn timestamps_always_show_milliseconds() {
        assert_eq!(Timestamp(1_357_034_400_250).to_string(), "2013-01-01T10:00:00.250Z");
        assert_eq!(Timestamp(0).to_string(), "1970-01-01T00:00:00.000Z");
        assert_eq!(Timestamp(i64::MAX).to_string(), "292278994-08-17T07:12:55.807Z");
        assert_eq!(Timestamp(-1).to_string(), "1969-12-31T23:59:59.999Z");
    }

    #[test]
    fn offset_looks_like_a_time_in_any_unit() {
        for factor in [1, 1_000, 1_000_000, 1_000_000_000] {
            assert_eq!(as_unix_time_ms(1_798_798_765 * factor), Some(1_798_798_765_000));
        }
        for offset in [0, 999_999_999, 9_999_999_999, i64::MAX] {
            assert_eq!(as_unix_time_ms(offset), None, "{offset}");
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
            ("1970-01-01 02:00 +0200", Position::TimeMs(0)),
            ("@0", Position::TimeMs(0)),
        ] {
            assert_eq!(text.parse(), Ok(position), "{text}");
        }
        assert!("begin".parse::<Position>().is_err());
        // Treating this as the end would make `topic trim` delete everything.
        assert_eq!(Position::BeforeEnd(5).start().unwrap_err().exit_code(), 2);
        let cause = "-1M".parse::<Position>().unwrap_err();
        assert!(cause.contains("minutes or months"), "{cause}");
    }
}
