//! A raw gRPC client of one queue.

use std::collections::BTreeMap;
use std::fmt::Debug;

use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_proto::v1::work_request::Message as WorkRequest;
pub(crate) use highwater_proto::v1::work_response::Message as WorkResponse;
use highwater_proto::v1::{self, SettleAction};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use crate::data_access::with_key;
use crate::harness::*;

pub(crate) const TOPIC: &str = "orders";
pub(crate) const QUEUE: &str = "charges";
pub(crate) const DEAD_LETTERS: &str = "charges.dead-letter";
/// The reason of every retry and reject.
pub(crate) const FAILURE: &str = "card <b>declined</b>";

pub(crate) fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Requests a queue whose locks outlast any test, unless `settings` has another.
pub(crate) fn creation(settings: &[(&str, &str)]) -> v1::QueueServiceCreateRequest {
    let settings = map(&[&[("lock", "1h")][..], settings].concat());
    let (name, topic) = (QUEUE.into(), TOPIC.into());
    v1::QueueServiceCreateRequest { name, topic, settings, ..Default::default() }
}

/// Returns each message's value and delivery count.
pub(crate) fn delivered(messages: &[v1::QueueMessage]) -> Vec<String> {
    let describe = |it: &v1::QueueMessage| {
        format!("{} {}", values(it.record.as_slice())[0], it.delivery_count)
    };
    messages.iter().map(describe).collect()
}

#[track_caller]
pub(crate) fn assert_invalid<T: Debug>(outcome: Result<T, Status>, field: &str) {
    let status = outcome.unwrap_err();
    assert_eq!(error_metadata(&status, "field").as_deref(), Some(field), "{status}");
}

fn settlements(action: SettleAction, messages: &[v1::QueueMessage]) -> Vec<v1::Settlement> {
    let receipts = messages.iter().map(|message| message.receipt.unwrap()).collect();
    vec![v1::Settlement { action: action.into(), receipts, reason: FAILURE.into(), delay_ms: None }]
}

/// Returns the reason for each receipt that failed.
fn reasons(failures: &[v1::SettlementFailure]) -> Vec<String> {
    let each = |it: &v1::SettlementFailure| {
        vec![it.error.as_ref().unwrap().reason.clone(); it.receipts.len()]
    };
    failures.iter().flat_map(each).collect()
}

/// The calls for [`QUEUE`] on one node.
#[derive(Clone)]
pub(crate) struct Queue {
    channel: Channel,
    key: Option<String>,
}

impl Queue {
    pub(crate) fn new(clients: &Clients) -> Self {
        Self { channel: clients.channel(), key: None }
    }

    pub(crate) fn with_key(&self, key: &str) -> Self {
        Self { key: Some(key.to_owned()), ..self.clone() }
    }

