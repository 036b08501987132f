//! Finds the objects in a sequence of objects, arrays of objects and server-sent events.
//!
//! `serde_json` cannot suspend in the middle of a value, so this finds where each object ends and
//! leaves the validation of its contents to `serde_json`.

use super::{Error, ErrorKind};
use crate::batch::LARGE_RECORD_BYTES_MAX;

/// The largest event as JSON, in which an escaped byte takes up to six.
const OBJECT_BYTES_MAX: usize = 6 * LARGE_RECORD_BYTES_MAX + (1 << 20);

/// What may stand between events: a byte order mark, and the fields of server-sent events. The data
/// of `held` and `reset` describes the stream.
const PREFIXES: [(&str, Skip); 8] = [
    ("\u{feff}", Skip::Prefix),
    ("data:", Skip::Prefix),
    (":", Skip::Line),
    ("id:", Skip::Line),
    ("retry:", Skip::Line),
    ("event: held", Skip::NextObject),
    ("event: reset", Skip::NextObject),
    ("event: problem", Skip::Never),
];

#[derive(Clone, Copy)]
enum Skip {
    Prefix,
    Line,
    NextObject,
    Never,
}

/// Text that starts with `{`. It is not known to be valid JSON.
#[derive(Clone, Copy)]
pub(super) struct Object<'a> {
    pub(super) line: u64,
    pub(super) json: &'a [u8],
}

impl Object<'_> {
    /// Returns the line on which `part`, a slice of this object, starts.
    pub(super) fn line_of(self, part: &str) -> u64 {
        let before = &self.json[..part.as_ptr().addr() - self.json.as_ptr().addr()];
        self.line + before.iter().filter(|byte| **byte == b'\n').count() as u64
    }
}

/// The position between two objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    TopLevel,
    SkippedLine,
    ArrayStart,
    AfterElement,
    AfterComma,
}

#[derive(Debug)]
pub(super) struct Splitter {
    buffer: Vec<u8>,
    /// The first byte of `buffer` that is not consumed, and its line.
    start: usize,
    line: u64,
    state: State,
    /// Set while the object at `start` is incomplete.
    scan: Option<Scan>,
    skips_next_object: bool,
    is_finished: bool,
    /// The line on which the last object or array ended.
    used_line: u64,
    resume_line: Option<u64>,
}

impl Splitter {
    pub(super) fn new(line: u64) -> Self {
        Self {
            buffer: Vec::new(),
            start: 0,
            line,
            state: State::TopLevel,
            scan: None,
            skips_next_object: false,
            is_finished: false,
            used_line: 0,
            resume_line: None,
        }
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        debug_assert!(!self.is_finished);
        self.buffer.drain(..self.start);
        self.start = 0;
        self.buffer.extend_from_slice(bytes);
    }

    pub(super) fn finish(&mut self) {
        self.is_finished = true;
    }

    pub(super) fn resume_line(&self) -> Option<u64> {
        self.resume_line
    }

