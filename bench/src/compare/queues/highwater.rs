//! Highwater's queues at their default settings, through the Rust client's queue consumer.

use anyhow::Context;
use bytes::Bytes;
use futures::stream::ReadyChunks;
use futures::{FutureExt, StreamExt};
use highwater_client::queue::{NewQueue, QueueMessage, QueueMessages};

use super::work::{PREFETCH, QueueDriver, Subscription, Worker};
use crate::compare::highwater::Highwater;
use crate::compare::peer::Driver;
use crate::connect::connect;

impl Highwater {
    /// Returns a worker that takes at most `limit` messages, and leaves the others untouched.
    pub(super) async fn worker_with_limit(
        &self,
        queue: &str,
        limit: u64,
    ) -> anyhow::Result<Subscription> {
        let client = connect(&self.servers).await?;
        let consumer = client.queue(queue).in_flight_max(PREFETCH.into()).limit(limit);
        Ok(async move {
            let chunks = consumer.subscribe().await?.ready_chunks(PREFETCH.into());
            Ok(Box::new(Consumer { chunks, received: Vec::new() }) as Box<dyn Worker>)
        }
        .boxed())
    }
}

#[async_trait::async_trait]
impl QueueDriver for Highwater {
    async fn create_queue(&self, queue: &str) -> anyhow::Result<()> {
        self.create(queue).await?;
        self.admin.admin().create_queue(NewQueue::new(queue, queue)).await?;
        Ok(())
    }

    async fn remove_queue(&self, queue: &str) -> anyhow::Result<()> {
        let definition = self.admin.admin().get_queue(queue).await?;
        self.admin.admin().delete_queue(queue).await?;
        if let Some(topic) = definition.dead_letter_topic() {
            self.remove(topic).await?;
        }
        self.remove(queue).await
    }

    async fn worker(&self, queue: &str) -> anyhow::Result<Subscription> {
        self.worker_with_limit(queue, u64::MAX).await
    }

    async fn unfinished(&self, queue: &str) -> anyhow::Result<u64> {
        let counts = self.admin.admin().describe_queue(queue).await?.counts();
        Ok(counts.context("the leader did not respond")?.unfinished())
    }
}

struct Consumer {
    chunks: ReadyChunks<QueueMessages>,
    received: Vec<QueueMessage>,
}

#[async_trait::async_trait]
impl Worker for Consumer {
    async fn receive(&mut self) -> anyhow::Result<Option<Vec<Bytes>>> {
        let Some(chunk) = self.chunks.next().await else { return Ok(None) };
        self.received = chunk.into_iter().collect::<Result<_, _>>()?;
        Ok(Some(self.received.iter().filter_map(|message| message.value.clone()).collect()))
    }

    async fn acknowledge(&mut self) -> anyhow::Result<()> {
        // `close` waits for the outcomes.
        self.received.drain(..).for_each(|message| drop(message.ack()));
        Ok(())
    }

    async fn finish(self: Box<Self>) -> anyhow::Result<()> {
        Ok(self.chunks.into_inner().close().await?)
    }
}
