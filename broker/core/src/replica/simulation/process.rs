//! A simulated broker process: real workers with their replicas, and the disk operations of their
//! helper threads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use highwater_storage::{Disk, DiskReserve, HardStateJournal, JournaledDisk, StorageError};
use highwater_wire::internal::PeerBatch;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::groups::PerGroup;
use super::machine::{
    DATA_DIR, ELECTION_TICKS, GROUPS_DIR, HEARTBEAT_TICKS, IterationEffects, RunConfig, SLICE_MS,
    SLICES_PER_TICK,
};
use super::network::Packet;
use super::oracle::{Observations, ObservedReplica, Oracle};
use super::plan::InjectedBug;
use crate::budget::Decompressor;
use crate::env::Clock;
use crate::error::BrokerError;
use crate::locks::{Rank, RankedLock};
use crate::metrics::Metrics;
use crate::replica::core::{Core, CoreResponse};
use crate::replica::engine::workers::{WorkerDeps, new_worker};
use crate::replica::engine::{EngineConfig, PeerSender, SegmentTransfer, worker_of};
use crate::replica::members::Members;
use crate::replica::runtime::file_tasks::{self, FileTask, FileTasks};
use crate::replica::runtime::inbox::Inbox;
use crate::replica::runtime::input::{Input, MaySync, Queue};
use crate::replica::runtime::sync_pacer::SyncUrgency;
use crate::replica::runtime::syncer::PendingSync;
use crate::replica::runtime::worker::{IterationResult, Worker};
use crate::replica::runtime::worker_replica::Replica;
use crate::replica::{PartitionHandle, convert};
use crate::time::{ClusterClock, TimeReport};

const SLICE: Duration = Duration::from_millis(SLICE_MS.unsigned_abs());
const TICK: Duration = Duration::from_millis(SLICE_MS.unsigned_abs() * SLICES_PER_TICK);
const TICKS_PER_RETENTION_CHECK: u32 = 40;
/// Bounds on the slices between two polls of the append journal's thread. A real one takes 20. A late
/// one leaves more in the buffers, both halves in use, and checkpoints to the threads that sync.
const JOURNAL_POLL_SLICES_MAX: [u64; 3] = [20, 100, 1_500];
const WORKER_COUNTS: [usize; 3] = [1, 2, 8];

/// Shared by all machines, because metrics are unused here and take longer to create than a
/// machine.
static METRICS: LazyLock<Arc<Metrics>> = LazyLock::new(Arc::default);
static DECOMPRESSOR: LazyLock<Arc<Decompressor>> =
    LazyLock::new(|| Arc::new(Decompressor::new(Arc::clone(&METRICS))));

/// The parts of a data directory that all replicas share.
pub(super) struct Storage {
    pub(super) appends: JournaledDisk,
    /// `appends`, as the one handle that all logs must share to be synced together.
    pub(super) disk: Arc<dyn Disk>,
    pub(super) journal: HardStateJournal,
    pub(super) reserve: Arc<DiskReserve>,
}

/// A running process: real workers, with their helper threads driven by the simulated clock.
pub(super) struct Process {
    pub(super) worker_count: usize,
    /// By number: the first worker, and those that have groups. The rest would have no effect.
    workers: BTreeMap<usize, SimulatedWorker>,
    clock: Arc<MachineClock>,
    /// The batches that the workers have sent.
    sent: Arc<RecordingSender>,
    /// The reason for a fatal error, if any.
    pub(super) fault: Arc<Mutex<Option<String>>>,
    pub(super) appends: JournaledDisk,
    /// The slice in which the append journal's thread runs next.
    journal_poll_at: u64,
    /// The simulated file threads.
    files: Vec<FileThread>,
    /// Response channels, by token.
    waiting: Vec<(u64, oneshot::Receiver<Result<CoreResponse, BrokerError>>)>,
    /// Receives segment transfer requests, which never occur here.
    _pulls: mpsc::UnboundedReceiver<SegmentTransfer>,
    pub(super) replicas: PerGroup<WatchedReplica>,
}

