//! `produce --input lines`: each line is a value, or a key and a value.

use bytes::Bytes;
use highwater_client::Record;
use highwater_client::event_json::{ChosenSchemas, Parser};
use tokio::io::{BufReader, Stdin};

use super::records::{Entry, Reader, Resume};
use crate::args::Produce;
use crate::failure::Failure;
use crate::input::Lines;
use crate::output::{count, notice};

pub(super) struct LineReader {
    lines: Lines<BufReader<Stdin>>,
    key: Option<Bytes>,
    separator: Option<String>,
    /// Otherwise, an empty line is an empty value.
    skips_blank_lines: bool,
    /// The first blank line in key-value input. If a record follows, it suggests missing data.
    blank_line: Option<u64>,
    /// Binary data, or text in another encoding.
    non_utf8_lines: u64,
}

impl LineReader {
    pub(super) fn new(stdin: BufReader<Stdin>, produce: &Produce) -> Self {
        let separator = produce.key_separator.as_ref().map(|text| text.replace("\\t", "\t"));
        Self {
            lines: Lines::new(stdin),
            key: produce.key.clone().map(Bytes::from),
            skips_blank_lines: separator.is_some() || produce.encoding.value_schema.is_some(),
            separator,
            blank_line: None,
            non_utf8_lines: 0,
        }
    }

    fn record(&self, line: Bytes) -> Result<Record, Failure> {
        if let Some(blank) = self.blank_line {
            return Err(Failure::usage(format!("line {blank} is empty")));
        }
        let Some(separator) = &self.separator else {
            return Ok(Record { key: self.key.clone(), ..Record::new(line) });
        };
        split(&line, separator).ok_or_else(|| {
            Failure::usage(format!(
                "line {} does not contain the key separator '{}'",
                self.lines.number(),
                separator.escape_default()
            ))
        })
    }

    /// Reports signs that the input was not the text that the user intended.
    fn warn_about_input(&self) {
        if self.non_utf8_lines > 0 {
            notice(&format!(
                "{} not in UTF-8, published as raw bytes: if the input is text, save it as UTF-8",
                count(self.non_utf8_lines, "line")
            ));
        }
        if self.lines.has_cr_line_endings() {
            notice(
                "the input has carriage returns and no line feed, so it is one event: if they are line endings, pipe it through tr '\\r' '\\n'",
            );
        }
        if self.lines.embedded_boms() > 0 {
            notice(&format!(
                "{} after the first started with a byte order mark, which was kept in the event: the input may be several concatenated files",
                count(self.lines.embedded_boms(), "line")
            ));
        }
    }
}

impl Reader for LineReader {
    async fn next(&mut self) -> Result<Option<Entry>, Failure> {
        loop {
            let line = self.lines.next().await;
            let number = self.lines.number();
            let line =
                line.map_err(|error| Failure::from(error).context(&format!("line {number}")));
            let Some(line) = line? else {
                self.warn_about_input();
                return Ok(None);
            };
            if number == 1 && is_exported_event(&line) {
                notice(
                    "warning: line 1 is an exported event, but is published as a value; to copy events, use --input json",
                );
            }
            if number == 1 && matches!(line.trim_ascii(), b"{" | b"[") {
                notice(
                    "warning: the input looks like indented JSON, but each line becomes an event; --input whole publishes it as one",
                );
            }
            if !self.skips_blank_lines || !line.trim_ascii().is_empty() {
                // UTF-16 and UTF-32 are often valid UTF-8, but text has no zero bytes.
                let is_text = std::str::from_utf8(&line).is_ok() && !line.contains(&0);
                self.non_utf8_lines += u64::from(!is_text);
                let record = self.record(line.into()).inspect_err(|_| self.warn_about_input())?;
                return Ok(Some(record.into()));
            }
            if self.separator.is_some() {
                self.blank_line.get_or_insert(number);
            }
        }
    }

    fn position(&self) -> (u64, Resume) {
        (self.blank_line.unwrap_or(self.lines.number()), Resume::lines(self.lines.is_utf16()))
    }
}

fn is_exported_event(line: &[u8]) -> bool {
    let mut parser = Parser::new(ChosenSchemas::default());
    parser.push(line);
    let location = parser.next_event().ok().flatten().and_then(|event| event.location.ok());
    location.is_some_and(|location| location.topic.is_some() && location.offset.is_some())
}

fn split(line: &Bytes, separator: &str) -> Option<Record> {
    let at = line.windows(separator.len()).position(|window| window == separator.as_bytes())?;
    Some(Record::new(line.slice(at + separator.len()..)).with_key(line.slice(..at)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_split_at_the_first_separator() {
        assert_eq!(split(&Bytes::from("k::v::w"), "::"), Some(Record::from(("k", "v::w"))));
        assert_eq!(split(&Bytes::from("k:v"), "::"), None);
    }
}
