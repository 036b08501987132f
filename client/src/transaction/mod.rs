//! Transactions: a [`TransactionalProducer`] owns a name, and runs one [`Transaction`] at a time.
//!
//! `session` talks to the coordinator. Each topic has an ordinary producer (see
//! `producer::transactional`), which is kept from one transaction to the next.

mod error;
mod open;
mod session;

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::transaction::TIMEOUT_MS_DEFAULT;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tonic::Code;

use crate::client::Client;
use crate::config::Backoff;
use crate::error::{Refusal, reason};
use crate::producer::ProducerBuilder;
use crate::record::Compression;
use crate::tasks::Task;

pub use error::{AbortCause, TransactionError};
pub use open::{PendingAck, Transaction};
use session::{CommitOutcome, Session};

/// Configures a [`TransactionalProducer`]; created by [`Client::transaction`].
#[derive(Clone, Debug)]
#[must_use = "call `begin` or `build`"]
pub struct TransactionBuilder {
    client: Client,
    name: String,
    timeout_ms: u32,
    /// The settings of each topic's producer.
    template: ProducerBuilder,
}

impl Client {
    /// Returns a builder for transactions under `name`, which is Kafka's transactional ID.
    ///
    /// A name has one producer at a time. The first transaction of a new producer fences the
    /// previous one and aborts what it left open, so use a name that survives restarts.
    ///
    /// ```no_run
    /// # async fn run(client: highwater_client::Client) -> Result<(), highwater_client::TransactionError> {
    /// let transaction = client.transaction("transfers-1").begin().await?;
    /// transaction.send("debits", ("alice", "10")).await?;
    /// transaction.send("credits", ("bob", "10")).await?;
    /// transaction.commit().await?;
    /// # Ok(()) }
    /// ```
    pub fn transaction(&self, name: impl Into<String>) -> TransactionBuilder {
        TransactionBuilder {
            client: self.clone(),
            name: name.into(),
            timeout_ms: TIMEOUT_MS_DEFAULT,
            template: self.producer(String::new()),
        }
    }
}

impl TransactionBuilder {
    /// Sets how long each transaction may stay open, from its first event, before the coordinator
    /// aborts it. Readers wait for an open transaction, so this is also the longest that a crashed
    /// producer delays them. Default: 60 s. Maximum: the brokers' `transactions.timeout_ms_max`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        // On the wire, 0 means the default.
        self.timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1);
        self
    }

    /// See [`ProducerBuilder::compression`].
    pub fn compression(self, compression: Compression) -> Self {
        Self { template: self.template.compression(compression), ..self }
    }

    /// See [`ProducerBuilder::linger`]. A commit does not wait for this time.
    pub fn linger(self, linger: Duration) -> Self {
        Self { template: self.template.linger(linger), ..self }
    }

    /// See [`ProducerBuilder::batch_bytes_max`].
    pub fn batch_bytes_max(self, bytes: usize) -> Self {
        Self { template: self.template.batch_bytes_max(bytes), ..self }
    }

    /// See [`ProducerBuilder::unacked_bytes_max`]. The limit applies to each topic.
    pub fn unacked_bytes_max(self, bytes: usize) -> Self {
        Self { template: self.template.unacked_bytes_max(bytes), ..self }
    }

    /// See [`ProducerBuilder::delivery_timeout`].
    pub fn delivery_timeout(self, timeout: Duration) -> Self {
        Self { template: self.template.delivery_timeout(timeout), ..self }
    }

    /// See [`ProducerBuilder::retry_on_disk_full`].
    pub fn retry_on_disk_full(self, retry: bool) -> Self {
        Self { template: self.template.retry_on_disk_full(retry), ..self }
    }

    /// See [`ProducerBuilder::source`].
    pub fn source(self, source: impl Into<String>) -> Self {
        Self { template: self.template.source(source), ..self }
    }

    /// Creates a producer for any number of transactions. It connects when the first one begins.
    pub fn build(self) -> TransactionalProducer {
        let session = Session::new(self.client.admin(), self.name.clone(), self.timeout_ms);
        TransactionalProducer { settings: Arc::new(self), session: Arc::new(Mutex::new(session)) }
    }

    /// Takes over the name, and begins a single transaction. For several, use
    /// [`build`](Self::build), which takes over the name only once.
    pub async fn begin(self) -> Result<Transaction, TransactionError> {
        self.build().begin().await
    }
}

