//! A JetStream stream with work-queue retention, and one durable pull consumer that workers share.

use async_nats::jetstream::consumer::{AckPolicy, PullConsumer, pull};
use async_nats::jetstream::{self, stream};
use bytes::Bytes;
use futures::stream::ReadyChunks;
use futures::{FutureExt, StreamExt};

use super::work::{PREFETCH, QueueDriver, Subscription, Worker};
use crate::compare::nats::{Nats, context};

const CONSUMER: &str = "workers";
/// Highwater's default for a partition. NATS's default of 1,000 would keep the workers waiting.
const ACK_PENDING_MAX: i64 = 10_000;

#[async_trait::async_trait]
impl QueueDriver for Nats {
    async fn create_queue(&self, queue: &str) -> anyhow::Result<()> {
        let retention = stream::RetentionPolicy::WorkQueue;
        let config = stream::Config { retention, ..self.stream_config(queue) };
        let stream = self.context.create_stream(config).await?;
        let config = pull::Config {
            durable_name: Some(CONSUMER.to_owned()),
            ack_policy: AckPolicy::Explicit,
            max_ack_pending: ACK_PENDING_MAX,
            ..pull::Config::default()
        };
        stream.create_consumer(config).await?;
        Ok(())
    }

    async fn worker(&self, queue: &str) -> anyhow::Result<Subscription> {
        let context = context(&self.addresses).await?;
        let consumer: PullConsumer = context.get_consumer_from_stream(CONSUMER, queue).await?;
        Ok(async move {
            let messages = consumer.stream().max_messages_per_batch(PREFETCH.into()).messages();
            let chunks = messages.await?.ready_chunks(PREFETCH.into());
            let worker = Puller { client: context.client(), chunks, received: Vec::new() };
            Ok(Box::new(worker) as Box<dyn Worker>)
        }
        .boxed())
    }

    /// The server removes a message from the stream when it applies the acknowledgement. One count
    /// thus confirms them all, where a reply to each would slow the server down.
    async fn unfinished(&self, queue: &str) -> anyhow::Result<u64> {
        Ok(self.context.get_stream(queue).await?.cached_info().state.messages)
    }
}

struct Puller {
    client: async_nats::Client,
    chunks: ReadyChunks<pull::Stream>,
    received: Vec<jetstream::Message>,
}

#[async_trait::async_trait]
impl Worker for Puller {
    async fn receive(&mut self) -> anyhow::Result<Option<Vec<Bytes>>> {
        let Some(chunk) = self.chunks.next().await else { return Ok(None) };
        self.received = chunk.into_iter().collect::<Result<_, _>>()?;
        Ok(Some(self.received.iter().map(|message| message.payload.clone()).collect()))
    }

    async fn acknowledge(&mut self) -> anyhow::Result<()> {
        for message in self.received.drain(..) {
            message.ack().await.map_err(anyhow::Error::from_boxed)?;
        }
        Ok(())
    }

    async fn finish(self: Box<Self>) -> anyhow::Result<()> {
        Ok(self.client.flush().await?)
    }
}
