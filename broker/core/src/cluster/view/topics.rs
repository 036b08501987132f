//! The cluster's topics, with an index by Raft group and per-node counts.
//!
//! Both are maintained incrementally, so that no update or query scans all topics. `metadata`
//! validates changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use litemap::LiteMap;

use super::{PartitionView, TopicView};
use crate::cluster::{GroupId, NodeId};
use crate::shared_map::SharedMap;

/// Topics by name. Clones share their topics, and a change copies only the affected one.
#[derive(Clone, Debug, Default)]
pub struct Topics {
    by_name: SharedMap<Arc<str>, Arc<TopicView>>,
    /// The topic and the partition number of each group.
    by_group: SharedMap<GroupId, (Arc<str>, u32)>,
    counts: ReplicaCounts,
}

/// A node's partition counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionCounts {
    /// Partitions with a replica on the node now.
    pub replicas: usize,
    /// Partitions with a replica on the node once reassignments finish.
    pub(crate) target_replicas: usize,
    /// Partitions with the node as preferred leader once reassignments finish.
    pub preferred: usize,
}

/// Aggregates over the replicas of all partitions.
#[derive(Clone, Debug, Default)]
struct ReplicaCounts {
    by_node: LiteMap<NodeId, PartitionCounts>,
    /// Groups that are being reassigned.
    moving: SharedMap<GroupId, ()>,
}

impl ReplicaCounts {
    fn add(&mut self, partition: &PartitionView) {
        self.count(partition, |count| *count += 1);
        if !partition.target.is_empty() {
            self.moving.insert(partition.group, ());
        }
    }

    fn subtract(&mut self, partition: &PartitionView) {
        self.count(partition, |count| *count -= 1);
        self.moving.remove(&partition.group);
    }

    fn count(&mut self, partition: &PartitionView, step: fn(&mut usize)) {
        for (_, node) in &partition.replicas {
            step(&mut self.node_mut(*node).replicas);
        }
        for (rank, node) in partition.target_nodes().enumerate() {
            let node_counts = self.node_mut(node);
            step(&mut node_counts.target_replicas);
            if rank == 0 {
                step(&mut node_counts.preferred);
            }
        }
    }

    fn node_mut(&mut self, node: NodeId) -> &mut PartitionCounts {
        self.by_node.entry(node).or_default()
    }
}

impl Topics {
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    pub fn get(&self, name: &str) -> Option<&Arc<TopicView>> {
        self.by_name.get(name)
    }

    pub fn contains_key(&self, name: &str) -> bool {
        self.by_name.contains_key(name)
    }

    /// Returns all topics, ordered by name.
    pub fn values(&self) -> impl Iterator<Item = &Arc<TopicView>> {
        self.by_name.iter().map(|(_, topic)| topic)
    }

    /// Returns the topics created or changed since `earlier`.
    pub(crate) fn changed_since(&self, earlier: &Self) -> Vec<Arc<TopicView>> {
        let changed = self.by_name.difference(&earlier.by_name, Arc::ptr_eq);
        changed.into_iter().map(|(_, topic)| Arc::clone(topic)).collect()
    }

    /// Returns the groups that are absent from `other`.
    pub(crate) fn groups_not_in(&self, other: &Self) -> Vec<GroupId> {
        let only_here = self.by_group.difference(&other.by_group, |_, _| true);
        only_here.into_iter().map(|(group, _)| *group).collect()
    }

