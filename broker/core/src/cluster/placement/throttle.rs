//! Limits the rate at which reassignments copy data to `cluster.move_bytes_per_second`, or as
//! Kafka's settings say (KIP-73, ADR 34).
//!
//! In those, nodes have the rates, and topics list the replicas that they apply to. Only new replicas
//! that do not vote yet are throttled, so a throttle never delays a commit. Our own limit applies
//! only to the backlog, because a partition that grows faster could otherwise never move.

pub(super) mod kafka;
mod rates;
mod shaper;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{PeerBatch, SetReplicationRates};

use self::kafka::kafka_rate;
use self::rates::Side;
pub use self::rates::{RATE_KEYS, ReplicationRates};
pub(crate) use self::shaper::Shaper;
use self::shaper::{Limit, ShapingPlan};
use super::Placement;
use crate::cluster::metadata::Metadata;
use crate::cluster::proposals::commands::command;
use crate::cluster::{GroupId, NodeId};
use crate::error::BrokerError;

/// Interval at which held messages are released.
const RELEASE_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest interval between two plans. Each visits all moves, and each move changes the metadata.
const PLAN_INTERVAL_MIN: Duration = Duration::from_millis(25);
/// With many moves, a new one waits for a slot anyway, so plans can be rarer.
const PLAN_INTERVAL_PER_MOVE: Duration = Duration::from_millis(1);

impl Placement<'_> {
    /// Returns the rates of all nodes.
    pub fn replication_rates(self) -> ReplicationRates {
        self.node.metadata().replication_rates.clone()
    }

    /// Changes the rates of a node, or the defaults of all nodes.
    pub async fn set_replication_rates(
        self,
        change: SetReplicationRates,
    ) -> Result<(), BrokerError> {
        self.node.propose_command(command(Command::SetReplicationRates(change))).await.map(drop)
    }

    /// Releases throttled messages until the node stops.
    pub(crate) async fn throttle_loop(self) {
        let mut changes = self.node.inner.metadata.applied.subscribe();
        loop {
            let metadata = changes.borrow_and_update().clone();
            let plan = self.shaping_plan(&metadata);
            let now = self.node.inner.deps.clock.monotonic();
            self.node.inner.shaper.release(plan, now, |node, message| {
                let batch = PeerBatch { messages: vec![message], ..PeerBatch::default() };
                // Raft detects a lost message, and sends its entries again.
                self.node.inner.deps.streams.send(node, batch);
            });
            let moves = u32::try_from(metadata.topics.moving().count()).unwrap_or(u32::MAX);
            let pause = (PLAN_INTERVAL_PER_MOVE * moves).clamp(PLAN_INTERVAL_MIN, RELEASE_INTERVAL);
            if moves > 0 {
                tokio::time::sleep(pause).await;
            }
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(RELEASE_INTERVAL - pause), if moves > 0 => {}
                () = self.node.inner.cancel.cancelled() => return,
            }
        }
    }

    /// Returns the limits on what this node sends. It includes partitions that the node only
    /// follows, so that the limits already apply when it wins an election.
    fn shaping_plan(self, metadata: &Metadata) -> ShapingPlan {
        let mut plan = ShapingPlan::default();
        let view = self.node.shared_view();
        // The rate of each receiving node, and the leaders that share it.
        let mut receivers: BTreeMap<NodeId, (u64, BTreeSet<NodeId>)> = BTreeMap::new();
        for group in metadata.topics.moving() {
            let Some(partition) = metadata.topics.partition(group) else { continue };
            let local = self.node.engine().get(group);
            let members = local.as_ref().map(|replica| replica.members());
            let leader_rate = self.rate(metadata, Side::Leader, group, self.node.id());
            if let Some(rate) = leader_rate {
                plan.rates
                    .entry(Limit::Sending)
                    .and_modify(|it| *it = rate.min(*it))
                    .or_insert(rate);
            }
            for &(replica, node) in
                partition.target.iter().filter(|it| !partition.replicas.contains(it))
            {
                let mut limits: Vec<Limit> = leader_rate.iter().map(|_| Limit::Sending).collect();
                if let Some(rate) = self.rate(metadata, Side::Follower, group, node) {
                    let (lowest, leaders) =
                        receivers.entry(node).or_insert((rate, BTreeSet::new()));
                    *lowest = rate.min(*lowest);
                    leaders.extend(view.leaders.get(&group).map(|(leader, _)| *leader));
                    limits.push(Limit::Receiving(node));
                }
                let is_new = members.as_ref().is_some_and(|it| !it.voters.contains(&replica));
                if is_new && !limits.is_empty() {
                    plan.flows.insert((group, replica), limits);
                    let kafka_rate = kafka_rate(metadata, Side::Leader, group, self.node.id())
                        .or(kafka_rate(metadata, Side::Follower, group, node));
                    let has_begun =
                        members.as_ref().is_some_and(|it| it.learners.contains(&replica));
                    if let Some(local) =
                        local.as_ref().filter(|_| has_begun && kafka_rate.is_none())
                    {
                        // Without the compacted part, which grows before the log drops what it covers.
                        plan.sizes.insert((group, replica), local.shared.reader.log.size_bytes());
                    }
                }
            }
        }
        let shares = receivers.into_iter().map(|(node, (rate, leaders))| {
            (Limit::Receiving(node), rate / leaders.len().max(1) as u64)
        });
        plan.rates.extend(shares);
        plan
    }

    /// Waits until some of `bytes` of compacted segments may be fetched from a node, and returns how
    /// many. The `transfers` share the rate. It waits at most a second, so that the sender sees the
    /// transfer advance, and a new rate applies at once.
    pub(crate) async fn pace_transfer(
        self,
        group: GroupId,
        from: NodeId,
        bytes: u64,
        transfers: usize,
    ) -> u64 {
        let Some(rate) = self.transfer_rate(group, from) else { return bytes };
        let share = (rate / transfers as u64).max(1);
        let bytes = bytes.min(share);
        tokio::time::sleep(Duration::from_secs_f64(bytes as f64 / share as f64)).await;
        bytes
    }

    fn transfer_rate(self, group: GroupId, from: NodeId) -> Option<u64> {
        let metadata = self.node.metadata();
        let partition = metadata.topics.partition(group)?;
        let own = (partition.assigned_to(self.node.id())?, self.node.id());
        if !partition.target.contains(&own) || partition.replicas.contains(&own) {
            return None;
        }
        let sending = self.rate(&metadata, Side::Leader, group, from);
        sending.into_iter().chain(self.rate(&metadata, Side::Follower, group, self.node.id())).min()
    }

    /// Returns the bytes per second that apply to a partition's replica on `node`, if it is throttled.
    fn rate(self, metadata: &Metadata, side: Side, group: GroupId, node: NodeId) -> Option<u64> {
        let default = Some(self.node.move_bytes_per_s(node)).filter(|rate| *rate > 0);
        kafka_rate(metadata, side, group, node).or(default)
    }
}
