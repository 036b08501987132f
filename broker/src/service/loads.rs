//! What each node of the cluster carries. Owns: that count, from what everybody knows. Never: asks anybody.

use std::collections::HashMap;

use crate::cluster::{ClusterView, NodeId};

/// Partitions of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Load {
    /// Those that it leads.
    pub(crate) leaders: u32,
    /// Those that it has a replica of.
    pub(crate) replicas: u32,
}

/// The load of every node that has any.
pub(crate) fn loads(view: &ClusterView) -> HashMap<NodeId, Load> {
    let mut loads: HashMap<NodeId, Load> = HashMap::new();
    for topic in view.topics.values() {
        // A topic's groups mostly follow one another, and so do their leaders.
        let mut leaders = view.leaders.range(..0);
        for place in &topic.partitions {
            for (_, node) in &place.replicas {
                loads.entry(*node).or_default().replicas += 1;
            }
            let next = leaders.next().filter(|(group, _)| **group == place.group);
            let leader = next.or_else(|| {
                leaders = view.leaders.range(place.group..);
                leaders.next().filter(|(group, _)| **group == place.group)
            });
            if let Some((_, (leader, _))) = leader {
                loads.entry(*leader).or_default().leaders += 1;
            }
        }
    }
    loads
}
