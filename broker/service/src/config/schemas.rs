//! The `schemas.*` keys: the schema registry's REST listener and its default compatibility level.

use highwater_wire::v1::CompatibilityLevel;

use super::{Config, split_address};

/// The listener's name. Configured names cannot contain a colon, so it is unique.
pub const SCHEMA_LISTENER: &str = "schemas:default";
/// The default address: the port that serializers expect, reachable only from the local host.
pub(super) const SCHEMA_ADDRESS: &str = "127.0.0.1:8081";
/// The names of the compatibility levels, for messages.
pub const COMPATIBILITY_VALUES: &str =
    "NONE, BACKWARD, BACKWARD_TRANSITIVE, FORWARD, FORWARD_TRANSITIVE, FULL or FULL_TRANSITIVE";

/// `schemas.*`: the schema registry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SchemasSection {
    /// The bind address of the REST API; `None` disables the listener, but not the registry. If the
    /// default port is in use, the broker runs without the listener.
    pub listen: Option<String>,
    /// The level that applies unless one has been set for the subject or the whole registry.
    pub compatibility: CompatibilityLevel,
}

impl Default for SchemasSection {
    fn default() -> Self {
        Self {
            listen: Some(SCHEMA_ADDRESS.to_owned()),
            compatibility: CompatibilityLevel::Backward,
        }
    }
}

impl Config {
    /// Returns the listener in the form of [`Config::client_listeners`], if there is one. It is not
    /// advertised, because every node serves every request.
    pub fn schema_listener(&self) -> Option<(String, String, Option<String>, String)> {
        let bind = self.schemas.listen.clone()?;
        Some((SCHEMA_LISTENER.to_owned(), bind, None, "schemas.listen".to_owned()))
    }

    /// Returns the host names that the listener accepts, apart from loopback: `web.hosts`, and
    /// every name by which clients already know this node.
    pub fn schema_hosts(&self) -> Vec<String> {
        let addresses =
            self.bindings().into_iter().flat_map(|(_, bind, _, advertise)| [Some(bind), advertise]);
        addresses
            .flatten()
            .filter_map(|address| Some(split_address(&address).ok()?.0.to_lowercase()))
            .chain(self.web_hosts())
            .collect()
    }
}
