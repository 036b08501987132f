//! The public interface of conditional publishing and atomic batches. `conditional_writer` sends
//! them.

use highwater_wire::fingerprint::Fingerprint;
use highwater_wire::v1;

use super::conditional_writer::ConditionalWriter;
use super::terms::Conditions;
use super::{HeldOutput, Producer};
use crate::error::SendError;
use crate::event::Event;
use crate::record::{Ack, Record};
use crate::spans::PublishSpan;

/// The headers of a typed event that differ between the attempts to publish it.
const GENERATED_HEADERS: &[&str] = &[crate::event::ID, crate::event::TIME];

/// A committed claim of a writer fence in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FenceClaim {
    /// The claim's epoch, which is higher than that of every earlier claim in the partition.
    pub epoch: u64,
    /// The end of the partition at the claim. Every event of an earlier holder is below it.
    pub next_offset: i64,
}

/// One atomic batch with conditions; created by [`Producer::expected_offset`], [`Producer::fence`]
/// or [`Producer::idempotency_key`]. The rules of [`Producer::send_together`] apply to it.
///
/// ```no_run
/// # use highwater_client::{Producer, SendError};
/// # async fn run(producer: Producer) -> Result<(), SendError> {
/// match producer.expected_offset(42).send_together(["debited", "credited"]).await {
///     Ok(acks) => println!("written at {}", acks[0].offset),
///     Err(SendError::WrongOffset { next_offset, .. }) => println!("read up to {next_offset}"),
///     Err(other) => return Err(other),
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "the conditions apply only to a batch that is sent through this value"]
pub struct ConditionalSend<'a> {
    producer: &'a Producer,
    conditions: Conditions,
}

impl Producer {
    /// Starts a batch with [an expected offset](ConditionalSend::expected_offset).
    pub fn expected_offset(&self, offset: i64) -> ConditionalSend<'_> {
        self.batch().expected_offset(offset)
    }

    /// Starts a batch that is protected by [a writer fence](ConditionalSend::fence).
    pub fn fence(&self, name: impl Into<String>) -> ConditionalSend<'_> {
        self.batch().fence(name)
    }

    /// Starts a batch with [an idempotency key](ConditionalSend::idempotency_key).
    pub fn idempotency_key(&self, key: impl Into<String>) -> ConditionalSend<'_> {
        self.batch().idempotency_key(key)
    }

    /// Starts an atomic batch without conditions, to which conditions can be added.
    pub fn batch(&self) -> ConditionalSend<'_> {
        ConditionalSend { producer: self, conditions: Conditions::default() }
    }

    /// Writes events to one partition atomically, and waits for their acknowledgements. They get
    /// consecutive offsets, after the events that this producer has already accepted.
    ///
    /// The batch always uses [`Acks::QuorumFsync`](crate::Acks::QuorumFsync) and idempotence.
    /// Concurrent calls are pipelined in the order in which they are first polled. Dropping the
    /// future does not cancel a batch that is already queued.
    ///
    /// In an exactly-once handler, the events become part of its transaction. They keep their order
    /// and share a partition, but another producer's events may lie between them.
    ///
    /// # Errors
    /// Before anything is sent: `TOO_LARGE` above 4 MiB, and `SEVERAL_PARTITIONS` if the events'
    /// keys select different partitions. Events without a key go with the others.
    pub async fn send_together(
        &self,
        records: impl IntoIterator<Item: Into<Record>>,
    ) -> Result<Vec<Ack>, SendError> {
        self.batch().send_together(records).await
    }

    /// Like [`Producer::send_together`], for typed events as in [`Producer::publish`].
    pub async fn publish_together<E: Event>(&self, events: &[E]) -> Result<Vec<Ack>, SendError> {
        self.batch().publish_together(events).await
    }

    /// Takes over a fence in one partition, for this producer and its clones. Batches of earlier
    /// holders fail from then on.
    ///
    /// [`Producer::fence`] claims implicitly. Call this to read the earlier holders' events before
    /// the first write, or to take the fence back after [`SendError::WriterFenced`].
    pub async fn claim_fence(&self, name: &str, partition: u32) -> Result<FenceClaim, SendError> {
        let claimed = self.conditional_writer()?.claim_fence(name, partition).await;
        let v1::ClaimFenceResponse { epoch, next_offset } = claimed?;
        Ok(FenceClaim { epoch, next_offset })
    }

    fn conditional_writer(&self) -> Result<&ConditionalWriter, SendError> {
        let plain = &self.handle.0;
        if let Some(output) = HeldOutput::current(plain.client()) {
            return Err(output.reject_conditions());
        }
        if plain.is_closed() {
            return Err(SendError::Closed);
        }
        Ok(self.handle.1.get_or_init(|| ConditionalWriter::new(plain)))
    }
}

