//! Opens, creates and removes a node's replicas, and runs the threads that drive them.
//!
//! The engine owns the workers, the syncers and the hard-state journal. It knows neither topic
//! names nor node addresses.

pub(super) mod workers;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use highwater_storage::{
    Compacted, Disk, DiskReserve, JournaledDisk, LogOptions, OpenSealed, RecycledFiles, Repair,
    StorageError, SyncedTree,
};
use highwater_wire::internal::PeerBatch;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot};

use self::workers::{WorkerDeps, WorkerThread, start_worker};
use super::cleanup::compaction_policy::{SettingsRequest, SettingsSource};
use super::cleanup::compactor::{self, CompactorConfig};
use super::cleanup::deletion::TRANSACTION_WAIT_MS_DEFAULT;
use super::convert;
use super::core::{Core, CoreConfig, Quarantine, StateMachine, durable_floor};
use super::files::checkpoint::ReplicaFiles;
use super::files::full_disk::DiskMonitor;
use super::files::journals::open_journals;
use super::files::scrubber;
use super::handle::PartitionHandle;
use super::remote_reads::Downloader;
use super::runtime::background::BackgroundThread;
use super::runtime::file_tasks::{self, FileTasks, SharedJournal};
use super::runtime::input::{Input, Queue};
use super::runtime::peer_heartbeats::PeerHeartbeats;
use super::runtime::sharded_map::ShardedMap;
use super::runtime::sync_pacer::SyncUrgency;
use super::runtime::worker_replica::Replica;
use crate::budget::Decompressor;
use crate::env::{self, Clock};
use crate::locks::{Rank, RankedLock};
use crate::metrics::Metrics;
use crate::open_files::{FileDemand, sealed_segments_max};
use crate::time::{ClusterClock, TimeReport};

use super::options::log_options;
pub use super::options::{
    NewReplica, PartitionSettings, PeerSender, ReplicaError, SegmentTransfer,
};
pub use super::runtime::assignment::{WORKERS_MAX, worker_of, workers_for};

/// Idle time after which a group sleeps, in election timeouts.
const SLEEP_AFTER_TIMEOUTS: u32 = 4;
/// Interval at which the append journal's flush thread checks for shutdown.
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The bounds of the interval at which deleted events are erased from the append journal.
const ERASURE_INTERVAL_MIN: Duration = Duration::from_secs(1);
const ERASURE_INTERVAL_MAX: Duration = Duration::from_secs(20);

/// The configuration of an [`Engine`].
#[derive(Clone)]
pub struct EngineConfig {
    /// The node's data directory.
    pub dir: PathBuf,
    /// The node's ID, or 0 if it has not been assigned yet.
    pub node: u64,
    /// Length of a tick.
    pub tick: Duration,
    /// Ticks between heartbeats.
    pub heartbeat_ticks: u32,
    /// Shortest election timeout in ticks.
    pub election_ticks: u32,
    /// Interval between retention checks.
    pub retention_check: Duration,
    /// Rate at which sealed segments are scrubbed for corruption. 0 disables scrubbing.
    pub scrub_bytes_per_s: u64,
    /// Disk space for files of dropped segments that are kept for reuse.
    pub spare_bytes: u64,
    /// Memory for the keys of one compaction, in bytes.
    pub compaction_map_bytes: u64,
    /// Receives requests to fetch the compacted segments of a snapshot.
    pub pulls: mpsc::UnboundedSender<SegmentTransfer>,
    /// The number of worker threads.
    pub workers: usize,
    /// Whether runtime threads may fsync inline on a fast disk, one at a time.
    pub may_wait: bool,
    /// Seeds election timeouts.
    pub seed: u64,
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// Reserved space for writes that must succeed on a full disk.
    pub reserve: Arc<DiskReserve>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// Sends message batches to other nodes.
    pub outbox: Arc<dyn PeerSender>,
    /// Called with the reason when the node must stop.
    pub fatal: Arc<dyn Fn(String) + Send + Sync>,
    /// Called with (group, node, term) when a local replica observes a leader change. The node is 0
    /// if the leader is unknown. Must not block.
    pub leader_changed: Arc<dyn Fn(u64, u64, u64) + Send + Sync>,
}

