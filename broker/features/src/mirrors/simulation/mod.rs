//! Simulates a mirror: the real controller and copiers, on real partitions under faults.
//!
//! [`source`] models a Kafka cluster with transactions, retention, elections and a topic that may be
//! truncated, rolled back or re-created. [`target`] models this cluster's metadata and coordinators. [`copier`]
//! and [`controller`] run the product's code, and [`oracle`] checks invariants M1 to M5.
//! [`reports`] checks what a switch reports, and [`requests`] that copiers follow new leaders. Every
//! run ends with a promotion or a failover, after which the source receives more records.

mod connection;
mod controller;
mod copier;
mod oracle;
mod reports;
mod requests;
mod source;
mod target;
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use highwater_wire::batch::BatchHeader;
use highwater_wire::internal::MirrorControllerStatus;
use highwater_wire::v1::Acks;
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::oneshot;

use self::copier::CopierProcess;
use self::oracle::{CLIENT_VALUE, Invariant, Oracle};
use self::requests::Requests;
use self::source::{SourceModel, encode};
use self::target::TargetModel;
use super::copy::{PartitionCopy, Tail};
use super::target::partition_report;
use crate::cluster::{GroupId, NodeId};
use crate::coordinator::simulation::{Checks, take_batches};
use crate::env::Clock;
use crate::replica::simulation::{Cluster, Feature, Phase, poll_now};
use crate::replica::{
    Conditions, MaySync, MirrorPosition, MirrorStatus, PartitionHandle, PartitionSettings,
};

/// The number of partitions that the source eventually has.
const PARTITIONS: usize = 4;
/// How long after the start of a promotion the source's clients stop.
const WIND_DOWN_MS: i64 = 1_500;

/// A known bug, injected to show that the oracle detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// Copiers ignore the list of aborted transactions.
    AbortedCopied,
    /// Leaders also copy as a restore does, so that only the metadata keeps clients out.
    UnfencedAppends,
    /// Leaders report what they have seen at the source as copied.
    FetchedCountsAsDurable,
    /// The controller and the leaders take the stable offset for the end of a partition.
    StableOffsetAsWatermark,
    /// A local commit keeps the round of the offset that it replaces.
    LocalCommitUnmarked,
    /// Copiers resume after a restart of the source without comparing their last records.
    RollbackUnchecked,
    /// A copier keeps the leader epoch with which it first fetched a partition on a connection.
    OldRouteKept,
    /// Leaders report an unknown lag as zero.
    UnknownLagIsZero,
    /// A failover's report leaves out the topics that have failed.
    FailedTopicUnreported,
}

/// Everything outside the nodes' processes.
struct World {
    now_ms: i64,
    random: SmallRng,
    is_faulty: bool,
    bug: Option<Bug>,
    source: SourceModel,
    target: TargetModel,
    oracle: Oracle,
    requests: BTreeMap<NodeId, Requests>,
    /// Each sleep ends when its sender is dropped, at this time.
    sleeps: BTreeMap<i64, Vec<oneshot::Sender<()>>>,
    is_promoting: bool,
    /// What a controller last reported.
    status: Option<MirrorControllerStatus>,
    /// What has happened in this slice.
    events: Vec<&'static str>,
    /// What a controller last waited for.
    obstacle: String,
}

impl World {
    fn fault_chance(&mut self, per_thousand: u32) -> bool {
        self.is_faulty && self.random.random_ratio(per_thousand, 1_000)
    }

    /// Implements [`Bug::UnfencedAppends`] for the source's next batch.
    fn copy_unfenced(&self, leader: &PartitionHandle) {
        let Some((id, index)) = self.target.origin(leader.group()) else { return };
        let end = leader.log_end_offset();
        let fetched = self.source.log(id, index).and_then(|log| log.fetch(end, 1));
        let status = Some(MirrorStatus::default());
        let position = MirrorPosition { leader_epoch: 0, log_end_offset: end, status };
        let mut copy = PartitionCopy::new(&position);
        if end > 0 {
            copy.on_tail(Tail::new(end, &[], 0).expect("there is nothing to decode"));
        }
        for write in copy.on_fetched(fetched, self.now_ms).writes {
            if let Some((batch, header)) = write.batch {
                drop(leader.append_at(batch, &header, write.base_offset));
            }
        }
    }
}

/// The tasks' access to the world. It implements the traits for both clusters.
#[derive(Clone)]
struct Handle {
    world: Arc<Mutex<World>>,
    /// Set for a copier.
    node: Option<NodeId>,
}

