//! Converts a body with many plain events, as a JSON array or as NDJSON, to records.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_proto::{media_type, v1};
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::http_error::HttpError;
use super::json::{ValueFormat, without_bom};

/// The most events in one request. The body's size does not bound the memory of tiny events.
const EVENTS_MAX: usize = 100_000;
/// The names under which NDJSON is known.
const NDJSON_TYPES: [&str; 4] =
    ["application/x-ndjson", "application/ndjson", "application/jsonl", "application/jsonlines"];

/// How a body separates its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    Array,
    /// One JSON value per line. Blank lines are skipped.
    Lines,
}

impl Framing {
    pub(super) fn of(content_type: &str) -> Result<Self, HttpError> {
        match media_type::essence(content_type).to_ascii_lowercase().as_str() {
            "application/json" => Ok(Self::Array),
            other if NDJSON_TYPES.contains(&other) => Ok(Self::Lines),
            _ => Err(HttpError::unsupported_media_type(
                "set Content-Type to application/json for an array of events, or to \
                 application/x-ndjson for one event per line",
            )),
        }
    }

    /// Converts each JSON value in `body`. An error names the index of its event.
    pub(super) fn convert<T>(
        self,
        body: &[u8],
        convert: impl Fn(&RawValue) -> Result<T, HttpError>,
    ) -> Result<Vec<T>, HttpError> {
        let (body, mut items) = (without_bom(body), Vec::new());
        let outcome = match self {
            Self::Array => split_array(body, &mut items),
            Self::Lines => split_lines(body, &mut items),
        };
        if items.len() > EVENTS_MAX {
            return Err(HttpError::too_many_events(EVENTS_MAX).in_event(EVENTS_MAX));
        }
        // Convert first, so that the earliest error is the one reported.
        let converted = (items.iter().enumerate())
            .map(|(index, item)| convert(item).map_err(|error| error.in_event(index)))
            .collect::<Result<_, _>>()?;
        outcome.map(|()| converted)
    }
}

/// Adds the lines to `items`, up to the first invalid one or one more than [`EVENTS_MAX`].
fn split_lines<'a>(body: &'a [u8], items: &mut Vec<&'a RawValue>) -> Result<(), HttpError> {
    let lines = body.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    for line in lines.take(EVENTS_MAX + 1) {
        let item = serde_json::from_slice(line).map_err(|error| not_json(&error, items.len()))?;
        items.push(item);
    }
    Ok(())
}

/// Adds the elements to `items`, up to the first invalid one or one more than [`EVENTS_MAX`].
fn split_array<'a>(body: &'a [u8], items: &mut Vec<&'a RawValue>) -> Result<(), HttpError> {
    struct Elements<'a, 'b>(&'b mut Vec<&'a RawValue>);

    impl<'a> Visitor<'a> for Elements<'a, '_> {
        type Value = ();

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an array")
        }

        fn visit_seq<A: SeqAccess<'a>>(self, mut elements: A) -> Result<(), A::Error> {
            while self.0.len() <= EVENTS_MAX
                && let Some(element) = elements.next_element()?
            {
                self.0.push(element);
            }
            Ok(())
        }
    }

    if !body.trim_ascii_start().starts_with(b"[") {
        return Err(HttpError::invalid("body", "is not a JSON array of events"));
    }
    let mut deserializer = serde_json::Deserializer::from_slice(body);
    let outcome = deserializer.deserialize_seq(Elements(items));
    outcome.map_err(|error| not_json(&error, items.len()))?;
    deserializer.end().map_err(|_| HttpError::invalid("body", "continues after its JSON array"))
}

fn not_json(error: &serde_json::Error, index: usize) -> HttpError {
    HttpError::invalid("body", format!("is not valid JSON: {}", cause(error))).in_event(index)
}

/// Returns an error's message without its position, which is not relative to the body.
fn cause(error: &serde_json::Error) -> String {
    let position = format!(" at line {} column {}", error.line(), error.column());
    error.to_string().trim_end_matches(&position).to_owned()
}

