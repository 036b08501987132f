//! Checks C1 to C7 against the true state of the world, without the product's predicates.
//!
//! A rule about what may start is checked on each change of the metadata. A rule about what must
//! happen is a [`Concern`], which may last only until its deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_wire::v1::MoveReason;

use super::STEP_S;
use super::machines::Defect;
use super::world::{GIB, PROBATION_S_MAX, World, nodes_of};
use crate::cluster::metadata::Metadata;
use crate::cluster::placement::moves::Move;
use crate::cluster::{GroupId, NodeId, PartitionView};
use crate::findings::{Kind, Severity};

/// With fewer moves in progress, the controller has a free slot.
const SLOTS: usize = 64;
/// The controller may start a move with sizes of this age.
const SIZE_AGE_S_MAX: u64 = 130;
/// Others measure a silence from its last message, which precedes a fault by a step, and a status
/// takes another.
const DETECTION_S: u64 = 2 * STEP_S;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Starter {
    Controller,
    /// `cluster rebalance --execute`.
    Operator,
    /// `cluster move`.
    User,
}

/// A fault that the cluster can fix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Concern {
    VotersInOneRack,
    DeadVoter(NodeId),
    ReplicasInOneRack(GroupId),
    UnableLeader(GroupId, NodeId),
    StrandedMove(GroupId, NodeId),
}

impl Concern {
    /// Returns its invariant, and the seconds for which it may last.
    fn deadline(self) -> (&'static str, u64) {
        match self {
            Self::VotersInOneRack | Self::DeadVoter(_) => ("C1", 120),
            Self::ReplicasInOneRack(_) => ("C1", 180),
            Self::UnableLeader(..) => ("C3", 15),
            Self::StrandedMove(..) => ("C4", 120),
        }
    }
}

/// A move in progress.
#[derive(Clone, Copy, Debug)]
struct Started {
    /// Whether the planner chose its nodes, at a feature level that records this.
    is_planned: bool,
    is_for_balance: bool,
}

#[derive(Default)]
pub(super) struct Oracle {
    /// The steps with a metadata leader for which each has lasted.
    concerns: BTreeMap<Concern, u64>,
    moves: BTreeMap<GroupId, Started>,
    /// When a replica left a node for balance.
    departures: BTreeMap<(GroupId, NodeId), u64>,
    /// When each node was last connected to a metadata leader, and past any probation.
    up_at: BTreeMap<NodeId, u64>,
    /// The consecutive plans of which no repair started, although there were slots.
    futile_plans: u32,
}

impl Oracle {
    pub(super) fn check(&mut self, world: &mut World) {
        if world.machines.stable_steps == 2 {
            super::health::check(world);
        }
        let Some(leader) = world.leader else { return };
        let has_run = |it: &NodeId| world.machines[*it].uptime(world.now) >= PROBATION_S_MAX;
        let up = world.members().filter(|it| world.is_up(*it)).filter(has_run);
        self.up_at.extend(up.map(|it| (it, world.now)));
        let mut current = vote_concerns(world);
        let may_balance = Self::may_balance(world);
        for partition in world.metadata.topics.partitions() {
            current.extend(unable_leader(world, partition));
            current.extend(self.stranded_move(world, partition));
            if may_balance && can_leave_one_rack(world, partition) {
                current.push(Concern::ReplicasInOneRack(partition.group));
            }
        }
        let age = |concern| (concern, self.concerns.get(&concern).map_or(0, |steps| steps + 1));
        self.concerns = current.into_iter().map(age).collect();
        for (concern, steps) in &self.concerns {
            let (invariant, seconds) = concern.deadline();
            assert!(
                steps * STEP_S < seconds,
                "{invariant}: {concern:?} has lasted for {seconds} s"
            );
        }
        if world.now.is_multiple_of(60) && world.machines.stable_steps >= 2 {
            super::verdicts::check(world, leader);
        }
        if world.now.is_multiple_of(300) {
            check_report(world, leader);
        }
    }

