//! The view of the cluster that the layers above read.
//!
//! Each view is derived from the previous one without visiting unchanged topics and leaders.
//! `lifecycle` triggers the updates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_wire::internal::NodeImage;
use litemap::LiteMap;

use super::mirrors::MirrorCatalog;
use super::queues::{QueueCatalog, QueueView};
use super::tiering::TieringCatalog;
use super::topics::Topics;
use super::{NodeView, PartitionView, TopicView};
use crate::access::Access;
use crate::cluster::metadata::Metadata;
use crate::cluster::metadata::log_history::LogHistory;
use crate::cluster::peers::leadership::Leaders;
use crate::cluster::registry::Registry;
use crate::cluster::settings::group_config::GroupConfig;
use crate::cluster::{GroupId, NodeId};
use crate::shared_map::SharedMap;

/// An immutable view of the cluster. It shares topics and leaders with earlier views.
#[derive(Debug, Default)]
pub struct SharedView {
    pub cluster_id: String,
    pub feature_level: u32,
    pub version: u64,
    pub metadata_index: u64,
    pub nodes: BTreeMap<NodeId, NodeView>,
    pub removed_nodes: Vec<NodeId>,
    pub topics: Topics,
    pub queues: QueueCatalog,
    pub mirrors: MirrorCatalog,
    pub tiering: TieringCatalog,
    pub registry: Arc<Registry>,
    /// Users and their permissions.
    pub access: Arc<Access>,
    pub log_history: Arc<LogHistory>,
    pub(crate) group_configs: SharedMap<String, GroupConfig>,
    pub(crate) follows_default_replicas: SharedMap<String, bool>,
    pub leaders: Leaders,
    /// The number of partitions that each node leads.
    leader_counts: LiteMap<NodeId, usize>,
}

impl SharedView {
    /// Whether a topic's replication factor follows the cluster's default as nodes join.
    pub fn follows_default_replicas(&self, topic: &str) -> bool {
        self.follows_default_replicas.get(topic) == Some(&true)
    }

    /// Derives the next view.
    pub(crate) fn next(&self, metadata: &Metadata, leaders: Leaders) -> Self {
        let mut next = Self {
            cluster_id: metadata.cluster_id.clone(),
            feature_level: metadata.feature_level,
            version: self.version + 1,
            metadata_index: metadata.applied_index,
            nodes: metadata.nodes.values().map(|image| (image.id, node_view(image))).collect(),
            removed_nodes: metadata.removed_nodes.iter().copied().collect(),
            topics: metadata.topics.clone(),
            queues: metadata.queues.clone(),
            mirrors: metadata.mirrors.clone(),
            tiering: metadata.tiering.clone(),
            registry: Arc::clone(&metadata.registry),
            access: Arc::clone(&metadata.access),
            log_history: Arc::clone(&metadata.log_history),
            group_configs: metadata.group_configs.clone(),
            follows_default_replicas: metadata.follows_default_replicas.clone(),
            leaders,
            leader_counts: self.leader_counts.clone(),
        };
        for group in self.groups_that_differ(&next) {
            if let Some(node) = self.partition_leader(group) {
                *next.leader_counts.entry(node).or_default() -= 1;
            }
            if let Some(node) = next.partition_leader(group) {
                *next.leader_counts.entry(node).or_default() += 1;
            }
        }
        next
    }

    /// Looks up a partition by its topic's name and its number.
    pub fn placement(&self, topic: &str, partition: u32) -> Option<&PartitionView> {
        self.topics.get(topic)?.partitions.get(usize::try_from(partition).ok()?)
    }

    /// Returns a queue's topic, or `None` if it was deleted.
    pub fn topic_of(&self, queue: &QueueView) -> Option<&Arc<TopicView>> {
        self.topics.get(&queue.topic).filter(|topic| topic.id == queue.topic_id)
    }

    /// Returns the configuration for a group's name, whether or not the group exists.
    pub fn group_config(&self, group: &str) -> GroupConfig {
        self.group_configs.get(group).cloned().unwrap_or_default()
    }

    /// Returns the names of the groups for which a key is set.
    pub fn configured_groups(&self) -> impl Iterator<Item = &String> {
        self.group_configs.keys()
    }

    /// Pairs a Raft group with its leader, for [`crate::cluster::fan_out()`].
    pub fn with_leader(&self, group: GroupId) -> Option<(NodeId, GroupId)> {
        self.leaders.get(&group).map(|(leader, _)| (*leader, group))
    }

    /// Returns how many partitions a node leads.
    pub fn led_by(&self, node: NodeId) -> usize {
        self.leader_counts.get(&node).copied().unwrap_or(0)
    }

    /// Returns a partition's leader. Ignores the other groups in `leaders`: the metadata group, and
    /// those of topics that are not in this view.
    fn partition_leader(&self, group: GroupId) -> Option<NodeId> {
        self.topics.partition(group)?;
        self.leaders.get(&group).map(|(node, _)| *node)
    }

    /// Returns the groups that were added or removed between two views, or whose leader changed.
    fn groups_that_differ(&self, other: &Self) -> BTreeSet<GroupId> {
        let mut groups = BTreeSet::new();
        for (one, other) in [(self, other), (other, self)] {
            groups.extend(one.topics.groups_not_in(&other.topics));
            let leaders = one.leaders.difference(&other.leaders, |a, b| a.0 == b.0);
            groups.extend(leaders.into_iter().map(|(group, _)| *group));
        }
        groups
    }
}

fn node_view(node: &NodeImage) -> NodeView {
    NodeView {
        id: node.id,
        internal_address: node.internal_address.clone(),
        listeners: node
            .listeners
            .iter()
            .map(|listener| (listener.name.clone(), listener.address.clone()))
            .collect(),
        version: node.version.clone(),
        rack: node.rack.clone(),
        is_draining: node.is_draining,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Builds one of ten topics, each with two consecutive groups, starting at group 1.
    fn topic(number: u64) -> TopicView {
        let partition = |group| PartitionView { group, ..PartitionView::default() };
        let partitions = [2 * number + 1, 2 * number + 2].map(partition).into();
        let name = number.to_string();
        TopicView { id: name.clone(), name, partitions, config: BTreeMap::new() }
    }

    proptest! {
        #[test]
        fn incremental_leader_counts_match_full_scan(
            changes_between_views in prop::collection::vec(
                prop::collection::vec((0..6_u8, 0..=20_u64, 1..=3_u64), 0..6),
                0..40,
            ),
        ) {
            let (mut metadata, mut leaders) = (Metadata::default(), Leaders::default());
            let mut view = SharedView::default();
            for changes in changes_between_views {
                for (change, group, node) in changes {
                    match change {
                        0 => metadata.topics.insert(topic(group % 10)),
                        1 => metadata.topics.remove(&topic(group % 10).name),
                        2 => drop(leaders.remove(&group)),
                        term => leaders.insert(group, (node, term.into())),
                    }
                }
                view = view.next(&metadata, leaders.clone());
                let partitions = || view.topics.values().flat_map(|topic| &topic.partitions);
                prop_assert!(partitions().eq(metadata.topics.partitions()));
                for node in 1..=3 {
                    let leader_counts = partitions().filter_map(|partition| view.leaders.get(&partition.group));
                    prop_assert_eq!(view.led_by(node), leader_counts.filter(|(by, _)| *by == node).count());
                }
            }
        }
    }
}
