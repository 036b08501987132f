//! The protocol by which a partition's leader changes the remote part.
//!
//! A change writes an object, if any, then a manifest, and then commits a pointer to that manifest.
//! Each step starts from the committed pointer, so it may fail or be dropped at any await. Nothing
//! is deleted because a step failed, since its commit may still take effect.
//!
//! It uses no timers, tasks or clocks of its own, so that the simulator can run it unchanged.

mod backlog;
mod changes;
pub(super) mod eviction;
mod grace;
mod hand_over;
mod history;
mod sweep;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_remote::ErrorKind;
use highwater_remote::format::{Kind, ListedObject, Manifest, Name, Superseded};
use highwater_wire::epochs::may_span_recovery;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use self::backlog::{Backlog, Due};
use self::sweep::Sweep;
use super::directory::Directory;
use super::ownership::Tenure;
use super::policy::{Mode, Policy};
use super::retention::Outline;
use super::{TieringError, Timing, generations, local_log};
use crate::error::BrokerError;
use crate::replica::{Demands, PartitionHandle, RemoteChange, RemotePointer};

/// The most objects that a node builds and uploads at once.
const UPLOADS_MAX: usize = 2;
/// The most partitions whose manifest or listing a node's uploaders hold in memory.
const MANIFESTS_MAX: usize = 8;

/// What an uploader needs from its node.
pub(super) trait Host: Send + Sync {
    /// Returns the monotonic time.
    fn now(&self) -> Duration;
    /// Returns the Unix time in milliseconds, unless the nodes' clocks disagree.
    fn trusted_time_ms(&self) -> Option<i64>;
    fn policy(&self) -> Arc<Policy>;
    /// Whether [`Self::policy`] is from recently confirmed metadata.
    fn is_policy_confirmed(&self) -> bool;
    /// Returns the topic's mode from metadata that has every earlier change.
    fn confirmed_mode(&self) -> BoxFuture<'_, Result<Mode, TieringError>>;
    /// Fails unless this node's URL is the cluster's.
    fn claim_store(&self) -> BoxFuture<'_, Result<(), TieringError>>;
    /// Fails unless this node may change the store now (TS5).
    fn check_owner(&self) -> BoxFuture<'_, Result<(), TieringError>>;
    fn tenure(&self) -> Tenure;
    /// Starts `work` where it cannot delay requests.
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>);
}

/// Bounds the memory and the requests of all uploaders on a node. None holds two slots at once.
pub(super) struct Slots {
    uploads: Semaphore,
    manifests: Semaphore,
}

impl Default for Slots {
    fn default() -> Self {
        Self { uploads: Semaphore::new(UPLOADS_MAX), manifests: Semaphore::new(MANIFESTS_MAX) }
    }
}

/// What an uploader publishes, since a step may wait long for the store. Times are monotonic.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// When the pending records' upload is or was due.
    pub(super) due_at: Option<Duration>,
    /// The time of the first of consecutive failures, and the last error.
    pub(super) failure: Option<(Duration, String)>,
    /// Why the last sweep failed, if it did.
    pub(super) sweep_error: Option<String>,
    /// When local retention will be tried again, and why it is paused.
    pub(super) retention_pause: Option<(Duration, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Something has changed, and more may be due.
    Changed,
    Idle,
}

/// What an uploader remembers of a manifest.
struct Summary {
    pointer: RemotePointer,
    log_start_offset: u64,
    sweep_after_ms: i64,
    partitions: u32,
    config: BTreeMap<String, String>,
    all: Outline,
    /// The objects whose records are also local.
    also_local: Outline,
}

impl Summary {
    fn new(pointer: RemotePointer, manifest: &Manifest) -> Self {
        Self {
            pointer,
            log_start_offset: manifest.log_start_offset,
            sweep_after_ms: manifest.sweep_after_ms,
            partitions: manifest.partitions,
            config: manifest.config.clone(),
            all: Outline::new(&manifest.objects),
            also_local: Outline::new(manifest.objects_from(pointer.local_start_offset)),
        }
    }
}

