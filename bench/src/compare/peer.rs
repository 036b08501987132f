//! The driver interface for brokers, and the one load generator that runs on every driver.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesUnordered};

use crate::end_to_end::read_stamped;
use crate::env::{Clock, spawn};
use crate::latency::Latencies;
use crate::pace::{LoadShare, start_schedule};
use crate::payload::Payloads;
use crate::report::RunResult;

/// Timeout for acknowledgements and for the delivery of acknowledged records.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const SEED: u64 = 1;
/// Kafka's default batch limit, minus a margin for overhead.
pub(super) const BATCH_BYTES_MAX: usize = 1_000_000;
/// An upper bound on the bytes that a record adds to its value in a batch.
pub(super) const RECORD_OVERHEAD_BYTES: usize = 20;
/// Unacknowledged batches per publisher. This many fit in the Rust client's default buffer.
const BATCHES_UNACKED: usize = 8;
/// The number of segments that a long-lived topic retains. Highwater recycles the files of older
/// segments, as it does in steady state.
const RETAINED_SEGMENTS: u64 = 4;
const SEGMENT_BYTES: u64 = 64 << 20;
/// A stream with a retention limit, which bounds disk use. All measurements on a server share it.
pub(super) const LONG_LIVED_STREAM: &str = "bench";

pub(super) fn long_lived_settings() -> [(&'static str, String); 2] {
    [("segment.bytes", SEGMENT_BYTES), ("retention.bytes", RETAINED_SEGMENTS * SEGMENT_BYTES)]
        .map(|(name, value)| (name, value.to_string()))
}

/// Resolves when all submitted records are acknowledged.
pub(super) type Ack = BoxFuture<'static, anyhow::Result<()>>;
/// The values read from a stream, in chunks.
pub(super) type Values = BoxStream<'static, anyhow::Result<Vec<Bytes>>>;

/// Whether [`LONG_LIVED_STREAM`] existed before.
pub(super) struct LongLivedStream {
    pub(super) is_new: bool,
}

/// A client for one broker's protocol.
#[async_trait::async_trait]
pub(super) trait Driver: Send + Sync {
    /// Creates an empty stream with one partition.
    async fn create(&self, stream: &str) -> anyhow::Result<()>;
    async fn remove(&self, stream: &str) -> anyhow::Result<()>;
    /// Creates the long-lived stream, unless it exists. Only drivers of brokers that are faster in
    /// steady state override this; the others get a new stream for each measurement.
    async fn create_long_lived(&self) -> anyhow::Result<Option<LongLivedStream>> {
        Ok(None)
    }
    /// Returns a publisher with its own connection.
    async fn publisher(&self, stream: &str) -> anyhow::Result<Arc<dyn Publisher>>;
    /// Reads from the start, and waits for more at the end.
    async fn read(&self, stream: &str) -> anyhow::Result<Values>;
    /// Reads from the current end.
    async fn read_new(&self, stream: &str) -> anyhow::Result<Values> {
        self.read(stream).await
    }
    /// Returns the records per batch, and the unacknowledged batches, at full speed.
    fn window(&self, record_bytes: usize) -> (usize, usize) {
        (BATCH_BYTES_MAX / (record_bytes + RECORD_OVERHEAD_BYTES), BATCHES_UNACKED)
    }
}

/// Publishes records to one stream.
pub(super) trait Publisher: Send + Sync {
    fn submit(&self, values: Vec<Bytes>) -> BoxFuture<'_, anyhow::Result<Ack>>;
}

/// How much a measurement publishes.
#[derive(Clone, Copy)]
enum Extent {
    Time(Duration),
    Records(u64),
}

/// The load on one partition.
#[derive(Clone, Copy)]
pub(super) struct Workload {
    record_bytes: u32,
    producers: u32,
    /// Records per second; `None` means full speed.
    rate: Option<u64>,
}

impl Workload {
    pub(super) const SMALL_EVENTS: Self = Self { record_bytes: 100, producers: 4, rate: None };

    pub(super) fn at_rate(rate: u64) -> Self {
        Self { record_bytes: 1024, producers: 1, rate: Some(rate) }
    }

    /// Publishes for `time` to the driver's long-lived stream, or else to a new one of this name.
    pub(super) async fn run(
        self,
        driver: &dyn Driver,
        stream: &str,
        time: Duration,
    ) -> anyhow::Result<RunResult> {
        let long_lived = driver.create_long_lived().await.context("cannot create the stream")?;
        let Some(LongLivedStream { is_new }) = long_lived else {
            driver.create(stream).await.context("cannot create the stream")?;
            let measured = self.measure(driver, Extent::Time(time), stream).await;
            driver.remove(stream).await.context("cannot remove the stream")?;
            return measured;
        };
        let measured = self.measure(driver, Extent::Time(time), LONG_LIVED_STREAM).await?;
        if is_new && self.rate.is_some() {
            // Fill at full speed: at the fixed rate, reaching retention would take minutes.
            let records = (RETAINED_SEGMENTS + 1) * SEGMENT_BYTES / u64::from(self.record_bytes);
            let full_speed = Self { rate: None, ..self };
            full_speed.measure(driver, Extent::Records(records), LONG_LIVED_STREAM).await?;
        }
        Ok(measured)
    }

    async fn measure(
        self,
        driver: &dyn Driver,
        extent: Extent,
        stream: &str,
    ) -> anyhow::Result<RunResult> {
        let clock = Clock::start();
        let latency = self.rate.is_some();
        let (expected_count, expected_count_rx) = tokio::sync::watch::channel(None);
        let reader = if latency {
            let values = driver.read_new(stream).await?;
            Some(spawn(read_stamped(values, clock, expected_count_rx)))
        } else {
            None
        };
        let payloads = Payloads::new(SEED, self.record_bytes as usize);
        let (records, duration) = match extent {
            Extent::Time(time) => (None, Some(time)),
            Extent::Records(records) => (Some(records), None),
        };
        let mut senders = Vec::new();
        for index in 0..u64::from(self.producers) {
            let publisher = driver.publisher(stream).await?;
            let producer_index = usize::try_from(index)?;
            let mut payloads = payloads.for_producer(producer_index, self.producers as usize);
            // An untimed first record sets up connections and buffers.
            publisher.submit(vec![payloads.next_stamped(0)]).await?.await?;
            let share = LoadShare {
                index,
                producers: u64::from(self.producers),
                rate: self.rate,
                records,
                duration,
            };
            senders.push((publisher, payloads, share));
        }
        let begin = clock.now();
        let (batch, window) = driver.window(self.record_bytes as usize);
        let tasks: Vec<_> = senders
            .into_iter()
            .map(|(publisher, payloads, share)| {
                let sender = Sender { publisher, payloads, share, clock, begin };
                if latency {
                    spawn(sender.send_by_schedule())
                } else {
                    spawn(sender.send_at_full_speed(batch, window))
                }
            })
            .collect();
        let mut all = RunResult::default();
        let mut latencies = Latencies::new();
        for task in tasks {
            let (sent, task_latencies) = task.await??;
            all.records += sent;
            latencies.add(&task_latencies);
        }
        all.seconds = (clock.now() - begin).as_secs_f64();
        all.bytes = all.records * u64::from(self.record_bytes);
        if let Some(reader) = reader {
            expected_count.send_replace(Some(all.records));
            let read = tokio::time::timeout(TIMEOUT, reader).await;
            let read = read.context("acknowledged records did not arrive")??;
            all.end_to_end = read?.percentiles();
            all.latency = latencies.percentiles();
        }
        Ok(all)
    }
}

/// One publisher and its share of the load.
struct Sender {
    publisher: Arc<dyn Publisher>,
    payloads: Payloads,
    share: LoadShare,
    clock: Clock,
    begin: Duration,
}

type Sent = anyhow::Result<(u64, Latencies)>;

impl Sender {
    fn elapsed(&self) -> Duration {
        self.clock.now().saturating_sub(self.begin)
    }

    async fn send_at_full_speed(mut self, batch: usize, window: usize) -> Sent {
        let mut acks: VecDeque<Ack> = VecDeque::new();
        let mut sent = 0;
        while self.share.includes(sent, self.elapsed()) {
            let values: Vec<Bytes> = (0..batch).map(|_| self.payloads.next()).collect();
            sent += values.len() as u64;
            acks.push_back(self.publisher.submit(values).await?);
            if acks.len() >= window
                && let Some(first) = acks.pop_front()
            {
                tokio::time::timeout(TIMEOUT, first).await.context("no acknowledgement")??;
            }
        }
        for ack in acks {
            tokio::time::timeout(TIMEOUT, ack).await.context("no acknowledgement")??;
        }
        Ok((sent, Latencies::new()))
    }

    /// Submits each record at its scheduled time, and measures latency from that time.
    async fn send_by_schedule(mut self) -> Sent {
        let mut schedule = start_schedule(self.share, self.clock, self.begin);
        let mut latencies = Latencies::new();
        let mut sent = 0;
        let mut pending = FuturesUnordered::new();
        let mut open = true;
        while open || !pending.is_empty() {
            tokio::select! {
                next = schedule.recv(), if open => match next {
                    Some(due) => {
                        let due_ns = u64::try_from((self.begin + due).as_nanos())?;
                        let value = self.payloads.next_stamped(due_ns);
                        let publisher = Arc::clone(&self.publisher);
                        let acknowledged = async move { publisher.submit(vec![value]).await?.await };
                        pending.push(async move {
                            (due, tokio::time::timeout(TIMEOUT, acknowledged).await)
                        });
                    }
                    None => open = false,
                },
                Some((due, outcome)) = pending.next(), if !pending.is_empty() => {
                    outcome.context("no acknowledgement")??;
                    sent += 1;
                    latencies.record(self.elapsed().saturating_sub(due));
                }
            }
        }
        Ok((sent, latencies))
    }
}
