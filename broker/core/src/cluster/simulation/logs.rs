//! Models the partitions' logs: their growth, their leaders, and the copying of new replicas.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{FinishReassignment, ReplicaLoad};

use super::machines::Defect;
use super::world::{World, nodes_of};
use crate::cluster::placement::ClusterState;
use crate::cluster::placement::leadership::Abdication;
use crate::cluster::{GroupId, NodeId, PartitionView};

#[derive(Debug, Default)]
pub(super) struct Log {
    pub(super) bytes: u64,
    /// Retention keeps it at this size.
    pub(super) bytes_max: u64,
    pub(super) bytes_per_s: u64,
    pub(super) grown_at: u64,
    pub(super) events_per_s: u64,
    pub(super) leader: Option<NodeId>,
    /// The bytes on each node, including abandoned and removed replicas that it has yet to delete.
    pub(super) copies: BTreeMap<NodeId, u64>,
}

impl Log {
    pub(super) fn load_on(&self, group_id: GroupId, node: NodeId) -> Option<ReplicaLoad> {
        let size_bytes = *self.copies.get(&node)?;
        Some(ReplicaLoad { group_id, size_bytes, events_per_s: self.events_per_s })
    }

    pub(super) fn lacking_on(&self, node: NodeId) -> u64 {
        self.bytes - self.copies.get(&node).copied().unwrap_or(0)
    }

    /// Whether a node's replica is open, has every event, and responds to the leader.
    pub(super) fn is_in_sync(&self, world: &World, node: NodeId) -> bool {
        self.leader.is_some_and(|leader| world.machines.are_connected(leader, node))
            && self.lacking_on(node) == 0
            && !world.machines[node].has(Defect::FailsWrites)
    }
}

/// The bytes that each node may still send, and receive, for new replicas in this step.
struct Allowances {
    sending: BTreeMap<NodeId, u64>,
    receiving: BTreeMap<NodeId, u64>,
}

/// Advances all partitions. Returns those whose moves have finished, as they were just before.
pub(super) fn step(world: &mut World, seconds: u64) -> Vec<PartitionView> {
    let metadata = Arc::clone(&world.metadata);
    let bytes = world.policy.move_bytes_per_s * seconds;
    let allowance = || world.members().map(|node| (node, bytes)).collect();
    let mut allowances = Allowances { sending: allowance(), receiving: allowance() };
    let abdications = world.members().filter_map(|node| Some((node, abdication(world, node)?)));
    let (mut views, abdications, mut finished) =
        (BTreeMap::new(), abdications.collect(), Vec::new());
    let mut logs = std::mem::take(&mut world.logs);
    logs.retain(|group, log| {
        let partition = metadata.topics.partition(*group);
        delete_removed_copies(world, log, partition);
        let Some(partition) = partition else { return !log.copies.is_empty() };
        choose_leader(world, log, partition, &mut views, &abdications);
        if let Some(leader) = log.leader {
            replicate(world, log, partition, leader, seconds);
            if !partition.target.is_empty() && copy(world, log, partition, leader, &mut allowances)
            {
                finished.push(partition.clone());
            }
        }
        true
    });
    world.logs = logs;
    for partition in &finished {
        world.record("moves finished", world.describe(partition));
        let (group_id, reassignments) = (partition.group, partition.reassignments);
        world.commit(Command::FinishReassignment(FinishReassignment { group_id, reassignments }));
    }
    finished
}

fn delete_removed_copies(world: &mut World, log: &mut Log, partition: Option<&PartitionView>) {
    log.copies.retain(|&node, bytes| {
        let is_kept =
            partition.is_some_and(|it| it.assigned_to(node).is_some()) || !world.is_up(node);
        if !is_kept {
            world.machines[node].replica_bytes -= *bytes;
        }
        is_kept
    });
}

