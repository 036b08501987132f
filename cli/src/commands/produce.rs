//! `produce`: publishes one record for each line of standard input.
//!
//! Lines are sent in order, with a bound on unacknowledged records, and a failure reports exactly
//! which lines were written. Batching and retries are left to the client library.

mod records;

use std::io::{self, IsTerminal, Write};
use std::pin::pin;
use std::time::Duration;

use futures::future::{Fuse, FusedFuture};
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use highwater_client::{Ack, Header, Producer, Record, SendError, Ticket, reason};
use indicatif::ProgressBar;
use tokio::io::BufReader;
use tokio::time::Instant;

use super::{Session, obstacles};
use crate::args::{Input, Produce};
use crate::env;
use crate::failure::{Exit, Failure};
use crate::input::Lines;
use crate::output::{Format, notice, quiet_when_closed};
use crate::shapes::AckShape;
use records::{Form, Records};

/// The maximum number of unacknowledged records.
const UNACKNOWLEDGED_MAX: usize = 10_000;
/// The minimum delivery timeout for records after the first.
const DELIVERY_MIN: Duration = Duration::from_secs(30);

pub(crate) async fn run(session: &Session, produce: Produce) -> Result<(), Failure> {
    if let Some(text) = produce.misplaced.first() {
        let topic = &produce.topic;
        let what =
            format!("records come from standard input, not from the command line ('{text}')");
        return Err(
            Failure::usage(what).mend(format!("echo 'the record' | broker-cli produce {topic}"))
        );
    }
    let format = session.format(produce.out);
    let records = records(&produce)?;
    let client = session.connect().await?;
    // Fail immediately, with exit code 3, if the topic does not exist.
    session.within("looking up the topic", client.admin().get_topic(&produce.topic)).await?;
    let mut builder = client
        .producer(&produce.topic)
        .acks(produce.acks)
        .compression(produce.compression)
        .wait_for_room(false)
        .linger(Duration::from_millis(2));
    if let Some(partition) = produce.partition {
        builder = builder.partition(partition);
    }
    let patience = session.timeout.saturating_sub(obstacles::LOOK_MAX).max(session.timeout / 2);
    // The first record has a short delivery timeout, so that the client reports its own, more
    // specific error within `--timeout`. Later records may take longer while acknowledgements keep
    // arriving.
    let first = builder.clone().delivery_timeout(patience.mul_f32(0.9)).build();
    let producer = builder.delivery_timeout(session.timeout.max(DELIVERY_MIN)).build();
    let mut publishing = Publishing {
        first: &first,
        producer: &producer,
        records: &records,
        report: Report::new(&produce.topic, format),
        patience,
        blank: None,
        heard: 0,
        failed: None,
        written_behind: 0,
        no_text: 0,
    };
    let done = publishing.run().await;
    publishing.report.finish();
    done?;
    match publishing.failure() {
        None => Ok(producer.close().await?),
        Some((why, is_stall)) => {
            let is_late = is_stall || why.is(reason::TIMEOUT) || why.is(reason::OUTCOME_UNKNOWN);
            Err(if is_late { obstacles::explained(&client, why).await } else { why })
        }
    }
}

fn records(produce: &Produce) -> Result<Records, Failure> {
    let form = match (produce.input, &produce.key_separator) {
        (Input::Json, _) => Form::Json,
        (Input::Lines, None) => Form::Value { key: produce.key.clone().map(Into::into) },
        (Input::Lines, Some(text)) if text.is_empty() => {
            return Err(Failure::usage("--key-separator is empty"));
        }
        (Input::Lines, Some(text)) => Form::KeyAndValue { separator: text.replace("\\t", "\t") },
    };
    let headers = produce.headers.iter().map(|(key, value)| Header::new(key, value.clone()));
    Ok(Records { form, headers: headers.collect() })
}

/// The first line that was not written.
#[derive(Debug)]
struct Failed {
    line: u64,
    why: Failure,
    /// Whether the line timed out without any response.
    is_stall: bool,
}

