//! The producer behind one topic of a transaction.
//!
//! It is an ordinary idempotent producer, except that the coordinator assigns its identity. It is
//! never restarted, because a restart would reuse sequence numbers, and the leader would discard
//! the new batches as duplicates.

use std::sync::Arc;

use parking_lot::Mutex;
use tonic::Code;

use super::failures::Failures;
use super::incarnations::start_incarnation;
use super::partition::ProducerIdentity;
use super::settings::TransactionBinding;
use super::shared::Shared;
use super::{Producer, ProducerBuilder, Ticket};
use crate::error::{Refusal, SendError, reason};
use crate::record::{Acks, Record};
use crate::spans::PublishSpan;

/// Publishes to one topic in successive transactions. Dropping it fails its unsent events.
#[derive(Debug)]
pub(crate) struct TopicWriter {
    shared: Arc<Shared>,
    binding: Arc<TransactionBinding>,
    failures: Arc<Failures>,
}

impl TopicWriter {
    /// Creates a writer for `topic` with the settings of `template`.
    pub(crate) fn new(
        template: ProducerBuilder,
        topic: &str,
        name: &str,
        identity: ProducerIdentity,
    ) -> Self {
        let identity = Mutex::new(identity);
        let binding = Arc::new(TransactionBinding { name: name.to_owned(), identity });
        let (client, mut settings) = template.acks(Acks::QuorumFsync).idempotent(true).into_parts();
        settings.topic = topic.to_owned();
        settings.transaction = Some(Arc::clone(&binding));
        let failures = Arc::default();
        Self { shared: start_incarnation(&client, &settings, &failures), binding, failures }
    }

    /// Moves on to the transaction with this identity, and keeps the streams. Returns false if the
    /// writer must be replaced instead.
    pub(crate) fn reuse(&self, identity: ProducerIdentity) -> bool {
        // A batch of the previous transaction must never be stamped with the new identity.
        let is_reusable = self.shared.is_idle()
            && self.failures.count() == 0
            && self.binding.identity().producer_id == identity.producer_id;
        if is_reusable {
            *self.binding.identity.lock() = identity;
        }
        is_reusable
    }

    /// Queues an event, and records its span.
    pub(crate) async fn send(&self, mut record: Record) -> Result<Ticket, SendError> {
        let span = PublishSpan::begin(&self.shared.settings.topic, &mut record);
        Producer::attach_span(span, self.admit(&record).await)
    }

    /// Queues an event, waiting while `unacked_bytes_max` is reached.
    pub(crate) async fn admit(&self, record: &Record) -> Result<Ticket, SendError> {
        let admitted = match self.shared.admit_if_ready(record) {
            Some(admitted) => admitted,
            None => Box::pin(self.shared.admit_when_ready(record)).await,
        };
        // The cause may be stale metadata, so the next transaction must get a new writer.
        admitted.inspect_err(|error| self.failures.record(error))
    }

    /// Waits until every event is resolved, and returns the first failure.
    pub(crate) async fn flush(&self) -> Result<(), SendError> {
        let flushed = if self.shared.is_idle() { Ok(()) } else { self.shared.flush().await };
        self.failures.first_after(0).0.map_or(flushed, Err)
    }

    pub(crate) fn is_throttled(&self) -> bool {
        self.shared.is_throttled()
    }
}

impl Drop for TopicWriter {
    fn drop(&mut self) {
        let text = "the transaction was aborted before the event was sent";
        self.shared.poison(&Refusal::local(reason::TRANSACTION_ABORTED, Code::Aborted, text));
        self.shared.close();
    }
}
