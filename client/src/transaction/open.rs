//! [`Transaction`]: collects events and offsets, and decides whether they may commit.

use std::sync::Arc;

use futures::future::try_join_all;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tonic::Code;

use super::error::{AbortCause, TransactionError};
use super::session::Session;
use super::{TransactionalProducer, UnresolvedCommit};
use crate::error::{Refusal, SendError, reason};
use crate::event;
use crate::group::{Claim, ClaimedOffsets, Delivery};
use crate::producer::{HeldRecord, ProducerIdentity, Ticket, TopicWriter};
use crate::record::{Ack, Compression, Record};

/// An open transaction. Its events and offsets become visible together when it commits, or never.
///
/// Dropping it aborts it in the background. After a publish has failed or was cancelled, it can
/// only abort, and [`commit`](Self::commit) does so.
#[must_use = "a transaction is aborted unless it is committed"]
pub struct Transaction {
    producer: TransactionalProducer,
    session: OwnedMutexGuard<Session>,
    identity: ProducerIdentity,
    contents: Mutex<Contents>,
}

/// What a transaction contains. It is reset once the outcome is decided.
#[derive(Default)]
struct Contents {
    /// Whether the coordinator may have opened the transaction.
    has_published: bool,
    /// The publish calls that have started but not returned.
    unfinished_calls: usize,
    /// The first reason why the transaction cannot commit.
    failure: Option<AbortCause>,
    claims: Vec<Arc<Claim>>,
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Transaction").field("name", &self.name()).finish_non_exhaustive()
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        self.discard();
        if self.session.is_unsettled() {
            self.producer.settle_in_background();
        }
    }
}

impl Transaction {
    pub(super) fn new(
        producer: TransactionalProducer,
        session: OwnedMutexGuard<Session>,
        identity: ProducerIdentity,
    ) -> Self {
        Self { producer, session, identity, contents: Mutex::default() }
    }

    /// Queues a typed event for `topic`, like [`Producer::publish`](crate::Producer::publish).
    pub async fn publish<E: event::Event>(
        &self,
        topic: &str,
        event: &E,
    ) -> Result<PendingAck, TransactionError> {
        let record = self.producer.settings.template.encode(topic, event);
        let sending = async {
            let record = record.await?;
            self.writer(topic, None).send(record).await
        };
        self.track(topic, sending).await
    }

    /// Queues a record for `topic`, like [`Producer::send`](crate::Producer::send).
    pub async fn send(
        &self,
        topic: &str,
        record: impl Into<Record>,
    ) -> Result<PendingAck, TransactionError> {
        let record = record.into();
        self.track(topic, async { self.writer(topic, None).send(record).await }).await
    }

    /// Queues a record that an exactly-once handler has published.
    pub(crate) async fn send_held(&self, held: &HeldRecord) -> Result<(), TransactionError> {
        let writer = self.writer(&held.topic, Some(held.compression));
        self.track(&held.topic, writer.admit(&held.record)).await.map(drop)
    }

    /// Runs a publish call, so that its failure or cancellation prevents the commit.
    async fn track(
        &self,
        topic: &str,
        sending: impl Future<Output = Result<Ticket, SendError>>,
    ) -> Result<PendingAck, TransactionError> {
        {
            let mut contents = self.contents.lock();
            if let Some(cause) = &contents.failure {
                return Err(cause.clone().into());
            }
            contents.has_published = true;
            contents.unfinished_calls += 1;
        }
        let sent = sending.await;
        let mut contents = self.contents.lock();
        contents.unfinished_calls -= 1;
        sent.map(PendingAck).map_err(|error| {
            let cause = AbortCause::Publish { topic: topic.to_owned(), error };
            contents.failure.get_or_insert(cause).clone().into()
        })
    }

    /// Returns the topic's writer. `compression` overrides the setting if the writer is new.
    fn writer(&self, topic: &str, compression: Option<Compression>) -> Arc<TopicWriter> {
        let mut writers = self.session.writers.lock();
        if let Some(writer) = writers.get(topic) {
            return Arc::clone(writer);
        }
        let mut template = self.producer.settings.template.clone();
        if let Some(compression) = compression {
            template = template.compression(compression);
        }
        let writer = Arc::new(TopicWriter::new(template, topic, self.name(), self.identity));
        writers.insert(topic.to_owned(), Arc::clone(&writer));
        writer
    }