/// Sends lines until one fails, then waits for those in flight so that the report is accurate.
struct Publishing<'a> {
    /// Sends the first record, which must be acknowledged before the second is read.
    first: &'a Producer,
    producer: &'a Producer,
    records: &'a Records,
    report: Report,
    /// How long to wait without any acknowledgement before giving up.
    patience: Duration,
    /// The number of the first blank line in key-value input. It is an error if a record follows.
    blank: Option<u64>,
    /// The last line that was acknowledged or rejected.
    heard: u64,
    failed: Option<Failed>,
    /// The number of lines after the failed one that were written anyway.
    written_behind: u64,
    /// The number of lines that are not valid UTF-8: binary data, or text in another encoding.
    no_text: u64,
}

impl Publishing<'_> {
    async fn run(&mut self) -> Result<(), Failure> {
        let mut lines = Lines::new(BufReader::with_capacity(1 << 16, tokio::io::stdin()));
        let (first, others) = (self.first, self.producer);
        let send = async |line: u64, is_first: bool, record: Record| {
            let producer = if is_first { first } else { others };
            (line, producer.send(record).await)
        };
        // The current `send` call, which blocks while too much data is in flight.
        let mut sending = pin!(Fuse::terminated());
        let mut tickets = FuturesOrdered::new();
        let mut stalled = pin!(tokio::time::sleep(self.patience));
        let mut at_end = false;
        loop {
            let is_waiting = !tickets.is_empty() || !sending.is_terminated();
            let is_first = self.heard == 0;
            let may_read = !at_end
                && self.failed.is_none()
                && sending.is_terminated()
                && tickets.len() < if is_first { 1 } else { UNACKNOWLEDGED_MAX };
            tokio::select! {
                biased;
                Some((line, outcome)) = tickets.next(), if !tickets.is_empty() => {
                    stalled.as_mut().reset(self.next_stall());
                    self.hear(line, outcome)?;
                }
                (line, admitted) = &mut sending, if !sending.is_terminated() => match admitted {
                    Ok(ticket) => tickets.push_back(heard(line, ticket)),
                    Err(error) => self.fail(line, Failure::from(error).context(&at(line))),
                },
                line = lines.next(), if may_read => match line {
                    Ok(None) => at_end = true,
                    Err(error) => {
                        let line = lines.number();
                        self.fail(line, Failure::from(error).context(&at(line)));
                    }
                    Ok(Some(line)) => {
                        let number = lines.number();
                        if let Some(record) = self.record(number, line) {
                            if !is_waiting {
                                stalled.as_mut().reset(self.next_stall());
                            }
                            sending.set(send(number, is_first, record).fuse());
                        }
                    }
                },
                () = &mut stalled, if is_waiting => {
                    if !(first.is_throttled() || others.is_throttled()) {
                        self.stall();
                        return Ok(());
                    }
                    stalled.as_mut().reset(self.next_stall());
                }
                else => break,
            }
        }
        if self.no_text > 0 {
            notice(&format!(
                "{} not in UTF-8, published as raw bytes: if the input is text, save it as UTF-8",
                counted(self.no_text)
            ));
        }
        if lines.has_only_returns() {
            notice(
                "the input has carriage returns and no line feed, and was written as one record: if they are line endings, pipe it through tr '\\r' '\\n'",
            );
        }
        if lines.marks_within() > 0 {
            notice(&format!(
                "{} after the first started with a byte order mark, which was kept in the record: the input may be several concatenated files",
                counted(lines.marks_within())
            ));
        }
        Ok(())
    }

    fn next_stall(&self) -> Instant {
        Instant::from_std(env::now()) + self.patience
    }

    /// Converts a line to a record. Returns `None` for a skipped or invalid line.
    fn record(&mut self, number: u64, line: Vec<u8>) -> Option<Record> {
        if self.records.is_blank(&line) {
            if matches!(self.records.form, Form::KeyAndValue { .. }) {
                self.blank.get_or_insert(number);
            }
            return None;
        }
        self.no_text += u64::from(std::str::from_utf8(&line).is_err());
        // Trailing blank lines are ignored, but one between key-value lines suggests missing data.
        let record = match self.blank {
            Some(blank) => Err((blank, "is empty".to_owned())),
            None => self.records.record(line).map_err(|why| (number, why)),
        };
        record
            .map_err(|(line, why)| self.fail(line, Failure::usage(format!("{} {why}", at(line)))))
            .ok()
    }

    /// Handles the acknowledgement or error for a line.
    fn hear(&mut self, line: u64, outcome: Result<Ack, SendError>) -> Result<(), Failure> {
        self.heard = line;
        match outcome {
            Ok(ack) => {
                self.written_behind +=
                    u64::from(self.failed.as_ref().is_some_and(|failed| failed.line < line));
                self.report.acknowledged(&ack)
            }
            Err(error) => {
                self.fail(line, Failure::from(error).context(&at(line)));
                Ok(())
            }
        }
    }

    /// Records a line's failure, unless an earlier line has failed.
    fn fail(&mut self, line: u64, why: Failure) {
        if self.failed.as_ref().is_none_or(|first| line < first.line) {
            self.failed = Some(Failed { line, why, is_stall: false });
        }
    }

    /// Fails the oldest pending line after the stall timeout.
    fn stall(&mut self) {
        let line = self.heard + 1;
        let what = format!("{}: not acknowledged in time, and it may have been written", at(line));
        let why = Failure::new(Exit::TimedOut, what)
            .mend("check 'broker-cli cluster health', or try a longer --timeout");
        self.failed = Some(Failed { line, why, is_stall: true });
    }

    /// Takes the first failure, adding a hint on how to resume. The flag is true for a stall.
    fn failure(&mut self) -> Option<(Failure, bool)> {
        let Failed { line, why, is_stall } = self.failed.take()?;
        let why = match (self.written_behind, line) {
            (0, 1) => why,
            (0, line) => why.and_mend(format!(
                "all earlier lines were written: resume with 'tail -n +{line} FILE'"
            )),
            (behind, _) => why.and_mend(format!(
                "all earlier lines were written, and {behind} after it: check with 'broker-cli consume {}'",
                self.producer.topic()
            )),
        };
        Some((why, is_stall))
    }
}

