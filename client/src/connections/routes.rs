//! Chooses the address at which to reach each node (ADR 38).
//!
//! A node's advertised address is often wrong for a client, as behind `docker run -p 17420:7420`, a
//! tunnel or a load balancer. In order of preference, a node is reached at:
//!
//! 1. an alias: a bootstrap address at which only that node has responded. Every response there
//!    identifies its node, because a load balancer may choose another at any call. That is
//!    harmless: the other node redirects the call, as it does after a change of leader.
//! 2. its advertised address, once a probe has found it there.
//! 3. a forwarded address, `node 2 via HOST:PORT`. Calls go to the entry `HOST:PORT`, and whichever
//!    node receives them passes them on.
//!
//! The rest of the client treats all three alike, and a change of address like a change of leader.
//! This module only keeps the state; [`search`](super::search) makes the probes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_wire::responder::{self, ANY_CLUSTER, RESPONDER_HEADER};
use highwater_wire::v1;
use parking_lot::Mutex;
use tonic::codegen::http::{HeaderMap, HeaderValue};

use super::RoutingNotice;

/// What is known about the nodes at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    /// No node has responded yet.
    Unknown,
    /// Only this node has responded at a bootstrap address, or it was the last at another.
    Node(u64),
    /// Several nodes have responded at a bootstrap address.
    Several,
    /// An older node has responded, which does not identify itself.
    Unidentified,
}

/// A bootstrap address, or an advertised one at which the cluster has responded.
#[derive(Debug)]
struct KnownAddress {
    address: Arc<str>,
    target: Target,
    is_bootstrap: bool,
}

#[derive(Debug, Default)]
struct NodeRoute {
    advertised: Arc<str>,
    /// Whether another live node advertises the same address.
    is_shared: bool,
    /// Whether probes have reached the node only through another.
    is_forwarded: bool,
}

/// What a call must do before it uses an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Preparation {
    Nothing,
    /// Find out whether the address leads to this node.
    Verify(u64),
    /// Start a search for a better route to this node, without waiting for it.
    Search(u64),
    /// Wait for a search, because a bootstrap address that was down may lead to this node.
    AwaitSearch(u64),
    /// Use this address instead.
    MoveTo(Arc<str>),
}

/// The nodes behind the addresses, and the addresses that are failing.
#[derive(Debug)]
pub(crate) struct Routes {
    state: Mutex<State>,
    on_routing_notice: Option<fn(&RoutingNotice)>,
}

#[derive(Debug, Default)]
struct State {
    /// Bootstrap addresses come first.
    known: Vec<KnownAddress>,
    nodes: BTreeMap<u64, NodeRoute>,
    /// The ID of the cluster that last responded at a bootstrap address.
    cluster: Option<HeaderValue>,
    /// Whether another address has been chosen instead of a node's advertised address.
    has_rerouted: bool,
    has_reported_forwarding: bool,
    has_reported_other_cluster: bool,
    /// For each address whose last call failed, the value of `failure_count` at that time.
    failures: HashMap<Arc<str>, u64>,
    failure_count: u64,
}

/// Returns the node and the entry of a forwarded address.
pub(crate) fn parse_forwarded(address: &str) -> Option<(u64, &str)> {
    let (node, entry) = address.strip_prefix("node ")?.split_once(" via ")?;
    Some((node.parse().ok()?, entry))
}

/// Returns the node and the cluster that a response came from.
pub(super) fn responder_of(headers: &HeaderMap) -> Option<(u64, &str)> {
    responder::decode(headers.get(RESPONDER_HEADER)?.to_str().ok()?)
}

impl Routes {
    pub(crate) fn new(bootstrap: &[String], on_routing_notice: Option<fn(&RoutingNotice)>) -> Self {
        let known = bootstrap.iter().map(|address| KnownAddress {
            address: address.as_str().into(),
            target: Target::Unknown,
            is_bootstrap: true,
        });
        let state = State { known: known.collect(), ..State::default() };
        Self { state: Mutex::new(state), on_routing_notice }
    }

