//! What each kind of reader may see of a partition's transactions.

use highwater_storage::StoredEntry;
use highwater_wire::batch::{BatchHeader, MARKER_BATCH_BYTES};

use super::aborted_index::AbortedTransaction;
use super::marker_entry::is_marker;
use crate::replica::core::ReplicaView;

/// Which batches a read returns, and where it stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// Records below the stable offset, except those of aborted transactions.
    Committed,
    /// All records below the high watermark.
    Uncommitted,
    /// All batches and markers below the stable offset, with the list of aborted transactions. A
    /// Kafka consumer filters them itself.
    KafkaCommitted,
    /// All batches and markers below the high watermark.
    KafkaUncommitted,
}

/// The result of a read.
#[derive(Debug, PartialEq, Eq)]
pub struct Visible {
    /// Whole batches, in order. A marker is its control batch.
    pub entries: Vec<StoredEntry>,
    /// The offset at which to continue. It passes hidden batches, so it can advance even if
    /// `entries` is empty.
    pub next_offset: u64,
    /// For [`Visibility::KafkaCommitted`], the aborted transactions that overlap `entries`, by
    /// first offset.
    pub aborted: Vec<AbortedTransaction>,
    pub high_watermark: u64,
    pub stable_offset: u64,
}

impl Visibility {
    /// Whether a reader waits for the outcome of transactions.
    pub fn is_committed(self) -> bool {
        matches!(self, Self::Committed | Self::KafkaCommitted)
    }

    /// Returns the first offset that a reader cannot see yet.
    pub fn end_offset(self, view: &ReplicaView) -> u64 {
        if self.is_committed() { view.stable_offset } else { view.high_watermark }
    }

    /// Removes from a read of all stored entries what this reader must not get.
    pub(crate) fn filter(self, read: &mut Visible) {
        if matches!(self, Self::KafkaCommitted | Self::KafkaUncommitted) {
            for marker in read.entries.iter_mut().filter(|entry| is_marker(&entry.meta)) {
                marker.payload.truncate(MARKER_BATCH_BYTES);
            }
            return;
        }
        read.entries.retain(|entry| !is_marker(&entry.meta));
        remove_aborted(&mut read.entries, std::mem::take(&mut read.aborted));
    }
}

/// Removes the batches of `aborted` transactions from `entries`. Their markers stay.
#[inline]
pub(crate) fn remove_aborted(entries: &mut Vec<StoredEntry>, mut aborted: Vec<AbortedTransaction>) {
    if aborted.is_empty() {
        return;
    }
    aborted.sort_unstable_by_key(|it| (it.producer_id, it.marker_offset));
    entries.retain(|entry| {
        let Some(producer_id) = transactional_producer(entry) else { return true };
        let position = (producer_id, entry.base_offset);
        let next = aborted.partition_point(|it| (it.producer_id, it.marker_offset) <= position);
        let next = aborted.get(next).filter(|it| it.producer_id == producer_id);
        next.is_none_or(|it| entry.base_offset < it.first_offset)
    });
}

/// Returns the producer of a transactional batch or marker.
pub(crate) fn transactional_producer(entry: &StoredEntry) -> Option<i64> {
    let header = BatchHeader::read(&entry.payload).ok()?;
    header.is_transactional().then_some(header.producer_id)
}
