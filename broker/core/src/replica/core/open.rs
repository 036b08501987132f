//! Creates a replica, and reopens it after a shutdown or a crash.
//!
//! This module fixes the order in which a replica's files are created, and decides what to trust
//! after a crash. It never repairs: untrustworthy data is an error and is left untouched.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{
    Compacted, Disk, DiskReserve, DurableFloor, HardState, Log, LogOptions, LogStart, SavedState,
    StorageError, SyncedTree,
};
use highwater_wire::feature_level;
use highwater_wire::internal::{ReplicaCheckpoint, ReplicaState};
use parking_lot::Mutex;
use raft::eraftpb::ConfState;
use raft::{RawNode, StateRole};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::agreement::{Agreement, quarantine_for};
use super::members::{copy_members_from_checkpoint, copy_members_to_checkpoint};
use super::quiesce::Quiescence;
use super::reads::Reads;
use super::recent_keys::RecentKeys;
use super::remote::{copy_start_from_checkpoint, copy_start_to_checkpoint, offsets_before_log};
use super::transactions::EndingTransactions;
use super::{
    COMMITTED_BYTES_MAX, Core, MESSAGE_BYTES_MAX, MESSAGES_IN_FLIGHT_MAX, StateMachine, Waiters,
    rebuild,
};
use crate::locks::{Rank, RankedLock};
use crate::replica::convert;
use crate::replica::files::checkpoint::ReplicaFiles;
use crate::replica::raft_log::{LogTail, RaftLog};
use crate::replica::state::aborted_index::AbortedIndex;
use crate::replica::state::remote_pointer::RemotePointer;

/// A new group starts with its log truncated at this nonzero index, so that a replica that joins
/// later always receives the membership in a snapshot.
pub(super) const INITIAL_INDEX: u64 = 5;
/// Lowest term of the truncated entry.
pub(super) const INITIAL_TERM: u64 = 5;
/// Ticks for which a new group's preferred leader campaigns early.
const EARLY_CAMPAIGN_TICKS: u32 = 20;

/// The configuration and dependencies of a core.
pub struct CoreConfig {
    pub disk: Arc<dyn Disk>,
    /// The replica's own directory.
    pub dir: PathBuf,
    pub log: LogOptions,
    /// Reserved space for writes that must succeed on a full disk.
    pub reserve: Arc<DiskReserve>,
    /// Proof that the directory is already fsynced. Valid only if nothing was written to it since.
    pub(crate) synced_tree: Option<Arc<SyncedTree>>,
    pub heartbeat_ticks: u32,
    pub election_ticks: u32,
    /// Idle ticks after which the group may sleep. 0 disables sleeping.
    pub(crate) sleep_after_ticks: u32,
    pub seed: u64,
    /// Present for the metadata group only.
    pub machine: Option<Box<dyn StateMachine>>,
    pub(crate) logger: slog::Logger,
}

impl CoreConfig {
    /// Creates a log in `dir`, and returns it with the files that belong to it.
    pub(super) fn create_log(
        &self,
        dir: &Path,
        start: LogStart,
    ) -> Result<(Log, ReplicaFiles), StorageError> {
        let log =
            Log::create_salted(Arc::clone(&self.disk), dir, start, self.log.clone(), self.seed)?;
        let files = ReplicaFiles::new(Arc::clone(&self.disk), dir).of_log(Some(log.identity()));
        Ok((log, files))
    }
}

/// The parameters for creating a replica.
pub struct NewCore {
    pub group: u64,
    pub replica: u64,
    pub topic_id: String,
    pub partition: u32,
    /// The initial voters and their nodes. If this and `learners` are empty, the replica joins an
    /// existing group.
    pub voters: BTreeMap<u64, u64>,
    /// The initial learners and their nodes.
    pub(crate) learners: BTreeMap<u64, u64>,
    /// The state machine's initial snapshot. Empty for partitions.
    pub snapshot: Bytes,
    /// Whether this replica should be the first leader.
    pub preferred: bool,
}

#[cfg(test)]
impl NewCore {
    /// Returns the parameters for a single-replica group.
    pub(crate) fn single_replica() -> Self {
        Self {
            group: 7,
            replica: 1,
            topic_id: "topic".into(),
            partition: 0,
            voters: BTreeMap::from([(1, 1)]),
            learners: BTreeMap::new(),
            snapshot: Bytes::new(),
            preferred: true,
        }
    }
}

/// Why a replica cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("raft: {0}")]
    Raft(#[from] raft::Error),
    #[error("the state machine's snapshot cannot be read: {0}")]
    Snapshot(String),
}

