//! A simulated machine: a disk, clocks, and a process that runs a real broker worker.
//!
//! This module schedules the worker and the disk operations of its helper threads. The world
//! injects the faults.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::internal::PeerBatch;
use highwater_storage::{
    Disk, DiskReserve, HardStateJournal, LogOptions, RecycledFiles, SavedState, SimDisk,
    StorageError,
};
use parking_lot::Mutex;
use rand::Rng;
use rand::rngs::SmallRng;
use tokio::sync::{mpsc, oneshot};

use super::SPARE_MACHINES;
use super::history::Subject;
use super::network::Packet;
use super::oracle::{Observations, ObservedReplica, Oracle};
use super::plan::{Counters, GroupKind, InjectedBug};
use crate::env::Clock;
use crate::error::BrokerError;
use crate::locks::{Rank, RankedLock};
use crate::metrics::Metrics;
use crate::replica::checkpoint::ReplicaFiles;
use crate::replica::convert;
use crate::replica::core::{
    Core, CoreConfig, CoreResponse, NewCore, OpenError, Proposal, journal_key,
};
use crate::replica::engine::{
    EngineConfig, PartitionSettings, PeerSender, SegmentTransfer, new_worker,
};
use crate::replica::file_tasks::{self, FileTask, FileTasks};
use crate::replica::inbox::Inbox;
use crate::replica::input::{Input, MaySync};
use crate::replica::members::Members;
use crate::replica::producers::Producers;
use crate::replica::sync_pacer::SyncUrgency;
use crate::replica::syncer::PendingSync;
use crate::replica::wall_clock::WallClock;
use crate::replica::worker::{IterationResult, Worker};
use crate::replica::worker_replica::Replica;

pub(super) const GROUP: u64 = 7;
/// The initial replica on node N has ID `REPLICA_BASE + N`.
pub(super) const REPLICA_BASE: u64 = 100;
pub(super) const SLICE_MS: i64 = 10;
pub(super) const SLICES_PER_TICK: u64 = 5;
const SLICE: Duration = Duration::from_millis(SLICE_MS.unsigned_abs());
const TICK: Duration = Duration::from_millis(SLICE_MS.unsigned_abs() * SLICES_PER_TICK);
pub(super) const ELECTION_TICKS: u32 = 10;
const HEARTBEAT_TICKS: u32 = 2;
/// Lower than in a real broker, because simulated clients are rarely idle for long.
const SLEEP_AFTER_TICKS: u32 = 4;
const TICKS_PER_RETENTION_CHECK: u32 = 40;
/// The size of the disk reserve. It must hold the entire message that hits the full disk.
const RESERVE_BYTES: u64 = 4 << 20;
/// Wall clock when the simulation begins.
const EPOCH_MS: i64 = 1_700_000_000_000;
const DIR: &str = "/data/groups/7";
const DATA_DIR: &str = "/data";

/// Shared by all machines, because metrics are unused here and take longer to create than a
/// machine.
static METRICS: LazyLock<Arc<Metrics>> = LazyLock::new(Arc::default);

/// The settings that all machines of a run share.
#[derive(Clone, Debug)]
pub(super) struct RunConfig {
    pub(super) kind: GroupKind,
    /// The number of nodes with an initial replica.
    pub(super) nodes: u64,
    pub(super) partition: PartitionSettings,
    pub(super) injected_bug: Option<InjectedBug>,
}

pub(super) struct Machine {
    pub(super) node: u64,
    pub(super) disk: SimDisk,
    /// The replica assigned to this machine.
    pub(super) replica: Option<u64>,
    /// The replica has been in service, so its files must exist.
    pub(super) was_created: bool,
    /// The process, or `None` while the machine is down.
    pub(super) running: Option<Process>,
    /// The time slice in which the process restarts.
    pub(super) restart_at: u64,
    /// The machine has failed permanently.
    pub(super) is_dead: bool,
    pub(super) boots: u64,
    pub(super) paused_until: u64,
    pub(super) slow_until: u64,
    pub(super) full_until: u64,
    pub(super) clock_offset_ms: i64,
    pub(super) inbox: Vec<Packet>,
    pub(super) proposals: Vec<Proposal>,
    /// Tokens of queued ReadIndex requests.
    pub(super) read_requests: Vec<u64>,
    /// A requested leadership transfer, to the given replica or to the most caught-up one.
    pub(super) transfer: Option<Option<u64>>,
    /// Nodes to report to the worker as unreachable.
    pub(super) unreachable: Vec<u64>,
}

