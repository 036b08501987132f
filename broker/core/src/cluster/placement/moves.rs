//! Plans the moves that repair or balance a cluster.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use highwater_wire::internal::{MoveCause, ReassignPartition};
use highwater_wire::v1::MoveReason;

use super::ClusterState;
use crate::cluster::metadata::balance::is_for_balance;
use crate::cluster::planner::{Layout, Load, Partition, Purpose};
use crate::cluster::{GroupId, NodeId, PartitionView};
use crate::internal_topics::is_internal;

/// Who balances the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Balancer {
    Controller,
    /// An operator has seen the plan, so it may move pinned partitions, return replicas, and fill
    /// disks further. It leaves repairs to the controller.
    Operator,
}

/// A planned reassignment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Move {
    pub(crate) group: GroupId,
    /// The partition's count of reassignments when this was planned.
    pub(crate) reassignments: u64,
    pub(crate) from: Vec<NodeId>,
    pub(crate) to: Vec<NodeId>,
    pub(crate) cause: MoveCause,
    pub(crate) load: Load,
    /// The nodes that must copy the partition.
    pub(crate) added: Vec<NodeId>,
    /// Whether it replaces the target of a move in progress.
    pub(crate) is_redirect: bool,
}

impl Move {
    pub(crate) fn new(
        state: &ClusterState,
        partition: &PartitionView,
        to: Vec<NodeId>,
        cause: MoveCause,
    ) -> Self {
        let from: Vec<NodeId> = partition.target_nodes().collect();
        let is_new = |node: &NodeId| {
            !from.contains(node) && !partition.replicas.iter().any(|(_, on)| on == node)
        };
        Self {
            group: partition.group,
            reassignments: partition.reassignments,
            added: to.iter().copied().filter(is_new).collect(),
            load: state.load_of(partition.group),
            is_redirect: !partition.target.is_empty(),
            from,
            to,
            cause,
        }
    }

    /// Returns the move that ends a partition's reassignment at the nodes that it began with.
    pub(crate) fn back(state: &ClusterState, partition: &PartitionView) -> Self {
        let is_background = state.metadata.balance.cause(partition.group).is_background;
        let nodes = partition.replica_nodes().collect();
        Self::new(
            state,
            partition,
            nodes,
            MoveCause { is_background, ..cause(MoveReason::Cancellation) },
        )
    }

    pub(crate) fn to_command(&self) -> ReassignPartition {
        ReassignPartition {
            group_id: self.group,
            node_ids: self.to.clone(),
            reassignments: self.reassignments,
            cause: Some(self.cause),
            ..ReassignPartition::default()
        }
    }
}

/// Returns the cause of a move that `cluster health --wait` waits for.
pub(crate) fn cause(reason: MoveReason) -> MoveCause {
    MoveCause { reason: reason.into(), is_background: false }
}

/// Returns the purpose of a move that is not for balance.
pub(crate) fn purpose_of(reason: MoveReason) -> Purpose {
    match reason {
        MoveReason::Replacement => Purpose::Replacement,
        _ => Purpose::Request,
    }
}

/// Why a replica cannot leave its node, or be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stuck {
    /// No live node without a replica of the partition has the disk space and the files.
    NoRoom,
    NoMajority,
    /// Its size, or the space of a node, has not been reported.
    Unmeasured,
}

#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// The most urgent first, and at most one for each partition.
    pub(crate) moves: Vec<Move>,
    /// The number of replicas that should leave a node, and cannot. Without a node: the number of
    /// partitions that should grow.
    pub(crate) stuck: BTreeMap<(Option<NodeId>, Stuck), usize>,
}

impl ClusterState {
    /// Whether a plan with these `lost` nodes has something to repair. It visits few partitions.
    pub(crate) fn needs_repair(&self, lost: &BTreeSet<NodeId>) -> bool {
        !lost.is_empty()
            || self.nodes.iter().any(|node| node.is_leaving && self.is_assigned(node.id))
            || self.metadata.shortfalls(self.default_replicas).next().is_some()
            || self
                .moving()
                .any(|it| self.stranded_on(it).next().is_some() || self.has_returned(it))
    }