    pub(crate) fn grpc(&self) -> QueueServiceClient<Channel> {
        QueueServiceClient::new(self.channel.clone())
    }

    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        match &self.key {
            Some(key) => with_key(key, message),
            None => Request::new(message),
        }
    }

    pub(crate) async fn create(&self, settings: &[(&str, &str)]) -> Result<v1::Queue, Status> {
        Ok(self.grpc().create(self.request(creation(settings))).await?.into_inner().queue.unwrap())
    }

    pub(crate) async fn get(&self) -> Result<v1::QueueServiceGetResponse, Status> {
        let request = v1::QueueServiceGetRequest { name: QUEUE.into(), ..Default::default() };
        Ok(self.grpc().get(self.request(request)).await?.into_inner())
    }

    /// Lists the queues with their counts.
    pub(crate) async fn list(&self) -> Result<Vec<v1::QueueSummary>, Status> {
        let request = v1::QueueServiceListRequest { with_counts: true, ..Default::default() };
        Ok(self.grpc().list(self.request(request)).await?.into_inner().queues)
    }

    /// Waits until the sums over all partitions satisfy `condition`.
    pub(crate) async fn until_counts(&self, condition: impl Fn(v1::QueueCounts) -> bool) {
        until("the queue's counts", || async {
            let listed = self.list().await.unwrap_or_default();
            listed
                .first()
                .is_some_and(|it| it.partitions_missing == 0 && condition(it.counts.unwrap()))
        })
        .await;
    }

    pub(crate) async fn update(
        &self,
        set: &[(&str, &str)],
        unset: &[&str],
    ) -> Result<v1::Queue, Status> {
        let request = v1::QueueServiceUpdateRequest {
            name: QUEUE.into(),
            set: map(set),
            unset: unset.iter().map(|key| (*key).to_owned()).collect(),
            validate_only: false,
        };
        Ok(self.grpc().update(self.request(request)).await?.into_inner().queue.unwrap())
    }

    pub(crate) async fn delete(&self) -> Result<(), Status> {
        let request = v1::QueueServiceDeleteRequest { name: QUEUE.into(), queue_id: 0 };
        self.grpc().delete(self.request(request)).await.map(drop)
    }

    pub(crate) async fn receive(
        &self,
        count_max: u32,
        wait_ms_max: u32,
    ) -> Result<Vec<v1::QueueMessage>, Status> {
        let queue = QUEUE.into();
        let request =
            v1::QueueServiceReceiveRequest { queue, count_max, wait_ms_max, ..Default::default() };
        Ok(self.grpc().receive(self.request(request)).await?.into_inner().messages)
    }

    /// Receives exactly `count` messages.
    pub(crate) async fn take(&self, count: usize) -> Vec<v1::QueueMessage> {
        soon("messages", async {
            let mut messages = Vec::new();
            while messages.len() < count {
                let missing = u32::try_from(count - messages.len()).unwrap();
                messages.extend(self.receive(missing, 30_000).await.unwrap());
            }
            messages
        })
        .await
    }

    /// Returns the reason for each receipt that failed.
    pub(crate) async fn try_settle(
        &self,
        action: SettleAction,
        messages: &[v1::QueueMessage],
    ) -> Result<Vec<String>, Status> {
        let settlements = settlements(action, messages);
        let request =
            v1::QueueServiceAcknowledgeRequest { queue: QUEUE.into(), queue_id: 0, settlements };
        Ok(reasons(&self.grpc().acknowledge(self.request(request)).await?.into_inner().failures))
    }

    pub(crate) async fn settle(
        &self,
        action: SettleAction,
        messages: &[v1::QueueMessage],
    ) -> Vec<String> {
        self.try_settle(action, messages).await.unwrap()
    }

    pub(crate) async fn list_stuck(
        &self,
        after: Option<v1::QueueOffset>,
        count_max: u32,
    ) -> Result<v1::QueueServiceListStuckResponse, Status> {
        let queue = QUEUE.into();
        let request =
            v1::QueueServiceListStuckRequest { queue, after, count_max, ..Default::default() };
        Ok(self.grpc().list_stuck(self.request(request)).await?.into_inner())
    }

    pub(crate) async fn seek(&self, at: v1::position::At) -> Result<Vec<v1::QueueOffset>, Status> {
        let request = v1::QueueServiceSeekRequest {
            unreported: 0,
            queue: QUEUE.into(),
            partition: None,
            position: position(at),
        };
        Ok(self.grpc().seek(self.request(request)).await?.into_inner().floors)
    }

    pub(crate) async fn retry(&self, selection: v1::QueueSelection) -> Result<u64, Status> {
        let request =
            v1::QueueServiceRetryRequest { queue: QUEUE.into(), selection: Some(selection) };
        Ok(self.grpc().retry(self.request(request)).await?.into_inner().count)
    }

    pub(crate) async fn skip(&self, selection: v1::QueueSelection) -> Result<u64, Status> {
        let request =
            v1::QueueServiceSkipRequest { queue: QUEUE.into(), selection: Some(selection) };
        Ok(self.grpc().skip(self.request(request)).await?.into_inner().count)
    }

    pub(crate) async fn redrive(&self) -> Result<v1::QueueServiceRedriveResponse, Status> {
        let request = v1::QueueServiceRedriveRequest { queue: QUEUE.into(), ..Default::default() };
        Ok(self.grpc().redrive(self.request(request)).await?.into_inner())
    }

    /// Opens a stream for the worker `worker-ID`, and reads its first assignment.
    pub(crate) async fn work(&self, worker_id: u64) -> Result<Worker, Status> {
        let (sender, receiver) = mpsc::channel(16);
        let inbound = self.grpc().work(self.request(ReceiverStream::new(receiver))).await?;
        let mut worker = Worker { sender, inbound: inbound.into_inner(), partitions: Vec::new() };
        let client =
            v1::ClientInfo { client_id: format!("worker-{worker_id}"), ..Default::default() };
        let open =
            v1::WorkOpen { client: Some(client), queue: QUEUE.into(), queue_id: 0, worker_id };
        worker.send(WorkRequest::Open(open)).await;
        assert!(matches!(worker.next().await?, Some(WorkResponse::Assignment(_))));
        Ok(worker)
    }
}

