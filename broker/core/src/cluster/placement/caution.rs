//! Decides when the cluster may act by itself, and when it waits or leaves a decision to an operator
//! (ADR 115).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use highwater_wire::v1::MoveReason;

use super::stalls::STALLED_AFTER;
use super::{ClusterState, arriving};
use crate::cluster::planner::{Candidate, NodeFacts, Purpose, Unfit, choose_voters};
use crate::cluster::{NodeId, PartitionView, ReplicaId};

/// A vote, or a replica that is being created, passes to another node once its node has been down
/// for this long. That outlasts most restarts, and passing either back later costs little.
const HAND_OVER_AFTER: Duration = Duration::from_secs(30);

/// Why the cluster starts no move for balance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pause {
    Upgrade,
    /// The node is down, and has replicas.
    NodeDown(NodeId),
    Maintenance(NodeId),
    /// The node is running, but has not reported its disk or its replicas.
    Unmeasured(NodeId),
}

/// Why dead nodes are not replaced. Such an outage usually ends by itself, and rebuilding all its
/// replicas would overload the remaining nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WideOutage {
    Rack(String),
    /// More than a third of the nodes are down.
    Nodes {
        down: usize,
        all: usize,
    },
}

/// Why a move in progress cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait<'a> {
    /// A majority of the partition's replicas is down.
    Majority,
    /// The node of a new replica cannot store it.
    Node(NodeId, Unfit),
    /// Nothing is being copied. Holds the last error, or an empty text.
    Stalled(&'a str),
}

impl fmt::Display for Wait<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = STALLED_AFTER.as_secs();
        match self {
            Self::Majority => write!(formatter, "a majority of its replicas is down"),
            Self::Node(node, unfit) => write!(formatter, "node {node} {}", unfit.describe()),
            Self::Stalled("") => write!(formatter, "nothing was copied for {seconds} s"),
            Self::Stalled(error) => {
                write!(formatter, "nothing was copied for {seconds} s ({error})")
            }
        }
    }
}

impl ClusterState {
    fn has_replicas(&self, node: &NodeFacts) -> bool {
        let counts = self.metadata.topics.partition_counts(node.id);
        counts.replicas + counts.target_replicas > 0
    }

    /// Whether a node has been down or crashing for so long that its replicas should be elsewhere.
    pub(super) fn is_overdue(&self, node: &NodeFacts) -> bool {
        !node.is_in_maintenance && node.outage().is_some_and(|it| it >= self.policy.replace_after)
    }

    /// Returns the overdue nodes that still have replicas, apart from those that are being removed.
    pub(crate) fn overdue(&self) -> impl Iterator<Item = NodeId> {
        self.active().filter(|it| self.is_overdue(it) && self.is_assigned(it.id)).map(|it| it.id)
    }

    /// Whether the cluster has waited long enough for a node to return with its data directory.
    pub(crate) fn has_given_up(&self, node: NodeId) -> bool {
        self.metadata.balance.is_on
            && self
                .node(node)
                .is_some_and(|node| !node.is_leaving && !node.is_up() && self.is_overdue(node))
    }

