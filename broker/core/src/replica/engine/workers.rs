//! Creates the workers, each with a syncer, and starts their threads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::thread::JoinHandle;
use std::time::Duration;

use highwater_storage::StorageError;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{EngineConfig, disk_monitor, start_thread};
use crate::replica::runtime::delayed_commits::DelayedCommits;
use crate::replica::runtime::file_tasks::{FileTasks, SharedJournal};
use crate::replica::runtime::id_map::IdMap;
use crate::replica::runtime::inbox::Inbox;
use crate::replica::runtime::input::Queue;
use crate::replica::runtime::peer_heartbeats::{Liveness, PeerHeartbeats};
use crate::replica::runtime::pending_requests::PendingRequests;
use crate::replica::runtime::syncer::Syncer;
use crate::replica::runtime::worker::{Output, Worker};
use crate::time::ClusterClock;

/// What all workers of a node share.
pub(in crate::replica) struct WorkerDeps {
    pub(in crate::replica) journal: Arc<SharedJournal>,
    pub(in crate::replica) heartbeats: Arc<PeerHeartbeats>,
    pub(in crate::replica) cluster_clock: Arc<ClusterClock>,
    pub(in crate::replica) file_tasks: FileTasks,
    /// A permit for each runtime thread that may wait for the disk.
    pub(in crate::replica) inline_syncs: Arc<Semaphore>,
    pub(in crate::replica) queued_message_bytes: Arc<AtomicUsize>,
}

pub(super) struct WorkerThread {
    pub(super) inbox: Arc<Inbox>,
    /// The worker's tick count.
    pub(super) ticks: Arc<AtomicU64>,
    /// The number of quarantines on this worker so far.
    pub(super) quarantines: Arc<AtomicU64>,
    pub(super) syncer: Arc<Syncer>,
    pub(super) threads: Mutex<Vec<JoinHandle<()>>>,
}

/// Creates a worker and its syncer, without starting their threads.
pub(in crate::replica) fn new_worker(
    config: &EngineConfig,
    deps: &WorkerDeps,
    number: usize,
    inbox: Arc<dyn Queue>,
) -> Worker {
    let WorkerDeps { journal, heartbeats, cluster_clock, file_tasks, inline_syncs, .. } = deps;
    let now = config.clock.monotonic();
    Worker {
        inbox,
        syncer: Arc::new(Syncer::new(
            Arc::clone(journal),
            Arc::clone(&config.clock),
            Arc::clone(&config.metrics),
            file_tasks.clone(),
            Arc::clone(inline_syncs),
            Arc::clone(&config.fatal),
        )),
        file_tasks: file_tasks.clone(),
        journal: Arc::clone(journal),
        outbox: Arc::clone(&config.outbox),
        clock: Arc::clone(&config.clock),
        cluster_clock: Arc::clone(cluster_clock),
        metrics: Arc::clone(&config.metrics),
        pulls: config.pulls.clone(),
        tick: config.tick,
        retention_check: config.retention_check,
        reserve_requests: 0,
        disk: disk_monitor(config),
        reserve: Arc::clone(&config.reserve),
        fatal: Arc::clone(&config.fatal),
        leader_changed: Arc::clone(&config.leader_changed),
        is_first: number == 0,
        replicas: IdMap::default(),
        pending: PendingRequests::default(),
        dirty: Vec::new(),
        groups_with_progress: Vec::new(),
        retention_due: Vec::new(),
        retention_deadline: Duration::MAX,
        awake: BTreeSet::new(),
        asleep_reported: 0,
        wake_timers: BTreeMap::new(),
        heartbeats: Arc::clone(heartbeats),
        liveness: Liveness::default(),
        election_ticks: config.election_ticks,
        feature_level: highwater_wire::feature_level::MIN,
        defends_logs: false,
        ticks: 0,
        shared_ticks: Arc::default(),
        quarantines: Arc::default(),
        delayed_commits: DelayedCommits::default(),
        next_tick: now + config.tick,
        next_retention: now + config.retention_check,
        inputs: Vec::new(),
        output: Output::default(),
        now,
    }
}

pub(super) fn start_worker(
    config: &EngineConfig,
    deps: &WorkerDeps,
    number: usize,
) -> Result<WorkerThread, StorageError> {
    let inbox =
        Arc::new(Inbox::new(Arc::clone(&config.clock), Arc::clone(&deps.queued_message_bytes)));
    let worker = new_worker(config, deps, number, inbox.clone());
    let syncer = Arc::clone(&worker.syncer);
    let (ticks, quarantines) = (Arc::clone(&worker.shared_ticks), Arc::clone(&worker.quarantines));
    inbox.attach(worker);
    let threads = vec![
        start_thread(config, format!("raft-{number}"), {
            let inbox = Arc::clone(&inbox);
            move || inbox.run()
        })?,
        start_thread(config, format!("sync-{number}"), {
            let (syncer, inbox) = (Arc::clone(&syncer), Arc::clone(&inbox));
            move || syncer.run(&*inbox)
        })?,
    ];
    Ok(WorkerThread { inbox, ticks, quarantines, syncer, threads: Mutex::new(threads) })
}
