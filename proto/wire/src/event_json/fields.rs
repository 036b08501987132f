//! Converts one JSON object to an event. Embedded JSON is kept as written, so no number is rounded.

use std::borrow::Cow;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::split::Object;
use super::warnings::{Warning, Warnings};
use super::{ChosenSchemas, Error, ErrorKind, Event, Location, SourceSchema, ValueFormat};
use crate::v1;

/// What queues and their lists add to an event. These are common words, so on an event that was not
/// read from Highwater they are probably the user's data, and must not be dropped.
const LISTING_FIELDS: [&str; 11] = [
    "age_ms",
    "attempts",
    "group",
    "original_offset",
    "original_partition",
    "original_topic",
    "reason",
    "receipt",
    "state",
    "until_ms",
    "worker",
];
/// What the HTTP API's pages have beside their events.
const PAGE_FIELDS: [&str; 9] = [
    "caught_up",
    "expired",
    "held_by",
    "lock_ms",
    "next",
    "partitions_missing",
    "reset",
    "unavailable",
    "waiting",
];
/// Lists cut a key at the last character that ends within 256 bytes, and do not mark it.
const CUT_KEY_BYTES_MIN: usize = 253;
const QUOTED_NAME_CHARS_MAX: usize = 40;

/// A name and its JSON.
type Member<'a> = (Cow<'a, str>, &'a str);

/// An object, sorted into its fields.
pub(super) struct Fields<'a> {
    object: Object<'a>,
    members: Members<'a>,
}

/// The JSON of each known member. If one is repeated, the last counts.
#[derive(Default)]
struct Members<'a> {
    key: Part<'a>,
    value: Part<'a>,
    value_format: Option<&'a str>,
    value_truncated: Option<&'a str>,
    headers: Option<&'a str>,
    timestamp_ms: Option<&'a str>,
    topic: Option<&'a str>,
    partition: Option<&'a str>,
    offset: Option<&'a str>,
    decoded: Option<&'a str>,
    events: Option<&'a str>,
    first_repeated: Option<&'static str>,
    first_of_listing: Option<Member<'a>>,
    first_not_of_event: Option<Member<'a>>,
    first_not_of_page: Option<Member<'a>>,
}

/// The members that describe the key, or the value.
#[derive(Clone, Copy, Default)]
struct Part<'a> {
    json: Option<&'a str>,
    schema_id: Option<&'a str>,
    message: Option<&'a str>,
}

impl<'a> Members<'a> {
    fn add(&mut self, name: Cow<'a, str>, json: &'a str) {
        let is_list = matches!(&*name, "events" | "messages" | "letters") && json.starts_with('[');
        if is_list && self.events.is_none() {
            self.events = Some(json);
        } else if self.first_not_of_page.is_none() && !PAGE_FIELDS.contains(&&*name) {
            self.first_not_of_page = Some((name.clone(), json));
        }
        let mut set = |name: &'static str, member: &mut Option<&'a str>| {
            if member.replace(json).is_some() {
                self.first_repeated.get_or_insert(name);
            }
        };
        match &*name {
            "key" => set("key", &mut self.key.json),
            "key_schema_id" => self.key.schema_id = Some(json),
            "key_message" => self.key.message = Some(json),
            "value" => set("value", &mut self.value.json),
            "value_schema_id" => self.value.schema_id = Some(json),
            "value_message" => self.value.message = Some(json),
            "value_format" => self.value_format = Some(json),
            "value_truncated" => self.value_truncated = Some(json),
            "headers" => set("headers", &mut self.headers),
            "timestamp_ms" => set("timestamp_ms", &mut self.timestamp_ms),
            "topic" => self.topic = Some(json),
            "partition" => self.partition = Some(json),
            "offset" => self.offset = Some(json),
            "decoded" => self.decoded = Some(json),
            "decoded_value" | "delivery_count" => {}
            other if LISTING_FIELDS.contains(&other) => {
                self.first_of_listing.get_or_insert((name, json));
            }
            _ => {
                self.first_not_of_event.get_or_insert((name, json));
            }
        }
    }
}

