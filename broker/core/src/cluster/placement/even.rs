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
pub(crate) fn plan_rebalance<K: Clone>(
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
    while move_one_replica(nodes, &mut loads, &alive, &mut planned) {}
    balance_leaders(&mut loads, &alive, &mut planned);
    planned.retain(|entry| entry.from != entry.to);
    planned
}

/// Moves replicas that share a rack to a rack with fewer of them. Each move reduces the number of
/// same-rack pairs.
fn spread_racks<K>(nodes: &Nodes, loads: &mut Loads, alive: &[NodeId], planned: &mut [Planned<K>]) {
    for entry in planned {
        for at in 0..entry.to.len() {
            let leaving = entry.to[at];
            let others: Vec<NodeId> =
                entry.to.iter().copied().filter(|id| *id != leaving).collect();
            let same_rack = nodes.count_in_same_rack(leaving, &others);
            if same_rack == 0 || !alive.contains(&leaving) {
                continue;
            }
            let free = alive.iter().copied().filter(|id| !entry.to.contains(id));
            let successor = free
                .min_by_key(|id| (nodes.count_in_same_rack(*id, &others), loads.get(*id).replicas));
            let Some(successor) =
                successor.filter(|id| nodes.count_in_same_rack(*id, &others) < same_rack)
            else {
                continue;
            };
            replace(loads, entry, at, successor);
        }
    }
}

fn move_one_replica<K>(
    nodes: &Nodes,
    loads: &mut Loads,
    alive: &[NodeId],
    planned: &mut [Planned<K>],
) -> bool {
    let mut by_load = alive.to_vec();
    by_load.sort_by_key(|id| loads.get(*id).replicas);
    for busier in by_load.iter().rev() {
        for idler in &by_load {
            if loads.get(*idler).replicas + 1 >= loads.get(*busier).replicas {
                break;
            }
            let fits = |entry: &Planned<K>| {
                entry.to.contains(busier) && !entry.to.contains(idler) && {
                    let others: Vec<NodeId> =
                        entry.to.iter().copied().filter(|id| id != busier).collect();
                    nodes.count_in_same_rack(*idler, &others)
                        <= nodes.count_in_same_rack(*busier, &others)
                }
            };
            // Prefer a partition that is already being moved.
            let moves_anyway = |entry: &Planned<K>| entry.from != entry.to && fits(entry);
            let found = planned.iter().position(moves_anyway);
            let Some(entry) = found.or_else(|| planned.iter().position(fits)) else { continue };
            if let Some(at) = planned[entry].to.iter().position(|id| id == busier) {
                replace(loads, &mut planned[entry], at, *idler);
                return true;
            }
        }
    }
    false
}

fn replace<K>(loads: &mut Loads, entry: &mut Planned<K>, at: usize, successor: NodeId) {
    let leads = isize::from(at == 0);
    loads.adjust(entry.to[at], -1, -leads);
    loads.adjust(successor, 1, leads);
    entry.to[at] = successor;
}

/// Shifts preferred leadership to less loaded nodes, through a chain of partitions if no single
/// swap helps.
fn balance_leaders<K>(loads: &mut Loads, alive: &[NodeId], planned: &mut [Planned<K>]) {
    while let Some(path) = find_leader_swap_chain(loads, alive, planned) {
        for (at, successor) in path {
            let entry = &mut planned[at];
            let before = entry.to[0];
            if let Some(position) = entry.to.iter().position(|id| *id == successor) {
                entry.to.swap(0, position);
                loads.adjust(before, 0, -1);
                loads.adjust(successor, 0, 1);
            }
        }
    }
}

/// Finds a chain of leader swaps that shifts one leadership to a node that leads at least two fewer
/// partitions.
fn find_leader_swap_chain<K>(
    loads: &Loads,
    alive: &[NodeId],
    planned: &[Planned<K>],
) -> Option<Vec<(usize, NodeId)>> {
    let mut by_leaders = alive.to_vec();
    by_leaders.sort_by_key(|id| std::cmp::Reverse(loads.get(*id).leaders));
    for start in by_leaders {
        // How each node was reached: the partition, and the node that leads it.
        let mut reached: HashMap<NodeId, (usize, NodeId)> = HashMap::new();
        let mut frontier = vec![start];
        while let Some(node) = frontier.pop() {
            if loads.get(node).leaders + 1 < loads.get(start).leaders {
                let mut path = Vec::new();
                let mut at = node;
                while at != start {
                    let (partition, before) = *reached.get(&at)?;
                    path.push((partition, at));
                    at = before;
                }
                return Some(path);
            }
            for (at, entry) in planned.iter().enumerate().filter(|(_, entry)| entry.to[0] == node) {
                for next in entry.to.iter().skip(1) {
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
