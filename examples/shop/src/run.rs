//! Process setup shared by the services: arguments, connection, topic creation and shutdown.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use highwater_client::event::{Attributes, Event};
use highwater_client::worker::Worker;
use highwater_client::{Client, ClientBuilder, NewTopic, Producer, Record};

use crate::TOPICS;
use crate::store::Store;

/// How long running handlers may take to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs one service of the example shop.
#[derive(Debug, Parser)]
pub struct Arguments {
    /// Broker addresses, comma separated.
    #[arg(long, env = "HIGHWATER_SERVERS", default_value = "127.0.0.1:7420")]
    servers: String,
    /// The directory for the service's store.
    #[arg(long, env = "SHOP_DATA", default_value = "./data/shop")]
    pub data: PathBuf,
    /// The HTTP listen address. Only the order service uses it.
    #[arg(long, env = "SHOP_LISTEN", default_value = "127.0.0.1:8080")]
    pub listen: String,
    /// The seconds after which an unpaid order is cancelled. Only the order service uses it.
    #[arg(long, env = "SHOP_PAYMENT_TIMEOUT_S", default_value_t = 900)]
    pub payment_timeout_s: u64,
}

impl Arguments {
    /// Opens the service's store, connects with `name` as the client ID, and creates the topics.
    pub async fn open(&self, name: &str) -> Result<(Client, Store)> {
        tracing_subscriber::fmt().with_writer(std::io::stderr).init();
        std::fs::create_dir_all(&self.data)?;
        let store = Store::open(&self.data.join(format!("{name}.redb")))?;
        let builder: ClientBuilder = Client::builder().servers(&self.servers).client_id(name);
        let client = builder.connect().await?;
        ensure_topics(&client).await?;
        Ok((client, store))
    }
}

/// Creates any missing topics, so that the services can start in any order.
pub async fn ensure_topics(client: &Client) -> Result<()> {
    for topic in TOPICS {
        match client.admin().create_topic(NewTopic::new(topic).partitions(3)).await {
            Err(error) if error.reason() != highwater_client::reason::TOPIC_EXISTS => {
                return Err(error.into());
            }
            _ => {}
        }
    }
    Ok(())
}

/// Runs the worker until SIGTERM or Ctrl-C.
pub async fn until_stopped(worker: Worker) -> Result<()> {
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    let signal = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
    };
    Ok(worker.run_until(signal, DRAIN_TIMEOUT).await?)
}

/// Publishes a decision and waits for the acknowledgement. Pass the same `id` on every retry, so
/// that consumers can deduplicate.
pub async fn publish_decision<E: Event>(
    producer: &Producer,
    source: &str,
    id: String,
    event: &E,
) -> Result<()> {
    let record = Record::of(event, &Attributes::new(id, source))?;
    producer.send(record).await?.await?;
    Ok(())
}