    /// Whether the controller has no reason to hold back a move for balance.
    fn may_balance(world: &World) -> bool {
        let is_settled = |node| {
            let is_replaced =
                || is_surely_overdue(world, node) && world.partitions_on(node).next().is_none();
            let is_up = world.is_up(node) && !world.machines[node].has(Defect::Crashes);
            !world.is_in_maintenance(node) && (is_up || is_replaced())
        };
        world.metadata.balance.is_on
            && !world.is_upgrading
            && world.metadata.topics.moving().count() < SLOTS
            && world.members().all(is_settled)
    }

    /// C4: finds a new replica that cannot be filled, if its move could end elsewhere.
    fn stranded_move(&self, world: &World, partition: &PartitionView) -> Option<Concern> {
        let mut new = partition.target.iter().filter(|it| !partition.replicas.contains(it));
        let (_, node) =
            new.find(|(_, it)| world.is_isolated(*it) || !world.machines[*it].can_store())?;
        let (started, log) = (self.moves[&partition.group], &world.logs[&partition.group]);
        let is_alternative =
            |it| partition.target_nodes().all(|on| on != it) && world.has_ample_room(it, log.bytes);
        let can_end = started.is_for_balance || world.members().any(is_alternative);
        (started.is_planned && has_live_majority(world, partition) && can_end)
            .then_some(Concern::StrandedMove(partition.group, *node))
    }

    /// C5: a repair that is planned again and again, but never starts, keeps the controller busy.
    pub(super) fn repairs_planned(&mut self, world: &World, started: usize, repairs: &[Move]) {
        let is_futile = started == 0 && world.metadata.topics.moving().count() < SLOTS;
        self.futile_plans = if is_futile { self.futile_plans + 1 } else { 0 };
        assert!(
            self.futile_plans < 3,
            "C5: the controller plans repairs that never start: {repairs:?}"
        );
    }

    /// Checks the moves that have started since `before`, and returns their number.
    pub(super) fn moves_started(
        &mut self,
        world: &mut World,
        before: &Metadata,
        starter: Starter,
    ) -> usize {
        let (after, mut count) = (Arc::clone(&world.metadata), 0);
        let is_view_stale = world.leader.is_some_and(|it| world.machines.has_stale_statuses(it));
        let pairs = before.topics.partitions().zip(after.topics.partitions());
        for (old, new) in pairs.filter(|(old, new)| old.reassignments != new.reassignments) {
            let reason = after.balance.cause(new.group).reason();
            world.record(event_of(reason), world.describe(new));
            if !old.target.is_empty() {
                world.counters.count("moves redirected");
            }
            let change = Change::new(old, new);
            let is_automatic = starter == Starter::Controller && !change.is_return();
            // The stored reason is not trusted to say that a move is a repair.
            let is_balancing =
                is_automatic && reason != MoveReason::Replacement && !change.is_repair(world);
            if starter != Starter::User && !is_view_stale {
                check_destinations(world, &change);
                if is_balancing {
                    assert!(
                        !before.balance.is_pinned(new.group),
                        "C6: pinned #{} moves for balance",
                        new.group
                    );
                    self.check_balancing(world, &change);
                } else if is_automatic
                    && (reason == MoveReason::Replacement || !change.evicted(world).is_empty())
                {
                    self.check_replacement(world, &change);
                }
            }
            let is_planned = starter != Starter::User;
            let is_for_balance = is_planned && (is_balancing || starter == Starter::Operator);
            self.moves.insert(new.group, Started { is_planned, is_for_balance });
            count += 1;
        }
        count
    }

