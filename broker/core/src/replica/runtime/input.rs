//! The inputs of a worker, and the trait for submitting them. [`Inbox`](super::inbox::Inbox)
//! decides when and on which thread they are processed.

use std::fmt::Debug;
use std::time::Duration;

use highwater_storage::{StagedCompaction, StorageError, SyncPoint};
use highwater_wire::internal::{AppendedAck, Quiesce};
use highwater_wire::v1::Acks;
use raft::eraftpb::Message;
use tokio::sync::oneshot;

use super::responder::Responder;
use super::sync_pacer::SyncUrgency;
use super::worker_replica::Replica;
use crate::error::BrokerError;
use crate::replica::cleanup::retention::RetentionInputs;
use crate::replica::core::{
    CoreResponse, DurableDiscard, MirrorPosition, ProposalBody, QueueFloors,
};
use crate::replica::members::GroupProgress;
use crate::replica::options::PartitionSettings;
use crate::replica::state::marker::ProducerDescription;
use crate::replica::state::queue_relays::RelayOwner;
use crate::replica::state::queues::QueueStates;

/// Maximum payload bytes that the submitting thread processes inline.
pub(crate) const INLINE_BYTES_MAX: usize = 256 << 10;

/// A worker's input queue, for code that must not depend on the worker itself.
pub trait Queue: Debug + Send + Sync {
    /// Adds an input. Proposals are bounded by their callers' in-flight limits.
    fn push(&self, input: Input);
    /// Adds an input, and processes the queue on this thread if it is small and the worker is idle.
    /// Never syncs inline.
    fn push_and_run(&self, input: Input);
    /// Drains the queue.
    fn take(&self, into: &mut Vec<Input>) -> Arrivals;
    /// Wakes the worker's thread so that it recomputes its deadline.
    fn wake(&self);
    /// Returns whether the queue is empty.
    #[cfg(any(test, feature = "test-util"))]
    fn is_empty(&self) -> bool;
}

/// When the oldest queued inputs of two kinds arrived, on the monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Arrivals {
    /// A proposal, or a leader's entries.
    pub(crate) write: Option<Duration>,
    /// The result of a sync.
    pub(crate) synced: Option<Duration>,
}

/// A group's sync point, and the number of the last `Ready` that it covers.
#[derive(Debug)]
pub struct GroupSyncPoint {
    pub group: u64,
    pub number: u64,
    pub point: SyncPoint,
}

/// A unit of work for a worker.
#[derive(Debug)]
pub enum Input {
    /// A Raft message from a replica on `node`.
    Step { group: u64, node: u64, message: Message, wants_appended: bool, urgency: SyncUrgency },
    /// A follower has appended entries, but may not have fsynced them yet.
    PeerAppended {
        /// The sender's node.
        node: u64,
        /// The acknowledgement.
        ack: AppendedAck,
    },
    /// A quiescence message from another replica.
    Quiesce {
        /// The sender's node.
        node: u64,
        /// The message.
        incoming: Quiesce,
    },
    /// A proposal to append.
    Propose { group: u64, body: ProposalBody, response: Responder },
    /// Seal the active segment, so that its space can be freed.
    Seal { group: u64, done: oneshot::Sender<()> },
    /// Confirm leadership, and respond with the replica's state.
    ReadIndex { group: u64, response: oneshot::Sender<Result<CoreResponse, BrokerError>> },
    /// Respond with the position of every replica, if this one is the leader.
    Progress { group: u64, response: oneshot::Sender<Option<GroupProgress>> },
    /// Respond with the producers that the partition remembers.
    Producers { group: u64, response: oneshot::Sender<Vec<ProducerDescription>> },
    /// Respond with the state of the partition's queues.
    Queues { group: u64, response: oneshot::Sender<QueueStates> },
    /// Respond with each queue's first unfinished offset.
    QueueFloors { group: u64, response: oneshot::Sender<QueueFloors> },
    /// Respond with the owners of the relays that the partition remembers.
    RelayOwners { group: u64, response: oneshot::Sender<Vec<RelayOwner>> },
    /// Respond with the position of the partition's mirror.
    MirrorPosition { group: u64, response: oneshot::Sender<MirrorPosition> },
    /// Respond with what the retention of remote objects depends on, if this replica is the leader.
    RetentionInputs { group: u64, response: oneshot::Sender<RetentionInputs> },
    /// The syncer has made these sync points durable.
    Synced(Vec<GroupSyncPoint>),
    /// The result of storing a discard request.
    Discard { group: u64, stored: Result<Box<DurableDiscard>, StorageError> },
    /// Drive this replica from now on.
    Add(Box<Replica>),
    /// The replica's log is corrupt.
    Damaged { group: u64, why: String },
    /// Stop driving a replica, and signal `done` once its files are no longer in use.
    Remove { group: u64, done: oneshot::Sender<()> },
    /// All nodes of the cluster support this feature level.
    FeatureLevel(u32),
    /// See `Engine::defend_logs`.
    DefendLogs,
    /// Retention may delete events until this monotonic time.
    RetentionDeadline(Duration),
    /// Update a replica's settings.
    Configure { group: u64, settings: PartitionSettings },
    /// Install a staged compacted part, and respond with whether that succeeded.
    Compacted { group: u64, staged: StagedCompaction, done: oneshot::Sender<bool> },
    /// The result of fetching a snapshot's compacted segments.
    Received { group: u64, message: Message, staged: Result<StagedCompaction, String> },
    /// Transfer leadership, and respond with the target replica.
    Transfer { group: u64, to: Option<u64>, response: oneshot::Sender<Option<u64>> },
    /// Start an election above this term.
    RaiseTerm { group: u64, term: u64 },
    /// Messages to this node are not being delivered.
    Unreachable { node: u64 },
    /// The connection to this node broke.
    Disconnected { node: u64 },
    /// Stop the worker.
    Stop,
}

/// Whether the thread that submits an input may also run the resulting fsync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MaySync {
    /// The thread must not block.
    No,
    /// The thread may block if the disk is fast.
    Yes,
}

impl Input {
    /// Returns whether a client waits for the sync of this input's entries; `None` if it has none.
    pub(crate) fn sync_urgency(&self) -> Option<SyncUrgency> {
        match self {
            Self::Step { message, urgency, .. } if !message.entries.is_empty() => Some(*urgency),
            Self::Propose {
                body: ProposalBody::Batch { acks: Acks::Leader | Acks::Quorum, .. },
                ..
            } => Some(SyncUrgency::Background),
            Self::Propose { .. } => Some(SyncUrgency::Awaited),
            _ => None,
        }
    }

    /// Returns the payload size.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Step { message, .. } => {
                message.entries.iter().map(|entry| entry.data.len()).sum()
            }
            Self::Propose {
                body: ProposalBody::Batch { batch, .. } | ProposalBody::Conditional { batch, .. },
                ..
            } => batch.len(),
            Self::Propose { body: ProposalBody::Queues { entry, .. }, .. } => entry.len(),
            Self::Propose { body: ProposalBody::MirrorAppend(append), .. } => append.batch_bytes(),
            _ => 0,
        }
    }
}