    /// Whether a node is dead, and all its replicas are elsewhere.
    pub(crate) fn is_rebuilt(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| !node.is_up() && self.is_vacated(node))
    }

    /// Whether a node was given up, and holds no replica any more.
    fn is_vacated(&self, node: &NodeFacts) -> bool {
        self.is_overdue(node) && !self.has_replicas(node)
    }

    /// Whether a node should stop being a member, once it has no vote and is down.
    pub(crate) fn is_obsolete(&self, node: &NodeFacts) -> bool {
        self.metadata.balance.is_on && !node.is_leaving && self.is_vacated(node)
    }

    pub(crate) fn wide_outage(&self) -> Option<WideOutage> {
        self.wide_outage_with(NodeFacts::is_up)
    }

    fn wide_outage_with(&self, is_up: fn(&NodeFacts) -> bool) -> Option<WideOutage> {
        let is_up = |node: &NodeFacts| is_up(node) && !self.is_overdue(node);
        // A dead node without replicas needs no rebuilding, so it must not prevent any.
        let (live, dead): (Vec<_>, Vec<_>) =
            self.active().filter(|it| is_up(it) || self.has_replicas(it)).partition(|it| is_up(it));
        let racks: BTreeSet<&String> =
            live.iter().map(|it| &it.rack).filter(|it| !it.is_empty()).collect();
        let live_racks = racks.len() + live.iter().filter(|it| it.rack.is_empty()).count();
        let mut dead_racks: BTreeMap<&String, usize> = BTreeMap::new();
        for node in dead.iter().filter(|it| !it.rack.is_empty() && !racks.contains(&it.rack)) {
            *dead_racks.entry(&node.rack).or_default() += 1;
        }
        // Beside three other racks, a rack of one node is no more than that node.
        if let Some((rack, _)) =
            dead_racks.into_iter().find(|(_, nodes)| *nodes > 1 || live_racks < 3)
        {
            return Some(WideOutage::Rack(rack.clone()));
        }
        let (down, all) = (dead.len(), live.len() + dead.len());
        (3 * down > all).then_some(WideOutage::Nodes { down, all })
    }

    /// Returns the nodes whose replicas balancing rebuilds elsewhere, if it is on.
    pub(crate) fn lost(&self) -> BTreeSet<NodeId> {
        // The first nodes that return from a wide outage must not cause the others' replacement.
        match self.wide_outage_with(|node| node.is_up() && !node.has_just_returned) {
            Some(_) => BTreeSet::new(),
            None => self.overdue().collect(),
        }
    }

    /// Whether a replacement in progress would still be started now.
    pub(crate) fn is_replacement_due(&self, partition: &PartitionView) -> bool {
        let replaced = partition.replicas.iter().filter(|it| !partition.target.contains(it));
        self.metadata.balance.is_on
            && self.wide_outage().is_none()
            && replaced.filter_map(|(_, node)| self.node(*node)).any(|node| self.is_overdue(node))
    }

    /// Whether the nodes that a replacement in progress gives up have all returned for good.
    pub(crate) fn has_returned(&self, partition: &PartitionView) -> bool {
        let mut replaced = partition.replicas.iter().filter(|it| !partition.target.contains(it));
        let is_fit = |node: &NodeFacts| node.unfit_for(Purpose::Replacement, false).is_none();
        self.metadata.balance.cause(partition.group).reason() == MoveReason::Replacement
            && replaced.clone().next().is_some()
            && replaced.all(|(_, node)| self.node(*node).is_some_and(is_fit))
    }

    pub(crate) fn pause(&self) -> Option<Pause> {
        let of_node = |node: &NodeFacts| {
            if node.is_in_maintenance {
                Some(Pause::Maintenance(node.id))
            } else {
                (!node.is_up() && !self.is_rebuilt(node.id)).then_some(Pause::NodeDown(node.id))
            }
        };
        let of_nodes = self.nodes.iter().find_map(of_node);
        let of_nodes = of_nodes.or_else(|| self.unmeasured().next().map(Pause::Unmeasured));
        of_nodes.or(self.is_upgrading.then_some(Pause::Upgrade))
    }

    pub(crate) fn has_live_majority(&self, partition: &PartitionView) -> bool {
        partition.replica_nodes().filter(|node| self.is_up(*node)).count()
            > partition.replicas.len() / 2
    }

    pub(crate) fn wait_of(&self, partition: &PartitionView) -> Option<Wait<'_>> {
        if !self.has_live_majority(partition) && !partition.is_being_recovered() {
            return Some(Wait::Majority);
        }
        let blocked = arriving(partition).filter_map(|node| self.node(node)).find_map(|node| {
            let unfit = node.unfit(false).find(|it| it.blocks_copies() && *it != Unfit::Leaving);
            Some(Wait::Node(node.id, unfit?))
        });
        blocked.or_else(|| self.stalled_moves.get(&partition.group).map(|it| Wait::Stalled(it)))
    }

    /// Returns the nodes of new replicas that a move should no longer wait for. A move to nodes that
    /// a user may have chosen keeps waiting, as in Kafka.
    pub(crate) fn stranded_on(&self, partition: &PartitionView) -> impl Iterator<Item = NodeId> {
        let reason = self.metadata.balance.cause(partition.group).reason();
        let is_planned = !matches!(reason, MoveReason::Unspecified | MoveReason::Assignment);
        let is_stranded = |node: &NodeFacts| {
            node.unfit(false).any(|unfit| match unfit {
                Unfit::Down => node.down_for >= Some(self.hand_over_after()),
                Unfit::Disk | Unfit::CannotCreate | Unfit::Crashing => true,
                _ => false,
            })
        };
        let has_stalled = self.stalled_moves.contains_key(&partition.group);
        arriving(partition).filter(move |node| {
            is_planned && (has_stalled || self.node(*node).is_some_and(is_stranded))
        })
    }

    fn hand_over_after(&self) -> Duration {
        HAND_OVER_AFTER.min(self.policy.replace_after)
    }

    /// Returns the voters that the metadata group should have, if they are not its target yet.
    /// `awaited` are the replicas for which its change to that target waits.
    pub(crate) fn better_voters(&self, awaited: &[ReplicaId]) -> Option<BTreeSet<NodeId>> {
        let current: BTreeSet<NodeId> = self.metadata.metadata_voters().collect();
        let candidates = self.metadata.nodes_by_age().filter_map(|image| {
            let node = self.node(image.id).filter(|node| !node.is_leaving)?;
            let is_voter = current.contains(&node.id);
            let may_return =
                is_voter && node.outage().is_some_and(|it| it < self.hand_over_after());
            let can_store = node.is_up() && !node.is_impaired && !node.cannot_create_replicas;
            let can_vote = can_store && !node.is_crashing();
            let candidate = Candidate {
                id: node.id,
                rack: &node.rack,
                is_voter,
                is_available: can_vote || may_return,
                is_obsolete: self.is_obsolete(node),
            };
            Some((candidate, awaited.contains(&image.metadata_replica_id)))
        });
        let candidates: Vec<(Candidate<'_>, bool)> = candidates.collect();
        // A dead node can keep a vote for its rack, but cannot receive one. A change also waits
        // while its target lacks a live majority, which is no reason to drop its dead voters.
        let live = candidates.iter().filter(|(it, _)| it.is_voter && it.is_available);
        let has_majority = live.count() > current.len() / 2;
        let eligible = candidates.into_iter().filter_map(|(it, is_awaited)| {
            (it.is_available || (it.is_voter && !(is_awaited && has_majority))).then_some(it)
        });
        let chosen = choose_voters(&eligible.collect::<Vec<_>>());
        (chosen != current && !chosen.is_empty()).then_some(chosen)
    }
}
