//! The Raft groups of a run, and the IDs of their replicas.
//!
//! All groups share one placement, so every machine holds a replica of each group or of none.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};

use super::oracle::Oracle;

/// The group that every run has, and that the simulator's own clients use. A feature's groups have
/// the IDs that follow.
pub(super) const MAIN_GROUP: u64 = 7;
/// The main group's initial replica on node N has ID `REPLICA_BASE + N`.
pub(super) const REPLICA_BASE: u64 = 100;
/// The distance between the IDs of a machine's replicas in consecutive groups. Replica IDs are
/// unique in a cluster, because the hard-state journal uses them as keys.
const REPLICA_STRIDE: u64 = 1_000;

/// Returns the ID of `group`'s replica that is placed with the main group's replica `main`.
pub(super) fn replica_in(group: u64, main: u64) -> u64 {
    main + (group - MAIN_GROUP) * REPLICA_STRIDE
}

/// Returns the ID of the main group's replica that is placed with `replica`.
pub(super) fn main_replica(replica: u64) -> u64 {
    replica % REPLICA_STRIDE
}

/// Translates a map from the main group's replica IDs to nodes into the same map for `group`.
pub(super) fn replicas_in(group: u64, main: &BTreeMap<u64, u64>) -> BTreeMap<u64, u64> {
    main.iter().map(|(replica, node)| (replica_in(group, *replica), *node)).collect()
}

/// What the world knows about one Raft group.
pub(super) struct Group {
    pub(super) oracle: Oracle,
    /// The target node and the term of a leadership transfer in progress.
    pub(super) transfer: Option<(u64, u64)>,
    /// The newest term that had a leader, which may have failed since.
    pub(super) newest_term: u64,
}

impl Group {
    pub(super) fn new(oracle: Oracle) -> Self {
        Self { oracle, transfer: None, newest_term: 0 }
    }
}

/// One value for each Raft group of a run, indexed by group ID.
#[derive(Clone, Debug)]
pub(super) struct PerGroup<T>(Vec<T>);

impl<T> PerGroup<T> {
    /// Returns the IDs of all groups, starting with the main group.
    pub(super) fn ids(&self) -> std::ops::Range<u64> {
        MAIN_GROUP..MAIN_GROUP + self.0.len() as u64
    }
}

impl<T> FromIterator<T> for PerGroup<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        Self(values.into_iter().collect())
    }
}

impl<T> Index<u64> for PerGroup<T> {
    type Output = T;

    fn index(&self, group: u64) -> &T {
        &self.0[position(group)]
    }
}

impl<T> IndexMut<u64> for PerGroup<T> {
    fn index_mut(&mut self, group: u64) -> &mut T {
        &mut self.0[position(group)]
    }
}

fn position(group: u64) -> usize {
    usize::try_from(group - MAIN_GROUP).expect("a run has few groups")
}
