//! Counts the readable records in a range of a local partition from batch headers, with a bounded
//! number of reads.

use std::ops::Range;

use highwater_proto::batch::BatchHeader;

use crate::error::BrokerError;
use crate::replica::{PartitionHandle, Source, Visibility};

/// The size of one read.
const READ_BYTES: u64 = 1 << 20;
/// A range up to this size is scanned even without transactions, for gaps from a restore or
/// compaction.
const SMALL_RANGE_OFFSETS: u64 = 1_000;
/// Maximum reads to find the last record of a range.
pub(in crate::service) const END_READS_MAX: u32 = 256;

/// Reads may wait for the disk. When they are used up, every remaining offset counts as a record.
pub(in crate::service) struct RecordCounter<'a> {
    pub(in crate::service) handle: &'a PartitionHandle,
    pub(in crate::service) visibility: Visibility,
    pub(in crate::service) reads_left: u32,
}

/// The records at the start of a range.
struct Scanned {
    records: u64,
    /// The offset after the last of them.
    records_end: Option<u64>,
    /// The first offset that was not examined.
    next_offset: u64,
}

impl RecordCounter<'_> {
    /// Returns the offset after the last record in `range`, or its start if it has none.
    pub(in crate::service) fn records_end(
        &mut self,
        range: Range<u64>,
    ) -> Result<u64, BrokerError> {
        // A log can only be read forward, so step back in windows of doubling size.
        let (mut end, mut window) = (range.end, 1_u64);
        while end > range.start {
            let start = end.saturating_sub(window).max(range.start);
            let scanned = self.scan(start..end)?;
            if scanned.next_offset < end {
                return Ok(end);
            }
            if let Some(records_end) = scanned.records_end {
                return Ok(records_end);
            }
            (end, window) = (start, window.saturating_mul(2));
        }
        Ok(range.start)
    }

    /// Counts the records in `range`.
    pub(in crate::service) fn count(&mut self, range: Range<u64>) -> Result<u64, BrokerError> {
        let scan_end = match range.end.saturating_sub(range.start) <= SMALL_RANGE_OFFSETS {
            true => range.end,
            false => self.handle.markers_end_offset().min(range.end),
        };
        let scanned = self.scan(range.start..scan_end)?;
        Ok(scanned.records + range.end.saturating_sub(scanned.next_offset))
    }

    fn scan(&mut self, range: Range<u64>) -> Result<Scanned, BrokerError> {
        let mut scanned = Scanned { records: 0, records_end: None, next_offset: range.start };
        while scanned.next_offset < range.end && self.reads_left > 0 {
            self.reads_left -= 1;
            let from = scanned.next_offset;
            let bytes_max = if range.end - from == 1 { 1 } else { READ_BYTES };
            let read =
                self.handle.read_visible(from, bytes_max, Source::Replica, self.visibility)?;
            for entry in read.entries.iter().take_while(|entry| entry.base_offset < range.end) {
                let end = entry.end_offset().min(range.end);
                let offsets = end.saturating_sub(entry.base_offset.max(from));
                let in_batch = BatchHeader::read(&entry.payload)?.record_count.unsigned_abs();
                if in_batch > 0 {
                    scanned.records += offsets.min(in_batch.into());
                    scanned.records_end = Some(end);
                }
            }
            if read.next_offset <= from {
                break;
            }
            scanned.next_offset = read.next_offset.min(range.end);
        }
        Ok(scanned)
    }
}
