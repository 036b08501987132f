//! Durable, checksummed, numbered entries in memory-mapped segments: append, read, truncate, sync.
//!
//! This crate defines a node's on-disk formats: segments and their index files, the hard-state
//! journal, small checksummed files and the identity file. It depends on no async runtime,
//! transport or consensus library, and reads no clock. It never parses records: the caller
//! specifies how many offsets an entry spans.

pub mod disk;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod hard_state;
mod identity;
mod log;
mod mapping;
mod reserve;
mod small_file;

#[expect(deprecated, reason = "the first release's names stay exported")]
pub use disk::Lease;
pub use disk::{
    Disk, DiskFile, DiskSpace, InUse, JournaledDisk, RealDisk, SimDisk, SimOp, UnsyncedDisk,
};
pub use error::StorageError;
pub use hard_state::{HardState, HardStateJournal, JournalSyncPoint, Reached, Saved};
pub use identity::{DirLock, Identity};
pub use log::{
    Compacted, CompactedManifest, CompactedReader, CompactedReceiver, CompactedSegment,
    CompactedWriter, Dropped, DurableFloor, EntryMeta, Epoch, Finding, Gap, Log, LogOptions,
    LogReader, LogStart, NewStart, OpenSealed, Origin, Promised, RecoveryReport, RecycledFiles,
    Repair, ScrubStep, SegmentInfo, StagedCompaction, StagedStart, StoredEntry, SyncPoint,
    SyncedTree, Wanted, sync_group,
};
pub use mapping::exit_on_read_fault;
pub use reserve::DiskReserve;
pub use small_file::{Newest, StagedFile, StagedNewest, read_small_file, write_small_file};

/// Former name of [`SyncedTree`].
#[deprecated(note = "renamed to SyncedTree")]
pub type Settled = SyncedTree;
/// Former name of [`RecycledFiles`].
#[deprecated(note = "renamed to RecycledFiles")]
pub type SparePool = RecycledFiles;
