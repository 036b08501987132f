//! Describes the changes in progress that maintenance should wait for.

use super::{ClusterState, arriving};
use crate::cluster::{NodeId, PartitionView};
use crate::findings::{Finding, Kind, format_list};

/// The moves that are described one by one.
const MOVES_LISTED_MAX: usize = 100;

impl ClusterState {
    /// Omits automatic balancing. `members_change` describes a change of the metadata group's
    /// members, and each topic's name is mapped through `name`.
    pub(crate) fn changes(
        &self,
        members_change: Option<String>,
        name: impl Fn(&str) -> String,
    ) -> Vec<Finding> {
        let metadata = &self.metadata;
        let leaving = self.nodes.iter().filter(|it| it.is_leaving);
        let mut changes: Vec<Finding> = leaving.map(|it| self.describe_removal(it.id)).collect();
        changes.extend(members_change.map(|it| Kind::MetadataChanging.of_cluster(it)));
        for node in metadata.nodes.values().filter(|node| node.awaits_directory) {
            let cause = format!("node {} may rejoin with an empty data directory", node.id);
            changes.push(Kind::NodeAwaited.of_node(node.id, cause));
        }
        let awaited =
            metadata.topics.moving().filter(|it| !metadata.balance.cause(*it).is_background);
        let mut moving: Vec<_> =
            awaited.filter_map(|group| metadata.topics.locate(group)).collect();
        moving.sort_by(|a, b| (&a.0.name, a.1).cmp(&(&b.0.name, b.1)));
        for (topic, number, partition) in moving.iter().take(MOVES_LISTED_MAX) {
            let topic = name(&topic.name);
            let cause = format!("{topic}/{number} {}", describe_move(partition));
            changes.push(Kind::PartitionMoving.of_topic(&topic, cause));
        }
        if let more @ 1.. = moving.len().saturating_sub(MOVES_LISTED_MAX) {
            let cause = format!("and {more} more partitions are moving");
            changes.push(Kind::PartitionMoving.of_cluster(cause));
        }
        changes
    }

    fn describe_removal(&self, node: NodeId) -> Finding {
        let held = self.metadata.topics.partitions().filter(|it| it.assigned_to(node).is_some());
        let state = match held.count() {
            0 => "it holds no more partitions and is leaving the metadata group".to_owned(),
            1 => "1 replica still has to move".to_owned(),
            left => format!("{left} replicas still have to move"),
        };
        Kind::NodeLeaving.of_node(node, format!("node {node} is being removed: {state}"))
    }
}

fn describe_move(partition: &PartitionView) -> String {
    let from = format_list(&Vec::from_iter(partition.replica_nodes()));
    let to = format_list(&Vec::from_iter(partition.target_nodes()));
    let new: Vec<NodeId> = arriving(partition).collect();
    let is_in_place = new.iter().all(|node| partition.replica_nodes().any(|it| it == *node));
    match format_list(&new) {
        _ if from == to && new.is_empty() => format!("is completing a move to nodes {to}"),
        new if new.is_empty() => format!("is moving from nodes {from} to nodes {to}"),
        new if is_in_place => format!("gets a new replica in place of its old one on node {new}"),
        new => format!("is moving from nodes {from} to nodes {to}: node {new} gets a new replica"),
    }
}
