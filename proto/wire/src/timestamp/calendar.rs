//! Splits a time into its date, time of day and zone, each of which jiff parses.
//!
//! Programs combine the notations of these parts freely, so a list of whole formats would be long.

use jiff::civil::{Time, datetime};
use jiff::fmt::strtime::BrokenDownTime;
use jiff::fmt::temporal::DateTimeParser;

use super::{EXAMPLES, invalid, is_digits};
use crate::duration;
use crate::quantity::ParseError;

const TEXT_BYTES_MAX: usize = 256;
const DATE_FORMATS: [&str; 11] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y%m%d",
    "%a, %d %b %Y",
    "%a %d %b %Y",
    "%a %b %d %Y",
    "%d %b %Y",
    "%d %B %Y",
    "%b %d, %Y",
    "%B %d, %Y",
    // `date` and Java's `Date` print the year after the time.
    "%a %b %d",
];

/// Parses a date with an optional time of day and zone. The zone defaults to `zone_minutes`.
pub(super) fn parse(text: &str, zone_minutes: i64) -> Result<i64, ParseError> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(invalid(text, "it is too long"));
    }
    let uppercase = text.to_ascii_uppercase();
    let (mut date, rest) = split_date(&uppercase).ok_or_else(|| explain_missing_date(text))?;
    let (time, rest) =
        split_time(rest).ok_or_else(|| invalid(text, "there is no such time of day"))?;
    // Go appends its monotonic clock as `m=+0.1`.
    let mut words: Vec<_> = rest.split_whitespace().filter(|it| !it.starts_with("M=")).collect();
    if date.year().is_none() {
        let at = words.iter().position(|word| word.len() == 4 && is_digits(word));
        let year = words.remove(at.ok_or_else(|| invalid(text, "it has no year"))?);
        date.set_year(year.parse().ok()).map_err(|_| invalid(text, EXAMPLES))?;
    }
    let date = date.to_date().map_err(|_| invalid(text, "there is no such date"))?;
    let offset_s = match words.is_empty() {
        true => zone_minutes.saturating_mul(60),
        false => offset_seconds(&words).ok_or_else(|| explain_zone(text, &words.concat()))?,
    };
    let local = date.to_datetime(time).duration_since(datetime(1970, 1, 1, 0, 0, 0, 0));
    let time_ms = local.as_nanos().div_euclid(1_000_000) - i128::from(offset_s) * 1_000;
    time_ms.try_into().map_err(|_| invalid(text, EXAMPLES))
}

fn split_date(text: &str) -> Option<(BrokenDownTime, &str)> {
    DATE_FORMATS.into_iter().find_map(|format| {
        let (date, length) = BrokenDownTime::parse_prefix(format, text).ok()?;
        let (parsed, rest) = text.split_at_checked(length)?;
        // jiff accepts numbers of any width, so it would take a day or an hour for the year.
        let is_complete = match (format, date.year()) {
            ("%Y%m%d", _) => parsed.len() == "20270131".len() && is_digits(parsed),
            (_, year) => year.is_none_or(|it| it >= 0 && parsed.contains(&format!("{it:04}"))),
        };
        let is_delimited = !rest.starts_with(|c: char| c.is_ascii_digit());
        (is_complete && is_delimited).then_some((date, rest))
    })
}

/// Returns the time of day at the start of `text`, or midnight if there is none, and the rest.
fn split_time(text: &str) -> Option<(Time, &str)> {
    let text = text.trim_start_matches([',', ' ', 'T']);
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit() || ":.,".contains(c));
    let clock = text.strip_suffix(rest)?;
    if clock.is_empty() {
        return Some((Time::midnight(), rest));
    }
    let padding = if clock.find(':').unwrap_or(clock.len()) == 1 { "0" } else { "" };
    // The precision drops digits beyond nanoseconds, which jiff rejects.
    let time: Time = format!("T{padding}{clock:.18}").parse().ok()?;
    let Some((half @ ("AM" | "PM"), rest)) = rest.trim_start().split_at_checked(2) else {
        return Some((time, rest));
    };
    if rest.starts_with(|c: char| c.is_ascii_alphabetic()) {
        return None;
    }
    let hour = Time::strptime("%I %p", format!("{} {half}", time.hour())).ok()?.hour();
    Some((time.with().hour(hour).build().ok()?, rest))
}

/// Parses `Z`, `UTC`, `+02`, `+0200` or `GMT+02:00`. The zone's name may follow, as Go, Java and
/// JavaScript print it.
fn offset_seconds(words: &[&str]) -> Option<i64> {
    let zone = match words {
        [offset, name]
            if offset.starts_with(['+', '-'])
                && !matches!(*name, "AM" | "PM" | "BC")
                && (offset.starts_with(name) || name.chars().all(char::is_alphabetic)) =>
        {
            (*offset).to_owned()
        }
        _ => words.concat(),
    };
    let zone = zone.split(['[', '(']).next()?;
    let offset = match ["UTC", "GMT", "Z"].into_iter().find_map(|utc| zone.strip_prefix(utc)) {
        Some("") => return Some(0),
        offset => offset.unwrap_or(zone),
    };
    if !offset.starts_with(['+', '-']) {
        return None;
    }
    let offset = DateTimeParser::new().parse_time_zone(offset).ok()?.to_fixed_offset().ok()?;
    Some(i64::from(offset.seconds())).filter(|seconds| seconds.abs() < 86_400)
}

fn explain_missing_date(text: &str) -> ParseError {
    let numbers = text.split(['/', '.', '-', ' ', ',', 'T', 't']).take_while(|it| is_digits(it));
    match numbers.map(str::len).take(3).collect::<Vec<_>>()[..] {
        [1 | 2, 1 | 2, 2 | 4] => {
            let why = "the order of day and month varies by country; write it as in 2027-01-31";
            ParseError::ambiguous(text, why)
        }
        [4, 1 | 2, 1 | 2] if !text[4..].starts_with(['.', ' ']) => {
            invalid(text, "there is no such date")
        }
        _ if text.find(':').is_some_and(|at| at <= 2) => {
            invalid(text, "it has no date; write it as in 2027-01-31 09:30")
        }
        _ if duration::parse(text).is_ok() => {
            invalid(text, &format!("it is a duration; {EXAMPLES}"))
        }
        _ => invalid(text, EXAMPLES),
    }
}

fn explain_zone(text: &str, zone: &str) -> ParseError {
    if zone.contains(|c: char| c.is_ascii_digit()) {
        return invalid(text, "write the zone as Z, +02:00 or -0500");
    }
    let why = "a zone's name can stand for several offsets; write UTC, or an offset such as +02:00";
    ParseError::ambiguous(text, why)
}
