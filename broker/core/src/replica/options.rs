//! Replica settings, creation parameters, and the interfaces through which workers reach other
//! nodes.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_storage::{CompactedReceiver, LogOptions, StagedCompaction, StorageError};
use highwater_wire::batch::LARGE_BATCH_BYTES_MAX;
use highwater_wire::internal::PeerBatch;

use super::core::{NewCore, OpenError};

/// Returns the options of a log that can hold the largest batch. They do not depend on the topic's
/// `max.message.bytes`, because a follower must store whatever its leader has accepted.
pub(super) fn log_options() -> LogOptions {
    let payload_bytes_max = u32::try_from(LARGE_BATCH_BYTES_MAX).unwrap_or(u32::MAX);
    LogOptions { payload_bytes_max, ..LogOptions::default() }
}

/// Sends message batches to other nodes.
pub trait PeerSender: Send + Sync + 'static {
    /// Queues a batch for a node without blocking. Returns false if the batch was dropped.
    fn send(&self, node: u64, batch: PeerBatch) -> bool;
}

/// A request to fetch a snapshot's compacted segments from its sender, before the snapshot is
/// installed. A group has at most one in progress. `done` must always be called.
pub struct SegmentTransfer {
    /// The Raft group ID.
    pub group: u64,
    /// The node that has the segments.
    pub from_node: u64,
    /// Lists the required files and receives their contents.
    pub receiver: CompactedReceiver,
    /// Called with the fetched segments, or with the reason for the failure.
    pub done: Box<dyn FnOnce(Result<StagedCompaction, String>) + Send>,
}

/// The topic settings that apply to a partition. `None` means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionSettings {
    /// Age after which records may be deleted, in milliseconds of append time.
    pub retention_ms: Option<i64>,
    /// Log size above which the oldest segments are deleted.
    pub retention_bytes: Option<u64>,
    /// Size at which a segment is rolled.
    pub segment_bytes: u64,
    /// Age at which a segment is rolled, in milliseconds.
    pub segment_ms: Option<i64>,
    /// Whether to keep only the last record of each key.
    pub compact: bool,
    /// How long a compacted partition keeps tombstones, in milliseconds.
    pub delete_retention_ms: i64,
    /// Minimum age before records may be compacted, in milliseconds of append time.
    pub min_compaction_lag_ms: i64,
    /// Whether the partition receives dead letters, which are kept while they wait.
    pub has_dead_letters: bool,
}

impl Default for PartitionSettings {
    fn default() -> Self {
        Self {
            retention_ms: None,
            retention_bytes: None,
            segment_bytes: LogOptions::default().segment_bytes,
            segment_ms: None,
            compact: false,
            delete_retention_ms: i64::MAX,
            min_compaction_lag_ms: 0,
            has_dead_letters: false,
        }
    }
}

/// A replica to create.
#[derive(Clone, Debug)]
pub struct NewReplica {
    /// The Raft group ID.
    pub group: u64,
    /// The replica ID.
    pub replica: u64,
    /// The topic ID; empty for the metadata group.
    pub topic_id: String,
    /// The partition number.
    pub partition: u32,
    /// The initial voters and their nodes. If this and `learners` are empty, the replica joins an
    /// existing group.
    pub voters: BTreeMap<u64, u64>,
    /// The initial learners and their nodes.
    pub learners: BTreeMap<u64, u64>,
    /// The state machine's initial snapshot. Empty for partitions.
    pub image: Bytes,
    /// Whether this replica should be the first leader.
    pub preferred: bool,
    /// Whether the replica is one of the group's initial members, even if it is created later.
    pub is_founding: bool,
    /// The partition's settings.
    pub settings: PartitionSettings,
}

impl From<NewReplica> for NewCore {
    fn from(new: NewReplica) -> Self {
        Self {
            group: new.group,
            replica: new.replica,
            topic_id: new.topic_id,
            partition: new.partition,
            voters: new.voters,
            learners: new.learners,
            snapshot: new.image,
            preferred: new.preferred,
        }
    }
}

/// Why a replica is not in service.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    /// The log or one of its metadata files cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The replica's state is invalid.
    #[error("{0}")]
    State(String),
}

impl From<OpenError> for ReplicaError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Storage(error) => Self::Storage(error),
            OpenError::Raft(_) | OpenError::Snapshot(_) => Self::State(error.to_string()),
        }
    }
}