impl<'a> Fields<'a> {
    pub(super) fn parse(object: Object<'a>) -> Result<Self, Error> {
        let mut members = Members::default();
        let parsed = for_each_child(object.json, |name, json| members.add(name, json));
        parsed.map_err(|error| syntax_error(object, &error))?;
        Ok(Self { object, members })
    }

    /// Returns the array of events, if the object is a page of the HTTP API.
    pub(super) fn events_of_page(&self) -> Result<Option<&'a str>, Error> {
        let events = self.members.events.filter(|_| self.members.value.json.is_none());
        match (events, &self.members.first_not_of_page) {
            (Some(_), Some(member)) => Err(self.unknown(member, "only the list of events")),
            _ => Ok(events),
        }
    }

    pub(super) fn event(
        &self,
        chosen: ChosenSchemas,
        warnings: &mut Warnings,
    ) -> Result<Event, Error> {
        self.check_names()?;
        let members = &self.members;
        let format = self.typed(members.value_format, "value_format", "json, text or base64")?;
        let (key, key_schema) = self.part("key", members.key, None, chosen.key)?;
        let (value, value_schema) = self.part("value", members.value, format, chosen.value)?;
        self.check_complete(key.as_ref())?;
        let milliseconds = "a whole number of milliseconds since 1970";
        let timestamp_ms = self.typed(members.timestamp_ms, "timestamp_ms", milliseconds)?;
        let line = self.object.line;
        let event = Event {
            line,
            record: v1::Record { key, value, headers: self.headers()?, timestamp_ms },
            key_schema,
            value_schema,
            location: self.location(),
        };
        if self.is_preview() {
            warnings.add(Warning::Preview);
        }
        if let Some(name) = members.first_repeated {
            warnings.add(Warning::RepeatedField { line, name });
        }
        warnings.check(&event);
        Ok(event)
    }

    fn is_preview(&self) -> bool {
        self.members.value_truncated.is_some()
    }

    fn check_names(&self) -> Result<(), Error> {
        let members = &self.members;
        let was_read = members.offset.is_some() || self.is_preview();
        let misplaced = members.first_of_listing.as_ref().filter(|_| !was_read);
        let (kind, why) = match members.first_not_of_event.as_ref().or(misplaced) {
            Some(_) if member(self.object.json, "specversion").is_some() => (
                ErrorKind::Malformed,
                "has a CloudEvent: post it to /v1/topics/TOPIC/events, or read without format=cloudevents",
            ),
            Some(other) => return Err(self.unknown(other, "key, value, headers or timestamp_ms")),
            None if members.value.json.is_some() => return Ok(()),
            // A forgotten value must not delete a key.
            None => (
                ErrorKind::NotAnEvent,
                r#"has no "value"; to delete its key from a compacted topic, write "value": null"#,
            ),
        };
        Err(Error { line: self.object.line, kind, why: why.to_owned() })
    }

    /// Rejects a list's entry that has only the beginning of its event.
    fn check_complete(&self, key: Option<&Bytes>) -> Result<(), Error> {
        let Some(flag) = self.members.value_truncated else { return Ok(()) };
        let (name, what) = if self.typed(Some(flag), "value_truncated", "a Boolean")? == Some(true)
        {
            ("value", "a truncated value")
        } else if key.is_some_and(|key| key.len() >= CUT_KEY_BYTES_MIN) {
            ("key", "a key that may be truncated")
        } else {
            return Ok(());
        };
        let why = format!("has {what}, from a list: read the whole event from its topic");
        Err(self.error(flag, ErrorKind::Content(name), why))
    }

    /// Returns the bytes of the key or value, and the schema that they were decoded with.
    fn part(
        &self,
        name: &'static str,
        part: Part<'a>,
        format: Option<ValueFormat>,
        has_chosen_schema: bool,
    ) -> Result<(Option<Bytes>, Option<SourceSchema>), Error> {
        let Some(json) = part.json else { return Ok((None, None)) };
        if has_chosen_schema {
            self.check_not_encoded(name, json)?;
            // A list has decoded data inside a string.
            let is_quoted = self.is_preview() && matches!(json.get(..2), Some("\"{" | "\"["));
            let implied = if is_quoted { ValueFormat::Text } else { ValueFormat::Json };
            let format = format.or((json != "null").then_some(implied));
            return Ok((self.bytes(name, json, format)?, None));
        }
        let Some(id) = self.typed(part.schema_id, "schema ID", "a whole number")? else {
            return Ok((self.bytes(name, json, format)?, None));
        };
        let message = self.typed(part.message, "Protobuf message", "a name")?;
        let bytes = self.bytes(name, json, format.or(Some(ValueFormat::Json)))?;
        Ok((bytes, Some(SourceSchema { id, message })))
    }

    /// Rejects stored bytes that have a schema, unless the user has put JSON in their place.
    fn check_not_encoded(&self, name: &'static str, json: &'a str) -> Result<(), Error> {
        let Some(decoded) = self.members.decoded.map(str::as_bytes) else { return Ok(()) };
        let has_schema = member(decoded, &format!("{name}_schema_id")).is_some();
        let is_bytes = json.starts_with('"') || as_base64(json).is_some();
        if has_schema && is_bytes && member(decoded, name) != Some(json) {
            let why =
                format!("has a {name} that is already encoded: do not choose a {name} schema");
            return Err(self.error(json, ErrorKind::Content(name), why));
        }
        Ok(())
    }

    /// Converts JSON to bytes. Without a `format`, its type decides, and `null` is absent.
    fn bytes(
        &self,
        name: &'static str,
        json: &'a str,
        format: Option<ValueFormat>,
    ) -> Result<Option<Bytes>, Error> {
        let base64 = as_base64(json);
        let format = match format {
            Some(format) => format,
            None if json == "null" => return Ok(None),
            None if json.starts_with('"') => ValueFormat::Text,
            None if base64.is_some() => ValueFormat::Base64,
            None => ValueFormat::Json,
        };
        let (bytes, expected) = match format {
            ValueFormat::Json => return Ok(Some(Bytes::copy_from_slice(json.as_bytes()))),
            ValueFormat::Text => {
                (serde_json::from_str(json).ok().map(String::into_bytes), "a valid Unicode string")
            }
            ValueFormat::Base64 => (
                base64.and_then(|text| STANDARD.decode(text).ok()),
                r#"{"base64": "..."} with valid base64"#,
            ),
        };
        let Some(bytes) = bytes else {
            let why = format!("has invalid data in \"{name}\": expected {expected}");
            return Err(self.error(json, ErrorKind::Content(name), why));
        };
        Ok(Some(bytes.into()))
    }

    fn headers(&self) -> Result<Vec<v1::Header>, Error> {
        let mut headers = Vec::new();
        let Some(all) = self.members.headers.filter(|json| *json != "null") else {
            return Ok(headers);
        };
        let invalid = |json: &'a str| {
            let why = r#"has invalid headers: write {"NAME": "text"} or [{"key": "NAME", "value": "text"}]"#;
            self.error(json, ErrorKind::Malformed, why.to_owned())
        };
        let convert = |name: Cow<'a, str>, json: &'a str| -> Result<v1::Header, Error> {
            let (key, value) = if all.starts_with('[') {
                listed_header(json).ok_or_else(|| invalid(json))?
            } else {
                (name.into_owned(), Some(json))
            };
            let value = value.map(|json| self.bytes("headers", json, None)).transpose()?;
            Ok(v1::Header { key, value: value.flatten() })
        };
        let mut outcome: Result<(), Error> = Ok(());
        let parsed = for_each_child(all.as_bytes(), |name, json| {
            if outcome.is_ok() {
                outcome = convert(name, json).map(|header| headers.push(header));
            }
        });
        parsed.map_err(|_| invalid(all))?;
        outcome.map(|()| headers)
    }

    fn location(&self) -> Result<Location, Error> {
        Ok(Location {
            topic: self.typed(self.members.topic, "topic", "a string")?,
            partition: self.typed(self.members.partition, "partition", "a number from 0")?,
            offset: self.typed(self.members.offset, "offset", "a whole number")?,
        })
    }

    /// Parses a member for which `null` is the same as its absence.
    fn typed<T: DeserializeOwned>(
        &self,
        json: Option<&'a str>,
        name: &str,
        expected: &str,
    ) -> Result<Option<T>, Error> {
        let Some(json) = json else { return Ok(None) };
        serde_json::from_str(json).map_err(|_| {
            let why = format!("has an invalid {name}: expected {expected}");
            self.error(json, ErrorKind::Malformed, why)
        })
    }

    fn unknown(&self, (name, json): &Member<'a>, expected: &str) -> Error {
        let name: String = name.chars().take(QUOTED_NAME_CHARS_MAX).collect();
        let why = format!("has the unknown field '{}': expected {expected}", name.escape_debug());
        self.error(json, ErrorKind::NotAnEvent, why)
    }

    fn error(&self, json: &str, kind: ErrorKind, why: String) -> Error {
        Error { line: self.object.line_of(json), kind, why }
    }
}