/// Uploads one partition during one leader epoch.
pub(super) struct Uploader {
    host: Arc<dyn Host>,
    handle: PartitionHandle,
    leader_epoch: u64,
    directory: Directory,
    slots: Arc<Slots>,
    timing: Timing,
    /// The random part of all names that this uploader writes.
    writer_id: u64,
    /// The generation of the last attempt.
    generation: u64,
    summary: Option<Summary>,
    due: Option<Due>,
    /// An object that is in the store but in no committed manifest. A retry can list it.
    uploaded: Option<ListedObject>,
    has_upload_failed: bool,
    /// The cluster's number of hand-overs when `summary` was last discarded for that reason.
    handovers: u64,
    /// Whether the directory may hold a former owner's later manifests.
    follows_hand_over: bool,
    /// Whether the log is known to have everything in the store.
    has_checked_history: bool,
    sweep: Sweep,
    /// The inherited garbage whose delay is running.
    superseded: Option<Superseded>,
    pub(super) progress: Arc<Mutex<Progress>>,
}

/// Returns the offsets that can be uploaded. If retention has overtaken the uploads, they resume at
/// the log start offset.
pub(super) fn pending_offsets(handle: &PartitionHandle) -> Range<u64> {
    let view = handle.replica_view();
    let start = handle.remote_pointer().map_or(0, |it| it.end_offset).max(view.log_start_offset);
    start..view.stable_offset.max(start)
}

/// Removes an earlier leader's orphan from the end of a manifest that an operator has rebuilt.
fn within(pointer: RemotePointer, mut manifest: Manifest) -> Manifest {
    manifest.objects.retain(|object| object.base_offset < pointer.end_offset);
    manifest
}

impl Uploader {
    /// Returns `None` unless the replica is an established leader.
    pub(super) fn new(
        host: Arc<dyn Host>,
        handle: PartitionHandle,
        directory: Directory,
        slots: Arc<Slots>,
        timing: Timing,
        writer_id: u64,
    ) -> Option<Self> {
        let view = handle.replica_view();
        view.is_established_leader.then(|| Self {
            // An earlier leader may have left orphans.
            sweep: Sweep::listing_at(host.now() + timing.list_delay()),
            host,
            handle,
            leader_epoch: view.term,
            directory,
            slots,
            timing,
            writer_id,
            generation: 0,
            summary: None,
            due: None,
            uploaded: None,
            has_upload_failed: false,
            handovers: 0,
            follows_hand_over: false,
            has_checked_history: false,
            superseded: None,
            progress: Arc::default(),
        })
    }

    /// Whether the replica still leads in this uploader's epoch.
    pub(super) fn is_current(&self) -> bool {
        let view = self.handle.replica_view();
        view.is_leader && view.term == self.leader_epoch
    }

    /// Does what is due. If that is nothing, it sends no request to the store.
    pub(super) async fn step(&mut self) -> Result<Step, TieringError> {
        let state = |handle: &PartitionHandle| (handle.remote_pointer(), handle.log_start_offset());
        let before = state(&self.handle);
        let is_upload_due = self.is_upload_due().await?;
        if before.0.is_none() && !is_upload_due {
            return Ok(Step::Idle);
        }
        self.host.claim_store().await?;
        let changed = self.change(is_upload_due).await;
        // Also after a failure, since orphans may be what has filled the bucket.
        self.sweep().await;
        changed.map(|()| if state(&self.handle) == before { Step::Idle } else { Step::Changed })
    }

    async fn change(&mut self, is_upload_due: bool) -> Result<(), TieringError> {
        let handovers = self.host.tenure().handovers;
        if std::mem::replace(&mut self.handovers, handovers) < handovers {
            // The former owner may have deleted what this uploader remembers.
            (self.summary, self.uploaded, self.follows_hand_over) = (None, None, true);
            self.has_checked_history = false;
        }
        if !self.has_checked_history {
            self.check_history().await?;
            self.has_checked_history = true;
        }
        let Some(pointer) = self.handle.remote_pointer() else { return self.upload().await };
        if self.host.policy().mode == Mode::Delete && pointer.bytes > 0 {
            return self.delete_remote_part().await;
        }
        if self.may_predate_recovery(Some(pointer)) {
            return self.adopt(pointer).await;
        }
        if self.summary.as_ref().is_none_or(|summary| summary.pointer != pointer) {
            self.summarize(pointer).await?;
            if self.handle.remote_pointer() != Some(pointer) {
                return Ok(());
            }
        }
        if self.follows_hand_over {
            self.supersede_former_owner(pointer).await?;
            self.follows_hand_over = false;
        }
        self.apply_retention().await?;
        if pointer.bytes > 0 && self.is_manifest_outdated() {
            self.update_manifest().await?;
        }
        if is_upload_due { self.upload().await } else { Ok(()) }
    }

