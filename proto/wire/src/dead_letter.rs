//! What the broker and the Rust client share about dead letters: their topics, their headers, and
//! the notation that selects them.

use bytes::Bytes;

use crate::batch::BatchView;
use crate::v1::DeadLetterRange;

/// The start of each name. Such headers of an earlier dead-lettering are replaced.
pub const PREFIX: &str = "dead-letter-";
/// Why the event was dead-lettered.
pub const REASON: &str = "dead-letter-reason";
/// The number of attempts.
pub const ATTEMPTS: &str = "dead-letter-attempts";
/// The consumer group or queue that gave up on the event.
pub const GROUP: &str = "dead-letter-group";
/// What [`GROUP`] names, since a group and a queue may have the same name: [`BY_GROUP`] or [`BY_QUEUE`].
pub const WRITER: &str = "dead-letter-writer";
/// A value of [`WRITER`].
pub const BY_GROUP: &str = "group";
/// A value of [`WRITER`].
pub const BY_QUEUE: &str = "queue";
/// The event's original topic.
pub const TOPIC: &str = "dead-letter-topic";
/// The event's original partition.
pub const PARTITION: &str = "dead-letter-partition";
/// The event's original offset.
pub const OFFSET: &str = "dead-letter-offset";
/// The event's original timestamp, in milliseconds since the Unix epoch. If a letter has this
/// header, its own timestamp is the time of the failure (ADR 124).
pub const TIMESTAMP: &str = "dead-letter-timestamp";
/// Marks a placeholder for an event that was deleted before it could be copied.
pub const LOST: &str = "dead-letter-lost";
/// Marks a letter that only names its event, because its share group does not copy records.
pub const OMITTED: &str = "dead-letter-omitted";

/// Marks the copy that a consumer group's redrive has published, which queues skip. It is the last
/// header, and its value is [`copy_checksum`].
pub const COPY: &str = "dead-letter-copy";
const CHECKSUM_CHARS: usize = 8;

/// Returns a checksum of a copy's contents. It keeps a handler that forwards the copy's headers from
/// marking its own event.
pub fn copy_checksum(key: Option<&[u8]>, value: Option<&[u8]>) -> String {
    let checksum =
        crc32c::crc32c_append(crc32c::crc32c(key.unwrap_or_default()), value.unwrap_or_default());
    format!("{checksum:0CHECKSUM_CHARS$x}")
}

/// Whether a stored batch is the copy of a group's redrive.
#[inline]
pub fn is_redriven_copy(batch: &Bytes) -> bool {
    // Such a batch is not compressed, and ends with the header's name, a length and the checksum.
    let name_end = batch.len().saturating_sub(1 + CHECKSUM_CHARS);
    if !batch[..name_end].ends_with(COPY.as_bytes()) {
        return false;
    }
    let records = BatchView::parse(batch.clone())
        .and_then(|view| view.records()?.collect::<Result<Vec<_>, _>>());
    matches!(records.as_deref(), Ok([record])
if batch.ends_with(copy_checksum(record.key.as_deref(), record.value.as_deref()).as_bytes()))
}

/// What follows the name of a group or a queue in that of its dead-letter topic.
pub const TOPIC_SUFFIX: &str = ".dead-letter";

/// Whether a topic has the name of a dead-letter topic. A queue can choose any other.
pub fn is_dead_letter_topic(topic: &str) -> bool {
    topic.ends_with(TOPIC_SUFFIX)
}

/// Parses `PARTITION:OFFSET`, or `PARTITION:FIRST-LAST` with both ends included.
pub fn parse_range(text: &str) -> Option<DeadLetterRange> {
    let (partition, offsets) = text.split_once(':')?;
    let (first, last) = offsets.split_once('-').unwrap_or((offsets, offsets));
    let (partition, start_offset) = (partition.parse().ok()?, first.parse().ok()?);
    let end_offset = last.parse::<i64>().ok()?.checked_add(1)?;
    (start_offset < end_offset).then_some(DeadLetterRange { partition, start_offset, end_offset })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_includes_its_last_offset() {
        let parse =
            |text| parse_range(text).map(|it| (it.partition, it.start_offset..it.end_offset));
        assert_eq!([parse("1:5"), parse("0:2-4")], [Some((1, 5..6)), Some((0, 2..5))]);
        for invalid in ["", "5", "0:-1", "0:4-3", "0:1-", "0:0--1", "0:9223372036854775807"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