struct SimulatedWorker {
    worker: Worker,
    inbox: Arc<Inbox>,
    /// The running sync, and the slice in which it completes.
    syncing: Option<(u64, PendingSync)>,
}

impl SimulatedWorker {
    /// Whether the worker's own thread has work. Only that thread ticks and applies retention.
    fn is_due(&self) -> bool {
        self.worker.until_due().is_zero() || !self.worker.retention_due.is_empty()
    }

    fn has_work(&self) -> bool {
        self.is_due() || !self.inbox.is_empty()
    }
}

/// What the world has seen of a replica since its process started.
pub(super) struct WatchedReplica {
    pub(super) view: ObservedReplica,
    /// The members that the oracle has seen.
    members: Option<Arc<Members>>,
    pub(super) elections_counted: u64,
}

struct FileThread {
    receiver: Receiver<FileTask>,
    in_progress: Option<(u64, Vec<FileTask>)>,
}

/// The clock that the worker sees.
#[derive(Debug, Default)]
struct MachineClock {
    monotonic_ms: AtomicU64,
    wall_ms: AtomicI64,
}

impl Clock for MachineClock {
    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.monotonic_ms.load(Ordering::Relaxed))
    }

    fn wall_ms(&self) -> i64 {
        self.wall_ms.load(Ordering::Relaxed)
    }
}

impl MachineClock {
    fn set(&self, now: u64, wall_ms: i64) {
        self.monotonic_ms.store(now * SLICE_MS.unsigned_abs(), Ordering::Relaxed);
        self.wall_ms.store(wall_ms, Ordering::Relaxed);
    }
}

/// Outgoing batches, until the world collects them.
#[derive(Debug, Default)]
struct RecordingSender(Mutex<Vec<(u64, PeerBatch)>>);

impl PeerSender for RecordingSender {
    fn send(&self, node: u64, batch: PeerBatch) -> bool {
        self.0.lock().push((node, batch));
        true
    }
}

impl Process {
    /// Starts the workers, which add the replicas in their first iteration. `time` is the current
    /// slice and the wall clock.
    pub(super) fn new(
        node: u64,
        Storage { appends, disk, journal, reserve }: Storage,
        cores: Vec<Core>,
        run_config: &RunConfig,
        time: (u64, i64),
        seed: u64,
    ) -> Self {
        let clock = Arc::new(MachineClock::default());
        clock.set(time.0, time.1);
        let (sent, fault) =
            (Arc::new(RecordingSender::default()), Arc::<Mutex<Option<String>>>::default());
        let (pulls, _pulls) = mpsc::unbounded_channel();
        let fatal_reason = Arc::clone(&fault);
        let choice = usize::from(seed.to_be_bytes()[0]) % WORKER_COUNTS.len();
        let worker_count = if run_config.varies_workers { WORKER_COUNTS[choice] } else { 1 };
        let config = EngineConfig {
            dir: DATA_DIR.into(),
            node,
            tick: TICK,
            heartbeat_ticks: HEARTBEAT_TICKS,
            election_ticks: ELECTION_TICKS,
            retention_check: TICK * TICKS_PER_RETENTION_CHECK,
            scrub_bytes_per_s: 0,
            spare_bytes: 0,
            compaction_map_bytes: 0,
            pulls,
            workers: worker_count,
            may_wait: true,
            seed,
            disk,
            reserve,
            clock: clock.clone(),
            metrics: Arc::clone(&METRICS),
            outbox: sent.clone(),
            fatal: Arc::new(move |why: String| _ = fatal_reason.lock().get_or_insert(why)),
            leader_changed: Arc::new(|_, _, _| {}),
        };
        let (files, receivers) = FileTasks::new();
        let cluster_clock =
            ClusterClock::standalone(Arc::clone(&config.clock), Arc::clone(&METRICS));
        let deps = WorkerDeps {
            queued_message_bytes: Arc::default(),
            journal: Arc::new(RankedLock::new(Rank::Journal, Mutex::new(journal))),
            heartbeats: Arc::default(),
            cluster_clock: Arc::new(cluster_clock),
            file_tasks: files,
            inline_syncs: Arc::new(Semaphore::new(1)),
        };
        let start_worker = |number| {
            let inbox = Arc::new(Inbox::new(clock.clone(), Arc::clone(&deps.queued_message_bytes)));
            let mut worker = new_worker(&config, &deps, number, inbox.clone());
            worker.next_tick = clock.monotonic()
                + SLICE * u32::try_from(seed % SLICES_PER_TICK).expect("the value fits in u32");
            (number, SimulatedWorker { worker, inbox, syncing: None })
        };
        let numbers: BTreeSet<usize> =
            cores.iter().map(|core| worker_of(core.group(), worker_count)).chain([0]).collect();
        let workers: BTreeMap<_, _> = numbers.into_iter().map(start_worker).collect();
        for core in cores {
            let settings = run_config.partitions[core.group()];
            let inbox = &workers[&worker_of(core.group(), worker_count)].inbox;
            inbox.push(Input::Add(Box::new(Replica::new(core, settings, node))));
        }
        let thread = |receiver| FileThread { receiver, in_progress: None };
        let watched = |_| WatchedReplica {
            view: ObservedReplica::new(),
            members: None,
            elections_counted: 0,
        };
        Self {
            worker_count,
            workers,
            clock,
            sent,
            fault,
            appends,
            journal_poll_at: time.0,
            files: receivers.into_iter().map(thread).collect(),
            waiting: Vec::new(),
            _pulls,
            replicas: run_config.partitions.ids().map(watched).collect(),
        }
    }

