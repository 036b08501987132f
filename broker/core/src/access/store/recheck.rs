//! Rechecks a credential and a permission that a node has already accepted, against newer state.
//!
//! The metadata state machine calls this, so it reads no clock. The node checks expiry itself.

use highwater_wire::internal::Authorization;
use highwater_wire::internal::authorization::Credential;
use highwater_wire::v1::AuthState;

use super::Access;
use crate::access::rights::Operation;
use crate::access::{AuthMethod, Principal, Requester, Resource};

/// Why an [`Authorization`] no longer holds.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Revoked {
    Credential,
    Permission,
}

/// Returns the data that the state machine needs to recheck a permission, or `None` for the admin
/// socket.
pub fn authorization(
    principal: &Principal,
    operation: Operation,
    resource: Resource<'_>,
) -> Option<Authorization> {
    let (user, credential) = match principal.auth_method() {
        AuthMethod::AdminSocket => return None,
        AuthMethod::Anonymous => ("", None),
        AuthMethod::Certificate | AuthMethod::Token(_) => (principal.name(), None),
        AuthMethod::Key(id) => (principal.name(), Some(Credential::KeyId(id.to_string()))),
        AuthMethod::Password(key) => (principal.name(), Some(Credential::StoredKey(key.clone()))),
    };
    Some(Authorization {
        user: user.to_owned(),
        host: principal.host().to_owned(),
        credential,
        operation: operation.0,
        kind: resource.kind(),
        name: resource.name().to_owned(),
        groups: principal.requester().groups.to_vec(),
    })
}

impl Access {
    /// Whether `user` has a SCRAM credential with this stored key.
    pub fn has_password(&self, user: &str, stored_key: &[u8]) -> bool {
        self.users.get(user).is_some_and(|it| it.scram.iter().any(|it| it.stored_key == stored_key))
    }

    /// Fails if authorization is enforced and the credential or the permission is gone.
    pub(crate) fn recheck(&self, authorization: &Authorization) -> Result<(), Revoked> {
        if self.state() != AuthState::On {
            return Ok(());
        }
        let Authorization { user, host, credential, operation, kind, name, groups } = authorization;
        let is_valid = match credential {
            None => !user.is_empty(),
            Some(Credential::KeyId(id)) => {
                self.users.key(id).is_some_and(|(owner, _)| owner.name == *user)
            }
            Some(Credential::StoredKey(stored_key)) => self.has_password(user, stored_key),
        };
        if !is_valid {
            return Err(Revoked::Credential);
        }
        let resource = Resource::of_kind(*kind, name).unwrap_or(Resource::Cluster);
        let (principal, operation) = (format!("User:{user}"), Operation(*operation));
        let requester = Requester { principal: &principal, groups, host };
        let decision = self.acls.decide_by_own_rules(requester, operation, resource);
        decision.map(drop).map_err(|_| Revoked::Permission)
    }
}
