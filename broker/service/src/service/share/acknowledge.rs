//! Acknowledges the records that a member holds, for ShareAcknowledge and ShareFetch.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt, future};
use uuid::Uuid;

use super::fetch::ShareOutcome;
use super::sessions::{FirstDelivery, Holder};
use super::{SharePartition, SharePartitionError, ShareService, ShareSessionError};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::TopicView;
use crate::error::BrokerError;
use crate::groups::{check_group_name, check_member_id};
use crate::queues::Action;
use crate::service::share_queues::find_queue;

/// What a member does with a record that it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    Accept,
    Release,
    Reject,
    Renew,
}

impl Acknowledgement {
    /// The metric label of the queue's action that this stands for.
    fn outcome(self) -> &'static str {
        match self {
            Self::Accept => "acknowledged",
            Self::Release => "retried",
            Self::Reject => "rejected",
            Self::Renew => "extended",
        }
    }
}

impl From<Acknowledgement> for Action {
    fn from(acknowledgement: Acknowledgement) -> Self {
        match acknowledgement {
            Acknowledgement::Accept => Self::Acknowledge,
            Acknowledgement::Release => {
                Self::Retry { delay: None, reason: "released by a Kafka consumer".to_owned() }
            }
            Acknowledgement::Reject => {
                Self::Reject { reason: "rejected by a Kafka consumer".to_owned() }
            }
            Acknowledgement::Renew => Self::Extend,
        }
    }
}

/// Ascending ranges that do not overlap, or why the request's ranges are not valid.
pub type PartitionAcknowledgements = Result<Vec<(Range<u64>, Acknowledgement)>, BrokerError>;

/// The part that ShareFetch and ShareAcknowledge have in common.
#[derive(Debug)]
pub struct ShareRequest {
    pub group: String,
    pub member_id: String,
    pub session_epoch: i32,
    pub acknowledgements: Vec<(SharePartition, PartitionAcknowledgements)>,
}

/// Topics by ID, each authorized once for a request.
pub(super) type ShareTopics = BTreeMap<Uuid, Result<Arc<TopicView>, SharePartitionError>>;

type Settled = Result<(), SharePartitionError>;

impl ShareService {
    /// Acknowledges records, and returns once that is committed. Requires `consume` on the group,
    /// and on the topic for each partition.
    pub async fn acknowledge(
        &self,
        principal: &Principal,
        request: ShareRequest,
    ) -> Result<ShareOutcome, ShareSessionError> {
        self.check_share_request(principal, &request)?;
        let ShareRequest { group, member_id, session_epoch, acknowledgements } = request;
        let key = (group.clone(), member_id);
        let session = self.share_sessions.advance(&key, session_epoch, &[], &[])?;
        let topics =
            self.share_topics(principal, &group, acknowledgements.iter().map(|(it, _)| it));
        let settled = self.settle_shared(&group, &session.holder, &topics, acknowledgements).await;
        Ok(self.share_outcome(&group, &topics, BTreeMap::new(), settled))
    }

    pub(super) fn check_share_request(
        &self,
        principal: &Principal,
        request: &ShareRequest,
    ) -> Result<(), BrokerError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(&request.group))?;
        check_group_name(&request.group)?;
        check_member_id(&request.member_id)?;
        self.node.shared_member_view().map(drop)
    }

    pub(super) fn share_topics<'a>(
        &self,
        principal: &Principal,
        group: &str,
        partitions: impl Iterator<Item = &'a SharePartition>,
    ) -> ShareTopics {
        let find = |id: Uuid| -> Result<_, SharePartitionError> {
            let name = self
                .partitions
                .topic_name_by_id(principal, id)
                .map_err(SharePartitionError::TopicId)?;
            self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&name))?;
            let topic = self.node.topic(&name, &id.to_string())?;
            self.authorizer.check_share_queue(principal, Operation::READ, group, &topic)?;
            Ok(topic)
        };
        let mut topics = ShareTopics::new();
        for partition in partitions {
            topics.entry(partition.topic_id).or_insert_with(|| find(partition.topic_id));
        }
        topics
    }

    /// Applies acknowledgements at once. The future completes after their commit.
    pub(super) fn settle_shared(
        &self,
        group: &str,
        holder: &Holder,
        topics: &ShareTopics,
        acknowledgements: Vec<(SharePartition, PartitionAcknowledgements)>,
    ) -> impl Future<Output = Vec<(SharePartition, Settled)>> + Send + use<> {
        if !acknowledgements.is_empty() {
            *holder.first_delivery.lock() = FirstDelivery::Acknowledged;
        }
        let view = self.node.shared_view();
        let settle = |partition: SharePartition,
                      ranges: PartitionAcknowledgements|
         -> Result<BoxFuture<'static, Settled>, SharePartitionError> {
            let topic = topics[&partition.topic_id].clone()?;
            let ranges = ranges?;
            let number = partition.number();
            self.node.route(&topic.name, &topic.id, number)?;
            if ranges.is_empty() {
                return Ok(future::ok(()).boxed());
            }
            let queue = find_queue(&view, group, &topic).ok_or(SharePartitionError::NotHeld)?;
            let actions: Vec<(Range<u64>, Action)> =
                ranges.iter().map(|(offsets, it)| (offsets.clone(), Action::from(*it))).collect();
            let settled =
                self.queues.partition(&queue, number)?.settle_ranges(&holder.worker, actions);
            let metrics = Arc::clone(&self.metrics);
            Ok(Box::pin(async move {
                if !settled.await? {
                    // The ranges may cover any number of offsets that were never delivered.
                    metrics.queue_settled("stale", ranges.len() as u64);
                    return Err(SharePartitionError::NotHeld);
                }
                for (offsets, acknowledgement) in ranges {
                    metrics.queue_settled(acknowledgement.outcome(), offsets.end - offsets.start);
                }
                Ok(())
            }))
        };
        let pending = acknowledgements.into_iter().map(|(partition, ranges)| {
            let settled = settle(partition, ranges);
            async move { (partition, async { settled?.await }.await) }
        });
        future::join_all(pending.collect::<Vec<_>>())
    }
}
