//! Plans and ends a conflict: between replicas (ADR 130), or with the object store (ADR 102).
//!
//! If the chosen side has a majority, the group keeps its members and keeps serving. It only raises
//! its leader epoch as a recovery does, and replaces the replicas that differ.

use std::time::Duration;

use highwater_wire::v1::ReplicaCopy;

use super::copies::FoundCopies;
use super::salvage::METADATA_LOSSES;
use super::uploads::plan::{RecoveryPlan, describe_events};
use super::{LostGroup, recovery_error};
use crate::cluster::node::Node;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId};
use crate::error::BrokerError;

/// How long a group may take to elect a leader in its new epoch.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// A conflict that some copy has reported.
pub(super) struct Conflict {
    /// The first offset at which the replicas may differ, unless only the store does.
    pub(super) offset: Option<u64>,
    /// The first offset at which the store may differ, if it does.
    pub(super) store_offset: Option<u64>,
    /// The nodes whose replicas are quarantined for it.
    pub(super) quarantined: Vec<NodeId>,
    /// The leader's node, if a majority still serves.
    pub(super) serving: Option<NodeId>,
}

impl Conflict {
    /// Returns the conflict that the copies report, as if no side served.
    pub(super) fn among(found: &FoundCopies) -> Option<Self> {
        let offsets =
            found.histories.iter().filter_map(|(id, it)| Some((*id, it.conflict_offset?)));
        let (quarantined, offsets): (Vec<NodeId>, Vec<u64>) = offsets.unzip();
        let store_offset = found.histories.values().find_map(|it| it.store_conflict_offset);
        let conflict =
            Self { offset: offsets.into_iter().min(), store_offset, quarantined, serving: None };
        conflict.first_offset().map(|_| conflict)
    }

    pub(super) async fn find(node: &Node, lost: &LostGroup, found: &FoundCopies) -> Option<Self> {
        let conflict = Self::among(found)?;
        let has_majority =
            node.members().check_quorum_without(lost.group, &conflict.quarantined).await.is_ok();
        let leader = match lost.group {
            METADATA_GROUP => Some(node.metadata_leader()),
            group => node.shared_view().leaders.get(&group).map(|(leader, _)| *leader),
        };
        Some(Self { serving: leader.filter(|_| has_majority), ..conflict })
    }

    pub(super) fn first_offset(&self) -> Option<u64> {
        self.offset.or(self.store_offset)
    }

    /// Whether the replicas on two nodes are on different sides.
    pub(super) fn are_opposed(&self, one: NodeId, other: NodeId) -> bool {
        self.quarantined.contains(&one) != self.quarantined.contains(&other)
    }

    /// Adds to the plan for a recovery from `from` what the other side loses.
    pub(super) fn amend(
        &self,
        plan: &mut RecoveryPlan,
        from: NodeId,
        is_metadata: bool,
        found: &FoundCopies,
    ) {
        let is_quarantined = self.quarantined.contains(&from);
        if let Some(leader) = self.serving.filter(|leader| *leader != from && !is_quarantined) {
            // A follower may lack what the leader has acknowledged.
            plan.obstacle = Some(format!("node {leader} leads this side; recover from that node"));
        }
        let Some(offset) = self.offset else { return };
        plan.unchanged_to = plan.unchanged_to.min(offset);
        let candidates = found.candidates();
        let others = candidates.iter().map(|(copy, _)| *copy).filter(|it| it.node_id != from);
        // A copy that is out of service for another reason may be on either side.
        let is_out = candidates.iter().any(|(it, _)| it.node_id == from && it.is_set_aside);
        let is_unknown = is_out && !is_quarantined;
        // A replica is quarantined for differing from the latest leader.
        let epoch = |copy: &ReplicaCopy| is_out.then_some(copy.leader_epoch);
        let rank = |it: &&ReplicaCopy| (!it.is_set_aside, epoch(it), it.end_offset, it.last_index);
        let opposed = others.clone().filter(|it| is_unknown || self.are_opposed(from, it.node_id));
        let Some(other) = opposed.max_by_key(rank) else { return };
        let (node, offsets) = (other.node_id, offset..other.end_offset.unsigned_abs());
        plan.warnings.push(if is_metadata {
            format!("sets aside the conflicting changes on node {node}: {METADATA_LOSSES}")
        } else if offsets.is_empty() {
            format!("replaces the conflicting replica on node {node}, which has no other events")
        } else {
            format!("sets aside the conflicting {} on node {node}", describe_events(offsets))
        });
        // Only a leader compares replicas, so without one, the rest have not been compared.
        let is_uncompared = |id| self.serving.is_none() && !self.quarantined.contains(&id);
        let rest = others.map(|it| it.node_id).filter(|id| *id != node);
        let unknown = rest.filter(|id| is_unknown || is_uncompared(*id));
        let warn = |id| format!("sets aside the copy on node {id}, which may be on either side");
        plan.warnings.extend(unknown.map(warn));
    }

    /// Replaces the replicas that differ. Their nodes set them aside.
    pub(super) async fn replace_quarantined(
        &self,
        node: &Node,
        group: GroupId,
    ) -> Result<(), BrokerError> {
        let metadata = node.metadata();
        match metadata.topics.locate(group).filter(|_| !self.quarantined.is_empty()) {
            Some((topic, partition, _)) => {
                let replaced = self.quarantined.clone();
                node.placement()
                    .reassign_partition(&topic.name, partition, Vec::new(), replaced)
                    .await
            }
            None => Ok(()),
        }
    }
}

/// Makes the local replica's group elect a leader in an epoch above `leader_epoch`.
pub(super) async fn raise_epoch(
    node: &Node,
    group: GroupId,
    leader_epoch: u64,
) -> Result<(), BrokerError> {
    let replica =
        node.replica(group).ok_or_else(|| recovery_error("the replica has moved".into()))?;
    tokio::time::timeout(ELECTION_TIMEOUT, replica.raise_epoch(leader_epoch)).await.map_err(|_| {
        BrokerError::NotReady { why: "the partition has not elected a leader yet".into() }
    })
}
