//! Counts the readable records in a range of a local partition from batch headers, with a bounded
//! number of reads. Only a compacted batch at the edge of a range is decoded.
//!
//! Remote offsets count as records. The exception is a small range that may have markers or a
//! mirror's gaps: otherwise a reader that has finished an idle partition would seem to lag forever.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use highwater_wire::batch::BatchHeader;

use crate::budget::BatchKey;
use crate::env::{Clock, Tasks};
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, Source, Visibility, Visible};
use crate::service::run_blocking;

/// The size of one read.
const READ_BYTES: u64 = 1 << 20;
/// A range up to this size is scanned even without transactions, for gaps from a restore.
const SMALL_RANGE_OFFSETS: u64 = 1_000;
/// Maximum reads to find the last record of a range.
pub(in crate::service) const END_READS_MAX: u32 = 256;
/// Maximum deferred batches per count.
const DEFERRED_MAX: usize = 4;
/// How long a request waits for deferred batches.
const DEFERRED_WAIT_MAX: Duration = Duration::from_millis(700);
/// All counts together get one topic's share of the decompression slots.
const SLOT_OWNER: &str = "";

/// Reads may wait for the disk. When they are used up, every remaining offset counts as a record.
pub(in crate::service) struct RecordCounter<'a> {
    pub(in crate::service) handle: &'a PartitionHandle,
    pub(in crate::service) visibility: Visibility,
    pub(in crate::service) reads_left: u32,
    /// Collects the batches that could not be decoded without waiting, and whose counts are upper
    /// bounds. If it is `None`, no batch is decoded.
    pub(in crate::service) deferred: Option<&'a mut Vec<DeferredBatch>>,
}

/// A batch that cannot be counted without waiting.
pub(in crate::service) enum DeferredBatch {
    /// It needs a decompression slot.
    Compressed { handle: PartitionHandle, key: BatchKey, batch: Bytes },
    /// It needs a download.
    Remote { handle: PartitionHandle, offset: u64 },
}

impl DeferredBatch {
    /// Loads the batch into a cache of the node, where the next count finds it.
    async fn load(self, tasks: &Tasks) -> Result<(), BrokerError> {
        match self {
            Self::Compressed { handle, key, batch } => {
                handle.decompressor().parts(tasks, SLOT_OWNER, key, batch).await.map(drop)
            }
            Self::Remote { handle, offset } => handle.download(offset).await,
        }
    }
}

/// Runs `count` on a blocking thread, and again once the batches that it has deferred are loaded.
pub(in crate::service) async fn count_with_deferred<T: Send + 'static>(
    tasks: &Tasks,
    clock: &dyn Clock,
    count: impl FnOnce() -> Result<(T, Vec<DeferredBatch>), BrokerError> + Clone + Send + 'static,
) -> Result<T, BrokerError> {
    const WHAT: &str = "counting events";
    let (mut counted, mut deferred) = run_blocking(tasks, WHAT, count.clone()).await?;
    let deadline = clock.monotonic() + DEFERRED_WAIT_MAX;
    while !deferred.is_empty() {
        let loads = try_join_all(deferred.into_iter().map(|batch| batch.load(tasks)));
        let left = deadline.saturating_sub(clock.monotonic());
        if left.is_zero() || !matches!(tokio::time::timeout(left, loads).await, Ok(Ok(_))) {
            break;
        }
        (counted, deferred) = run_blocking(tasks, WHAT, count.clone()).await?;
        // A range may continue in another object. Decompression gets only one round.
        deferred.retain(|batch| matches!(batch, DeferredBatch::Remote { .. }));
    }
    Ok(counted)
}

