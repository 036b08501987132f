//! `produce`: publishes the events on standard input.
//!
//! Records are sent in order, with a bound on those in flight, and a failure reports exactly which
//! were written. Batching and retries are left to the client library.

mod conditional;
mod csv;
mod encoding;
mod json;
mod lines;
mod preview;
mod records;
mod schedule;
mod transaction;
mod whole;

use std::collections::VecDeque;
use std::io::{self, IsTerminal, Write};
use std::pin::pin;
use std::time::Duration;

use futures::future::{Fuse, FusedFuture};
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use highwater_client::shell;
use highwater_client::{
    Ack, Acks, Compression, Producer, Record, SendError, Ticket, Transaction, reason,
};
use indicatif::ProgressBar;
use tokio::time::Instant;

use super::{Session, diagnosis};
use crate::args::Produce;
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{Format, notice, quiet_on_broken_pipe, render_item};
use crate::views::AckView;
use encoding::Encoders;
use records::{InputPosition, Records};

/// The maximum number of unacknowledged records.
const UNACKNOWLEDGED_MAX: usize = 10_000;
/// The minimum delivery timeout for records after the first.
const DELIVERY_TIMEOUT_MIN: Duration = Duration::from_secs(30);
/// How long a record waits for others to join its batch.
const LINGER: Duration = Duration::from_millis(2);

pub(crate) async fn run(session: &Session, produce: Produce) -> Result<(), Failure> {
    if let Some(text) = produce.misplaced.first() {
        let topic = &produce.topic;
        let message =
            format!("events come from standard input, not from the command line ('{text}')");
        return Err(
            Failure::usage(message).hint(format!("echo 'the event' | broker-cli produce {topic}"))
        );
    }
    if produce.transaction.is_some() && produce.acks != Acks::QuorumFsync {
        let message = format!("--acks {} cannot be used with --transaction", produce.acks);
        return Err(Failure::usage(message).hint("a transaction always uses quorum-fsync"));
    }
    if produce.condition.is_set() && produce.acks != Acks::QuorumFsync {
        let message = format!("--acks {} cannot be used with a condition", produce.acks);
        return Err(Failure::usage(message).hint("a conditional batch always uses quorum-fsync"));
    }
    let is_default = produce.acks == Acks::QuorumFsync && produce.compression == Compression::None;
    if produce.schedule.is_set() && !is_default {
        return Err(Failure::usage("--acks and --compression cannot be used with a schedule")
            .hint("a schedule always uses quorum-fsync, and the topic's compression.type"));
    }
    records::check_options(&produce)?;
    let client = session.connect().await?;
    // Fail immediately, with exit code 3, if the topic does not exist.
    let topic = session
        .with_timeout("looking up the topic", client.admin().get_topic(&produce.topic))
        .await?;
    let encoders =
        session.with_timeout("looking up the schema", Encoders::fetch(&client, &produce)).await?;
    let records = records::read(&produce, encoders, &topic);
    if produce.dry_run {
        return preview::run(session, &produce.topic, records).await;
    }
    if produce.condition.is_set() {
        return conditional::run(session, &client, &produce, records, topic.partitions.len()).await;
    }
    if let Some(recurrence) = produce.schedule.recurrence() {
        return schedule::declare(session, &client, recurrence, &produce, records).await;
    }
    if let Some(time) = produce.schedule.time() {
        return schedule::run(session, &client, time, &produce, records).await;
    }
    if let Some(name) = &produce.transaction {
        return transaction::run(session, &client, name, &produce, records).await;
    }
    let mut builder = client
        .producer(&produce.topic)
        .acks(produce.acks)
        .compression(produce.compression)
        .retry_on_disk_full(false)
        .linger(LINGER);
    if let Some(partition) = produce.partition {
        builder = builder.partition(partition);
    }
    // The first record has a short delivery timeout, so that the client reports its own, more
    // specific error within `--timeout`. Later records may take longer while acknowledgements keep
    // arriving.
    let first = builder.clone().delivery_timeout(stall_timeout(session) / 10 * 9).build();
    let producer = builder.delivery_timeout(session.timeout.max(DELIVERY_TIMEOUT_MIN)).build();
    let sink = Sink::Producers { first: &first, others: &producer };
    let mut publisher = Publisher::new(session, &produce, sink);
    let done = publisher.run(records).await;
    publisher.report.finish();
    done?;
    match publisher.resumable_failure() {
        None => Ok(producer.close().await?),
        Some(failed) => Err(diagnosis::diagnose_outage(&client, failed).await),
    }
}

