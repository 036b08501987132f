//! Measures this node's condition, and exchanges it with the other nodes (ADR 116).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_wire::internal::{NodeStatus, PeerBatch, SilentPeer};

use super::statuses::NodeStatuses;
use crate::cluster::NodeId;
use crate::cluster::metadata::balance::BALANCE_LEVEL;
use crate::cluster::node::Node;
use crate::open_files;

/// Interval between checks for a change that the other nodes should know at once.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A disk has stalled once a sync has lasted for this many checks, which take 10 s. Counting checks
/// keeps a pause of the whole process from looking like a stall.
const STALLED_CHECKS: u32 = 40;
/// Interval between measurements of the disk's space.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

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
    #[doc(hidden)]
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

    /// Returns a node's limit on moves, of which 0 means none. An older node gets this node's.
    pub(crate) fn move_bytes_per_s(&self, node: NodeId) -> u64 {
        let reported = self.inner.statuses.received.lock().get(&node).map(|it| it.move_bytes_per_s);
        match reported {
            Some(rate) => rate,
            // The lowest limit, until its first status arrives.
            None if node != self.id() && self.feature_level_of(node) >= BALANCE_LEVEL => 1,
            None => self.inner.balance_policy.move_bytes_per_s,
        }
    }

    /// Returns the time since a node was last silent for long enough to be replaced.
    pub(crate) fn time_since_overdue(&self, node: NodeId) -> Option<Duration> {
        let at = self.inner.statuses.overdue_at.lock().get(&node).copied()?;
        Some(self.inner.deps.clock.monotonic().saturating_sub(at))
    }

    fn record_overdue(&self, silent: &[SilentPeer]) {
        let (now, policy) = (self.inner.deps.clock.monotonic(), self.inner.balance_policy);
        let overdue =
            silent.iter().filter(|it| Duration::from_millis(it.silent_ms) >= policy.replace_after);
        self.inner.statuses.overdue_at.lock().extend(overdue.map(|it| (it.node_id, now)));
    }

    pub(crate) fn own_status(&self) -> NodeStatus {
        let metadata = self.metadata();
        let silent = metadata.nodes.keys().filter(|node| !self.is_alive(**node)).map(|&node_id| {
            let silence = self.silence_of(node_id);
            let silent_ms = u64::try_from(silence.duration.as_millis()).unwrap_or(u64::MAX);
            SilentPeer { node_id, silent_ms, is_since_start: silence.is_since_start }
        });
        let measured = self.inner.statuses.measured.lock().clone();
        NodeStatus {
            silent: silent.collect(),
            relayed_node_ids: self.inner.deps.streams.relayed_peers(),
            is_disk_stalled: self.is_disk_stalled(self.id()),
            move_bytes_per_s: self.inner.balance_policy.move_bytes_per_s,
            ..measured
        }
    }

    /// Measures the disk's space and the limit on open files. Blocks.
    pub(crate) fn measure_capacity(&self) {
        let (disk, dir) = (&self.inner.deps.disk, &self.inner.config.data_dir);
        let (space, is_disk_full) = self.disk();
        let reserved_bytes = disk.reserved_bytes(dir).unwrap_or(0);
        *self.inner.statuses.measured.lock() = NodeStatus {
            disk_capacity_bytes: space
                .map_or(0, |it| it.total_bytes.saturating_sub(reserved_bytes)),
            disk_free_bytes: space.map_or(0, |it| it.free_bytes),
            replicas_max: open_files::replicas_max(self.file_demand_with(0)),
            is_disk_full,
            ..NodeStatus::default()
        };
    }

    /// Keeps this node's status current until it stops.
    pub(crate) async fn status_loop(self) {
        // A stalled disk can block the measurements, and must not hold up the report of that.
        let measure = async {
            loop {
                tokio::time::sleep(MEASURE_INTERVAL).await;
                let node = self.clone();
                _ = self.inner.deps.tasks.run_blocking(move || node.measure_capacity()).await;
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
        let mut reported = Default::default();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            for ((sync, checks), now) in syncs.iter_mut().zip(self.engine().running_syncs()) {
                *checks = if now.is_some() && now == *sync { *checks + 1 } else { 0 };
                *sync = now;
            }
            self.set_disk_stalled(syncs.iter().any(|(_, checks)| *checks >= STALLED_CHECKS));
            let status = self.own_status();
            self.record_overdue(&status.silent);
            let silent: Vec<NodeId> = status.silent.iter().map(|peer| peer.node_id).collect();
            let condition = (
                silent,
                status.relayed_node_ids.clone(),
                status.is_disk_full,
                status.is_disk_stalled,
            );
            if condition != reported {
                self.broadcast(&PeerBatch {
                    status: Some(Box::new(status)),
                    ..PeerBatch::default()
                });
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
