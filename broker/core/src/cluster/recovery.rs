//! Recovers a Raft group that has lost its majority or is in conflict, from a copy that an operator
//! chooses.
//!
//! `facts` collects what is known, `planner` decides, and this file executes the plan, in steps that
//! are ordered so that a crash after any of them is safe.

pub(super) mod claims;
mod conflicts;
mod copies;
mod facts;
pub(super) mod fences;
pub(super) mod fencing;
mod leaders;
mod metadata;
mod peers;
mod planner;
pub(super) mod readings;
pub(super) mod repair;
pub(super) mod replacement;
mod salvage;
pub(super) mod set_aside;
mod sources;
pub(super) mod uploads;
mod voters;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::OptionFuture;
use highwater_wire::epochs::RECOVERY_STEP;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    Fence, ReassignPartition, RecoverGroupRequest, UploadsContinuation,
};
use highwater_wire::v1::{self, UploadsChoice};

use self::planner::{Decision, Facts, Need};
use self::salvage::SalvagePlan;
use self::uploads::Uploads;
use self::uploads::plan::RecoveryPlan;
use super::membership::majority::voters_of;
use super::node::Node;
use super::out_of_service::OutOfService;
use super::placement::desired_replicas;
use super::proposals::commands::command;
use super::settings::partition_settings::partition_settings;
use super::view::{PartitionView, authorization_marker};
use super::{GroupId, METADATA_GROUP, NodeId, ReplicaId};
use crate::error::BrokerError;
use crate::findings::format_list;
use crate::replica::{Continuation, Quarantine, ReplicaCopy, ReplicaError};

/// The group to recover.
struct LostGroup {
    group: GroupId,
    /// The nodes that may have its latest entries.
    holders: BTreeSet<NodeId>,
    partition: Option<PartitionView>,
}

/// The recovery of Raft groups, as one node coordinates or executes it.
#[derive(Clone, Copy)]
pub struct Recovery<'a> {
    node: &'a Node,
}

/// The repair of one node's replicas from those on the others.
#[derive(Clone, Copy)]
pub struct Repairs<'a> {
    node: &'a Node,
}

/// One node's part in excluding the replicas that a recovery has abandoned.
#[derive(Clone, Copy)]
pub(crate) struct Fencing<'a> {
    node: &'a Node,
}

impl Node {
    pub fn recovery(&self) -> Recovery<'_> {
        Recovery { node: self }
    }

    pub fn repairs(&self) -> Repairs<'_> {
        Repairs { node: self }
    }

    pub(crate) fn fencing(&self) -> Fencing<'_> {
        Fencing { node: self }
    }
}

