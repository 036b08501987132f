//! Searches for the other nodes while the metadata leader is unreachable, since all of their
//! addresses may have changed. `addresses` merges the results.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{FoundingMember, GetFoundingStateRequest};

use crate::backoff::Backoff;
use crate::cluster::node::Node;
use crate::cluster::peer::{PeerError, PeerState};

/// The backoff between searches. A restart with unchanged addresses usually reconnects before the
/// first search.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(5));
/// Maximum number of addresses queried per search, besides the seeds.
const QUERIED_MAX: usize = 16;

/// An address and the result of querying it.
pub(crate) type SearchResult = (String, Result<PeerState, PeerError>);

impl Node {
    /// Searches whenever the node is not caught up or has lost the metadata leader, until it stops.
    pub(crate) async fn search_loop(self) {
        let mut backoff = BACKOFF;
        let mut round = 0;
        loop {
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(backoff.next_delay()) => {}
            }
            if !self.inner.membership.is_member()
                || (self.is_caught_up() && self.is_alive(self.metadata_leader()))
            {
                backoff.reset();
                self.inner.membership.set_unreachable_reason(String::new());
                continue;
            }
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                results = self.search(round) => self.inner.membership.set_unreachable_reason(self.describe_unreachable(&results)),
            }
            round += 1;
        }
    }

    /// Queries the seeds and other nodes, and merges the addresses that they report. In a large
    /// cluster, `round` selects the subset.
    pub(crate) async fn search(&self, round: usize) -> Vec<SearchResult> {
        let config = &self.inner.config;
        let mut addresses = config.seeds.clone();
        let peers = self.inner.membership.bootstrapper.peers.iter().cloned();
        let known: Vec<String> = self.other_nodes().into_values().chain(peers).collect();
        let from = round.wrapping_mul(QUERIED_MAX) % known.len().max(1);
        addresses
            .extend(known.iter().cycle().skip(from).take(known.len().min(QUERIED_MAX)).cloned());
        addresses.sort_unstable();
        addresses.dedup();
        addresses.retain(|address| *address != config.internal_advertise);
        let request = self.state_request();
        let requests = addresses.into_iter().map(|address| async {
            let response =
                self.inner.deps.calls.get_founding_state(&address, request.clone()).await;
            (address, response)
        });
        let mut results = join_all(requests).await;
        // A seed may be this node under another name.
        let own = &self.inner.membership.bootstrapper.own.incarnation;
        results.retain(|(_, response)| {
            let member = response.as_ref().ok().and_then(|response| response.member.as_ref());
            member.is_none_or(|member| member.incarnation != *own)
        });
        results
            .iter()
            .filter_map(|(_, response)| response.as_ref().ok())
            .for_each(|response| self.merge_peer_state(response));
        results
    }

    /// Asks who runs at an address. The call has its name from its first use, in founding.
    pub(crate) async fn identify_peer(&self, address: &str) -> Result<PeerState, PeerError> {
        self.inner.deps.calls.get_founding_state(address, GetFoundingStateRequest::default()).await
    }

    /// Builds a state request that also announces this node's address.
    pub(crate) fn state_request(&self) -> GetFoundingStateRequest {
        GetFoundingStateRequest {
            seeds: self.inner.config.seeds.clone(),
            cluster_id: self.inner.membership.cluster_id(),
            member: Some(self.own_member()),
            boot_counter: self.inner.runs.boot_counter(),
            claimed_node_id: 0,
        }
    }

    /// Adopts the fences and addresses in a response, and checks what it knows of this node's
    /// directory, if it comes from this cluster.
    pub(crate) fn merge_peer_state(&self, response: &PeerState) {
        if response.cluster_id == self.inner.membership.cluster_id() {
            let runs = &self.inner.runs;
            response.caller_run.iter().for_each(|remembered| runs.check(remembered));
            if let Some(own) = response.nodes.iter().find(|node| node.id == self.id()) {
                runs.check_counter(&own.incarnation, own.boot_counter);
            } else if response.metadata_index > self.metadata().applied_index
                && self.metadata().nodes.contains_key(&self.id())
            {
                self.inner.confirmation.was_replaced.store(true, Ordering::Release);
            }
            self.fencing().learn_fences(&response.fences);
            self.inner.addresses.merge_reports(response.nodes.clone(), response.metadata_index);
            self.record_member_address(response.member.as_ref(), response.boot_counter);
        }
    }

    /// Records the address that a member reports for itself.
    pub(crate) fn record_member_address(&self, member: Option<&FoundingMember>, boot_counter: u64) {
        let metadata = self.metadata();
        let changed = member.and_then(|member| {
            self.inner.addresses.record_self_report(&metadata, member, boot_counter)
        });
        if let Some((node, address)) = changed {
            tracing::info!(node, address, "a node's address changed");
        }
    }

    /// Describes the nodes that a search failed to reach; empty if there are none.
    fn describe_unreachable(&self, results: &[SearchResult]) -> String {
        let own = self.inner.membership.cluster_id();
        let problems = results.iter().filter_map(|(address, response)| match response {
            Ok(response) if response.cluster_id == own => None,
            Ok(response) if response.cluster_id.is_empty() => {
                Some(format!("the node at {address} belongs to no cluster"))
            }
            Ok(response) => {
                Some(format!("the node at {address} belongs to cluster {}", response.cluster_id))
            }
            Err(error) => Some(error.to_string()),
        });
        let problems: Vec<String> = problems.collect();
        match problems.is_empty() {
            true => String::new(),
            false => format!(
                "{}. If the other nodes have new addresses, list a running one in --seeds",
                problems.join("; ")
            ),
        }
    }

    /// Returns an error message if this data directory and the seeds belong to different clusters.
    pub(crate) fn foreign_directory_error(&self, results: &[SearchResult]) -> Option<String> {
        let own = self.inner.membership.cluster_id();
        let responses =
            || results.iter().filter_map(|(at, response)| Some((at, response.as_ref().ok()?)));
        if responses().any(|(_, response)| response.cluster_id == own) {
            return None;
        }
        let config = &self.inner.config;
        let metadata = self.metadata();
        let known = metadata.nodes.get(&self.id());
        if known.is_some_and(|node| node.internal_address == config.internal_advertise) {
            // This node's address is unchanged, so the seeds are at fault: removed machines may
            // have bootstrapped another cluster. Keep running until this node's cluster is
            // reachable again.
            return None;
        }
        let (seed, response) = responses()
            .find(|(at, response)| config.seeds.contains(at) && !response.cluster_id.is_empty())?;
        Some(format!(
            "the data directory belongs to cluster {own}, but seed {seed} belongs to cluster {}; use this node's data directory for the seed's cluster, or list seeds of the directory's cluster",
            response.cluster_id
        ))
    }
}
