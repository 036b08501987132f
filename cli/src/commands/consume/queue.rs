//! `consume --queue`: prints each message of a queue, flushes it, and only then settles it.

use std::pin::{Pin, pin};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use highwater_client::queue::{QueueError, QueueMessage, QueueMessages, QueueState, Settlement};
use highwater_client::{Client, reason};
use tokio::io::AsyncWriteExt;

use super::decode::Decoder;
use super::{Style, blocked, write_with_view};
use crate::args::Consume;
use crate::commands::{Session, diagnosis};
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{notice, quiet_on_broken_pipe};
use crate::signals::interrupted;
use crate::views::MessageView;

/// The most messages that are locked and not yet printed.
const IN_FLIGHT_MAX: usize = 64;
/// The interval between attempts while a new leader withholds messages.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The state of one command, which may use several consumers in turn.
struct Printer<'a> {
    consume: &'a Consume,
    style: &'a mut Style,
    decoder: Decoder,
    /// The longest wait for a message or the end of the queue, unless the command follows it.
    wait_max: Duration,
    /// The number of messages left to print.
    remaining: u64,
    /// The messages that are being printed. They outlive the consumer, so that closing it releases
    /// them without counting a failure.
    batch: Vec<QueueMessage>,
    settlements: FuturesUnordered<Settlement>,
}

pub(super) async fn run(
    session: &Session,
    client: &Client,
    consume: &Consume,
    style: &mut Style,
) -> Result<(), Failure> {
    let name = consume.queue.name.as_deref().unwrap_or_default();
    let remaining = consume.number.unwrap_or(u64::MAX);
    let (batch, settlements) = Default::default();
    let decoder = Decoder::new(client, consume);
    // Longer than the consumer's stall timeout, whose error names an unreachable leader.
    let wait_max = session.timeout.saturating_mul(2);
    let mut printer = Printer { consume, style, decoder, wait_max, remaining, batch, settlements };
    let mut signal = pin!(interrupted());
    // Install the signal handlers before any message is locked.
    if let Some(outcome) = signal.as_mut().now_or_never() {
        return Ok(outcome?);
    }
    let mut deadline = None;
    loop {
        let consumer = client.queue(name).in_flight_max(IN_FLIGHT_MAX).limit(printer.remaining);
        let consumer = consumer.stall_timeout(session.timeout);
        let consumer = if consume.follow { consumer } else { consumer.until_empty() };
        let messages = consumer.subscribe().await?;
        if deadline.is_none() {
            printer.style.start_streaming(&mut std::io::stdout())?;
        }
        let is_interrupted = match printer.print_and_close(messages, signal.as_mut()).await {
            Err(failure) if failure.suggests_outage() => {
                return Err(diagnosis::diagnose(client, failure).await);
            }
            outcome => outcome?,
        };
        if is_interrupted || printer.remaining == 0 {
            return Ok(());
        }
        // A new leader has no messages ready while it loads the queue, or waits for workers.
        let admin = client.admin();
        let described = session.with_timeout("describing the queue", admin.describe_queue(name));
        let described = described.await?;
        let partitions = &described.partitions;
        let any_is =
            |states: [QueueState; 2]| partitions.iter().any(|it| states.contains(&it.state));
        let is_late = env::now() >= *deadline.get_or_insert(env::now() + session.timeout);
        if any_is([QueueState::WorkersReconnecting, QueueState::LeaderMissing]) {
            if is_late {
                let message = format!("a leader of queue '{name}' is not delivering yet");
                return Err(Failure::new(Exit::TimedOut, message).hint("try a longer --timeout"));
            }
        } else if is_late || !any_is([QueueState::Flowing, QueueState::NoWorkers]) {
            blocked::warn(&admin, consume, &described.queue.topic, &blocked::in_queue(&described))
                .await;
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Printer<'_> {
    /// Prints messages until they end or `signal` completes, and returns whether it did.
    async fn print_and_close(
        &mut self,
        mut messages: QueueMessages,
        signal: Pin<&mut impl Future<Output = std::io::Result<()>>>,
    ) -> Result<bool, Failure> {
        let printed = tokio::select! {
            printed = self.print(&mut messages) => printed.map(|()| false),
            signal = signal => signal.map(|()| true).map_err(Failure::from),
        };
        let closed = messages.close().await;
        let is_interrupted = printed?;
        closed?;
        while let Some(outcome) = self.settlements.next().await {
            self.check(outcome)?;
        }
        Ok(is_interrupted)
    }

    async fn print(&mut self, messages: &mut QueueMessages) -> Result<(), Failure> {
        let mut stdout = tokio::io::stdout();
        let mut chunks = messages.ready_chunks(IN_FLIGHT_MAX);
        loop {
            let chunk = tokio::select! {
                biased;
                Some(outcome) = self.settlements.next() => {
                    self.check(outcome)?;
                    continue;
                }
                chunk = chunks.next() => chunk,
                () = tokio::time::sleep(self.wait_max), if !self.consume.follow => {
                    let message = "the queue is not empty, but delivers no events";
                    return Err(Failure::new(Exit::TimedOut, message)
                        .hint("if its topic is tiered, run 'broker-cli remote check'"));
                }
            };
            let Some(chunk) = chunk else { return Ok(()) };
            let mut errors = Vec::new();
            for item in chunk {
                match item {
                    Ok(message) => self.batch.push(message),
                    // At once, because the stream acknowledges the report even if the output fails.
                    Err(error @ QueueError::Missed { .. }) => {
                        notice(&format!("warning: {error}"));
                        super::note_missed_events();
                    }
                    Err(error) => errors.push(error),
                }
            }
            let mut text = Vec::new();
            for message in &self.batch {
                let decoded = self.decoder.decode(message).await;
                let view = |record| MessageView::new(record, message);
                write_with_view(message, &decoded, view, self.style, &mut text)?;
            }
            quiet_on_broken_pipe(stdout.write_all(&text).await)?;
            quiet_on_broken_pipe(stdout.flush().await)?;
            self.settle_batch();
            for error in errors {
                if !(self.consume.follow && error.is_retriable()) {
                    return Err(error.into());
                }
                notice(&error.to_string());
            }
        }
    }

    fn settle_batch(&mut self) {
        let options = &self.consume.queue;
        for message in self.batch.drain(..) {
            self.remaining -= 1;
            self.settlements.push(match options.retry_after {
                Some(delay) => message.retry_after(delay, "retried by broker-cli consume"),
                None if options.reject => message.reject("rejected by broker-cli consume"),
                None => message.ack(),
            });
        }
    }

    /// Reports a settlement that failed. Its message is delivered again.
    fn check(&self, outcome: Result<(), QueueError>) -> Result<(), Failure> {
        match outcome {
            Err(error) if self.consume.follow || error.reason() == reason::STALE_RECEIPT => {
                notice(&format!("warning: {error}"));
                Ok(())
            }
            outcome => Ok(outcome?),
        }
    }
}
