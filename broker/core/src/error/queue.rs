//! The ways in which a request for a queue fails.

use highwater_wire::typed::excerpt;

use super::{BrokerError, Reason};

/// Why a request for a queue failed. Retrying does not help with any of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueErrorKind {
    /// No queue has this name, or it was deleted and created again.
    Unknown,
    /// A queue of this name exists.
    Exists,
    /// The queue's topic was deleted.
    TopicDeleted,
    /// The receipt's lock is lost.
    StaleReceipt,
    /// A subscription's queue has another topic, order or filter than the subscriber requests.
    Mismatch,
}

impl QueueErrorKind {
    /// Returns an error of this kind. `why` is the whole message.
    pub fn error(self, why: impl Into<String>) -> BrokerError {
        BrokerError::Queue { kind: self, why: why.into() }
    }

    /// The error for a queue that does not exist.
    pub fn unknown(name: &str) -> BrokerError {
        let name = excerpt(name);
        Self::Unknown.error(format!("queue '{name}' does not exist"))
    }

    /// The error for a name that is in use by a queue of `topic`.
    pub fn exists(name: &str, topic: &str) -> BrokerError {
        Self::Exists.error(format!("queue '{name}' already exists, on topic '{topic}'"))
    }

    pub fn from_error(error: &BrokerError) -> Option<Self> {
        match error {
            BrokerError::Queue { kind, .. } => Some(*kind),
            _ => None,
        }
    }

    pub fn reason(self) -> Reason {
        match self {
            Self::Unknown => Reason::UnknownQueue,
            Self::Exists => Reason::QueueExists,
            Self::TopicDeleted => Reason::QueueTopicDeleted,
            Self::StaleReceipt => Reason::StaleReceipt,
            Self::Mismatch => Reason::QueueMismatch,
        }
    }
}
