//! Checks whether nodes can be stopped: every Raft group keeps serving without them, and they can
//! start again.

use std::collections::BTreeSet;

use highwater_wire::internal::{GroupMember, GroupMembers};
use highwater_wire::v1;

use super::Cutoff;
use super::reports::{NodeReports, RESPONSE_TIMEOUT};
use crate::cluster::membership::majority::{is_lost_or_superseded, quorum_shortfall};
use crate::cluster::node::Node;
use crate::cluster::placement::ClusterState;
use crate::cluster::planner::Unfit;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId, PartitionView};
use crate::findings::Kind;

/// The most partitions that are listed as depending on a node. The rest are only counted.
const BLOCKERS_LISTED_MAX: usize = 10;

impl ClusterState {
    /// Returns why a Raft group would stop serving without the `stopped` nodes.
    pub(crate) fn shortfall_without(
        &self,
        group: &GroupMembers,
        stopped: &[NodeId],
        reports: &NodeReports,
    ) -> Option<String> {
        // A full disk counts for nothing, unless the stopped nodes are no better.
        let is_full = |node: &NodeId| self.node(*node).is_some_and(|it| it.is_impaired);
        let needs_space = group.group_id != METADATA_GROUP && !stopped.iter().all(is_full);
        let is_removed = |member: &GroupMember| {
            let &GroupMember { replica_id, node_id, .. } = member;
            stopped.contains(&node_id)
                || (needs_space && is_full(&node_id))
                || reports.has_failed(node_id)
                || reports.stopping.contains(&node_id)
                || self.node(node_id).is_some_and(|it| it.is_crashing())
                || is_lost_or_superseded(&self.metadata, group.group_id, replica_id, node_id)
        };
        if let Some(mut why) = quorum_shortfall(group, is_removed) {
            let crashing = group.members.iter().filter_map(|it| self.node(it.node_id));
            let crashing = crashing.filter(|it| it.is_crashing() && !stopped.contains(&it.id));
            why.extend(crashing.map(|it| format!("; node {} keeps crashing", it.id)));
            return Some(why);
        }
        // The others may be in sync only through a leader, or a relay, that is about to stop.
        let is_linked = |a: &GroupMember, b: &GroupMember| {
            !is_removed(a) && !is_removed(b) && reports.stays_linked(a.node_id, b.node_id, stopped)
        };
        let could_lead = |it: &&GroupMember| {
            it.is_complete && quorum_shortfall(group, |other| !is_linked(it, other)).is_none()
        };
        let is_tiered = self.is_tiered(group.group_id);
        let unfit = |member: &GroupMember| {
            let mut unfit = self.node(member.node_id)?.unfit(is_tiered);
            let is_served = group.group_id != METADATA_GROUP;
            unfit.find(|it| is_served && matches!(it, Unfit::NoListener | Unfit::NoStore))
        };
        match group.members.iter().filter(could_lead).map(|it| (unfit(it), it.node_id)).min() {
            None => Some("the link between its other replicas is broken or slow".to_owned()),
            Some((Some(why), node)) => {
                Some(format!("node {node} would lead it, and {}", why.describe()))
            }
            Some((None, _)) => None,
        }
    }
}

impl Node {
    /// Describes the Raft groups that would lack a quorum without `node`. Empty if the node can be
    /// stopped safely.
    pub async fn shutdown_blockers(&self, node: NodeId) -> Vec<String> {
        let subject = format!("node {node}");
        let blockers =
            self.stop_blockers(&[node], &subject, str::to_owned, Cutoff::default()).await;
        blockers.iter().map(v1::HealthFinding::text).collect()
    }

    /// Returns why `nodes`, which the text calls `subject`, cannot be stopped now. Each topic's name
    /// is mapped through `name`.
    pub async fn stop_blockers(
        &self,
        nodes: &[NodeId],
        subject: &str,
        name: impl Fn(&str) -> String,
        cutoff: Cutoff,
    ) -> Vec<v1::HealthFinding> {
        let metadata = self.metadata();
        // A node may also relay between the replicas of a group that it has no part in.
        let has_relays = self.node_statuses().has_relayed_links();
        let is_affected = |partition: &&PartitionView| {
            has_relays || nodes.iter().any(|it| partition.assigned_to(*it).is_some())
        };
        let affected = metadata.topics.partitions().filter(is_affected).map(|it| it.group);
        let groups: BTreeSet<GroupId> = affected.chain([METADATA_GROUP]).collect();
        let (mut blocked, reports) = self.shortfalls(groups.into_iter().collect(), nodes).await;
        if !blocked.is_empty() {
            let groups = blocked.iter().map(|(group, _)| *group).collect();
            let recheck = async {
                // While the cluster balances itself, some group is always changing its leader.
                tokio::time::sleep(self.leader_settling_time()).await;
                self.shortfalls(groups, nodes).await.0
            };
            blocked = cutoff.limit(recheck).await.unwrap_or(blocked);
        }
        let describe = |(group, shortfall): &(GroupId, Option<String>)| {
            let group = metadata.topics.locate(*group).map_or_else(
                || "the metadata group".to_owned(),
                |(topic, number, _)| format!("{}/{number}", name(&topic.name)),
            );
            match shortfall {
                Some(why) => format!("{group} needs {subject}: {why}"),
                None if reports.unresponsive.is_empty() => format!("{group} has no leader"),
                None => format!("{group} has no leader that responds in time"),
            }
        };
        let listed = blocked.iter().take(BLOCKERS_LISTED_MAX).map(describe);
        let more = blocked.len().saturating_sub(BLOCKERS_LISTED_MAX);
        let lines = listed.chain((more > 0).then(|| format!("and {more} more partitions")));
        let needed = lines.map(|line| Kind::NeededForQuorum.of_cluster(line).message);
        // The nodes that stop must be able to start again, and the others to keep leading.
        let of_nodes = reports.named_findings().filter(|finding| {
            let stops = nodes.iter().any(|it| it.to_string() == finding.name);
            let blocker = if stops { Kind::NextStartFails } else { Kind::LeadershipUnstable };
            blocker.matches(finding)
        });
        of_nodes.chain(needed).collect()
    }

    /// Returns the notices about the names of racks, which decide what stops together.
    pub fn rack_notices(&self) -> Vec<v1::HealthFinding> {
        self.cluster_state().rack_name_obstacles().into_iter().map(|it| it.message).collect()
    }

    /// Returns those of `groups` that would stop serving without `nodes`, each with the reason, or
    /// with `None` if no leader reported it.
    async fn shortfalls(
        &self,
        groups: Vec<GroupId>,
        nodes: &[NodeId],
    ) -> (Vec<(GroupId, Option<String>)>, NodeReports) {
        let members = self.members().fetch_member_reports(groups.clone(), RESPONSE_TIMEOUT);
        let (members, reports) = futures::join!(members, self.request_node_reports(nodes));
        let state = self.cluster_state();
        let check = |group: GroupId| match members.groups.get(&group) {
            Some(report) => Some((group, Some(state.shortfall_without(report, nodes, &reports)?))),
            None => Some((group, None)),
        };
        (groups.into_iter().filter_map(check).collect(), reports)
    }
}
