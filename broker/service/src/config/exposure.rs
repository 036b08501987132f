//! Which listeners other machines can reach, and what protects them (ADR 134).

use super::addresses::{is_loopback, split_address};
use super::keys::{self, ListenerProtocol};
use super::{Config, DEFAULT_LISTENER, KAFKA_PREFIX, TlsStage};

/// The two ways to serve clients on other machines.
pub const ANONYMOUS_REMEDIES: &str = "run 'broker-cli auth on' (docs/security.md), or give \
    everyone who can connect full access with auth.anonymous = \"accepted\"";

/// A listener that other machines can reach.
pub(super) struct ExposedListener {
    pub(super) key: String,
    pub(super) bind: String,
    pub(super) has_tls: bool,
    pub(super) requires_certificate: bool,
}

impl Config {
    /// Returns the exposed listeners for clients and nodes. `listen.http` serves neither.
    pub(super) fn exposed_listeners(&self) -> impl Iterator<Item = ExposedListener> {
        self.bindings().into_iter().filter_map(|(key, bind, ..)| {
            if key == "listen.http" || is_loopback(split_address(&bind).ok()?.0) {
                return None;
            }
            let name = match keys::listener_key(&key) {
                Some((ListenerProtocol::Kafka, name, _)) => format!("{KAFKA_PREFIX}{name}"),
                Some((ListenerProtocol::Grpc, name, _)) => name.to_owned(),
                None => DEFAULT_LISTENER.to_owned(),
            };
            let is_internal = key == "listen.internal";
            let has_tls =
                if is_internal { self.tls_stage() != TlsStage::Off } else { !self.is_plain(&name) };
            let requires_certificate =
                has_tls && (is_internal || self.tls.client_ca_file.is_some());
            Some(ExposedListener { key, bind, has_tls, requires_certificate })
        })
    }

    /// Returns why this node cannot serve while authorization is not enforced, if it cannot.
    pub fn needs_authorization(&self) -> Option<String> {
        let open = self.exposed_listeners().filter(|it| !it.requires_certificate);
        let keys = Vec::from_iter(open.map(|it| it.key)).join(", ");
        (!keys.is_empty() && !self.auth.accepts_anonymous).then(|| {
            format!("other machines can reach {keys}, and authorization is not enforced: {ANONYMOUS_REMEDIES}")
        })
    }

    /// Whether clients on other machines can connect, but could send no password, key or token.
    pub fn rejects_remote_secrets(&self) -> bool {
        self.tls.cert_file.is_none()
            && !self.auth.takes_plain_secrets
            && self.exposed_listeners().any(|it| it.key != "listen.internal")
    }
}
