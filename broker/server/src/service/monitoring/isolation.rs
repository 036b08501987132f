//! Decides what a node may conclude when it reaches no majority (ADR 116).
//!
//! Silence alone does not show which side of it is at fault, so the node looks for evidence at the
//! other nodes' addresses.

use std::io;
use std::time::Duration;

use futures::future::join_all;
use tokio::net::TcpStream;

use crate::cluster::{AddressProbes, NodeId, SharedView};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Why the responding node cannot report the cluster's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Isolation {
    /// A majority is running.
    CutOff,
    /// It may be cut off, or most nodes may be down.
    Undecided,
}

impl Isolation {
    /// Examines the nodes that seem `dead`. Returns `None` if so many of them have certainly
    /// stopped that no other node can have a majority either.
    pub(super) async fn examine(
        view: &SharedView,
        dead: &[NodeId],
        probes: &AddressProbes,
    ) -> Option<Self> {
        let silent = dead.iter().filter(|node| !probes.running.contains(node));
        let checks = silent.filter_map(|node| view.nodes.get(node)).map(|node| async move {
            probes.wrong_directories.iter().any(|(id, _)| *id == node.id)
                || refuses_connections(&node.internal_address).await
        });
        let have_stopped = join_all(checks).await;
        let stopped = have_stopped.iter().filter(|has_stopped| **has_stopped).count();
        Self::decide(view.nodes.len(), have_stopped.len(), stopped)
    }

    /// `stopped` counts those of the `silent` nodes that are known not to run.
    fn decide(members: usize, silent: usize, stopped: usize) -> Option<Self> {
        let is_majority = |nodes: usize| nodes > members / 2;
        if is_majority(members - silent) {
            Some(Self::CutOff)
        } else {
            is_majority(members - stopped).then_some(Self::Undecided)
        }
    }

    pub(super) fn describe(self, own: NodeId, dead: &[NodeId]) -> String {
        match self {
            Self::CutOff => format!(
                "node {own}, which responded, is cut off from most nodes, and cannot report the \
                 cluster's health: check its network"
            ),
            Self::Undecided => {
                let dead: Vec<String> = dead.iter().map(ToString::to_string).collect();
                format!(
                    "node {own}, which responded, reaches no majority: either it is cut off, or \
                     the nodes that it cannot reach are down ({}). Its counts cover only what it \
                     reaches, so check those nodes first (docs/guides/runbook.md)",
                    dead.join(", ")
                )
            }
        }
    }
}

/// Whether the machine at `address` can be reached, and nothing listens there.
async fn refuses_connections(address: &str) -> bool {
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
    matches!(connected, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_nodes_count_as_down_only_if_they_are_known_to_have_stopped() {
        assert_eq!(Isolation::decide(5, 2, 2), Some(Isolation::CutOff));
        assert_eq!(Isolation::decide(5, 4, 0), Some(Isolation::Undecided));
        assert_eq!(Isolation::decide(5, 4, 2), Some(Isolation::Undecided));
        assert_eq!(Isolation::decide(5, 4, 3), None);
        assert_eq!(Isolation::decide(2, 1, 0), Some(Isolation::Undecided));
        assert_eq!(Isolation::decide(2, 1, 1), None);
    }
}
