//! `consume`: prints the records of topics up to an end, or follows them. `queue` takes the messages
//! of a queue instead.
//!
//! Reconnecting is left to the client library.

pub(super) mod blocked;
mod decode;
mod deletion;
mod group;
mod group_end;
mod merge;
mod queue;
mod range;
mod search;
mod table;
mod topics;

use std::collections::HashSet;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_client::{Event, Isolation, Start, escape, reason};
use serde::Serialize;

use self::blocked::Watcher;
use self::decode::DecodedRecord;
use self::table::EventTable;
use super::Session;
use super::diagnosis::diagnose_outage;
use super::offsets::report_future_time;
use crate::args::{Consume, PositionOrFormat};
use crate::failure::Failure;
use crate::output::{Format, notice, quiet_on_broken_pipe};
use crate::position::Position;
use crate::template::Template;
use crate::views::RecordView;

/// How records are printed.
#[derive(Debug)]
enum Style {
    Template(Template),
    Table(EventTable),
    Json,
    Yaml,
}

impl Style {
    /// Writes a table's heading, after which no row is buffered.
    fn start_streaming(&mut self, out: &mut impl Write) -> Result<(), Failure> {
        let Self::Table(table) = self else { return Ok(()) };
        quiet_on_broken_pipe(table.start_streaming(out))
    }

    /// Writes everything that is still buffered.
    fn finish(&mut self, out: &mut impl Write) -> Result<(), Failure> {
        if let Self::Table(table) = self {
            quiet_on_broken_pipe(table.flush(out))?;
        }
        quiet_on_broken_pipe(out.flush())
    }
}

static HAS_MISSED_EVENTS: AtomicBool = AtomicBool::new(false);

pub(crate) async fn run(session: &Session, mut consume: Consume) -> Result<(), Failure> {
    let mut seen = HashSet::new();
    consume.topics.retain(|topic| seen.insert(topic.clone()));
    let (position, format) = split_output_option(&consume.position_or_format)?;
    let position = start_position(&consume, position)?;
    if let Position::TimeMs(time_ms) = position {
        report_future_time(Start::Timestamp(time_ms));
    }
    let style = &mut style(format.or(session.output()), &consume)?;
    let (client, consume) = (&session.connect().await?, &consume);
    let admin = client.admin();
    let watcher = &Watcher::new(&admin, consume);
    let reading = async {
        match &consume.group {
            _ if consume.topics.is_empty() => queue::run(session, client, consume, style).await,
            None => topics::run(session, client, consume, position, style).await,
            Some(group) => {
                group::run(session, client, consume, group, position, style, watcher).await
            }
        }
    };
    let is_named = consume.group.is_some() || consume.topics.is_empty();
    match watcher.watch_during(Box::pin(reading)).await {
        Err(failure) => Err(diagnose_outage(client, failure).await),
        Ok(()) if is_named && HAS_MISSED_EVENTS.load(Ordering::Relaxed) => {
            Err(Failure::from_reason(
                reason::EVENTS_MISSED,
                "some events were deleted or lost before they were read".to_owned(),
            ))
        }
        Ok(()) => Ok(()),
    }
}

/// Makes the read of a group or a queue fail once it has printed the remaining events, because a script
/// sees no warning. Any other read prints what the topic has, and would fail every time.
pub(super) fn note_missed_events() {
    HAS_MISSED_EVENTS.store(true, Ordering::Relaxed);
}

/// Returns the position that `-o` or `--offset` gives, if it agrees with the other options.
fn start_position(consume: &Consume, in_output: Option<Position>) -> Result<Position, Failure> {
    if in_output.is_some() && consume.offset.is_some() {
        return Err(Failure::usage("--offset conflicts with the position in -o"));
    }
    if consume.group.is_some() && consume.until.is_some_and(|until| until != Position::End) {
        return Err(Failure::usage(
            "a group can stop only at the end, because it commits what it receives",
        )
        .hint("use '--until end', or read without --group"));
    }
    if let Some(count) = consume.last {
        return match in_output {
            Some(_) => Err(Failure::usage("--last conflicts with the position in -o")),
            None => Ok(Position::BeforeEnd(count.into())),
        };
    }
    let Some(position) = in_output.or(consume.offset) else { return Ok(Position::Start) };
    if consume.from_beginning && position != Position::Start {
        return Err(Failure::usage(
            "--from-beginning conflicts with the position in -o or --offset",
        ));
    }
    if consume.topics.is_empty() {
        return Err(Failure::usage("a queue has one position for all of its workers")
            .hint("move it with 'broker-cli queue seek'"));
    }
    match (position, consume.until) {
        (Position::Offset(start), Some(Position::Offset(end)))
        | (Position::TimeMs(start), Some(Position::TimeMs(end)))
        | (Position::BeforeEnd(end), Some(Position::BeforeEnd(start)))
            if end < start =>
        {
            Err(Failure::usage("--until is before the start position"))
        }
        _ => Ok(position),
    }
}

