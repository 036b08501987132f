//! The RabbitMQ driver for quorum queues, over AMQP 0.9.1 with publisher confirms.

use std::sync::Arc;

use anyhow::bail;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt};
use lapin::options::{
    BasicConsumeOptions, BasicPublishOptions, ConfirmSelectOptions, QueueDeclareOptions,
    QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Confirmation, Connection, ConnectionProperties};

use super::peer::{Ack, Driver, Publisher, Values};

/// Publishes in flight per publisher at full speed.
const WINDOW: usize = 1000;
/// The persistent delivery mode.
const PERSISTENT: u8 = 2;

pub(super) struct QuorumQueues {
    pub(super) address: String,
    pub(super) connection: Connection,
}

impl QuorumQueues {
    pub(super) async fn connect(address: &str) -> anyhow::Result<Self> {
        Ok(Self { address: address.to_owned(), connection: open_connection(address).await? })
    }
}

pub(super) async fn open_connection(address: &str) -> anyhow::Result<Connection> {
    let uri = format!("amqp://{address}/%2f");
    Ok(Connection::connect(&uri, ConnectionProperties::default()).await?)
}

#[async_trait::async_trait]
impl Driver for QuorumQueues {
    async fn create(&self, stream: &str) -> anyhow::Result<()> {
        let mut arguments = FieldTable::default();
        arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
        let options = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
        let channel = self.connection.create_channel().await?;
        channel.queue_declare(stream.into(), options, arguments).await?;
        Ok(())
    }

    async fn remove(&self, stream: &str) -> anyhow::Result<()> {
        let channel = self.connection.create_channel().await?;
        channel.queue_delete(stream.into(), QueueDeleteOptions::default()).await?;
        Ok(())
    }

    async fn publisher(&self, stream: &str) -> anyhow::Result<Arc<dyn Publisher>> {
        let connection = open_connection(&self.address).await?;
        let channel = connection.create_channel().await?;
        channel.confirm_select(ConfirmSelectOptions::default()).await?;
        let queue = stream.to_owned();
        let publisher = QueuePublisher { _connection: connection, channel, queue };
        Ok(Arc::new(publisher))
    }

    async fn read(&self, stream: &str) -> anyhow::Result<Values> {
        let connection = open_connection(&self.address).await?;
        let channel = connection.create_channel().await?;
        // No consumer acknowledgements, which is the fastest mode.
        let options = BasicConsumeOptions { no_ack: true, ..BasicConsumeOptions::default() };
        let consumer = channel
            .basic_consume(stream.into(), "bench".into(), options, FieldTable::default())
            .await?;
        let values = consumer.map_ok(|delivery| Bytes::from(delivery.data)).ready_chunks(1024);
        // Keep the connection alive as long as the stream.
        let chunks = values.map(move |chunk| {
            let _ = &connection;
            Ok(chunk.into_iter().collect::<Result<Vec<Bytes>, _>>()?)
        });
        Ok(chunks.boxed())
    }

    fn window(&self, _record_bytes: usize) -> (usize, usize) {
        (1, WINDOW)
    }
}

struct QueuePublisher {
    _connection: Connection,
    channel: Channel,
    queue: String,
}

impl Publisher for QueuePublisher {
    fn submit(&self, values: Vec<Bytes>) -> BoxFuture<'_, anyhow::Result<Ack>> {
        async move {
            let mut confirms = Vec::with_capacity(values.len());
            for value in values {
                let properties = BasicProperties::default().with_delivery_mode(PERSISTENT);
                let (exchange, queue) = ("".into(), self.queue.as_str().into());
                let options = BasicPublishOptions::default();
                let sent = self.channel.basic_publish(exchange, queue, options, &value, properties);
                confirms.push(sent.await?);
            }
            let ack = async move {
                for confirm in confirms {
                    match confirm.await? {
                        Confirmation::Ack(None) => {}
                        other => bail!("a publish was not confirmed: {other:?}"),
                    }
                }
                Ok(())
            };
            Ok(ack.boxed())
        }
        .boxed()
    }
}
