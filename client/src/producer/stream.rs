//! One ProduceStream to a broker: opens it with a timeout and forwards its responses to the driver.

use std::sync::Arc;

use highwater_proto::v1;
use highwater_proto::v1::produce_stream_request::Message as Request;
use highwater_proto::v1::produce_stream_response::Message as Response;
use highwater_transport::grpc;
use tokio::sync::mpsc;
use tonic::Streaming;

use crate::client::Client;
use crate::connections::Traffic;
use crate::error::Refusal;
use crate::last_word::LastWord;
use crate::tasks::Task;

/// An event on a stream.
#[derive(Debug)]
pub(crate) enum Heard {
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
    /// Bounded in effect by `unacked_bytes_max`.
    requests: mpsc::UnboundedSender<v1::ProduceStreamRequest>,
    task: tokio::task::JoinHandle<()>,
}

impl Stream {
    /// Opens a stream to `address`, and sends its events to `inbound`, tagged with `id`.
    pub(crate) fn open(
        client: &Client,
        address: Arc<str>,
        init: v1::ProduceInit,
        id: u64,
        heard: mpsc::UnboundedSender<(u64, Heard)>,
    ) -> Self {
        let (requests, outbound) = mpsc::unbounded_channel();
        let message = Some(Request::Init(init));
        // The receiver lives until the task below takes it.
        _ = requests.send(v1::ProduceStreamRequest { message });
        let for_task = client.clone();
        let last_word = LastWord::new(id, heard, Heard::Lost, "a produce stream");
        let task = client.shared.env.spawn(Task::ProduceStream, async move {
            let lost = listen(&for_task, &address, outbound, id, &last_word.heard).await;
            last_word.say(lost);
        });
        Self { requests, task }
    }

    /// Sends a batch. If the stream has ended, the driver receives [`StreamEvent::Lost`].
    pub(crate) fn send(&self, batch: v1::ProduceBatch) {
        let message = Some(Request::Batch(batch));
        _ = self.requests.send(v1::ProduceStreamRequest { message });
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Forwards responses until the stream ends, and returns why it ended.
async fn listen(
    client: &Client,
    address: &Arc<str>,
    outbound: mpsc::UnboundedReceiver<v1::ProduceStreamRequest>,
    id: u64,
    heard: &mpsc::UnboundedSender<(u64, Heard)>,
) -> Refusal {
    let connections = &client.shared.connections;
    let patience = connections.connect_timeout();
    let place = match connections.place(address, Traffic::Publishing) {
        Ok(place) => place,
        Err(refusal) => return refusal,
    };
    let open = async {
        let mut answers: Streaming<v1::ProduceStreamResponse> =
            connections.open(&place, grpc::PRODUCE_STREAM, outbound).await?;
        match answers.message().await.map_err(|status| Refusal::from_status(&status))? {
            Some(v1::ProduceStreamResponse { message: Some(Response::Initialized(opened)) }) => {
                Ok((answers, opened))
            }
            other => Err(Refusal::connection(format!("unexpected first response: {other:?}"))),
        }
    };
    let (mut answers, opened) = match tokio::time::timeout(patience, open).await {
        Ok(Ok(opened)) => opened,
        Ok(Err(refusal)) => return refusal,
        Err(_late) => {
            return Refusal::connection(format!(
                "{address} did not open the stream within {patience:?}"
            ));
        }
    };
    if heard.send((id, Heard::Opened(opened))).is_err() {
        return Refusal::connection("the producer is gone");
    }
    loop {
        let message = match answers.message().await {
            Ok(Some(response)) => response.message,
            Ok(None) => return Refusal::connection(format!("{address} closed the stream")),
            Err(status) => return Refusal::from_status(&status),
        };
        let what = match message {
            Some(Response::Ack(ack)) => Heard::Ack(ack),
            Some(Response::Failure(failure)) => Heard::Failure(failure),
            Some(Response::Goodbye(_)) => Heard::Goodbye,
            // A message type from a later version, which does not affect batches in flight.
            None => continue,
            Some(Response::Initialized(_)) => {
                return Refusal::connection(format!("{address} opened the stream twice"));
            }
        };
        if heard.send((id, what)).is_err() {
            return Refusal::connection("the producer is gone");
        }
    }
}
