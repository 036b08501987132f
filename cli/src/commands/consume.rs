//! `consume`: prints records up to the current end of a topic, or follows it. `queue` takes the
//! messages of a queue instead.
//!
//! Reconnecting is left to the client library.

mod decode;
mod queue;
mod range;

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::task::Poll;

use futures::{FutureExt, StreamExt};
use highwater_client::{ConsumeError, Event, Events, Isolation, escape, reason};
use serde::Serialize;

use self::decode::{DecodedRecord, Decoder};
use self::range::{ReadRange, Source};
use super::{Session, diagnosis};
use crate::args::{Consume, PositionOrFormat};
use crate::failure::{Exit, Failure};
use crate::output::{Format, quiet_on_broken_pipe};
use crate::position::{Position, Timestamp};
use crate::template::Template;
use crate::views::RecordView;

/// How records are printed.
#[derive(Debug)]
enum Style {
    Template(Template),
    Table,
    Json,
    Yaml,
}

pub(crate) async fn run(session: &Session, consume: Consume) -> Result<(), Failure> {
    let (position, format) = split_output_option(&consume.position_or_format)?;
    if consume.from_beginning && position != Position::Start {
        return Err(Failure::usage("--from-beginning conflicts with the position in -o"));
    }
    let style = style(format.or(session.output()), consume.format.as_deref())?;
    let Some(name) = &consume.topic else { return queue::run(session, &consume, &style).await };
    if let Some(group) = &consume.group {
        return consume_in_group(session, &consume, name, group, position, &style).await;
    }
    let client = session.connect().await?;
    let admin = client.admin();
    let topic = session.with_timeout("looking up the topic", admin.get_topic(name)).await?;
    let mut partitions = consume.partitions.clone();
    if partitions.is_empty() {
        partitions = topic.partitions.iter().map(|partition| partition.partition).collect();
    }
    if let Some(missing) = partitions
        .iter()
        .find(|number| !topic.partitions.iter().any(|partition| partition.partition == **number))
    {
        let count = topic.partitions.len();
        let message = format!("'{name}' has no partition {missing}: it has {count}");
        return Err(Failure::new(Exit::NotFound, message));
    }
    let source = Source { admin: &admin, topic: name, isolation: isolation(&consume) };
    let resolved = source.resolve_range(&partitions, position, consume.follow);
    let resolved = session.with_timeout("reading the partitions' offsets", resolved).await;
    let ReadRange { starts, ends } = match resolved {
        Ok(range) => range,
        // Only connection failures need a diagnosis of the cluster.
        Err(failure) if failure.has_reason(reason::CONNECTION) => {
            return Err(diagnosis::diagnose(&client, failure).await);
        }
        Err(failure) => return Err(failure.hint_if(reason::OFFSET_OUT_OF_RANGE, OUT_OF_RANGE_HINT)),
    };
    let mut stop =
        StopCondition { ends: (!consume.follow).then_some(ends), remaining: consume.number };
    if stop.is_reached() {
        return Ok(());
    }
    let mut builder = client.consumer(name).stall_timeout(session.timeout);
    builder = builder.rack(&consume.rack).isolation(source.isolation);
    builder = match position {
        Position::BeforeEnd(_) => starts
            .into_iter()
            .fold(builder, |all, (partition, start)| all.start_at(partition, start)),
        position => builder.start(position.start()?),
    };
    if !consume.partitions.is_empty() {
        builder = builder.partitions(consume.partitions);
    }
    let events = session.with_timeout("subscribing", builder.subscribe()).await?;
    let decoder = Decoder::new(&client, consume.decode);
    match print(events, decoder, &style, &mut stop, consume.follow).await {
        Err(failure) if failure.has_reason(reason::CONNECTION) => {
            Err(diagnosis::diagnose(&client, failure).await)
        }
        Err(failure) => Err(failure.hint_if(reason::OFFSET_OUT_OF_RANGE, OUT_OF_RANGE_HINT)),
        Ok(()) => Ok(()),
    }
}

fn isolation(consume: &Consume) -> Isolation {
    if consume.uncommitted { Isolation::Uncommitted } else { Isolation::Committed }
}

