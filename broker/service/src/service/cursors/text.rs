//! The two text forms of a cursor. Both are URL-safe, and every protocol accepts both.
//!
//! | form | example | used by |
//! | --- | --- | --- |
//! | plain | `ID.17e3.0`, or `ID.p2.17` for partition 2 alone | HTTP, up to 256 partitions |
//! | compact | `c1_ID_BASE64` | gRPC, and HTTP for more partitions |
//!
//! In the plain form, `17e3` is offset 17 in leader epoch 3, and a final `.tMS` is the time of issue.
//! The compact form holds, as varints,
//! the first partition plus one (0 if the cursor covers all) and the number of partitions. The
//! offsets follow, then the epochs plus one (0 if unknown), then any time of issue, then a
//! CRC-32C of the ID and all that.
//! Numbers are packed in blocks: the least one, a width in bits, and each one's excess over the
//! least. Partitions of one topic have similar offsets and epochs, so most need a few bits.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use prost::encoding::{decode_varint, encode_varint};
use uuid::Uuid;

use super::cursor::{Cursor, LogPosition};

const COMPACT_PREFIX: &str = "c1_";
/// The most partitions for which HTTP uses the plain form, which nodes before 0.5.0 accept.
const PLAIN_PARTITIONS_MAX: usize = 256;
/// The most partitions that a compact cursor may declare. A short text can declare many.
const COMPACT_PARTITIONS_MAX: u64 = 100_000;
const BLOCK_NUMBERS: usize = 64;

impl Cursor {
    /// Whether the text is meant as a cursor, and not as a time such as `-1.5h`.
    pub fn resembles(text: &str) -> bool {
        text.starts_with(COMPACT_PREFIX)
            || text.split_once('.').is_some_and(|(id, _)| Uuid::parse_str(id).is_ok())
    }

    /// Parses either form of a cursor in `topic`.
    pub fn parse(topic: &str, text: &str) -> Option<Self> {
        let cursor = match text.strip_prefix(COMPACT_PREFIX) {
            Some(rest) => parse_compact(topic, rest)?,
            None => parse_plain(topic, text)?,
        };
        let is_id = !cursor.topic_id.is_empty()
            && cursor.topic_id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        is_id.then_some(cursor)
    }

    /// Returns the text for HTTP and the console.
    pub fn to_text(&self) -> String {
        if self.next.len() > PLAIN_PARTITIONS_MAX {
            return self.to_compact_text();
        }
        let mut text = self.topic_id.clone();
        for (partition, offset) in &self.next {
            // Writing to a string cannot fail.
            let _ = match self.covers_all_partitions {
                true => write!(text, ".{offset}"),
                false => write!(text, ".p{partition}.{offset}"),
            };
            if let Some(epoch) = self.epochs.get(partition) {
                let _ = write!(text, "e{epoch}");
            }
        }
        if let Some(issued_ms) = self.issued_ms {
            let _ = write!(text, ".t{issued_ms}");
        }
        text
    }

    /// Returns the text with a checksum, whose size grows slowly with the number of partitions.
    pub(crate) fn to_compact_text(&self) -> String {
        let first = self.next.keys().next().filter(|_| !self.covers_all_partitions);
        let mut body = Vec::with_capacity(32 + 2 * self.next.len());
        encode_varint(first.map_or(0, |partition| u64::from(*partition) + 1), &mut body);
        encode_varint(self.next.len() as u64, &mut body);
        let mut numbers: Vec<u64> = self.next.values().map(|it| it.cast_unsigned()).collect();
        pack(&numbers, &mut body);
        let mut epochs = self.epochs.iter().peekable();
        for (number, partition) in numbers.iter_mut().zip(self.next.keys()) {
            let epoch = epochs.next_if(|(it, _)| *it == partition);
            *number = epoch.map_or(0, |(_, epoch)| epoch.saturating_add(1));
        }
        pack(&numbers, &mut body);
        if let Some(issued_ms) = self.issued_ms {
            encode_varint(issued_ms.cast_unsigned(), &mut body);
        }
        body.extend(checksum(&self.topic_id, &body));
        let mut text = [COMPACT_PREFIX, &self.topic_id, "_"].concat();
        URL_SAFE_NO_PAD.encode_string(body, &mut text);
        text
    }
}

