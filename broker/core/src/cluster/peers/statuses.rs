//! Combines what the nodes report about themselves into one picture of the cluster (ADR 116).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::{NodeStatus, SilentPeer};

use crate::cluster::metadata::Metadata;
use crate::cluster::planner::{Disk, NodeFacts};
use crate::cluster::{GroupId, NodeId};
use crate::findings::{Finding, Kind, Step, format_list};

/// Begins the name of a Kafka listener.
pub const KAFKA_PREFIX: &str = "kafka:";
/// A link is reported as broken after this much silence. Nodes that start connect sooner.
pub(crate) const BROKEN_AFTER_MS: u64 = 5_000;

/// The statuses of one node, and of the nodes from which it receives messages.
#[derive(Clone, Debug)]
pub(crate) struct NodeStatuses {
    pub(crate) own: NodeId,
    /// Nodes before feature level 8 report none.
    pub(crate) by_node: BTreeMap<NodeId, Arc<NodeStatus>>,
}

/// Which members can exchange messages. Every list is sorted by node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Connectivity {
    /// Whether this node exchanges messages with a majority of the members, counting itself. If it
    /// does not, the other fields describe only its side of the network.
    pub(crate) has_majority: bool,
    pub(crate) running: Vec<NodeId>,
    /// The members from which no reporting node receives messages.
    pub(crate) down: Vec<NodeId>,
    /// The running members whose links to most other running ones are broken.
    pub(crate) cut_off: Vec<NodeId>,
    /// The broken links between running members, including those of `cut_off`.
    pub(crate) broken_links: BTreeMap<Link, Detour>,
    /// The other links between running members that are too slow for a leader to stay elected.
    pub(crate) slow_links: BTreeSet<Link>,
}

/// Two nodes, the lower ID first. It has no direction: a node that receives nothing over a link
/// cannot learn whether the other direction works.
pub(crate) type Link = (NodeId, NodeId);

/// What happens to the messages of a broken link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detour {
    /// They are lost, in one direction or in both.
    None,
    /// They go through a third node.
    Relayed,
}

fn link(a: NodeId, b: NodeId) -> Link {
    (a.min(b), a.max(b))
}

impl Connectivity {
    /// Whether messages between two running nodes are lost.
    pub(crate) fn is_severed(&self, a: NodeId, b: NodeId) -> bool {
        self.broken_links.get(&link(a, b)) == Some(&Detour::None)
    }

    /// Whether two running nodes would still exchange messages in time without the `stopped` ones.
    pub(crate) fn stays_linked(&self, a: NodeId, b: NodeId, stopped: &[NodeId]) -> bool {
        let is_direct = |one, other| {
            let link = link(one, other);
            !self.broken_links.contains_key(&link) && !self.slow_links.contains(&link)
        };
        let is_relayed = self.broken_links.get(&link(a, b)) == Some(&Detour::Relayed);
        let mut relays =
            self.running.iter().filter(|it| ![a, b].contains(it) && !stopped.contains(it));
        is_direct(a, b) || (is_relayed && relays.any(|it| is_direct(a, *it) && is_direct(*it, b)))
    }

    /// Reports each node that is cut off, and then each other broken or slow link.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let nodes = self.cut_off.iter().map(|&node| {
            let links = self.broken_links.iter().filter(|((a, b), _)| *a == node || *b == node);
            let peers: Vec<NodeId> =
                links.clone().map(|(&(a, b), _)| if a == node { b } else { a }).collect();
            let peers = format_list(&peers);
            let cause = match links.into_iter().all(|(_, detour)| *detour == Detour::Relayed) {
                true => format!(
                    "node {node} is cut off from nodes {peers}, and their traffic goes through \
                     another node"
                ),
                false => format!("node {node} is running, but is cut off from nodes {peers}"),
            };
            let finding = Kind::NodeCutOff.of_node(node, cause).advise("check its network");
            finding.remedy([Step::RepairNetwork(node)])
        });
        let is_summarized = |(a, b): &Link| self.cut_off.contains(a) || self.cut_off.contains(b);
        let links = self.broken_links.iter().filter(|(link, _)| !is_summarized(link));
        let links = links.map(|(&(a, b), detour)| {
            let effect = match detour {
                Detour::None => "although both are running",
                Detour::Relayed => "and their traffic goes through another node",
            };
            let cause = format!("the link between nodes {a} and {b} is broken, {effect}");
            let finding = Kind::LinkBroken.of_cluster(cause).advise("check the network");
            finding.remedy([Step::RepairNetwork(a), Step::RepairNetwork(b)])
        });
        let slow = self.slow_links.iter().map(|&(a, b)| {
            let cause = format!(
                "the link between nodes {a} and {b} is slow: a round trip takes longer than the \
                 election timeout"
            );
            Kind::LinkSlow
                .of_cluster(cause)
                .advise(
                    "check the network and their load, or raise raft.election_ticks on all nodes",
                )
                .remedy([Step::RepairNetwork(a), Step::RepairNetwork(b)])
        });
        nodes.chain(links).chain(slow).collect()
    }
}

