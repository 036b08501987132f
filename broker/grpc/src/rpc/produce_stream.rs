//! ProduceStream: a reader appends the batches that have arrived together as one unit, and a writer
//! sends the results in order per partition.
//!
//! For backpressure, the reader stops reading while it waits for permits or for room in the
//! response queue.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, poll_immediate};
use futures::stream::{self, BoxStream, SelectAll};
use futures::{FutureExt, StreamExt};
use highwater_wire::v1;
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
    AppendMode, AppendUnit, BatchOrigin, Enlist, LastTopic, NewBatch, OrderedLanes, PendingAppends,
    PublishCache, Throttle, ValidBatch, WaitFor, process_deferred_inputs, with_deferred_inputs,
};

/// The capacity of the response queue. If a client reads no responses, the broker eventually stops
/// reading its requests.
const QUEUED_MAX: usize = 128;
/// The most batches in a unit.
const UNIT_BATCHES_MAX: usize = 128;
/// The size at which a unit is submitted. Until then its batches do not count as in flight.
const UNIT_BYTES: usize = 256 << 10;

/// How long the broker keeps reading and rejecting batches after it has sent `Goodbye`.
const GOODBYE_LINGER: Duration = Duration::from_secs(1);

/// The scope of ordering: a partition and its topic.
type PartitionKey = (u32, Arc<str>);

/// Identifies a batch to the writer and to the client.
#[derive(Clone)]
struct BatchTag {
    partition: PartitionKey,
    /// The batch's position in the stream.
    sequence: u64,
    request_id: u64,
    throttled_ms: u32,
}

/// Results that became available together.
type Results = Vec<(BatchTag, Response)>;

/// The batches that have been read and not yet submitted.
struct Unsubmitted {
    /// All batches, whether valid or rejected.
    tags: Vec<BatchTag>,
    valid: AppendUnit<BatchTag>,
    rejected: Results,
    /// The size of the batches and their topics' names as they were received.
    received_bytes: usize,
    next_sequence: u64,
    /// The latest topic's name, which its batches share.
    topic: Arc<str>,
}

impl Unsubmitted {
    fn new() -> Self {
        Self {
            tags: Vec::new(),
            valid: AppendUnit::with_capacity(0),
            rejected: Vec::new(),
            received_bytes: 0,
            next_sequence: 0,
            topic: Arc::default(),
        }
    }

    /// Registers the next batch of the stream.
    fn register(&mut self, batch: &v1::ProduceBatch, throttled_ms: u32) -> BatchTag {
        if *self.topic != *batch.topic {
            self.topic = batch.topic.as_str().into();
        }
        let tag = BatchTag {
            partition: (batch.partition, Arc::clone(&self.topic)),
            sequence: self.next_sequence,
            request_id: batch.request_id,
            throttled_ms,
        };
        self.next_sequence += 1;
        self.received_bytes += batch.topic.len() + batch.topic_id.len() + batch.batch.len();
        self.tags.push(tag.clone());
        tag
    }

    fn is_full(&self) -> bool {
        self.tags.len() >= UNIT_BATCHES_MAX
            || self.received_bytes.max(self.valid.bytes()) >= UNIT_BYTES
    }
}

/// A batch, and its conditions if it has any.
type InboundBatch = (v1::ProduceBatch, Option<Box<v1::PublishConditions>>);