    /// C6: checks a move that rebuilds the replica of a dead node.
    fn check_replacement(&self, world: &World, change: &Change<'_>) {
        let (Change { old, added, .. }, group) = (change, change.new.group);
        for node in change.evicted(world) {
            let down_s = world.now - self.up_at.get(&node).copied().unwrap_or(0);
            let is_unproven = world.machines[node].uptime(world.now) < PROBATION_S_MAX;
            let is_overdue = (!world.is_up(node) || is_unproven)
                && down_s + DETECTION_S >= world.policy.replace_after.as_secs();
            assert!(
                is_overdue,
                "C6: #{group} leaves node {node}, which has been down for {down_s} s"
            );
            assert!(
                !world.is_in_maintenance(node),
                "C6: node {node} is replaced during its maintenance"
            );
        }
        assert!(world.metadata.balance.is_on, "C6: #{group} is rebuilt while balancing is off");
        assert!(has_live_majority(world, old), "C6: #{group} is rebuilt without a live majority");
        assert!(!has_wide_outage(world), "C6: #{group} is rebuilt during a wide outage");
        for &node in added {
            let is_fit = !is_on_probation(world, node);
            assert!(is_fit, "C7: #{group} is rebuilt on node {node}, which has only just started");
            // An operator's removal may start right after it, and fill the disk further.
            let share =
                expected_use(world, node, group, |reason| reason == MoveReason::Replacement);
            let machine = &world.machines[node];
            // The controller's sizes are old, so this asks for half of the multiple that it keeps free.
            let is_roomy = (1.0 - share) * machine.capacity_bytes as f64
                > (GIB + 2 * machine.replica_bytes) as f64;
            assert!(
                share < 0.8 || is_roomy,
                "C6: rebuilding #{group} fills {share:.3} of the disk of node {node}"
            );
        }
    }

    /// C5 and C6: checks a move that only evens out the cluster.
    fn check_balancing(&self, world: &World, change: &Change<'_>) {
        let group = change.new.group;
        assert!(world.metadata.balance.is_on, "C6: #{group} moves while balancing is off");
        assert!(!world.is_upgrading, "C6: #{group} moves for balance during an upgrade");
        let down = world
            .members()
            .find(|it| !world.is_up(*it) && world.partitions_on(*it).next().is_some());
        assert!(down.is_none(), "C6: #{group} moves for balance while node {down:?} is down");
        let pairs = |it: &PartitionView| world.rack_pairs(&it.target_nodes().collect::<Vec<_>>());
        let (before, after) = (pairs(change.old), pairs(change.new));
        assert!(after <= before, "C1: balancing puts more replicas of #{group} into one rack");
        for &node in &change.added {
            let is_fit = world.has_listener(node) && !is_on_probation(world, node);
            assert!(is_fit, "C7: balancing gives #{group} to node {node}, which is unfit");
        }
        let frees_space = world.metadata.balance.cause(group).reason() == MoveReason::FreeSpace;
        for node in change.added.iter().filter(|_| after == before && !frees_space) {
            let away_s = self.departures.get(&(group, *node)).map(|at| world.now - at);
            assert!(
                away_s.is_none_or(|it| it >= 3_600),
                "C5: #{group} returns to node {node} after {away_s:?} s"
            );
        }
    }

    pub(super) fn move_finished(&mut self, world: &World, partition: &PartitionView) {
        if self.moves.remove(&partition.group).is_some_and(|it| it.is_for_balance) {
            let left = partition.replicas.iter().filter(|it| !partition.target.contains(it));
            self.departures.extend(left.map(|(_, node)| ((partition.group, *node), world.now)));
        }
    }
}

fn event_of(reason: MoveReason) -> &'static str {
    match reason {
        MoveReason::Assignment => "moves by a user",
        MoveReason::Cancellation => "moves taken back",
        MoveReason::ReplicationFactor => "moves for the replication factor",
        MoveReason::Removal => "moves for a removal",
        MoveReason::Replacement => "moves for a replacement",
        MoveReason::Racks => "moves for racks",
        MoveReason::FreeSpace => "moves for free space",
        MoveReason::TopicSpread => "moves for a topic's spread",
        MoveReason::DiskUse => "moves for disk use",
        MoveReason::ReplicaCount => "moves for the number of replicas",
        MoveReason::Leaders => "moves of leaders",
        _ => "moves below feature level 8",
    }
}

