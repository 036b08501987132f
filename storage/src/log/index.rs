//! The index file, which stores a sealed segment's sparse index.
//!
//! It is derived state, rebuilt from the frames if it is missing, damaged or stale. It is written
//! only once the segment is fully durable, so recovery treats its existence as proof of durability.

use std::path::Path;

use super::frame::SegmentHeader;
use super::scan::{Scan, SparsePoint};
use super::types::Epoch;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::small_file::{read_rebuildable_file, write_small_file_unsynced};

pub(super) const MAGIC: [u8; 8] = *b"HWINDEX\0";
pub(super) const VERSION: u32 = 1;
const WORDS_FIXED: usize = 11;

/// Writes the index file of a sealed and durable segment. It need not be durable itself.
pub(super) fn write(
    disk: &dyn Disk,
    path: &Path,
    header: &SegmentHeader,
    scan: &Scan,
) -> Result<(), StorageError> {
    let mut words = Vec::new();
    encode_scan(&mut words, header, scan, scan.points.points.len());
    for point in &scan.points.points {
        let before = point.max_timestamp_before_ms.cast_unsigned();
        words.extend([point.position, point.index, point.base_offset, before]);
    }
    write_small_file_unsynced(disk, path, MAGIC, VERSION, &words_to_bytes(&words))
}

/// Reads a segment's index file. Returns `None` if it is missing, damaged or for another segment.
pub(super) fn read(
    disk: &dyn Disk,
    path: &Path,
    header: &SegmentHeader,
) -> Result<Option<Scan>, StorageError> {
    Ok(read_rebuildable_file(disk, path, MAGIC, VERSION)?.and_then(|body| decode(&body, header)))
}

fn decode(body: &[u8], header: &SegmentHeader) -> Option<Scan> {
    let words = bytes_to_words(body);
    let mut rest = &words[..];
    let (mut scan, point_count) = decode_scan(&mut rest, header)?;
    if rest.len() as u64 != point_count.checked_mul(4)? {
        return None;
    }
    scan.points.points = rest
        .as_chunks()
        .0
        .iter()
        .map(|&[position, index, base_offset, max_timestamp_before_ms]| SparsePoint {
            position,
            index,
            base_offset,
            max_timestamp_before_ms: max_timestamp_before_ms.cast_signed(),
        })
        .collect();
    // Validate the positions despite the checksum, so that they cannot misdirect a read.
    let last_position = scan.points.points.last().map_or(0, |point| point.position);
    let is_sorted = scan.points.points.is_sorted_by(|a, b| a.position < b.position);
    (is_sorted && last_position < scan.info.bytes).then_some(scan)
}

/// Encodes a scan. Of the sparse index, only the number of points is included.
pub(super) fn encode_scan(
    words: &mut Vec<u64>,
    header: &SegmentHeader,
    scan: &Scan,
    point_count: usize,
) {
    let info = &scan.info;
    let fixed: [u64; WORDS_FIXED] = [
        header.identity(),
        header.sequence,
        info.first_index,
        info.end_index,
        info.end_offset,
        info.bytes,
        info.last_append_time_ms.cast_unsigned(),
        info.max_timestamp_ms.cast_unsigned(),
        scan.last_term,
        scan.epochs.len() as u64,
        point_count as u64,
    ];
    words.extend(fixed);
    for epoch in &scan.epochs {
        words.extend([epoch.term, epoch.first_index, epoch.base_offset]);
    }
}

/// Decodes and consumes one encoded scan, and returns it with its number of points. Returns `None`
/// if it is for another segment.
pub(super) fn decode_scan(words: &mut &[u64], header: &SegmentHeader) -> Option<(Scan, u64)> {
    let (fixed, rest) = words.split_first_chunk::<WORDS_FIXED>()?;
    let matches_header = fixed[0] == header.identity()
        && fixed[1] == header.sequence
        && fixed[2] == header.start.first_index;
    let epoch_words = usize::try_from(fixed[9].checked_mul(3)?).ok()?;
    let (epochs, rest) = rest.split_at_checked(epoch_words)?;
    *words = rest;
    let mut scan = Scan::empty(header.start);
    scan.info.end_index = fixed[3];
    scan.info.end_offset = fixed[4];
    scan.info.bytes = fixed[5];
    scan.info.last_append_time_ms = fixed[6].cast_signed();
    scan.info.max_timestamp_ms = fixed[7].cast_signed();
    scan.last_term = fixed[8];
    // The file is written only once the whole segment is durable.
    scan.recorded_durable_index = scan.info.end_index.saturating_sub(1);
    scan.epochs = epochs
        .as_chunks()
        .0
        .iter()
        .map(|&[term, first_index, base_offset]| Epoch { term, first_index, base_offset })
        .collect();
    matches_header.then_some((scan, fixed[10]))
}

/// Encodes words as little-endian bytes.
pub(super) fn words_to_bytes(words: &[u64]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_le_bytes()).collect()
}

/// Decodes little-endian words.
pub(super) fn bytes_to_words(body: &[u8]) -> Vec<u64> {
    body.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect()
}
