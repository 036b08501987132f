//! Authentication: turns the credentials that a client presents into a principal.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use highwater_wire::v1::AuthState;

use highwater_wire::feature_level;

use super::Authenticator;
use super::passwords::WRONG_PASSWORD;
use crate::access::tokens::Identity;
use crate::access::{AuthMethod, Principal, secrets};
use crate::config::ANONYMOUS_REMEDIES;
use crate::error::BrokerError;
use crate::net::Connection;

impl Authenticator {
    /// Authenticates a gRPC or HTTP request by its connection and its `Authorization` header.
    pub async fn authenticate_request(
        &self,
        connection: &Connection,
        authorization: Option<&str>,
        call: &'static str,
    ) -> Result<Principal, BrokerError> {
        let principal = self.identify_request(connection, authorization, call).await?;
        self.quotas.take_connection_slot(&principal, &connection.slot)?;
        Ok(principal)
    }

    /// Like [`Self::authenticate_request`], but does not count the connection against a quota.
    pub async fn identify_request(
        &self,
        connection: &Connection,
        authorization: Option<&str>,
        call: &'static str,
    ) -> Result<Principal, BrokerError> {
        // Requests without credentials are checked later, so that health probes get a response.
        if !connection.is_admin_socket && (authorization.is_some() || connection.user.is_some()) {
            self.node.check_confirmed()?;
        }
        let is_needed =
            !connection.is_admin_socket && self.authorizer.access().state() != AuthState::Open;
        let Some(authorization) = authorization.filter(|_| is_needed) else {
            return Ok(self.identify_connection(connection).with_call(call));
        };
        let principal =
            self.authenticate_header(connection, authorization).await.inspect_err(|error| {
                let basic_user = parse_basic_auth(authorization).map(|(user, _)| user);
                let user = basic_user.as_deref().or(connection.user.as_deref()).unwrap_or_default();
                self.authorizer.audit_failed_login(user, &connection.host, call, error);
            })?;
        if *principal.auth_method() == AuthMethod::Anonymous {
            let user = parse_basic_auth(authorization).map(|(user, _)| user).unwrap_or_default();
            self.authorizer.audit_tolerated_login(&user, &connection.host, call);
        }
        Ok(principal.with_host(&connection.host).with_call(call))
    }

    /// Authenticates by the connection alone: the admin socket, or a client certificate.
    pub fn authenticate_connection(
        &self,
        connection: &Connection,
        call: &'static str,
    ) -> Result<Principal, BrokerError> {
        let principal = self.identify_connection(connection).with_call(call);
        self.quotas.take_connection_slot(&principal, &connection.slot)?;
        Ok(principal)
    }

    fn identify_connection(&self, connection: &Connection) -> Principal {
        if connection.is_admin_socket {
            return Principal::authenticated("local", AuthMethod::AdminSocket);
        }
        let principal = match &connection.user {
            Some(user) if self.authorizer.access().state() != AuthState::Open => {
                Principal::authenticated(user, AuthMethod::Certificate)
            }
            _ => Principal::anonymous(),
        };
        principal.with_host(&connection.host)
    }

    /// Counts the connection against the principal's quota.
    pub(super) fn admit_connection(
        &self,
        connection: &Connection,
        principal: Principal,
        call: &'static str,
    ) -> Result<Principal, BrokerError> {
        let principal = principal.with_host(&connection.host).with_call(call);
        self.quotas.take_connection_slot(&principal, &connection.slot)?;
        Ok(principal)
    }

    /// Fails unless the caller may make requests at all. Every protocol starts with this.
    pub fn admit(&self, principal: &Principal, is_stranger: bool) -> Result<(), BrokerError> {
        if self.node.feature_level() < feature_level::MIN
            && *principal.auth_method() != AuthMethod::AdminSocket
        {
            let why = "the cluster's data is being migrated, which needs a majority of its nodes; until then, \
                       only the admin socket is served";
            return Err(BrokerError::NotReady { why: why.into() });
        }
        if self.refuses(principal, is_stranger) {
            // Retriable, so that during a rolling upgrade the client continues on another node.
            let why =
                format!("anonymous clients on other machines are refused: {ANONYMOUS_REMEDIES}");
            return Err(BrokerError::NotReady { why });
        }
        self.authorizer.check_authenticated(principal)
    }

    /// Whether [`Self::admit`] fails until the caller presents credentials. Records nothing.
    pub fn must_authenticate(&self, principal: &Principal, is_stranger: bool) -> bool {
        self.refuses(principal, is_stranger) || self.authorizer.must_authenticate(principal)
    }

    fn refuses(&self, principal: &Principal, is_stranger: bool) -> bool {
        is_stranger
            && !self.config.auth.accepts_anonymous
            && *principal.auth_method() == AuthMethod::Anonymous
            && self.authorizer.auth_state() != AuthState::On
    }

