//! Decides whether a call from another node's admin socket is accepted here.
//!
//! Such a call has every permission, so the sender must be a node of this cluster. The sender gains
//! no privileges: a node can already change users and permissions through the internal port.

use highwater_proto::v1::AuthState;

use super::Authenticator;
use crate::error::BrokerError;
use crate::service::NodeId;

impl Authenticator {
    /// Fails unless `sender` may forward calls from its admin socket to this node.
    /// `is_certified` means that the sender's TLS certificate confirms its ID.
    pub(crate) fn admit_admin_call_for_node(
        &self,
        sender: Option<NodeId>,
        is_certified: bool,
    ) -> Result<(), BrokerError> {
        let view = self.node.shared_member_view()?;
        if !is_trusted(view.access.state(), is_certified, self.config.is_internal_loopback()) {
            return Err(BrokerError::NotAllowed {
                why: "with authorization on, calls from another node's admin socket require \
                      internal_tls"
                    .to_owned(),
            });
        }
        match sender.filter(|sender| *sender != self.node.id()) {
            Some(sender) if view.nodes.contains_key(&sender) => Ok(()),
            Some(sender) => Err(BrokerError::NotReady {
                why: format!("node {sender} is not in this node's metadata yet"),
            }),
            None => Err(BrokerError::NotAllowed {
                why: "the internal port accepts client calls only from other nodes".to_owned(),
            }),
        }
    }
}

/// Whether a sender's claimed identity can be trusted, or does not matter.
fn is_trusted(auth: AuthState, is_certified: bool, is_loopback: bool) -> bool {
    is_certified || is_loopback || matches!(auth, AuthState::Open | AuthState::Observe)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plaintext_port_on_the_network_is_not_trusted_once_authorization_is_on() {
        assert!(is_trusted(AuthState::Observe, false, false));
        assert!(!is_trusted(AuthState::On, false, false));
        assert!(is_trusted(AuthState::On, true, false));
    }
}