/// Whether so many faulty `links` of one of the `running` nodes point to that node. A single link
/// does not show which of its ends is at fault.
pub(crate) fn is_most(links: usize, running: usize) -> bool {
    links > 1 && 2 * links >= running
}

/// Finds the nodes with broken links to most others. It sets the worst one aside first, so that a
/// node is not blamed for its links to nodes that are cut off themselves.
fn find_cut_off(mut running: usize, mut links: Vec<Link>) -> Vec<NodeId> {
    let mut cut_off = Vec::new();
    loop {
        let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
        for node in links.iter().flat_map(|&(a, b)| [a, b]) {
            *counts.entry(node).or_default() += 1;
        }
        let worst = counts.into_iter().max_by_key(|(_, count)| *count);
        let Some((node, _)) = worst.filter(|(_, count)| is_most(*count, running)) else {
            cut_off.sort_unstable();
            return cut_off;
        };
        cut_off.push(node);
        links.retain(|&(a, b)| a != node && b != node);
        running -= 1;
    }
}

fn silence_in(status: &NodeStatus, node: NodeId) -> Option<&SilentPeer> {
    let position = status.silent.binary_search_by_key(&node, |peer| peer.node_id).ok()?;
    status.silent.get(position)
}

impl NodeStatuses {
    /// Returns `None` if this node reaches `node`. Otherwise returns for how long no node has, which
    /// is zero if another one does.
    pub(crate) fn down_for(&self, node: NodeId) -> Option<Duration> {
        // A node that sends, but receives nothing, is as useless as one that is down.
        let deafness = |peer| {
            let silence = *self.silence(node, peer)?;
            // It is not at fault for the time before the peer started.
            Some(match self.by_node.get(&peer)?.uptime_ms.filter(|it| *it < silence.silent_ms) {
                Some(silent_ms) => SilentPeer { silent_ms, is_since_start: true, ..silence },
                None => silence,
            })
        };
        let silence = |peer| self.silence(peer, node).copied().or_else(|| deafness(peer));
        let own = silence(self.own)?;
        // A node that has restarted since knows only a lower bound.
        let (mut at_least_ms, mut last_seen_ms) = (own.silent_ms, None::<u64>);
        for &reporter in self.by_node.keys().filter(|it| **it != node) {
            match silence(reporter) {
                None => return Some(Duration::ZERO),
                Some(peer) if peer.is_since_start => at_least_ms = at_least_ms.max(peer.silent_ms),
                Some(peer) => last_seen_ms = last_seen_ms.into_iter().chain([peer.silent_ms]).min(),
            }
        }
        Some(Duration::from_millis(last_seen_ms.unwrap_or(at_least_ms)))
    }

    /// Merges the statuses into the state of the links between `members`.
    pub(crate) fn connectivity(&self, members: &[NodeId]) -> Connectivity {
        let members: BTreeSet<NodeId> = members.iter().copied().collect();
        let reports = || self.by_node.iter().filter(|(node, _)| members.contains(node));
        // No status lists its own node, so a node that has reported one is running.
        let is_running = |node: &NodeId| {
            *node == self.own || reports().any(|(_, status)| silence_in(status, *node).is_none())
        };
        let (running, down): (BTreeSet<NodeId>, _) = members.iter().copied().partition(is_running);
        let (mut broken_links, mut slow_links) = (BTreeMap::new(), BTreeSet::new());
        for (&node, status) in reports() {
            let slow = status.slow_node_ids.iter().filter(|peer| running.contains(peer));
            slow_links.extend(slow.map(|peer| link(node, *peer)));
            let silent = status.silent.iter().map(|peer| peer.node_id);
            let suspects = silent.chain(status.relayed_node_ids.iter().copied());
            for peer in suspects.filter(|peer| running.contains(peer)) {
                match self.silence_ms_of(link(node, peer)) {
                    None => _ = broken_links.insert(link(node, peer), Detour::Relayed),
                    Some(BROKEN_AFTER_MS..) => {
                        _ = broken_links.insert(link(node, peer), Detour::None)
                    }
                    Some(_) => {}
                }
            }
        }
        slow_links.retain(|link| !broken_links.contains_key(link));
        let reached = members.iter().filter(|node| self.reaches(**node));
        Connectivity {
            has_majority: reached.count() > members.len() / 2,
            down: down.into_iter().collect(),
            cut_off: find_cut_off(running.len(), broken_links.keys().copied().collect()),
            running: running.into_iter().collect(),
            broken_links,
            slow_links,
        }
    }

