//! Simulated membership changes.
//!
//! This module models the metadata group's placement of the partitions, and the parts of the
//! reconciler and `cluster::placement::reassignment` that act on it. The individual steps come from the
//! broker's real code.

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;
use rand::seq::SliceRandom;

use super::World;
use super::groups::{MAIN_GROUP, REPLICA_BASE, replicas_in};
use super::plan::{GroupKind, InjectedBug};
use crate::error::BrokerError;
use crate::replica::core::{CoreResponse, Proposal, ProposalBody};
use crate::replica::members::{Members, Step};

/// Maximum replicas per run, because the oracle keeps one bit for each.
pub(super) const REPLICAS_MAX: u64 = 120;
/// The first token used for leadership confirmations.
const CONFIRMATION_TOKEN_BASE: u64 = 1 << 62;

/// The current and target placement of all Raft groups, as maps from the main group's replica IDs
/// to nodes.
#[derive(Debug, Default)]
pub(super) struct Placement {
    pub(super) replicas: BTreeMap<u64, u64>,
    /// Empty while no change is in progress.
    pub(super) target: BTreeMap<u64, u64>,
    /// Replicas of abandoned targets.
    leaving: BTreeMap<u64, u64>,
    /// Former members.
    removed: BTreeSet<u64>,
    /// The groups that have reached the target.
    arrived: BTreeSet<u64>,
    changes: u64,
    next_replica: u64,
}

impl Placement {
    pub(super) fn initial(nodes: u64) -> Self {
        Self {
            replicas: (1..=nodes).map(|node| (node + REPLICA_BASE, node)).collect(),
            next_replica: REPLICA_BASE + nodes + 1,
            ..Self::default()
        }
    }

    /// Returns the replica assigned to a node.
    pub(super) fn assigned_to(&self, node: u64) -> Option<u64> {
        let all = self.replicas.iter().chain(&self.target).chain(&self.leaving);
        all.filter(|(_, on)| **on == node).map(|(id, _)| *id).max()
    }

    /// The id that the next new replica gets.
    pub(super) fn next_replica(&self) -> u64 {
        self.next_replica
    }

    /// Returns the nodes that will hold replicas once the current change completes.
    pub(super) fn target_nodes(&self) -> Vec<u64> {
        let placed = if self.target.is_empty() { &self.replicas } else { &self.target };
        placed.values().copied().collect()
    }

    /// Sets a new target as the metadata group would: existing replicas are kept, except on node
    /// `replace`.
    fn reassign(&mut self, nodes: &[u64], replace: Option<u64>) {
        let mut target = BTreeMap::new();
        for node in nodes {
            let kept = self.assigned_to(*node).filter(|_| replace != Some(*node));
            let id = kept.unwrap_or_else(|| {
                self.next_replica += 1;
                self.next_replica - 1
            });
            target.insert(id, *node);
        }
        self.changes += 1;
        self.arrived.clear();
        let abandoned = std::mem::replace(&mut self.target, target);
        self.leaving.extend(abandoned);
        let Self { replicas, target, leaving, .. } = self;
        leaving.retain(|id, _| !replicas.contains_key(id) && !target.contains_key(id));
    }

    fn finish(&mut self) {
        let before = std::mem::replace(&mut self.replicas, std::mem::take(&mut self.target));
        let former = before.into_iter().chain(std::mem::take(&mut self.leaving));
        let former = former.map(|(id, _)| id).filter(|id| !self.replicas.contains_key(id));
        self.removed.extend(former);
    }
}

impl World {
    /// Starts a random membership change.
    pub(super) fn reassign(&mut self) {
        if self.placement.next_replica + 8 > REPLICA_BASE + REPLICAS_MAX {
            return;
        }
        let mut nodes = self.placement.target_nodes();
        let mut free: Vec<u64> =
            self.nodes().into_iter().filter(|node| !nodes.contains(node)).collect();
        free.retain(|node| !self.machines[node].is_dead);
        nodes.shuffle(&mut self.random);
        free.shuffle(&mut self.random);
        let is_moving = !self.placement.target.is_empty();
        let mut lost = None;
        match self.random.random_range(0..8) {
            // Revert to the current placement.
            0 | 1 if is_moving => {
                nodes = self.placement.replicas.values().copied().collect();
                self.counters.count("reassignments reverted");
            }
            0 if self.has_quorum_without(nodes.first().copied()) => lost = nodes.first().copied(),
            1 if self.has_quorum_without(nodes.first().copied()) => {
                // Replace a replica although its data is intact.
                self.counters.count("replicas replaced in place");
                let one = nodes[0];
                return self.set_target(&nodes, Some(one));
            }
            2 if nodes.len() < 5 => nodes.extend(free.first()),
            3 if nodes.len() > 1 => {
                nodes.pop();
            }
            4 => {
                // Move all replicas, as far as there are free nodes.
                for (node, other) in nodes.iter_mut().zip(free) {
                    *node = other;
                }
            }
            _ => {
                if let (Some(node), Some(other)) = (nodes.first_mut(), free.first()) {
                    *node = *other;
                }
            }
        }
        if let Some(node) = lost {
            let seed = self.random.random();
            let restart_at = self.now + self.random.random_range(20..800);
            self.machine(node).lose_disk(seed, restart_at);
            self.counters.count("disks lost and replicas replaced");
        }
        self.set_target(&nodes, lost);
    }

    pub(super) fn set_target(&mut self, nodes: &[u64], replace: Option<u64>) {
        self.placement.reassign(nodes, replace);
        self.counters.count("membership changes started");
        let target = format!("{:?}", self.placement.target);
        self.log_event(format_args!("target {target}, replaced on {replace:?}"));
    }

