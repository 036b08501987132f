//! Rewrites a replica's files to make it the sole member of a group that has lost its majority.
//!
//! This runs only after an operator has declared the other replicas permanently lost.

use std::path::Path;
use std::sync::Arc;

use highwater_storage::{Log, LogStart};
use highwater_wire::internal::{
    QueueChange, QueuesEntry, ReplicaCheckpoint, ReplicaState, TransactionsImage,
};
use raft::eraftpb::ConfState;

use super::open::start_checkpoint;
use super::remote::limit_pointer_to_log;
use super::state::PartitionState;
use super::{Core, CoreConfig, OpenError, rebuild};
use crate::replica::files::checkpoint::ReplicaFiles;
use crate::replica::files::staging::io;
use crate::replica::state::transactions::Transactions;
use crate::replica::{Continuation, convert};

impl Core {
    /// Makes the stopped replica in this directory the sole member of its group. It gets a new ID,
    /// so that no former member can act for the group again. Its whole log is considered committed
    /// from now on.
    pub(crate) fn make_sole_member(
        config: &CoreConfig,
        floor: u64,
        replica: u64,
        node: u64,
    ) -> Result<(), OpenError> {
        let (files, mut state, log) = open_copy(config, floor)?;
        set_sole_member(&mut state, log.last_index(), replica, node);
        limit_pointer_to_log(&mut state, &log);
        files.store_state(&state)?;
        Ok(())
    }

    /// Writes a sole member to the new directory `to`. It succeeds the stopped replica in the
    /// configured directory, and its log starts after the uploaded records, as after a snapshot.
    pub(crate) fn write_continuation(
        config: &CoreConfig,
        floor: u64,
        to: &Path,
        (replica, node): (u64, u64),
        continuation: &Continuation,
    ) -> Result<(), OpenError> {
        let (files, mut state, log) = open_copy(config, floor)?;
        let (uploads, pointer) = (continuation.uploads, continuation.uploads.pointer);
        let end_offset = pointer.map_or(0, |pointer| pointer.end_offset);
        let mut derived = PartitionState::default();
        let mut log_start_offset = uploads.log_start_offset.min(end_offset);
        let mut copied_to = 0;
        if uploads.shares_history {
            derived = rebuild::state_after(log.last_index(), &files, &log.reader())?.state;
            log_start_offset = state.log_start_offset.clamp(log_start_offset, end_offset);
            copied_to = if uploads.includes_copy { log.next_offset() } else { 0 };
        }
        let derived = state_after_uploads(derived, copied_to.max(log_start_offset), continuation);

        // Indexes continue, because the inherited state refers to them.
        let (index, term) = (log.last_index() + 1, uploads.last_epoch);
        config.disk.create_dir_all(to).map_err(io("create", to))?;
        let start = LogStart { first_index: index + 1, prev_term: term, next_offset: end_offset };
        let (_, files) = config.create_log(to, start)?;
        files.store_checkpoint(&ReplicaCheckpoint {
            index,
            term,
            next_offset: end_offset,
            applied_index: index,
            ..derived.to_partial_checkpoint()
        })?;
        set_sole_member(&mut state, index, replica, node);
        (state.applied_index, state.log_start_offset) = (index, log_start_offset);
        (state.remote, state.remote_index) = (pointer, index);
        Ok(files.store_state(&state)?)
    }
}

/// Opens the files of a stopped replica.
fn open_copy(
    config: &CoreConfig,
    floor: u64,
) -> Result<(ReplicaFiles, ReplicaState, Log), OpenError> {
    let files = ReplicaFiles::new(Arc::clone(&config.disk), &config.dir);
    let mut state = files.require_state()?;
    let (log, _) = Log::open(Arc::clone(&config.disk), &config.dir, config.log.clone(), floor)?;
    let files = files.of_opened_log(&log)?;
    // The log may have lost entries that the `replica` file reflects.
    state.applied_index = state.applied_index.min(log.last_index());
    state.log_start_offset = state.log_start_offset.min(log.next_offset());
    // Complete any interrupted snapshot installation, or the next start would restore its
    // membership.
    start_checkpoint(&files, &log, &mut state)?;
    Ok((files, state, log))
}

/// Returns the state after the uploaded records, given the state of a copy that lacks some of them.
/// A queue that the copy does not know was created at `queue_start_min` or later.
fn state_after_uploads(
    copied: PartitionState,
    queue_start_min: u64,
    continuation: &Continuation,
) -> PartitionState {
    let pointer = continuation.uploads.pointer.unwrap_or_default();
    let mut state = PartitionState {
        // Outdated sequence numbers would reject every producer that has written since.
        producers: Default::default(),
        // Only decided transactions are uploaded, and each object lists the aborted ones. Any of the
        // offsets may be a marker's.
        transactions: Transactions::from_proto(&TransactionsImage {
            forgotten_end_offset: pointer.end_offset,
            ..TransactionsImage::default()
        }),
        digests: Default::default(),
        append_time_ms: copied.append_time_ms.max(pointer.newest_time_ms),
        ..copied
    };
    if !continuation.uploads.includes_copy {
        state.keyed_batches = Default::default();
    }
    if continuation.is_mirrored {
        // A mirror claims only an empty log. The source's epoch at the new end is unknown.
        state.mirror.get_or_insert_default().progress.source_epoch = -1;
    }
    // Such a queue would otherwise start at the new end, and skip its uploaded messages.
    let lost =
        continuation.queues_from_end.iter().filter(|&id| !state.queues.by_id.contains_key(id));
    let start = QueueChange { start_offset: Some(queue_start_min), ..QueueChange::default() };
    let changes = lost.map(|id| (*id, start.clone())).collect();
    state.queues.apply(QueuesEntry { changes, ..QueuesEntry::default() }, state.append_time_ms);
    state
}

fn set_sole_member(state: &mut ReplicaState, last_index: u64, replica: u64, node: u64) {
    let members = ConfState { voters: vec![replica], ..ConfState::default() };
    state.replica_id = replica;
    state.members = Some(convert::members_to_wire(&members));
    state.nodes = [(replica, node)].into();
    // Skip unapplied membership changes in the log: they refer to the old group.
    state.members_index = last_index;
    state.highest_replica_id = state.highest_replica_id.max(replica);
    state.joined = true;
    state.conflict = None;
}