    /// Replaces the list of the cluster's nodes.
    pub(crate) fn set_nodes(&self, nodes: &[v1::Node]) {
        let mut state = self.state.lock();
        let previous = std::mem::take(&mut state.nodes);
        for node in nodes {
            let is_rival = |other: &v1::Node| other.alive && other.id != node.id;
            let is_shared = nodes.iter().any(|it| is_rival(it) && it.address == node.address);
            let before = previous.get(&node.id).filter(|it| *it.advertised == node.address);
            // The node may have replaced another at its address.
            if before.is_none()
                && !previous.is_empty()
                && !is_shared
                && let Some(known) = state.known_mut(&node.address)
                && known.target != Target::Node(node.id)
            {
                known.target = Target::Unknown;
            }
            let is_forwarded = before.is_some_and(|it| it.is_forwarded);
            let advertised = node.address.as_str().into();
            state.nodes.insert(node.id, NodeRoute { advertised, is_shared, is_forwarded });
        }
        let is_advertised = |address: &str| nodes.iter().any(|node| node.address == address);
        state.known.retain(|known| known.is_bootstrap || is_advertised(&known.address));
    }

    /// Returns the address to use for a node. While calls fail, its addresses take turns.
    pub(crate) fn address(&self, node: u64, advertised: &str) -> Arc<str> {
        let mut state = self.state.lock();
        let route = state.nodes.entry(node).or_default();
        if *route.advertised != *advertised {
            *route = NodeRoute { advertised: advertised.into(), ..NodeRoute::default() };
        }
        let chosen = state.choose(node).unwrap_or_else(|| advertised.into());
        state.has_rerouted |= *chosen != *advertised;
        chosen
    }

    /// Returns the bootstrap addresses at which no node has responded yet. Returns none in a cluster
    /// whose nodes do not identify themselves.
    pub(crate) fn unidentified(&self) -> Vec<Arc<str>> {
        let state = self.state.lock();
        let unknown =
            state.known.iter().filter(|it| it.is_bootstrap && it.target == Target::Unknown);
        unknown.filter(|_| state.cluster.is_some()).map(|known| known.address.clone()).collect()
    }

    /// Returns the nodes that have an alias, if there is a sign that the advertised addresses are
    /// not meant for this client.
    pub(crate) fn nodes_to_prefer(&self) -> Vec<u64> {
        let state = self.state.lock();
        let (mut nodes, mut has_doubt) = (Vec::new(), false);
        for known in state.known.iter().filter(|known| known.is_bootstrap) {
            let Target::Node(node) = known.target else { continue };
            let Some(route) = state.nodes.get(&node) else { continue };
            has_doubt |= route.is_shared || route.advertised != known.address;
            nodes.push(node);
        }
        if has_doubt { nodes } else { Vec::new() }
    }

    /// Returns whether both clients are known to be connected to the same cluster.
    pub(crate) fn is_same_cluster(&self, other: &Self) -> bool {
        let cluster = self.cluster();
        cluster.is_some() && cluster == other.cluster()
    }

    /// Whether the last call to an address failed.
    pub(crate) fn is_failing(&self, address: &str) -> bool {
        self.state.lock().failures.contains_key(address)
    }

    pub(super) fn cluster(&self) -> Option<HeaderValue> {
        self.state.lock().cluster.clone()
    }

    /// Returns the cluster that a call to `address` is meant for, if the broker needs to know.
    ///
    /// The bootstrap addresses define the cluster. If they differ from the advertised ones, the
    /// latter may lead to an unrelated broker, such as one on the host's own port 7420.
    pub(super) fn expected_cluster(&self, address: &str) -> Option<HeaderValue> {
        let state = self.state.lock();
        if let Some((node, _)) = parse_forwarded(address) {
            let cluster = state.cluster.as_ref()?.to_str().ok()?;
            return HeaderValue::try_from(responder::encode(node, cluster)).ok();
        }
        match state.is_bootstrap(address) {
            true => Some(HeaderValue::from_static(ANY_CLUSTER)),
            false => state.cluster.clone().filter(|_| state.has_rerouted),
        }
    }

    pub(super) fn is_bootstrap(&self, address: &str) -> bool {
        self.state.lock().is_bootstrap(address)
    }

