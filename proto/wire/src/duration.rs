//! Parses the durations that users type, for every program and protocol (ADR 82).

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

use crate::quantity::{ParseError, sum_terms};

const EXAMPLES: &str = "write it as in 500ms, 30s, 1h30m, 7d or PT15M";
const NANOS_PER_MS: u128 = 1_000_000;

/// Parses a duration such as `90s`, `1h30m`, `1.5 days`, `PT15M` or `0:15:00`. A day has 24 hours.
///
/// The result is a whole number of milliseconds that fits a `u64`. It is rounded down, but never to
/// zero, which many settings treat specially.
pub fn parse(text: &str) -> Result<Duration, ParseError> {
    parse_ms(text).map(Duration::from_millis)
}

/// Parses a duration as [`parse`] does, and returns its milliseconds.
pub fn parse_ms(text: &str) -> Result<u64, ParseError> {
    let text = text.trim();
    let invalid = |why: &str| ParseError::invalid(text, "duration", why);
    if text == "0" {
        return Ok(0);
    }
    if text.parse::<f64>().is_ok_and(f64::is_finite) {
        return Err(invalid("a number needs a unit, as in 30s, 12h or 30d"));
    }
    if let Some(why) = ambiguity(text) {
        return Err(ParseError::ambiguous(text, why));
    }
    let lowercase = text.to_ascii_lowercase();
    let nanos = match lowercase.parse::<Span>() {
        Ok(span) if span.is_negative() => return Err(invalid("it is negative")),
        Ok(span) if span.get_years() != 0 || span.get_months() != 0 => {
            let why = "months and years vary in length; write days, as in 30d";
            return Err(ParseError::ambiguous(text, why));
        }
        Ok(span) => nanos_of(span),
        // A span cannot express `1.5d`, `1_000ms`, `30m 1h` or more than 20,000 years.
        Err(_) => sum_terms(&lowercase, |unit| nanos_of(format!("1{unit}").parse().ok()?)),
    };
    let nanos = nanos.ok_or_else(|| invalid(EXAMPLES))?;
    let ms = (nanos / NANOS_PER_MS).max(u128::from(nanos > 0));
    u64::try_from(ms).map_err(|_| invalid("it is too long"))
}

fn nanos_of(span: Span) -> Option<u128> {
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.as_nanos().try_into().ok()
}

/// Explains why `text` has two plausible meanings, if it does.
fn ambiguity(text: &str) -> Option<&'static str> {
    let is_between_digits = |separator: u8| {
        let mut triples = text.as_bytes().windows(3);
        triples.any(|it| it[0].is_ascii_digit() && it[1] == separator && it[2].is_ascii_digit())
    };
    match text.split(|c: char| !c.is_alphabetic()).find(|unit| !unit.is_empty()) {
        Some("M") => Some("M can mean minutes or months; write m for minutes, or days as in 30d"),
        None if is_between_digits(b':') && text.matches(':').count() == 1 => {
            Some("it can mean hours and minutes, or minutes and seconds; write units, as in 1h30m")
        }
        // ISO 8601 defines the comma as a decimal sign.
        _ if is_between_digits(b',') && !text.starts_with(['P', 'p']) => {
            Some("a comma can separate thousands or decimals; write 1500ms or 1.5s")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::quantity::format_duration;

    #[test]
    fn notations_of_people_and_programs_agree() {
        let typed =
            "36h| 36 Hours |1.5d|1.5 days|1d 12h|12h 1d|1 day 720min|129_600s|35H60M|.5d 1d";
        let printed = "36h0m0s|PT36H|P1DT12H|p1dt12h0,0s|1 day, 12:00:00|1 day 12:00:00|36:00:00";
        for text in typed.split('|').chain(printed.split('|')) {
            assert_eq!(parse_ms(text), Ok(129_600_000), "{text}");
        }
        for (text, ms) in [
            ("0", 0),
            ("0s", 0),
            ("5MS", 5),
            ("2w", 1_209_600_000),
            ("0:15:00", 900_000),
            ("1.234567891s", 1_234),
            ("250µs", 1),
            ("18446744073709551615ms", u64::MAX),
        ] {
            assert_eq!(parse_ms(text), Ok(ms), "{text}");
        }
    }

    #[test]
    fn errors_name_the_cause() {
        for (texts, cause) in [
            ("1M|6 M|1M2d", "minutes or months"),
            ("1mo|P1M|1 year", "vary in length"),
            ("1:30", "hours and minutes"),
            ("1,500ms", "comma"),
            ("30|1.5", "needs a unit"),
            ("-5m|5m ago|-PT5M", "negative"),
            ("9999999999999999d", "too long"),
            ("|d|1d 12|1.2.3h|1GiB|9e99d|P|1.5d ago", EXAMPLES),
        ] {
            for text in texts.split('|') {
                let error = parse(text).unwrap_err().to_string();
                assert!(error.contains(cause), "{error}");
            }
        }
    }

    proptest! {
        #[test]
        fn formatted_durations_parse_back(seconds in 0..u64::MAX / 1_000, shift in 0..54_u32) {
            let ms = (seconds >> shift) * 1_000;
            prop_assert_eq!(parse_ms(&format_duration(ms, usize::MAX)), Ok(ms));
        }
    }
}
