//! Finds this node's links that carry no messages, and the nodes that could relay them (ADR 117).

use std::collections::BTreeMap;

use highwater_wire::internal::NodeStatus;

use super::statuses::NodeStatuses;
use crate::cluster::NodeId;
use crate::cluster::node::Node;

impl Node {
    /// Returns the peers to or from which no messages arrive, each with the nodes that report a
    /// direct link to both. A dead peer has no such nodes.
    pub fn silent_links(&self) -> BTreeMap<NodeId, Vec<NodeId>> {
        self.node_statuses().silent_links()
    }

    /// Whether a node is alive, and has not reported that it receives nothing from this one.
    pub fn reaches(&self, node: NodeId) -> bool {
        self.is_alive(node)
            && !self.received_status(node).is_some_and(|it| is_silent(&it, self.id()))
    }
}

impl NodeStatuses {
    fn silent_links(&self) -> BTreeMap<NodeId, Vec<NodeId>> {
        let own_status = self.by_node.get(&self.own).into_iter();
        let inbound = own_status.flat_map(|status| &status.silent).map(|peer| peer.node_id);
        let outbound = self.by_node.iter().filter(|(_, status)| is_silent(status, self.own));
        let peers = inbound.chain(outbound.map(|(peer, _)| *peer));
        peers.map(|peer| (peer, self.relays_to(peer))).collect()
    }

    fn relays_to(&self, peer: NodeId) -> Vec<NodeId> {
        let others = self.by_node.keys().copied().filter(|node| ![self.own, peer].contains(node));
        others
            .filter(|&node| self.is_direct(self.own, node) && self.is_direct(node, peer))
            .collect()
    }

    /// Whether neither node reports a problem with the link between them.
    fn is_direct(&self, one: NodeId, other: NodeId) -> bool {
        [(one, other), (other, one)].into_iter().all(|(reporter, peer)| {
            self.by_node.get(&reporter).is_none_or(|status| {
                !is_silent(status, peer) && !status.relayed_node_ids.contains(&peer)
            })
        })
    }
}

fn is_silent(status: &NodeStatus, node: NodeId) -> bool {
    status.silent.binary_search_by_key(&node, |peer| peer.node_id).is_ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_wire::internal::SilentPeer;

    use super::*;

    /// A node, the peers that are silent for it, and those that it reaches through a relay.
    type Report = (NodeId, &'static [NodeId], &'static [NodeId]);

    fn silent_links_of_node_1(reports: &[Report]) -> Vec<(NodeId, Vec<NodeId>)> {
        let status = |&(node, silent, relayed): &Report| {
            let silent = silent.iter().map(|&node_id| SilentPeer { node_id, ..Default::default() });
            let (silent, relayed_node_ids) = (silent.collect(), relayed.to_vec());
            (node, Arc::new(NodeStatus { silent, relayed_node_ids, ..Default::default() }))
        };
        let statuses = NodeStatuses { own: 1, by_node: reports.iter().map(status).collect() };
        statuses.silent_links().into_iter().collect()
    }

    #[test]
    fn link_is_silent_if_either_end_receives_nothing() {
        let third: Report = (3, &[], &[]);
        assert_eq!(silent_links_of_node_1(&[(1, &[], &[]), (2, &[4], &[]), third]), []);
        assert_eq!(silent_links_of_node_1(&[(1, &[2], &[]), third]), [(2, vec![3])]);
        assert_eq!(silent_links_of_node_1(&[(1, &[], &[]), (2, &[1], &[]), third]), [(2, vec![3])]);
    }

    #[test]
    fn dead_node_has_no_relays() {
        let links = silent_links_of_node_1(&[(1, &[2], &[]), (3, &[2], &[]), (4, &[2], &[])]);
        assert_eq!(links, [(2, vec![])]);
    }

    #[test]
    fn relay_needs_direct_links_to_both_ends() {
        let links = silent_links_of_node_1(&[
            (1, &[], &[3]),
            (2, &[1, 4], &[]),
            (3, &[], &[]),
            (4, &[], &[]),
            (5, &[], &[2]),
            (6, &[], &[1]),
            (7, &[], &[]),
        ]);
        assert_eq!(links, [(2, vec![7])]);
    }
}
