//! Computes which records lie beyond proposed retention limits, without deleting anything.
//!
//! It follows the rules of [`super::deletion`], except that age is judged per record. A segment
//! is deleted only once its last record has expired, but a user must be warned about all of them.

use std::sync::atomic::Ordering;

use highwater_remote::format::ListedObject;
use highwater_storage::{LogReader, SegmentInfo, StorageError};

use super::deletion::{self, Demands, RetentionSegment};
use super::retention::EMPTY_SEGMENT_BYTES;
use super::retention::local_segments;
use crate::error::BrokerError;
use crate::replica::PartitionHandle;

impl PartitionHandle {
    /// Returns the first offset that was appended at or after `cutoff_ms` and fits in `bytes_max`,
    /// or that an open transaction needs. The result may lie outside the readable offsets. Reads
    /// from the disk. `objects` are those of a tiered partition's manifest.
    pub fn first_retained_offset(
        &self,
        now_ms: i64,
        cutoff_ms: Option<i64>,
        bytes_max: Option<u64>,
        objects: &[ListedObject],
    ) -> Result<u64, BrokerError> {
        let reader = &self.shared.reader;
        let log_start = self.log_start_offset();
        let manifest = reader.compacted.manifest();
        let compacted_to = manifest.as_ref().map_or(0, |manifest| manifest.end.first_index);
        let mut compacted = manifest.map(|manifest| manifest.segments).unwrap_or_default();
        compacted.retain(|segment| segment.end_offset > log_start);
        let mut log = reader.log.segments();
        log.retain(|segment| segment.end_index > compacted_to);

        let demands = Demands {
            high_watermark: self.high_watermark(),
            transactions: self.shared.transactions.lock().clone(),
            transaction_wait_ms: self.shared.transaction_wait_ms.load(Ordering::Relaxed),
            now_ms: Some(now_ms),
            // A queue or a mirror only postpones the deletion that the user must be warned about.
            ..Demands::default()
        };
        // The active segment can be deleted too: once it is rolled, its empty successor alone
        // satisfies a tiny limit.
        let successor =
            RetentionSegment { end_offset: u64::MAX, bytes: EMPTY_SEGMENT_BYTES, time_ms: None };
        let local = local_segments(reader, log_start, objects.last().map(|last| last.end_offset));
        let remote = objects.iter().map(RetentionSegment::from);
        let segments: Vec<_> = remote.chain(local).chain([successor]).collect();
        let by_size = deletion::deletable_to(&segments, bytes_max, |_| false, &demands);
        let Some(cutoff_ms) = cutoff_ms else { return Ok(by_size) };
        reader
            .compacted
            .load_append_times()
            .map_err(|error| BrokerError::Internal(error.to_string()))?;
        let mut by_age = 0;
        // The append times within an object are unknown, so it expires as a whole.
        let local_start = self.local_start_offset();
        for object in objects.iter().take_while(|object| object.base_offset < local_start) {
            if object.last_append_time_ms >= cutoff_ms {
                return Ok(by_size.max(by_age.min(demands.first_offset())));
            }
            by_age = object.end_offset;
        }
        for segment in &compacted {
            if reader
                .compacted
                .last_append_time_ms(segment)
                .is_none_or(|time_ms| time_ms >= cutoff_ms)
            {
                return Ok(by_size.max(by_age.min(demands.first_offset())));
            }
            by_age = segment.end_offset;
        }
        for segment in &log {
            if segment.last_append_time_ms >= cutoff_ms {
                let first = first_appended_since(&reader.log, segment, cutoff_ms);
                by_age = first.map_err(|error| BrokerError::Internal(error.to_string()))?;
                break;
            }
            by_age = segment.end_offset;
        }
        Ok(by_size.max(by_age.min(demands.first_offset())))
    }
}

impl PartitionHandle {
    /// Returns an offset from which no tombstone has expired.
    pub fn removed_tombstones_end(&self) -> u64 {
        let removed = *self.shared.removed_tombstones.lock();
        removed.end_at(self.shared.reader.compacted.end_offset())
    }

    /// Returns the first offset that was appended after `read_ms`, if that precedes `position`, which
    /// a reader had reached by then. The log has then lost events, as in a restore. Reads from the disk.
    pub fn rewritten_from(&self, position: u64, read_ms: i64) -> Result<Option<u64>, BrokerError> {
        let log = &self.shared.reader.log;
        let segments = log.segments();
        let first_later =
            match segments.iter().find(|segment| segment.last_append_time_ms > read_ms) {
                Some(segment) => first_appended_since(log, segment, read_ms + 1)
                    .map_err(|error| BrokerError::Internal(error.to_string()))?,
                None => segments.last().map_or(position, |active| active.end_offset),
            };
        Ok((first_later < position).then_some(first_later))
    }
}

/// Finds the offset of a segment's first entry appended at or after `cutoff_ms`. Append times never
/// decrease, which allows a binary search.
fn first_appended_since(
    log: &LogReader,
    segment: &SegmentInfo,
    cutoff_ms: i64,
) -> Result<u64, StorageError> {
    let (mut low, mut high) = (segment.first_index, segment.end_index);
    let mut offset = segment.base_offset;
    while low < high {
        let middle = low + (high - low) / 2;
        match log.entries_verified_if(middle, middle + 1, 0, |_| false)?.first() {
            Some(entry) if entry.meta.append_time_ms < cutoff_ms => {
                (low, offset) = (middle + 1, entry.end_offset());
            }
            _ => high = middle,
        }
    }
    Ok(offset)
}
