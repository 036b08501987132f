//! Kafka's share groups (KIP-932) on top of queues (ADR 53).
//!
//! The group's coordinator knows only its members. Records are locked and acknowledged in a queue
//! on each partition's leader. Permissions on the group and the topic apply, as in Kafka, and so do
//! deny rules on the queue.

mod acknowledge;
mod fetch;
mod members;
mod offsets;
pub(super) mod queues;
mod sessions;
mod turns;

use std::sync::Arc;

use uuid::Uuid;

pub(crate) use self::acknowledge::{Acknowledgement, PartitionAcknowledgements, ShareRequest};
pub(crate) use self::fetch::{ShareFetchBounds, ShareOutcome, SharePartitionOutcome};
pub(crate) use self::offsets::{ShareOffset, ShareTopicOffsets};
pub(crate) use self::sessions::ShareConnection;
pub(super) use self::sessions::ShareSessions;
use super::{CallError, TopicIdError, partition_number};
use crate::error::BrokerError;

/// A partition, as share sessions identify it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SharePartition {
    pub(crate) topic_id: Uuid,
    /// As the client sent it, because the response repeats it.
    pub(crate) index: i32,
}

impl SharePartition {
    fn number(self) -> u32 {
        partition_number(self.index)
    }
}

/// Why a request in a share session failed as a whole.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShareSessionError {
    #[error("the share session does not exist; open one with a ShareFetch request at epoch 0")]
    NotFound,
    #[error("the share session's epoch is not the next one; open the session again")]
    WrongEpoch,
    #[error("{0} is at its limit")]
    Full(&'static str),
    #[error(transparent)]
    Broker(#[from] BrokerError),
}

/// Why a request failed in one topic or partition. Cheap to clone.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum SharePartitionError {
    #[error("no topic that the caller may see has this ID")]
    TopicId(TopicIdError),
    #[error("the member does not hold one of the records; its lock may have expired")]
    NotHeld,
    #[error("the group has no offsets in this topic")]
    NoQueue,
    #[error("{0}")]
    Call(Arc<CallError>),
}

impl From<CallError> for SharePartitionError {
    fn from(error: CallError) -> Self {
        Self::Call(Arc::new(error))
    }
}

impl From<BrokerError> for SharePartitionError {
    fn from(error: BrokerError) -> Self {
        CallError::Local(error).into()
    }
}

impl SharePartitionError {
    fn is_not_leader(&self) -> bool {
        matches!(self, Self::Call(error) if error.is_not_leader())
    }
}
