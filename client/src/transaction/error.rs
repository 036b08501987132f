//! The errors of a transaction, by what the caller must do next.

use super::UnresolvedCommit;
use crate::error::{Refusal, SendError, reason};

/// The error of a transaction.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// The coordinator rejected a request to begin or abort, or could not be reached. The
    /// transaction does not commit.
    #[error("{0}")]
    Refused(Refusal),
    /// Nothing of the transaction becomes visible, and its producer can begin another.
    #[error("the transaction was aborted: {0}")]
    Aborted(Box<AbortCause>),
    /// Another producer has taken over the name, so this one can no longer be used.
    #[error("{refusal}{}", if *.may_have_committed { "; the transaction may have committed before that" } else { "" })]
    Fenced {
        /// The coordinator's error.
        refusal: Refusal,
        /// Whether an earlier attempt to commit, whose response was lost, may have succeeded.
        may_have_committed: bool,
    },
    /// The commit was not confirmed in time. The transaction commits completely or not at all.
    #[error("the outcome of the commit is unknown: {refusal}")]
    OutcomeUnknown {
        /// The last error.
        refusal: Refusal,
        /// Resolves the outcome.
        transaction: UnresolvedCommit,
    },
}

/// Why a transaction was aborted.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AbortCause {
    /// An event could not be published.
    #[error("cannot publish to '{topic}': {error}")]
    Publish {
        /// The event's topic.
        topic: String,
        /// The event's error.
        error: SendError,
    },
    /// The transaction cannot commit: for example, it timed out, an operator aborted it, or a
    /// partition whose offsets it contains was reassigned.
    #[error("{0}")]
    Refused(Refusal),
}

impl From<AbortCause> for TransactionError {
    fn from(cause: AbortCause) -> Self {
        Self::Aborted(Box::new(cause))
    }
}

impl AbortCause {
    /// Returns whether a new transaction with the same events may succeed.
    pub fn is_retriable(&self) -> bool {
        // Repeating a request cannot fix these errors, but they end with the transaction.
        let is_transient = matches!(
            self.reason(),
            reason::TRANSACTION_ABORTED
                | reason::UNKNOWN_TRANSACTION
                | reason::INVALID_TRANSACTION_STATE
                | reason::PRODUCER_FENCED
                | reason::UNKNOWN_PRODUCER
                | reason::OUT_OF_ORDER_SEQUENCE
                | reason::TOPIC_ID_MISMATCH
                | reason::MEMBER_FENCED
        );
        is_transient
            || match self {
                Self::Publish { error, .. } => error.is_retriable(),
                Self::Refused(refusal) => refusal.is_retriable(),
            }
    }

    /// Returns the machine-readable [`reason`].
    pub fn reason(&self) -> &str {
        match self {
            Self::Publish { error, .. } => error.reason(),
            Self::Refused(refusal) => refusal.reason(),
        }
    }
}

impl TransactionError {
    /// Returns whether running the transaction again is safe and may succeed. That is not so while
    /// its outcome is unknown.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.is_retriable(),
            Self::Aborted(cause) => cause.is_retriable(),
            Self::Fenced { .. } | Self::OutcomeUnknown { .. } => false,
        }
    }

    /// Returns whether the transaction may have committed despite the error.
    pub fn may_have_been_written(&self) -> bool {
        match self {
            Self::Refused(_) | Self::Aborted(_) => false,
            Self::Fenced { may_have_committed, .. } => *may_have_committed,
            Self::OutcomeUnknown { .. } => true,
        }
    }

    /// Returns the machine-readable [`reason`]. That of an aborted transaction is its cause's.
    pub fn reason(&self) -> &str {
        match self {
            Self::Refused(refusal) => refusal.reason(),
            Self::Aborted(cause) => cause.reason(),
            Self::Fenced { .. } => reason::PRODUCER_FENCED,
            Self::OutcomeUnknown { .. } => reason::OUTCOME_UNKNOWN,
        }
    }
}
