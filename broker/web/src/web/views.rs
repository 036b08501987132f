//! The JSON types of the HTTP API's events and replies. A record's keys match
//! `broker-cli consume -o json`, and are equally stable.

use bytes::Bytes;
use highwater_wire::event_json::ValueFormat;
use highwater_wire::v1;
use highwater_wire::views::record::{HeaderView, Text};
use serde::Serialize;
use serde_json::value::RawValue;

use super::cloud_event_view::CloudEventView;
use super::json::without_bom;
use crate::service::{Cursor, Decoded, DecodedRecord, Hold, memory_bytes};

/// The largest JSON text of a record's strings. A record that escapes would enlarge beyond this is
/// rendered as base64, so that it fits into one topic's share of the memory for JSON.
const ESCAPED_BYTES_MAX: usize = 30 << 20;
/// The maximum factor by which JSON escaping enlarges text: a control character takes six bytes.
pub(super) const JSON_EXPANSION_MAX: usize = 6;
/// The deepest nesting of a value that is embedded as JSON. Common parsers give up at 128 levels,
/// and one such value would make a whole page unreadable.
const JSON_DEPTH_MAX: usize = 100;

/// The form in which a reader receives events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EventFormat {
    /// Values are strings.
    Text,
    /// Values that are JSON are embedded.
    Json,
    CloudEvents,
}

/// A record's value: its bytes, or embedded JSON.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Content<'a> {
    Text(Text<'a>),
    Json(&'a RawValue),
}

/// Returns the bytes as JSON, unless they are invalid or nested too deeply. Numbers keep their
/// digits, and objects the order of their members.
pub(super) fn embeddable_json(bytes: &[u8]) -> Option<&RawValue> {
    let json = serde_json::from_slice(without_bom(bytes)).ok()?;
    let (mut depth, mut is_in_string, mut bytes) = (0, false, bytes.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            b'[' | b'{' if depth == JSON_DEPTH_MAX => return None,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
    }
    Some(json)
}

/// One record, in the format that the reader has chosen.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum EventView<'a> {
    Record(RecordView<'a>),
    CloudEvent(CloudEventView<'a>),
}

impl<'a> EventView<'a> {
    /// Converts a record of the topic that `cursor` reads.
    pub(super) fn new(
        format: EventFormat,
        cursor: &'a Cursor,
        partition: u32,
        record: &'a DecodedRecord,
    ) -> Self {
        let view = || RecordView::new(&cursor.topic, partition, record);
        match format {
            EventFormat::Text => Self::Record(view()),
            EventFormat::Json => Self::Record(view().with_json_value(&record.stored)),
            EventFormat::CloudEvents => {
                Self::CloudEvent(CloudEventView::new(cursor, partition, record))
            }
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Event"))]
pub(super) struct RecordView<'a> {
    topic: &'a str,
    partition: u32,
    offset: i64,
    timestamp_ms: i64,
    /// A string if the bytes are UTF-8, otherwise an object with `base64`; null if absent.
    key: Option<Text<'a>>,
    /// Like the key, or any JSON if value_format is json. An event whose strings would exceed 30
    /// MiB is always base64.
    #[cfg_attr(test, schemars(with = "serde_json::Value"))]
    value: Option<Content<'a>>,
    /// Only with format=json, and not for a tombstone.
    // It distinguishes text from a JSON string, and a tombstone from JSON's `null`.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_format: Option<ValueFormat>,
    headers: Vec<HeaderView<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded: Option<DecodedView<'a>>,
}

/// The key and the value as JSON. Present only if one of them has a registered schema.
// They are separate from `key` and `value`, so that an event which was read can be published again
// with its original bytes.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DecodedView<'a> {
    /// Any JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_schema_id: Option<i32>,
    /// Why the key was not decoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_error: Option<&'a str>,
    /// Any JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_schema_id: Option<i32>,
    /// Why the value was not decoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_error: Option<&'a str>,
}

impl<'a> DecodedView<'a> {
    fn new(record: &'a DecodedRecord) -> Option<Self> {
        let parts = [record.key.as_deref(), record.value.as_deref()];
        let [key_schema_id, value_schema_id] = parts.map(|part| Some(part?.schema.as_ref()?.id));
        let [key, value] = parts.map(|part| part.map(decoded_json));
        (key.is_some() || value.is_some()).then(|| Self {
            key: key.and_then(Result::ok),
            key_schema_id,
            key_error: key.and_then(Result::err),
            value: value.and_then(Result::ok),
            value_schema_id,
            value_error: value.and_then(Result::err),
        })
    }
}

/// Returns a decoded key or value for embedding, or why that is not possible.
pub(super) fn decoded_json(decoded: &Decoded) -> Result<&RawValue, &str> {
    let json = decoded.json.as_ref().map_err(String::as_str)?;
    embeddable_json(json.as_bytes()).ok_or("is nested too deeply to be embedded as JSON")
}

impl<'a> RecordView<'a> {
    pub(super) fn new(topic: &'a str, partition: u32, record: &'a DecodedRecord) -> Self {
        let (decoded, record) = (DecodedView::new(record), &record.stored);
        let as_base64 = is_too_large_as_text(record);
        let text = |bytes: &'a Bytes| match as_base64 {
            true => Text::binary(bytes),
            false => Text::from(bytes),
        };
        let headers = record
            .headers
            .iter()
            .map(|header| HeaderView { key: &header.key, value: header.value.as_ref().map(text) });
        Self {
            topic,
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_ref().map(text),
            value: record.value.as_ref().map(text).map(Content::Text),
            value_format: None,
            headers: headers.collect(),
            decoded,
        }
    }

    pub(super) fn with_json_value(self, record: &'a v1::FetchedRecord) -> Self {
        let value =
            record.value.as_deref().and_then(embeddable_json).map(Content::Json).or(self.value);
        let value_format = value.as_ref().map(|value| match value {
            Content::Text(Text::Utf8(_)) => ValueFormat::Text,
            Content::Text(Text::Binary { .. }) => ValueFormat::Base64,
            Content::Json(_) => ValueFormat::Json,
        });
        Self { value, value_format, ..self }
    }
}

pub(super) fn is_too_large_as_text(record: &v1::FetchedRecord) -> bool {
    if memory_bytes(record) * JSON_EXPANSION_MAX <= ESCAPED_BYTES_MAX {
        return false;
    }
    let escaped_bytes = |byte: &u8| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' | 0x08 | 0x0c => 2,
        ..0x20 => JSON_EXPANSION_MAX,
        _ => 1,
    };
    let headers = record.headers.iter().map(|header| &header.value);
    let fields = [&record.key, &record.value].into_iter().chain(headers).flatten();
    let texts = fields.filter(|bytes| std::str::from_utf8(bytes).is_ok());
    texts.flatten().map(escaped_bytes).sum::<usize>() > ESCAPED_BYTES_MAX
}

/// The partition and offset of a published record.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct PublishedView {
    partition: u32,
    offset: i64,
}

