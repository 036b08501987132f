//! ProduceStream: a reader enqueues batches in arrival order, and a writer sends the results in
//! order per partition.
//!
//! For backpressure, the reader stops reading while it waits for permits or for room in the
//! response queue.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use highwater_proto::v1;
use tokio::sync::{mpsc, watch};
use tonic::{Status, Streaming};
use v1::conditional_stream_request::Message as Request;
use v1::produce_stream_response::Message as Response;

use super::calls::ResponseStream;
use super::guard::with_client_info;
use super::listener_context::{ListenerContext, expired, permissions_changed};
use super::wait_until_set;
use crate::access::Principal;
use crate::error::BrokerError;
use crate::metrics::GaugeGuard;
use crate::net::InFlight;
use crate::service::{
    AppendMode, BatchOrigin, Enlist, OrderedLanes, PublishCache, Throttle, process_deferred_inputs,
    with_deferred_inputs,
};

/// The capacity of the response queue. If a client reads no responses, the broker eventually stops
/// reading its requests.
const QUEUED_MAX: usize = 1_024;

/// How long the broker keeps reading and rejecting batches after it has sent `Goodbye`.
const GOODBYE_LINGER: Duration = Duration::from_secs(1);

/// The unit of ordering: a topic and partition.
type PartitionKey = (Arc<str>, u32);

/// A batch, and its conditions if it has any.
type InboundBatch = (v1::ProduceBatch, Option<Box<v1::PublishConditions>>);

/// An item that the reader queues for the writer.
enum WriterItem {
    /// Sent ahead of outstanding results.
    Message(Response),
    /// Sent when it completes, in order within its partition.
    Pending(PartitionKey, BoxFuture<'static, Response>),
    /// Ends the stream with this status, after all outstanding results.
    End(Status),
}

/// Starts the reader; the stream returned is the writer. All batches belong to `transaction`, if
/// there is one.
pub(super) fn serve(
    context: ListenerContext,
    caller: Principal,
    transaction: Option<Arc<str>>,
    in_flight: Arc<InFlight>,
    inbound: Streaming<v1::ConditionalStreamRequest>,
    deadline: Option<Duration>,
) -> ResponseStream<v1::ProduceStreamResponse> {
    let (queue, queued) = mpsc::channel(QUEUED_MAX);
    let guard = context.service.metrics.stream_opened("produce");
    let tasks = context.service.tasks.clone();
    let mut stopping = context.service.cluster().watch_stopping();
    let reader = Reader { context, caller, transaction, in_flight, queue };
    tasks.spawn(async move {
        tokio::select! {
            // The writer is dropped with the connection; waiting for permits must not outlive it.
            () = reader.queue.closed() => {}
            () = expired(deadline) => {
                reader.end(Status::deadline_exceeded("the stream's deadline has passed")).await;
            }
            () = reader.context.service.authorizer().access_revoked(&reader.caller) => {
                reader.end(permissions_changed()).await;
            }
            () = reader.run(inbound, &mut stopping) => {}
        }
    });
    let writer = Writer {
        queued: Some(queued),
        ready: VecDeque::new(),
        outstanding: OrderedLanes::new(),
        end: None,
        _guard: guard,
    };
    Box::pin(futures::stream::unfold(writer, |mut writer| async {
        let item = writer.next().await?;
        Some((item, writer))
    }))
}

/// Reads the client's requests.
struct Reader {
    context: ListenerContext,
    caller: Principal,
    transaction: Option<Arc<str>>,
    in_flight: Arc<InFlight>,
    queue: mpsc::Sender<WriterItem>,
}

impl Reader {
    /// Queues an item for the writer. A closed queue means that the client has disconnected.
    async fn send(&self, queued: WriterItem) {
        let _ = self.queue.send(queued).await;
    }

    async fn end(&self, status: Status) {
        self.send(WriterItem::End(status)).await;
    }

