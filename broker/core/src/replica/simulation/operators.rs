//! Simulated operators, whose random commands may overlap or target dead machines.
//!
//! This module also models the safety checks that the cluster layer makes with a Raft group's
//! leader before it accepts a command.

use rand::RngExt;
use rand::seq::SliceRandom;

use super::World;
use super::groups::{REPLICA_BASE, main_replica};
use super::members::REPLICAS_MAX;
use super::plan::InjectedBug;
use crate::replica::core::{Proposal, ProposalBody};
use crate::replica::members::Members;

/// Replica IDs reserved for replacing dead machines at the end of a run.
const REPLICA_IDS_RESERVED: u64 = 16;

impl World {
    /// Issues a few commands in a row, or kills a machine permanently.
    pub(super) fn run_operator_commands(&mut self) {
        if self.random.random_range(0..4) == 0 {
            return self.lose_machine();
        }
        for _ in 0..self.random.random_range(1..4) {
            if self.placement.next_replica() + REPLICA_IDS_RESERVED > REPLICA_BASE + REPLICAS_MAX {
                return;
            }
            let mut nodes = self.placement.target_nodes();
            nodes.shuffle(&mut self.random);
            let one = nodes[0];
            if self.random.random_range(0..2) == 0 {
                self.request_reassignment(&nodes, Some(one), "replica replacements requested");
            } else {
                let mut all = self.nodes();
                all.shuffle(&mut self.random);
                all.truncate(self.random.random_range(1..=nodes.len().max(3)));
                self.request_reassignment(&all, None, "reassignments requested");
            }
        }
    }

    /// Kills a machine permanently, if none is dead yet and both the current and the target
    /// membership can spare it. The target matters because a vote may move to a machine that has
    /// just died. Otherwise only `cluster recover` would help, and nothing would be left to check.
    fn lose_machine(&mut self) {
        let node = self.pick_fault_node();
        let is_first = self.machines.values().all(|machine| !machine.is_dead);
        let target_nodes = self.placement.target_nodes();
        let remaining = target_nodes.iter().filter(|other| **other != node).count();
        if !is_first || remaining <= target_nodes.len() / 2 || !self.has_quorum_without(Some(node))
        {
            return;
        }
        let now = self.now;
        let machine = self.machine(node);
        machine.is_dead = true;
        machine.restart_at = u64::MAX;
        machine.stop(now);
        self.counters.count("permanent machine failures");
        self.log_event(format_args!("{node} failed permanently"));
    }

    fn request_reassignment(&mut self, nodes: &[u64], replace: Option<u64>, label: &'static str) {
        self.counters.count(label);
        if self.is_accepted(nodes, replace) {
            self.set_target(nodes, replace);
        } else {
            self.counters.count("operator commands rejected");
        }
    }

    /// Mirrors the checks of `Placement::reassign_partition`.
    fn is_accepted(&self, nodes: &[u64], replace: Option<u64>) -> bool {
        let holders = self.placement.target_nodes();
        let is_dead = |node: &u64| self.machines[node].is_dead;
        let is_new = |node: &u64| !holders.contains(node) || replace == Some(*node);
        let alive = nodes.iter().filter(|node| !is_dead(node)).count();
        let has_live_majority =
            alive > nodes.len() / 2 && !nodes.iter().any(|n| is_new(n) && is_dead(n));
        let injected_bug = self.run_config.injected_bug;
        (has_live_majority || injected_bug == Some(InjectedBug::MoveToDeadNodes))
            && (replace.is_none()
                || self.has_quorum_without(replace)
                || injected_bug == Some(InjectedBug::UncheckedReplacement))
    }

    /// Returns whether, in its leader's view, every Raft group has a majority of live, caught-up
    /// replicas without `node`. Replicas that are being replaced are excluded.
    pub(super) fn has_quorum_without(&self, node: Option<u64>) -> bool {
        self.groups.ids().all(|group| self.group_has_quorum_without(group, node))
    }

    fn group_has_quorum_without(&self, group: u64, node: Option<u64>) -> bool {
        let leaders = self.machines.values().filter(|machine| machine.is_leader(group));
        let leaders = leaders.filter_map(|machine| Some((machine, machine.core(group)?)));
        let Some((leader, core)) = leaders.max_by_key(|(_, core)| core.view().term) else {
            return false;
        };
        // Proposals queued on the leader would be processed before this check.
        let is_members = |(to, proposal): &(u64, Proposal)| {
            *to == group && matches!(proposal.body, ProposalBody::Members(_))
        };
        let is_changing = core.is_changing_members() || leader.proposals.iter().any(is_members);
        if core.view().term < self.groups[group].newest_term || is_changing {
            return false;
        }
        let (members, followers): (Members, _) = (core.members(), core.followers());
        let is_caught_up = |id: u64| {
            let follower = followers.iter().find(|other| other.replica == id);
            id == core.replica() || follower.is_some_and(|follower| follower.caught_up)
        };
        members.has_complete_majority(|id| {
            let Some(on) = members.nodes.get(&id) else { return false };
            let is_superseded =
                self.placement.assigned_to(*on).is_some_and(|newer| newer > main_replica(id));
            Some(*on) != node && !self.machines[on].is_dead && !is_superseded && is_caught_up(id)
        })
    }

    /// Issues the final command, which replaces the dead machines.
    pub(super) fn replace_dead_machines(&mut self) {
        let is_dead = |node: &u64| self.machines[node].is_dead;
        let mut nodes = self.placement.target_nodes();
        if !nodes.iter().any(is_dead) && !self.placement.replicas.values().any(is_dead) {
            return;
        }
        let free = self.nodes().into_iter().filter(|node| !nodes.contains(node) && !is_dead(node));
        let mut free: Vec<u64> = free.collect();
        // The Raft group shrinks if no spare machine is left.
        nodes.retain_mut(|node| !is_dead(node) || free.pop().map(|spare| *node = spare).is_some());
        self.set_target(&nodes, None);
    }
}
