//! Compares the nodes' `internal_tls.mode`, for health, readiness and `auth on` (ADR 62).

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::v1::AuthState;

use super::ClusterService;
use crate::config::TlsStage;
use crate::error::BrokerError;
use crate::findings::{Finding, Kind};
use crate::service::NodeId;
use crate::service::error::invalid;

/// How long `auth on` waits to learn the mode of a node that has just started. It exceeds the
/// longest reconnect backoff.
const RECONNECT_WAIT_MAX: Duration = Duration::from_secs(2);
const RECONNECT_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl ClusterService {
    /// Returns the last known stage of every member; `None` if it has not responded yet.
    fn tls_stages(&self) -> BTreeMap<NodeId, Option<TlsStage>> {
        let peers = self.peer_stages.snapshot();
        let stage = |node| match node == self.node.id() {
            true => Some(self.config.tls_stage()),
            false => peers.get(&node).map(|peer| peer.stage),
        };
        self.node.shared_view().nodes.keys().map(|node| (*node, stage(*node))).collect()
    }

    /// Lists the members that are not known to reject plaintext, if there are any.
    fn nodes_accepting_plaintext(&self) -> Option<String> {
        let describe = |(node, stage): (NodeId, Option<TlsStage>)| match stage {
            Some(TlsStage::REQUIRE) => None,
            Some(stage) => Some(format!("node {node} has '{}'", stage.name())),
            None => Some(format!("node {node} has not responded")),
        };
        let nodes: Vec<String> = self.tls_stages().into_iter().filter_map(describe).collect();
        (!nodes.is_empty()).then(|| nodes.join(", "))
    }

    /// Explains, for each running node whose mode does not fit this node's, why it is cut off.
    pub(in crate::service) fn tls_mismatches(&self) -> BTreeMap<NodeId, String> {
        let (own, own_name) = (self.config.tls_stage(), format!("node {}", self.node.id()));
        let running = self.peer_stages.snapshot().into_iter().filter(|(_, peer)| peer.is_current);
        running
            .filter_map(|(node, peer)| {
                Some((node, own.mismatch(&own_name, peer.stage, &format!("node {node}"))?))
            })
            .collect()
    }

    /// Returns a problem while an internal port bypasses authorization, and otherwise a notice while
    /// any node is in `accept` or `prefer`.
    pub(in crate::service) fn plaintext_finding(&self) -> Option<Finding> {
        let stages = self.tls_stages();
        let mut known = stages.values().flatten();
        let (kind, risk) = if self.authorizer.auth_state() == AuthState::On && stages.len() > 1 {
            known.find(|stage| **stage != TlsStage::REQUIRE)?;
            (Kind::AuthorizationBypassed, ", which bypasses authorization")
        } else {
            known.find(|stage| stage.is_transitional())?;
            (Kind::InternalPlaintext, "")
        };
        let nodes = self.nodes_accepting_plaintext()?;
        Some(kind.of_cluster(format!(
            "the internal port accepts plaintext{risk}: continue until internal_tls.mode is \
             'require' on every node; {nodes}"
        )))
    }

    /// Fails if some node's internal port would bypass authorization.
    pub(super) async fn check_internal_ports_secured(&self) -> Result<(), BrokerError> {
        if self.node.shared_member_view()?.nodes.len() == 1 {
            return Ok(());
        }
        if self.config.tls_stage() == TlsStage::REQUIRE {
            let reconnected = async {
                while self.nodes_accepting_plaintext().is_some() {
                    tokio::time::sleep(RECONNECT_POLL_INTERVAL).await;
                }
            };
            let _ = tokio::time::timeout(RECONNECT_WAIT_MAX, reconnected).await;
        }
        let Some(nodes) = self.nodes_accepting_plaintext() else { return Ok(()) };
        Err(invalid(
            "state",
            format!(
                "the internal port would bypass authorization: first set internal_tls on every \
                 node, with internal_tls.mode 'require' (docs/security.md); {nodes}"
            ),
        ))
    }
}
