//! Renders records as CloudEvents in the JSON format 1.0.2: the inverse of `cloud_events`.
//!
//! The result is valid whatever the record holds: invalid attributes are encoded or omitted.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::engine::general_purpose::STANDARD;
use base64::read::DecoderReader;
use highwater_wire::cloud_event::{SPEC_VERSION, conform};
use highwater_wire::timestamp::rfc3339;
use highwater_wire::views::record::Base64;
use highwater_wire::{media_type, v1};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::cloud_events::{REQUIRED, STRUCTURED_JSON, TRACE_HEADERS, is_attribute_name};
use super::views::{decoded_json, embeddable_json, is_too_large_as_text};
use crate::service::{Cursor, DecodedRecord};

/// The type of a record that was not published as a CloudEvent.
const PLAIN_TYPE: &str = "highwater.record";
/// The milliseconds that RFC 3339 can express: the years 1970 to 9999.
const TIMES_MS: std::ops::Range<i64> = 0..253_402_300_800_000;
/// Bounds the memory of a repaired event. A larger invalid one is rendered as a plain record.
const REPAIRED_MEMBERS_MAX: usize = 100;
/// The optional attributes whose JSON type is a string.
const OPTIONAL_STRINGS: [&str; 6] =
    ["datacontenttype", "dataschema", "subject", "time", "partitionkey", "traceparent"];

type Attributes<'a> = BTreeMap<&'a str, Cow<'a, str>>;

/// A record as a CloudEvent.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum CloudEventView<'a> {
    /// The value is a valid structured-mode event already.
    Stored(&'a RawValue),
    /// The members of a structured-mode event, of which some were invalid.
    Repaired(BTreeMap<String, Cow<'a, RawValue>>),
    Built {
        #[serde(flatten)]
        attributes: Attributes<'a>,
        #[serde(skip_serializing_if = "Option::is_none")]
        data: Option<Data<'a>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        data_base64: Option<Base64<'a>>,
    },
}

/// The member `data`.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum Data<'a> {
    Json(&'a RawValue),
    Text(&'a str),
}

impl<'a> CloudEventView<'a> {
    /// Converts a record of the topic that `cursor` reads.
    pub(super) fn new(cursor: &Cursor, partition: u32, record: &'a DecodedRecord) -> Self {
        let Some(Ok(json)) = record.value.as_deref().map(decoded_json) else {
            return Self::of_stored(cursor, partition, &record.stored);
        };
        let mut attributes = attributes(&record.stored);
        attributes.insert("datacontenttype", "application/json".into());
        add_missing_attributes(&mut attributes, cursor, partition, &record.stored);
        Self::Built { attributes, data: Some(Data::Json(json)), data_base64: None }
    }

    fn of_stored(cursor: &Cursor, partition: u32, record: &'a v1::FetchedRecord) -> Self {
        let value = record.value.as_deref();
        let content_type =
            text_headers(record).find(|(key, _)| key.eq_ignore_ascii_case("content-type"));
        let mut content_type = content_type
            .map(|(_, value)| value)
            .filter(|it| conform("datacontenttype", it).is_some());
        let has_type = |name: &str| {
            content_type.is_some_and(|it| media_type::essence(it).eq_ignore_ascii_case(name))
        };
        let json = value.filter(|_| content_type.is_none_or(media_type::is_json));
        let json = json.and_then(embeddable_json);
        if let Some(event) = json.filter(|_| has_type(STRUCTURED_JSON)).and_then(Self::of_envelope)
        {
            return event;
        }
        // Under a JSON type a string would read back with quotes, so invalid JSON becomes base64.
        let may_be_text = !content_type.is_some_and(media_type::is_json)
            && !has_type("application/octet-stream")
            && !is_too_large_as_text(record);
        let text = value.filter(|_| may_be_text).and_then(|it| std::str::from_utf8(it).ok());
        let data = json.map(Data::Json).or(text.map(Data::Text));
        if matches!(data, Some(Data::Text(_))) {
            content_type.get_or_insert("text/plain");
        }
        let mut attributes = attributes(record);
        attributes.extend(content_type.map(|it| ("datacontenttype", it.into())));
        add_missing_attributes(&mut attributes, cursor, partition, record);
        let data_base64 = value.filter(|_| data.is_none()).map(|bytes| Base64(bytes.into()));
        Self::Built { attributes, data, data_base64 }
    }

    /// Converts a structured-mode event. Returns `None` if it lacks a required attribute, or if
    /// its data is invalid.
    fn of_envelope(json: &'a RawValue) -> Option<Self> {
        let stored: BTreeMap<String, &RawValue> = serde_json::from_str(json.get()).ok()?;
        let count = stored.len();
        let members: BTreeMap<_, _> = stored
            .into_iter()
            .filter_map(|(name, value)| conform_member(&name, value).map(|value| (name, value)))
            .collect();
        let member = |name: &str| members.get(name).map(|it| &**it);
        let content_type = member("datacontenttype").and_then(as_string);
        let has_valid_data = match (members.get("data"), member("data_base64")) {
            (None, None) => true,
            (None, Some(encoded)) => as_string(encoded).is_some_and(|it| is_base64(&it)),
            (Some(data), None) => {
                content_type.is_none_or(|it| media_type::is_json(&it))
                    || data.get().starts_with('"')
                    || data.get() == "null"
            }
            (Some(_), Some(_)) => false,
        };
        if !has_valid_data || REQUIRED.iter().any(|name| member(name).is_none()) {
            return None;
        }
        let unchanged = members.values().filter(|it| matches!(it, Cow::Borrowed(_))).count();
        if unchanged == count {
            return Some(Self::Stored(json));
        }
        (count <= REPAIRED_MEMBERS_MAX).then_some(Self::Repaired(members))
    }
}

/// Like [`conform`], for a member of a structured-mode event. A valid value stays borrowed.
fn conform_member<'a>(name: &str, value: &'a RawValue) -> Option<Cow<'a, RawValue>> {
    let json = value.get();
    // Null means absent, except as data, and Python's SDK rejects it.
    if json == "null" && name != "data" {
        return None;
    }
    if matches!(name, "data" | "data_base64") {
        return Some(Cow::Borrowed(value));
    }
    if !is_attribute_name(name) || json.starts_with(['[', '{']) {
        return None;
    }
    let needs_string = REQUIRED.contains(&name) || OPTIONAL_STRINGS.contains(&name);
    let is_other_type = json.parse::<bool>().is_ok() || json.parse::<i32>().is_ok();
    if is_other_type && !needs_string {
        return Some(Cow::Borrowed(value));
    }
    let is_string = json.starts_with('"');
    let text = if is_string { as_string(value)? } else { json.into() };
    match conform(name, &text)? {
        valid if is_string && valid == text => Some(Cow::Borrowed(value)),
        valid => serde_json::value::to_raw_value(&valid).ok().map(Cow::Owned),
    }
}

