//! Reads the cluster's metrics from what this node already knows, without a request or a plan.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use super::node::Node;
use super::placement::{ClusterState, arriving};
use super::{GroupId, NodeId, PartitionView, SharedView};
use crate::metrics::{ClusterFigures, Leaderless};

impl Node {
    /// Returns `None` until this node has caught up with the metadata.
    pub fn cluster_figures(&self) -> Option<ClusterFigures> {
        let view = self.shared_member_view().ok()?;
        let (statuses, state) = (self.node_statuses(), self.cluster_state());
        let reached = state.nodes.iter().filter(|node| node.is_up()).count();
        let reached_by_others = state.nodes.iter().filter(|it| it.down_for == Some(Duration::ZERO));
        Some(ClusterFigures {
            stalled_nodes: statuses.stalled().collect(),
            links_broken: reached_by_others.count(),
            links_relayed: self.own_status().relayed_node_ids.len(),
            is_balancing: state.metadata.balance.is_on,
            partitions_moving: state.moving().count(),
            moves_waiting: state.moving().filter(|it| state.wait_of(it).is_some()).count(),
            leaderless: (2 * reached > state.nodes.len()).then(|| leaderless(&view, &state)),
        })
    }

    /// Returns the nodes that are copying each partition that moves in the background. They lag
    /// for as long as the limit on the rate of moves dictates.
    pub fn background_copies(&self) -> HashMap<GroupId, Vec<NodeId>> {
        let metadata = self.metadata();
        let groups =
            metadata.topics.moving().filter(|it| metadata.balance.cause(*it).is_background);
        let partitions = groups.filter_map(|group| metadata.topics.partition(group));
        partitions.map(|partition| (partition.group, arriving(partition).collect())).collect()
    }
}

fn leaderless(view: &SharedView, state: &ClusterState) -> Leaderless {
    // A leader that any node reaches still serves clients.
    let running = state.nodes.iter().filter(|node| node.down_for.is_none_or(|it| it.is_zero()));
    let running: HashSet<NodeId> = running.map(|node| node.id).collect();
    let is_led = |partition: &PartitionView| {
        view.leaders.get(&partition.group).is_some_and(|(leader, _)| running.contains(leader))
    };
    let partitions = view.topics.values().flat_map(|topic| {
        let numbered = topic.partitions.iter().zip(0_u32..);
        numbered.map(|(partition, number)| (topic.name.as_str(), number, partition))
    });
    partitions.filter(|(.., it)| !is_led(it)).map(|(topic, number, _)| (topic, number)).collect()
}
