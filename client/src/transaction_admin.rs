//! The [`Admin`] calls that list, describe and abort transactions, and their types.

use std::fmt;
use std::time::Duration;

use highwater_wire::v1;

use crate::admin::Admin;
use crate::error::AdminError;
use crate::types::required;
use crate::unary::RetryMode;

/// The state of a name's latest transaction. The names are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum TransactionState {
    /// The producer has not started a transaction yet.
    Empty,
    /// The transaction is in progress, and can be committed or aborted.
    Ongoing,
    /// The transaction is committed, but not every partition has stored that yet.
    PrepareCommit,
    /// The transaction is aborted, but not every partition has stored that yet.
    PrepareAbort,
    /// The transaction is committed.
    CompleteCommit,
    /// The transaction is aborted.
    CompleteAbort,
    /// A state that this version of the client does not know.
    Unknown,
}

impl TransactionState {
    /// Every state that this version knows.
    pub const VALUES: &[Self] = &[
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];
    /// The states in which a transaction holds back the readers of its partitions.
    pub const OPEN: &[Self] = &[Self::Ongoing, Self::PrepareCommit, Self::PrepareAbort];

    /// The name that `Display` prints, such as `prepare-commit`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Ongoing => "ongoing",
            Self::PrepareCommit => "prepare-commit",
            Self::PrepareAbort => "prepare-abort",
            Self::CompleteCommit => "complete-commit",
            Self::CompleteAbort => "complete-abort",
            Self::Unknown => "unknown",
        }
    }

    fn to_wire(self) -> i32 {
        i32::from(match self {
            Self::Empty => v1::TransactionState::Empty,
            Self::Ongoing => v1::TransactionState::Ongoing,
            Self::PrepareCommit => v1::TransactionState::PrepareCommit,
            Self::PrepareAbort => v1::TransactionState::PrepareAbort,
            Self::CompleteCommit => v1::TransactionState::CompleteCommit,
            Self::CompleteAbort => v1::TransactionState::CompleteAbort,
            Self::Unknown => v1::TransactionState::Unspecified,
        })
    }

    fn from_wire(number: i32) -> Self {
        let mut values = Self::VALUES.iter().copied();
        values.find(|state| state.to_wire() == number).unwrap_or(Self::Unknown)
    }
}

impl fmt::Display for TransactionState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// A name (Kafka's transactional ID) and its latest transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionDescription {
    /// The name.
    pub name: String,
    /// The transaction's state.
    pub state: TransactionState,
    /// The ID of the producer that may write under the name.
    pub producer_id: i64,
    /// That producer's epoch.
    pub producer_epoch: u32,
    /// How long each transaction may stay open.
    pub timeout: Duration,
    /// When the transaction began, in milliseconds since the Unix epoch; `None` unless it is
    /// [open](TransactionState::OPEN).
    pub started_at_ms: Option<i64>,
    /// How long the transaction has been open, by its coordinator's clock.
    pub open_for: Option<Duration>,
    /// The number of partitions in the transaction.
    pub partition_count: u32,
    /// Those of its partitions that the caller may see. Only [`Admin::describe_transaction`] sets
    /// it.
    pub partitions: Vec<TransactionPartition>,
    /// The ID of the node that coordinates the name.
    pub coordinator: u64,
}

/// A partition that takes part in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionPartition {
    /// The topic; `__consumer_offsets` if the transaction commits offsets.
    pub topic: String,
    /// The partition.
    pub partition: u32,
}

impl TransactionDescription {
    fn from_wire(wire: v1::TransactionDescription) -> Self {
        let producer = wire.producer.unwrap_or_default();
        let partition = |v1::TransactionPartition { topic, partition }| TransactionPartition {
            topic,
            partition,
        };
        Self {
            name: wire.name,
            state: TransactionState::from_wire(wire.state),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            timeout: Duration::from_millis(wire.timeout_ms.into()),
            started_at_ms: wire.started_at_ms,
            open_for: wire.open_ms.map(Duration::from_millis),
            partition_count: wire.partition_count,
            partitions: wire.partitions.into_iter().map(partition).collect(),
            coordinator: wire.coordinator_node_id,
        }
    }
}

