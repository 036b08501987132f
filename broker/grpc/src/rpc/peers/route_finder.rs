//! Moves a broken link to a relay, and back once it works again (ADR 117).
//!
//! Silence only starts the probes. A route changes if the peer responds through a relay, and then
//! still does not respond directly. So a dead, paused or starting peer keeps its direct route.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use hyper::rt::Executor;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::dial::Dialer;
use super::routes::{RelayNode, Route};
use crate::backoff::Backoff;
use crate::cluster::{Node, NodeId};
use crate::env::Tasks;
use crate::rpc::Servers;

/// The interval between checks for silent links.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The backoff between attempts to repair one silent link.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(4));

/// How long a direct probe may take before relays are tried. A working link then costs no tunnel.
const DIRECT_HEAD_START: Duration = Duration::from_millis(500);

/// The most relays that one attempt tries.
const RELAYS_PER_ATTEMPT: usize = 2;

/// The interval between direct probes while a link is relayed.
const RESTORE_INTERVAL: Duration = Duration::from_secs(1);

/// A link is restored after this many consecutive probes, so that a flapping one stays relayed.
const RESTORE_PROBES: u32 = 3;

/// How long calls may continue in their tunnels after a link is restored.
const DRAIN_TIME: Duration = Duration::from_secs(60);

/// The latest result of [`Node::silent_links`].
type SilentLinks = BTreeMap<NodeId, Vec<NodeId>>;

impl Servers {
    /// Routes this node's connections around broken links, until the future is dropped.
    pub fn find_routes(&self) -> impl Future<Output = ()> + Send + use<> {
        let node = self.service.internals_for_node().node.clone();
        find_routes(node, self.dialer.clone(), self.service.tasks.clone())
    }
}

/// Runs a task for each silent link that has a possible relay, until the future is dropped.
async fn find_routes(node: Node, dialer: Dialer, tasks: Tasks) {
    let silent_links = watch::Sender::new(SilentLinks::new());
    let mut repairs: HashMap<(NodeId, String), AbortOnDropHandle<()>> = HashMap::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        silent_links.send_replace(node.silent_links());
        let address_of = |peer| node.internal_address_of(peer).ok();
        repairs.retain(|(peer, address), task| {
            !task.is_finished() && address_of(*peer).as_ref() == Some(address)
        });
        for (&peer, _) in silent_links.borrow().iter().filter(|(_, relays)| !relays.is_empty()) {
            let Some(address) = address_of(peer) else { continue };
            repairs.entry((peer, address.clone())).or_insert_with(|| {
                let link = Link {
                    node: node.clone(),
                    dialer: dialer.clone(),
                    tasks: tasks.clone(),
                    silent_links: silent_links.subscribe(),
                    peer,
                    address,
                };
                AbortOnDropHandle::new(tasks.spawn(link.repair()))
            });
        }
    }
}

/// This node's direction of the link to one peer.
struct Link {
    node: Node,
    dialer: Dialer,
    tasks: Tasks,
    silent_links: watch::Receiver<SilentLinks>,
    peer: NodeId,
    address: String,
}

