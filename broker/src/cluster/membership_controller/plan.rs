//! The membership controller's decisions, as a pure function of the cluster state.
//!
//! A node is retired only once it holds no replica, and the number of concurrent moves is bounded.

use std::collections::BTreeSet;

use crate::cluster::metadata::Metadata;
use crate::cluster::placement::{self, Loads};
use crate::cluster::{GroupId, NodeId};
use crate::replica::Step;

/// Cluster-wide limit on concurrent moves while draining. Each move temporarily adds a replica.
const DRAINING_MAX: usize = 64;

/// The metadata leader's input to [`plan`].
pub(super) struct PlanInput<'a> {
    pub(super) metadata: &'a Metadata,
    /// The nodes on which replicas may be placed.
    pub(super) eligible_nodes: placement::Nodes,
    /// The nodes with a replica of the metadata group.
    pub(super) followers: BTreeSet<NodeId>,
    /// The metadata group's next step towards its target configuration.
    pub(super) next_step: Step,
}

/// A step for the controller to execute.
#[derive(Debug, PartialEq)]
pub(super) enum Action {
    /// Moves a partition off a draining node.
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
    if input.next_step != Step::Done {
        return vec![Action::ChangeMembers(input.next_step)];
    }
    let has_no_replicas =
        |node: &NodeId| !input.followers.contains(node) && !input.metadata.has_replicas_on(*node);
    actions.extend(leaving.into_iter().filter(has_no_replicas).map(Action::Retire));
    actions
}

/// Moves partitions off draining nodes, a bounded number at a time.
fn plan_drain(input: &PlanInput<'_>, leaving: &BTreeSet<NodeId>) -> Vec<Action> {
    if leaving.is_empty() {
        return Vec::new();
    }
    let metadata = input.metadata;
    let mut loads = Loads::new(&input.eligible_nodes, &metadata.topics);
    let free_slots = DRAINING_MAX.saturating_sub(metadata.topics.moving().count());
    let partitions = metadata.topics.partitions();
    let to_move = partitions.filter(|p| p.target_nodes().any(|node| leaving.contains(&node)));
    let moves = to_move.take(free_slots).filter_map(|partition| {
        let holders: Vec<NodeId> = partition.target_nodes().collect();
        // With too few nodes the partition waits, and `GetHealth` reports it.
        let to = placement::replace_ineligible(&input.eligible_nodes, &mut loads, &holders)?;
        let (group, reassignments) = (partition.group, partition.reassignments);
        Some(Action::Move { group, reassignments, to })
    });
    moves.collect()
}

#[cfg(test)]
mod tests {
    use highwater_proto::internal::NodeImage;

    use super::*;
    use crate::cluster::{PartitionView, TopicView};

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
        let waits = || Step::Wait(vec![7]);
        let input = PlanInput { followers: gone(), next_step: waits(), ..input(&empty) };
        assert_eq!(
            plan(input),
            [Action::ChangeMembers(waits())],
            "the membership change comes first"
        );
    }

    #[test]
    fn drain_moves_nothing_without_an_eligible_destination() {
        assert_eq!(plan(input(&metadata(3, &[3], &[&[1, 2, 3]]))), []);
    }

    #[test]
    fn concurrent_drain_moves_are_limited() {
        let placed = vec![[3].as_slice(); DRAINING_MAX + 10];
        let mut metadata = metadata(3, &[3], &placed);
        assert_eq!(plan(input(&metadata)).len(), DRAINING_MAX);
        for group in 1..=60 {
            let partition = metadata.topics.partition(group).unwrap().clone();
            metadata.topics.replace_partition(PartitionView { target: vec![(1, 1)], ..partition });
        }
        assert_eq!(plan(input(&metadata)).len(), DRAINING_MAX - 60);
    }
}
