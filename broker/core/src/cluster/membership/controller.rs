//! Manages the metadata group's members, drains departing nodes, and adds missing replicas.
//!
//! The controller runs on the metadata leader. It is stateless, deriving each step from the
//! metadata and the Raft configuration, so a new leader simply continues. Partition leaders execute
//! the moves (`reassignment`).

mod plan;

use std::time::Duration;

use highwater_proto::internal::metadata_command::Command;
use highwater_proto::internal::{
    AdmitNode, DrainNode, GetFoundingStateRequest, NodeImage, RetireNode,
};

use self::plan::{Action, PlanInput, drain_target, draining_nodes, plan};
use crate::cluster::metadata::{Metadata, MetadataTarget};
use crate::cluster::node::Node;
use crate::cluster::placement::{self, Loads};
use crate::cluster::proposals::commands::command;
use crate::cluster::view::PartitionView;
use crate::cluster::{METADATA_GROUP, NodeId};
use crate::error::BrokerError;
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

impl Node {
    /// Runs the controller until the node stops.
    pub(crate) async fn membership_controller_loop(self) {
        let mut last_led = self.inner.deps.clock.monotonic();
        loop {
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
            let now = self.inner.deps.clock.monotonic();
            if self.metadata_leader() != 0 {
                last_led = now;
            }
            // Also check when leaderless, because a recovery by an older version creates no fence.
            let is_leaderless = now.saturating_sub(last_led) > LEADERLESS_TIMEOUT;
            if is_leaderless || self.has_abandoned_metadata() {
                last_led = now;
                tokio::select! {
                    () = self.inner.cancel.cancelled() => return,
                    () = self.catch_up_with_recovery() => continue,
                }
            }
            let metadata_replica = self.engine().get(METADATA_GROUP);
            let Some(replica) = metadata_replica.filter(PartitionHandle::is_leader) else {
                continue;
            };
            let steps = self.run_controller_pass(&replica);
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                outcome = tokio::time::timeout(CHANGE_TIMEOUT, steps) => {
                    if let Ok(Err(error)) = outcome {
                        tracing::debug!(%error, "a membership controller step failed; retrying");
                    }
                }
            }
        }
    }

    async fn run_controller_pass(&self, replica: &PartitionHandle) -> Result<(), BrokerError> {
        let metadata = self.metadata();
        let MetadataTarget { voters, learners } = metadata.metadata_target();
        let actions = plan(PlanInput {
            metadata: &metadata,
            eligible_nodes: self.eligible_nodes(&metadata),
            followers: replica.members().nodes.values().copied().collect(),
            next_step: replica.step_towards(&voters, &learners),
            internal_replication_factor: self.inner.internal_replication_factor,
        });
        for action in actions {
            self.execute_action(replica, action).await?;
        }
        Ok(())
    }

    async fn execute_action(
        &self,
        replica: &PartitionHandle,
        action: Action,
    ) -> Result<(), BrokerError> {
        match action {
            // If a concurrent reassignment wins, the next pass sees its result.
            Action::Move { group, reassignments, to } => {
                self.propose_reassignment(group, reassignments, to).await?;
            }
            Action::ChangeMembers(step) => self.execute_step(METADATA_GROUP, replica, step).await?,
            Action::Retire(node) => {
                let retire = RetireNode { node_id: node };
                self.propose_command(command(Command::RetireNode(retire))).await?;
                tracing::info!(node, "a node has left the cluster");
            }
        }
        Ok(())
    }

    /// Returns the nodes on which replicas may be placed.
    pub(crate) fn eligible_nodes(&self, metadata: &Metadata) -> placement::Nodes {
        let racks = metadata.active_nodes().map(|node| (node.id, node.rack.clone()));
        let alive = metadata.active_nodes().map(|node| node.id);
        placement::Nodes {
            racks: racks.collect(),
            alive: alive.filter(|node| self.is_alive(*node)).collect(),
        }
    }

    /// Cancels the drain of a draining node. For a node that is not draining, allows it to rejoin
    /// once with an empty data directory, unless it is running with its current one.
    pub async fn add_node(&self, node_id: NodeId) -> Result<(), BrokerError> {
        self.shared_member_view()?;
        let known = self.metadata().nodes.get(&node_id).cloned();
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
        self.propose_command(command(Command::AdmitNode(admit))).await.map(drop)
    }

    /// Whether a node is running with its registered data directory. Waits for failure detection if
    /// it does not respond.
    async fn is_running_with_data(&self, known: &NodeImage) -> bool {
        if known.id == self.id() {
            return true;
        }
        let request = GetFoundingStateRequest::default();
        let response = self.inner.deps.calls.get_founding_state(&known.internal_address, request);
        if let Some(responder) = response.await.ok().and_then(|response| response.member) {
            return responder.incarnation == known.incarnation;
        }
        let clock = &self.inner.deps.clock;
        let until = clock.monotonic() + FAILURE_DETECTION_TIMEOUT;
        while self.is_alive(known.id) && clock.monotonic() < until {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.is_alive(known.id)
    }

    /// Starts draining a node. Returns once the decision is committed, before its replicas have
    /// moved.
    pub async fn remove_node(&self, node_id: NodeId) -> Result<(), BrokerError> {
        self.shared_member_view()?;
        check_enough_nodes_remain(&self.metadata(), node_id)?;
        let drain = DrainNode { node_id };
        self.propose_command(command(Command::DrainNode(drain))).await.map(drop)
    }

    /// Returns human-readable descriptions of the operations in progress.
    pub fn in_progress(&self) -> Vec<String> {
        self.in_progress_with_names(str::to_owned)
    }

    /// Returns the result of [`Node::in_progress`], with each topic name mapped through `name`.
    #[doc(hidden)]
    pub fn in_progress_with_names(&self, name: impl Fn(&str) -> String) -> Vec<String> {
        let metadata = self.metadata();
        let mut lines = Vec::new();
        for node in draining_nodes(&metadata) {
            lines.push(self.describe_drain(&metadata, node));
        }
        lines.extend(self.describe_metadata_member_change(&metadata));
        for node in metadata.nodes.values().filter(|node| node.awaits_directory) {
            lines.push(format!("node {} may rejoin with an empty data directory", node.id));
        }
        let moving = metadata.topics.moving().filter_map(|group| metadata.topics.locate(group));
        let mut moving: Vec<_> = moving.collect();
        moving.sort_by(|a, b| (&a.0.name, a.1).cmp(&(&b.0.name, b.1)));
        for (topic, number, partition) in moving {
            lines.push(describe_move(&name(&topic.name), number as usize, partition));
        }
        lines
    }

    /// Describes a pending change of the metadata group's members, if any.
    fn describe_metadata_member_change(&self, metadata: &Metadata) -> Option<String> {
        let members = self.engine().get(METADATA_GROUP)?.members();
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

    fn describe_drain(&self, metadata: &Metadata, node: NodeId) -> String {
        let nodes = self.eligible_nodes(metadata);
        let mut loads = Loads::new(&nodes, &metadata.topics);
        let partitions = metadata.topics.partitions();
        let left: Vec<_> = partitions.filter(|p| p.assigned_to(node).is_some()).collect();
        let stuck =
            left.iter().filter(|it| drain_target(metadata, &nodes, &mut loads, it).is_none());
        let stuck = stuck.count();
        let prefix = format!("node {node} is draining");
        match (left.len(), stuck) {
            (0, _) => {
                format!("{prefix}: it holds no more partitions and is leaving the metadata group")
            }
            (left, 0) => format!("{prefix}: {left} replicas still have to move"),
            (left, stuck) => format!(
                "{prefix}: {left} replicas still have to move, and no live node can take {stuck} of them; let another node join"
            ),
        }
    }
}

/// Checks that enough nodes would remain for the replication factor of every partition on
/// `node_id`. Internal topics shrink with the cluster.
fn check_enough_nodes_remain(metadata: &Metadata, node_id: NodeId) -> Result<(), BrokerError> {
    let remaining_nodes = metadata.active_nodes().filter(|node| node.id != node_id).count();
    for topic in metadata.topics.values().filter(|topic| !is_internal(&topic.name)) {
        let affected = topic.partitions.iter().filter(|p| p.assigned_to(node_id).is_some());
        let replicas =
            affected.map(|partition| partition.target_nodes().count()).max().unwrap_or(0);
        if replicas > remaining_nodes {
            return Err(BrokerError::InvalidArgument {
                field: "node_id".into(),
                why: format!(
                    "topic '{}' has {replicas} replicas per partition, but removing node {node_id} would leave {remaining_nodes} nodes; \
                     let another node join first",
                    topic.name
                ),
            });
        }
    }
    Ok(())
}

fn describe_move(topic: &str, number: usize, partition: &PartitionView) -> String {
    let format_list = |nodes: &[(u64, NodeId)]| {
        let ids: Vec<String> = nodes.iter().map(|(_, node)| node.to_string()).collect();
        ids.join(", ")
    };
    let (from, to) = (format_list(&partition.replicas), format_list(&partition.target));
    let is_new = |(id, _): &&(u64, NodeId)| !partition.replicas.iter().any(|(old, _)| old == id);
    let new: Vec<(u64, NodeId)> = partition.target.iter().filter(is_new).copied().collect();
    let had_replica = |node: &NodeId| partition.replicas.iter().any(|(_, on)| on == node);
    match new.as_slice() {
        [] => format!("{topic}/{number} is moving from nodes {from} to nodes {to}"),
        all if all.iter().all(|(_, node)| had_replica(node)) => {
            format!(
                "{topic}/{number} gets a new replica in place of its old one on node {}",
                format_list(all)
            )
        }
        _ => format!(
            "{topic}/{number} is moving from nodes {from} to nodes {to}: node {} gets a new replica",
            format_list(&new)
        ),
    }
}
