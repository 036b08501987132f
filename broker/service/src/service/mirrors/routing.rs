//! Sends a mirror's requests to the leaders that they concern, and serves them there.

use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use highwater_wire::internal::call_mirror_request::Request;
use highwater_wire::internal::mirror_partition_call::Change;
use highwater_wire::internal::{
    CallMirrorRequest, CallMirrorResponse, MirrorControllerStatus, MirrorPartitionCall,
    MirrorPartitionCalls, MirrorPartitionReport, MirroredFloor,
};

use super::switch::selection;
use super::{DESCRIBE_WAIT_MAX, MirrorService};
use crate::cluster::forwarding::{ATTEMPT_TIMEOUT, within};
use crate::cluster::{GroupId, MirrorState, MirrorView, NodeId, group_by_node};
use crate::error::BrokerError;
use crate::mirrors::target::{Reports, concurrently, partition_report};
use crate::service::error::{from_peer, invalid};
use crate::service::{CallError, millis};

/// The most partitions in one request, which keeps its response small.
pub(super) const REQUEST_PARTITIONS_MAX: usize = 2_000;

impl MirrorService {
    pub(super) fn call_node(
        &self,
        node: NodeId,
        mut call: CallMirrorRequest,
    ) -> BoxFuture<'_, Result<CallMirrorResponse, CallError>> {
        Box::pin(async move {
            if node == self.node.id() {
                return Ok(self.call_here(call).await?);
            }
            call.metadata_index = self.node.shared_view().metadata_index;
            let address = self.node.internal_address_of(node)?;
            self.calls.call_mirror(&address, call).await.map_err(from_peer)
        })
    }

    /// Makes one attempt to call a mirror's controller.
    pub(super) async fn call_controller(
        &self,
        mirror: &MirrorView,
        request: Request,
        wait: Duration,
    ) -> Result<CallMirrorResponse, CallError> {
        let wait_ms = millis(wait);
        let call = CallMirrorRequest { mirror_id: mirror.id, wait_ms, ..call_for(request) };
        match self.node.metadata_leader() {
            0 => Err(BrokerError::NotLeader { leader: None }.into()),
            leader => self.call_node(leader, call).await,
        }
    }

    pub(super) async fn controller_status(
        &self,
        mirror: &MirrorView,
    ) -> Option<MirrorControllerStatus> {
        let attempt = || self.call_controller(mirror, Request::Status(true), Duration::ZERO);
        within(DESCRIBE_WAIT_MAX, self.node.retry_at_leader(attempt)).await.ok()?.status
    }

    pub(super) fn live_leader_or_self(&self, raft_group: GroupId) -> NodeId {
        let leader = self.node.leader_of(raft_group).filter(|leader| self.node.is_alive(*leader));
        leader.unwrap_or(self.node.id())
    }

    /// Calls each partition's leader once, and returns the reports that arrive in time.
    pub(super) async fn call_partitions(
        &self,
        calls: Vec<MirrorPartitionCall>,
        timeout: Duration,
    ) -> Reports {
        let routed =
            calls.into_iter().map(|call| (self.live_leader_or_self(call.raft_group), call));
        let mut requests = Vec::new();
        for (leader, calls) in group_by_node(routed) {
            for chunk in calls.chunks(REQUEST_PARTITIONS_MAX) {
                let request = Request::Partitions(MirrorPartitionCalls { calls: chunk.to_vec() });
                requests.push(within(timeout, self.call_node(leader, call_for(request))).boxed());
            }
        }
        concurrently(requests).await.into_iter().flatten().flat_map(|it| it.partitions).collect()
    }

    /// Serves a controller's request, or one that this node or another has authorized.
    pub async fn call_here(
        &self,
        call: CallMirrorRequest,
    ) -> Result<CallMirrorResponse, BrokerError> {
        self.queue_service.wait_for_metadata(call.metadata_index).await?;
        let mut response = CallMirrorResponse::default();
        match call.request.ok_or_else(|| invalid("request", "is missing"))? {
            Request::Status(_) => response.status = Some(self.driver(call.mirror_id)?.status()),
            Request::PreparePromotion(request) => {
                let (driver, patterns) =
                    (self.driver(call.mirror_id)?, selection(request.patterns)?);
                let wait = Duration::from_millis(call.wait_ms.into());
                response.stop = Some(driver.prepare_promotion(patterns, wait).boxed().await?);
            }
            Request::Partitions(MirrorPartitionCalls { calls }) => {
                let mut pending = Vec::new();
                for call in &calls {
                    pending.push(within(ATTEMPT_TIMEOUT, self.call_partition_here(*call)).boxed());
                }
                let results = join_all(pending).await;
                for (MirrorPartitionCall { raft_group, .. }, result) in
                    calls.into_iter().zip(results)
                {
                    match result {
                        Ok(report) => _ = response.partitions.insert(raft_group, report),
                        Err(error) => tracing::debug!(raft_group, %error, "a mirror's call failed"),
                    }
                }
            }
            Request::Refresh(_) => {
                let (driver, wait) = (self.driver(call.mirror_id)?, call.wait_ms.into());
                response.ticket = driver.refresh(Duration::from_millis(wait)).boxed().await?;
            }
            Request::ReadLetters(_) => response.letters = self.read_letters_here().boxed().await,
            Request::StoreLetters(list) => self.store_letters_here(list.letters).boxed().await?,
            Request::Offsets(offsets) => {
                response.kept_offsets = self.groups.store_mirrored(offsets).boxed().await?;
            }
        }
        Ok(response)
    }

    async fn call_partition_here(
        &self,
        MirrorPartitionCall { raft_group, change }: MirrorPartitionCall,
    ) -> Result<MirrorPartitionReport, BrokerError> {
        let view = self.node.shared_view();
        let changed = || BrokerError::NotReady { why: "the topic's state has changed".into() };
        let (topic, partition, _) = view.topics.locate(raft_group).ok_or_else(changed)?;
        let state = view.mirrors.topic(&topic.name).ok_or_else(changed)?.state;
        let (_, handle) = self.node.route(&topic.name, &topic.id, partition)?;
        match (change, state) {
            (None | Some(Change::Inspect(_)), _) => {}
            (Some(Change::Compare(ticket)), _) => self.copier.compare(raft_group, ticket),
            (Some(Change::TrimTo(offset)), MirrorState::Mirroring) => {
                handle.trim_mirrored(offset).await?;
            }
            (Some(Change::Floor(MirroredFloor { queue_id, offset })), MirrorState::Mirroring) => {
                let queue = view.queues.of_topic(&topic.id).iter().find(|it| it.id == queue_id);
                let queue = self.queues.partition(queue.ok_or_else(changed)?, partition)?;
                queue.follow_floor(offset.max(handle.log_start_offset())).boxed().await?;
            }
            (Some(Change::Stop(_)), MirrorState::Stopping | MirrorState::Stopped) => {
                handle.stop_mirror().await?;
            }
            (Some(_), _) => return Err(changed()),
        }
        let committed = handle.log_start_offset()..handle.high_watermark();
        let status = handle.mirror_status().await?;
        let progress = self.copier.progress(raft_group).unwrap_or_default();
        let mut report = partition_report(committed, status, progress);
        if matches!(change, Some(Change::Inspect(_) | Change::Stop(_)))
            && state != MirrorState::Stopped
        {
            report.inspection = Some(self.inspect(topic, &handle, report.end_offset).boxed().await);
        }
        Ok(report)
    }
}

pub(super) fn call_for(request: Request) -> CallMirrorRequest {
    CallMirrorRequest { request: Some(request), ..CallMirrorRequest::default() }
}
