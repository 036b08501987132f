//! Rebuilds a partition's derived state from the newest checkpoint that matches its log, and the
//! entries after it.

use std::ops::Range;

use highwater_storage::{LogReader, StorageError};
use highwater_wire::internal::ReplicaCheckpoint;

use super::state::{PartitionState, TransactionChange};
use super::transactions::EndingTransactions;
use crate::replica::files::checkpoint::ReplicaFiles;

/// Bytes per read.
pub(super) const READ_BYTES: u64 = 4 << 20;

/// Derived state as of one entry.
pub(super) struct RebuiltState {
    pub(super) state: PartitionState,
    /// The `replica` file is known to reflect the control entries up to this index.
    pub(super) applied_index: u64,
}

/// Returns the derived state after entry `last`, which must be in the log or immediately precede
/// it.
pub(super) fn state_after(
    last: u64,
    files: &ReplicaFiles,
    reader: &LogReader,
) -> Result<RebuiltState, StorageError> {
    let before = reader.first_index() - 1;
    // A checkpoint from a truncated suffix has a different term at its index.
    let matches_log = |found: &ReplicaCheckpoint| reader.term(found.index) == Some(found.term);
    let checkpoint = files.newest_checkpoint(before..=last, before, matches_log)?;
    let state = state_from(&checkpoint, last, files, reader)?;
    Ok(RebuiltState { state, applied_index: checkpoint.applied_index })
}

/// Returns the derived state after entry `last`, from a checkpoint of this log.
pub(super) fn state_from(
    checkpoint: &ReplicaCheckpoint,
    last: u64,
    files: &ReplicaFiles,
    reader: &LogReader,
) -> Result<PartitionState, StorageError> {
    let mut state = PartitionState::restore(checkpoint);
    replay(&mut state, checkpoint.index + 1..last + 1, files, reader, |_, _| {})?;
    Ok(state)
}

/// Returns the transactions that are ended by the entries after `committed`.
pub(super) fn ending_after(
    committed: u64,
    files: &ReplicaFiles,
    reader: &LogReader,
) -> Result<EndingTransactions, StorageError> {
    let mut state = state_after(committed, files, reader)?.state;
    let mut ending = EndingTransactions::default();
    let indexes = committed + 1..reader.last_index() + 1;
    replay(&mut state, indexes, files, reader, |offset, change| ending.appended(offset, change))?;
    Ok(ending)
}

/// Applies the entries at `indexes`, and passes the offset and effect of each to `applied`.
fn replay(
    state: &mut PartitionState,
    mut indexes: Range<u64>,
    files: &ReplicaFiles,
    reader: &LogReader,
    mut applied: impl FnMut(u64, Option<TransactionChange>),
) -> Result<(), StorageError> {
    while !indexes.is_empty() {
        for entry in reader.entries(indexes.start, indexes.end, READ_BYTES)? {
            let change = state.apply(&entry.meta, entry.base_offset, &entry.payload);
            applied(entry.base_offset, change.map_err(|error| error.in_log(files.dir()))?);
            indexes.start += 1;
        }
    }
    Ok(())
}
