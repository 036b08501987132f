//! Places in a topic as they are written: `start`, `end`, an offset, `@TIME`, and what stands for a place in all partitions.
//!
//! Owns: their grammar, and that of times. Never: what is there.

use highwater_proto::v1::Position;
use highwater_proto::v1::position::{At, End, Start};
use prost_types::Timestamp;

use super::refusal::Refusal;
use crate::maps::IntoMap;
use crate::quantity::Quantity;
use crate::service::Cursor;

/// Where to begin.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Place {
    /// The same word for every partition.
    At(Position),
    /// A place in each of them: what an event's id or a page's `next` has said.
    Cursor(Cursor),
}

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

/// Reads a place in this topic.
pub(super) fn place(topic: &str, text: &str, now_ms: i64) -> Result<Place, Refusal> {
    let wrong = || {
        let why = format!(
            "'{text}' is none of start, end, OFFSET, @TIME, or what an earlier answer gave"
        );
        Refusal::invalid("from", why)
    };
    match text {
        "start" => Ok(Place::At(start())),
        "end" => Ok(Place::At(end())),
        _ if text.starts_with('@') => {
            let time_ms = time(&text[1..], now_ms).map_err(|why| Refusal::invalid("from", why))?;
            Ok(Place::At(at_time(time_ms)))
        }
        _ => match text.parse::<i64>() {
            Ok(number) if number >= 0 => Ok(Place::At(offset(number))),
            _ => cursor(topic, text).map(Place::Cursor).ok_or_else(wrong),
        },
    }
}

/// How to write a time, for messages.
const TIMES: &str =
    "write 2026-01-31, 2026-01-31T12:00:00Z, -15m (ago), or seconds or milliseconds since 1970";
const YEAR_1971_MS: i64 = 31_536_000_000;
const SECONDS: std::ops::Range<i64> = 946_684_800..4_102_444_800;

/// Milliseconds since 1970. Seconds and milliseconds are told apart by their size, as on the command line.
pub(super) fn time(text: &str, now_ms: i64) -> Result<i64, String> {
    let unreadable = || format!("cannot read '{text}' as a time: {TIMES}");
    if let Some(ago) = text.strip_prefix('-') {
        let has_unit = ago.ends_with(|c: char| c.is_ascii_alphabetic());
        let ago = Quantity::Duration.read(ago).filter(|_| has_unit);
        let ago = ago.and_then(|ago| i64::try_from(ago).ok()).ok_or_else(unreadable)?;
        return Ok(now_ms.saturating_sub(ago));
    }
    match text.parse::<i64>() {
        Ok(seconds) if SECONDS.contains(&seconds) => Ok(seconds * 1_000),
        Ok(ms) if ms == 0 || ms >= YEAR_1971_MS => Ok(ms),
        Ok(_) => Err(unreadable()),
        Err(_) => {
            // Browsers leave seconds out.
            let text = if text.len() == "2026-01-31T12:00".len() {
                format!("{text}:00")
            } else {
                text.to_owned()
            };
            let Timestamp { seconds, nanos } = text.parse().map_err(|_| unreadable())?;
            let ms = seconds.checked_mul(1_000).ok_or_else(unreadable)?;
            Ok(ms.saturating_add(i64::from(nanos) / 1_000_000))
        }
    }
}

/// A cursor as one word: the topic's id, and the next offset of each partition; of one partition with its number. Nothing in it needs to be
/// escaped in a URL.
pub(super) fn show(cursor: &Cursor) -> String {
    let mut text = cursor.topic_id.clone();
    for (partition, offset) in &cursor.next {
        match cursor.is_whole {
            true => text.push_str(&format!(".{offset}")),
            false => text.push_str(&format!(".p{partition}.{offset}")),
        }
    }
    text
}

/// The way back.
pub(super) fn cursor(topic: &str, text: &str) -> Option<Cursor> {
    let (topic_id, rest) = text.split_once('.')?;
    let offset = |text: &str| text.parse::<i64>().ok().filter(|offset| *offset >= 0);
    let (next, is_whole) = match rest.strip_prefix('p') {
        Some(one) => {
            let (partition, rest) = one.split_once('.')?;
            ([(partition.parse().ok()?, offset(rest)?)].into_map(), false)
        }
        None => {
            let offsets = rest.split('.').zip(0_u32..);
            let next = offsets.map(|(text, partition)| Some((partition, offset(text)?)));
            (next.collect::<Option<Vec<_>>>()?.into_map(), true)
        }
    };
    let is_id = !topic_id.is_empty()
        && topic_id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let (topic, topic_id) = (topic.to_owned(), topic_id.to_owned());
    is_id.then_some(Cursor { topic, topic_id, next, is_whole })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_in_all_partitions_is_read_as_it_is_shown() {
        for (next, is_whole) in [(vec![(0, 17), (1, 0), (2, 99)], true), (vec![(2, 5)], false)] {
            let (topic, topic_id) = ("orders".to_owned(), "5b0c-9".to_owned());
            let place = Cursor { topic, topic_id, next: next.into_iter().collect(), is_whole };
            assert_eq!(cursor("orders", &show(&place)), Some(place));
        }
        for wrong in [
            "",
            ".",
            "id",
            "id.",
            "id.x",
            "id.-1",
            "id.p",
            "id.p1",
            "id.p1.2.3",
            "a b.1",
            "id.1..2",
        ] {
            assert_eq!(cursor("orders", wrong), None, "{wrong}");
        }
    }

    #[test]
    fn times_are_dates_moments_and_distances() {
        for (text, expected) in [
            ("2013-01-01T10:00:00Z", 1_357_034_400_000),
            ("2013-01-01T10:00", 1_357_034_400_000),
            ("2013-01-01", 1_356_998_400_000),
            ("1357034400", 1_357_034_400_000),
            ("1357034400000", 1_357_034_400_000),
            ("0", 0),
            ("-15m", 100_000_000 - 900_000),
        ] {
            assert_eq!(time(text, 100_000_000), Ok(expected), "{text}");
        }
        for wrong in ["", "yesterday", "5", "-15", "2026-13-01", "-", "9999999999999999999999"] {
            assert!(time(wrong, 0).is_err(), "{wrong}");
        }
    }
}
