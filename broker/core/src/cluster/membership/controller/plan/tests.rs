//! Tests of the rules that `cluster::simulation` rarely reaches, such as the limit on moves.

use std::sync::Arc;

use highwater_wire::feature_level;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{FinishReassignment, NodeImage, ReassignPartitions, ReplicaLoad};

use super::*;
use crate::cluster::membership::controller::check_enough_nodes_remain;
use crate::cluster::metadata::Metadata;
use crate::cluster::node::DefaultReplicas;
use crate::cluster::placement::moves::{Stuck, cause};
use crate::cluster::planner::NodeFacts;
use crate::cluster::{BalancePolicy, PartitionView, TopicView, command};

/// `racks` has one letter for each node from 1 on, or a dash for none. All nodes are up.
fn cluster(racks: &str, placed: &[&[NodeId]]) -> ClusterState {
    let racks = (1..).zip(racks.chars().map(|rack| rack.to_string().replace('-', "")));
    let node = |id| NodeImage { id, metadata_replica_id: id, ..NodeImage::default() };
    let partition = |(group, on): (u64, &&[NodeId])| PartitionView {
        group,
        replicas: on.iter().map(|node| (group * 10 + node, *node)).collect(),
        ..PartitionView::default()
    };
    let partitions = (1..).zip(placed).map(partition).collect();
    let topic = TopicView { name: "orders".into(), id: "a".into(), partitions, config: [].into() };
    let mut metadata = Metadata {
        feature_level: feature_level::MIN,
        nodes: racks.clone().map(|(id, _)| (id, node(id))).collect(),
        topics: [topic].into_iter().collect(),
        next_replica_id: 10_000,
        ..Metadata::default()
    };
    metadata.balance.is_on = true;
    ClusterState {
        metadata: Arc::new(metadata),
        nodes: racks.map(|(id, rack)| NodeFacts { id, rack, ..NodeFacts::default() }).collect(),
        loads: Arc::default(),
        stalled_moves: [].into(),
        now_ms: 0,
        is_upgrading: false,
        policy: BalancePolicy::default(),
        default_replicas: DefaultReplicas { internal: 3, topics: 3 },
    }
}

fn remove(state: &mut ClusterState, node: usize) {
    let facts = &mut state.nodes[node - 1];
    facts.is_leaving = true;
    Arc::make_mut(&mut state.metadata).nodes[&facts.id].is_draining = true;
}

/// Makes a node overdue for replacement.
fn lose(state: &mut ClusterState, node: usize) {
    state.nodes[node - 1].down_for = Some(state.policy.replace_after);
}

/// Commits the repairs that may start, and returns their targets.
fn repair(state: &mut ClusterState) -> Vec<Vec<NodeId>> {
    let mut queue = MoveQueue::new(Duration::ZERO);
    queue.replace(state, Occasion::Repair, Occasion::Repair.plan(state).moves, Duration::ZERO);
    let started = queue.take_startable(state);
    let moves = started.iter().map(Move::to_command).collect();
    let reassign = command(Command::ReassignPartitions(ReassignPartitions { moves }));
    Arc::make_mut(&mut state.metadata).apply_checked(1, &reassign);
    started.into_iter().map(|it| it.to).collect()
}

#[test]
fn healthy_cluster_needs_no_action() {
    let state = cluster("---", &[&[1, 2, 3]]);
    assert_eq!(member_action(&state, &[1, 2, 3].into(), Step::Done), None);
    assert_eq!(MoveQueue::new(Duration::ZERO).occasion(&state, Duration::ZERO), None);
    assert_eq!(Occasion::Check.plan(&state).moves, []);
}