/// Consumes as a group member until interrupted or `-n` records have been printed.
async fn consume_in_group(
    session: &Session,
    consume: &Consume,
    topic: &str,
    group: &str,
    position: Position,
    style: &Style,
) -> Result<(), Failure> {
    let client = session.connect().await?;
    let builder = client.consumer(topic).stall_timeout(session.timeout).group(group);
    let builder = builder.isolation(isolation(consume));
    let subscribing = builder.start(position.start()?).rack(&consume.rack).subscribe();
    let mut events = session.with_timeout("joining the group", subscribing).await?;
    let mut out = BufWriter::with_capacity(1 << 16, io::stdout());
    write_heading(style, &mut out)?;
    let mut decoder = Decoder::new(&client, consume.decode);
    let mut remaining = consume.number;
    let mut outcome = Ok(());
    while remaining != Some(0) && outcome.is_ok() {
        // Polling for the next record marks the previous one as processed, so flush it first.
        quiet_on_broken_pipe(out.flush())?;
        let event = tokio::select! {
            event = events.next() => event,
            _ = tokio::signal::ctrl_c() => break,
        };
        match event {
            Some(Ok(event)) => {
                let decoded = decoder.decode(&event).await;
                outcome = quiet_on_broken_pipe(write_event(&event, &decoded, style, &mut out));
                remaining = remaining.map(|remaining| remaining - 1);
            }
            Some(Err(error)) if error.is_retriable() => crate::output::notice(&error.to_string()),
            Some(Err(error)) => outcome = Err(error.into()),
            None => break,
        }
    }
    let flushed = quiet_on_broken_pipe(out.flush());
    // Closing commits the offsets, so do not close if printing a record failed.
    if outcome.is_ok() && flushed.is_ok() {
        events.close().await;
    }
    outcome.and(flushed)
}

/// Writes the heading row if the output is a table.
fn write_heading(style: &Style, out: &mut impl Write) -> Result<(), Failure> {
    match style {
        Style::Table => {
            let time = "TIMESTAMP";
            quiet_on_broken_pipe(writeln!(out, "PARTITION  OFFSET      {time:<24}  KEY  VALUE"))
        }
        Style::Template(_) | Style::Json | Style::Yaml => Ok(()),
    }
}

/// Splits the values of `-o` into a start position and an output format.
fn split_output_option(values: &[PositionOrFormat]) -> Result<(Position, Option<Format>), Failure> {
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
    Ok((position.unwrap_or(Position::Start), format))
}

fn style(format: Option<Format>, template: Option<&str>) -> Result<Style, Failure> {
    match (format, template) {
        (Some(Format::Json | Format::Yaml), Some(_)) => {
            Err(Failure::usage("-f cannot be combined with -o json or -o yaml"))
        }
        (_, Some(text)) => Ok(Style::Template(Template::parse(text).map_err(Failure::usage)?)),
        (Some(Format::Json), None) => Ok(Style::Json),
        (Some(Format::Yaml), None) => Ok(Style::Yaml),
        (Some(Format::Table), None) => Ok(Style::Table),
        (None, None) => Ok(Style::Template(Template::parse("%v\\n").map_err(Failure::usage)?)),
    }
}

/// The hint for an offset outside a partition's range.
const OUT_OF_RANGE_HINT: &str = "choose an offset within the range, select one partition with -p, or use '-o start' or '-o end'";

/// Decides when to stop reading.
#[derive(Debug)]
struct StopCondition {
    /// The end offsets of the unfinished partitions; `None` with `--follow`.
    ends: Option<BTreeMap<u32, i64>>,
    /// The number of records left to print, with `-n`.
    remaining: Option<u64>,
}

impl StopCondition {
    fn is_reached(&self) -> bool {
        self.remaining == Some(0) || self.ends.as_ref().is_some_and(BTreeMap::is_empty)
    }

    /// Waits for the next record. Returns `None` once every partition is at its end, which may be
    /// after a gap instead of a record.
    async fn next(&mut self, events: &mut Events) -> Option<Result<Event, ConsumeError>> {
        std::future::poll_fn(|context| {
            let polled = events.poll_next_unpin(context);
            if let (Poll::Pending, Some(ends)) = (&polled, &mut self.ends) {
                ends.retain(|partition, end| events.position(*partition) < Some(*end));
            }
            if self.is_reached() { Poll::Ready(None) } else { polled }
        })
        .await
    }

    /// Returns whether to print this record, and updates the remaining ends and count.
    fn should_print(&mut self, event: &Event) -> bool {
        if let Some(ends) = &mut self.ends {
            let Some(end) = ends.get(&event.partition) else { return false };
            if event.offset + 1 >= *end {
                let beyond = event.offset >= *end;
                ends.remove(&event.partition);
                if beyond {
                    return false;
                }
            }
        }
        if let Some(remaining) = &mut self.remaining {
            *remaining -= 1;
        }
        true
    }
}

