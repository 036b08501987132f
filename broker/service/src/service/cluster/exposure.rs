//! Who may use the internal port without a certificate, and which states of authorization the nodes'
//! listeners allow (ADR 134).

use highwater_wire::v1::AuthState;

use super::ClusterService;
use crate::cluster::NodeId;
use crate::error::BrokerError;
use crate::service::error::invalid;

impl ClusterService {
    /// Whether a caller without a certificate would get more through the internal port than as a client.
    fn bypasses_access_control(&self) -> bool {
        self.authorizer.auth_state() == AuthState::On
            || !(self.config.auth.accepts_anonymous || self.config.is_internal_loopback())
    }

    /// Fails if the internal port serves no caller without a certificate. A node with peers must
    /// serve them, or it could not turn on TLS without an outage.
    pub fn check_plain_internal_call(&self) -> Result<(), BrokerError> {
        let view = self.node.shared_view();
        let is_alone = view.nodes.len() == 1 && view.nodes.contains_key(&self.node.id());
        if is_alone && self.bypasses_access_control() { Err(needs_certificates()) } else { Ok(()) }
    }

    /// Completes once [`Self::check_plain_internal_call`] fails.
    pub async fn closed_to_plain_calls(&self) {
        let mut views = self.node.watch_shared_view();
        while self.check_plain_internal_call().is_ok() && views.changed().await.is_ok() {}
    }

    /// Fails unless `node` may join without a certificate.
    pub fn check_plain_join(&self, node: NodeId) -> Result<(), BrokerError> {
        let view = self.node.shared_view();
        let is_known =
            view.nodes.contains_key(&node) || self.node.members().replaced_message(node).is_some();
        if !is_known && self.bypasses_access_control() { Err(needs_certificates()) } else { Ok(()) }
    }

    /// Fails if an internal port would bypass `state`, or a node could not serve under it.
    pub(in crate::service) async fn check_auth_state(
        &self,
        state: AuthState,
    ) -> Result<(), BrokerError> {
        if state == AuthState::On {
            return self.check_internal_ports_secured().await;
        }
        let peers =
            self.peer_stages.snapshot().into_iter().filter(|(_, peer)| peer.needs_authorization);
        let own = self.config.needs_authorization().map(|_| self.node.id());
        let exposed = own.into_iter().chain(peers.map(|(node, _)| node)).next();
        match exposed.filter(|_| self.authorizer.auth_state() == AuthState::On) {
            Some(node) => Err(invalid(
                "state",
                format!(
                    "node {node} would refuse its clients, because other machines can reach it: first restart every such node with auth.anonymous = \"accepted\""
                ),
            )),
            None => Ok(()),
        }
    }
}

fn needs_certificates() -> BrokerError {
    let why = "this cluster admits only nodes with a certificate: set internal_tls on every node (docs/security.md)";
    BrokerError::NotAllowed { why: why.to_owned() }
}
