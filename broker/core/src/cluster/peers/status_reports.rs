//! Measures this node's condition, and exchanges it with the other nodes (ADR 116).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_storage::StorageError;
use highwater_wire::internal::{NodeStatus, PeerBatch, SilentPeer};

use super::pauses::Pauses;
use super::statuses::NodeStatuses;
use crate::cluster::health::own::cannot_create_replicas;
use crate::cluster::node::Node;
use crate::cluster::placement::arriving;
use crate::cluster::{GroupId, NodeId};
use crate::findings::Kind;
use crate::open_files;
use crate::replica::ReplicaError;

/// Interval between checks for a change that the other nodes should know at once.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A disk has stalled once a sync has lasted for this many checks, which take 10 s. Counting checks
/// keeps a pause of the whole process from looking like a stall.
const STALLED_CHECKS: u32 = 40;
/// Interval between measurements of the disk's space.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// The most stalled moves in a status.
const STALLED_MOVES_MAX: usize = 100;

impl Node {
    pub(crate) fn node_statuses(&self) -> NodeStatuses {
        let mut by_node = self.inner.statuses.received.lock().clone();
        by_node.retain(|node, _| self.is_alive(*node));
        by_node.insert(self.id(), Arc::new(self.own_status()));
        NodeStatuses { own: self.id(), by_node }
    }

    pub(super) fn received_status(&self, node: NodeId) -> Option<Arc<NodeStatus>> {
        self.inner.statuses.received.lock().get(&node).cloned()
    }

    /// Whether a node's disk has stalled, so that its replicas can confirm no new entry.
    pub fn is_disk_stalled(&self, node: NodeId) -> bool {
        let board = &self.inner.statuses;
        match node == self.id() {
            true => board.is_disk_stalled.load(Ordering::Relaxed),
            false => board.received.lock().get(&node).is_some_and(|it| it.is_disk_stalled),
        }
    }

    /// Whether a node is alive, and has not reported a disk that is full or has stalled.
    pub(crate) fn can_store(&self, node: NodeId) -> bool {
        let is_full =
            self.inner.statuses.received.lock().get(&node).is_some_and(|it| it.is_disk_full);
        self.is_alive(node) && !is_full && !self.is_disk_stalled(node)
    }

    /// Returns a node's limit on moves, of which 0 means none.
    pub(crate) fn move_bytes_per_s(&self, node: NodeId) -> u64 {
        let reported = self.inner.statuses.received.lock().get(&node).map(|it| it.move_bytes_per_s);
        match reported {
            Some(rate) => rate,
            // The lowest limit, until its first status arrives.
            None if node != self.id() => 1,
            None => self.inner.balance_policy.move_bytes_per_s,
        }
    }

    /// Records that a client has connected to a Kafka listener, which every leader then needs.
    pub fn record_listener_use(&self, listener: &str) {
        let mut used = self.inner.statuses.used_listeners.lock();
        if !used.contains(listener) {
            used.insert(listener.to_owned());
        }
    }

    /// Records whether this node's settings keep it from using the cluster's object store.
    pub fn set_lacks_store(&self, lacks_store: bool) {
        self.inner.statuses.lacks_store.store(lacks_store, Ordering::Relaxed);
    }

    /// Keeps new replicas away from this node, until it can create one again.
    pub(crate) fn record_creation_failure(&self, error: &ReplicaError) {
        // A full disk has a finding of its own.
        if matches!(error, ReplicaError::Storage(it @ StorageError::Io { .. }) if !it.is_disk_full())
        {
            let finding = cannot_create_replicas(self.id(), error);
            self.inner.deps.metrics.findings().set(Kind::CannotCreateReplicas, [finding]);
        }
    }

    /// Blocks.
    fn recheck_creation(&self) {
        let board = self.inner.deps.metrics.findings();
        if board.has(Kind::CannotCreateReplicas)
            && !self.inner.replicas.out_of_service().values().any(|it| it.is_transient)
            && self.engine().probe_creation().is_ok()
        {
            board.set(Kind::CannotCreateReplicas, []);
        }
    }

    /// Returns the moves that this node leads and that have stalled, and the errors of the replicas
    /// that it is receiving.
    fn stalled_moves(&self, led: &[(GroupId, u64, String)]) -> BTreeMap<GroupId, String> {
        let metadata = self.metadata();
        let mut stalled =
            Vec::from_iter(led.iter().map(|(group, _, error)| (*group, error.clone())));
        let moving = metadata.topics.moving().filter_map(|group| metadata.topics.partition(group));
        let received = moving.filter(|it| arriving(it).any(|node| node == self.id()));
        let failure = |group| Some((group, self.inner.replicas.failure(group)?));
        stalled.extend(received.filter_map(|it| failure(it.group)));
        stalled.into_iter().take(STALLED_MOVES_MAX).collect()
    }

    /// Sends this node's status to all others.
    pub(crate) fn broadcast_status(&self, status: NodeStatus) {
        self.broadcast(&PeerBatch { status: Some(Box::new(status)), ..PeerBatch::default() });
    }

