//! One `Work` stream to a broker: opens it and forwards its responses to the driver.

use std::convert::Infallible;
use std::sync::Arc;

use highwater_transport::grpc;
use highwater_wire::v1;
use highwater_wire::v1::work_request::Message as Request;
use highwater_wire::v1::work_response::Message as Response;
use tokio::sync::mpsc;
use tonic::Streaming;

use crate::client::Client;
use crate::connections::Traffic;
use crate::error::Refusal;
use crate::stream_end::StreamEndGuard;
use crate::tasks::Task;

/// Distinguishes a consumer's streams, including successive ones to the same node.
pub(super) type StreamId = u64;

/// A response, or the error with which the stream ended.
pub(super) type StreamEvent = Result<Response, Refusal>;

/// The driver's end of a stream. If it is dropped, the broker keeps the locks for the grace period.
#[derive(Debug)]
pub(super) struct WorkStream {
    /// The number of requests is bounded by the messages that the consumer holds.
    requests: mpsc::UnboundedSender<v1::WorkRequest>,
    task: tokio::task::JoinHandle<()>,
}

impl WorkStream {
    /// Opens a stream to `node` at `address`, and sends its events to `inbound`, tagged with `id`.
    pub(super) fn open(
        client: &Client,
        node: u64,
        address: Arc<str>,
        open: v1::WorkOpen,
        id: StreamId,
        inbound: mpsc::UnboundedSender<(StreamId, StreamEvent)>,
    ) -> Self {
        let (requests, outbound) = mpsc::unbounded_channel();
        let guard = StreamEndGuard::new(id, inbound, Err, "a work stream");
        let task = client.shared.env.spawn(Task::WorkStream, {
            let client = client.clone();
            async move {
                let forward = |response| _ = guard.inbound.send((id, Ok(response)));
                let Err(lost) = exchange(&client, node, &address, outbound, forward).await;
                guard.finish(lost);
            }
        });
        let stream = Self { requests, task };
        stream.send(Request::Open(open));
        stream
    }

    /// Sends a request. If the stream has ended, the driver receives its error.
    pub(super) fn send(&self, request: Request) {
        _ = self.requests.send(v1::WorkRequest { message: Some(request) });
    }
}

impl Drop for WorkStream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Sends the requests and forwards the responses until the stream ends.
async fn exchange(
    client: &Client,
    node: u64,
    address: &Arc<str>,
    outbound: mpsc::UnboundedReceiver<v1::WorkRequest>,
    forward: impl Fn(Response),
) -> Result<Infallible, Refusal> {
    let connections = &client.shared.connections;
    let mut slot = connections.slot(address, Traffic::Other).await?;
    // Another node would not redirect the stream, but serve its own partitions.
    slot.channel = slot.channel.with_expected_node(node);
    let mut responses: Streaming<v1::WorkResponse> =
        connections.open(&slot, grpc::WORK, outbound).await?;
    while let Some(response) = responses.message().await.map_err(|it| Refusal::from_status(&it))? {
        // `None` is a message type from a later version.
        response.message.into_iter().for_each(&forward);
    }
    Err(Refusal::connection(format!("{address} closed the stream")))
}
