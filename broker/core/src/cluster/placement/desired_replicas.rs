//! How many replicas each partition should have (ADR 65).
//!
//! That is usually the number it has. An internal topic, and one that was created without a
//! replication factor, follow the size of the cluster. A recovered partition regains the replicas
//! that it had. The membership controller adds them.
//!
//! No command's outcome depends on the stored counts, so older nodes can safely ignore them.

use highwater_wire::internal::ReassignPartition;

use super::Placement;
use crate::cluster::metadata::Metadata;
use crate::cluster::node::DefaultReplicas;
use crate::cluster::view::{PartitionView, TopicView};
use crate::internal_topics::{INTERNAL_TOPICS, is_internal};

/// A partition whose target has fewer replicas than it should.
pub(crate) struct Shortfall<'a> {
    pub(crate) topic: &'a TopicView,
    pub(crate) partition: &'a PartitionView,
    pub(crate) desired: usize,
}

/// The partitions of one topic that lack replicas.
#[derive(Debug)]
pub struct TopicShortfall {
    pub topic: String,
    pub partitions: usize,
    /// The highest number of replicas that one of them should have.
    pub desired: usize,
}

impl Metadata {
    /// Updates the stored count after a reassignment has been accepted.
    pub(crate) fn record_desired_replicas(&mut self, reassign: &ReassignPartition) {
        let raft_group = reassign.group_id;
        let requested = Some(reassign.desired_replicas).filter(|count| *count > 0);
        // Only an operator's move has both a cause and a count.
        if requested.is_some()
            && reassign.cause.is_some()
            && let Some((topic, ..)) = self.topics.locate(raft_group)
            && self.follows_default(topic)
        {
            self.follows_default_replicas.insert(topic.name.clone(), false);
        }
        let Some(desired) = requested.or(self.desired_replicas.get(&raft_group).copied()) else {
            return;
        };
        let overrides_default =
            self.topics.locate(raft_group).is_some_and(|(topic, ..)| is_internal(&topic.name));
        if overrides_default || desired as usize > reassign.node_ids.len() {
            self.desired_replicas.insert(raft_group, desired);
        } else {
            self.desired_replicas.remove(&raft_group);
        }
    }

    fn follows_default(&self, topic: &TopicView) -> bool {
        self.follows_default_replicas.get(&topic.name) == Some(&true)
    }

    /// Returns internal topics to the configured count, because a lower one was chosen for a
    /// smaller cluster.
    pub(crate) fn forget_reached_replica_counts(&mut self) {
        let unreached = self.desired_replicas.iter().copied().filter(|(raft_group, desired)| {
            let partition = self.topics.partition(*raft_group);
            partition.is_some_and(|it| it.target_nodes().count() < *desired as usize)
        });
        self.desired_replicas = unreached.collect();
    }

    /// Returns the number of replicas that a partition grows to, given enough nodes; 0 if it does
    /// not grow.
    pub(crate) fn replicas_min(
        &self,
        partition: &PartitionView,
        defaults: DefaultReplicas,
    ) -> usize {
        let topic = self.topics.locate(partition.group);
        let stored = self.desired_replicas.get(&partition.group).copied();
        let replicas = match topic {
            Some((topic, ..)) if is_internal(&topic.name) => stored.or(Some(defaults.internal)),
            Some((topic, ..)) if self.follows_default(topic) => stored.max(Some(defaults.topics)),
            _ => stored,
        };
        replicas.unwrap_or(0) as usize
    }

    /// Returns the partitions that lack replicas, those of internal topics first.
    pub(crate) fn shortfalls(
        &self,
        defaults: DefaultReplicas,
    ) -> impl Iterator<Item = Shortfall<'_>> {
        let nodes = self.active_nodes().count();
        let internal = INTERNAL_TOPICS.iter().filter_map(|name| self.topics.get(name));
        let following = self.follows_default_replicas.iter().filter(|(_, follows)| *follows);
        let following = following.filter_map(|(name, _)| self.topics.get(name));
        let growing = internal.chain(following).flat_map(move |topic| {
            topic.partitions.iter().map(move |partition| {
                let desired = self.replicas_min(partition, defaults).min(nodes);
                Shortfall { topic, partition, desired }
            })
        });
        let recovered = self.desired_replicas.iter().filter_map(|&(raft_group, desired)| {
            let (topic, _, partition) = self.topics.locate(raft_group)?;
            let desired = desired as usize;
            (!is_internal(&topic.name) && !self.follows_default(topic)).then_some(Shortfall {
                topic,
                partition,
                desired,
            })
        });
        growing.chain(recovered).filter(|it| it.partition.target_nodes().count() < it.desired)
    }

    /// Sums up [`Self::shortfalls`] by topic, sorted by name.
    pub(crate) fn topic_shortfalls(&self, defaults: DefaultReplicas) -> Vec<TopicShortfall> {
        let mut all: Vec<_> = self.shortfalls(defaults).collect();
        all.sort_by(|a, b| a.topic.name.cmp(&b.topic.name).then(b.desired.cmp(&a.desired)));
        let summarize = |of_topic: &[Shortfall<'_>]| TopicShortfall {
            topic: of_topic[0].topic.name.clone(),
            partitions: of_topic.len(),
            desired: of_topic[0].desired,
        };
        all.chunk_by(|a, b| a.topic.name == b.topic.name).map(summarize).collect()
    }
}

impl Placement<'_> {
    /// Returns the topics with replicas that are not assigned to a node yet, sorted by name.
    pub fn topics_missing_replicas(self) -> Vec<TopicShortfall> {
        self.node.metadata().topic_shortfalls(self.node.inner.default_replicas)
    }
}

/// Converts a count for `ReassignPartition::desired_replicas`.
pub(crate) fn to_wire(replicas: usize) -> u32 {
    u32::try_from(replicas).unwrap_or(u32::MAX)
}

/// Returns `desired_replicas` for an operator's move: only a change of the count is a decision
/// about it.
pub(crate) fn after_move(partition: &PartitionView, replicas: usize) -> u32 {
    if replicas == partition.target_nodes().count() { 0 } else { to_wire(replicas) }
}
