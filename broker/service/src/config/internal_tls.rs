//! `internal_tls.mode`: the steps that take a running cluster from plaintext to TLS (ADR 62).

use super::Config;

/// How a node with a certificate uses it on connections between nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum InternalTlsMode {
    /// Listens for TLS and plaintext, and dials plaintext.
    Accept,
    /// Listens for TLS and plaintext, and dials TLS.
    Prefer,
    /// Uses only TLS.
    #[default]
    Require,
}

impl InternalTlsMode {
    pub(super) const VALUES: &str = "accept, prefer or require";

    pub fn name(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Prefer => "prefer",
            Self::Require => "require",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Accept, Self::Prefer, Self::Require].into_iter().find(|mode| mode.name() == name)
    }
}

/// A node's [`InternalTlsMode`], or that it has no certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsStage {
    Off,
    On(InternalTlsMode),
}

impl TlsStage {
    pub const REQUIRE: Self = Self::On(InternalTlsMode::Require);

    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::On(mode) => mode.name(),
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        InternalTlsMode::from_name(name).map(Self::On).or((name == "off").then_some(Self::Off))
    }

    pub fn dials_tls(self) -> bool {
        matches!(self, Self::On(InternalTlsMode::Prefer | InternalTlsMode::Require))
    }

    /// Whether the node listens for both TLS and plaintext.
    pub fn is_transitional(self) -> bool {
        matches!(self, Self::On(InternalTlsMode::Accept | InternalTlsMode::Prefer))
    }

    fn can_dial(self, peer: Self) -> bool {
        peer.is_transitional() || self.dials_tls() == peer.dials_tls()
    }

    /// Whether two nodes can each connect to the other.
    pub fn is_compatible(self, peer: Self) -> bool {
        self.can_dial(peer) && peer.can_dial(self)
    }

    /// Explains why two nodes cannot work together, if so. The names are subjects such as "node 1".
    pub fn mismatch(self, own_name: &str, peer: Self, peer_name: &str) -> Option<String> {
        (!self.is_compatible(peer)).then(|| {
            format!(
                "internal_tls.mode mismatch: {peer_name} has '{}' and {own_name} has '{}'; nodes may \
                 be only one step apart in the order off (no certificate), accept, prefer, require",
                peer.name(),
                self.name()
            )
        })
    }
}

impl Config {
    pub fn tls_stage(&self) -> TlsStage {
        match self.internal_tls.cert_file {
            Some(_) => TlsStage::On(self.internal_tls_mode),
            None => TlsStage::Off,
        }
    }
}
