//! Keeps a member that has lost its disk from serving as a cluster of its own.
//!
//! The first node of a cluster usually has no seeds. With an empty data directory, it bootstraps
//! again, and its clients' events would never reach the real cluster. So the metadata leader claims
//! the addresses of its absent members, and such a node stops serving while it is claimed.

use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::GetFoundingStateRequest;

use crate::cluster::Node;
use crate::error::BrokerError;

const CLAIM_INTERVAL: Duration = Duration::from_secs(1);
/// A claim outlasts an election in the claiming cluster, and a turn through its absent members.
const CLAIM_LEASE: Duration = Duration::from_secs(30);
/// The most addresses that are claimed in one interval.
const CLAIMED_MAX: usize = 8;

impl Node {
    /// Fails while another cluster claims this node.
    #[inline]
    pub fn check_unclaimed(&self) -> Result<(), BrokerError> {
        self.inner.claim.reason().map_or(Ok(()), |why| Err(BrokerError::NotReady { why }))
    }

    /// Accepts the claim in `request`, if this node is its cluster's only member. Seeds that it has
    /// got since its bootstrap change nothing.
    pub(in crate::cluster) fn receive_claim(&self, request: &GetFoundingStateRequest) {
        let metadata = self.metadata();
        let is_alone = metadata.nodes.len() == 1;
        let is_foreign =
            !request.cluster_id.is_empty() && request.cluster_id != metadata.cluster_id;
        if is_alone && is_foreign && request.claimed_node_id == self.id() {
            self.inner.claim.hold(
                &request.cluster_id,
                self.id(),
                self.inner.deps.clock.monotonic() + CLAIM_LEASE,
            );
        }
    }
}

/// Renews this cluster's claims while `node` leads its metadata, and lets a claim on `node` expire.
pub(in crate::cluster) async fn run(node: Node) {
    let rounds = async {
        for round in 0..usize::MAX {
            tokio::time::sleep(CLAIM_INTERVAL).await;
            node.inner.claim.expire(node.inner.deps.clock.monotonic());
            // A leader steps down without a live majority.
            if node.is_caught_up() && node.metadata_leader() == node.id() {
                _ = tokio::time::timeout(CLAIM_INTERVAL, claim_absent_members(&node, round)).await;
            }
        }
    };
    node.inner.cancel.run_until_cancelled(rounds).await;
}

async fn claim_absent_members(node: &Node, round: usize) {
    let metadata = node.metadata();
    let members = metadata.nodes.values().chain(metadata.replaced_nodes.values());
    let absent = Vec::from_iter(members.filter(|member| !node.is_alive(member.id)));
    let first = round.wrapping_mul(CLAIMED_MAX) % absent.len().max(1);
    let claimed = absent.iter().cycle().skip(first).take(absent.len().min(CLAIMED_MAX));
    let claims = claimed.map(|member| {
        let request = GetFoundingStateRequest {
            cluster_id: metadata.cluster_id.clone(),
            claimed_node_id: member.id,
            ..GetFoundingStateRequest::default()
        };
        // No response is the normal case.
        node.inner.deps.calls.get_founding_state(&member.internal_address, request)
    });
    join_all(claims).await;
}
