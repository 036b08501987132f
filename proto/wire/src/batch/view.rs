//! Reads a batch in place, and iterates over its records.
//!
//! Uncompressed records are never copied. Compressed ones are decompressed once, within limits.

use bytes::Bytes;

use super::header::{self, BatchHeader};
use super::record::{self, RecordEnvelope, RecordRef, RecordView};
use super::varint::{Cursor, Problem};
use super::{BatchError, Compression, DECOMPRESSED_BYTES_MAX, HEADER_BYTES, codec};

/// A complete batch with a verified length and checksum.
#[derive(Clone, Debug)]
pub struct BatchView {
    header: BatchHeader,
    bytes: Bytes,
}

impl BatchView {
    /// Parses `bytes`, which must be exactly one batch.
    ///
    /// # Errors
    /// If it is not one complete batch in format 2, or the checksum is wrong. Attributes and
    /// records are not validated, so any stored batch is readable even if a client could not
    /// publish it.
    pub fn parse(bytes: Bytes) -> Result<Self, BatchError> {
        let header = header::read_checked(&bytes)?;
        Ok(Self { header, bytes })
    }

    /// Like [`Self::parse`], for bytes that a checksum has just verified, as a read from a log does.
    ///
    /// # Errors
    /// If it is not one complete batch in format 2.
    pub fn parse_verified(bytes: Bytes) -> Result<Self, BatchError> {
        Ok(Self { header: header::read_whole(&bytes)?, bytes })
    }

    /// The batch's header.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The batch's bytes, header included.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Whether both batches encode the same records at the same offsets, whatever their producers,
    /// transactions and leader epochs.
    pub fn has_same_records(&self, other: &Self) -> bool {
        let essential = |batch: &Self| BatchHeader {
            leader_epoch: -1,
            crc: 0,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            ..batch.header.with_transactional(false)
        };
        essential(self) == essential(other)
            && self.bytes[HEADER_BYTES..] == other.bytes[HEADER_BYTES..]
    }

    /// Returns an iterator over the records, decompressing them first if necessary.
    ///
    /// # Errors
    /// If the codec is unknown, the data is corrupt, or it decompresses to more than
    /// [`DECOMPRESSED_BYTES_MAX`].
    pub fn records(&self) -> Result<Records, BatchError> {
        Ok(Records::new(self.header, self.decompressed()?))
    }

    /// Returns the encoded records, decompressed within limits.
    pub(super) fn decompressed(&self) -> Result<Bytes, BatchError> {
        let encoded = self.bytes.slice(HEADER_BYTES..);
        Ok(match self.header.compression()? {
            Compression::None => encoded,
            compression => Bytes::from(codec::decompress(
                compression,
                &encoded,
                DECOMPRESSED_BYTES_MAX,
                codec::Source::Accepted,
            )?),
        })
    }
}

/// Iterates over the records of a batch. Stops after the first error.
///
/// Offsets must increase and stay within the batch. Gaps left by compaction are allowed.
#[derive(Debug)]
pub struct Records {
    header: BatchHeader,
    data: Bytes,
    /// The position of the next record in `data`.
    position: usize,
    /// How many records have been read.
    index: u32,
    last_offset_delta: i32,
    is_done: bool,
}

impl Records {
    pub(super) fn new(header: BatchHeader, data: Bytes) -> Self {
        Self { header, data, position: 0, index: 0, last_offset_delta: -1, is_done: false }
    }

    /// Returns the next record that `is_wanted` accepts. Skipping the others allocates nothing.
    #[inline]
    pub fn next_where(
        &mut self,
        mut is_wanted: impl FnMut(RecordEnvelope<'_>) -> bool,
    ) -> Option<Result<RecordView, BatchError>> {
        while !self.is_done {
            let index = self.index;
            if i64::from(index) == i64::from(self.header.record_count) {
                self.is_done = true;
                let extra = self.data.len() - self.position;
                return (extra > 0).then_some(Err(BatchError::TrailingRecordBytes { extra }));
            }
            if let Some(record) = self.read_next(&mut is_wanted).transpose() {
                self.is_done = record.is_err();
                return Some(
                    record.map_err(|problem| BatchError::InvalidRecord { index, problem }),
                );
            }
        }
        None
    }

    #[inline]
    fn read_next(
        &mut self,
        is_wanted: impl FnOnce(RecordEnvelope<'_>) -> bool,
    ) -> Result<Option<RecordView>, Problem> {
        let mut cursor = Cursor::new(&self.data[self.position..]);
        let record = RecordRef::read(&mut cursor)?;
        if record.offset_delta <= self.last_offset_delta
            || record.offset_delta > self.header.last_offset_delta
        {
            return Err("its offset is out of order or outside the batch");
        }
        let offset = i64::from(record.offset_delta).checked_add(self.header.base_offset);
        let offset = offset.ok_or("its offset overflows")?;
        self.last_offset_delta = record.offset_delta;
        self.position = self.data.len() - cursor.rest().len();
        self.index += 1;
        if !is_wanted(RecordEnvelope { offset, key: record.key, headers: record.headers.clone() }) {
            return Ok(None);
        }
        let timestamp_ms = if self.header.is_log_append_time() {
            Some(self.header.max_timestamp_ms)
        } else {
            self.header.base_timestamp_ms.checked_add(record.timestamp_delta)
        };
        let view = RecordView {
            offset,
            timestamp_ms: timestamp_ms.ok_or("its timestamp overflows")?,
            key: record.key.map(|key| self.data.slice_ref(key)),
            value: record.value.map(|value| self.data.slice_ref(value)),
            headers: record::owned_headers(&self.data, record.headers)?,
        };
        Ok(Some(view))
    }
}

impl Iterator for Records {
    type Item = Result<RecordView, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_where(|_| true)
    }
}

impl std::iter::FusedIterator for Records {}
