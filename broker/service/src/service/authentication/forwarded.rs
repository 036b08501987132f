//! Decides whether a call that another node forwards is accepted here.
//!
//! The sender states who the caller is, so it must be a node of this cluster. It gains no
//! privileges: a node can already change users and permissions through the internal port.

use highwater_wire::v1::AuthState;

use super::Authenticator;
use crate::access::{AuthMethod, Principal};
use crate::error::BrokerError;
use crate::service::NodeId;

impl Authenticator {
    /// Accepts a client that another node has authenticated, unless this node knows that its
    /// credential is no longer valid.
    pub fn identify_forwarded(
        &self,
        principal: Principal,
        call: &'static str,
    ) -> Result<Principal, BrokerError> {
        assert_ne!(*principal.auth_method(), AuthMethod::AdminSocket);
        let principal = principal.with_call(call);
        if *principal.auth_method() != AuthMethod::Anonymous {
            self.node.check_confirmed()?;
            self.authorizer.check_credential(&principal)?;
        }
        Ok(principal)
    }

    /// Returns `sender` if it may forward calls to this node. `is_certified` means that its TLS
    /// certificate confirms its ID.
    pub fn admit_forwarder(
        &self,
        sender: Option<NodeId>,
        is_certified: bool,
    ) -> Result<NodeId, BrokerError> {
        let view = self.node.shared_member_view()?;
        if !is_trusted(view.access.state(), is_certified, self.config.is_internal_loopback()) {
            return Err(BrokerError::NotAllowed {
                why: "with authorization on, forwarded calls require internal_tls".to_owned(),
            });
        }
        match sender.filter(|sender| *sender != self.node.id()) {
            Some(sender) if view.nodes.contains_key(&sender) => Ok(sender),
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
