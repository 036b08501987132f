//! Chooses nodes for replicas: for new partitions, when draining a node, and when rebalancing.
//!
//! Placement prefers live nodes and distinct racks, then balances replicas and leaders. It runs on
//! the proposing node and moves no data.

pub(super) mod balance;
pub(super) mod desired_replicas;
pub(super) mod reassignment;
pub(super) mod replication;
pub(super) mod throttle;

use std::collections::{BTreeMap, BTreeSet};

use litemap::LiteMap;

use super::NodeId;
use super::view::topics::Topics;

mod even;
#[cfg(test)]
mod tests;

pub(crate) use even::plan_rebalance;

/// The nodes on which replicas may be placed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Nodes {
    /// Each node's rack; empty if not set.
    pub(crate) racks: BTreeMap<NodeId, String>,
    /// The reachable nodes.
    pub(crate) alive: BTreeSet<NodeId>,
}

/// A node's counts of preferred leaders and replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Load {
    leaders: usize,
    replicas: usize,
}

/// The loads of nodes.
#[derive(Clone, Debug)]
pub(crate) struct Loads(LiteMap<NodeId, Load>);

impl Loads {
    /// Computes the loads as they will be once all reassignments in progress have finished.
    pub(crate) fn new(nodes: &Nodes, topics: &Topics) -> Self {
        let load = |id: &NodeId| {
            let counts = topics.partition_counts(*id);
            (*id, Load { leaders: counts.preferred, replicas: counts.target_replicas })
        };
        Self(nodes.racks.keys().map(load).collect())
    }

    fn count(&mut self, node: NodeId, leads: bool) {
        if let Some(load) = self.0.get_mut(&node) {
            load.replicas += 1;
            load.leaders += usize::from(leads);
        }
    }

    fn get(&self, node: NodeId) -> Load {
        self.0.get(&node).copied().unwrap_or_default()
    }

    fn adjust(&mut self, node: NodeId, replicas: isize, leaders: isize) {
        if let Some(load) = self.0.get_mut(&node) {
            load.replicas = load.replicas.saturating_add_signed(replicas);
            load.leaders = load.leaders.saturating_add_signed(leaders);
        }
    }
}

impl Nodes {
    /// Counts the `others` in the same rack as `node`. A node without a rack shares none.
    fn count_in_same_rack(&self, node: NodeId, others: &[NodeId]) -> usize {
        let rack = self.racks.get(&node).filter(|rack| !rack.is_empty());
        let Some(rack) = rack else { return 0 };
        others.iter().filter(|other| **other != node && self.racks.get(other) == Some(rack)).count()
    }
}

/// Chooses nodes for each partition, preferred leader first. `nodes` must have at least
/// `replication_factor` entries. Dead nodes are used only if there are too few live ones.
pub(crate) fn place(
    nodes: &Nodes,
    mut loads: Loads,
    partitions: u32,
    replication_factor: usize,
) -> Vec<Vec<NodeId>> {
    let mut placed: Vec<Vec<NodeId>> = (0..partitions)
        .map(|number| {
            let mut free: Vec<NodeId> = nodes.racks.keys().copied().collect();
            // Rotate the tie-breaking order per partition, to spread followers over pairs of nodes
            // too.
            let rotation = usize::try_from(number).unwrap_or(0);
            let len = free.len().max(1);
            free.rotate_left(rotation % len);
            let mut chosen: Vec<NodeId> = Vec::new();
            while chosen.len() < replication_factor {
                let best = (0..free.len()).min_by_key(|at| {
                    let (id, load) = (free[*at], loads.get(free[*at]));
                    let is_dead = !nodes.alive.contains(&id);
                    (is_dead, nodes.count_in_same_rack(id, &chosen), load.replicas, load.leaders)
                });
                let Some(best) = best else { break };
                chosen.push(free.remove(best));
            }
            let leader = (0..chosen.len()).min_by_key(|at| {
                (!nodes.alive.contains(&chosen[*at]), loads.get(chosen[*at]).leaders)
            });
            if let Some(leader) = leader {
                chosen.swap(0, leader);
            }
            for (position, node) in chosen.iter().enumerate() {
                loads.count(*node, position == 0);
            }
            chosen
        })
        .collect();
    balance_leaders(&mut placed, &mut loads, &nodes.alive);
    placed
}