/// Selects the names that [`Admin::list_transactions`] returns. The default selects all.
#[derive(Clone, Debug, Default)]
pub struct TransactionFilter(v1::TransactionServiceListRequest);

impl TransactionFilter {
    /// Selects only transactions in one of these states, such as [`TransactionState::OPEN`].
    #[must_use]
    pub fn states(mut self, states: &[TransactionState]) -> Self {
        self.0.states = states.iter().map(|state| state.to_wire()).collect();
        self
    }

    /// Selects only the names of these producers.
    #[must_use]
    pub fn producer_ids(mut self, producer_ids: &[i64]) -> Self {
        self.0.producer_ids = producer_ids.to_vec();
        self
    }

    /// Selects only transactions that have been open for at least this long.
    #[must_use]
    pub fn open_for(mut self, time: Duration) -> Self {
        self.0.open_ms_min = Some(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        self
    }

    /// Selects only names that begin with `prefix`.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.0.prefix = prefix.into();
        self
    }

    /// Sets the size of a page. The default and the maximum is 1,000.
    #[must_use]
    pub fn page_size(mut self, names: u32) -> Self {
        self.0.count_max = names;
        self
    }
}

/// One page of [`Admin::list_transactions`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransactionPage {
    /// The transactions, by name.
    pub transactions: Vec<TransactionDescription>,
    /// The filter for the next page, or `None` if this is the last.
    pub next: Option<TransactionFilter>,
}

impl Admin {
    /// Returns a page of the names that match `filter` and that the caller may see. Fails unless
    /// every coordinator responds.
    ///
    /// ```no_run
    /// # async fn run(admin: highwater_client::Admin) -> Result<(), highwater_client::AdminError> {
    /// use highwater_client::{TransactionFilter, TransactionState};
    ///
    /// let mut next = Some(TransactionFilter::default().states(TransactionState::OPEN));
    /// while let Some(filter) = next {
    ///     let page = admin.list_transactions(filter).await?;
    ///     page.transactions.iter().for_each(|open| println!("{}: {:?}", open.name, open.open_for));
    ///     next = page.next;
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn list_transactions(
        &self,
        TransactionFilter(request): TransactionFilter,
    ) -> Result<TransactionPage, AdminError> {
        let response = self.call(RetryMode::Always, request.clone()).await?;
        let next = response.transactions.last().filter(|_| response.has_more).map(|last| {
            let after = last.name.clone();
            TransactionFilter(v1::TransactionServiceListRequest { after, ..request })
        });
        let transactions = response.transactions.into_iter().map(TransactionDescription::from_wire);
        Ok(TransactionPage { transactions: transactions.collect(), next })
    }

    /// Describes a name's latest transaction. Fails with
    /// [`UNKNOWN_TRANSACTION`](crate::reason::UNKNOWN_TRANSACTION) if the name is not in use.
    pub async fn describe_transaction(
        &self,
        name: &str,
    ) -> Result<TransactionDescription, AdminError> {
        let request = v1::TransactionServiceDescribeRequest { name: name.to_owned() };
        let response = self.call(RetryMode::Always, request).await?;
        Ok(TransactionDescription::from_wire(required(response.transaction, "transaction")?))
    }

    /// Aborts the ongoing transaction of `name`, and returns whether there was one. Its producer
    /// gets an error, and can then begin another.
    pub async fn abort_transaction(&self, name: &str) -> Result<bool, AdminError> {
        self.abort_as_operator(name, None).await
    }

    /// Like [`Admin::abort_transaction`], but only for the transaction with this
    /// [start time](TransactionDescription::started_at_ms). A later one is left alone.
    pub async fn abort_transaction_started_at(
        &self,
        name: &str,
        started_at_ms: i64,
    ) -> Result<bool, AdminError> {
        self.abort_as_operator(name, Some(started_at_ms)).await
    }

    async fn abort_as_operator(
        &self,
        name: &str,
        started_at_ms: Option<i64>,
    ) -> Result<bool, AdminError> {
        let name = name.to_owned();
        let request = v1::TransactionServiceAbortRequest { name, producer: None, started_at_ms };
        // A retry could abort the producer's next transaction, or report that none was open.
        Ok(self.call(RetryMode::IfNotApplied, request).await?.was_open)
    }
}