    /// Whether messages flow in both directions between this node and `node`.
    pub(crate) fn reaches(&self, node: NodeId) -> bool {
        self.silence_ms_of(link(self.own, node)).is_none()
    }

    /// Whether `listener` has reported that it receives nothing from `node`.
    pub(crate) fn is_silent_to(&self, listener: NodeId, node: NodeId) -> bool {
        self.silence(listener, node).is_some()
    }

    /// Returns for how long this node has received nothing from `node`.
    pub(crate) fn silence_of(&self, node: NodeId) -> Option<Duration> {
        self.silence(self.own, node).map(|peer| Duration::from_millis(peer.silent_ms))
    }

    /// Whether `listener` has long received nothing from this node, although this node hears it.
    pub(crate) fn is_mute_to(&self, listener: NodeId) -> bool {
        let silence =
            self.silence(listener, self.own).filter(|_| self.silence_of(listener).is_none());
        silence.is_some_and(|peer| peer.silent_ms >= BROKEN_AFTER_MS)
    }

    pub(crate) fn has_relayed_links(&self) -> bool {
        self.by_node.values().any(|status| !status.relayed_node_ids.is_empty())
    }

    /// Returns the moves that their leaders report as stalled, each with its last error.
    pub(crate) fn stalled_moves(&self, metadata: &Metadata) -> BTreeMap<GroupId, String> {
        let mut stalled = BTreeMap::new();
        for (reporter, status) in &self.by_node {
            for (group, own_error) in &status.stalled_moves {
                let Some(partition) = metadata.topics.partition(*group) else { continue };
                let receivers =
                    || partition.target.iter().filter(|it| !partition.replicas.contains(it));
                // The report may be about a target that has been given up since.
                let is_current = status
                    .stalled_reassignments
                    .get(group)
                    .is_none_or(|target| *target == partition.reassignments);
                if is_current && receivers().all(|(_, node)| node != reporter) {
                    let error_on = |node| self.by_node.get(node)?.stalled_moves.get(group);
                    let error = receivers().find_map(|(_, node)| error_on(node));
                    stalled.insert(*group, error.unwrap_or(own_error).clone());
                }
            }
        }
        stalled
    }

