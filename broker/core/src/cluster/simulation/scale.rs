//! Runs the controller's decisions on the metadata of 200 nodes, with moves that finish at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::feature_level;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    CreateTopic, FinishReassignment, Founding, MetadataCommand, PartitionPlacement,
    ReassignPartitions, ReplicaLoad,
};

use super::world::{INTERNAL_REPLICAS, member};
use crate::cluster::membership::controller::plan::{MoveQueue, Occasion};
use crate::cluster::metadata::Metadata;
use crate::cluster::node::DefaultReplicas;
use crate::cluster::placement::ClusterState;
use crate::cluster::placement::loads::Loads;
use crate::cluster::placement::moves::Move;
use crate::cluster::planner::tests::{Cluster, PLANS_MAX, Placed, check_large_cluster};
use crate::cluster::{BalancePolicy, NodeId, command};

fn apply(state: &mut ClusterState, change: Command) {
    let command = MetadataCommand { time_ms: Some(state.now_ms), ..command(change) };
    assert_eq!(Arc::make_mut(&mut state.metadata).apply_checked(1, &command).reason, "");
}

/// The Raft groups are numbered from 1, in the order of the cluster's partitions.
fn state_of(cluster: &Cluster) -> ClusterState {
    let members = cluster.nodes.iter().map(|node| member(node.id, node.rack.chars().next()));
    let founding = Founding {
        members: members.collect(),
        feature_level: feature_level::MIN,
        ..Founding::default()
    };
    let metadata = Metadata::bootstrapped(&founding);
    let load = |(group_id, partition): (_, &Placed)| ReplicaLoad {
        group_id,
        size_bytes: partition.bytes,
        events_per_s: partition.events_per_s,
    };
    let mut loads = Loads::default();
    loads.record(
        &metadata,
        1,
        &(1..).zip(cluster.topics.iter().flatten()).map(load).collect::<Vec<_>>(),
    );
    let mut state = ClusterState {
        metadata: Arc::new(metadata),
        nodes: cluster.facts(),
        loads: Arc::new(loads),
        stalled_moves: BTreeMap::new(),
        now_ms: 0,
        is_upgrading: false,
        policy: BalancePolicy::default(),
        default_replicas: DefaultReplicas { internal: INTERNAL_REPLICAS, topics: 3 },
    };
    for (number, topic) in cluster.topics.iter().enumerate() {
        let placements =
            topic.iter().map(|it| PartitionPlacement { nodes: it.nodes.clone(), is_pinned: false });
        let (name, placements) = (format!("topic-{number:06}"), placements.collect());
        let create = CreateTopic { id: name.clone(), name, placements, ..CreateTopic::default() };
        apply(&mut state, Command::CreateTopic(create));
    }
    state
}

/// Starts and finishes moves, and returns the bytes that they copy.
fn execute(state: &mut ClusterState, moves: &[Move]) -> u64 {
    let commands = moves.iter().map(Move::to_command).collect();
    apply(state, Command::ReassignPartitions(ReassignPartitions { moves: commands }));
    for it in moves {
        let finish = FinishReassignment { group_id: it.group, reassignments: it.reassignments + 1 };
        apply(state, Command::FinishReassignment(finish));
        for &node in &it.from {
            *free_bytes(state, node) += it.load.bytes;
        }
        for &node in &it.to {
            *free_bytes(state, node) -= it.load.bytes;
        }
    }
    moves.iter().map(|it| it.load.bytes * it.added.len() as u64).sum()
}

fn free_bytes(state: &mut ClusterState, node: NodeId) -> &mut u64 {
    &mut state.nodes[usize::try_from(node - 1).unwrap()].disk.as_mut().unwrap().free_bytes
}

/// Balances until nothing is planned. Returns the copied bytes, and the time of the slowest plan.
fn converge(cluster: &mut Cluster) -> (u64, Duration) {
    let (mut state, mut queue) = (state_of(cluster), MoveQueue::new(Duration::ZERO));
    let (mut copied, mut slowest) = (0, Duration::ZERO);
    for _ in 0..PLANS_MAX {
        #[expect(clippy::disallowed_methods, reason = "the time is only printed")]
        let started_at = std::time::Instant::now();
        let (plan, took) = (Occasion::Check.plan(&state), started_at.elapsed());
        println!("a plan of {} moves takes {took:.2?}", plan.moves.len());
        slowest = slowest.max(took);
        if plan.moves.is_empty() {
            for (placed, view) in
                cluster.topics.iter_mut().flatten().zip(state.metadata.topics.partitions())
            {
                placed.nodes = view.target_nodes().collect();
            }
            return (copied, slowest);
        }
        queue.replace(&state, Occasion::Check, plan.moves, Duration::ZERO);
        while let moves @ [_, ..] = queue.take_startable(&state).as_slice() {
            copied += execute(&mut state, moves);
        }
    }
    panic!("planning does not converge");
}

#[test]
#[ignore = "needs more time"]
fn half_a_million_partitions_converge_with_little_waste() {
    let [small, large] = [50_000, 500_000].map(|partitions| {
        let mut planning = Duration::ZERO;
        check_large_cluster(partitions, |cluster| {
            let copied;
            (copied, planning) = converge(cluster);
            copied
        });
        planning
    });
    println!(
        "the slowest plans take {small:.2?} and {large:.2?}: {:.1} times as long",
        large.div_duration_f64(small)
    );
}
