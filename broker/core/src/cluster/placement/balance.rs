//! An operator's commands for balance: the report, a rebalance, the mode, and maintenance.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{ReassignPartitions, SetMaintenance};
use highwater_wire::v1::{self, MoveReason};

use super::Placement;
use super::moves::{Balancer, Move};
use super::replication::ReplicaSet;
use super::report::{BalanceReport, CachedReport};
use crate::cluster::metadata::balance::is_for_balance;
use crate::cluster::proposals::commands::command;
use crate::cluster::{METADATA_GROUP, NodeId, PartitionView};
use crate::error::BrokerError;
use crate::findings::Kind;

/// Maximum number of moves that one rebalance starts. A later one continues with the rest.
const MOVES_PER_CALL_MAX: usize = 10_000;
/// A forgotten maintenance must end some day, because a dead node is not replaced during it.
const MAINTENANCE_MAX: Duration = Duration::from_secs(30 * 86_400);
/// A report is reused for this many times as long as it took, which bounds the cost of polling.
const REUSE_FACTOR: u32 = 20;
/// One that took less is always made afresh.
const CHEAP_REPORT: Duration = Duration::from_millis(50);

/// A partition reassignment in a rebalance plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The current nodes, preferred leader first.
    pub from: Vec<NodeId>,
    /// The planned nodes.
    pub to: Vec<NodeId>,
}

