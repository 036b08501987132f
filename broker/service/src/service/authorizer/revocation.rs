//! Ends requests, streams and connections whose credentials or permissions have been revoked, or
//! may have been without this node noticing.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::v1::AuthState;
use tokio::time::{Interval, MissedTickBehavior};

use super::Authorizer;
use crate::access::{Access, AuthMethod, Principal, Resource, Right, secrets};
use crate::error::BrokerError;

/// Interval between two checks of a long-running call's credentials and permissions.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The timer of the periodic checks.
pub struct AccessChecks(Interval);

impl Default for AccessChecks {
    fn default() -> Self {
        let mut interval = tokio::time::interval(CHECK_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        interval.reset();
        Self(interval)
    }
}

impl Authorizer {
    /// Fails with a retriable error while this node's copy of users and permissions may be stale.
    /// The admin socket is exempt, because it does not depend on them.
    pub fn check_access_is_current(&self, principal: &Principal) -> Result<(), BrokerError> {
        match principal.auth_method() {
            AuthMethod::AdminSocket => Ok(()),
            _ => self.node.check_confirmed(),
        }
    }

    /// Fails if the credential with which `principal` authenticated is no longer valid.
    pub(in crate::service) fn check_credential(
        &self,
        principal: &Principal,
    ) -> Result<(), BrokerError> {
        let access = self.access();
        if access.state() != AuthState::On || self.is_credential_valid(&access, principal) {
            return Ok(());
        }
        let why = "the credential has been revoked or has expired";
        let error = BrokerError::NotAuthenticated { why: why.to_owned() };
        self.audit_failed_login(principal.name(), principal.host(), principal.call(), &error);
        Err(error)
    }

    pub(in crate::service) fn is_credential_valid(
        &self,
        access: &Access,
        principal: &Principal,
    ) -> bool {
        let has_ended = |session| access.sessions.get(session, self.clock.wall_ms()).is_none();
        if principal.session().is_some_and(has_ended) {
            return false;
        }
        match principal.auth_method() {
            AuthMethod::Anonymous | AuthMethod::Certificate | AuthMethod::AdminSocket => true,
            AuthMethod::Token(expires_at_ms) => self.clock.wall_ms() < *expires_at_ms,
            AuthMethod::Password(stored_key) => access.has_password(principal.name(), stored_key),
            AuthMethod::Key(id) => access.users.key(id).is_some_and(|(owner, key)| {
                owner.name == principal.name() && secrets::is_unexpired(key, self.clock.wall_ms())
            }),
        }
    }

    /// Whether a call that was authorized under `initial` may continue.
    fn may_continue(&self, principal: &Principal, initial: &Arc<Access>) -> bool {
        if self.node.check_confirmed().is_err() {
            return false;
        }
        let access = self.access();
        if access.state() != AuthState::On {
            return true;
        }
        // A call from before `auth on` was never checked.
        let needs_new_check = || {
            initial.state() != AuthState::On
                || access.acls.has_restricted(principal.requester(), &initial.acls)
        };
        (Arc::ptr_eq(&access, initial) || !needs_new_check())
            && self.is_credential_valid(&access, principal)
    }

    /// Completes when a long-running call must end, because its principal has lost a credential or
    /// a permission, or this node can no longer verify them. A client that retries is authorized
    /// again.
    pub async fn access_revoked(&self, principal: &Principal) {
        self.access_revoked_at(principal, &mut AccessChecks::default()).await;
    }

    /// Like [`Self::access_revoked`], for a loop that waits again in each iteration. Reusing `checks`
    /// saves registering a timer each time.
    pub async fn access_revoked_at(&self, principal: &Principal, checks: &mut AccessChecks) {
        self.access_reduced(principal, &self.access(), checks).await;
    }

    /// Completes with the reason once `principal` may no longer read `topic`. Unlike
    /// [`Self::access_revoked`] it ignores other rule changes, for clients that do not reconnect.
    pub async fn read_revoked(&self, principal: &Principal, topic: &str) -> BrokerError {
        loop {
            let checked_under = self.access();
            let check = self
                .check_access_is_current(principal)
                .and_then(|()| self.check_credential(principal))
                .and_then(|()| self.authorize(principal, Right::Consume, Resource::Topic(topic)));
            if let Err(error) = check {
                return error;
            }
            self.access_reduced(principal, &checked_under, &mut AccessChecks::default()).await;
        }
    }

    async fn access_reduced(
        &self,
        principal: &Principal,
        since: &Arc<Access>,
        checks: &mut AccessChecks,
    ) {
        while *principal.auth_method() == AuthMethod::AdminSocket
            || self.may_continue(principal, since)
        {
            checks.0.tick().await;
        }
    }
}