impl Recovery<'_> {
    /// Lists the copies of a partition, or of the metadata if `topic` is empty. If `from` is not 0,
    /// also recovers the group from the best copy on that node, or from the object store if that has
    /// more and `choice` allows it.
    pub async fn run(
        self,
        topic: &str,
        partition: u32,
        from: NodeId,
        choice: UploadsChoice,
    ) -> Result<v1::RecoveryServiceRecoverResponse, BrokerError> {
        let wait_for = |nodes: Vec<NodeId>, why: String| {
            let response = v1::RecoveryServiceRecoverResponse {
                busy_node_ids: nodes,
                rejection: why.clone(),
                ..Default::default()
            };
            if from == 0 { Ok(response) } else { Err(BrokerError::NotReady { why }) }
        };
        let group = self.resolve_lost_group(topic, partition)?.group;
        // A listing needs the claim too, or it would show the middle of another recovery.
        let _claim = match self.claim(group).await {
            Ok(claim) => claim,
            Err(node) if self.other_claimants(group).await.get(&node) == Some(&false) => {
                let why = format!(
                    "node {node} may be running another 'cluster recover' for the group, but does not respond; wait for it, or restart that node"
                );
                return Err(BrokerError::NotReady { why });
            }
            Err(node) => {
                let why = format!("node {node} is still running a 'cluster recover' for the group");
                return wait_for(vec![node], why);
            }
        };
        // The previous holder may have changed the assignment.
        let lost = self.resolve_lost_group(topic, partition)?;
        let (facts, uploads) = facts::collect(self, &lost, choice).await;
        let plans = match planner::decide(&facts) {
            Decision::Plans(plans) => plans,
            Decision::Wait(nodes) => {
                let why = format!("node {} is still reading its copy", format_list(&nodes));
                return wait_for(nodes, why);
            }
        };
        if from != 0 {
            let need = plans.need.as_ref().map_err(|why| recovery_error(why.clone()))?;
            let plan = plans.by_node.get(&from).ok_or_else(|| {
                recovery_error(format!("node {from} has no readable copy of the group's log"))
            })?;
            self.execute_recovery(&lost, &facts, &uploads, need, from, plan).await?;
        }
        Ok(facts::describe(facts, &uploads, plans))
    }

    /// Returns the groups that run on other nodes than the recovered metadata has assigned.
    pub async fn misassigned(self) -> BTreeSet<GroupId> {
        let mut groups = self.node.fetch_unconfirmed_members().await.groups;
        let metadata = self.node.metadata();
        groups.retain(|group, members| {
            let partition = metadata.topics.partition(*group);
            partition.is_some_and(|it| metadata.lacks_move(it, &voters_of(members)))
        });
        groups.into_keys().collect()
    }

    async fn execute_recovery(
        self,
        lost: &LostGroup,
        Facts { found, conflict, .. }: &Facts,
        uploads: &Uploads,
        need: &Need,
        from: NodeId,
        plan: &RecoveryPlan,
    ) -> Result<(), BrokerError> {
        let copies = &found.replicas.copies;
        if let Some(obstacle) = &plan.obstacle {
            return Err(recovery_error(obstacle.clone()));
        }
        // A serving majority stays in place. But both sides of the metadata may have issued the same
        // IDs, which only a recovery skips.
        let may_keep = lost.partition.is_some() && plan.continuation.is_none();
        let kept = conflict.as_ref().filter(|conflict| may_keep && conflict.serving == Some(from));
        let replica_id = match &lost.partition {
            Some(_) if kept.is_some() => 0,
            Some(partition) => self.assign_new_replicas(partition, need, from).await?,
            None => self.check_versions_for_recovery().map(|()| 0)?,
        };
        let epochs = copies.iter().map(|copy| copy.leader_epoch);
        let highest = epochs.fold(uploads.highest_epoch(), u64::max);
        let known = self.node.shared_view().leaders.get(&lost.group).map_or(0, |(_, epoch)| *epoch);
        // The chosen copy may be older than an earlier recovery.
        let recorded = self.node.metadata().log_history.recovery_epoch(lost.group);
        let fenced = self.node.inner.fences.get(lost.group).leader_epoch;
        let leader_epoch = highest.max(known).max(recorded).max(fenced) + RECOVERY_STEP;
        debug_assert!(kept.is_none() || plan.salvage.is_none(), "a damaged copy cannot serve");
        if lost.partition.is_some() {
            let gaps = plan.salvage.as_ref().map(SalvagePlan::gaps).unwrap_or_default();
            self.node.record_recovery(lost.group, leader_epoch, plan.unchanged_to, gaps).await?;
        }
        let request = RecoverGroupRequest {
            group_id: lost.group,
            replica_id,
            leader_epoch,
            uploads: plan.continuation,
            salvage_from: plan.salvage.as_ref().map(|salvage| salvage.remote_to),
            keeps_members: kept.is_some(),
            keeps_authorization: lost.partition.is_none() && found.has_authorization,
        };
        // Logged first, because the recovery continues if this request is cancelled.
        tracing::warn!(
            group = lost.group,
            from,
            end_offset = plan.end_offset,
            continues_uploads = plan.continuation.is_some(),
            warnings = ?plan.warnings,
            "recovering a Raft group from the copy that an operator chose"
        );
        if from == self.node.id() {
            self.recover_here(&request).await?;
        } else {
            let address = self.node.other_nodes().get(&from).cloned().unwrap_or_default();
            let done = self.node.inner.deps.calls.recover_group(&address, request).await;
            done.map_err(|error| BrokerError::NotReady { why: error.to_string() })?;
        }
        if let Some(conflict) = kept {
            conflict.replace_quarantined(self.node, lost.group).await?;
        }
        Ok(())
    }

    fn resolve_lost_group(self, topic: &str, partition: u32) -> Result<LostGroup, BrokerError> {
        if self.node.inner.membership.cluster_id().is_empty() {
            // This node knows no others, so it would report that no copy is left.
            return Err(BrokerError::NotReady { why: self.node.inner.membership.waiting_reason() });
        }
        let all_nodes = || self.node.other_nodes().into_keys().chain([self.node.id()]).collect();
        if topic.is_empty() {
            return Ok(LostGroup { group: METADATA_GROUP, holders: all_nodes(), partition: None });
        }
        let view = self.node.shared_member_view()?;
        let found = view.topics.get(topic).ok_or_else(|| self.node.unknown_topic(topic))?;
        let partitions = u32::try_from(found.partitions.len()).unwrap_or(u32::MAX);
        let unknown =
            || BrokerError::UnknownPartition { topic: topic.into(), partition, partitions };
        let lost = found.partitions.get(partition as usize).ok_or_else(unknown)?;
        let may_lack_move = self.node.metadata().may_lack_move(lost);
        let holders = if may_lack_move { all_nodes() } else { lost.holders() };
        Ok(LostGroup { group: lost.group, holders, partition: Some(lost.clone()) })
    }

    /// Returns the other nodes that may be recovering `group`. Nodes without metadata send no
    /// heartbeats, so for that group they need not count as alive.
    fn recovery_peers(self, group: GroupId) -> BTreeMap<NodeId, String> {
        let nodes = self.node.other_nodes().into_iter();
        nodes.filter(|(id, _)| group == METADATA_GROUP || self.node.is_alive(*id)).collect()
    }

    /// Assigns new replica ids on live nodes, `from` first, and returns the id on `from`. An
    /// interruption after this step is safe: a node replaces a replica only when the group has a
    /// quorum without it, so the old replicas stay, and resume once they form a majority.
    async fn assign_new_replicas(
        self,
        partition: &PartitionView,
        need: &Need,
        from: NodeId,
    ) -> Result<ReplicaId, BrokerError> {
        let group = partition.group;
        let metadata = self.node.metadata();
        let active = metadata.active_nodes().map(|node| node.id);
        let alive = Vec::from_iter(active.filter(|node| self.node.is_alive(*node)));
        let members = match need {
            Need::Lost => &[][..],
            Need::Misassigned(members) => members,
        };
        let holders = members.iter().copied().chain(partition.target_nodes()).chain(alive.clone());
        let replicas_min = metadata.replicas_min(partition, self.node.inner.default_replicas);
        let replicas = partition.target_nodes().count();
        let mut nodes = vec![from];
        for node in holders.filter(|node| alive.contains(node)) {
            if nodes.len() < replicas && !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        // If too few nodes are alive, the membership controller adds the rest later.
        let desired = Some(replicas).filter(|count| *count > replicas_min);
        let reassign = ReassignPartition {
            group_id: group,
            replace_node_ids: nodes.clone(),
            node_ids: nodes,
            reassignments: partition.reassignments,
            desired_replicas: desired.map_or(0, desired_replicas::to_wire),
            cause: None,
        };
        self.node.propose_command(command(Command::ReassignPartition(reassign))).await?;
        let assigned = self.node.metadata().topics.partition(group).map(|it| it.assigned_to(from));
        assigned.flatten().ok_or_else(topic_deleted)
    }

    /// Handles `NodeService.RecoverGroup`: recovers a Raft group from this node's copy.
    pub async fn recover_here(self, request: &RecoverGroupRequest) -> Result<(), BrokerError> {
        // Spawn a task, so that a caller's timeout cannot leave the replica locked and half
        // replaced.
        let (node, request) = (self.node.clone(), *request);
        let recovery = self.node.inner.deps.tasks.spawn(async move {
            node.inner.cancel.run_until_cancelled(node.recovery().recover_copy(&request)).await
        });
        let stopping = || Err(BrokerError::NotReady { why: "the node is stopping".into() });
        recovery.await.map_err(internal)?.unwrap_or_else(stopping)
    }

    async fn recover_copy(self, request: &RecoverGroupRequest) -> Result<(), BrokerError> {
        let group = request.group_id;
        let _claim = self.node.inner.recovery_claims.share(group);
        if request.keeps_members {
            return conflicts::raise_epoch(self.node, group, request.leader_epoch).await;
        }
        let first_replica_id = match group {
            METADATA_GROUP => {
                // Check again, because a coordinating node on an older version skips this check.
                self.check_versions_for_recovery()?;
                if request.keeps_authorization {
                    // On the disk, because a restart may have to finish the recovery.
                    let inner = std::sync::Arc::clone(&self.node.inner);
                    let marked = self.node.run_blocking(move || {
                        authorization_marker::store(&*inner.deps.disk, &inner.config.data_dir, true)
                    });
                    marked.await.map_err(internal)?;
                }
                self.next_id_floor()
            }
            _ => request.replica_id,
        };
        let fence = Fence { group_id: group, first_replica_id, leader_epoch: request.leader_epoch };
        leaders::check_is_latest(self.node, fence)?;
        // Chosen now, because after a pause of this node, none would count as alive.
        let peers = self.recovery_peers(group);
        let continuation = request.uploads.map(|uploads| self.continuation(group, uploads));
        let continuation = OptionFuture::from(continuation).await.transpose()?;
        let replicas = &self.node.inner.replicas;
        let lock = replicas.lock(group).await;
        // Assigning the new replica has cleared the failure of a directory that is gone.
        let gone =
            || self.node.engine().lacks_directory(group).then(|| "its directory is gone".into());
        let salvage = replicas.lasting_failure(group).or_else(gone).zip(request.salvage_from);
        let mark = |why: String, is_damage, repair: &str| {
            let (quarantine, repair) = (Quarantine { why, is_damage }, repair.to_owned());
            replicas.mark_out_of_service(
                group,
                OutOfService { quarantine, is_transient: false, repair },
            );
        };
        mark("its group is being recovered".to_owned(), false, "running");
        let outcome = self.become_sole_member(fence, salvage.clone(), continuation).await;
        replicas.clear_out_of_service(group);
        if let Some((why, _)) = salvage.filter(|_| outcome.is_err()) {
            // The copy is still damaged, and the command can be repeated.
            mark(why, true, "");
        }
        drop(lock);
        outcome.map_err(internal)?;
        if group == METADATA_GROUP {
            self.finish_metadata_recovery().await?;
        }
        leaders::confirm_recovery(self.node, fence, peers.into_values()).await
    }

    /// Adds what the metadata says about a partition that continues from the store.
    async fn continuation(
        self,
        group: GroupId,
        uploads: UploadsContinuation,
    ) -> Result<Continuation, BrokerError> {
        self.node.confirm_metadata().await?;
        let metadata = self.node.metadata();
        let (topic, partition, _) = metadata.topics.locate(group).ok_or_else(topic_deleted)?;
        Ok(Continuation {
            uploads,
            is_mirrored: metadata.mirrors.is_read_only(&topic.name),
            queues_from_end: copies::queues_from_end(&metadata, &topic.id, partition),
        })
    }

    /// Makes the local copy the group's only member. The fence is persisted before that, so a crash
    /// between the two steps leaves no leader, and the command can be repeated. The reverse order
    /// could leave two leaders.
    ///
    /// `salvage` has the replica's damage, and the offset below which the store has its records.
    async fn become_sole_member(
        self,
        fence: Fence,
        salvage: Option<(String, u64)>,
        continuation: Option<Continuation>,
    ) -> Result<(), ReplicaError> {
        let Fence { group_id: group, first_replica_id, leader_epoch } = fence;
        let node = self.node.clone();
        // A salvage may take long or fail, and a fence would have the damaged replica set aside.
        if salvage.is_none() {
            self.node.fencing().raise_fence(fence).await?;
        }
        self.node.engine().take_out_of_service(group).await;
        let best = self.node.run_blocking(move || best_copy(&node, group, salvage)).await?;
        self.node.fencing().raise_fence(fence).await?;
        let member = (first_replica_id, leader_epoch);
        self.node.engine().recover_as_sole_member(group, &best, member, continuation).await?;
        let node = self.node.clone();
        self.node.run_blocking(move || node.reopen(group)).await
    }
}

