//! Rebuilds a partition's derived state from the newest checkpoint that matches its log, and the
//! entries after it.

use highwater_proto::batch::BatchHeader;
use highwater_proto::internal::ReplicaCheckpoint;
use highwater_storage::{LogReader, StorageError};

use super::state::PartitionState;
use crate::replica::checkpoint::ReplicaFiles;
use crate::replica::envelope::EntryKind;

/// Bytes per read.
const READ_BYTES: u64 = 4 << 20;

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
    let mut rebuilt = RebuiltState {
        state: PartitionState::restore(&checkpoint),
        applied_index: checkpoint.applied_index,
    };
    let mut next = checkpoint.index + 1;
    while next <= last {
        let stored = reader.entries(next, last + 1, READ_BYTES)?;
        for entry in &stored {
            let meta = &entry.meta;
            let header = (meta.kind == EntryKind::Batch as u8).then(|| {
                BatchHeader::read(&entry.payload).map_err(|error| StorageError::Corrupt {
                    path: files.dir().to_owned(),
                    index: meta.index,
                    detail: format!("the batch cannot be decoded: {error}"),
                })
            });
            rebuilt.state.apply(meta, entry.base_offset, header.transpose()?.as_ref());
        }
        next += stored.len() as u64;
    }
    Ok(rebuilt)
}
