//! Tracks the leader and the in-sync replicas of each Raft group, from local replicas and from
//! leaders' announcements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_wire::internal::LeaderStatus;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::cluster::view::PartitionView;
use crate::cluster::{GroupId, NodeId, ReplicaId};
use crate::locks::{Rank, RankedLock};
use crate::shared_map::SharedMap;

/// The leader and term of each Raft group.
pub(crate) type Leaders = SharedMap<GroupId, (NodeId, u64)>;

/// A Raft group's in-sync replicas, as its latest leader announced them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum InSyncSet {
    /// The partition's current replicas. This usual case takes no space in an announcement, and is
    /// all that older versions announce.
    All,
    Only(Arc<[ReplicaId]>),
}

impl InSyncSet {
    pub(crate) fn contains(&self, partition: Option<&PartitionView>, replica: ReplicaId) -> bool {
        match self {
            Self::All => {
                partition.is_some_and(|it| it.replicas.iter().any(|(id, _)| *id == replica))
            }
            Self::Only(replicas) => replicas.contains(&replica),
        }
    }
}

pub(crate) type InSyncSets = SharedMap<GroupId, InSyncSet>;

#[derive(Debug, Default)]
struct LeadershipState {
    /// Groups with a known leader.
    leaders: Leaders,
    /// The latest term of each group without a known leader.
    leaderless: BTreeMap<GroupId, u64>,
    in_sync: InSyncSets,
    /// Elections won by this node since the last call of [`Leadership::take_won_elections`].
    won: Vec<LeaderStatus>,
}

/// Leaders by group; shared between worker threads and tasks.
#[derive(Debug)]
pub(crate) struct Leadership {
    own: AtomicU64,
    state: RankedLock<Mutex<LeadershipState>>,
    /// Notified on every change.
    pub(crate) changed: Notify,
}

impl Leadership {
    pub(crate) fn new(own: NodeId) -> Self {
        Self {
            own: AtomicU64::new(own),
            state: RankedLock::new(Rank::Leaf, Mutex::default()),
            changed: Notify::new(),
        }
    }

    /// Sets this node's id. Must be called before it leads any group.
    pub(crate) fn set_own(&self, own: NodeId) {
        self.own.store(own, Ordering::Release);
    }

    fn is_own(&self, leader: NodeId) -> bool {
        leader == self.own.load(Ordering::Acquire)
    }

    /// Records a leader reported by a local replica or by the leader itself. Ignores older terms.
    pub(crate) fn learn(&self, group: GroupId, leader: NodeId, term: u64) {
        let mut state = self.state.lock();
        let before = state.leaders.get(&group).copied();
        let before = before.or_else(|| Some((0, *state.leaderless.get(&group)?)));
        let (known_leader, known_term) = before.unwrap_or_default();
        let is_update = term > known_term || (term == known_term && known_leader != leader);
        // Within a term, keep a known leader even if one replica does not know it yet.
        if !is_update || (term == known_term && leader == 0 && !self.is_own(known_leader)) {
            return;
        }
        if leader == 0 {
            state.leaders.remove(&group);
            state.leaderless.insert(group, term);
        } else {
            state.leaderless.remove(&group);
            state.leaders.insert(group, (leader, term));
        }
        if self.is_own(leader) {
            state.won.push(LeaderStatus { group_id: group, term });
        }
        drop(state);
        self.changed.notify_one();
    }

    /// Records a group's in-sync replicas, if `leader` is its current leader and term.
    pub(crate) fn set_in_sync(&self, group: GroupId, leader: (NodeId, u64), set: InSyncSet) {
        let mut state = self.state.lock();
        if state.in_sync.get(&group) != Some(&set) && state.leaders.get(&group) == Some(&leader) {
            state.in_sync.insert(group, set);
        }
    }

    pub(crate) fn in_sync_sets(&self) -> InSyncSets {
        self.state.lock().in_sync.clone()
    }

    /// Returns the highest known term of these groups.
    pub(crate) fn highest_term(&self, groups: impl Iterator<Item = GroupId>) -> u64 {
        let state = self.state.lock();
        let term = |group| {
            let led = state.leaders.get(&group).map(|(_, term)| term);
            led.or_else(|| state.leaderless.get(&group)).copied()
        };
        groups.filter_map(term).max().unwrap_or(0)
    }

    /// Forgets a group whose replica left this node, because the entry may go stale.
    pub(crate) fn forget(&self, group: GroupId) {
        let mut state = self.state.lock();
        state.leaders.remove(&group);
        state.leaderless.remove(&group);
        state.in_sync.remove(&group);
        drop(state);
        self.changed.notify_one();
    }

    /// Returns the groups with a known leader.
    pub(crate) fn leaders(&self) -> Leaders {
        self.state.lock().leaders.clone()
    }

    /// Returns the groups that this node leads.
    pub(crate) fn led_groups(&self) -> Vec<LeaderStatus> {
        let state = self.state.lock();
        let own = state.leaders.iter().filter(|(_, (leader, _))| self.is_own(*leader));
        own.map(|(group, (_, term))| LeaderStatus { group_id: *group, term: *term }).collect()
    }

    /// Returns those of `groups` that this node leads.
    pub(crate) fn led_among(&self, groups: BTreeSet<GroupId>) -> Vec<LeaderStatus> {
        let state = self.state.lock();
        let status = |group_id| {
            let (leader, term) = *state.leaders.get(&group_id)?;
            self.is_own(leader).then_some(LeaderStatus { group_id, term })
        };
        groups.into_iter().filter_map(status).collect()
    }

    pub(crate) fn take_won_elections(&self) -> Vec<LeaderStatus> {
        std::mem::take(&mut self.state.lock().won)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_terms_do_not_replace_newer_ones() {
        let leadership = Leadership::new(1);
        leadership.learn(7, 2, 5);
        leadership.learn(7, 3, 4);
        assert_eq!(leadership.leaders().get(&7), Some(&(2, 5)));
        leadership.learn(7, 0, 6);
        assert!(!leadership.leaders().contains_key(&7));
        leadership.learn(7, 1, 6);
        assert_eq!(leadership.led_groups(), [LeaderStatus { group_id: 7, term: 6 }]);
        assert_eq!(leadership.take_won_elections().len(), 1);
    }

    #[test]
    fn deposed_leader_cannot_change_the_in_sync_set() {
        let leadership = Leadership::new(1);
        leadership.learn(7, 2, 5);
        leadership.set_in_sync(7, (2, 5), InSyncSet::Only([20, 30].into()));
        leadership.learn(7, 3, 6);
        leadership.set_in_sync(7, (2, 5), InSyncSet::All);
        assert_eq!(leadership.in_sync_sets().get(&7), Some(&InSyncSet::Only([20, 30].into())));
    }
}