/// Awaits a ticket and pairs the result with its line number.
async fn heard(line: u64, ticket: Ticket) -> (u64, Result<Ack, SendError>) {
    (line, ticket.await)
}

fn counted(lines: u64) -> String {
    format!("{lines} line{}", if lines == 1 { "" } else { "s" })
}

fn at(line: u64) -> String {
    format!("line {line}")
}

/// Prints acknowledgements, progress and the final count.
#[derive(Debug)]
struct Report {
    topic: String,
    format: Format,
    acknowledged: u64,
    progress: Option<ProgressBar>,
}

impl Report {
    fn new(topic: &str, format: Format) -> Self {
        let watched = io::stderr().is_terminal() && !io::stdin().is_terminal();
        let progress = watched.then(ProgressBar::new_spinner);
        Self { topic: topic.to_owned(), format, acknowledged: 0, progress }
    }

    fn acknowledged(&mut self, ack: &Ack) -> Result<(), Failure> {
        self.acknowledged += 1;
        if let Some(progress) = &self.progress {
            progress.set_message(format!("{} records", self.acknowledged));
            progress.inc(1);
        }
        let shape = AckShape::new(&self.topic, ack);
        let failed =
            |error: &dyn std::fmt::Display| Failure::error(format!("cannot print: {error}"));
        let text = match self.format {
            Format::Table => return Ok(()),
            Format::Json => serde_json::to_string(&shape).map_err(|error| failed(&error))? + "\n",
            Format::Yaml => {
                let yaml = serde_yaml_ng::to_string(&shape).map_err(|error| failed(&error))?;
                format!("---\n{yaml}")
            }
        };
        quiet_when_closed(io::stdout().lock().write_all(text.as_bytes()))
    }

    fn finish(&self) {
        if let Some(progress) = &self.progress {
            progress.finish_and_clear();
        }
        let plural = if self.acknowledged == 1 { "" } else { "s" };
        notice(&format!("published {} record{plural} to {}", self.acknowledged, self.topic));
    }
}