/// A partition just before and after it got a new target.
struct Change<'a> {
    old: &'a PartitionView,
    new: &'a PartitionView,
    /// The nodes that must now copy it.
    added: Vec<NodeId>,
    /// The nodes that are no longer in its target.
    dropped: Vec<NodeId>,
}

impl<'a> Change<'a> {
    fn new(old: &'a PartitionView, new: &'a PartitionView) -> Self {
        let is_new =
            |node: &NodeId| old.target_nodes().chain(nodes_of(&old.replicas)).all(|it| it != *node);
        let dropped = old.target_nodes().filter(|node| new.target_nodes().all(|it| it != *node));
        Self {
            old,
            new,
            added: new.target_nodes().filter(is_new).collect(),
            dropped: dropped.collect(),
        }
    }

    /// Returns the nodes that lose a complete replica, although they are not being removed.
    fn evicted(&self, world: &World) -> Vec<NodeId> {
        let holders = nodes_of(&self.old.replicas).filter(|node| self.dropped.contains(node));
        holders.filter(|node| !world.is_leaving(*node)).collect()
    }

    /// Whether it redirects a move, adds a replica, or takes one off a node that is being removed.
    fn is_repair(&self, world: &World) -> bool {
        !self.old.target.is_empty()
            || self.added.len() > self.dropped.len()
            || self.dropped.iter().any(|node| world.is_leaving(*node))
    }

    /// Whether it only takes a move back.
    fn is_return(&self) -> bool {
        !self.old.target.is_empty() && self.new.target == self.old.replicas
    }
}

/// C4: a move keeps the number of replicas, and its new nodes have room for them.
fn check_destinations(world: &World, Change { old, new, added, .. }: &Change<'_>) {
    let group = new.group;
    let count_min = old.replicas.len().min(old.target_nodes().count()).min(world.staying().count());
    assert!(
        new.replicas == old.replicas && new.target.len() >= count_min,
        "C4: #{group} loses a replica"
    );
    for &node in added {
        let machine = &world.machines[node];
        let was_impaired = [&machine.sent_status, &machine.status]
            .iter()
            .all(|it| it.is_disk_full || it.is_disk_stalled || it.cannot_create_replicas);
        let is_able = world.is_up(node) && !was_impaired && !world.is_leaving(node);
        assert!(is_able, "C4: #{group} moves to node {node}, which cannot store it");
        assert!(
            expected_use(world, node, group, |_| true) <= 1.0,
            "C4: node {node} lacks the space for #{group}"
        );
        let has_files = world.open_replicas(node) <= machine.replicas_max;
        assert!(has_files, "C4: node {node} lacks the files for #{group}");
    }
}

/// Returns the least that the controller can have expected of a disk, once the move of `group` and
/// the others to it whose reason `counts` have finished.
fn expected_use(
    world: &World,
    node: NodeId,
    group: GroupId,
    counts: fn(MoveReason) -> bool,
) -> f64 {
    let lacking = |partition: &PartitionView| {
        let log = &world.logs[&partition.group];
        let surveyed = nodes_of(&partition.replicas).filter(|it| world.is_up(*it));
        let size = surveyed.map(|it| log.bytes - log.lacking_on(it)).max();
        let is_growing = world.now < log.grown_at + SIZE_AGE_S_MAX;
        let growth = if is_growing { log.bytes_per_s * SIZE_AGE_S_MAX } else { 0 };
        let is_new = nodes_of(&partition.replicas).all(|it| it != node);
        let size = match size {
            Some(size) if is_new => size,
            // A recovery needs a new replica for a partition whose nodes are all given up.
            None if nodes_of(&partition.replicas).all(|it| world.is_leaving(it)) => 0,
            None if partition.group == group => log.bytes,
            _ => 0,
        };
        size.saturating_sub(growth + log.bytes - log.lacking_on(node))
    };
    let machine = &world.machines[node];
    let free_bytes = machine.status.disk_free_bytes.max(machine.sent_status.disk_free_bytes);
    let moves = world
        .partitions_on(node)
        .filter(|it| counts(world.metadata.balance.cause(it.group).reason()));
    let used_bytes = machine.capacity_bytes - free_bytes + moves.map(lacking).sum::<u64>();
    used_bytes as f64 / machine.capacity_bytes as f64
}