/// Decodes a JSON string, without a copy unless it has escapes.
fn as_string(json: &RawValue) -> Option<Cow<'_, str>> {
    #[derive(Deserialize)]
    struct Borrowed<'a>(#[serde(borrow)] Cow<'a, str>);
    serde_json::from_str::<Borrowed<'_>>(json.get()).ok().map(|it| it.0)
}

fn is_base64(text: &str) -> bool {
    std::io::copy(&mut DecoderReader::new(text.as_bytes(), &STANDARD), &mut std::io::sink()).is_ok()
}

fn text_headers(record: &v1::FetchedRecord) -> impl Iterator<Item = (&str, &str)> {
    record.headers.iter().filter_map(|header| {
        Some((header.key.as_str(), std::str::from_utf8(header.value.as_ref()?).ok()?))
    })
}

/// Returns the attributes in a record's headers. Of several with one name, the first counts.
fn attributes(record: &v1::FetchedRecord) -> Attributes<'_> {
    let mut attributes = Attributes::new();
    for (key, value) in text_headers(record) {
        let name = key.strip_prefix("ce_").or(TRACE_HEADERS.contains(&key).then_some(key));
        let is_legal =
            |name: &&str| is_attribute_name(name) && !["data", "datacontenttype"].contains(name);
        if let Some(name) = name.filter(is_legal)
            && let Some(value) = conform(name, value)
        {
            attributes.entry(name).or_insert(value);
        }
    }
    attributes
}