impl ConditionalSend<'_> {
    /// Writes the batch only if its first event gets this offset. Otherwise it fails with
    /// [`SendError::WrongOffset`]. In a topic with several partitions, the producer or an event
    /// must select one.
    ///
    /// A batch that is started before the previous one has finished, and expects the offset at
    /// which that one ends, fails if that one does.
    pub fn expected_offset(mut self, offset: i64) -> Self {
        self.conditions.expected_offset = Some(offset);
        self
    }

    /// Writes the batch only if this producer holds the named fence, which it claims before its
    /// first such write to each partition. Once another producer has claimed it, batches fail with
    /// [`SendError::WriterFenced`]. The name has 1 to 255 bytes.
    pub fn fence(mut self, name: impl Into<String>) -> Self {
        self.conditions.fence = Some(name.into());
        self
    }

    /// Writes the batch only if none of the partition's last 50,000 keyed batches, and none of its
    /// last two minutes, had this key. Otherwise it returns the original offsets, with [`Ack::duplicate`]
    /// set. The key has 1 to 255 bytes, and selects the partition if nothing else does.
    ///
    /// A repeat with other contents fails with `ID_REUSED`. The IDs, times and trace context that
    /// the client generates do not count.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.conditions.idempotency_key = Some(key.into());
        self
    }

    /// Treats a repeat of the idempotency key as a duplicate even if its contents differ. This
    /// suits a handler whose output differs between runs.
    pub fn first_wins(mut self) -> Self {
        self.conditions.first_wins = true;
        self
    }

    /// Writes one event, and waits for its acknowledgement.
    pub async fn send(self, record: impl Into<Record>) -> Result<Ack, SendError> {
        Ok(self.write(vec![record.into()], &[]).await?[0])
    }

    /// Writes one typed event, and waits for its acknowledgement.
    pub async fn publish<E: Event>(self, event: &E) -> Result<Ack, SendError> {
        let record = self.producer.encode(event).await?;
        Ok(self.write(vec![record], GENERATED_HEADERS).await?[0])
    }

    /// Writes events atomically, and waits for their acknowledgements.
    pub async fn send_together(
        self,
        records: impl IntoIterator<Item: Into<Record>>,
    ) -> Result<Vec<Ack>, SendError> {
        let records = records.into_iter().map(Into::into).collect();
        self.write(records, &[]).await
    }

    /// Writes typed events atomically, and waits for their acknowledgements.
    pub async fn publish_together<E: Event>(self, events: &[E]) -> Result<Vec<Ack>, SendError> {
        let mut records = Vec::with_capacity(events.len());
        for event in events {
            records.push(self.producer.encode(event).await?);
        }
        self.write(records, GENERATED_HEADERS).await
    }

    /// Returns one acknowledgement for each record. The client has added the `generated` headers.
    async fn write(
        mut self,
        mut records: Vec<Record>,
        generated: &[&str],
    ) -> Result<Vec<Ack>, SendError> {
        let plain = &self.producer.handle.0;
        if self.conditions == Conditions::default()
            && let Some(output) = HeldOutput::current(plain.client())
        {
            let topic = self.producer.topic();
            let spans: Vec<_> =
                records.iter_mut().map(|it| PublishSpan::begin(topic, it)).collect();
            let held = async { output.hold(plain, &records).await?.await }.await;
            let outcome = held.as_ref().map(|ack| (ack.partition, ack.offset));
            spans.into_iter().for_each(|span| span.end(outcome));
            return Ok(vec![held?; records.len()]);
        }
        if self.conditions.idempotency_key.is_some() && !self.conditions.first_wins {
            self.conditions.fingerprint = fingerprint(&records, generated);
        }
        let writer = self.producer.conditional_writer()?;
        let written = writer.write(plain, records, self.conditions).await;
        written.map_err(SendError::into_condition_error)
    }
}

/// Hashes what the caller has chosen of `records`.
fn fingerprint(records: &[Record], generated: &[&str]) -> u32 {
    let chosen = |record: &Record| {
        let headers =
            record.headers.iter().filter(|header| !generated.contains(&header.key.as_str()));
        let headers = headers
            .map(|header| v1::Header { key: header.key.clone(), value: header.value.clone() });
        let Record { key, value, .. } = record.clone();
        // A typed event's timestamp is its generated time.
        let timestamp_ms = record.timestamp_ms.filter(|_| generated.is_empty());
        (None, v1::Record { key, value, headers: headers.collect(), timestamp_ms })
    };
    Fingerprint::of_records(&Vec::from_iter(records.iter().map(chosen))).finish()
}
