//! Rack-aware reads: selects the nearest replica, and checks that it stays in sync.
//!
//! The leader redirects a client that sends its rack to an in-sync replica in that rack. The
//! replica serves what it knows to be committed, and periodically checks with the leader that it is
//! still in sync. If it is not, or the leader does not respond, it redirects its clients to the
//! leader.

use std::collections::BTreeSet;
use std::time::Duration;

use super::ConsumeService;
use crate::cluster::{GroupId, NodeId, fan_out};
use crate::replica::PartitionHandle;
use crate::service::FetchTarget;
use crate::service::partitions::describe::DescribeFor;

/// Interval between checks that a partition is read from the right replica.
pub(crate) const REPLICA_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Consecutive failed in-sync checks after which a replica stops serving reads.
pub(crate) const IN_SYNC_FAILURES_MAX: u32 = 2;
/// Timeout for a leader's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

impl ConsumeService {
    /// Returns another node in `rack` with an in-sync replica of a partition that this node leads,
    /// or `None` to read here. Partitions are spread over the candidates. Only the leader serves a
    /// remote `offset`.
    pub(super) fn nearest_node(
        &self,
        handle: &PartitionHandle,
        partition: u32,
        offset: u64,
        rack: &str,
    ) -> Option<NodeId> {
        let view = self.node.shared_view();
        let is_in_rack = |node: &NodeId| view.nodes.get(node).is_some_and(|it| it.rack == rack);
        if rack.is_empty() || is_in_rack(&self.node.id()) || handle.replica_view().is_remote(offset)
        {
            return None;
        }
        let is_eligible = |node: &NodeId| {
            let is_leaving = view.nodes.get(node).is_none_or(|it| it.is_draining);
            is_in_rack(node) && !is_leaving && self.node.is_alive(*node)
        };
        let near: Vec<NodeId> = handle.status().in_sync.into_iter().filter(is_eligible).collect();
        let at = usize::try_from(partition).unwrap_or(0) % near.len().max(1);
        near.get(at).copied()
    }

    /// Returns the node to redirect a fetch to, for a partition that this node leads. A fetch whose
    /// position needs validation is not redirected, because only the leader can reject it.
    pub(super) fn redirect_target(
        &self,
        handle: &PartitionHandle,
        target: &FetchTarget,
        rack: &str,
    ) -> Option<NodeId> {
        let is_valid = !target.needs_validation(handle);
        self.nearest_node(handle, target.partition, target.from.cast_unsigned(), rack)
            .filter(|_| is_valid)
    }

    /// Returns the Raft groups in `groups` whose leaders report this node's replica as in sync.
    pub(super) async fn in_sync_here(&self, groups: BTreeSet<GroupId>) -> BTreeSet<GroupId> {
        let own = self.node.id();
        let view = self.node.shared_view();
        let routed = groups.into_iter().filter_map(|group| view.with_leader(group));
        let responses = fan_out(routed, |leader, groups| self.in_sync_sets(leader, groups));
        let states = responses.await.into_iter().flatten();
        states.filter(|(_, in_sync)| in_sync.contains(&own)).map(|(group, _)| group).collect()
    }

    /// Returns the in-sync replicas of those of `groups` that `leader` leads.
    async fn in_sync_sets(
        &self,
        leader: NodeId,
        groups: Vec<GroupId>,
    ) -> Option<Vec<(GroupId, Vec<NodeId>)>> {
        let purpose = DescribeFor::Health;
        if leader == self.node.id() {
            let led = self.partitions.led_partitions_here(groups.into_iter(), purpose).await;
            return Some(led.into_iter().map(|(group, state)| (group, state.in_sync)).collect());
        }
        let response = self.partitions.partitions_on(leader, groups, purpose, RESPONSE_TIMEOUT);
        let states = response.await?.groups.into_iter();
        Some(states.filter_map(|state| Some((state.group_id, state.partition?.in_sync))).collect())
    }
}