/// An event with its key and headers. Events that were read have this form too.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "BatchEvent"))]
#[serde(deny_unknown_fields)]
pub(super) struct Envelope<'a> {
    /// A string is stored as UTF-8, {"base64": ...} as its bytes, null as absent, and other JSON as
    /// written.
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    /// Stored like the key. null is a tombstone.
    // Required, so that a forgotten value cannot delete a key.
    #[serde(borrow)]
    value: &'a RawValue,
    /// json, text or base64. json stores a string or null as JSON too.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    value_format: Option<ValueFormat>,
    /// An object of names and values, or an array of objects with `key` and `value`. Values are
    /// stored like the event's key.
    #[serde(borrow)]
    #[cfg_attr(test, schemars(with = "Option<serde_json::Value>"))]
    headers: Option<Headers<'a>>,
    partition: Option<u32>,
    /// Default: the broker's clock.
    timestamp_ms: Option<i64>,
    /// Marks an event that was read. Its topic, partition and offset do not affect where it goes.
    offset: Option<i64>,
    /// Only with `offset`.
    topic: Option<String>,
    /// Ignored, so that an event which was read is published with its stored bytes.
    #[serde(rename = "decoded")]
    #[cfg_attr(test, schemars(with = "Option<serde_json::Value>"))]
    _decoded: Option<IgnoredAny>,
}

/// Headers in their order, from an object or from a list of keys and values.
struct Headers<'a>(Vec<(String, &'a RawValue)>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListedHeader<'a> {
    key: String,
    #[serde(borrow)]
    value: &'a RawValue,
}

impl<'de: 'a, 'a> Deserialize<'de> for Headers<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(HeadersVisitor).map(Self)
    }
}

struct HeadersVisitor;

impl<'de> Visitor<'de> for HeadersVisitor {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(r#"headers as {"NAME": VALUE} or [{"key": "NAME", "value": VALUE}]"#)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let headers = std::iter::from_fn(|| list.next_element::<ListedHeader<'de>>().transpose());
        headers.map(|header| header.map(|it| (it.key, it.value))).collect()
    }
}

