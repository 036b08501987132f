//! What a partition and a transaction coordinator exchange: markers and verifications.

use highwater_wire::v1;

use crate::error::BrokerError;

/// One incarnation of a transactional producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerEpoch {
    pub id: i64,
    pub epoch: i16,
}

impl From<ProducerEpoch> for v1::TransactionProducer {
    fn from(ProducerEpoch { id, epoch }: ProducerEpoch) -> Self {
        Self { id, epoch: epoch.cast_unsigned().into() }
    }
}

impl TryFrom<v1::TransactionProducer> for ProducerEpoch {
    type Error = BrokerError;

    fn try_from(producer: v1::TransactionProducer) -> Result<Self, BrokerError> {
        let epoch = i16::try_from(producer.epoch).map_err(|_| BrokerError::InvalidArgument {
            field: "producer".to_owned(),
            why: format!("{} is not a valid producer epoch", producer.epoch),
        })?;
        Ok(Self { id: producer.id, epoch })
    }
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Outcome {
    Abort,
    Commit,
}

impl Outcome {
    pub fn from_is_commit(is_commit: bool) -> Self {
        if is_commit { Self::Commit } else { Self::Abort }
    }
}

/// Ends a producer's transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The partition rejects later batches of older epochs. The epoch is one above that of the
    /// transaction's batches, unless a TV1 producer ended the transaction itself.
    pub producer: ProducerEpoch,
    pub outcome: Outcome,
    /// The Raft term of the coordinator's partition.
    pub coordinator_epoch: u64,
    /// Counts the transactions of a transactional ID, from 1. It identifies a duplicate marker.
    pub transaction_number: u64,
}

/// The coordinator's confirmation that a partition takes part in an ongoing transaction.
///
/// Every participant gets a marker. So a batch may open the transaction in the partition for as
/// long as that marker has not been appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verification {
    pub transaction_number: u64,
    /// The partition's high watermark before the coordinator was asked. The verification is void if
    /// the partition has since forgotten a marker at or after this offset.
    pub requested_at_offset: u64,
}

/// A transaction that has records in a partition, and no committed marker yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer: ProducerEpoch,
    pub first_offset: u64,
    /// The append time of its first batch, in milliseconds since the Unix epoch.
    pub started_at_ms: i64,
}

/// A producer as a partition remembers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerDescription {
    pub producer: ProducerEpoch,
    /// The sequence number of its last record in this epoch, or -1.
    pub last_sequence: i32,
    /// The append time of its last batch or marker, in milliseconds since the Unix epoch.
    pub last_timestamp_ms: i64,
    /// The coordinator epoch of its last marker.
    pub coordinator_epoch: Option<u64>,
    /// The first offset of its open transaction.
    pub open_first_offset: Option<u64>,
}
