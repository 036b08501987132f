//! The recovery steps that are specific to the metadata group.
//!
//! The source (the node whose copy was chosen) raises the fence, becomes the only member, and
//! commits `RecoverMetadata` before any other command. After a crash, it repeats that commit. Every
//! other node then replaces its replica with the one that `RecoverMetadata` assigned to it.

use std::sync::Arc;

use highwater_storage::Identity;
use highwater_wire::feature_level;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{JoinClusterResponse, RecoverMetadata};

use super::{Recovery, internal, recovery_error};
use crate::cluster::peer::PeerState;
use crate::cluster::proposals::commands::command;
use crate::cluster::view::authorization_marker;
use crate::cluster::{METADATA_GROUP, ReplicaId};
use crate::error::BrokerError;

impl Recovery<'_> {
    /// Fails if any running node is too old to support the recovery.
    pub(super) fn check_versions_for_recovery(self) -> Result<(), BrokerError> {
        let alive = self.node.other_nodes().into_keys().filter(|node| self.node.is_alive(*node));
        let levels = alive.map(|node| (node, self.node.inner.peers.level(node)));
        let mut levels = levels.chain([(self.node.id(), self.node.inner.deps.feature_level)]);
        let needed = feature_level::PAUSED_CLEANUP;
        let Some((too_old, _)) = levels.find(|(_, level)| *level < needed) else { return Ok(()) };
        Err(recovery_error(format!(
            "recovering the metadata needs feature level {needed}, and node {too_old} runs an older \
             version; upgrade or stop it first"
        )))
    }

    /// Returns the lower bound for ids issued after a recovery. That value is also this node's new
    /// metadata replica id.
    pub(super) fn next_id_floor(self) -> ReplicaId {
        let earlier = self.node.inner.fences.get(METADATA_GROUP).first_replica_id;
        self.node.metadata().next_id_floor(earlier, self.node.inner.deps.clock.wall_ms())
    }

    /// Takes the next step that a recovery of the metadata group requires of this node, if any.
    pub(in crate::cluster) async fn catch_up_with_recovery(self) {
        let outcome = match self.has_unfinished_recovery() {
            true => self.finish_metadata_recovery().await.map_err(|error| error.to_string()),
            false => self.follow_recovered_metadata().await,
        };
        if let Err(error) = outcome {
            tracing::warn!(%error, "cannot switch to the recovered metadata yet; retrying");
        }
    }

    /// Whether this node is the source of a recovery whose command it has not applied.
    fn has_unfinished_recovery(self) -> bool {
        let id_floor = self.node.inner.fences.get(METADATA_GROUP).first_replica_id;
        let own = self.node.replica(METADATA_GROUP).map(|replica| replica.replica_id());
        self.node.has_abandoned_metadata() && own == Some(id_floor)
    }

    /// Commits the command that ends a recovery. Safe to repeat.
    pub(super) async fn finish_metadata_recovery(self) -> Result<(), BrokerError> {
        let id_floor = self.node.inner.fences.get(METADATA_GROUP).first_replica_id;
        let metadata = self.node.metadata();
        let nodes = self.node.inner.addresses.nodes(&metadata);
        let highest_node_id = nodes.keys().copied().max().unwrap_or(0);
        // Save the replica id: the node needs it to request a replacement if the replica is
        // corrupted.
        let joined = JoinClusterResponse {
            cluster_id: self.node.inner.membership.cluster_id(),
            node_id: self.node.id(),
            metadata_replica_id: id_floor,
            feature_level: self.node.feature_level(),
            nodes: nodes.into_iter().map(|(_, node)| node).collect(),
            metadata_index: metadata.applied_index,
        };
        let inner = Arc::clone(&self.node.inner);
        let saved = self.node.run_blocking(move || {
            inner.membership.joined.save(joined)?;
            authorization_marker::exists(&*inner.deps.disk, &inner.config.data_dir)
        });
        let keeps_authorization = saved.await.map_err(internal)?;
        let recover = RecoverMetadata {
            node_id: self.node.id(),
            id_floor,
            highest_node_id,
            pauses_cleanup: true,
            keeps_authorization,
        };
        self.node.propose_command(command(Command::RecoverMetadata(recover))).await.map(drop)
    }

    /// Replaces this node's metadata replica if a recovery elsewhere has assigned it a newer one.
    async fn follow_recovered_metadata(self) -> Result<(), String> {
        let own = self.node.engine().replica_of(METADATA_GROUP).ok().flatten().unwrap_or(0);
        let id_floor = self.node.inner.fences.get(METADATA_GROUP).first_replica_id;
        if id_floor > 0 && own >= id_floor && self.node.metadata_leader() != 0 {
            return Ok(());
        }
        self.adopt_assigned_metadata_replica().await
    }

    /// Replaces this node's metadata replica if the cluster has assigned it a newer one, as it does
    /// after a recovery, and when a replaced node returns.
    pub(in crate::cluster) async fn adopt_assigned_metadata_replica(self) -> Result<(), String> {
        // If the replica is too corrupt to read its id, `repair` replaces it.
        let Ok(Some(own)) = self.node.engine().replica_of(METADATA_GROUP) else { return Ok(()) };
        let responses =
            self.node.fencing().fetch_peer_states(self.node.other_nodes().into_values()).await;
        let assigned = responses.into_iter().filter_map(|response| self.assigned_replica(response));
        let newest =
            assigned.max_by_key(|joined| (joined.metadata_replica_id, joined.metadata_index));
        let is_usable = |joined: &JoinClusterResponse| {
            joined.metadata_replica_id > own
                && !self.node.inner.fences.is_fenced(METADATA_GROUP, joined.metadata_replica_id)
        };
        let Some(joined) = newest.filter(is_usable) else { return Ok(()) };
        // A repair or recovery has locked the directory. The next round retries.
        let Some(_lock) = self.node.inner.replicas.try_lock(METADATA_GROUP) else { return Ok(()) };
        match self.node.engine().replica_of(METADATA_GROUP) {
            Ok(Some(replica)) if replica == own => {
                self.replace_abandoned_replica(joined, own).await
            }
            // A repair has replaced it since it was read.
            Ok(_) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Returns the metadata replica that the responding node's metadata assigns to this node.
    fn assigned_replica(self, response: PeerState) -> Option<JoinClusterResponse> {
        let Identity { cluster_id, incarnation, .. } = self.node.inner.membership.identity();
        let mut nodes = response.nodes.iter();
        let own =
            nodes.find(|node| node.id == self.node.id() && node.incarnation == incarnation)?;
        Some(JoinClusterResponse {
            cluster_id,
            node_id: self.node.id(),
            metadata_replica_id: own.metadata_replica_id,
            feature_level: self.node.feature_level(),
            nodes: response.nodes,
            metadata_index: response.metadata_index,
        })
    }

    async fn replace_abandoned_replica(
        self,
        joined: JoinClusterResponse,
        abandoned: ReplicaId,
    ) -> Result<(), String> {
        // Remember removed replicas, because the recovered metadata may predate their removal.
        // Recreating one empty could give its partition a second leader.
        let metadata = self.node.metadata();
        let removed = metadata.topics.partitions().flat_map(|partition| &partition.removed);
        self.node.inner.fences.record_removed(removed.copied());
        self.node.fencing().save_fences().await.map_err(|error| error.to_string())?;
        self.node.repairs().save_metadata_replica(joined, abandoned).await?;
        self.node.repairs().install_new_metadata_replica().await
    }
}
