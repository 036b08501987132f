//! Detects and parses CloudEvents in structured mode, where the value is an envelope with the
//! attributes and the data (Kafka binding, sections 1.3 and 3.3).

use std::borrow::Cow;

use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use base64::{Engine, alphabet};
use bytes::Bytes;
use highwater_wire::media_type;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::cloud::CONTENT_TYPE;

/// The prefix of every structured-mode content type.
const STRUCTURED: &str = "application/cloudevents";
/// The only supported structured format.
const JSON: &str = "application/cloudevents+json";

/// A CloudEvents content mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode<'a> {
    /// The attributes are headers, and the value is the data.
    Binary,
    /// The value is a JSON envelope.
    Json,
    /// The value is an envelope in an unsupported format, or a batch of envelopes.
    Other(&'a str),
}

/// Determines an event's mode from its content type.
pub(super) fn mode(event: &crate::Event) -> Mode<'_> {
    let Some(content_type) = event.header_str(CONTENT_TYPE) else { return Mode::Binary };
    let media_type = media_type::essence(content_type);
    let has_prefix = |prefix: &str| {
        media_type.get(..prefix.len()).is_some_and(|head| head.eq_ignore_ascii_case(prefix))
    };
    match has_prefix(STRUCTURED) {
        false => Mode::Binary,
        true if media_type.eq_ignore_ascii_case(JSON) => Mode::Json,
        true => Mode::Other(media_type),
    }
}

/// Splits a JSON object into its keys and raw values, so that the data is preserved byte for byte.
fn members(object: &[u8]) -> Result<Vec<(String, &[u8])>, String> {
    let invalid = |error: serde_json::Error| format!("its envelope is not valid JSON: {error}");
    serde_json::from_slice::<IgnoredAny>(object).map_err(invalid)?;
    let skip = |mut rest: &'_ [u8], expected: u8| -> Option<usize> {
        let before = rest.len();
        while let [b' ' | b'\n' | b'\r' | b'\t', tail @ ..] = rest {
            rest = tail;
        }
        (rest.first() == Some(&expected)).then(|| before - rest.len() + 1)
    };
    let mut at = skip(object, b'{').ok_or("its envelope is not a JSON object")?;
    let mut found = Vec::new();
    // The JSON is known to be valid, so each member is followed by a comma or the closing brace.
    while skip(&object[at..], b'}').is_none() {
        at += skip(&object[at..], b',').unwrap_or(0);
        let (key, bytes) = parse_next::<String>(&object[at..]).map_err(invalid)?;
        at += bytes;
        at += skip(&object[at..], b':').unwrap_or(0);
        let (_, bytes) = parse_next::<IgnoredAny>(&object[at..]).map_err(invalid)?;
        found.push((key, object[at..at + bytes].trim_ascii()));
        at += bytes;
    }
    Ok(found)
}

/// Parses the first value in `text`, and returns it with the number of bytes consumed.
fn parse_next<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<(T, usize), serde_json::Error> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<T>();
    let value = values.next().transpose()?;
    let missing = || <serde_json::Error as serde::de::Error>::custom("a value is missing");
    Ok((value.ok_or_else(missing)?, values.byte_offset()))
}

/// Decodes a JSON string, borrowing it if it has no escapes.
fn text(value: &[u8]) -> Option<Cow<'_, str>> {
    match serde_json::from_slice::<&str>(value) {
        Ok(text) => Some(Cow::Borrowed(text)),
        Err(_) => serde_json::from_slice::<String>(value).ok().map(Cow::Owned),
    }
}

/// Returns a string attribute of an envelope.
pub(super) fn attribute<'a>(envelope: &'a Bytes, name: &str) -> Option<Cow<'a, str>> {
    let members = members(envelope).ok()?;
    members.into_iter().find(|(key, _)| key == name).and_then(|(_, value)| text(value))
}

/// Returns an envelope's data, if any, as it would appear in the value in binary mode.
pub(super) fn data(envelope: &Bytes) -> Result<Option<Bytes>, String> {
    let members = members(envelope)?;
    let find = |name: &str| members.iter().find(|(key, _)| key == name).map(|(_, value)| *value);
    if let Some(encoded) = find("data_base64").filter(|encoded| *encoded != b"null") {
        let decoded = text(encoded).and_then(|text| from_base64(&text));
        return decoded.map(Some).ok_or_else(|| "its data_base64 is not valid base64".to_owned());
    }
    // Unlike a null attribute, null data is a payload (JSON format, section 3.1.1).
    let Some(data) = find("data") else { return Ok(None) };
    let is_json = find("datacontenttype").and_then(text).is_none_or(|it| media_type::is_json(&it));
    // JSON data is embedded as is. Other text is embedded as a JSON string.
    match text(data).filter(|_| !is_json) {
        Some(text) => Ok(Some(Bytes::from(text.into_owned()))),
        None => Ok(Some(envelope.slice_ref(data))),
    }
}

/// Decodes base64 (RFC 4648, section 4), ignoring padding and unused trailing bits.
fn from_base64(text: &str) -> Option<Bytes> {
    const LENIENT: GeneralPurpose =
        GeneralPurpose::new(&alphabet::STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));
    LENIENT.decode(text.trim_end_matches('=')).ok().map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_preserved_byte_for_byte() {
        let envelope = Bytes::from_static(
            b" { \"type\" : \"a.b\", \"n\":1.10 ,\"data\" : { \"x\": 12345678901234567890123, \"y\":[1 , \"}\"] } } ",
        );
        assert_eq!(attribute(&envelope, "type").as_deref(), Some("a.b"));
        assert_eq!(attribute(&envelope, "n"), None);
        let data = data(&envelope).unwrap().unwrap();
        assert_eq!(data, &b"{ \"x\": 12345678901234567890123, \"y\":[1 , \"}\"] }"[..]);
    }

    #[test]
    fn text_and_base64_data_are_decoded() {
        let data_of = |text: &'static str| data(&Bytes::from_static(text.as_bytes()));
        let xml = data_of(r#"{"datacontenttype":"text/xml","data":"<much wow=\"xml\"/>"}"#);
        assert_eq!(xml.unwrap().unwrap(), &b"<much wow=\"xml\"/>"[..]);
        assert_eq!(data_of(r#"{"data":"text"}"#).unwrap().unwrap(), &b"\"text\""[..]);
        for (text, bytes) in
            [("", ""), ("Zg==", "f"), ("Zh=", "f"), ("Zm8", "fo"), ("Zm9vYmE=", "fooba")]
        {
            let envelope = format!(r#"{{"data_base64":"{text}"}}"#);
            assert_eq!(data(&envelope.into()).unwrap().unwrap(), bytes.as_bytes());
        }
        for (envelope, expected) in [
            (r#"{"data":null}"#, "null"),
            (r#"{"data":1,"data_base64":null}"#, "1"),
            (r#"{"datacontenttype":"application/x-ndjson","data":"1\n"}"#, "1\n"),
            (r#"{"datacontenttype":"Application/JSON","data":"a"}"#, "\"a\""),
        ] {
            assert_eq!(data_of(envelope).unwrap().unwrap(), expected.as_bytes(), "{envelope}");
        }
        assert_eq!(data_of("{}").unwrap(), None);
        for invalid in [r#"{"data_base64":"Z"}"#, r#"{"data_base64":"Zm 8"}"#, "{", "[]", "1"] {
            assert!(data_of(invalid).is_err(), "{invalid}");
        }
    }
}