    /// Creates each machine's assigned replica, and deletes removed ones.
    pub(super) fn reconcile(&mut self) {
        for node in self.nodes() {
            let assigned = self.placement.assigned_to(node);
            let machine = &self.machines[&node];
            let held = machine.replica;
            let is_up = machine.restart_at <= self.now && machine.paused_until <= self.now;
            let is_removed = held.is_some_and(|held| self.placement.removed.contains(&held));
            // Data is deleted only if its replica was superseded or removed.
            let is_due = match (held, assigned) {
                (None, assigned) => assigned.is_some(),
                (Some(held), Some(assigned)) => held < assigned,
                (Some(_), None) => is_removed,
            };
            if machine.is_dead && assigned.is_none() {
                // The run no longer waits for this machine.
                self.machine(node).replica = None;
            }
            if !is_due || !is_up || !self.chance(100) {
                continue;
            }
            // The real reconciler makes the same check before it sets a replica aside.
            let is_replacement = held.is_some() && !is_removed;
            if is_replacement
                && !self.has_quorum_without(None)
                && self.run_config.injected_bug != Some(InjectedBug::UncheckedReplacement)
            {
                self.counters.count("replacements deferred to keep a quorum");
                continue;
            }
            let (now, groups) = (self.now, self.groups.ids());
            let machine = self.machine(node);
            machine.stop(now);
            if held.is_some() && machine.clear(groups).is_err() {
                // The disk is full, so retry later.
                continue;
            }
            machine.replica = assigned;
            machine.was_created = false;
            self.log_event(format_args!("{node} holds {assigned:?} instead of {held:?}"));
            if assigned.is_some() {
                self.start(node);
            }
        }
    }

    /// Lets every leader, including stale ones, take the next step of the change.
    pub(super) fn step_reassignment(&mut self) {
        if self.placement.target.is_empty() {
            return;
        }
        for group in self.groups.ids() {
            if !self.placement.arrived.contains(&group) {
                self.step_group(group);
            }
        }
    }

    fn step_group(&mut self, group: u64) {
        let target = replicas_in(group, &self.placement.target);
        for node in self.nodes() {
            let machine = &self.machines[&node];
            let core = machine.core(group).filter(|_| machine.paused_until <= self.now);
            let Some(core) = core.filter(|core| core.is_leader()) else { continue };
            let none = BTreeMap::new();
            let mut followers = core.followers();
            if self.run_config.injected_bug == Some(InjectedBug::MoveToDeadNodes) {
                let voters = core.members().voters;
                for voter in followers.iter_mut().filter(|other| voters.contains(&other.replica)) {
                    (voter.caught_up, voter.is_active) = (true, true);
                }
            }
            let step = core.members().step_towards(&target, &none, core.replica(), &followers);
            let log_start = core.view().log_start_offset;
            match step {
                Step::Change(change) => {
                    let body = ProposalBody::Members(change);
                    self.machine(node).proposals.push((group, Proposal { token: 0, body }));
                }
                Step::Transfer(to) => _ = self.machine(node).transfers.insert(group, Some(to)),
                Step::Wait(_) => {}
                Step::Done => self.confirm_leadership(group, node, log_start),
            }
        }
    }

    /// Confirms leadership with a quorum, because a leader that sees the target reached may have
    /// been deposed.
    fn confirm_leadership(&mut self, group: u64, node: u64, log_start: u64) {
        let token = CONFIRMATION_TOKEN_BASE + (self.placement.changes * 100 + group) * 100 + node;
        if group == MAIN_GROUP && self.run_config.kind == GroupKind::Machine {
            self.machine(node).read_requests.push((group, token));
        } else {
            let body = ProposalBody::AdvanceLogStart(log_start);
            self.machine(node).proposals.push((group, Proposal { token, body }));
        }
    }

    /// Completes the change once every group's leadership confirmation has succeeded. Returns false
    /// if `token` belongs to another request.
    pub(super) fn handle_confirmation(
        &mut self,
        token: u64,
        response: &Result<CoreResponse, BrokerError>,
    ) -> bool {
        if token < CONFIRMATION_TOKEN_BASE {
            return false;
        }
        if response.is_err() {
            return true;
        }
        let encoded = token - CONFIRMATION_TOKEN_BASE;
        let (node, group, changes) = (encoded % 100, encoded / 100 % 100, encoded / 10_000);
        let target = replicas_in(group, &self.placement.target);
        let core = self.machines[&node].core(group);
        let reached = core.is_some_and(|core| is_reached(&core.members(), &target));
        if !reached || changes != self.placement.changes || target.is_empty() {
            return true;
        }
        self.placement.arrived.insert(group);
        if self.groups.ids().all(|group| self.placement.arrived.contains(&group)) {
            self.placement.finish();
            self.counters.count("membership changes finished");
            let members = format!("{:?}", self.placement.replicas);
            self.log_event(format_args!("members are {members}"));
        }
        true
    }

    /// Returns whether no change is in progress and every machine holds its assigned replica.
    pub(super) fn is_placement_stable(&self) -> bool {
        self.placement.target.is_empty()
            && self
                .machines
                .values()
                .all(|machine| machine.replica == self.placement.assigned_to(machine.node))
    }
}

fn is_reached(members: &Members, target: &BTreeMap<u64, u64>) -> bool {
    members.outgoing.is_empty()
        && members.learners.is_empty()
        && members.voters.iter().eq(target.keys())
}
