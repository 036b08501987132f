//! Automatically replaces a local replica that `repair` has given up on.
//!
//! Replacement is rate-limited, and requested only when it is safe. The old replica is set aside,
//! never deleted.

use highwater_wire::internal::{JoinClusterRequest, JoinClusterResponse};

use super::Repairs;
use crate::cluster::metadata::Metadata;
use crate::cluster::{GroupId, METADATA_GROUP, ReplicaId};

impl Repairs<'_> {
    /// Requests a replacement for the local replica. The error describes what blocks the
    /// replacement.
    pub(crate) async fn replace_local_replica(self, group: GroupId) -> Result<(), String> {
        if !self.node.inner.config.replace_damaged {
            return Err("run 'broker-cli cluster replace-replica' to replace it".to_owned());
        }
        let metadata = self.node.metadata();
        let Some((topic, number, partition)) = metadata.topics.locate(group) else {
            return Err("the replica's partition is not in this node's metadata".to_owned());
        };
        if !partition.target.is_empty() {
            return Err("the partition is being reassigned".to_owned());
        }
        // Without a quorum of the others no change could commit, and the local data might be the
        // last copy.
        self.node.members().check_quorum_without(group, &[self.node.id()]).await?;
        self.node.inner.replicas.check_replacement_interval(group)?;
        let topic = &topic.name;
        let requested = self
            .node
            .placement()
            .reassign_partition(topic, number, Vec::new(), vec![self.node.id()])
            .await;
        requested.map_err(|error| error.to_string())?;
        self.node.inner.replicas.record_replacement(group);
        tracing::warn!(group, topic, number, "replacing a replica that cannot be repaired");
        Ok(())
    }

    /// Replaces this node's metadata replica. The error describes what blocks the replacement.
    ///
    /// This is safe because the other nodes commit the replacement: a majority without the lost
    /// replica holds every committed entry, and the new replica has neither voted nor acknowledged
    /// anything.
    pub(crate) async fn replace_local_metadata_replica(self) -> Result<(), String> {
        // An earlier attempt may have set the old replica aside. If the directory was lost instead,
        // this fails, because the replica has been in service.
        if self.node.engine().lacks_directory(METADATA_GROUP)
            && self.install_new_metadata_replica().await.is_ok()
        {
            return Ok(());
        }
        if !self.is_replaced(METADATA_GROUP) {
            self.request_metadata_replica().await?;
        }
        self.install_new_metadata_replica().await
    }

    /// Requests a new metadata replica. Returns once the new replica id is committed and saved
    /// locally.
    async fn request_metadata_replica(self) -> Result<(), String> {
        if !self.node.inner.config.replace_damaged {
            return Err("cluster.replace_damaged is off: restart the node with it on".to_owned());
        }
        self.node.inner.replicas.check_replacement_interval(METADATA_GROUP)?;
        let lost = self.own_metadata_replica().ok_or("the id of the lost replica is unknown")?;
        self.save_metadata_replica(self.request_successor_of(lost).await?, lost).await
    }

    /// Returns this node's metadata replica, after the cluster has replaced `lost` now or earlier.
    async fn request_successor_of(self, lost: ReplicaId) -> Result<JoinClusterResponse, String> {
        let mut own = self.node.inner.membership.bootstrapper.own.clone();
        own.node_id = self.node.id();
        let cluster_id = self.node.inner.membership.cluster_id();
        let others = self.node.other_nodes();
        if others.is_empty() {
            return Err("no other node has a copy".to_owned());
        }
        let is_newer = |it: &JoinClusterResponse| {
            it.cluster_id == cluster_id
                && it.node_id == own.node_id
                && it.metadata_replica_id > lost
        };
        let mut errors = Vec::new();
        for (node, address) in others {
            let node_image = Some(own.clone());
            let request =
                JoinClusterRequest { node: node_image, replaces_metadata_replica_id: lost };
            match self.node.inner.deps.calls.join_cluster(&address, request).await {
                Ok(joined) if is_newer(&joined) => return Ok(joined),
                Ok(_) => errors.push(format!("node {node} has assigned no newer replica")),
                Err(error) => errors.push(format!("node {node}: {error}")),
            }
        }
        Err(errors.join("; "))
    }

    pub(crate) async fn save_metadata_replica(
        self,
        mut joined: JoinClusterResponse,
        lost: ReplicaId,
    ) -> Result<(), String> {
        if self.node.inner.runs.may_have_gone_back() {
            // A later copy of this directory may have voted as that replica.
            joined = self.request_successor_of(joined.metadata_replica_id).await?;
        }
        let new = joined.metadata_replica_id;
        let node = self.node.clone();
        let saved = self.node.run_blocking(move || node.inner.membership.joined.save(joined)).await;
        saved.map_err(|error| error.to_string())?;
        self.node.inner.replicas.record_replacement(METADATA_GROUP);
        tracing::warn!(lost, new, "replacing an unrepairable or obsolete metadata replica");
        Ok(())
    }

    /// Sets the old metadata replica aside, and opens the one most recently assigned to this node.
    /// The caller holds the directory's lock.
    pub(crate) async fn install_new_metadata_replica(self) -> Result<(), String> {
        let has_directory = !self.node.engine().lacks_directory(METADATA_GROUP);
        if has_directory && !self.is_replaced(METADATA_GROUP) {
            // It would start again under its ID, without what it has voted for and acknowledged.
            return Err("no newer replica is assigned to this node".into());
        }
        // The new replica starts behind the old one, so the node is no longer caught up.
        self.node.inner.membership.set_registered(false);
        if has_directory {
            let to = self.node.engine().set_aside(METADATA_GROUP).await;
            let to = to.map_err(|error| error.to_string())?;
            tracing::warn!(to = %to.display(), "set aside the old metadata replica");
        }
        let node = self.node.clone();
        let opened = self.node.run_blocking(move || node.open_metadata()).await;
        opened.map_err(|error| error.to_string())?;
        self.node.inner.replicas.clear_out_of_service(METADATA_GROUP);
        Ok(())
    }

    /// Returns the id of the metadata replica most recently assigned to this node.
    fn own_metadata_replica(self) -> Option<ReplicaId> {
        if let Some(joined) = self.node.inner.membership.joined.metadata_replica() {
            return Some(joined.replica);
        }
        let founding = self.node.inner.membership.bootstrapper.promises.get()?;
        let (voters, learners) = Metadata::initial_metadata_members(&founding);
        let mut members = voters.into_iter().chain(learners);
        members.find(|(_, node)| *node == self.node.id()).map(|(replica, _)| replica)
    }
}
