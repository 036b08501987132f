//! Kafka's share groups (KIP-932) on top of queues (ADR 53).
//!
//! The group's coordinator knows only its members. Records are locked and acknowledged in a queue
//! on each partition's leader. Permissions on the group and the topic apply, as in Kafka, and so do
//! deny rules on the queue.

mod acknowledge;
mod fetch;
mod members;
mod offsets;
mod queues;
mod sessions;
mod turns;

use std::sync::Arc;

use uuid::Uuid;

pub use self::acknowledge::{Acknowledgement, PartitionAcknowledgements, ShareRequest};
pub use self::fetch::{ShareFetchBounds, ShareOutcome, SharePartitionOutcome};
pub use self::offsets::{ShareOffset, ShareTopicOffsets};
pub use self::sessions::ShareConnection;
use self::sessions::ShareSessions;
use super::authorizer::Authorizer;
use super::fault_hook::Faults;
use super::partitions::PartitionService;
use super::queues::QueueService;
use super::quotas::QuotaService;
use super::shared::Shared;
use super::{CallError, TopicIdError, partition_number};
use crate::cluster::Node;
use crate::env::Clock;
use crate::error::BrokerError;
use crate::groups::Groups;
use crate::metrics::Metrics;
use crate::queues::Queues;

/// Serves share groups' members, sessions and offsets.
pub struct ShareService {
    node: Node,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    groups: Groups,
    queues: Queues,
    faults: Faults,
    authorizer: Arc<Authorizer>,
    quotas: Arc<QuotaService>,
    partitions: Arc<PartitionService>,
    queue_service: Arc<QueueService>,
    share_sessions: ShareSessions,
}

impl ShareService {
    pub(super) fn new(
        shared: &Shared,
        quotas: &Arc<QuotaService>,
        partitions: &Arc<PartitionService>,
        queue_service: &Arc<QueueService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            clock: Arc::clone(&shared.clock),
            metrics: Arc::clone(&shared.metrics),
            groups: shared.groups.clone(),
            queues: shared.queues.clone(),
            faults: shared.faults.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            quotas: Arc::clone(quotas),
            partitions: Arc::clone(partitions),
            queue_service: Arc::clone(queue_service),
            share_sessions: ShareSessions::new(shared.queues.clone()),
        })
    }
}

/// A partition, as share sessions identify it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharePartition {
    pub topic_id: Uuid,
    /// As the client sent it, because the response repeats it.
    pub index: i32,
}

impl SharePartition {
    fn number(self) -> u32 {
        partition_number(self.index)
    }
}

/// Why a request in a share session failed as a whole.
#[derive(Debug, thiserror::Error)]
pub enum ShareSessionError {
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
pub enum SharePartitionError {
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