/// The records at the start of a range.
struct Scanned {
    records: u64,
    /// The offset after the last of them.
    records_end: Option<u64>,
    /// Whether that is only the end of a compacted batch, which may have lost its last records.
    is_end_estimated: bool,
    /// The start of the range, or of a batch without records that reaches into it.
    start: u64,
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
            if self.handle.replica_view().is_remote(end.saturating_sub(window).max(range.start)) {
                window = window.min(SMALL_RANGE_OFFSETS);
            }
            let start = end.saturating_sub(window).max(range.start);
            let scanned = self.scan(start..end)?;
            if scanned.next_offset < end {
                return Ok(end);
            }
            (end, window) = match scanned.records_end {
                Some(batch_end) if scanned.is_end_estimated => (batch_end, 1),
                Some(records_end) => return Ok(records_end),
                None if scanned.start < start => (scanned.start, 1),
                None => (start, window.saturating_mul(2)),
            };
        }
        Ok(range.start)
    }

    /// Counts the records in `range`.
    pub(in crate::service) fn count(&mut self, range: Range<u64>) -> Result<u64, BrokerError> {
        let scan_end = match range.end.saturating_sub(range.start) <= SMALL_RANGE_OFFSETS {
            true => range.end,
            false => self
                .handle
                .markers_end_offset()
                .max(self.handle.replica_view().mirrored_end_offset)
                .max(self.handle.compacted_end_offset())
                .min(range.end),
        };
        let scanned = self.scan(range.start..scan_end)?;
        Ok(scanned.records + range.end.saturating_sub(scanned.next_offset))
    }

    fn scan(&mut self, range: Range<u64>) -> Result<Scanned, BrokerError> {
        let mut scanned = Scanned {
            records: 0,
            records_end: None,
            is_end_estimated: false,
            start: range.start,
            next_offset: range.start,
        };
        while scanned.next_offset < range.end && self.reads_left > 0 {
            self.reads_left -= 1;
            let from = scanned.next_offset;
            let Some(read) = self.read(from..range.end)? else {
                let end = self.handle.replica_view().remote_offsets().end.clamp(from, range.end);
                scanned.records += end - from;
                (scanned.records_end, scanned.next_offset) = (Some(end), end);
                scanned.is_end_estimated = false;
                continue;
            };
            for entry in read.entries.iter().take_while(|entry| entry.base_offset < range.end) {
                let offsets = entry.base_offset.max(from)..entry.end_offset().min(range.end);
                let header = BatchHeader::read(&entry.payload)?;
                let in_batch = u64::from(header.record_count.unsigned_abs());
                if in_batch == 0 {
                    scanned.start = scanned.start.min(entry.base_offset);
                }
                let has_gaps = in_batch < entry.end_offset() - entry.base_offset;
                let is_at_edge = entry.base_offset < from || entry.end_offset() >= range.end;
                let decoded = match has_gaps && is_at_edge && in_batch > 0 {
                    true => self.decode(&header, &entry.payload, &offsets)?,
                    false => None,
                };
                let records_max = offsets.end.saturating_sub(offsets.start).min(in_batch);
                let (records, end) = decoded.unwrap_or((records_max, offsets.end));
                if records > 0 {
                    scanned.records += records;
                    scanned.records_end = Some(end);
                    scanned.is_end_estimated = has_gaps && !is_at_edge;
                }
            }
            if read.next_offset <= from {
                break;
            }
            scanned.next_offset = read.next_offset.min(range.end);
        }
        Ok(scanned)
    }

    /// Reads the start of `range`. Returns `None` for remote offsets that are not examined.
    fn read(&mut self, range: Range<u64>) -> Result<Option<Visible>, BrokerError> {
        let (from, offsets, view) =
            (range.start, range.end - range.start, self.handle.replica_view());
        let gaps_end = view.markers_end_offset.max(view.mirrored_end_offset);
        if view.is_remote(from) && (offsets > SMALL_RANGE_OFFSETS || from >= gaps_end) {
            return Ok(None);
        }
        let bytes_max = if offsets == 1 { 1 } else { READ_BYTES };
        match self.handle.read_visible(from, bytes_max, Source::Replica, self.visibility) {
            Err(BrokerError::NotCached { offset }) => {
                if let Some(deferred) = self.deferred.as_mut().filter(|it| it.len() < DEFERRED_MAX)
                {
                    deferred.push(DeferredBatch::Remote { handle: self.handle.clone(), offset });
                }
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    /// Returns the number of a batch's records in `offsets` and the offset after the last of them,
    /// or `None` if the batch cannot be decoded now.
    fn decode(
        &mut self,
        header: &BatchHeader,
        batch: &Bytes,
        offsets: &Range<u64>,
    ) -> Result<Option<(u64, u64)>, BrokerError> {
        let Some(deferred) = &mut self.deferred else { return Ok(None) };
        let key = BatchKey::new(self.handle.group(), header);
        let Some(parts) = self.handle.decompressor().try_parts(SLOT_OWNER, key, batch)? else {
            let is_same = |it: &DeferredBatch| match it {
                DeferredBatch::Compressed { key: other, .. } => *other == key,
                DeferredBatch::Remote { .. } => false,
            };
            if deferred.len() < DEFERRED_MAX && !deferred.iter().any(is_same) {
                deferred.push(DeferredBatch::Compressed {
                    handle: self.handle.clone(),
                    key,
                    batch: batch.clone(),
                });
            }
            return Ok(None);
        };
        let (mut records, mut end) = (0, offsets.start);
        for part in parts.iter().filter(|it| it.last_offset().cast_unsigned() >= offsets.start) {
            for record in part.records()? {
                match record?.offset.cast_unsigned() {
                    offset if offset >= offsets.end => return Ok(Some((records, end))),
                    offset if offset >= offsets.start => (records, end) = (records + 1, offset + 1),
                    _ => {}
                }
            }
        }
        Ok(Some((records, end)))
    }
}