/// Whether a node cannot be past its probation.
fn is_on_probation(world: &World, node: NodeId) -> bool {
    let machine = &world.machines[node];
    machine.status.uptime_ms.is_some()
        && machine.uptime(world.now) < world.policy.probation.as_secs()
}

pub(super) fn has_live_majority(world: &World, partition: &PartitionView) -> bool {
    2 * nodes_of(&partition.replicas).filter(|it| world.is_up(*it)).count()
        > partition.replicas.len()
}

/// Whether a whole rack, or more than a third of the nodes, is down. Only nodes with replicas count
/// as down, and one node is no rack beside three others.
pub(super) fn has_wide_outage(world: &World) -> bool {
    let (up, mut down): (Vec<_>, Vec<_>) = world.staying().partition(|it| world.is_up(*it));
    down.retain(|it| world.partitions_on(*it).next().is_some());
    let is_first = |at: &usize| world.in_rack_of(up[*at], up[..*at].iter().copied()) == 0;
    let live_racks = (0..up.len()).filter(is_first).count();
    let is_rack_down = |node: &NodeId| {
        world.machines[*node].rack.is_some()
            && world.in_rack_of(*node, up.iter().copied()) == 0
            && (live_racks < 3 || world.in_rack_of(*node, down.iter().copied()) > 1)
    };
    3 * down.len() > up.len() + down.len() || down.iter().any(is_rack_down)
}

/// Whether the metadata leader must know that a node has been dead for long enough to be replaced.
fn is_surely_overdue(world: &World, node: NodeId) -> bool {
    let leader_started_at = world.leader.map_or(world.now, |it| world.machines[it].downtime.end);
    let since = world.machines[node].downtime.start.max(leader_started_at);
    !world.machines[node].is_running
        && !world.is_in_maintenance(node)
        && world.now >= since + world.policy.replace_after.as_secs() + DETECTION_S
}

/// Returns a node of the rack that has a majority of three or more nodes.
fn in_majority_rack(world: &World, nodes: impl Iterator<Item = NodeId> + Clone) -> Option<NodeId> {
    let count = nodes.clone().count();
    nodes.clone().find(|node| count >= 3 && 2 * world.in_rack_of(*node, nodes.clone()) > count)
}

fn has_three_racks(world: &World, nodes: impl Iterator<Item = NodeId>) -> bool {
    nodes.filter_map(|node| world.machines[node].rack).collect::<BTreeSet<_>>().len() >= 3
}

/// C1: finds the faults of the metadata group's voters.
fn vote_concerns(world: &World) -> Vec<Concern> {
    let (voters, healthy) =
        (world.voters.iter().copied(), world.members().filter(|it| world.is_fit(*it)));
    let majority = in_majority_rack(world, voters.clone());
    // A vote stays with a dead node if passing it would give a rack a majority that it lacks.
    let can_take_over = |dead: NodeId, learner: NodeId| {
        let after = voters.clone().map(|it| if it == dead { learner } else { it });
        let has_majority = |rack: Option<NodeId>| world.in_rack_of(learner, rack.into_iter()) > 0;
        !world.voters.contains(&learner)
            && (has_majority(majority) || !has_majority(in_majority_rack(world, after)))
    };
    let dead = voters.clone().filter(|it| world.is_isolated(*it));
    let replaceable =
        dead.filter(|dead| healthy.clone().any(|learner| can_take_over(*dead, learner)));
    let is_concentrated = majority.is_some() && has_three_racks(world, healthy.clone());
    replaceable
        .map(Concern::DeadVoter)
        .chain(is_concentrated.then_some(Concern::VotersInOneRack))
        .collect()
}

