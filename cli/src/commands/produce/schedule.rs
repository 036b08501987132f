//! `produce --at` and `--delay`: schedules one record for each line, and prints the IDs. With
//! `--every` or `--cron`, declares a recurring schedule for the only line.

use std::io::{self, Write};
use std::time::UNIX_EPOCH;

use futures::StreamExt;
use highwater_client::{
    Client, NewSchedule, Producer, PublishTime, Record, Recurrence, Schedule, reason,
};

use super::records::{InputPosition, Records};
use super::{LINGER, event_failure, stall_timeout};
use crate::args::Produce;
use crate::commands::Session;
use crate::env;
use crate::failure::Failure;
use crate::output::{Format, notice, render_item};
use crate::position::Timestamp;

/// A request is sent once it has this many records, or this many bytes.
const REQUEST_RECORDS_MAX: usize = 2_000;
const REQUEST_BYTES: usize = 256 << 10;
/// Records whose IDs extend the same generated ID stay in order, but share one coordinator and its
/// limit. After this many, the next record gets a new ID.
const SERIES_RECORDS_MAX: u64 = 100_000;
/// The errors that a single record can cause.
const RECORD_REASONS: [&str; 4] =
    [reason::INVALID_BATCH, reason::INVALID_ARGUMENT, reason::TOO_LARGE, reason::UNKNOWN_PARTITION];
/// A time this recent is taken to mean "now".
const PAST_TOLERANCE_MS: i64 = 5_000;

pub(super) async fn run(
    session: &Session,
    client: &Client,
    time: PublishTime,
    produce: &Produce,
    input: Records<'_>,
) -> Result<(), Failure> {
    warn_if_past(time);
    let mut scheduler = Scheduler {
        producer: producer(session, client, produce),
        time,
        format: session.format(),
        first_id: produce.schedule.id.clone(),
        in_series: 0,
        series_records_max: produce.schedule.id.as_ref().map_or(SERIES_RECORDS_MAX, |_| u64::MAX),
        scheduled: 0,
        first_at_ms: None,
    };
    let done = scheduler.run(input).await;
    let (count, topic) = (scheduler.scheduled, &produce.topic);
    let due = scheduler.first_at_ms.map(|ms| format!(", due at {}", Timestamp(ms)));
    let (plural, due) = (if count == 1 { "" } else { "s" }, due.unwrap_or_default());
    notice(&format!("scheduled {count} event{plural} for {topic}{due}"));
    done
}

pub(super) async fn declare(
    session: &Session,
    client: &Client,
    recurrence: Recurrence,
    produce: &Produce,
    mut input: Records<'_>,
) -> Result<(), Failure> {
    let (Some((_, record)), None) = (next(&mut input).await?, next(&mut input).await?) else {
        return Err(Failure::usage("a recurring schedule needs exactly one line of input"));
    };
    let (id, rule) = (produce.schedule.id.clone().unwrap_or_default(), recurrence.to_string());
    let producer = producer(session, client, produce);
    let stored = producer.send_recurring(id, recurrence, record).await.map_err(event_failure)?;
    let times: Vec<_> = stored.next_at_ms().iter().map(|ms| Timestamp(*ms).to_string()).collect();
    notice(&format!("scheduled for {}: {rule}, next at {}", produce.topic, times.join(", ")));
    print(session.format(), &[stored])
}

fn producer(session: &Session, client: &Client, produce: &Produce) -> Producer {
    let builder = client.producer(&produce.topic).retry_on_disk_full(false);
    let builder = produce.partition.into_iter().fold(builder, |it, number| it.partition(number));
    builder.delivery_timeout(stall_timeout(session)).build()
}

/// A past time is valid, but is often a mistake in the year or the zone.
fn warn_if_past(time: PublishTime) {
    let PublishTime::At(at) = time else { return };
    let since_1970 = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    let at_ms = i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX);
    if at_ms < env::wall_ms() - PAST_TOLERANCE_MS {
        let at = Timestamp(at_ms);
        notice(&format!("warning: {at} is in the past, so the events are published at once"));
    }
}

