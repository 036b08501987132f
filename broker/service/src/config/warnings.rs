//! Warnings about settings that are valid, but probably not what the operator wants.

use super::{Config, TlsStage};

impl Config {
    /// Returns one line for each such setting. Assumes that authorization is as `auth.initial` sets it.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings_with(self.auth.is_initially_on)
    }

    /// Returns the warnings for the cluster's actual state.
    pub(crate) fn warnings_with(&self, is_auth_on: bool) -> Vec<String> {
        let consequence = match is_auth_on {
            true => "keep it in a trusted network",
            false => {
                "the node is not ready until authorization is on, or auth.anonymous = \"accepted\""
            }
        };
        let is_open_by_choice = !is_auth_on && self.auth.accepts_anonymous;
        let listeners = self.exposed_listeners().filter(|_| !is_open_by_choice).filter_map(|it| {
            let missing = match (
                it.has_tls,
                it.requires_certificate || (is_auth_on && it.key != "listen.internal"),
            ) {
                (true, true) => return None,
                (true, false) => "authentication",
                (false, true) => "TLS",
                (false, false) => "TLS or authentication",
            };
            Some(format!(
                "{} = {} is reachable from other machines without {missing}: {consequence}",
                it.key, it.bind
            ))
        });
        listeners.chain(self.unused_mode_warning()).chain(self.mirrors.warnings()).collect()
    }

    /// Not an error, because `config print` writes the default mode, and its output must load.
    fn unused_mode_warning(&self) -> Option<String> {
        let is_set = self.origins.contains_key("internal_tls.mode");
        (is_set && self.tls_stage() == TlsStage::Off).then(|| {
            "internal_tls.mode has no effect without internal_tls.cert_file: nodes use plaintext".to_owned()
        })
    }
}
