//! The result of scanning a segment: its frames and its sparse index (offset, index, time ->
//! position).

use bytes::Bytes;

use super::frame::{FrameHeader, SEGMENT_HEADER_BYTES};
use super::types::{Epoch, LogStart, SegmentInfo, StoredEntry};

/// A frame read from a segment.
#[derive(Debug)]
pub(super) struct ScannedFrame {
    pub(super) position: u64,
    pub(super) header: FrameHeader,
    pub(super) payload: Bytes,
}

impl ScannedFrame {
    pub(super) fn end_position(&self) -> u64 {
        self.position + self.header.frame_bytes()
    }

    pub(super) fn into_entry(self) -> StoredEntry {
        let FrameHeader { meta, base_offset, .. } = self.header;
        StoredEntry { meta, base_offset, payload: self.payload }
    }

    pub(super) fn payload_is_intact(&self) -> bool {
        self.header.payload_sum.matches(&self.payload)
    }
}

/// An entry of the sparse index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SparsePoint {
    pub(super) position: u64,
    pub(super) index: u64,
    pub(super) base_offset: u64,
    /// Greatest create time of all frames of the segment before this one.
    pub(super) max_timestamp_before_ms: i64,
}

/// The sparse index. Invariant: all fields ascend from point to point.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SparseIndex {
    pub(super) points: Vec<SparsePoint>,
}

impl SparseIndex {
    /// Adds `point` unless the last one is less than `interval` bytes away.
    pub(super) fn add_if_due(&mut self, interval: u32, position: u64, point: SparsePoint) {
        if position >= self.next_due(interval) {
            self.points.push(point);
        }
    }

    /// Returns the position from which the next point is due.
    pub(super) fn next_due(&self, interval: u32) -> u64 {
        self.points.last().map_or(0, |last| last.position.saturating_add(u64::from(interval)))
    }

    /// Forgets the points at or after `position`.
    pub(super) fn cut(&mut self, position: u64) {
        self.points.retain(|point| point.position < position);
    }

    /// Returns the file position from which to scan for entry `index`, or `None` to scan from the
    /// first frame.
    pub(super) fn before_index(&self, index: u64) -> Option<u64> {
        self.last_where(|point| point.index <= index)
    }

    /// Returns the file position from which to scan for the entry that holds `offset`.
    pub(super) fn before_offset(&self, offset: u64) -> Option<u64> {
        self.last_where(|point| point.base_offset <= offset)
    }

    /// Returns the file position from which to scan for the first entry with a create time of at
    /// least `timestamp_ms`.
    pub(super) fn before_time(&self, timestamp_ms: i64) -> Option<u64> {
        self.last_where(|point| point.max_timestamp_before_ms < timestamp_ms)
    }

    fn last_where(&self, predicate: impl Fn(&SparsePoint) -> bool) -> Option<u64> {
        let count = self.points.partition_point(predicate);
        self.points[..count].last().map(|point| point.position)
    }
}

/// The result of scanning a whole segment.
#[derive(Clone, Debug)]
pub(super) struct Scan {
    pub(super) info: SegmentInfo,
    pub(super) last_term: u64,
    pub(super) epochs: Vec<Epoch>,
    pub(super) points: SparseIndex,
    pub(super) frames: u64,
    /// The highest durable index recorded in these frames or implied by their index file, or 0.
    pub(super) recorded_durable_index: u64,
    /// Append time of the first record, if its frame was scanned.
    pub(super) first_append_time_ms: Option<i64>,
}

impl Scan {
    /// Returns the scan of an empty segment.
    pub(super) fn empty(start: LogStart) -> Self {
        Self {
            info: SegmentInfo {
                first_index: start.first_index,
                end_index: start.first_index,
                base_offset: start.next_offset,
                end_offset: start.next_offset,
                bytes: SEGMENT_HEADER_BYTES as u64,
                last_append_time_ms: i64::MIN,
                max_timestamp_ms: i64::MIN,
                start,
            },
            last_term: start.prev_term,
            epochs: Vec::new(),
            points: SparseIndex::default(),
            frames: 0,
            recorded_durable_index: 0,
            first_append_time_ms: None,
        }
    }

    /// Adds the next frame. Returns false, and changes nothing, if it does not continue the
    /// segment.
    pub(super) fn push(&mut self, frame: &ScannedFrame, interval: u32) -> bool {
        let meta = &frame.header.meta;
        let follows = meta.index == self.info.end_index
            && frame.header.base_offset == self.info.end_offset
            && meta.term >= self.last_term;
        let end_index = meta.index.checked_add(1);
        let end_offset = frame.header.base_offset.checked_add(u64::from(meta.offset_span));
        let (true, Some(end_index), Some(end_offset)) = (follows, end_index, end_offset) else {
            return false;
        };
        self.points.add_if_due(interval, frame.position, self.point(frame));
        if meta.term > self.last_term || self.epochs.is_empty() {
            self.epochs.push(Epoch {
                term: meta.term,
                first_index: meta.index,
                base_offset: frame.header.base_offset,
            });
        }
        self.last_term = meta.term;
        self.info.end_index = end_index;
        self.info.end_offset = end_offset;
        self.info.bytes = frame.end_position();
        self.info.last_append_time_ms = meta.append_time_ms;
        if meta.offset_span > 0 {
            self.first_append_time_ms.get_or_insert(meta.append_time_ms);
            self.info.max_timestamp_ms = self.info.max_timestamp_ms.max(meta.max_timestamp_ms);
        }
        self.frames += 1;
        self.recorded_durable_index = self.recorded_durable_index.max(frame.header.durable_index);
        true
    }

    fn point(&self, frame: &ScannedFrame) -> SparsePoint {
        SparsePoint {
            position: frame.position,
            index: frame.header.meta.index,
            base_offset: frame.header.base_offset,
            max_timestamp_before_ms: self.info.max_timestamp_ms,
        }
    }
}
