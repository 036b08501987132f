//! Recovers a Raft group that has lost its majority, from a copy that an operator chooses.
//!
//! Recovery is rejected while the group could still elect a leader. Its steps are ordered so that a
//! crash after any of them is safe.

pub(super) mod fences;
pub(super) mod fencing;
mod metadata;
pub(super) mod pull;
pub(super) mod repair;
pub(super) mod replacement;
pub(super) mod uploads;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::epochs::RECOVERY_STEP;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    CopyHistory, Fence, GetCopiesRequest, GetCopiesResponse, ReassignPartition,
    RecoverGroupRequest, UploadsContinuation,
};
use highwater_wire::v1::{self, UploadsChoice};

use self::uploads::describe_plan;
use self::uploads::plan::{RecoveryPlan, SurvivingCopy};
use super::membership::majority::format_list;
use super::metadata::Metadata;
use super::node::Node;
use super::out_of_service::OutOfService;
use super::placement::desired_replicas;
use super::proposals::commands::command;
use super::view::PartitionView;
use super::{GroupId, METADATA_GROUP, NodeId, QueueStart, ReplicaId};
use crate::error::BrokerError;
use crate::replica::{Continuation, Quarantine, ReplicaError};

/// Timeout for a node to list its copies.
const LIST_COPIES_TIMEOUT: Duration = Duration::from_secs(4);

/// The group to recover, and the nodes assigned to it.
struct LostGroup {
    group: GroupId,
    holders: BTreeSet<NodeId>,
    partition: Option<PartitionView>,
}

/// The copies on the nodes that responded.
struct FoundCopies {
    replicas: v1::RecoverResponse,
    /// Describes each node's best copy. Older nodes, which cannot continue from the store, send none.
    histories: BTreeMap<NodeId, CopyHistory>,
}

impl Node {
    /// Lists the copies of a partition, or of the metadata if `topic` is empty. If `from` is not 0,
    /// also recovers the group from the best copy on that node, or from the object store if that has
    /// more. Fails if that would give up uploaded events.
    pub async fn recover(
        &self,
        topic: &str,
        partition: u32,
        from: NodeId,
    ) -> Result<v1::RecoverResponse, BrokerError> {
        let response =
            self.recover_with(topic, partition, from, UploadsChoice::Unspecified).await?;
        Ok(response.replicas.unwrap_or_default())
    }

    /// Does what [`Self::recover`] does, with the operator's `choice`, and describes the uploads.
    #[doc(hidden)]
    pub async fn recover_with(
        &self,
        topic: &str,
        partition: u32,
        from: NodeId,
        choice: UploadsChoice,
    ) -> Result<v1::RecoveryServiceRecoverResponse, BrokerError> {
        let lost = self.resolve_lost_group(topic, partition)?;
        if from != 0 && self.has_confirmed_leader(lost.group).await {
            // For its first ticks, a leader reports no follower as complete, so a healthy group
            // would look lost. Wait before listing the copies, which must be current.
            let _ = self.check_quorum_with_retries(lost.group, &[]).await;
        }
        let (found, uploads) =
            futures::join!(self.find_copies(&lost), self.find_uploads(lost.group));
        let mut plans = BTreeMap::new();
        for copy in &found.replicas.copies {
            if copy.damage.is_empty() && !plans.contains_key(&copy.node_id) {
                let surviving = SurvivingCopy {
                    leader_epoch: copy.leader_epoch,
                    end_offset: copy.end_offset.unsigned_abs(),
                    history: found.histories.get(&copy.node_id).cloned().unwrap_or_default(),
                };
                let mut plan = self.plan_recovery(lost.group, &uploads, &surviving, choice).await;
                if copy.last_index == 0 && lost.partition.is_some() {
                    let silent = &found.replicas.silent_node_ids;
                    plan.obstacle = empty_copy_obstacle(&self.metadata(), silent).or(plan.obstacle);
                }
                plans.insert(copy.node_id, plan);
            }
        }
        if from != 0 {
            let plan = plans.get(&from).ok_or_else(|| {
                recovery_error(format!("node {from} has no readable copy of the group's log"))
            })?;
            self.execute_recovery(&lost, &found, from, plan, uploads.highest_epoch()).await?;
        }
        let mut response = v1::RecoveryServiceRecoverResponse::default();
        uploads.describe(&mut response);
        response.replicas = Some(found.replicas);
        if lost.partition.is_some() {
            response.plans = plans.iter().map(|(node, plan)| describe_plan(*node, plan)).collect();
        }
        Ok(response)
    }

