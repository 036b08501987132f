//! One `Work` stream to a broker: opens it and forwards its responses to the driver.

use std::convert::Infallible;
use std::sync::Arc;

use futures::stream;
use highwater_proto::v1;
use highwater_proto::v1::work_request::Message as Request;
use highwater_proto::v1::work_response::Message as Response;
use highwater_transport::grpc;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use crate::client::Client;
use crate::connections::{MESSAGE_BYTES_MAX, Traffic};
use crate::error::Refusal;
use crate::stream_end::StreamEndGuard;
use crate::tasks::Task;

/// Distinguishes a consumer's streams, including successive ones to the same node.
pub(super) type StreamId = u64;

/// A response, or the error with which the stream ended.
pub(super) type StreamEvent = Result<Response, Refusal>;

/// The driver's end of a stream.
///
/// Dropping it resets the stream, so the broker keeps the locks for the grace period. After
/// [`WorkStream::half_close`], it releases them.
#[derive(Debug)]
pub(super) struct WorkStream {
    /// `None` ends the requests. Their number is bounded by the messages that the consumer holds.
    requests: mpsc::UnboundedSender<Option<Request>>,
    task: tokio::task::JoinHandle<()>,
}

impl WorkStream {
    /// Opens a stream to `address`, and sends its events to `inbound`, tagged with `id`.
    pub(super) fn open(
        client: &Client,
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
                let Err(lost) = exchange(&client, &address, outbound, forward).await;
                guard.finish(lost);
            }
        });
        let stream = Self { requests, task };
        stream.send(Request::Open(open));
        stream
    }

    /// Sends a request. If the stream has ended, the driver receives its error.
    pub(super) fn send(&self, request: Request) {
        _ = self.requests.send(Some(request));
    }

    /// Ends the requests, after which the broker ends the stream.
    pub(super) fn half_close(&self) {
        _ = self.requests.send(None);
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
    address: &Arc<str>,
    mut outbound: mpsc::UnboundedReceiver<Option<Request>>,
    forward: impl Fn(Response),
) -> Result<Infallible, Refusal> {
    let slot = client.shared.connections.slot(address, Traffic::Other)?;
    let requests = stream::poll_fn(move |context| {
        outbound.poll_recv(context).map(|next| match next {
            Some(request) => request.map(|it| Ok(v1::WorkRequest { message: Some(it) })),
            None => Some(Err(Status::aborted("the consumer has abandoned the stream"))),
        })
    });
    let from_status = |status: Status| Refusal::from_status(&status);
    let opening =
        grpc::open_fallible(slot.channel.clone(), grpc::WORK, requests, MESSAGE_BYTES_MAX);
    let mut responses: Streaming<v1::WorkResponse> = opening.await.map_err(from_status)?;
    while let Some(response) = responses.message().await.map_err(from_status)? {
        // `None` is a message type from a later version.
        response.message.into_iter().for_each(&forward);
    }
    Err(Refusal::connection(format!("{address} closed the stream")))
}