fn isolation(consume: &Consume) -> Isolation {
    if consume.uncommitted { Isolation::Uncommitted } else { Isolation::Committed }
}

/// Splits the values of `-o` into a start position and an output format.
fn split_output_option(
    values: &[PositionOrFormat],
) -> Result<(Option<Position>, Option<Format>), Failure> {
    let (mut position, mut format) = (None, None);
    for value in values {
        let is_duplicate = match *value {
            PositionOrFormat::Position(new) => position.replace(new).is_some(),
            PositionOrFormat::Format(new) => format.replace(new).is_some(),
        };
        if is_duplicate {
            return Err(Failure::usage("-o was given two positions or two formats")
                .hint("give at most one of each, for example '-o end -o json'"));
        }
    }
    Ok((position, format))
}

fn style(mut format: Option<Format>, consume: &Consume) -> Result<Style, Failure> {
    let mut template = consume.format.as_deref();
    if let Some(word) =
        template.filter(|text| text.len() > 1 && text.chars().all(char::is_alphabetic))
    {
        match word.to_ascii_lowercase().parse::<Format>() {
            Ok(named) if format.is_some_and(|format| format != named) => {
                return Err(Failure::usage("-f and -o name different formats"));
            }
            Ok(named) => (format, template) = (Some(named), None),
            Err(_) => notice(&format!(
                "warning: -f prints '{word}' for each event: it takes a template such as '%k %v', or table, json or yaml"
            )),
        }
    }
    match (format, template) {
        (Some(Format::Json | Format::Yaml), Some(_)) => {
            Err(Failure::usage("-f cannot be combined with -o json or -o yaml"))
        }
        (_, Some(text)) => Ok(Style::Template(Template::parse(text).map_err(Failure::usage)?)),
        (Some(Format::Json), None) => Ok(Style::Json),
        (Some(Format::Yaml), None) => Ok(Style::Yaml),
        (Some(Format::Table), None) => Ok(Style::Table(EventTable::new(&consume.topics))),
        (None, None) => Ok(Style::Template(Template::parse("%v\\n").map_err(Failure::usage)?)),
    }
}

fn write_event(
    event: &Event,
    decoded: &DecodedRecord,
    style: &mut Style,
    out: &mut impl Write,
) -> io::Result<()> {
    write_with_view(event, decoded, |record| record, style, out)
}

/// An event, with the Protobuf messages that `produce` needs to encode it again.
#[derive(Serialize)]
struct EventView<'a, V> {
    #[serde(flatten)]
    record: V,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_message: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_message: Option<&'a str>,
}

/// Writes an event. `view` completes its form in JSON and YAML.
fn write_with_view<'a, V: Serialize>(
    event: &'a Event,
    decoded: &DecodedRecord,
    view: impl FnOnce(RecordView<'a>) -> V,
    style: &mut Style,
    out: &mut impl Write,
) -> io::Result<()> {
    let (key, value) = (decoded.key.as_ref(), decoded.value.as_ref());
    let view = |format| EventView {
        record: view(RecordView::from(event).decoded(key, value, format)),
        key_message: decoded.key_message.as_deref(),
        value_message: decoded.value_message.as_deref(),
    };
    match style {
        Style::Template(template) => template.write(&decoded.as_text(event), out),
        Style::Json => {
            let json = serde_json::to_string(&view(Format::Json))?;
            writeln!(out, "{}", escape::line(&json))
        }
        Style::Yaml => {
            let yaml = crate::yaml::to_string(&view(Format::Yaml))?;
            write!(out, "---\n{yaml}")
        }
        Style::Table(table) => table.add(&decoded.as_text(event), out),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_positions_or_formats_are_rejected() {
        let position = PositionOrFormat::Position(Position::End);
        let format = PositionOrFormat::Format(Format::Json);
        assert!(split_output_option(&[position, position]).is_err());
        assert!(split_output_option(&[format, format]).is_err());
        assert_eq!(
            split_output_option(&[format, position]).unwrap(),
            (Some(Position::End), Some(Format::Json))
        );
        assert_eq!(split_output_option(&[]).unwrap(), (None, None));
    }
}