    /// `uploaded_epoch` is the highest leader epoch in the store.
    async fn execute_recovery(
        &self,
        lost: &LostGroup,
        found: &FoundCopies,
        from: NodeId,
        plan: &RecoveryPlan,
        uploaded_epoch: u64,
    ) -> Result<(), BrokerError> {
        let copies = &found.replicas.copies;
        self.check_is_lost(lost, copies).await?;
        if let Some(obstacle) = &plan.obstacle {
            return Err(recovery_error(obstacle.clone()));
        }
        if plan.continuation.is_some() && !found.histories.contains_key(&from) {
            return Err(recovery_error(format!(
                "the object store has events up to offset {}, but node {from} runs an older \
                 version, which cannot continue from them; upgrade it first",
                plan.end_offset - 1
            )));
        }
        let replica_id = match &lost.partition {
            Some(partition) => self.assign_new_replicas(partition, from).await?,
            None => self.check_versions_for_recovery().map(|()| 0)?,
        };
        let highest = copies.iter().map(|copy| copy.leader_epoch).fold(uploaded_epoch, u64::max);
        let known = self.shared_view().leaders.get(&lost.group).map_or(0, |(_, epoch)| *epoch);
        // The chosen copy may be older than an earlier recovery.
        let recorded = self.metadata().log_history.recovery_epoch(lost.group);
        let fenced = self.inner.fences.get(lost.group).leader_epoch;
        let leader_epoch = highest.max(known).max(recorded).max(fenced) + RECOVERY_STEP;
        if lost.partition.is_some() {
            self.record_recovery(lost.group, leader_epoch, plan.unchanged_to).await?;
        }
        let uploads = plan.continuation;
        let request =
            RecoverGroupRequest { group_id: lost.group, replica_id, leader_epoch, uploads };
        if from == self.id() {
            self.recover_here(&request).await?;
        } else {
            let address = self.other_nodes().get(&from).cloned().unwrap_or_default();
            let done = self.inner.deps.calls.recover_group(&address, request).await;
            done.map_err(|error| BrokerError::NotReady { why: error.to_string() })?;
        }
        tracing::warn!(
            group = lost.group,
            from,
            end_offset = plan.end_offset,
            continues_uploads = uploads.is_some(),
            warnings = ?plan.warnings,
            "recovered a Raft group from a single copy after it lost its majority"
        );
        Ok(())
    }

    fn resolve_lost_group(&self, topic: &str, partition: u32) -> Result<LostGroup, BrokerError> {
        if self.inner.membership.cluster_id().is_empty() {
            // This node knows no others, so it would report that no copy is left.
            return Err(BrokerError::NotReady { why: self.inner.membership.waiting_reason() });
        }
        if topic.is_empty() {
            let holders = self.other_nodes().into_keys().chain([self.id()]).collect();
            return Ok(LostGroup { group: METADATA_GROUP, holders, partition: None });
        }
        let view = self.shared_member_view()?;
        let Some(found) = view.topics.get(topic) else { return Err(self.unknown_topic(topic)) };
        let partition_view =
            usize::try_from(partition).ok().and_then(|at| found.partitions.get(at));
        let partition_view = partition_view.ok_or_else(|| BrokerError::UnknownPartition {
            topic: topic.to_owned(),
            partition,
            partitions: u32::try_from(found.partitions.len()).unwrap_or(u32::MAX),
        })?;
        let all = partition_view
            .replicas
            .iter()
            .chain(&partition_view.target)
            .chain(&partition_view.leaving);
        let holders = all.map(|(_, node)| *node).collect();
        Ok(LostGroup {
            group: partition_view.group,
            holders,
            partition: Some(partition_view.clone()),
        })
    }

