//! Plans a rebalance with a greedy search for few moves: racks and replicas first, then leaders.

use std::collections::HashMap;

use super::{Loads, Nodes};
use crate::cluster::NodeId;

/// A partition's current and planned nodes, preferred leader first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Planned<K> {
    pub(crate) partition: K,
    /// The current nodes.
    pub(crate) from: Vec<NodeId>,
    /// The planned nodes.
    pub(crate) to: Vec<NodeId>,
}

/// Plans moves until the nodes' counts of replicas, and of preferred leaders, differ by at most
/// one, as far as racks allow. Returns the partitions that change. Dead nodes neither gain nor lose
/// replicas: an operator decides whether to repair or remove them.
pub(crate) fn even_out<K: Clone>(
    nodes: &Nodes,
    mut loads: Loads,
    partitions: Vec<(K, Vec<NodeId>)>,
) -> Vec<Planned<K>> {
    let mut planned: Vec<Planned<K>> = partitions
        .into_iter()
        .map(|(partition, from)| Planned { partition, to: from.clone(), from })
        .collect();
    let alive: Vec<NodeId> =
        nodes.racks.keys().copied().filter(|id| nodes.alive.contains(id)).collect();
    spread_racks(nodes, &mut loads, &alive, &mut planned);
    // Terminates because each move is to a node with at least two fewer replicas, which lowers the
    // sum of squares.
    while move_one(nodes, &mut loads, &alive, &mut planned) {}
    even_leaders(&mut loads, &alive, &mut planned);
    planned.retain(|one| one.from != one.to);
    planned
}

/// Moves replicas that share a rack to a rack with fewer of them. Each move reduces the number of
/// same-rack pairs.
fn spread_racks<K>(nodes: &Nodes, loads: &mut Loads, alive: &[NodeId], planned: &mut [Planned<K>]) {
    for one in planned {
        for at in 0..one.to.len() {
            let leaving = one.to[at];
            let others: Vec<NodeId> = one.to.iter().copied().filter(|id| *id != leaving).collect();
            let mates = nodes.rack_mates(leaving, &others);
            if mates == 0 || !alive.contains(&leaving) {
                continue;
            }
            let free = alive.iter().copied().filter(|id| !one.to.contains(id));
            let successor =
                free.min_by_key(|id| (nodes.rack_mates(*id, &others), loads.of(*id).replicas));
            let Some(successor) = successor.filter(|id| nodes.rack_mates(*id, &others) < mates)
            else {
                continue;
            };
            replace(loads, one, at, successor);
        }
    }
}

fn move_one<K>(
    nodes: &Nodes,
    loads: &mut Loads,
    alive: &[NodeId],
    planned: &mut [Planned<K>],
) -> bool {
    let mut by_load = alive.to_vec();
    by_load.sort_by_key(|id| loads.of(*id).replicas);
    for full in by_load.iter().rev() {
        for empty in &by_load {
            if loads.of(*empty).replicas + 1 >= loads.of(*full).replicas {
                break;
            }
            let fits = |one: &Planned<K>| {
                one.to.contains(full) && !one.to.contains(empty) && {
                    let others: Vec<NodeId> =
                        one.to.iter().copied().filter(|id| id != full).collect();
                    nodes.rack_mates(*empty, &others) <= nodes.rack_mates(*full, &others)
                }
            };
            // Prefer a partition that is already being moved.
            let moves_anyway = |one: &Planned<K>| one.from != one.to && fits(one);
            let found = planned.iter().position(moves_anyway);
            let Some(one) = found.or_else(|| planned.iter().position(fits)) else { continue };
            if let Some(at) = planned[one].to.iter().position(|id| id == full) {
                replace(loads, &mut planned[one], at, *empty);
                return true;
            }
        }
    }
    false
}

fn replace<K>(loads: &mut Loads, one: &mut Planned<K>, at: usize, successor: NodeId) {
    let leads = isize::from(at == 0);
    loads.change(one.to[at], -1, -leads);
    loads.change(successor, 1, leads);
    one.to[at] = successor;
}

/// Shifts preferred leadership to less loaded nodes, through a chain of partitions if no single
/// swap helps.
fn even_leaders<K>(loads: &mut Loads, alive: &[NodeId], planned: &mut [Planned<K>]) {
    while let Some(path) = path_to_fewer(loads, alive, planned) {
        for (at, successor) in path {
            let one = &mut planned[at];
            let before = one.to[0];
            if let Some(position) = one.to.iter().position(|id| *id == successor) {
                one.to.swap(0, position);
                loads.change(before, 0, -1);
                loads.change(successor, 0, 1);
            }
        }
    }
}

/// Finds a chain of leader swaps that shifts one leadership to a node that leads at least two fewer
/// partitions.
fn path_to_fewer<K>(
    loads: &Loads,
    alive: &[NodeId],
    planned: &[Planned<K>],
) -> Option<Vec<(usize, NodeId)>> {
    let mut by_leaders = alive.to_vec();
    by_leaders.sort_by_key(|id| std::cmp::Reverse(loads.of(*id).leaders));
    for start in by_leaders {
        // How each node was reached: the partition, and the node that leads it.
        let mut reached: HashMap<NodeId, (usize, NodeId)> = HashMap::new();
        let mut frontier = vec![start];
        while let Some(node) = frontier.pop() {
            if loads.of(node).leaders + 1 < loads.of(start).leaders {
                let mut path = Vec::new();
                let mut at = node;
                while at != start {
                    let (partition, before) = *reached.get(&at)?;
                    path.push((partition, at));
                    at = before;
                }
                return Some(path);
            }
            for (at, one) in planned.iter().enumerate().filter(|(_, one)| one.to[0] == node) {
                for next in one.to.iter().skip(1) {
                    if *next != start && alive.contains(next) && !reached.contains_key(next) {
                        reached.insert(*next, (at, node));
                        frontier.push(*next);
                    }
                }
            }
        }
    }
    None
}
