//! Checks C5: each plan improves the first goal that it affects, and a cluster at rest has reached
//! the goals as far as racks and room allow.

use std::collections::BTreeMap;

use super::oracle::{can_leave_one_rack, has_live_majority, has_wide_outage};
use super::world::{GIB, INTERNAL_REPLICAS, World, nodes_of};
use crate::cluster::placement::ClusterState;
use crate::cluster::placement::moves::Move;
use crate::cluster::{NodeId, PartitionView, TopicView};
use crate::internal_topics::is_internal;

/// Disk use may differ by this much.
const DISK_SPREAD_MAX: f64 = 0.1;
/// A smaller share of a disk does not affect a goal.
const DISK_SHARE_NEGLIGIBLE: f64 = 0.001;
/// Leaders of partitions with less traffic are only counted.
const BUSY_EVENTS_PER_S: u64 = 10;

/// Measures of the goals, in their order. Less is better, and a sum of squares is least when even.
#[derive(Debug, Default)]
struct Score {
    rack_pairs: usize,
    /// The free space that disks lack to be below 80 %, or to have ample space for their replicas.
    lacking_bytes: u64,
    topic_squares: Vec<u64>,
    disk_squares: f64,
    disk_spread: f64,
    replica_squares: u64,
    /// Of the coordinators, the traffic, and the number of leaders.
    leader_squares: [u64; 3],
}

/// A total for each node.
#[derive(Default)]
struct Totals(BTreeMap<NodeId, u64>);

impl Totals {
    fn add(&mut self, node: NodeId, amount: u64) {
        *self.0.entry(node).or_default() += amount;
    }

    fn of(&self, node: NodeId) -> u64 {
        self.0.get(&node).copied().unwrap_or(0)
    }

    fn squares(&self) -> u64 {
        self.0.values().map(|total| total * total).sum()
    }
}

impl Score {
    /// Scores the cluster as it will be after `moves`, with the sizes that the planner was given.
    fn after(world: &World, state: &ClusterState, moves: &[Move]) -> Self {
        let mut score = Self::default();
        let [mut replicas, mut gained, mut shed, mut coordinators, mut traffic, mut leaders]: [Totals; 6] =
            Default::default();
        for topic in world.metadata.topics.values() {
            let mut in_topic = Totals::default();
            for partition in &topic.partitions {
                let planned = moves.iter().find(|it| it.group == partition.group);
                let nodes =
                    planned.map_or_else(|| partition.target_nodes().collect(), |it| it.to.clone());
                let (bytes, events_per_s) = state.loads.of(partition.group);
                partition.target_nodes().for_each(|node| shed.add(node, bytes));
                for &node in &nodes {
                    in_topic.add(node, 1);
                    replicas.add(node, 1);
                    gained.add(node, bytes);
                }
                score.rack_pairs += world.rack_pairs(&nodes);
                coordinators.add(nodes[0], u64::from(is_internal(&topic.name)));
                traffic.add(
                    nodes[0],
                    if events_per_s >= BUSY_EVENTS_PER_S { events_per_s } else { 0 },
                );
                leaders.add(nodes[0], 1);
            }
            score.topic_squares.push(in_topic.squares());
        }
        let (mut lowest, mut highest) = (f64::MAX, 0f64);
        for node in world.staying().filter(|it| world.is_up(*it)) {
            let (capacity, free) =
                (world.machines[node].capacity_bytes, world.machines[node].free_bytes());
            let used = (capacity - free + gained.of(node)).saturating_sub(shed.of(node));
            let share = used as f64 / capacity as f64;
            let reported = state.loads.totals().find(|(id, _)| *id == node);
            let replica_bytes = reported
                .map_or(used, |(_, bytes)| (bytes + gained.of(node)).saturating_sub(shed.of(node)));
            let wanted_free = (used / 4).min(GIB + 4 * replica_bytes);
            score.lacking_bytes += wanted_free.saturating_sub(capacity.saturating_sub(used));
            score.disk_squares += share * used as f64;
            (lowest, highest) = (lowest.min(share), highest.max(share));
        }
        Self {
            disk_spread: highest - lowest,
            replica_squares: replicas.squares(),
            leader_squares: [coordinators, traffic, leaders].map(|it| it.squares()),
            ..score
        }
    }

