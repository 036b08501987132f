//! Warnings about listeners that other machines can reach without TLS or authentication.

use super::keys::{self, ListenerProtocol};
use super::{Config, DEFAULT_LISTENER, KAFKA_PREFIX, TlsStage, is_loopback, split_address};

impl Config {
    /// Settings that are valid but unsafe, one line each. Assumes that authorization is as
    /// `auth.initial` sets it; a running node logs them for its cluster's actual state.
    pub fn warnings(&self) -> Vec<String> {
        self.listener_warnings(self.auth.is_initially_on)
    }

    pub(crate) fn listener_warnings(&self, is_auth_on: bool) -> Vec<String> {
        let is_exposed = |bind: &str| split_address(bind).is_ok_and(|(host, _)| !is_loopback(host));
        let exposed = self.bindings().into_iter().filter(|(_, bind, ..)| is_exposed(bind));
        exposed
            .filter_map(|(key, bind, ..)| {
                let missing = self.missing_protection(&key, is_auth_on)?;
                Some(format!(
                    "{key} = {bind} is reachable from other machines {missing}: keep it in a trusted \
                     network"
                ))
            })
            .chain(self.unused_mode_warning())
            .collect()
    }

    /// Not an error, because `config print` writes the default mode, and its output must load.
    fn unused_mode_warning(&self) -> Option<String> {
        let is_set = self.origins.contains_key("internal_tls.mode");
        (is_set && self.tls_stage() == TlsStage::Off).then(|| {
            "internal_tls.mode has no effect without internal_tls.cert_file: nodes use plaintext"
                .to_owned()
        })
    }

    fn missing_protection(&self, key: &str, is_auth_on: bool) -> Option<&'static str> {
        let listener = match keys::listener_key(key) {
            Some((ListenerProtocol::Kafka, name, _)) => format!("{KAFKA_PREFIX}{name}"),
            Some((ListenerProtocol::Grpc, name, _)) => name.to_owned(),
            None => DEFAULT_LISTENER.to_owned(),
        };
        let neither = "without TLS or authentication";
        match key {
            "listen.http" => Some("and serves health and metrics to any caller"),
            "listen.internal" => (self.tls_stage() != TlsStage::REQUIRE).then_some(neither),
            _ if self.is_plain(&listener) => Some(if is_auth_on { "without TLS" } else { neither }),
            _ if is_auth_on || self.tls.client_ca_file.is_some() => None,
            _ => Some("without authentication ('broker-cli auth on', or tls.client_ca_file)"),
        }
    }
}
