//! The errors of a worker.

use crate::error::{AdminError, ConsumeError, SendError};
use crate::queue::QueueError;
use crate::transaction::TransactionError;

/// The error of a worker that could not start, or that stopped on its own.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WorkerError {
    /// The configuration is invalid.
    #[error("invalid worker configuration: {why}")]
    Misconfigured {
        /// A description of the problem and how to fix it.
        why: String,
    },
    /// The dead-letter topic could not be found or created.
    #[error("cannot find or create the dead-letter topic '{topic}': {error}")]
    DeadLetterTopic {
        /// The topic's name.
        topic: String,
        /// The cause.
        error: Box<AdminError>,
    },
    /// A topic cannot be read.
    #[error(transparent)]
    Consume(Box<ConsumeError>),
    /// A queue cannot be consumed.
    #[error(transparent)]
    Queue(Box<QueueError>),
    /// A task of the worker died with its runtime or panicked. Unfinished events are redelivered.
    #[error(
        "the worker has stopped because its runtime shut down or one of its tasks panicked; start a new worker"
    )]
    Ended,
    /// Dead-lettering failed: an event cannot be published to the dead-letter topic, even without
    /// the added headers, and stays uncommitted.
    ///
    /// A worker raises that topic's `max.message.bytes` only if it has the default value and the
    /// worker may change it. Otherwise raise it yourself, or make the handler skip the event.
    #[error("cannot publish the failed event {at} to the dead-letter topic '{topic}': {error}")]
    #[doc(alias = "DeadLetterFailed")]
    NotBuried {
        /// The dead-letter topic.
        topic: String,
        /// The event: topic, partition and offset.
        at: String,
        /// The cause.
        error: Box<SendError>,
    },
    /// An exactly-once worker cannot begin or commit its transactions.
    #[error(transparent)]
    Transaction(Box<TransactionError>),
    /// A handler returned [`Outcome::Fatal`](super::Outcome::Fatal), or failed because it
    /// published with conditions in an exactly-once worker.
    #[error("the handler of {at} stopped the worker: {why}")]
    Fatal {
        /// The event: topic, partition and offset.
        at: String,
        /// The handler's reason.
        why: String,
    },
}

impl From<QueueError> for WorkerError {
    fn from(error: QueueError) -> Self {
        Self::Queue(Box::new(error))
    }
}

impl WorkerError {
    /// Returns whether starting the worker again may succeed.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::DeadLetterTopic { error, .. } => error.is_retriable(),
            Self::Consume(error) => error.is_retriable(),
            Self::Queue(error) => error.is_retriable(),
            Self::Transaction(error) => error.is_retriable(),
            Self::Ended => true,
            Self::NotBuried { error, .. } => error.is_retriable(),
            Self::Misconfigured { .. } | Self::Fatal { .. } => false,
        }
    }

    /// Returns whether the error arose from an event whose handler ran and may have had effects.
    pub fn may_have_been_written(&self) -> bool {
        matches!(self, Self::Fatal { .. } | Self::NotBuried { .. })
    }
}
