//! Converts a body with many events to records.

use std::fmt;

use bytes::Bytes;
use highwater_wire::event_json::{
    self, ChosenSchemas, ErrorKind, Event, Location, Parser, SourceSchema, Warning,
};
use highwater_wire::{media_type, v1};
use serde::de::{Deserializer, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::http_error::HttpError;
use super::json::without_bom;
use crate::service::RecordPart;

/// The parser copies its input, so it gets the body in pieces.
const CHUNK_BYTES: usize = 64 << 10;
/// The most schemas that the decoded events of one request may name.
const SOURCE_SCHEMAS_MAX: usize = 100;
/// The most events in one request. The body's size does not bound the memory of tiny events.
const EVENTS_MAX: usize = 100_000;
/// The names under which NDJSON is known.
const NDJSON_TYPES: [&str; 4] =
    ["application/x-ndjson", "application/ndjson", "application/jsonl", "application/jsonlines"];

/// How a body separates values or CloudEvents. Events in the JSON form may have any layout.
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

/// The events of one request.
#[derive(Debug, Default)]
pub(super) struct Batch {
    /// Each record, with the partition that it asks for.
    pub(super) records: Vec<(Option<u32>, v1::Record)>,
    pub(super) decoded: Vec<DecodedParts>,
    pub(super) warnings: Vec<Warning>,
}

/// The keys or values that `consume --decode` converted to JSON with one schema.
#[derive(Debug)]
pub(super) struct DecodedParts {
    pub(super) part: RecordPart,
    pub(super) schema: SourceSchema,
    /// The indexes of their records, in ascending order.
    pub(super) indexes: Vec<usize>,
}

impl Batch {
    /// Parses a body in which each item is an event's value.
    pub(super) fn of_values(framing: Framing, body: &[u8]) -> Result<Self, HttpError> {
        let records = framing.convert(body, |item| {
            let value = Some(Bytes::copy_from_slice(item.get().as_bytes()));
            Ok((None, v1::Record { value, ..Default::default() }))
        })?;
        Ok(Self { records, ..Self::default() })
    }

    /// Parses events in their JSON form. An error names the index of its event.
    pub(super) fn of_events(
        framing: Framing,
        body: &[u8],
        chosen: ChosenSchemas,
    ) -> Result<Self, HttpError> {
        if framing == Framing::Array && without_bom(body).trim_ascii().is_empty() {
            return Err(HttpError::invalid("body", "is not a JSON array of events"));
        }
        let mut batch = Self::default();
        batch.parse(body, chosen).map_err(|error| error.in_event(batch.records.len()))?;
        Ok(batch)
    }

    fn parse(&mut self, body: &[u8], chosen: ChosenSchemas) -> Result<(), HttpError> {
        let mut parser = Parser::new(chosen);
        for chunk in body.chunks(CHUNK_BYTES).map(Some).chain([None]) {
            match chunk {
                Some(chunk) => parser.push(chunk),
                None => parser.finish(),
            }
            while let Some(event) = parser.next_event().map_err(invalid_event)? {
                self.add(event)?;
            }
        }
        self.warnings = parser.warnings().to_vec();
        Ok(())
    }

    fn add(&mut self, event: Event) -> Result<(), HttpError> {
        if self.records.len() == EVENTS_MAX {
            return Err(HttpError::too_many_events(EVENTS_MAX));
        }
        let Location { topic, partition, offset } = event.location.map_err(invalid_event)?;
        if topic.is_some() && offset.is_none() {
            return Err(HttpError::invalid("topic", "cannot be set per event; the URL selects it"));
        }
        if let Some(schema) = event.key_schema {
            self.add_decoded(RecordPart::Key, schema)?;
        }
        if let Some(schema) = event.value_schema {
            self.add_decoded(RecordPart::Value, schema)?;
        }
        self.records.push((partition.filter(|_| offset.is_none()), event.record));
        Ok(())
    }

    /// Notes that a part of the next record must be encoded with `schema`.
    fn add_decoded(&mut self, part: RecordPart, schema: SourceSchema) -> Result<(), HttpError> {
        let index = self.records.len();
        let is_same = |parts: &DecodedParts| parts.part == part && parts.schema == schema;
        match self.decoded.iter().position(is_same) {
            Some(known) => self.decoded[known].indexes.push(index),
            None if self.decoded.len() == SOURCE_SCHEMAS_MAX => {
                let why = format!("names more than {SOURCE_SCHEMAS_MAX} schemas: split it");
                return Err(HttpError::invalid("body", why));
            }
            None => self.decoded.push(DecodedParts { part, schema, indexes: vec![index] }),
        }
        Ok(())
    }
}

fn invalid_event(error: event_json::Error) -> HttpError {
    match error.kind {
        ErrorKind::Malformed => HttpError::invalid("body", error.to_string()),
        ErrorKind::Content(field) => HttpError::invalid(field, error.to_string()),
        ErrorKind::NotAnEvent => {
            let hint = "if each event is the value itself, add the parameter envelope=false";
            HttpError::invalid("body", format!("{error}; {hint}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(framing: Framing, body: &str) -> Result<Batch, HttpError> {
        Batch::of_events(framing, body.as_bytes(), ChosenSchemas::default())
    }

    fn failed_index(framing: Framing, body: &str) -> serde_json::Value {
        serde_json::to_value(parse(framing, body).unwrap_err()).unwrap()["index"].clone()
    }

    #[test]
    fn partition_of_an_event_that_was_read_is_not_its_destination() {
        let partition = |json: &str| parse(Framing::Lines, json).unwrap().records[0].0;
        assert_eq!(partition(r#"{"value": 1, "partition": 2}"#), Some(2));
        assert_eq!(partition(r#"{"topic": "t", "partition": 2, "offset": 7, "value": 1}"#), None);
    }

    #[test]
    fn error_names_the_first_invalid_event() {
        for invalid in [
            "{}",
            "[1]",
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
        assert!(failed_index(Framing::Array, "").is_null());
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
        let events = r#"{"value":0}"#.repeat(EVENTS_MAX + 1);
        assert_eq!(failed_index(Framing::Lines, &events), EVENTS_MAX);
    }
}
