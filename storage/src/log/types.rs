//! The log's plain data types: entries, positions and reports.

use std::path::Path;

use bytes::Bytes;

use super::frame::SegmentHeader;
use crate::error::StorageError;

/// An entry's metadata, excluding its base offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryMeta {
    /// The log index. Indexes are consecutive, starting at `LogStart::first_index`.
    pub index: u64,
    /// The leader epoch it was written in. Never decreases along the log.
    pub term: u64,
    /// The entry's type, as defined by the caller.
    pub kind: u8,
    /// How many offsets the entry occupies; 0 for internal entries.
    pub offset_span: u32,
    /// The time at which the leader appended it, in Unix milliseconds.
    pub append_time_ms: i64,
    /// The latest create time of its records, in Unix milliseconds. Ignored if the span is 0.
    pub max_timestamp_ms: i64,
}

/// An entry as read back; the payload points into the segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredEntry {
    /// The metadata that it was appended with.
    pub meta: EntryMeta,
    /// Its first offset.
    pub base_offset: u64,
    /// The payload, exactly as it was appended.
    pub payload: Bytes,
}

impl StoredEntry {
    /// Returns the exclusive end offset: `base_offset + offset_span`.
    pub fn end_offset(&self) -> u64 {
        self.base_offset.saturating_add(u64::from(self.meta.offset_span))
    }
}

/// A position between two log entries, such as the start of a log or segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogStart {
    /// Index of the first entry, at least 1.
    pub first_index: u64,
    /// Term of the entry `first_index - 1`.
    pub prev_term: u64,
    /// Base offset of the first entry.
    pub next_offset: u64,
}

/// A log's last durable entry and its segment, recorded outside the log.
///
/// It lets a replica detect the loss of entries that it has acknowledged. Later positions compare
/// greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DurablePosition {
    /// The sequence of the segment.
    pub sequence: u64,
    /// The entry's index.
    pub index: u64,
}

impl DurablePosition {
    /// The position of a log that may have been durable up to any entry. No log reaches it, so
    /// every release treats the log as one that has lost its tail.
    pub(crate) const UNKNOWN: Self = Self { sequence: 1 << 62, index: 1 << 62 };
}

/// External evidence of how far a log had been durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DurableFloor {
    /// A committed index, which is never truncated; 0 if none is known.
    pub committed: u64,
    /// The last recorded durable position. A deliberate truncation may have invalidated it since.
    pub promised: Option<DurablePosition>,
}

impl From<u64> for DurableFloor {
    fn from(committed: u64) -> Self {
        Self { committed, promised: None }
    }
}

impl DurableFloor {
    /// Returns the last index that a log with these segments must contain. `promised` is ignored if
    /// a later segment shows a reset, or a truncation at or before it.
    pub(super) fn required_last_index(
        &self,
        dir: &Path,
        segments: impl Iterator<Item = SegmentHeader>,
    ) -> Result<u64, StorageError> {
        let Some(promised) = self.promised else { return Ok(self.committed) };
        if promised == DurablePosition::UNKNOWN {
            let detail = "it may lack acknowledged events, because the node started without its files, without a journal (appends-*.journal, hard-state-*.journal), or with an old copy of a journal or of its data directory. Put back files that were moved away, and restart the node. Otherwise, unless the other nodes rebuild it, run 'broker-cli cluster recover --all'";
            return Err(StorageError::corrupt(dir, 0, detail));
        }
        let (mut newest, mut is_invalidated) = (0, false);
        for header in segments {
            newest = newest.max(header.sequence);
            is_invalidated |= header.sequence > promised.sequence
                && (header.resets || header.start.first_index <= promised.index);
        }
        if newest < promised.sequence {
            let detail = "the segment with the last durable entry is missing";
            return Err(StorageError::corrupt(dir, promised.index, detail));
        }
        Ok(if is_invalidated { self.committed } else { self.committed.max(promised.index) })
    }
}

/// A leader epoch and where it begins in this log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epoch {
    /// The term.
    pub term: u64,
    /// The index of its first retained entry.
    pub first_index: u64,
    /// That entry's base offset.
    pub base_offset: u64,
}

/// The outcome of opening a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The first index that was truncated as a torn tail, if any.
    pub cut_from: Option<u64>,
    /// Number of missing or invalid index files that were rebuilt.
    pub index_files_rebuilt: u64,
    /// Number of frames scanned.
    pub frames_checked: u64,
}

/// A segment's index range, offset range, size and timestamps. Ranges are half-open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    /// The index of its first entry.
    pub first_index: u64,
    /// The index after its last entry.
    pub end_index: u64,
    /// Offset of its first entry.
    pub base_offset: u64,
    /// The offset after its last entry.
    pub end_offset: u64,
    /// Bytes in use, headers included.
    pub bytes: u64,
    /// Append time of its last entry; `i64::MIN` if it has none.
    pub last_append_time_ms: i64,
    /// The latest create time of its records; `i64::MIN` if no entry occupies offsets.
    pub max_timestamp_ms: i64,
    /// The value of `Log::start` once this is the first segment.
    pub start: LogStart,
}
