//! The publish/subscribe API, through a generated client.

mod definition;
mod features;
mod gzip;
mod named;
mod publish;
mod unnamed;

use bytes::Bytes;
use highwater_proto::pubsub::v1::pub_sub_service_client::PubSubServiceClient;
use highwater_proto::pubsub::v1::{
    Delivery, Event, Open, Outcome, Position, PublishRequest, Settlement, SubscribeRequest,
    SubscribeResponse,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};

use crate::cluster_suite::nodes::RETRY_BACKOFF;
use crate::harness::soon;

pub(crate) type Stub = PubSubServiceClient<Channel>;

/// Connects to a node's `HOST:PORT`.
pub(crate) async fn stub(address: &str) -> Stub {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    Stub::new(soon("connecting", endpoint.connect()).await.unwrap())
}

pub(crate) fn event(key: Option<&str>, value: &str) -> Event {
    let bytes = |text: &str| Bytes::from(text.to_owned());
    let mut event = Event::default();
    (event.key, event.value) = (key.map(bytes), Some(bytes(value)));
    event
}

pub(crate) fn request(topic: &str, idempotency_key: &str, events: Vec<Event>) -> PublishRequest {
    let mut request = PublishRequest::default();
    request.topic = topic.to_owned();
    request.idempotency_key = idempotency_key.to_owned();
    request.events = events;
    request
}

/// Publishes events once, with a new idempotency key.
pub(crate) async fn publish(stub: &mut Stub, topic: &str, events: Vec<Event>) -> Vec<Position> {
    let key = uuid::Uuid::new_v4().to_string();
    send(stub, &request(topic, &key, events)).await.unwrap()
}

/// Sends a request, and repeats it while it is `UNAVAILABLE`, as a retry policy does.
pub(crate) async fn send(
    stub: &mut Stub,
    request: &PublishRequest,
) -> Result<Vec<Position>, Status> {
    let sending = async {
        loop {
            match stub.publish(request.clone()).await {
                Err(status) if status.code() == Code::Unavailable => {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                result => return result.map(|response| response.into_inner().positions),
            }
        }
    };
    soon("publishing", sending).await
}

pub(crate) fn open(topic: &str, subscription: &str, start: &str) -> Open {
    let mut open = Open::default();
    open.topic = topic.to_owned();
    open.subscription = subscription.to_owned();
    open.start = start.to_owned();
    open
}

/// An open Subscribe stream. Dropping it breaks the stream.
#[derive(Debug)]
pub(crate) struct Subscriber {
    requests: Option<mpsc::UnboundedSender<SubscribeRequest>>,
    responses: Streaming<SubscribeResponse>,
    /// The first response.
    pub(crate) confirmation: SubscribeResponse,
    /// The latest cursor.
    pub(crate) cursor: String,
    /// The receipts of all responses so far.
    pub(crate) settled: Vec<String>,
    pub(crate) lost: Vec<String>,
}

impl Subscriber {
    /// Opens a stream, and waits for its confirmation.
    pub(crate) async fn open(stub: &mut Stub, open: Open) -> Result<Self, Status> {
        let (requests, outgoing) = mpsc::unbounded_channel();
        let mut first = SubscribeRequest::default();
        first.open = Some(open);
        requests.send(first).unwrap();
        let call = stub.subscribe(UnboundedReceiverStream::new(outgoing));
        let mut subscriber = Self {
            requests: Some(requests),
            responses: soon("the stream opening", call).await?.into_inner(),
            confirmation: SubscribeResponse::default(),
            cursor: String::new(),
            settled: Vec::new(),
            lost: Vec::new(),
        };
        subscriber.confirmation = subscriber.next().await?.expect("the stream is confirmed");
        Ok(subscriber)
    }

    /// Returns the next response, or `None` if the stream has ended with `OK`.
    pub(crate) async fn next(&mut self) -> Result<Option<SubscribeResponse>, Status> {
        let response = soon("a response", self.responses.message()).await?;
        if let Some(response) = &response {
            self.cursor.clone_from(&response.cursor);
            self.settled.extend_from_slice(&response.settled);
            self.lost.extend_from_slice(&response.lost);
        }
        Ok(response)
    }

    /// Reads responses until they have at least `count` deliveries.
    pub(crate) async fn receive(&mut self, count: usize) -> Vec<Delivery> {
        let receiving = async {
            let mut deliveries = Vec::new();
            while deliveries.len() < count {
                let response = self.next().await.unwrap().expect("the stream is open");
                deliveries.extend(response.deliveries);
            }
            deliveries
        };
        soon("deliveries", receiving).await
    }

    pub(crate) fn settle(&self, deliveries: &[Delivery], outcome: Outcome) {
        let settlement = |delivery: &Delivery| {
            let mut settlement = Settlement::default();
            settlement.receipt.clone_from(&delivery.receipt);
            settlement.set_outcome(outcome);
            settlement
        };
        let mut request = SubscribeRequest::default();
        request.settlements = deliveries.iter().map(settlement).collect();
        self.send(request);
    }

    /// Sends a request. If the stream has ended, [`Self::next`] reports why.
    pub(crate) fn send(&self, request: SubscribeRequest) {
        _ = self.requests.as_ref().expect("the sending side is open").send(request);
    }

    pub(crate) fn close_sending(&mut self) {
        self.requests = None;
    }
}
