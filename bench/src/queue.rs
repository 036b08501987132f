//! `bench queue`: publishes to a queue's topic while workers receive and acknowledge the events.
//!
//! This is the Rust side of `scripts/measure/compare --pubsub`, whose Go driver applies the same load.
//! docs/reference/performance.md describes the method.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use futures::StreamExt;
use futures::future::try_join_all;
use highwater_client::queue::QueueMessages;
use highwater_client::{Producer, Record, Ticket};
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::connect::connect;
use crate::durations;
use crate::env::{Clock, spawn};
use crate::latency::{Latencies, Percentiles};
use crate::pace::{LoadShare, start_schedule};
use crate::payload::{Payloads, stamp_of};

const EVENT_BYTES: usize = 1024;
const SEED: u64 = 1;
/// The unsettled events that a worker may hold.
const IN_FLIGHT_MAX: usize = 1_000;
/// The events that may be published but not yet delivered at full speed.
const BACKLOG_MAX: u64 = 16_000;
/// The events that are sent between two checks of the backlog.
const BATCH_EVENTS: u64 = 500;
/// How long a delivery may take.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Args)]
pub(crate) struct QueueArgs {
    /// Broker addresses, comma-separated.
    #[arg(long, alias = "server", env = "HIGHWATER_SERVERS", default_value = "127.0.0.1:7420")]
    servers: String,
    /// An empty queue that no other client uses.
    #[arg(long)]
    queue: String,
    /// How long to publish, in seconds or with units: 90, 1m30s.
    #[arg(long, default_value_t = 3, value_parser = durations::seconds::<u64>(1..=600))]
    duration: u64,
    /// Events per second. Default: as many as the workers keep up with.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    rate: Option<u64>,
    /// Number of workers, each with its own client.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    workers: u32,
}

#[derive(Debug, Serialize)]
struct Report {
    events: u64,
    /// From the first publish until the last acknowledgement is confirmed.
    seconds: f64,
    /// From each event's due time until its delivery. Only at a fixed rate.
    latency_us: Option<Percentiles>,
}

/// Runs the load, and returns the result as JSON. Fails unless every event was delivered once, and
/// its acknowledgement was stored.
pub(crate) async fn run(args: &QueueArgs) -> anyhow::Result<String> {
    let client = connect(&args.servers).await?;
    let queue = client.admin().get_queue(&args.queue).await?;
    let clock = Clock::start();
    let arrivals = watch::Sender::new(Arrivals::default());
    let finished = watch::Sender::new(false);
    let mut workers = Vec::new();
    for _ in 0..args.workers {
        let consumer = connect(&args.servers).await?.queue(&args.queue);
        let messages = consumer.in_flight_max(IN_FLIGHT_MAX).subscribe().await?;
        workers.push(spawn(work(messages, clock, arrivals.clone(), finished.subscribe())));
    }
    let share = LoadShare {
        index: 0,
        producers: 1,
        rate: args.rate,
        records: None,
        duration: Some(Duration::from_secs(args.duration)),
    };
    let publisher = Publisher {
        producer: client.producer(&queue.topic).build(),
        payloads: Payloads::new(SEED, EVENT_BYTES),
        tickets: VecDeque::new(),
        sent: 0,
        arrivals: arrivals.subscribe(),
    };
    let publishing = async {
        let begin = spawn(publisher.run(share, clock)).await??;
        finished.send_replace(true);
        anyhow::Ok(begin)
    };
    let working = try_join_all(workers.into_iter().map(async |task| task.await?));
    let (begin, _) = tokio::try_join!(publishing, working)?;
    let seconds = (clock.now() - begin).as_secs_f64();

    let counts = client.admin().describe_queue(&args.queue).await?.counts();
    let unfinished = counts.context("a leader did not respond")?.unfinished();
    ensure!(unfinished == 0, "{unfinished} acknowledged events are unfinished");
    let arrivals = arrivals.borrow();
    let latency_us = arrivals.latencies(share, begin).percentiles();
    let report = Report { events: arrivals.count - 1, seconds, latency_us };
    Ok(serde_json::to_string(&report)? + "\n")
}

/// Publishes events that are numbered from 0. Event 0 opens the connections, and is not measured.
struct Publisher {
    producer: Producer,
    payloads: Payloads,
    tickets: VecDeque<Ticket>,
    sent: u64,
    arrivals: watch::Receiver<Arrivals>,
}

impl Publisher {
    /// Publishes the load, and waits until it is delivered. Returns the time at which it began.
    async fn run(mut self, share: LoadShare, clock: Clock) -> anyhow::Result<Duration> {
        self.send().await?;
        self.wait_for_backlog(0).await?;
        let begin = clock.now();
        if share.rate.is_some() {
            let mut schedule = start_schedule(share, clock, begin);
            while schedule.recv().await.is_some() {
                self.send().await?;
            }
        } else {
            while share.includes(self.sent, clock.now() - begin) {
                self.wait_for_backlog(BACKLOG_MAX - BATCH_EVENTS).await?;
                for _ in 0..BATCH_EVENTS {
                    self.send().await?;
                }
            }
        }
        while let Some(ticket) = self.tickets.pop_front() {
            ticket.await?;
        }
        self.wait_for_backlog(0).await?;
        Ok(begin)
    }