/// Converts an envelope to a record, and the partition that it asks for.
///
/// A key or value that a schema will encode stays JSON, even if it is a string.
pub(super) fn enveloped(
    item: &RawValue,
    [key_has_schema, value_has_schema]: [bool; 2],
) -> Result<(Option<u32>, v1::Record), HttpError> {
    let invalid = |why: &str| {
        let hint = "if each event is the value itself, add the parameter envelope=false";
        HttpError::invalid("body", format!("{why}; {hint}"))
    };
    if !item.get().starts_with('{') {
        return Err(invalid(r#"expected an object such as {"key": "k", "value": 1}"#));
    }
    let Envelope {
        key, value, value_format, headers, partition, timestamp_ms, offset, topic, ..
    } = serde_json::from_str(item.get()).map_err(|error| invalid(&cause(&error)))?;
    if topic.is_some() && offset.is_none() {
        return Err(HttpError::invalid("topic", "cannot be set per event; the URL selects it"));
    }
    let header = |(key, value): (String, &RawValue)| {
        Ok(v1::Header { key, value: bytes("headers", value, false)? })
    };
    let headers = headers.into_iter().flat_map(|headers| headers.0).map(header);
    let record = v1::Record {
        key: key.map(|key| bytes("key", key, key_has_schema)).transpose()?.flatten(),
        value: match value_format {
            None => bytes("value", value, value_has_schema)?,
            Some(format) => Some(decode("value", value, format)?),
        },
        headers: headers.collect::<Result<_, HttpError>>()?,
        timestamp_ms,
    };
    Ok((partition.filter(|_| offset.is_none()), record))
}

/// Converts an item that is the event's value.
pub(super) fn bare(item: &RawValue) -> v1::Record {
    v1::Record { value: Some(Bytes::copy_from_slice(item.get().as_bytes())), ..Default::default() }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Base64Object {
    base64: String,
}

fn as_base64(json: &str) -> Option<String> {
    let object = json.starts_with('{').then(|| serde_json::from_str::<Base64Object>(json).ok());
    object.flatten().map(|object| object.base64)
}

/// Converts a key or value whose format follows from its form. `null` is absent.
fn bytes(field: &str, value: &RawValue, has_schema: bool) -> Result<Option<Bytes>, HttpError> {
    let format = match value.get() {
        "null" => return Ok(None),
        _ if has_schema => ValueFormat::Json,
        json if json.starts_with('"') => ValueFormat::Text,
        json if as_base64(json).is_some() => ValueFormat::Base64,
        _ => ValueFormat::Json,
    };
    decode(field, value, format).map(Some)
}

fn decode(field: &str, value: &RawValue, format: ValueFormat) -> Result<Bytes, HttpError> {
    let json = value.get();
    let (bytes, expected) = match format {
        ValueFormat::Json => return Ok(Bytes::copy_from_slice(json.as_bytes())),
        ValueFormat::Text => {
            (serde_json::from_str(json).ok().map(String::into_bytes), "a valid Unicode string")
        }
        ValueFormat::Base64 => (
            as_base64(json).and_then(|text| STANDARD.decode(text).ok()),
            r#"{"base64": "..."} with valid base64"#,
        ),
    };
    bytes.map(Bytes::from).ok_or_else(|| HttpError::invalid(field, format!("must be {expected}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(json: &str) -> Result<(Option<u32>, v1::Record), HttpError> {
        enveloped(serde_json::from_str(json).unwrap(), [false; 2])
    }

    fn failed_index(framing: Framing, body: &str) -> serde_json::Value {
        let error = framing.convert(body.as_bytes(), |it| enveloped(it, [false; 2])).unwrap_err();
        serde_json::to_value(error).unwrap()["index"].clone()
    }

    #[test]
    fn value_format_follows_from_the_form_unless_it_is_given() {
        for (json, expected) in [
            (r#"{"value": "a\nb"}"#, Some(&b"a\nb"[..])),
            (r#"{"value": {"n": 1.10} }"#, Some(&br#"{"n": 1.10}"#[..])),
            (r#"{"value": ["/wA="]}"#, Some(&br#"["/wA="]"#[..])),
            (r#"{"value": {"base64": "/wA="}}"#, Some(&[0xff, 0][..])),
            (r#"{"value": {"base64":"/wA=","n":1}}"#, Some(&br#"{"base64":"/wA=","n":1}"#[..])),
            (r#"{"value": null}"#, None),
            (r#"{"value": null, "value_format": "json"}"#, Some(&b"null"[..])),
            (r#"{"value": "a", "value_format": "json"}"#, Some(&br#""a""#[..])),
        ] {
            assert_eq!(one(json).unwrap().1.value.as_deref(), expected, "{json}");
        }
    }

    #[test]
    fn both_forms_of_headers_keep_their_order() {
        let object = one(r#"{"value": 1, "headers": {"b": "x", "a": null, "b": 2}}"#).unwrap().1;
        let list = r#"{"value": 1, "headers": [{"key": "b", "value": "x"},
            {"key": "a", "value": null}, {"key": "b", "value": "2"}]}"#;
        assert_eq!(object, one(list).unwrap().1);
        let keys: Vec<&str> = object.headers.iter().map(|it| it.key.as_str()).collect();
        assert_eq!(keys, ["b", "a", "b"]);
    }

    #[test]
    fn partition_of_an_event_that_was_read_is_not_its_destination() {
        assert_eq!(one(r#"{"value": 1, "partition": 2}"#).unwrap().0, Some(2));
        let read = r#"{"topic": "t", "partition": 2, "offset": 7, "value": 1}"#;
        assert_eq!(one(read).unwrap().0, None);
    }

    #[test]
    fn error_names_the_first_invalid_event() {
        for invalid in [
            "{}",
            "[]",
            "{",
            r#"{"value": 1, "kye": "k"}"#,
            r#"{"value": 1, "topic": "other"}"#,
            r#"{"value": 1, "partition": -1}"#,
            r#"{"value": 1, "headers": "h"}"#,
            r#"{"value": 1, "value_format": "text"}"#,
            r#"{"value": {"base64": "?"}}"#,
            r#"{"value": "\ud800"}"#,
        ] {
            let lines = format!("{{\"value\": 0}}\r\n\n{invalid}\n{{");
            assert_eq!(failed_index(Framing::Lines, &lines), 1, "{invalid}");
            let array = format!("[{{\"value\": 0}}, {invalid}, {{]");
            assert_eq!(failed_index(Framing::Array, &array), 1, "{invalid}");
        }
        assert!(failed_index(Framing::Array, "{}").is_null());
        assert!(failed_index(Framing::Array, "[] []").is_null());
    }

    #[test]
    fn number_of_events_is_limited() {
        let count = |framing: Framing, body: String| {
            let items = framing.convert(body.as_bytes(), |_| Ok(()));
            items.map(|items| items.len()).map_err(|error| error.reason)
        };
        let array = |events: usize| format!("[{}0]", "0,".repeat(events - 1));
        assert_eq!(count(Framing::Lines, "0\n".repeat(EVENTS_MAX)), Ok(EVENTS_MAX));
        assert_eq!(count(Framing::Array, array(EVENTS_MAX)), Ok(EVENTS_MAX));
        let too_large = Err("TOO_LARGE".to_owned());
        assert_eq!(count(Framing::Lines, "0\n".repeat(EVENTS_MAX + 1)), too_large);
        assert_eq!(count(Framing::Array, array(EVENTS_MAX + 1)), too_large);
    }
}
