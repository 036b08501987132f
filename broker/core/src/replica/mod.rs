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

mod aborted_index;
mod background;
mod checkpoint;
mod cleaner;
#[cfg(test)]
mod cleanup_model_tests;
mod compaction_policy;
mod compactor;
#[cfg(test)]
mod compactor_tests;
mod condition_handle;
mod convert;
mod core;
mod create;
mod deferral;
mod delayed_commits;
mod deletion;
mod directories;
pub mod engine;
mod envelope;
mod epochs;
mod fences;
mod file_tasks;
mod full_disk;
pub mod handle;
mod inbox;
mod input;
mod key_map;
mod keyed_batches;
mod logging;
mod marker;
mod marker_entry;
#[cfg(feature = "instructions")]
#[doc(hidden)]
pub mod measured;
pub mod members;
mod offset_set;
mod options;
mod partition_reader;
mod peer_heartbeats;
mod producers;
mod progress;
mod published;
mod queue_handle;
mod queue_holds;
mod queue_relays;
mod queues;
mod raft_log;
mod reclaim;
mod recovery;
mod relay_handle;
mod retention;
mod retention_preview;
mod scrubber;
#[cfg(any(test, feature = "test-util"))]
#[cfg_attr(not(test), allow(dead_code, reason = "parts serve only this crate's tests"))]
pub mod simulation;
mod staging;
mod sync_pacer;
mod syncer;
mod time_lookup;
mod transaction_handle;
mod transactions;
mod visibility;
mod worker;
mod worker_replica;

pub use self::core::{Appended, Quarantine, StateMachine};
pub use self::core::{Conditions, Expectations, FirstSequence, ReplicaView, STATE_BYTES_MAX};
pub use aborted_index::AbortedTransaction;
pub(crate) use compaction_policy::{CompactionTriggers, ConfirmedSettings, SettingsRequest};
pub use deferral::{process_deferred_inputs, with_deferred_inputs};
#[expect(deprecated, reason = "re-exports the names of the first release")]
pub use engine::{
    Engine, EngineConfig, NewReplica, Outbox, PartitionSettings, PeerSender, Pull, ReplicaError,
    SegmentTransfer,
};
#[cfg(any(test, feature = "test-util"))]
pub use envelope::EntryKind;
pub use epochs::EpochEnd;
pub use fences::CONDITIONS_LEVEL;
pub use handle::{AppendTicket, PartitionHandle, PartitionStatus, Source};
pub use input::MaySync;
pub use keyed_batches::{
    FINGERPRINTS_LEVEL, stamp_fingerprint, stamp_idempotency_key, stamped_fingerprint,
};
pub use marker::{
    Marker, OpenTransaction, Outcome, ProducerDescription, ProducerEpoch, TRANSACTIONS_LEVEL,
    Verification,
};
pub(crate) use members::{Follower, ReplicaPosition};
pub use members::{Members, Step};
pub use offset_set::OffsetSet;
pub use partition_reader::Stored;
pub use producers::{RELAY_EPOCH, RELAY_PRODUCER_IDS, is_relay};
pub use published::TransferNotice;
pub use queue_relays::{QUEUE_RELAYS_LEVEL, RelayOwner};
pub use queues::{QueueState, QueueStates, limits as queue_limits};
pub use visibility::{Visibility, Visible};
