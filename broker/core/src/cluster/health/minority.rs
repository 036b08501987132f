//! Decides what a node may conclude when it reaches no majority (ADR 116).
//!
//! Silence alone does not show which side of it is at fault, so the node looks for evidence at the
//! other nodes' addresses.

use futures::future::join_all;

use super::reports::AddressProbes;
use crate::cluster::{NodeId, SharedView};
use crate::findings::{Finding, Kind, Step, format_list};

/// Why the responding node cannot report the cluster's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Minority {
    /// A majority is running.
    CutOff,
    /// It may be cut off, or most nodes may be down.
    Undecided,
}

impl Minority {
    /// Examines the nodes that seem `dead`. Returns `None` if so many of them have certainly
    /// stopped that no other node can have a majority either.
    pub async fn examine<F: Future<Output = bool>>(
        view: &SharedView,
        dead: &[NodeId],
        probes: &AddressProbes,
        refuses_connections: fn(String) -> F,
    ) -> Option<Self> {
        let silent = dead.iter().filter(|node| !probes.running.contains(node));
        let checks = silent.filter_map(|node| view.nodes.get(node)).map(|node| async move {
            probes.wrong_directories.iter().any(|(id, _)| *id == node.id)
                || refuses_connections(node.internal_address.clone()).await
        });
        let have_stopped = join_all(checks).await;
        let stopped = have_stopped.iter().filter(|has_stopped| **has_stopped).count();
        let unusable = probes.without_metadata.len();
        Self::decide(view.nodes.len(), have_stopped.len() + unusable, stopped + unusable)
    }

    /// `stopped` counts those of the `silent` nodes that are known not to take part.
    pub(crate) fn decide(members: usize, silent: usize, stopped: usize) -> Option<Self> {
        let is_majority = |nodes: usize| nodes > members / 2;
        if is_majority(members - silent) {
            Some(Self::CutOff)
        } else {
            is_majority(members - stopped).then_some(Self::Undecided)
        }
    }

    pub(super) fn describe(self, own: NodeId, dead: &[NodeId]) -> Finding {
        let finding = match self {
            Self::CutOff => Kind::NoMajority.of_node(own, format!(
                "node {own}, which responded, is cut off from most nodes, and cannot report the \
                 cluster's health"
            )).advise("check its network"),
            Self::Undecided => Kind::NoMajority.of_node(own, format!(
                "node {own}, which responded, reaches no majority: either it is cut off, or the \
                 nodes that it cannot reach are down ({}).",
                format_list(dead)
            )).advise(
                "Its counts cover only what it reaches, so check those nodes first \
                 (docs/guides/runbook.md)"
            ),
        };
        let starts = dead.iter().map(|node| Step::Start(*node));
        finding
            .remedy([Step::RepairNetwork(own)])
            .remedy(starts.filter(|_| self == Self::Undecided))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_nodes_count_as_down_only_if_they_are_known_to_have_stopped() {
        assert_eq!(Minority::decide(5, 2, 2), Some(Minority::CutOff));
        assert_eq!(Minority::decide(5, 4, 0), Some(Minority::Undecided));
        assert_eq!(Minority::decide(5, 4, 2), Some(Minority::Undecided));
        assert_eq!(Minority::decide(5, 4, 3), None);
        assert_eq!(Minority::decide(2, 1, 0), Some(Minority::Undecided));
        assert_eq!(Minority::decide(2, 1, 1), None);
    }
}
