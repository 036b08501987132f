//! Collects the sizes and the traffic of partitions from the nodes that hold them.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{GetMembersRequest, GetMembersResponse, ReplicaLoad};

use super::Placement;
use super::loads::{Loads, Traffic};
use super::{ClusterState, arriving};
use crate::cluster::{GroupId, NodeId};
use crate::error::BrokerError;
use crate::findings::format_list;
use crate::replica::PartitionHandle;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Traffic is averaged over at least this time.
const TRAFFIC_INTERVAL_MIN: Duration = Duration::from_secs(30);

impl Placement<'_> {
    /// Like [`Self::survey`], but fails if a live node does not respond. An operator can repeat a
    /// request, and should not get a plan that leaves out a node.
    pub(crate) async fn survey_all_nodes(
        self,
        groups: Vec<GroupId>,
    ) -> Result<ClusterState, BrokerError> {
        let state = self.survey(groups).await;
        let silent: Vec<NodeId> = state.unmeasured().collect();
        if silent.is_empty() {
            return Ok(state);
        }
        let why = format!("node {} did not report the sizes of its replicas", format_list(&silent));
        Err(BrokerError::NotReady { why })
    }

    /// Returns the current state with fresh sizes of `groups`, or of all partitions if it is empty.
    /// A live node that does not respond is unmeasured in it.
    pub(crate) async fn survey(self, groups: Vec<GroupId>) -> ClusterState {
        let (view, is_complete) = (self.node.shared_view(), groups.is_empty());
        let request =
            &GetMembersRequest { group_ids: groups, wants_loads: true, ..Default::default() };
        let statuses = self.node.node_statuses();
        let is_asked = |node: NodeId| {
            // The response of a node that is only just connecting brings its first status.
            node == self.node.id()
                || ((self.node.is_connected(node) || !statuses.by_node.contains_key(&node))
                    && statuses.reaches(node))
        };
        let requests =
            view.nodes.values().filter(|node| is_asked(node.id)).map(|node| async move {
                if node.id == self.node.id() {
                    return (node.id, Some(self.local_loads(request).await));
                }
                let response =
                    self.node.inner.deps.calls.get_members(&node.internal_address, request.clone());
                (
                    node.id,
                    tokio::time::timeout(RESPONSE_TIMEOUT, response)
                        .await
                        .ok()
                        .and_then(Result::ok),
                )
            });
        let (responses, metadata) = (join_all(requests).await, self.node.metadata());
        let (mut loads, mut silent) = (Loads::default(), Vec::new());
        for (node, response) in responses {
            let Some(response) = response else {
                silent.push(node);
                continue;
            };
            loads.record(&metadata, node, &response.loads);
            if let Some(status) = response.status.filter(|_| node != self.node.id()) {
                self.node.inner.statuses.record(node, status);
            }
        }
        loads.is_complete = is_complete;
        let loads = Arc::new(loads);
        if is_complete {
            *self.node.inner.surveys.last.lock() = Arc::clone(&loads);
        }
        let mut state = ClusterState { loads, ..self.node.cluster_state() };
        for node in &mut state.nodes {
            node.is_unmeasured |= silent.contains(&node.id);
        }
        state
    }

    /// Handles `NodeService.GetMembers` with `wants_loads`.
    pub(crate) async fn local_loads(self, request: &GetMembersRequest) -> GetMembersResponse {
        let (node, groups) = (self.node.clone(), request.group_ids.clone());
        let measure = move || {
            // The last measurement is the best that a stalled disk can give.
            if !node.is_disk_stalled(node.id()) {
                node.measure_capacity();
            }
            node.placement().replica_loads(&groups)
        };
        let loads = self.node.run_blocking(measure).await;
        GetMembersResponse { loads, status: Some(self.node.own_status()), ..Default::default() }
    }

    fn replica_loads(self, groups: &[GroupId]) -> Vec<ReplicaLoad> {
        let replicas = match groups {
            [] => self.node.replicas(),
            _ => groups
                .iter()
                .filter_map(|group| Some((*group, self.node.replica(*group)?)))
                .collect(),
        };
        let now = self.node.inner.deps.clock.monotonic();
        let mut traffic = self.node.inner.surveys.traffic.lock();
        let elapsed = traffic.sampled_at.map(|at| now.saturating_sub(at));
        if groups.is_empty() && elapsed.is_none_or(|it| it >= TRAFFIC_INTERVAL_MIN) {
            let (metadata, seconds) = (self.node.metadata(), elapsed.map_or(1, |it| it.as_secs()));
            let is_copy = |group| {
                let partition = metadata.topics.partition(group);
                partition.is_none_or(|it| arriving(it).any(|node| node == self.node.id()))
            };
            let samples =
                replicas.iter().filter(|(group, _)| !is_copy(*group)).map(|(group, replica)| {
                    let end = replica.high_watermark();
                    let start = traffic.by_group.get(group).map_or(end, |(start, _)| *start);
                    (*group, (end, end.saturating_sub(start) / seconds))
                });
            *traffic = Traffic { sampled_at: Some(now), by_group: samples.collect() };
        }
        let load = |(group_id, replica): (GroupId, PartitionHandle)| ReplicaLoad {
            group_id,
            size_bytes: replica.status().size_bytes,
            events_per_s: traffic.by_group.get(&group_id).map_or(0, |(_, rate)| *rate),
        };
        replicas.into_iter().map(load).collect()
    }
}
