//! The membership controller's decisions, as a pure function of the cluster state.
//!
//! A node is retired only once it holds no replica, and the number of concurrent moves is bounded.

use std::collections::BTreeSet;

use crate::cluster::metadata::Metadata;
use crate::cluster::placement::desired_replicas::Shortfall;
use crate::cluster::placement::{self, Loads};
use crate::cluster::{GroupId, NodeId, PartitionView};
use crate::internal_topics::is_internal;
use crate::replica::Step;

/// The controller starts no move while this many are in progress, because each adds replicas.
const MOVES_MAX: usize = 64;

/// The metadata leader's input to [`plan`].
pub(super) struct PlanInput<'a> {
    pub(super) metadata: &'a Metadata,
    /// The nodes on which replicas may be placed.
    pub(super) eligible_nodes: placement::Nodes,
    /// The nodes with a replica of the metadata group.
    pub(super) followers: BTreeSet<NodeId>,
    /// The metadata group's next step towards its target configuration.
    pub(super) next_step: Step,
    pub(super) internal_replication_factor: u32,
}

/// A step for the controller to execute.
#[derive(Debug, PartialEq)]
pub(super) enum Action {
    /// Moves a partition off a draining node, or gives it more replicas.
    Move { group: GroupId, reassignments: u64, to: Vec<NodeId> },
    /// Takes the metadata group one step towards its target configuration.
    ChangeMembers(Step),
    /// Removes a drained node from the cluster.
    Retire(NodeId),
}

/// Returns the draining nodes.
pub(super) fn draining_nodes(metadata: &Metadata) -> BTreeSet<NodeId> {
    metadata.nodes.values().filter(|node| node.is_draining).map(|node| node.id).collect()
}

/// Returns the actions to take now. Each pass plans from scratch.
pub(super) fn plan(input: PlanInput<'_>) -> Vec<Action> {
    let leaving = draining_nodes(input.metadata);
    let mut actions = plan_drain(&input, &leaving);
    if !actions.is_empty() {
        // These actions take time, so the quorum check that produced `next_step` would be stale
        // after them. Leave that step to the next plan.
        return actions;
    }
    // A wait for one dead node must not hold up the removal of another.
    if matches!(input.next_step, Step::Change(_) | Step::Transfer(_)) {
        return vec![Action::ChangeMembers(input.next_step)];
    }
    let has_no_replicas =
        |node: &NodeId| !input.followers.contains(node) && !input.metadata.has_replicas_on(*node);
    actions.extend(leaving.into_iter().filter(has_no_replicas).map(Action::Retire));
    actions.extend(plan_growth(&input));
    actions
}

/// Moves partitions off draining nodes, a bounded number at a time.
fn plan_drain(input: &PlanInput<'_>, leaving: &BTreeSet<NodeId>) -> Vec<Action> {
    if leaving.is_empty() {
        return Vec::new();
    }
    let metadata = input.metadata;
    let mut loads = Loads::new(&input.eligible_nodes, &metadata.topics);
    let partitions = metadata.topics.partitions();
    let to_move = partitions.filter(|p| p.target_nodes().any(|node| leaving.contains(&node)));
    // A move in progress already has a slot, and may be waiting for the draining node.
    let (idle, moving): (Vec<_>, Vec<_>) = to_move.partition(|it| it.target.is_empty());
    let to_move = moving.into_iter().chain(idle.into_iter().take(free_slots(metadata)));
    let moves = to_move.filter_map(|partition| {
        // With too few nodes the partition waits, and `GetHealth` reports it.
        let to = drain_target(metadata, &input.eligible_nodes, &mut loads, partition)?;
        Some(move_to(partition, to))
    });
    moves.collect()
}

/// Returns a partition's nodes without the draining ones, or `None` if too few others are alive.
pub(super) fn drain_target(
    metadata: &Metadata,
    nodes: &placement::Nodes,
    loads: &mut Loads,
    partition: &PartitionView,
) -> Option<Vec<NodeId>> {
    let mut holders: Vec<NodeId> = partition.target_nodes().collect();
    if metadata.topics.locate(partition.group).is_some_and(|(it, ..)| is_internal(&it.name)) {
        placement::shrink(nodes, loads, &mut holders, nodes.racks.len(), |_| true);
    }
    placement::replace_ineligible(nodes, loads, &holders)
}

/// Adds replicas on live nodes to the partitions that have too few.
fn plan_growth(input: &PlanInput<'_>) -> Vec<Action> {
    let (metadata, nodes) = (input.metadata, &input.eligible_nodes);
    let mut loads = Loads::new(nodes, &metadata.topics);
    let shortfalls = metadata.shortfalls(input.internal_replication_factor);
    let moves = shortfalls.filter_map(|Shortfall { partition, desired, .. }| {
        let mut to: Vec<NodeId> = partition.target_nodes().collect();
        let alive = to.iter().filter(|node| nodes.alive.contains(node)).count();
        let count = desired.min(to.len() + nodes.alive.len() - alive);
        let has_majority = alive > to.len() / 2;
        (count > to.len() && has_majority && partition.target.is_empty()).then(|| {
            placement::grow(nodes, &mut loads, &mut to, count);
            move_to(partition, to)
        })
    });
    moves.take(free_slots(metadata)).collect()
}