#[test]
fn leaving_node_is_retired_once_it_has_no_replica() {
    let [mut holding, mut empty] = [[1, 2, 3], [1, 2, 4]].map(|nodes| cluster("----", &[&nodes]));
    remove(&mut holding, 3);
    remove(&mut empty, 3);
    let action = |state, step| member_action(state, &[1, 2, 4].into(), step);
    assert_eq!(action(&holding, Step::Done), None);
    assert_eq!(member_action(&empty, &[1, 2, 3, 4].into(), Step::Done), None, "it still follows");
    assert_eq!(action(&empty, Step::Done), Some(MemberAction::Retire(3)));
    let transfer = MemberAction::ChangeMembers(Step::Transfer(7));
    assert_eq!(action(&empty, Step::Transfer(7)), Some(transfer));
    let is_dead = Step::Wait(vec![7]);
    assert_eq!(action(&empty, is_dead), Some(MemberAction::Retire(3)), "another node is dead");
}

#[test]
fn dead_node_keeps_a_vote_for_its_rack_but_is_not_awaited() {
    let mut state = cluster("aabbca", &[]);
    lose(&mut state, 5);
    let action = |step| member_action(&state, &(1..=6).collect(), step);
    assert_eq!(action(Step::Done), None);
    assert_eq!(action(Step::Wait(vec![5])), Some(MemberAction::SetVoters([1, 2, 3, 4, 6].into())));
}

#[test]
fn removal_does_not_shrink_the_voters_to_get_around_a_dead_one() {
    let mut state = cluster("---", &[]);
    remove(&mut state, 1);
    lose(&mut state, 3);
    assert_eq!(member_action(&state, &[1, 2, 3].into(), Step::Wait(vec![3])), None);
}

#[test]
fn partition_grows_only_onto_live_nodes_and_only_with_a_majority() {
    let mut state = cluster("---", &[&[1], &[3], &[1, 2], &[1]]);
    Arc::make_mut(&mut state.metadata).desired_replicas =
        [(1, 3), (2, 3), (3, 3)].into_iter().collect();
    state.nodes[2].down_for = Some(Duration::ZERO);
    assert_eq!(repair(&mut state), [[1, 2]]);
}

#[test]
fn removal_waits_for_a_destination_but_not_for_a_dead_only_replica() {
    let mut state = cluster("---", &[&[1, 2, 3], &[3]]);
    Arc::make_mut(&mut state.loads).is_complete = true;
    lose(&mut state, 3);
    assert!(repair(&mut state).is_empty(), "only an operator gives up on the last replica");
    remove(&mut state, 3);
    let targets = repair(&mut state);
    assert!(targets == [[1]] || targets == [[2]], "{targets:?}");
}

#[test]
fn concurrent_moves_are_limited_but_one_that_waits_holds_no_slot() {
    let placed = [[[3].as_slice(); MOVES_MAX].as_slice(), &[[4].as_slice(); 10]].concat();
    let mut state = cluster("----", &placed);
    remove(&mut state, 3);
    remove(&mut state, 4);
    assert_eq!(repair(&mut state).len(), MOVES_MAX);
    assert!(repair(&mut state).is_empty());
    lose(&mut state, 3);
    assert_eq!(repair(&mut state).len(), 10);
}

#[test]
fn moves_to_a_leaving_node_are_redirected_although_they_hold_every_slot() {
    let mut state = cluster("----", &[[1, 2].as_slice(); MOVES_MAX]);
    remove(&mut state, 2);
    state.nodes[3].is_impaired = true;
    assert_eq!(repair(&mut state), [[1, 3]; MOVES_MAX]);
    state.nodes[3].is_impaired = false;
    remove(&mut state, 3);
    assert_eq!(repair(&mut state), [[1, 4]; MOVES_MAX]);
}

#[test]
fn stranded_replacement_is_redirected_only_while_it_is_due() {
    let cases: [(fn(&mut ClusterState), _); 4] = [
        (|_| {}, [1, 2, 5]),
        (|state| Arc::make_mut(&mut state.metadata).balance.is_on = false, [1, 2, 3]),
        (|state| state.nodes[2].down_for = None, [1, 2, 3]),
        (|state| lose(state, 6), [1, 2, 3]),
    ];
    for (change, expected) in cases {
        let mut state = cluster("------", &[&[1, 2, 3]]);
        lose(&mut state, 3);
        assert_eq!(repair(&mut state), [[1, 2, 4]]);
        lose(&mut state, 4);
        change(&mut state);
        assert_eq!(repair(&mut state), [expected]);
    }
}