impl Link {
    /// Runs until the link is direct and no longer silent.
    async fn repair(self) {
        let mut backoff = BACKOFF;
        while self.is_silent() {
            if let Some(route) = self.find_detour(backoff.failures()).await {
                self.relay(route).await;
                backoff.reset();
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Returns a route through a relay, if one works and the direct route does not.
    async fn find_detour(&self, attempt: u32) -> Option<Route> {
        if self.possible_relays().is_empty()
            || timeout(DIRECT_HEAD_START, self.works(&Route::direct())).await == Ok(true)
        {
            return None;
        }
        let route = self.find_relay(attempt, None).await?;
        // The peer may have started since the first probe.
        (!self.works(&Route::direct()).await).then_some(route)
    }

    /// Returns a working route through another node than `failed`.
    async fn find_relay(&self, attempt: u32, failed: Option<NodeId>) -> Option<Route> {
        let mut relays = self.possible_relays();
        relays.retain(|relay| Some(*relay) != failed);
        let (own_id, peer) = (self.node.id(), self.peer);
        for id in choose_relays(&relays, own_id.wrapping_add(peer), attempt) {
            let Ok(address) = self.node.internal_address_of(id) else { continue };
            let cluster_id = self.node.shared_view().cluster_id.clone();
            let route = Route::through(RelayNode { id, address, peer, cluster_id, own_id });
            if self.works(&route).await {
                return Some(route);
            }
        }
        None
    }

    /// Uses relays until the direct route works again, or no relay does.
    async fn relay(&self, route: Route) {
        let (node, address) = (self.peer, &self.address);
        tokio::select! {
            () = self.wait_until_restored() => {
                let relayed = self.dialer.routes().replace(address, Route::direct());
                tracing::info!(node, address, "the direct link to a peer works again");
                self.tasks.execute(async move {
                    sleep(DRAIN_TIME).await;
                    relayed.close();
                });
            }
            () = self.use_relays(route) => {
                tracing::warn!(node, address, "a peer no longer responds through a relay");
                self.switch_to(Route::direct());
            }
        }
    }

    async fn wait_until_restored(&self) {
        let mut successes = 0;
        while successes < RESTORE_PROBES {
            sleep(RESTORE_INTERVAL).await;
            successes = if self.works(&Route::direct()).await { successes + 1 } else { 0 };
        }
    }

    /// Takes `first`, and the next relay whenever one fails. Returns if there is none.
    async fn use_relays(&self, first: Route) {
        let mut next = Some(first);
        while let Some(route) = next {
            self.switch_to(route.clone());
            tracing::warn!(
                node = self.peer,
                address = self.address,
                relay = route.relay_id(),
                "the direct link to a peer is broken; relaying its connections through another node"
            );
            next = self.find_replacement(&route).await;
        }
    }

    /// Waits until `route` fails, and returns another one if there is any.
    async fn find_replacement(&self, route: &Route) -> Option<Route> {
        let mut backoff = BACKOFF;
        loop {
            sleep(backoff.next_delay()).await;
            if !self.is_silent() {
                backoff.reset();
                continue;
            }
            // The link also stays silent until the peer has repaired its own direction.
            if self.works(route).await || !self.is_silent() {
                continue;
            }
            if let Some(next) = self.find_relay(backoff.failures(), route.relay_id()).await {
                return Some(next);
            }
            // A relay that still reports both links may only be busy.
            if self.is_silent() && self.possible_relays().is_empty() {
                return None;
            }
        }
    }

    fn switch_to(&self, route: Route) {
        self.dialer.routes().replace(&self.address, route).close();
    }

    /// Whether the peer responds on a new connection.
    async fn works(&self, route: &Route) -> bool {
        let dialer = self.dialer.with_route(route.clone());
        match dialer.probe(&self.address, Some(self.peer)).await {
            // A relay also reaches a peer that has moved, but no link to it is broken.
            Ok((_, report)) => {
                route.relay().is_none() || report.member.internal_address == self.address
            }
            Err(error) => {
                let relay = route.relay_id();
                tracing::debug!(node = self.peer, relay, %error, "a probe of a route failed");
                false
            }
        }
    }

    fn is_silent(&self) -> bool {
        self.silent_links.borrow().contains_key(&self.peer)
    }

    fn possible_relays(&self) -> Vec<NodeId> {
        self.silent_links.borrow().get(&self.peer).cloned().unwrap_or_default()
    }
}

impl Drop for Link {
    /// Removes the relay of a peer that has moved or left the cluster.
    fn drop(&mut self) {
        if self.dialer.routes().to(&self.address).relay().is_some() {
            self.switch_to(Route::direct());
        }
    }
}

/// Returns the relays for one attempt. `link` spreads the links over the relays, and consecutive
/// attempts cover all of them.
fn choose_relays(relays: &[NodeId], link: u64, attempt: u32) -> Vec<NodeId> {
    let position = link.wrapping_add(u64::from(attempt) * RELAYS_PER_ATTEMPT as u64);
    let first = position.checked_rem(relays.len() as u64).and_then(|it| usize::try_from(it).ok());
    let rotated = relays.iter().copied().cycle().skip(first.unwrap_or(0));
    rotated.take(RELAYS_PER_ATTEMPT.min(relays.len())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_attempt_tries_the_next_few_relays() {
        let chosen = |link, attempt| choose_relays(&[3, 4, 5, 6, 7], link, attempt);
        assert_eq!([chosen(6, 0), chosen(6, 1), chosen(6, 2)], [[4, 5], [6, 7], [3, 4]]);
        assert_eq!(chosen(7, 0), [5, 6]);
        assert_eq!(choose_relays(&[3], u64::MAX, u32::MAX), [3]);
        assert!(choose_relays(&[], 6, 1).is_empty());
    }
}
