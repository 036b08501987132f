//! A Raft group's membership, and the steps from one membership to another.
//!
//! A change adds learners first, then enters a joint configuration, then leaves it explicitly. Each
//! step depends only on the committed membership, so a new leader continues where the previous one
//! stopped.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::internal::{MemberChange, MembersChange};
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState,
};

/// The members of a group, as one of its replicas has applied them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The voters. In a joint configuration, these are the new half.
    pub voters: BTreeSet<u64>,
    /// The old half of a joint configuration, and otherwise empty.
    pub outgoing: BTreeSet<u64>,
    /// Replicas that receive the log but do not vote.
    pub learners: BTreeSet<u64>,
    /// Node of each member.
    pub nodes: BTreeMap<u64, u64>,
}

/// Another replica of the group, as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follower {
    /// The replica ID.
    pub replica: u64,
    /// Number of entries by which it trails the leader.
    pub lag_entries: u64,
    /// The follower has all entries up to a recent commit index. A new leader assumes this until it
    /// has evidence.
    pub in_sync: bool,
    /// The leader has confirmed that the follower has all entries up to a recent commit index.
    pub caught_up: bool,
    /// The follower has responded within the last election timeout.
    pub is_active: bool,
}

/// A leader's knowledge of its group at one instant.
#[derive(Debug)]
pub struct GroupProgress {
    pub term: u64,
    pub committed_index: u64,
    /// The leader's last entry.
    pub last_index: u64,
    /// All replicas, including the leader.
    pub replicas: Vec<ReplicaPosition>,
}

/// How much of the log a replica holds.
#[derive(Debug)]
pub struct ReplicaPosition {
    pub replica: u64,
    pub node: u64,
    /// Whether it votes, in either half of a joint configuration.
    pub is_voter: bool,
    /// Its last entry; `None` until it has acknowledged one to this leader.
    pub last_index: Option<u64>,
}

impl Follower {
    /// Returns whether the follower is caught up and active, so that a quorum can rely on it.
    fn is_healthy(&self) -> bool {
        self.caught_up && self.is_active
    }
}

/// The leader's next step in a membership change.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Propose this change.
    Change(MembersChange),
    /// Wait for these replicas to catch up.
    Wait(Vec<u64>),
    /// Transfer leadership to this replica, because the leader is being removed.
    Transfer(u64),
    /// The target membership is reached.
    Done,
}

impl Members {
    pub fn new(conf: &ConfState, nodes: &BTreeMap<u64, u64>) -> Self {
        let set = |ids: &[u64]| ids.iter().copied().collect();
        Self {
            voters: set(&conf.voters),
            outgoing: set(&conf.voters_outgoing),
            learners: conf.learners.iter().chain(&conf.learners_next).copied().collect(),
            nodes: nodes.clone(),
        }
    }

    /// Returns whether each half of the configuration has a majority of voters that satisfy
    /// `is_complete`: alive and holding all committed entries.
    pub(crate) fn has_complete_majority(&self, is_complete: impl Fn(u64) -> bool) -> bool {
        let halves = [&self.voters, &self.outgoing].into_iter().filter(|half| !half.is_empty());
        halves.into_iter().all(|half| {
            let complete = half.iter().filter(|id| is_complete(**id)).count();
            complete > half.len() / 2
        })
    }