    /// Whether a password, key or token is accepted on a connection.
    pub fn accepts_secrets(&self, connection: &Connection) -> bool {
        connection.is_private || self.config.auth.takes_plain_secrets
    }

    /// Checks an `Authorization` header. A client certificate must name the same user.
    async fn authenticate_header(
        &self,
        connection: &Connection,
        authorization: &str,
    ) -> Result<Principal, BrokerError> {
        if !self.accepts_secrets(connection) {
            return self.reject_credentials(TLS_REQUIRED);
        }
        let (scheme, value) = authorization.trim().split_once(' ').unwrap_or((authorization, ""));
        let value = value.trim();
        let principal = if !scheme.eq_ignore_ascii_case("bearer") {
            match parse_basic_auth(authorization) {
                Some((user, password)) => {
                    self.authenticate_user(connection, &user, &password).await
                }
                None => self.reject_credentials(
                    "the Authorization header is neither 'Bearer KEY' nor 'Basic ...'",
                ),
            }
        } else if self.provider.is_some() && secrets::split_key(value).is_none() {
            self.authenticate_token(value).await
        } else {
            self.authenticate_key(None, value)
        }?;
        match (principal.auth_method(), connection.user.as_deref()) {
            (AuthMethod::Anonymous, Some(user)) => {
                Ok(Principal::authenticated(user, AuthMethod::Certificate))
            }
            (_, Some(user)) if user != principal.name() => self.reject_credentials(
                "the certificate and the Authorization header name different users",
            ),
            _ => Ok(principal),
        }
    }

    /// Authenticates a user by password, or by one of its API keys in place of the password.
    pub async fn authenticate_user(
        &self,
        connection: &Connection,
        user: &str,
        password: &str,
    ) -> Result<Principal, BrokerError> {
        if secrets::split_key(password).is_some() {
            return self.authenticate_key(Some(user), password);
        }
        match self.check_password(connection, user, password).await? {
            Some(principal) => Ok(principal),
            None => self.reject_credentials(WRONG_PASSWORD),
        }
    }

    /// Authenticates a token of the identity provider.
    pub async fn authenticate_token(&self, token: &str) -> Result<Principal, BrokerError> {
        let Some(provider) = &self.provider else {
            return self.reject_credentials("tokens are not accepted: auth.oidc.issuer is not set");
        };
        match provider.check(token, &*self.clock).await {
            Ok(Ok(Identity { user, groups, expires_at_ms })) => {
                let principal = Principal::authenticated(&user, AuthMethod::Token(expires_at_ms));
                Ok(principal.with_groups(groups.filter(|_| self.authorizer.reads_groups())))
            }
            Ok(Err(error)) => self.reject_credentials(&error.to_string()),
            Err(outage) if self.authorizer.access().state() == AuthState::On => Err(outage),
            Err(outage) => self.reject_credentials(&outage.to_string()),
        }
    }

    fn authenticate_key(&self, user: Option<&str>, key: &str) -> Result<Principal, BrokerError> {
        let access = self.authorizer.access();
        let found = secrets::split_key(key).and_then(|(id, secret)| {
            let (owner, key) = access.users.key(id)?;
            secrets::verify_key(key, secret, self.clock.wall_ms()).then_some((owner, key))
        });
        match found.filter(|(owner, _)| user.is_none_or(|user| user == owner.name)) {
            Some((owner, key)) => {
                Ok(Principal::authenticated(&owner.name, AuthMethod::Key(key.id.as_str().into())))
            }
            None => self.reject_credentials("the API key is invalid, has expired or was revoked"),
        }
    }

    /// Handles invalid credentials: an error under `auth on`, otherwise an anonymous principal.
    fn reject_credentials(&self, why: &str) -> Result<Principal, BrokerError> {
        if self.authorizer.access().state() == AuthState::On {
            return Err(BrokerError::NotAuthenticated { why: why.to_owned() });
        }
        self.authorizer.log_observed_denial(why);
        Ok(Principal::anonymous())
    }
}

/// Parses the user and password of a Basic `Authorization` header.
fn parse_basic_auth(authorization: &str) -> Option<(String, String)> {
    let (scheme, value) = authorization.trim().split_once(' ')?;
    let decoded = BASE64_STANDARD.decode(value.trim()).ok();
    let decoded = decoded.and_then(|it| String::from_utf8(it).ok())?;
    let (user, password) = decoded.split_once(':')?;
    scheme.eq_ignore_ascii_case("basic").then(|| (user.to_owned(), password.to_owned()))
}

/// The error message for a secret that was sent over an unencrypted connection.
pub const TLS_REQUIRED: &str = "passwords, keys and tokens are not accepted on this unencrypted port: use a port with TLS (docs/security.md)";
