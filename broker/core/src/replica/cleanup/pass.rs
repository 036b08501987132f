//! The outcomes of a compaction pass.

use highwater_storage::StorageError;
use highwater_wire::batch::BatchError;

use crate::replica::envelope::MalformedEntry;

/// Why a compaction pass failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PassError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the batch at offset {base_offset} cannot be compacted: {source}")]
    Batch { base_offset: u64, source: BatchError },
    #[error(transparent)]
    Marker(#[from] MalformedEntry),
    #[error("the disk has no room for the retained events of one segment")]
    NoRoom,
    #[error("the replica or its settings changed during the pass")]
    Outdated,
    #[error("the node is stopping")]
    Stopped,
}

/// Statistics of one pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PassStats {
    pub(crate) bytes_read: u64,
    pub(crate) bytes_written: u64,
    pub(crate) records_dropped: u64,
    /// The offset after the last tombstone that has expired.
    pub(crate) removed_tombstones_end: u64,
}