impl Core {
    /// Creates a replica. The `replica` file is written last, so a directory without it is
    /// incomplete and can be cleared.
    pub fn create(config: CoreConfig, new: NewCore) -> Result<Self, OpenError> {
        let preferred = new.preferred;
        Self::write_files(&config, new, 0)?;
        Self::open_new(config, preferred)
    }

    /// Writes the files of a new replica to its directory. The group's first leader will have a
    /// term above `term_floor`, which must be the same for all initial members.
    pub(crate) fn write_files(
        config: &CoreConfig,
        new: NewCore,
        term_floor: u64,
    ) -> Result<(), OpenError> {
        let disk = Arc::clone(&config.disk);
        let io = |operation: &'static str| {
            let path = config.dir.clone();
            move |source| StorageError::Io { operation, path, source }
        };
        if disk.try_exists(&config.dir).map_err(io("look up"))? {
            disk.remove_dir_all(&config.dir).map_err(io("clear"))?;
        }
        disk.create_dir_all(&config.dir).map_err(io("create"))?;
        if let Some(parent) = config.dir.parent() {
            disk.sync_dir(parent).map_err(io("sync the parent of"))?;
        }
        let members = ConfState {
            voters: new.voters.keys().copied().collect(),
            learners: new.learners.keys().copied().collect(),
            ..ConfState::default()
        };
        let nodes: BTreeMap<u64, u64> = new.voters.into_iter().chain(new.learners).collect();
        // A replica without members joins an existing group. Its log is behind all others, so the
        // leader sends it a snapshot, which includes the membership.
        let joined = nodes.is_empty();
        let (initial_index, initial_term) =
            if joined { (0, 0) } else { (INITIAL_INDEX, INITIAL_TERM.max(term_floor)) };
        let start =
            LogStart { first_index: initial_index + 1, prev_term: initial_term, next_offset: 0 };
        let (_, files) = config.create_log(&config.dir, start)?;
        files.store_checkpoint(&ReplicaCheckpoint {
            index: initial_index,
            term: initial_term,
            applied_index: initial_index,
            state_machine: new.snapshot,
            members: Some(convert::members_to_wire(&members)),
            ..ReplicaCheckpoint::default()
        })?;
        files.store_state(&ReplicaState {
            group_id: new.group,
            replica_id: new.replica,
            topic_id: new.topic_id,
            partition: new.partition,
            members: Some(convert::members_to_wire(&members)),
            log_start_offset: 0,
            applied_index: initial_index,
            highest_replica_id: nodes.keys().copied().max().unwrap_or(0),
            members_index: 0,
            nodes,
            joined,
            remote: None,
            remote_index: 0,
            conflict: None,
            successor_name: String::new(),
            trimmed_to: 0,
        })?;
        Ok(())
    }

    /// Opens a newly created replica. If `preferred`, it campaigns early to become the first
    /// leader.
    pub(crate) fn open_new(config: CoreConfig, preferred: bool) -> Result<Self, OpenError> {
        let mut core = Self::open(config, SavedState::from(None))?.ok_or_else(|| {
            OpenError::Snapshot("the replica that was just created is missing".into())
        })?;
        core.early_campaign_ticks = if preferred { EARLY_CAMPAIGN_TICKS } else { 0 };
        Ok(core)
    }

    /// Opens a replica, or returns `None` if the directory has none. `saved` is its record in the
    /// hard-state journal.
    pub fn open(
        mut config: CoreConfig,
        saved: impl Into<SavedState>,
    ) -> Result<Option<Self>, OpenError> {
        let files = ReplicaFiles::new(Arc::clone(&config.disk), &config.dir);
        let Some(mut state) = files.load_state()? else { return Ok(None) };
        let saved = saved.into();
        let floor = durable_floor(&saved, &state);
        let saved = saved.state.unwrap_or_default();
        let disk = Arc::clone(&config.disk);
        let open_sealed = config.log.open_sealed.clone();
        let (mut log, report) = match &config.synced_tree {
            Some(synced_tree) => {
                Log::open_after_tree_sync(disk, &config.dir, config.log, floor, synced_tree)?
            }
            None => Log::open(disk, &config.dir, config.log, floor)?,
        };
        tracing::debug!(group = state.group_id, ?report, "log recovered");
        let files = files.of_opened_log(&log)?;
        log.set_write_behind(config.machine.is_none());
        let mut compacted = Compacted::load(Arc::clone(&config.disk), &config.dir, open_sealed)?;
        check_retained(&files, &state, &compacted, log.start())?;
        compacted.remove_unlisted_files()?;
        align_with_compacted(&mut log, &compacted, &files)?;
        if state.highest_replica_id == 0 {
            // The file predates membership changes.
            state.highest_replica_id = state.nodes.keys().copied().max().unwrap_or(0);
        }
        let start = start_checkpoint(&files, &log, &mut state)?;
        let mut commit = floor.committed.max(log.first_index() - 1);
        let (derived, applied) = if let Some(machine) = &mut config.machine {
            machine.restore(start.index, &start.state_machine).map_err(OpenError::Snapshot)?;
            (rebuild::state_from(&start, log.last_index(), &files, &log.reader())?, start.index)
        } else {
            let rebuilt = rebuild::state_after(log.last_index(), &files, &log.reader())?;
            // From this index, raft replays only entries that the `replica` file may not reflect.
            (rebuilt.state, state.applied_index.max(rebuilt.applied_index))
        };
        // Entries that were dropped from the log had been applied, even if no file records that.
        // Raft's applied index must not precede the log start.
        let applied = applied.max(log.first_index() - 1);
        commit = commit.max(applied);
        if commit > log.last_index() {
            return Err(OpenError::Storage(StorageError::Corrupt {
                path: config.dir,
                index: log.last_index() + 1,
                detail: format!("entries up to {commit} were committed here and are missing"),
            }));
        }
        let mut hard_state = saved;
        if log.last_term() > hard_state.term {
            // The journal is behind the log: whatever vote it holds was cast in an older term.
            hard_state = HardState { term: log.last_term(), vote: 0, ..hard_state };
        }
        hard_state.commit = commit;
        let members = state.members.clone().unwrap_or_default();
        let raft_config =
            raft_config(config.heartbeat_ticks, config.election_ticks, &state, applied);
        let raft_log = RaftLog {
            reader: log.reader(),
            tail: LogTail::new(&log),
            compacted: compacted.reader(),
            members: convert::members_from_wire(&members),
            hard_state,
            snapshot: start,
            read_error: Default::default(),
        };
        let high_watermark = log.reader().end_offset(commit).unwrap_or(log.start().next_offset);
        let ending = match derived.transactions.has_marker_from(high_watermark) {
            true => rebuild::ending_after(commit, &files, &log.reader())?,
            false => EndingTransactions::default(),
        };
        let aborted = Arc::new(AbortedIndex::new(files.clone(), log.reader()));
        let logger = config.logger.new(slog::o!("group" => state.group_id));
        let raw = RawNode::new(&raft_config, raft_log, &logger)?;
        let election_ticks = config.election_ticks as usize;
        let pointer = Mutex::new(state.remote.map(RemotePointer::from_proto));
        let quarantined = state.conflict.map(|it| quarantine_for(&it, config.machine.is_some()));
        let recent_keys = RecentKeys::load(&derived, &files, &log.reader())?;
        let mut core = Self {
            group: state.group_id,
            recent_keys,
            waiting_letters_from: None,
            replica: state.replica_id,
            role_term: (StateRole::Follower, u64::MAX),
            is_transfer_held: false,
            raw,
            log,
            compacted,
            received: None,
            files,
            reserve: config.reserve,
            state,
            shared_pointer: Arc::new(RankedLock::new(Rank::Leaf, pointer)),
            derived,
            ending,
            aborted,
            machine: config.machine,
            unpersisted: VecDeque::new(),
            durable_term: hard_state.term,
            saved_hard_state: hard_state,
            committed: commit,
            high_watermark,
            acknowledged_end_offset: 0,
            waiters: Waiters::default(),
            appended: BTreeMap::new(),
            wants_appended: None,
            random: SmallRng::seed_from_u64(config.seed),
            election_ticks,
            timeout_ticks: election_ticks,
            early_campaign_ticks: 0,
            commit_samples: [0; 2],
            last_index_at_heartbeat: None,
            ticks: 0,
            elections: 0,
            state_unsaved: false,
            stored_applied: applied,
            lost_commit: 0,
            incomplete_snapshot_term: 0,
            discarding: None,
            quarantined,
            unknown_senders: BTreeMap::new(),
            members_changed: true,
            agreement: Agreement::default(),
            quiescence: Quiescence::new(config.sleep_after_ticks),
            reads: Reads::default(),
            feature_level: feature_level::MIN,
        };
        core.handle_role_change(&mut super::Effects::default());
        Ok(Some(core))
    }
}