    async fn run(
        &self,
        mut inbound: Streaming<v1::ConditionalStreamRequest>,
        stopping: &mut watch::Receiver<bool>,
    ) {
        let (initialized, caller) = match self.initialize(&mut inbound).await {
            Ok(Some(started)) => started,
            Ok(None) => return,
            Err(status) => return self.end(status).await,
        };
        self.send(WriterItem::Message(Response::Initialized(initialized))).await;
        let read = tokio::select! {
            read = with_deferred_inputs(self.read(&caller, &mut inbound)) => read,
            () = wait_until_set(stopping) => {
                self.send_goodbye(&mut inbound).await;
                Ok(())
            }
        };
        if let Err(status) = read {
            self.end(status).await;
        }
    }

    /// Handles the init message. Returns the response, and the caller with its client ID; `None` if
    /// the client disconnected first.
    async fn initialize(
        &self,
        inbound: &mut Streaming<v1::ConditionalStreamRequest>,
    ) -> Result<Option<(v1::ProduceInitialized, Principal)>, Status> {
        let init = match inbound.message().await {
            Ok(Some(v1::ConditionalStreamRequest { message: Some(Request::Init(init)) })) => init,
            Ok(Some(_)) => return Err(Status::invalid_argument("the first message must be init")),
            Ok(None) => return Ok(None),
            Err(status) => return Err(status),
        };
        let producer_id = match (init.idempotent, init.producer_id) {
            (false, _) => 0,
            (true, 0) => {
                let allocated =
                    self.context.service.produce().allocate_producer_id(&self.caller).await;
                allocated.map_err(|error| self.context.status(&error.into()))?
            }
            (true, known) => known,
        };
        let initialized = v1::ProduceInitialized {
            broker: Some(self.context.service.cluster().broker_info()),
            producer_id,
            producer_epoch: 0,
            batch_bytes_max: u32::try_from(highwater_proto::batch::BATCH_BYTES_MAX)
                .unwrap_or(u32::MAX),
            in_flight_bytes_max: self.in_flight.connection_bytes_max(),
        };
        Ok(Some((initialized, with_client_info(self.caller.clone(), init.client.as_ref()))))
    }

    /// Reads batches until the client has sent its last one.
    async fn read(
        &self,
        caller: &Principal,
        inbound: &mut Streaming<v1::ConditionalStreamRequest>,
    ) -> Result<(), Status> {
        let mut publish_cache = PublishCache::default();
        let mut next = next_batch(inbound).await;
        while let Some((batch, conditions)) = next? {
            let quotas = self.context.service.quotas();
            let throttle = quotas.throttle_publish(caller, batch.batch.len() as u64).await;
            let throttle = throttle.map_err(|_| permissions_changed())?;
            let result = self.enqueue_batch(batch, conditions, throttle, &mut publish_cache).await;
            let arrived = next_batch(inbound).now_or_never();
            if arrived.is_none() {
                // The runtime keeps the task that was woken last on this thread. That must be the
                // writer, and not a consumer of the batch.
                process_deferred_inputs();
            }
            self.send(result).await;
            next = match arrived {
                Some(next) => next,
                None => yield_for_next_batch(inbound).await,
            };
        }
        Ok(())
    }

    /// Enqueues one batch at its replica, and returns its pending result.
    async fn enqueue_batch(
        &self,
        batch: v1::ProduceBatch,
        conditions: Option<Box<v1::PublishConditions>>,
        throttle: Throttle,
        publish_cache: &mut PublishCache,
    ) -> WriterItem {
        let request_id = batch.request_id;
        let topic = batch.topic.clone();
        let partition = batch.partition;
        let partition_key = (Arc::from(topic.as_str()), partition);
        let Self { context, caller, in_flight, .. } = self;
        let mode = match (self.transaction.clone(), conditions) {
            (None, None) => Ok(AppendMode::Plain),
            (None, Some(conditions)) => Ok(AppendMode::Conditional(conditions)),
            (Some(name), None) => context
                .service
                .transactions()
                .permit_transactional_write(caller, name, Enlist::Add)
                .map(AppendMode::Transactional),
            (Some(_), Some(_)) => Err(BrokerError::InvalidArgument {
                field: "conditions".to_owned(),
                why: "a batch in a transaction cannot have conditions".to_owned(),
            }),
        };
        let enqueued = match mode {
            Ok(mode) => {
                let origin = BatchOrigin::Native;
                let produce = context.service.produce();
                produce.append(caller, publish_cache, in_flight, batch, origin, mode).await
            }
            Err(error) => Err(error),
        };
        let context = context.clone();
        let response = async move {
            let outcome = match enqueued {
                Ok(enqueued) => {
                    let produce = context.service.produce();
                    produce.wait_for_append(enqueued, request_id, topic, partition).await
                }
                Err(error) => Err(error),
            };
            let throttled_ms = throttled_ms(throttle);
            let ack = |ack| Response::Ack(v1::ProduceAck { throttled_ms, ..ack });
            outcome.map_or_else(|error| failure(&context, request_id, &error), ack)
        };
        WriterItem::Pending(partition_key, response.boxed())
    }

