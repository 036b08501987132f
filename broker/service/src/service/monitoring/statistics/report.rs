//! Reports this node's share of the statistics, from its local state.

use std::time::Duration;

use highwater_wire::internal::{
    CoordinatedGroup, GetStatisticsRequest, GetStatisticsResponse, GroupPosition, LedPartition,
};

use super::meter::Meter;
use crate::cluster::SharedView;
use crate::groups::ObservedGroup;
use crate::service::groups::everywhere::state;
use crate::service::monitoring::MonitoringService;
use crate::service::{count, wire_offset};

/// Timeout for this node's coordinators. One that has lost its majority may not respond.
pub(super) const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(1);
/// The most clients that a node lists. The rest are only counted.
const CLIENTS_LISTED_MAX: usize = 2_000;

impl MonitoringService {
    /// Returns this node's statistics, or else one history or its configuration.
    pub async fn statistics_here(&self, request: GetStatisticsRequest) -> GetStatisticsResponse {
        if let Some(query) = request.history {
            let history = Some(self.history_here(query));
            return GetStatisticsResponse { history, ..Default::default() };
        }
        if request.configuration {
            let configuration = self.configuration_here();
            return GetStatisticsResponse { configuration, ..Default::default() };
        }
        let observed = tokio::time::timeout(COORDINATOR_TIMEOUT, self.groups.observe(|_| true));
        let observed = observed.await.ok().and_then(Result::ok);
        let view = self.node.shared_view();
        let (clients, unlisted_clients) = self.monitor.clients.list(CLIENTS_LISTED_MAX);
        let (disk, _) = self.node.disk();
        let meter = self.monitor.meter.lock();
        let (mut partitions, mut replica_bytes) = (Vec::new(), 0);
        for (group_id, replica) in self.node.replicas() {
            let status = replica.status();
            replica_bytes += status.size_bytes;
            if status.is_leader {
                partitions.push(LedPartition {
                    group_id,
                    leader_epoch: status.leader_epoch,
                    log_start_offset: wire_offset(status.log_start_offset),
                    high_watermark: wire_offset(status.high_watermark),
                    size_bytes: status.size_bytes,
                    events_per_s: meter.published_per_s(group_id),
                });
            }
        }
        GetStatisticsResponse {
            partitions,
            has_all_groups: observed.is_some(),
            groups: observed.into_iter().flatten().map(|it| group(it, &view, &meter)).collect(),
            throughput: meter.throughput(),
            replica_bytes,
            disk_total_bytes: disk.as_ref().map_or(0, |space| space.total_bytes),
            disk_free_bytes: disk.as_ref().map_or(0, |space| space.free_bytes),
            clients,
            unlisted_clients: unlisted_clients as u64,
            deliveries: meter.deliveries(),
            history: None,
            configuration: Vec::new(),
        }
    }
}

fn group((group, described): ObservedGroup, view: &SharedView, meter: &Meter) -> CoordinatedGroup {
    let positions = described.partitions.into_iter().filter_map(|it| {
        let (topic, partition) = it.topic_partition;
        let raft_group = view.placement(&topic, partition)?.group;
        Some(GroupPosition {
            topic,
            partition,
            committed_offset: it.committed.as_ref().map(|committed| committed.offset),
            committed_at_ms: it.committed.map_or(0, |committed| committed.committed_at_ms),
            is_assigned: !it.member_id.is_empty(),
            events_per_s: meter.consumed_per_s(&group, raft_group),
        })
    });
    let positions = positions.collect();
    let (state, members) = (state(described.status).into(), count(described.members.len()));
    CoordinatedGroup { group, state, members, positions }
}