    /// The partitions of all topics.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = &PartitionView> {
        self.values().flat_map(|topic| &topic.partitions)
    }

    pub fn partition_count(&self) -> usize {
        self.by_group.len()
    }

    /// Looks up a partition by its Raft group.
    pub(crate) fn partition(&self, group: GroupId) -> Option<&PartitionView> {
        self.locate(group).map(|(_, _, partition)| partition)
    }

    /// Looks up a Raft group's topic, partition number and partition.
    pub fn locate(&self, group: GroupId) -> Option<(&TopicView, u32, &PartitionView)> {
        let (name, number) = self.by_group.get(&group)?;
        let topic = self.get(name)?;
        Some((topic, *number, topic.partitions.get(*number as usize)?))
    }

    /// The groups of partitions that are being reassigned.
    pub(crate) fn moving(&self) -> impl Iterator<Item = GroupId> {
        self.counts.moving.keys().copied()
    }

    pub fn partition_counts(&self, node: NodeId) -> PartitionCounts {
        self.counts.by_node.get(&node).copied().unwrap_or_default()
    }

    /// Adds a topic, replacing any of the same name.
    pub(crate) fn insert(&mut self, mut topic: TopicView) {
        self.remove(&topic.name);
        let name: Arc<str> = topic.name.as_str().into();
        let partitions = std::mem::take(&mut topic.partitions);
        self.by_name.insert(Arc::clone(&name), Arc::new(topic));
        self.add_partitions(&name, partitions);
    }

    pub(crate) fn remove(&mut self, name: &str) {
        let Some(topic) = self.by_name.remove(name) else { return };
        for partition in &topic.partitions {
            self.by_group.remove(&partition.group);
            self.counts.subtract(partition);
        }
    }

    /// Appends partitions to a topic, if it exists.
    pub(crate) fn add_partitions(&mut self, name: &str, partitions: Vec<PartitionView>) {
        let Some(topic) = self.by_name.get_mut(name).map(Arc::make_mut) else { return };
        let name: Arc<str> = name.into();
        let first = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        for (partition, number) in partitions.iter().zip(first..) {
            self.by_group.insert(partition.group, (Arc::clone(&name), number));
            self.counts.add(partition);
        }
        topic.partitions.reserve_exact(partitions.len());
        topic.partitions.extend(partitions);
    }

    /// Replaces the partition with the same Raft group, if it exists.
    pub(crate) fn replace_partition(&mut self, partition: PartitionView) {
        let Some((name, number)) = self.by_group.get(&partition.group) else { return };
        let Some(topic) = self.by_name.get_mut(name).map(Arc::make_mut) else { return };
        let slot = &mut topic.partitions[*number as usize];
        self.counts.subtract(slot);
        self.counts.add(&partition);
        *slot = partition;
    }

    /// Makes [`Self::changed_since`] report a topic, so that its replicas are configured again.
    pub(crate) fn mark_changed(&mut self, name: &str) {
        if let Some(topic) = self.by_name.get_mut(name) {
            *topic = Arc::new(TopicView::clone(topic));
        }
    }

    pub(crate) fn config_mut(&mut self, name: &str) -> Option<&mut BTreeMap<String, String>> {
        self.by_name.get_mut(name).map(|topic| &mut Arc::make_mut(topic).config)
    }
}

impl FromIterator<TopicView> for Topics {
    fn from_iter<I: IntoIterator<Item = TopicView>>(all: I) -> Self {
        let mut topics = Self::default();
        all.into_iter().for_each(|topic| topics.insert(topic));
        topics
    }
}

#[cfg(test)]
impl std::ops::Index<&str> for Topics {
    type Output = TopicView;

    fn index(&self, name: &str) -> &TopicView {
        self.get(name).expect("the topic exists")
    }
}

#[cfg(test)]
impl Topics {
    /// Panics unless the index and counts match a full scan.
    pub(crate) fn assert_consistent(&self) {
        assert_eq!(self.partition_count(), self.partitions().count());
        for topic in self.values() {
            for (number, partition) in (0..).zip(&topic.partitions) {
                let found =
                    self.locate(partition.group).map(|(owner, number, _)| (&owner.id, number));
                assert_eq!(found, Some((&topic.id, number)));
            }
        }
        let moving = self
            .partitions()
            .filter(|partition| !partition.target.is_empty())
            .map(|partition| partition.group);
        assert!(self.moving().eq(moving.collect::<std::collections::BTreeSet<_>>()));
        let mut by_node: BTreeMap<NodeId, PartitionCounts> = BTreeMap::new();
        for partition in self.partitions() {
            let nodes = partition.replica_nodes();
            nodes.for_each(|node| by_node.entry(node).or_default().replicas += 1);
            partition
                .target_nodes()
                .for_each(|node| by_node.entry(node).or_default().target_replicas += 1);
            let first = partition.target_nodes().take(1);
            first.for_each(|node| by_node.entry(node).or_default().preferred += 1);
        }
        for node in by_node.keys().chain(self.counts.by_node.keys()) {
            assert_eq!(
                self.partition_counts(*node),
                by_node.get(node).copied().unwrap_or_default()
            );
        }
    }
}
