//! Hands a cluster's objects over to it from a copy or an original that owns them.

use highwater_wire::internal::CallRemoteRequest;
use highwater_wire::v1;

use super::RemoteService;
use crate::access::{Principal, Resource};
use crate::error::BrokerError;

impl RemoteService {
    /// Counts what [`Self::take_over`] would delete. Requires the same permission.
    pub async fn plan_take_over(
        &self,
        principal: &Principal,
    ) -> Result<v1::PlanRemoteTakeOverResponse, BrokerError> {
        self.authorizer.authorize_on_cluster(principal).await?;
        let status = self.status_for_take_over().await?;
        self.tiering.plan_take_over(&status.partitions).await
    }

    /// Makes this cluster the owner. Requires `admin cluster`.
    pub async fn take_over(
        &self,
        principal: &Principal,
    ) -> Result<v1::TakeOverRemoteResponse, BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let url = self.status_for_take_over().await?.url;
        let response =
            v1::TakeOverRemoteResponse { was_owner: self.tiering.take_over(&node).await? };
        if !response.was_owner {
            tracing::warn!(user = principal.name(), url, "took over the objects in the store");
            let change = format!("took over the objects in {url}");
            self.authorizer.audit_change(principal, Resource::Cluster.to_string(), change);
        }
        Ok(response)
    }

    /// Gathers the nodes' reports. Fails if a take-over would move the cluster to a wrong store.
    async fn status_for_take_over(&self) -> Result<v1::GetRemoteStatusResponse, BrokerError> {
        let view = self.node.shared_member_view()?;
        let lacks_claim = self.tiering.lacks_claim().await?;
        let (status, _) = self.gather(&CallRemoteRequest::default()).await;
        let is_content = |node: u64| {
            node != self.node.id()
                && !status.silent_node_ids.contains(&node)
                && status.problems.iter().all(|problem| problem.node_id != node)
        };
        match view.nodes.keys().copied().find(|node| lacks_claim && is_content(*node)) {
            None => Ok(status),
            Some(other) => Err(BrokerError::InvalidArgument {
                field: "remote.endpoint".into(),
                why: format!(
                    "the store of node {} lacks the cluster's claim, but node {other} does not \
                     report that; give all nodes the same store",
                    self.node.id()
                ),
            }),
        }
    }
}