    /// Sends `Goodbye`, then rejects batches still in flight, so the client knows that they were
    /// not written.
    async fn send_goodbye(&self, inbound: &mut Streaming<v1::ConditionalStreamRequest>) {
        let message = "this node is shutting down; follow the new leaders".to_owned();
        self.send(WriterItem::Message(Response::Goodbye(v1::Goodbye { message }))).await;
        let reject = async {
            while let Ok(Some((batch, _))) = next_batch(inbound).await {
                let why = "it is shutting down".to_owned();
                let error = BrokerError::NotReady { why };
                let response = failure(&self.context, batch.request_id, &error);
                let partition_key = (Arc::from(batch.topic.as_str()), batch.partition);
                self.send(WriterItem::Pending(partition_key, std::future::ready(response).boxed()))
                    .await;
            }
        };
        // The stream ends either way. A batch that arrives later is neither read nor written.
        let _ = tokio::time::timeout(GOODBYE_LINGER, reject).await;
    }
}

/// The next batch; `None` when the client has sent its last one.
async fn next_batch(
    inbound: &mut Streaming<v1::ConditionalStreamRequest>,
) -> Result<Option<InboundBatch>, Status> {
    let Some(request) = inbound.message().await? else { return Ok(None) };
    match request.message {
        Some(Request::Batch(batch)) => Ok(Some((batch, None))),
        Some(Request::Conditional(v1::ConditionalBatch { batch, conditions })) => {
            Ok(Some((batch.unwrap_or_default(), Some(Box::new(conditions.unwrap_or_default())))))
        }
        Some(Request::Init(_)) => Err(Status::invalid_argument("init must be sent only once")),
        None => Err(Status::invalid_argument(
            "the message is empty, or its type is unknown to this broker version",
        )),
    }
}

/// Like [`next_batch`], but always lets other tasks run first. Otherwise an acknowledgement could
/// wait for the inline sync of the next batch.
async fn yield_for_next_batch(
    inbound: &mut Streaming<v1::ConditionalStreamRequest>,
) -> Result<Option<InboundBatch>, Status> {
    let Some(arrived) = next_batch(inbound).now_or_never() else {
        return next_batch(inbound).await;
    };
    tokio::task::yield_now().await;
    arrived
}

/// Estimates the time until the next batch is read, assuming that it waits as long as this one did.
fn throttled_ms(throttle: Throttle) -> u32 {
    let nanos = (throttle.waited + throttle.remaining).as_nanos();
    u32::try_from(nanos.div_ceil(1_000_000)).unwrap_or(u32::MAX)
}

fn failure(context: &ListenerContext, request_id: u64, error: &BrokerError) -> Response {
    context.service.metrics.produce_failed(error.reason());
    Response::Failure(v1::ProduceFailure { request_id, error: Some(context.detail(error)) })
}

/// Yields the responses.
struct Writer {
    /// `None` when the reader has ended.
    queued: Option<mpsc::Receiver<WriterItem>>,
    ready: VecDeque<Response>,
    outstanding: OrderedLanes<PartitionKey, Response>,
    end: Option<Status>,
    _guard: GaugeGuard,
}

impl Writer {
    /// Returns the next message; `None` once the reader has finished and every result is sent.
    async fn next(&mut self) -> Option<Result<v1::ProduceStreamResponse, Status>> {
        loop {
            if let Some(message) = self.ready.pop_front() {
                return Some(Ok(v1::ProduceStreamResponse { message: Some(message) }));
            }
            if self.queued.is_none() && self.outstanding.is_empty() {
                return self.end.take().map(Err);
            }
            tokio::select! {
                Some(response) = self.outstanding.next(), if !self.outstanding.is_empty() => {
                    self.ready.push_back(response);
                }
                queued = receive(&mut self.queued) => self.handle_queued(queued),
            }
        }
    }

