//! One Subscribe stream to a broker: opens it with a timeout and forwards its responses to the
//! driver.

use std::sync::Arc;

use futures::StreamExt;
use highwater_transport::grpc;
use highwater_wire::isolation::Isolation;
use highwater_wire::v1;
use highwater_wire::v1::subscribe_request::Message as Request;
use highwater_wire::v1::subscribe_response::Message as Response;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use crate::client::Client;
use crate::connections::{MESSAGE_BYTES_MAX, Traffic};
use crate::consumer::Settings;
use crate::error::Refusal;
use crate::stream_end::StreamEndGuard;
use crate::tasks::Task;

/// An event on a stream.
#[derive(Debug)]
pub(crate) enum StreamEvent {
    /// The broker has accepted the stream.
    Opened,
    /// The broker sent a response.
    Message(Response),
    /// The stream has ended. This is the last event.
    Lost(Refusal),
}

/// The driver's end of a stream.
#[derive(Debug)]
pub(crate) struct Stream {
    /// Unbounded, because credits and seeks are few and small.
    requests: mpsc::UnboundedSender<v1::SubscribeRequest>,
    task: tokio::task::JoinHandle<()>,
}

impl Stream {
    /// Opens a stream to `address`, and sends its events to `inbound`, tagged with `id`. The size
    /// of `inbound` is bounded by the credit granted to the broker.
    pub(crate) fn open(
        client: &Client,
        address: Arc<str>,
        init: v1::SubscribeInit,
        settings: &Settings,
        id: u64,
        inbound: mpsc::UnboundedSender<(u64, StreamEvent)>,
    ) -> Self {
        let (requests, outbound) = mpsc::unbounded_channel();
        let (isolation, filter) = (settings.isolation, settings.filter.clone());
        let stream = Self {
            requests,
            task: client.shared.env.spawn(Task::SubscribeStream, {
                let client = client.clone();
                let guard =
                    StreamEndGuard::new(id, inbound, StreamEvent::Lost, "a subscribe stream");
                async move {
                    let lost = forward_responses(
                        &client,
                        &address,
                        isolation,
                        filter,
                        outbound,
                        id,
                        &guard.inbound,
                    )
                    .await;
                    guard.finish(lost);
                }
            }),
        };
        stream.send(Request::Init(init));
        stream
    }

    /// Sends a request. If the stream has ended, the driver receives [`StreamEvent::Lost`].
    pub(crate) fn send(&self, message: Request) {
        _ = self.requests.send(v1::SubscribeRequest { message: Some(message) });
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Forwards responses until the stream ends, and returns why it ended.
async fn forward_responses(
    client: &Client,
    address: &Arc<str>,
    isolation: Isolation,
    mut filter: String,
    outbound: mpsc::UnboundedReceiver<v1::SubscribeRequest>,
    id: u64,
    inbound: &mpsc::UnboundedSender<(u64, StreamEvent)>,
) -> Refusal {
    let connections = &client.shared.connections;
    let timeout = connections.connect_timeout();
    let mut slot = match connections.slot(address, Traffic::Other).await {
        Ok(slot) => slot,
        Err(refusal) => return refusal,
    };
    slot.channel = slot.channel.with_isolation(isolation);
    let open = async {
        if filter.is_empty() {
            return connections.open(&slot, grpc::SUBSCRIBE, outbound).await;
        }
        // Only the first request carries the filter.
        let requests = UnboundedReceiverStream::new(outbound).map(move |request| {
            v1::FilteredSubscribeRequest {
                request: Some(request),
                filter: std::mem::take(&mut filter),
            }
        });
        let opened =
            grpc::open(slot.channel.clone(), grpc::FILTERED_SUBSCRIBE, requests, MESSAGE_BYTES_MAX);
        opened.await.map_err(|status| Refusal::from_status(&status))
    };
    let opened = tokio::time::timeout(timeout, open).await;
    let mut responses: Streaming<v1::SubscribeResponse> = match opened {
        Ok(Ok(responses)) => responses,
        Ok(Err(refusal)) => return refusal,
        Err(_elapsed) => {
            return Refusal::connection(format!(
                "{address} did not open the stream within {timeout:?}"
            ));
        }
    };
    if inbound.send((id, StreamEvent::Opened)).is_err() {
        return Refusal::connection("the consumer has stopped");
    }
    loop {
        let message = match responses.message().await {
            Ok(Some(response)) => response.message,
            Ok(None) => return Refusal::connection(format!("{address} closed the stream")),
            Err(status) => return Refusal::from_status(&status),
        };
        // `None` is a message type from a later version.
        if let Some(message) = message
            && inbound.send((id, StreamEvent::Message(message))).is_err()
        {
            return Refusal::connection("the consumer has stopped");
        }
    }
}
