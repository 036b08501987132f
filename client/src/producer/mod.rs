//! Publishing: [`Producer`] takes events, [`Ticket`]s tell when they are durable.
//!
//! Owns: the public face and its settings. Never: sequences or streams (`partition`, `driver`).

mod completion;
mod driver;
mod failures;
mod gather;
mod lives;
mod partition;
mod settings;
mod shared;
mod stream;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::client::Client;
use crate::env::bounded;
use crate::error::SendError;
use crate::event;
use crate::record::{Acks, Compression, Record};
use crate::spans::Publishing;

pub use completion::Ticket;
use lives::Lives;
use settings::Settings;

/// The least a batch may be bounded to; less would put every record alone.
const BATCH_BYTES_MIN: usize = 1 << 10;
/// The most: what brokers accept, less room for a header.
const BATCH_BYTES_MAX: usize = highwater_proto::batch::BATCH_BYTES_MAX - (4 << 10);

/// Settings of a [`Producer`]; from [`Client::producer`].
#[derive(Clone, Debug)]
pub struct ProducerBuilder {
    client: Client,
    settings: Settings,
}

impl Client {
    /// Publishes to a topic.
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
            waits_for_room: true,
        };
        Self { client, settings }
    }

    /// How long an event may wait for company, at most half of the delivery timeout. Default: zero, which sends as soon as the partition has
    /// nothing in flight; what arrives meanwhile goes together.
    pub fn linger(mut self, linger: Duration) -> Self {
        self.settings.linger = bounded(linger);
        self
    }

    /// About how large a batch may grow, in bytes before compression. Default: 1 MiB; at most 4 MiB less a little.
    pub fn batch_bytes_max(mut self, bytes: usize) -> Self {
        self.settings.batch_bytes_max = bytes.clamp(BATCH_BYTES_MIN, BATCH_BYTES_MAX);
        self
    }

    /// Bytes admitted and not yet acknowledged before `send` waits. Default: 8 MiB, which is enough to keep a
    /// broker busy; more only makes events wait longer when a broker is slower than the producer.
    pub fn unacked_bytes_max(mut self, bytes: usize) -> Self {
        self.settings.unacked_bytes_max = bytes;
        self
    }

    /// The codec of batches. Default: none.
    pub fn compression(mut self, compression: Compression) -> Self {
        self.settings.compression = compression;
        self
    }

    /// How durable an event must be before its ticket resolves. Default: [`Acks::QuorumFsync`].
    pub fn acks(mut self, acks: Acks) -> Self {
        self.settings.acks = acks;
        self
    }

    /// Whether the broker recognises batches that are sent twice. Default: true. Without it, a batch whose outcome is unknown
    /// is not sent again but fails, and only one batch of a partition is in flight at a time, so that order is kept.
    pub fn idempotent(mut self, idempotent: bool) -> Self {
        self.settings.idempotent = idempotent;
        self
    }

    /// How long one try of a batch may take before it is tried again. Default: 10 s.
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.settings.request_timeout = bounded(timeout);
        self
    }

    /// How long an event may take from `send` to its acknowledgement, retries included. Default: 30 s.
    ///
    /// Neither this nor the request timeout expires while the broker acknowledges batches at the
    /// rate of the user's quota.
    pub fn delivery_timeout(mut self, timeout: Duration) -> Self {
        self.settings.delivery_timeout = bounded(timeout);
        self
    }

    /// Sends every event to this partition, whatever its key. Default: by key, else spread.
    pub fn partition(mut self, partition: u32) -> Self {
        self.settings.partition = Some(partition);
        self
    }

    /// How long the first `send` waits for a topic that does not exist yet, for services that start before their topics. Default: half a second,
    /// the time in which all nodes learn of a new one; then it fails with UNKNOWN_TOPIC.
    pub fn topic_wait(mut self, time: Duration) -> Self {
        self.settings.topic_wait = bounded(time);
        self
    }

    /// Whether events wait for room where a broker's disk is full, as long as they may take to be delivered. Default: true; otherwise they fail
    /// with DISK_FULL at once.
    pub fn wait_for_room(mut self, waits: bool) -> Self {
        self.settings.waits_for_room = waits;
        self
    }

    /// Who publishes, as [`Producer::publish`] says it of every event (`ce_source`): a URI reference. Default: `/` and the client's id.
    pub fn source(mut self, source: impl Into<String>) -> Self {
        self.settings.source = source.into();
        self
    }

    /// The producer. It connects when it has something to send.
    pub fn build(self) -> Producer {
        let Self { client, mut settings } = self;
        // Who lingers longer than an event may take would never send one.
        settings.linger = settings.linger.min(settings.delivery_timeout / 2);
        Producer {
            handle: Arc::new(Handle(Lives::new(client, settings))),
            heard: AtomicU64::new(0),
        }
    }
}

/// A client's id is free text, and a source is a URI reference, which must not be empty.
fn source_of(client_id: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-._~/".contains(c);
    let text: String = client_id.chars().map(|c| if plain(c) { c } else { '-' }).collect();
    format!("/{text}")
}