/// Returns how long to wait without any acknowledgement, leaving time for the diagnosis.
fn stall_timeout(session: &Session) -> Duration {
    session.timeout.saturating_sub(diagnosis::DIAGNOSIS_TIMEOUT).max(session.timeout / 2)
}

/// A record that was not written.
#[derive(Debug)]
struct FailedRecord {
    position: InputPosition,
    error: Failure,
}

/// Returns the failure of the record at `position`, for which the broker has rejected its batch.
fn rejection_of(position: InputPosition, error: SendError) -> Failure {
    event_failure(error).context(&position.to_string())
}

/// Converts `error`, and calls the record that it blames "the event".
fn event_failure(error: SendError) -> Failure {
    let index = error.rejected_index().unwrap_or_default();
    let failure = Failure::from(error);
    // The user knows lines, not batches.
    let message = failure.message().replacen(
        &format!("record batch refused: record {index} "),
        "the event ",
        1,
    );
    failure.with_message(message)
}

/// Where the records go.
#[derive(Clone, Copy)]
enum Sink<'a> {
    /// `first` sends the first record, which must be acknowledged before the second is read.
    Producers {
        first: &'a Producer,
        others: &'a Producer,
    },
    Transaction {
        transaction: &'a Transaction,
        topic: &'a str,
        partition: Option<u32>,
    },
}

impl Sink<'_> {
    async fn send(self, mut record: Record, is_first: bool) -> Result<Ticket, Failure> {
        match self {
            Self::Producers { first, others } => {
                let producer = if is_first { first } else { others };
                Ok(producer.send(record).await?)
            }
            Self::Transaction { transaction, topic, partition } => {
                record.partition = record.partition.or(partition);
                Ok(transaction.send(topic, record).await?.into_future())
            }
        }
    }

    fn is_throttled(self) -> bool {
        match self {
            Self::Producers { first, others } => first.is_throttled() || others.is_throttled(),
            Self::Transaction { transaction, .. } => transaction.is_throttled(),
        }
    }
}

/// Sends records until one fails, then waits for those in flight so that the report is accurate.
struct Publisher<'a> {
    sink: Sink<'a>,
    report: Report,
    /// How long to wait without any acknowledgement before giving up.
    stall_timeout: Duration,
    /// The records that are neither acknowledged nor rejected, oldest first.
    pending: VecDeque<InputPosition>,
    failed: Option<FailedRecord>,
    /// The first record for which the broker has rejected a batch. The batch may start before it.
    rejected: Option<FailedRecord>,
    /// The number of records after the failed one that were written anyway.
    written_after_failure: u64,
}

impl<'a> Publisher<'a> {
    fn new(session: &Session, produce: &Produce, sink: Sink<'a>) -> Self {
        Self {
            sink,
            report: Report::new(&produce.topic, session.format()),
            stall_timeout: stall_timeout(session),
            pending: VecDeque::new(),
            failed: None,
            rejected: None,
            written_after_failure: 0,
        }
    }

    async fn run(&mut self, mut records: Records<'_>) -> Result<(), Failure> {
        let sink = self.sink;
        // The current `send` call, which blocks while too much data is in flight.
        let mut sending = pin!(Fuse::terminated());
        let mut tickets = FuturesOrdered::new();
        let mut stalled = pin!(tokio::time::sleep(self.stall_timeout));
        let mut at_end = false;
        loop {
            let is_waiting = !self.pending.is_empty();
            let is_first = self.report.acknowledged == 0;
            let may_read = !at_end
                && self.failed.is_none()
                && sending.is_terminated()
                && tickets.len() < if is_first { 1 } else { UNACKNOWLEDGED_MAX };
            tokio::select! {
                biased;
                Some((index, outcome)) = tickets.next(), if !tickets.is_empty() => {
                    stalled.as_mut().reset(self.next_stall());
                    self.handle_result(index, outcome)?;
                }
                admitted = &mut sending, if !sending.is_terminated() => match admitted {
                    Ok(ticket) => {
                        let index = Ticket::index_in_batch(&ticket);
                        tickets.push_back(ticket.map(move |outcome| (index, outcome)));
                    }
                    Err(error) => {
                        let position = self.pending.pop_back().expect("its record is pending");
                        self.fail(position, Failure::context(error, &position.to_string()));
                    }
                },
                next = records.next(), if may_read => match next {
                    None => at_end = true,
                    Some((position, Err(error))) => self.fail(position, error),
                    Some((position, Ok(record))) => {
                        if !is_waiting {
                            stalled.as_mut().reset(self.next_stall());
                        }
                        self.pending.push_back(position);
                        sending.set(sink.send(record, is_first).fuse());
                    }
                },
                () = &mut stalled, if is_waiting => {
                    if !sink.is_throttled() {
                        self.stall();
                        return Ok(());
                    }
                    stalled.as_mut().reset(self.next_stall());
                }
                else => return Ok(()),
            }
        }
    }

