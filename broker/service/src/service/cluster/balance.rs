//! Shows and controls automatic balancing, and the maintenance of nodes.

use highwater_wire::quantity::format_duration;
use highwater_wire::v1;

use super::ClusterService;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::service::NodeId;

impl ClusterService {
    /// Reports what is moving and planned. Topics that the principal may not see are not named.
    pub async fn balance(
        &self,
        principal: &Principal,
    ) -> Result<v1::GetBalanceResponse, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        let report = self.node.placement().balance_report().await?;
        let name = |topic: &str| self.authorizer.reported_name(principal, topic);
        let mut response = report.response.clone();
        for planned in response.moves.iter_mut().filter_map(|progress| progress.planned.as_mut()) {
            planned.topic = name(&planned.topic);
        }
        response.obstacles =
            report.obstacles.iter().map(|obstacle| obstacle.reported(name).text()).collect();
        Ok(response)
    }

    pub async fn set_balance(&self, principal: &Principal, is_on: bool) -> Result<(), BrokerError> {
        self.authorizer
            .authorize_on_cluster(principal)
            .await?
            .placement()
            .set_balancing(is_on)
            .await?;
        let mode = if is_on { "on" } else { "off" };
        self.audit_cluster_change(principal, format!("balancing turned {mode}"));
        Ok(())
    }

    pub async fn cancel_moves(
        &self,
        principal: &Principal,
    ) -> Result<v1::CancelMovesResponse, BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let response = node.placement().cancel_moves().await?;
        if response.cancelled > 0 {
            self.audit_cluster_change(
                principal,
                format!("moves cancelled: {}", response.cancelled),
            );
        }
        Ok(response)
    }

    /// Starts a node's maintenance, or ends it with a `duration_ms` of 0. Returns when it ends.
    pub async fn drain_node(
        &self,
        principal: &Principal,
        node_id: NodeId,
        duration_ms: u64,
    ) -> Result<Option<i64>, BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let until_ms = node.placement().set_maintenance(node_id, duration_ms).await?;
        let change = match duration_ms {
            0 => format!("drain of node {node_id} ended"),
            _ => format!("node {node_id} drained for {}", format_duration(duration_ms, usize::MAX)),
        };
        self.audit_cluster_change(principal, change);
        Ok(until_ms)
    }

    /// Returns each node's vote, disk and maintenance, as this node knows them. Like the list of
    /// nodes, it needs no majority: an operator reads the votes when that is lost.
    pub async fn node_conditions(
        &self,
        principal: &Principal,
    ) -> Result<Vec<v1::NodeCondition>, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        Ok(self.node.placement().node_conditions())
    }

    pub(super) fn audit_cluster_change(&self, principal: &Principal, change: String) {
        self.authorizer.audit_change(principal, Resource::Cluster.to_string(), change);
    }
}
