//! Publishing: a [`Producer`] accepts events, and a [`Ticket`] resolves when its event is
//! acknowledged.

mod accumulator;
mod completion;
mod conditional;
mod conditional_writer;
mod driver;
mod failures;
mod held;
mod held_records;
mod incarnations;
mod partition;
mod queue_table;
pub(crate) mod schedule;
mod settings;
mod shared;
mod stream;
mod terms;
mod tickets;
mod transactional;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::client::Client;
use crate::env::clamp_duration;
use crate::error::SendError;
use crate::event;
use crate::record::{Acks, Compression, Record};
use crate::schema::Framing;
use crate::spans::PublishSpan;

pub use completion::Ticket;
pub use conditional::{ConditionalSend, FenceClaim};
use conditional_writer::ConditionalWriter;
pub(crate) use held::HeldOutput;
pub(crate) use held_records::{HeldRecord, HeldRecords};
use incarnations::Incarnations;
pub(crate) use partition::ProducerIdentity;
pub use schedule::PendingSchedule;
use settings::Settings;
pub use tickets::Tickets;
pub(crate) use transactional::TopicWriter;

/// The minimum of `batch_bytes_max`. A lower value would put every record in its own batch.
const BATCH_BYTES_MIN: usize = 1 << 10;
/// The maximum of `batch_bytes_max`: the brokers' limit, minus room for a header.
const BATCH_BYTES_MAX: usize = highwater_wire::batch::BATCH_BYTES_MAX - (4 << 10);

/// Configures a [`Producer`]; created by [`Client::producer`].
#[derive(Clone, Debug)]
pub struct ProducerBuilder {
    client: Client,
    settings: Settings,
}

impl Client {
    /// Returns a builder for a producer that publishes to `topic`.
    pub fn producer(&self, topic: impl Into<String>) -> ProducerBuilder {
        ProducerBuilder::new(self.clone(), topic.into())
    }
}

impl ProducerBuilder {
    pub(crate) fn new(client: Client, topic: String) -> Self {
        let source = source_of(&client.shared.config.client_id);
        let settings = Settings {
            topic,
            source,
            linger: Duration::ZERO,
            batch_bytes_max: 1 << 20,
            unacked_bytes_max: 8 << 20,
            compression: Compression::None,
            acks: Acks::QuorumFsync,
            idempotent: true,
            request_timeout: Duration::from_secs(10),
            delivery_timeout: Duration::from_secs(30),
            partition: None,
            topic_wait: Duration::ZERO,
            retries_disk_full: true,
            is_conditional: false,
            transaction: None,
        };
        Self { client, settings }
    }

    /// Sets how long an event may wait for others to join its batch, up to half the delivery
    /// timeout.
    ///
    /// Default: zero, which sends as soon as the partition has nothing in flight. Events that
    /// arrive meanwhile form the next batch.
    pub fn linger(mut self, linger: Duration) -> Self {
        self.settings.linger = clamp_duration(linger);
        self
    }

    /// Sets the approximate maximum size of a batch before compression, from 1 KiB to just under 4
    /// MiB. Default: 1 MiB.
    pub fn batch_bytes_max(mut self, bytes: usize) -> Self {
        self.settings.batch_bytes_max = bytes.clamp(BATCH_BYTES_MIN, BATCH_BYTES_MAX);
        self
    }

    /// Sets how many bytes may be unacknowledged before `send` waits.
    ///
    /// Default: 8 MiB, which keeps a broker busy. More only adds latency when the broker is slower
    /// than the producer.
    pub fn unacked_bytes_max(mut self, bytes: usize) -> Self {
        self.settings.unacked_bytes_max = bytes;
        self
    }

    /// Sets the compression codec of batches. Default: none.
    pub fn compression(mut self, compression: Compression) -> Self {
        self.settings.compression = compression;
        self
    }

