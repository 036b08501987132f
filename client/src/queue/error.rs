//! The error type of queue consumers.

use std::time::Duration;

use tonic::Code;

use crate::error::{Refusal, reason};

/// The error of a queue consumer, or of settling one of its messages.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum QueueError {
    /// The consumer could not be started.
    #[error("cannot consume queue '{queue}': {refusal}")]
    CannotSubscribe {
        /// The queue.
        queue: String,
        /// The cause.
        refusal: Refusal,
    },
    /// A partition has been unreachable for the stall timeout. The consumer keeps retrying, and
    /// receives the messages of the other partitions.
    #[error("partition {partition} of queue '{queue}' unreachable for {silent:?}: {last}")]
    Stalled {
        /// The queue.
        queue: String,
        /// The partition.
        partition: u32,
        /// How long the partition has been unreachable.
        silent: Duration,
        /// The last error.
        last: Refusal,
    },
    /// Events were deleted or lost before a worker finished them. One consumer of the queue gets this
    /// error, and its stream continues.
    #[error(
        "partition {partition} of queue '{queue}' has lost {count} of its unfinished events, and continues at offset {next_offset}"
    )]
    #[non_exhaustive]
    Missed {
        /// The queue.
        queue: String,
        /// The partition.
        partition: u32,
        /// The number of events.
        count: u64,
        /// The first offset that the queue has not finished.
        next_offset: i64,
        /// Has the reason [`EVENTS_MISSED`](reason::EVENTS_MISSED).
        refusal: Refusal,
    },
    /// The queue or its topic was deleted, a permission was revoked, or the background task died.
    /// The stream ends.
    #[error("the consumer of queue '{queue}' stopped: {refusal}")]
    Stopped {
        /// The queue.
        queue: String,
        /// The cause.
        refusal: Refusal,
    },
    /// A settlement was not confirmed, so its message may be delivered again. The reason is
    /// [`STALE_RECEIPT`](reason::STALE_RECEIPT) if the lock was lost.
    #[error("the event was not settled: {refusal}")]
    NotSettled {
        /// The cause.
        refusal: Refusal,
    },
}

impl QueueError {
    /// Returns whether polling the stream again, or subscribing again, may succeed.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Stalled { .. } | Self::Missed { .. } => true,
            Self::CannotSubscribe { refusal, .. } => refusal.is_retriable(),
            Self::Stopped { .. } | Self::NotSettled { .. } => false,
        }
    }

    /// Returns whether a settlement may have taken effect despite the error.
    pub fn may_have_been_written(&self) -> bool {
        matches!(self, Self::NotSettled { refusal } if refusal.may_have_been_written())
    }

    /// Returns the machine-readable [`reason`].
    pub fn reason(&self) -> &str {
        self.refusal().reason()
    }

    /// Returns the underlying broker or connection error.
    pub fn refusal(&self) -> &Refusal {
        match self {
            Self::CannotSubscribe { refusal, .. }
            | Self::Stalled { last: refusal, .. }
            | Self::Missed { refusal, .. }
            | Self::Stopped { refusal, .. }
            | Self::NotSettled { refusal } => refusal,
        }
    }
}

/// Creates the error for a queue whose topic no longer exists.
pub(super) fn topic_deleted(topic: &str) -> Refusal {
    let text = format!("the queue's topic '{topic}' was deleted");
    Refusal::local(reason::QUEUE_TOPIC_DELETED, Code::FailedPrecondition, text)
}