    fn next_stall(&self) -> Instant {
        Instant::from_std(env::now()) + self.stall_timeout
    }

    /// Handles the acknowledgement or error for the oldest pending record, which is at `index` in its
    /// batch.
    fn handle_result(
        &mut self,
        index: u32,
        outcome: Result<Ack, SendError>,
    ) -> Result<(), Failure> {
        let position = self.pending.pop_front().expect("each ticket has a pending record");
        match outcome {
            Ok(ack) => {
                self.written_after_failure += u64::from(self.has_failed_before(position));
                self.report.acknowledged(&ack)
            }
            Err(error) => {
                if error.rejected_index() == Some(index) {
                    let error = rejection_of(position, error.clone());
                    self.rejected.get_or_insert(FailedRecord { position, error });
                }
                // The broker rejects a whole batch. Only the first record is certainly alone in one.
                let may_be_another = error.reason() == reason::INVALID_BATCH && position.index > 0;
                let prefix = if may_be_another { "the batch that starts at " } else { "" };
                self.fail(position, Failure::from(error).context(&format!("{prefix}{position}")));
                Ok(())
            }
        }
    }

    fn has_failed_before(&self, position: InputPosition) -> bool {
        self.failed.as_ref().is_some_and(|failed| failed.position.index < position.index)
    }

    /// Keeps a record's failure, unless an earlier record has failed.
    fn fail(&mut self, position: InputPosition, error: Failure) {
        if !self.has_failed_before(position) {
            self.failed = Some(FailedRecord { position, error });
        }
    }

    /// Fails the oldest pending record after the stall timeout.
    fn stall(&mut self) {
        let position = self.pending[0];
        let outcome = match self.sink {
            Sink::Producers { .. } => ", and it may have been written",
            Sink::Transaction { .. } => "",
        };
        let message = format!("{position}: not acknowledged in time{outcome}");
        let error = Failure::new(Exit::TimedOut, message)
            .hint("check 'broker-cli cluster health', or try a longer --timeout");
        self.failed = Some(FailedRecord { position, error });
    }

    /// Takes the first failure. If that is a rejected batch, its error names the record at fault.
    fn take_failure(&mut self) -> Option<FailedRecord> {
        let FailedRecord { position, error } = self.failed.take()?;
        let error = match self.rejected.take().filter(|_| error.has_reason(reason::INVALID_BATCH)) {
            Some(rejected) if rejected.position.index == position.index => rejected.error,
            Some(rejected) => rejected
                .error
                .hint(format!("the first batch that was rejected starts at {position}")),
            None => error,
        };
        Some(FailedRecord { position, error })
    }

    /// Takes the first failure, adding a hint on how to resume.
    fn resumable_failure(&mut self) -> Option<Failure> {
        let FailedRecord { position, error } = self.take_failure()?;
        let error = match (self.written_after_failure, position.index) {
            (0, 0) => error,
            (0, _) => error.and_hint(position.resume_hint("written")),
            (written_after, _) => error.and_hint(format!(
                "all earlier events were written, and {written_after} after it: check with '{}'",
                shell::command("broker-cli consume", &self.report.topic, "")
            )),
        };
        Some(error)
    }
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
        let shows_progress = io::stderr().is_terminal() && !io::stdin().is_terminal();
        let progress = shows_progress.then(ProgressBar::new_spinner);
        Self { topic: topic.to_owned(), format, acknowledged: 0, progress }
    }

    fn acknowledged(&mut self, ack: &Ack) -> Result<(), Failure> {
        self.acknowledged += 1;
        if let Some(progress) = &self.progress {
            progress.set_message(format!("{} events", self.acknowledged));
            progress.inc(1);
        }
        if self.format == Format::Table {
            return Ok(());
        }
        let text = render_item(self.format, &AckView::new(&self.topic, ack), |_| String::new())?;
        quiet_on_broken_pipe(io::stdout().lock().write_all(text.as_bytes()))
    }

    fn clear_progress(&self) {
        if let Some(progress) = &self.progress {
            progress.finish_and_clear();
        }
    }

    fn finish(&self) {
        self.clear_progress();
        let plural = if self.acknowledged == 1 { "" } else { "s" };
        notice(&format!("published {} event{plural} to {}", self.acknowledged, self.topic));
    }
}
