//! A node's configuration, dependencies and startup errors.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{Disk, StorageError};

use super::NodeId;
use super::peer::{PeerCalls, PeerStreams};
use super::view::confirmation_state::ConfirmationPolicy;
use crate::env::{Clock, Tasks};
use crate::error::data_dir_advice;
use crate::metrics::Metrics;
use crate::time::ClusterClock;

/// A node's configuration.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The node's id. `None` uses the id in the data directory, else the node's position in the
    /// seed list (1 without seeds), else the id assigned when it joins.
    pub node_id: Option<NodeId>,
    /// The node's rack; empty if not set.
    pub rack: String,
    /// The data directory.
    pub data_dir: PathBuf,
    /// Internal addresses of the bootstrap nodes, in the same order on every node; empty for a
    /// single-node cluster.
    pub seeds: Vec<String>,
    /// The address advertised to other nodes.
    pub internal_advertise: String,
    /// The addresses advertised to clients, by listener name.
    pub listeners: BTreeMap<String, String>,
    /// Raft's clock tick in milliseconds.
    pub tick_ms: u64,
    /// Ticks between a leader's heartbeats.
    pub heartbeat_ticks: u32,
    /// Shortest election timeout in ticks; the actual one is drawn between this and twice this.
    pub election_ticks: u32,
    /// Replication factor of topics that specify none; capped at the number of nodes.
    pub default_replication_factor: u32,
    /// Maximum number of partition reassignments that this node runs concurrently.
    pub moves_max: u32,
    /// Interval between preferred-leader checks, in milliseconds; 0 disables them.
    pub leader_balance_ms: u64,
    /// Whether a replica that cannot be repaired is replaced without an operator.
    pub replace_damaged: bool,
    /// Maximum number of topics in the cluster.
    pub topics_max: u32,
    /// Maximum number of partitions in the cluster, not counting replicas.
    pub partitions_max: u32,
    /// Interval between retention checks, in milliseconds.
    pub retention_check_ms: u64,
    /// Disk space reserved for essential writes when the disk is full, in bytes; 0 means none.
    pub reserve_bytes: u64,
    /// Rate at which sealed segments are scrubbed for corruption, in bytes per second; 0 disables
    /// scrubbing.
    pub scrub_bytes_per_s: u64,
    /// Disk space for deleted segment files that are kept for reuse, in bytes.
    pub spare_bytes: u64,
    /// Memory for the keys of one compaction, in bytes.
    pub compaction_map_bytes: u64,
    /// Time that a graceful shutdown allows for leadership transfers and pending appends, in
    /// milliseconds.
    pub shutdown_ms_max: u64,
    /// Whether a cluster that this node bootstraps starts with authorization enforced.
    pub auth_is_on: bool,
    pub confirmation: ConfirmationPolicy,
    pub balance: BalancePolicy,
    /// The internal addresses, besides the seeds, at which the node looks for its cluster.
    pub peers: Vec<String>,
    /// The length of the rollback window after an upgrade.
    pub finalize_after_ms: u64,
    /// The number of replicas that internal topics grow to.
    pub internal_replication_factor: u32,
    /// The number of replica workers; `None` derives it from the available cores.
    pub workers: Option<usize>,
    /// Why the node cannot serve its clients while authorization is not enforced, if it cannot.
    pub needs_authorization: Option<String>,
}

impl NodeConfig {
    /// Returns the shortest election timeout.
    pub(crate) fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.tick_ms) * self.election_ticks
    }
}

/// The settings of automatic balancing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BalancePolicy {
    /// How long a node is down before its replicas are rebuilt elsewhere (`cluster.replace_after_ms`).
    pub replace_after: Duration,
    /// How long a node must have run before it gets replicas or leaderships, unless it has crashed.
    pub probation: Duration,
    /// Interval between plans (`cluster.balance_check_ms`).
    pub check_interval: Duration,
    /// What each node sends, and receives, for new replicas at most; 0 is no limit
    /// (`cluster.move_bytes_per_second`).
    pub move_bytes_per_s: u64,
}

impl BalancePolicy {
    /// Longer than a reboot, or than moving a pod with its volume.
    pub const REPLACE_AFTER_MS: u64 = 15 * 60_000;
    pub const PROBATION: Duration = Duration::from_secs(10);
    pub const CHECK_MS: u64 = 60_000;
    /// About half of a gigabit link, and of what a general-purpose cloud disk writes.
    pub const MOVE_BYTES_PER_S: u64 = 64 << 20;
}

impl Default for BalancePolicy {
    fn default() -> Self {
        Self {
            replace_after: Duration::from_millis(Self::REPLACE_AFTER_MS),
            probation: Self::PROBATION,
            check_interval: Duration::from_millis(Self::CHECK_MS),
            move_bytes_per_s: Self::MOVE_BYTES_PER_S,
        }
    }
}

/// A node's dependencies, which the simulator and tests replace.
#[derive(Clone)]
pub struct NodeDeps {
    /// Unary calls to peers.
    pub calls: Arc<dyn PeerCalls>,
    /// Raft traffic to peers.
    pub streams: Arc<dyn PeerStreams>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The same clock, to which the node reports its peers' times.
    pub cluster_clock: Arc<ClusterClock>,
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// Spawns tasks.
    pub tasks: Tasks,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// Seeds every random choice of the node.
    pub seed: u64,
    /// The highest feature level that the node supports.
    pub feature_level: u32,
}

/// Why a node could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is inconsistent or does not match the data directory: exit code 2.
    #[error("{key}: {why}")]
    Config {
        /// The configuration key.
        key: &'static str,
        /// The problem and how to fix it.
        why: String,
    },
    /// Storage failed or is corrupt: exit code 1.
    #[error("cannot start from {}: {source}{}{}", .data_dir.display(), data_dir_advice(.source), damage_advice(.data_dir, .source))]
    Storage {
        /// The data directory.
        data_dir: PathBuf,
        /// The storage error.
        source: StorageError,
    },
    /// A thread or socket could not be created: exit code 1.
    #[error("cannot start: {0}")]
    Io(#[from] std::io::Error),
}

/// Returns the way out if one of the node's own files is damaged. A node can start without any of
/// them, but only the operator knows whether an intact copy exists.
fn damage_advice(data_dir: &Path, error: &StorageError) -> String {
    let StorageError::Corrupt { path, .. } = error else { return String::new() };
    let name = path.file_name().filter(|_| path.parent() == Some(data_dir));
    let files = match name.and_then(|name| name.to_str()) {
        None | Some("groups") => return String::new(),
        Some(name) if name.starts_with("hard-state-") => {
            "hard-state-a.journal and hard-state-b.journal"
        }
        Some(name) => name,
    };
    format!(
        "; unless you can put back what was there, move {files} out of the data directory, and start the node again"
    )
}
