//! Reads the entries of a compaction pass, and passes those that remain to its writer.

use std::ops::Range;

use highwater_storage::{CompactedSegment, CompactedWriter, StorageError, StoredEntry};
use highwater_wire::batch::{BatchHeader, Compression};

use super::cleaner::Cleaner;
use super::pass::{PassError, PassStats};
use crate::replica::core::ReplicaView;
use crate::replica::partition_reader::PartitionReader;

/// Bytes per read.
pub(super) const STEP_BYTES: u64 = 1 << 20;

/// Fills the writer of one pass.
pub(super) struct Copier<'a> {
    pub(super) reader: &'a PartitionReader,
    pub(super) view: &'a ReplicaView,
    /// The compacted segments that are kept unless the pass changes one of their entries, in order.
    pub(super) large: Vec<CompactedSegment>,
    pub(super) throttle: &'a mut dyn FnMut() -> Result<(), PassError>,
    pub(super) report: &'a mut PassStats,
}

impl Copier<'_> {
    /// Adds what remains of `offsets` to `writer`.
    pub(super) fn copy(
        &mut self,
        offsets: Range<u64>,
        writer: &mut CompactedWriter,
        cleaner: &mut Cleaner<'_>,
    ) -> Result<(), PassError> {
        let first = self.large.partition_point(|segment| segment.base_offset < offsets.start);
        let end = self.large.partition_point(|segment| segment.end_offset <= offsets.end);
        let mut from = offsets.start;
        for at in first..end {
            let segment = self.large[at];
            self.rewrite(from..segment.base_offset, writer, cleaner)?;
            from = segment.base_offset;
            if self.pass_unchanged(&segment, cleaner)? {
                writer.keep(segment)?;
                from = segment.end_offset;
            }
        }
        self.rewrite(from..offsets.end, writer, cleaner)
    }

    /// Advances `cleaner` past a segment if it changes none of its entries, and returns whether it did.
    fn pass_unchanged(
        &mut self,
        segment: &CompactedSegment,
        cleaner: &mut Cleaner<'_>,
    ) -> Result<bool, PassError> {
        let mut trial = cleaner.clone();
        let offsets = segment.base_offset..segment.end_offset;
        let is_unchanged =
            for_each_entry(self.reader, self.view, offsets, self.throttle, |entry| {
                let payload = entry.payload.clone();
                self.report.bytes_read += payload.len() as u64;
                Ok(trial.clean(entry, &mut 0)?.is_some_and(|kept| kept.payload == payload))
            })?;
        if is_unchanged {
            *cleaner = trial;
        }
        Ok(is_unchanged)
    }

    fn rewrite(
        &mut self,
        offsets: Range<u64>,
        writer: &mut CompactedWriter,
        cleaner: &mut Cleaner<'_>,
    ) -> Result<(), PassError> {
        for_each_entry(self.reader, self.view, offsets, self.throttle, |entry| {
            self.report.bytes_read += entry.payload.len() as u64;
            if let Some(entry) = cleaner.clean(entry, &mut self.report.records_dropped)? {
                self.report.bytes_written += entry.payload.len() as u64;
                writer.append(&entry)?;
            }
            Ok(true)
        })
        .map(drop)
    }
}

/// Passes the entries in `offsets`, except aborted batches, to `process` until it returns false.
/// Returns whether it has passed all.
pub(super) fn for_each_entry(
    reader: &PartitionReader,
    view: &ReplicaView,
    mut offsets: Range<u64>,
    throttle: &mut dyn FnMut() -> Result<(), PassError>,
    mut process: impl FnMut(StoredEntry) -> Result<bool, PassError>,
) -> Result<bool, PassError> {
    while !offsets.is_empty() {
        let stored = reader.read_for_compaction(offsets.clone(), STEP_BYTES, view)?;
        if stored.next_offset == offsets.start {
            return Err(log_replaced(reader));
        }
        for entry in stored.entries {
            throttle_if_compressed(&entry, throttle)?;
            if !process(entry)? {
                return Ok(false);
            }
        }
        offsets.start = stored.next_offset;
        throttle()?;
    }
    Ok(true)
}

/// Throttles after every compressed batch, because one read of them can expand to gigabytes.
pub(super) fn throttle_if_compressed(
    entry: &StoredEntry,
    throttle: &mut dyn FnMut() -> Result<(), PassError>,
) -> Result<(), PassError> {
    match BatchHeader::read(&entry.payload).and_then(|header| header.compression()) {
        Ok(Compression::None) => Ok(()),
        _ => throttle(),
    }
}

/// Returns the error for a log that was replaced during the pass.
pub(super) fn log_replaced(reader: &PartitionReader) -> PassError {
    StorageError::Compacted { first_index: reader.log.first_index() }.into()
}
