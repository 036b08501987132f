//! A simulated machine: a disk, clocks, and a process that runs real broker workers.
//!
//! This module starts, stops and schedules the process. The world injects the faults.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{
    Disk, DiskReserve, HardStateJournal, JournaledDisk, LogOptions, RecycledFiles, SimDisk,
    StorageError,
};
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::oneshot;

use super::SPARE_MACHINES;
use super::groups::{MAIN_GROUP, PerGroup, REPLICA_BASE, replica_in, replicas_in};
use super::history::Subject;
use super::network::Packet;
use super::plan::{Counters, GroupKind, InjectedBug};
use super::process::{Process, Storage};
use crate::replica::core::{
    Core, CoreConfig, CoreResponse, NewCore, OpenError, Proposal, journal_key,
};
use crate::replica::engine::PartitionSettings;
use crate::replica::files::checkpoint::ReplicaFiles;
use crate::replica::files::reserve::retry_with_reserve;
use crate::replica::runtime::input::{Input, MaySync};
use crate::replica::runtime::worker::Worker;
use crate::replica::state::producers::Producers;

pub(super) const SLICE_MS: i64 = 10;
pub(super) const SLICES_PER_TICK: u64 = 5;
pub(super) const ELECTION_TICKS: u32 = 10;
pub(super) const HEARTBEAT_TICKS: u32 = 2;
/// Lower than in a real broker, because simulated clients are rarely idle for long.
const SLEEP_AFTER_TICKS: u32 = 4;
/// The size of the disk reserve. It must hold the entire message that hits the full disk.
const RESERVE_BYTES: u64 = 4 << 20;
/// Sizes for a half of the append journal, whose header takes 8 KiB. Seconds of appends fill them.
const JOURNAL_HALF_BYTES: [u64; 3] = [10 << 10, 16 << 10, 32 << 10];
/// A process that dies in the middle of its disk operations completes fewer than this many.
const HALT_OPERATIONS_MAX: u32 = 12;
/// Wall clock when the simulation begins.
const EPOCH_MS: i64 = 1_700_000_000_000;
pub(super) const DATA_DIR: &str = "/data";
pub(super) const GROUPS_DIR: &str = "/data/groups";

/// The settings that all machines of a run share.
#[derive(Clone, Debug)]
pub(super) struct RunConfig {
    /// The kind of the main group. All other groups are partitions.
    pub(super) kind: GroupKind,
    /// The number of nodes with an initial replica.
    pub(super) nodes: u64,
    pub(super) partitions: PerGroup<PartitionSettings>,
    pub(super) injected_bug: Option<InjectedBug>,
    pub(super) varies_workers: bool,
}

pub(super) struct Machine {
    pub(super) node: u64,
    pub(super) disk: SimDisk,
    /// The main group's replica on this machine, which determines those of the other groups.
    pub(super) replica: Option<u64>,
    /// The replicas have been in service, so their files must exist.
    pub(super) was_created: bool,
    /// The index and term of each group's last durable entry when the process stopped.
    durable_at_stop: BTreeMap<u64, (u64, Option<u64>)>,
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
    /// Queued proposals, with their groups.
    pub(super) proposals: Vec<(u64, Proposal)>,
    /// The groups and tokens of queued ReadIndex requests.
    pub(super) read_requests: Vec<(u64, u64)>,
    /// Requested leadership transfers by group, to the given replica or to the most caught-up one.
    pub(super) transfers: BTreeMap<u64, Option<u64>>,
    /// Nodes to report to the worker as unreachable.
    pub(super) unreachable: Vec<u64>,
}

/// The effects of an iteration, for the world to execute.
#[derive(Debug, Default)]
pub(super) struct IterationEffects {
    pub(super) packets: Vec<(u64, Packet)>,
    pub(super) responses: Vec<(u64, Result<CoreResponse, crate::error::BrokerError>)>,
    /// A heartbeat is due to all other machines.
    pub(super) heartbeat_due: bool,
    /// The groups that installed a snapshot.
    pub(super) installed: Vec<u64>,
    /// The group, the target node and the term of each leadership transfer.
    pub(super) transfers: Vec<(u64, u64, u64)>,
    /// A replica or the node has stopped, for this reason.
    pub(super) stopped: Option<String>,
}