    /// Lists the copies on all nodes that respond. It asks every node, not only the group's
    /// holders, because any node may have a replica that was set aside.
    async fn find_copies(&self, lost: &LostGroup) -> FoundCopies {
        let request = GetCopiesRequest { group_id: lost.group };
        let nodes = self.other_nodes();
        let requests = nodes.iter().map(|(node, address)| async move {
            let response = self.inner.deps.calls.get_copies(address, request);
            (
                *node,
                tokio::time::timeout(LIST_COPIES_TIMEOUT, response).await.ok().and_then(Result::ok),
            )
        });
        let (own, responses) = futures::join!(self.get_copies(lost.group), join_all(requests));
        let (mut found, mut histories) = (v1::RecoverResponse::default(), BTreeMap::new());
        for (node, response) in [(self.id(), Some(own))].into_iter().chain(responses) {
            match response.filter(|response| !response.awaits_replacement) {
                Some(response) => {
                    found.copies.extend(response.copies);
                    histories.extend(response.history.map(|history| (node, history)));
                }
                None if lost.holders.contains(&node) => found.silent_node_ids.push(node),
                None => {}
            }
        }
        found.copies.sort_by_key(|copy| {
            let rank = (copy.damage.is_empty(), copy.leader_epoch, copy.last_index);
            (std::cmp::Reverse(rank), copy.is_set_aside)
        });
        FoundCopies { replicas: found, histories }
    }

    /// Lists this node's copies of a Raft group's log.
    pub async fn copies_here(&self, group: GroupId) -> Vec<v1::ReplicaCopy> {
        self.get_copies(group).await.copies
    }

    /// Handles `NodeService.GetCopies`.
    #[doc(hidden)]
    pub async fn get_copies(&self, group: GroupId) -> GetCopiesResponse {
        let runs = &self.inner.runs;
        if group != METADATA_GROUP && (runs.has_gone_back() || runs.is_restored()) {
            return GetCopiesResponse { awaits_replacement: true, ..GetCopiesResponse::default() };
        }
        let engine = self.engine().clone();
        let inspect = move || {
            let copies = engine.copies(group)?;
            let history = copies.first().map(|best| engine.history_of(group, best));
            Ok::<_, highwater_storage::StorageError>((copies, history))
        };
        let (copies, history) = match self.run_blocking(inspect).await {
            Ok(inspected) => inspected,
            // An empty list would mean that this node has no copy.
            Err(error) => {
                let damage = error.to_string();
                let copy = v1::ReplicaCopy { node_id: self.id(), damage, ..Default::default() };
                return GetCopiesResponse { copies: vec![copy], ..GetCopiesResponse::default() };
            }
        };
        let is_damaged = self.inner.replicas.damaged().contains(&group);
        let reported = copies.into_iter().map(|copy| v1::ReplicaCopy {
            node_id: self.id(),
            leader_epoch: copy.leader_epoch,
            last_index: copy.last_index,
            end_offset: match group {
                METADATA_GROUP => 0,
                _ => i64::try_from(copy.end_offset).unwrap_or(i64::MAX),
            },
            // A copy that is readable but cannot serve does not count towards a majority.
            is_set_aside: copy.set_aside.is_some() || copy.is_incomplete || is_damaged,
            damage: copy.damage.unwrap_or_default(),
        });
        GetCopiesResponse { copies: reported.collect(), history, awaits_replacement: false }
    }

