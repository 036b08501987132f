//! Executes partition reassignments: changes the Raft configuration of each group that this node
//! leads until it matches the target in the metadata.
//!
//! It keeps no state of its own, so a new leader continues where the old one stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{FinishReassignment, ReassignPartition};
use highwater_wire::v1::MoveReason;
use tokio::sync::Semaphore;

use super::Placement;
use super::moves::cause;
use super::stalls::Mark;
use super::{ClusterState, desired_replicas};
use crate::cluster::planner::{Purpose, Unfit};
use crate::cluster::proposals::commands::command;
use crate::cluster::{GroupId, NodeId, PartitionView, ReplicaId};
use crate::error::BrokerError;
use crate::findings::format_list;
use crate::replica::{PartitionHandle, Step};

/// How long a failing quorum check is retried before it is reported.
const QUORUM_CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between checks for reassignments, and the longest between the steps of one.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The first interval between steps. A small replica then takes milliseconds, which matters because
/// every partition that waits for a slot costs heartbeats meanwhile.
const STEP_INTERVAL_MIN: Duration = Duration::from_millis(2);
/// Interval between checks of why a move that waits for a slot is made.
const CAUSE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between checks that a move advances.
const OBSERVE_INTERVAL: Duration = Duration::from_secs(2);

/// The moves that this node may execute at once, of each kind.
struct Slots {
    awaited: Semaphore,
    background: Semaphore,
}

