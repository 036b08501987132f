//! The driver interface for brokers, and the one load generator that runs on every driver.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};

use super::{Side, Workload};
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
/// Segment size, which shrinks as partitions increase. Active segments are preallocated in MiB
/// steps, so a thousand of the default size would fill the disk.
const SEGMENT_BYTES: RangeInclusive<u64> = 1 << 20..=64 << 20;
/// Total size of a topic's active segments on one node.
const ACTIVE_BYTES: u64 = 256 << 20;

/// Returns the bytes needed to fill a partition of a long-lived topic past its retention limit, and
/// the topic's settings.
pub(super) fn long_lived_settings(partitions: u32) -> (u64, [(&'static str, String); 2]) {
    let segment_bytes =
        (ACTIVE_BYTES / u64::from(partitions)).clamp(*SEGMENT_BYTES.start(), *SEGMENT_BYTES.end());
    let retained_bytes = RETAINED_SEGMENTS * segment_bytes;
    let settings = [("segment.bytes", segment_bytes), ("retention.bytes", retained_bytes)];
    (retained_bytes + segment_bytes, settings.map(|(name, value)| (name, value.to_string())))
}

/// Resolves when all submitted records are acknowledged.
pub(super) type Ack = BoxFuture<'static, anyhow::Result<()>>;
/// The values read from a stream, in chunks.
pub(super) type Values = BoxStream<'static, anyhow::Result<Vec<Bytes>>>;

/// A stream with a retention limit. To bound disk use, all workloads with its partition count share
/// it.
pub(super) struct LongLivedStream {
    pub(super) name: String,
    pub(super) is_new: bool,
}

/// A client for one broker's protocol.
#[tonic::async_trait]
pub(super) trait Driver: Send + Sync {
    /// Creates an empty stream with one partition.
    async fn create(&self, stream: &str) -> anyhow::Result<()>;
    async fn remove(&self, stream: &str) -> anyhow::Result<()>;
    /// Creates the long-lived stream, unless it exists. Only drivers of brokers that are faster in
    /// steady state override this; the others get a new stream for each measurement.
    async fn create_long_lived(&self, _partitions: u32) -> anyhow::Result<Option<LongLivedStream>> {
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
    /// Returns whether publishers can use a long-lived stream with several partitions.
    fn supports_partitions(&self) -> bool {
        false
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

/// A broker in one configuration.
pub(super) struct Peer<D> {
    pub(super) name: String,
    pub(super) durability: &'static str,
    pub(super) pids: Vec<u32>,
    pub(super) driver: D,
    streams: AtomicU64,
    supports_full_speed: bool,
}

impl<D: Driver> Peer<D> {
    pub(super) fn new(name: &str, durability: &'static str, pids: &[u32], driver: D) -> Self {
        let streams = AtomicU64::new(0);
        Self {
            name: name.to_owned(),
            durability,
            pids: pids.to_vec(),
            driver,
            streams,
            supports_full_speed: true,
        }
    }

    pub(super) fn only_at_fixed_rates(self) -> Self {
        Self { supports_full_speed: false, ..self }
    }

    async fn measure(
        &self,
        workload: &Workload,
        extent: Extent,
        stream: &str,
    ) -> anyhow::Result<RunResult> {
        let clock = Clock::start();
        let latency = workload.rate.is_some();
        let (expected_count, expected_count_rx) = tokio::sync::watch::channel(None);
        let reader = if latency {
            let values = self.driver.read_new(stream).await?;
            Some(spawn(read_stamped(values, clock, expected_count_rx)))
        } else {
            None
        };
        let payloads = Payloads::new(SEED, workload.record_bytes as usize);
        let (records, duration) = match extent {
            Extent::Time(time) => (None, Some(time)),
            Extent::Records(records) => (Some(records), None),
        };
        let mut senders = Vec::new();
        for index in 0..u64::from(workload.producers) {
            let publisher = self.driver.publisher(stream).await?;
            let producer_index = usize::try_from(index)?;
            let mut payloads = payloads.for_producer(producer_index, workload.producers as usize);
            // An untimed first record sets up connections and buffers.
            publisher.submit(vec![payloads.next_stamped(0)]).await?.await?;
            let share = LoadShare {
                index,
                producers: u64::from(workload.producers),
                rate: workload.rate,
                records,
                duration,
            };
            senders.push((publisher, payloads, share));
        }
        let begin = clock.now();
        let (batch, window) = self.driver.window(workload.record_bytes as usize);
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
        all.bytes = all.records * u64::from(workload.record_bytes);
        if let Some(reader) = reader {
            expected_count.send_replace(Some(all.records));
            let read = tokio::time::timeout(TIMEOUT, reader).await;
            let read = read.context("acknowledged records did not arrive")??;
            all.end_to_end = read?.percentiles();
            all.latency = latencies.percentiles();
        }
        Ok(all)
    }

    async fn measure_long_lived(
        &self,
        workload: &Workload,
        time: Duration,
        stream: &LongLivedStream,
    ) -> anyhow::Result<RunResult> {
        let measured = self.measure(workload, Extent::Time(time), &stream.name).await?;
        if stream.is_new && workload.rate.is_some() {
            // Fill at full speed: at the fixed rate, reaching retention would take minutes.
            let mut full_speed = workload.clone();
            full_speed.rate = None;
            let records = long_lived_settings(1).0 / u64::from(workload.record_bytes);
            self.measure(&full_speed, Extent::Records(records), &stream.name).await?;
        }
        Ok(measured)
    }

    async fn read_back(&self, stream: &str, written: &RunResult) -> anyhow::Result<RunResult> {
        let clock = Clock::start();
        let mut values = self.driver.read(stream).await?;
        let mut measured = RunResult::default();
        while measured.records < written.records {
            let next = tokio::time::timeout(TIMEOUT, values.next()).await;
            let chunk =
                next.context("timed out waiting for records")?.context("the stream ended")??;
            measured.records += chunk.len() as u64;
            measured.bytes += chunk.iter().map(|value| value.len() as u64).sum::<u64>();
        }
        measured.seconds = clock.now().as_secs_f64();
        Ok(measured)
    }
}

impl<D: Driver> Side for Peer<D> {
    fn name(&self) -> &str {
        &self.name
    }

    fn durability(&self) -> &'static str {
        self.durability
    }

    fn pids(&self) -> &[u32] {
        &self.pids
    }

    fn supports(&self, workload: &Workload) -> bool {
        workload.client.is_none()
            && (workload.partitions == 1 || self.driver.supports_partitions())
            && (workload.rate.is_some() || self.supports_full_speed)
    }

    fn run<'a>(
        &'a self,
        workload: &'a Workload,
        time: Duration,
    ) -> BoxFuture<'a, anyhow::Result<RunResult>> {
        async move {
            if !workload.read {
                let stream = self.driver.create_long_lived(workload.partitions).await;
                if let Some(stream) = stream.context("cannot create the stream")? {
                    return self.measure_long_lived(workload, time, &stream).await;
                }
            }
            let number = self.streams.fetch_add(1, Ordering::Relaxed);
            let stream = format!("bench{number}");
            self.driver.create(&stream).await.context("cannot create the stream")?;
            let mut measured = self.measure(workload, Extent::Time(time), &stream).await;
            if let (true, Ok(written)) = (workload.read, &measured) {
                measured = self.read_back(&stream, written).await;
            }
            self.driver.remove(&stream).await.context("cannot remove the stream")?;
            measured
        }
        .boxed()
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
