//! The assertions that hold after every command of the metadata group.

use std::collections::BTreeSet;

use super::Metadata;

/// How many partitions a debug build checks after each command.
const CHECKED_PARTITIONS_MAX: usize = 64;

/// The counters that no command may lower. Otherwise an ID would be issued twice.
#[derive(Clone, Copy, Debug)]
pub(super) struct Counters([u64; 6]);

impl Metadata {
    pub(super) fn counters(&self) -> Counters {
        Counters([
            self.feature_level.into(),
            self.next_group_id,
            self.next_replica_id,
            self.next_producer_id.unsigned_abs(),
            self.id_floor,
            self.node_id_floor,
        ])
    }

    /// Panics unless this state can follow one with the counters `before`. Every node applies the
    /// same commands, so a panic would stop them all, and only a debug build checks.
    pub(super) fn check_invariants(&self, before: Counters) {
        if !cfg!(debug_assertions) {
            return;
        }
        let after = self.counters();
        assert!(
            before.0.iter().zip(after.0).all(|(old, new)| *old <= new),
            "{before:?} to {after:?}"
        );
        assert!(self.removed_nodes.iter().all(|node| !self.nodes.contains_key(node)));
        for node in self.replaced_nodes.keys() {
            assert!(!self.nodes.contains_key(node) && !self.removed_nodes.contains(node));
            assert_eq!(self.topics.partition_counts(*node).replicas, 0, "node {node}");
        }
        let mut issued = BTreeSet::new();
        for partition in self.topics.partitions().take(CHECKED_PARTITIONS_MAX) {
            assert!(partition.group < self.next_group_id, "{partition:?}");
            let assigned =
                partition.replicas.iter().chain(&partition.target).chain(&partition.leaving);
            let assigned: BTreeSet<_> = assigned.collect();
            let ids = assigned.iter().map(|(id, _)| id).chain(&partition.removed);
            for id in ids {
                // A replica has one partition and one node, and never returns once it was removed.
                assert!(
                    *id < self.next_replica_id && issued.insert(*id),
                    "replica {id} of {partition:?}"
                );
            }
        }
    }
}
