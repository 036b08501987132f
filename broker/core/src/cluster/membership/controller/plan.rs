//! The membership controller's decisions, without clock or I/O.
//!
//! A node is retired only once it holds no replica, and the number of concurrent moves is bounded.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use highwater_wire::v1::MoveReason;

use crate::cluster::NodeId;
use crate::cluster::placement::ClusterState;
use crate::cluster::placement::moves::{Balancer, Move, Plan, purpose_of};
use crate::cluster::planner::Purpose;
use crate::replica::Step;

/// The controller starts no move while this many make progress, because each adds replicas. A large
/// cluster may have the second number for each node.
const MOVES_MAX: usize = 64;
const MOVES_PER_NODE_MAX: usize = 8;
/// How long a repair that found no node waits for the next plan, for each so many partitions.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const PARTITIONS_PER_RETRY_INTERVAL: usize = 10_000;

/// A change of the cluster's or the metadata group's members.
#[derive(Debug, PartialEq)]
pub(crate) enum MemberAction {
    /// Records other voters as the metadata group's target.
    SetVoters(BTreeSet<NodeId>),
    /// Takes the metadata group one step towards its target.
    ChangeMembers(Step),
    /// Removes a drained node from the cluster.
    Retire(NodeId),
    /// Stops counting a dead node as a member.
    MarkReplaced(NodeId),
}

/// Returns the next change. `followers` are the nodes with a replica of the metadata group, and
/// `next_step` leads towards its target.
pub(crate) fn member_action(
    state: &ClusterState,
    followers: &BTreeSet<NodeId>,
    next_step: Step,
) -> Option<MemberAction> {
    let awaited = if let Step::Wait(replicas) = &next_step { replicas.as_slice() } else { &[] };
    if let Some(voters) = state.better_voters(awaited) {
        return Some(MemberAction::SetVoters(voters));
    }
    // A wait for one dead node must not hold up the removal of another.
    if matches!(next_step, Step::Change(_) | Step::Transfer(_)) {
        return Some(MemberAction::ChangeMembers(next_step));
    }
    let mut leaving = state.nodes.iter().filter(|node| node.is_leaving).map(|node| node.id);
    let is_empty =
        |node: &NodeId| !followers.contains(node) && !state.metadata.has_replicas_on(*node);
    leaving.find(is_empty).map(MemberAction::Retire).or_else(|| {
        // While a change waits, a node that is no longer in the target may still vote.
        let obsolete =
            state.nodes.iter().filter(|it| next_step == Step::Done && state.is_obsolete(it));
        let is_free = |node: &NodeId| {
            !state.is_up(*node)
                && state.metadata.metadata_voters().all(|voter| voter != *node)
                && !state.metadata.has_replicas_on(*node)
        };
        obsolete.map(|it| it.id).find(is_free).map(MemberAction::MarkReplaced)
    })
}

/// What a plan is made for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// Repairs cannot wait for the next check.
    Repair,
    /// `cluster.balance_check_ms` has passed.
    Check,
}

impl Occasion {
    pub(crate) fn plan(self, state: &ClusterState) -> Plan {
        let balances = self == Self::Check && may_balance(state);
        state.plan(&lost_nodes(state), balances.then_some(Balancer::Controller))
    }
}

fn may_balance(state: &ClusterState) -> bool {
    state.metadata.balance.is_on && state.pause().is_none()
}

fn lost_nodes(state: &ClusterState) -> BTreeSet<NodeId> {
    if state.metadata.balance.is_on { state.lost() } else { BTreeSet::new() }
}

/// The planned moves that wait for a slot. They are only a cache: each is checked again when it
/// starts, and a new metadata leader plans afresh. Times are monotonic.
#[derive(Debug)]
pub(crate) struct MoveQueue {
    moves: VecDeque<Move>,
    checked_at: Duration,
    /// When a repair may be planned again.
    retry_at: Duration,
}

impl MoveQueue {
    pub(crate) fn new(now: Duration) -> Self {
        Self { moves: VecDeque::new(), checked_at: now, retry_at: now }
    }

    /// Returns whether, and why, a plan should be made now.
    pub(crate) fn occasion(&self, state: &ClusterState, now: Duration) -> Option<Occasion> {
        let needs_repair = state.needs_repair(&lost_nodes(state));
        let has_repairs = self.moves.front().is_some_and(|it| !it.cause.is_background);
        if now >= self.checked_at + state.policy.check_interval
            && (needs_repair || may_balance(state))
        {
            Some(Occasion::Check)
        } else {
            (needs_repair && !has_repairs && now >= self.retry_at).then_some(Occasion::Repair)
        }
    }

    /// Takes the moves of a new plan.
    pub(crate) fn replace(
        &mut self,
        state: &ClusterState,
        occasion: Occasion,
        moves: Vec<Move>,
        now: Duration,
    ) {
        if moves.iter().all(|it| it.cause.is_background) {
            let intervals =
                1 + state.metadata.topics.partition_count() / PARTITIONS_PER_RETRY_INTERVAL;
            self.retry_at = now + RETRY_INTERVAL * u32::try_from(intervals).unwrap_or(u32::MAX);
        }
        match occasion {
            Occasion::Check => (self.moves, self.checked_at) = (moves.into(), now),
            // A repair that stays impossible must not keep ending the balancing.
            Occasion::Repair if moves.is_empty() => {}
            Occasion::Repair => self.moves = moves.into(),
        }
    }

    pub(crate) fn clear(&mut self) {
        self.moves.clear();
    }

    /// Returns the moves to start now, and drops those that the state has made wrong.
    pub(crate) fn take_startable(&mut self, state: &ClusterState) -> Vec<Move> {
        if self.moves.is_empty() {
            return Vec::new();
        }
        // A blocked move takes no slot. Background moves count all moves against `slots`, and the
        // others only their own kind, so that balancing never delays a repair.
        let (mut running, mut foreground) = (0, 0);
        for partition in state.moving().filter(|it| state.wait_of(it).is_none()) {
            running += 1;
            foreground += usize::from(!state.metadata.balance.cause(partition.group).is_background);
        }
        let slots = MOVES_MAX.max(MOVES_PER_NODE_MAX * state.nodes.len());
        let (lost, may_balance) = (lost_nodes(state), may_balance(state));
        let (mut layout, mut started) = (state.layout(), Vec::new());
        while let Some(next) = self.moves.pop_front() {
            let (reason, is_background) = (next.cause.reason(), next.cause.is_background);
            let Some(partition) = state.metadata.topics.partition(next.group) else { continue };
            let mut givers = next.from.iter().filter(|node| !next.to.contains(node));
            let is_still_wanted = match reason {
                _ if next.is_redirect && state.stranded_on(partition).next().is_some() => true,
                MoveReason::Replacement => {
                    givers.all(|node| lost.contains(node)) && state.has_live_majority(partition)
                }
                MoveReason::Removal => {
                    givers.all(|it| state.node(*it).is_some_and(|it| it.is_leaving))
                }
                _ => may_balance || !is_background,
            };
            if !is_still_wanted || partition.reassignments != next.reassignments {
                continue;
            }
            if !next.is_redirect && (if is_background { running } else { foreground }) >= slots {
                self.moves.push_front(next);
                break;
            }
            let purpose = if is_background { Purpose::Replacement } else { purpose_of(reason) };
            if layout.reserve(&next.added, next.load, purpose).is_ok() {
                running += 1;
                foreground += usize::from(!is_background);
                started.push(next);
            }
        }
        started
    }
}

#[cfg(test)]
mod tests;
