//! Compacts one batch: drops the records that the caller rejects, and sets the delete horizon after
//! which its tombstones may be removed.
//!
//! A rebuilt batch keeps its base offset, last offset delta, producer and codec. The remaining
//! records keep their contents, offsets and timestamps.

use bytes::Bytes;

use super::header::{self, BatchHeader};
use super::record::RecordRef;
use super::varint::{self, Cursor};
use super::{
    BATCH_BYTES_MAX, BatchError, BatchView, DECOMPRESSED_BYTES_MAX, HEADER_BYTES,
    LARGE_BATCH_BYTES_MAX, codec,
};

/// The parts of a record that compaction needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactRecord<'a> {
    /// Position in the partition.
    pub offset: i64,
    /// The key, if there is one.
    pub key: Option<&'a [u8]>,
    /// Whether the record has no value, which deletes its key.
    pub is_tombstone: bool,
}

/// The result of compacting a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Compacted {
    /// The batch is unchanged, byte for byte.
    Unchanged,
    /// A batch with fewer records, or with a delete horizon.
    Rebuilt(Bytes),
    /// No records remain.
    Empty,
}

impl BatchView {
    /// Calls `visit` for each record in order, until it returns false.
    ///
    /// # Errors
    /// As for [`BatchView::records`], and if a record is malformed.
    pub fn visit(
        &self,
        mut visit: impl FnMut(CompactRecord<'_>) -> bool,
    ) -> Result<(), BatchError> {
        let data = self.decompressed()?;
        for record in RawRecords::new(self.header(), &data) {
            if !visit(record?.summary) {
                break;
            }
        }
        Ok(())
    }

    /// Keeps only the records for which `keep` returns true. If a tombstone remains and the batch
    /// has no delete horizon yet, sets it to `delete_horizon_ms`, if given.
    ///
    /// # Errors
    /// As for [`BatchView::records`], if a record is malformed, or if the codec fails.
    pub fn compact(
        &self,
        mut keep: impl FnMut(CompactRecord<'_>) -> bool,
        delete_horizon_ms: Option<i64>,
    ) -> Result<Compacted, BatchError> {
        let data = self.decompressed()?;
        // Store only a flag per record, because a million parsed records would take several times
        // the batch's size.
        let mut kept = Vec::new();
        let mut has_tombstone = false;
        for record in RawRecords::new(self.header(), &data) {
            let record = record?.summary;
            let is_kept = keep(record);
            has_tombstone |= is_kept && record.is_tombstone;
            kept.push(is_kept);
        }
        if !kept.contains(&true) {
            return Ok(Compacted::Empty);
        }
        let has_no_horizon = self.header().delete_horizon_ms().is_none();
        let horizon = delete_horizon_ms.filter(|_| has_tombstone && has_no_horizon);
        if let Some(horizon) = horizon
            && let Some(batch) = self.rebuild(&data, &kept, Some(horizon))?
        {
            return Ok(Compacted::Rebuilt(batch));
        }
        // Also reached if adding the horizon would exceed a size limit. The tombstones then get no
        // horizon and are kept.
        if !kept.contains(&false) {
            return Ok(Compacted::Unchanged);
        }
        match self.rebuild(&data, &kept, None)? {
            Some(batch) => Ok(Compacted::Rebuilt(batch)),
            None => Ok(Compacted::Unchanged),
        }
    }

    /// Builds a batch of the `records` whose flag in `kept` is set. Returns `None` if it would
    /// exceed a limit.
    fn rebuild(
        &self,
        records: &[u8],
        kept: &[bool],
        horizon_ms: Option<i64>,
    ) -> Result<Option<Bytes>, BatchError> {
        let old = *self.header();
        let base_timestamp_ms = horizon_ms.unwrap_or(old.base_timestamp_ms);
        let mut data = Vec::with_capacity(records.len());
        let mut record_count = 0;
        let mut max_timestamp_ms = i64::MIN;
        for (record, _) in RawRecords::new(&old, records).zip(kept).filter(|(_, is_kept)| **is_kept)
        {
            let record = record?;
            record_count += 1;
            let Some(timestamp_ms) = old.base_timestamp_ms.checked_add(record.timestamp_delta)
            else {
                return Ok(None);
            };
            max_timestamp_ms = max_timestamp_ms.max(timestamp_ms);
            if horizon_ms.is_none() {
                data.extend_from_slice(record.encoded);
                continue;
            }
            let Some(delta) = timestamp_ms.checked_sub(base_timestamp_ms) else { return Ok(None) };
            record.write_with_timestamp(delta, &mut data);
        }
        if data.len() > DECOMPRESSED_BYTES_MAX {
            return Ok(None);
        }
        let mut batch = vec![0; HEADER_BYTES];
        codec::compress(old.compression()?, &data, &mut batch)?;
        // A batch within the default limit stays within it, so that older nodes can still read it.
        let is_large = self.bytes().len() > BATCH_BYTES_MAX;
        if batch.len() > if is_large { LARGE_BATCH_BYTES_MAX } else { BATCH_BYTES_MAX } {
            return Ok(None);
        }
        if old.is_log_append_time() {
            max_timestamp_ms = old.max_timestamp_ms;
        }
        let header = BatchHeader { base_timestamp_ms, max_timestamp_ms, record_count, ..old };
        let header = if horizon_ms.is_some() { header.with_delete_horizon() } else { header };
        header::seal(&mut batch, &header);
        Ok(Some(Bytes::from(batch)))
    }
}

/// A parsed record with its encoded bytes.
pub(super) struct RawRecord<'a> {
    pub(super) summary: CompactRecord<'a>,
    pub(super) timestamp_delta: i64,
    attributes: u8,
    pub(super) offset_delta: i32,
    /// The whole encoded record, including its length prefix.
    pub(super) encoded: &'a [u8],
    /// The encoded key, value and headers.
    payload: &'a [u8],
}

impl RawRecord<'_> {
    pub(super) fn write_with_timestamp(&self, delta: i64, out: &mut Vec<u8>) {
        let offset_delta = i64::from(self.offset_delta);
        let body =
            1 + varint::encoded_len(delta) + varint::encoded_len(offset_delta) + self.payload.len();
        varint::push(i64::try_from(body).unwrap_or(i64::MAX), out);
        out.push(self.attributes);
        varint::push(delta, out);
        varint::push(offset_delta, out);
        out.extend_from_slice(self.payload);
    }
}

