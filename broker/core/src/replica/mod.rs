//! Partition replicas: the consensus core, the workers that drive many cores, and the handles
//! through which the rest of the broker appends and reads.
//!
//! This module encapsulates the raft crate, producer states, checkpoints, and the order of append,
//! fsync and send. It knows neither gRPC nor topic names.
//!
//! # Locks
//!
//! A worker is locked by the thread that runs it: its own, or one that submits a small input. So a
//! thread must not submit input while it holds a lock, unless that lock precedes the worker's in
//! `crate::locks::Rank`:
//!
//! ```text
//! out-of-service replicas > engine's replicas > worker > hard-state journal
//!     > pending syncs
//! ```
//!
//! A worker's published state, its queue, heartbeats and known leaders are leaf locks: held
//! briefly, and never two at a time. Debug builds panic on the first lock that is taken out of
//! order.

mod append_set;
mod cleanup;
mod convert;
mod core;
pub mod engine;
mod envelope;
mod epochs;
mod files;
pub mod handle;
mod logging;
#[cfg(feature = "instructions")]
pub mod measured;
pub mod members;
mod options;
mod partition_reader;
mod progress;
mod raft_log;
mod recovery;
mod remote_reads;
mod runtime;
mod set_aside;
#[cfg(any(test, feature = "test-util"))]
#[cfg_attr(not(test), allow(dead_code, reason = "parts serve only this crate's tests"))]
pub mod simulation;
mod state;
mod time_lookup;
mod watch;

#[cfg(test)]
pub(crate) use self::core::test_group::Group as TestGroup;
pub use self::core::{Appended, Quarantine, StateMachine};
pub use self::core::{Conditions, Expectations, FirstSequence, ReplicaView, STATE_BYTES_MAX};
pub use self::core::{MirrorAppend, MirrorPosition, RemoteChange};
pub(crate) use self::core::{Salvage, SalvageContext};
pub use append_set::{Append, AppendResults, AppendSet};
pub(crate) use cleanup::compaction_policy::{
    CompactionTriggers, ConfirmedSettings, GainMin, SettingsRequest,
};
pub use cleanup::deletion::{Demands, RetentionSegment, deletable_to};
pub use cleanup::retention::RetentionInputs;
pub(crate) use cleanup::transfer::TransferProgress;
pub use engine::{
    Engine, EngineConfig, NewReplica, PartitionSettings, PeerSender, ReplicaError, SegmentTransfer,
};
#[cfg(any(test, feature = "test-util"))]
pub use envelope::EntryKind;
pub use epochs::EpochEnd;
pub(crate) use files::directories::{intact_state, unless_corrupt};
pub(crate) use files::set_aside::SetAsideSizes;
pub use handle::{AppendTicket, PartitionHandle, PartitionStatus, Source};
pub(crate) use members::{Follower, ReplicaPosition};
pub use members::{Members, Step};
pub use partition_reader::Stored;
pub(crate) use recovery::{Continuation, ReplicaCopy};
pub use remote_reads::{Download, read_object};
pub(crate) use remote_reads::{Downloader, DownloaderConfig};
pub use runtime::deferral::{process_deferred_inputs, with_deferred_inputs};
pub use runtime::input::MaySync;
pub use runtime::published::TransferNotice;
pub(crate) use set_aside::RetiredCopy;
pub use state::aborted_index::AbortedTransaction;
pub use state::keyed_batches::{
    keyed_producer, stamp_fingerprint, stamp_idempotency_key, stamped_fingerprint,
};
pub use state::marker::{
    Marker, OpenTransaction, Outcome, ProducerDescription, ProducerEpoch, Verification,
};
pub use state::mirror::{MirrorProgress, MirrorStatus};
pub use state::offset_set::OffsetSet;
pub use state::producers::{RELAY_EPOCH, RELAY_PRODUCER_IDS, is_relay};
pub use state::queue_relays::RelayOwner;
pub use state::queues::{QueueState, QueueStates, limits as queue_limits};
pub use state::remote_pointer::RemotePointer;
pub use state::visibility::{Visibility, Visible};
pub use watch::{ReadySet, Watch};