fn free_slots(metadata: &Metadata) -> usize {
    MOVES_MAX.saturating_sub(metadata.topics.moving().count())
}

fn move_to(partition: &PartitionView, to: Vec<NodeId>) -> Action {
    Action::Move { group: partition.group, reassignments: partition.reassignments, to }
}

#[cfg(test)]
mod tests {
    use highwater_proto::internal::NodeImage;

    use super::*;
    use crate::cluster::TopicView;

    /// Builds nodes 1 to `nodes`, with `leaving` draining, and one topic placed as in `placed`.
    fn metadata(nodes: u64, leaving: &[NodeId], placed: &[&[NodeId]]) -> Metadata {
        let node =
            |id| NodeImage { id, is_draining: leaving.contains(&id), ..NodeImage::default() };
        let partition = |(group, on): (u64, &&[NodeId])| PartitionView {
            group,
            replicas: on.iter().map(|node| (group * 10 + node, *node)).collect(),
            ..PartitionView::default()
        };
        let topic = TopicView {
            name: "orders".into(),
            id: "a".into(),
            partitions: (1..).zip(placed).map(partition).collect(),
            config: [].into(),
        };
        Metadata {
            feature_level: 2,
            nodes: (1..=nodes).map(|id| (id, node(id))).collect(),
            topics: [topic].into_iter().collect(),
            ..Metadata::default()
        }
    }

    /// Builds facts in which all nodes are alive.
    fn input(metadata: &Metadata) -> PlanInput<'_> {
        let active: Vec<NodeId> = metadata.active_nodes().map(|node| node.id).collect();
        PlanInput {
            metadata,
            eligible_nodes: placement::Nodes {
                racks: active.iter().map(|id| (*id, String::new())).collect(),
                alive: active.into_iter().collect(),
            },
            followers: metadata.nodes.keys().copied().collect(),
            next_step: Step::Done,
            internal_replication_factor: 3,
        }
    }

    #[test]
    fn healthy_cluster_needs_no_action() {
        assert_eq!(plan(input(&metadata(3, &[], &[&[1, 2, 3]]))), []);
    }

    #[test]
    fn draining_node_is_retired_after_its_replicas_have_moved() {
        let holding = metadata(4, &[3], &[&[1, 2, 3], &[1, 2, 4]]);
        let moves = Action::Move { group: 1, reassignments: 0, to: vec![1, 2, 4] };
        assert_eq!(plan(input(&holding)), [moves]);
        let empty = metadata(4, &[3], &[&[1, 2, 4]]);
        assert_eq!(plan(input(&empty)), [], "it still follows the metadata group");
        let gone = || BTreeSet::from([1, 2, 4]);
        assert_eq!(plan(PlanInput { followers: gone(), ..input(&empty) }), [Action::Retire(3)]);
        let at = |next_step| plan(PlanInput { followers: gone(), next_step, ..input(&empty) });
        assert_eq!(at(Step::Transfer(7)), [Action::ChangeMembers(Step::Transfer(7))]);
        assert_eq!(at(Step::Wait(vec![7])), [Action::Retire(3)], "another node is dead");
    }

    #[test]
    fn partition_grows_only_onto_live_nodes_and_only_with_a_majority() {
        let mut metadata = metadata(3, &[], &[&[1], &[3], &[1, 2], &[1]]);
        metadata.desired_replicas = [(1, 3), (2, 3), (3, 3)].into_iter().collect();
        let mut input = input(&metadata);
        input.eligible_nodes.alive.remove(&3);
        assert_eq!(plan(input), [Action::Move { group: 1, reassignments: 0, to: vec![1, 2] }]);
    }

    #[test]
    fn moves_to_a_draining_node_are_redirected_although_they_hold_every_slot() {
        let mut metadata = metadata(3, &[3], &[[1].as_slice(); MOVES_MAX]);
        for partition in metadata.topics["orders"].partitions.clone() {
            metadata.topics.replace_partition(PartitionView { target: vec![(1, 3)], ..partition });
        }
        assert_eq!(plan(input(&metadata)).len(), MOVES_MAX);
    }

    #[test]
    fn drain_moves_nothing_without_an_eligible_destination() {
        assert_eq!(plan(input(&metadata(3, &[3], &[&[1, 2, 3]]))), []);
    }

    #[test]
    fn concurrent_drain_moves_are_limited() {
        let placed = vec![[3].as_slice(); MOVES_MAX + 10];
        let mut metadata = metadata(3, &[3], &placed);
        assert_eq!(plan(input(&metadata)).len(), MOVES_MAX);
        for group in 1..=60 {
            let partition = metadata.topics.partition(group).unwrap().clone();
            metadata.topics.replace_partition(PartitionView { target: vec![(1, 1)], ..partition });
        }
        assert_eq!(plan(input(&metadata)).len(), MOVES_MAX - 60);
    }
}
