//! The ways in which a conditional batch fails. Nothing was written in any of them.

use super::Reason;

/// Why a conditional batch was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConditionError {
    /// The first record would not get the expected offset.
    #[error("the partition's next offset is {next_offset}, not the expected {expected}")]
    WrongOffset {
        /// The offset that the writer expected.
        expected: u64,
        /// The end of the partition.
        next_offset: u64,
    },
    /// The fence has a newer claim.
    #[error("another writer has claimed fence '{}' with epoch {newest}; this writer has epoch {epoch}", .fence.escape_debug())]
    WriterFenced {
        /// The fence's name.
        fence: String,
        /// The epoch of the writer's claim.
        epoch: u64,
        /// The epoch of the newest claim.
        newest: u64,
    },
    /// The claim was evicted, was lost in a recovery, or was never made.
    #[error("the partition has no claim of fence '{}' with epoch {epoch}; claim the fence again", .fence.escape_debug())]
    UnknownFence {
        /// The fence's name.
        fence: String,
        /// The epoch of the writer's claim.
        epoch: u64,
    },
    /// The idempotency key belongs to a different batch.
    #[error(
        "the idempotency key was first used with an event count of {original_records}, not {records}; use a new key"
    )]
    IdReused {
        /// The number of records in this batch.
        records: u32,
        /// The number of records in the batch that first used the key.
        original_records: u32,
    },
    /// The records of a batch with an expected offset or a fence belong to different partitions.
    #[error(
        "the events belong to partitions {0} and {1}, but an expected offset or a fence applies to one; specify a partition"
    )]
    SeveralPartitions(u32, u32),
    /// The idempotency key belongs to an HTTP request with other contents.
    #[error(
        "the idempotency key was first used for a request with different contents; use a new key"
    )]
    ContentsDiffer,
}

impl ConditionError {
    pub fn reason(&self) -> Reason {
        match self {
            Self::WrongOffset { .. } => Reason::WrongOffset,
            Self::WriterFenced { .. } => Reason::WriterFenced,
            Self::UnknownFence { .. } => Reason::UnknownFence,
            Self::IdReused { .. } | Self::ContentsDiffer => Reason::IdReused,
            Self::SeveralPartitions(..) => Reason::SeveralPartitions,
        }
    }
}
