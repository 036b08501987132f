//! Decides what the faults of nodes and links mean for a partition.
//!
//! Health reports each fault once, and a partition only if the faults do not explain its state.

use highwater_wire::v1;

use crate::cluster::NodeId;

/// Whether a leader has described the partition.
pub(super) fn is_reported(partition: &v1::Partition) -> bool {
    !matches!(partition.state(), v1::PartitionState::Leaderless | v1::PartitionState::Unspecified)
}

/// The faults that a health check has found.
pub(super) struct NodeFaults<'a> {
    pub(super) dead: &'a [NodeId],
    /// The running nodes that did not respond to this one, or keep being paused.
    pub(super) unresponsive: &'a [NodeId],
    /// The nodes whose disks have stalled.
    pub(super) stalled: &'a [NodeId],
    /// Whether messages between two running nodes are lost.
    pub(super) is_severed: &'a dyn Fn(NodeId, NodeId) -> bool,
}

impl NodeFaults<'_> {
    /// Whether a fault leaves a partition with fewer usable replicas. This is the same on every
    /// node, whichever leaders it reaches.
    pub(super) fn affect(&self, partition: &v1::Partition) -> bool {
        partition.replicas.iter().any(|&node| {
            self.dead.contains(&node)
                || self.stalled.contains(&node)
                || partition.replicas.iter().any(|&other| (self.is_severed)(node, other))
        })
    }

    /// Whether no leader responded for a partition, but an unresponsive node may well lead it.
    pub(super) fn hide(&self, partition: &v1::Partition) -> bool {
        let may_lead =
            |node: &NodeId| self.unresponsive.contains(node) && self.can_commit(partition, *node);
        !is_reported(partition) && partition.replicas.iter().any(may_lead)
    }

    /// Whether a partition has no leader that can commit. A sleeping leader does not notice a lost
    /// majority at once.
    pub(super) fn is_leaderless(&self, partition: &v1::Partition) -> bool {
        match is_reported(partition) {
            true => !self.can_commit(partition, partition.leader),
            false => !self.hide(partition),
        }
    }

    /// Whether the faults explain all that is wrong with a partition.
    pub(super) fn explain(&self, partition: &v1::Partition) -> bool {
        if !partition.quarantined.is_empty() {
            return false;
        }
        if self.is_leaderless(partition) {
            return self.affect(partition);
        }
        let is_accounted_for = |node: &NodeId| {
            [&partition.in_sync, self.dead, self.unresponsive, self.stalled]
                .iter()
                .any(|nodes| nodes.contains(node))
                || (self.is_severed)(partition.leader, *node)
        };
        self.hide(partition) || partition.replicas.iter().all(is_accounted_for)
    }

    fn can_commit(&self, partition: &v1::Partition, leader: NodeId) -> bool {
        let is_linked =
            |node: &&NodeId| !self.dead.contains(node) && !(self.is_severed)(leader, **node);
        !self.dead.contains(&leader)
            && partition.replicas.iter().filter(is_linked).count() > partition.replicas.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: NodeFaults<'static> =
        NodeFaults { dead: &[], unresponsive: &[], stalled: &[], is_severed: &|_, _| false };

    fn partition(leader: NodeId, replicas: &[NodeId], in_sync: &[NodeId]) -> v1::Partition {
        let (replicas, in_sync) = (replicas.to_vec(), in_sync.to_vec());
        let state = v1::PartitionState::UnderReplicated.into();
        v1::Partition { leader, replicas, in_sync, state, ..Default::default() }
    }

    fn unreported(replicas: &[NodeId]) -> v1::Partition {
        v1::Partition { replicas: replicas.to_vec(), ..Default::default() }
    }

    #[test]
    fn partition_with_a_second_problem_is_not_explained_by_the_dead_node() {
        let faults = NodeFaults { dead: &[3], ..NONE };
        assert!(faults.explain(&partition(1, &[1, 2, 3], &[1, 2])));
        assert!(faults.explain(&partition(3, &[1, 2, 3], &[])), "its leader has just died");
        assert!(!faults.explain(&partition(1, &[1, 2, 3], &[1])), "node 2 is behind too");
        assert!(!faults.explain(&partition(1, &[1, 2], &[1])));
        assert!(faults.is_leaderless(&partition(1, &[1, 3], &[1, 3])));
        assert!(NONE.is_leaderless(&unreported(&[1])), "its last leader no longer leads it");
    }

    #[test]
    fn stalled_disk_explains_its_own_replicas_only() {
        let faults = NodeFaults { stalled: &[1], ..NONE };
        assert!(faults.explain(&partition(1, &[1, 2, 3], &[2, 3])));
        assert!(!faults.explain(&partition(2, &[1, 2, 3], &[2])));
    }

    #[test]
    fn partition_behind_a_broken_link_is_not_down() {
        let faults = NodeFaults { unresponsive: &[5], is_severed: &|a, b| a * b == 10, ..NONE };
        for hidden in [unreported(&[5]), unreported(&[5, 1, 3]), unreported(&[5, 1, 2])] {
            assert!(!faults.is_leaderless(&hidden) && faults.explain(&hidden));
            assert_eq!(faults.affect(&hidden), hidden.replicas.contains(&2));
        }
        assert!(faults.is_leaderless(&unreported(&[5, 2])), "it needs that link");
        assert!(faults.is_leaderless(&unreported(&[1, 3, 4])));
        let elsewhere = NodeFaults { unresponsive: &[], ..faults };
        assert!(elsewhere.explain(&partition(5, &[5, 1, 2], &[5, 1])));
        assert!(!elsewhere.explain(&partition(1, &[5, 1, 2], &[5, 1])));
    }
}