impl From<(u32, i64)> for PublishedView {
    fn from((partition, offset): (u32, i64)) -> Self {
        Self { partition, offset }
    }
}

/// A jump in a reader's position: forward after retention, or back after a recovery.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct OffsetJumpView {
    pub(super) partition: u32,
    /// The offset that the reader had reached.
    pub(super) from: i64,
    /// The offset at which it continues.
    pub(super) to: i64,
}

/// The reply or error from one instance of a service.
#[derive(Debug, Serialize)]
pub(super) struct ReplyView<'a> {
    instance: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Text<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ErrorView<'a>>,
}

#[derive(Debug, Serialize)]
struct ErrorView<'a> {
    reason: &'a str,
    message: &'a str,
}

impl<'a> ReplyView<'a> {
    pub(super) fn new(response: &'a v1::AskResponse) -> Self {
        let outcome = response.answer.as_ref().and_then(|answer| answer.outcome.as_ref());
        let (value, error) = match outcome {
            Some(v1::answer::Outcome::Reply(reply)) => (Some(Text::from(&reply.value)), None),
            Some(v1::answer::Outcome::Error(error)) => {
                (None, Some(ErrorView { reason: &error.reason, message: &error.message }))
            }
            None => (None, None),
        };
        Self { instance: &response.instance_id, value, error }
    }
}

/// The instances that did not reply.
#[derive(Debug, Serialize)]
pub(super) struct UnresponsiveInstancesView<'a> {
    pub(super) silent: &'a [String],
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct PageView<'a> {
    #[cfg_attr(test, schemars(with = "Vec<RecordView<'static>>"))]
    pub(super) events: Vec<EventView<'a>>,
    /// The value of `from` for the next page.
    pub(super) next: String,
    /// Whether the page reaches the end of the topic. A filtered page can be empty before that.
    pub(super) caught_up: bool,
    /// Partitions in which reading continues at another offset: a higher one if unread events were
    /// deleted or lost to damage, a lower one if a recovery truncated the log.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) reset: Vec<OffsetJumpView>,
    /// The open transactions at which the page stops. Later events follow once they end, so
    /// continue with `wait`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) held_by: Vec<HoldView<'a>>,
    /// Partitions that cannot be read at the moment. Their events follow on a later page.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) unavailable: Vec<u32>,
}

/// The data of a stream's `held` event. The list is empty once the transactions have ended.
#[derive(Debug, Serialize)]
pub(super) struct HeldView<'a> {
    pub(super) held_by: Vec<HoldView<'a>>,
}

/// An open transaction at which the readers of a partition stop.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct HoldView<'a> {
    partition: u32,
    /// Its name; null if the caller may not see it, or its coordinator did not respond.
    transaction: Option<&'a str>,
    producer_id: i64,
    /// The first offset that cannot be read yet.
    stable_offset: i64,
    started_at_ms: i64,
}

impl<'a> From<&'a Hold> for HoldView<'a> {
    fn from(hold: &'a Hold) -> Self {
        let v1::BlockingTransaction { ref name, producer_id, stable_offset, started_at_ms } =
            hold.transaction;
        let transaction = Some(name.as_str()).filter(|name| !name.is_empty());
        Self { partition: hold.partition, transaction, producer_id, stable_offset, started_at_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_json_of_limited_depth_is_embedded() {
        let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        let brackets_in_a_string = format!(r#"["\"]]{}\\"]"#, "[".repeat(200));
        for json in [" 1.10 ", "null", &nested(JSON_DEPTH_MAX), &brackets_in_a_string] {
            assert_eq!(embeddable_json(json.as_bytes()).map(RawValue::get), Some(json.trim()));
        }
        for other in ["", "text", "1 2", "{", &nested(JSON_DEPTH_MAX + 1)] {
            assert!(embeddable_json(other.as_bytes()).is_none(), "{other}");
        }
    }
}