    /// Reads the pointer's manifest into `summary`, or replaces it if another cluster deleted it.
    async fn summarize(&mut self, pointer: RemotePointer) -> Result<(), TieringError> {
        let slots = Arc::clone(&self.slots);
        let mut slot = slots.manifests.acquire().await;
        let manifest = match self.read_manifest(pointer.manifest).await {
            Err(error) if error.is_data_loss() => {
                if matches!(error, TieringError::Store(it) if it.kind == ErrorKind::NotFound) {
                    drop(slot);
                    if self.replace_missing_manifest(pointer).await? {
                        return Ok(());
                    }
                    slot = slots.manifests.acquire().await;
                }
                self.committed_manifest(pointer).await?
            }
            read => within(pointer, read?),
        };
        self.summary = Some(Summary::new(pointer, &manifest));
        drop(slot);
        Ok(())
    }

    /// Whether `topic restore` would get deleted records, old settings or too few partitions.
    fn is_manifest_outdated(&self) -> bool {
        let policy = self.host.policy();
        self.summary.as_ref().is_some_and(|summary| {
            summary.log_start_offset < self.handle.log_start_offset()
                || summary.partitions != policy.partitions
                || summary.config != policy.config
        })
    }

    fn may_predate_recovery(&self, pointer: Option<RemotePointer>) -> bool {
        let written_in = pointer.map_or(0, |it| generations::leader_epoch(it.manifest));
        may_span_recovery(written_in, self.leader_epoch)
    }

    /// Whether the pending records fill an object, or the first one has waited long enough.
    async fn is_upload_due(&mut self) -> Result<bool, TieringError> {
        let policy = self.host.policy();
        let pending = pending_offsets(&self.handle);
        let now = self.host.now();
        let full_objects =
            || local_log::estimate_bytes(&self.handle, &pending) / policy.object_bytes;
        let backlog = Backlog::classify(policy.mode, &pending, self.due, now, full_objects);
        self.due = match backlog {
            Backlog::Empty => None,
            Backlog::Overdue(due) | Backlog::Waiting(due) => Some(due),
            Backlog::Full { end_offset } => Some(Due { at: now, end_offset }),
            Backlog::New => {
                let waited = self.age_of(pending.start).await?;
                let at = now + self.timing.upload_wait_max.saturating_sub(waited);
                Some(Due { at, end_offset: pending.start + 1 })
            }
        };
        self.progress.lock().due_at = self.due.map(|due| due.at);
        Ok(self.due.is_some_and(|due| due.at <= now))
    }

    /// Returns how long ago a record was appended, so that a new leader does not restart its wait.
    async fn age_of(&self, offset: u64) -> Result<Duration, TieringError> {
        let handle = self.handle.clone();
        let appended_ms = self.blocking(move || local_log::append_time_ms(&handle, offset)).await?;
        let times = self.host.trusted_time_ms().zip(appended_ms);
        let age_ms = times.map_or(0, |(now_ms, then_ms)| now_ms.saturating_sub(then_ms));
        Ok(Duration::from_millis(age_ms.max(0).unsigned_abs()))
    }

    /// Advances the log start offset and the local start offset past expired objects.
    async fn apply_retention(&self) -> Result<(), TieringError> {
        if let Some((pointer, local_start_offset)) = self.trim_expired().await? {
            return self.evict(pointer, local_start_offset).await;
        }
        self.progress.lock().retention_pause = None;
        Ok(())
    }

    /// Applies the total retention. Returns the pointer and its new local start offset, if local
    /// retention has work.
    async fn trim_expired(&self) -> Result<Option<(RemotePointer, u64)>, TieringError> {
        let Some(summary) = self.summary.as_ref().filter(|it| self.may_have_expired(it)) else {
            return Ok(None);
        };
        let inputs = self.handle.retention_inputs().await?;
        let (policy, pointer) = (self.host.policy(), summary.pointer);
        let later_bytes = inputs.local.iter().map(|segment| segment.bytes).sum();
        let log_start = summary.all.expired_to(policy.total, later_bytes, &inputs.demands);
        if self.host.is_policy_confirmed() {
            self.trim(log_start).await?;
        }
        // Queues can read from the store, so they hold nothing on the disk.
        let Demands { high_watermark, now_ms, .. } = inputs.demands;
        let demands = Demands { high_watermark, now_ms, ..Demands::default() };
        let local_start_offset = summary.also_local.expired_to(policy.local, later_bytes, &demands);
        let has_work =
            policy.mode == Mode::Upload && local_start_offset > self.handle.local_start_offset();
        Ok(has_work.then_some((pointer, local_start_offset)))
    }