    async fn send(&mut self) -> anyhow::Result<()> {
        let record = Record::new(self.payloads.next_stamped(self.sent));
        let ticket = self.producer.send(record).await?;
        self.tickets.push_back(ticket);
        self.sent += 1;
        if self.tickets.len() as u64 > BACKLOG_MAX
            && let Some(oldest) = self.tickets.pop_front()
        {
            oldest.await?;
        }
        Ok(())
    }

    /// Waits until at most `backlog` of the events that were sent are undelivered.
    async fn wait_for_backlog(&mut self, backlog: u64) -> anyhow::Result<()> {
        let required = self.sent.saturating_sub(backlog);
        let arrived = self.arrivals.wait_for(move |arrivals| arrivals.count >= required);
        drop(timeout(TIMEOUT, arrived).await.context("published events did not arrive")??);
        Ok(())
    }
}

/// Acknowledges messages until `finished` changes, and then waits for the confirmations.
async fn work(
    messages: QueueMessages,
    clock: Clock,
    arrivals: watch::Sender<Arrivals>,
    mut finished: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let mut chunks = messages.ready_chunks(IN_FLIGHT_MAX);
    loop {
        let chunk = tokio::select! {
            chunk = chunks.next() => chunk.context("the consumer ended")?,
            _ = finished.changed() => break,
        };
        let now = clock.now();
        let chunk = chunk.into_iter().collect::<Result<Vec<_>, _>>()?;
        let mut outcome = Ok(());
        arrivals.send_modify(|arrivals| {
            let mut values = chunk.iter().map(|message| message.value.as_deref());
            outcome = values.try_for_each(|value| arrivals.record(value.unwrap_or_default(), now));
        });
        outcome?;
        for message in chunk {
            drop(message.ack());
        }
    }
    Ok(chunks.into_inner().close().await?)
}

/// When each event arrived. Nothing fails during a measurement, so none may arrive twice.
#[derive(Default)]
struct Arrivals {
    /// Indexed by the event's number.
    times: Vec<Option<Duration>>,
    count: u64,
}

impl Arrivals {
    /// A number that is this far ahead of the arrivals belongs to an event of another publisher.
    const LEAD_MAX: u64 = 10_000_000;

    fn record(&mut self, value: &[u8], now: Duration) -> anyhow::Result<()> {
        let number = stamp_of(value)
            .filter(|number| value.len() == EVENT_BYTES && *number < self.count + Self::LEAD_MAX)
            .context("the queue has an event that this run did not publish")?;
        let index = usize::try_from(number)?;
        if self.times.len() <= index {
            self.times.resize(index + 1, None);
        }
        ensure!(self.times[index].replace(now).is_none(), "event {number} arrived twice");
        self.count += 1;
        Ok(())
    }

    /// Returns the delays of the events after the first, whose schedule started at `begin`.
    fn latencies(&self, share: LoadShare, begin: Duration) -> Latencies {
        let mut latencies = Latencies::new();
        for (position, time) in (0_u64..).zip(self.times.iter().skip(1)) {
            if let (Some(due), Some(time)) = (share.due(position), time) {
                latencies.record(time.saturating_sub(begin + due));
            }
        }
        latencies
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn value(number: u64) -> Vec<u8> {
        let mut value = number.to_le_bytes().to_vec();
        value.resize(EVENT_BYTES, 0);
        value
    }

    #[test]
    fn repeated_and_foreign_events_are_errors() {
        let mut arrivals = Arrivals::default();
        arrivals.record(&value(2), ms(1)).unwrap();
        let repeated = arrivals.record(&value(2), ms(2)).unwrap_err();
        assert_eq!(repeated.to_string(), "event 2 arrived twice");
        assert!(arrivals.record(&value(u64::MAX), ms(3)).is_err());
        assert!(arrivals.record(&value(1)[..8], ms(3)).is_err());
        assert_eq!(arrivals.count, 1);
    }

    #[test]
    fn latency_is_measured_from_the_due_time() {
        let mut arrivals = Arrivals::default();
        // Events 1 and 2 are due at 100 ms and 101 ms, and arrive together.
        for (number, time) in [(0, ms(90)), (2, ms(102)), (1, ms(102))] {
            arrivals.record(&value(number), time).unwrap();
        }
        let share =
            LoadShare { index: 0, producers: 1, rate: Some(1000), records: None, duration: None };
        let latency = arrivals.latencies(share, ms(100)).percentiles().unwrap();
        assert_eq!((latency.count, latency.p50, latency.max), (2, 1_000, 2_000));
    }
}
