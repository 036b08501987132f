//! Parses where a subscription or an unnamed stream begins.

use highwater_wire::position::PositionText;
use highwater_wire::v1::position::{At, End, Start};
use highwater_wire::{timestamp, v1};

use crate::error::BrokerError;
use crate::service::error::invalid;
use crate::service::{Cursor, StartPosition};

/// The longest text that an error repeats. A cursor can have many kilobytes.
const QUOTED_CHARS_MAX: usize = 64;
/// How far a time may be ahead of the cluster's clock.
const CLOCK_SKEW_MS_MAX: i64 = 5 * 60 * 1000;

/// Parses `start`, `end`, a time with or without HTTP's `@`, or a cursor. Empty text is `None`.
pub(super) fn parse_start(
    topic: &str,
    text: &str,
    now_ms: i64,
) -> Result<Option<StartPosition>, BrokerError> {
    let at = match PositionText::parse(text) {
        PositionText::Other("") => return Ok(None),
        PositionText::Start => At::Start(Start {}),
        PositionText::End => At::End(End {}),
        _ if Cursor::resembles(text) => {
            let why =
                "is not a valid cursor: pass the whole text of a response's cursor, unchanged";
            let cursor = Cursor::parse(topic, text).ok_or_else(|| invalid("start", why))?;
            return Ok(Some(StartPosition::Cursor(cursor)));
        }
        _ if text.chars().count() > QUOTED_CHARS_MAX => {
            return Err(invalid("start", "must be start, end, a time or a cursor"));
        }
        PositionText::Time(time) => parse_time(time, now_ms)?,
        // This API has no offsets.
        PositionText::Number(_) | PositionText::Other(_) => parse_time(text, now_ms)?,
    };
    Ok(Some(StartPosition::At(v1::Position { at: Some(at) })))
}

fn parse_time(text: &str, now_ms: i64) -> Result<At, BrokerError> {
    let why = match timestamp::parse(text, now_ms) {
        // It would mean the end, so a mistyped year would skip every stored event.
        Ok(time_ms) if time_ms > now_ms.saturating_add(CLOCK_SKEW_MS_MAX) => {
            format!("{} is in the future; use end", timestamp::rfc3339(time_ms))
        }
        Ok(time_ms) => return Ok(At::TimestampMs(time_ms)),
        Err(error) => format!("must be start, end, a cursor or a time: {error}"),
    };
    Err(invalid("start", why))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "0b9f6c1e-5b0c-4c59-9d55-7f1e6a3c2d10";

    #[test]
    fn times_and_cursors_are_not_mistaken_for_each_other() {
        let now_ms = 1_357_034_400_000;
        let parse =
            |text: &str| parse_start("orders", text, now_ms).map_err(|it| it.reason().as_str());
        for (text, time_ms) in
            [("-1.5h", now_ms - 5_400_000), ("@-15m", now_ms - 900_000), ("1357034400000", now_ms)]
        {
            let at = Some(At::TimestampMs(time_ms));
            assert_eq!(parse(text), Ok(Some(StartPosition::At(v1::Position { at }))), "{text}");
        }
        let cursor = Cursor::parse("orders", &format!("{ID}.17e3.0")).unwrap();
        for text in [cursor.to_text(), cursor.to_compact_text()] {
            assert_eq!(parse(&text), Ok(Some(StartPosition::Cursor(cursor.clone()))));
        }
        for text in
            ["17", "2099-01-01", "latest", "1.5", "c1_", ID, &format!("{ID}.17e"), &"x".repeat(100)]
        {
            assert_eq!(parse(text), Err("INVALID_ARGUMENT"), "{text}");
        }
    }
}