/// Runs transactions under one name, one at a time. Clones are cheap, and take turns.
///
/// ```no_run
/// # async fn run(client: highwater_client::Client) -> Result<(), highwater_client::TransactionError> {
/// let transfers = client.transaction("transfers-1").build();
/// for amount in ["10", "25"] {
///     let transaction = transfers.begin().await?;
///     transaction.send("debits", ("alice", amount)).await?;
///     transaction.send("credits", ("bob", amount)).await?;
///     transaction.commit().await?;
/// }
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct TransactionalProducer {
    settings: Arc<TransactionBuilder>,
    /// Locked by the open transaction.
    session: Arc<Mutex<Session>>,
}

impl std::fmt::Debug for TransactionalProducer {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut debug = formatter.debug_struct("TransactionalProducer");
        debug.field("name", &self.name()).finish_non_exhaustive()
    }
}

impl TransactionalProducer {
    /// Begins a transaction, once the previous one has ended.
    ///
    /// The first call takes over the name. Later calls send no request, unless the end of the
    /// previous transaction is still unconfirmed.
    pub async fn begin(&self) -> Result<Transaction, TransactionError> {
        let mut session = self.lock().await?;
        let identity = session.begin().await?;
        Ok(Transaction::new(self.clone(), session, identity))
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.settings.name
    }

    /// Returns how long a transaction can take to end: its timeout, plus that of one request.
    fn end_timeout(&self) -> Duration {
        let timeout = Duration::from_millis(self.settings.timeout_ms.into());
        timeout + self.settings.client.shared.config.request_timeout
    }

    async fn lock(&self) -> Result<OwnedMutexGuard<Session>, TransactionError> {
        let (name, timeout) = (self.name(), self.end_timeout());
        let locked = tokio::time::timeout(timeout, Arc::clone(&self.session).lock_owned()).await;
        locked.map_err(|_elapsed| {
            let text =
                format!("the previous transaction of '{name}' did not end within {timeout:?}");
            TransactionError::Refused(Refusal::local(reason::TIMEOUT, Code::DeadlineExceeded, text))
        })
    }

    /// Ends the last transaction in the background, so that readers need not wait for its timeout.
    fn settle_in_background(&self) {
        let (session, shared) =
            (Arc::clone(&self.session), Arc::clone(&self.settings.client.shared));
        let deadline = shared.env.now() + self.end_timeout();
        self.settings.client.shared.env.spawn(Task::TransactionEnd, async move {
            let mut backoff = Backoff::default();
            loop {
                let settled = session.lock().await.settle().await;
                let Err(error @ TransactionError::Refused(_)) = settled else { return };
                let retry_at = backoff.record_failure(&shared.config.retry, &shared.env);
                if !error.is_retriable() || retry_at >= deadline {
                    return tracing::warn!(%error, "cannot end a transaction; it will time out");
                }
                tokio::time::sleep_until(retry_at).await;
            }
        });
    }
}

/// A commit whose outcome is unknown. The client keeps repeating it in the background.
#[derive(Clone, Debug)]
pub struct UnresolvedCommit {
    producer: TransactionalProducer,
    outcome: CommitOutcome,
}

impl UnresolvedCommit {
    /// Repeats the commit, and returns what [`Transaction::commit`] would have. This never commits
    /// anything twice.
    pub async fn commit(&self) -> Result<(), TransactionError> {
        if let Some(outcome) = self.outcome.get() {
            return outcome.clone();
        }
        let settled = async { self.producer.lock().await?.settle().await };
        self.result(settled.await.map(drop))
    }

    /// Returns the commit's result after an attempt to settle the session.
    fn result(&self, settled: Result<(), TransactionError>) -> Result<(), TransactionError> {
        match (self.outcome.get(), settled) {
            (
                Some(Err(TransactionError::Aborted(_))),
                Err(fenced @ TransactionError::Fenced { .. }),
            ) => Err(fenced),
            (Some(outcome), _) => outcome.clone(),
            (None, Err(TransactionError::Refused(refusal))) => {
                Err(TransactionError::OutcomeUnknown { refusal, transaction: self.clone() })
            }
            (None, _) => unreachable!("a session settles only after its commit has an outcome"),
        }
    }
}