    /// Whether retention may have work. It spares the replica's worker a request in every check.
    fn may_have_expired(&self, summary: &Summary) -> bool {
        let (policy, view) = (self.host.policy(), self.handle.replica_view());
        let now_ms = self.host.trusted_time_ms();
        let demands = Demands { high_watermark: view.high_watermark, now_ms, ..Demands::default() };
        let later = summary.pointer.end_offset..view.log_end_offset;
        let later_bytes = local_log::estimate_bytes(&self.handle, &later);
        // Queues can delete what they have finished.
        view.has_queues
            || summary.all.expired_to(policy.total, later_bytes, &demands) > 0
            || summary.also_local.expired_to(policy.local, later_bytes, &demands) > 0
    }

    async fn trim(&self, to_offset: u64) -> Result<(), TieringError> {
        if to_offset > self.handle.log_start_offset() {
            self.handle.trim(to_offset).await?;
        }
        Ok(())
    }

    async fn commit(
        &self,
        predecessor: Option<RemotePointer>,
        pointer: RemotePointer,
    ) -> Result<(), TieringError> {
        if let Some(before) = predecessor {
            // Otherwise a sweep that knows the predecessor could delete the new manifest (TS2).
            assert!(
                pointer.manifest == before.manifest
                    || pointer.manifest.generation > before.manifest.generation,
                "{pointer:?} is not later than {before:?}"
            );
            debug_assert!(pointer.local_start_offset >= before.local_start_offset);
        }
        self.host.check_owner().await?;
        let change =
            RemoteChange { leader_epoch: self.leader_epoch, predecessor, pointer: Some(pointer) };
        if self.handle.commit_remote(change).await? {
            return Ok(());
        }
        Err(BrokerError::NotReady { why: "another manifest was committed first".into() }.into())
    }

    /// Reads the pointer's manifest. One that is lost or corrupt counts as empty once all of its
    /// records are deleted, so that a trim can restart the uploads.
    async fn committed_manifest(&self, pointer: RemotePointer) -> Result<Manifest, TieringError> {
        match self.read_manifest(pointer.manifest).await {
            Err(error) if error.is_data_loss() => {
                // In a copy, or in another store, the manifest is not lost and a trim is wrong.
                self.host.check_owner().await?;
                if self.handle.log_start_offset() >= pointer.end_offset {
                    return Ok(Manifest::default());
                }
                Err(TieringError::Blocked(format!(
                    "{error}; restore that manifest, run 'broker-cli remote rebuild-manifest {}', or \
                     trim the partition to offset {}",
                    self.directory.key(pointer.manifest, Kind::Manifest),
                    pointer.end_offset
                )))
            }
            result => result.map(|manifest| within(pointer, manifest)),
        }
    }

    async fn put(&self, name: Name, kind: Kind, bytes: Bytes) -> Result<(), TieringError> {
        self.host.check_owner().await?;
        self.directory.store.put(&self.directory.key(name, kind), bytes).await?;
        Ok(())
    }

    async fn read_manifest(&self, name: Name) -> Result<Manifest, TieringError> {
        let key = self.directory.key(name, Kind::Manifest);
        let bytes = self.directory.store.get(&key).await?;
        let decoded = self.blocking(move || Manifest::decode(&bytes)).await?;
        decoded.map_err(|error| TieringError::Format(key, error))
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TieringError> {
        let (sender, result) = oneshot::channel();
        self.host.spawn_blocking(Box::new(move || _ = sender.send(work())));
        Ok(result.await.map_err(|_| BrokerError::Internal("a background task failed".into()))?)
    }

    /// Panics if the uploader violates an invariant between two steps.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        let progress = self.progress.lock();
        assert_eq!(progress.due_at, self.due.map(|due| due.at));
        self.sweep.check_invariants(progress.sweep_error.is_some());
        // No name is written twice, and each is later than those of all earlier leaders.
        if let Some(object) = self.uploaded {
            assert!(object.name.generation <= self.generation);
            assert!(generations::leader_epoch(object.name) >= self.leader_epoch);
        }
        // Sweeps and retention are safe only for a manifest that has been committed.
        if let Some(Summary { pointer, all, also_local, .. }) = &self.summary {
            let committed = self.handle.remote_pointer().expect("a pointer is never removed");
            assert!(pointer.manifest.generation <= committed.manifest.generation);
            all.check_invariants(pointer.end_offset);
            also_local.check_invariants(pointer.end_offset);
        }
    }
}