/// The client side of a Work stream.
#[derive(Debug)]
pub(crate) struct Worker {
    inbound: Streaming<v1::WorkResponse>,
    sender: mpsc::Sender<v1::WorkRequest>,
    /// The partitions of the latest assignment.
    pub(crate) partitions: Vec<u32>,
}

impl Worker {
    async fn send(&self, message: WorkRequest) {
        // If the broker has ended the stream, the response half reports it.
        let _ = self.sender.send(v1::WorkRequest { message: Some(message) }).await;
    }

    /// Returns the next message, or `None` at the end of the stream.
    pub(crate) async fn next(&mut self) -> Result<Option<WorkResponse>, Status> {
        let message = soon("a message", self.inbound.message()).await?.and_then(|it| it.message);
        if let Some(WorkResponse::Assignment(assignment)) = &message {
            self.partitions.clone_from(&assignment.partitions);
        }
        Ok(message)
    }

    /// Skips messages until `select` accepts one.
    pub(crate) async fn expect<T>(&mut self, select: impl Fn(WorkResponse) -> Option<T>) -> T {
        soon("the expected message", async {
            loop {
                if let Some(found) = select(self.next().await.unwrap().unwrap()) {
                    return found;
                }
            }
        })
        .await
    }

    pub(crate) async fn pull(&self, count_max: u32, wait_ms_max: u32) {
        self.send(WorkRequest::Pull(v1::WorkPull { count_max, wait_ms_max, ..Default::default() }))
            .await;
    }

    pub(crate) async fn delivery(&mut self) -> Vec<v1::QueueMessage> {
        self.expect(|message| match message {
            WorkResponse::Delivery(delivery) => Some(delivery.messages),
            _ => None,
        })
        .await
    }

    /// Waits for at least one message, and returns at most `count_max`.
    pub(crate) async fn take(&mut self, count_max: u32) -> Vec<v1::QueueMessage> {
        self.pull(count_max, 60_000).await;
        self.delivery().await
    }

    pub(crate) async fn send_settle(&self, action: SettleAction, messages: &[v1::QueueMessage]) {
        let settlements = settlements(action, messages);
        self.send(WorkRequest::Settle(v1::WorkSettle { id: 7, settlements })).await;
    }

    /// Returns the reason for each receipt of the next outcome that failed.
    pub(crate) async fn settled(&mut self) -> Vec<String> {
        self.expect(|message| match message {
            WorkResponse::Settled(v1::WorkSettled { id: 7, failures }) => Some(reasons(&failures)),
            _ => None,
        })
        .await
    }

    pub(crate) async fn settle(
        &mut self,
        action: SettleAction,
        messages: &[v1::QueueMessage],
    ) -> Vec<String> {
        self.send_settle(action, messages).await;
        self.settled().await
    }

    pub(crate) async fn close(&self) {
        self.send(WorkRequest::Close(v1::WorkClose {})).await;
    }

    /// Waits for the end of the stream.
    pub(crate) async fn end(&mut self) -> Result<(), Status> {
        soon("the end of the stream", async {
            while self.next().await?.is_some() {}
            Ok(())
        })
        .await
    }
}
