//! Turns standard input, in any of its formats, into a stream of records.
//!
//! Errors never quote the input, apart from the names of fields and columns.

use std::fmt;

use futures::stream::{self, LocalBoxStream, StreamExt};
use highwater_client::event_json::SourceSchema;
use highwater_client::{Header, Record, TopicDescription};
use tokio::io::BufReader;

use super::csv::CsvReader;
use super::encoding::Encoders;
use super::json::JsonReader;
use super::lines::LineReader;
use super::preview::TopicLimits;
use super::whole::WholeReader;
use crate::args::{CsvArgs, Input, Produce};
use crate::backup::manifest::is_compacted;
use crate::failure::Failure;
use crate::output::count;

/// The records to publish. The stream ends after its first error.
pub(super) type Records<'a> = LocalBoxStream<'a, (InputPosition, Result<Record, Failure>)>;

/// A parser of one input format.
pub(super) trait Reader {
    async fn next(&mut self) -> Result<Option<Entry>, Failure>;

    /// Returns the line of the last entry or error, and how to resume there.
    fn position(&self) -> (u64, Resume);
}

/// A record whose JSON is not encoded yet, and the schemas that the input names for it.
pub(super) struct Entry {
    pub(super) record: Record,
    pub(super) key_schema: Option<SourceSchema>,
    pub(super) value_schema: Option<SourceSchema>,
}

impl From<Record> for Entry {
    fn from(record: Record) -> Self {
        Self { record, key_schema: None, value_schema: None }
    }
}

/// Where a record starts in the input.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct InputPosition {
    /// The number of earlier records.
    pub(super) index: u64,
    pub(super) line: u64,
    resume: Resume,
}

/// What the user must remove from the input, so that it starts with a given record.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Resume {
    #[default]
    Lines,
    /// The same, but `tail` would split a character and remove the byte order mark.
    Utf16Lines,
    /// The earlier lines, except for the header.
    Rows,
    /// The earlier elements of an array.
    Events,
}

impl Resume {
    pub(super) fn lines(is_utf16: bool) -> Self {
        if is_utf16 { Self::Utf16Lines } else { Self::Lines }
    }
}

impl InputPosition {
    /// Explains how to continue here, once all earlier records are `done`.
    pub(super) fn resume_hint(self, done: &str) -> String {
        let Self { index, line, resume } = self;
        match resume {
            Resume::Lines => {
                format!("all earlier lines were {done}: resume with 'tail -n +{line} FILE'")
            }
            Resume::Utf16Lines => format!(
                "all earlier lines were {done}: resume with 'iconv -f UTF-16 -t UTF-8 FILE | tail -n +{line}'"
            ),
            Resume::Rows => format!(
                "all earlier rows were {done}: resume with the header and the rows from line {line} on"
            ),
            Resume::Events => {
                format!("all earlier events were {done}: resume after {}", count(index, "event"))
            }
        }
    }
}

impl fmt::Display for InputPosition {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "line {}", self.line)
    }
}

/// Rejects options that do not apply to the input's format.
pub(super) fn check_options(produce: &Produce) -> Result<(), Failure> {
    if produce.input != Input::Csv && produce.csv != CsvArgs::default() {
        return Err(Failure::usage(
            "the options for columns, separators and header rows need --input csv",
        ));
    }
    if produce.key_separator.as_deref() == Some("") {
        return Err(Failure::usage("--key-separator is empty"));
    }
    let has_key = produce.key.is_some() || produce.key_separator.is_some();
    let hint = match produce.input {
        Input::Json if has_key => r#"give each event a "key""#,
        Input::Whole if produce.key_separator.is_some() => {
            return Err(Failure::usage("--key-separator cannot be used with --input whole")
                .hint("use --key"));
        }
        Input::Csv if has_key => "name the key's column with --key-column NAME",
        _ => return Ok(()),
    };
    Err(Failure::usage("--key and --key-separator cannot be used with this --input").hint(hint))
}

/// Reads standard input.
pub(super) fn read<'a>(
    produce: &'a Produce,
    encoders: Encoders,
    topic: &TopicDescription,
) -> Records<'a> {
    let stdin = BufReader::with_capacity(1 << 16, tokio::io::stdin());
    let headers = produce.headers.iter().map(|(key, value)| Header::new(key, value.clone()));
    let pipeline = Pipeline {
        headers: headers.collect(),
        encoders,
        needs_keys: is_compacted(&topic.config),
        dry_run: produce.dry_run.then(|| TopicLimits::new(topic, produce.partition)),
        index: 0,
    };
    let encoders = &pipeline.encoders;
    match produce.input {
        Input::Lines => records(LineReader::new(stdin, produce), pipeline),
        Input::Whole => records(WholeReader::new(stdin, produce), pipeline),
        Input::Json => records(JsonReader::new(stdin, encoders.chosen()), pipeline),
        Input::Csv => {
            records(CsvReader::new(stdin, &produce.csv, encoders.value.clone()), pipeline)
        }
    }
}

fn records<'a>(reader: impl Reader + 'a, pipeline: Pipeline) -> Records<'a> {
    // The stream holds the unfinished read, so a caller may cancel `next` without losing input.
    let records = stream::unfold(Some(Box::new((reader, pipeline))), |state| async move {
        let mut state = state?;
        let (reader, pipeline) = &mut *state;
        let (position, record) = pipeline.next(reader).await?;
        let rest = record.is_ok().then_some(state);
        Some(((position, record), rest))
    });
    records.fuse().boxed_local()
}

/// The steps that all formats share.
struct Pipeline {
    /// Added to every record.
    headers: Vec<Header>,
    encoders: Encoders,
    needs_keys: bool,
    /// A dry run checks each encoded record against these, and returns its readable form.
    dry_run: Option<TopicLimits>,
    index: u64,
}

impl Pipeline {
    async fn next(
        &mut self,
        reader: &mut impl Reader,
    ) -> Option<(InputPosition, Result<Record, Failure>)> {
        let entry = reader.next().await.transpose()?;
        let (line, resume) = reader.position();
        let position = InputPosition { index: self.index, line, resume };
        self.index += 1;
        let record = match entry {
            // The broker would reject its whole batch, after accepting later ones.
            Ok(entry) if self.needs_keys && entry.record.key.is_none() => Err(Failure::error(
                format!("line {line} has no key, which a compacted topic requires"),
            )),
            Ok(mut entry) => {
                entry.record.headers.extend_from_slice(&self.headers);
                let dry_run = self.dry_run.map(|limits| (limits, entry.record.clone()));
                self.encoders.encode(line, entry).await.and_then(|encoded| match dry_run {
                    Some((limits, readable)) => limits.check(position, &encoded).map(|()| readable),
                    None => Ok(encoded),
                })
            }
            Err(failure) => Err(failure),
        };
        Some((position, record))
    }
}