    /// Sets how durable an event must be before its ticket resolves. Default:
    /// [`Acks::QuorumFsync`].
    pub fn acks(mut self, acks: Acks) -> Self {
        self.settings.acks = acks;
        self
    }

    /// Sets whether the broker deduplicates retried batches. Default: true.
    ///
    /// Without idempotence, a batch whose outcome is unknown fails instead of being retried, and
    /// each partition has only one batch in flight, to preserve the order.
    pub fn idempotent(mut self, idempotent: bool) -> Self {
        self.settings.idempotent = idempotent;
        self
    }

    /// Sets the timeout of one attempt to send a batch. Default: 10 s.
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.settings.request_timeout = clamp_duration(timeout);
        self
    }

    /// Sets how long an event may take from `send` to its acknowledgement, including retries.
    /// Default: 30 s.
    ///
    /// This timeout and the request timeout are suspended while the broker throttles the producer
    /// to enforce the user's quota.
    pub fn delivery_timeout(mut self, timeout: Duration) -> Self {
        self.settings.delivery_timeout = clamp_duration(timeout);
        self
    }

    /// Sends every event to this partition, regardless of its key. By default, events are
    /// partitioned by key, and those without a key are spread over all partitions.
    pub fn partition(mut self, partition: u32) -> Self {
        self.settings.partition = Some(partition);
        self
    }

    /// Sets how long the first `send` waits for the topic to be created before it fails with
    /// `UNKNOWN_TOPIC`. Default: 500 ms, the time that a new topic needs to reach every node.
    pub fn topic_wait(mut self, time: Duration) -> Self {
        self.settings.topic_wait = clamp_duration(time);
        self
    }

    /// Sets whether events are retried, up to the delivery timeout, while a broker's disk is full.
    /// If false, they fail immediately with `DISK_FULL`. Default: true.
    pub fn retry_on_disk_full(mut self, retry: bool) -> Self {
        self.settings.retries_disk_full = retry;
        self
    }

    /// Sets the `ce_source` attribute that [`Producer::publish`] adds to events: a URI reference
    /// that identifies the publisher. Default: `/` followed by the client id.
    pub fn source(mut self, source: impl Into<String>) -> Self {
        self.settings.source = source.into();
        self
    }

    /// Creates the producer. It connects when it first has something to send.
    pub fn build(self) -> Producer {
        let (client, settings) = self.into_parts();
        Producer {
            handle: Arc::new(Handle(Incarnations::new(client, settings), OnceLock::new())),
            seen: AtomicU64::new(0),
        }
    }

    fn into_parts(self) -> (Client, Settings) {
        let Self { client, mut settings } = self;
        // With a linger time beyond the delivery timeout, events would expire unsent.
        settings.linger = settings.linger.min(settings.delivery_timeout / 2);
        (client, settings)
    }

    /// Encodes a typed event as [`Producer::publish`] would for `topic`.
    pub(crate) async fn encode<E: event::Event>(
        &self,
        topic: &str,
        event: &E,
    ) -> Result<Record, SendError> {
        encode_for(topic, &self.client, &self.settings, event).await
    }
}

/// Encodes a typed event, and adds the ID of its schema if it has one.
async fn encode_for<E: event::Event>(
    topic: &str,
    client: &Client,
    settings: &Settings,
    event: &E,
) -> Result<Record, SendError> {
    let mut record = encode(client, settings, event)?;
    if let Some(framing) = Framing::of::<E>() {
        framing.apply(client, topic, &mut record).await?;
    }
    Ok(record)
}

/// Encodes a typed event with a random id, the current time and the current trace context.
fn encode<E: event::Event>(
    client: &Client,
    settings: &Settings,
    event: &E,
) -> Result<Record, SendError> {
    let env = &client.shared.env;
    let mut attributes =
        event::Attributes::new(format!("{:032x}", env.random_id()), &settings.source);
    attributes.time_ms = Some(env.wall_ms());
    attributes.trace = event::TraceContext::current();
    Ok(Record::of(event, &attributes)?)
}