/// Iterates over decompressed records. Stops after the first error.
pub(super) struct RawRecords<'a> {
    header: BatchHeader,
    cursor: Cursor<'a>,
    index: u32,
    last_offset_delta: i32,
    is_done: bool,
}

impl<'a> RawRecords<'a> {
    pub(super) fn new(header: &BatchHeader, data: &'a [u8]) -> Self {
        let cursor = Cursor::new(data);
        Self { header: *header, cursor, index: 0, last_offset_delta: -1, is_done: false }
    }

    fn read(&mut self) -> Result<RawRecord<'a>, &'static str> {
        let before = self.cursor.rest();
        let record = RecordRef::read(&mut self.cursor)?;
        let encoded = &before[..before.len() - self.cursor.rest().len()];
        if record.offset_delta <= self.last_offset_delta
            || record.offset_delta > self.header.last_offset_delta
        {
            return Err("its offset is out of order or outside the batch");
        }
        self.last_offset_delta = record.offset_delta;
        self.index += 1;
        let mut body = Cursor::new(encoded);
        body.varint()?;
        body.byte()?;
        body.varlong()?;
        body.varint()?;
        let offset = i64::from(record.offset_delta).checked_add(self.header.base_offset);
        Ok(RawRecord {
            summary: CompactRecord {
                offset: offset.ok_or("its offset overflows")?,
                key: record.key,
                is_tombstone: record.value.is_none(),
            },
            timestamp_delta: record.timestamp_delta,
            attributes: record.attributes,
            offset_delta: record.offset_delta,
            encoded,
            payload: body.rest(),
        })
    }
}

impl<'a> Iterator for RawRecords<'a> {
    type Item = Result<RawRecord<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_done {
            return None;
        }
        if i64::from(self.index) == i64::from(self.header.record_count) {
            self.is_done = true;
            let extra = self.cursor.rest().len();
            return (extra > 0).then_some(Err(BatchError::TrailingRecordBytes { extra }));
        }
        let index = self.index;
        let record = self.read();
        self.is_done = record.is_err();
        Some(record.map_err(|problem| BatchError::InvalidRecord { index, problem }))
    }
}