impl Placement<'_> {
    /// Surveys the nodes, and plans as the controller would with balancing on.
    pub async fn balance_report(self) -> Result<Arc<BalanceReport>, BrokerError> {
        self.node.shared_member_view()?;
        let state = self.node.cluster_state();
        if 2 * state.nodes.iter().filter(|it| it.is_up()).count() <= state.nodes.len()
            && !state.is_up(self.node.metadata_leader())
        {
            // A plan would take the other nodes for dead, and suggest removing them.
            let response = v1::GetBalanceResponse {
                is_on: state.metadata.balance.is_on,
                ..Default::default()
            };
            let cause = format!("node {}, which responded, reaches no majority", self.node.id());
            let obstacle =
                Kind::NoMajority.of_cluster(cause).advise("see 'broker-cli cluster health'");
            return Ok(Arc::new(BalanceReport { response, obstacles: vec![obstacle] }));
        }
        let (clock, mut cache) =
            (&self.node.inner.deps.clock, self.node.inner.balance_report.lock().await);
        let premises = self.node.cluster_state().premises();
        let is_usable =
            |it: &&CachedReport| clock.monotonic() < it.until && it.premises == premises;
        if let Some(cached) = cache.as_ref().filter(is_usable) {
            return Ok(Arc::clone(&cached.report));
        }
        let (state, timer) = (self.survey(Vec::new()).await, Arc::clone(clock));
        let premises = state.premises();
        let make = move || {
            let started_at = timer.monotonic();
            (Arc::new(state.report()), timer.monotonic() - started_at)
        };
        let (report, took) = self.node.run_blocking(make).await;
        let until = clock.monotonic() + took * REUSE_FACTOR;
        let cached = CachedReport { report: Arc::clone(&report), premises, until };
        *cache = (took > CHEAP_REPORT).then_some(cached);
        Ok(report)
    }

    /// Plans moves that balance replicas and preferred leaders, and starts them if `execute` is
    /// set. Returns the plan and the number of moves started. Skips partitions that are already
    /// being reassigned.
    pub async fn rebalance(self, execute: bool) -> Result<(Vec<PlannedMove>, usize), BrokerError> {
        self.node.shared_member_view()?;
        let state = self.survey_all_nodes(Vec::new()).await?;
        let metadata = Arc::clone(&state.metadata);
        let plan = move || state.plan(&BTreeSet::new(), Some(Balancer::Operator)).moves;
        let moves = self.node.run_blocking(plan).await;
        let count = if execute { MOVES_PER_CALL_MAX } else { 0 };
        let started = self.start_moves(&moves[..moves.len().min(count)]).await?;
        let planned = moves.into_iter().filter_map(|Move { group, from, to, .. }| {
            let (topic, partition, _) = metadata.topics.locate(group)?;
            Some(PlannedMove { topic: topic.name.clone(), partition, from, to })
        });
        Ok((planned.collect(), started))
    }

    /// Commits moves, and returns how many have started. The others' partitions have been
    /// reassigned or deleted since they were planned.
    pub(crate) async fn start_moves(self, moves: &[Move]) -> Result<usize, BrokerError> {
        if moves.is_empty() {
            return Ok(0);
        }
        let change = ReassignPartitions { moves: moves.iter().map(Move::to_command).collect() };
        match self.node.propose_command(command(Command::ReassignPartitions(change))).await {
            Ok(_) | Err(BrokerError::InvalidArgument { .. }) => {}
            Err(error) => return Err(error),
        }
        let metadata = self.node.metadata();
        let has_started = |it: &&Move| {
            let partition = metadata.topics.partition(it.group);
            partition.is_some_and(|now| now.target_nodes().eq(it.to.iter().copied()))
        };
        Ok(moves.iter().filter(has_started).count())
    }

    /// Returns the partitions that are moving for balance, or to a user's nodes, to where they were.
    /// That is safe at any stage, because it is a move like any other.
    pub async fn cancel_moves(self) -> Result<v1::CancelMovesResponse, BrokerError> {
        self.node.shared_member_view()?;
        self.node.confirm_metadata().await?;
        let state = self.node.cluster_state();
        let is_optional = |partition: &PartitionView| match state
            .metadata
            .balance
            .cause(partition.group)
            .reason()
        {
            MoveReason::Assignment => true,
            reason => is_for_balance(reason),
        };
        let can_return = |set: &ReplicaSet| {
            set.removing
                .iter()
                .all(|node| state.node(*node).is_some_and(|it| it.is_up() && !it.is_leaving))
        };
        let (mut moves, mut continuing) = (Vec::new(), 0);
        for partition in state.moving() {
            let set = ReplicaSet::of(partition);
            match set.is_changing() {
                true if is_optional(partition) && can_return(&set) => {
                    moves.push(Move::back(&state, partition))
                }
                true => continuing += 1,
                false => {}
            }
        }
        let cancelled = self.start_moves(&moves).await?;
        Ok(v1::CancelMovesResponse {
            cancelled: u32::try_from(cancelled).unwrap_or(u32::MAX),
            continuing,
            is_on: state.metadata.balance.is_on,
        })
    }

    /// Turns automatic balancing and the replacement of dead nodes on or off.
    pub async fn set_balancing(self, is_on: bool) -> Result<(), BrokerError> {
        self.node.shared_member_view()?;
        self.node.propose_command(command(Command::SetBalancing(is_on))).await.map(drop)
    }

    /// Starts a node's maintenance, or ends it with a `duration_ms` of 0. Returns when it ends.
    pub async fn set_maintenance(
        self,
        node_id: NodeId,
        duration_ms: u64,
    ) -> Result<Option<i64>, BrokerError> {
        self.node.shared_member_view()?;
        if Duration::from_millis(duration_ms) > MAINTENANCE_MAX {
            let why = "a maintenance lasts at most 30 days".to_owned();
            return Err(BrokerError::InvalidArgument { field: "duration_ms".into(), why });
        }
        self.node
            .propose_command(command(Command::SetMaintenance(SetMaintenance {
                node_id,
                duration_ms,
            })))
            .await?;
        Ok(self.node.metadata().balance.maintenance_until_ms(node_id, i64::MIN))
    }

    /// Returns each node's vote, disk and maintenance.
    pub fn node_conditions(self) -> Vec<v1::NodeCondition> {
        let state = self.node.cluster_state();
        let members = self.node.replica(METADATA_GROUP).map(|it| it.members()).unwrap_or_default();
        let voters: BTreeSet<&NodeId> = members
            .voters
            .union(&members.outgoing)
            .filter_map(|id| members.nodes.get(id))
            .collect();
        let conditions = state.nodes.iter().map(|node| v1::NodeCondition {
            node_id: node.id,
            is_voter: voters.contains(&node.id),
            disk_free_bytes: node.disk.map(|disk| disk.free_bytes),
            disk_capacity_bytes: node.disk.map(|disk| disk.capacity_bytes),
            is_disk_stalled: node.is_up() && self.node.is_disk_stalled(node.id),
            drained_until_ms: state.metadata.balance.maintenance_until_ms(node.id, state.now_ms),
            ..Default::default()
        });
        let replaced = state.metadata.replaced_nodes.keys().map(|node| v1::NodeCondition {
            node_id: *node,
            is_replaced: true,
            ..Default::default()
        });
        let mut conditions: Vec<v1::NodeCondition> = conditions.chain(replaced).collect();
        conditions.sort_by_key(|it| it.node_id);
        conditions
    }
}
