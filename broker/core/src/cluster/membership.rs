//! This node's cluster membership: its identity, its bootstrap and join records, and the lock on
//! its data directory.
//!
//! `bootstrap`, `joining` and `search` do the communication with other nodes.

pub(super) mod bootstrap;
pub(super) mod controller;
pub(super) mod finalization;
pub(super) mod identity;
pub(super) mod joined;
pub(super) mod joining;
pub(super) mod majority;
pub(super) mod migration;
pub(super) mod quorum;
pub(super) mod rollback_timer;
pub(super) mod run_keeper;
pub(super) mod runs;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use highwater_storage::{DirLock, Disk, Identity, StorageError};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::NodeId;
use super::membership::bootstrap::Bootstrapper;
use super::membership::joined::JoinRecord;
use super::node::Node;

/// Joins, removals, quorums and upgrades, as one node takes part in them.
#[derive(Clone, Copy)]
pub struct ClusterMembers<'a> {
    node: &'a Node,
}

impl Node {
    pub fn members(&self) -> ClusterMembers<'_> {
        ClusterMembers { node: self }
    }
}

/// This node's identity and membership state.
pub(super) struct Membership {
    pub(super) bootstrapper: Bootstrapper,
    pub(super) joined: JoinRecord,
    disk: Arc<dyn Disk>,
    data_dir: PathBuf,
    /// The node id; 0 until one is assigned.
    id: AtomicU64,
    identity: Mutex<Identity>,
    /// Why the node does not belong to a cluster yet.
    waiting_reason: Mutex<String>,
    /// Outcome of the last search for the other nodes; empty while the metadata leader is
    /// reachable.
    unreachable_reason: Mutex<String>,
    /// Whether this start is registered with the metadata group.
    is_registered: AtomicBool,
    /// Notified when the node has registered.
    pub(super) registered: Notify,
    /// Notified when the node has to register again.
    pub(super) unregistered: Notify,
    /// Held for as long as the directory is used.
    lock: Mutex<Option<DirLock>>,
}

impl Membership {
    pub(super) fn new(
        (disk, data_dir, lock): (Arc<dyn Disk>, PathBuf, DirLock),
        identity: Identity,
        bootstrapper: Bootstrapper,
        joined: JoinRecord,
    ) -> Self {
        Self {
            bootstrapper,
            joined,
            disk,
            data_dir,
            id: AtomicU64::new(identity.node_id),
            identity: Mutex::new(identity),
            waiting_reason: Mutex::new("starting".into()),
            unreachable_reason: Mutex::default(),
            is_registered: AtomicBool::new(false),
            registered: Notify::new(),
            unregistered: Notify::new(),
            lock: Mutex::new(Some(lock)),
        }
    }

    pub(super) fn id(&self) -> NodeId {
        self.id.load(Ordering::Acquire)
    }

    pub(super) fn identity(&self) -> Identity {
        self.identity.lock().clone()
    }

    /// Returns the cluster id; empty until the node is a member.
    pub(super) fn cluster_id(&self) -> String {
        self.identity.lock().cluster_id.clone()
    }

    pub(super) fn is_member(&self) -> bool {
        !self.identity.lock().cluster_id.is_empty()
    }

    /// Makes the node a member: persists the identity, sets the node id, and only then publishes
    /// the cluster id. Returns false and does nothing if it is already a member.
    pub(super) fn set_member(
        &self,
        cluster_id: &str,
        node_id: NodeId,
        publish_id: impl FnOnce(),
    ) -> Result<bool, StorageError> {
        let mut identity = self.identity.lock();
        if !identity.cluster_id.is_empty() {
            return Ok(false);
        }
        let member =
            Identity { cluster_id: cluster_id.to_owned(), node_id, ..Identity::clone(&identity) };
        member.store(&*self.disk, &self.data_dir)?;
        self.id.store(node_id, Ordering::Release);
        publish_id();
        *identity = member;
        Ok(true)
    }

    /// Replaces the boot counter, in memory even if that cannot be stored.
    pub(super) fn set_boot_counter(&self, boot_counter: u64) -> Result<(), StorageError> {
        self.identity.lock().boot_counter = boot_counter;
        self.identity().store(&*self.disk, &self.data_dir)
    }

    /// Returns the human-readable reason why the node is not a member yet.
    pub(super) fn waiting_reason(&self) -> String {
        self.waiting_reason.lock().clone()
    }

    pub(super) fn set_waiting_reason(&self, why: String) {
        let mut waiting_reason = self.waiting_reason.lock();
        if *waiting_reason != why {
            tracing::info!("{why}");
            *waiting_reason = why;
        }
    }

    /// Returns the human-readable reason why the other nodes are unreachable; empty if they are
    /// reachable.
    pub(super) fn unreachable_reason(&self) -> String {
        self.unreachable_reason.lock().clone()
    }

    pub(super) fn set_unreachable_reason(&self, why: String) {
        *self.unreachable_reason.lock() = why;
    }

    /// Whether this start is registered, and the node has applied the metadata up to that point.
    pub(super) fn is_registered(&self) -> bool {
        self.is_registered.load(Ordering::Acquire)
    }

    pub(super) fn set_registered(&self, is_registered: bool) {
        self.is_registered.store(is_registered, Ordering::Release);
        match is_registered {
            true => self.registered.notify_one(),
            false => self.unregistered.notify_one(),
        }
    }

    /// Releases the lock on the data directory.
    pub(super) fn unlock(&self) {
        self.lock.lock().take();
    }
}
