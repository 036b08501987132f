//! Parses and formats sizes and durations with units, such as `64MiB`, `64MB`, `7d` and `50ms`.
//!
//! The broker's configuration, topic settings, the HTTP API and `broker-cli` all use this parser.

use std::time::Duration;

use crate::duration;
use crate::typed::excerpt;

const SIZES: [(&str, u64); 9] = [
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
    ("kB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("B", 1),
];

/// Why a time or duration is rejected. The message quotes the text and names the cause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ParseError {
    message: String,
    is_ambiguous: bool,
}

impl ParseError {
    pub(crate) fn invalid(text: &str, expected: &str, why: &str) -> Self {
        let message = format!("'{}' is not a valid {expected}: {why}", excerpt(text));
        Self { message, is_ambiguous: false }
    }

    pub(crate) fn ambiguous(text: &str, why: &str) -> Self {
        Self { message: format!("'{}' is ambiguous: {why}", excerpt(text)), is_ambiguous: true }
    }

    /// Whether the text has several plausible meanings, as opposed to none.
    pub fn is_ambiguous(&self) -> bool {
        self.is_ambiguous
    }
}

impl From<ParseError> for String {
    fn from(error: ParseError) -> Self {
        error.message
    }
}

/// The kind of a numeric value, which determines the units that it accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantity {
    /// A count, without a unit.
    Count,
    /// Bytes.
    Size,
    /// Milliseconds.
    Duration,
}

impl Quantity {
    /// Returns the kind of a setting from the unit in its name: `session_timeout_ms`,
    /// `segment.bytes`.
    pub fn of(key: &str) -> Self {
        let has = |unit: &str| key.split(['.', '_']).any(|word| word == unit);
        if has("bytes") {
            Self::Size
        } else if has("ms") {
            Self::Duration
        } else {
            Self::Count
        }
    }

    /// Parses a number with an optional, case-insensitive unit. Underscores may group its digits.
    pub fn read(self, text: &str) -> Option<u64> {
        let text = text.trim();
        let units: &[(&str, u64)] = match self {
            Self::Count => &[],
            Self::Size => &SIZES,
            Self::Duration => {
                return Self::Count.read(text).or_else(|| duration::parse_ms(text).ok());
            }
        };
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '_').unwrap_or(text.len());
        let (digits, unit) = (&text[..end], text[end..].trim_start());
        let factor = match unit {
            "" => 1,
            unit => units.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit))?.1,
        };
        digits.replace('_', "").parse::<u64>().ok()?.checked_mul(factor)
    }

    /// Returns the message for text that [`Self::read`] rejects because it is ambiguous.
    pub fn ambiguity(self, text: &str) -> Option<String> {
        let error = duration::parse(text).err()?;
        (self == Self::Duration && error.is_ambiguous).then_some(error.message)
    }

    /// Returns example values, to be appended to an error message.
    pub fn example(self) -> &'static str {
        match self {
            Self::Count => "",
            Self::Size => "; with a unit: 64MiB (powers of 1024) or 64MB (powers of 1000)",
            Self::Duration => "; with a unit: 50ms, 30s, 15m, 12h or 7d",
        }
    }
}

/// Parses a duration that must have a unit. [`duration::parse`] also explains a failure.
pub fn parse_duration(text: &str) -> Option<Duration> {
    duration::parse(text).ok()
}

/// Adds up one or more decimal numbers with units, such as `1.5 GiB` or `30m 1h`, rounding each
/// down. `factor` returns the value of a unit.
pub fn sum_terms(text: &str, factor: impl Fn(&str) -> Option<u128>) -> Option<u128> {
    let is_number = |c: char| c.is_ascii_digit() || c == '.' || c == '_';
    let (mut rest, mut sum) = (text, 0_u128);
    loop {
        let (number, tail) = rest.split_at(rest.find(|c| !is_number(c))?);
        let (unit, tail) = tail.split_at(tail.find(is_number).unwrap_or(tail.len()));
        let number = number.replace('_', "");
        let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
        let scale = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
        let digits: u128 = [whole, fraction].concat().parse().ok()?;
        let unit = Some(unit.trim()).filter(|unit| !unit.is_empty())?;
        sum = sum.checked_add(digits.checked_mul(factor(unit)?)? / scale)?;
        if tail.is_empty() {
            return Some(sum);
        }
        rest = tail;
    }
}

/// Formats a size: `1536` becomes `1.5 KiB`.
pub fn format_size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut value = bytes as f64;
    let mut unit = "B";
    for next in UNITS {
        if value < 1024.0 {
            break;
        }
        value /= 1024.0;
        unit = next;
    }
    format!("{value:.1} {unit}")
}

/// Formats a duration with its largest `units_max` units: `90061000` becomes `1d 1h 1m 1s`.
pub fn format_duration(ms: u64, units_max: usize) -> String {
    if ms < 1_000 {
        return format!("{ms} ms");
    }
    let s = ms / 1_000;
    let parts = [(s / 86_400, 'd'), (s / 3_600 % 24, 'h'), (s / 60 % 60, 'm'), (s % 60, 's')];
    let parts = parts.into_iter().filter(|(count, _)| *count > 0).take(units_max);
    parts.map(|(count, unit)| format!("{count}{unit}")).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_follows_from_the_unit_in_the_key() {
        for (key, expected) in [
            ("retention.ms", Quantity::Duration),
            ("node.shutdown_ms_max", Quantity::Duration),
            ("segment.bytes", Quantity::Size),
            ("storage.scrub_bytes_per_s", Quantity::Size),
            ("limits.topics", Quantity::Count),
        ] {
            assert_eq!(Quantity::of(key), expected, "{key}");
        }
    }

    #[test]
    fn numbers_are_parsed_with_units() {
        for (text, expected) in [
            ("64MB", 64_000_000),
            ("64 MiB", 64 << 20),
            ("64mib", 64 << 20),
            ("1_000kb", 1_000_000),
            ("5", 5),
            (" 7B ", 7),
        ] {
            assert_eq!(Quantity::Size.read(text), Some(expected), "{text}");
        }
        for (text, expected) in
            [("7d", 604_800_000), ("50ms", 50), ("15 min", 900_000), ("2m", 120_000)]
        {
            assert_eq!(Quantity::Duration.read(text), Some(expected), "{text}");
        }
        // A bare `M` or `k` could be a decimal or a binary unit.
        for text in
            ["64M", "64k", "-1", "1.5GiB", "", "MB", "99999999999999999999", "9999999999TiB"]
        {
            assert_eq!(Quantity::Size.read(text), None, "{text}");
        }
        assert_eq!(Quantity::Duration.read("7M"), None);
        assert_eq!(Quantity::Count.read("1k"), None);
    }
}
