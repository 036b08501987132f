//! Tracks this node's replicas: which are out of service and why, whose directories are locked, and
//! when each was last replaced.
//!
//! `reconcile` decides which replicas belong here, and `repair` repairs them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_storage::StorageError;
use litemap::LiteMap;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::metadata::Metadata;
use super::out_of_service::OutOfService;
use super::recovery::fences::Fences;
use super::{GroupId, NodeId};
use crate::env::Clock;
use crate::locks::{Rank, RankedLock};
use crate::open_files::FileDemand;
use crate::replica::{Engine, Quarantine, ReplicaError, Salvage};

/// Minimum interval between replacements of a replica, so that a failing disk is not refilled
/// repeatedly.
const REPLACEMENT_INTERVAL_MIN: Duration = Duration::from_secs(600);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The survey of a damaged replica.
#[derive(Clone)]
pub(super) struct Survey {
    pub(super) salvage: Arc<Salvage>,
    /// The nodes that it could draw on.
    pub(super) asked: Vec<NodeId>,
    /// If one of them failed: the monotonic time from which it is worth asking again.
    pub(super) retry_at: Option<Duration>,
}

type CachedSurvey = Arc<Mutex<Option<Survey>>>;

/// The replicas on this node, in service or not.
pub(super) struct LocalReplicas {
    /// Runs the replicas that are in service.
    pub(super) engine: Engine,
    /// The groups that the reconciler must visit although their metadata has not changed.
    revisits: Mutex<BTreeSet<GroupId>>,
    pub(super) has_revisits: Notify,
    /// The need for descriptors, including that of replicas that are about to be opened.
    pub(super) file_demand: watch::Sender<FileDemand>,
    clock: Arc<dyn Clock>,
    /// Replicas that are on disk but unusable, with the reason.
    out_of_service: RankedLock<Mutex<LiteMap<GroupId, OutOfService>>>,
    /// The groups whose directories are locked, and whether the reconciler has had to skip each.
    locked: Mutex<BTreeMap<GroupId, bool>>,
    /// Kept until the replica changes, is back in service, or is removed.
    surveys: Mutex<LiteMap<GroupId, CachedSurvey>>,
    /// Monotonic time at which each unrepairable replica was last replaced.
    replaced_at: Mutex<LiteMap<GroupId, Duration>>,
    /// The metadata index up to which the data of deleted topics has been removed from disk.
    clean_index: AtomicU64,
    /// The metadata index whose topic settings were last sent to the replicas.
    pub(super) configured_index: watch::Sender<u64>,
}

/// The exclusive right to open, create, repair or replace a group's directory.
#[must_use]
pub(super) struct DirectoryLock<'a> {
    replicas: &'a LocalReplicas,
    group: GroupId,
}

impl Drop for DirectoryLock<'_> {
    fn drop(&mut self) {
        if self.replicas.locked.lock().remove(&self.group) == Some(true) {
            self.replicas.revisit([self.group]);
        }
    }
}

impl LocalReplicas {
    pub(super) fn new(engine: Engine, clock: Arc<dyn Clock>) -> Self {
        Self {
            engine,
            revisits: Mutex::default(),
            has_revisits: Notify::new(),
            file_demand: watch::Sender::new(FileDemand::default()),
            clock,
            out_of_service: RankedLock::new(Rank::OutOfService, Mutex::default()),
            locked: Mutex::default(),
            surveys: Mutex::default(),
            replaced_at: Mutex::default(),
            clean_index: AtomicU64::new(0),
            configured_index: watch::Sender::new(0),
        }
    }

    /// Makes the reconciler visit `groups`. The metadata group stands for all.
    pub(super) fn revisit(&self, groups: impl IntoIterator<Item = GroupId>) {
        self.revisits.lock().extend(groups);
        self.has_revisits.notify_one();
    }

