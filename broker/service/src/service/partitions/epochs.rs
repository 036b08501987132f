//! Leader epoch lookups, by which readers detect that a recovery has truncated the log.
//!
//! [`highwater_wire::epochs`] defines the rule. Nodes below feature level 6 do not support the
//! lookup, so look up an epoch only when
//! [`may_span_recovery`](highwater_wire::epochs::may_span_recovery) holds.

use std::time::Duration;

use highwater_wire::epochs::{RECOVERY_STEP, last_before_recovery, truncated_to};
use highwater_wire::v1;
use highwater_wire::v1::find_epoch_request::Target;

use super::PartitionService;
use super::positions::check_epoch;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::forwarding::RetryMode;
use crate::error::BrokerError;
use crate::replica::{EpochEnd, PartitionHandle};
use crate::service::error::CallError;
use crate::service::{run_blocking, wire_offset};

/// The longest wait for the remote store, where a lookup can do without it.
const REMOTE_WAIT_MAX: Duration = Duration::from_millis(500);

/// The leader epoch whose end to look up.
#[derive(Clone, Copy, Debug)]
pub enum EpochQuery {
    /// The latest epoch that is not above this one.
    Exact(i32),
    /// The latest epoch that follows this one through ordinary elections alone.
    UntilRecovery(i32),
}

impl PartitionService {
    /// Returns the offset at which a reader must continue if a recovery has truncated the log
    /// before its `position`.
    ///
    /// `leader_epoch` is an epoch in which the position was valid: that of the last batch read, or
    /// that of the leader that served it.
    pub(in crate::service) async fn truncated_to(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
        position: i64,
        leader_epoch: u64,
    ) -> Result<Option<i64>, CallError> {
        let last = last_before_recovery(leader_epoch);
        let found = self.epoch_end(topic, topic_id, partition, last).await?;
        Ok(truncated_to(&found, position, leader_epoch))
    }

    /// Returns the latest epoch that is not above `leader_epoch`, and its end offset.
    async fn epoch_end(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
        leader_epoch: u64,
    ) -> Result<v1::FindEpochResponse, CallError> {
        let (topic, topic_id) = (topic.to_owned(), topic_id.to_owned());
        let target = Some(Target::LeaderEpoch(leader_epoch));
        self.find_epoch_at_leader(&v1::FindEpochRequest { topic, topic_id, partition, target })
            .await
    }

    /// Finds an epoch at the partition's leader, wherever that is.
    pub async fn find_epoch(
        &self,
        principal: &Principal,
        request: &v1::FindEpochRequest,
    ) -> Result<v1::FindEpochResponse, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Topic(&request.topic))?;
        self.find_epoch_at_leader(request).await
    }

    async fn find_epoch_at_leader(
        &self,
        request: &v1::FindEpochRequest,
    ) -> Result<v1::FindEpochResponse, CallError> {
        let local = || self.find_epoch_here(request);
        self.node
            .call_leader(RetryMode::ReadOnce, None, local, |calls, to| {
                calls.forward_find_epoch(to, request.clone())
            })
            .await
    }

    /// Finds an epoch in a partition that this node leads.
    pub async fn find_epoch_here(
        &self,
        request: &v1::FindEpochRequest,
    ) -> Result<v1::FindEpochResponse, BrokerError> {
        let (_, handle) = self.node.route(&request.topic, &request.topic_id, request.partition)?;
        let invalid = |field: &str, why: &str| BrokerError::InvalidArgument {
            field: field.to_owned(),
            why: why.to_owned(),
        };
        let leader_epoch = match request.target {
            Some(Target::LeaderEpoch(leader_epoch)) => leader_epoch,
            Some(Target::BeforeOffset(offset)) => match u64::try_from(offset) {
                Ok(offset) => {
                    let exact = handle.remote_epoch_before(offset);
                    exact_or(&handle, exact, handle.epoch_before(offset)).await?
                }
                Err(_) => return Err(invalid("before_offset", "must not be negative")),
            },
            None => return Err(invalid("target", "set leader_epoch or before_offset")),
        };
        let current_leader_epoch = handle.leader_epoch();
        let EpochEnd { leader_epoch, end_offset } =
            self.look_up_epoch_end(&handle, leader_epoch).await?;
        let end_offset = wire_offset(end_offset);
        Ok(v1::FindEpochResponse { leader_epoch, end_offset, current_leader_epoch })
    }

    /// Returns the end of an epoch in a partition that this node leads, or `None` if the partition
    /// has not reached that epoch. `known_epoch` is the current epoch as far as the client knows.
    pub async fn leader_epoch_end(
        &self,
        principal: &Principal,
        topic: &str,
        partition: u32,
        query: EpochQuery,
        known_epoch: i32,
    ) -> Result<Option<EpochEnd>, BrokerError> {
        // Kafka also serves this to holders of CLUSTER_ACTION, such as replication tools.
        if !self.authorizer.has_permission(principal, Operation::CLUSTER_ACTION, Resource::Cluster)
        {
            self.authorizer.authorize(principal, Right::See, Resource::Topic(topic))?;
        }
        let (_, handle) = self.node.route(topic, "", partition)?;
        check_epoch(&handle, known_epoch)?;
        match query {
            EpochQuery::Exact(epoch) => self.reached_epoch_end(&handle, epoch).await,
            EpochQuery::UntilRecovery(epoch) => match reached(&handle, epoch).await? {
                Some(epoch) => {
                    self.look_up_epoch_end(&handle, last_before_recovery(epoch)).await.map(Some)
                }
                None => Ok(None),
            },
        }
    }

    pub(in crate::service) async fn reached_epoch_end(
        &self,
        handle: &PartitionHandle,
        leader_epoch: i32,
    ) -> Result<Option<EpochEnd>, BrokerError> {
        match reached(handle, leader_epoch).await? {
            Some(epoch) => self.look_up_epoch_end(handle, epoch).await.map(Some),
            None => Ok(None),
        }
    }

    async fn look_up_epoch_end(
        &self,
        handle: &PartitionHandle,
        leader_epoch: u64,
    ) -> Result<EpochEnd, BrokerError> {
        let moved = handle.clone();
        let find = move || moved.epoch_end(leader_epoch);
        let local = run_blocking(&self.tasks, "finding a leader epoch", find).await?;
        exact_or(handle, Box::pin(handle.remote_epoch_end(local)), local).await
    }
}

/// Returns the result of a lookup that may need the remote store, or else the `upper_bound` that
/// the local log gives. That bound accepts every valid position, so an outage does not stop readers
/// of local records. But it could hide a truncation, so a recovered partition fails instead.
async fn exact_or<T>(
    handle: &PartitionHandle,
    exact: impl Future<Output = Result<T, BrokerError>>,
    upper_bound: T,
) -> Result<T, BrokerError> {
    if handle.leader_epoch() >= RECOVERY_STEP {
        return exact.await;
    }
    let found = tokio::time::timeout(REMOTE_WAIT_MAX, exact).await;
    Ok(found.ok().and_then(Result::ok).unwrap_or(upper_bound))
}

/// Returns `leader_epoch` if the partition has reached it.
///
/// A consumer resets its position if the partition has not, so only a confirmed leader may report
/// that. A deposed leader does not know the epoch in which another member committed an offset.
async fn reached(handle: &PartitionHandle, leader_epoch: i32) -> Result<Option<u64>, BrokerError> {
    let Ok(epoch) = u64::try_from(leader_epoch) else { return Ok(None) };
    let is_reached = epoch <= handle.leader_epoch() || epoch <= handle.read_index().await?.term;
    Ok(is_reached.then_some(epoch))
}