/// Returns the next record with its position. Cancel safe.
async fn next(input: &mut Records<'_>) -> Result<Option<(InputPosition, Record)>, Failure> {
    let Some((position, record)) = input.next().await else { return Ok(None) };
    Ok(Some((position, record?)))
}

struct Scheduler {
    producer: Producer,
    time: PublishTime,
    format: Format,
    /// The ID that the following ones extend, or `None` if the client must generate one.
    first_id: Option<String>,
    /// The number of records scheduled under `first_id`.
    in_series: u64,
    series_records_max: u64,
    scheduled: u64,
    first_at_ms: Option<i64>,
}

impl Scheduler {
    /// Sends one request at a time, so that all lines before a failure are scheduled.
    async fn run(&mut self, mut input: Records<'_>) -> Result<(), Failure> {
        while let Some((position, first)) = next(&mut input).await? {
            let (mut bytes, mut records) = (first.payload_bytes(), vec![(position, first)]);
            // Set if the input has ended or is invalid.
            let mut end = None;
            while self.first_id.is_some()
                && records.len() < REQUEST_RECORDS_MAX
                && bytes < REQUEST_BYTES
                && end.is_none()
            {
                match tokio::time::timeout(LINGER, next(&mut input)).await {
                    Ok(Ok(Some((position, record)))) => {
                        bytes += record.payload_bytes();
                        records.push((position, record));
                    }
                    Ok(ended) => end = Some(ended.map(drop)),
                    Err(_elapsed) => break,
                }
            }
            self.send_until_rejected(&records).await?;
            if let Some(end) = end {
                return end;
            }
        }
        Ok(())
    }

    /// One invalid record fails its whole request, so this halves such a request until it finds it.
    async fn send_until_rejected(
        &mut self,
        mut records: &[(InputPosition, Record)],
    ) -> Result<(), Failure> {
        let mut count = records.len();
        while let Some((position, _)) = records.first() {
            count = count.min(records.len());
            let failure = match self.send(&records[..count]).await {
                Ok(stored) => {
                    print(self.format, &stored)?;
                    records = &records[count..];
                    continue;
                }
                Err(failure) => failure,
            };
            if count > 1 && RECORD_REASONS.iter().any(|reason| failure.has_reason(reason)) {
                count /= 2;
                continue;
            }
            let from = if count > 1 { "from " } else { "" };
            let resume = position.resume_hint("scheduled") + ", without the same --id";
            return Err(match position.index {
                0 if failure.has_reason(reason::INVALID_BATCH) => {
                    failure.context(&position.to_string())
                }
                0 => failure,
                _ => failure.context(&format!("{from}{position}")).and_hint(resume),
            });
        }
        Ok(())
    }

    async fn send(
        &mut self,
        records: &[(InputPosition, Record)],
    ) -> Result<Vec<Schedule>, Failure> {
        let schedules = records.iter().zip(self.in_series + 1..).map(|((_, record), number)| {
            let new = NewSchedule::new(self.time, record.clone());
            match &self.first_id {
                Some(id) if number == 1 => new.id(id),
                Some(id) => new.id(format!("{id}~{number}")),
                None => new,
            }
        });
        let stored =
            self.producer.schedule_all(schedules.collect()).await.map_err(event_failure)?;
        if let Some(first) = stored.first() {
            self.first_id.get_or_insert_with(|| first.id().to_owned());
            self.first_at_ms.get_or_insert(first.at_ms());
        }
        self.scheduled += stored.len() as u64;
        self.in_series += stored.len() as u64;
        if self.in_series >= self.series_records_max {
            (self.first_id, self.in_series) = (None, 0);
        }
        Ok(stored)
    }
}

/// Ignores a closed pipe, as after `| head -1`, so that all lines are still scheduled.
fn print(format: Format, stored: &[Schedule]) -> Result<(), Failure> {
    let render =
        |schedule: &Schedule| render_item(format, &schedule.view(), |view| view.id.clone());
    let lines = stored.iter().map(render).collect::<Result<String, _>>()?;
    match io::stdout().lock().write_all(lines.as_bytes()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}
