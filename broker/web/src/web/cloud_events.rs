//! Converts HTTP request bodies, CloudEvents or plain, to records.
//!
//! Supports the binary, structured and batched modes of the CloudEvents HTTP binding 1.0.2. An
//! event becomes the record that a client library would produce: attributes become headers as in
//! the Kafka protocol binding, and the data becomes the value. In every mode, an event without data
//! is a tombstone.

use std::collections::BTreeMap;

use axum::http::{HeaderMap, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_wire::{media_type, v1};
use percent_encoding::percent_decode_str;
use serde_json::value::RawValue;

use super::batch::Framing;
use super::http_error::HttpError;
use super::json::without_bom;

/// The prefix of all media types of the structured and batched modes.
const MEDIA_TYPE_PREFIX: &str = "application/cloudevents";
pub(super) const STRUCTURED_JSON: &str = "application/cloudevents+json";
const BATCH_JSON: &str = "application/cloudevents-batch+json";

/// Attributes that every event has.
pub(super) const REQUIRED: [&str; 4] = ["specversion", "id", "source", "type"];
/// The headers of a W3C trace context.
pub(super) const TRACE_HEADERS: [&str; 2] = ["traceparent", "tracestate"];

/// The records in a request body.
#[derive(Debug, PartialEq)]
pub(super) enum Records {
    One(v1::Record),
    Several(Vec<v1::Record>),
}

/// Converts a request to records. `key`, if given, overrides each event's `partitionkey`.
pub(super) fn read(
    headers: &HeaderMap,
    body: Bytes,
    key: Option<&str>,
) -> Result<Records, HttpError> {
    let content_type = text(headers, header::CONTENT_TYPE.as_str())?.unwrap_or_default();
    let kind = media_type::essence(&content_type).to_ascii_lowercase();
    let trace_context = trace_context(headers)?;
    let key = key.map(|key| Bytes::copy_from_slice(key.as_bytes()));
    let keyed = |mut record: v1::Record| {
        record.headers.extend_from_slice(&trace_context);
        record.key = key.clone().or(record.key);
        record
    };
    match kind.as_str() {
        STRUCTURED_JSON => Ok(Records::One(keyed(event(without_bom(&body))?))),
        BATCH_JSON => {
            let records = Framing::Array.convert(&body, |it| event(it.get().as_bytes()).map(keyed));
            records.map(Records::Several)
        }
        other if other.starts_with(MEDIA_TYPE_PREFIX) => Err(HttpError::unsupported_media_type(
            format!("{other} is not supported; use {STRUCTURED_JSON} or {BATCH_JSON}"),
        )),
        _ => binary(headers, &content_type, body).map(keyed).map(Records::One),
    }
}

/// Returns a request's trace context as record headers.
pub(super) fn trace_context(headers: &HeaderMap) -> Result<Vec<v1::Header>, HttpError> {
    let mut trace_context = Vec::new();
    for name in TRACE_HEADERS {
        trace_context.extend(text(headers, name)?.map(|value| header(name, value)));
    }
    Ok(trace_context)
}

fn text(headers: &HeaderMap, name: &str) -> Result<Option<String>, HttpError> {
    let text = headers.get(name).map(|value| std::str::from_utf8(value.as_bytes()));
    let text = text.transpose().map_err(|_| HttpError::invalid(name, "is not valid UTF-8"))?;
    Ok(text.map(str::to_owned))
}

/// Converts a binary-mode event (attributes in `ce-` headers), or a body that is not a CloudEvent.
fn binary(headers: &HeaderMap, content_type: &str, body: Bytes) -> Result<v1::Record, HttpError> {
    let mut attributes = BTreeMap::new();
    for name in headers.keys() {
        let Some(attribute) = name.as_str().strip_prefix("ce-") else { continue };
        let value = text(headers, name.as_str())?.unwrap_or_default();
        attributes.insert(attribute.to_owned(), unescaped(name.as_str(), &value)?);
    }
    let content_type = Some(content_type.to_owned()).filter(|it| !it.is_empty());
    if attributes.is_empty() {
        let headers = content_header(content_type);
        return Ok(v1::Record { value: Some(body), headers, ..Default::default() });
    }
    // In this mode, an empty body is the only way to send an event without data.
    let value = Some(body).filter(|body| !body.is_empty());
    Ok(v1::Record { value, ..record(attributes, content_type)? })
}

/// Decodes an attribute from a header value: removes quoting and percent-encoding.
fn unescaped(name: &str, value: &str) -> Result<String, HttpError> {
    let unquoted = value.strip_circumfix('"', '"');
    let unquoted = unquoted.map_or_else(
        || value.to_owned(),
        |quoted| quoted.replace("\\\"", "\"").replace("\\\\", "\\"),
    );
    let decoded = percent_decode_str(&unquoted).decode_utf8();
    decoded.map(Into::into).map_err(|_| HttpError::invalid(name, "is not valid UTF-8 once decoded"))
}

/// Converts a structured-mode event, which is one JSON object.
fn event(object: &[u8]) -> Result<v1::Record, HttpError> {
    let invalid = |error: serde_json::Error| {
        HttpError::invalid("body", format!("is not a valid event: {error}"))
    };
    let members: BTreeMap<String, &RawValue> = serde_json::from_slice(object).map_err(invalid)?;
    let (mut data, mut encoded, mut attributes) = (None, None, BTreeMap::new());
    for (name, value) in members {
        match name.as_str() {
            // Unlike a null attribute, null data is a payload (JSON format, section 3.1.1).
            "data" => data = Some(value),
            _ if value.get() == "null" => {}
            "data_base64" => encoded = Some(value),
            _ => {
                let value = attribute(value.get()).ok_or_else(|| {
                    HttpError::invalid(&name, "must be a string, an integer or a boolean")
                })?;
                attributes.insert(name, value);
            }
        }
    }
    let mut content_type = attributes.remove("datacontenttype");
    let is_json = content_type.as_deref().is_none_or(media_type::is_json);
    let value = match (data, encoded) {
        (Some(data), Some(_)) if data.get() != "null" => {
            return Err(HttpError::invalid("data", "cannot be combined with data_base64"));
        }
        (None, None) => None,
        (_, Some(encoded)) => {
            let text: Option<String> = serde_json::from_str(encoded.get()).ok();
            let bytes = text.and_then(|text| STANDARD.decode(text).ok());
            Some(
                bytes
                    .ok_or_else(|| HttpError::invalid("data_base64", "is not valid base64"))?
                    .into(),
            )
        }
        (Some(data), None) => {
            // JSON data is embedded as it is. Data of other content types is wrapped in a JSON
            // string.
            let text = serde_json::from_str::<String>(data.get()).ok().filter(|_| !is_json);
            content_type = content_type.or_else(|| Some("application/json".to_owned()));
            Some(text.unwrap_or_else(|| data.get().to_owned()).into())
        }
    };
    Ok(v1::Record { value, ..record(attributes, content_type)? })
}

/// Returns the text of an attribute that is a JSON string, integer or boolean.
fn attribute(json: &str) -> Option<String> {
    match json.as_bytes().first()? {
        b'"' => serde_json::from_str(json).ok(),
        b't' | b'f' => Some(json.to_owned()),
        _ => json
            .parse::<i64>()
            .ok()
            .or_else(|| parse_integral_float(json))
            .map(|number| number.to_string()),
    }
}

/// Parses an integer written as a float, such as `5.0`. Rejects magnitudes of 2^53 and above, which
/// may have been rounded.
fn parse_integral_float(json: &str) -> Option<i64> {
    let number: f64 = json.parse().ok()?;
    let is_exact = number.fract() == 0.0 && number.abs() < (1_u64 << 53) as f64;
    is_exact.then(|| format!("{number:.0}").parse().ok()).flatten()
}

/// Builds a record with these attributes and no value.
fn record(
    mut attributes: BTreeMap<String, String>,
    content_type: Option<String>,
) -> Result<v1::Record, HttpError> {
    let mut headers = Vec::new();
    for name in REQUIRED {
        let value = attributes.remove(name).filter(|value| !value.is_empty());
        let value = value.ok_or_else(|| {
            HttpError::invalid(
                name,
                "is missing: a CloudEvent needs specversion, id, source and type",
            )
        })?;
        if name == "specversion" && value != "1.0" {
            return Err(HttpError::invalid(
                name,
                format!("is '{value}', but only 1.0 is supported"),
            ));
        }
        headers.push(header(&format!("ce_{name}"), value));
    }
    headers.extend(content_header(content_type));
    let key = attributes.get("partitionkey").map(|key| Bytes::copy_from_slice(key.as_bytes()));
    for (name, value) in attributes {
        if !is_attribute_name(&name) {
            return Err(HttpError::invalid(&name, "attribute names may contain only a-z and 0-9"));
        }
        headers.push(header(&format!("ce_{name}"), value));
    }
    Ok(v1::Record { key, headers, ..Default::default() })
}

pub(super) fn is_attribute_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit())
}