impl Placement<'_> {
    /// Executes reassignments until the node stops.
    pub(crate) async fn move_loop(self) {
        // Bound the network and disk load. A repair never waits for a move that only balances.
        let moves_max = usize::try_from(self.node.inner.config.moves_max).unwrap_or(1);
        let slots =
            Slots { awaited: Semaphore::new(moves_max), background: Semaphore::new(moves_max) };
        let mut in_progress = BTreeSet::new();
        let mut moves = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = self.node.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {
                    let mut groups = self.led_groups_being_reassigned();
                    groups.sort_unstable();
                    self.node.inner.moves.keep(&groups);
                    for group in groups {
                        if in_progress.insert(group) {
                            moves.push(self.move_while_leading(group, &slots));
                        }
                    }
                }
                Some(group) = moves.next() => {
                    in_progress.remove(&group);
                }
            }
        }
    }

    /// Returns the groups that this node leads and that are being reassigned.
    fn led_groups_being_reassigned(self) -> Vec<GroupId> {
        let metadata = self.node.metadata();
        let leads = |group: &GroupId| self.node.engine().get(*group).is_some_and(|r| r.is_leader());
        metadata.topics.moving().filter(leads).collect()
    }

    async fn move_while_leading(self, group: GroupId, slots: &Slots) -> GroupId {
        // A repair may take over a move that is still waiting for its slot.
        let becomes_awaited = async {
            while self.node.metadata().balance.cause(group).is_background {
                tokio::time::sleep(CAUSE_INTERVAL).await;
            }
            slots.awaited.acquire().await
        };
        let is_background = self.node.metadata().balance.cause(group).is_background;
        let slot = tokio::select! {
            slot = slots.background.acquire(), if is_background => slot,
            slot = becomes_awaited => slot,
        };
        let mut slot = slot.ok();
        let (clock, watches) = (&self.node.inner.deps.clock, &self.node.inner.moves);
        let mut observe_at = clock.monotonic() + OBSERVE_INTERVAL;
        let mut interval = STEP_INTERVAL_MIN;
        loop {
            // Only the copy needs a slot. After a change of the target, the move waits for another.
            if !self.has_data_to_copy(group) {
                slot.take();
            } else if slot.is_none() {
                return group;
            }
            match self.move_one_step(group).await {
                Ok(true) => {}
                Ok(false) => {
                    watches.forget(group);
                    return group;
                }
                Err(error) => {
                    tracing::debug!(group, %error, "a reassignment step failed; retrying");
                    watches.record_error(group, error.to_string());
                }
            }
            tokio::time::sleep(interval).await;
            interval = POLL_INTERVAL.min(interval + interval / 4);
            if clock.monotonic() >= observe_at {
                observe_at = clock.monotonic() + OBSERVE_INTERVAL;
                if self.node.inner.shaper.holds_new_entries(group) {
                    watches.record_wait(group, clock.monotonic());
                }
                // A stalled move lets the next one have its slot.
                if watches.observe(group, self.move_mark(group).await, clock.monotonic()) {
                    return group;
                }
            }
        }
    }

    /// Whether a move's target has a replica that does not vote yet.
    fn has_data_to_copy(self, group: GroupId) -> bool {
        let (metadata, Some(replica)) = (self.node.metadata(), self.node.replica(group)) else {
            return false;
        };
        let voters = &replica.members().voters;
        let mut target = metadata.topics.partition(group).into_iter().flat_map(|it| &it.target);
        target.any(|(replica, _)| !voters.contains(replica))
    }

    /// Returns the move's target, and how far the replicas are that do not vote yet.
    async fn move_mark(self, group: GroupId) -> Mark {
        let target = self.node.metadata().topics.partition(group).map_or(0, |it| it.reassignments);
        let progress = async { self.node.replica(group)?.confirmed_progress().await.ok() };
        let progress = tokio::time::timeout(OBSERVE_INTERVAL, progress).await.ok().flatten();
        let replicas = progress.into_iter().flat_map(|it| it.replicas);
        (target, replicas.map(|it| (it.replica, it.last_index.filter(|_| !it.is_voter))).collect())
    }

    /// Takes one step of a reassignment. Returns false to free its concurrency slot, if this node
    /// has nothing left to do or the move must wait for a node that can store nothing.
    async fn move_one_step(self, group: GroupId) -> Result<bool, BrokerError> {
        if self.node.has_abandoned_metadata() {
            return Ok(false);
        }
        let metadata = self.node.metadata();
        let Some(partition) = metadata.topics.partition(group).filter(|p| !p.target.is_empty())
        else {
            return Ok(false);
        };
        let Some(replica) = self.node.engine().get(group).filter(|r| r.is_leader()) else {
            return Ok(false);
        };
        let target: BTreeMap<u64, u64> = partition.target.iter().copied().collect();
        let step = replica.step_towards(&target, &BTreeMap::new());
        let members = replica.members();
        let is_up = |id| members.nodes.get(&id).is_some_and(|on| self.node.can_store(*on));
        match next_action(step, is_up) {
            MoveAction::Wait => {}
            MoveAction::Yield => return Ok(false),
            MoveAction::Execute(step) => self.execute_step(group, &replica, step).await?,
            MoveAction::Finish => {
                // The target may have been abandoned and chosen again since this leader was
                // deposed. Its stale membership would then match the target, and finishing would
                // delete current members. Only a commit proves leadership.
                replica.commit_barrier().await?;
                if replica.step_towards(&target, &BTreeMap::new()) != Step::Done {
                    return Ok(true);
                }
                let finish =
                    FinishReassignment { group_id: group, reassignments: partition.reassignments };
                self.node.propose_command(command(Command::FinishReassignment(finish))).await?;
                tracing::info!(group, "partition reassignment finished");
                if let Some((_, preferred)) = partition.target.first()
                    && self.node.cluster_state().may_lead_after_move(
                        *preferred,
                        self.node.id(),
                        group,
                    )
                    && self.node.accepts_leadership(*preferred).await
                {
                    // Leader balancing retries if this fails.
                    let _ = replica.transfer_leadership(*preferred).await;
                }
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Executes a configuration step on a group that this node leads.
    pub(crate) async fn execute_step(
        self,
        group: GroupId,
        replica: &PartitionHandle,
        step: Step,
    ) -> Result<(), BrokerError> {
        match step {
            Step::Change(change) => {
                tracing::info!(group, ?change, "changing the members of a group");
                replica.change_members(change).await?;
            }
            Step::Transfer(to) => replica.transfer_to(to).await,
            Step::Wait(_) | Step::Done => {}
        }
        Ok(())
    }

    /// Reassigns a partition to `nodes`, preferred leader first; an empty list keeps the current
    /// nodes. Replicas on the nodes in `replace` have lost their data and are replaced. Returns
    /// once the target is committed, before data has moved.
    pub async fn reassign_partition(
        self,
        topic: &str,
        partition: u32,
        nodes: Vec<NodeId>,
        replace: Vec<NodeId>,
    ) -> Result<(), BrokerError> {
        let reassign = self.reassignment_command(topic, partition, nodes, replace).await?;
        self.node.propose_command(command(reassign)).await.map(drop)
    }

    /// Returns what [`Self::reassign_partition`] proposes, after its checks.
    pub async fn reassignment_command(
        self,
        topic: &str,
        partition: u32,
        nodes: Vec<NodeId>,
        replace: Vec<NodeId>,
    ) -> Result<Command, BrokerError> {
        let view = self.node.shared_member_view()?;
        let Some(found) = view.topics.get(topic) else {
            return Err(self.node.unknown_topic(topic));
        };
        let partition_view =
            usize::try_from(partition).ok().and_then(|at| found.partitions.get(at));
        let Some(partition_view) = partition_view else {
            return Err(BrokerError::UnknownPartition {
                topic: topic.to_owned(),
                partition,
                partitions: u32::try_from(found.partitions.len()).unwrap_or(u32::MAX),
            });
        };
        let current = if partition_view.target.is_empty() {
            &partition_view.replicas
        } else {
            &partition_view.target
        };
        let holders: Vec<NodeId> = current.iter().map(|(_, node)| *node).collect();
        let cause = (!nodes.is_empty()).then(|| cause(MoveReason::Assignment));
        let nodes = if nodes.is_empty() { holders.clone() } else { nodes };
        if let Some(node) = replace.iter().find(|node| !nodes.contains(node)) {
            let holders: Vec<String> = holders.iter().map(ToString::to_string).collect();
            return Err(BrokerError::InvalidArgument {
                field: "replace_node_ids".into(),
                why: format!(
                    "node {node} has no replica; the replicas are on nodes {}",
                    holders.join(", ")
                ),
            });
        }
        self.check_destination(&holders, &nodes, &replace)?;
        self.check_room(partition_view, &nodes).await?;
        self.check_room_in_place(partition_view, &replace).await?;
        let since = self.node.inner.deps.clock.monotonic();
        if !replace.is_empty()
            && let Err(why) =
                self.check_quorum_with_retries(partition_view.group, &replace, since).await
        {
            return Err(BrokerError::InvalidArgument {
                field: "replace_node_ids".into(),
                why: format!(
                    "{topic}/{partition} still needs its replica on node {}: {why}. Nothing was changed; 'cluster health --wait' \
                     returns once the other replicas have caught up",
                    format_list(&replace)
                ),
            });
        }
        Ok(Command::ReassignPartition(ReassignPartition {
            group_id: partition_view.group,
            desired_replicas: desired_replicas::after_move(partition_view, nodes.len()),
            node_ids: nodes,
            replace_node_ids: replace,
            reassignments: partition_view.reassignments,
            cause,
        }))
    }

    /// Retries the quorum check briefly, because follower progress is unknown during an election
    /// and just after a group is created. Only nodes that have sent a message `since` that monotonic
    /// time count, because one that has just died still passes for alive.
    pub(crate) async fn check_quorum_with_retries(
        self,
        group: GroupId,
        replace: &[NodeId],
        since: Duration,
    ) -> Result<(), String> {
        let clock = &self.node.inner.deps.clock;
        let until = clock.monotonic() + QUORUM_CHECK_TIMEOUT;
        loop {
            let (view, waited) = (self.node.shared_view(), clock.monotonic().saturating_sub(since));
            let is_silent = |it: &NodeId| {
                *it != self.node.id() && !self.node.inner.peers.was_seen_within(*it, waited)
            };
            let without = Vec::from_iter(
                view.nodes.keys().copied().filter(is_silent).chain(replace.iter().copied()),
            );
            let checked = self.node.members().check_quorum_without(group, &without).await;
            if checked.is_ok() || clock.monotonic() >= until {
                return checked;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Rejects a target that puts a new replica on a dead node, or has no live majority.
    fn check_destination(
        self,
        holders: &[NodeId],
        nodes: &[NodeId],
        replace: &[NodeId],
    ) -> Result<(), BrokerError> {
        let view = self.node.shared_view();
        let reject =
            |why: String| Err(BrokerError::InvalidArgument { field: "node_ids".into(), why });
        let is_dead = |node: &NodeId| view.nodes.contains_key(node) && !self.node.is_alive(*node);
        let is_new = |node: &&NodeId| !holders.contains(node) || replace.contains(node);
        let dead: Vec<NodeId> = nodes.iter().filter(is_new).copied().filter(is_dead).collect();
        if !dead.is_empty() {
            return reject(format!(
                "node {} is unreachable, and a new replica there would never be ready; start it first, or choose another node",
                format_list(&dead)
            ));
        }
        let alive = nodes.iter().filter(|node| !is_dead(node)).count();
        if alive <= nodes.len() / 2 {
            let dead: Vec<NodeId> = nodes.iter().copied().filter(is_dead).collect();
            return reject(format!(
                "node {} is unreachable: {alive} of {} replicas would be alive, which is not a majority, and nothing could be published; \
                 choose other nodes",
                format_list(&dead),
                nodes.len()
            ));
        }
        Ok(())
    }

    /// Rejects new replicas on live nodes that lack the disk space or the files for them.
    pub(super) async fn check_room(
        self,
        partition: &PartitionView,
        nodes: &[NodeId],
    ) -> Result<(), BrokerError> {
        let is_new =
            |node: &NodeId| partition.assigned_to(*node).is_none() && self.node.is_alive(*node);
        let new: Vec<NodeId> = nodes.iter().copied().filter(is_new).collect();
        if new.is_empty() {
            return Ok(());
        }
        let state = self.survey_all_nodes(vec![partition.group]).await?;
        // Without a leader nothing is copied, and a move may be the way to a recovery.
        if !state.loads.is_reported(partition.group)
            && self.node.members().has_confirmed_leader(partition.group).await
        {
            return Err(BrokerError::NotReady {
                why: "the partition's size is not known yet".into(),
            });
        }
        // The state machine rejects a node that is not a member, and a draining one gives the replica up again.
        let new: Vec<NodeId> =
            new.into_iter().filter(|it| state.node(*it).is_some_and(|it| !it.is_leaving)).collect();
        reserve(&state, partition, &new)
    }

    /// Rejects replacements that do not fit beside the old replicas, which are set aside. A node
    /// that does not respond is not held up, because it may be repairing itself.
    async fn check_room_in_place(
        self,
        partition: &PartitionView,
        nodes: &[NodeId],
    ) -> Result<(), BrokerError> {
        if nodes.is_empty() {
            return Ok(());
        }
        let state = self.survey(vec![partition.group]).await;
        let bytes = state.loads.bytes(partition.group);
        let layout = state.layout();
        match nodes.iter().find(|node| !layout.has_space_for(**node, bytes)) {
            Some(node) => Err(BrokerError::InvalidArgument {
                field: "replace_node_ids".into(),
                why: format!(
                    "node {node} lacks the {bytes} bytes for a new replica beside its old one; free \
                     space, or move the partition to another node"
                ),
            }),
            None => Ok(()),
        }
    }
}

fn reserve(
    state: &ClusterState,
    partition: &PartitionView,
    nodes: &[NodeId],
) -> Result<(), BrokerError> {
    let load = state.load_of(partition.group);
    state.layout().reserve(nodes, load, Purpose::Assignment).map_err(|node| {
        let unfit = state.node(node).and_then(|it| it.unfit_for(Purpose::Assignment, false));
        let why = match unfit.filter(|it| *it != Unfit::Disk) {
            Some(unfit) => format!("it {}", unfit.describe()),
            None => "its disk is too full or has stalled, or it may open no more files".to_owned(),
        };
        let bytes = load.bytes;
        BrokerError::InvalidArgument {
            field: "node_ids".into(),
            why: format!(
                "node {node} cannot take a replica of {bytes} bytes: {why}; choose another node"
            ),
        }
    })
}

/// The next action for a reassignment in progress.
#[derive(Debug, PartialEq)]
enum MoveAction {
    /// Execute this step.
    Execute(Step),
    /// Wait for the new replicas to catch up.
    Wait,
    /// Free the concurrency slot until a node that is dead, full or stalled recovers.
    Yield,
    /// The target configuration has been reached.
    Finish,
}

fn next_action(step: Step, is_up: impl Fn(ReplicaId) -> bool) -> MoveAction {
    match step {
        Step::Wait(behind) if behind.iter().all(|id| is_up(*id)) => MoveAction::Wait,
        Step::Wait(_) => MoveAction::Yield,
        Step::Done => MoveAction::Finish,
        step @ (Step::Change(_) | Step::Transfer(_)) => MoveAction::Execute(step),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn move_waiting_for_dead_node_frees_its_slot() {
        let is_up = |id| id != 3;
        assert_eq!(next_action(Step::Wait(vec![1, 2]), is_up), MoveAction::Wait);
        assert_eq!(next_action(Step::Wait(vec![2, 3]), is_up), MoveAction::Yield);
        assert_eq!(next_action(Step::Transfer(2), is_up), MoveAction::Execute(Step::Transfer(2)));
        assert_eq!(next_action(Step::Done, is_up), MoveAction::Finish);
    }
}
