//! `produce --input json`: feeds the parser that the HTTP API also uses.

use highwater_client::event_json::{self, ChosenSchemas, ErrorKind, Event, Parser};
use highwater_client::{Header, Record};
use tokio::io::{BufReader, Stdin};

use super::records::{Entry, Reader, Resume};
use crate::failure::Failure;
use crate::input::Chunks;
use crate::output::notice;

const DESTINATION_WARNING: &str =
    r#""topic" and "partition" in the input are ignored: the command line and the key choose them"#;

pub(super) struct JsonReader {
    chunks: Chunks<BufReader<Stdin>>,
    parser: Parser,
    is_end: bool,
    has_events: bool,
    position: (u64, Resume),
    /// How many of the parser's warnings have been printed.
    printed_warnings: usize,
    has_warned_of_destination: bool,
}

impl JsonReader {
    pub(super) fn new(stdin: BufReader<Stdin>, chosen: ChosenSchemas) -> Self {
        Self {
            chunks: Chunks::new(stdin),
            parser: Parser::new(chosen),
            is_end: false,
            has_events: false,
            position: (1, Resume::Events),
            printed_warnings: 0,
            has_warned_of_destination: false,
        }
    }

    fn entry(&mut self, event: Event) -> Entry {
        let Event { line, record, key_schema, value_schema, location } = event;
        self.move_to(line);
        self.has_events = true;
        for warning in &self.parser.warnings()[self.printed_warnings..] {
            notice(&format!("warning: {warning}"));
            self.printed_warnings += 1;
        }
        let location = location.unwrap_or_default();
        let names_destination =
            location.offset.is_none() && (location.topic.is_some() || location.partition.is_some());
        if names_destination && !self.has_warned_of_destination {
            self.has_warned_of_destination = true;
            notice(&format!("warning: {DESTINATION_WARNING}"));
        }
        let headers = record.headers.into_iter();
        let record = Record {
            key: record.key,
            value: record.value,
            headers: headers
                .map(|header| Header { key: header.key, value: header.value })
                .collect(),
            timestamp_ms: record.timestamp_ms,
            partition: None,
        };
        Entry { record, key_schema, value_schema }
    }

    fn failure(&mut self, error: &event_json::Error) -> Failure {
        self.move_to(error.line);
        let failure = Failure::usage(error.to_string());
        if self.has_events || error.kind != ErrorKind::NotAnEvent {
            return failure;
        }
        failure.hint("if the JSON is the value itself, put each on one line and omit --input json")
    }

    fn move_to(&mut self, line: u64) {
        self.position = match self.parser.resume_line() {
            Some(start) => (start, Resume::lines(self.chunks.is_utf16())),
            None => (line, Resume::Events),
        };
    }
}

impl Reader for JsonReader {
    async fn next(&mut self) -> Result<Option<Entry>, Failure> {
        loop {
            match self.parser.next_event() {
                Ok(Some(event)) => return Ok(Some(self.entry(event))),
                Ok(None) if self.is_end => return Ok(None),
                Ok(None) => {}
                Err(error) => return Err(self.failure(&error)),
            }
            match self.chunks.next().await {
                Ok(Some(chunk)) => self.parser.push(&chunk),
                Ok(None) => {
                    self.is_end = true;
                    self.parser.finish();
                }
                Err(error) => {
                    // The line is still that of the last event, which must not be published twice.
                    self.position.1 = Resume::Events;
                    return Err(Failure::from(error).context("standard input"));
                }
            }
        }
    }

    fn position(&self) -> (u64, Resume) {
        self.position
    }
}
