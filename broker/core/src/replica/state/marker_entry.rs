//! The payload of a marker's log entry: a Kafka control batch, followed by the details for which
//! that batch has no field.
//!
//! The details name the offsets that the marker ends. So the aborted transactions of any part of a
//! log can be listed from that part alone.

use bytes::Bytes;
use highwater_storage::{EntryMeta, StoredEntry};
use highwater_wire::batch::{MARKER_BATCH_BYTES, MarkerBatch};
use highwater_wire::internal::MarkerDetails;
use prost::Message as _;

use super::marker::{Marker, Outcome, ProducerEpoch};
use crate::replica::envelope::{EntryKind, MalformedEntry};

/// An upper bound on the payload: the batch, and five numbers of at most 11 bytes each.
pub(crate) const MARKER_ENTRY_BYTES_MAX: u64 = MARKER_BATCH_BYTES as u64 + 55;

/// A marker as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MarkerEntry {
    pub(crate) marker: Marker,
    /// The transaction's first offset, or `None` if it has no records in this partition.
    pub(crate) first_offset: Option<u64>,
    /// Every transaction that begins below this offset ends at or before this marker.
    pub(crate) stable_offset: u64,
    /// When compaction may remove the marker. Set once the transaction's records are gone.
    pub(crate) delete_horizon_ms: Option<i64>,
}

impl MarkerEntry {
    /// Returns the entry's payload.
    pub(crate) fn encode(&self, timestamp_ms: i64) -> Bytes {
        let Marker { producer, outcome, coordinator_epoch, .. } = self.marker;
        let batch = MarkerBatch {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            is_commit: outcome == Outcome::Commit,
            // Kafka's field is an `i32`, so it gets the term's low 31 bits.
            coordinator_epoch: (coordinator_epoch & 0x7fff_ffff) as i32,
        };
        self.encode_after(&batch.encode(timestamp_ms))
    }

    /// Returns the control batch at the start of `payload`, followed by this entry's details.
    pub(crate) fn encode_after(&self, payload: &[u8]) -> Bytes {
        let details = MarkerDetails {
            coordinator_epoch: self.marker.coordinator_epoch,
            transaction_number: self.marker.transaction_number,
            first_offset: self.first_offset,
            stable_offset: self.stable_offset,
            delete_horizon_ms: self.delete_horizon_ms,
        };
        [&payload[..MARKER_BATCH_BYTES], &details.encode_to_vec()].concat().into()
    }

    /// Decodes the payload of the entry at `index`.
    pub(crate) fn decode(index: u64, payload: &[u8]) -> Result<Self, MalformedEntry> {
        let malformed = |why: String| MalformedEntry { index, why };
        let (batch, details) = payload.split_at(payload.len().min(MARKER_BATCH_BYTES));
        let batch = MarkerBatch::parse(batch).map_err(|error| malformed(error.to_string()))?;
        let details =
            MarkerDetails::decode(details).map_err(|error| malformed(error.to_string()))?;
        Ok(Self {
            marker: Marker {
                producer: ProducerEpoch { id: batch.producer_id, epoch: batch.producer_epoch },
                outcome: if batch.is_commit { Outcome::Commit } else { Outcome::Abort },
                coordinator_epoch: details.coordinator_epoch,
                transaction_number: details.transaction_number,
            },
            first_offset: details.first_offset,
            stable_offset: details.stable_offset,
            delete_horizon_ms: details.delete_horizon_ms,
        })
    }

    /// Decodes a stored entry, if it is a marker.
    pub(crate) fn of(entry: &StoredEntry) -> Result<Option<Self>, MalformedEntry> {
        is_marker(&entry.meta).then(|| Self::decode(entry.meta.index, &entry.payload)).transpose()
    }

    /// Returns the transaction's first offset, if the marker aborts any records.
    pub(crate) fn aborted_from(&self) -> Option<u64> {
        self.first_offset.filter(|_| self.marker.outcome == Outcome::Abort)
    }
}

pub(crate) fn is_marker(meta: &EntryMeta) -> bool {
    meta.kind == EntryKind::Marker as u8
}
