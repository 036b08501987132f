//! The [`Admin`] call that brings the audit log up to date.

use std::collections::BTreeMap;

use futures::future::join_all;
use highwater_wire::v1;
use highwater_wire::v1::audit_service_client::AuditServiceClient;

use crate::admin::Admin;
use crate::connections::GuardedChannel;
use crate::error::{AdminError, Refusal};
use crate::metadata::with_timeout;
use crate::types::NodeDescription;

impl Admin {
    /// Makes every node write its pending records and repeat counts to the topic `__audit`.
    /// Returns the nodes that failed to do so within half the request timeout, with the reason.
    pub async fn flush_audit(&self) -> Result<BTreeMap<u64, Refusal>, AdminError> {
        let nodes = self.cluster_info().await?.nodes;
        let flush = async |node: &NodeDescription| {
            self.flush_audit_on(node).await.err().map(|refusal| (node.id, refusal))
        };
        Ok(join_all(nodes.iter().map(flush)).await.into_iter().flatten().collect())
    }

    async fn flush_audit_on(&self, node: &NodeDescription) -> Result<(), Refusal> {
        let shared = &self.client.shared;
        let timeout = shared.config.request_timeout / 2;
        let flush = |channel: GuardedChannel| {
            with_timeout(timeout, async move {
                AuditServiceClient::new(channel).flush_audit(v1::FlushAuditRequest {}).await
            })
        };
        shared.connections.call_node(node, timeout, flush).await.map(drop)
    }
}
