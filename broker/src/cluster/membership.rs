//! Which cluster this node belongs to, as whom, and what it still waits for.
//!
//! Owns: the identity, in memory and on disk, what it promised and was told when it became a member, and the lock on its directory. Never: asks
//! other nodes (`founding`, `joining` and `search` do).

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use highwater_storage::{DirLock, Disk, Identity, StorageError};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::NodeId;
use super::founding::Founder;
use super::joined::Joined;

/// See the module.
pub(super) struct Membership {
    pub(super) founder: Founder,
    pub(super) joined: Joined,
    disk: Arc<dyn Disk>,
    data_dir: PathBuf,
    /// 0 until the node has one.
    id: AtomicU64,
    identity: Mutex<Identity>,
    /// Why the node does not belong to a cluster yet.
    waiting: Mutex<String>,
    /// What came of the last look for the other nodes; empty while the metadata group's leader is reachable.
    unheard: Mutex<String>,
    /// The metadata group knows of this start of the node.
    is_registered: AtomicBool,
    /// Notified when the node has to register again.
    pub(super) unregistered: Notify,
    /// Held for as long as the directory is used.
    lock: Mutex<Option<DirLock>>,
}

impl Membership {
    pub(super) fn new(
        (disk, data_dir, lock): (Arc<dyn Disk>, PathBuf, DirLock),
        identity: Identity,
        founder: Founder,
        joined: Joined,
    ) -> Self {
        Self {
            founder,
            joined,
            disk,
            data_dir,
            id: AtomicU64::new(identity.node_id),
            identity: Mutex::new(identity),
            waiting: Mutex::new("starting".into()),
            unheard: Mutex::default(),
            is_registered: AtomicBool::new(false),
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

    /// Empty until there is one.
    pub(super) fn cluster_id(&self) -> String {
        self.identity.lock().cluster_id.clone()
    }

    pub(super) fn is_member(&self) -> bool {
        !self.identity.lock().cluster_id.is_empty()
    }

    /// Makes the node a member: on disk, then by its id, then for everybody who asks. False, and nothing done, if it is one already.
    pub(super) fn enter(
        &self,
        cluster_id: &str,
        node_id: NodeId,
        take_id: impl FnOnce(),
    ) -> Result<bool, StorageError> {
        let mut identity = self.identity.lock();
        if !identity.cluster_id.is_empty() {
            return Ok(false);
        }
        let member =
            Identity { cluster_id: cluster_id.to_owned(), node_id, ..Identity::clone(&identity) };
        member.store(&*self.disk, &self.data_dir)?;
        self.id.store(node_id, Ordering::Release);
        take_id();
        *identity = member;
        Ok(true)
    }

    /// Counts the starts of this directory from 0 again, on disk.
    pub(super) fn forget_starts(&self) -> Result<(), StorageError> {
        let forgotten = Identity { boot_counter: 0, ..self.identity() };
        forgotten.store(&*self.disk, &self.data_dir)
    }

    /// Why the node does not belong to a cluster yet, for people.
    pub(super) fn waiting(&self) -> String {
        self.waiting.lock().clone()
    }

    pub(super) fn note_waiting(&self, why: String) {
        let mut waiting = self.waiting.lock();
        if *waiting != why {
            tracing::info!("{why}");
            *waiting = why;
        }
    }

    /// Why the other nodes are unreachable, for people; empty if they are not.
    pub(super) fn unheard(&self) -> String {
        self.unheard.lock().clone()
    }

    pub(super) fn note_unheard(&self, why: String) {
        *self.unheard.lock() = why;
    }

    /// Whether the metadata group knows of this start, and this node all that there was then.
    pub(super) fn is_registered(&self) -> bool {
        self.is_registered.load(Ordering::Acquire)
    }

    pub(super) fn set_registered(&self, is_registered: bool) {
        self.is_registered.store(is_registered, Ordering::Release);
        if !is_registered {
            self.unregistered.notify_one();
        }
    }

    /// Lets go of the directory.
    pub(super) fn unlock(&self) {
        self.lock.lock().take();
    }
}
