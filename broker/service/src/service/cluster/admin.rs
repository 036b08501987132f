//! Administration of nodes and replicas.
//!
//! As in Kafka, ALTER on the cluster covers the placement of every topic.

use std::path::Path;

use highwater_wire::v1;

use super::ClusterService;
use crate::access::{Principal, Resource, Right};
use crate::cluster::SetAsideCopies;
use crate::error::BrokerError;
use crate::service::{NodeId, count};

/// This node's data directory.
pub struct LogDir<'a> {
    pub path: &'a Path,
    /// Bytes on disk, by topic and partition.
    pub sizes: Vec<(String, Vec<(i32, i64)>)>,
}

impl ClusterService {
    pub async fn reassign_partition(
        &self,
        principal: &Principal,
        request: v1::ReassignPartitionRequest,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let v1::ReassignPartitionRequest { topic, partition, node_ids, replace_node_ids } = request;
        node.placement().reassign_partition(&topic, partition, node_ids, replace_node_ids).await
    }

    pub async fn add_node(
        &self,
        principal: &Principal,
        node_id: NodeId,
    ) -> Result<(), BrokerError> {
        self.authorizer.authorize_on_cluster(principal).await?.members().add_node(node_id).await
    }

    pub async fn remove_node(
        &self,
        principal: &Principal,
        node_id: NodeId,
    ) -> Result<(), BrokerError> {
        self.authorizer.authorize_on_cluster(principal).await?.members().remove_node(node_id).await
    }

    /// Lists the replicas of a partition, or of the metadata if no topic is named, and recovers
    /// from one if a node is named.
    pub async fn recover(
        &self,
        principal: &Principal,
        request: v1::RecoverRequest,
    ) -> Result<v1::RecoverResponse, BrokerError> {
        let v1::RecoverRequest { topic, partition, from_node_id } = request;
        self.authorize_recovery(principal, &topic).await?;
        let choice = v1::UploadsChoice::Unspecified;
        let response = self.node.recovery().run(&topic, partition, from_node_id, choice).await?;
        response.replicas.ok_or(BrokerError::NotReady { why: response.rejection })
    }

    /// Does what [`Self::recover`] does, with a choice about uploaded events, which it describes.
    pub async fn recover_with(
        &self,
        principal: &Principal,
        request: v1::RecoveryServiceRecoverRequest,
    ) -> Result<v1::RecoveryServiceRecoverResponse, BrokerError> {
        let v1::RecoverRequest { topic, partition, from_node_id } =
            request.target.unwrap_or_default();
        self.authorize_recovery(principal, &topic).await?;
        let choice = v1::UploadsChoice::try_from(request.uploads).map_err(|error| {
            BrokerError::InvalidArgument { field: "uploads".to_owned(), why: error.to_string() }
        })?;
        let mut response =
            self.node.recovery().run(&topic, partition, from_node_id, choice).await?;
        if topic.is_empty() && from_node_id == 0 {
            match self.node.recovery().unknown_uploads().await {
                Ok(unknown) => response.unknown_uploads = unknown,
                Err(why) => response.store_error = why,
            }
        }
        Ok(response)
    }

    /// Lists the copies that no longer serve.
    pub async fn list_set_aside(
        &self,
        principal: &Principal,
        request: v1::ListSetAsideRequest,
    ) -> Result<v1::ListSetAsideResponse, BrokerError> {
        self.authorizer.authorize_on_cluster(principal).await?;
        self.authorizer.authorize(principal, Right::Admin, Resource::Cluster)?;
        Ok(SetAsideCopies(&self.node).list(request).await)
    }

    /// Deletes copies that were set aside, and returns how many.
    pub async fn delete_set_aside(
        &self,
        principal: &Principal,
        request: v1::DeleteSetAsideRequest,
    ) -> Result<u32, BrokerError> {
        self.authorizer.authorize_on_cluster(principal).await?;
        self.authorizer.authorize(principal, Right::Admin, Resource::Cluster)?;
        let node = request.node_id;
        let deleted = SetAsideCopies(&self.node).delete(request).await?;
        let change = format!("deleted {deleted} copies that node {node} had set aside");
        self.audit_cluster_change(principal, change);
        Ok(deleted)
    }

    /// Reads one of those copies. It may belong to any topic, or to none that still exists.
    pub async fn read_set_aside(
        &self,
        principal: &Principal,
        request: v1::ReadSetAsideRequest,
    ) -> Result<v1::ReadSetAsideResponse, BrokerError> {
        self.authorizer.authorize_on_cluster(principal).await?;
        self.authorizer.authorize(principal, Right::Admin, Resource::Cluster)?;
        SetAsideCopies(&self.node).read(request).await
    }

    async fn authorize_recovery(
        &self,
        principal: &Principal,
        topic: &str,
    ) -> Result<(), BrokerError> {
        if topic.is_empty() {
            // The metadata group has lost its majority, so nothing can confirm this node's view.
            self.authorizer.authorize(principal, Right::Admin, Resource::Cluster)?;
        } else {
            self.authorizer.authorize_on_cluster(principal).await?;
        }
        Ok(())
    }

    /// Plans the moves that would balance the cluster, and starts them if `execute` is set.
    pub async fn rebalance(
        &self,
        principal: &Principal,
        execute: bool,
    ) -> Result<v1::RebalanceResponse, BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let (moves, started) = node.placement().rebalance(execute).await?;
        if started > 0 {
            self.audit_cluster_change(principal, format!("moves started: {started}"));
        }
        let moves = moves.into_iter().map(|planned| v1::PlannedMove {
            topic: self.authorizer.reported_name(principal, &planned.topic),
            partition: planned.partition,
            from_node_ids: planned.from,
            to_node_ids: planned.to,
        });
        Ok(v1::RebalanceResponse { moves: moves.collect(), started: count(started) })
    }

    /// The sizes of all replicas on this node. As in Kafka, DESCRIBE on the cluster is enough to
    /// list every topic here; tools for capacity planning rely on that.
    pub fn log_dir(&self, principal: &Principal) -> Result<LogDir<'_>, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        Ok(LogDir {
            path: &self.config.node.data_dir,
            sizes: self.partitions.local_replica_sizes(),
        })
    }
}
