//! One ProduceStream to a broker: opens it with a timeout and forwards its responses to the driver.

use std::sync::Arc;

use highwater_transport::grpc;
use highwater_wire::v1;
use highwater_wire::v1::conditional_stream_request::Message as Request;
use highwater_wire::v1::produce_stream_response::Message as Response;
use tokio::sync::mpsc;
use tonic::Streaming;

use crate::client::Client;
use crate::connections::Traffic;
use crate::error::Refusal;
use crate::producer::settings::{Settings, TransactionBinding};
use crate::stream_end::StreamEndGuard;
use crate::tasks::Task;

/// An event on a stream.
#[derive(Debug)]
pub(crate) enum StreamEvent {
    /// The broker is ready for batches.
    Opened(v1::ProduceInitialized),
    /// A batch succeeded.
    Ack(v1::ProduceAck),
    /// A batch failed.
    Failure(v1::ProduceFailure),
    /// The broker accepts no more batches on this stream.
    Goodbye,
    /// The stream has ended. This is the last event.
    Lost(Refusal),
}

/// The driver's end of a stream.
#[derive(Debug)]
pub(crate) struct Stream {
    /// Bounded in effect by `unacked_bytes_max`. Without conditions, these messages encode exactly
    /// like `ProduceStreamRequest`.
    requests: mpsc::UnboundedSender<v1::ConditionalStreamRequest>,
    task: tokio::task::JoinHandle<()>,
}

impl Stream {
    /// Opens a stream to `address`, and sends its events to `inbound`, tagged with `id`.
    pub(crate) fn open(
        client: &Client,
        address: Arc<str>,
        init: v1::ProduceInit,
        settings: &Settings,
        id: u64,
        inbound: mpsc::UnboundedSender<(u64, StreamEvent)>,
    ) -> Self {
        let (requests, outbound) = mpsc::unbounded_channel();
        let message = Some(Request::Init(init));
        // This cannot fail, because the receiver is still in scope.
        _ = requests.send(v1::ConditionalStreamRequest { message });
        let for_task = client.clone();
        let binding = settings.transaction.clone();
        let path =
            if settings.is_conditional { grpc::CONDITIONAL_STREAM } else { grpc::PRODUCE_STREAM };
        let guard = StreamEndGuard::new(id, inbound, StreamEvent::Lost, "a produce stream");
        let task = client.shared.env.spawn(Task::ProduceStream, async move {
            let binding = binding.as_deref();
            let lost =
                forward_responses(&for_task, &address, path, binding, outbound, id, &guard.inbound)
                    .await;
            guard.finish(lost);
        });
        Self { requests, task }
    }

    /// Sends a batch. If the stream has ended, the driver receives [`StreamEvent::Lost`].
    pub(crate) fn send(&self, batch: v1::ProduceBatch, conditions: Option<v1::PublishConditions>) {
        let message = Some(match conditions {
            None => Request::Batch(batch),
            conditions => {
                Request::Conditional(v1::ConditionalBatch { batch: Some(batch), conditions })
            }
        });
        _ = self.requests.send(v1::ConditionalStreamRequest { message });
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
    path: &'static str,
    binding: Option<&TransactionBinding>,
    outbound: mpsc::UnboundedReceiver<v1::ConditionalStreamRequest>,
    id: u64,
    inbound: &mpsc::UnboundedSender<(u64, StreamEvent)>,
) -> Refusal {
    let connections = &client.shared.connections;
    let timeout = connections.connect_timeout();
    let mut slot = match connections.slot(address, Traffic::Publishing).await {
        Ok(slot) => slot,
        Err(refusal) => return refusal,
    };
    if let Some(binding) = binding {
        slot.channel = slot.channel.with_transaction(&binding.name);
    }
    let open = async {
        let mut responses: Streaming<v1::ProduceStreamResponse> =
            connections.open(&slot, path, outbound).await?;
        match responses.message().await.map_err(|status| Refusal::from_status(&status))? {
            Some(v1::ProduceStreamResponse { message: Some(Response::Initialized(opened)) }) => {
                Ok((responses, opened))
            }
            other => Err(Refusal::connection(format!("unexpected first response: {other:?}"))),
        }
    };
    let (mut responses, opened) = match tokio::time::timeout(timeout, open).await {
        Ok(Ok(opened)) => opened,
        Ok(Err(refusal)) => return refusal,
        Err(_elapsed) => {
            return Refusal::connection(format!(
                "{address} did not open the stream within {timeout:?}"
            ));
        }
    };
    if inbound.send((id, StreamEvent::Opened(opened))).is_err() {
        return Refusal::connection("the producer has stopped");
    }
    loop {
        let message = match responses.message().await {
            Ok(Some(response)) => response.message,
            Ok(None) => return Refusal::connection(format!("{address} closed the stream")),
            Err(status) => return Refusal::from_status(&status),
        };
        let event = match message {
            Some(Response::Ack(ack)) => StreamEvent::Ack(ack),
            Some(Response::Failure(failure)) => StreamEvent::Failure(failure),
            Some(Response::Goodbye(_)) => StreamEvent::Goodbye,
            // A message type from a later version, which does not affect batches in flight.
            None => continue,
            Some(Response::Initialized(_)) => {
                return Refusal::connection(format!(
                    "{address} sent a second Initialized response"
                ));
            }
        };
        if inbound.send((id, event)).is_err() {
            return Refusal::connection("the producer has stopped");
        }
    }
}