    /// Returns the Kafka listeners that a leader needs, because a Kafka client reaches no other
    /// replica: those that clients use, and those that most nodes have.
    fn needed_listeners<'a>(&self, metadata: &'a Metadata) -> Vec<&'a String> {
        let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
        let listeners = metadata.nodes.values().flat_map(|node| &node.listeners);
        for listener in listeners.filter(|it| it.name.starts_with(KAFKA_PREFIX)) {
            *counts.entry(&listener.name).or_default() += 1;
        }
        let is_used = |name| self.by_node.values().any(|it| it.used_listeners.contains(name));
        counts.retain(|name, count| 2 * *count > metadata.nodes.len() || is_used(*name));
        counts.into_keys().collect()
    }

    fn silence(&self, listener: NodeId, node: NodeId) -> Option<&SilentPeer> {
        silence_in(self.by_node.get(&listener)?, node)
    }

    /// Returns for how long a link has been silent while both its ends were running.
    fn silence_ms_of(&self, (a, b): Link) -> Option<u64> {
        let silences = self.silence(a, b).into_iter().chain(self.silence(b, a));
        // The longer silence may include the time for which the other end was down.
        let silent_ms = silences.map(|peer| peer.silent_ms).min()?;
        let uptimes = [a, b].into_iter().filter_map(|end| self.by_node.get(&end)?.uptime_ms);
        Some(uptimes.fold(silent_ms, u64::min))
    }

    /// Returns the nodes whose disks have stalled.
    pub(crate) fn stalled(&self) -> impl Iterator<Item = NodeId> {
        self.by_node.iter().filter(|(_, status)| status.is_disk_stalled).map(|(node, _)| *node)
    }

    /// Describes every member for the planner.
    pub(crate) fn facts(&self, metadata: &Metadata, now_ms: i64) -> Vec<NodeFacts> {
        let listeners = self.needed_listeners(metadata);
        let has_store = metadata.tiering.topics().next().is_some()
            && self.by_node.values().any(|status| !status.lacks_store);
        let facts = metadata.nodes.values().map(|node| {
            let status = self.by_node.get(&node.id);
            let is_missing = |name: &&&String| {
                status.is_some() && node.listeners.iter().all(|it| it.name != ***name)
            };
            let disk = status.filter(|it| it.disk_capacity_bytes > 0).map(|it| Disk {
                capacity_bytes: it.disk_capacity_bytes,
                free_bytes: it.disk_free_bytes,
            });
            NodeFacts {
                id: node.id,
                rack: node.rack.clone(),
                down_for: self.down_for(node.id),
                is_leaving: node.is_draining,
                is_stopping: status.is_some_and(|it| it.is_stopping),
                is_in_maintenance: metadata.balance.maintenance_until_ms(node.id, now_ms).is_some(),
                is_impaired: status.is_some_and(|it| it.is_disk_full || it.is_disk_stalled),
                is_unmeasured: status.is_none(),
                has_unknown_space: status.is_some() && disk.is_none(),
                cannot_create_replicas: status.is_some_and(|it| it.cannot_create_replicas),
                missing_listener: listeners.iter().find(is_missing).map(|name| (*name).clone()),
                lacks_store: has_store && status.is_some_and(|it| it.lacks_store),
                disk,
                move_bytes_per_s: status.map(|it| it.move_bytes_per_s),
                replicas_max: status.and_then(|it| usize::try_from(it.replicas_max).ok()),
                ..NodeFacts::default()
            }
        });
        facts.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Connectivity {
        fn texts(&self) -> Vec<String> {
            self.findings().iter().map(|it| it.message.text()).collect()
        }
    }

    /// A network in which each `(from, to)` of `lost` has delivered nothing for `silent_ms`.
    struct Network {
        members: Vec<NodeId>,
        lost: Vec<(NodeId, NodeId)>,
        relayed: Vec<(NodeId, NodeId)>,
        silent_ms: u64,
    }

    impl Network {
        fn new(nodes: NodeId, is_lost: impl Fn(NodeId, NodeId) -> bool) -> Self {
            let pairs = (1..=nodes).flat_map(|from| (1..=nodes).map(move |to| (from, to)));
            let lost = pairs.filter(|&(from, to)| from != to && is_lost(from, to)).collect();
            let members = (1..=nodes).collect();
            Self { members, lost, relayed: Vec::new(), silent_ms: BROKEN_AFTER_MS }
        }

        fn statuses_at(&self, own: NodeId) -> NodeStatuses {
            let status = |node: NodeId| {
                let silent = self.lost.iter().filter(|(_, to)| *to == node).map(|&(node_id, _)| {
                    SilentPeer { node_id, silent_ms: self.silent_ms, is_since_start: false }
                });
                let relayed = self.relayed.iter().filter(|(from, _)| *from == node);
                let relayed_node_ids = relayed.map(|(_, to)| *to).collect();
                NodeStatus { silent: silent.collect(), relayed_node_ids, ..NodeStatus::default() }
            };
            let heard = self.members.iter().filter(|node| !self.lost.contains(&(**node, own)));
            let by_node = heard.map(|node| (*node, Arc::new(status(*node)))).collect();
            NodeStatuses { own, by_node }
        }

        /// Returns the result that all nodes agree on, except for those of the `minority`.
        fn agreed(&self, minority: &[NodeId]) -> Connectivity {
            let mut results = Vec::new();
            for node in &self.members {
                let result = self.statuses_at(*node).connectivity(&self.members);
                assert_eq!(result.has_majority, !minority.contains(node), "node {node}");
                results.extend(result.has_majority.then_some(result));
            }
            results.dedup();
            assert_eq!(results.len(), 1, "{results:?}");
            results.remove(0)
        }
    }

    #[test]
    fn every_node_names_a_link_that_is_broken_in_either_direction() {
        for lost in [&[(2, 5)][..], &[(5, 2)], &[(2, 5), (5, 2)]] {
            let mut network = Network::new(6, |from, to| lost.contains(&(from, to)));
            let merged = network.agreed(&[]);
            assert!(merged.down.is_empty() && merged.is_severed(5, 2));
            let line = "the link between nodes 2 and 5 is broken, although both are running: \
                        check the network";
            assert_eq!(merged.texts(), [line]);
            network.silent_ms = BROKEN_AFTER_MS - 1;
            assert_eq!(network.agreed(&[]).texts(), [""; 0]);
        }
    }

    #[test]
    fn slow_link_is_reported_and_no_majority_may_depend_on_it() {
        let mut statuses = Network::new(3, |_, _| false).statuses_at(1);
        let status = NodeStatus { slow_node_ids: vec![2], ..NodeStatus::default() };
        statuses.by_node.insert(3, Arc::new(status));
        let merged = statuses.connectivity(&[1, 2, 3]);
        let [text] = &merged.texts()[..] else { panic!("{merged:?}") };
        assert!(text.starts_with("the link between nodes 2 and 3 is slow"), "{text}");
        assert!(!merged.stays_linked(2, 3, &[]) && merged.stays_linked(1, 3, &[2]));
    }

    #[test]
    fn relayed_link_is_reported_while_both_nodes_run() {
        let mut network = Network::new(4, |from, to| from == 4 || to == 4);
        network.relayed = vec![(3, 1), (3, 4)];
        let merged = network.agreed(&[4]);
        assert_eq!(merged.broken_links, [((1, 3), Detour::Relayed)].into());
        assert!(!merged.is_severed(1, 3) && merged.texts()[0].contains("through another node"));
    }

    #[test]
    fn relayed_link_needs_a_relay_that_stays() {
        let mut network = Network::new(4, |_, _| false);
        network.relayed = vec![(1, 2), (1, 4)];
        let merged = network.agreed(&[]);
        assert!(merged.stays_linked(1, 2, &[4]) && merged.stays_linked(2, 4, &[3]));
        assert!(!merged.stays_linked(1, 2, &[3]));
    }

    #[test]
    fn node_is_down_only_if_no_node_receives_from_it() {
        let mute = Network::new(5, |from, _| from == 3).agreed(&[3]);
        assert_eq!((mute.texts().len(), mute.down), (0, vec![3]));
        let deaf = Network::new(5, |_, to| to == 3).agreed(&[3]);
        let line = "node 3 is running, but is cut off from nodes 1, 2, 4, 5: check its network";
        assert_eq!((deaf.texts(), deaf.down), (vec![line.to_owned()], vec![]));
        let one_link = Network::new(5, |from, to| from != 1 && to != 1 && (from == 3 || to == 3));
        let one_link = one_link.agreed(&[3]);
        assert_eq!((one_link.cut_off, one_link.down), (vec![3], vec![]));
    }

    #[test]
    fn node_is_not_blamed_for_its_links_to_nodes_that_are_cut_off() {
        assert_eq!(find_cut_off(4, vec![(1, 3), (1, 4), (2, 3), (2, 4), (3, 4)]), [3, 4]);
        assert_eq!(find_cut_off(3, vec![(1, 2)]), [0; 0]);
        assert_eq!(find_cut_off(2, vec![(1, 2)]), [0; 0]);
    }

    #[test]
    fn restarted_node_has_time_to_connect() {
        let network = Network::new(3, |from, to| from + to == 5);
        let mut statuses = network.statuses_at(1);
        let silent = vec![SilentPeer { node_id: 2, silent_ms: 100, is_since_start: true }];
        statuses.by_node.insert(3, Arc::new(NodeStatus { silent, ..NodeStatus::default() }));
        assert_eq!(statuses.connectivity(&network.members).texts(), [""; 0]);
        // It may receive from a node before that node receives from it.
        let status = NodeStatus { uptime_ms: Some(100), ..NodeStatus::default() };
        statuses.by_node.insert(3, Arc::new(status));
        assert_eq!(statuses.connectivity(&network.members).texts(), [""; 0]);
    }

    #[test]
    fn node_without_a_status_counts_by_what_the_others_receive() {
        let network = Network::new(3, |from, to| from == 3 || to == 3);
        let mut statuses = network.statuses_at(1);
        statuses.by_node.remove(&2);
        let merged = statuses.connectivity(&network.members);
        assert_eq!(
            merged,
            Connectivity {
                has_majority: true,
                running: vec![1, 2],
                down: vec![3],
                ..Default::default()
            }
        );
    }
}