    /// Whether it is better than `before` in the first goal in which they differ.
    fn improves_on(&self, before: &Self, copies_data: bool) -> bool {
        let first_goals = |it: &Self| (it.rack_pairs, it.lacking_bytes);
        if first_goals(self) != first_goals(before) {
            first_goals(self) < first_goals(before)
        } else if self.topic_squares != before.topic_squares {
            self.topic_squares.iter().zip(&before.topic_squares).all(|(new, old)| new <= old)
        } else if copies_data {
            let spread_max = DISK_SPREAD_MAX.max(before.disk_spread + DISK_SHARE_NEGLIGIBLE);
            let keeps_disks_even = self.disk_spread <= spread_max;
            self.disk_squares < before.disk_squares
                || self.disk_spread < before.disk_spread
                || (keeps_disks_even && self.replica_squares < before.replica_squares)
        } else {
            self.leader_squares.iter().zip(&before.leader_squares).any(|(new, old)| new < old)
        }
    }
}

/// Checks a plan of the controller. Its moves depend on each other, so they are judged together.
pub(super) fn check_plan(world: &mut World, state: &ClusterState, moves: &[Move]) {
    for planned in moves.iter().filter(|it| it.cause.is_background && !it.is_redirect) {
        let (group, leader) = (planned.group, planned.to[0]);
        let can_serve = leader == planned.from[0] || world.is_healthy(leader);
        assert!(can_serve, "C3: node {leader} is to lead #{group}, which it cannot serve");
    }
    let is_only_balancing = !moves.is_empty() && moves.iter().all(|it| it.cause.is_background);
    if is_only_balancing && world.metadata.topics.moving().next().is_none() {
        let (before, after) = (Score::after(world, state, &[]), Score::after(world, state, moves));
        let copies_data = moves.iter().any(|it| !it.added.is_empty());
        assert!(
            after.improves_on(&before, copies_data),
            "{moves:?}\nC5: a plan does not improve the first goal that it affects: from {before:?} to {after:?}"
        );
        world.counters.count("plans judged");
    }
}

/// Checks that a cluster at rest has nothing left that it could do.
pub(super) fn check_rest(world: &mut World) {
    assert!(world.leader.is_some() && world.metadata.balance.is_on && !world.is_upgrading);
    for topic in world.metadata.topics.values() {
        topic.partitions.iter().for_each(|partition| check_repaired(world, topic, partition));
    }
    for node in world.members().filter(|it| world.is_leaving(*it)) {
        let is_needed =
            world.partitions_on(node).next().is_some() || world.metadata.has_replicas_on(node);
        assert!(is_needed, "C5: node {node} is empty, but has not left");
    }
    check_survives_any_node(world);
    if world.members().any(|it| world.is_up(it) && !world.is_fit(it) && !world.is_leaving(it)) {
        return world.counters.count("runs that end with an unfit node");
    }
    if world.members().any(|it| !world.is_up(it) && world.partitions_on(it).next().is_some()) {
        return world.counters.count("runs that end waiting for an operator");
    }
    world.metadata.topics.values().for_each(|topic| check_balanced(world, topic));
    world.counters.count("runs that end in balance");
    let uses =
        || world.staying().filter(|it| world.is_up(*it)).map(|it| world.machines[it].use_with(0));
    if uses().fold(0.0, f64::max) - uses().fold(1.0, f64::min) <= DISK_SPREAD_MAX {
        world.counters.count("runs that end with even disks");
    }
}