async fn print(
    mut events: Events,
    mut decoder: Decoder,
    style: &Style,
    stop: &mut StopCondition,
    follow: bool,
) -> Result<(), Failure> {
    let mut out = BufWriter::with_capacity(1 << 16, io::stdout());
    write_heading(style, &mut out)?;
    while !stop.is_reached() {
        // Flush the output before blocking for more records.
        let event = match events.next().now_or_never() {
            Some(event) => event,
            None => {
                quiet_on_broken_pipe(out.flush())?;
                stop.next(&mut events).await
            }
        };
        let event = match event {
            Some(Ok(event)) => event,
            // With `--follow`, wait for the cluster to recover. Otherwise the error is final,
            // because the client has already retried until the timeout.
            Some(Err(error)) if follow && error.is_retriable() => {
                crate::output::notice(&error.to_string());
                continue;
            }
            Some(Err(error)) => {
                quiet_on_broken_pipe(out.flush())?;
                return Err(error.into());
            }
            None => break,
        };
        if stop.should_print(&event) {
            let decoded = decoder.decode(&event).await;
            quiet_on_broken_pipe(write_event(&event, &decoded, style, &mut out))?;
        }
    }
    quiet_on_broken_pipe(out.flush())
}

fn write_event(
    event: &Event,
    decoded: &DecodedRecord,
    style: &Style,
    out: &mut impl Write,
) -> io::Result<()> {
    write_with_view(event, decoded, |record| record, style, out)
}

/// Writes an event. `view` completes its form in JSON and YAML.
fn write_with_view<'a, V: Serialize>(
    event: &'a Event,
    decoded: &DecodedRecord,
    view: impl FnOnce(RecordView<'a>) -> V,
    style: &Style,
    out: &mut impl Write,
) -> io::Result<()> {
    let text = |bytes: Option<&[u8]>| {
        escape::line(&String::from_utf8_lossy(bytes.unwrap_or(b"-"))).into_owned()
    };
    let (key, value) = (decoded.key.as_ref(), decoded.value.as_ref());
    let view = |format| view(RecordView::from(event).decoded(key, value, format));
    match style {
        Style::Template(template) => template.write(&decoded.as_text(event), out),
        Style::Json => {
            let json = serde_json::to_string(&view(Format::Json))?;
            writeln!(out, "{}", escape::line(&json))
        }
        Style::Yaml => {
            out.write_all(b"---\n")?;
            serde_yaml_ng::to_writer(out, &view(Format::Yaml)).map_err(io::Error::other)
        }
        Style::Table => {
            let event = decoded.as_text(event);
            writeln!(
                out,
                "{:<9}  {:<10}  {:<24}  {}  {}",
                event.partition,
                event.offset,
                Timestamp(event.timestamp_ms).to_string(),
                text(event.key.as_deref()),
                text(event.value.as_deref()),
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(partition: u32, offset: i64) -> Event {
        Event {
            topic: "t".into(),
            partition,
            offset,
            timestamp_ms: 0,
            key: None,
            value: Some("v".into()),
            headers: vec![],
        }
    }

    #[test]
    fn reading_stops_when_every_partition_reaches_its_initial_end() {
        let mut stop = StopCondition { ends: Some([(0, 2), (1, 1)].into()), remaining: None };
        assert!(
            stop.should_print(&event(0, 0))
                && stop.should_print(&event(1, 0))
                && !stop.is_reached()
        );
        assert!(!stop.should_print(&event(1, 1)), "written after reading began");
        assert!(stop.should_print(&event(0, 1)) && stop.is_reached());
    }

    #[test]
    fn reading_stops_when_a_gap_skips_the_end_offset() {
        let mut stop = StopCondition { ends: Some([(0, 2)].into()), remaining: None };
        assert!(!stop.should_print(&event(0, 5)) && stop.is_reached());
    }

    #[test]
    fn reading_stops_after_the_requested_count() {
        let mut stop = StopCondition { ends: None, remaining: Some(1) };
        assert!(stop.should_print(&event(0, 0)) && stop.is_reached());
    }

    #[test]
    fn two_positions_or_formats_are_rejected() {
        let position = PositionOrFormat::Position(Position::End);
        let format = PositionOrFormat::Format(Format::Json);
        assert!(split_output_option(&[position, position]).is_err());
        assert!(split_output_option(&[format, format]).is_err());
        assert_eq!(
            split_output_option(&[format, position]).unwrap(),
            (Position::End, Some(Format::Json))
        );
        assert_eq!(split_output_option(&[]).unwrap(), (Position::Start, None));
    }

    #[test]
    fn tables_show_a_dash_for_a_missing_key() {
        let mut out = Vec::new();
        write_event(&event(3, 7), &DecodedRecord::default(), &Style::Table, &mut out).unwrap();
        let line = "3          7           1970-01-01T00:00:00.000Z  -  v\n";
        assert_eq!(String::from_utf8(out).unwrap(), line);
    }
}
