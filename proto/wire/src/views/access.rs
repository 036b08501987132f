//! Users and their API keys.

use serde::Serialize;

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct UserView {
    pub name: String,
    pub has_password: bool,
    pub keys: Vec<KeySummaryView>,
    /// Permissions, such as `publish topic orders` or `see cluster`.
    pub rights: Vec<String>,
    /// ACL rules that no permission expresses.
    pub other_rights: Vec<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct KeySummaryView {
    pub id: String,
    pub created_at_ms: i64,
    pub expires_at_ms: Option<i64>,
}

// Not `Debug`, because it holds a secret.
#[derive(Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct CreatedKeyView {
    pub id: String,
    pub key: String,
}