/// C8: unless the operator must decide, the metadata group needs no single node, and no dead node is
/// a member for nothing. [`check_repaired`] covers the partitions.
fn check_survives_any_node(world: &World) {
    let is_rack_up =
        |node| world.in_rack_of(node, world.members().filter(|it| world.is_fit(*it))) > 0;
    // A dead node may keep its vote for a rack that has no other.
    let is_kept = |node: &NodeId| world.machines[*node].rack.is_some() && !is_rack_up(*node);
    if world.voters.iter().any(is_kept) {
        return;
    }
    let live =
        world.voters.iter().filter(|it| world.is_up(**it) && world.machines[**it].can_write());
    assert!(
        live.count() > world.voters.len() / 2 + 1
            || world.members().filter(|it| world.is_fit(*it)).count() < 3,
        "C8: the metadata group does not survive the loss of a node"
    );
    let is_needed = |node| {
        world.is_up(node) || world.metadata.has_replicas_on(node) || world.voters.contains(&node)
    };
    let obsolete = world.members().find(|it| !is_needed(*it));
    assert!(obsolete.is_none(), "C8: node {obsolete:?} is dead and empty, but still a member");
}

/// Returns the nodes that could take another replica of a partition.
fn destinations(world: &World, partition: &PartitionView) -> impl Iterator<Item = NodeId> {
    let is_free = |node: &NodeId| partition.target_nodes().all(|it| it != *node);
    let bytes = world.logs[&partition.group].bytes;
    world.members().filter(is_free).filter(move |node| world.has_ample_room(*node, bytes))
}

fn check_repaired(world: &World, topic: &TopicView, partition: &PartitionView) {
    if !has_live_majority(world, partition) || world.logs[&partition.group].leader.is_none() {
        return;
    }
    let group = partition.group;
    let must_leave =
        |node| world.is_leaving(node) || (!world.is_up(node) && !has_wide_outage(world));
    let desired = if is_internal(&topic.name) { INTERNAL_REPLICAS as usize } else { 0 };
    let is_short = partition.target.is_empty() && partition.replicas.len() < desired;
    if is_short || partition.target_nodes().any(must_leave) {
        let to = destinations(world, partition).next();
        assert!(to.is_none(), "C5: #{group} is not repaired, although node {to:?} has room");
    }
    let can_finish =
        !partition.target.is_empty() && partition.target_nodes().all(|it| world.is_healthy(it));
    assert!(!can_finish, "C4: the move of #{group} does not finish");
}

/// Checks that no single move would improve the racks, the free space, the topic's spread or the
/// use of the disks, without harming an earlier goal.
fn check_balanced(world: &World, topic: &TopicView) {
    let mut counts = Totals::default();
    topic
        .partitions
        .iter()
        .flat_map(PartitionView::target_nodes)
        .for_each(|node| counts.add(node, 1));
    for partition in &topic.partitions {
        let (group, nodes) = (partition.group, nodes_of(&partition.replicas).collect::<Vec<_>>());
        assert!(!can_leave_one_rack(world, partition), "C1: #{group} stays in one rack");
        let is_fixed = world.metadata.balance.is_pinned(group)
            || !partition.target.is_empty()
            || nodes.iter().any(|it| world.is_leaving(*it));
        let bytes = world.logs[&group].bytes;
        for to in destinations(world, partition).filter(|_| !is_fixed) {
            for &from in &nodes {
                let moved: Vec<NodeId> =
                    nodes.iter().map(|it| if *it == from { to } else { *it }).collect();
                if world.rack_pairs(&moved) > world.rack_pairs(&nodes) {
                    continue;
                }
                let (giver, receiver) = (&world.machines[from], &world.machines[to]);
                let share = bytes as f64 / giver.capacity_bytes as f64;
                let evens_disks = share > 0.01
                    && giver.use_with(0) - receiver.use_with(0) > DISK_SPREAD_MAX
                    && giver.use_with(0) - share > receiver.use_with(bytes);
                let goals = [
                    ("the racks", world.rack_pairs(&moved) < world.rack_pairs(&nodes)),
                    ("free space", share > DISK_SHARE_NEGLIGIBLE && giver.use_with(0) > 0.8),
                    ("its topic's spread", counts.of(from) > counts.of(to) + 1),
                    ("disk use", evens_disks && counts.of(from) > counts.of(to)),
                ];
                for (goal, is_improved) in goals {
                    assert!(
                        !is_improved,
                        "C5: moving #{group} from node {from} to {to} would improve {goal}"
                    );
                }
            }
        }
    }
}