fn checksum(topic_id: &str, body: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(topic_id.as_bytes()), body).to_be_bytes()
}

fn parse_compact(topic: &str, text: &str) -> Option<Cursor> {
    let (topic_id, encoded) = text.split_once('_')?;
    let decoded = URL_SAFE_NO_PAD.decode(encoded).ok()?;
    let (mut body, expected) = decoded.split_last_chunk::<4>()?;
    if checksum(topic_id, body) != *expected {
        return None;
    }
    let only = decode_varint(&mut body).ok()?.checked_sub(1);
    let count_max = if only.is_some() { 1 } else { COMPACT_PARTITIONS_MAX };
    let count = decode_varint(&mut body).ok().filter(|it| (1..=count_max).contains(it))?;
    let count = usize::try_from(count).ok()?;
    let (offsets, epochs) = (unpack(&mut body, count)?, unpack(&mut body, count)?);
    let first = u32::try_from(only.unwrap_or(0)).ok()?;
    let mut cursor = Cursor::new(topic, topic_id, only.is_none());
    for ((offset, epoch), partition) in offsets.into_iter().zip(epochs).zip(first..=u32::MAX) {
        let offset = i64::try_from(offset).ok()?;
        cursor.set(partition, LogPosition { offset, epoch: epoch.checked_sub(1) });
    }
    if !body.is_empty() {
        cursor.issued_ms = Some(i64::try_from(decode_varint(&mut body).ok()?).ok()?);
    }
    body.is_empty().then_some(cursor)
}

fn pack(numbers: &[u64], out: &mut Vec<u8>) {
    for block in numbers.chunks(BLOCK_NUMBERS) {
        let least = block.iter().copied().min().unwrap_or(0);
        let spread = block.iter().copied().max().unwrap_or(0) - least;
        let width = spread.bit_width();
        encode_varint(least, out);
        encode_varint(width.into(), out);
        let (mut pending, mut bits) = (0_u128, 0);
        for number in block {
            pending |= u128::from(number - least) << bits;
            bits += width;
            while bits >= 8 {
                out.push(pending.to_le_bytes()[0]);
                (pending, bits) = (pending >> 8, bits - 8);
            }
        }
        if bits > 0 {
            out.push(pending.to_le_bytes()[0]);
        }
    }
}

fn unpack(input: &mut &[u8], count: usize) -> Option<Vec<u64>> {
    let mut numbers = Vec::with_capacity(count);
    while numbers.len() < count {
        let least = decode_varint(input).ok()?;
        let width = decode_varint(input).ok().filter(|width| *width <= 64)?;
        let (mut pending, mut bits) = (0_u128, 0);
        for _ in 0..BLOCK_NUMBERS.min(count - numbers.len()) {
            while bits < width {
                pending |= u128::from(*input.split_off_first()?) << bits;
                bits += 8;
            }
            let excess = u64::try_from(pending & ((1_u128 << width) - 1)).ok()?;
            numbers.push(least.checked_add(excess)?);
            (pending, bits) = (pending >> width, bits - width);
        }
    }
    Some(numbers)
}

fn parse_plain(topic: &str, text: &str) -> Option<Cursor> {
    let (topic_id, rest) = text.split_once('.')?;
    let (rest, issued_ms) = match rest.split_once(".t") {
        Some((rest, time)) => (rest, Some(time.parse().ok().filter(|ms| *ms >= 0)?)),
        None => (rest, None),
    };
    let one = rest.strip_prefix('p');
    let mut cursor = Cursor { issued_ms, ..Cursor::new(topic, topic_id, one.is_none()) };
    match one {
        Some(one) => {
            let (partition, position) = one.split_once('.')?;
            cursor.set(partition.parse().ok()?, log_position(position)?);
        }
        None => {
            for (position, partition) in rest.split('.').zip(0..) {
                cursor.set(partition, log_position(position)?);
            }
        }
    }
    Some(cursor)
}

