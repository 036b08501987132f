//! Reads a partition's records from the compacted part and the log that follows it. The boundary
//! between the two can advance during a read.

use std::ops::Range;
use std::sync::Arc;

use highwater_storage::{CompactedReader, LogReader, StorageError, StoredEntry};

use super::core::ReplicaView;
use super::state::aborted_index::AbortedIndex;
use super::state::marker_entry::is_marker;
use super::state::visibility::{Visibility, Visible, remove_aborted};

/// Maximum attempts of a read whose entries keep moving to the compacted part.
const ATTEMPTS_MAX: usize = 10;
/// Bytes per read with which a lookup by time passes over aborted batches.
const SKIP_BYTES: u64 = 64 << 10;

/// Reads a partition. Cheap to clone.
#[derive(Clone, Debug)]
pub struct PartitionReader {
    pub log: LogReader,
    pub compacted: CompactedReader,
    pub aborted: Arc<AbortedIndex>,
}

/// The result of a read.
#[derive(Debug, PartialEq, Eq)]
pub struct Stored {
    /// Whole stored batches, in order. Compaction and transactions leave gaps between them.
    pub entries: Vec<StoredEntry>,
    /// The offset at which to continue, after the last batch. It passes gaps, so it can advance
    /// even if there are no batches.
    pub next_offset: u64,
}

impl PartitionReader {
    /// Reads what a reader with `visibility` sees of `view`, from offset `from` or after the gap
    /// that contains it. Reads at most `bytes_max` stored bytes, but at least one entry if there is
    /// any. Every reader of records goes through this filter.
    pub(crate) fn read_offsets(
        &self,
        from: u64,
        bytes_max: u64,
        visibility: Visibility,
        view: &ReplicaView,
    ) -> Result<Visible, StorageError> {
        let offsets = from..visibility.end_offset(view);
        let mut read = self.read_unfiltered(offsets, bytes_max, visibility.is_committed(), view)?;
        visibility.filter(&mut read);
        Ok(read)
    }

    /// Reads the entries that compaction may keep: all but aborted batches, with markers as they
    /// are stored. `offsets` must end at or before the stable offset.
    pub(super) fn read_for_compaction(
        &self,
        offsets: Range<u64>,
        bytes_max: u64,
        view: &ReplicaView,
    ) -> Result<Stored, StorageError> {
        let Visible { mut entries, next_offset, aborted, .. } =
            self.read_unfiltered(offsets, bytes_max, true, view)?;
        remove_aborted(&mut entries, aborted);
        Ok(Stored { entries, next_offset })
    }

    /// Reads the stored entries that end within `offsets`, which must end between two entries.
    fn read_unfiltered(
        &self,
        offsets: Range<u64>,
        bytes_max: u64,
        lists_aborted: bool,
        view: &ReplicaView,
    ) -> Result<Visible, StorageError> {
        let Range { start: from, end: to } = offsets;
        let ReplicaView { high_watermark, stable_offset, .. } = *view;
        let read = |entries: Vec<StoredEntry>, next_offset, aborted| {
            Ok(Visible { entries, next_offset, aborted, high_watermark, stable_offset })
        };
        if from >= to {
            return read(Vec::new(), from, Vec::new());
        }
        let mut attempts = 0;
        loop {
            let end = self.compacted.end_offset();
            if from < end {
                let entries = self.compacted.read_offsets(from, to, bytes_max)?;
                if !entries.is_empty() || end >= to {
                    let next_offset = entries.last().map_or(to, StoredEntry::end_offset);
                    return read(entries, next_offset, Vec::new());
                }
            }
            attempts += 1;
            let from = from.max(end);
            let outcome = self.log.read_offsets(from, to, bytes_max).and_then(|entries| {
                let next_offset = entries.last().map_or(from, StoredEntry::end_offset);
                let offsets = entries.first().map_or(from, |it| it.base_offset)..next_offset;
                let aborted = match lists_aborted && view.aborted.overlaps(&offsets) {
                    true => {
                        self.aborted.overlapping(offsets, view.aborted, view.committed_index)?
                    }
                    false => Vec::new(),
                };
                read(entries, next_offset, aborted)
            });
            match outcome {
                // A compaction moved the boundary in the meantime.
                Err(StorageError::Compacted { .. })
                    if attempts < ATTEMPTS_MAX && self.compacted.end_offset() > end => {}
                outcome => return outcome,
            }
        }
    }

    /// Returns the first batch of records whose maximum timestamp is at least `timestamp_ms`, that
    /// ends after `from`, and that a reader with `visibility` gets.
    pub(crate) fn batch_at_time(
        &self,
        timestamp_ms: i64,
        mut from: u64,
        visibility: Visibility,
        view: &ReplicaView,
    ) -> Result<Option<StoredEntry>, StorageError> {
        let to = visibility.end_offset(view);
        while let Some(entry) = self.entry_at_time(timestamp_ms, from, to)? {
            from = entry.end_offset();
            if is_marker(&entry.meta) {
                continue;
            }
            let offsets = entry.base_offset..from;
            if visibility != Visibility::Committed || !view.aborted.overlaps(&offsets) {
                return Ok(Some(entry));
            }
            let read = self.read_offsets(offsets.start, SKIP_BYTES, visibility, view)?;
            match read.entries.first().map(|visible| visible.base_offset) {
                Some(visible) if visible == offsets.start => return Ok(Some(entry)),
                visible => from = from.max(visible.unwrap_or(read.next_offset)),
            }
        }
        Ok(None)
    }

    /// Returns the first entry whose maximum timestamp is at least `timestamp_ms`, and that ends
    /// after `from` and at or before `to`.
    pub(super) fn entry_at_time(
        &self,
        timestamp_ms: i64,
        from: u64,
        to: u64,
    ) -> Result<Option<StoredEntry>, StorageError> {
        let mut attempts = 0;
        loop {
            let end = self.compacted.end_offset();
            if let Some(entry) = self.compacted.entry_at_time_from(timestamp_ms, from)? {
                return Ok((entry.end_offset() <= to).then_some(entry));
            }
            attempts += 1;
            let outcome = self.log.entry_at_time_from(timestamp_ms, from, to);
            // Retry if a compaction moved the boundary, because both lookups may have missed the
            // moved entries.
            if self.compacted.end_offset() == end || attempts == ATTEMPTS_MAX {
                return outcome;
            }
        }
    }

    /// Bytes on disk.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.log.size_bytes() + self.compacted.size_bytes()
    }
}