/// Publishes events to one topic. Cheap to clone; clones share batches and the bound on unacknowledged bytes, and each hears from
/// [`Producer::flush`] what has failed since it last did: give each task its own.
///
/// Events of one partition are written in the order in which `send` admitted them. Dropping the last clone sends what was
/// admitted, in the background; [`Producer::close`] waits for it.
///
/// If the topic is deleted and created again, events that are under way fail with TOPIC_ID_MISMATCH; what is sent after that goes to the new
/// topic. A producer that has written nothing goes to the new one at once.
///
/// ```no_run
/// # async fn run(client: highwater_client::Client) -> Result<(), highwater_client::SendError> {
/// let producer = client.producer("orders").build();
/// let ticket = producer.send(("customer-7", "order placed")).await?; // admitted
/// let ack = ticket.await?; // durable
/// println!("partition {} offset {}", ack.partition, ack.offset);
/// producer.close().await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Producer {
    handle: Arc<Handle>,
    /// How many failures there were when this one last flushed, or was cloned.
    heard: AtomicU64,
}

impl Clone for Producer {
    fn clone(&self) -> Self {
        let heard = AtomicU64::new(self.handle.0.failures.count());
        Self { handle: Arc::clone(&self.handle), heard }
    }
}

/// Held by all clones of a producer; its tasks hold only what they share with it.
#[derive(Debug)]
struct Handle(Lives);

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Producer {
    /// Admits an event; waits while the bytes bound is reached. The ticket resolves when it is acknowledged or has failed.
    pub async fn send(&self, record: impl Into<Record>) -> Result<Ticket, SendError> {
        let mut record = record.into();
        let span = Publishing::begin(self.topic(), &mut record);
        self.admit(record, span).await
    }

    /// The same with the record's headers as they are, whatever is traced: one that was published before may have room for nothing more.
    pub(crate) async fn send_unmarked(&self, record: Record) -> Result<Ticket, SendError> {
        let span = Publishing::begin(self.topic(), &mut record.clone());
        self.admit(record, span).await
    }

    async fn admit(&self, record: Record, span: Publishing) -> Result<Ticket, SendError> {
        let admitted = async {
            let shared = self.handle.0.now();
            shared.prepare().await?;
            let cost = shared.cost_of(&record);
            shared.reserve(cost).await?;
            shared.admit(&record, cost)
        };
        Self::follow(span, admitted.await)
    }

    /// The span ends when the event is acknowledged, or now if it is not even admitted.
    fn follow(span: Publishing, admitted: Result<Ticket, SendError>) -> Result<Ticket, SendError> {
        match &admitted {
            Ok(ticket) => ticket.follow(span),
            Err(error) => span.end(Err(error)),
        }
        admitted
    }

    /// Admits a typed event, with an id drawn for it, the time taken, and the trace of the event that is being handled if this is called
    /// within a handler. To say these yourself, [`Producer::send`] a [`Record::of`] it.
    pub async fn publish<E: event::Event>(&self, event: &E) -> Result<Ticket, SendError> {
        let (settings, env) = (self.handle.0.settings(), &self.handle.0.client().shared.env);
        let mut attributes =
            event::Attributes::new(format!("{:032x}", env.unique()), &settings.source);
        attributes.time_ms = Some(env.wall_ms());
        attributes.trace = event::TraceContext::current();
        let record = Record::of(event, &attributes)?;
        self.send(record).await
    }

    /// The same as [`Producer::send`], to this partition whatever the key says.
    pub async fn send_to_partition(
        &self,
        partition: u32,
        record: impl Into<Record>,
    ) -> Result<Ticket, SendError> {
        self.send(record.into().with_partition(partition)).await
    }

    /// Admits an event without waiting: [`SendError::Full`] when the bound is reached, or as long as the topic is being looked up, which the
    /// first call begins.
    pub fn try_send(&self, record: impl Into<Record>) -> Result<Ticket, SendError> {
        let mut record = record.into();
        let span = Publishing::begin(self.topic(), &mut record);
        let shared = self.handle.0.now();
        let cost = shared.cost_of(&record);
        let admitted = shared.try_reserve(cost).and_then(|()| shared.admit(&record, cost));
        Self::follow(span, admitted)
    }

    /// Waits until everything admitted so far is acknowledged or has failed. Fails with the first failure among that, and since this clone last
    /// flushed or was made: also of events whose tickets were dropped, and whoever else has heard of it.
    pub async fn flush(&self) -> Result<(), SendError> {
        // Looked up first: another task that flushes through this same clone must not hear of it alone.
        let heard = self.heard.load(Ordering::Acquire);
        let waited_for = self.handle.0.flush().await;
        let (first, count) = self.handle.0.failures.after(heard);
        self.heard.fetch_max(count, Ordering::AcqRel);
        first.map_or(waited_for, Err)
    }

    /// Admits no more events and flushes.
    pub async fn close(&self) -> Result<(), SendError> {
        self.handle.0.close();
        self.flush().await
    }

    /// Bytes admitted and not yet acknowledged.
    pub fn unacked_bytes(&self) -> usize {
        self.handle.0.unacked_bytes()
    }

    /// Whether the user's quota is slowing this producer down. Its timeouts do not expire meanwhile.
    pub fn is_throttled(&self) -> bool {
        self.handle.0.now().is_throttled()
    }

    /// The topic.
    pub fn topic(&self) -> &str {
        &self.handle.0.settings().topic
    }
}