fn disk_monitor(EngineConfig { disk, dir, reserve, clock, .. }: &EngineConfig) -> DiskMonitor {
    DiskMonitor::new(Arc::clone(disk), dir.clone(), Arc::clone(reserve), Arc::clone(clock))
}

pub(super) struct Inner {
    pub(super) config: EngineConfig,
    /// The node's ID. It is 0 until assigned, and the node has no replicas until then.
    node: AtomicU64,
    pub(super) feature_level: AtomicU32,
    /// A new replica copies it under the lock of its shard, and so cannot miss a change.
    transaction_wait_ms: AtomicU32,
    workers: Vec<WorkerThread>,
    pub(super) journal: Arc<SharedJournal>,
    replicas: ShardedMap<PartitionHandle>,
    /// The groups that have left service since [`Engine::take_removed`].
    removed: Mutex<BTreeSet<u64>>,
    heartbeats: Arc<PeerHeartbeats>,
    cluster_clock: Arc<ClusterClock>,
    disk_monitor: Arc<DiskMonitor>,
    spares: RecycledFiles,
    open_sealed: OpenSealed,
    decompressor: Arc<Decompressor>,
    /// Reaches new replicas like `transaction_wait_ms`.
    downloader: OnceLock<Arc<Downloader>>,
    logger: slog::Logger,
    /// The disk that all replicas use.
    appends: JournaledDisk,
    pub(super) file_tasks: FileTasks,
    file_threads: Mutex<Vec<JoinHandle<()>>>,
    scrubber: BackgroundThread,
    compactor: BackgroundThread,
    settings_source: SettingsSource,
    journal_flusher: BackgroundThread,
}

/// All replicas of a node. Cheap to clone.
#[derive(Clone)]
pub struct Engine {
    pub(super) inner: Arc<Inner>,
}

impl Engine {
    /// Opens the journals and starts the threads. The caller then opens each replica.
    pub fn start(config: EngineConfig) -> Result<Self, StorageError> {
        let clock =
            ClusterClock::standalone(Arc::clone(&config.clock), Arc::clone(&config.metrics));
        Self::start_with(config, Arc::new(clock))
    }

    /// Starts an engine that shares its node's cluster time.
    pub fn start_with(
        mut config: EngineConfig,
        cluster_clock: Arc<ClusterClock>,
    ) -> Result<Self, StorageError> {
        config.workers = config.workers.max(1);
        config.metrics.set_replica_workers(config.workers);
        let file_system = config.disk.file_system_name(&config.dir).unwrap_or("unknown");
        tracing::info!(dir = %config.dir.display(), file_system, workers = config.workers, "opening the logs");
        let (appends, journal) = open_journals(&config.disk, &config.dir, &config.reserve)?;
        config.disk = Arc::new(appends.clone());
        let journal = Arc::new(RankedLock::new(Rank::Journal, Mutex::new(journal)));
        let (file_tasks, receivers) = FileTasks::new();
        let start = |receiver| {
            let (journal, fatal) = (Arc::clone(&journal), Arc::clone(&config.fatal));
            let body = move || file_tasks::run(&receiver, &journal, &*fatal);
            start_thread(&config, "chores".into(), body)
        };
        let file_threads = receivers.into_iter().map(start).collect::<Result<_, _>>()?;
        let inline_syncs = Arc::new(Semaphore::new(config.may_wait.into()));
        let heartbeats = Arc::default();
        let deps = WorkerDeps {
            queued_message_bytes: Arc::default(),
            journal,
            heartbeats,
            cluster_clock,
            file_tasks,
            inline_syncs,
        };
        let workers = (0..config.workers).map(|number| start_worker(&config, &deps, number));
        let workers = workers.collect::<Result<_, _>>()?;
        let WorkerDeps { journal, heartbeats, cluster_clock, file_tasks, .. } = deps;
        let inner = Inner {
            disk_monitor: Arc::new(disk_monitor(&config)),
            spares: RecycledFiles::new(config.spare_bytes),
            open_sealed: OpenSealed::new(sealed_segments_max(FileDemand::default())),
            decompressor: Arc::new(Decompressor::new(Arc::clone(&config.metrics))),
            downloader: OnceLock::new(),
            node: AtomicU64::new(config.node),
            feature_level: AtomicU32::new(0),
            config,
            workers,
            journal,
            replicas: ShardedMap::new(Rank::Replicas),
            removed: Mutex::default(),
            heartbeats,
            cluster_clock,
            logger: super::logging::logger(),
            appends,
            file_tasks,
            file_threads: Mutex::new(file_threads),
            scrubber: BackgroundThread::default(),
            compactor: BackgroundThread::default(),
            settings_source: SettingsSource::default(),
            transaction_wait_ms: AtomicU32::new(TRANSACTION_WAIT_MS_DEFAULT),
            journal_flusher: BackgroundThread::default(),
        };
        let engine = Self { inner: Arc::new(inner) };
        engine.start_background().map_err(|source| StorageError::Io {
            operation: "start a thread for",
            path: engine.inner.config.dir.clone(),
            source,
        })?;
        Ok(engine)
    }