/// A running process: a real worker, with its helper threads driven by the simulated clock.
pub(super) struct Process {
    worker: Worker,
    clock: Arc<MachineClock>,
    /// The batches that the worker has sent.
    sent: Arc<RecordingSender>,
    /// The reason for a fatal error, if any.
    fault: Arc<Mutex<Option<String>>>,
    /// The running sync, and the slice in which it completes.
    syncing: Option<(u64, PendingSync)>,
    /// The simulated file threads.
    files: Vec<FileThread>,
    /// Response channels, by token.
    waiting: Vec<(u64, oneshot::Receiver<Result<CoreResponse, BrokerError>>)>,
    /// Receives segment transfer requests, which never occur here.
    _pulls: mpsc::UnboundedReceiver<SegmentTransfer>,
    pub(super) view: ObservedReplica,
    /// The members that the oracle has seen.
    members: Option<Arc<Members>>,
    elections_counted: u64,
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
    /// Returns the replica's core.
    pub(super) fn core(&self) -> &Core {
        &self.worker.replicas[&GROUP].core
    }

    /// Checks the replica with the oracle, unless it is quarantined.
    pub(super) fn observe(&mut self, oracle: &mut Oracle) -> Observations {
        let core = &self.worker.replicas[&GROUP].core;
        match core.quarantined() {
            Some(_) => Observations::default(),
            None => oracle.observe(core, &mut self.view),
        }
    }

    fn core_mut(&mut self) -> &mut Core {
        &mut self.worker.replicas.get_mut(&GROUP).expect("the process has one replica").core
    }

    /// Returns the membership if it has changed since the last call.
    pub(super) fn take_changed_members(&mut self) -> Option<Arc<Members>> {
        let now = Arc::clone(&self.worker.replicas[&GROUP].shared.members.read());
        if self.members.as_ref().is_some_and(|seen| Arc::ptr_eq(seen, &now)) {
            return None;
        }
        self.members = Some(Arc::clone(&now));
        Some(now)
    }

    fn submit(
        &mut self,
        token: u64,
        input: impl FnOnce(oneshot::Sender<Result<CoreResponse, BrokerError>>) -> Input,
    ) {
        let (response, waiting) = oneshot::channel();
        self.waiting.push((token, waiting));
        self.worker.inbox.push(input(response));
    }

