//! Information about this node and its peers that every authenticated client may know.
//!
//! Nothing here depends on topics, groups or users, so nothing here takes a principal.

use std::sync::Arc;

use highwater_wire::v1;
use tokio::sync::watch;

use super::ClusterService;
use crate::cluster::ReadyState;
use crate::error::BrokerError;
use crate::service::{NodeId, NodeView, leader_watch};

impl ClusterService {
    pub fn node_id(&self) -> NodeId {
        self.node.id()
    }

    /// The cluster's ID; empty before the node has joined one.
    pub fn cluster_id(&self) -> String {
        self.node.shared_view().cluster_id.clone()
    }

    /// The addresses and rack of a member of the cluster.
    pub fn node_view(&self, node: NodeId) -> Option<NodeView> {
        self.node.shared_view().nodes.get(&node).cloned()
    }

    pub fn broker_info(&self) -> v1::BrokerInfo {
        v1::BrokerInfo {
            cluster_id: self.cluster_id(),
            node_id: self.node.id(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            feature_level: self.node.feature_level(),
        }
    }

    pub fn ready_state(&self) -> ReadyState {
        let mut state = self.node.ready_state();
        if !state.ready {
            let mismatches = self.tls_mismatches().into_values();
            state
                .checks
                .extend(mismatches.map(|why| format!("{} peers: {why}", ReadyState::WAITING)));
        }
        state
    }

    /// Logs the unprotected listeners once the node is ready: only then does it know whether its
    /// cluster requires authentication.
    pub async fn warn_about_listeners(self: Arc<Self>, mut ready: watch::Receiver<bool>) {
        if ready.wait_for(|is_ready| *is_ready).await.is_ok() {
            for warning in
                self.config.warnings_with(self.authorizer.auth_state() == v1::AuthState::On)
            {
                tracing::warn!("{warning}");
            }
        }
    }

    pub fn record_listener_use(&self, listener: &str) {
        self.node.record_listener_use(listener);
    }

    /// Becomes true when the node begins to shut down.
    pub fn watch_stopping(&self) -> watch::Receiver<bool> {
        self.node.watch_stopping()
    }

    /// Completes when the streams that depend on current metadata must end.
    pub async fn wait_until_cut_off(&self) -> BrokerError {
        leader_watch::wait_until_cut_off(&self.node).await
    }

    pub(in crate::service) fn live_nodes(&self) -> Vec<NodeId> {
        let view = self.node.shared_view();
        view.nodes.keys().copied().filter(|node| self.node.is_alive(*node)).collect()
    }
}