/// An item that the reader queues for the writer.
enum WriterItem {
    /// Sent ahead of outstanding results.
    Message(Response),
    /// Batches and their results. Each is sent when it is known, in order within its partition.
    Pending(Vec<BatchTag>, BoxStream<'static, Results>),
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
        outstanding: SelectAll::new(),
        lanes: OrderedLanes::default(),
        end: None,
        _guard: guard,
    };
    Box::pin(stream::unfold(writer, |mut writer| async {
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
        let mut unit = Unsubmitted::new();
        let read = tokio::select! {
            read = with_deferred_inputs(self.read(&caller, &mut inbound, &mut unit)) => read,
            () = wait_until_set(stopping) => {
                self.send_goodbye(&mut inbound, unit).await;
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
            batch_bytes_max: u32::try_from(highwater_wire::batch::BATCH_BYTES_MAX)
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
        unit: &mut Unsubmitted,
    ) -> Result<(), Status> {
        let (mut allowed, mut last_topic) = (PublishCache::default(), LastTopic::default());
        let mut next = next_batch(inbound).await;
        let outcome = loop {
            let (batch, conditions) = match next {
                Ok(Some(batch)) => batch,
                end => break end.map(drop),
            };
            let quotas = self.context.service.quotas();
            let throttle = quotas.throttle_publish(caller, batch.batch.len() as u64);
            let Ok(throttle) = self.submit_if_waiting(unit, pin!(throttle)).await else {
                break Err(permissions_changed());
            };
            if unit.tags.is_empty() {
                last_topic = LastTopic::default();
            }
            let admit = self.admit(&batch, conditions, &mut allowed, &mut last_topic);
            let admitted = self.submit_if_waiting(unit, pin!(admit)).await;
            let tag = unit.register(&batch, throttled_ms(throttle));
            drop(batch);
            match admitted {
                Ok(valid) => unit.valid.push(tag, valid),
                Err(error) => unit.rejected.push(failure(&self.context, tag, &error)),
            }
            let arrived = if unit.is_full() { None } else { next_batch(inbound).now_or_never() };
            next = match arrived {
                Some(next) => next,
                None => {
                    self.submit(unit).await;
                    yield_for_next_batch(inbound).await
                }
            };
        };
        self.submit(unit).await;
        outcome
    }

    /// Awaits a step of the next batch, without delaying the earlier ones.
    async fn submit_if_waiting<F: Future + Unpin>(
        &self,
        unit: &mut Unsubmitted,
        mut step: F,
    ) -> F::Output {
        match poll_immediate(&mut step).await {
            Some(output) => output,
            None => join(step, self.submit(unit)).await.0,
        }
    }

    /// Moves the batches to their replicas, and their pending results to the writer. Cancel safe.
    async fn submit(&self, unit: &mut Unsubmitted) {
        if unit.tags.is_empty() {
            return;
        }
        let slot = self.queue.reserve().await;
        let produce = self.context.service.produce();
        let pending = produce.submit_unit(&self.in_flight, &mut unit.valid).await;
        // The runtime keeps the task that was woken last on this thread. That must be the writer,
        // and not a consumer of the batches.
        process_deferred_inputs();
        unit.received_bytes = 0;
        let rejected = stream::iter([std::mem::take(&mut unit.rejected)]);
        let results = rejected.chain(stream::unfold((self.context.clone(), pending), next_results));
        let item = WriterItem::Pending(std::mem::take(&mut unit.tags), results.boxed());
        if let Ok(slot) = slot {
            slot.send(item);
        }
    }

    /// Authorizes and validates one batch.
    async fn admit(
        &self,
        batch: &v1::ProduceBatch,
        conditions: Option<Box<v1::PublishConditions>>,
        allowed: &mut PublishCache,
        last_topic: &mut LastTopic,
    ) -> Result<ValidBatch, BrokerError> {
        let Self { context, caller, .. } = self;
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
        let batch = NewBatch {
            topic: &batch.topic,
            topic_id: &batch.topic_id,
            partition: batch.partition,
            acks: batch.acks,
            timeout_ms: batch.timeout_ms,
            batch: batch.batch.clone(),
            origin: BatchOrigin::Native,
            mode: mode?,
        };
        context.service.produce().admit_batch(caller, allowed, last_topic, batch).await
    }

    /// Sends `Goodbye`, then rejects batches still in flight, so the client knows that they were
    /// not written.
    async fn send_goodbye(
        &self,
        inbound: &mut Streaming<v1::ConditionalStreamRequest>,
        mut unit: Unsubmitted,
    ) {
        let message = "this node is shutting down; follow the new leaders".to_owned();
        self.send(WriterItem::Message(Response::Goodbye(v1::Goodbye { message }))).await;
        let reject = async {
            let error = BrokerError::NotReady { why: "it is shutting down".to_owned() };
            loop {
                let tags = std::mem::take(&mut unit.tags);
                let results: Results =
                    tags.iter().map(|tag| failure(&self.context, tag.clone(), &error)).collect();
                self.send(WriterItem::Pending(tags, stream::iter([results]).boxed())).await;
                let Ok(Some((batch, _))) = next_batch(inbound).await else { return };
                unit.register(&batch, 0);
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

/// Waits for the next results of a unit; `None` once all have been returned.
async fn next_results(
    (context, mut pending): (ListenerContext, PendingAppends<BatchTag>),
) -> Option<(Results, (ListenerContext, PendingAppends<BatchTag>))> {
    if pending.is_empty() {
        return None;
    }
    let mut results = Vec::new();
    let produce = context.service.produce();
    let wait = produce.wait_for_results(&mut pending, WaitFor::Any, |tag, result| {
        let BatchTag { request_id, throttled_ms, .. } = tag;
        results.push(match result {
            Ok(written) => {
                let ack = v1::ProduceAck { request_id, throttled_ms, ..written.into_ack() };
                (tag, Response::Ack(ack))
            }
            Err(error) => failure(&context, tag, &error),
        });
    });
    wait.await;
    Some((results, (context, pending)))
}

fn failure(context: &ListenerContext, tag: BatchTag, error: &BrokerError) -> (BatchTag, Response) {
    context.service.metrics.produce_failed(error.reason());
    let (request_id, error) = (tag.request_id, Some(context.detail(error)));
    (tag, Response::Failure(v1::ProduceFailure { request_id, error }))
}

/// Yields the responses.
struct Writer {
    /// `None` when the reader has ended.
    queued: Option<mpsc::Receiver<WriterItem>>,
    ready: VecDeque<Response>,
    outstanding: SelectAll<BoxStream<'static, Results>>,
    lanes: OrderedLanes<PartitionKey, Response>,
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
                results = self.outstanding.next(), if !self.outstanding.is_empty() => {
                    for (tag, response) in results.into_iter().flatten() {
                        self.lanes.complete(tag.partition, tag.sequence, response, &mut self.ready);
                    }
                }
                queued = receive(&mut self.queued) => self.handle_queued(queued),
            }
        }
    }

    fn handle_queued(&mut self, queued: Option<WriterItem>) {
        match queued {
            Some(WriterItem::Message(message)) => self.ready.push_back(message),
            Some(WriterItem::Pending(tags, results)) => {
                tags.into_iter().for_each(|tag| self.lanes.reserve(tag.partition, tag.sequence));
                self.outstanding.push(results);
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
            outstanding: SelectAll::new(),
            lanes: OrderedLanes::default(),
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
        let partition = (0, Arc::from(partition_key));
        let tag = BatchTag { partition, sequence: 0, request_id: 0, throttled_ms: 0 };
        let tags = vec![tag.clone()];
        WriterItem::Pending(tags, response.map(|it| vec![(tag, it)]).into_stream().boxed())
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