impl Handle {
    fn lock(&self) -> MutexGuard<'_, World> {
        self.world.lock()
    }

    fn advance_to(&self, now_ms: i64) {
        let mut world = self.lock();
        world.now_ms = now_ms;
        world.sleeps.retain(|until_ms, _| *until_ms > now_ms);
    }

    async fn sleep(&self, ms: i64) {
        if ms > 0 {
            let (sender, elapsed) = oneshot::channel();
            let until_ms = self.wall_ms() + ms;
            self.lock().sleeps.entry(until_ms).or_default().push(sender);
            _ = elapsed.await;
        }
    }

    /// Waits for a message to cross the network, and returns whether it arrives.
    async fn transmit(&self) -> bool {
        let (ms, is_lost) = {
            let mut world = self.lock();
            let ms_max = if world.fault_chance(10) { 800 } else { 2 };
            (world.random.random_range(0..ms_max), world.fault_chance(5))
        };
        self.sleep(ms).await;
        !is_lost
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Handle")
    }
}

impl Clock for Handle {
    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.wall_ms().unsigned_abs())
    }

    fn wall_ms(&self) -> i64 {
        self.lock().now_ms
    }
}

struct ControllerTask {
    /// The process and the leader epoch with which the task ends.
    tenure: (Option<u64>, u64),
    future: LocalBoxFuture<'static, ()>,
}

/// The simulated feature.
struct Simulation {
    world: Handle,
    raft_groups: Vec<GroupId>,
    copiers: BTreeMap<NodeId, CopierProcess>,
    controllers: BTreeMap<NodeId, ControllerTask>,
    switch_at_ms: i64,
    is_failover: bool,
}

impl Simulation {
    /// With a bug, the oracle reports only violations of the given invariant.
    fn new(injected: Option<(Bug, Invariant)>) -> Self {
        let checks = injected.map(|(_, invariant)| Checks::only(invariant)).unwrap_or_default();
        let world = World {
            now_ms: 0,
            random: SmallRng::seed_from_u64(0),
            is_faulty: true,
            bug: injected.map(|(bug, _)| bug),
            source: SourceModel::new(),
            target: TargetModel::new(),
            oracle: Oracle::new(checks),
            requests: BTreeMap::new(),
            sleeps: BTreeMap::new(),
            is_promoting: false,
            status: None,
            events: Vec::new(),
            obstacle: String::new(),
        };
        let (raft_groups, copiers, controllers, switch_at_ms, is_failover) = Default::default();
        Self {
            world: Handle { world: Arc::new(Mutex::new(world)), node: None },
            raft_groups,
            copiers,
            controllers,
            switch_at_ms,
            is_failover,
        }
    }

    fn follow_commits(&self, cluster: &mut Cluster<'_>) {
        for &raft_group in &self.raft_groups {
            for batch in take_batches(cluster, raft_group) {
                self.world.lock().check_batch(raft_group, batch);
            }
        }
    }

    /// Chooses the leaders that requests reach in this slice.
    fn route(&self, cluster: &mut Cluster<'_>) {
        for &raft_group in &self.raft_groups {
            let Some(node) = cluster.route(raft_group).filter(|it| cluster.is_running(*it)) else {
                continue;
            };
            let Some(leader) = cluster.partition(node, raft_group).filter(|it| it.is_leader())
            else {
                continue;
            };
            let committed = leader.log_start_offset()..leader.high_watermark();
            let status = cluster.core(node, raft_group).mirror_position().status;
            let process = self.copiers.get(&node);
            let ticket = self.world.lock().target.tickets.remove(&raft_group);
            if let Some((process, ticket)) = process.zip(ticket) {
                process.copier.compare(raft_group, ticket);
            }
            let progress = process.and_then(|process| process.copier.progress(raft_group));
            let mut world = self.world.lock();
            if committed.start > 0 {
                world.check_trim(raft_group, committed.start);
            }
            let mut report = partition_report(committed, status, progress.unwrap_or_default());
            if world.bug == Some(Bug::UnknownLagIsZero) {
                report.source_end_offset.get_or_insert(report.end_offset);
            }
            world.check_lag(raft_group, &report);
            if world.bug == Some(Bug::StableOffsetAsWatermark) {
                report.source_end_offset = report.source_stable_offset;
            }
            if world.bug == Some(Bug::FetchedCountsAsDurable) {
                report.end_offset = report.source_end_offset.unwrap_or(0);
            }
            world.target.leaders.insert(raft_group, (leader, report));
        }
    }

