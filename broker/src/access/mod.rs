//! Who calls, and what it may do.
//!
//! Owns: the words for both, for every door alike. Never: a protocol, a clock, or where users are kept.

mod acl;
pub(crate) mod attempts;
pub(crate) mod password_cache;
pub(crate) mod rights;
pub(crate) mod secrets;
mod store;
pub(crate) mod tokens;

use std::fmt;
use std::sync::Arc;

pub(crate) use store::{Access, MISSING_CREDENTIAL, Revoked, authorization, filter_matches};

const USER_PREFIX: &str = "User:";

/// Who calls: one flat name, however it was shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Principal {
    /// With its type, as ACL rules name it: `User:ada`.
    qualified_name: Arc<str>,
    proof: Proof,
    /// The address that it calls from.
    host: Arc<str>,
    /// What it calls, or through which door.
    call: &'static str,
}

/// How somebody has shown who it is. A stream ends when its proof does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// Not at all.
    Nothing,
    /// By a certificate, which was checked when the connection began.
    Certificate,
    /// By a password. What is kept of it: another one ends what rests on this.
    Password(bytes::Bytes),
    /// By the API key of this id.
    Key(Arc<str>),
    /// By a token of the identity provider, which ends then, in milliseconds since 1970.
    Token(i64),
    /// By reading the data directory, where the administrators' socket is.
    Socket,
}

impl Principal {
    /// Nobody in particular: a caller that shows nothing.
    pub(crate) fn anonymous() -> Self {
        Self::proved("anonymous", Proof::Nothing)
    }

    /// A user who has shown that.
    pub(crate) fn proved(name: &str, proof: Proof) -> Self {
        let qualified_name = [USER_PREFIX, name].concat().into();
        Self { qualified_name, proof, host: "".into(), call: "" }
    }

    /// The same, calling from there.
    pub(crate) fn from(self, host: &Arc<str>) -> Self {
        Self { host: Arc::clone(host), ..self }
    }

    /// The same, in this call.
    pub(crate) fn calling(self, call: &'static str) -> Self {
        Self { call, ..self }
    }

    pub(crate) fn call(&self) -> &'static str {
        self.call
    }

    pub(crate) fn proof(&self) -> &Proof {
        &self.proof
    }

    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    /// The name alone.
    pub(crate) fn name(&self) -> &str {
        &self.qualified_name[USER_PREFIX.len()..]
    }

    /// The name as ACL rules have it.
    pub(crate) fn qualified_name(&self) -> &str {
        &self.qualified_name
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.qualified_name)
    }
}

/// Longest name of a user. That of a Kubernetes service account has up to 339 bytes.
const NAME_BYTES_MAX: usize = 512;

/// Why a text cannot be the name of a user.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidUserName {
    #[error("a name has 1 to {NAME_BYTES_MAX} bytes, without spaces, quotes, '*', ',' and '='")]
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
pub(crate) fn check_user_name(name: &str) -> Result<(), InvalidUserName> {
    let is_legal = |c: char| !c.is_control() && !c.is_whitespace() && !"*,='\"".contains(c);
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_legal) {
        return Err(InvalidUserName::Malformed);
    }
    if ["anonymous", "local"].contains(&name) || name.starts_with("User:") {
        return Err(InvalidUserName::Reserved);
    }
    Ok(())
}

/// Checks the name of a user that gets a password.
pub(crate) fn check_password_user_name(name: &str) -> Result<(), InvalidUserName> {
    check_user_name(name)?;
    if name.contains(':') { Err(InvalidUserName::ColonWithPassword) } else { Ok(()) }
}

/// What somebody wants to do with something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Right {
    /// Look at it, but not at payloads.
    See,
    /// Write events.
    Publish,
    /// Read events, and store how far one has come.
    Consume,
    /// Create, change and delete it.
    Admin,
}

/// What it wants to do that with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Resource<'a> {
    /// A topic.
    Topic(&'a str),
    /// A consumer group, or a service in the registry.
    Group(&'a str),
    /// Everything else.
    Cluster,
}
