//! Highwater's gRPC protocol, through the Rust client at its default settings.

use std::sync::Arc;

use anyhow::Context;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use highwater_client::{Client, NewTopic, Producer, Record, Start, reason};

use super::peer::{
    Ack, Driver, LONG_LIVED_STREAM, LongLivedStream, Publisher, Values, long_lived_settings,
};
use crate::connect;

#[derive(Clone)]
pub(super) struct Highwater {
    pub(super) servers: String,
    /// Creates and deletes topics. Publishers and readers have their own clients.
    pub(super) admin: Client,
}

impl Highwater {
    pub(super) async fn connect(servers: &str) -> anyhow::Result<Self> {
        let admin = connect::connect(servers).await?;
        Ok(Self { servers: servers.to_owned(), admin })
    }

    async fn read_from(&self, stream: &str, start: Start) -> anyhow::Result<Values> {
        let client = connect::connect(&self.servers).await?;
        let events = client.consumer(stream).start(start).subscribe().await?;
        Ok(futures::stream::try_unfold(events, |mut events| async move {
            let batch = events.next_batch().await.context("the subscription ended")??;
            let values = batch.into_events().into_iter().filter_map(|event| event.value);
            Ok(Some((values.collect(), events)))
        })
        .boxed())
    }
}

#[async_trait::async_trait]
impl Driver for Highwater {
    async fn create(&self, stream: &str) -> anyhow::Result<()> {
        self.admin.admin().create_topic(NewTopic::new(stream).partitions(1)).await?;
        Ok(())
    }

    async fn create_long_lived(&self) -> anyhow::Result<Option<LongLivedStream>> {
        let topic = NewTopic::new(LONG_LIVED_STREAM).partitions(1);
        let topic = long_lived_settings()
            .into_iter()
            .fold(topic, |topic, (key, value)| topic.config(key, value));
        let is_new = match self.admin.admin().create_topic(topic).await {
            Ok(_) => true,
            Err(error) if error.reason() == reason::TOPIC_EXISTS => false,
            Err(error) => return Err(error.into()),
        };
        Ok(Some(LongLivedStream { is_new }))
    }

    async fn remove(&self, stream: &str) -> anyhow::Result<()> {
        self.admin.admin().delete_topic(stream).await?;
        Ok(())
    }

    async fn publisher(&self, stream: &str) -> anyhow::Result<Arc<dyn Publisher>> {
        let client = connect::connect(&self.servers).await?;
        Ok(Arc::new(client.producer(stream).build()))
    }

    async fn read(&self, stream: &str) -> anyhow::Result<Values> {
        self.read_from(stream, Start::Earliest).await
    }

    async fn read_new(&self, stream: &str) -> anyhow::Result<Values> {
        self.read_from(stream, Start::Latest).await
    }
}

impl Publisher for Producer {
    fn submit(&self, values: Vec<Bytes>) -> BoxFuture<'_, anyhow::Result<Ack>> {
        async move {
            let tickets = self.send_all(values.into_iter().map(Record::new)).await;
            Ok(async move { Ok(tickets.await?) }.boxed())
        }
        .boxed()
    }
}
