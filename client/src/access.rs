//! The [`Admin`] calls that manage users, permissions, API keys and quotas, and their types.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use highwater_wire::v1::ResourceKind;
use highwater_wire::{quota_mask, v1};
use tonic::metadata::AsciiMetadataValue;

use crate::admin::Admin;
use crate::error::AdminError;
use crate::unary::{CallOptions, RetryMode};

/// Whether the cluster enforces authorization.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Auth {
    /// Every client that can reach a listener may do everything.
    Open,
    /// Every request is allowed, but the brokers log those that [`Auth::On`] would reject.
    Observe,
    /// Requests without the necessary permission are rejected.
    On,
}

/// A permission, parsed from text such as `publish topic orders`, `consume topic payments.*`,
/// `consume group billing`, `publish transaction billing-*` or `admin cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Right(pub(crate) v1::Right);

/// A user, as returned by [`Admin::users`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct User {
    /// The user's name.
    pub name: String,
    /// Whether the user has a password.
    pub has_password: bool,
    /// The user's API keys.
    pub keys: Vec<ApiKey>,
    /// The user's permissions.
    pub rights: Vec<Right>,
    /// Rules that other tools created and that a [`Right`] cannot express.
    pub other_rights: Vec<String>,
}

/// An API key, without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ApiKey {
    /// The key's id.
    pub id: String,
    /// The creation time, in milliseconds since the Unix epoch.
    pub created_at_ms: i64,
    /// The expiry time, in milliseconds since the Unix epoch; `None` if the key is valid until
    /// revoked.
    pub expires_at_ms: Option<i64>,
}

/// A new API key. Its `Debug` form hides the key.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewApiKey {
    /// The key's id.
    pub id: String,
    /// The secret key. It cannot be retrieved again.
    pub key: String,
}

impl fmt::Debug for NewApiKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("NewApiKey").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The rate and connection limits of a user or a client ID, enforced on each node. A client that
/// exceeds a rate is throttled. `None` means that this quota sets no such limit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Quota {
    /// The user's name, or `*` for every user without a quota of their own. With a client ID, it is
    /// empty if all users share the quota.
    pub user: String,
    /// The client ID, or `*` for each client ID without its own quota. `None` covers all of the
    /// user's clients together.
    pub client_id: Option<String>,
    /// Bytes of batches published per second.
    pub publish_bytes_per_s: Option<u64>,
    /// Bytes of records consumed per second.
    pub consume_bytes_per_s: Option<u64>,
    /// Requests per second.
    pub requests_per_s: Option<u64>,
    /// Concurrent connections. Further connections are rejected. Not valid with a client ID.
    pub connections: Option<u64>,
}

impl Quota {
    /// Converts everything but the client ID.
    pub(crate) fn limits_to_wire(&self) -> v1::Quota {
        v1::Quota {
            user: self.user.clone(),
            publish_bytes_per_s: self.publish_bytes_per_s.unwrap_or_default(),
            consume_bytes_per_s: self.consume_bytes_per_s.unwrap_or_default(),
            requests_per_s: self.requests_per_s.unwrap_or_default(),
            connections: self.connections.unwrap_or_default(),
        }
    }

    /// Creates a quota without limits.
    pub fn new(user: impl Into<String>) -> Self {
        let user = user.into();
        Self {
            user,
            client_id: None,
            publish_bytes_per_s: None,
            consume_bytes_per_s: None,
            requests_per_s: None,
            connections: None,
        }
    }

    /// Creates a quota without limits for a client ID. An empty `user` means all users together.
    pub fn for_client(user: impl Into<String>, client_id: impl Into<String>) -> Self {
        Self { client_id: Some(client_id.into()), ..Self::new(user) }
    }

    fn from_wire(wire: v1::Quota, client_id: Option<String>) -> Self {
        let limit = |value: u64| Some(value).filter(|value| *value > 0);
        Self {
            user: wire.user,
            client_id,
            publish_bytes_per_s: limit(wire.publish_bytes_per_s),
            consume_bytes_per_s: limit(wire.consume_bytes_per_s),
            requests_per_s: limit(wire.requests_per_s),
            connections: limit(wire.connections),
        }
    }
}

/// The result of a permission check, as returned by [`Admin::explain`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Explanation {
    /// Whether the operation is allowed.
    pub is_allowed: bool,
    /// The permission that decided the check, or the one that is missing.
    pub why: String,
}

const ACTIONS: [(&str, v1::RightWord); 5] = [
    ("see", v1::RightWord::See),
    ("publish", v1::RightWord::Publish),
    ("consume", v1::RightWord::Consume),
    ("ask", v1::RightWord::Ask),
    ("admin", v1::RightWord::Admin),
];