    fn handle_queued(&mut self, queued: Option<WriterItem>) {
        match queued {
            Some(WriterItem::Message(message)) => self.ready.push_back(message),
            Some(WriterItem::Pending(partition_key, response)) => {
                self.outstanding.push(partition_key, response)
            }
            Some(WriterItem::End(status)) => {
                self.end = Some(status);
                self.queued = None;
            }
            None => self.queued = None,
        }
    }
}

/// Receives the reader's next item. Never completes once the reader has ended.
async fn receive(queued: &mut Option<mpsc::Receiver<WriterItem>>) -> Option<WriterItem> {
    match queued {
        Some(queued) => queued.recv().await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{pending, ready};

    use super::*;
    use crate::metrics::Metrics;

    fn writer() -> (mpsc::Sender<WriterItem>, Writer) {
        let (sender, receiver) = mpsc::channel(8);
        let writer = Writer {
            queued: Some(receiver),
            ready: VecDeque::new(),
            outstanding: OrderedLanes::new(),
            end: None,
            _guard: Metrics::new().stream_opened("produce"),
        };
        (sender, writer)
    }

    fn ack(request_id: u64) -> Response {
        Response::Ack(v1::ProduceAck { request_id, ..Default::default() })
    }

    fn queued_result(
        partition_key: &str,
        response: impl Future<Output = Response> + Send + 'static,
    ) -> WriterItem {
        WriterItem::Pending((Arc::from(partition_key), 0), response.boxed())
    }

    /// Returns the request ids of the messages that are ready; 0 for anything but an ack.
    fn ready_ids(writer: &mut Writer) -> Vec<Result<u64, tonic::Code>> {
        let mut all = Vec::new();
        while let Some(Some(item)) = writer.next().now_or_never() {
            all.push(item.map_err(|status| status.code()).map(|response| match response.message {
                Some(Response::Ack(ack)) => ack.request_id,
                _ => 0,
            }));
        }
        all
    }

    #[tokio::test]
    async fn stream_ends_only_after_all_results_are_sent() {
        let (queue, mut writer) = writer();
        let (late, outcome) = tokio::sync::oneshot::channel::<u64>();
        queue
            .send(queued_result("a", async move { ack(outcome.await.unwrap()) }))
            .await
            .ok()
            .unwrap();
        drop(queue);
        assert!(ready_ids(&mut writer).is_empty());
        assert!(
            writer.next().now_or_never().is_none(),
            "the stream stays open for a pending result"
        );
        late.send(7).unwrap();
        assert_eq!(ready_ids(&mut writer), [Ok(7)]);
        assert!(writer.next().now_or_never().unwrap().is_none());
    }

    #[tokio::test]
    async fn client_error_ends_the_stream_after_outstanding_results() {
        let (queue, mut writer) = writer();
        queue.send(queued_result("a", ready(ack(1)))).await.ok().unwrap();
        queue.send(WriterItem::End(Status::invalid_argument("x"))).await.ok().unwrap();
        assert_eq!(ready_ids(&mut writer), [Ok(1), Err(tonic::Code::InvalidArgument)]);
        assert!(writer.next().now_or_never().unwrap().is_none());
    }

    #[tokio::test]
    async fn goodbye_does_not_wait_for_outstanding_results() {
        let (queue, mut writer) = writer();
        queue.send(queued_result("a", pending())).await.ok().unwrap();
        let goodbye = Response::Goodbye(v1::Goodbye::default());
        queue.send(WriterItem::Message(goodbye)).await.ok().unwrap();
        assert_eq!(ready_ids(&mut writer), [Ok(0)]);
    }
}