    pub(super) fn preparation(&self, address: &str) -> Preparation {
        let state = self.state.lock();
        if let Some((node, _)) = parse_forwarded(address) {
            let is_decided = state.nodes.get(&node).is_none_or(|route| route.is_forwarded);
            return match is_decided || state.possible_aliases().next().is_none() {
                true => Preparation::Search(node),
                false => Preparation::AwaitSearch(node),
            };
        }
        if state.cluster.is_none() {
            return Preparation::Nothing;
        }
        let node = match state.known(address).map(|known| (known.is_bootstrap, known.target)) {
            Some((true, Target::Node(node))) => Some(node),
            Some((true, Target::Several)) => None,
            _ => state.advertiser(address),
        };
        let Some(node) = node else { return Preparation::Nothing };
        if state.leads_to(address, node) {
            return match state.failures.contains_key(address) {
                true => Preparation::Search(node),
                false => Preparation::Nothing,
            };
        }
        match state.choose(node).filter(|chosen| parse_forwarded(chosen).is_some()) {
            Some(forwarded) => Preparation::MoveTo(forwarded),
            None => Preparation::Verify(node),
        }
    }

    /// Returns the address that is now chosen for a node, unless that is `address`.
    pub(super) fn replacement(&self, node: u64, address: &str) -> Option<Arc<str>> {
        self.state.lock().choose(node).filter(|chosen| **chosen != *address)
    }

    /// Returns the addresses to probe for a direct route. A shared address is not one, but until it
    /// has responded it may turn out to be another entry.
    pub(super) fn addresses_to_probe(&self, node: u64) -> Vec<Arc<str>> {
        let state = self.state.lock();
        let mut addresses: Vec<_> = state.direct(node).into_iter().cloned().collect();
        addresses.extend(state.possible_aliases().cloned());
        let shared = state.nodes.get(&node).filter(|route| route.is_shared);
        let shared = shared.map(|route| route.advertised.clone());
        addresses.extend(shared.filter(|address| state.known(address).is_none()));
        addresses
    }

    /// Whether `address` has led to the node, and may be used for it.
    pub(super) fn is_direct(&self, address: &str, node: u64) -> bool {
        let state = self.state.lock();
        state.leads_to(address, node) && state.direct(node).iter().any(|it| ***it == *address)
    }

    /// Returns the forwarded address through the most promising entry, if there is any.
    pub(super) fn forwarded(&self, node: u64) -> Option<Arc<str>> {
        self.state.lock().forwarded(node)
    }

    /// Whether calls to this node use a forwarded address.
    pub(super) fn is_forwarded(&self, node: u64) -> bool {
        self.state.lock().choose(node).is_some_and(|chosen| parse_forwarded(&chosen).is_some())
    }

    /// Whether probes have found any node to need forwarding.
    pub(super) fn is_any_forwarded(&self) -> bool {
        self.state.lock().nodes.values().any(|route| route.is_forwarded)
    }

    pub(super) fn set_forwarded(&self, node: u64, is_forwarded: bool) {
        if let Some(route) = self.state.lock().nodes.get_mut(&node) {
            route.is_forwarded = is_forwarded;
        }
    }

    /// Reports the first call that a node has forwarded to `address`.
    pub(super) fn report_forwarding(&self, address: &str) {
        let Some((node, entry)) = parse_forwarded(address) else { return };
        let mut state = self.state.lock();
        let Some(advertised) = state.nodes.get(&node).map(|it| it.advertised.clone()) else {
            return;
        };
        if std::mem::replace(&mut state.has_reported_forwarding, true) {
            return;
        }
        drop(state);
        let (advertised, entry) = (advertised.to_string(), entry.to_owned());
        self.report(&RoutingNotice::Forwarding { node, advertised, entry });
    }

    fn report(&self, notice: &RoutingNotice) {
        tracing::warn!("{notice}");
        if let Some(report) = self.on_routing_notice {
            report(notice);
        }
    }

    /// Records that a call to `address` did not reach a broker.
    pub(super) fn record_failure(&self, address: &Arc<str>) {
        self.state.lock().record_failure(address);
    }

