//! Parses and formats positions in a topic: `start`, `end`, an offset, `@TIME`, or a cursor.

use highwater_wire::position::PositionText;
use highwater_wire::timestamp;
use highwater_wire::v1::Position;
use highwater_wire::v1::position::{At, End, Start};

use super::http_error::HttpError;
use crate::service::{Cursor, StartPosition};

/// The longest cursor that a request head has room for, besides its other headers.
const CURSOR_BYTES_MAX: usize = 60 << 10;

fn at(at: At) -> Position {
    Position { at: Some(at) }
}

pub(super) fn start() -> Position {
    at(At::Start(Start {}))
}

pub(super) fn end() -> Position {
    at(At::End(End {}))
}

pub(super) fn offset(offset: i64) -> Position {
    at(At::Offset(offset))
}

pub(super) fn at_time(time_ms: i64) -> Position {
    at(At::TimestampMs(time_ms))
}

/// Parses the parameter `from`: a start position in `topic`.
pub(super) fn parse_start(
    topic: &str,
    text: &str,
    now_ms: i64,
) -> Result<StartPosition, HttpError> {
    if let Some(position) = parse_position("from", text, now_ms)? {
        return Ok(StartPosition::At(position));
    }
    Cursor::parse(topic, text).map(StartPosition::Cursor).ok_or_else(|| {
        if Cursor::resembles(text) {
            return HttpError::invalid(
                "from",
                "is not a valid cursor: pass its whole text, unchanged",
            );
        }
        let why = format!(
            "'{text}' is not start, end, an offset, @TIME or a cursor from an earlier response"
        );
        HttpError::invalid("from", why)
    })
}

/// Parses `start`, `end`, an offset or `@TIME`, and returns `None` for any other text. An invalid
/// time is an error in the parameter `field`.
pub(super) fn parse_position(
    field: &str,
    text: &str,
    now_ms: i64,
) -> Result<Option<Position>, HttpError> {
    Ok(match PositionText::parse(text) {
        PositionText::Start => Some(start()),
        PositionText::End => Some(end()),
        PositionText::Number(number @ 0..) => Some(offset(number)),
        PositionText::Time(time) => {
            Some(at_time(parse_time(time, now_ms).map_err(|why| HttpError::invalid(field, why))?))
        }
        PositionText::Number(_) | PositionText::Other(_) => None,
    })
}

/// Parses a time from a URL's query into Unix milliseconds.
pub(super) fn parse_time(text: &str, now_ms: i64) -> Result<i64, String> {
    timestamp::parse(text, now_ms).or_else(|error| {
        // An unescaped '+' before the zone's offset arrives as a space.
        let split = text.rsplit_once(' ').filter(|(time, _)| time.contains(':'));
        let restored = split.map(|(time, offset)| format!("{time}+{offset}"));
        let time_ms = restored.and_then(|text| timestamp::parse(&text, now_ms).ok());
        // Programs pass their largest integer to mean a time after every event.
        let far_future = text.parse().ok().filter(|ms| *ms >= timestamp::PLAUSIBLE_MS.end);
        time_ms.or(far_future).ok_or_else(|| error.into())
    })
}

/// Rejects a cursor that the client could not send back in a URL or a header.
pub(super) fn check_cursor_fits(text: &str) -> Result<(), HttpError> {
    if text.len() <= CURSOR_BYTES_MAX {
        return Ok(());
    }
    let why = format!(
        "is required: the cursor of all partitions has {} bytes, and the limit of a cursor in a \
         request head is {CURSOR_BYTES_MAX}; specify one, read pages as a 'group', or use gRPC",
        text.len()
    );
    Err(HttpError::invalid("partition", why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_that_exceeds_a_request_head_is_rejected_with_the_limit() {
        assert!(check_cursor_fits(&"c".repeat(CURSOR_BYTES_MAX)).is_ok());
        let error = check_cursor_fits(&"c".repeat(CURSOR_BYTES_MAX + 1)).unwrap_err();
        assert_eq!(error.field(), Some("partition"));
    }

    #[test]
    fn times_may_have_an_unescaped_plus_or_be_in_the_far_future() {
        for text in ["2013-01-01 10:00", "2013-01-01T12:00:00 02:00", "2013-01-01 12:00  0200"] {
            assert_eq!(parse_time(text, 0), Ok(1_357_034_400_000), "{text}");
        }
        assert_eq!(parse_time("9223372036854775807", 0), Ok(i64::MAX));
        assert!(parse_time("2013-01-01 10:00 CET", 0).unwrap_err().contains("ambiguous"));
    }
}
