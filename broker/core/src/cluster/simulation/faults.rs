//! Injects faults, and plays the users and the operator.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    AdmitNode, CreateTopic, DeleteTopic, DrainNode, JoinNode, RaiseFeatureLevel, SetMaintenance,
};
use highwater_wire::v1::MoveReason;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom, SliceRandom};

use super::controller::start_moves;
use super::logs::Log;
use super::machines::{BrokenLink, Defect};
use super::oracle::{Oracle, Starter};
use super::world::{GIB, INTERNAL_REPLICAS, LEVEL, World};
use crate::cluster::NodeId;
use crate::cluster::placement::moves::{Balancer, Move, cause};
use crate::internal_topics::is_internal;

const MEMBERS_MAX: usize = 15;
const PARTITIONS_MAX: usize = 120;
/// On average, a fault and a command each occur once in this many steps.
const FAULT_STEPS: u32 = 45;
const COMMAND_STEPS: u32 = 25;
const FOREVER: u64 = u64::MAX;

pub(super) fn create_first_topics(world: &mut World) {
    // It may have been created while the cluster was smaller.
    let replicas = *[1, INTERNAL_REPLICAS as usize].choose(&mut world.random).unwrap();
    create_topic(world, "__consumer_offsets".to_owned(), 8, replicas, false);
    for _ in 0..world.random.random_range(2..8) {
        create_random_topic(world);
    }
}

pub(super) fn inject(world: &mut World, oracle: &mut Oracle) {
    if world.random.random_ratio(1, FAULT_STEPS) {
        let seconds = *[15, 40, 100, 200, 400, 1_200].choose(&mut world.random).unwrap();
        inject_fault(world, world.now + seconds);
    }
    if world.leader.is_some() && world.random.random_ratio(1, COMMAND_STEPS) {
        run_command(world, oracle);
    }
}

fn some_member(world: &mut World) -> NodeId {
    let members: Vec<NodeId> = world.members().collect();
    *members.choose(&mut world.random).unwrap()
}

/// Prefers the nodes whose faults are the hardest to handle.
fn victim(world: &mut World) -> NodeId {
    let metadata = Arc::clone(&world.metadata);
    let new_replicas = metadata.topics.partitions().flat_map(|partition| {
        partition.target.iter().filter(|it| !partition.replicas.contains(it)).map(|(_, node)| *node)
    });
    let chosen = match world.random.random_range(0..6) {
        0 => world.leader,
        1 | 2 => new_replicas.choose(&mut world.random),
        _ => None,
    };
    chosen.unwrap_or_else(|| some_member(world))
}

/// Injects a fault that ends at `until`, unless it loses a node for good.
pub(super) fn inject_fault(world: &mut World, until: u64) {
    let node = victim(world);
    let others: Vec<NodeId> = world.members().filter(|it| *it != node).collect();
    match world.random.random_range(0..25) {
        0..4 => stop(world, "nodes stopped", &[node], until),
        4..6 => stop(world, "nodes lost", &[node], FOREVER),
        6..8 => {
            let is_in_rack = |it: &NodeId| world.in_rack_of(node, [*it].into_iter()) > 0;
            let rack: Vec<NodeId> = world.members().filter(is_in_rack).collect();
            stop(world, "racks stopped", &rack, until);
        }
        8..11 => {
            let other = some_member(world);
            break_links(world, "links broken one way", &[(node, other)], until);
        }
        11 => {
            let links: Vec<_> = others.iter().map(|other| (node, *other)).collect();
            break_links(world, "nodes that cannot send", &links, until);
        }
        12 => {
            let links: Vec<_> = others.iter().map(|other| (*other, node)).collect();
            break_links(world, "nodes that cannot receive", &links, until);
        }
        13 => {
            let (mut side, rest): (Vec<_>, Vec<_>) =
                others.iter().partition(|_| world.random.random_ratio(1, 4));
            side.push(node);
            let pairs = side.iter().flat_map(|a| rest.iter().flat_map(|b| [(*a, *b), (*b, *a)]));
            break_links(world, "networks split", &pairs.collect::<Vec<_>>(), until);
        }
        14..16 => {
            world.machines[node].stalled_until = until;
            world.record("disks stalled", format!("{node} until {until}"));
        }
        16..18 => {
            let (machine, quarters) = (&mut world.machines[node], world.random.random_range(3..=4));
            machine.foreign_bytes += machine.free_bytes() / 4 * quarters;
            machine.foreign_until = until + 300;
            world.record("disks filled", format!("{node} until {}", until + 300));
        }
        18..23 => add_defect(world, node, until + 300),
        _ => {
            world.leader = None;
            world.record("metadata leaders deposed", "");
        }
    }
}