    /// Records the headers of a broker's response. `has_asked` means that every broker which can
    /// identify itself does so in a successful response to this call.
    pub(super) fn record_response(&self, address: &Arc<str>, headers: &HeaderMap, has_asked: bool) {
        let mut state = self.state.lock();
        state.failures.remove(address);
        if let Some((_, entry)) = parse_forwarded(address) {
            state.failures.remove(entry);
            return;
        }
        let is_bootstrap = state.is_bootstrap(address);
        let Some((node, cluster)) = responder_of(headers) else {
            // A call that is rejected before it runs, as for its credentials, may have no such
            // header. A broker of another cluster rejects it as UNAVAILABLE.
            match headers.get("grpc-status") {
                None if has_asked => state.set_target(address, Target::Unidentified),
                Some(code) if has_asked && !is_bootstrap && code == "14" => {
                    state.record_failure(address);
                }
                _ => {}
            }
            return;
        };
        let mut notice = None;
        if !cluster.is_empty() && state.cluster.as_ref().is_none_or(|known| known != cluster) {
            if !is_bootstrap {
                return;
            }
            if let Some(previous) = state.cluster.as_ref().and_then(|it| it.to_str().ok())
                && !state.has_reported_other_cluster
            {
                notice = Some(RoutingNotice::OtherCluster {
                    address: address.to_string(),
                    previous: previous.to_owned(),
                    current: cluster.to_owned(),
                });
                state.has_reported_other_cluster = true;
            }
            // A new cluster assigns its node IDs afresh.
            state.cluster = HeaderValue::from_str(cluster).ok();
            state.known.retain(|known| known.is_bootstrap);
            state.known.iter_mut().for_each(|known| known.target = Target::Unknown);
            state.nodes.values_mut().for_each(|route| route.is_forwarded = false);
        }
        let target = match state.known(address).map_or(Target::Unknown, |known| known.target) {
            Target::Unknown if node == 0 => return,
            _ if !is_bootstrap => Target::Node(node),
            Target::Unknown => Target::Node(node),
            Target::Node(known) if known == node => Target::Node(node),
            Target::Node(_) | Target::Several => Target::Several,
            Target::Unidentified => Target::Unidentified,
        };
        state.set_target(address, target);
        if is_bootstrap
            && target == Target::Node(node)
            && let Some(route) = state.nodes.get_mut(&node)
        {
            route.is_forwarded = false;
        }
        drop(state);
        if let Some(notice) = notice {
            self.report(&notice);
        }
    }
}

impl State {
    fn known(&self, address: &str) -> Option<&KnownAddress> {
        self.known.iter().find(|known| *known.address == *address)
    }

    fn known_mut(&mut self, address: &str) -> Option<&mut KnownAddress> {
        self.known.iter_mut().find(|known| *known.address == *address)
    }

    fn is_bootstrap(&self, address: &str) -> bool {
        self.known(address).is_some_and(|known| known.is_bootstrap)
    }

    fn set_target(&mut self, address: &Arc<str>, target: Target) {
        match self.known_mut(address) {
            Some(known) => known.target = target,
            None => {
                let address = address.clone();
                self.known.push(KnownAddress { address, target, is_bootstrap: false });
            }
        }
    }

    fn record_failure(&mut self, address: &Arc<str>) {
        self.failure_count += 1;
        self.failures.insert(address.clone(), self.failure_count);
    }

    /// Returns the bootstrap addresses that no node advertises, and at which none has responded.
    fn possible_aliases(&self) -> impl Iterator<Item = &Arc<str>> {
        let unknown =
            self.known.iter().filter(|it| it.is_bootstrap && it.target == Target::Unknown);
        let addresses = unknown.map(|known| &known.address);
        addresses.filter(|address| self.nodes.values().all(|node| node.advertised != **address))
    }

    /// Returns the node that alone advertises `address`.
    fn advertiser(&self, address: &str) -> Option<u64> {
        let mut nodes = self.nodes.iter();
        nodes.find(|(_, it)| !it.is_shared && *it.advertised == *address).map(|(node, _)| *node)
    }

    /// Whether the node has responded at `address`, as far as the client can tell.
    fn leads_to(&self, address: &str, node: u64) -> bool {
        let target = self.known(address).map(|known| known.target);
        target == Some(Target::Node(node)) || target == Some(Target::Unidentified)
    }

