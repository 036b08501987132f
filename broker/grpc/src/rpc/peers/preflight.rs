//! Checks a configuration and this version against the running nodes, before a node restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use highwater_wire::feature_level;
use highwater_wire::internal::NodeImage;

use super::dial::Dialer;
use super::probe::{PeerReport, ProbeError};
use crate::cluster::{FEATURE_LEVEL, StartError, check_version};
use crate::config::{Config, InternalTlsMode, TlsStage};
use crate::env::Tasks;
use crate::net::NodeTls;

type Outcome = Result<PeerReport, ProbeError>;

/// A configuration, and the reports of the nodes that it leads to.
pub struct Preflight<'a> {
    config: &'a Config,
    /// By internal address. It includes the process that the configuration is to replace.
    outcomes: BTreeMap<String, Outcome>,
}

impl<'a> Preflight<'a> {
    /// Probes the seeds and the node's own address, and then the members that they report.
    pub async fn gather(config: &'a Config, tls: Option<Arc<NodeTls>>, tasks: Tasks) -> Self {
        let dialer = Dialer::new(tls, tasks);
        let mut preflight = Self { config, outcomes: BTreeMap::new() };
        let mut seeds: BTreeSet<String> = config.node.seeds.iter().cloned().collect();
        seeds.insert(preflight.own_address().to_owned());
        preflight.probe_all(&dialer, seeds).await;
        let members = preflight.members().map(|node| node.internal_address.clone()).collect();
        preflight.probe_all(&dialer, members).await;
        preflight
    }

    async fn probe_all(&mut self, dialer: &Dialer, mut addresses: BTreeSet<String>) {
        addresses.retain(|address| !self.outcomes.contains_key(address));
        let mut probes = Vec::new();
        for address in &addresses {
            probes.push(probe_with_either_protocol(dialer, address));
        }
        let outcomes = join_all(probes).await;
        self.outcomes.extend(addresses.into_iter().zip(outcomes));
    }

    /// Fails if the node could not work with the others after a restart. Returns a warning for each
    /// node that could not be compared.
    pub fn check(&self) -> Result<Vec<String>, StartError> {
        self.check_feature_level()?;
        self.check_versions()?;
        self.check_node_id()?;
        self.check_authorization()?;
        self.check_client_tls()?;
        let mut warnings = Vec::from_iter(self.check_exposure()?);
        for (address, outcome) in self.peers() {
            self.check_connection(address, outcome)?;
            if let Err(why) = outcome {
                warnings.push(format!("cannot check against the node at {address}: {why}"));
            }
        }
        Ok(warnings)
    }

    /// Fails if another node runs a version that this one cannot run beside.
    pub fn check_versions(&self) -> Result<(), StartError> {
        // A migrated cluster rejects such a node, which must not keep the others from starting.
        if self.reports().any(|report| report.cluster_level >= Some(feature_level::MIN)) {
            return Ok(());
        }
        let mut reports = self.peers().filter_map(|(_, outcome)| outcome.as_ref().ok());
        let checked = reports.try_for_each(|report| check_version(&report.member));
        checked.map_err(|why| StartError::Config { key: "version", why })
    }

    fn check_feature_level(&self) -> Result<(), StartError> {
        match self.reports().filter_map(|report| report.cluster_level).max() {
            Some(level) if level > FEATURE_LEVEL => Err(StartError::Config {
                key: "version",
                why: format!(
                    "{} supports feature level {FEATURE_LEVEL}, but the cluster is at {level}, \
                     which cannot be lowered; keep the version that the nodes run",
                    env!("CARGO_PKG_VERSION")
                ),
            }),
            _ => Ok(()),
        }
    }

    /// Fails if the node would refuse its clients. Returns a warning if no running node tells whether
    /// authorization is on.
    fn check_exposure(&self) -> Result<Option<String>, StartError> {
        let Some(why) = self.config.needs_authorization() else { return Ok(None) };
        match self.reports().map(|report| report.is_auth_on).max() {
            Some(true) => Ok(None),
            Some(false) => Err(StartError::Config { key: "auth.anonymous", why }),
            None => {
                Ok(Some("cannot check that authorization is on, which this node needs".to_owned()))
            }
        }
    }

