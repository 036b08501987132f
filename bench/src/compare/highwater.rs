//! Highwater's side, measured by the same code as `bench produce`, `consume` and `e2e`.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use highwater_client::{Acks, Client, ClientBuilder, Compression, NewTopic, reason};

use super::{Server, Side, Workload};
use crate::load::{Load, Output, ReadOptions};
use crate::report::RunResult;
use crate::{consume, end_to_end, produce};

/// The number of segments that a long-lived topic retains. The broker recycles the files of older
/// segments, as it does in steady state.
const RETAINED_SEGMENTS: u64 = 4;
/// Segment size, which shrinks as partitions increase. Active segments are preallocated in MiB
/// steps, so a thousand of the default size would fill the disk.
const SEGMENT_BYTES: RangeInclusive<u64> = 1 << 20..=64 << 20;
/// Total size of the active segments on one node.
const ACTIVE_BYTES: u64 = 256 << 20;

/// Returns the bytes needed to fill a long-lived topic past its retention limit, and the topic's
/// settings. Kafka uses the same settings.
pub(super) fn long_lived_settings(partitions: u32) -> (u64, [(&'static str, String); 2]) {
    let segment_bytes =
        (ACTIVE_BYTES / u64::from(partitions)).clamp(*SEGMENT_BYTES.start(), *SEGMENT_BYTES.end());
    let retained_bytes = RETAINED_SEGMENTS * segment_bytes;
    let settings = [("segment.bytes", segment_bytes), ("retention.bytes", retained_bytes)];
    (retained_bytes + segment_bytes, settings.map(|(name, value)| (name, value.to_string())))
}

struct Highwater {
    name: String,
    client: Client,
    pids: Vec<u32>,
    acks: Acks,
    durability: &'static str,
    topics: AtomicU64,
}

/// Adds a side for each `acks` level that is compared.
pub(super) async fn connect(server: &Server, sides: &mut Vec<Box<dyn Side>>) -> anyhow::Result<()> {
    let client = ClientBuilder::from_env()?
        .servers(server.addresses.join(",").as_str())
        .client_id("bench-compare")
        .connect_timeout(Duration::from_secs(10))
        .connect()
        .await?;
    let acks =
        [(Acks::QuorumFsync, "synced on a majority"), (Acks::Leader, "in the leader's memory")];
    for (acks, durability) in acks {
        sides.push(Box::new(Highwater {
            name: format!("{} {acks}", server.setting),
            client: client.clone(),
            pids: server.pids.clone(),
            acks,
            durability,
            topics: AtomicU64::new(0),
        }));
    }
    Ok(())
}

impl Highwater {
    fn load(&self, workload: &Workload, time: Duration, topic: &str) -> Load {
        Load {
            servers: String::new(),
            topic: topic.to_owned(),
            create: false,
            partitions: workload.partitions,
            replication_factor: 0,
            records: None,
            duration: Some(time.as_secs()),
            record_bytes: workload.record_bytes,
            rate: workload.rate,
            producers: workload.producers,
            acks: self.acks,
            compression: Compression::None,
            linger_ms: 0,
            batch_bytes: 1 << 20,
            unacked_bytes: 8 << 20,
            seed: 1,
            broker_pids: Vec::new(),
            output: Output::Json,
        }
    }

    /// Publishes enough to start file recycling, which would take minutes at a fixed rate.
    async fn fill(&self, workload: &Workload, topic: &str, bytes: u64) -> anyhow::Result<()> {
        let load = Load {
            records: Some(bytes / u64::from(workload.record_bytes)),
            duration: None,
            rate: None,
            ..self.load(workload, Duration::ZERO, topic)
        };
        let filled = produce::run(&self.client, &load).await?;
        ensure!(filled.errors == 0, "filling '{topic}' failed: {}", filled.first_error);
        Ok(())
    }

    async fn measure(
        &self,
        workload: &Workload,
        time: Duration,
        topic: &str,
    ) -> anyhow::Result<RunResult> {
        let load = self.load(workload, time, topic);
        if workload.rate.is_some() {
            return end_to_end::run(&self.client, &load).await;
        }
        let published = produce::run(&self.client, &load).await?;
        if !workload.read || published.errors > 0 {
            return Ok(published);
        }
        let load = Load { duration: None, ..load };
        consume::run(&self.client, &load, &ReadOptions::default()).await
    }
}

impl Side for Highwater {
    fn name(&self) -> &str {
        &self.name
    }

    fn durability(&self) -> &'static str {
        self.durability
    }

    fn pids(&self) -> &[u32] {
        &self.pids
    }

    fn run<'a>(
        &'a self,
        workload: &'a Workload,
        time: Duration,
    ) -> BoxFuture<'a, anyhow::Result<Option<RunResult>>> {
        async move {
            let admin = self.client.admin();
            if !workload.read {
                let topic = format!("{}.{}", self.acks, workload.name);
                let (filled_bytes, settings) = long_lived_settings(workload.partitions);
                let new = NewTopic::new(&topic).partitions(workload.partitions);
                let new =
                    settings.into_iter().fold(new, |new, (key, value)| new.config(key, value));
                let is_new = match admin.create_topic(new).await {
                    Ok(_) => true,
                    Err(error) if error.reason() == reason::TOPIC_EXISTS => false,
                    Err(error) => return Err(error).context("cannot create the topic"),
                };
                let measured = self.measure(workload, time, &topic).await?;
                if is_new && workload.rate.is_some() {
                    self.fill(workload, &topic, filled_bytes).await?;
                }
                return Ok(Some(measured));
            }
            let number = self.topics.fetch_add(1, Ordering::Relaxed);
            let topic = format!("{}.{}.{number}", self.acks, workload.name);
            let new = NewTopic::new(&topic).partitions(workload.partitions);
            admin.create_topic(new).await.context("cannot create the topic")?;
            let measured = self.measure(workload, time, &topic).await;
            admin.delete_topic(&topic).await.context("cannot delete the topic")?;
            measured.map(Some)
        }
        .boxed()
    }
}
