//! The kinds of proposals.

use bytes::Bytes;
use highwater_wire::batch::BatchHeader;
use highwater_wire::internal::MembersChange;
use highwater_wire::v1::Acks;

use super::Expectations;
use crate::replica::state::marker::{Marker, Verification};
use crate::replica::state::mirror::MirrorProgress;
use crate::replica::state::queue_relays::RelayOwner;
use crate::replica::state::remote_pointer::RemotePointer;

/// A request to append an entry. The response carries the same `token`.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) token: u64,
    pub(crate) body: ProposalBody,
}

/// The sequence number at which a producer that the partition does not know may start.
///
/// Kafka clients continue their sequence after a partition has forgotten them. But a client also
/// counts earlier batches as delivered once a later one is acknowledged, so accepting a gap from a
/// producer that is merely new would lose its first batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FirstSequence {
    #[default]
    Zero,
    /// Any sequence number, if the partition may have evicted the producer from its table.
    AnyIfEvicted,
    /// Any sequence number, because the log that the producer wrote to may be gone, or all its
    /// earlier batches have failed.
    Any,
}

/// The terms on which a batch is appended.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    /// The required leader epoch.
    pub leader_epoch: Option<u64>,
    pub first_sequence: FirstSequence,
    /// The required log end offset, so that restored records keep their original offsets.
    pub base_offset: Option<u64>,
    /// Whether the append time replaces the records' timestamps.
    pub stamps_append_time: bool,
    /// Whether the batch may draw on the reserve when the disk is full.
    pub may_use_reserve: bool,
    /// Lets a transactional batch open its transaction in this partition.
    pub verification: Option<Verification>,
    /// Whether the batch may only be acknowledged as a duplicate. If it is new, nothing is
    /// appended, and the error is `InvalidBatch`.
    pub is_retry_only: bool,
}

/// A mirror's write, which is acknowledged once it is committed.
#[derive(Clone, Debug)]
pub struct MirrorAppend {
    /// The required leader epoch.
    pub leader_epoch: u64,
    /// The required log end offset, so that a pipeline of writes ends at its first failure.
    pub base_offset: u64,
    /// Stored before the batch, if it differs from the log's.
    pub progress: MirrorProgress,
    /// A validated batch without a producer. `None` only stores the progress.
    pub batch: Option<(Bytes, BatchHeader)>,
}

impl MirrorAppend {
    pub(crate) fn batch_bytes(&self) -> usize {
        self.batch.as_ref().map_or(0, |(batch, _)| batch.len())
    }
}

/// A change of a tiered partition's pointer.
#[derive(Clone, Copy, Debug)]
pub struct RemoteChange {
    /// The required leader epoch.
    pub leader_epoch: u64,
    /// The change is ignored unless this is the current pointer.
    pub predecessor: Option<RemotePointer>,
    /// `None` ends tiering. The log start must have reached the local start first.
    pub pointer: Option<RemotePointer>,
}

#[derive(Debug)]
pub enum ProposalBody {
    /// A validated batch.
    Batch { batch: Bytes, header: BatchHeader, acks: Acks, conditions: Conditions },
    /// A validated batch that is appended with `quorum-fsync` if the log is as `expected`.
    Conditional {
        batch: Bytes,
        header: BatchHeader,
        conditions: Conditions,
        expected: Box<Expectations>,
    },
    /// Claims the writer fence with this name. The response is sent once the claim is applied.
    ClaimFence(String),
    /// Ends a transaction. The response is sent once the marker is committed.
    Marker {
        marker: Marker,
        /// Set if no coordinator knows the transaction: its first offset. Only the marker's
        /// producer ID and outcome are then used.
        orphan_at: Option<u64>,
        /// The required leader epoch.
        leader_epoch: Option<u64>,
    },
    /// An encoded `QueuesEntry`. The response is sent once it is committed.
    Queues { entry: Bytes, leader_epoch: u64 },
    /// Forgets these owners' relays. The response is sent once that is committed.
    RetireRelays(Vec<RelayOwner>),
    /// A mirror's write.
    MirrorAppend(Box<MirrorAppend>),
    /// Like `AdvanceLogStart`, but only while the partition is being mirrored.
    MirrorTrim(u64),
    /// Stops the mirror. The response has the offset after its records, once that is committed.
    MirrorStop,
    /// Replaces the remote pointer. The response is sent once the change is applied or ignored.
    Remote(Box<RemoteChange>),
    /// A state machine command. The response is the result of `apply`.
    Command(Bytes),
    /// Advances the log start offset. The response is the new offset, once applied.
    AdvanceLogStart(u64),
    /// Like `AdvanceLogStart`, for a user. Every replica then erases the records from its files.
    Trim(u64),
    /// Changes the membership. The response is sent once the change is applied.
    Members(MembersChange),
}

impl ProposalBody {
    /// Whether a mirrored partition rejects this proposal.
    pub(super) fn is_client_write(&self) -> bool {
        matches!(
            self,
            Self::Batch { .. }
                | Self::Conditional { .. }
                | Self::Marker { .. }
                | Self::ClaimFence(_)
        )
    }

    /// Returns the only leader epoch in which this proposal may be appended, if there is one.
    pub(super) fn required_leader_epoch(&self) -> Option<u64> {
        match self {
            Self::Batch { conditions, .. } | Self::Conditional { conditions, .. } => {
                conditions.leader_epoch
            }
            Self::Marker { leader_epoch, .. } => *leader_epoch,
            Self::Queues { leader_epoch, .. } => Some(*leader_epoch),
            Self::MirrorAppend(append) => Some(append.leader_epoch),
            Self::Remote(change) => Some(change.leader_epoch),
            Self::ClaimFence(_)
            | Self::RetireRelays(_)
            | Self::MirrorTrim(_)
            | Self::MirrorStop
            | Self::Command(_)
            | Self::AdvanceLogStart(_)
            | Self::Trim(_)
            | Self::Members(_) => None,
        }
    }

    /// Returns the size of a payload that may be large, or 0 for other proposals.
    pub(super) fn batch_bytes(&self) -> u64 {
        match self {
            Self::Batch { batch, .. } | Self::Conditional { batch, .. } => batch.len() as u64,
            Self::Queues { entry, .. } => entry.len() as u64,
            Self::MirrorAppend(append) => append.batch_bytes() as u64,
            _ => 0,
        }
    }
}
