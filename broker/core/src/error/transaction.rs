//! The ways in which a transactional request fails.

use super::{BrokerError, Reason};

/// Why a transactional request failed. Each protocol has its own code for each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionErrorKind {
    /// The name is not in use, or belongs to another producer ID.
    Unknown,
    /// Another producer has taken over the name, or the request is from an earlier transaction.
    Fenced,
    /// The coordinator aborted the transaction. Its producer can initialize itself again.
    Aborted,
    /// The request is not valid in the transaction's state.
    InvalidState,
    /// The previous transaction's markers are still being written.
    Concurrent,
    /// The requested timeout is out of range.
    InvalidTimeout,
    /// The transaction has too many partitions, and can only be aborted.
    TooManyPartitions,
    /// The partition has too many open transactions.
    TooManyOpen,
    /// The coordinator did not confirm that the batch belongs to an open transaction.
    CoordinatorUnavailable,
    /// The marker is from a coordinator that has been replaced.
    CoordinatorFenced,
    /// The batch has a sequence number from a transaction that has ended.
    SequenceReused,
}

impl TransactionErrorKind {
    /// All kinds. Nodes send a kind as its position here, so new ones go last.
    pub const ALL: [Self; 11] = [
        Self::Unknown,
        Self::Fenced,
        Self::Aborted,
        Self::InvalidState,
        Self::Concurrent,
        Self::InvalidTimeout,
        Self::TooManyPartitions,
        Self::TooManyOpen,
        Self::CoordinatorUnavailable,
        Self::CoordinatorFenced,
        Self::SequenceReused,
    ];

    /// Returns an error of this kind. `why` is the whole message.
    pub fn error(self, why: impl Into<String>) -> BrokerError {
        BrokerError::Transaction { kind: self, why: why.into() }
    }

    pub fn from_error(error: &BrokerError) -> Option<Self> {
        match error {
            BrokerError::Transaction { kind, .. } => Some(*kind),
            _ => None,
        }
    }

    pub(super) fn reason(self) -> Reason {
        match self {
            Self::Unknown => Reason::UnknownTransaction,
            Self::Fenced => Reason::ProducerFenced,
            Self::Aborted => Reason::TransactionAborted,
            Self::InvalidState => Reason::InvalidTransactionState,
            Self::Concurrent | Self::CoordinatorUnavailable => Reason::NotReady,
            Self::InvalidTimeout => Reason::InvalidTransactionTimeout,
            Self::TooManyPartitions => Reason::TooLarge,
            Self::TooManyOpen => Reason::Overloaded,
            Self::CoordinatorFenced => Reason::NotCoordinator,
            Self::SequenceReused => Reason::OutOfOrderSequence,
        }
    }

    pub(super) fn is_retriable(self) -> bool {
        matches!(self, Self::Concurrent | Self::TooManyOpen | Self::CoordinatorUnavailable)
    }
}
