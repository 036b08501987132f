//! The JSON types of the HTTP API. A record's keys match `broker-cli consume -o json`, and are
//! equally stable.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_proto::v1;
use serde::Serialize;

/// Bytes as a string if they are UTF-8, otherwise as `{"base64": ...}`.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Text<'a> {
    Utf8(&'a str),
    Binary { base64: String },
}

impl<'a> From<&'a Bytes> for Text<'a> {
    fn from(bytes: &'a Bytes) -> Self {
        match std::str::from_utf8(bytes) {
            Ok(text) => Self::Utf8(text),
            Err(_) => Self::Binary { base64: STANDARD.encode(bytes) },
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
        let headers = record.headers.iter().map(|header| HeaderView {
            key: &header.key,
            value: header.value.as_ref().map(Text::from),
        });
        Self {
            topic,
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_ref().map(Text::from),
            value: record.value.as_ref().map(Text::from),
            headers: headers.collect(),
        }
    }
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