/// Completes a client's `assignment` to `replication_factor` nodes per partition. Without an
/// assignment, this is [`place`].
pub(crate) fn complete(
    nodes: &Nodes,
    mut loads: Loads,
    mut assignment: Vec<Vec<NodeId>>,
    partitions: u32,
    replication_factor: usize,
) -> Vec<Vec<NodeId>> {
    if assignment.is_empty() {
        return place(nodes, loads, partitions, replication_factor);
    }
    for placed in &mut assignment {
        grow(nodes, &mut loads, placed, replication_factor);
    }
    assignment
}

/// Evens out preferred leaders among the chosen replicas, correcting the greedy first pass.
/// Terminates because every swap reduces the imbalance.
fn balance_leaders(placed: &mut [Vec<NodeId>], loads: &mut Loads, alive: &BTreeSet<NodeId>) {
    let mut has_swapped = true;
    while has_swapped {
        has_swapped = false;
        for nodes in placed.iter_mut() {
            let mut candidates = (1..nodes.len()).filter(|at| alive.contains(&nodes[*at]));
            let leads = |id: NodeId| loads.get(id).leaders;
            let Some(at) = candidates.find(|at| leads(nodes[*at]) + 1 < leads(nodes[0])) else {
                continue;
            };
            nodes.swap(0, at);
            loads.adjust(nodes[0], 0, 1);
            loads.adjust(nodes[at], 0, -1);
            has_swapped = true;
        }
    }
}

/// Adds nodes to `placed` until it has `count` of them, or none is left. Dead nodes are used only
/// if there are too few live ones.
pub(crate) fn grow(nodes: &Nodes, loads: &mut Loads, placed: &mut Vec<NodeId>, count: usize) {
    while placed.len() < count {
        let free = nodes.racks.keys().copied().filter(|id| !placed.contains(id));
        let best = free.min_by_key(|id| {
            let is_dead = !nodes.alive.contains(id);
            (is_dead, nodes.count_in_same_rack(*id, placed), loads.get(*id).replicas)
        });
        let Some(best) = best else { return };
        loads.count(best, false);
        placed.push(best);
    }
}

/// Removes nodes from `placed` until it has `count` of them. Replicas that are out of sync or on a
/// draining node go first, and the preferred leader last.
pub(crate) fn shrink(
    nodes: &Nodes,
    loads: &mut Loads,
    placed: &mut Vec<NodeId>,
    count: usize,
    is_in_sync: impl Fn(NodeId) -> bool,
) {
    while placed.len() > count {
        let worst = placed.iter().copied().enumerate().max_by_key(|&(at, id)| {
            let (is_draining, is_follower) = (!nodes.racks.contains_key(&id), at > 0);
            let in_same_rack = nodes.count_in_same_rack(id, placed);
            (!is_in_sync(id), is_draining, is_follower, in_same_rack, loads.get(id).replicas)
        });
        let Some((at, id)) = worst else { return };
        loads.adjust(id, -1, 0);
        placed.remove(at);
    }
}

/// Replaces each of `holders` that is not in `nodes` with a live node. Returns `None` if there are
/// too few.
pub(crate) fn replace_ineligible(
    nodes: &Nodes,
    loads: &mut Loads,
    holders: &[NodeId],
) -> Option<Vec<NodeId>> {
    let mut placed: Vec<NodeId> = holders.to_vec();
    for at in 0..placed.len() {
        let leaving = placed[at];
        if nodes.racks.contains_key(&leaving) {
            continue;
        }
        let others: Vec<NodeId> = placed.iter().copied().filter(|id| *id != leaving).collect();
        let free = nodes.racks.keys().filter(|id| !placed.contains(id) && nodes.alive.contains(id));
        let successor = free.copied().min_by_key(|id| {
            let load = loads.get(*id);
            (nodes.count_in_same_rack(*id, &others), load.replicas, load.leaders)
        })?;
        loads.count(successor, at == 0);
        placed[at] = successor;
    }
    Some(placed)
}
