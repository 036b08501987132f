//! What a state machine writes: batches of records, and the entries of transactions.

use bytes::Bytes;
use highwater_wire::batch::{
    BatchBuilder, BatchError, BatchHeader, BatchLimits, BatchView, Compression,
};

use super::EncodedRecord;
use crate::error::BrokerError;
use crate::replica::{Marker, OpenTransaction, ProducerEpoch, Verification};

/// How an iteration's records are placed in the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    /// The approximate size of one record batch.
    pub(crate) batch_bytes: usize,
    /// The offset that the first record must get. If it is set, no batch can follow a rejected one.
    pub(crate) base_offset: Option<u64>,
}

impl Default for Layout {
    fn default() -> Self {
        Self { batch_bytes: 512 << 10, base_offset: None }
    }
}

/// A write on behalf of a transaction. Unlike the machine's own records, the partition may reject
/// it, which does not stop the coordinator.
#[derive(Debug)]
pub(crate) enum TransactionalWrite {
    /// Records that take effect if the transaction commits.
    Records {
        producer: ProducerEpoch,
        verification: Verification,
        records: Vec<EncodedRecord>,
    },
    Marker(Marker),
    /// Aborts a transaction that no transaction coordinator knows.
    AbortOrphan(OpenTransaction),
}

/// The result of a [`TransactionalWrite`].
#[derive(Debug)]
pub(crate) enum WriteOutcome {
    Committed,
    /// The log already had this marker, so nothing was appended.
    Duplicate,
    /// Nothing was appended.
    Rejected(BrokerError),
}

impl WriteOutcome {
    pub(crate) fn into_result(self) -> Result<(), BrokerError> {
        match self {
            Self::Committed | Self::Duplicate => Ok(()),
            Self::Rejected(error) => Err(error),
        }
    }
}

type OnOutcome<M> = Box<dyn FnOnce(&mut M, WriteOutcome) + Send>;

/// A write, with its position among an iteration's records.
pub(crate) struct QueuedWrite<M> {
    /// The number of the iteration's records that precede it in the log.
    pub(super) records_before: usize,
    pub(super) write: TransactionalWrite,
    pub(super) on_outcome: OnOutcome<M>,
}

impl<M> QueuedWrite<M> {
    /// `on_outcome` runs once the whole iteration is committed, in log order and before the actions.
    pub(crate) fn new(
        records_before: usize,
        write: TransactionalWrite,
        on_outcome: impl FnOnce(&mut M, WriteOutcome) + Send + 'static,
    ) -> Self {
        Self { records_before, write, on_outcome: Box::new(on_outcome) }
    }
}

/// Encodes records as batches, which belong to the transaction of `producer` if there is one.
/// Each comes with the offset that it must get, if the layout fixes that.
pub(super) fn encode_batches(
    records: impl IntoIterator<Item = EncodedRecord>,
    timestamp_ms: i64,
    producer: Option<ProducerEpoch>,
    Layout { batch_bytes, mut base_offset }: Layout,
) -> Result<Vec<(Bytes, BatchHeader, Option<u64>)>, BatchError> {
    let mut batches = Vec::new();
    let mut records = records.into_iter().peekable();
    while records.peek().is_some() {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_topic_limits(BatchLimits::CEILING);
        if let Some(ProducerEpoch { id, epoch }) = producer {
            // The producer's sequence numbers count only the batches that it sends itself.
            builder.set_producer(id, epoch, -1);
            builder.set_transactional(true);
        }
        let mut bytes = 0;
        while bytes < batch_bytes
            && let Some((key, value)) = records.next()
        {
            bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
            builder.push(timestamp_ms, Some(&key), value.as_deref(), &[])?;
        }
        let batch = builder.build()?;
        let header = *BatchView::parse(batch.clone())?.header();
        batches.push((batch, header, base_offset));
        base_offset = base_offset.map(|offset| offset + u64::from(header.offset_span()));
    }
    Ok(batches)
}
