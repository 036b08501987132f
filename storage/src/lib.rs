//! Durable, checksummed, numbered entries in memory-mapped segments: append, read, truncate, sync.
//!
//! This crate defines a node's on-disk formats: segments and their index files, the hard-state
//! journal, small checksummed files and the identity file. It depends on no async runtime,
//! transport or consensus library, and reads no clock. It never parses records: the caller
//! specifies how many offsets an entry spans.

pub mod disk;
mod error;
#[cfg(test)]
mod fault_tests;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod hard_state;
mod identity;
mod log;
mod mapping;
mod reserve;
mod small_file;
mod unreplayed;

pub use disk::{
    Disk, DiskFile, DiskSpace, InUse, JournaledDisk, RealDisk, SimDisk, SimOp, UnsyncedDisk,
};
pub use error::StorageError;
pub use hard_state::{HardState, HardStateJournal, JournalSyncPoint, ReplicaProgress, SavedState};
#[doc(hidden)]
pub use hard_state::{LogMark, Run, Runs, StoredHardStates};
pub use identity::{DirLock, Identity};
#[doc(hidden)]
pub use log::replay::replay_into_segments;
pub use log::{
    Compacted, CompactedManifest, CompactedReader, CompactedReceiver, CompactedSegment,
    CompactedWriter, DroppedSegments, DurableFloor, DurablePosition, EntryMeta, Epoch, FileRange,
    Finding, Gap, Log, LogOptions, LogReader, LogStart, NewStart, OpenSealed, Origin,
    RecoveryReport, RecycledFiles, Repair, ScrubStep, SegmentInfo, StagedCompaction, StagedStart,
    StoredEntry, SyncPoint, SyncedTree, sync_group,
};
#[doc(hidden)]
pub use log::{
    DamagedCompacted,
    salvage::exchange::{Source, Supply},
    salvage::{DamagedLog, Hole, Piece, Visit},
};
pub use mapping::exit_on_read_fault;
pub use reserve::DiskReserve;
pub use small_file::{LatestVersion, StagedFile, StagedVersion, read_small_file, write_small_file};
#[doc(hidden)]
pub use unreplayed::UnreplayedAppends;