    /// Returns the next step towards the voters `target` and `target_learners`, which
    /// both map replica IDs to nodes. `followers` is the view that `leader` has of the other
    /// replicas.
    ///
    /// No step leaves the group without a majority of live, caught-up voters. It waits instead, so
    /// that the target can still be changed.
    pub fn step_towards(
        &self,
        target: &BTreeMap<u64, u64>,
        target_learners: &BTreeMap<u64, u64>,
        leader: u64,
        followers: &[Follower],
    ) -> Step {
        let is_healthy = |id: &u64| {
            *id == leader
                || followers.iter().any(|other| other.replica == *id && other.is_healthy())
        };
        if !self.outgoing.is_empty() {
            return self.leave_joint(leader, is_healthy);
        }
        if let Some(step) = self.learners_step(target, target_learners) {
            return step;
        }
        let wanted = match self.next_voters(target, is_healthy) {
            Ok(voters) => voters,
            Err(behind) => return Step::Wait(behind),
        };
        let joining = wanted.iter().filter(|id| !self.voters.contains(id));
        let leaving = self.voters.iter().filter(|id| !wanted.contains(id));
        let changes: Vec<MemberChange> = joining
            .map(|id| member_change(ConfChangeType::AddNode, *id))
            .chain(leaving.map(|id| match target_learners.contains_key(id) {
                true => member_change(ConfChangeType::AddLearnerNode, *id),
                false => member_change(ConfChangeType::RemoveNode, *id),
            }))
            .collect();
        if changes.is_empty() {
            return Step::Done;
        }
        let after = Self { voters: wanted, ..Self::default() };
        if !after.has_complete_majority(|id| is_healthy(&id)) {
            return Step::Wait(after.voters.into_iter().filter(|id| !is_healthy(id)).collect());
        }
        let transition = ConfChangeTransition::Explicit as i32;
        Step::Change(MembersChange { transition, changes, nodes: BTreeMap::new() })
    }

    /// Returns the next step for leaving a joint configuration.
    fn leave_joint(&self, leader: u64, is_healthy: impl Fn(&u64) -> bool) -> Step {
        if self.voters.contains(&leader) {
            return Step::Change(MembersChange::default());
        }
        // A leader that is only in the outgoing half must transfer leadership first, or it would
        // lead a group that it has left.
        match self.voters.iter().find(|id| is_healthy(id)) {
            Some(successor) => Step::Transfer(*successor),
            None => Step::Wait(self.voters.iter().copied().collect()),
        }
    }

    /// Returns a step that removes an unwanted learner or adds a missing one.
    fn learners_step(
        &self,
        target: &BTreeMap<u64, u64>,
        target_learners: &BTreeMap<u64, u64>,
    ) -> Option<Step> {
        let is_wanted = |id: &u64| target.contains_key(id) || target_learners.contains_key(id);
        if let Some(unwanted) = self.learners.iter().find(|id| !is_wanted(id)) {
            return Some(Step::Change(learner_change(ConfChangeType::RemoveNode, *unwanted, None)));
        }
        let known = |id: &u64| self.voters.contains(id) || self.learners.contains(id);
        let (id, node) = target.iter().chain(target_learners).find(|(id, _)| !known(id))?;
        Some(Step::Change(learner_change(ConfChangeType::AddLearnerNode, *id, Some(*node))))
    }

    /// Returns the next set of voters, or the replicas to wait for as the error.
    ///
    /// This is the target once all its new replicas have caught up. Until then, caught-up replicas
    /// replace departing voters that are down, because a new replica that shares a node with an old
    /// one is created only once the group can spare the old one.
    fn next_voters(
        &self,
        target: &BTreeMap<u64, u64>,
        is_healthy: impl Fn(&u64) -> bool,
    ) -> Result<BTreeSet<u64>, Vec<u64>> {
        let new = target.keys().copied().filter(|id| !self.voters.contains(id));
        let (ready, behind): (Vec<u64>, Vec<u64>) = new.partition(|id| is_healthy(id));
        if behind.is_empty() {
            return Ok(target.keys().copied().collect());
        }
        let leaving = self.voters.iter().filter(|id| !target.contains_key(id));
        let dead: Vec<u64> = leaving.filter(|id| !is_healthy(id)).copied().collect();
        if ready.is_empty() || dead.is_empty() {
            return Err(behind);
        }
        let mut voters = self.voters.clone();
        for (new, old) in ready.into_iter().zip(dead) {
            voters.remove(&old);
            voters.insert(new);
        }
        Ok(voters)
    }
}

fn member_change(change_type: ConfChangeType, replica_id: u64) -> MemberChange {
    MemberChange { change_type: change_type as i32, replica_id }
}

/// Returns whether a change removes its replica.
pub(super) fn removes(change: &MemberChange) -> bool {
    change.change_type == ConfChangeType::RemoveNode as i32
}

