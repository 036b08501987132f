//! Measures and reads the records that await their upload.

use std::ops::Range;

use bytes::Bytes;
use highwater_remote::format::{ListedObject, Name, ObjectBuilder};
use highwater_storage::StoredEntry;
use highwater_wire::batch;

use super::TieringError;
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, Source, Visibility, Visible};

/// Bytes per read: few enough to stay in the CPU's cache between verifying and copying them.
const READ_BYTES: u64 = 256 << 10;

/// Estimates the size of `offsets` without reading, as if a segment's records had equal sizes.
pub(super) fn estimate_bytes(handle: &PartitionHandle, offsets: &Range<u64>) -> u64 {
    let reader = &handle.shared.reader;
    let manifest = reader.compacted.manifest();
    let compacted = manifest
        .iter()
        .flat_map(|it| &it.segments)
        .map(|it| (it.base_offset..it.end_offset, it.bytes));
    let log = reader.log.segments().into_iter().map(|it| (it.base_offset..it.end_offset, it.bytes));
    let shares = compacted.chain(log).filter_map(|(stored, bytes)| {
        let overlap = stored.end.min(offsets.end).checked_sub(stored.start.max(offsets.start))?;
        bytes.saturating_mul(overlap).checked_div(stored.end - stored.start)
    });
    shares.sum()
}

/// Returns when the batch at `offset` was appended. Blocks.
pub(super) fn append_time_ms(handle: &PartitionHandle, offset: u64) -> Option<i64> {
    Some(entry_at(handle, offset).ok()??.meta.append_time_ms)
}

/// Returns the batch or marker at `offset`, unless the stable part of the log ends before. Blocks.
pub(super) fn entry_at(
    handle: &PartitionHandle,
    offset: u64,
) -> Result<Option<StoredEntry>, BrokerError> {
    if offset >= handle.replica_view().stable_offset {
        return Ok(None);
    }
    Ok(read(handle, offset, 1)?.entries.into_iter().next())
}

/// Encodes about `bytes` of the records at the start of `offsets` as an object. Blocks.
pub(super) fn build_object(
    handle: &PartitionHandle,
    offsets: Range<u64>,
    bytes: u64,
    name: Name,
) -> Result<(ListedObject, Bytes), TieringError> {
    // Feature levels before 7 did not record that a topic had been compacted.
    // A pass that only erases trimmed records leaves the others whole.
    let compacted = &handle.shared.reader.compacted;
    let compacted_to = compacted.manifest().map_or(0, |it| it.cleaned_to);
    if offsets.start < compacted_to {
        return Err(TieringError::Blocked(format!(
            "the events before offset {compacted_to} were compacted and cannot be uploaded; trim \
             them, or turn remote.storage.enable off"
        )));
    }
    let capacity = estimate_bytes(handle, &offsets).min(bytes) + READ_BYTES;
    let mut builder = ObjectBuilder::with_capacity(capacity);
    let mut from = offsets.start;
    'object: while from < offsets.end {
        let Visible { entries, aborted, .. } = read(handle, from, READ_BYTES)?;
        if entries.is_empty() {
            break;
        }
        aborted.into_iter().for_each(|aborted| builder.add_aborted(aborted.into()));
        for entry in entries {
            // An erasure has dropped aborted batches, and an object's offsets are contiguous.
            if from < entry.base_offset.min(compacted.end_offset()) {
                let gap = gap_batch(from..entry.base_offset);
                let invalid =
                    |error| TieringError::Format(format!("the gap at offset {from}"), error);
                if !builder
                    .push(&gap, entry.meta.term, entry.meta.append_time_ms)
                    .map_err(invalid)?
                {
                    break 'object;
                }
            }
            let fits = builder.push(&entry.payload, entry.meta.term, entry.meta.append_time_ms);
            let invalid =
                |error| TieringError::Format(format!("the batch at offset {from}"), error);
            if !fits.map_err(invalid)? || builder.batch_bytes() >= bytes {
                break 'object;
            }
            from = entry.end_offset();
        }
    }
    let empty = || BrokerError::Internal(format!("offsets {offsets:?} have no batch to upload"));
    Ok(builder.finish(name).ok_or_else(empty)?)
}

/// Returns a batch without records that occupies `offsets`, which lie within one segment.
fn gap_batch(offsets: Range<u64>) -> Vec<u8> {
    let mut gap =
        batch::gap(u32::try_from(offsets.end - offsets.start).unwrap_or(u32::MAX)).to_vec();
    // The checksum does not cover the base offset.
    gap[..8].copy_from_slice(&offsets.start.to_be_bytes());
    gap
}

/// Reads batches and markers up to the stable offset, with their aborted transactions (TS3).
fn read(handle: &PartitionHandle, from: u64, bytes_max: u64) -> Result<Visible, BrokerError> {
    handle.read_visible(from, bytes_max, Source::Leader, Visibility::KafkaCommitted)
}
