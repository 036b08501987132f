//! Joins a node with an empty data directory to an existing cluster, and detects when a member has
//! been removed.
//!
//! A joining node persists the join response, then its identity, then an empty metadata replica,
//! which a snapshot fills. The metadata group decides whether a node may join.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use highwater_storage::StorageError;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    FoundingMember, JoinClusterRequest, JoinClusterResponse, JoinNode, ReplaceMetadataReplica,
};

use super::ClusterMembers;
use crate::cluster::metadata::removed_message;
use crate::cluster::node::Node;
use crate::cluster::peer::PeerError;
use crate::cluster::proposals::commands::command;
use crate::cluster::{METADATA_GROUP, NodeId};
use crate::error::{BrokerError, Reason};

/// Interval between checks that the metadata leader is still in contact with this node.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

const REPLACED_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long a member waits for the metadata group to decide on a join request. It is shorter than
/// the call's timeout, so that the joining node receives the reason for the delay.
const DECISION_TIMEOUT: Duration = Duration::from_secs(4);

/// The Raft groups that are checked at once before an empty directory is admitted.
const CONCURRENT_CHECKS_MAX: usize = 64;

/// Does what `cluster add-node` does, if the old directory of `joining` has been missing for
/// `cluster.replace_after_ms`, and no Raft group needs it.
async fn admit_if_expendable(node: &Node, joining: &FoundingMember) -> Result<(), BrokerError> {
    let (id, state) = (joining.node_id, node.cluster_state());
    let is_taken =
        state.metadata.nodes.get(&id).is_some_and(|known| {
            known.incarnation != joining.incarnation && !known.awaits_directory
        });
    if !is_taken || !state.has_given_up(id) {
        return Ok(());
    }
    let held =
        state.metadata.topics.partitions().filter(|partition| partition.assigned_to(id).is_some());
    let groups = Vec::from_iter(held.map(|partition| partition.group).chain([METADATA_GROUP]));
    let check = |group| async move { node.members().check_quorum_without(group, &[id]).await };
    match stream::iter(groups).map(Ok).try_for_each_concurrent(CONCURRENT_CHECKS_MAX, check).await {
        Ok(()) => node.members().add_node(id).await,
        // The join is then rejected, and names `cluster add-node`.
        Err(_) => Ok(()),
    }
}