    /// Fails if clients could no longer log in, because the node would lose their TLS.
    fn check_client_tls(&self) -> Result<(), StartError> {
        let needs_tls = self.reports().any(|report| report.is_auth_on && report.has_client_tls);
        if needs_tls && self.config.rejects_remote_secrets() {
            let why = "is not set, but authorization is on, and clients cannot log in without TLS; keep it, or set auth.plain_secrets = \"accepted\"";
            return Err(StartError::Config { key: "tls.cert_file", why: why.to_owned() });
        }
        Ok(())
    }

    fn check_node_id(&self) -> Result<(), StartError> {
        let address = self.own_address();
        let member = self.members().find(|node| node.internal_address == address);
        match (self.config.node.id, member) {
            (Some(id), Some(member)) if id != member.id => Err(StartError::Config {
                key: match self.config.tls_stage() {
                    TlsStage::Off => "node.id",
                    TlsStage::On(_) => "internal_tls.cert_file",
                },
                why: format!("names node {id}, but the node at {address} is node {}", member.id),
            }),
            _ => Ok(()),
        }
    }

    /// Fails if this node would be the only way around authorization. A cluster that was
    /// bootstrapped with authorization but without TLS may still pass through the weaker modes.
    pub fn check_authorization(&self) -> Result<(), StartError> {
        let is_secured = |node: &NodeImage| {
            let outcome = self.outcomes.get(&node.internal_address);
            Some(node.id) == self.config.node.id
                || outcome.and_then(stage_of) == Some(TlsStage::REQUIRE)
        };
        let stage = self.config.tls_stage();
        if stage.is_transitional()
            && self.reports().any(|report| report.is_auth_on)
            && self.members().all(is_secured)
        {
            let why = format!(
                "is '{}', but authorization is on, and plaintext connections would bypass it; set \
                 it to 'require', or first run 'broker-cli auth open'",
                stage.name()
            );
            return Err(StartError::Config { key: "internal_tls.mode", why });
        }
        Ok(())
    }

    /// Fails if this node would be cut off from another. The exception is a node that is cut off
    /// already while this one fits the rest: that node needs a repair, which must not be blocked.
    fn check_connection(&self, address: &str, outcome: &Outcome) -> Result<(), StartError> {
        let running = self.outcomes.get(self.own_address());
        if let Err(ProbeError::Certificate(why)) = outcome
            && !running.is_some_and(Result::is_ok)
        {
            let why = format!(
                "the TLS handshake with {address} fails ({why}); to change the CA, first add it to \
                 every node's ca_file"
            );
            return Err(StartError::Config { key: "internal_tls.ca_file", why });
        }
        let Some(peer) = stage_of(outcome) else { return Ok(()) };
        let is_cut_off = running.and_then(stage_of).is_some_and(|own| !own.is_compatible(peer));
        let stage = self.config.tls_stage();
        let rest = self.peers().filter(|(other, _)| *other != address);
        let fits_rest = rest.filter_map(|(_, it)| stage_of(it)).all(|it| stage.is_compatible(it));
        let name = format!("the node at {address}");
        match stage.mismatch("this configuration", peer, &name) {
            Some(why) if !(is_cut_off && fits_rest) => {
                Err(StartError::Config { key: "internal_tls", why })
            }
            _ => Ok(()),
        }
    }

    fn own_address(&self) -> &str {
        let listen = &self.config.listen;
        listen.internal_advertise.as_deref().unwrap_or(&listen.internal)
    }

    fn peers(&self) -> impl Iterator<Item = (&String, &Outcome)> {
        self.outcomes.iter().filter(|(address, _)| *address != self.own_address())
    }

    fn reports(&self) -> impl Iterator<Item = &PeerReport> {
        self.outcomes.values().flatten()
    }

    fn members(&self) -> impl Iterator<Item = &NodeImage> {
        self.reports().flat_map(|report| &report.members)
    }
}

/// Tries TLS first in every mode, so that a wrong certificate is found before it is needed.
async fn probe_with_either_protocol(dialer: &Dialer, address: &str) -> Outcome {
    let probed = match dialer.with_mode(InternalTlsMode::Prefer).probe(address, None).await {
        Err(ProbeError::WrongProtocol(TlsStage::Off)) => {
            dialer.with_mode(InternalTlsMode::Accept).probe(address, None).await
        }
        probed => probed,
    };
    probed.map(|(_, report)| report)
}

fn stage_of(outcome: &Outcome) -> Option<TlsStage> {
    outcome.as_ref().map_or_else(ProbeError::stage, |report| Some(report.stage))
}