/// Stands in for `Node::cannot_lead`.
fn abdication(world: &World, node: NodeId) -> Option<Abdication> {
    let machine = &world.machines[node];
    let reasons = [
        (machine.is_stalled, Abdication::StalledDisk),
        (machine.is_full(), Abdication::FullDisk),
        (!world.is_confirmed(node), Abdication::RejectsClients),
        (world.is_in_maintenance(node), Abdication::Maintenance),
        (world.is_leaving(node), Abdication::Removal),
    ];
    reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

fn choose_leader(
    world: &mut World,
    log: &mut Log,
    partition: &PartitionView,
    views: &mut BTreeMap<NodeId, ClusterState>,
    abdications: &BTreeMap<NodeId, Abdication>,
) {
    let voters = || nodes_of(&partition.replicas);
    let may_lead = |node: &NodeId| world.machines.has_quorum(*node, voters());
    let current = log.leader.filter(|node| voters().any(|it| it == *node) && may_lead(node));
    // An election does not ask whether its winner can serve.
    log.leader = current.or_else(|| voters().find(may_lead));
    let Some(leader) = log.leader else { return };
    let is_in_sync = |node| log.is_in_sync(world, node);
    let is_able = |node| !abdications.contains_key(&node) && is_in_sync(node);
    let preferred = partition.replicas[0].1;
    if leader == preferred && world.is_fit(leader) && !abdications.contains_key(&leader) {
        // Views are slow to compute.
        return;
    }
    let view = || world.cluster_state(leader, &Arc::default(), false);
    let view = &*views.entry(leader).or_insert_with(view);
    if let Some(reason) = abdications.get(&leader).copied().or(view.unfit_abdication(leader)) {
        let turn = usize::try_from(partition.group).unwrap();
        let only_follows = |node| {
            let is_resting = matches!(
                abdications.get(&node),
                Some(Abdication::Maintenance | Abdication::Removal)
            );
            is_able(node) || (is_resting && is_in_sync(node))
        };
        let voters: Vec<NodeId> = voters().collect();
        let able = voters.iter().copied().filter(|node| is_able(*node));
        let fittest = view.fittest(able, (leader, reason), partition.group);
        let is_fittest = |node| fittest.contains(&node);
        if let Some(successor) = reason.successor(&voters, is_fittest, only_follows, turn) {
            log.leader = Some(successor);
            world.counters.count("leaderships given up");
        }
    } else if is_able(preferred) && view.is_as_fit_to_lead(preferred, leader, partition.group) {
        log.leader = Some(preferred);
    }
}

/// Copies at most `bytes_max` to a node, and returns how much it has copied.
fn store(world: &mut World, log: &mut Log, leader: NodeId, node: NodeId, bytes_max: u64) -> u64 {
    if !world.machines.are_connected(leader, node) || !world.machines[node].can_write() {
        return 0;
    }
    let (machine, copy) = (&mut world.machines[node], log.copies.entry(node).or_default());
    let bytes = (log.bytes - *copy).min(machine.free_bytes()).min(bytes_max);
    machine.replica_bytes += bytes;
    *copy += bytes;
    bytes
}

fn replicate(
    world: &mut World,
    log: &mut Log,
    partition: &PartitionView,
    leader: NodeId,
    seconds: u64,
) {
    let storing = nodes_of(&partition.replicas).filter(|node| world.machines[*node].can_store());
    if log.bytes < log.bytes_max && storing.count() > partition.replicas.len() / 2 {
        log.bytes = log.bytes_max.min(log.bytes + log.bytes_per_s * seconds);
        log.grown_at = world.now;
    }
    for node in nodes_of(&partition.replicas) {
        store(world, log, leader, node, u64::MAX);
    }
}

/// Fills the new replicas at the rate limit. Returns whether the move can finish.
fn copy(
    world: &mut World,
    log: &mut Log,
    partition: &PartitionView,
    leader: NodeId,
    allowances: &mut Allowances,
) -> bool {
    let mut is_complete = true;
    for (_, node) in partition.target.iter().filter(|it| !partition.replicas.contains(it)) {
        let sending = allowances.sending.get_mut(&leader).unwrap();
        let receiving = allowances.receiving.get_mut(node).unwrap();
        let bytes = store(world, log, leader, *node, (*sending).min(*receiving));
        (*sending, *receiving) = (*sending - bytes, *receiving - bytes);
        world.counters.add("bytes copied", bytes);
        is_complete &= log.lacking_on(*node) == 0
            && world.machines.are_connected(leader, *node)
            && world.machines[*node].can_write();
    }
    is_complete
        && world.machines.has_quorum(leader, nodes_of(&partition.target))
        && world.is_up(leader)
}