fn add_defect(world: &mut World, node: NodeId, until: u64) {
    let defects = [
        (Defect::Crashes, "nodes that crash-loop"),
        (Defect::NoListener, "nodes without a listener"),
        (Defect::FailsWrites, "nodes that fail every write"),
    ];
    let (defect, event) = *defects.choose(&mut world.random).unwrap();
    (world.machines[node].defect, world.machines[node].defect_until) = (Some(defect), until);
    world.record(event, format!("{node} until {until}"));
}

fn stop(world: &mut World, event: &'static str, nodes: &[NodeId], until: u64) {
    // Without a majority, nothing happens that could be checked.
    let is_lost = |node: &&NodeId| world.machines[**node].downtime.end == FOREVER;
    if until == FOREVER
        && 2 * (world.voters.iter().filter(is_lost).count() + 1) >= world.voters.len()
    {
        return;
    }
    for &node in nodes {
        if world.machines[node].is_running {
            world.machines[node].downtime = world.now..until;
        }
    }
    world.record(event, format!("{nodes:?} until {until}"));
}

fn break_links(world: &mut World, event: &'static str, links: &[(NodeId, NodeId)], until: u64) {
    for &(from, to) in links.iter().filter(|(from, to)| from != to) {
        world.machines.broken_links.push(BrokenLink { from, to, time: world.now..until });
    }
    world.record(event, format!("{links:?} until {until}"));
}

fn run_command(world: &mut World, oracle: &mut Oracle) {
    let node_id = some_member(world);
    match world.random.random_range(0..24) {
        0..4 => create_random_topic(world),
        4 => delete_topic(world),
        5..9 if world.members().count() < MEMBERS_MAX => {
            let rack = world.racks.choose(&mut world.random).copied();
            let node = join(world, rack);
            if world.random.random_ratio(1, 4) {
                add_defect(world, node, world.now + 1_200);
            }
        }
        9..12 => remove_or_keep(world, node_id),
        12..14 => assign_partition(world, oracle),
        14 => {
            let state = world.survey(world.leader.unwrap());
            let moves = state.plan(&BTreeSet::new(), Some(Balancer::Operator)).moves;
            world.record("rebalances by an operator", moves.len());
            start_moves(world, oracle, &moves, Starter::Operator);
        }
        15..17 => {
            let duration_ms = *[0, 120_000, 600_000].choose(&mut world.random).unwrap();
            world.record("maintenances set", format!("{node_id} for {duration_ms} ms"));
            world.commit(Command::SetMaintenance(SetMaintenance { node_id, duration_ms }));
        }
        17 => {
            world.record("balancing turned off", "");
            world.commit(Command::SetBalancing(false));
        }
        18 => {
            world.record("upgrades begun", "");
            world.is_upgrading = true;
        }
        _ => resume_balancing(world),
    }
}

/// Finalizes an upgrade, or else turns balancing on.
pub(super) fn resume_balancing(world: &mut World) {
    if world.leader.is_none() {
        return;
    }
    if std::mem::take(&mut world.is_upgrading) {
        world.record("upgrades finalized", "");
        let node_ids = world.members().collect();
        world.commit(Command::RaiseFeatureLevel(RaiseFeatureLevel { to: LEVEL, node_ids }));
    } else if !world.metadata.balance.is_on {
        world.record("balancing turned on", "");
        world.commit(Command::SetBalancing(true));
    }
}

fn join(world: &mut World, rack: Option<char>) -> NodeId {
    let member = world.install_machine(rack);
    let node = member.node_id;
    world.record("nodes joined", node);
    world.commit(Command::JoinNode(JoinNode { node: Some(member) }));
    node
}

/// Adds a machine with room for every partition.
pub(super) fn join_large(world: &mut World, rack: Option<char>) -> NodeId {
    let node = join(world, rack);
    (world.machines[node].capacity_bytes, world.machines[node].replicas_max) = (400 * GIB, 10_000);
    node
}

/// Loses a machine for good, and adds one to its rack.
pub(super) fn replace(world: &mut World, old: NodeId) {
    let new = join_large(world, world.machines[old].rack);
    world.machines[old].downtime = world.now..FOREVER;
    world.record("machines replaced", format!("{old} by {new}"));
}

fn remove_or_keep(world: &mut World, node: NodeId) {
    if world.is_leaving(node) {
        world.record("removals cancelled", node);
        return world.commit(Command::AdmitNode(AdmitNode { node_id: node }));
    }
    let dead = world.staying().find(|it| !world.machines[*it].is_running);
    let node_id = dead.filter(|_| world.random.random()).unwrap_or(node);
    let topics = world.metadata.topics.values().filter(|topic| !is_internal(&topic.name));
    let factors = topics.flat_map(|topic| &topic.partitions).map(|it| it.target_nodes().count());
    if world.staying().count() > factors.max().unwrap_or(0).max(2) {
        world.record("removals begun", node_id);
        world.commit(Command::DrainNode(DrainNode { node_id }));
    }
}