    pub(crate) fn own_status(&self) -> NodeStatus {
        let metadata = self.metadata();
        let silent = metadata.nodes.keys().filter(|node| !self.is_alive(**node)).map(|&node_id| {
            let silence = self.silence_of(node_id);
            let silent_ms = u64::try_from(silence.duration.as_millis()).unwrap_or(u64::MAX);
            SilentPeer { node_id, silent_ms, is_since_start: silence.is_since_start }
        });
        let board = &self.inner.statuses;
        let measured = board.measured.lock().clone();
        let crashes = board.stability.lock().recent_crashes(&self.inner.balance_policy);
        let uptime_ms = u64::try_from(self.inner.peers.uptime().as_millis()).ok();
        NodeStatus {
            uptime_ms: uptime_ms.filter(|_| !board.has_founded.load(Ordering::Relaxed)),
            boot_counter: self.inner.runs.boot_counter(),
            is_stopping: self.is_stop_announced(),
            cannot_create_replicas: (self.inner.deps.metrics.findings())
                .has(Kind::CannotCreateReplicas),
            lacks_store: board.lacks_store.load(Ordering::Relaxed),
            used_listeners: board.used_listeners.lock().iter().cloned().collect(),
            crashes,
            silent: silent.collect(),
            relayed_node_ids: self.inner.deps.streams.relayed_peers(),
            is_disk_stalled: self.is_disk_stalled(self.id()),
            move_bytes_per_s: self.inner.balance_policy.move_bytes_per_s,
            ..measured
        }
    }

    /// Measures the disk's space, the limit on open files, and the links. Blocks.
    pub(crate) fn measure_capacity(&self) {
        let (disk, dir) = (&self.inner.deps.disk, &self.inner.config.data_dir);
        let (space, is_disk_full) = self.disk();
        let mut led = self.inner.moves.stalled(self.inner.deps.clock.monotonic());
        led.truncate(STALLED_MOVES_MAX);
        let reserved_bytes = disk.reserved_bytes(dir).unwrap_or(0);
        *self.inner.statuses.measured.lock() = NodeStatus {
            disk_capacity_bytes: space
                .map_or(0, |it| it.total_bytes.saturating_sub(reserved_bytes)),
            disk_free_bytes: space.map_or(0, |it| it.free_bytes),
            replicas_max: open_files::replicas_max(self.file_demand_with(0)),
            is_disk_full,
            stalled_moves: self.stalled_moves(&led),
            stalled_reassignments: led.iter().map(|(group, target, _)| (*group, *target)).collect(),
            slow_node_ids: self.inner.deps.streams.slow_peers(self.inner.config.election_timeout()),
            ..NodeStatus::default()
        };
    }

    /// Blocks.
    pub(crate) fn measure_set_aside(&self) {
        let known = self.inner.statuses.set_aside.lock().clone();
        *self.inner.statuses.set_aside.lock() = self.engine().measure_set_aside(&known);
    }

    /// Keeps this node's status current until it stops.
    pub(crate) async fn status_loop(self) {
        // A stalled disk can block the measurements, and must not hold up the report of that.
        let measure = async {
            loop {
                tokio::time::sleep(MEASURE_INTERVAL).await;
                let node = self.clone();
                let measure = move || {
                    node.measure_capacity();
                    node.measure_set_aside();
                    node.recheck_creation();
                };
                _ = self.inner.deps.tasks.run_blocking(measure).await;
            }
        };
        tokio::select! {
            () = measure => {}
            () = self.report_changes() => {}
            () = self.inner.cancel.cancelled() => {}
        }
    }

    async fn report_changes(&self) {
        let mut syncs: Vec<_> = self.engine().running_syncs().map(|sync| (sync, 0)).collect();
        let (mut reported, mut pauses) = (NodeStatus::default(), Pauses::default());
        loop {
            let timer = tokio::time::sleep(CHECK_INTERVAL);
            let due_at = timer.deadline();
            timer.await;
            let delay = due_at.elapsed();
            self.inner.peers.listening_since();
            for ((sync, checks), now) in syncs.iter_mut().zip(self.engine().running_syncs()) {
                *checks = if now.is_some() && now == *sync { *checks + 1 } else { 0 };
                *sync = now;
            }
            self.set_disk_stalled(syncs.iter().any(|(_, checks)| *checks >= STALLED_CHECKS));
            let (statuses, now) = (self.node_statuses(), self.inner.deps.clock.monotonic());
            let policy = &self.inner.balance_policy;
            self.inner.statuses.stability.lock().observe(&self.metadata(), &statuses, policy, now);
            pauses.record_tick(delay);
            let findings = self.inner.deps.metrics.findings();
            findings.set(Kind::NodeStarved, pauses.finding(self.id()));
            findings.advance(now);
            let status = &*statuses.by_node[&self.id()];
            // These change all the time, and travel with the periodic announcement.
            let mut condition =
                NodeStatus { uptime_ms: None, disk_free_bytes: 0, ..status.clone() };
            condition.silent.iter_mut().for_each(|peer| peer.silent_ms = 0);
            if condition != reported {
                self.broadcast_status(status.clone());
                reported = condition;
            }
        }
    }

    fn set_disk_stalled(&self, is_stalled: bool) {
        match (self.inner.statuses.is_disk_stalled.swap(is_stalled, Ordering::Relaxed), is_stalled)
        {
            (false, true) => {
                tracing::error!("the disk has stalled: a sync has not returned for 10 s")
            }
            (true, false) => tracing::info!("the disk completes syncs again"),
            (false, false) | (true, true) => {}
        }
    }
}