fn log_position(text: &str) -> Option<LogPosition> {
    let (offset, epoch) = match text.split_once('e') {
        Some((offset, epoch)) => (offset, Some(epoch.parse().ok()?)),
        None => (text, None),
    };
    Some(LogPosition { offset: offset.parse().ok().filter(|offset| *offset >= 0)?, epoch })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn cursor_of(positions: impl IntoIterator<Item = (i64, Option<u64>)>) -> Cursor {
        let mut cursor = Cursor::new("orders", "0b9f6c1e-5b0c-4c59-9d55-7f1e6a3c2d10", true);
        for ((offset, epoch), partition) in positions.into_iter().zip(0..) {
            cursor.set(partition, LogPosition { offset, epoch });
        }
        cursor
    }

    #[test]
    fn plain_cursors_round_trip_with_and_without_epochs() {
        for (text, offset, epoch) in [
            ("5b0c-9.17.0.99", 99, None),
            ("5b0c-9.p2.5", 5, None),
            ("5b0c-9.17e1.0.99e1002", 99, Some(1_002)),
            ("5b0c-9.p2.5e3", 5, Some(3)),
        ] {
            let parsed = Cursor::parse("orders", text).unwrap();
            assert_eq!(parsed.position(2), LogPosition { offset, epoch }, "{text}");
            assert_eq!(parsed.to_text(), text);
        }
        for invalid in [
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
            "id.1e",
            "id.e1",
            "id.1e-1",
            "id.1e2e3",
        ] {
            assert_eq!(Cursor::parse("orders", invalid), None, "{invalid}");
        }
    }

    #[test]
    fn cursor_of_10_000_partitions_fits_into_a_request_head() {
        let scattered = |partition: i64, range: i64| partition * 2_654_435_761 % range;
        for (spread, epochs, bytes_max) in [(1, 1, 2_000), (1_000, 3, 22_000), (1 << 30, 9, 60_000)]
        {
            let position = |it| {
                (5_000_000 + scattered(it, spread), Some(1 + scattered(it, epochs).cast_unsigned()))
            };
            let cursor = cursor_of((0..10_000).map(position));
            let text = cursor.to_text();
            assert!(text.len() <= bytes_max, "{} bytes for a spread of {spread}", text.len());
            assert_eq!(Cursor::parse("orders", &text), Some(cursor));
        }
    }

    #[test]
    fn truncated_or_altered_compact_cursor_is_rejected() {
        let text = cursor_of([(17, Some(3)), (0, None), (123_456, Some(1_004))]).to_compact_text();
        for at in 0..text.len() {
            assert_eq!(Cursor::parse("orders", &text[..at]), None, "cut at {at}");
            let other = if &text[at..=at] == "7" { "8" } else { "7" };
            let altered = [&text[..at], other, &text[at + 1..]].concat();
            assert_eq!(Cursor::parse("orders", &altered), None, "altered at {at}");
        }
    }

    proptest! {
        #[test]
        fn both_forms_round_trip(
            positions in prop::collection::vec((0..=i64::MAX, prop::option::of(0..u64::MAX)), 1..140),
            shift in 0_u32..64,
        ) {
            let cursor = cursor_of(positions.into_iter().map(|(at, epoch)| (at >> shift, epoch)));
            for text in [cursor.to_text(), cursor.to_compact_text()] {
                let parsed = Cursor::parse("orders", &text);
                prop_assert_eq!(parsed.as_ref(), Some(&cursor));
            }
        }

        #[test]
        fn any_body_with_a_valid_checksum_is_parsed_or_rejected(
            mut body in prop::collection::vec(prop_oneof![0_u8..4, any::<u8>()], 0..24),
        ) {
            body.extend(checksum("id", &body));
            let text = format!("c1_id_{}", URL_SAFE_NO_PAD.encode(body));
            if let Some(cursor) = Cursor::parse("orders", &text) {
                prop_assert!(cursor.next.values().all(|offset| *offset >= 0));
                prop_assert_eq!(Cursor::parse("orders", &cursor.to_compact_text()), Some(cursor));
            }
        }
    }
}