    /// Returns the node's aliases, then its advertised address unless that cannot stand for it.
    fn direct(&self, node: u64) -> Vec<&Arc<str>> {
        let bootstrap = || self.known.iter().filter(|known| known.is_bootstrap);
        let aliases = bootstrap().filter(|known| known.target == Target::Node(node));
        let is_identified = |address: &Arc<str>| {
            let is_identified = |target| matches!(target, Target::Node(_) | Target::Several);
            bootstrap().any(|known| known.address == *address && is_identified(known.target))
        };
        let route = self.nodes.get(&node);
        let route = route.filter(|route| !route.is_shared && !is_identified(&route.advertised));
        aliases.map(|known| &known.address).chain(route.map(|route| &route.advertised)).collect()
    }

    /// Chooses among the entries. While calls fail, they take turns.
    fn forwarded(&self, node: u64) -> Option<Arc<str>> {
        let (direct, advertised) = (self.direct(node), &self.nodes.get(&node)?.advertised);
        let entries = self.known.iter().filter(|known| !direct.contains(&&known.address));
        let ranked = entries.map(|entry| {
            let address: Arc<str> = format!("node {node} via {}", entry.address).into();
            let failed_at = self.failures.get(&address).max(self.failures.get(&entry.address));
            let preference = match entry.target {
                // The node itself may respond there.
                Target::Several if entry.address == *advertised => 0,
                Target::Several | Target::Node(_) => 1,
                Target::Unknown | Target::Unidentified => 2,
            };
            ((failed_at.copied(), preference), address)
        });
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, address)| address)
    }

    /// Returns `None` if only the advertised address is left, as with nodes that do not identify
    /// themselves.
    fn choose(&self, node: u64) -> Option<Arc<str>> {
        self.cluster.as_ref()?;
        let direct = self.direct(node).into_iter();
        let direct = direct.min_by_key(|address| self.failures.get(*address).copied()).cloned();
        match direct.is_none() || self.nodes.get(&node)?.is_forwarded {
            true => self.forwarded(node).or(direct),
            false => direct,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes() -> Routes {
        Routes::new(&["a:1".to_owned(), "b:1".to_owned()], None)
    }

    /// Lists nodes from ID 1, by their address and whether they are alive.
    fn set_nodes(routes: &Routes, nodes: &[(&str, bool)]) {
        let node = |(&(address, alive), id): (&(&str, bool), u64)| v1::Node {
            id,
            address: address.to_owned(),
            alive,
            ..v1::Node::default()
        };
        routes.set_nodes(&nodes.iter().zip(1..).map(node).collect::<Vec<_>>());
    }

    fn respond(routes: &Routes, address: &str, responder: &'static str) {
        let mut headers = HeaderMap::new();
        headers.insert(RESPONDER_HEADER, HeaderValue::from_static(responder));
        routes.record_response(&address.into(), &headers, true);
    }

    #[test]
    fn address_stands_for_a_node_until_another_responds_there() {
        let routes = routes();
        respond(&routes, "a:1", "0@");
        respond(&routes, "a:1", "1@c");
        assert_eq!(&*routes.address(1, "n1:1"), "a:1");
        assert_eq!(&*routes.address(2, "n2:1"), "n2:1");
        assert_eq!(routes.unidentified(), [Arc::from("b:1")]);
        for responder in ["2@c", "1@c"] {
            respond(&routes, "a:1", responder);
            assert_eq!(&*routes.address(1, "n1:1"), "n1:1");
            assert_eq!(&*routes.address(2, "n2:1"), "n2:1");
        }
        respond(&routes, "a:1", "2@recreated");
        assert_eq!(&*routes.address(2, "n2:1"), "a:1");
    }

    #[test]
    fn address_with_an_older_node_stands_for_none() {
        let routes = routes();
        respond(&routes, "a:1", "1@c");
        let mut rejection = HeaderMap::new();
        rejection.insert("grpc-status", HeaderValue::from_static("16"));
        routes.record_response(&"a:1".into(), &rejection, true);
        assert_eq!(&*routes.address(1, "n1:1"), "a:1");
        routes.record_response(&"a:1".into(), &HeaderMap::new(), true);
        assert_eq!(&*routes.address(1, "n1:1"), "n1:1");
    }

    #[test]
    fn failing_addresses_take_turns() {
        let routes = routes();
        respond(&routes, "a:1", "1@c");
        for expected in ["a:1", "n1:1", "a:1", "n1:1", "a:1"] {
            let address = routes.address(1, "n1:1");
            assert_eq!(&*address, expected);
            routes.record_failure(&address);
        }
        respond(&routes, "a:1", "1@c");
        assert_eq!(&*routes.address(1, "n1:1"), "a:1");
    }

    #[test]
    fn another_cluster_at_a_bootstrap_address_is_reported_once() {
        static NOTICES: Mutex<Vec<String>> = Mutex::new(Vec::new());
        let routes =
            Routes::new(&["a:1".to_owned()], Some(|it| NOTICES.lock().push(it.to_string())));
        for responder in ["1@c", "2@c", "1@d", "1@c"] {
            respond(&routes, "a:1", responder);
        }
        let expected = "a:1 leads to cluster d, but earlier calls went to cluster c";
        assert_eq!(*NOTICES.lock(), [expected]);
    }

    #[test]
    fn advertised_addresses_must_lead_to_the_same_cluster_after_rerouting() {
        let routes = routes();
        respond(&routes, "a:1", "1@c");
        routes.address(1, "a:1");
        assert_eq!(routes.expected_cluster("n2:1"), None);
        routes.address(1, "n1:1");
        assert_eq!(routes.expected_cluster("n2:1").unwrap(), "c");
        assert_eq!(routes.expected_cluster("b:1").unwrap(), ANY_CLUSTER);
        assert_eq!(routes.expected_cluster("node 2 via a:1").unwrap(), "2@c");
    }

    #[test]
    fn advertised_address_is_verified_until_its_node_responds_there() {
        let routes = routes();
        respond(&routes, "a:1", "1@c");
        set_nodes(&routes, &[("a:1", true), ("n2:1", true), ("n3:1", true)]);
        assert_eq!(routes.preparation("a:1"), Preparation::Nothing);
        for responder in ["2@other", "3@c", "2@c"] {
            assert_eq!(routes.preparation("n2:1"), Preparation::Verify(2));
            respond(&routes, "n2:1", responder);
        }
        assert_eq!(routes.preparation("n2:1"), Preparation::Nothing);
        // A failure alone does not change the route, because the node may be down.
        routes.record_failure(&"n2:1".into());
        assert_eq!(routes.preparation("n2:1"), Preparation::Search(2));
        assert_eq!(&*routes.address(2, "n2:1"), "n2:1");
        assert!(routes.nodes_to_prefer().is_empty());
    }

    #[test]
    fn failing_entries_take_turns_until_the_direct_route_returns() {
        let routes = routes();
        respond(&routes, "a:1", "1@c");
        set_nodes(&routes, &[("n1:1", true), ("n2:1", true), ("n3:1", true)]);
        assert_eq!(routes.nodes_to_prefer(), [1]);
        respond(&routes, "n3:1", "3@c");
        routes.set_forwarded(2, true);
        assert_eq!(routes.preparation("n2:1"), Preparation::MoveTo("node 2 via a:1".into()));
        for entry in ["a:1", "n3:1", "b:1", "a:1"] {
            let address = routes.address(2, "n2:1");
            assert_eq!(parse_forwarded(&address), Some((2, entry)));
            routes.record_failure(&address);
        }
        routes.set_forwarded(2, false);
        assert_eq!(&*routes.address(2, "n2:1"), "n2:1");
    }

    #[test]
    fn shared_address_is_only_an_entry() {
        let routes = routes();
        respond(&routes, "a:1", "1@c");
        set_nodes(&routes, &[("a:1", true), ("a:1", true)]);
        assert_eq!(&*routes.address(1, "a:1"), "a:1");
        assert_eq!(&*routes.address(2, "a:1"), "node 2 via a:1");
        respond(&routes, "a:1", "2@c");
        assert_eq!(&*routes.address(1, "a:1"), "node 1 via a:1");
        assert_eq!(routes.preparation("a:1"), Preparation::Nothing);
    }

    #[test]
    fn node_that_replaces_a_dead_one_at_its_address_is_reached_directly() {
        let routes = routes();
        respond(&routes, "a:1", "1@c");
        set_nodes(&routes, &[("a:1", true), ("n2:1", true)]);
        respond(&routes, "a:1", "3@c");
        set_nodes(&routes, &[("a:1", false), ("n2:1", true), ("a:1", true)]);
        assert_eq!(&*routes.address(3, "a:1"), "a:1");
        assert_eq!(routes.preparation("a:1"), Preparation::Verify(3));
    }
}