/// Converts a free-text client id into a non-empty URI reference.
fn source_of(client_id: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-._~/".contains(c);
    let text: String = client_id.chars().map(|c| if plain(c) { c } else { '-' }).collect();
    format!("/{text}")
}

/// Publishes events to one topic.
///
/// Clones are cheap, and share batches and the limit on unacknowledged bytes. [`Producer::flush`]
/// reports failures to each clone separately, so give each task its own.
///
/// Events are written to each partition in the order in which `send` accepted them. Dropping the
/// last clone sends the queued events in the background; [`Producer::close`] waits for them.
///
/// If the topic is deleted and re-created, pending events fail with `TOPIC_ID_MISMATCH` and later
/// ones go to the new topic. A producer that has written nothing switches immediately.
///
/// In the handler of an [exactly-once worker](crate::worker::WorkerBuilder::exactly_once), events
/// are held for the worker's transaction instead of being sent.
///
/// ```no_run
/// # async fn run(client: highwater_client::Client) -> Result<(), highwater_client::SendError> {
/// let producer = client.producer("orders").build();
/// let ticket = producer.send(("customer-7", "order placed")).await?; // queued
/// let ack = ticket.await?; // durable
/// println!("partition {} offset {}", ack.partition, ack.offset);
/// producer.close().await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Producer {
    handle: Arc<Handle>,
    /// The failure count when this clone was created or last flushed.
    seen: AtomicU64,
}

impl Clone for Producer {
    fn clone(&self) -> Self {
        let seen = AtomicU64::new(self.handle.0.failures.count());
        Self { handle: Arc::clone(&self.handle), seen }
    }
}

/// Closes the producer when its last clone is dropped. Background tasks do not hold it.
#[derive(Debug)]
struct Handle(Incarnations, OnceLock<ConditionalWriter>);

impl Handle {
    /// Returns the producer of ordinary events, and that of atomic batches if it has been used.
    fn producers(&self) -> impl Iterator<Item = &Incarnations> {
        std::iter::once(&self.0).chain(self.1.get().map(|writer| &writer.incarnations))
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.producers().for_each(Incarnations::close);
    }
}

impl Producer {
    /// Queues an event, waiting while `unacked_bytes_max` is reached. The returned ticket resolves
    /// when the event is acknowledged or has failed.
    pub async fn send(&self, record: impl Into<Record>) -> Result<Ticket, SendError> {
        let mut record = record.into();
        let span = PublishSpan::begin(self.topic(), &mut record);
        if let Some((ticket, _)) = self.join_open_batch(std::slice::from_ref(&record)) {
            ticket.attach_span(span);
            return Ok(ticket);
        }
        self.admit(record, span).await
    }

    /// The fast path of sending, which builds neither a future nor a large `Result`.
    fn join_open_batch(&self, records: &[Record]) -> Option<(Ticket, usize)> {
        if HeldOutput::current(self.handle.0.client()).is_some() {
            return None;
        }
        self.handle.0.current().join_open_batch(records)
    }

    /// Sends a record without adding trace headers. They could push a republished record over the
    /// size limit.
    pub(crate) async fn send_without_trace_headers(
        &self,
        record: Record,
    ) -> Result<Ticket, SendError> {
        let span = PublishSpan::begin(self.topic(), &mut record.clone());
        self.admit(record, span).await
    }

    async fn admit(&self, record: Record, span: PublishSpan) -> Result<Ticket, SendError> {
        // The slow paths are boxed, so that they do not enlarge the future of every send.
        let admitted = if let Some(output) = HeldOutput::current(self.handle.0.client()) {
            Box::pin(output.hold(&self.handle.0, std::slice::from_ref(&record))).await
        } else {
            let shared = self.handle.0.current();
            match shared.admit_if_ready(&record) {
                Some(admitted) => admitted,
                None => Box::pin(shared.admit_when_ready(&record)).await,
            }
        };
        Self::attach_span(span, admitted)
    }