fn syntax_error(object: Object<'_>, error: &serde_json::Error) -> Error {
    let kind = ErrorKind::Malformed;
    if error.is_eof() {
        let why = "is not valid JSON: its object lacks a closing quote or bracket".to_owned();
        return Error { line: object.line, kind, why };
    }
    let why = if std::str::from_utf8(object.json).is_ok() {
        // The position in the message is relative to the object.
        let position = format!(" at line {} column {}", error.line(), error.column());
        format!("is not valid JSON: {}", error.to_string().trim_end_matches(&position))
    } else {
        "is not UTF-8: save the file as UTF-8".to_owned()
    };
    Error { line: object.line + error.line().saturating_sub(1) as u64, kind, why }
}

/// Parses `{"key": NAME, "value": JSON}`, in which the value is optional, or `[NAME, JSON]`.
fn listed_header(json: &str) -> Option<(String, Option<&str>)> {
    if json.starts_with('[') {
        let (key, value): (String, &RawValue) = serde_json::from_str(json).ok()?;
        return Some((key, Some(value.get())));
    }
    let (mut key, mut value, mut is_valid) = (None, None, true);
    let parsed = for_each_child(json.as_bytes(), |name, json| match &*name {
        "key" => key = Some(json),
        "value" => value = Some(json),
        _ => is_valid = false,
    });
    let key = key.filter(|_| is_valid && parsed.is_ok())?;
    Some((serde_json::from_str(key).ok()?, value))
}