/// Adds the record's key, and derives missing required attributes from the record's position.
fn add_missing_attributes<'a>(
    attributes: &mut Attributes<'a>,
    cursor: &Cursor,
    partition: u32,
    record: &'a v1::FetchedRecord,
) {
    let key = record.key.as_ref().and_then(|key| std::str::from_utf8(key).ok());
    if let Some(key) = key.and_then(|key| conform("partitionkey", key)) {
        attributes.entry("partitionkey").or_insert(key);
    }
    if !attributes.contains_key("specversion") && TIMES_MS.contains(&record.timestamp_ms) {
        attributes.entry("time").or_insert_with(|| rfc3339(record.timestamp_ms).into());
    }
    let Cursor { topic, topic_id, .. } = cursor;
    let id = || format!("{topic_id}/{partition}/{}", record.offset).into();
    attributes.entry("specversion").or_insert(SPEC_VERSION.into());
    attributes.entry("id").or_insert_with(id);
    attributes.entry("source").or_insert_with(|| format!("/topics/{topic}").into());
    attributes.entry("type").or_insert(PLAIN_TYPE.into());
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, header};
    use bytes::Bytes;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;
    use crate::web::cloud_events::{self, Records};

    fn record(headers: &[(&str, &str)], value: Option<&[u8]>) -> v1::FetchedRecord {
        let header = |(key, value): &(&str, &str)| v1::Header {
            key: (*key).to_owned(),
            value: Some(Bytes::copy_from_slice(value.as_bytes())),
        };
        v1::FetchedRecord {
            offset: 7,
            timestamp_ms: 1_700_000_000_123,
            value: value.map(Bytes::copy_from_slice),
            headers: headers.iter().map(header).collect(),
            ..Default::default()
        }
    }

    fn render(record: &v1::FetchedRecord) -> String {
        let view = CloudEventView::of_stored(&Cursor::new("orders", "5b0c", true), 2, record);
        serde_json::to_string(&view).unwrap()
    }

    fn rendered(record: &v1::FetchedRecord) -> Value {
        serde_json::from_str(&render(record)).unwrap()
    }

    #[test]
    fn plain_record_gets_attributes_from_its_position() {
        let headers = [("ce_data", "x"), ("ce_Bad", "x"), ("ce_id", ""), ("other", "x")];
        let plain = v1::FetchedRecord { key: Some("k".into()), ..record(&headers, Some(b"hi")) };
        let expected = json!({"specversion": "1.0", "id": "5b0c/2/7", "source": "/topics/orders",
            "type": PLAIN_TYPE, "time": "2023-11-14T22:13:20.123Z", "partitionkey": "k",
            "datacontenttype": "text/plain", "data": "hi"});
        assert_eq!(rendered(&plain), expected);
    }

    #[test]
    fn structured_record_is_not_wrapped_again() {
        let event = r#"{"specversion":"1.0","id":"1","source":"s","type":"t","n":5,"data":1.10}"#;
        let headers = [("content-type", STRUCTURED_JSON)];
        assert_eq!(render(&record(&headers, Some(event.as_bytes()))), event);
        assert_eq!(rendered(&record(&headers, Some(b"{}")))["type"], PLAIN_TYPE);
    }

    #[test]
    fn invalid_attributes_are_encoded_or_omitted_in_both_modes() {
        let headers = [
            ("ce_specversion", "1.0"),
            ("ce_id", "7"),
            ("ce_source", "my shop"),
            ("ce_type", "t"),
            ("ce_time", "yesterday"),
            ("ce_subject", ""),
            ("content-type", "json"),
        ];
        let expected =
            json!({"specversion": "1.0", "id": "7", "source": "my%20shop", "type": "t", "data": 1});
        for key in ["", "\0\0\0\x07"] {
            let binary =
                v1::FetchedRecord { key: Some(key.into()), ..record(&headers, Some(b"1")) };
            assert_eq!(rendered(&binary), expected);
        }
        let structured = |rest: &str| {
            let event =
                format!(r#"{{"specversion":"1.0","id":7,"source":"my shop","type":"t",{rest}}}"#);
            rendered(&record(&[("content-type", STRUCTURED_JSON)], Some(event.as_bytes())))
        };
        assert_eq!(structured(r#""time":5,"Bad":1,"list":[],"half":"\ud800","data":1"#), expected);
        assert_eq!(structured(r#""subject":null,"data_base64":null,"data":1"#), expected);
        assert_eq!(structured(r#""large":2147483648"#)["large"], "2147483648");
        assert_eq!(structured(r#""data_base64":"\/w==""#)["data_base64"], "/w==");
        for data in [
            r#""data_base64":"?""#,
            r#""data":1,"data_base64":"""#,
            r#""datacontenttype":"a/b","data":1"#,
        ] {
            assert_eq!(structured(data)["type"], PLAIN_TYPE, "{data}");
        }
    }

    proptest! {
        #[test]
        fn publishing_a_rendered_event_restores_its_value(
            content_type in prop::sample::select(vec![
                "", "application/json", "A/B+JSON", "text/plain", "application/x-ndjson",
                "application/octet-stream",
            ]),
            value in prop::option::of(prop_oneof![
                prop::collection::vec(any::<u8>(), 0..8),
                r#"null|true|[0-9.]{0,3}|"[a\\n]{0,3}"|\{"a": ?\[1\]\}|[a-z"\n]{0,4}"#
                    .prop_map(String::into_bytes),
            ]),
        ) {
            let stored = record(&[("content-type", content_type)], value.as_deref());
            let headers =
                HeaderMap::from_iter([(header::CONTENT_TYPE, STRUCTURED_JSON.parse().unwrap())]);
            let published = cloud_events::read(&headers, render(&stored).into(), None).unwrap();
            // Whitespace around a JSON value is not part of the embedded value.
            let json = stored.value.as_deref().and_then(embeddable_json).map(|it| it.get().as_bytes());
            let is_same = |it: Option<&[u8]>| it == stored.value.as_deref() || (it.is_some() && it == json);
            prop_assert!(matches!(published, Records::One(it) if is_same(it.value.as_deref())));
        }
    }
}