    /// Ends the span when the ticket resolves, or now if the event was rejected.
    fn attach_span(
        span: PublishSpan,
        admitted: Result<Ticket, SendError>,
    ) -> Result<Ticket, SendError> {
        match &admitted {
            Ok(ticket) => ticket.attach_span(span),
            Err(error) => span.end(Err(error)),
        }
        admitted
    }

    /// Queues a typed event with a random id, the current time and, inside a handler, the trace
    /// context of the event being handled.
    ///
    /// To set these attributes yourself, pass the result of [`Record::of`] to [`Producer::send`].
    pub async fn publish<E: event::Event>(&self, event: &E) -> Result<Ticket, SendError> {
        let record = self.encode(event).await?;
        self.send(record).await
    }

    async fn encode<E: event::Event>(&self, event: &E) -> Result<Record, SendError> {
        encode_for(self.topic(), self.handle.0.client(), self.handle.0.settings(), event).await
    }

    /// Queues an event like [`Producer::send`], for this partition regardless of its key.
    pub async fn send_to_partition(
        &self,
        partition: u32,
        record: impl Into<Record>,
    ) -> Result<Ticket, SendError> {
        self.send(record.into().with_partition(partition)).await
    }

    /// Queues an event without waiting.
    ///
    /// Fails with [`SendError::Full`] while `unacked_bytes_max` is reached, and until the topic
    /// lookup, which the first call starts, has finished. A partition that was just added fails
    /// with `UNKNOWN_PARTITION` until the next lookup.
    pub fn try_send(&self, record: impl Into<Record>) -> Result<Ticket, SendError> {
        let mut record = record.into();
        let span = PublishSpan::begin(self.topic(), &mut record);
        if let Some((ticket, _)) = self.join_open_batch(std::slice::from_ref(&record)) {
            return Self::attach_span(span, Ok(ticket));
        }
        if let Some(output) = HeldOutput::current(self.handle.0.client()) {
            return Self::attach_span(
                span,
                output.try_hold(&self.handle.0, std::slice::from_ref(&record)),
            );
        }
        let shared = self.handle.0.current();
        let cost = shared.cost_of(&record);
        let admitted = shared.try_reserve(cost).and_then(|()| shared.admit(&record, cost));
        Self::attach_span(span, admitted)
    }

    /// Waits until every event queued so far is acknowledged or has failed.
    ///
    /// Returns the first failure since this clone was created or last flushed. That includes events
    /// whose tickets were dropped, and failures that a ticket or another clone has already
    /// reported. Only [`Producer::send_together`] itself reports the failure of an atomic batch.
    pub async fn flush(&self) -> Result<(), SendError> {
        // Read before waiting, so that concurrent flushes of this clone all report the failure.
        let seen = self.seen.load(Ordering::Acquire);
        let waited_for = self.handle.0.flush().await;
        if let Some(writer) = self.handle.1.get() {
            _ = writer.incarnations.flush().await;
        }
        let (first, count) = self.handle.0.failures.first_after(seen);
        self.seen.fetch_max(count, Ordering::AcqRel);
        first.map_or(waited_for, Err)
    }

    /// Stops accepting events, and flushes.
    pub async fn close(&self) -> Result<(), SendError> {
        self.handle.producers().for_each(Incarnations::close);
        self.flush().await
    }

    /// Returns the bytes that are queued or in flight.
    pub fn unacked_bytes(&self) -> usize {
        self.handle.producers().map(Incarnations::unacked_bytes).sum()
    }

    /// Returns whether the user's quota is throttling this producer. Its timeouts do not expire
    /// meanwhile.
    pub fn is_throttled(&self) -> bool {
        self.handle.producers().any(|producer| producer.current().is_throttled())
    }

    /// Returns the topic's name.
    #[inline]
    pub fn topic(&self) -> &str {
        &self.handle.0.settings().topic
    }
}
