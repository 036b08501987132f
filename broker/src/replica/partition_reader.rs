//! Reads a partition's records from the compacted part and the log that follows it. The boundary
//! between the two can advance during a read.

use highwater_storage::{CompactedReader, LogReader, StorageError, StoredEntry};

/// Maximum attempts of a read whose entries keep moving to the compacted part.
const ATTEMPTS_MAX: usize = 10;

/// Reads a partition. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct PartitionReader {
    pub(crate) log: LogReader,
    pub(crate) compacted: CompactedReader,
}

/// The result of a read.
#[derive(Debug, PartialEq, Eq)]
pub struct Stored {
    /// Whole stored batches, in order. Compaction leaves gaps between them.
    pub entries: Vec<StoredEntry>,
    /// The offset at which to continue, after the last batch. If there are no batches, it is the
    /// requested offset or, if that lies in a gap, the end of the gap.
    pub next_offset: u64,
}

impl PartitionReader {
    /// Reads batches from offset `from` (or after the gap that contains it) that end at or before
    /// `to`. Returns at most `bytes_max` bytes, but at least one batch if there is any.
    pub(crate) fn read_offsets(
        &self,
        from: u64,
        to: u64,
        bytes_max: u64,
    ) -> Result<Stored, StorageError> {
        let mut attempts = 0;
        loop {
            let end = self.compacted.end_offset();
            if from < end {
                let entries = self.compacted.read_offsets(from, to, bytes_max)?;
                if !entries.is_empty() {
                    return Ok(stored(entries, from));
                }
                if end > to {
                    return Ok(Stored { entries, next_offset: from });
                }
            }
            attempts += 1;
            match self.log.read_offsets(from.max(end), to, bytes_max) {
                Ok(entries) => return Ok(stored(entries, from.max(end))),
                // A compaction moved the boundary in the meantime.
                Err(StorageError::Compacted { .. })
                    if attempts < ATTEMPTS_MAX && self.compacted.end_offset() > end => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the first batch whose maximum timestamp is at least `timestamp_ms`, and that ends
    /// after `from` and at or before `to`.
    pub(crate) fn entry_at_time(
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

fn stored(entries: Vec<StoredEntry>, from: u64) -> Stored {
    let next_offset = entries.last().map_or(from, StoredEntry::end_offset);
    Stored { entries, next_offset }
}