    /// Starts the threads that flush the append journal, scrub and compact.
    fn start_background(&self) -> std::io::Result<()> {
        let config = &self.inner.config;
        let (appends, fatal) = (self.inner.appends.clone(), Arc::clone(&config.fatal));
        let clock = Arc::clone(&config.clock);
        let erasure_interval =
            (2 * config.retention_check).clamp(ERASURE_INTERVAL_MIN, ERASURE_INTERVAL_MAX);
        self.inner.journal_flusher.start("settle", move |stopping| {
            let mut erased_at = clock.monotonic();
            while !stopping.wait(Duration::ZERO) {
                let mut outcome = appends.checkpoint_full_half(FLUSH_POLL_INTERVAL);
                if clock.monotonic() >= erased_at + erasure_interval {
                    outcome = outcome.and_then(|()| appends.erase_removed());
                    erased_at = clock.monotonic();
                }
                if let Err(error) = outcome {
                    fatal(format!("appended entries could not be synced ({error})"));
                    return;
                }
            }
        })?;
        // A round can take hours, and a handle keeps a deleted replica's files open. So each replica
        // is looked up only when its turn comes.
        let replicas = |weak: Weak<Inner>| {
            move || {
                let (all, weak) = (Engine { inner: weak.upgrade()? }.all(), weak.clone());
                let groups: Vec<u64> = all.into_iter().map(|(group, _)| group).collect();
                let look_up = move |group| Engine { inner: weak.upgrade()? }.get(group);
                Some(groups.into_iter().filter_map(look_up))
            }
        };
        if config.scrub_bytes_per_s > 0 {
            let metrics = Arc::clone(&config.metrics);
            let replicas = replicas(Arc::downgrade(&self.inner));
            let bytes_per_s = config.scrub_bytes_per_s;
            self.inner.scrubber.start("scrub", move |stopping| {
                scrubber::run(bytes_per_s, &metrics, replicas, stopping);
            })?;
        }
        let compaction = CompactorConfig {
            check_interval: config.retention_check,
            map_bytes_max: config.compaction_map_bytes,
            seed: config.seed,
            clock: Arc::clone(&config.clock),
            cluster_clock: Arc::clone(&self.inner.cluster_clock),
            metrics: Arc::clone(&config.metrics),
            disk: Arc::clone(&self.inner.disk_monitor),
            settings_source: self.inner.settings_source.clone(),
        };
        let replicas = replicas(Arc::downgrade(&self.inner));
        self.inner.compactor.start("compact", move |stopping| {
            compactor::run(&compaction, replicas, &stopping);
        })
    }

    /// Sets the node's ID. Must be called before the first replica is added.
    pub fn set_node(&self, node: u64) {
        self.inner.node.store(node, Ordering::Release);
    }

    pub(super) fn node(&self) -> u64 {
        self.inner.node.load(Ordering::Acquire)
    }