    /// Fails while the group has a leader or could elect one, since no data needs to be given up
    /// then.
    async fn check_is_lost(
        &self,
        lost: &LostGroup,
        copies: &[v1::ReplicaCopy],
    ) -> Result<(), BrokerError> {
        if self.check_quorum_without(lost.group, &[]).await.is_ok() {
            return Err(recovery_error(
                "the group has a leader and a majority of its replicas: nothing is lost".into(),
            ));
        }
        let (voters, lost_nodes): (Vec<NodeId>, _) = match &lost.partition {
            Some(partition) => {
                (partition.replica_nodes().collect(), self.nodes_with_lost_replicas(partition))
            }
            None => {
                let metadata = self.metadata();
                (metadata.metadata_target().voters.into_values().collect(), Vec::new())
            }
        };
        // Ignore empty copies, which were just created, and fenced ones from before a recovery.
        let recovered_at = self.inner.fences.get(lost.group).leader_epoch;
        let has_valid_copy = |node: &NodeId| {
            copies.iter().any(|copy| {
                copy.node_id == *node
                    && copy.last_index > 0
                    && copy.leader_epoch >= recovered_at
                    && copy.damage.is_empty()
                    && !copy.is_set_aside
            })
        };
        let is_usable = |node: &NodeId| has_valid_copy(node) && !lost_nodes.contains(node);
        let usable: Vec<NodeId> = voters.iter().copied().filter(is_usable).collect();
        if usable.len() > voters.len() / 2 {
            return Err(recovery_error(format!(
                "the group has a majority of its replicas (on node {}) and will elect a leader; 'cluster health' shows what it is waiting for",
                format_list(&usable)
            )));
        }
        Ok(())
    }

