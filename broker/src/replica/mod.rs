//! One partition's replica: the consensus core, the worker threads that drive many cores, and the handles through which
//! the rest of the broker appends and reads.
//!
//! Owns: the raft crate (only here), producer states, checkpoints, the order of append, sync, send. Never: gRPC, topics'
//! names.
//!
//! # Locks
//!
//! A worker is locked by whoever works: its own thread, or one that brings it something small. So a thread that holds any lock must not give a
//! worker something to do, unless that lock comes before the worker's in `crate::locks::Rank`:
//!
//! ```text
//! replicas out of service > the engine's replicas > a worker > the journal of hard states > what waits for a sync > how long syncs take
//! ```
//!
//! What a worker publishes, its queue, heartbeats and known leaders are leaves: held for a moment, and never two of them together. Debug builds
//! stop at the first lock that is taken out of order.

mod background;
mod checkpoint;
mod compactor;
#[cfg(test)]
mod compactor_tests;
mod convert;
mod core;
mod create;
mod delayed_commits;
mod directories;
mod driven;
pub mod engine;
mod envelope;
mod epochs;
mod file_tasks;
pub mod handle;
mod inbox;
mod input;
mod key_map;
mod logging;
#[cfg(feature = "instructions")]
#[doc(hidden)]
pub mod measured;
pub mod members;
mod options;
mod partition_reader;
mod peer_heartbeats;
mod producers;
mod published;
mod raft_log;
mod recovery;
mod retention;
mod retention_preview;
mod scrubber;
#[cfg(test)]
pub(crate) mod simulation;
mod staging;
mod syncer;
mod time_lookup;
mod wall_clock;
mod worker;

pub use self::core::{Appended, Quarantine, StateMachine};
pub(crate) use self::core::{Conditions, FirstSequence};
#[expect(deprecated, reason = "names of the first release are still names")]
pub use engine::{
    Engine, EngineConfig, NewReplica, Outbox, PartitionSettings, PeerSender, Pull, ReplicaError,
    SegmentTransfer,
};
pub(crate) use epochs::EpochEnd;
pub use handle::{AppendTicket, PartitionHandle, PartitionStatus, Source};
pub(crate) use input::MaySync;
pub use members::{Members, Step};
pub use partition_reader::Stored;
