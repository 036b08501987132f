//! Manages the metadata group's members, and starts the moves that repair and balance the cluster.
//!
//! The controller runs on the metadata leader. It derives each step from the metadata, the Raft
//! configuration and the nodes' reports, so a new leader simply continues. Partition leaders execute
//! the moves (`reassignment`).

pub(in crate::cluster) mod plan;

use std::time::Duration;

use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{AdmitNode, DrainNode, MetadataVoterSet, NodeImage, RetireNode};

use self::plan::{MemberAction, MoveQueue, member_action};
use super::ClusterMembers;
use crate::cluster::metadata::{Metadata, MetadataTarget};
use crate::cluster::placement::ClusterState;
use crate::cluster::planner::{NodeFacts, Unfit};
use crate::cluster::proposals::commands::command;
use crate::cluster::{METADATA_GROUP, NodeId};
use crate::error::BrokerError;
use crate::findings::Kind;
use crate::internal_topics::is_internal;
use crate::replica::PartitionHandle;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time without a metadata leader after which a node checks whether it missed a recovery.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum wait for an unresponsive node to be considered dead. Longer than failure detection
/// takes.
const FAILURE_DETECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for one change of the metadata group's members.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

impl ClusterMembers<'_> {
    /// Runs the controller until the node stops.
    pub(crate) async fn membership_controller_loop(self) {
        let mut last_led = self.node.inner.deps.clock.monotonic();
        let mut queue = MoveQueue::new(last_led);
        loop {
            tokio::select! {
                () = self.node.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
            let now = self.node.inner.deps.clock.monotonic();
            if self.node.metadata_leader() != 0 {
                last_led = now;
            }
            // Also check when leaderless, because a recovery by an older version creates no fence.
            let is_leaderless = now.saturating_sub(last_led) > LEADERLESS_TIMEOUT;
            if is_leaderless || self.node.has_abandoned_metadata() {
                last_led = now;
                tokio::select! {
                    () = self.node.inner.cancel.cancelled() => return,
                    () = self.node.recovery().catch_up_with_recovery() => continue,
                }
            }
            let metadata_replica = self.node.engine().get(METADATA_GROUP);
            let Some(replica) = metadata_replica.filter(PartitionHandle::is_leader) else {
                queue.clear();
                continue;
            };
            let pass = async {
                let changed =
                    tokio::time::timeout(CHANGE_TIMEOUT, self.change_members(&replica)).await;
                // A change that keeps failing must not hold up the moves.
                self.advance_moves(&mut queue).await.and(changed.unwrap_or(Ok(())))
            };
            tokio::select! {
                () = self.node.inner.cancel.cancelled() => return,
                outcome = pass => {
                    if let Err(error) = outcome {
                        tracing::debug!(%error, "a membership controller step failed; retrying");
                        let cause = format!("it cannot start repairs or move votes: {error}");
                        let board = self.node.inner.deps.metrics.findings();
                        board.record_failure(Kind::ControllerFailing.of_cluster(cause));
                    }
                }
            }
        }
    }

    async fn change_members(self, replica: &PartitionHandle) -> Result<(), BrokerError> {
        let state = self.node.cluster_state();
        let MetadataTarget { voters, learners } = state.metadata.metadata_target();
        let followers = replica.members().nodes.values().copied().collect();
        match member_action(&state, &followers, replica.step_towards(&voters, &learners)) {
            Some(MemberAction::SetVoters(voters)) => {
                tracing::info!(?voters, "choosing other voters for the metadata group");
                let voters = MetadataVoterSet { node_ids: voters.into_iter().collect() };
                self.node.propose_command(command(Command::SetVoters(voters))).await?;
            }
            Some(MemberAction::ChangeMembers(step)) => {
                self.node.placement().execute_step(METADATA_GROUP, replica, step).await?
            }
            Some(MemberAction::Retire(node)) => {
                let retire = RetireNode { node_id: node };
                self.node.propose_command(command(Command::RetireNode(retire))).await?;
                tracing::info!(node, "a node has left the cluster");
            }
            Some(MemberAction::MarkReplaced(node)) => {
                self.node.propose_command(command(Command::MarkReplaced(node))).await?;
                tracing::info!(node, "a dead node has been replaced, and is no longer a member");
            }
            None => {}
        }
        Ok(())
    }

    /// Makes a plan if one is due, and starts the moves that have a slot.
    async fn advance_moves(self, queue: &mut MoveQueue) -> Result<(), BrokerError> {
        let clock = &self.node.inner.deps.clock;
        if let Some(occasion) = queue.occasion(&self.node.cluster_state(), clock.monotonic()) {
            let state = self.node.placement().survey(Vec::new()).await;
            let plan = move || (occasion.plan(&state), state);
            let (plan, state) = self.node.run_blocking(plan).await;
            queue.replace(&state, occasion, plan.moves, clock.monotonic());
        }
        let moves = queue.take_startable(&self.node.cluster_state());
        for it in &moves {
            tracing::info!(group = it.group, from = ?it.from, to = ?it.to, reason = ?it.cause.reason(), "moving a partition");
        }
        self.node.placement().start_moves(&moves).await.map(drop)
    }

    /// Cancels the drain of a draining node. For a node that is not draining, allows it to rejoin
    /// once with an empty data directory, unless it is running with its current one.
    pub async fn add_node(self, node_id: NodeId) -> Result<(), BrokerError> {
        self.node.shared_member_view()?;
        let known = self.node.metadata().nodes.get(&node_id).cloned();
        if let Some(known) = known.filter(|known| !known.is_draining)
            && self.is_running_with_data(&known).await
        {
            return Err(BrokerError::InvalidArgument {
                field: "node_id".into(),
                why: format!(
                    "node {node_id} is alive and has its data, so it cannot be replaced. To give it an empty data directory, \
                     stop it first"
                ),
            });
        }
        let admit = AdmitNode { node_id };
        self.node.propose_command(command(Command::AdmitNode(admit))).await.map(drop)
    }

    /// Whether a node is running with its registered data directory. Waits for failure detection if
    /// it does not respond.
    async fn is_running_with_data(self, known: &NodeImage) -> bool {
        if known.id == self.node.id() {
            return true;
        }
        let response = self.node.identify_peer(&known.internal_address);
        if let Some(responder) = response.await.ok().and_then(|response| response.member) {
            return responder.incarnation == known.incarnation;
        }
        let clock = &self.node.inner.deps.clock;
        let until = clock.monotonic() + FAILURE_DETECTION_TIMEOUT;
        while self.node.is_alive(known.id) && clock.monotonic() < until {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.node.is_alive(known.id)
    }

    /// Starts draining a node. Returns once the decision is committed, before its replicas have
    /// moved.
    pub async fn remove_node(self, node_id: NodeId) -> Result<(), BrokerError> {
        self.node.propose_command(command(self.removal_command(node_id)?)).await.map(drop)
    }

    /// Returns what [`Self::remove_node`] proposes, after its checks.
    pub fn removal_command(self, node_id: NodeId) -> Result<Command, BrokerError> {
        self.node.shared_member_view()?;
        check_enough_nodes_remain(&self.node.cluster_state(), node_id)?;
        Ok(Command::DrainNode(DrainNode { node_id }))
    }

    /// Returns human-readable descriptions of the operations in progress, apart from automatic
    /// balancing.
    pub fn in_progress(self) -> Vec<String> {
        self.in_progress_with_names(str::to_owned)
    }

    /// Returns the result of [`Self::in_progress`], with each topic name mapped through `name`.
    pub fn in_progress_with_names(self, name: impl Fn(&str) -> String) -> Vec<String> {
        let state = self.node.cluster_state();
        let changes = state.changes(self.describe_metadata_member_change(&state.metadata), name);
        changes.iter().map(|change| change.message.text()).collect()
    }

    /// Describes a pending change of the metadata group's members, if any.
    pub(crate) fn describe_metadata_member_change(self, metadata: &Metadata) -> Option<String> {
        let members = self.node.engine().get(METADATA_GROUP)?.members();
        let target = metadata.metadata_target();
        let is_reached = members.outgoing.is_empty()
            && members.voters.iter().eq(target.voters.keys())
            && members.learners.iter().eq(target.learners.keys());
        let wanted = target.voters.iter().chain(&target.learners);
        let new = wanted.filter(|(replica, _)| !members.nodes.contains_key(replica));
        let new: Vec<String> = new.map(|(_, node)| node.to_string()).collect();
        match (is_reached, new.is_empty()) {
            (true, _) => None,
            (false, true) => Some("the members of the metadata group are changing".to_owned()),
            (false, false) => {
                let nodes = new.join(", ");
                Some(format!("the metadata group is adding a new replica on node {nodes}"))
            }
        }
    }
}

/// Checks that enough nodes would remain for the replication factor of every partition on
/// `node_id`. Internal topics shrink with the cluster.
pub(in crate::cluster) fn check_enough_nodes_remain(
    state: &ClusterState,
    node_id: NodeId,
) -> Result<(), BrokerError> {
    let others: Vec<&NodeFacts> = state.active().filter(|node| node.id != node_id).collect();
    for topic in state.metadata.topics.values().filter(|topic| !is_internal(&topic.name)) {
        let is_tiered = state.metadata.tiering.was_tiered(&topic.name);
        // Giving up a dead node loses nothing more, and a recovery may need it.
        let unfit = others.iter().filter(|_| state.is_up(node_id)).filter_map(|node| {
            Some((node.id, node.unfit(is_tiered).find(|it| *it >= Unfit::NoStore)?))
        });
        let unfit: Vec<(NodeId, Unfit)> = unfit.collect();
        let remaining = others.len() - unfit.len();
        let affected = topic.partitions.iter().filter(|p| p.assigned_to(node_id).is_some());
        let replicas =
            affected.map(|partition| partition.target_nodes().count()).max().unwrap_or(0);
        if replicas > remaining {
            let unfit =
                unfit.iter().map(|(node, why)| format!(" (node {node} {})", why.describe()));
            let or_wait = match replicas <= others.len() {
                true => ", or retry once the other nodes are fit again",
                false => "",
            };
            return Err(BrokerError::InvalidArgument {
                field: "node_id".into(),
                why: format!(
                    "topic '{}' has {replicas} replicas per partition, but removing node {node_id} \
                     would leave {remaining} nodes{}; let another node join first{or_wait}",
                    topic.name,
                    unfit.collect::<String>()
                ),
            });
        }
    }
    Ok(())
}
