//! A range of an object, which is the unit of downloading and caching, and reads of its batches.

use std::ops::Range;

use bytes::Bytes;
use highwater_remote::format::{
    Aborted, Batch, Block, FormatError, ListedObject, Object, ObjectIndex,
};
use highwater_storage::{EntryMeta, StoredEntry};
use tokio::sync::watch;

use super::LogId;
use crate::replica::core::ReplicaView;
use crate::replica::envelope::EntryKind;
use crate::replica::state::aborted_index::AbortedTransaction;
use crate::replica::state::visibility::{Visibility, Visible};

/// A range has the blocks that begin within this many bytes.
pub(super) const RANGE_BYTES: u64 = 4 << 20;
/// What a range counts as at least, so that limits on bytes also bound the number of ranges.
const WEIGHT_MIN: u64 = 64 << 10;

/// Returns the blocks of each of an object's ranges that ends after `offset`.
pub(super) fn ranges_from(index: &ObjectIndex, offset: u64) -> Vec<&[Block]> {
    let number = |block: &Block| block.bytes.start / RANGE_BYTES;
    let ranges = index.blocks.chunk_by(|a, b| number(a) == number(b));
    ranges.filter(|blocks| blocks.last().is_some_and(|it| it.offsets.end > offset)).collect()
}

/// Everything but the bytes that reading a range needs. A cached range thus stays readable when its
/// object's index and manifest are evicted.
pub(super) struct ObjectRange {
    pub(super) log: LogId,
    replica: watch::Receiver<ReplicaView>,
    pub(super) offsets: Range<u64>,
    /// Its position in the object.
    pub(super) bytes: Range<u64>,
    /// Its part of the object's index.
    pub(super) index: ObjectIndex,
}

impl ObjectRange {
    /// Describes one result of [`ranges_from`], without any offsets from `end_offset_max` on.
    pub(super) fn new(
        log: LogId,
        replica: watch::Receiver<ReplicaView>,
        index: &ObjectIndex,
        blocks: &[Block],
        end_offset_max: u64,
    ) -> Self {
        let (first, last) = (&blocks[0], &blocks[blocks.len() - 1]);
        let offsets = first.offsets.start..last.offsets.end.min(end_offset_max);
        let index = ObjectIndex {
            blocks: blocks.to_vec(),
            epochs: index.epochs.clone(),
            aborted: index.aborted_in(offsets.clone()).collect(),
        };
        Self { log, replica, offsets, bytes: first.bytes.start..last.bytes.end, index }
    }

    /// Returns the bytes that it counts as.
    pub(super) fn weight(&self) -> u64 {
        (self.bytes.end - self.bytes.start).max(WEIGHT_MIN)
    }

    /// Whether its records have all expired, a trim has deleted any, or its replica was closed.
    pub(super) fn is_obsolete(&self) -> bool {
        let view = *self.replica.borrow();
        self.replica.has_changed().is_err()
            || self.offsets.end <= view.log_start_offset
            || self.offsets.start < view.trimmed_to
    }

    pub(super) fn verify(&self, bytes: &Bytes) -> Result<(), FormatError> {
        self.index.blocks.iter().try_for_each(|it| it.verify(&it.slice(bytes, self.bytes.start)?))
    }
}

/// The arguments of `PartitionReader::read_offsets`, whose results a remote read must equal.
#[derive(Clone, Copy)]
pub(super) struct ReadRequest<'a> {
    pub(super) from: u64,
    pub(super) bytes_max: u64,
    pub(super) visibility: Visibility,
    pub(super) view: &'a ReplicaView,
}

impl ReadRequest<'_> {
    /// Reads up to `end_offset` from the blocks of `index`, whose batches `load` returns.
    pub(super) fn read<E>(
        self,
        index: &ObjectIndex,
        end_offset: u64,
        load: impl Fn(&Block) -> Result<Vec<Batch>, E>,
    ) -> Result<Visible, E> {
        let Self { from, bytes_max, visibility, view } = self;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        'blocks: for block in index.blocks.iter().skip_while(|it| it.offsets.end <= from) {
            for batch in load(block)?.into_iter().skip_while(|it| it.offsets().end <= from) {
                bytes += batch.bytes.len() as u64;
                let is_full = bytes > bytes_max && !entries.is_empty();
                if is_full || batch.offsets().end > visibility.end_offset(view).min(end_offset) {
                    break 'blocks;
                }
                entries.push(to_entry(batch, index));
                if bytes >= bytes_max {
                    break 'blocks;
                }
            }
        }
        let next_offset = entries.last().map_or(from, StoredEntry::end_offset);
        let aborted = match entries.first().filter(|_| visibility.is_committed()) {
            Some(first) => {
                index.aborted_in(first.base_offset..next_offset).map(Into::into).collect()
            }
            None => Vec::new(),
        };
        let ReplicaView { high_watermark, stable_offset, .. } = *view;
        let mut read = Visible { entries, next_offset, aborted, high_watermark, stable_offset };
        visibility.filter(&mut read);
        Ok(read)
    }
}

/// Objects keep neither log indexes nor append times, which no reader of records uses.
fn to_entry(batch: Batch, index: &ObjectIndex) -> StoredEntry {
    let base_offset = batch.offsets().start;
    let kind = if batch.header.is_control() { EntryKind::Marker } else { EntryKind::Batch };
    let meta = EntryMeta {
        index: 0,
        term: index.epoch_at(base_offset),
        kind: kind as u8,
        offset_span: batch.header.offset_span(),
        append_time_ms: 0,
        max_timestamp_ms: batch.max_timestamp_ms(),
    };
    StoredEntry { meta, base_offset, payload: batch.bytes }
}

/// Verifies a whole object and reads from it, without a cache.
pub fn read_object(
    listed: &ListedObject,
    bytes: &Bytes,
    from: u64,
    bytes_max: u64,
    visibility: Visibility,
    view: &ReplicaView,
) -> Result<Visible, FormatError> {
    let request = ReadRequest { from, bytes_max, visibility, view };
    request.read(&Object::decode(listed, bytes)?.index, listed.end_offset, |block| {
        block.batches(block.slice(bytes, 0)?)
    })
}

impl From<Aborted> for AbortedTransaction {
    fn from(Aborted { first_offset, marker_offset, producer_id }: Aborted) -> Self {
        Self { producer_id, first_offset, marker_offset }
    }
}

impl From<AbortedTransaction> for Aborted {
    fn from(aborted: AbortedTransaction) -> Self {
        let AbortedTransaction { producer_id, first_offset, marker_offset } = aborted;
        Self { first_offset, marker_offset, producer_id }
    }
}
