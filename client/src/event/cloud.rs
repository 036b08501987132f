//! CloudEvents attributes and their header names in the Kafka protocol binding.

use highwater_wire::cloud_event::{self, conform};
use highwater_wire::timestamp::rfc3339;

use super::{TraceContext, trace};
use crate::record::Header;

/// The header with the version of CloudEvents.
const SPEC_VERSION: &str = "ce_specversion";
/// The header with the event's id.
pub const ID: &str = "ce_id";
/// The header that identifies the publisher.
pub const SOURCE: &str = "ce_source";
/// The header with the event's type.
pub const TYPE: &str = "ce_type";
/// The header with the time of the event.
pub const TIME: &str = "ce_time";
/// The header with the event's subject.
pub const SUBJECT: &str = "ce_subject";
/// The header with the key.
const PARTITION_KEY: &str = "ce_partitionkey";
/// The header with the payload's format: CloudEvents' `datacontenttype`.
pub(super) const CONTENT_TYPE: &str = "content-type";
/// The header with the W3C trace context.
pub const TRACEPARENT: &str = "traceparent";
/// The header with vendor-specific trace state.
pub const TRACESTATE: &str = "tracestate";

/// The CloudEvents attributes that the publisher supplies. The type, key and format come from the
/// event itself.
///
/// The headers are always valid CloudEvents: forbidden characters are percent-encoded, an empty
/// `id` or `source` becomes `unknown`, and a key that is not valid text gets no `partitionkey`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attributes {
    /// An id that is unique within the source. Reuse it when resending the event.
    pub id: String,
    /// The publisher, as a URI reference such as `/shop/orders`.
    pub source: String,
    /// The time of the event, in milliseconds since the Unix epoch.
    pub time_ms: Option<i64>,
    /// The subject of the event, if the key does not identify it.
    pub subject: Option<String>,
    /// The trace that the event belongs to. Inside a handler, the `tracestate` of the event being
    /// handled is propagated with it.
    pub trace: Option<TraceContext>,
}

impl Attributes {
    /// Creates attributes with only the required fields.
    pub fn new(id: impl Into<String>, source: impl Into<String>) -> Self {
        let (id, source) = (id.into(), source.into());
        Self { id, source, time_ms: None, subject: None, trace: None }
    }

    pub(super) fn headers(
        &self,
        event_type: &str,
        content_type: &str,
        key: Option<&[u8]>,
    ) -> Vec<Header> {
        let optional = |header: &'static str, value: &str| {
            let value = conform(header.trim_start_matches("ce_"), value)?;
            Some(Header::new(header, value.into_owned()))
        };
        let required = |header: &'static str, value: &str| {
            optional(header, value).unwrap_or_else(|| Header::new(header, "unknown"))
        };
        let mut headers = vec![
            Header::new(SPEC_VERSION, cloud_event::SPEC_VERSION),
            required(ID, &self.id),
            required(SOURCE, &self.source),
            required(TYPE, event_type),
            Header::new(CONTENT_TYPE, content_type.to_owned()),
        ];
        headers.extend(self.time_ms.and_then(|time_ms| optional(TIME, &rfc3339(time_ms))));
        headers.extend(self.subject.as_ref().and_then(|subject| optional(SUBJECT, subject)));
        headers.extend(key.and_then(|key| optional(PARTITION_KEY, std::str::from_utf8(key).ok()?)));
        if let Some(trace) = &self.trace {
            headers.push(Header::new(TRACEPARENT, trace.to_string()));
            if let Some(state) = trace::state_of(trace) {
                headers.push(Header::new(TRACESTATE, state.to_string()));
            }
        }
        headers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_follow_the_cloudevents_kafka_binding() {
        let mut attributes = Attributes::new("e-1", "/shop/orders");
        attributes.time_ms = Some(1_700_000_000_123);
        attributes.subject = Some("o-1".into());
        let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        attributes.trace = trace.parse().ok();
        let headers = attributes.headers("order.placed.v2", "application/json", Some(b"o-1"));
        let text = |header: Header| {
            let value = header.value.unwrap().to_vec();
            (header.key, String::from_utf8(value).unwrap())
        };
        let headers: Vec<(String, String)> = headers.into_iter().map(text).collect();
        let expected = [
            ("ce_specversion", "1.0"),
            ("ce_id", "e-1"),
            ("ce_source", "/shop/orders"),
            ("ce_type", "order.placed.v2"),
            ("content-type", "application/json"),
            ("ce_time", "2023-11-14T22:13:20.123Z"),
            ("ce_subject", "o-1"),
            ("ce_partitionkey", "o-1"),
            ("traceparent", trace),
        ];
        assert_eq!(headers, expected.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }

    #[test]
    fn invalid_attributes_are_encoded_or_omitted() {
        let mut attributes = Attributes::new("", "my shop");
        (attributes.time_ms, attributes.subject) = (Some(i64::MAX), Some(String::new()));
        let expected = [
            Header::new(SPEC_VERSION, "1.0"),
            Header::new(ID, "unknown"),
            Header::new(SOURCE, "my%20shop"),
            Header::new(TYPE, "t.v1"),
            Header::new(CONTENT_TYPE, "application/json"),
        ];
        for key in [&[0xff][..], &[], &7_u32.to_be_bytes()] {
            assert_eq!(attributes.headers("t.v1", "application/json", Some(key)), expected);
        }
    }
}
