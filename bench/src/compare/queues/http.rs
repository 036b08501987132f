//! Highwater's queues over HTTP: each worker receives a small batch, acknowledges it, and repeats.

use anyhow::{Context, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures::FutureExt;
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};

use super::rounds::{Rounds, table};
use super::work::{Filler, QueueDriver, Subscription, Worker, drain};
use crate::compare::Server;
use crate::compare::highwater::Highwater;

const BATCH: usize = 10;
const WORKER_COUNTS: [usize; 3] = [1, 4, 16];

/// Measures the servers whose second address is their HTTP API, and returns the tables.
pub(super) async fn measure(servers: &[Server], rounds: &Rounds, events: u32) -> String {
    let servers: Vec<&Server> = servers.iter().filter(|it| it.addresses.len() > 1).collect();
    let names: Vec<&str> = servers.iter().map(|server| server.setting.as_str()).collect();
    let mut text = format!("Received and acknowledged over HTTP in batches of {BATCH}; {rounds}\n");
    for count in WORKER_COUNTS {
        let measure = async |side: usize, round: u32| {
            let (addresses, queue) = (&servers[side].addresses, format!("http-{count}-{round}"));
            let driver = Highwater::connect(&addresses[0]).await?;
            driver.create_queue(&queue).await?;
            let mut filler = Filler::new(&driver, &queue).await?;
            let events = filler.publish(events.into(), rounds.turn).await?;
            let workers = (0..count).map(|_| subscribe(&addresses[1], &queue)).collect();
            let elapsed = drain(&driver, &queue, workers, 0..events, 0).await?;
            driver.remove_queue(&queue).await?;
            Ok(events as f64 / elapsed.as_secs_f64())
        };
        let rates = rounds.take_turns(&names, measure).await;
        text.push('\n');
        text += &table(&format!("events/s, workers: {count}"), 0, &names, &rates, |rate| *rate);
    }
    text
}

fn subscribe(address: &str, queue: &str) -> Subscription {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let worker: Box<dyn Worker> = Box::new(HttpWorker {
        client: Client::builder(TokioExecutor::new()).build(connector),
        queue_url: format!("http://{address}/v1/queues/{queue}"),
        receipts: Vec::new(),
    });
    futures::future::ok(worker).boxed()
}

struct HttpWorker {
    client: Client<HttpConnector, Full<Bytes>>,
    queue_url: String,
    receipts: Vec<Value>,
}

impl HttpWorker {
    async fn post(&self, route: &str, body: String) -> anyhow::Result<Value> {
        let request = http::Request::post(format!("{}/{route}", self.queue_url))
            .header(http::header::CONTENT_TYPE, "application/json")
            .body(Full::from(body))?;
        let (head, body) = self.client.request(request).await?.into_parts();
        let body: Value = serde_json::from_slice(&body.collect().await?.to_bytes())?;
        ensure!(head.status.is_success(), "{route} failed: {body}");
        Ok(body)
    }
}

#[async_trait::async_trait]
impl Worker for HttpWorker {
    async fn receive(&mut self) -> anyhow::Result<Option<Vec<Bytes>>> {
        let route = format!("receive?max={BATCH}&wait=10s&decode=false");
        let response = self.post(&route, String::new()).await?;
        let mut values = Vec::new();
        for message in response["messages"].as_array().context("the response has no messages")? {
            let value = message["value"]["base64"].as_str().context("a value is not binary")?;
            values.push(BASE64_STANDARD.decode(value)?.into());
            self.receipts.push(message["receipt"].clone());
        }
        Ok(Some(values))
    }

    async fn acknowledge(&mut self) -> anyhow::Result<()> {
        let body = json!({ "acknowledge": std::mem::take(&mut self.receipts) });
        self.post("acknowledge", body.to_string()).await.map(drop)
    }

    async fn finish(self: Box<Self>) -> anyhow::Result<()> {
        Ok(())
    }
}