    pub(super) fn set_time(&self, now: u64, wall_ms: i64) {
        self.clock.set(now, wall_ms);
    }

    /// Returns the first worker, which also gives access to what all of them share.
    pub(super) fn first_worker(&self) -> &Worker {
        &self.workers[&0].worker
    }

    pub(super) fn workers(&self) -> impl Iterator<Item = &Worker> {
        self.workers.values().map(|it| &it.worker)
    }

    pub(super) fn workers_mut(&mut self) -> impl Iterator<Item = &mut Worker> {
        self.workers.values_mut().map(|it| &mut it.worker)
    }

    /// Returns the worker that drives `group`.
    pub(super) fn worker(&self, group: u64) -> &Worker {
        &self.workers[&worker_of(group, self.worker_count)].worker
    }

    pub(super) fn worker_mut(&mut self, group: u64) -> &mut Worker {
        let number = worker_of(group, self.worker_count);
        &mut self.workers.get_mut(&number).expect("the group has a worker").worker
    }

    pub(super) fn has_work(&self) -> bool {
        self.workers.values().any(SimulatedWorker::has_work)
    }

    pub(super) fn is_syncing(&self) -> bool {
        self.workers.values().any(|worker| worker.syncing.is_some())
    }

    pub(super) fn core(&self, group: u64) -> &Core {
        &self.worker(group).replicas[&group].core
    }

    pub(super) fn core_mut(&mut self, group: u64) -> &mut Core {
        &mut self
            .worker_mut(group)
            .replicas
            .get_mut(&group)
            .expect("the process has every group")
            .core
    }

    /// Returns a replica's handle. No worker is attached to the inbox, so what the handle submits
    /// waits for the machine's next iteration.
    pub(super) fn handle(&self, group: u64) -> PartitionHandle {
        PartitionHandle {
            shared: Arc::clone(&self.worker(group).replicas[&group].shared),
            inbox: Arc::clone(&self.workers[&worker_of(group, self.worker_count)].inbox),
            decompressor: Arc::clone(&DECOMPRESSOR),
        }
    }

    /// Checks a replica with its group's oracle, unless it is quarantined.
    pub(super) fn observe(&mut self, group: u64, oracle: &mut Oracle) -> Observations {
        let worker = &self.workers[&worker_of(group, self.worker_count)].worker;
        let core = &worker.replicas[&group].core;
        match core.quarantined() {
            Some(_) => Observations::default(),
            None => oracle.observe(core, &mut self.replicas[group].view),
        }
    }