impl Machine {
    pub(super) fn new(node: u64, seed: u64) -> Self {
        Self {
            node,
            disk: SimDisk::new(seed),
            replica: None,
            was_created: false,
            durable_at_stop: BTreeMap::new(),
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
            transfers: BTreeMap::new(),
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
        let mut state = format!(
            "node {node}, replica {replica:?}, dead {is_dead}, starts in {starts_in}, paused for {paused_for}"
        );
        let Some(running) = &self.running else { return state };
        state += &format!(", {} workers", running.worker_count);
        for group in running.workers().flat_map(Worker::groups) {
            let core = running.core(group);
            let status = (core.election_state(), core.view(), core.members());
            state += &format!("\n  group {group}: {status:?}");
        }
        state
    }

    /// Returns the core of a group's replica, or `None` while the machine is down.
    pub(super) fn core(&self, group: u64) -> Option<&Core> {
        self.running.as_ref().map(|running| running.core(group))
    }

    pub(super) fn is_leader(&self, group: u64) -> bool {
        self.core(group).is_some_and(|core| core.view().is_leader)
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
        disk.create_dir_all(GROUPS_DIR.as_ref()).expect("the directory can be created");
        for dir in ["/", DATA_DIR] {
            disk.sync_dir(dir.as_ref()).expect("the directory can be synced");
        }
        let reserve = Arc::new(DiskReserve::open(disk, DATA_DIR.as_ref(), RESERVE_BYTES)?);
        if run_config.injected_bug == Some(InjectedBug::SkipReplay) {
            self.remove_append_journal();
        }
        let appends = retry_with_reserve(&mut &reserve, |_| self.replay(seed))?;
        let disk: Arc<dyn Disk> = Arc::new(appends.clone());
        let (journal, _) = HardStateJournal::open(Arc::clone(&disk), DATA_DIR.as_ref())?;
        let subject_of = |group: u64| subject.filter(|_| group == MAIN_GROUP);
        let config = |group: u64| CoreConfig {
            disk: Arc::clone(&disk),
            dir: group_dir(group),
            log: LogOptions {
                segment_bytes: run_config.partitions[group].segment_bytes,
                index_interval_bytes: 1 << 10,
                spares: Some(RecycledFiles::new(run_config.partitions[group].segment_bytes)),
                ..LogOptions::default()
            },
            reserve: Arc::clone(&reserve),
            synced_tree: None,
            heartbeat_ticks: HEARTBEAT_TICKS,
            election_ticks: ELECTION_TICKS,
            sleep_after_ticks: SLEEP_AFTER_TICKS,
            seed: seed ^ (group - MAIN_GROUP),
            machine: subject_of(group).map(|subject| subject.machine()),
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
        let mut cores = Vec::new();
        for group in run_config.partitions.ids() {
            let saved = journal.saved(self.journal_key(group));
            let core = match Core::open(config(group), saved).map_err(storage)? {
                Some(core) => core,
                None => {
                    assert!(!self.was_created, "a replica that was created durably has vanished");
                    let snapshot = subject_of(group).map(|subject| subject.bootstrap_snapshot());
                    let new = new_core(group, replica, run_config, snapshot.unwrap_or_default());
                    Core::create(config(group), new).map_err(storage)?
                }
            };
            assert_eq!(core.replica(), replica_in(group, replica), "on node {}", self.node);
            // An injected bug must be detected by its effect on clients.
            if run_config.injected_bug.is_none() {
                self.check_durable_entries(&core);
            }
            cores.push(core);
        }
        self.was_created = true;
        self.boots += 1;
        self.inbox.clear();
        // A restart ends any pause.
        self.paused_until = self.paused_until.min(now);
        let storage = Storage { appends, disk, journal, reserve };
        let time = (now, self.wall_ms(now));
        self.running = Some(Process::new(self.node, storage, cores, run_config, time, seed));
        Ok(())
    }

    /// Replays and opens the append journal. `seed` selects its size, and whether checkpoints sync
    /// the file system or each file. The journal's salts are random, but no decision depends on them.
    fn replay(&self, seed: u64) -> Result<JournaledDisk, StorageError> {
        let [_, size, syncs_tree, ..] = seed.to_be_bytes();
        self.disk.set_supports_sync_tree(syncs_tree.is_multiple_of(2));
        let half_bytes = JOURNAL_HALF_BYTES[usize::from(size) % JOURNAL_HALF_BYTES.len()];
        JournaledDisk::open_with(Arc::new(self.disk.clone()), DATA_DIR.as_ref(), half_bytes)
    }

    fn remove_append_journal(&self) {
        let names = self.disk.list(DATA_DIR.as_ref()).expect("the directory can be listed");
        for name in names.iter().filter(|name| name.starts_with("appends-")) {
            self.disk.remove_file(&Path::new(DATA_DIR).join(name)).expect("the file exists");
        }
    }

    /// Checks that a reopened replica has the entries that its last process knew to be durable.
    fn check_durable_entries(&self, core: &Core) {
        let Some(&(index, term)) = self.durable_at_stop.get(&core.group()) else { return };
        let reader = core.reader();
        assert!(
            index + 1 < reader.first_index() || reader.term(index) == term,
            "node {} lost durable entry {index} of group {}: its log ends at {}",
            self.node,
            core.group(),
            reader.last_index()
        );
    }

    /// Stops the process at a random point of the disk operations that its helper threads have in
    /// progress.
    pub(super) fn halt(&mut self, now: u64, random: &mut SmallRng, counters: &mut Counters) {
        let Some(running) = &mut self.running else { return };
        // Mostly few: a sync through the journal takes two operations.
        let bound = random.random_range(1..=HALT_OPERATIONS_MAX);
        let operations = random.random_range(0..bound);
        if self.disk.halt_during(operations, || running.finish_disk_tasks_unreported()) {
            counters.count("processes stopped during a disk operation");
        }
        if running.has_journaled_appends() {
            counters.count("processes stopped with journaled appends");
        }
        self.stop(now);
    }

    /// Starts a process that dies at a random point of the append journal's replay.
    pub(super) fn halt_during_replay(&self, random: &mut SmallRng, counters: &mut Counters) {
        let operations = random.random_range(0..2 * HALT_OPERATIONS_MAX);
        let seed = random.random();
        if self.disk.halt_during(operations, || drop(self.replay(seed))) {
            counters.count("processes stopped during a replay");
        }
    }

    fn files(&self, group: u64) -> ReplicaFiles {
        ReplicaFiles::new(Arc::new(self.disk.clone()), &group_dir(group))
    }

    /// Returns the journal key of a group's replica on disk.
    fn journal_key(&self, group: u64) -> u64 {
        self.files(group).load_state().ok().flatten().map_or(group, |state| journal_key(&state))
    }

    /// Deletes the replicas' files and hard states. The process must be stopped.
    pub(super) fn clear(&mut self, groups: std::ops::Range<u64>) -> Result<(), StorageError> {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let (mut journal, _) = HardStateJournal::open(Arc::clone(&disk), DATA_DIR.as_ref())?;
        for group in groups.clone() {
            journal.remove(self.journal_key(group))?;
        }
        journal.sync_point().sync().expect("the journal syncs");
        self.durable_at_stop.clear();
        for dir in groups.map(group_dir).filter(|dir| disk.try_exists(dir).expect("a lookup")) {
            disk.remove_dir_all(&dir).expect("the directory can be removed");
            disk.sync_dir(GROUPS_DIR.as_ref()).expect("the directory can be synced");
        }
        Ok(())
    }

    /// Replaces the disk with an empty one.
    pub(super) fn lose_disk(&mut self, seed: u64, restart_at: u64) {
        self.stop(restart_at);
        self.disk = SimDisk::new(seed);
        self.durable_at_stop.clear();
        self.replica = None;
        self.was_created = false;
        self.full_until = 0;
        self.restart_at = restart_at;
    }

    /// Describes a replica's journal record, the applied index in its `replica` file, and the index
    /// and term of each checkpoint, for failure reports.
    pub(super) fn stored_state(&self, group: u64) -> String {
        let files = self.files(group);
        let journal = HardStateJournal::open(Arc::new(self.disk.clone()), DATA_DIR.as_ref()).ok();
        let saved = journal.map(|(journal, _)| journal.saved(self.journal_key(group)));
        let applied = files.load_state().ok().flatten().map(|state| state.applied_index);
        let term = |index| files.load_checkpoint(index).ok().flatten().map(|it| it.term);
        let indexes = files.checkpoints().unwrap_or_default();
        let checkpoints: Vec<_> = indexes.into_iter().map(|index| (index, term(index))).collect();
        format!("group {group}: {saved:?}, applied {applied:?}, checkpoints {checkpoints:?}")
    }

    /// Stops the process and drops its queued inputs.
    pub(super) fn stop(&mut self, now: u64) {
        if let Some(running) = self.running.take() {
            for group in running.workers().flat_map(Worker::groups) {
                let core = running.core(group);
                let index = core.durable_index();
                self.durable_at_stop.insert(group, (index, core.reader().term(index)));
            }
        }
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
        running.set_time(now, wall_ms);
        let skips_sync = run_config.injected_bug == Some(InjectedBug::SkipSync);
        running.run_disk_tasks(now, self.slow_until > now, skips_sync, random);
        let is_starting = running.worker(MAIN_GROUP).replicas.is_empty();
        let mut outcome = IterationEffects::default();
        if run_config.injected_bug == Some(InjectedBug::UnconfirmedRead)
            && !is_starting
            && running.core(MAIN_GROUP).view().is_established_leader
        {
            // Injected bug: respond from the published state, before processing the incoming
            // messages.
            let published = running.core(MAIN_GROUP).view();
            let responses = self
                .read_requests
                .drain(..)
                .map(|(_, token)| (token, Ok(CoreResponse::LeadershipConfirmed(published))));
            outcome.responses.extend(responses);
        }
        let mut snapshots = Vec::new();
        for node in self.unreachable.drain(..) {
            running.workers().for_each(|worker| worker.inbox.push(Input::Unreachable { node }));
        }
        for packet in self.inbox.drain(..) {
            running.receive(packet, run_config.injected_bug, &mut snapshots);
            if run_config.injected_bug == Some(InjectedBug::VoteTwice) && !is_starting {
                running.worker_mut(MAIN_GROUP).run_once(MaySync::No, false);
                running.core_mut(MAIN_GROUP).forget_vote();
            }
        }
        if run_config.injected_bug == Some(InjectedBug::NeverWake) {
            // Injected bug: all nodes appear alive, and sleep timers never fire.
            let nodes = 1..=run_config.nodes + SPARE_MACHINES;
            nodes.for_each(|node| running.first_worker().heartbeats.record_peer(node, 1));
            running.worker_mut(MAIN_GROUP).wake_timers.clear();
        }
        let mut transfers = Vec::new();
        while let Some((group, to)) = self.transfers.pop_first() {
            let (response, chosen) = oneshot::channel();
            running.worker(group).inbox.push(Input::Transfer { group, to, response });
            transfers.push((group, chosen));
        }
        for (group, Proposal { token, body }) in self.proposals.drain(..) {
            running.submit(group, token, |it| Input::Propose { group, body, response: it.into() });
        }
        for (group, token) in self.read_requests.drain(..) {
            running.submit(group, token, |response| Input::ReadIndex { group, response });
        }
        if !running.has_work() && outcome.responses.is_empty() {
            return None;
        }
        let groups = run_config.partitions.ids().filter(|_| !is_starting);
        let capture = |group| PreviousState::capture(running, group, run_config.injected_bug);
        let before: Vec<PreviousState> = groups.map(capture).collect();
        let ticks = running.first_worker().ticks;
        let may_sync_inline = !is_starting && !skips_sync && self.slow_until <= now;
        running.run_workers(|| may_sync_inline && random.random_range(0..2) == 0);
        for before in before {
            let core = running.core_mut(before.group);
            before.compare(core, &snapshots, &mut outcome, counters);
        }
        for (group, mut chosen) in transfers {
            let core = running.core(group);
            let node = chosen.try_recv().ok().flatten().and_then(|replica| core.node_of(replica));
            outcome.transfers.extend(node.map(|node| (group, node, core.view().term)));
        }
        let beats = running.first_worker().ticks / u64::from(HEARTBEAT_TICKS);
        outcome.heartbeat_due = beats != ticks / u64::from(HEARTBEAT_TICKS);
        running.collect_output(self.node, &mut outcome);
        outcome.stopped = running.fault.lock().take();
        for group in run_config.partitions.ids() {
            let core = running.core(group);
            if let Some(quarantine) = core.quarantined() {
                let reserve =
                    if running.first_worker().reserve.is_intact() { "unused" } else { "in use" };
                let why =
                    format!("group {group}: {}; the disk reserve is {reserve}", quarantine.why);
                outcome.stopped.get_or_insert(why);
            }
            let elections = core.elections();
            let counted =
                std::mem::replace(&mut running.replicas[group].elections_counted, elections);
            if elections > counted {
                counters.add("elections started", elections - counted);
            }
        }
        Some(outcome)
    }

    /// Limits the disk's free space to `free_bytes` until slice `until`. Does nothing while the
    /// reserve is in use, because taking that space too can stop a replica until space is freed and
    /// it restarts.
    pub(super) fn fill_disk(&mut self, until: u64, free_bytes: u64) -> bool {
        let is_whole =
            self.running.as_ref().is_some_and(|running| running.first_worker().reserve.is_intact());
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
        for worker in running.workers_mut() {
            worker.inbox.push(Input::Stop);
            worker.run_once(MaySync::No, true);
        }
        // Each step is longer than any disk operation, so it completes the running operations and
        // starts the queued ones.
        for time in 1..=4 {
            running.run_disk_tasks(now + time * 1_000, false, false, random);
        }
        running.appends.checkpoint_all().expect("the journal can be checkpointed");
        assert!(!running.has_journaled_appends(), "a clean shutdown leaves nothing to replay");
        let fault = running.fault.lock();
        assert!(fault.is_none(), "clean shutdown failed: {fault:?}");
    }
}

/// A replica's state before an iteration.
struct PreviousState {
    group: u64,
    first_index: u64,
    last: (u64, Option<u64>),
    is_asleep: bool,
    /// The worker's inbox was empty.
    inbox_was_empty: bool,
    /// The producer states, saved only for the `ReuseOffset` bug.
    producers: Option<Producers>,
}

impl PreviousState {
    fn capture(running: &Process, group: u64, injected_bug: Option<InjectedBug>) -> Self {
        let (core, inbox_was_empty) = (running.core(group), running.worker(group).inbox.is_empty());
        let reader = core.reader();
        let last = reader.last_index();
        let saves_producers = injected_bug == Some(InjectedBug::ReuseOffset);
        Self {
            group,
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
        snapshots: &[(u64, u64)],
        outcome: &mut IterationEffects,
        counters: &mut Counters,
    ) {
        let reader = core.reader();
        let first = reader.first_index();
        if first > self.first_index && snapshots.contains(&(self.group, first - 1)) {
            outcome.installed.push(self.group);
        }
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

fn group_dir(group: u64) -> PathBuf {
    PathBuf::from(format!("{GROUPS_DIR}/{group}"))
}

/// Describes the replica of `group` that is placed with the main group's replica `main`.
fn new_core(group: u64, main: u64, run_config: &RunConfig, snapshot: Bytes) -> NewCore {
    let initial_voters: BTreeMap<u64, u64> =
        (1..=run_config.nodes).map(|node| (node + REPLICA_BASE, node)).collect();
    // A joining replica receives the membership in a snapshot.
    let voters = if initial_voters.contains_key(&main) { initial_voters } else { BTreeMap::new() };
    let partition = group - MAIN_GROUP;
    NewCore {
        group,
        replica: replica_in(group, main),
        topic_id: "topic".into(),
        partition: partition.try_into().expect("a run has few groups"),
        voters: replicas_in(group, &voters),
        learners: BTreeMap::new(),
        snapshot,
        // Spread the first leaders over the nodes.
        preferred: main == REPLICA_BASE + 1 + partition % run_config.nodes,
    }
}