fn create_random_topic(world: &mut World) {
    let partitions = *[1, 1, 2, 3, 6, 12, 24, 40].choose(&mut world.random).unwrap();
    let replicas = *[1, 2, 3, 3, 3, 3, 3, 3, 4, 5].choose(&mut world.random).unwrap();
    let is_pinned = partitions <= 6 && world.random.random_ratio(1, 6);
    if world.metadata.topics.partition_count() + partitions <= PARTITIONS_MAX {
        create_topic(
            world,
            format!("topic-{}", world.applied_index),
            partitions,
            replicas,
            is_pinned,
        );
    }
}

fn some_nodes(world: &mut World, count: usize) -> Vec<NodeId> {
    let mut nodes: Vec<NodeId> = world.staying().collect();
    nodes.shuffle(&mut world.random);
    nodes.truncate(count);
    nodes
}

fn create_topic(
    world: &mut World,
    name: String,
    partitions: usize,
    replicas: usize,
    is_pinned: bool,
) {
    let replicas = replicas.max(world.replicas_min).min(world.staying().count());
    let assigned = if is_pinned { partitions } else { 0 };
    let assignment: Vec<_> = (0..assigned).map(|_| some_nodes(world, replicas)).collect();
    let state = world.cluster_state(world.leader.unwrap(), &Arc::default(), false);
    let placements = state.place(&[], partitions, replicas, &assignment);
    let lacks_files = |node| {
        let added = placements.iter().filter(|it| it.nodes.contains(&node)).count();
        added > 0 && world.partitions_on(node).count() + added > world.machines[node].replicas_max
    };
    if world.members().any(lacks_files) {
        return;
    }
    // A topic takes between a thousandth and a quarter of all disks.
    let capacity: u64 = world.staying().map(|node| world.machines[node].capacity_bytes).sum();
    let thousandths = *[1, 5, 20, 50, 100, 150, 250].choose(&mut world.random).unwrap();
    let mean_bytes = (capacity / 1_000 * thousandths / (partitions * replicas) as u64).min(1 << 30);
    let traffic = *[0, 5, 100, 5_000].choose(&mut world.random).unwrap();
    let growth_s = *[30, 300, 3_000].choose(&mut world.random).unwrap();
    for group in (world.metadata.next_group_id..).take(partitions) {
        let tenths = *[1, 5, 5, 10, 10, 30].choose(&mut world.random).unwrap();
        let (bytes_max, events_per_s) = (mean_bytes * tenths / 10, traffic * tenths / 10);
        let log =
            Log { bytes_max, bytes_per_s: bytes_max / growth_s, events_per_s, ..Log::default() };
        world.logs.insert(group, log);
    }
    world.record("topics created", &name);
    let create = CreateTopic { id: name.clone(), name, placements, ..CreateTopic::default() };
    world.commit(Command::CreateTopic(create));
}

fn delete_topic(world: &mut World) {
    let topics = world.metadata.topics.values().filter(|topic| !is_internal(&topic.name));
    let Some(name) = topics.choose(&mut world.random).map(|it| it.name.clone()) else { return };
    world.record("topics deleted", &name);
    world.commit(Command::DeleteTopic(DeleteTopic { id: name.clone(), name }));
}

/// Stands in for `cluster move`, to nodes that pass its checks.
fn assign_partition(world: &mut World, oracle: &mut Oracle) {
    let metadata = Arc::clone(&world.metadata);
    let Some(partition) = metadata.topics.partitions().choose(&mut world.random) else { return };
    let nodes = some_nodes(world, partition.target_nodes().count());
    let has_room = |node: &NodeId| world.has_ample_room(*node, world.logs[&partition.group].bytes);
    if nodes.len() == partition.target_nodes().count() && nodes.iter().all(has_room) {
        let state = world.survey(world.leader.unwrap());
        let assignment = Move::new(&state, partition, nodes, cause(MoveReason::Assignment));
        world.counters.count("partitions pinned");
        start_moves(world, oracle, &[assignment], Starter::User);
    }
}

/// Ends the growth of the partitions, and all faults but some lost and defective nodes.
pub(super) fn end(world: &mut World) {
    let now = world.now;
    world.record("faults ended", "");
    world.machines.broken_links.clear();
    world.logs.values_mut().for_each(|log| log.bytes_max = log.bytes);
    let is_lost = |node: &&NodeId| {
        world.machines[**node].downtime.end == FOREVER || world.machines[**node].defect.is_some()
    };
    let has_majority = 2 * world.voters.iter().filter(is_lost).count() < world.voters.len();
    let stay_lost = has_majority && world.random.random();
    for node in world.machines.ids() {
        let machine = &mut world.machines[node];
        (machine.stalled_until, machine.foreign_until) = (0, 0);
        machine.defect_until = if stay_lost { FOREVER } else { 0 };
        if machine.downtime.end != FOREVER || !stay_lost {
            machine.downtime.end = machine.downtime.end.min(now);
        }
    }
}
