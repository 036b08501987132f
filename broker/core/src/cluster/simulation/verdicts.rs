//! Checks C9: what health calls healthy, or safe to stop, against what clients could do.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::internal::{GroupMember, GroupMembers};
use highwater_wire::v1;

use super::machines::Defect;
use super::world::{World, nodes_of};
use crate::cluster::health::own::{cannot_create_replicas, full_disk, stalled_disk};
use crate::cluster::health::reports::{AddressProbes, NodeReports, Silence};
use crate::cluster::health::{Minority, Observations, Survey, Viewpoint};
use crate::cluster::membership::majority::MetadataVoters;
use crate::cluster::{METADATA_GROUP, NodeId, PartitionView};
use crate::findings::Kind;

pub(super) fn check(world: &mut World, leader: NodeId) {
    let machines = &world.machines;
    if world.members().any(|it| machines[it].is_full() != machines[it].status.is_disk_full) {
        // The disk has filled within this step.
        return;
    }
    if health(world).is_healthy {
        let unserved = world.metadata.topics.partitions().find(|it| !is_served(world, it));
        assert!(unserved.is_none(), "C9: the cluster is healthy, but not {unserved:?}");
        world.counters.count("healthy verdicts checked");
    }
    let (state, reports) = (world.survey(leader), node_reports(world, leader));
    let partitions = world.metadata.topics.partitions();
    let groups: Option<Vec<_>> = partitions.map(|it| members(world, leader, it)).collect();
    let Some(mut groups) = groups else { return };
    groups.push(metadata_members(world));
    for node in world.members().collect::<Vec<_>>() {
        if groups.iter().all(|group| state.shortfall_without(group, &[node], &reports).is_none()) {
            check_stop(world, node);
            world.counters.count("safe stops checked");
        }
    }
}

fn check_stop(world: &World, stopped: NodeId) {
    let machines = &world.machines;
    let has_quorum = |leader, voters: &[NodeId], can_store: &dyn Fn(NodeId) -> bool| {
        let acknowledges =
            |it: &&NodeId| machines.are_connected_without(leader, **it, stopped) && can_store(**it);
        can_store(leader) && voters.iter().filter(acknowledges).count() > voters.len() / 2
    };
    let voters = Vec::from_iter(world.voters.iter().copied());
    assert!(
        voters.iter().any(|it| has_quorum(*it, &voters, &|node| machines[node].can_write())),
        "C9: node {stopped} is safe to stop, but the metadata group needs it"
    );
    for partition in world.metadata.topics.partitions().filter(|it| is_served(world, it)) {
        let voters = Vec::from_iter(nodes_of(&partition.replicas));
        let could_lead = |it: &NodeId| {
            world.has_listener(*it) && has_quorum(*it, &voters, &|node| machines[node].can_store())
        };
        assert!(
            voters.iter().any(could_lead),
            "C9: node {stopped} is safe to stop, but #{} needs it",
            partition.group
        );
    }
}

/// Whether a partition accepts and serves an event through every protocol.
fn is_served(world: &World, partition: &PartitionView) -> bool {
    world.logs[&partition.group].leader.is_some_and(|leader| {
        let stores = |it: &NodeId| {
            world.machines.are_connected(leader, *it) && world.machines[*it].can_store()
        };
        stores(&leader)
            && world.is_confirmed(leader)
            && world.has_listener(leader)
            && nodes_of(&partition.replicas).filter(stores).count() > partition.replicas.len() / 2
    })
}