    /// Returns a group's membership if it has changed since the last call.
    pub(super) fn take_changed_members(&mut self, group: u64) -> Option<Arc<Members>> {
        let now = Arc::clone(&self.worker(group).replicas[&group].shared.members.read());
        let seen = &mut self.replicas[group].members;
        if seen.as_ref().is_some_and(|seen| Arc::ptr_eq(seen, &now)) {
            return None;
        }
        *seen = Some(Arc::clone(&now));
        Some(now)
    }

    /// Moves the worker's responses and messages to `outcome`.
    pub(super) fn collect_output(&mut self, node: u64, outcome: &mut IterationEffects) {
        self.waiting.retain_mut(|(token, waiting)| match waiting.try_recv() {
            Ok(response) => {
                outcome.responses.push((*token, response));
                false
            }
            Err(error) => error == oneshot::error::TryRecvError::Empty,
        });
        for (to, batch) in self.sent.0.lock().drain(..) {
            outcome.packets.extend(packets(node, batch).map(|packet| (to, packet)));
        }
    }

    pub(super) fn submit(
        &mut self,
        group: u64,
        token: u64,
        input: impl FnOnce(oneshot::Sender<Result<CoreResponse, BrokerError>>) -> Input,
    ) {
        let (response, waiting) = oneshot::channel();
        self.waiting.push((token, waiting));
        self.worker(group).inbox.push(input(response));
    }

    /// Completes the disk operations that are due, and starts the queued ones.
    pub(super) fn run_disk_tasks(
        &mut self,
        now: u64,
        is_slow: bool,
        skips_sync: bool,
        random: &mut SmallRng,
    ) {
        if self.journal_poll_at <= now {
            let choice = random.random_range(0..JOURNAL_POLL_SLICES_MAX.len());
            self.journal_poll_at = now + random.random_range(1..=JOURNAL_POLL_SLICES_MAX[choice]);
            self.appends.checkpoint_full_half(Duration::ZERO).expect("no sync has failed");
            self.first_worker().journal.lock().check_invariants();
        }
        let mut completion_time = || match is_slow {
            true => now + random.random_range(20..150),
            false => now + random.random_range(1..4),
        };
        for SimulatedWorker { worker, syncing, .. } in self.workers.values_mut() {
            if let Some((_, mut pending)) = syncing.take_if(|(due, _)| *due <= now) {
                let synced = match skips_sync {
                    true => Some(pending.take_points()),
                    false => worker.syncer.try_sync(&mut pending),
                };
                if let Some(synced) = synced {
                    worker.syncer.complete(synced, pending, &*worker.inbox);
                }
            }
            if syncing.is_none() {
                *syncing = worker.syncer.take_now().map(|pending| (completion_time(), pending));
            }
        }
        let worker = &self.workers[&0].worker;
        for thread in &mut self.files {
            if let Some((_, tasks)) = thread.in_progress.take_if(|(due, _)| *due <= now) {
                // A broker tolerates a failed checkpoint, but here only a full disk may cause one.
                // Writing it again below is a no-op.
                for task in &tasks {
                    let FileTask::Checkpoint(files, log, checkpoint) = task else { continue };
                    let result = files.write_checkpoint_unsynced(log, checkpoint);
                    let is_ok = result.as_ref().map_or_else(StorageError::is_disk_full, |()| true);
                    assert!(is_ok, "a checkpoint could not be written: {result:?}");
                }
                file_tasks::run_batch(tasks.into_iter(), &worker.journal, &*worker.fatal);
            }
            if thread.in_progress.is_none() {
                let tasks: Vec<FileTask> = thread.receiver.try_iter().collect();
                thread.in_progress = (!tasks.is_empty()).then(|| (completion_time(), tasks));
            }
        }
    }

    /// Continues the disk operations in progress for a process that dies before it learns their
    /// outcome.
    pub(super) fn finish_disk_tasks_unreported(&mut self) {
        for SimulatedWorker { worker, syncing, .. } in self.workers.values_mut() {
            if let Some((_, pending)) = syncing {
                worker.syncer.try_sync(pending);
            }
        }
        let _ = self.appends.checkpoint_full_half(Duration::ZERO);
        let worker = &self.workers[&0].worker;
        for (_, tasks) in self.files.iter_mut().filter_map(|thread| thread.in_progress.take()) {
            file_tasks::run_batch(tasks.into_iter(), &worker.journal, &*worker.fatal);
        }
    }

