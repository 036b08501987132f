//! Detects foreign clusters at former addresses of this cluster's nodes.
//!
//! A removed machine that restarts with an empty data directory and its old configuration may find
//! no member at its seeds. It then bootstraps a new cluster, and clients that still have its
//! address write there. Only the original cluster can detect this, by polling its former addresses.
//! This module reports such clusters and takes no action.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::GetFoundingStateRequest;

use crate::cluster::node::Node;

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of addresses queried per poll.
const QUERIED_MAX: usize = 4;
/// Maximum number of removed nodes to check, highest ids first.
const REMOVED_NODES_MAX: usize = 100;

impl Node {
    /// Returns a human-readable warning for each foreign cluster at a former address of this one.
    pub fn other_clusters(&self) -> Vec<String> {
        if self.check_unclaimed().is_err() {
            // This node is the stray one, and its seeds are the real cluster.
            return Vec::new();
        }
        let describe = |(address, cluster): (&String, &String)| {
            format!(
                "another cluster, {cluster}, is running at {address}, a former address of this cluster: stop the broker there, or restart it with this cluster's --seeds and an empty data directory; clients that use its address write to the other cluster"
            )
        };
        self.inner.foreign_clusters.lock().iter().map(describe).collect()
    }

    /// Polls former addresses until the node stops.
    pub(crate) async fn foreign_cluster_loop(self) {
        let mut cursor = 0;
        loop {
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
            if !self.is_caught_up() {
                continue;
            }
            let former = self.former_addresses();
            self.inner.foreign_clusters.lock().retain(|address, _| former.contains(address));
            let next = former.iter().cycle().skip(cursor % former.len().max(1));
            let next: Vec<String> = next.take(former.len().min(QUERIED_MAX)).cloned().collect();
            cursor = cursor.wrapping_add(next.len());
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                _ = join_all(next.iter().map(|address| self.check_former_address(address))) => {}
            }
        }
    }

    /// Returns the former addresses that no current node uses. The seeds are included, because they
    /// may be nodes that were removed before the cluster recorded addresses.
    fn former_addresses(&self) -> BTreeSet<String> {
        let metadata = self.metadata();
        let config = &self.inner.config;
        let former = metadata.removed_addresses.values().rev().take(REMOVED_NODES_MAX);
        let replaced = metadata.replaced_nodes.values().rev().take(REMOVED_NODES_MAX);
        let former = former.chain(replaced.map(|node| &node.internal_address));
        let mut former: BTreeSet<String> = former.chain(&config.seeds).cloned().collect();
        former.remove(&config.internal_advertise);
        for node in metadata.nodes.values() {
            former.remove(&node.internal_address);
        }
        former
    }

    async fn check_former_address(&self, address: &str) {
        let request = GetFoundingStateRequest {
            seeds: self.inner.config.seeds.clone(),
            ..GetFoundingStateRequest::default()
        };
        // No response is the normal case.
        let response = self.inner.deps.calls.get_founding_state(address, request).await;
        let cluster = response.map(|response| response.cluster_id).unwrap_or_default();
        let own = self.inner.membership.cluster_id();
        let mut foreign = self.inner.foreign_clusters.lock();
        if cluster.is_empty() || cluster == own {
            foreign.remove(address);
        } else if foreign.insert(address.to_owned(), cluster.clone()).as_ref() != Some(&cluster) {
            tracing::warn!(
                address,
                cluster,
                "another cluster is running at a former address of this cluster"
            );
        }
    }
}