    /// Assigns new replica ids on live nodes, `from` first, and returns the id on `from`. An
    /// interruption after this step is safe: a node replaces a replica only when the group has a
    /// quorum without it, so the old replicas stay, and resume once they form a majority.
    async fn assign_new_replicas(
        &self,
        partition: &PartitionView,
        from: NodeId,
    ) -> Result<ReplicaId, BrokerError> {
        let group = partition.group;
        let metadata = self.metadata();
        let alive: Vec<NodeId> = metadata
            .active_nodes()
            .map(|node| node.id)
            .filter(|node| self.is_alive(*node))
            .collect();
        let holders = partition.target_nodes().chain(alive.iter().copied());
        let replicas_min = metadata.replicas_min(partition, self.inner.internal_replication_factor);
        let replicas = partition.target_nodes().count();
        let mut nodes = vec![from];
        for node in holders.filter(|node| alive.contains(node)) {
            if nodes.len() < replicas && !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        let reassign = ReassignPartition {
            group_id: group,
            replace_node_ids: nodes.clone(),
            node_ids: nodes,
            reassignments: partition.reassignments,
            // If too few nodes are alive, the membership controller adds the rest later.
            desired_replicas: if replicas > replicas_min {
                desired_replicas::to_wire(replicas)
            } else {
                0
            },
            cause: None,
        };
        self.propose_command(command(Command::ReassignPartition(reassign))).await?;
        let metadata = self.metadata();
        let assigned = metadata
            .topics
            .partition(group)
            .and_then(|partition_view| partition_view.assigned_to(from));
        assigned.ok_or_else(|| BrokerError::NotReady { why: "the topic was deleted".into() })
    }

    /// Handles `NodeService.RecoverGroup`: recovers a Raft group from this node's copy.
    pub async fn recover_here(&self, request: &RecoverGroupRequest) -> Result<(), BrokerError> {
        // Spawn a task, so that a caller's timeout cannot leave the replica locked and half
        // replaced.
        let (node, request) = (self.clone(), *request);
        let recovery = self.inner.deps.tasks.spawn(async move {
            let stopping = || BrokerError::NotReady { why: "the node is stopping".into() };
            let recovered = node.inner.cancel.run_until_cancelled(node.recover_copy(&request));
            recovered.await.unwrap_or_else(|| Err(stopping()))
        });
        recovery.await.map_err(|error| BrokerError::Internal(error.to_string()))?
    }

    async fn recover_copy(&self, request: &RecoverGroupRequest) -> Result<(), BrokerError> {
        let group = request.group_id;
        let first_replica_id = match group {
            METADATA_GROUP => {
                // Check again, because a coordinating node on an older version skips this check.
                self.check_versions_for_recovery()?;
                self.next_id_floor()
            }
            _ => request.replica_id,
        };
        if self.inner.fences.is_fenced(group, first_replica_id) {
            return Err(recovery_error("a later recovery of the partition has begun".into()));
        }
        let fence = Fence { group_id: group, first_replica_id, leader_epoch: request.leader_epoch };
        let continuation = match request.uploads {
            Some(uploads) => Some(self.continuation(group, uploads).await?),
            None => None,
        };
        // Lock out the reconciler and repairs.
        while !self.inner.replicas.begin_repair(group) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let why = "its group is being recovered".to_owned();
        let quarantine = Quarantine { why, is_damage: false };
        let out = OutOfService { quarantine, is_transient: false, repair: String::new() };
        self.inner.replicas.mark_out_of_service(group, out);
        let outcome = self.become_sole_member(fence, continuation).await;
        self.inner.replicas.clear_out_of_service(group);
        self.inner.replicas.end_repair(group);
        outcome.map_err(|error| BrokerError::Internal(error.to_string()))?;
        if group == METADATA_GROUP {
            self.finish_metadata_recovery().await?;
        }
        Ok(())
    }

    /// Adds what the metadata says about a partition that continues from the store.
    async fn continuation(
        &self,
        group: GroupId,
        uploads: UploadsContinuation,
    ) -> Result<Continuation, BrokerError> {
        self.confirm_metadata().await?;
        let metadata = self.metadata();
        let deleted = || BrokerError::NotReady { why: "the topic was deleted".into() };
        let (topic, partition, _) = metadata.topics.locate(group).ok_or_else(deleted)?;
        let queues = metadata.queues.of_topic(&topic.id).iter();
        let from_end = queues.filter(|queue| queue.start_in(partition) == QueueStart::Latest);
        Ok(Continuation {
            uploads,
            is_mirrored: metadata.mirrors.is_read_only(&topic.name),
            queues_from_end: from_end.map(|queue| queue.id).collect(),
        })
    }

    /// Makes the local copy the group's only member. The fence is persisted first, so a crash
    /// between the two steps leaves no leader, and the command can be repeated. The reverse order
    /// could leave two leaders.
    async fn become_sole_member(
        &self,
        fence: Fence,
        continuation: Option<Continuation>,
    ) -> Result<(), ReplicaError> {
        let Fence { group_id, first_replica_id, leader_epoch } = fence;
        self.raise_fence(fence).await?;
        self.engine()
            .recover_as_sole_member(group_id, first_replica_id, leader_epoch, continuation)
            .await?;
        let node = self.clone();
        self.run_blocking(move || node.reopen(group_id)).await
    }
}

/// Returns why a partition must not continue from an empty replica yet. A move or a removal creates
/// one, and it may replace the others only once the operator has given up their `silent` nodes.
fn empty_copy_obstacle(metadata: &Metadata, silent: &[NodeId]) -> Option<String> {
    let active = metadata.active_nodes().map(|node| node.id);
    let awaited: Vec<NodeId> = active.filter(|node| silent.contains(node)).collect();
    (!awaited.is_empty()).then(|| {
        format!(
            "the replica is empty, and a node that may have the events does not respond; start \
             it, or give it up with 'cluster add-node' or 'remove-node' for node {}",
            format_list(&awaited)
        )
    })
}

fn recovery_error(why: String) -> BrokerError {
    BrokerError::InvalidArgument { field: "from_node_id".into(), why }
}