/// Returns how far a replica's log must reach. The applied index in the `replica` file also proves
/// that entries were committed. During a snapshot installation that file may lag the log, but it is
/// never ahead.
pub(crate) fn durable_floor(saved: &SavedState, state: &ReplicaState) -> DurableFloor {
    let commit = saved.state.map_or(0, |state| state.commit);
    DurableFloor { committed: commit.max(state.applied_index), promised: saved.promised }
}

fn corrupt(files: &ReplicaFiles, index: u64, detail: impl Into<String>) -> StorageError {
    StorageError::Corrupt { path: files.dir().to_owned(), index, detail: detail.into() }
}

/// Fails unless every record before `start`, the start of the log, was deleted, evicted to the
/// object store, or compacted. It modifies nothing.
pub(crate) fn check_retained(
    files: &ReplicaFiles,
    state: &ReplicaState,
    compacted: &Compacted,
    start: LogStart,
) -> Result<(), StorageError> {
    if let Some(end) = compacted.end() {
        if start.first_index > end.first_index {
            let detail = "entries between the compacted part and the log are missing";
            return Err(corrupt(files, end.first_index, detail));
        }
        return Ok(());
    }
    let Some(missing) = offsets_before_log(state.log_start_offset, state.remote, start) else {
        return Ok(());
    };
    // If a crash interrupted a snapshot's installation, only its checkpoint has the new log start.
    let before = start.first_index - 1;
    if let Some(snapshot) = files.load_checkpoint(before)?
        && offsets_before_log(snapshot.log_start_offset, snapshot.remote, start).is_none()
    {
        return Ok(());
    }
    let (first, last) = (missing.start, missing.end - 1);
    let detail =
        format!("offsets {first} to {last} are not in the log, and compacted/manifest is missing");
    Err(corrupt(files, before, detail))
}

