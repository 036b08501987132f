//! Principals, credentials and permissions, independent of any protocol.

mod acl;
pub mod attempts;
pub mod dead_letters;
pub mod password_cache;
pub mod rights;
pub mod secrets;
mod store;
pub mod tokens;
mod user_groups;

use std::fmt;
use std::sync::Arc;

pub use acl::Requester;
pub(crate) use store::Revoked;
pub use store::{
    Access, CLIENT_ID_BYTES_MAX, ClientScope, DEFAULT_QUOTA_NAME, QuotaScope, Quotas,
    authorization, filter_matches,
};
pub use user_groups::{GROUP_PREFIX, TooManyGroups, UserGroups};

/// The type of the principals that name a user.
pub const USER_PREFIX: &str = "User:";

/// The caller of a request. A user has the same name whichever way it authenticates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// The name with its type, as in ACL rules: `User:ada`.
    qualified_name: Arc<str>,
    auth_method: AuthMethod,
    /// The groups in its token. `None` without a token, or if they are unknown.
    groups: Option<UserGroups>,
    /// The client's IP address.
    host: Arc<str>,
    /// The method or protocol in use, for the audit log.
    call: &'static str,
    /// The name that the client gives itself. It selects a quota, and never a permission.
    client_id: Option<Arc<str>>,
    /// The hash that identifies the console session, if the caller has one.
    session: Option<Arc<[u8]>>,
}

/// How a principal authenticated. Its streams are closed when the credential becomes invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthMethod {
    /// No credentials.
    Anonymous,
    /// A client certificate, verified during the TLS handshake.
    Certificate,
    /// A password, identified by its SCRAM stored key so that a password change is detected.
    Password(bytes::Bytes),
    /// The API key with this ID.
    Key(Arc<str>),
    /// A token from the identity provider, with its expiry in milliseconds since the Unix epoch.
    Token(i64),
    /// The admin socket, which requires access to the data directory.
    AdminSocket,
}

impl Principal {
    /// Returns the principal of a caller without credentials.
    pub fn anonymous() -> Self {
        Self::authenticated("anonymous", AuthMethod::Anonymous)
    }

    /// Returns the principal of an authenticated user.
    pub fn authenticated(name: &str, auth_method: AuthMethod) -> Self {
        let qualified_name = [USER_PREFIX, name].concat().into();
        Self {
            qualified_name,
            auth_method,
            groups: None,
            host: "".into(),
            call: "",
            client_id: None,
            session: None,
        }
    }

    /// Sets the groups of the principal's token.
    pub fn with_groups(self, groups: Option<UserGroups>) -> Self {
        Self { groups, ..self }
    }

    /// Sets the client's address.
    pub fn with_host(self, host: &Arc<str>) -> Self {
        Self { host: Arc::clone(host), ..self }
    }

    /// Sets the method or protocol that the audit log reports.
    pub fn with_call(self, call: &'static str) -> Self {
        Self { call, ..self }
    }

    /// Sets the client ID. An empty one is the same as none.
    pub fn with_client_id(self, client_id: &str) -> Self {
        Self { client_id: (!client_id.is_empty()).then(|| client_id.into()), ..self }
    }

    /// Ties the principal to a console session.
    pub fn with_session(self, secret_hash: &[u8]) -> Self {
        Self { session: Some(secret_hash.into()), ..self }
    }

    pub fn groups(&self) -> Option<&UserGroups> {
        self.groups.as_ref()
    }

    /// Returns what ACL rules are matched against.
    pub fn requester(&self) -> Requester<'_> {
        let groups = match (&self.groups, &self.auth_method) {
            (Some(groups), _) => groups.principals(),
            (None, AuthMethod::Token(_)) => &acl::UNKNOWN_GROUPS,
            (None, _) => &[],
        };
        Requester { principal: &self.qualified_name, groups, host: &self.host }
    }

    pub fn session(&self) -> Option<&[u8]> {
        self.session.as_deref()
    }

    /// The client ID; empty if the client sent none.
    pub fn client_id(&self) -> &str {
        self.client_id.as_deref().unwrap_or_default()
    }

    pub fn call(&self) -> &'static str {
        self.call
    }

    pub fn auth_method(&self) -> &AuthMethod {
        &self.auth_method
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    /// The name without the `User:` prefix.
    pub fn name(&self) -> &str {
        &self.qualified_name[USER_PREFIX.len()..]
    }

    /// The name, unless the caller has no credentials.
    pub fn user(&self) -> Option<&str> {
        (self.auth_method != AuthMethod::Anonymous).then(|| self.name())
    }

    /// The name with the `User:` prefix, as in ACL rules.
    pub fn qualified_name(&self) -> &str {
        &self.qualified_name
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.qualified_name)
    }
}

/// Maximum length of a user name. A Kubernetes service account name has up to 339 bytes.
const NAME_BYTES_MAX: usize = 512;

/// Why a user name is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidUserName {
    #[error("a name must have 1 to {NAME_BYTES_MAX} bytes, and no spaces, '\"', '*' or ','")]
    Malformed,
    #[error("'anonymous', 'local' and names that begin with 'User:' are reserved")]
    Reserved,
    #[error(
        "a name with ':' cannot have a password, because HTTP Basic authentication ends the name \
         at the first colon; use an API key, a token or a certificate"
    )]
    ColonWithPassword,
}

/// Checks the name of a user.
pub fn check_user_name(name: &str) -> Result<(), InvalidUserName> {
    let is_legal = |c: char| !c.is_control() && !c.is_whitespace() && !"*,\"".contains(c);
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_legal) {
        return Err(InvalidUserName::Malformed);
    }
    if ["anonymous", "local"].contains(&name) || name.starts_with("User:") {
        return Err(InvalidUserName::Reserved);
    }
    Ok(())
}

/// Checks the name of a user that gets a password.
pub fn check_password_user_name(name: &str) -> Result<(), InvalidUserName> {
    check_user_name(name)?;
    if name.contains(':') { Err(InvalidUserName::ColonWithPassword) } else { Ok(()) }
}

/// A permission on a [`Resource`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Right {
    /// Read its metadata, but not payloads.
    See,
    /// Write events.
    Publish,
    /// Read events and commit offsets.
    Consume,
    /// Call the service that has a group's name.
    Ask,
    /// Create, change and delete it.
    Admin,
}

/// A resource that a permission applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Resource<'a> {
    /// A topic.
    Topic(&'a str),
    /// A consumer group, or a service in the registry.
    Group(&'a str),
    /// A transactional ID.
    Transaction(&'a str),
    /// A work queue.
    Queue(&'a str),
    /// A subject in the schema registry.
    Subject(&'a str),
    /// The cluster: everything that is not a topic or a group.
    Cluster,
}
