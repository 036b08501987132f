//! Recovers a Raft group that has lost its majority or is in conflict, from a copy that an operator
//! chooses.
//!
//! Without a conflict, recovery is rejected while the group could still elect a leader. Its steps
//! are ordered so that a crash after any of them is safe.

pub(super) mod claims;
mod conflicts;
mod copies;
pub(super) mod fences;
pub(super) mod fencing;
mod leaders;
mod metadata;
mod peers;
pub(super) mod pull;
pub(super) mod repair;
pub(super) mod replacement;
mod salvage;
pub(super) mod set_aside;
mod sources;
pub(super) mod uploads;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use highwater_wire::epochs::RECOVERY_STEP;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    Fence, GetCopiesResponse, ReassignPartition, RecoverGroupRequest, UploadsContinuation,
};
use highwater_wire::v1::{self, UploadsChoice};

use self::conflicts::Conflict;
use self::copies::FoundCopies;
use self::leaders::Need;
use self::salvage::SalvagePlan;
use self::uploads::plan::{RecoveryPlan, SurvivingCopy};
use self::uploads::{Uploads, describe_plan};
use self::voters::Voters;
use super::metadata::Metadata;
use super::node::Node;
use super::out_of_service::OutOfService;
use super::placement::arriving;
use super::placement::desired_replicas;
use super::proposals::commands::command;
use super::settings::partition_settings::partition_settings;
use super::view::PartitionView;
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

