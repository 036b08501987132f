//! The JSON types of the HTTP API. A record's keys match `broker-cli consume -o json`, and are
//! equally stable.

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_proto::v1;
use serde::{Serialize, Serializer};

use crate::service::memory_bytes;

/// The largest JSON text of a record's strings. A record that escapes would enlarge beyond this is
/// rendered as base64, so that it fits into one topic's share of the memory for JSON.
const ESCAPED_BYTES_MAX: usize = 30 << 20;
/// The maximum factor by which JSON escaping enlarges text: a control character takes six bytes.
pub(super) const JSON_EXPANSION_MAX: usize = 6;

/// Bytes as a string if they are UTF-8, otherwise as `{"base64": ...}`.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Text<'a> {
    Utf8(&'a str),
    Binary {
        #[serde(serialize_with = "serialize_base64")]
        base64: &'a [u8],
    },
}

/// Encodes while it writes, so that the only copy is the one in the budgeted output.
fn serialize_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&Base64Display::new(bytes, &STANDARD))
}

impl<'a> From<&'a Bytes> for Text<'a> {
    fn from(bytes: &'a Bytes) -> Self {
        match std::str::from_utf8(bytes) {
            Ok(text) => Self::Utf8(text),
            Err(_) => Self::Binary { base64: bytes },
        }
    }
}

/// One record.
#[derive(Debug, Serialize)]
pub(super) struct RecordView<'a> {
    topic: &'a str,
    partition: u32,
    offset: i64,
    timestamp_ms: i64,
    key: Option<Text<'a>>,
    value: Option<Text<'a>>,
    headers: Vec<HeaderView<'a>>,
}

#[derive(Debug, Serialize)]
struct HeaderView<'a> {
    key: &'a str,
    value: Option<Text<'a>>,
}

impl<'a> RecordView<'a> {
    pub(super) fn new(topic: &'a str, partition: u32, record: &'a v1::FetchedRecord) -> Self {
        let as_base64 = is_too_large_as_text(record);
        let text = |bytes: &'a Bytes| match as_base64 {
            true => Text::Binary { base64: bytes },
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
            value: record.value.as_ref().map(text),
            headers: headers.collect(),
        }
    }
}

fn is_too_large_as_text(record: &v1::FetchedRecord) -> bool {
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
pub(super) struct PublishedView {
    pub(super) partition: u32,
    pub(super) offset: i64,
}

/// A jump in a reader's position: forward after retention, or back after a recovery.
#[derive(Debug, Serialize)]
pub(super) struct ResetView {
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

/// A page of records.
#[derive(Debug, Serialize)]
pub(super) struct PageView<'a> {
    pub(super) events: Vec<RecordView<'a>>,
    /// The value of `from` for the next page.
    pub(super) next: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) reset: Vec<ResetView>,
}
