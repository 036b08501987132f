//! The NATS JetStream driver: pipelined publishes with acknowledgements, and a pull consumer.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, pull};
use async_nats::jetstream::{self, stream};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};

use super::peer::{Ack, Driver, Publisher, TIMEOUT, Values};
use crate::env::Clock;

/// Publishes in flight per publisher at full speed.
const WINDOW: usize = 1000;
/// Messages per pull request.
const READ_BATCH_RECORDS: usize = 10_000;
/// How long a stream with replicas may take to elect a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Nats {
    pub(super) addresses: Vec<String>,
    pub(super) context: jetstream::Context,
    replicas: usize,
}

pub(super) async fn context(addresses: &[String]) -> anyhow::Result<jetstream::Context> {
    let mut context = jetstream::new(async_nats::connect(addresses.to_vec()).await?);
    // A server that syncs can fall behind by more than the default of 5 s.
    context.set_timeout(TIMEOUT);
    Ok(context)
}

impl Nats {
    pub(super) async fn connect(addresses: &[String], replicas: usize) -> anyhow::Result<Self> {
        Ok(Self { addresses: addresses.to_vec(), context: context(addresses).await?, replicas })
    }

    pub(super) fn stream_config(&self, stream: &str) -> stream::Config {
        stream::Config {
            name: stream.to_owned(),
            subjects: vec![stream.to_owned()],
            storage: stream::StorageType::File,
            num_replicas: self.replicas,
            ..stream::Config::default()
        }
    }

    /// Waits for a replicated stream to elect a leader. Publishes get no response before that.
    async fn wait_for_leader(&self, stream: &str) -> anyhow::Result<()> {
        let clock = Clock::start();
        loop {
            let info = self.context.get_stream(stream).await?.get_info().await?;
            if info.cluster.is_some_and(|cluster| cluster.leader.is_some()) {
                return Ok(());
            }
            anyhow::ensure!(
                clock.now() < LEADER_TIMEOUT,
                "the stream did not elect a leader in time"
            );
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        }
    }
}

#[async_trait::async_trait]
impl Driver for Nats {
    async fn create(&self, stream: &str) -> anyhow::Result<()> {
        self.context.create_stream(self.stream_config(stream)).await?;
        if self.replicas > 1 {
            self.wait_for_leader(stream).await?;
        }
        Ok(())
    }

    async fn remove(&self, stream: &str) -> anyhow::Result<()> {
        self.context.delete_stream(stream).await?;
        Ok(())
    }

    async fn publisher(&self, stream: &str) -> anyhow::Result<Arc<dyn Publisher>> {
        let context = context(&self.addresses).await?;
        let publisher = NatsPublisher { context, subject: stream.to_owned() };
        Ok(Arc::new(publisher))
    }

    async fn read(&self, stream: &str) -> anyhow::Result<Values> {
        let stream = context(&self.addresses).await?.get_stream(stream).await?;
        let config = pull::Config {
            ack_policy: AckPolicy::None,
            deliver_policy: DeliverPolicy::All,
            memory_storage: true,
            num_replicas: 1,
            ..pull::Config::default()
        };
        let consumer = stream.create_consumer(config).await?;
        let messages = consumer.stream().max_messages_per_batch(READ_BATCH_RECORDS).messages();
        let chunks = messages
            .await?
            .ready_chunks(1024)
            .map(|chunk| chunk.into_iter().map(|message| Ok(message?.message.payload)).collect());
        Ok(chunks.boxed())
    }

    fn window(&self, _record_bytes: usize) -> (usize, usize) {
        (1, WINDOW)
    }
}

struct NatsPublisher {
    context: jetstream::Context,
    subject: String,
}

impl Publisher for NatsPublisher {
    fn submit(&self, values: Vec<Bytes>) -> BoxFuture<'_, anyhow::Result<Ack>> {
        async move {
            let mut acks = Vec::with_capacity(values.len());
            for value in values {
                acks.push(self.context.publish(self.subject.clone(), value).await?);
            }
            let ack = async move {
                for ack in acks {
                    ack.await.context("a publish was not acknowledged")?;
                }
                Ok(())
            };
            Ok(ack.boxed())
        }
        .boxed()
    }
}
