//! The replicas on this node: those in service, and those that cannot be used.
//!
//! Owns: which are out of service and why, which a repair is working on, and when one was last replaced. Never: decides which replicas
//! belong here (`reconcile` does), or how one is repaired (`repair`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use litemap::LiteMap;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::fences::Fences;
use super::metadata::Metadata;
use super::out_of_service::OutOfService;
use super::{GroupId, NodeId};
use crate::env::Clock;
use crate::locks::{Ordered, Rank};
use crate::replica::{Engine, ReplicaError};

/// Shortest time between two replacements of the same replica: a disk that keeps rotting must not be filled again and again.
const REPLACEMENT_PAUSE: Duration = Duration::from_secs(600);

/// See the module.
pub(super) struct LocalReplicas {
    /// Those in service.
    pub(super) engine: Engine,
    /// Told when the reconciler must look at all of them again: one was put back into service beside it, or missing ones may be created now.
    pub(super) reopened: Notify,
    clock: Arc<dyn Clock>,
    /// Those that are on disk and cannot be used, and why.
    out: Ordered<Mutex<LiteMap<GroupId, OutOfService>>>,
    /// Groups whose directories a repair is working in.
    repairing: Mutex<BTreeSet<GroupId>>,
    /// When replicas were last replaced because they could not be repaired, by the monotonic clock.
    replaced: Mutex<LiteMap<GroupId, Duration>>,
    /// See [`LocalReplicas::clean_index`].
    clean_index: AtomicU64,
}

impl LocalReplicas {
    pub(super) fn new(engine: Engine, clock: Arc<dyn Clock>) -> Self {
        Self {
            engine,
            reopened: Notify::new(),
            clock,
            out: Ordered::new(Rank::OutOfService, Mutex::default()),
            repairing: Mutex::default(),
            replaced: Mutex::default(),
            clean_index: AtomicU64::new(0),
        }
    }

    /// Whether a replica is known to be out of service.
    pub(super) fn is_out(&self, group: GroupId) -> bool {
        self.out.lock().contains_key(&group)
    }

    /// All that are out of service.
    pub(super) fn all_out(&self) -> LiteMap<GroupId, OutOfService> {
        self.out.lock().clone()
    }

    /// A replica is out of service from now on.
    pub(super) fn put_out(&self, group: GroupId, out: OutOfService) {
        self.out.lock().insert(group, out);
    }

    /// The same for one that could not be opened or created.
    pub(super) fn put_out_for(&self, group: GroupId, error: &ReplicaError) {
        tracing::error!(group, %error, "replica out of service");
        self.put_out(group, OutOfService::new(error));
    }

    /// A replica is in service again, or gone.
    pub(super) fn clear_out(&self, group: GroupId) {
        self.out.lock().remove(&group);
    }

    /// Groups whose replicas have damaged data.
    pub(super) fn damaged(&self) -> Vec<GroupId> {
        let out = self.out.lock();
        let closed = out.iter().filter(|(_, out)| out.quarantine.is_damage).map(|(g, _)| *g);
        let open = self.engine.quarantined().into_iter();
        let open = open.filter(|(_, quarantine)| quarantine.is_damage);
        closed.chain(open.map(|(group, _)| group)).collect()
    }

    /// Every one that cannot be used, with the reason and how its repair goes.
    pub(super) fn unusable(&self) -> Vec<(GroupId, String, String)> {
        let out = self.out.lock();
        let closed =
            out.iter().map(|(group, out)| (*group, out.quarantine.why.clone(), out.repair.clone()));
        let open = self.engine.quarantined().into_iter();
        let open = open.filter(|(group, _)| !out.contains_key(group));
        closed.chain(open.map(|(group, it)| (group, it.why, String::new()))).collect()
    }

    /// Says how a repair goes, for people.
    pub(super) fn note_repair(&self, group: GroupId, repair: String) {
        if let Some(out) = self.out.lock().get_mut(&group)
            && out.repair != repair
        {
            tracing::info!(group, %repair, "repair of a damaged replica");
            out.repair = repair;
        }
    }

    /// Takes a directory for a repair; false while another one has it.
    pub(super) fn begin_repair(&self, group: GroupId) -> bool {
        self.repairing.lock().insert(group)
    }

    pub(super) fn end_repair(&self, group: GroupId) {
        self.repairing.lock().remove(&group);
    }

    pub(super) fn is_repairing(&self, group: GroupId) -> bool {
        self.repairing.lock().contains(&group)
    }

    /// Whether a replica may be replaced again. The error is for people.
    pub(super) fn check_pause(&self, group: GroupId) -> Result<(), String> {
        let last = self.replaced.lock().get(&group).copied();
        let now = self.clock.monotonic();
        match last.is_some_and(|last| now.saturating_sub(last) < REPLACEMENT_PAUSE) {
            true => Err(format!(
                "it was replaced less than {} minutes ago; is the disk failing?",
                REPLACEMENT_PAUSE.as_secs() / 60
            )),
            false => Ok(()),
        }
    }

    /// A replica was replaced just now.
    pub(super) fn note_replaced(&self, group: GroupId) {
        let now = self.clock.monotonic();
        self.replaced.lock().insert(group, now);
    }

    /// Data of topics that were deleted up to this index of the metadata is gone from the disk. 0 before the first look at it.
    pub(super) fn clean_index(&self) -> u64 {
        self.clean_index.load(Ordering::Acquire)
    }

    pub(super) fn note_clean(&self, index: u64) {
        self.clean_index.store(index, Ordering::Release);
    }

    /// Those that are in service or known not to be, and those that belong on this node.
    pub(super) fn in_place(
        &self,
        metadata: &Metadata,
        own: NodeId,
        fences: &Fences,
    ) -> (usize, usize) {
        let out = self.out.lock();
        let is_open = self.engine.serves();
        let mut counts = (0, 0);
        for partition in metadata.topics.partitions() {
            let here = partition.replicas.iter().find(|(_, node)| *node == own);
            if here.is_some_and(|(replica, _)| !fences.is_retired(partition.group, *replica)) {
                let is_known = is_open(partition.group) || out.contains_key(&partition.group);
                counts = (counts.0 + usize::from(is_known), counts.1 + 1);
            }
        }
        counts
    }
}