fn header(key: &str, value: String) -> v1::Header {
    v1::Header { key: key.to_owned(), value: Some(value.into()) }
}

fn content_header(content_type: Option<String>) -> Vec<v1::Header> {
    content_type.map(|value| header("content-type", value)).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue, StatusCode};

    use super::*;

    fn parsed(headers: &[(&'static str, &str)], body: &'static str) -> Result<Records, HttpError> {
        let pair = |&(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).unwrap())
        };
        read(&headers.iter().map(pair).collect(), Bytes::from_static(body.as_bytes()), None)
    }

    fn one(headers: &[(&'static str, &str)], body: &'static str) -> v1::Record {
        match parsed(headers, body) {
            Ok(Records::One(record)) => record,
            other => panic!("{other:?}"),
        }
    }

    const BINARY: [(&str, &str); 7] = [
        ("content-type", "application/json"),
        ("ce-specversion", "1.0"),
        ("ce-id", "e-1"),
        ("ce-source", "/shop"),
        ("ce-type", "order.placed.v1"),
        ("ce-subject", "Caf%C3%A9 %22A%22"),
        ("ce-partitionkey", "o-1"),
    ];

    #[test]
    fn structured_event_keeps_the_trace_context_of_its_request() {
        let event = r#"{"specversion":"1.0","id":"1","source":"s","type":"t"}"#;
        let Ok(Records::One(record)) =
            parsed(&[("content-type", STRUCTURED_JSON), ("traceparent", "00-a-b-01")], event)
        else {
            panic!("the event is valid");
        };
        assert!(record.headers.contains(&header("traceparent", "00-a-b-01".to_owned())));
    }

    #[test]
    fn binary_and_structured_modes_produce_the_same_record() {
        let envelope = r#"{"specversion":"1.0","id":"e-1","source":"/shop","type":"order.placed.v1",
            "subject":"Café \"A\"","partitionkey":"o-1","note":null,"data": {"n": 1.10} }"#;
        let structured =
            one(&[("content-type", "application/cloudevents+json; charset=utf-8")], envelope);
        assert_eq!(structured, one(&BINARY, r#"{"n": 1.10}"#));
        assert_eq!(structured.key.as_deref(), Some(&b"o-1"[..]));
        let subject = structured.headers.iter().find(|it| it.key == "ce_subject").unwrap();
        assert_eq!(subject.value.as_deref(), Some("Café \"A\"".as_bytes()));
    }

    #[test]
    fn text_and_base64_data_are_decoded_from_json_strings() {
        let head = r#"{"specversion":"1.0","id":"1","source":"/s","type":"t""#;
        let value = |rest: &str| {
            let object = format!("{head}{rest}}}");
            event(object.as_bytes()).map(|record| record.value)
        };
        let text = value(r#","datacontenttype":"text/xml","data":"<a b=\"c\"/>""#).unwrap();
        assert_eq!(text.as_deref(), Some(&br#"<a b="c"/>"#[..]));
        assert_eq!(value(r#","data":"text""#).unwrap().as_deref(), Some(&br#""text""#[..]));
        assert_eq!(value(r#","data_base64":"/wA=""#).unwrap().as_deref(), Some(&[0xff, 0][..]));
        for (rest, expected) in [
            (r#","datacontenttype":"application/x-ndjson","data":"1\n""#, "1\n"),
            (r#","datacontenttype":"A/B+JSON; v=1","data":"a""#, r#""a""#),
            (r#","data":null"#, "null"),
            (r#","data":null,"data_base64":"YQ==""#, "a"),
            (r#","datacontenttype":"text/plain","data":"""#, ""),
        ] {
            assert_eq!(value(rest).unwrap().as_deref(), Some(expected.as_bytes()), "{rest}");
        }
        assert_eq!(value("").unwrap(), None, "a tombstone");
        assert_eq!(one(&BINARY, "").value, None, "a tombstone in binary mode");
        for invalid in
            [r#","data_base64":"?""#, r#","data":1,"data_base64":"""#, r#","x":{}"#, r#","X":"y""#]
        {
            assert_eq!(value(invalid).unwrap_err().reason, "INVALID_ARGUMENT", "{invalid}");
        }
    }

    #[test]
    fn numeric_attributes_are_converted_to_canonical_text() {
        let texts = ["5", "5.0", "-5e0", "true", r#""5""#].map(attribute);
        assert_eq!(texts.map(Option::unwrap), ["5", "5", "-5", "true", "5"]);
        assert_eq!(attribute("9223372036854775807").as_deref(), Some("9223372036854775807"));
        let rejected = ["5.5", "1e30", "[]", "-9223372036854775809", "9007199254740993.0"];
        assert_eq!(rejected.map(attribute), [const { None }; 5], "no value may be rounded");
    }

    #[test]
    fn plain_body_is_kept_and_incomplete_event_is_rejected() {
        let record = one(&[("content-type", "text/plain")], "hello");
        assert_eq!((record.value.as_deref(), record.headers.len()), (Some(&b"hello"[..]), 1));
        assert_eq!(one(&[], "").value.as_deref(), Some(&b""[..]));
        let rejected = parsed(&BINARY[..3], "{}").unwrap_err();
        assert!(rejected.detail.starts_with("source: is missing"), "{}", rejected.detail);
        let avro = parsed(&[("content-type", "application/cloudevents+avro")], "").unwrap_err();
        assert_eq!(avro.status(), StatusCode::UNSUPPORTED_MEDIA_TYPE);
        assert!(parsed(&[("content-type", BATCH_JSON)], "{}").is_err());
    }
}