impl Right {
    /// Creates a permission from its three parts. Unlike in the text form, `name` may contain
    /// whitespace. It is empty for the cluster. Returns `None` if a part is invalid.
    pub fn from_parts(action: &str, resource_type: &str, name: &str) -> Option<Self> {
        let word = ACTIONS.iter().find(|(label, _)| *label == action)?.1;
        let kind = ResourceKind::named(resource_type)?;
        let right = v1::Right { word: word.into(), kind: kind.into(), name: name.to_owned() };
        ((kind == ResourceKind::Cluster) == name.is_empty()).then_some(Self(right))
    }
}

impl FromStr for Right {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts: Vec<&str> = text.split_whitespace().collect();
        let right = match parts[..] {
            [action, resource_type, name] => Self::from_parts(action, resource_type, name),
            [action, resource_type] => Self::from_parts(action, resource_type, ""),
            _ => None,
        };
        right.ok_or_else(|| {
            format!(
                "'{text}' is not a valid permission: use see|publish|consume|ask|admin, followed by topic NAME, group NAME, queue NAME, transaction NAME, subject NAME or cluster"
            )
        })
    }
}

impl fmt::Display for Right {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word =
            ACTIONS.iter().find(|(_, value)| *value == self.0.word()).map_or("?", |(word, _)| word);
        let kind = self.0.kind().name();
        write!(formatter, "{word} {kind}")?;
        match self.0.name.as_str() {
            "" => Ok(()),
            name => write!(formatter, " {name}"),
        }
    }
}

impl Auth {
    pub(crate) fn to_request(self) -> v1::SetAuthRequest {
        let state = match self {
            Self::Open => v1::AuthState::Open,
            Self::Observe => v1::AuthState::Observe,
            Self::On => v1::AuthState::On,
        };
        v1::SetAuthRequest { state: state.into() }
    }
}

impl Admin {
    /// Returns the authorization mode and the principal that this client is authenticated as.
    pub async fn auth(&self) -> Result<(Auth, String), AdminError> {
        let request = v1::GetAuthRequest {};
        let response = self.call(RetryMode::Always, request).await?;
        let auth = match response.state() {
            v1::AuthState::On => Auth::On,
            v1::AuthState::Observe => Auth::Observe,
            v1::AuthState::Open | v1::AuthState::Unspecified => Auth::Open,
        };
        Ok((auth, response.principal))
    }

    /// Sets the cluster's authorization mode.
    pub async fn set_auth(&self, auth: Auth) -> Result<(), AdminError> {
        let request = auth.to_request();
        self.call(RetryMode::Always, request).await.map(drop)
    }

    /// Adds a user. Fails if the user already exists.
    pub async fn add_user(
        &self,
        name: &str,
        password: Option<&str>,
        rights: &[Right],
    ) -> Result<(), AdminError> {
        self.put_user(name, password, rights, true).await
    }

    /// Changes a user's password. Sessions authenticated with the old one end within seconds.
    pub async fn set_password(&self, name: &str, password: &str) -> Result<(), AdminError> {
        self.put_user(name, Some(password), &[], false).await
    }

    async fn put_user(
        &self,
        name: &str,
        password: Option<&str>,
        rights: &[Right],
        is_new: bool,
    ) -> Result<(), AdminError> {
        let request = v1::PutUserRequest {
            name: name.to_owned(),
            password: password.unwrap_or_default().to_owned(),
            rights: rights.iter().map(|right| right.0.clone()).collect(),
            is_new,
        };
        self.call(RetryMode::IfNotApplied, request).await.map(drop)
    }

    /// Removes a user, including their keys and permissions.
    pub async fn remove_user(&self, name: &str) -> Result<(), AdminError> {
        let request = v1::RemoveUserRequest { name: name.to_owned() };
        self.call(RetryMode::IfNotApplied, request).await.map(drop)
    }

    /// Lists every user with their keys and permissions. Secrets are not included.
    pub async fn users(&self) -> Result<Vec<User>, AdminError> {
        let request = v1::ListUsersRequest {};
        // Without this, a node of 0.6.0 returns the permissions on later types of resource as text.
        let header = Some(("highwater-resource-kind-max", i32::from(ResourceKind::Subject).into()));
        let options = CallOptions { header, ..CallOptions::default() };
        let response = self.call_with(options, request).await?.into_inner();
        let key = |key: v1::ApiKey| ApiKey {
            id: key.id,
            created_at_ms: key.created_at_ms,
            expires_at_ms: Some(key.expires_at_ms).filter(|expiry| *expiry != 0),
        };
        let user = |user: v1::User| User {
            name: user.name,
            has_password: user.has_password,
            keys: user.keys.into_iter().map(key).collect(),
            rights: user.rights.into_iter().map(Right).collect(),
            other_rights: user.other_rights,
        };
        Ok(response.users.into_iter().map(user).collect())
    }

    /// Grants a permission to a user.
    pub async fn grant(&self, user: &str, right: &Right) -> Result<(), AdminError> {
        self.change_right(user, right, false).await
    }

