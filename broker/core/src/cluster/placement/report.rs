//! Reports what is moving, what is planned, and what the cluster cannot fix by itself.
//!
//! Any node can make the report, because it plans with the same inputs as the controller.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::v1::{self, MoveReason};

use super::caution::Pause;
use super::moves::Balancer;
use super::{ClusterState, arriving};
use crate::cluster::planner::Unfit;
use crate::cluster::{GroupId, NodeId, PartitionView};
use crate::findings::Finding;

/// The moves in progress that a report lists. The rest are only counted.
const MOVES_LISTED_MAX: usize = 100;

/// The state of balancing, with the names of all topics.
#[derive(Clone, Debug)]
pub struct BalanceReport {
    /// Its `obstacles` are empty.
    pub response: v1::GetBalanceResponse,
    pub obstacles: Vec<Finding>,
}

/// The conditions whose change makes a report wrong, rather than only old.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Premises {
    is_on: bool,
    pause: Option<Pause>,
    lost: BTreeSet<NodeId>,
    unfit: Vec<(NodeId, Option<Unfit>)>,
    stalled_moves: Vec<GroupId>,
}

pub(crate) struct CachedReport {
    pub(super) report: Arc<BalanceReport>,
    pub(super) premises: Premises,
    /// The monotonic time until which it is reused.
    pub(super) until: Duration,
}

pub(crate) type ReportCache = tokio::sync::Mutex<Option<CachedReport>>;

/// Sums up moves.
#[derive(Default)]
struct Tally {
    by_reason: BTreeMap<MoveReason, v1::MoveTotal>,
    /// The bytes that each node has yet to receive, and to send.
    receiving: BTreeMap<NodeId, u64>,
    sending: BTreeMap<NodeId, u64>,
}

impl Tally {
    fn total(&mut self, reason: MoveReason) -> &mut v1::MoveTotal {
        let total = self.by_reason.entry(reason).or_default();
        total.set_reason(reason);
        total
    }

    fn copy(&mut self, reason: MoveReason, from: Option<NodeId>, to: NodeId, bytes: u64) {
        self.total(reason).bytes_left += bytes;
        *self.receiving.entry(to).or_default() += bytes;
        *self.sending.entry(from.unwrap_or_default()).or_default() += bytes;
    }
}

impl ClusterState {
    pub(super) fn premises(&self) -> Premises {
        Premises {
            is_on: self.metadata.balance.is_on,
            pause: self.pause(),
            lost: self.lost(),
            unfit: self.nodes.iter().map(|node| (node.id, node.unfit(true).next())).collect(),
            stalled_moves: self.stalled_moves.keys().copied().collect(),
        }
    }

    pub(crate) fn report(&self) -> BalanceReport {
        // An upgrade pauses only the start of moves, so the plan still shows what follows it.
        let is_whole = matches!(self.pause(), None | Some(Pause::Upgrade));
        let plan = self.plan(&self.lost(), is_whole.then_some(Balancer::Controller));
        let (mut response, mut tally) = (v1::GetBalanceResponse::default(), Tally::default());
        for partition in self.moving() {
            let reason = self.metadata.balance.cause(partition.group).reason();
            let from = partition.replica_nodes().find(|node| self.is_up(*node));
            tally.total(reason).moving += 1;
            for node in arriving(partition) {
                tally.copy(reason, from, node, self.loads.bytes_left(partition.group, node));
            }
            if response.moves.len() < MOVES_LISTED_MAX {
                response.moves.extend(self.progress(partition, reason));
            }
        }
        for planned in plan.moves.iter().filter(|it| !it.is_redirect) {
            let (reason, from) = (
                planned.cause.reason(),
                planned.from.iter().copied().find(|node| self.is_up(*node)),
            );
            tally.total(reason).planned += 1;
            planned
                .added
                .iter()
                .for_each(|node| tally.copy(reason, from, *node, planned.load.bytes));
        }
        let time_ms = |(node, bytes): (&NodeId, &u64)| {
            let rate = self.node(*node).and_then(|it| it.move_bytes_per_s);
            bytes.saturating_mul(1_000).checked_div(rate.unwrap_or(self.policy.move_bytes_per_s))
        };
        let longest_ms = tally.receiving.iter().chain(&tally.sending).filter_map(time_ms).max();
        response.is_on = self.metadata.balance.is_on;
        response.bytes_left = tally.receiving.values().sum();
        response.time_left_ms = longest_ms.or((self.policy.move_bytes_per_s > 0).then_some(0));
        response.totals = tally.by_reason.into_values().collect();
        let obstacles = self.obstacles(&plan, is_whole && response.totals.is_empty());
        BalanceReport { response, obstacles }
    }

    fn progress(&self, partition: &PartitionView, reason: MoveReason) -> Option<v1::MoveProgress> {
        let (topic, number, _) = self.metadata.topics.locate(partition.group)?;
        let planned = Some(v1::PlannedMove {
            topic: topic.name.clone(),
            partition: number,
            from_node_ids: partition.replica_nodes().collect(),
            to_node_ids: partition.target_nodes().collect(),
        });
        let bytes_left =
            arriving(partition).map(|node| self.loads.bytes_left(partition.group, node)).sum();
        let waits_for = self.wait_of(partition).map(|it| it.to_string()).unwrap_or_default();
        Some(v1::MoveProgress { planned, reason: reason.into(), bytes_left, waits_for })
    }
}