#[test]
fn stalled_replacement_chooses_another_node() {
    let mut state = cluster("-----", &[&[1, 2, 3]]);
    lose(&mut state, 3);
    assert_eq!(repair(&mut state), [[1, 2, 4]]);
    assert!(repair(&mut state).is_empty());
    state.stalled_moves.insert(1, String::new());
    assert_eq!(repair(&mut state), [[1, 2, 5]]);
}

#[test]
fn replacement_is_not_combined_with_a_removal() {
    let mut state = cluster("------", &[&[1, 2, 3]]);
    remove(&mut state, 1);
    lose(&mut state, 3);
    assert_eq!(repair(&mut state), [[1, 2, 4]]);
    assert_eq!(repair(&mut state), [[5, 2, 4]]);
}

#[test]
fn queued_replacement_is_dropped_if_one_of_its_nodes_returns() {
    let mut state = cluster("-------", &[&[1, 2, 3, 4, 5]]);
    lose(&mut state, 4);
    lose(&mut state, 5);
    let mut queue = MoveQueue::new(Duration::ZERO);
    queue.replace(&state, Occasion::Repair, Occasion::Repair.plan(&state).moves, Duration::ZERO);
    assert_eq!(queue.moves.len(), 1);
    state.nodes[4].down_for = None;
    assert_eq!(queue.take_startable(&state), []);
}

#[test]
fn unmeasured_node_gets_no_replica_and_holds_up_only_the_balancing() {
    let mut state = cluster("-----", &[[1, 2, 3].as_slice(); 4]);
    state.nodes[3].is_unmeasured = true;
    assert_eq!(Occasion::Check.plan(&state).moves, []);
    lose(&mut state, 3);
    state.nodes[4].is_unmeasured = true;
    let plan = Occasion::Repair.plan(&state);
    assert_eq!((plan.moves, plan.stuck), (vec![], [((Some(3), Stuck::Unmeasured), 4)].into()));
    state.nodes[4].is_unmeasured = false;
    assert_eq!(repair(&mut state), [[1, 2, 5]; 4]);
}

#[test]
fn partition_of_unknown_size_does_not_move() {
    let mut state = cluster("---", &[[1].as_slice(); 6]);
    let (metadata, loads) = (&state.metadata, Arc::make_mut(&mut state.loads));
    loads.record(metadata, 1, &[ReplicaLoad { group_id: 2, size_bytes: 1, events_per_s: 0 }]);
    loads.is_complete = true;
    let groups = |plan: Plan| plan.moves.iter().map(|it| it.group).collect::<Vec<_>>();
    assert_eq!(groups(Occasion::Check.plan(&state)), [2]);
    remove(&mut state, 1);
    assert_eq!(groups(Occasion::Repair.plan(&state)), [2]);
}

#[test]
fn first_node_back_from_a_rack_outage_does_not_cause_the_replacement_of_the_others() {
    let mut state = cluster("aabbcc", &[&[1, 3, 5]]);
    lose(&mut state, 5);
    state.nodes[5].has_just_returned = true;
    assert!(repair(&mut state).is_empty());
    state.nodes[5].has_just_returned = false;
    assert_eq!(repair(&mut state), [[1, 3, 6]]);
}

/// Gives a partition one target after the other, and finishes the move to the last.
fn reassign(state: &mut ClusterState, group: u64, targets: &[(MoveReason, &[NodeId])]) {
    let apply = |state: &mut ClusterState, change| {
        assert_eq!(
            Arc::make_mut(&mut state.metadata).apply_checked(1, &command(change)).reason,
            ""
        );
    };
    for (reason, nodes) in targets {
        let partition = state.metadata.topics.partition(group).unwrap();
        let planned = Move::new(state, partition, nodes.to_vec(), cause(*reason));
        apply(state, Command::ReassignPartition(planned.to_command()));
    }
    let reassignments = state.metadata.topics.partition(group).unwrap().reassignments;
    apply(
        state,
        Command::FinishReassignment(FinishReassignment { group_id: group, reassignments }),
    );
}

