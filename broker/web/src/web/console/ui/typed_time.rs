//! Reads a time that the user has typed in the zone that the console shows.

use std::ops::Range;

use highwater_wire::timestamp;

use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

const ZONE_MINUTES: Range<i64> = -24 * 60..24 * 60;

/// Returns the time in the field `name`, in Unix milliseconds. The field `zone` applies unless the
/// text has a zone of its own.
pub(in crate::web) fn read(fields: &Parameters, name: &str, now_ms: i64) -> Result<i64, HttpError> {
    let zone_minutes = fields.number("zone")?.unwrap_or(0);
    if !ZONE_MINUTES.contains(&zone_minutes) {
        return Err(HttpError::invalid("zone", "must be an offset from UTC in minutes"));
    }
    let text = fields.non_empty(name).unwrap_or_default();
    timestamp::parse_in_zone(text, now_ms, zone_minutes)
        .map_err(|error| HttpError::invalid(name, error.to_string()))
}
