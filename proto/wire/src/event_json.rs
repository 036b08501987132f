//! Parses the JSON form of events, for `produce --input json` and HTTP's `/batch` (ADR 121).
//!
//! The input is whatever Highwater writes: objects in any layout, arrays, pages and server-sent
//! events. Errors name keys but never quote values, which may be confidential.

mod fields;
mod split;
mod warnings;

use serde::{Deserialize, Serialize};

use crate::v1;
use fields::Fields;
use split::Splitter;
pub use warnings::Warning;
use warnings::Warnings;

/// How the field `value` represents a record's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum ValueFormat {
    Json,
    Text,
    Base64,
}

/// The parts for which the user has chosen a schema. They stay JSON, even if they are strings.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChosenSchemas {
    pub key: bool,
    pub value: bool,
}

/// The schema with which `consume --decode` converted a key or value to JSON.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceSchema {
    pub id: i32,
    /// The Protobuf message, unless it is the schema's first.
    pub message: Option<String>,
}

/// Where an event was read, if it has an offset.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Location {
    pub topic: Option<String>,
    pub partition: Option<u32>,
    pub offset: Option<i64>,
}

/// One event of the input.
#[derive(Debug)]
pub struct Event {
    /// The line on which it starts, counted from 1.
    pub line: u64,
    pub record: v1::Record,
    /// The schema with which the caller must encode the key. `None` if the user has chosen one.
    pub key_schema: Option<SourceSchema>,
    /// The schema with which the caller must encode the value. `None` if the user has chosen one.
    pub value_schema: Option<SourceSchema>,
    /// An invalid location is the caller's to report, because `produce` accepts any.
    pub location: Result<Location, Error>,
}

/// Why the input cannot be published from some line on.
#[derive(Debug, thiserror::Error)]
#[error("line {line} {why}")]
pub struct Error {
    pub line: u64,
    pub kind: ErrorKind,
    why: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    Malformed,
    /// The JSON has another form, so the user may have meant it as a value.
    NotAnEvent,
    /// The bytes of `key`, `value` or `headers` cannot be recovered.
    Content(&'static str),
}

/// An incremental parser. It buffers one event or page, so an array may have any length.
#[derive(Debug)]
pub struct Parser {
    chosen: ChosenSchemas,
    input: Splitter,
    /// The remaining events of the current page.
    page: Option<Splitter>,
    warnings: Warnings,
}

impl Parser {
    pub fn new(chosen: ChosenSchemas) -> Self {
        Self { chosen, input: Splitter::new(1), page: None, warnings: Warnings::default() }
    }

    /// Appends input, which may end anywhere.
    pub fn push(&mut self, bytes: &[u8]) {
        self.input.push(bytes);
    }

    /// Marks the end of the input, after which an incomplete event is an error.
    pub fn finish(&mut self) {
        self.input.finish();
    }

    /// Returns the next event, or `None` if the input so far has no further one. An error is final.
    pub fn next_event(&mut self) -> Result<Option<Event>, Error> {
        loop {
            if let Some(page) = &mut self.page
                && let Some(object) = page.next_object()?
            {
                return Fields::parse(object)?.event(self.chosen, &mut self.warnings).map(Some);
            }
            self.page = None;
            let Some(object) = self.input.next_object()? else { return Ok(None) };
            let fields = Fields::parse(object)?;
            let Some(events) = fields.events_of_page()? else {
                return fields.event(self.chosen, &mut self.warnings).map(Some);
            };
            let page = self.page.insert(Splitter::new(object.line_of(events)));
            page.push(events.as_bytes());
            page.finish();
        }
    }

    /// Returns the first warning of each kind about the events so far, in the order of the input.
    pub fn warnings(&self) -> &[Warning] {
        self.warnings.found()
    }

    /// Returns the line from which the input can be read again, starting with the last event or
    /// error. There is none within an array or a page, or after another event on the same line.
    pub fn resume_line(&self) -> Option<u64> {
        self.input.resume_line().filter(|_| self.page.is_none())
    }
}
