//! What can be proposed to a replica.
//!
//! Owns: the form of it, and from which feature level on it may be. Never: what comes of it (`propose` does that).

use bytes::Bytes;
use highwater_proto::batch::BatchHeader;
use highwater_proto::internal::MembersChange;
use highwater_proto::v1::Acks;

use crate::replica::envelope::EntryKind;

/// Something to append, with the token under which it will be answered.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) token: u64,
    pub(crate) body: ProposalBody,
}

/// The feature level from which on batches may be as compaction leaves them: before, only compacted parts had those, and nodes refuse any that
/// come as entries.
const COMPACTED_BATCHES_LEVEL: u32 = 5;

/// The sequence number at which a producer that the partition does not know may start.
///
/// Kafka clients continue their sequence after a partition has forgotten them. But a client also
/// counts earlier batches as delivered once a later one is acknowledged, so accepting a gap from a
/// producer that is merely new would lose its first batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FirstSequence {
    #[default]
    Zero,
    /// Any, if the partition may have evicted the producer from its table.
    AnyIfEvicted,
    /// Any: the log that the producer wrote to may be gone.
    Any,
}

/// On what conditions a batch is appended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Conditions {
    /// Only while this is the leader epoch.
    pub(crate) only_in: Option<u64>,
    pub(crate) first_sequence: FirstSequence,
    /// Only if the partition ends at this offset: what is put back is to be where it was.
    pub(crate) at: Option<u64>,
}

#[derive(Debug)]
pub(crate) enum ProposalBody {
    /// A validated batch.
    Batch { batch: Bytes, header: BatchHeader, acks: Acks, conditions: Conditions },
    /// A command for the state machine; answered with what `apply` returned.
    Command(Bytes),
    /// Moves the start of the log; answered with the new start once applied.
    AdvanceLogStart(u64),
    /// Changes the members; answered once applied.
    Members(MembersChange),
}

impl ProposalBody {
    pub(super) fn kind(&self) -> EntryKind {
        match self {
            Self::Batch { .. } => EntryKind::Batch,
            Self::Command(_) => EntryKind::Command,
            Self::AdvanceLogStart(_) => EntryKind::AdvanceLogStart,
            Self::Members(_) => EntryKind::Members,
        }
    }

    /// The feature level of the cluster from which on it may be proposed.
    pub(super) fn needed_level(&self) -> u32 {
        match self {
            Self::Batch { header, .. } if header.is_compacted() => COMPACTED_BATCHES_LEVEL,
            other => other.kind().needed_level(),
        }
    }
}