/// Builds a change that adds or removes one learner. The voters stay the same, so it needs no joint
/// configuration.
fn learner_change(change_type: ConfChangeType, replica: u64, node: Option<u64>) -> MembersChange {
    MembersChange {
        transition: ConfChangeTransition::Auto as i32,
        changes: vec![member_change(change_type, replica)],
        nodes: node.map(|node| (replica, node)).into_iter().collect(),
    }
}

/// Validates a change and converts it to raft's type field by field, so that rust-protobuf never
/// parses network input.
#[expect(clippy::needless_update, reason = "raft-proto's version has more fields")]
pub(super) fn to_raft(change: &MembersChange) -> Result<ConfChangeV2, String> {
    let transition = match change.transition {
        0 => ConfChangeTransition::Auto,
        // Implicit transitions are not used: the leader at the time leaves them automatically, so
        // the group would get stuck if there is none.
        2 => ConfChangeTransition::Explicit,
        other => return Err(format!("transition {other} is not supported")),
    };
    if transition == ConfChangeTransition::Auto && change.changes.len() > 1 {
        return Err("multiple changes require a joint configuration".into());
    }
    let mut raft = ConfChangeV2 { transition, ..ConfChangeV2::default() };
    for member in &change.changes {
        let change_type = match member.change_type {
            0 => ConfChangeType::AddNode,
            1 => ConfChangeType::RemoveNode,
            2 => ConfChangeType::AddLearnerNode,
            other => return Err(format!("unknown change type {other}")),
        };
        if member.replica_id == 0 {
            return Err("replica 0 does not exist".into());
        }
        raft.mut_changes().push(ConfChangeSingle {
            change_type,
            node_id: member.replica_id,
            ..ConfChangeSingle::default()
        });
    }
    Ok(raft)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(voters: &[u64], outgoing: &[u64], learners: &[u64]) -> Members {
        let set = |ids: &[u64]| ids.iter().copied().collect();
        Members {
            voters: set(voters),
            outgoing: set(outgoing),
            learners: set(learners),
            nodes: BTreeMap::new(),
        }
    }

    fn target(ids: &[u64]) -> BTreeMap<u64, u64> {
        ids.iter().map(|id| (*id, id % 10)).collect()
    }

    fn follower(replica: u64, caught_up: bool) -> Follower {
        Follower { replica, lag_entries: 0, in_sync: true, caught_up, is_active: true }
    }

    fn changes(step: Step) -> (i32, Vec<(i32, u64)>) {
        let Step::Change(change) = step else { panic!("expected a change, got {step:?}") };
        let changes = change.changes.iter().map(|c| (c.change_type, c.replica_id)).collect();
        (change.transition, changes)
    }

    #[test]
    fn new_replica_joins_as_a_learner_and_is_promoted_once_caught_up() {
        let step =
            members(&[1, 2, 3], &[], &[]).step_towards(&target(&[1, 2, 14]), &target(&[]), 1, &[]);
        let Step::Change(change) = &step else { panic!("{step:?}") };
        assert_eq!(change.nodes, [(14, 4)].into());
        assert_eq!(changes(step), (0, vec![(2, 14)]));
        let with_learner = members(&[1, 2, 3], &[], &[14]);
        let behind = [follower(2, true), follower(14, false)];
        let step = with_learner.step_towards(&target(&[1, 2, 14]), &target(&[]), 1, &behind);
        assert_eq!(step, Step::Wait(vec![14]));
        let ready = [follower(14, true)];
        let step = with_learner.step_towards(&target(&[1, 2, 14]), &target(&[]), 1, &ready);
        assert_eq!(changes(step), (2, vec![(0, 14), (1, 3)]));
        let joint = members(&[1, 2, 14], &[1, 2, 3], &[]);
        assert_eq!(
            changes(joint.step_towards(&target(&[1, 2, 14]), &target(&[]), 1, &ready)),
            (0, vec![])
        );
        let after = members(&[1, 2, 14], &[], &[]);
        assert_eq!(after.step_towards(&target(&[1, 2, 14]), &target(&[]), 1, &ready), Step::Done);
    }

    #[test]
    fn departing_leader_transfers_before_leaving_the_joint_configuration() {
        let joint = members(&[11, 12], &[1, 2], &[]);
        let target = target(&[11, 12]);
        let successors = [follower(2, true), follower(11, false), follower(12, true)];
        assert_eq!(
            joint.step_towards(&target, &BTreeMap::new(), 1, &successors),
            Step::Transfer(12)
        );
        assert_eq!(joint.step_towards(&target, &BTreeMap::new(), 1, &[]), Step::Wait(vec![11, 12]));
        assert_eq!(changes(joint.step_towards(&target, &BTreeMap::new(), 12, &[])), (0, vec![]));
    }

    #[test]
    fn voters_never_change_to_a_set_without_a_live_majority() {
        let dead = |replica| Follower { is_active: false, ..follower(replica, true) };
        let group = members(&[1, 2, 3], &[], &[]);
        let none = target(&[]);
        // Replica 3 was caught up when its node died. With only 1 and 3, nothing could be
        // committed, not even a rollback.
        let followers = [follower(2, true), dead(3)];
        let step = group.step_towards(&target(&[1, 3]), &none, 1, &followers);
        assert_eq!(step, Step::Wait(vec![3]));
        let step = group.step_towards(&target(&[1, 2]), &none, 1, &followers);
        assert_eq!(changes(step), (2, vec![(1, 3)]));
    }

    #[test]
    fn caught_up_learner_replaces_a_dead_voter_while_others_lag() {
        // Replica 11 replaces replica 1 on the same node. That node waits until the group can spare
        // replica 1, which requires replacing the dead replica 3 first.
        let group = members(&[1, 2, 3], &[], &[11, 14]);
        let dead = Follower { is_active: false, ..follower(3, true) };
        let followers = [follower(1, true), dead, follower(11, false), follower(14, true)];
        let (wanted, none) = (target(&[11, 2, 14]), target(&[]));
        let step = group.step_towards(&wanted, &none, 2, &followers);
        assert_eq!(changes(step), (2, vec![(0, 14), (1, 3)]));
        let alive = [follower(1, true), follower(3, true), follower(11, false), follower(14, true)];
        assert_eq!(group.step_towards(&wanted, &none, 2, &alive), Step::Wait(vec![11]));
    }

    #[test]
    fn both_halves_of_a_joint_configuration_need_a_complete_majority() {
        let joint = members(&[1, 2, 14], &[1, 2, 3], &[]);
        assert!(joint.has_complete_majority(|id| id != 3));
        assert!(joint.has_complete_majority(|id| id != 14));
        assert!(!joint.has_complete_majority(|id| id != 14 && id != 1));
        assert!(!members(&[1], &[], &[2]).has_complete_majority(|id| id != 1));
    }

    #[test]
    fn learners_of_an_abandoned_target_are_removed() {
        let step = members(&[1, 2, 3], &[], &[14]).step_towards(
            &target(&[1, 2, 15]),
            &target(&[]),
            1,
            &[],
        );
        assert_eq!(changes(step), (0, vec![(1, 14)]));
    }

    #[test]
    fn joint_configuration_of_an_abandoned_target_is_left_first() {
        let joint = members(&[1, 2, 14], &[1, 2, 3], &[]);
        assert_eq!(
            changes(joint.step_towards(&target(&[1, 2, 3]), &target(&[]), 1, &[])),
            (0, vec![])
        );
    }

    #[test]
    fn permanent_learners_are_added_and_a_voter_is_demoted() {
        let (voters, target_learners) = (target(&[1, 2]), target(&[3, 14]));
        let step = members(&[1, 2, 3], &[], &[]).step_towards(&voters, &target_learners, 1, &[]);
        assert_eq!(changes(step), (0, vec![(2, 14)]));
        let with_learner = members(&[1, 2, 3], &[], &[14]);
        let step = with_learner.step_towards(
            &voters,
            &target_learners,
            1,
            &[follower(2, true), follower(14, false)],
        );
        assert_eq!(changes(step), (2, vec![(2, 3)]), "a lagging learner does not block the change");
        let after = members(&[1, 2], &[], &[3, 14]);
        assert_eq!(after.step_towards(&voters, &target_learners, 1, &[]), Step::Done);
        let step = after.step_towards(&voters, &target(&[3]), 1, &[]);
        assert_eq!(changes(step), (0, vec![(1, 14)]));
    }
}
