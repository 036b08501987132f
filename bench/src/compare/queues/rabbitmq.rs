//! A RabbitMQ quorum queue, with manual acknowledgements.

use bytes::Bytes;
use futures::stream::ReadyChunks;
use futures::{FutureExt, StreamExt};
use lapin::options::{
    BasicAckOptions, BasicCancelOptions, BasicConsumeOptions, BasicQosOptions, QueueDeclareOptions,
};
use lapin::protocol::constants::REPLY_SUCCESS;
use lapin::types::FieldTable;
use lapin::{Channel, Connection};

use super::work::{PREFETCH, QueueDriver, Subscription, Worker};
use crate::compare::peer::Driver;
use crate::compare::rabbitmq::{QuorumQueues, open_connection};

const CONSUMER_TAG: &str = "bench";
/// The most messages that one acknowledgement covers. It is a fraction of the prefetch, so that the
/// broker can deliver while the worker acknowledges.
const ACK_MESSAGES_MAX: usize = PREFETCH as usize / 4;

#[async_trait::async_trait]
impl QueueDriver for QuorumQueues {
    async fn create_queue(&self, queue: &str) -> anyhow::Result<()> {
        self.create(queue).await
    }

    async fn worker(&self, queue: &str) -> anyhow::Result<Subscription> {
        let connection = open_connection(&self.address).await?;
        let channel = connection.create_channel().await?;
        channel.basic_qos(PREFETCH, BasicQosOptions::default()).await?;
        let queue = queue.into();
        Ok(async move {
            let (options, arguments) = (BasicConsumeOptions::default(), FieldTable::default());
            let deliveries = channel.basic_consume(queue, CONSUMER_TAG.into(), options, arguments);
            let chunks = deliveries.await?.ready_chunks(ACK_MESSAGES_MAX);
            let worker = Consumer { chunks, channel, _connection: connection, last_tag: None };
            Ok(Box::new(worker) as Box<dyn Worker>)
        }
        .boxed())
    }

    /// Counts the ready messages. Closing a channel makes its unacknowledged ones ready again.
    async fn unfinished(&self, queue: &str) -> anyhow::Result<u64> {
        let channel = self.connection.create_channel().await?;
        let options = QueueDeclareOptions { passive: true, ..QueueDeclareOptions::default() };
        let queue = channel.queue_declare(queue.into(), options, FieldTable::default()).await?;
        Ok(queue.message_count().into())
    }
}

struct Consumer {
    chunks: ReadyChunks<lapin::Consumer>,
    channel: Channel,
    _connection: Connection,
    /// The latest delivery, until it is acknowledged.
    last_tag: Option<u64>,
}

#[async_trait::async_trait]
impl Worker for Consumer {
    async fn receive(&mut self) -> anyhow::Result<Option<Vec<Bytes>>> {
        let Some(chunk) = self.chunks.next().await else { return Ok(None) };
        let mut values = Vec::with_capacity(chunk.len());
        for delivery in chunk {
            let delivery = delivery?;
            self.last_tag = Some(delivery.delivery_tag);
            values.push(delivery.data.into());
        }
        Ok(Some(values))
    }

    async fn acknowledge(&mut self) -> anyhow::Result<()> {
        if let Some(tag) = self.last_tag.take() {
            self.channel.basic_ack(tag, BasicAckOptions { multiple: true }).await?;
        }
        Ok(())
    }

    /// AMQP does not confirm acknowledgements. But it confirms a cancellation, which follows them
    /// through the queue's Raft log.
    async fn finish(self: Box<Self>) -> anyhow::Result<()> {
        self.channel.basic_cancel(CONSUMER_TAG.into(), BasicCancelOptions::default()).await?;
        Ok(self.channel.close(REPLY_SUCCESS, "OK".into()).await?)
    }
}