    pub(super) fn take_revisits(&self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.revisits.lock())
    }

    /// Returns the number of replicas, in service or not.
    pub(super) fn count(&self) -> usize {
        self.engine.count() + self.out_of_service.lock().len()
    }

    /// Whether a replica is known to be out of service.
    pub(super) fn is_out_of_service(&self, group: GroupId) -> bool {
        self.out_of_service.lock().contains_key(&group)
    }

    /// Returns why a replica cannot serve, if it cannot.
    pub(super) fn failure(&self, group: GroupId) -> Option<String> {
        let marked = self.out_of_service.lock().get(&group).map(|it| it.quarantine.why.clone());
        marked.or_else(|| Some(self.engine.get(group)?.quarantined()?.why))
    }

    /// Returns all replicas that are out of service.
    pub(super) fn out_of_service(&self) -> LiteMap<GroupId, OutOfService> {
        self.out_of_service.lock().clone()
    }

    /// Marks a replica as out of service.
    pub(super) fn mark_out_of_service(&self, group: GroupId, state: OutOfService) {
        self.out_of_service.lock().insert(group, state);
    }

    /// Logs a failure to open or create a replica, and marks it as out of service.
    pub(super) fn mark_failed(&self, group: GroupId, error: &ReplicaError) {
        tracing::error!(group, %error, "replica out of service");
        self.mark_out_of_service(group, OutOfService::new(error));
    }

    /// Takes the replicas of a directory that has gone back out of service for good. Their repairs
    /// then find them incomplete, and request replacements.
    pub(super) async fn mark_incomplete(&self, groups: &[GroupId]) -> Result<(), StorageError> {
        let mark = |is_damage| {
            let why = "the node's data directory is an old copy".to_owned();
            let quarantine = Quarantine { why, is_damage };
            let state = OutOfService { quarantine, is_transient: false, repair: "pending".into() };
            self.out_of_service.lock().extend(groups.iter().map(|group| (*group, state.clone())));
        };
        // Keeps the reconciler from opening them again, and repairs from starting too early.
        mark(false);
        self.engine.mark_incomplete(groups).await?;
        // The limit on replacements is meant for a failing disk.
        self.replaced_at.lock().clear();
        mark(true);
        Ok(())
    }

    /// Clears the mark of a replica that is back in service or removed.
    pub(super) fn clear_out_of_service(&self, group: GroupId) {
        self.out_of_service.lock().remove(&group);
        self.forget_survey(group);
    }

    pub(super) fn forget_survey(&self, group: GroupId) {
        self.surveys.lock().remove(&group);
    }

    /// Returns why a replica has failed, unless a retry may open it, or it is only in conflict.
    pub(super) fn lasting_failure(&self, group: GroupId) -> Option<String> {
        let marked = self.out_of_service.lock().get(&group).cloned();
        match marked {
            Some(state) => (!state.is_transient).then_some(state.quarantine.why),
            None if self.engine.conflict_of(group).is_some() => None,
            None => Some(self.engine.get(group)?.quarantined()?.why),
        }
    }

    pub(super) fn survey_of(&self, group: GroupId) -> CachedSurvey {
        Arc::clone(self.surveys.lock().entry(group).or_default())
    }

    /// Returns the groups whose local replicas are corrupt.
    pub(super) fn damaged(&self) -> Vec<GroupId> {
        let marked = self.out_of_service.lock();
        let closed = marked.iter().filter(|(_, state)| state.quarantine.is_damage).map(|(g, _)| *g);
        let open = self.engine.quarantined().into_iter();
        let open = open.filter(|(_, quarantine)| quarantine.is_damage);
        closed.chain(open.map(|(group, _)| group)).collect()
    }

    /// Returns each unusable replica with its quarantine and its repair status.
    pub(super) fn unusable(&self) -> Vec<(GroupId, Quarantine, String)> {
        let marked = self.out_of_service.lock();
        let closed =
            marked.iter().map(|(group, it)| (*group, it.quarantine.clone(), it.repair.clone()));
        let open = self.engine.quarantined().into_iter();
        let open = open.filter(|(group, _)| !marked.contains_key(group));
        closed.chain(open.map(|(group, quarantine)| (group, quarantine, String::new()))).collect()
    }

    /// Sets a repair's first status. A retry keeps the status that says why it is needed.
    pub(super) fn start_repair_status(&self, group: GroupId, repair: &str) {
        if self.out_of_service.lock().get(&group).is_some_and(|state| state.repair.is_empty()) {
            self.set_repair_status(group, repair.to_owned());
        }
    }

    /// Records and logs the human-readable status of a repair.
    pub(super) fn set_repair_status(&self, group: GroupId, repair: String) {
        if let Some(state) = self.out_of_service.lock().get_mut(&group)
            && state.repair != repair
        {
            tracing::info!(group, %repair, "repair status of a damaged replica changed");
            state.repair = repair;
        }
    }

    /// Locks a group's directory, unless it is locked.
    pub(super) fn try_lock(&self, group: GroupId) -> Option<DirectoryLock<'_>> {
        self.acquire(group, false)
    }

    /// Like [`Self::try_lock`], but if the directory is locked, its release starts another pass of
    /// the reconciler.
    pub(super) fn lock_or_reconcile_later(&self, group: GroupId) -> Option<DirectoryLock<'_>> {
        self.acquire(group, true)
    }

    /// Waits until a group's directory is unlocked, and locks it.
    pub(super) async fn lock(&self, group: GroupId) -> DirectoryLock<'_> {
        loop {
            if let Some(lock) = self.try_lock(group) {
                return lock;
            }
            tokio::time::sleep(LOCK_POLL_INTERVAL).await;
        }
    }

    fn acquire(&self, group: GroupId, is_reconciler: bool) -> Option<DirectoryLock<'_>> {
        let mut locked = self.locked.lock();
        if let Some(was_skipped) = locked.get_mut(&group) {
            *was_skipped |= is_reconciler;
            return None;
        }
        locked.insert(group, false);
        Some(DirectoryLock { replicas: self, group })
    }

    /// Fails with a human-readable reason if the replica was replaced too recently.
    pub(super) fn check_replacement_interval(&self, group: GroupId) -> Result<(), String> {
        let last = self.replaced_at.lock().get(&group).copied();
        let now = self.clock.monotonic();
        match last.is_some_and(|last| now.saturating_sub(last) < REPLACEMENT_INTERVAL_MIN) {
            true => Err(format!(
                "the replica was already replaced less than {} minutes ago; check whether the disk is failing",
                REPLACEMENT_INTERVAL_MIN.as_secs() / 60
            )),
            false => Ok(()),
        }
    }

    /// Records that a replica was just replaced.
    pub(super) fn record_replacement(&self, group: GroupId) {
        let now = self.clock.monotonic();
        self.replaced_at.lock().insert(group, now);
    }

    /// Returns the metadata index up to which the data of deleted topics has been removed from
    /// disk; 0 before the first scan.
    pub(super) fn clean_index(&self) -> u64 {
        self.clean_index.load(Ordering::Acquire)
    }

    pub(super) fn set_clean_index(&self, index: u64) {
        self.clean_index.store(index, Ordering::Release);
    }

    /// Counts the replicas assigned to this node. Returns `(known, total)`, where a known replica
    /// is either open or marked out of service.
    pub(super) fn count_assigned(
        &self,
        metadata: &Metadata,
        own: NodeId,
        fences: &Fences,
    ) -> (usize, usize) {
        let marked = self.out_of_service.lock();
        let is_open = |group| self.engine.is_in_service(group);
        let mut counts = (0, 0);
        for partition in metadata.topics.partitions() {
            let here = partition.replicas.iter().find(|(_, node)| *node == own);
            if here.is_some_and(|(replica, _)| !fences.is_retired(partition.group, *replica)) {
                let is_known = is_open(partition.group) || marked.contains_key(&partition.group);
                counts = (counts.0 + usize::from(is_known), counts.1 + 1);
            }
        }
        counts
    }
}