    /// Returns the groups that have a directory on this node.
    pub fn groups_on_disk(&self) -> Result<Vec<u64>, StorageError> {
        let dir = self.groups_dir();
        let names = self.inner.config.disk.list(&dir).map_err(|source| StorageError::Io {
            operation: "list",
            path: dir,
            source,
        })?;
        let mut groups: Vec<u64> = names.iter().filter_map(|name| name.parse().ok()).collect();
        groups.sort_unstable();
        Ok(groups)
    }

    /// Makes all replica directories durable with one sync, so that thousands of replicas can be
    /// opened quickly. The result is valid only for replicas that are not in service.
    pub fn sync_replica_dirs(&self) -> Result<Arc<SyncedTree>, StorageError> {
        SyncedTree::below(&*self.inner.config.disk, &self.groups_dir()).map(Arc::new)
    }

    /// Opens a replica that is on disk and puts it into service; `None` if the directory holds no
    /// complete replica.
    pub fn open(
        &self,
        group: u64,
        settings: PartitionSettings,
        machine: Option<Box<dyn StateMachine>>,
    ) -> Result<Option<PartitionHandle>, ReplicaError> {
        self.open_inner(group, settings, machine, None)
    }

    /// Opens a partition replica without syncing its files again. It must have been on disk before
    /// the call to `sync_replica_dirs`, and not in service since.
    pub fn open_synced(
        &self,
        group: u64,
        settings: PartitionSettings,
        synced_tree: &Arc<SyncedTree>,
    ) -> Result<Option<PartitionHandle>, ReplicaError> {
        self.open_inner(group, settings, None, Some(synced_tree))
    }

    fn open_inner(
        &self,
        group: u64,
        settings: PartitionSettings,
        machine: Option<Box<dyn StateMachine>>,
        synced_tree: Option<&Arc<SyncedTree>>,
    ) -> Result<Option<PartitionHandle>, ReplicaError> {
        let saved = self.journal_record(group)?;
        let config = self.core_config(group, &settings, machine);
        let config = CoreConfig { synced_tree: synced_tree.cloned(), ..config };
        let core = Core::open(config, saved).map_err(ReplicaError::from).inspect_err(|error| {
            if matches!(error, ReplicaError::Storage(error) if error.is_disk_full()) {
                // Release the reserve so that a retry can succeed.
                self.inner.config.reserve.release();
            }
        })?;
        Ok(core.map(|core| self.add(core, settings)))
    }

    /// Creates a replica and puts it into service.
    pub fn create(
        &self,
        new: NewReplica,
        machine: Option<Box<dyn StateMachine>>,
    ) -> Result<PartitionHandle, ReplicaError> {
        self.check_is_new(&new)?;
        let config = self.core_config(new.group, &new.settings, machine);
        let settings = new.settings;
        Ok(self.add(Core::create(config, new.into())?, settings))
    }

    pub(super) fn core_config(
        &self,
        group: u64,
        settings: &PartitionSettings,
        machine: Option<Box<dyn StateMachine>>,
    ) -> CoreConfig {
        let config = &self.inner.config;
        CoreConfig {
            disk: Arc::clone(&config.disk),
            dir: self.group_dir(group),
            reserve: Arc::clone(&config.reserve),
            log: LogOptions {
                segment_bytes: settings.segment_bytes,
                spares: Some(self.inner.spares.clone()),
                open_sealed: self.inner.open_sealed.clone(),
                ..log_options()
            },
            synced_tree: None,
            heartbeat_ticks: config.heartbeat_ticks,
            election_ticks: config.election_ticks,
            sleep_after_ticks: SLEEP_AFTER_TIMEOUTS * config.election_ticks,
            // The seed differs per group and node, but is reproducible across test runs.
            seed: config.seed ^ group.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ self.node(),
            machine,
            logger: self.inner.logger.clone(),
        }
    }