/// Stands in for `cluster health`, which asks the metadata leader or else any running node.
pub(super) fn health(world: &World) -> v1::HealthReport {
    let running = world.members().find(|it| world.machines[*it].is_running);
    let Some(own) = world.leader.or(running) else { return v1::HealthReport::default() };
    let (state, nodes) = (world.survey(own), node_reports(world, own));
    let silence = Silence { duration: Duration::ZERO, is_since_start: false };
    let behind = metadata_members(world).members.into_iter().filter(|it| !it.is_complete);
    let behind = behind.map(|it| it.node_id).collect();
    let voters = MetadataVoters { count: world.voters.len(), behind, waiting: Vec::new() };
    let stopped = nodes.dead.iter().filter(|it| !world.machines[**it].is_running).count();
    let minority = Minority::decide(state.nodes.len(), nodes.dead.len(), stopped);
    let partitions = world.metadata.topics.values().flat_map(|topic| {
        let numbered = (0..).zip(&topic.partitions);
        numbered.map(|(number, it)| (topic.name.clone(), describe(world, own, number, it)))
    });
    let viewpoint = Viewpoint {
        own,
        metadata_leader: world.leader.unwrap_or(0),
        silences: BTreeMap::from_iter(nodes.dead.iter().map(|it| (*it, silence))),
        members_change: None,
        state: state.clone(),
    };
    let observed = Observations {
        metadata_group: world.leader.map(|_| voters).ok_or_else(String::new),
        quarantined_metadata: Vec::new(),
        minority: minority.filter(|_| world.leader.is_none() && !nodes.has_majority()),
        nodes,
        probes: AddressProbes::default(),
        partitions: partitions.collect(),
        members: Default::default(),
    };
    let mut survey = Survey::new(viewpoint, observed, None);
    if survey.is_complete {
        survey.obstacles = state.report().obstacles;
    }
    survey.report(str::to_owned).to_report()
}

/// Stands in for `Node::node_reports`.
fn node_reports(world: &World, own: NodeId) -> NodeReports {
    let (statuses, members) = (world.machines.statuses(own, true), Vec::from_iter(world.members()));
    let connectivity = statuses.connectivity(&members);
    let (responding, silent): (Vec<_>, Vec<_>) =
        members.into_iter().partition(|it| world.machines.are_connected(own, *it));
    let (dead, unresponsive) = silent.into_iter().partition(|it| connectivity.down.contains(it));
    let findings = responding.into_iter().flat_map(|node| {
        let machine = &world.machines[node];
        let findings = [
            machine.is_full().then(|| full_disk(node)),
            machine.is_stalled.then(|| stalled_disk(node)),
            machine.has(Defect::FailsWrites).then(|| cannot_create_replicas(node, "I/O error")),
            (!world.is_confirmed(node)).then(|| Kind::NodeNotReady.of_node(node, "unconfirmed")),
        ];
        findings.into_iter().flatten().map(move |it| (node, it.message))
    });
    let (findings, stalled) = (findings.collect(), statuses.stalled().collect());
    NodeReports { findings, dead, unresponsive, stopping: Vec::new(), stalled, own, connectivity }
}

/// Stands in for a leader's description of its partition.
fn describe(world: &World, own: NodeId, number: u32, partition: &PartitionView) -> v1::Partition {
    let replicas = nodes_of(&partition.replicas).collect();
    let mut described = v1::Partition { partition: number, replicas, ..Default::default() };
    match (world.logs[&partition.group].leader, members(world, own, partition)) {
        (Some(leader), Some(group)) => {
            let complete = group.members.iter().filter(|it| it.is_complete);
            (described.leader, described.in_sync) =
                (leader, complete.map(|it| it.node_id).collect());
            described.set_state(match described.in_sync.len() == described.replicas.len() {
                true => v1::PartitionState::Healthy,
                false => v1::PartitionState::UnderReplicated,
            });
        }
        _ => described.set_state(v1::PartitionState::Leaderless),
    }
    described
}

/// Stands in for a leader's report on its group, which `own` gets only if it reaches that leader.
fn members(world: &World, own: NodeId, partition: &PartitionView) -> Option<GroupMembers> {
    let log = &world.logs[&partition.group];
    log.leader.filter(|leader| world.machines.are_connected(own, *leader))?;
    let is_complete = |node| log.is_in_sync(world, node) && world.machines[node].can_write();
    let members = partition.replicas.iter().map(|&(id, node)| voter(id, node, is_complete(node)));
    Some(GroupMembers { group_id: partition.group, members: members.collect() })
}

fn metadata_members(world: &World) -> GroupMembers {
    let members = world.voters.iter().map(|&node| {
        let is_complete = world.is_up(node) && world.machines[node].can_write();
        voter(world.metadata.nodes[&node].metadata_replica_id, node, is_complete)
    });
    GroupMembers { group_id: METADATA_GROUP, members: members.collect() }
}

fn voter(replica_id: u64, node_id: NodeId, is_complete: bool) -> GroupMember {
    GroupMember { replica_id, node_id, is_voter: true, is_outgoing: false, is_complete }
}
