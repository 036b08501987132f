//! Splits a fetched partition into validated batches, as a `read_committed` consumer sees them.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use highwater_wire::batch::{
    self, BatchError, BatchHeader, BatchLimits, BatchView, Compression, LARGE_BATCH_BYTES_MAX,
};

use crate::mirrors::source::Fetched;

pub(super) struct SourceBatch {
    pub(super) offsets: Range<u64>,
    pub(super) source_epoch: i32,
    /// Whether the source may have removed some of its records.
    pub(super) is_incomplete: bool,
    /// Whether it ends events that the source has lost to damage.
    pub(super) is_loss: bool,
    /// What to append. `None` for a marker, an aborted batch, or a batch without records.
    pub(super) records: Option<(Bytes, BatchHeader)>,
}

pub(super) struct SourceBatches {
    rest: BytesMut,
    stable_offset: u64,
    /// The aborted transactions that have not begun yet, the earliest last.
    aborted: Vec<(u64, i64)>,
    /// The producers that are within an aborted transaction.
    aborting: BTreeSet<i64>,
}

impl SourceBatches {
    pub(super) fn new(Fetched { records, stable_offset, mut aborted, .. }: Fetched) -> Self {
        aborted.sort_unstable_by_key(|(first_offset, _)| Reverse(*first_offset));
        Self { rest: records, stable_offset, aborted, aborting: BTreeSet::new() }
    }

    /// Returns the next complete batch, without its offsets below `from`.
    pub(super) fn next_from(&mut self, from: u64) -> Result<Option<SourceBatch>, BatchError> {
        while let Some((header, bytes)) = self.split_batch()? {
            let Range { start, end } = offsets_of(&header)?;
            // The outcome of later transactions is unknown.
            if start >= self.stable_offset {
                break;
            }
            let is_visible = self.track_transactions(&header, end);
            let records = match is_visible && header.record_count > 0 && end > from {
                true => prepare(bytes, from)?,
                // A flipped bit in the header must not hide records.
                false => BatchView::parse(bytes.freeze()).map(|_| None)?,
            };
            if end > from {
                return Ok(Some(SourceBatch {
                    offsets: start.max(from)..end,
                    source_epoch: header.leader_epoch,
                    is_incomplete: is_incomplete(&header),
                    is_loss: batch::marks_loss(&header),
                    records,
                }));
            }
        }
        Ok(None)
    }

    fn split_batch(&mut self) -> Result<Option<(BatchHeader, BytesMut)>, BatchError> {
        let header = match BatchHeader::read(&self.rest) {
            Err(BatchError::Truncated { .. }) => return Ok(None),
            header => header?,
        };
        let bytes = header.total_bytes();
        if bytes > LARGE_BATCH_BYTES_MAX {
            return Err(BatchError::BatchTooLarge { bytes, bytes_max: LARGE_BATCH_BYTES_MAX });
        }
        Ok((bytes <= self.rest.len()).then(|| (header, self.rest.split_to(bytes))))
    }

    /// Returns whether consumers see the batch that ends at `end` (KIP-98).
    fn track_transactions(&mut self, header: &BatchHeader, end: u64) -> bool {
        while let Some((_, producer_id)) = self.aborted.pop_if(|(first, _)| *first < end) {
            self.aborting.insert(producer_id);
        }
        if header.is_control() {
            self.aborting.remove(&header.producer_id);
            return false;
        }
        !(header.is_transactional() && self.aborting.contains(&header.producer_id))
    }
}

/// Whether any offset from `from` to the last batch in `records` has lost its record. It reads only
/// the headers.
pub(super) fn has_missing_records(mut records: &[u8], mut from: u64) -> bool {
    while let Ok(header) = BatchHeader::read(records)
        && let Ok(offsets) = offsets_of(&header)
        && let Some(rest) = records.get(header.total_bytes()..)
    {
        if offsets.end > from && (offsets.start > from || is_incomplete(&header)) {
            return true;
        }
        (records, from) = (rest, from.max(offsets.end));
    }
    false
}

/// A marker without a producer stands for an empty batch ([`batch::gap_marker`]).
fn is_incomplete(header: &BatchHeader) -> bool {
    header.record_count.unsigned_abs() < header.offset_span()
        || (header.is_control() && !header.is_idempotent())
}

fn offsets_of(header: &BatchHeader) -> Result<Range<u64>, BatchError> {
    let start = header.base_offset;
    match start.checked_add(header.offset_span().into()) {
        Some(end) if start >= 0 => Ok(start.cast_unsigned()..end.cast_unsigned()),
        _ => Err(invalid_offset(header, "it is out of range")),
    }
}

/// Validates a batch, and removes its producer and any records below `from`.
fn prepare(mut bytes: BytesMut, from: u64) -> Result<Option<(Bytes, BatchHeader)>, BatchError> {
    // The topic's own limit may have been lowered since the batch was published.
    let header = batch::prepare_in_place(&mut bytes, &BatchLimits::CEILING)?;
    let (batch, from) = (bytes.freeze(), from.cast_signed());
    if header.base_offset >= from {
        return Ok(Some((batch, header)));
    }
    // Under a quota, Highwater sends parts of a batch, but never of a compressed one.
    if header.compression()? != Compression::None {
        return Err(invalid_offset(
            &header,
            "it overlaps the copy, so the source's log has changed",
        ));
    }
    let rest = BatchView::parse_verified(batch)?.excerpt(from, usize::MAX);
    rest.map(|rest| BatchHeader::read(&rest).map(|header| (rest, header))).transpose()
}

fn invalid_offset(header: &BatchHeader, problem: &'static str) -> BatchError {
    BatchError::InvalidField { field: "base offset", value: header.base_offset, problem }
}