    pub(super) fn add(&self, mut core: Core, settings: PartitionSettings) -> PartitionHandle {
        core.log_mut().set_segment_bytes(settings.segment_bytes);
        let group = core.group();
        let replica = Replica::new(core, settings, self.node());
        let shared = Arc::clone(&replica.shared);
        let inbox = Arc::clone(&self.worker(group).inbox);
        let decompressor = Arc::clone(&self.inner.decompressor);
        let handle = PartitionHandle { shared, inbox, decompressor };
        // Hold the lock across both steps: once the worker has the replica, it may become leader,
        // and lookups must then find it.
        let mut replicas = self.inner.replicas.shard(group).write();
        let wait_ms = self.inner.transaction_wait_ms.load(Ordering::Relaxed);
        handle.shared.transaction_wait_ms.store(wait_ms, Ordering::Relaxed);
        if let Some(downloader) = self.inner.downloader.get() {
            handle.attach_downloader(downloader);
        }
        handle.inbox.push(Input::Add(Box::new(replica)));
        replicas.insert(group, handle.clone());
        handle
    }

    /// Returns a group's replica if it is in service on this node.
    pub fn get(&self, group: u64) -> Option<PartitionHandle> {
        self.inner.replicas.shard(group).read().get(&group).cloned()
    }

    /// Returns whether a group's replica is in service on this node.
    pub(crate) fn is_in_service(&self, group: u64) -> bool {
        self.inner.replicas.shard(group).read().contains_key(&group)
    }

    /// Whether writes fail for lack of space.
    pub fn is_disk_full(&self) -> bool {
        self.inner.disk_monitor.is_full()
    }

    /// Whether the disk is full, or the next write may find it so.
    pub(crate) fn is_disk_nearly_full(&self) -> bool {
        self.inner.disk_monitor.is_nearly_full()
    }

    pub(crate) fn open_sealed(&self) -> &OpenSealed {
        &self.inner.open_sealed
    }

    /// Returns the number of replicas in service on this node.
    pub fn count(&self) -> usize {
        self.inner.replicas.shards().map(|shard| shard.read().len()).sum()
    }

    /// Returns all replicas in service on this node, ordered by group ID.
    pub fn all(&self) -> Vec<(u64, PartitionHandle)> {
        let mut all = Vec::new();
        self.inner.replicas.for_each(|group, handle| all.push((group, handle.clone())));
        all.sort_unstable_by_key(|(id, _)| *id);
        all
    }

    /// Returns the quarantined replicas and the reasons. This is polled several times a second, so
    /// it skips the scan if none was ever quarantined.
    pub(crate) fn quarantined(&self) -> Vec<(u64, Quarantine)> {
        if self.inner.workers.iter().all(|worker| worker.quarantines.load(Ordering::Relaxed) == 0) {
            return Vec::new();
        }
        let mut all = Vec::new();
        self.inner.replicas.for_each(|id, it| all.extend(it.quarantined().map(|why| (id, why))));
        all
    }

    /// Makes every replica treat the entries that it has now, or when it opens, as possibly committed.
    /// A leader that would replace any of them then causes a conflict.
    pub(crate) fn defend_logs(&self) {
        self.inner.workers.iter().for_each(|worker| worker.inbox.push(Input::DefendLogs));
    }

    /// Sets the feature level that all nodes support, which allows entries that require it.
    pub(crate) fn set_feature_level(&self, level: u32) {
        if self.inner.feature_level.swap(level, Ordering::AcqRel) != level {
            for worker in &self.inner.workers {
                worker.inbox.push(Input::FeatureLevel(level));
            }
        }
    }

    /// Sets the monotonic time from which retention deletes nothing. Each worker first applies the
    /// settings that [`Self::configure`] was given before.
    pub(crate) fn set_retention_deadline(&self, deadline: Duration) {
        for worker in &self.inner.workers {
            worker.inbox.push(Input::RetentionDeadline(deadline));
        }
    }

    /// Sets the longest that retention waits for an open transaction.
    pub fn set_transaction_wait_ms(&self, wait_ms: u32) {
        self.inner.transaction_wait_ms.store(wait_ms, Ordering::Relaxed);
        self.inner.replicas.for_each(|_, replica| {
            replica.shared.transaction_wait_ms.store(wait_ms, Ordering::Relaxed);
        });
    }