    pub(super) fn next_object(&mut self) -> Result<Option<Object<'_>>, Error> {
        while self.scan.is_some() || self.skip_to_object()? {
            let mut scan = self.scan.take().unwrap_or_default();
            let has_ended = scan.advance(&self.buffer[self.start..]);
            if scan.bytes > OBJECT_BYTES_MAX {
                let why = format!("starts an object of more than {OBJECT_BYTES_MAX} bytes");
                return Err(self.malformed(&why));
            }
            if !has_ended && !self.is_finished {
                self.scan = Some(scan);
                break;
            }
            let (start, line) = (self.start, self.line);
            self.start += scan.bytes;
            self.line += scan.line_feeds;
            self.used_line = self.line;
            if self.state != State::TopLevel {
                self.state = State::AfterElement;
            }
            if !std::mem::take(&mut self.skips_next_object) {
                return Ok(Some(Object { line, json: &self.buffer[start..self.start] }));
            }
        }
        Ok(None)
    }

    /// Consumes what precedes the next object, and returns whether one has started.
    fn skip_to_object(&mut self) -> Result<bool, Error> {
        while let Some(&byte) = self.buffer.get(self.start) {
            let is_resumable = self.state == State::TopLevel && self.line > self.used_line;
            self.resume_line = is_resumable.then_some(self.line);
            self.state = match (self.state, byte) {
                (State::SkippedLine, b'\n') => State::TopLevel,
                (State::SkippedLine, _) => State::SkippedLine,
                (state, _) if byte.is_ascii_whitespace() => state,
                (State::TopLevel | State::ArrayStart | State::AfterComma, b'{') => return Ok(true),
                (State::TopLevel, b'[') => State::ArrayStart,
                (State::ArrayStart | State::AfterElement, b']') => {
                    self.used_line = self.line;
                    State::TopLevel
                }
                (State::AfterElement, b',') => State::AfterComma,
                (State::AfterElement, _) => {
                    return Err(self.malformed("is not valid JSON: expected `,` or `]`"));
                }
                (State::AfterComma, b']') | (_, b',') => {
                    return Err(self.malformed("is not valid JSON: a comma is left over"));
                }
                (State::ArrayStart | State::AfterComma, _) => return Err(self.not_an_object()),
                (State::TopLevel, 0xfe | 0xff) => {
                    return Err(self.malformed("is not UTF-8: save the file as UTF-8"));
                }
                (State::TopLevel, _) => {
                    if self.skip_prefix()? {
                        continue;
                    }
                    return Ok(false);
                }
            };
            self.start += 1;
            self.line += u64::from(byte == b'\n');
        }
        if self.is_finished && !matches!(self.state, State::TopLevel | State::SkippedLine) {
            return Err(self.malformed("ends the input before its array is closed"));
        }
        Ok(false)
    }

    /// Consumes one of [`PREFIXES`]. Returns false if that needs more input.
    fn skip_prefix(&mut self) -> Result<bool, Error> {
        let rest = &self.buffer[self.start..];
        let found = PREFIXES.into_iter().find(|(prefix, _)| rest.starts_with(prefix.as_bytes()));
        let Some((prefix, skip)) = found else {
            let is_cut = PREFIXES.iter().any(|(prefix, _)| prefix.as_bytes().starts_with(rest));
            return if is_cut && !self.is_finished { Ok(false) } else { Err(self.not_an_object()) };
        };
        match skip {
            Skip::Prefix => {}
            Skip::Line => self.state = State::SkippedLine,
            Skip::NextObject => self.skips_next_object = true,
            Skip::Never => return Err(self.malformed("reports that the stream has failed")),
        }
        self.start += prefix.len();
        Ok(true)
    }

    fn malformed(&self, why: &str) -> Error {
        Error { line: self.line, kind: ErrorKind::Malformed, why: why.to_owned() }
    }

    fn not_an_object(&self) -> Error {
        let why = r#"is not a JSON object such as {"key": "a", "value": "text"}"#.to_owned();
        Error { line: self.line, kind: ErrorKind::NotAnEvent, why }
    }
}

/// The progress of the search for an object's end.
#[derive(Debug, Default)]
struct Scan {
    bytes: usize,
    line_feeds: u64,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// Whether a value has just ended, so that no object can start here.
    follows_value: bool,
}

impl Scan {
    /// Continues through `object`, and returns whether it has ended. It also ends where a quote or
    /// brace is evidently missing, so that one broken line does not swallow the rest of a stream.
    fn advance(&mut self, object: &[u8]) -> bool {
        for &byte in &object[self.bytes..] {
            if self.is_in_string {
                match byte {
                    b'\n' => return true,
                    _ if self.is_escaped => self.is_escaped = false,
                    b'\\' => self.is_escaped = true,
                    b'"' => self.is_in_string = false,
                    _ => {}
                }
            } else {
                match byte {
                    b'{' if self.follows_value => return true,
                    b'{' | b'[' => self.depth += 1,
                    b'}' | b']' => self.depth -= 1,
                    b'"' => self.is_in_string = true,
                    b'\n' => self.line_feeds += 1,
                    _ => {}
                }
                if !byte.is_ascii_whitespace() {
                    self.follows_value = !matches!(byte, b':' | b',' | b'[');
                }
            }
            self.bytes += 1;
            if self.depth == 0 {
                return true;
            }
        }
        false
    }
}