/// C1: whether one rack has most of a partition's replicas, and balancing could change that.
pub(super) fn can_leave_one_rack(world: &World, partition: &PartitionView) -> bool {
    let nodes = nodes_of(&partition.replicas);
    let Some(crowded) = in_majority_rack(world, nodes.clone()) else { return false };
    let is_better = |node| {
        nodes.clone().all(|it| it != node)
            && world.in_rack_of(node, nodes.clone()) + 1 < world.in_rack_of(crowded, nodes.clone())
            && world.has_ample_room(node, world.logs[&partition.group].bytes)
    };
    partition.target.is_empty()
        && !world.metadata.balance.is_pinned(partition.group)
        && !nodes.clone().any(|it| world.is_leaving(it))
        && world.members().any(is_better)
}

/// C3: finds a leader that cannot serve its partition, while a follower could.
fn unable_leader(world: &World, partition: &PartitionView) -> Option<Concern> {
    let log = &world.logs[&partition.group];
    let can_follow = |node: NodeId| world.machines[node].can_store() && world.is_confirmed(node);
    let can_serve = |node| {
        let is_resting = world.is_in_maintenance(node) || world.is_leaving(node);
        can_follow(node) && !is_resting && world.has_listener(node)
    };
    let leader =
        log.leader.filter(|it| !can_serve(*it) && !world.machines.has_stale_statuses(*it))?;
    let is_in_sync = |it: &NodeId| log.is_in_sync(world, *it);
    let followers =
        || nodes_of(&partition.replicas).filter(is_in_sync).filter(|it| can_follow(*it));
    // Without the leader's disk, a successor needs a majority of the others.
    let needed =
        if world.machines[leader].can_store() { 1 } else { partition.replicas.len() / 2 + 1 };
    (followers().any(|it| can_serve(it) && world.is_fit(it)) && followers().count() >= needed)
        .then_some(Concern::UnableLeader(partition.group, leader))
}

/// C1 and C6: the report asks the operator for what the cluster will not do, and only for that.
fn check_report(world: &mut World, leader: NodeId) {
    let obstacles = world.survey(leader).report().obstacles;
    let problem = obstacles.iter().find(|it| it.kind.severity() == Severity::Problem);
    let is_assigned =
        |node| world.partitions_on(node).any(|it| it.target_nodes().any(|on| on == node));
    let has_lost_node = world.staying().any(|it| is_surely_overdue(world, it) && is_assigned(it));
    if world.metadata.balance.is_on && has_lost_node && has_wide_outage(world) {
        assert!(problem.is_some(), "C6: health does not ask the operator about a wide outage");
        world.counters.count("wide outages reported");
    }
    let is_whole = world.members().all(|it| world.is_up(it));
    let outage = obstacles.iter().find(|it| it.kind == Kind::WideOutage);
    assert!(!is_whole || outage.is_none(), "C6: all nodes are up, but health reports {outage:?}");
    let is_pinned_to_one_rack = |it: &PartitionView| {
        world.metadata.balance.is_pinned(it.group)
            && it.target.is_empty()
            && in_majority_rack(world, nodes_of(&it.replicas)).is_some()
    };
    if has_three_racks(world, world.staying())
        && world.metadata.topics.partitions().any(is_pinned_to_one_rack)
    {
        let mut texts = obstacles.iter().map(|it| it.reported(str::to_owned).text());
        assert!(
            texts.any(|it| it.contains("cluster move")),
            "C1: a pinned partition in one rack is not reported"
        );
        world.counters.count("pinned partitions reported");
    }
}
