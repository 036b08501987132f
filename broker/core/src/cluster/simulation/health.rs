//! Checks C2: what each node concludes from the statuses, once they have stopped changing.

use std::collections::BTreeMap;

use super::world::World;
use crate::cluster::NodeId;
use crate::cluster::peers::statuses::{Connectivity, Detour};

pub(super) fn check(world: &mut World) {
    let (members, machines) = (world.members().collect::<Vec<_>>(), &world.machines);
    let mut results = Vec::new();
    for &node in members.iter().filter(|it| machines[**it].is_running) {
        let statuses = machines.statuses(node, false);
        let merged = statuses.connectivity(&members);
        let reached = members.iter().filter(|it| machines.are_connected(node, **it)).count();
        let has_majority = 2 * reached > members.len();
        assert_eq!(merged.has_majority, has_majority, "C2: node {node} reaches {reached} nodes");
        if !has_majority {
            world.counters.count("nodes that report being cut off");
            continue;
        }
        let stalled =
            members.iter().filter(|it| machines[**it].is_stalled && machines.reaches(**it, node));
        assert!(statuses.stalled().eq(stalled.copied()), "C2: node {node} names the wrong disks");
        check_links(world, node, &merged);
        results.push((node, merged));
    }
    let Some((first, expected)) = results.first() else { return };
    // No node forwards statuses, so one that reaches only some, even through relays, splits them.
    let reaches_all_or_none = |from: &NodeId| {
        results
            .iter()
            .all(|(to, _)| machines.reaches(*from, *to) == machines.reaches(*from, *first))
    };
    if members.iter().all(reaches_all_or_none) {
        for (node, merged) in &results {
            assert_eq!(merged, expected, "C2: nodes {node} and {first} disagree");
        }
        world.counters.add("broken links named", expected.broken_links.len() as u64);
    }
}

fn check_links(world: &World, viewer: NodeId, merged: &Connectivity) {
    let machines = &world.machines;
    let reporting = || world.members().filter(|it| machines.reaches(*it, viewer));
    let (running, down): (Vec<_>, Vec<_>) =
        world.members().partition(|it| reporting().any(|to| machines.reaches(*it, to)));
    assert_eq!(merged.down, down, "C2: node {viewer} names the wrong nodes as down");
    let mut expected = BTreeMap::new();
    for a in reporting() {
        for &b in &running {
            let is_relayed = machines.is_relayed(a, b) && machines.are_connected(a, b);
            if !machines.reaches(b, a) {
                expected.insert((a.min(b), a.max(b)), Detour::None);
            } else if is_relayed {
                expected.insert((a.min(b), a.max(b)), Detour::Relayed);
            }
        }
    }
    assert_eq!(merged.broken_links, expected, "C2: node {viewer} names the wrong links");
}