/// Returns the best local copy, after salvaging it if it is damaged. Blocks.
fn best_copy(
    node: &Node,
    group: GroupId,
    salvage: Option<(String, u64)>,
) -> Result<ReplicaCopy, ReplicaError> {
    let (damage, remote_to) = salvage.unzip();
    // If a node that the plan relies on has stopped, the rewrite must fail instead of losing more.
    let surveyed = node.inner.replicas.survey_of(group).lock().clone();
    let holders = surveyed.map_or_else(|| sources::live_holders(node, group), |it| it.asked);
    let copies = copies::local_copies(node, group, damage, &holders)?;
    let Some(best) = copies.into_iter().find(ReplicaCopy::is_usable) else {
        return Err(ReplicaError::State("this node has no readable copy of the log".into()));
    };
    let Some(salvage) = &best.salvage else { return Ok(best) };
    let metadata = node.metadata();
    let settings = metadata.topics.locate(group).map(|(it, ..)| partition_settings(&metadata, it));
    let (settings, remote_to) = (settings.unwrap_or_default(), remote_to.unwrap_or(0));
    let (rewritten, _) = sources::with_sources(node, group, &holders, |sources| {
        node.engine().rewrite(group, salvage, &settings, remote_to, sources)
    });
    rewritten
}

fn internal(error: impl ToString) -> BrokerError {
    BrokerError::Internal(error.to_string())
}

fn topic_deleted() -> BrokerError {
    BrokerError::NotReady { why: "the topic was deleted".into() }
}

fn recovery_error(why: String) -> BrokerError {
    BrokerError::InvalidArgument { field: "from_node_id".into(), why }
}