    /// Completes the disk operations that are due, and starts the queued ones.
    fn run_disk_tasks(&mut self, now: u64, is_slow: bool, skips_sync: bool, random: &mut SmallRng) {
        let Self { worker, syncing, files, .. } = self;
        if let Some((_, mut pending)) = syncing.take_if(|(due, _)| *due <= now) {
            let synced = match skips_sync {
                true => Some(pending.take_points()),
                false => worker.syncer.try_sync(&mut pending),
            };
            if let Some(synced) = synced {
                worker.syncer.complete(synced, pending, &*worker.inbox);
            }
        }
        let mut completion_time = || match is_slow {
            true => now + random.random_range(20..150),
            false => now + random.random_range(1..4),
        };
        if syncing.is_none() {
            *syncing = worker.syncer.take_now().map(|pending| (completion_time(), pending));
        }
        for thread in files {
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

    /// Runs one worker iteration, either as its own thread or as a submitting thread that may sync
    /// inline.
    fn run_worker(&mut self, may_sync: MaySync) {
        let result = self.worker.run_once(may_sync, may_sync == MaySync::No);
        if let IterationResult::SyncInline(permit) = result
            && let Some(points) = permit.sync()
        {
            // Defer this to the next iteration, so that the oracle observes each one separately.
            self.worker.inbox.push(Input::Synced(points));
        }
    }
}

/// The effects of an iteration, for the world to execute.
#[derive(Debug, Default)]
pub(super) struct IterationEffects {
    pub(super) packets: Vec<(u64, Packet)>,
    pub(super) responses: Vec<(u64, Result<CoreResponse, crate::error::BrokerError>)>,
    /// A heartbeat is due to all other machines.
    pub(super) heartbeat_due: bool,
    pub(super) installed: bool,
    /// The target node and the term of a leadership transfer.
    pub(super) transferee: Option<(u64, u64)>,
    /// The replica or the node has stopped, for this reason.
    pub(super) stopped: Option<String>,
}

impl Machine {
    pub(super) fn new(node: u64, seed: u64) -> Self {
        Self {
            node,
            disk: SimDisk::new(seed),
            replica: None,
            was_created: false,
            running: None,
            restart_at: 0,
            is_dead: false,
            boots: 0,
            paused_until: 0,
            slow_until: 0,
            full_until: 0,
            clock_offset_ms: 0,
            inbox: Vec::new(),
            proposals: Vec::new(),
            read_requests: Vec::new(),
            transfer: None,
            unreachable: Vec::new(),
        }
    }

    /// Returns whether the machine is running, is not paused, and has no disk fault.
    pub(super) fn is_healthy(&self, now: u64) -> bool {
        let faulty_until = self.paused_until.max(self.slow_until).max(self.full_until);
        self.running.is_some() && faulty_until <= now
    }

    /// Describes the machine for failure reports.
    pub(super) fn state(&self, now: u64) -> String {
        let Self { node, replica, is_dead, .. } = self;
        let (starts_in, paused_for) =
            (self.restart_at.saturating_sub(now), self.paused_until.saturating_sub(now));
        let status = self.running.as_ref();
        let status =
            status.map(|it| (it.core().election_state(), it.core().view(), it.core().members()));
        format!(
            "node {node}, replica {replica:?}, dead {is_dead}, starts in {starts_in}, paused for {paused_for}: {status:?}"
        )
    }

    pub(super) fn is_leader(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.core().view().is_leader)
    }

    pub(super) fn wall_ms(&self, now: u64) -> i64 {
        EPOCH_MS
            + i64::try_from(now).expect("the run time fits in i64") * SLICE_MS
            + self.clock_offset_ms
    }

    /// Starts the process. A full disk may keep it from starting.
    pub(super) fn start(
        &mut self,
        now: u64,
        run_config: &RunConfig,
        subject: Option<&dyn Subject>,
        seed: u64,
    ) -> Result<(), StorageError> {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        disk.create_dir_all("/data/groups".as_ref()).expect("the directory can be created");
        for dir in ["/", DATA_DIR] {
            disk.sync_dir(dir.as_ref()).expect("the directory can be synced");
        }
        let (journal, _) = HardStateJournal::open(Arc::clone(&disk), DATA_DIR.as_ref())?;
        let reserve = DiskReserve::open(Arc::clone(&disk), DATA_DIR.as_ref(), RESERVE_BYTES)?;
        let reserve = Arc::new(reserve);
        let config = || CoreConfig {
            disk: Arc::clone(&disk),
            dir: PathBuf::from(DIR),
            log: LogOptions {
                segment_bytes: run_config.partition.segment_bytes,
                index_interval_bytes: 1 << 10,
                spares: Some(RecycledFiles::new(run_config.partition.segment_bytes)),
                ..LogOptions::default()
            },
            reserve: Arc::clone(&reserve),
            synced_tree: None,
            heartbeat_ticks: HEARTBEAT_TICKS,
            election_ticks: ELECTION_TICKS,
            sleep_after_ticks: SLEEP_AFTER_TICKS,
            seed,
            machine: subject.map(|subject| subject.machine()),
            logger: slog::Logger::root(slog::Discard, slog::o!()),
        };
        let storage = |error: OpenError| match error {
            OpenError::Storage(error) => {
                // Release the reserve so that a retry can succeed.
                let _ = error.is_disk_full() && reserve.release();
                error
            }
            other => panic!("node {}: {other}", self.node),
        };
        let replica = self.replica.expect("a machine that starts has a replica");
        let key = self.journal_key();
        let core = match Core::open(config(), journal.saved(key)).map_err(storage)? {
            Some(core) => core,
            None => {
                assert!(!self.was_created, "a replica that was created durably has vanished");
                let snapshot =
                    subject.map_or_else(Bytes::new, |subject| subject.bootstrap_snapshot());
                Core::create(config(), new_core(replica, run_config, snapshot)).map_err(storage)?
            }
        };
        assert_eq!(core.replica(), replica, "on node {}", self.node);
        self.was_created = true;
        self.boots += 1;
        self.inbox.clear();
        // A restart ends any pause.
        self.paused_until = self.paused_until.min(now);
        let clock = Arc::new(MachineClock::default());
        clock.set(now, self.wall_ms(now));
        let (sent, fault) =
            (Arc::new(RecordingSender::default()), Arc::<Mutex<Option<String>>>::default());
        let (pulls, _pulls) = mpsc::unbounded_channel();
        let fatal_reason = Arc::clone(&fault);
        let config = EngineConfig {
            dir: DATA_DIR.into(),
            node: self.node,
            tick: TICK,
            heartbeat_ticks: HEARTBEAT_TICKS,
            election_ticks: ELECTION_TICKS,
            retention_check: TICK * TICKS_PER_RETENTION_CHECK,
            scrub_bytes_per_s: 0,
            spare_bytes: 0,
            compaction_map_bytes: 0,
            pulls,
            workers: 1,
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
        let wall_clock = WallClock::new(Arc::clone(&config.clock), Arc::clone(&METRICS));
        let peers = (&Arc::default(), &Arc::new(wall_clock));
        let mut worker = new_worker(
            &config,
            &Arc::new(RankedLock::new(Rank::Journal, Mutex::new(journal))),
            peers,
            &files,
            Arc::<Inbox>::default(),
        );
        worker.next_tick = clock.monotonic()
            + SLICE * u32::try_from(seed % SLICES_PER_TICK).expect("the value fits in u32");
        let replica = Replica::new(core, run_config.partition, self.node);
        worker.inbox.push(Input::Add(Box::new(replica)));
        let thread = |receiver| FileThread { receiver, in_progress: None };
        self.running = Some(Process {
            worker,
            clock,
            sent,
            fault,
            syncing: None,
            files: receivers.into_iter().map(thread).collect(),
            waiting: Vec::new(),
            _pulls,
            view: ObservedReplica::new(),
            members: None,
            elections_counted: 0,
        });
        Ok(())
    }

    /// Returns the journal key of the replica on disk.
    fn journal_key(&self) -> u64 {
        let files = ReplicaFiles::new(Arc::new(self.disk.clone()), DIR.as_ref());
        files.load_state().ok().flatten().map_or(GROUP, |state| journal_key(&state))
    }

    /// Deletes the replica's files and hard state. The process must be stopped.
    pub(super) fn clear(&mut self) -> Result<(), StorageError> {
        let key = self.journal_key();
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let (mut journal, _) = HardStateJournal::open(Arc::clone(&disk), DATA_DIR.as_ref())?;
        journal.remove(key)?;
        journal.sync_point().sync().expect("the journal syncs");
        if disk.exists(DIR.as_ref()) {
            disk.remove_dir_all(DIR.as_ref()).expect("the directory can be removed");
            disk.sync_dir("/data/groups".as_ref()).expect("the directory can be synced");
        }
        Ok(())
    }

    /// Replaces the disk with an empty one.
    pub(super) fn lose_disk(&mut self, seed: u64, restart_at: u64) {
        self.stop(restart_at);
        self.disk = SimDisk::new(seed);
        self.replica = None;
        self.was_created = false;
        self.full_until = 0;
        self.restart_at = restart_at;
    }

    /// Returns the index and term of each checkpoint on disk, for failure reports.
    pub(super) fn checkpoints(&self) -> Vec<(u64, Option<u64>)> {
        let files = ReplicaFiles::new(Arc::new(self.disk.clone()), DIR.as_ref());
        let indexes = files.checkpoints().unwrap_or_default();
        let load = |index| files.load_checkpoint(index).ok().flatten();
        let term = |index| load(index).map(|checkpoint| checkpoint.term);
        indexes.into_iter().map(|index| (index, term(index))).collect()
    }

    /// Returns the replica's journal record, and the applied index in its `replica` file.
    pub(super) fn saved_progress(&self) -> (Option<SavedState>, Option<u64>) {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let journal = HardStateJournal::open(Arc::clone(&disk), DATA_DIR.as_ref()).ok();
        let state = ReplicaFiles::new(disk, DIR.as_ref()).load_state().ok().flatten();
        let saved = journal.map(|(journal, _)| journal.saved(self.journal_key()));
        (saved, state.map(|state| state.applied_index))
    }

    /// Stops the process and drops its queued inputs.
    pub(super) fn stop(&mut self, now: u64) {
        self.running = None;
        self.paused_until = self.paused_until.min(now);
        self.proposals.clear();
        self.read_requests.clear();
        self.inbox.clear();
    }

    /// Runs one iteration of the process. Returns `None` if it has nothing to do.
    pub(super) fn run_iteration(
        &mut self,
        now: u64,
        run_config: &RunConfig,
        random: &mut SmallRng,
        counters: &mut Counters,
    ) -> Option<IterationEffects> {
        let wall_ms = self.wall_ms(now);
        let running = self.running.as_mut().filter(|_| self.paused_until <= now)?;
        running.clock.set(now, wall_ms);
        let skips_sync = run_config.injected_bug == Some(InjectedBug::SkipSync);
        running.run_disk_tasks(now, self.slow_until > now, skips_sync, random);
        let is_starting = running.worker.replicas.is_empty();
        let mut outcome = IterationEffects::default();
        if run_config.injected_bug == Some(InjectedBug::UnconfirmedRead)
            && !is_starting
            && running.core().view().is_established_leader
        {
            // Injected bug: respond from the published state, before processing the incoming
            // messages.
            let published = running.core().view();
            let responses = self
                .read_requests
                .drain(..)
                .map(|token| (token, Ok(CoreResponse::LeadershipConfirmed(published))));
            outcome.responses.extend(responses);
        }
        let mut snapshots = Vec::new();
        for node in self.unreachable.drain(..) {
            running.worker.inbox.push(Input::Unreachable { node });
        }
        for packet in self.inbox.drain(..) {
            running.receive(packet, run_config.injected_bug, &mut snapshots);
            if run_config.injected_bug == Some(InjectedBug::VoteTwice) && !is_starting {
                running.worker.run_once(MaySync::No, false);
                running.core_mut().forget_vote();
            }
        }
        if run_config.injected_bug == Some(InjectedBug::NeverWake) {
            // Injected bug: all nodes appear alive, and sleep timers never fire.
            let nodes = 1..=run_config.nodes + SPARE_MACHINES;
            nodes.for_each(|node| running.worker.heartbeats.record_peer(node, 1));
            running.worker.wake_timers.clear();
        }
        let transfer = self.transfer.take().map(|to| {
            let (response, chosen) = oneshot::channel();
            running.worker.inbox.push(Input::Transfer { group: GROUP, to, response });
            chosen
        });
        for Proposal { token, body } in self.proposals.drain(..) {
            running.submit(token, |response| Input::Propose { group: GROUP, body, response });
        }
        for token in self.read_requests.drain(..) {
            running.submit(token, |response| Input::ReadIndex { group: GROUP, response });
        }
        // Retention runs only on the worker's own thread, which other threads wake for it.
        let is_due =
            running.worker.until_due().is_zero() || !running.worker.retention_due.is_empty();
        if !is_due && running.worker.inbox.is_empty() && outcome.responses.is_empty() {
            return None;
        }
        let before =
            (!is_starting).then(|| PreviousState::capture(running, run_config.injected_bug));
        let ticks = running.worker.ticks;
        // A submitting thread may sync inline. The worker's own thread never does.
        let sync_inline = !is_due
            && !is_starting
            && !skips_sync
            && self.slow_until <= now
            && random.random_range(0..2) == 0;
        running.run_worker(if sync_inline { MaySync::Yes } else { MaySync::No });
        if let Some(before) = before {
            before.compare(running.core_mut(), &snapshots, &mut outcome, counters);
        }
        let core = running.core();
        let elections = core.elections();
        counters.add("elections started", elections - running.elections_counted);
        if let Some(Some(replica)) = transfer.and_then(|mut chosen| chosen.try_recv().ok()) {
            outcome.transferee = core.node_of(replica).map(|node| (node, core.view().term));
        }
        running.elections_counted = elections;
        let beats = running.worker.ticks / u64::from(HEARTBEAT_TICKS);
        outcome.heartbeat_due = beats != ticks / u64::from(HEARTBEAT_TICKS);
        running.waiting.retain_mut(|(token, waiting)| match waiting.try_recv() {
            Ok(response) => {
                outcome.responses.push((*token, response));
                false
            }
            Err(error) => error == oneshot::error::TryRecvError::Empty,
        });
        for (to, batch) in running.sent.0.lock().drain(..) {
            outcome.packets.extend(packets(self.node, batch).map(|packet| (to, packet)));
        }
        let reserve = if running.worker.reserve.is_intact() { "unused" } else { "in use" };
        let quarantined = running
            .core()
            .quarantined()
            .map(|quarantine| format!("{}; the disk reserve is {reserve}", quarantine.why));
        outcome.stopped = running.fault.lock().take().or(quarantined);
        Some(outcome)
    }

    /// Limits the disk's free space to `free_bytes` until slice `until`. Does nothing while the
    /// reserve is in use, because taking that space too can stop a replica until space is freed and
    /// it restarts.
    pub(super) fn fill_disk(&mut self, until: u64, free_bytes: u64) -> bool {
        let is_whole =
            self.running.as_ref().is_some_and(|running| running.worker.reserve.is_intact());
        let can_fill = is_whole && self.full_until == 0;
        if can_fill {
            self.full_until = until;
            self.disk.set_capacity(Some(self.disk.used_bytes() + free_bytes));
        }
        can_fill
    }

    /// Shuts the process down cleanly, saving the state that speeds up the next start.
    pub(super) fn shut_down(&mut self, now: u64, random: &mut SmallRng) {
        let Some(running) = &mut self.running else { return };
        running.worker.inbox.push(Input::Stop);
        running.worker.run_once(MaySync::No, true);
        // Each step is longer than any disk operation, so it completes the running operations and
        // starts the queued ones.
        for time in 1..=4 {
            running.run_disk_tasks(now + time * 1_000, false, false, random);
        }
        let fault = running.fault.lock();
        assert!(fault.is_none(), "clean shutdown failed: {fault:?}");
    }
}

impl Process {
    /// Delivers a packet from another machine.
    fn receive(
        &mut self,
        packet: Packet,
        injected_bug: Option<InjectedBug>,
        snapshots: &mut Vec<u64>,
    ) {
        let worker = &self.worker;
        let input = match packet {
            Packet::Raft { message, from_node: node, wants_appended, urgency } => {
                worker.heartbeats.record_peer(node, 0);
                let snapshot = message.snapshot.as_ref().and_then(|it| it.metadata.as_ref());
                snapshots.extend(snapshot.map(|metadata| metadata.index));
                let message = convert::from_wire(*message).expect("peers send valid messages");
                Input::Step { group: GROUP, node, message, wants_appended, urgency }
            }
            Packet::Appended { ack, from_node: node } => Input::PeerAppended { node, ack },
            Packet::Quiesce { incoming, from_node: node } => Input::Quiesce { node, incoming },
            Packet::Clock { from_node, clock_ms } => {
                return worker.wall_clock.record_peer(from_node, clock_ms);
            }
            Packet::Heartbeat { .. } if injected_bug == Some(InjectedBug::NeverWake) => return,
            Packet::Heartbeat { from_node, boots } => {
                return worker.heartbeats.record_peer(from_node, boots);
            }
        };
        worker.inbox.push(input);
    }
}

/// Splits a batch into packets that can be lost individually.
fn packets(from_node: u64, batch: PeerBatch) -> impl Iterator<Item = Packet> {
    let urgency = SyncUrgency::of(&batch);
    let PeerBatch { messages, appended, quiesces, clock_ms, .. } = batch;
    let raft = messages.into_iter().map(move |sent| {
        let message = Box::new(sent.message.expect("a worker sends complete messages"));
        Packet::Raft { message, from_node, wants_appended: sent.wants_appended, urgency }
    });
    let appended = appended.into_iter().map(move |ack| Packet::Appended { ack, from_node });
    let quiesces =
        quiesces.into_iter().map(move |incoming| Packet::Quiesce { incoming, from_node });
    let clock = (clock_ms != 0).then_some(Packet::Clock { from_node, clock_ms });
    raft.chain(appended).chain(quiesces).chain(clock)
}

/// A replica's state before an iteration.
struct PreviousState {
    first_index: u64,
    last: (u64, Option<u64>),
    is_asleep: bool,
    /// The worker's inbox was empty.
    inbox_was_empty: bool,
    /// The producer states, saved only for the `ReuseOffset` bug.
    producers: Option<Producers>,
}

impl PreviousState {
    fn capture(running: &Process, injected_bug: Option<InjectedBug>) -> Self {
        let (core, inbox_was_empty) = (running.core(), running.worker.inbox.is_empty());
        let reader = core.reader();
        let last = reader.last_index();
        let saves_producers = injected_bug == Some(InjectedBug::ReuseOffset);
        Self {
            first_index: reader.first_index(),
            last: (last, reader.term(last)),
            is_asleep: core.is_asleep(),
            inbox_was_empty,
            producers: core.producers().filter(|_| saves_producers).cloned(),
        }
    }

    /// Counts the iteration's changes, and applies the injected bug, if any.
    fn compare(
        self,
        core: &mut Core,
        snapshots: &[u64],
        outcome: &mut IterationEffects,
        counters: &mut Counters,
    ) {
        let reader = core.reader();
        let first = reader.first_index();
        outcome.installed = first > self.first_index && snapshots.iter().any(|it| it + 1 == first);
        match (self.is_asleep, core.is_asleep()) {
            (false, true) if core.is_leader() => counters.count("leaders asleep"),
            (false, true) => counters.count("followers asleep"),
            (true, false) if self.inbox_was_empty => {
                counters.count("wake-ups by an unresponsive node")
            }
            _ => {}
        }
        if let Some(producers) = self.producers
            && reader.term(self.last.0) != self.last.1
        {
            core.set_producers(producers);
        }
    }
}

fn new_core(replica: u64, run_config: &RunConfig, snapshot: Bytes) -> NewCore {
    let initial_voters: BTreeMap<u64, u64> =
        (1..=run_config.nodes).map(|node| (node + REPLICA_BASE, node)).collect();
    // A joining replica receives the membership in a snapshot.
    let voters =
        if initial_voters.contains_key(&replica) { initial_voters } else { BTreeMap::new() };
    NewCore {
        group: GROUP,
        replica,
        topic_id: "topic".into(),
        partition: 0,
        voters,
        learners: BTreeMap::new(),
        snapshot,
        preferred: replica == REPLICA_BASE + 1,
    }
}
