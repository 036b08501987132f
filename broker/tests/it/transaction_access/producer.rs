//! A transactional producer that makes one gRPC call for each step, and returns each error's reason.

use std::time::Duration;

use futures::{StreamExt, stream};
use highwater_proto::batch::{BatchBuilder, Compression};
use highwater_proto::v1::produce_stream_request::Message as Sent;
use highwater_proto::v1::produce_stream_response::Message as Received;
use highwater_proto::v1::transaction_service_client::TransactionServiceClient;
use highwater_proto::{transaction, v1};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::data_access::with_key;
use crate::harness::*;

/// Long enough that no transaction of a test times out by accident.
const TIMEOUT_MS: u32 = 900_000;

#[derive(Clone)]
pub(crate) struct Producer {
    clients: Clients,
    name: String,
    /// The API key for the next call.
    pub(crate) key: Option<String>,
    pub(crate) timeout_ms: u32,
    current: v1::TransactionProducer,
    sequence: i32,
}

/// Makes a call, and repeats it while a coordinator is loading or markers are being written.
pub(crate) async fn settled<T, F: Future<Output = Result<T, String>>>(
    call: impl Fn() -> F,
) -> Result<T, String> {
    let is_transient = |why: &str| ["NOT_READY", "NOT_COORDINATOR", "NOT_LEADER"].contains(&why);
    soon("a final response", async {
        loop {
            match call().await {
                Err(why) if is_transient(&why) => {}
                outcome => return outcome,
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}

fn outcome<T>(response: Result<Response<T>, Status>) -> Result<T, String> {
    response.map(Response::into_inner).map_err(|status| reason(&status))
}

impl Producer {
    pub(crate) fn new(broker: &TestBroker, name: &str, key: Option<&str>) -> Self {
        Self {
            clients: broker.clients(),
            name: name.to_owned(),
            key: key.map(str::to_owned),
            timeout_ms: TIMEOUT_MS,
            current: v1::TransactionProducer::default(),
            sequence: 0,
        }
    }

    /// Takes over the name, and opens a transaction with one event in partition 0 of `topic`.
    pub(crate) async fn open(mut self, topic: &str) -> Self {
        self.begin().await.unwrap();
        self.publish(topic).await.unwrap();
        self
    }

    fn service(&self) -> TransactionServiceClient<Channel> {
        TransactionServiceClient::new(self.clients.channel())
    }

    fn request<T>(&self, message: T) -> Request<T> {
        match &self.key {
            Some(key) => with_key(key, message),
            None => Request::new(message),
        }
    }

    fn continue_as(&mut self, next: Option<v1::TransactionProducer>) {
        (self.current, self.sequence) = (next.unwrap(), 0);
    }

    pub(crate) async fn begin(&mut self) -> Result<(), String> {
        let (name, timeout_ms) = (self.name.clone(), self.timeout_ms);
        let begin = v1::TransactionServiceBeginRequest { name, timeout_ms, current: None };
        let call = || async { outcome(self.service().begin(self.request(begin.clone())).await) };
        let next = settled(call).await?.producer;
        self.continue_as(next);
        Ok(())
    }

    pub(crate) async fn publish(&mut self, topic: &str) -> Result<(), String> {
        settled(|| self.publish_once(topic)).await?;
        self.sequence += 1;
        Ok(())
    }

    async fn publish_once(&self, topic: &str) -> Result<(), String> {
        let v1::TransactionProducer { id, epoch } = self.current;
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(id, epoch.try_into().unwrap(), self.sequence);
        builder.set_transactional(true);
        builder.push(1_000, None, Some(b"event"), &[]).unwrap();
        let (topic, batch) = (topic.to_owned(), builder.build().unwrap());
        let messages = [
            Sent::Init(v1::ProduceInit { producer_id: id, idempotent: true, client: None }),
            Sent::Batch(v1::ProduceBatch { topic, batch, ..Default::default() }),
        ];
        let messages = messages.map(|message| v1::ProduceStreamRequest { message: Some(message) });
        let mut request = self.request(stream::iter(messages).chain(stream::pending()));
        let name = transaction::encode(&self.name).parse().unwrap();
        request.metadata_mut().insert(transaction::HEADER, name);
        let mut responses = outcome(self.clients.producer().produce_stream(request).await)?;
        loop {
            let response = responses.message().await.map_err(|status| reason(&status))?;
            match response.unwrap().message {
                Some(Received::Ack(_)) => return Ok(()),
                Some(Received::Failure(failure)) => return Err(failure.error.unwrap().reason),
                _ => {}
            }
        }
    }

    /// Commits, with offset 0 of each group in partition 0 of its topic.
    pub(crate) async fn commit(&mut self, groups: &[(&str, &str)]) -> Result<(), String> {
        let offsets = groups.iter().map(|(group, topic)| {
            let partition =
                Some(v1::OwnedPartition { topic: (*topic).into(), ..Default::default() });
            let offsets = vec![v1::OwnedOffset { partition, ..Default::default() }];
            v1::TransactionOffsets { group: (*group).into(), offsets, ..Default::default() }
        });
        let (name, producer, offsets) = (self.name.clone(), Some(self.current), offsets.collect());
        let commit = v1::TransactionServiceCommitRequest { name, producer, offsets };
        let call = || async { outcome(self.service().commit(self.request(commit.clone())).await) };
        let next = settled(call).await?.producer;
        self.continue_as(next);
        Ok(())
    }

    pub(crate) async fn abort(&mut self) -> Result<(), String> {
        let next = self.abort_as(Some(self.current)).await?.producer;
        self.continue_as(next);
        Ok(())
    }

    /// Aborts whichever transaction is open, and returns whether there was one.
    pub(crate) async fn abort_as_operator(&self) -> Result<bool, String> {
        Ok(self.abort_as(None).await?.was_open)
    }

    async fn abort_as(
        &self,
        producer: Option<v1::TransactionProducer>,
    ) -> Result<v1::TransactionServiceAbortResponse, String> {
        let name = self.name.clone();
        let abort = v1::TransactionServiceAbortRequest { name, producer, started_at_ms: None };
        settled(|| async { outcome(self.service().abort(self.request(abort.clone())).await) }).await
    }

    pub(crate) async fn describe(&self) -> Result<v1::TransactionDescription, String> {
        let describe = v1::TransactionServiceDescribeRequest { name: self.name.clone() };
        let call =
            || async { outcome(self.service().describe(self.request(describe.clone())).await) };
        Ok(settled(call).await?.transaction.unwrap())
    }

    /// Whether List returns this producer's name.
    pub(crate) async fn is_listed(&self) -> bool {
        let list = || self.request(v1::TransactionServiceListRequest::default());
        let page = settled(|| async { outcome(self.service().list(list()).await) }).await.unwrap();
        page.transactions.iter().any(|transaction| transaction.name == self.name)
    }
}