impl ClusterMembers<'_> {
    /// Sends a join request to each member in turn, and becomes a member. The error is
    /// human-readable, and the caller should retry.
    pub(crate) async fn join(self, members: &[String], cluster_id: &str) -> Result<(), String> {
        let own = self.node.inner.membership.bootstrapper.own.clone();
        let joined = match self.request_join(members, cluster_id, own.clone()).await {
            // The ID came from this node's position among the seeds, which it may be unable to change.
            Err(why)
                if self.node.inner.config.node_id.is_none()
                    && why.contains(&removed_message(own.node_id)) =>
            {
                self.request_join(members, cluster_id, FoundingMember { node_id: 0, ..own }).await
            }
            response => response,
        };
        self.complete_join(joined?).await
    }

    async fn request_join(
        self,
        members: &[String],
        cluster_id: &str,
        own: FoundingMember,
    ) -> Result<JoinClusterResponse, String> {
        let requested = own.node_id;
        let request = JoinClusterRequest { node: Some(own), replaces_metadata_replica_id: 0 };
        let mut errors: Vec<String> = Vec::new();
        for member in members {
            match self.node.inner.deps.calls.join_cluster(member, request.clone()).await {
                Ok(joined) => {
                    let is_usable = joined.cluster_id == cluster_id
                        && joined.metadata_replica_id != 0
                        && joined.node_id != 0
                        && (requested == 0 || requested == joined.node_id);
                    return match is_usable {
                        true => Ok(joined),
                        false => {
                            Err(format!("{member} accepted the join, but its response is invalid"))
                        }
                    };
                }
                Err(error) => {
                    errors.push(error.to_string());
                    // The metadata group rejected the request, so other members would too.
                    if matches!(error, PeerError::Refused { reason: Reason::InvalidArgument, .. }) {
                        break;
                    }
                }
            }
        }
        Err(format!(
            "the seeds belong to cluster {cluster_id}, and this data directory is empty: {}",
            errors.join("; ")
        ))
    }

    async fn complete_join(self, joined: JoinClusterResponse) -> Result<(), String> {
        let node = self.node.clone();
        let done = self.node.run_blocking(move || node.members().persist_join(joined)).await;
        done.map_err(|error| format!("the cluster accepted the join, but {error}"))
    }

    fn persist_join(self, joined: JoinClusterResponse) -> Result<(), StorageError> {
        let (cluster_id, node_id) = (joined.cluster_id.clone(), joined.node_id);
        self.node.inner.membership.joined.save(joined)?;
        self.set_member(&cluster_id, node_id)?;
        tracing::info!(cluster = cluster_id, node = node_id, "joined the cluster");
        self.node.open_metadata().map_err(|error| self.node.metadata_open_error(error))
    }

    /// Makes this node a member, before its first replica is created. Returns false if it already
    /// is one.
    pub(crate) fn set_member(self, cluster_id: &str, id: NodeId) -> Result<bool, StorageError> {
        self.node.inner.membership.set_member(cluster_id, id, || {
            self.node.engine().set_node(id);
            self.node.inner.leadership.set_own(id);
        })
    }

    /// Handles `NodeService.JoinCluster`.
    pub async fn join_cluster(
        self,
        request: JoinClusterRequest,
    ) -> Result<JoinClusterResponse, BrokerError> {
        self.node.shared_member_view()?;
        let node = request.node.unwrap_or_default();
        let incarnation = node.incarnation.clone();
        let requested = match request.replaces_metadata_replica_id {
            0 => {
                admit_if_expendable(self.node, &node).await?;
                Command::JoinNode(JoinNode { node: Some(node) })
            }
            replica_id => Command::ReplaceMetadataReplica(ReplaceMetadataReplica {
                node_id: node.node_id,
                incarnation: node.incarnation,
                replica_id,
            }),
        };
        let decision = self.node.propose_command(command(requested));
        tokio::time::timeout(DECISION_TIMEOUT, decision).await.map_err(|_| BrokerError::NotReady {
            why: "this member is up, but its metadata group cannot accept a node; a majority of the \
                  nodes must be up"
                .into(),
        })??;
        let metadata = self.node.metadata();
        let nodes = self.node.inner.addresses.nodes(&metadata);
        let joined = nodes.values().find(|node| node.incarnation == incarnation);
        let joined = joined.ok_or_else(|| BrokerError::NotReady {
            why: "the node was removed right after it joined".into(),
        })?;
        Ok(JoinClusterResponse {
            cluster_id: metadata.cluster_id.clone(),
            node_id: joined.id,
            metadata_replica_id: joined.metadata_replica_id,
            feature_level: metadata.feature_level,
            metadata_index: metadata.applied_index,
            nodes: nodes.into_iter().map(|(_, node)| node).collect(),
        })
    }

    /// Explains why a node is not a member, if it was replaced.
    pub fn replaced_message(self, node: NodeId) -> Option<String> {
        let metadata = self.node.metadata();
        metadata.replaced_nodes.contains_key(&node).then(|| metadata.non_member_message(node))
    }

    /// Waits until this node knows that it was replaced.
    pub(crate) async fn until_replaced(self) -> BrokerError {
        loop {
            tokio::time::sleep(REPLACED_POLL_INTERVAL).await;
            if self.node.was_replaced() {
                return BrokerError::NotReady { why: "the node was replaced".into() };
            }
        }
    }

    /// Runs until the metadata leader rejects this node as a member, then fails the node.
    /// Membership is checked only while there is no contact with the leader.
    pub(crate) async fn watch_membership(self) {
        let (peers, mut may_have_returned) = (&self.node.inner.peers, false);
        let mut listening_since = peers.listening_since();
        loop {
            let _ = tokio::time::timeout(
                CHECK_INTERVAL,
                self.node.inner.membership.unregistered.notified(),
            )
            .await;
            // After a pause of the process, buffered messages make the leader seem to be in contact.
            let before = std::mem::replace(&mut listening_since, peers.listening_since());
            let was_paused = before != listening_since;
            if !self.node.is_caught_up() {
                // The local metadata replica was replaced, or the directory has gone back.
                self.node.register().await;
            }
            if self.node.is_alive(self.node.metadata_leader()) && !was_paused {
                // A learner holds no election, so nothing else tells it that its replica is obsolete.
                if may_have_returned {
                    may_have_returned =
                        self.node.recovery().adopt_assigned_metadata_replica().await.is_err();
                }
                continue;
            }
            // If this node was replaced meanwhile, the command makes it a member again.
            may_have_returned = true;
            self.node.search(0).await;
            if let Some(outcome) =
                self.node.fetch_leader_rejection(&self.node.node_started_command()).await
            {
                return self.node.fail_rejected(&outcome);
            }
            if self.node.was_replaced() {
                // The next round repeats this.
                _ = self.node.recovery().adopt_assigned_metadata_replica().await;
            }
        }
    }
}