    /// Whether the next start has appends to replay.
    pub(super) fn has_journaled_appends(&self) -> bool {
        self.appends.is_path_journaled(GROUPS_DIR.as_ref())
    }

    /// Checks the whole state of the append journal and of every replica.
    pub(super) fn check_invariants(&self) {
        self.appends.check_invariants();
        for replica in self.workers().flat_map(|worker| worker.replicas.values()) {
            replica.core.check_invariants();
        }
    }

    /// Runs one iteration of each worker that has work: as its own thread, or if `is_inline`
    /// returns true, as a submitting thread that may sync inline.
    pub(super) fn run_workers(&mut self, mut is_inline: impl FnMut() -> bool) {
        for simulated in self.workers.values_mut().filter(|it| it.has_work()) {
            let on_own_thread = simulated.is_due() || !is_inline();
            let may_sync = if on_own_thread { MaySync::No } else { MaySync::Yes };
            let result = simulated.worker.run_once(may_sync, on_own_thread);
            if let IterationResult::SyncInline(permit) = result
                && let Some(points) = permit.sync()
            {
                // Defer this to the next iteration, so that the oracle observes each separately.
                simulated.inbox.push(Input::Synced(points));
            }
        }
    }

    /// Delivers a packet from another machine. Adds the group and index of a snapshot to
    /// `snapshots`.
    pub(super) fn receive(
        &mut self,
        packet: Packet,
        injected_bug: Option<InjectedBug>,
        snapshots: &mut Vec<(u64, u64)>,
    ) {
        let worker = self.first_worker();
        let (group, input) = match packet {
            Packet::Raft { group, message, from_node: node, wants_appended, urgency } => {
                worker.heartbeats.record_peer(node, 0);
                let snapshot = message.snapshot.as_ref().and_then(|it| it.metadata.as_ref());
                snapshots.extend(snapshot.map(|metadata| (group, metadata.index)));
                let message = convert::from_wire(*message).expect("peers send valid messages");
                (group, Input::Step { group, node, message, wants_appended, urgency })
            }
            Packet::Appended { ack, from_node: node } => {
                (ack.group_id, Input::PeerAppended { node, ack })
            }
            Packet::Quiesce { incoming, from_node: node } => {
                (incoming.group_id, Input::Quiesce { node, incoming })
            }
            Packet::Clock { from_node, report } => {
                return worker.cluster_clock.record_peer(from_node, report);
            }
            Packet::Heartbeat { .. } if injected_bug == Some(InjectedBug::NeverWake) => return,
            Packet::Heartbeat { from_node, boots } => {
                return worker.heartbeats.record_peer(from_node, boots);
            }
        };
        self.worker(group).inbox.push(input);
    }
}

/// Splits a batch into packets that can be lost individually.
fn packets(from_node: u64, batch: PeerBatch) -> impl Iterator<Item = Packet> {
    let urgency = SyncUrgency::of(&batch);
    let PeerBatch { messages, appended, quiesces, clock_ms, cluster_time_ms, .. } = batch;
    let raft = messages.into_iter().map(move |sent| {
        let message = Box::new(sent.message.expect("a worker sends complete messages"));
        let (group, wants_appended) = (sent.group_id, sent.wants_appended);
        Packet::Raft { group, message, from_node, wants_appended, urgency }
    });
    let appended = appended.into_iter().map(move |ack| Packet::Appended { ack, from_node });
    let quiesces =
        quiesces.into_iter().map(move |incoming| Packet::Quiesce { incoming, from_node });
    let report = TimeReport { clock_ms, cluster_time_ms };
    let clock = (clock_ms != 0).then_some(Packet::Clock { from_node, report });
    raft.chain(appended).chain(quiesces).chain(clock)
}
