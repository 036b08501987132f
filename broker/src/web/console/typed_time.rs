//! Reads a time that the user has typed in the zone that the console shows.

use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, positions};

/// The offsets from UTC that a browser can report, in minutes.
const ZONE_MINUTES: std::ops::RangeInclusive<i64> = -24 * 60..=24 * 60;

impl Web {
    /// Returns the time in the field `name`, in Unix milliseconds. The field `zone` applies unless
    /// the text has a zone of its own.
    pub(super) fn typed_time(&self, fields: &Parameters, name: &str) -> Result<i64, HttpError> {
        let zone_minutes = fields.number("zone")?.unwrap_or(0);
        if !ZONE_MINUTES.contains(&zone_minutes) {
            return Err(HttpError::invalid("zone", "must be an offset from UTC in minutes"));
        }
        let text = fields.non_empty(name).unwrap_or_default();
        parse(text, zone_minutes, self.service.clock.wall_ms())
            .map_err(|why| HttpError::invalid(name, why))
    }
}

fn parse(text: &str, zone_minutes: i64, now_ms: i64) -> Result<i64, String> {
    let text = text.trim_start_matches('@');
    if let Some(utc) = text.strip_suffix(" UTC") {
        return positions::parse_time(utc, now_ms);
    }
    let time_of_day =
        text.get("2026-01-31".len()..).filter(|_| text.find('-') == Some("2026".len()));
    let is_local = time_of_day.is_some_and(|time| !time.contains(['Z', 'z', '+', '-']));
    let offset_ms = if is_local { zone_minutes * 60_000 } else { 0 };
    Ok(positions::parse_time(text, now_ms)?.saturating_sub(offset_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zone_applies_only_to_a_date_without_one() {
        let noon_ms = 1_769_860_800_000;
        for text in [
            "2026-01-31 14:00",
            "2026-01-31T14:00:00.000",
            "2026-01-31 12:00:00 UTC",
            "2026-01-31T12:00:00Z",
            "2026-01-31T07:00:00-05:00",
            "@1769860800",
            "-1s",
        ] {
            assert_eq!(parse(text, 120, noon_ms + 1_000), Ok(noon_ms), "{text}");
        }
        assert_eq!(parse("2026-01-31", -720, 0), Ok(noon_ms));
    }
}