    /// Runs the clients of both clusters, and the operator.
    fn run_clients(&self) {
        let mut world = self.world.lock();
        let since_switch_ms = world.now_ms - self.switch_at_ms;
        let is_due = since_switch_ms >= 0 && world.target.local.mirror.is_discovering;
        world.is_promoting = is_due && !self.is_failover;
        if is_due && self.is_failover {
            let status = world.status.take().filter(|_| world.random.random_bool(0.7));
            world.fail_over(status.as_ref(), None);
        }
        // This bug shows only in a promotion that begins and ends while a transaction is open.
        let is_stuck = world.bug == Some(Bug::StableOffsetAsWatermark) && since_switch_ms >= -100;
        match is_stuck || (world.is_promoting && since_switch_ms >= WIND_DOWN_MS) {
            true => world.wind_down_source(is_stuck),
            false => world.run_source(),
        }
        world.run_coordinators();
        // This client ignores the metadata, but lets the mirror claim the empty log.
        let raft_group = self.raft_groups[world.random.random_range(0..PARTITIONS)];
        if world.random.random_ratio(1, 20)
            && (world.oracle.end_of(raft_group) > 0 || !world.target.local.is_active())
            && let Some((leader, _)) = world.target.leaders.get(&raft_group)
        {
            if world.bug == Some(Bug::UnfencedAppends) {
                world.copy_unfenced(leader);
            }
            let batch = encode(&[CLIENT_VALUE], false);
            let header = BatchHeader::read(&batch).expect("the batch is valid");
            let conditions = Conditions::default();
            drop(leader.append_with(batch, &header, Acks::QuorumFsync, conditions, MaySync::No));
        }
    }

    fn run_copier(&mut self, cluster: &mut Cluster<'_>, node: NodeId) {
        if let Some(id) = cluster.process(node)
            && cluster.is_running(node)
        {
            let start = || CopierProcess::start(&self.world, node, id, cluster.now());
            self.copiers.entry(node).or_insert_with(start).step(cluster);
        }
    }

    /// The leaders of the first partition, including deposed ones, stand in for metadata leaders.
    fn run_controller(&mut self, cluster: &Cluster<'_>, node: NodeId) {
        let leader = cluster.partition(node, self.raft_groups[0]).filter(|it| it.is_leader());
        let tenure = leader.map(|leader| (cluster.process(node), leader.leader_epoch()));
        if self.controllers.get(&node).is_some_and(|task| Some(task.tenure) != tenure) {
            self.controllers.remove(&node);
        }
        let Some(tenure) = tenure.filter(|_| cluster.is_running(node)) else { return };
        let task = self.controllers.entry(node).or_insert_with(|| {
            let future = controller::control(self.world.clone()).boxed_local();
            ControllerTask { tenure, future }
        });
        poll_now(&mut task.future);
    }
}

impl Feature for Simulation {
    fn set_up(
        &mut self,
        random: &mut SmallRng,
        add_partition: &mut dyn FnMut(PartitionSettings) -> u64,
    ) {
        // Small segments cause frequent checkpoints.
        let settings =
            || PartitionSettings { segment_bytes: 8 << 10, ..PartitionSettings::default() };
        self.raft_groups = (0..PARTITIONS).map(|_| add_partition(settings())).collect();
        let mut world = self.world.lock();
        world.random = SmallRng::seed_from_u64(random.random());
        world.target.unused_raft_groups.clone_from(&self.raft_groups);
        (self.switch_at_ms, self.is_failover) = match world.bug {
            Some(Bug::StableOffsetAsWatermark) => (3_000, false),
            _ if random.random_bool(0.25) => (random.random_range(60_000..280_000), false),
            _ => (random.random_range(25_000..50_000), random.random_bool(0.4)),
        };
    }

    fn step(&mut self, cluster: &mut Cluster<'_>) {
        self.follow_commits(cluster);
        if cluster.phase() == Phase::Draining {
            self.copiers.clear();
            self.controllers.clear();
            return;
        }
        let now_ms = i64::try_from(cluster.now().as_millis()).expect("a run is short");
        self.copiers.retain(|node, process| cluster.process(*node) == Some(process.id));
        self.world.advance_to(now_ms);
        if cluster.phase() == Phase::Healed {
            self.world.lock().is_faulty = false;
            self.switch_at_ms = self.switch_at_ms.min(now_ms);
        }
        self.route(cluster);
        self.run_clients();
        let mut boundaries = Vec::new();
        for node in cluster.nodes() {
            self.run_copier(cluster, node);
            let earlier_events = self.world.lock().events.len();
            self.run_controller(cluster, node);
            if self.world.lock().events.len() > earlier_events {
                boundaries.push(node);
            }
        }
        let mut world = self.world.lock();
        world.target.leaders.clear();
        for event in world.events.drain(..) {
            cluster.count(event);
            cluster.log(format_args!("{event}"));
        }
        for node in boundaries {
            cluster.boundary(node, "faults: after a controller's change");
        }
    }

    fn check_node(&mut self, cluster: &mut Cluster<'_>, _node: u64) {
        self.follow_commits(cluster);
    }

    fn unfinished(&self, _cluster: &Cluster<'_>) -> Option<String> {
        let world = self.world.lock();
        if world.target.local.is_active() {
            return Some(format!("the mirror has not stopped: {}", world.obstacle));
        }
        let unserved = self.raft_groups.iter().find(|it| !world.oracle.has_client_batch(**it))?;
        Some(format!("group {unserved} accepts no client's batch"))
    }

    fn check_final_state(&mut self, cluster: &mut Cluster<'_>) {
        self.follow_commits(cluster);
    }
}