    /// Lets all current and future replicas read from the remote store.
    pub(crate) fn set_downloader(&self, downloader: Arc<Downloader>) {
        let downloader = self.inner.downloader.get_or_init(|| downloader);
        self.inner.replicas.for_each(|_, replica| replica.attach_downloader(downloader));
    }

    /// Returns the store that replicas read from, if the node has one.
    pub(crate) fn remote_store(&self) -> Option<Arc<dyn highwater_remote::Store>> {
        self.inner.downloader.get().map(|downloader| downloader.store())
    }

    pub(crate) fn decompressor(&self) -> Arc<Decompressor> {
        Arc::clone(&self.inner.decompressor)
    }

    /// Makes the compactor ask for a partition's current settings before each pass.
    pub(crate) fn settings_requests(&self) -> tokio::sync::mpsc::Receiver<SettingsRequest> {
        self.inner.settings_source.connect()
    }

    /// Updates a replica's settings.
    pub fn configure(&self, group: u64, settings: PartitionSettings) {
        self.worker(group).inbox.push(Input::Configure { group, settings });
    }

    /// Takes a replica out of service and waits until its files are no longer in use. Its data is
    /// kept.
    pub(crate) async fn take_out_of_service(&self, group: u64) {
        let (done, removed) = oneshot::channel();
        self.inner.replicas.shard(group).write().remove(&group);
        self.inner.removed.lock().insert(group);
        self.worker(group).inbox.push(Input::Remove { group, done });
        let _ = removed.await;
    }

    /// Returns the groups whose replicas were taken out of service since the last call.
    pub(crate) fn take_removed(&self) -> BTreeSet<u64> {
        std::mem::take(&mut self.inner.removed.lock())
    }

    /// Scans the log of an out-of-service replica for corruption. Blocks while it reads the log.
    pub(crate) fn begin_repair(&self, group: u64) -> Result<Repair, ReplicaError> {
        let dir = self.group_dir(group);
        let files = ReplicaFiles::new(Arc::clone(&self.inner.config.disk), &dir);
        let state = files.require_state()?;
        let floor = durable_floor(&self.journal_record(group)?, &state);
        let disk = &self.inner.config.disk;
        // Replicas compact independently, so compacted files cannot be repaired from a peer.
        Compacted::load(Arc::clone(disk), &dir, self.inner.open_sealed.clone())?.verify()?;
        Ok(Repair::begin(Arc::clone(disk), &dir, log_options(), floor)?)
    }

    /// Delivers a peer's messages to the local replicas. Malformed messages are logged and dropped.
    pub fn deliver(&self, node: u64, batch: PeerBatch) {
        self.inner.heartbeats.record_peer(node, batch.beat);
        let PeerBatch { clock_ms, cluster_time_ms, .. } = batch;
        self.inner.cluster_clock.record_peer(node, TimeReport { clock_ms, cluster_time_ms });
        let mut by_worker: Vec<Vec<Input>> =
            self.inner.workers.iter().map(|_| Vec::new()).collect();
        let slot = |group: u64| worker_of(group, self.inner.workers.len());
        let urgency = SyncUrgency::of(&batch);
        if let Some(first) = batch.messages.first() {
            // If the sender has as many workers, all of the messages go to the same one.
            by_worker[slot(first.group_id)].reserve(batch.messages.len());
        }
        for wire in batch.messages {
            let (group, wants_appended) = (wire.group_id, wire.wants_appended);
            match wire.message.map(convert::from_wire) {
                Some(Ok(message)) => {
                    by_worker[slot(group)].push(Input::Step {
                        group,
                        node,
                        message,
                        wants_appended,
                        urgency,
                    });
                }
                Some(Err(error)) => {
                    tracing::warn!(group, %error, "dropped an invalid message from a peer")
                }
                None => tracing::warn!(group, "dropped an empty message from a peer"),
            }
        }
        for ack in batch.appended {
            by_worker[slot(ack.group_id)].push(Input::PeerAppended { node, ack });
        }
        for incoming in batch.quiesces {
            by_worker[slot(incoming.group_id)].push(Input::Quiesce { node, incoming });
        }
        for (worker, inputs) in self.inner.workers.iter().zip(by_worker) {
            if inputs.is_empty() {
                continue;
            }
            let dropped = worker.inbox.submit_messages(inputs);
            if dropped > 0 {
                self.inner.config.metrics.raft_messages_dropped(dropped as u64);
            }
        }
    }

