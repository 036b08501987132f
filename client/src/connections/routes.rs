//! Chooses the address at which to reach each node.
//!
//! A node's advertised address is often wrong for a client, as behind `docker run -p 17420:7420` or
//! a tunnel. So a bootstrap address is used for the node that responds there. That may change at
//! any call, because a load balancer or a DNS name can lead to several nodes. Every response
//! therefore identifies its node, and an address at which two nodes have responded stands for
//! neither. A call that reached the wrong node is harmless: that node redirects it, as it does
//! after a change of leader.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_proto::responder::{self, ANY_CLUSTER, RESPONDER_HEADER};
use parking_lot::Mutex;
use tonic::codegen::http::{HeaderMap, HeaderValue};

/// What is known about the nodes at a bootstrap address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    /// No node has responded yet.
    Unknown,
    /// Only this node has responded.
    Node(u64),
    /// Several nodes have responded, or an older one that does not identify itself.
    Ambiguous,
}

/// The nodes behind the bootstrap addresses, and the addresses that are failing.
#[derive(Debug)]
pub(crate) struct Routes(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    bootstrap: Vec<(Arc<str>, Target)>,
    /// The ID of the cluster that last responded at a bootstrap address.
    cluster: Option<HeaderValue>,
    /// Whether a bootstrap address has been chosen instead of a node's advertised address.
    has_rerouted: bool,
    /// For each address whose last call failed, the value of `failure_count` at that time.
    failures: HashMap<Arc<str>, u64>,
    failure_count: u64,
}

impl Routes {
    pub(crate) fn new(bootstrap: &[String]) -> Self {
        let bootstrap = bootstrap.iter().map(|address| (address.as_str().into(), Target::Unknown));
        Self(Mutex::new(State { bootstrap: bootstrap.collect(), ..State::default() }))
    }

    /// Returns the address to use for a node. While calls fail, its addresses take turns.
    pub(crate) fn address(&self, node: u64, advertised: &str) -> Arc<str> {
        let mut state = self.0.lock();
        let aliases = state.bootstrap.iter().filter(|(_, target)| *target == Target::Node(node));
        let addresses = aliases.map(|(address, _)| &**address).chain([advertised]);
        let chosen = addresses.min_by_key(|address| state.failures.get(*address).copied());
        let chosen: Arc<str> = chosen.unwrap_or(advertised).into();
        state.has_rerouted |= *chosen != *advertised;
        chosen
    }

    /// Returns the bootstrap addresses at which no node has responded yet. Returns none in a cluster
    /// whose nodes do not identify themselves.
    pub(crate) fn unidentified(&self) -> Vec<Arc<str>> {
        let state = self.0.lock();
        let unknown = state.bootstrap.iter().filter(|(_, target)| *target == Target::Unknown);
        unknown.filter(|_| state.cluster.is_some()).map(|(address, _)| address.clone()).collect()
    }

    /// Returns whether both clients are known to be connected to the same cluster.
    pub(crate) fn is_same_cluster(&self, other: &Self) -> bool {
        let cluster = self.0.lock().cluster.clone();
        cluster.is_some() && cluster == other.0.lock().cluster
    }

    /// Whether the last call to an address failed.
    pub(crate) fn is_failing(&self, address: &str) -> bool {
        self.0.lock().failures.contains_key(address)
    }

    /// Returns the cluster that a call to `address` is meant for, if the broker needs to know.
    ///
    /// The bootstrap addresses define the cluster. If they differ from the advertised ones, the
    /// latter may lead to an unrelated broker, such as one on the host's own port 7420.
    pub(super) fn expected_cluster(&self, address: &str) -> Option<HeaderValue> {
        let state = self.0.lock();
        match state.bootstrap.iter().any(|(known, _)| **known == *address) {
            true => Some(HeaderValue::from_static(ANY_CLUSTER)),
            false => state.cluster.clone().filter(|_| state.has_rerouted),
        }
    }

    /// Records that a call to `address` did not reach a broker.
    pub(super) fn record_failure(&self, address: &Arc<str>) {
        let mut state = self.0.lock();
        state.failure_count += 1;
        let count = state.failure_count;
        state.failures.insert(address.clone(), count);
    }

    /// Records the headers of a broker's response.
    pub(super) fn record_response(&self, address: &str, headers: &HeaderMap) {
        let mut state = self.0.lock();
        state.failures.remove(address);
        let index = state.bootstrap.iter().position(|(known, _)| **known == *address);
        let Some(index) = index else { return };
        let header = headers.get(RESPONDER_HEADER).and_then(|value| value.to_str().ok());
        let Some((node, cluster)) = header.and_then(responder::decode) else {
            // A call that is rejected before it runs, as for its credentials, has no such header.
            if !headers.contains_key("grpc-status") {
                state.bootstrap[index].1 = Target::Ambiguous;
            }
            return;
        };
        if !cluster.is_empty() && state.cluster.as_ref().is_none_or(|known| known != cluster) {
            // A new cluster assigns its node IDs afresh.
            state.cluster = HeaderValue::from_str(cluster).ok();
            state.bootstrap.iter_mut().for_each(|(_, target)| *target = Target::Unknown);
        }
        let target = &mut state.bootstrap[index].1;
        *target = match *target {
            Target::Unknown if node == 0 => Target::Unknown,
            Target::Unknown => Target::Node(node),
            Target::Node(known) if known == node => Target::Node(node),
            Target::Node(_) | Target::Ambiguous => Target::Ambiguous,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes() -> Routes {
        Routes::new(&["a:1".to_owned(), "b:1".to_owned()])
    }

    fn respond(routes: &Routes, address: &str, responder: &'static str) {
        let mut headers = HeaderMap::new();
        headers.insert(RESPONDER_HEADER, HeaderValue::from_static(responder));
        routes.record_response(address, &headers);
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
        routes.record_response("a:1", &rejection);
        assert_eq!(&*routes.address(1, "n1:1"), "a:1");
        routes.record_response("a:1", &HeaderMap::new());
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
    fn advertised_addresses_must_lead_to_the_same_cluster_after_rerouting() {
        let routes = routes();
        respond(&routes, "a:1", "1@c");
        routes.address(1, "a:1");
        assert_eq!(routes.expected_cluster("n2:1"), None);
        routes.address(1, "n1:1");
        assert_eq!(routes.expected_cluster("n2:1").unwrap(), "c");
        assert_eq!(routes.expected_cluster("b:1").unwrap(), ANY_CLUSTER);
    }
}
