//! Console sessions: logging in, authenticating by a session's secret, and logging out.
//!
//! Sessions are stored in the cluster's metadata, so they are valid on every node and survive
//! restarts (ADR 40).

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use highwater_wire::internal::edit_access::Edit;
use highwater_wire::internal::session_image::Credential;
use highwater_wire::internal::{SessionGroups, SessionImage};
use highwater_wire::v1::AuthState;

use super::Authenticator;
use super::passwords::WRONG_PASSWORD;
use crate::access::{AuthMethod, Principal, UserGroups, secrets};
use crate::error::BrokerError;
use crate::net::Connection;
use crate::service::TLS_REQUIRED;

const LIFETIME_MS: i64 = 12 * 3_600_000;
const CALL: &str = "HTTP";

/// The result of a login.
pub struct NewSession {
    /// What the browser must present. The cluster stores only its hash.
    pub secret: String,
    pub lifetime: Duration,
}

impl Authenticator {
    /// Whether users can log in.
    pub fn offers_sessions(&self) -> bool {
        self.authorizer.auth_state() != AuthState::Open
    }

    /// Starts a session. `secret` is the password or an API key of `user`; without a user, it is an
    /// API key or a token.
    pub async fn log_in(
        &self,
        connection: &Connection,
        user: &str,
        secret: &str,
    ) -> Result<NewSession, BrokerError> {
        let reject = |why: &str| Err(BrokerError::NotAuthenticated { why: why.to_owned() });
        if !self.offers_sessions() {
            return reject("authentication is off, or the cluster is being upgraded");
        }
        if !self.accepts_secrets(connection) {
            return reject(TLS_REQUIRED);
        }
        let header = match user {
            "" => format!("Bearer {secret}"),
            _ => format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{secret}"))),
        };
        let principal = self.authenticate_request(connection, Some(&header), CALL).await?;
        let created_at_ms = self.node.trusted_time_ms()?;
        let mut expires_at_ms = created_at_ms + LIFETIME_MS;
        let credential = match principal.auth_method() {
            AuthMethod::Password(stored_key) => Some(Credential::StoredKey(stored_key.clone())),
            AuthMethod::Key(id) => Some(Credential::KeyId(id.to_string())),
            AuthMethod::Token(token_expires_at_ms) => {
                expires_at_ms = expires_at_ms.min(*token_expires_at_ms);
                None
            }
            // `auth observe` tolerates wrong credentials, but they must not start a session.
            AuthMethod::Anonymous | AuthMethod::Certificate | AuthMethod::AdminSocket => {
                return reject(WRONG_PASSWORD);
            }
        };
        self.quotas.throttle_request(&principal, None).await?;
        let (secret, user) = (secrets::new_secret(), principal.name().to_owned());
        let secret_hash = secrets::hash_secret(&secret);
        let groups = principal
            .groups()
            .map(|groups| SessionGroups { principals: groups.principals().to_vec() });
        let session =
            SessionImage { secret_hash, user, created_at_ms, expires_at_ms, credential, groups };
        self.node.edit_access(Edit::StartSession(session)).await?;
        self.authorizer.audit_change(
            &principal,
            principal.to_string(),
            "logged in to the console".to_owned(),
        );
        let lifetime =
            Duration::from_millis((expires_at_ms - created_at_ms).try_into().unwrap_or(0));
        Ok(NewSession { secret, lifetime })
    }

    /// Returns the user of a session, or `None` if the session or its credential is not valid.
    pub async fn authenticate_session(
        &self,
        connection: &Connection,
        secret: &str,
    ) -> Result<Option<Principal>, BrokerError> {
        if !self.offers_sessions() || !self.accepts_secrets(connection) {
            return Ok(None);
        }
        self.node.check_confirmed()?;
        let secret_hash = secrets::hash_secret(secret);
        let mut principal = self.session_user(&secret_hash);
        if principal.is_none() {
            // The user may have just logged in through another node.
            self.node.confirm_metadata().await?;
            principal = self.session_user(&secret_hash);
        }
        principal.map(|it| self.admit_connection(connection, it, CALL)).transpose()
    }

    fn session_user(&self, secret_hash: &[u8]) -> Option<Principal> {
        let access = self.authorizer.access();
        let session = access.sessions.get(secret_hash, self.clock.wall_ms())?;
        let method = match &session.credential {
            Some(Credential::StoredKey(stored_key)) => AuthMethod::Password(stored_key.clone()),
            Some(Credential::KeyId(id)) => AuthMethod::Key(id.as_str().into()),
            None => AuthMethod::Token(session.expires_at_ms),
        };
        let groups =
            session.groups.as_ref().map(|groups| UserGroups::from_principals(&groups.principals));
        let principal = Principal::authenticated(&session.user, method)
            .with_groups(groups)
            .with_session(secret_hash);
        self.authorizer.is_credential_valid(&access, &principal).then_some(principal)
    }

    /// Ends the principal's own session on every node, if it has one.
    pub async fn log_out(&self, principal: &Principal) -> Result<(), BrokerError> {
        let Some(secret_hash) = principal.session() else { return Ok(()) };
        self.node.edit_access(Edit::EndSession(secret_hash.to_vec().into())).await?;
        self.authorizer.audit_change(
            principal,
            principal.to_string(),
            "logged out of the console".to_owned(),
        );
        Ok(())
    }
}
