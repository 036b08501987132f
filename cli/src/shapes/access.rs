//! What `auth` and `user` print.

use highwater_client::{ApiKey, Auth, Explanation, Quota, User};
use serde::Serialize;

#[derive(Debug, Serialize)]
pub(crate) struct AuthShape {
    pub(crate) state: &'static str,
    pub(crate) principal: String,
}

impl AuthShape {
    pub(crate) fn new(auth: Auth, principal: String) -> Self {
        let state = match auth {
            Auth::On => "on",
            Auth::Observe => "observe",
            _ => "open",
        };
        Self { state, principal }
    }

    /// The same for people.
    pub(crate) fn meaning(&self) -> &'static str {
        match self.state {
            "on" => "what is not allowed is refused",
            "observe" => "everything is allowed; the brokers log what would be refused",
            _ => "everybody who reaches a port may do everything",
        }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct ExplanationShape {
    pub(crate) is_allowed: bool,
    pub(crate) why: String,
}

impl From<Explanation> for ExplanationShape {
    fn from(told: Explanation) -> Self {
        Self { is_allowed: told.is_allowed, why: told.why }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct UserShape {
    pub(crate) name: String,
    pub(crate) has_password: bool,
    pub(crate) keys: Vec<KeyShape>,
    pub(crate) rights: Vec<String>,
    pub(crate) other_rights: Vec<String>,
}

impl UserShape {
    /// By what it can show who it is.
    pub(crate) fn shows(&self) -> String {
        match (self.has_password, self.keys.len()) {
            (false, 0) => "none stored".to_owned(),
            (true, 0) => "a password".to_owned(),
            (false, 1) => "an API key".to_owned(),
            (false, keys) => format!("{keys} API keys"),
            (true, 1) => "a password, an API key".to_owned(),
            (true, keys) => format!("a password, {keys} API keys"),
        }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct QuotaShape {
    pub(crate) user: String,
    pub(crate) publish_bytes_per_s: Option<u64>,
    pub(crate) consume_bytes_per_s: Option<u64>,
    pub(crate) requests_per_s: Option<u64>,
    pub(crate) connections: Option<u64>,
}

impl From<Quota> for QuotaShape {
    fn from(quota: Quota) -> Self {
        Self {
            user: quota.user,
            publish_bytes_per_s: quota.publish_bytes_per_s,
            consume_bytes_per_s: quota.consume_bytes_per_s,
            requests_per_s: quota.requests_per_s,
            connections: quota.connections,
        }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct KeyShape {
    pub(crate) id: String,
    pub(crate) created_at_ms: i64,
    pub(crate) expires_at_ms: Option<i64>,
}

impl From<User> for UserShape {
    fn from(user: User) -> Self {
        let key = |key: ApiKey| KeyShape {
            id: key.id,
            created_at_ms: key.created_at_ms,
            expires_at_ms: key.expires_at_ms,
        };
        Self {
            name: user.name,
            has_password: user.has_password,
            keys: user.keys.into_iter().map(key).collect(),
            rights: user.rights.iter().map(ToString::to_string).collect(),
            other_rights: user.other_rights,
        }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct NewKeyShape {
    pub(crate) id: String,
    pub(crate) key: String,
}
