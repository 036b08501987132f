//! Finds out whether nodes reach the same store: each writes a key of its own, once, and the others
//! read it. Equal URLs prove nothing, because two endpoints can have buckets of the same name.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use highwater_remote::{ErrorKind, StoreError};
use highwater_wire::internal::{CallRemoteRequest, CallRemoteResponse, RemoteCall};
use rand::RngExt;

use super::{Shared, Tiering, TieringError};
use crate::cluster::NodeId;

const CONTENT: &[u8] = b"Highwater wrote this object to compare stores. It can be deleted.\n";
/// How long a peer may take to look for a probe.
const PEER_WAIT_MS: u32 = 4_000;
/// For how long a failed comparison stands for those of all partitions.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(1);

/// Whether most nodes have been seen to use this node's store.
#[derive(Default)]
pub(super) enum Agreement {
    #[default]
    Untested,
    Confirmed,
    /// The monotonic time, and why.
    Failed(Duration, TieringError),
}

/// Which of the other live nodes can read the test object that this node has written to its store.
/// Nodes without a store are not counted.
#[derive(Default)]
struct ProbeResults {
    found: usize,
    not_found: Vec<NodeId>,
    unknown: Vec<NodeId>,
}

impl ProbeResults {
    /// Returns why node `own` must not use its store, unless it is certain to be in the majority.
    fn objection(&self, own: NodeId) -> Option<String> {
        let list = |nodes: &[NodeId]| -> String {
            nodes.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(" and ")
        };
        if self.found >= self.not_found.len() + self.unknown.len() {
            None
        } else if self.not_found.is_empty() {
            Some(format!(
                "node {own} uploads nothing until {} can read its store; run 'broker-cli remote \
                 check'",
                list(&self.unknown)
            ))
        } else {
            Some(format!(
                "node {own} uses another store than {}, so it uploads nothing; give all nodes the \
                 same remote.endpoint",
                list(&self.not_found)
            ))
        }
    }
}

impl Tiering {
    /// Responds to [`RemoteCall::FindProbes`].
    pub async fn find_probes(&self, check_id: u64, nodes: &[NodeId]) -> CallRemoteResponse {
        let mut response = CallRemoteResponse::default();
        let Some(shared) = &self.shared else { return response };
        let reads: Vec<_> = nodes.iter().map(|node| shared.find_probe(check_id, *node)).collect();
        response.has_store = true;
        match try_join_all(reads).await {
            Ok(found) => response.found_node_ids = found.into_iter().flatten().collect(),
            Err(error) => response.error = error.message,
        }
        response
    }

    /// Deletes this node's probe.
    pub async fn delete_probe(&self, check_id: u64) -> Result<(), StoreError> {
        match &self.shared {
            Some(shared) => shared.delete_probe(check_id).await,
            None => Ok(()),
        }
    }
}

impl Shared {
    /// Fails unless most nodes use this node's store, or the cluster has a claim, which shows the
    /// right store. Otherwise the first node to upload would decide, even with a wrong endpoint.
    pub(super) async fn check_agreement(&self) -> Result<(), TieringError> {
        if self.node.shared_view().tiering.ownership().greatest_seen().is_some() {
            return Ok(());
        }
        let mut agreement = self.agreement.lock().await;
        match &*agreement {
            Agreement::Confirmed => return Ok(()),
            Agreement::Failed(at, error) if self.clock.monotonic() < *at + FAILURE_AGE_MAX => {
                return Err(error.duplicate());
            }
            Agreement::Untested | Agreement::Failed(..) => {}
        }
        let result = self.compare_with_peers().await;
        *agreement = match &result {
            Ok(()) => Agreement::Confirmed,
            Err(error) => Agreement::Failed(self.clock.monotonic(), error.duplicate()),
        };
        result
    }

    async fn compare_with_peers(&self) -> Result<(), TieringError> {
        let own = self.node.id();
        let mut peers: Vec<NodeId> = self.node.shared_view().nodes.keys().copied().collect();
        peers.retain(|node| *node != own && self.node.is_alive(*node));
        if peers.is_empty() {
            return Ok(());
        }
        let check_id: u64 = self.random.lock().random();
        self.write_probe(check_id).await?;
        let calls: Vec<_> = peers.iter().map(|peer| self.ask_for_probe(*peer, check_id)).collect();
        let mut results = ProbeResults::default();
        for (response, peer) in join_all(calls).await.into_iter().zip(peers) {
            match response.filter(|response| response.error.is_empty()) {
                None => results.unknown.push(peer),
                Some(response) if !response.has_store => {}
                Some(response) if response.found_node_ids.is_empty() => {
                    results.not_found.push(peer)
                }
                Some(_) => results.found += 1,
            }
        }
        // A store that rejects deletions must not stop the uploads.
        _ = self.delete_probe(check_id).await;
        results.objection(own).map_or(Ok(()), |why| Err(TieringError::Blocked(why)))
    }

    async fn ask_for_probe(&self, peer: NodeId, check_id: u64) -> Option<CallRemoteResponse> {
        let request = CallRemoteRequest {
            call: RemoteCall::FindProbes.into(),
            check_id,
            probe_node_ids: vec![self.node.id()],
            wait_ms: PEER_WAIT_MS,
            ..Default::default()
        };
        let address = self.node.internal_address_of(peer).ok()?;
        self.calls.call_remote(&address, request).await.ok()
    }

    pub(super) async fn write_probe(&self, check_id: u64) -> Result<(), StoreError> {
        let key = self.probe_key(check_id, self.node.id());
        self.options.store.put(&key, Bytes::from_static(CONTENT)).await.map(drop)
    }

    async fn find_probe(&self, check_id: u64, node: NodeId) -> Result<Option<NodeId>, StoreError> {
        match self.options.store.get(&self.probe_key(check_id, node)).await {
            Ok(_) => Ok(Some(node)),
            Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn delete_probe(&self, check_id: u64) -> Result<(), StoreError> {
        self.options.store.delete(&self.probe_key(check_id, self.node.id())).await
    }

    /// The key is not in a directory, which would be reported as an unknown topic.
    fn probe_key(&self, check_id: u64, node: NodeId) -> String {
        format!("{}/.check-{check_id:016x}-{node}", self.node.shared_view().cluster_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_needs_a_majority_that_no_silent_node_could_overturn() {
        for (found, not_found, unknown, may_upload) in [
            (0, vec![], vec![], true),
            (1, vec![2], vec![], true),
            (1, vec![], vec![2], true),
            (0, vec![2], vec![], false),
            (0, vec![], vec![2, 3], false),
            (1, vec![2], vec![3], false),
        ] {
            let objection = ProbeResults { found, not_found, unknown }.objection(1);
            assert_eq!(objection.is_none(), may_upload, "{objection:?}");
        }
    }
}