    /// Returns each worker's tick count. A worker whose count stalls is not keeping its groups
    /// alive.
    pub fn ticks(&self) -> Vec<u64> {
        self.inner.workers.iter().map(|worker| worker.ticks.load(Ordering::Relaxed)).collect()
    }

    /// Returns, for each worker, a number that identifies the sync that it is running.
    pub(crate) fn running_syncs(&self) -> impl Iterator<Item = Option<u64>> {
        self.inner.workers.iter().map(|worker| worker.syncer.running())
    }

    /// Returns a number that rises with every vote and every append.
    pub(crate) fn syncs_begun(&self) -> u64 {
        self.inner.workers.iter().map(|worker| worker.syncer.begun()).sum()
    }

    /// Reports that messages to `node` are not being delivered.
    pub fn unreachable(&self, node: u64) {
        for worker in &self.inner.workers {
            worker.inbox.push(Input::Unreachable { node });
        }
    }

    /// Reports that the connection to `node` broke, so that the groups it led need not wait for a
    /// full election timeout.
    pub fn connection_lost(&self, node: u64) {
        for worker in &self.inner.workers {
            worker.inbox.push(Input::Disconnected { node });
        }
    }

    /// Stops all threads after a final sync. Pending appends fail with an unknown outcome.
    pub fn stop(&self) {
        self.inner.scrubber.stop();
        self.inner.compactor.stop();
        self.inner.journal_flusher.stop();
        self.inner.workers.iter().for_each(|worker| worker.inbox.push(Input::Stop));
        for worker in &self.inner.workers {
            let mut threads = worker.threads.lock();
            // Join the worker first: it submits its final hard states before the syncer stops.
            for (n, thread) in threads.drain(..).enumerate() {
                if thread.join().is_err() {
                    tracing::error!("a replica engine thread panicked");
                }
                if n == 0 {
                    worker.syncer.stop();
                }
            }
        }
        self.inner.file_tasks.stop();
        for thread in self.inner.file_threads.lock().drain(..) {
            if thread.join().is_err() {
                tracing::error!("a replica engine thread panicked");
            }
        }
        if let Err(error) = self.inner.appends.checkpoint_all() {
            tracing::error!(%error, "cannot sync journaled appends to their segments; the next start will replay them");
        }
        self.inner.replicas.shards().for_each(|shard| shard.write().clear());
    }

    fn worker(&self, group: u64) -> &WorkerThread {
        &self.inner.workers[worker_of(group, self.inner.workers.len())]
    }

    pub(super) fn disk(&self) -> &Arc<dyn Disk> {
        &self.inner.config.disk
    }

    pub(super) fn groups_dir(&self) -> PathBuf {
        self.inner.config.dir.join("groups")
    }

    pub(crate) fn group_dir(&self, group: u64) -> PathBuf {
        self.groups_dir().join(group.to_string())
    }
}

/// Starts a thread whose panic stops the node.
fn start_thread(
    config: &EngineConfig,
    name: String,
    body: impl FnOnce() + Send + 'static,
) -> Result<JoinHandle<()>, StorageError> {
    let fatal = Arc::clone(&config.fatal);
    let message = format!("the thread {name} panicked; please report this bug");
    let started = env::spawn_thread(&name, move || {
        if catch_unwind(AssertUnwindSafe(body)).is_err() {
            // The thread's in-memory state cannot be trusted, and the node cannot run without it.
            fatal(message);
        }
    });
    started.map_err(|source| StorageError::Io {
        operation: "start a thread for",
        path: config.dir.clone(),
        source,
    })
}