fn as_base64(json: &str) -> Option<String> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Binary {
        base64: String,
    }

    let binary = json.starts_with('{').then(|| serde_json::from_str::<Binary>(json).ok());
    binary.flatten().map(|binary| binary.base64)
}

fn member<'a>(object: &'a [u8], wanted: &str) -> Option<&'a str> {
    let mut found = None;
    let parsed = for_each_child(object, |name, json| {
        if name == wanted {
            found = Some(json);
        }
    });
    parsed.ok().and(found)
}

/// Visits an object's members in their order, or an array's elements, whose names are empty.
fn for_each_child<'a>(
    json: &'a [u8],
    visit: impl FnMut(Cow<'a, str>, &'a str),
) -> serde_json::Result<()> {
    #[derive(Deserialize)]
    struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

    struct Children<F>(F);

    impl<'de, F: FnMut(Cow<'de, str>, &'de str)> Visitor<'de> for Children<F> {
        type Value = ();

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an object or an array")
        }

        fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
            while let Some((name, json)) = map.next_entry::<Name<'de>, &'de RawValue>()? {
                (self.0)(name.0, json.get());
            }
            Ok(())
        }

        fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
            while let Some(json) = list.next_element::<&'de RawValue>()? {
                (self.0)(Cow::Borrowed(""), json.get());
            }
            Ok(())
        }
    }

    let mut deserializer = serde_json::Deserializer::from_slice(json);
    deserializer.deserialize_any(Children(visit))?;
    deserializer.end()
}