    /// Plans the repairs, which replace the `lost` nodes too, and then the moves of a `balancer`.
    pub(crate) fn plan(&self, lost: &BTreeSet<NodeId>, balancer: Option<Balancer>) -> Plan {
        let shortfalls = self.metadata.shortfalls(self.default_replicas);
        let desired: HashMap<GroupId, usize> =
            shortfalls.map(|it| (it.partition.group, it.desired)).collect();
        let leaving = self.nodes.iter().filter(|node| node.is_leaving).map(|node| node.id);
        let evicted: BTreeSet<NodeId> = leaving.chain(lost.iter().copied()).collect();
        let mut departed: HashMap<GroupId, Vec<NodeId>> = HashMap::new();
        if balancer == Some(Balancer::Controller) {
            for (group, node) in self.metadata.balance.departures(self.now_ms) {
                departed.entry(group).or_default().push(node);
            }
        }

        let (mut layout, mut to_repair) = (self.layout(), Vec::new());
        for topic in self.metadata.topics.values() {
            let is_internal = is_internal(&topic.name);
            let is_tiered = self.metadata.tiering.was_tiered(&topic.name);
            layout.add_topic(is_internal);
            for view in &topic.partitions {
                let is_unsettled = !view.target.is_empty()
                    || desired.contains_key(&view.group)
                    || view.target_nodes().any(|node| evicted.contains(&node));
                let is_pinned = balancer == Some(Balancer::Controller)
                    && self.metadata.balance.is_pinned(view.group);
                let (bytes, events_per_s) = self.loads.of(view.group);
                let mut partition = Partition::new(view.group, Load { bytes, is_tiered });
                partition.events_per_s = events_per_s;
                partition.is_fixed = is_unsettled
                    || is_pinned
                    || !self.has_live_majority(view)
                    || self.loads.is_unknown(view.group);
                partition.departed = departed.remove(&view.group).unwrap_or_default();
                let index = layout.add_partition(partition, view.target_nodes());
                if is_unsettled && balancer != Some(Balancer::Operator) {
                    to_repair.push(Repair {
                        view,
                        index,
                        is_internal,
                        desired: desired.get(&view.group).copied(),
                    });
                }
            }
        }

        let mut plan = Plan::default();
        to_repair.iter().for_each(|repair| self.repair(repair, lost, &mut layout, &mut plan));
        match balancer {
            Some(Balancer::Controller) => layout.balance(Purpose::Balance),
            Some(Balancer::Operator) => layout.balance(Purpose::Request),
            None => {}
        }
        for (group, reason, to) in layout.changes() {
            let view = self.metadata.topics.partition(group);
            let Some(view) = view.filter(|it| !it.target_nodes().eq(to.iter().copied())) else {
                continue;
            };
            let is_background = is_for_balance(reason) && balancer == Some(Balancer::Controller);
            plan.moves.push(Move::new(
                self,
                view,
                to,
                MoveCause { is_background, ..cause(reason) },
            ));
        }
        plan.moves.sort_by_key(|it| (!it.is_redirect, it.cause.reason));
        plan
    }

    fn repair(
        &self,
        repair: &Repair<'_>,
        lost: &BTreeSet<NodeId>,
        layout: &mut Layout,
        plan: &mut Plan,
    ) {
        let &Repair { view, index, is_internal, desired } = repair;
        let stranded: Vec<NodeId> = self.stranded_on(view).collect();
        let current = self.metadata.balance.cause(view.group).reason();
        let is_replacing = current == MoveReason::Replacement;
        let is_optional =
            || is_for_balance(current) || (is_replacing && !self.is_replacement_due(view));
        if self.has_returned(view) || (!stranded.is_empty() && is_optional()) {
            return plan.moves.push(Move::back(self, view));
        }
        let is_size_known = !self.loads.is_unknown(view.group);
        let has_live_replica = view.replica_nodes().any(|node| self.is_up(node));
        let awaits_size = has_live_replica && !is_size_known;
        let mut record_stuck = |node, can_start: bool| {
            let stuck = match can_start {
                true if awaits_size || self.unmeasured().next().is_some() => Stuck::Unmeasured,
                true => Stuck::NoRoom,
                false => Stuck::NoMajority,
            };
            *plan.stuck.entry((node, stuck)).or_default() += 1;
        };
        let is_leaving = |node| self.node(node).is_some_and(|it| it.is_leaving);
        let mut replace = |layout: &mut Layout, node, reason| {
            let can_start = match reason {
                MoveReason::Replacement => self.has_live_majority(view),
                // Even without a copy to read, because a recovery needs the new, empty replica.
                MoveReason::Removal if view.replica_nodes().all(is_leaving) => true,
                _ => has_live_replica,
            };
            let has_moved = can_start
                && !awaits_size
                && layout.replace(index, node, purpose_of(reason), reason);
            if !has_moved {
                record_stuck(Some(node), can_start);
            }
            has_moved
        };

        // A move has one cause, and that of a replacement is checked more strictly when it starts.
        // Other repairs therefore follow in the next plan.
        let is_lost =
            |node: &NodeId| lost.contains(node) || (is_replacing && stranded.contains(node));
        let mut is_replaced = false;
        for node in view.target_nodes().filter(|node| is_lost(node) && !is_leaving(*node)) {
            is_replaced |= replace(layout, node, MoveReason::Replacement);
        }
        if is_replaced {
            return;
        }
        if is_internal && view.target_nodes().any(is_leaving) {
            layout.shrink(index, self.active().count(), |_| true);
        }
        for node in layout.nodes_of(index) {
            if is_leaving(node) {
                replace(layout, node, MoveReason::Removal);
            } else if stranded.contains(&node) && !is_lost(&node) {
                replace(layout, node, current);
            }
        }
        if let Some(desired) = desired.filter(|_| view.target.is_empty()) {
            let can_start = self.has_live_majority(view);
            if !(can_start && is_size_known && layout.grow(index, desired)) {
                record_stuck(None, can_start);
            }
        }
    }
}

/// A partition that is moving, lacks replicas, or has one on a node that must give it up.
struct Repair<'a> {
    view: &'a PartitionView,
    /// In the layout.
    index: usize,
    /// An internal topic shrinks with the cluster.
    is_internal: bool,
    /// The number of replicas that it should have, if it has fewer.
    desired: Option<usize>,
}