/// Ensures that the log continues where the compacted part ends.
///
/// A log that starts earlier still holds compacted entries, which the next retention check drops. A
/// log that does not reach the compacted part was being replaced by a snapshot when the node
/// stopped. That snapshot's checkpoint was made durable first, so the installation can be
/// completed.
fn align_with_compacted(
    log: &mut Log,
    compacted: &Compacted,
    files: &ReplicaFiles,
) -> Result<(), StorageError> {
    let Some(end) = compacted.end() else { return Ok(()) };
    let before = end.first_index - 1;
    if log.reader().term(before) == Some(end.prev_term) {
        if log.last_index() == before {
            // The empty segment that started here was lost in a power failure. Recreate it so that
            // the earlier ones can be dropped.
            match log.roll() {
                // The old segment is dropped once there is space for a new one. It is not read
                // until then.
                Err(error) if error.is_disk_full() => {}
                outcome => outcome?,
            }
        }
        return Ok(());
    }
    match files.load_checkpoint(before)? {
        Some(checkpoint) if checkpoint.term == end.prev_term => log.reset(end),
        _ => {
            Err(corrupt(files, log.last_index() + 1, "the log ends before the compacted part does"))
        }
    }
}

/// Returns the checkpoint at the start of the log, from which snapshots are built. Completes a
/// snapshot installation that a crash interrupted.
pub(super) fn start_checkpoint(
    files: &ReplicaFiles,
    log: &Log,
    state: &mut ReplicaState,
) -> Result<ReplicaCheckpoint, StorageError> {
    let before = log.first_index() - 1;
    let has_term = |index, term| log.reader().term(index) == Some(term);
    let mut checkpoint = files.start_checkpoint(before, log.last_index(), has_term)?;
    if state.applied_index < before && checkpoint.members.is_some() {
        state.members = checkpoint.members.clone();
        copy_members_from_checkpoint(&checkpoint, state);
        copy_start_from_checkpoint(&checkpoint, state);
        state.applied_index = checkpoint.index;
        files.store_state(state)?;
    }
    copy_start_to_checkpoint(state, &mut checkpoint);
    copy_members_to_checkpoint(state, &mut checkpoint);
    Ok(checkpoint)
}

fn raft_config(
    heartbeat_ticks: u32,
    election_ticks: u32,
    state: &ReplicaState,
    applied: u64,
) -> raft::Config {
    raft::Config {
        id: state.replica_id,
        election_tick: election_ticks as usize,
        heartbeat_tick: heartbeat_ticks as usize,
        applied,
        max_size_per_msg: MESSAGE_BYTES_MAX,
        max_inflight_msgs: MESSAGES_IN_FLIGHT_MAX,
        check_quorum: true,
        pre_vote: true,
        // The core enforces this limit, because raft does not see the size of applied batches.
        max_uncommitted_size: raft::NO_LIMIT,
        max_committed_size_per_ready: COMMITTED_BYTES_MAX,
        ..raft::Config::default()
    }
}