/// What a recovery starts from.
struct Situation {
    lost: LostGroup,
    found: FoundCopies,
    voters: Voters,
    uploads: Uploads,
    conflict: Option<Conflict>,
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
        // A listing needs the claim too, or it would show the middle of another recovery.
        let _claim = self.claim_recovery(self.resolve_lost_group(topic, partition)?.group).await?;
        // The previous holder may have changed the assignment.
        let lost = self.resolve_lost_group(topic, partition)?;
        let (found, uploads) =
            futures::join!(FoundCopies::find(self, &lost), self.find_uploads(lost.group));
        let conflict = Conflict::find(self, &lost, &found).await;
        let voters = Voters::of(self, &lost, &found);
        let mut situation = Situation { lost, found, voters, uploads, conflict };
        let mut plans = situation.plan(self, choice).await;
        let Situation { lost, found, voters, conflict, .. } = &situation;
        let need = match conflict {
            None => leaders::find_need(self, lost, found, voters).await,
            Some(_) => Ok(Need::Lost),
        };
        if let Ok(Need::Misassigned(_)) = need {
            let warning = "may lose what is published while it runs, so stop the producers first";
            plans.values_mut().for_each(|plan| plan.warnings.push(warning.to_owned()));
        }
        let rejection = need.as_ref().err().cloned();
        if from != 0 {
            let need = need.map_err(recovery_error)?;
            let plan = plans.get(&from).ok_or_else(|| {
                recovery_error(format!("node {from} has no readable copy of the group's log"))
            })?;
            self.execute_recovery(&situation, &need, from, plan).await?;
        }
        Ok(situation.describe(&plans, rejection))
    }

    async fn execute_recovery(
        &self,
        Situation { lost, found, uploads, conflict, .. }: &Situation,
        need: &Need,
        from: NodeId,
        plan: &RecoveryPlan,
    ) -> Result<(), BrokerError> {
        let copies = &found.replicas.copies;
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
        let kept = conflict.as_ref().filter(|conflict| conflict.keeps_members(lost, from, plan));
        let replica_id = match &lost.partition {
            Some(_) if kept.is_some() => 0,
            Some(partition) => self.assign_new_replicas(partition, need, from).await?,
            None => self.check_versions_for_recovery().map(|()| 0)?,
        };
        let epochs = copies.iter().map(|copy| copy.leader_epoch);
        let highest = epochs.fold(uploads.highest_epoch(), u64::max);
        let known = self.shared_view().leaders.get(&lost.group).map_or(0, |(_, epoch)| *epoch);
        // The chosen copy may be older than an earlier recovery.
        let recorded = self.metadata().log_history.recovery_epoch(lost.group);
        let fenced = self.inner.fences.get(lost.group).leader_epoch;
        let leader_epoch = highest.max(known).max(recorded).max(fenced) + RECOVERY_STEP;
        // Committed offsets are rewound to there.
        debug_assert!(plan.unchanged_to <= plan.end_offset, "{plan:?}");
        debug_assert!(kept.is_none() || plan.salvage.is_none(), "a damaged copy cannot serve");
        if lost.partition.is_some() {
            let gaps = plan.salvage.as_ref().map(SalvagePlan::gaps).unwrap_or_default();
            self.record_recovery(lost.group, leader_epoch, plan.unchanged_to, gaps).await?;
        }
        let request = RecoverGroupRequest {
            group_id: lost.group,
            replica_id,
            leader_epoch,
            uploads: plan.continuation,
            salvage_from: plan.salvage.as_ref().map(|salvage| salvage.remote_to),
            keeps_members: kept.is_some(),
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
        if from == self.id() {
            self.recover_here(&request).await?;
        } else {
            let address = self.other_nodes().get(&from).cloned().unwrap_or_default();
            let done = self.inner.deps.calls.recover_group(&address, request).await;
            done.map_err(|error| BrokerError::NotReady { why: error.to_string() })?;
        }
        if let Some(conflict) = kept {
            conflict.replace_quarantined(self, lost.group).await?;
        }
        Ok(())
    }

    fn resolve_lost_group(&self, topic: &str, partition: u32) -> Result<LostGroup, BrokerError> {
        if self.inner.membership.cluster_id().is_empty() {
            // This node knows no others, so it would report that no copy is left.
            return Err(BrokerError::NotReady { why: self.inner.membership.waiting_reason() });
        }
        let all_nodes = || self.other_nodes().into_keys().chain([self.id()]).collect();
        if topic.is_empty() {
            return Ok(LostGroup { group: METADATA_GROUP, holders: all_nodes(), partition: None });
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
        Ok(LostGroup {
            group: partition_view.group,
            holders: match self.metadata().may_lack_move(partition_view) {
                true => all_nodes(),
                false => partition_view.holders(),
            },
            partition: Some(partition_view.clone()),
        })
    }

    /// Returns the other nodes that may be recovering `group`. Nodes without metadata send no
    /// heartbeats, so for that group they need not count as alive.
    fn recovery_peers(&self, group: GroupId) -> BTreeMap<NodeId, String> {
        let nodes = self.other_nodes().into_iter();
        nodes.filter(|(id, _)| group == METADATA_GROUP || self.is_alive(*id)).collect()
    }

    /// Lists this node's copies of a Raft group's log.
    pub async fn copies_here(&self, group: GroupId) -> Vec<v1::ReplicaCopy> {
        self.get_copies(group).await.copies
    }

    /// Handles `NodeService.GetCopies`.
    #[doc(hidden)]
    pub async fn get_copies(&self, group: GroupId) -> GetCopiesResponse {
        let runs = &self.inner.runs;
        if group != METADATA_GROUP
            && (runs.has_gone_back() || runs.is_restored() || !copies::shares_metadata(self).await)
        {
            return GetCopiesResponse { awaits_replacement: true, ..GetCopiesResponse::default() };
        }
        let node = self.clone();
        self.run_blocking(move || copies::describe(&node, group)).await.unwrap_or_else(|error| {
            // An empty list would mean that this node has no copy.
            let damage = error.to_string();
            let copy = v1::ReplicaCopy { node_id: self.id(), damage, ..Default::default() };
            GetCopiesResponse { copies: vec![copy], ..GetCopiesResponse::default() }
        })
    }

    /// Assigns new replica ids on live nodes, `from` first, and returns the id on `from`. An
    /// interruption after this step is safe: a node replaces a replica only when the group has a
    /// quorum without it, so the old replicas stay, and resume once they form a majority.
    async fn assign_new_replicas(
        &self,
        partition: &PartitionView,
        need: &Need,
        from: NodeId,
    ) -> Result<ReplicaId, BrokerError> {
        let group = partition.group;
        let metadata = self.metadata();
        let alive: Vec<NodeId> = metadata
            .active_nodes()
            .map(|node| node.id)
            .filter(|node| self.is_alive(*node))
            .collect();
        let members = match need {
            Need::Lost => &[][..],
            Need::Misassigned(members) => members,
        };
        let holders = members.iter().copied().chain(partition.target_nodes()).chain(alive.clone());
        let replicas_min = metadata.replicas_min(partition, self.inner.default_replicas);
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
        let _claim = self.inner.recovery_claims.share(group);
        if request.keeps_members {
            return conflicts::raise_epoch(self, group, request.leader_epoch).await;
        }
        let first_replica_id = match group {
            METADATA_GROUP => {
                // Check again, because a coordinating node on an older version skips this check.
                self.check_versions_for_recovery()?;
                self.next_id_floor()
            }
            _ => request.replica_id,
        };
        let fence = Fence { group_id: group, first_replica_id, leader_epoch: request.leader_epoch };
        leaders::check_is_latest(self, fence)?;
        // Chosen now, because after a pause of this node, none would count as alive.
        let peers = self.recovery_peers(group);
        let continuation = match request.uploads {
            Some(uploads) => Some(self.continuation(group, uploads).await?),
            None => None,
        };
        let replicas = &self.inner.replicas;
        let lock = replicas.lock(group).await;
        // Assigning the new replica has cleared the failure of a directory that is gone.
        let gone = || self.engine().lacks_directory(group).then(|| "its directory is gone".into());
        let salvage = replicas.lasting_failure(group).or_else(gone).zip(request.salvage_from);
        let why = "its group is being recovered".to_owned();
        let quarantine = Quarantine { why, is_damage: false };
        let out = OutOfService { quarantine, is_transient: false, repair: "running".to_owned() };
        replicas.mark_out_of_service(group, out);
        let outcome = self.become_sole_member(fence, salvage.clone(), continuation).await;
        replicas.clear_out_of_service(group);
        if let Some((why, _)) = salvage.filter(|_| outcome.is_err()) {
            // The copy is still damaged, and the command can be repeated.
            let quarantine = Quarantine { why, is_damage: true };
            let out = OutOfService { quarantine, is_transient: false, repair: String::new() };
            replicas.mark_out_of_service(group, out);
        }
        drop(lock);
        outcome.map_err(|error| BrokerError::Internal(error.to_string()))?;
        if group == METADATA_GROUP {
            self.finish_metadata_recovery().await?;
        }
        leaders::confirm_recovery(self, fence, peers.into_values()).await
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
        &self,
        fence: Fence,
        salvage: Option<(String, u64)>,
        continuation: Option<Continuation>,
    ) -> Result<(), ReplicaError> {
        let Fence { group_id: group, first_replica_id, leader_epoch } = fence;
        let node = self.clone();
        // A salvage may take long or fail, and a fence would have the damaged replica set aside.
        if salvage.is_none() {
            self.raise_fence(fence).await?;
        }
        self.engine().take_out_of_service(group).await;
        let best = self.run_blocking(move || best_copy(&node, group, salvage)).await?;
        self.raise_fence(fence).await?;
        let member = (first_replica_id, leader_epoch);
        self.engine().recover_as_sole_member(group, &best, member, continuation).await?;
        let node = self.clone();
        self.run_blocking(move || node.reopen(group)).await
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

impl Situation {
    /// Returns what a recovery from each node with a usable copy would do.
    async fn plan(&mut self, node: &Node, choice: UploadsChoice) -> BTreeMap<NodeId, RecoveryPlan> {
        let Self { lost, found, voters, uploads, conflict } = self;
        let candidates = found.candidates();
        // Only objects that would replace local records, or continue them, decide anything.
        let stored_to = uploads.end_offset();
        let needed = candidates.iter().map(|(copy, history)| {
            let is_behind = copy.end_offset.unsigned_abs() < stored_to;
            let wanted =
                history.salvage.as_ref().map(|it| salvage::wanted_from_store(it, stored_to));
            let replaces_all = is_behind || history.store_conflict_offset.is_some();
            history.local_start_offset..if replaces_all { stored_to } else { wanted.unwrap_or(0) }
        });
        let needed = needed.filter(|offsets| !offsets.is_empty());
        let unverified = match needed.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)) {
            Some(offsets) => uploads.verify(offsets).await,
            None => None,
        };
        let complete_from = voters.complete_from(&candidates);
        let mut plans = BTreeMap::new();
        for (copy, history) in candidates {
            let (leader_epoch, end_offset) = (copy.leader_epoch, copy.end_offset.unsigned_abs());
            let surviving = SurvivingCopy { leader_epoch, end_offset, history };
            let mut plan = node.plan_recovery(lost.group, uploads, &surviving, choice).await;
            let history = &surviving.history;
            // A conflict has its own description of what each side loses.
            let may_lack_tail = conflict.is_none()
                && complete_from.is_none_or(|it| (leader_epoch, copy.last_index) < it);
            let mut survey = history.salvage.clone();
            survey.iter_mut().for_each(|it| it.lacks_tail |= may_lack_tail);
            match (&survey, &lost.partition) {
                (Some(survey), Some(_)) => {
                    // An abandoned history does not have this copy's records.
                    let is_same = plan.warnings.is_empty();
                    let stored_to =
                        if is_same { uploads.intact_to(history.local_start_offset) } else { 0 };
                    salvage::amend_partition(&mut plan, survey, stored_to);
                }
                (Some(survey), None) => salvage::amend_metadata(&mut plan, survey),
                (None, Some(_)) if may_lack_tail => plan.warn_of_lost_tail(),
                (None, _) => {}
            }
            let given_up = node.metadata().log_history.truncated_since(lost.group, leader_epoch);
            if let Some(offset) =
                given_up.filter(|it| *it < end_offset && plan.continuation.is_none())
            {
                plan.unchanged_to = plan.unchanged_to.min(offset);
                plan.warnings.push(format!(
                    "brings back the events from offset {offset} on that an earlier recovery gave up"
                ));
            }
            let remote_to = plan.salvage.as_ref().map_or(0, |salvage| salvage.remote_to);
            let relies_on = |it: &&Range<u64>| plan.continuation.is_some() || it.start < remote_to;
            if let Some(offsets) = unverified.as_ref().filter(relies_on) {
                let (first, last) = (offsets.start, offsets.end - 1);
                plan.warnings
                    .push(format!("has not verified the objects of offsets {first} to {last}"));
            }
            let arriving = lost.partition.iter().flat_map(arriving);
            for dead in arriving.filter(|it| !node.is_alive(*it)) {
                plan.warnings.push(format!("ends the move to node {dead}, which is down"));
            }
            let is_empty = copy.last_index == 0 || (history.salvage.is_some() && end_offset == 0);
            if is_empty && lost.partition.is_some() {
                let silent = &found.replicas.silent_node_ids;
                plan.obstacle = empty_copy_obstacle(&node.metadata(), silent).or(plan.obstacle);
            }
            conflict.iter().for_each(|it| it.amend(&mut plan, copy.node_id, lost, found));
            plans.insert(copy.node_id, plan);
        }
        plans
    }

    fn describe(
        self,
        plans: &BTreeMap<NodeId, RecoveryPlan>,
        rejection: Option<String>,
    ) -> v1::RecoveryServiceRecoverResponse {
        let mut response = v1::RecoveryServiceRecoverResponse::default();
        response.rejection = rejection.unwrap_or_default();
        self.uploads.describe(&mut response);
        for (node, plan) in plans {
            let mut described = describe_plan(*node, plan);
            if let Some(conflict) = &self.conflict {
                described.conflict_offset =
                    conflict.offset.or(conflict.store_offset).map(u64::cast_signed);
                described.is_serving = conflict.serving == Some(*node);
            }
            if self.lost.partition.is_some() || self.conflict.is_some() || described.is_salvage {
                response.plans.push(described);
            }
        }
        response.replicas = Some(self.found.replicas);
        response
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
