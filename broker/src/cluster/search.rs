//! Searches for the other nodes while the metadata leader is unreachable, since all of their
//! addresses may have changed. `addresses` merges the results.

use std::time::Duration;

use highwater_proto::internal::{
    FoundingMember, GetFoundingStateRequest, GetFoundingStateResponse,
};

use super::node::Node;
use super::peer::PeerError;
use crate::together::join_all;

/// Initial and maximum backoff between searches. A restart with unchanged addresses usually
/// reconnects before the first.
const PAUSE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(5));
/// Maximum number of addresses queried per search, besides the seeds.
const ASKED_MAX: usize = 16;

/// An address and the result of querying it.
pub(super) type Heard = (String, Result<GetFoundingStateResponse, PeerError>);

impl Node {
    /// Searches whenever the node is out of contact, until it stops.
    pub(super) async fn search_loop(self) {
        let mut pause = PAUSE.0;
        let mut turn = 0;
        loop {
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(pause) => {}
            }
            if !self.inner.membership.is_member()
                || (self.is_caught_up() && self.is_alive(self.metadata_leader()))
            {
                pause = PAUSE.0;
                self.inner.membership.note_unheard(String::new());
                continue;
            }
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                heard = self.search(turn) => self.inner.membership.note_unheard(self.unheard(&heard)),
            }
            turn += 1;
            pause = (pause * 2).min(PAUSE.1);
        }
    }

    /// Queries the seeds and other nodes, and merges the addresses that they report. In a large
    /// cluster, `turn` selects the subset.
    pub(super) async fn search(&self, turn: usize) -> Vec<Heard> {
        let config = &self.inner.config;
        let mut addresses = config.seeds.clone();
        let known: Vec<String> = self.other_nodes().into_values().collect();
        let from = turn.wrapping_mul(ASKED_MAX) % known.len().max(1);
        addresses.extend(known.iter().cycle().skip(from).take(known.len().min(ASKED_MAX)).cloned());
        addresses.sort_unstable();
        addresses.dedup();
        addresses.retain(|address| *address != config.internal_advertise);
        let request = self.introduction();
        let asked = addresses.into_iter().map(|address| async {
            let answer = self.inner.deps.calls.get_founding_state(&address, request.clone()).await;
            (address, answer)
        });
        let mut heard = join_all(asked).await;
        // A seed may be this node under another name.
        let own = &self.inner.membership.founder.own.incarnation;
        heard.retain(|(_, answer)| {
            let member = answer.as_ref().ok().and_then(|answer| answer.member.as_ref());
            member.is_none_or(|member| member.incarnation != *own)
        });
        heard.iter().filter_map(|(_, answer)| answer.as_ref().ok()).for_each(|it| self.learn(it));
        heard
    }

    /// Builds a state request that also announces this node's address.
    pub(super) fn introduction(&self) -> GetFoundingStateRequest {
        let identity = self.inner.membership.identity();
        GetFoundingStateRequest {
            seeds: self.inner.config.seeds.clone(),
            cluster_id: identity.cluster_id,
            member: Some(self.own_member()),
            boot_counter: identity.boot_counter,
        }
    }

    /// Adopts the fences and addresses in a response, if it comes from this cluster.
    pub(super) fn learn(&self, answer: &GetFoundingStateResponse) {
        if answer.cluster_id == self.inner.membership.cluster_id() {
            self.learn_fences(&answer.fences);
            self.inner.addresses.tell(answer.nodes.clone(), answer.metadata_index);
            self.meet(answer.member.as_ref(), answer.boot_counter);
        }
    }

    /// Records the address that a member reports for itself.
    pub(super) fn meet(&self, member: Option<&FoundingMember>, boot_counter: u64) {
        let metadata = self.metadata();
        let met = member.and_then(|it| self.inner.addresses.introduce(&metadata, it, boot_counter));
        if let Some((node, address)) = met {
            tracing::info!(node, address, "a node's address changed");
        }
    }

    /// Describes the nodes that a search failed to reach; empty if there are none.
    fn unheard(&self, heard: &[Heard]) -> String {
        let own = self.inner.membership.cluster_id();
        let silent = heard.iter().filter_map(|(address, answer)| match answer {
            Ok(answer) if answer.cluster_id == own => None,
            Ok(answer) if answer.cluster_id.is_empty() => {
                Some(format!("the node at {address} belongs to no cluster"))
            }
            Ok(answer) => {
                Some(format!("the node at {address} belongs to cluster {}", answer.cluster_id))
            }
            Err(error) => Some(error.to_string()),
        });
        let silent: Vec<String> = silent.collect();
        match silent.is_empty() {
            true => String::new(),
            false => format!(
                "{}. If the other nodes have new addresses, list a running one in --seeds",
                silent.join("; ")
            ),
        }
    }

    /// Returns an error message if this data directory and the seeds belong to different clusters.
    pub(super) fn foreign_directory(&self, heard: &[Heard]) -> Option<String> {
        let own = self.inner.membership.cluster_id();
        let answered = || heard.iter().filter_map(|(at, answer)| Some((at, answer.as_ref().ok()?)));
        if answered().any(|(_, answer)| answer.cluster_id == own) {
            return None;
        }
        let config = &self.inner.config;
        let metadata = self.metadata();
        let known = metadata.nodes.get(&self.id());
        if known.is_some_and(|node| node.internal_address == config.internal_advertise) {
            // This node's address is unchanged, so the seeds are at fault: removed machines may
            // have bootstrapped another cluster. Keep running until this cluster returns.
            return None;
        }
        let (seed, answer) = answered()
            .find(|(at, answer)| config.seeds.contains(at) && !answer.cluster_id.is_empty())?;
        Some(format!(
            "the data directory belongs to cluster {own}, but seed {seed} to cluster {}; give this node its own directory of that \
             cluster, or the seeds of this one",
            answer.cluster_id
        ))
    }
}