    /// Adds consumed events, whose offsets then commit with the transaction. They must come from
    /// [`subscribe_transactional`](crate::GroupConsumerBuilder::subscribe_transactional).
    ///
    /// The commit aborts the transaction instead if an event's partition was reassigned, if the
    /// event is already committed, or if an earlier event of its partition is neither done nor in
    /// the transaction.
    pub fn send_offsets<'a>(&self, events: impl IntoIterator<Item = &'a Delivery>) {
        for event in events {
            if let Some(claim) = event.claim() {
                self.add_claim(claim);
                continue;
            }
            let text = "send_offsets requires events from subscribe_transactional, \
                        because other consumers commit their offsets in the background";
            let refusal = Refusal::local(reason::INVALID_ARGUMENT, Code::InvalidArgument, text);
            self.contents.lock().failure.get_or_insert(AbortCause::Refused(refusal));
        }
    }

    pub(crate) fn add_claim(&self, claim: &Arc<Claim>) {
        self.contents.lock().claims.push(Arc::clone(claim));
    }

    /// Waits until every event is acknowledged, and commits. Once this succeeds, readers find the
    /// events.
    ///
    /// The request is repeated for up to the client's request timeout while its outcome is unknown.
    /// If the call is cancelled, the transaction still commits completely or not at all.
    pub async fn commit(mut self) -> Result<(), TransactionError> {
        let offsets = match self.prepare().await {
            Ok(offsets) => offsets,
            Err(cause) => {
                return Err(match self.abort().await {
                    Err(fenced @ TransactionError::Fenced { .. }) => fenced,
                    Ok(()) | Err(_) => cause.into(),
                });
            }
        };
        let has_published = std::mem::take(&mut self.contents.get_mut().has_published);
        if !has_published && offsets.is_empty() {
            return Ok(());
        }
        let outcome = self.session.decide_commit(offsets);
        let settled = self.session.settle().await.map(drop);
        UnresolvedCommit { producer: self.producer.clone(), outcome }.result(settled)
    }

    /// Waits for the acknowledgements, and returns the offsets to commit.
    async fn prepare(&mut self) -> Result<ClaimedOffsets, AbortCause> {
        let contents = self.contents.get_mut();
        if let Some(cause) = contents.failure.take() {
            return Err(cause);
        }
        if contents.unfinished_calls > 0 {
            let text = "a call that publishes in the transaction was cancelled";
            let refusal = Refusal::local(reason::TRANSACTION_ABORTED, Code::Aborted, text);
            return Err(AbortCause::Refused(refusal));
        }
        let writers = self.session.writers.get_mut();
        try_join_all(writers.iter().map(|(topic, writer)| flush(topic, writer))).await?;
        ClaimedOffsets::new(std::mem::take(&mut contents.claims)).map_err(AbortCause::Refused)
    }

    /// Aborts the transaction, and waits until the coordinator has confirmed that. The transaction
    /// does not commit even if this fails.
    pub async fn abort(mut self) -> Result<(), TransactionError> {
        self.discard();
        self.session.settle().await.map(drop)
    }

    /// Decides to abort, unless the outcome is already decided.
    fn discard(&mut self) {
        if std::mem::take(self.contents.get_mut()).has_published {
            self.session.decide_abort();
        }
    }

    /// Returns the transaction's name.
    pub fn name(&self) -> &str {
        self.producer.name()
    }

    /// Returns whether the user's quota is throttling the transaction. Its timeout keeps running
    /// meanwhile.
    pub fn is_throttled(&self) -> bool {
        self.session.writers.lock().values().any(|writer| writer.is_throttled())
    }
}

async fn flush(topic: &str, writer: &TopicWriter) -> Result<(), AbortCause> {
    writer.flush().await.map_err(|error| AbortCause::Publish { topic: topic.to_owned(), error })
}

/// An event that is queued in a transaction. Await it to learn the event's partition and offset, or
/// drop it: the commit waits for every event and reports any failure.
#[derive(Debug)]
pub struct PendingAck(Ticket);

impl IntoFuture for PendingAck {
    type Output = Result<Ack, SendError>;
    type IntoFuture = Ticket;

    fn into_future(self) -> Ticket {
        self.0
    }
}