    /// Withdraws a permission; streams that need it are closed within seconds. Fails if the user
    /// has no such rule, or if a broader rule would still grant the permission.
    pub async fn withdraw(&self, user: &str, right: &Right) -> Result<(), AdminError> {
        self.change_right(user, right, true).await
    }

    async fn change_right(
        &self,
        user: &str,
        right: &Right,
        is_withdrawn: bool,
    ) -> Result<(), AdminError> {
        let right = Some(right.0.clone());
        let request = v1::ChangeRightRequest { user: user.to_owned(), right, is_withdrawn };
        // Not idempotent: a retried grant could undo a concurrent withdrawal, and a retried
        // withdrawal would fail because the rule is gone.
        self.call(RetryMode::IfNotApplied, request).await.map(drop)
    }

    /// Creates an API key for a user. It expires after `lifetime`, if one is given.
    pub async fn create_key(
        &self,
        user: &str,
        lifetime: Option<Duration>,
    ) -> Result<NewApiKey, AdminError> {
        let lifetime = lifetime.unwrap_or_default().as_millis();
        let lifetime_ms = i64::try_from(lifetime).unwrap_or(i64::MAX);
        let request = v1::CreateKeyRequest { user: user.to_owned(), lifetime_ms };
        let v1::CreateKeyResponse { id, key } = self.call(RetryMode::IfNotApplied, request).await?;
        Ok(NewApiKey { id, key })
    }

    /// Revokes an API key.
    pub async fn revoke_key(&self, user: &str, id: &str) -> Result<(), AdminError> {
        let request = v1::RevokeKeyRequest { user: user.to_owned(), id: id.to_owned() };
        self.call(RetryMode::IfNotApplied, request).await.map(drop)
    }

    /// Replaces the quota of a user or a client ID.
    pub async fn set_quota(&self, quota: &Quota) -> Result<(), AdminError> {
        self.put_quota(quota, None).await
    }

    /// Sets only the limits listed in `names`, such as `"connections"`, to their values in `quota`.
    /// Concurrent changes to the other limits are preserved.
    pub async fn set_quota_limits(&self, quota: &Quota, names: &[&str]) -> Result<(), AdminError> {
        // The broker rejects an empty mask, and its error lists the valid names.
        let mask = names.join(",").parse().unwrap_or(AsciiMetadataValue::from_static(""));
        self.put_quota(quota, Some(mask)).await
    }

    async fn put_quota(
        &self,
        quota: &Quota,
        mask: Option<AsciiMetadataValue>,
    ) -> Result<(), AdminError> {
        let client_id = quota.client_id.clone();
        let quota = Some(quota.limits_to_wire());
        let header = mask.map(|mask| (quota_mask::HEADER, mask));
        let options = CallOptions { header, ..CallOptions::default() };
        let Some(client_id) = client_id else {
            let request = v1::SetQuotaRequest { quota };
            return self.call_with(options, request).await.map(drop);
        };
        let quota = Some(v1::ClientQuota { client_id, quota });
        self.call_with(options, v1::SetClientQuotaRequest { quota }).await.map(drop)
    }

    /// Lists every quota without a client ID, sorted by user.
    pub async fn quotas(&self) -> Result<Vec<Quota>, AdminError> {
        let request = v1::ListQuotasRequest {};
        let response = self.call(RetryMode::Always, request).await?;
        Ok(response.quotas.into_iter().map(|wire| Quota::from_wire(wire, None)).collect())
    }

    /// Lists every quota with a client ID, sorted by user and client ID.
    pub async fn client_quotas(&self) -> Result<Vec<Quota>, AdminError> {
        let request = v1::ListClientQuotasRequest {};
        let response = self.call(RetryMode::Always, request).await?;
        let quota = |wire: v1::ClientQuota| {
            Quota::from_wire(wire.quota.unwrap_or_default(), Some(wire.client_id))
        };
        Ok(response.quotas.into_iter().map(quota).collect())
    }

    /// Checks whether a user has a permission, and explains why. `None` checks this client's
    /// principal.
    pub async fn explain(
        &self,
        user: Option<&str>,
        right: &Right,
    ) -> Result<Explanation, AdminError> {
        let (user, right) = (user.unwrap_or_default().to_owned(), Some(right.0.clone()));
        let request = v1::ExplainRequest { user, right };
        let v1::ExplainResponse { is_allowed, why } = self.call(RetryMode::Always, request).await?;
        Ok(Explanation { is_allowed, why })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_round_trip_through_text() {
        for text in [
            "publish topic orders.*",
            "consume group billing",
            "admin cluster",
            "see topic *",
            "publish transaction billing-*",
            "consume queue charges",
            "publish subject orders-*",
        ] {
            assert_eq!(text.parse::<Right>().unwrap().to_string(), text);
        }
        for text in
            ["", "publish", "write topic a", "admin cluster x", "publish topic", "see topic a b"]
        {
            assert!(text.parse::<Right>().unwrap_err().contains("publish|consume"), "{text}");
        }
    }
}
