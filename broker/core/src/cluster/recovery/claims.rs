//! Lets one recovery of a Raft group run at a time, whichever nodes coordinate them.
//!
//! A node claims the group, and then asks the others for their claims. So of two nodes that start at
//! once, at least one sees the other. Claims are kept in memory, because the metadata group may be
//! the one that is lost, and because they must end with their process.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::GetRecoveryClaimRequest;
use parking_lot::Mutex;

use super::Recovery;
use super::peers::ask;
use crate::cluster::{GroupId, NodeId};

/// How long a request waits for another one, before it names the node that runs that.
const WAIT_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The number of this node's claims on each group.
#[derive(Default)]
pub(crate) struct RecoveryClaims(Mutex<BTreeMap<GroupId, usize>>);

/// Keeps other recoveries of a group from starting, until it is dropped.
#[must_use]
pub(super) struct Claim<'a> {
    claims: &'a RecoveryClaims,
    group: GroupId,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let mut counts = self.claims.0.lock();
        match counts.get_mut(&self.group) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = counts.remove(&self.group),
        }
    }
}

impl RecoveryClaims {
    /// Extends a coordinator's claim to a step on this node, which may outlive the coordinator.
    pub(super) fn share(&self, group: GroupId) -> Claim<'_> {
        *self.0.lock().entry(group).or_default() += 1;
        Claim { claims: self, group }
    }

    fn try_claim(&self, group: GroupId) -> Option<Claim<'_>> {
        let mut counts = self.0.lock();
        if counts.contains_key(&group) {
            return None;
        }
        counts.insert(group, 1);
        Some(Claim { claims: self, group })
    }

    /// Claims a group for node `own`, once `lowest_other` finds no other node with a claim. Fails
    /// with the node that has kept it waiting.
    async fn acquire<F: Future<Output = Option<NodeId>>>(
        &self,
        group: GroupId,
        own: NodeId,
        lowest_other: impl Fn() -> F,
    ) -> Result<Claim<'_>, NodeId> {
        let mut other = None;
        let wait = async {
            let mut claim = None;
            loop {
                // The node with the higher ID gives way, or both could wait forever.
                let gives_way = other.is_some_and(|other| other < own);
                claim = if gives_way { None } else { claim.or_else(|| self.try_claim(group)) };
                other = lowest_other().await;
                if let Some(claim) = claim.take_if(|_| other.is_none()) {
                    return claim;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let claim = tokio::time::timeout(WAIT_MAX, wait).await;
        claim.map_err(|_| other.unwrap_or(own))
    }
}

impl<'a> Recovery<'a> {
    /// Handles `NodeService.GetRecoveryClaim`.
    pub fn has_claim(self, group: GroupId) -> bool {
        self.node.inner.recovery_claims.0.lock().contains_key(&group)
    }

    /// Waits until no other node is recovering a group or listing its copies, and claims it. Fails with
    /// the node that has kept it waiting.
    pub(super) async fn claim(self, group: GroupId) -> Result<Claim<'a>, NodeId> {
        let lowest_other = || async move { self.other_claimants(group).await.into_keys().next() };
        self.node.inner.recovery_claims.acquire(group, self.node.id(), lowest_other).await
    }

    /// Returns the other nodes that may have a claim, and whether each has responded.
    pub(super) async fn other_claimants(self, group_id: GroupId) -> BTreeMap<NodeId, bool> {
        let requests = self.recovery_peers(group_id).into_iter().map(|(id, address)| async move {
            let request = GetRecoveryClaimRequest { group_id };
            let response = self.node.inner.deps.calls.get_recovery_claim(&address, request);
            match ask(id, response, |id| self.node.is_alive(id)).await {
                Ok(response) => response?.is_claimed.then_some((id, true)),
                Err(unresponsive) => Some((unresponsive, false)),
            }
        });
        join_all(requests).await.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const GROUP: GroupId = 7;

    /// Claims the group for node `own`, whose requests and their responses each take `latency`.
    async fn acquire(
        nodes: &[RecoveryClaims],
        own: NodeId,
        latency: Duration,
    ) -> Result<Claim<'_>, NodeId> {
        let lowest_other = || async {
            tokio::time::sleep(latency).await;
            let mut others = (0..).zip(nodes).filter(|(id, _)| *id != own);
            let found = others.find(|(_, claims)| claims.0.lock().contains_key(&GROUP));
            tokio::time::sleep(latency).await;
            found.map(|(id, _)| id)
        };
        nodes[usize::try_from(own).unwrap()].acquire(GROUP, own, lowest_other).await
    }

    #[tokio::test(start_paused = true)]
    async fn requests_that_start_together_all_run_one_at_a_time() {
        for (latency_ms, spread_ms) in [(0, 0), (5, 0), (40, 0), (5, 7), (40, 33)] {
            let nodes: [RecoveryClaims; 3] = Default::default();
            let (nodes, is_running) = (&nodes, &Cell::new(false));
            let requests = [2, 0, 1, 0, 2].map(|own| async move {
                let latency = Duration::from_millis(latency_ms + spread_ms * own);
                let _claim = acquire(nodes, own, latency).await.unwrap();
                assert!(!is_running.replace(true));
                tokio::time::sleep(Duration::from_millis(300)).await;
                is_running.set(false);
            });
            join_all(requests).await;
            assert!(nodes.iter().all(|claims| claims.0.lock().is_empty()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn step_that_outlives_its_coordinator_keeps_the_group_claimed() {
        let nodes: [RecoveryClaims; 3] = Default::default();
        let coordinator = acquire(&nodes, 1, Duration::ZERO).await.unwrap();
        let step = nodes[1].share(GROUP);
        drop(coordinator);
        for own in 0..3 {
            assert_eq!(acquire(&nodes, own, Duration::ZERO).await.err(), Some(1));
        }
        drop(step);
        assert!(acquire(&nodes, 2, Duration::ZERO).await.is_ok());
    }
}