#[test]
fn users_move_pins_its_partition_unless_it_is_cancelled() {
    let is_pinned_after = |then: Option<(MoveReason, &[NodeId])>| {
        let mut state = cluster("-----", &[&[1, 2, 3]]);
        let first = (MoveReason::Assignment, [1, 2, 4].as_slice());
        reassign(&mut state, 1, &Vec::from_iter([first].into_iter().chain(then)));
        state.metadata.balance.is_pinned(1)
    };
    assert!(is_pinned_after(None));
    assert!(is_pinned_after(Some((MoveReason::Replacement, &[5, 2, 4]))));
    assert!(!is_pinned_after(Some((MoveReason::Cancellation, &[1, 2, 3]))));
}

fn obstacles(state: &ClusterState) -> Vec<String> {
    state.report().obstacles.iter().map(|it| it.reported(str::to_owned).text()).collect()
}

#[test]
fn missing_and_misspelled_racks_are_reported() {
    assert_eq!(obstacles(&cluster("abc", &[])), [""; 0]);
    assert_eq!(obstacles(&cluster("---", &[])), [""; 0]);
    let found = obstacles(&cluster("abcC-", &[]));
    assert!(found[0].starts_with("node 5 has no rack"), "{found:?}");
    assert!(found[1].starts_with("'C' and 'c' count as different racks"), "{found:?}");
}

#[test]
fn cluster_is_not_reported_as_balanced_while_its_replicas_may_not_return() {
    let mut state = cluster("--", &[&[1], &[2]]);
    reassign(&mut state, 2, &[(MoveReason::Assignment, &[2])]);
    assert_eq!(obstacles(&state), [""; 0]);
    reassign(&mut state, 1, &[(MoveReason::DiskUse, &[2])]);
    assert!(obstacles(&state)[0].starts_with("balancing holds back 1 move,"));
}

#[test]
fn node_that_restarts_at_once_after_each_crash_loses_its_replicas() {
    let mut state = cluster("----", &[&[1, 2, 3]]);
    state.nodes[2].crashing_for = Some(Duration::ZERO);
    assert_eq!(repair(&mut state), [[0; 0]; 0]);
    state.nodes[2].crashing_for = Some(state.policy.replace_after);
    let mut both = state.clone();
    both.nodes[1].crashing_for = Some(state.policy.replace_after);
    assert_eq!(repair(&mut both), [[0; 0]; 0], "half of the nodes are crashing");
    let [target] = &repair(&mut state)[..] else { panic!("one move was expected") };
    assert!(target.contains(&4) && !target.contains(&3), "{target:?}");
}

#[test]
fn node_that_restarts_at_once_after_each_crash_loses_its_vote() {
    let mut state = cluster("----", &[&[1, 2, 4]]);
    let crash_for = |state: &mut ClusterState, time| {
        let node = &mut state.nodes[2];
        (node.is_on_probation, node.crashes, node.crashing_for) = (true, 9, Some(time));
        state.better_voters(&[])
    };
    assert_eq!(crash_for(&mut state, Duration::ZERO), None);
    let replace_after = state.policy.replace_after;
    assert_eq!(crash_for(&mut state, replace_after), Some([1, 2, 4].into()));
}

#[test]
fn rejected_removal_advises_waiting_only_if_enough_nodes_exist() {
    let remove_beside_crashing_node = |racks| {
        let mut state = cluster(racks, &[&[1, 2, 3]]);
        (state.nodes[1].is_on_probation, state.nodes[1].crashes) = (true, 2);
        check_enough_nodes_remain(&state, 1).map_err(|error| error.to_string())
    };
    let advice = "(node 2 keeps crashing); let another node join first";
    assert!(remove_beside_crashing_node("---").unwrap_err().ends_with(advice));
    let advice = format!("{advice}, or retry once the other nodes are fit again");
    assert!(remove_beside_crashing_node("----").unwrap_err().ends_with(&advice));
    assert_eq!(remove_beside_crashing_node("-----"), Ok(()));
}
