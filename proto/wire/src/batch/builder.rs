//! Builds batches. This is the producer's hot path, so each record is written once, directly into
//! the buffer that becomes the batch.

use bytes::Bytes;

use super::header::{self, BatchHeader, sequence_add};
use super::{
    BATCH_BYTES_MAX, BatchError, BatchLimits, Compression, HEADER_BYTES, MAGIC, RECORD_HEADERS_MAX,
    codec, varint,
};

/// A reusable builder that encodes records into batches.
///
/// Invariants: `buffer` is empty while there are no records. Otherwise it holds space for the
/// header followed by the records, and is at most `limits.batch_bytes_max` long.
/// `max_timestamp_ms >= base_timestamp_ms`.
#[derive(Debug)]
pub struct BatchBuilder {
    compression: Compression,
    limits: BatchLimits,
    buffer: Vec<u8>,
    /// The capacity to reserve for the next batch.
    capacity_bytes: usize,
    record_count: u32,
    base_timestamp_ms: i64,
    max_timestamp_ms: i64,
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
    is_transactional: bool,
}

impl BatchBuilder {
    /// Creates an empty builder with the default limits and no producer ID.
    pub fn new(compression: Compression) -> Self {
        Self::with_capacity(compression, 0)
    }

    /// Creates an empty builder that reserves `bytes` when the first record of each batch is
    /// pushed.
    pub fn with_capacity(compression: Compression, bytes: usize) -> Self {
        Self {
            compression,
            limits: BatchLimits::default(),
            buffer: Vec::new(),
            capacity_bytes: bytes,
            record_count: 0,
            base_timestamp_ms: 0,
            max_timestamp_ms: 0,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            is_transactional: false,
        }
    }

    /// Sets the limits for later pushes, capped at the defaults. `decompressed_bytes_max` is
    /// ignored.
    pub fn set_limits(&mut self, limits: BatchLimits) {
        self.set_capped_limits(limits, BatchLimits::default());
    }

    /// Sets the limits of a topic, which may exceed the defaults up to [`BatchLimits::CEILING`].
    /// `decompressed_bytes_max` is ignored.
    pub fn set_topic_limits(&mut self, limits: BatchLimits) {
        self.set_capped_limits(limits, BatchLimits::CEILING);
    }

    fn set_capped_limits(&mut self, limits: BatchLimits, caps: BatchLimits) {
        self.limits = BatchLimits {
            record_bytes_max: limits.record_bytes_max.min(caps.record_bytes_max),
            batch_bytes_max: limits.batch_bytes_max.min(caps.batch_bytes_max),
            records_max: limits.records_max.min(caps.records_max),
            ..limits
        };
    }

    /// Sets the producer ID, epoch and first sequence number of the current batch. Each build
    /// advances the sequence by the batch's record count.
    pub fn set_producer(&mut self, id: i64, epoch: i16, base_sequence: i32) {
        self.producer_id = id;
        self.producer_epoch = epoch;
        self.base_sequence = base_sequence;
    }

    /// Sets whether this and later batches belong to their producer's transaction.
    pub fn set_transactional(&mut self, is_transactional: bool) {
        self.is_transactional = is_transactional;
    }

    /// Adds a record. `timestamp_ms` is its create time in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// - [`BatchError::RecordTooLarge`] or [`BatchError::TooManyHeaders`] if the record exceeds a
    ///   limit.
    /// - [`BatchError::BatchTooLarge`] or [`BatchError::TooManyRecords`] if the batch is full.
    ///   Build it, then push again.
    /// - [`BatchError::TimestampOutOfRange`] if the timestamp is too far from the first record's.
    ///
    /// The builder is unchanged after an error.
    pub fn push(
        &mut self,
        timestamp_ms: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&str, Option<&[u8]>)],
    ) -> Result<(), BatchError> {
        self.check_record(key, value, headers)?;
        let base_timestamp_ms =
            if self.record_count == 0 { timestamp_ms } else { self.base_timestamp_ms };
        // Not `ok_or`, which would build and drop an error for every record.
        let Some(timestamp_delta) = timestamp_ms.checked_sub(base_timestamp_ms) else {
            return Err(BatchError::TimestampOutOfRange { timestamp_ms, base_timestamp_ms });
        };
        let offset_delta = i64::from(self.record_count);
        let body_bytes = 1
            + varint::encoded_len(timestamp_delta)
            + varint::encoded_len(offset_delta)
            + nullable_bytes(key)
            + nullable_bytes(value)
            + headers_bytes(headers);
        let record_bytes = varint::encoded_len(length(body_bytes)) + body_bytes;
        let bytes = self.estimated_bytes() + record_bytes;
        if bytes > self.limits.batch_bytes_max {
            let bytes_max = self.limits.batch_bytes_max;
            return Err(BatchError::BatchTooLarge { bytes, bytes_max });
        }

        if self.record_count == 0 {
            self.buffer.reserve(self.capacity_bytes.max(bytes));
            self.buffer.resize(HEADER_BYTES, 0);
            self.base_timestamp_ms = timestamp_ms;
            self.max_timestamp_ms = timestamp_ms;
        }
        self.max_timestamp_ms = self.max_timestamp_ms.max(timestamp_ms);
        self.buffer.reserve(record_bytes);
        self.write_varint(length(body_bytes));
        // Record attributes are unused.
        self.buffer.push(0);
        self.write_varint(timestamp_delta);
        self.write_varint(offset_delta);
        self.write_nullable(key);
        self.write_nullable(value);
        self.write_varint(length(headers.len()));
        for &(key, value) in headers {
            self.write_nullable(Some(key.as_bytes()));
            self.write_nullable(value);
        }
        self.record_count += 1;
        debug_assert_eq!(self.buffer.len(), bytes, "the written size must match the computed size");
        Ok(())
    }

    /// Checks a record against the limits that do not depend on its encoding.
    #[inline]
    fn check_record(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&str, Option<&[u8]>)],
    ) -> Result<(), BatchError> {
        let index = self.record_count;
        let records_max = self.limits.records_max;
        if index >= records_max {
            return Err(BatchError::TooManyRecords { records: i64::from(index) + 1, records_max });
        }
        if headers.len() > RECORD_HEADERS_MAX as usize {
            let headers_max = RECORD_HEADERS_MAX;
            return Err(BatchError::TooManyHeaders { index, headers: headers.len(), headers_max });
        }
        let len_or_zero = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let in_headers: usize =
            headers.iter().map(|&(key, value)| key.len() + len_or_zero(value)).sum();
        let bytes = len_or_zero(key) + len_or_zero(value) + in_headers;
        let bytes_max = self.limits.record_bytes_max;
        if bytes > bytes_max {
            return Err(BatchError::RecordTooLarge { index, bytes, bytes_max });
        }
        Ok(())
    }

    #[inline(always)]
    fn write_nullable(&mut self, bytes: Option<&[u8]>) {
        let Some(bytes) = bytes else { return self.write_varint(-1) };
        self.write_varint(length(bytes.len()));
        self.buffer.extend_from_slice(bytes);
    }

    #[inline(always)]
    fn write_varint(&mut self, value: i64) {
        varint::push(value, &mut self.buffer);
    }

    /// Returns the uncompressed size including the header, an upper bound on the built batch's
    /// size.
    pub fn estimated_bytes(&self) -> usize {
        self.buffer.len().max(HEADER_BYTES)
    }

    /// Returns the number of records pushed since the last build.
    pub fn record_count(&self) -> u32 {
        self.record_count
    }

    /// Whether no record has been pushed since the last build.
    pub fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    /// Encodes the records as one batch, with base offset 0 and leader epoch -1, and empties the
    /// builder.
    ///
    /// The records are left uncompressed if compression does not make them smaller.
    ///
    /// # Errors
    /// If there are no records, or the codec fails. The builder is then unchanged.
    pub fn build(&mut self) -> Result<Bytes, BatchError> {
        if self.is_empty() {
            return Err(BatchError::Empty);
        }
        let compressed = self.compress()?;
        let record_count = self.record_count.cast_signed();
        let header = BatchHeader {
            base_offset: 0,
            batch_length: 0,
            leader_epoch: -1,
            magic: MAGIC,
            crc: 0,
            attributes: if compressed.is_some() { self.compression.bits() } else { 0 },
            last_offset_delta: record_count - 1,
            base_timestamp_ms: self.base_timestamp_ms,
            max_timestamp_ms: self.max_timestamp_ms,
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            base_sequence: self.base_sequence,
            record_count,
        }
        .with_transactional(self.is_transactional);
        if header.is_idempotent() {
            self.base_sequence = sequence_add(self.base_sequence, self.record_count);
        }
        self.record_count = 0;
        Ok(match compressed {
            Some(mut batch) => {
                header::seal(&mut batch, &header);
                // One large record must not determine the memory of all later batches.
                if self.buffer.len() > BATCH_BYTES_MAX {
                    self.buffer = Vec::new();
                }
                self.buffer.clear();
                batch.shrink_to_fit();
                Bytes::from(batch)
            }
            None => {
                header::seal(&mut self.buffer, &header);
                self.take_buffer()
            }
        })
    }

    /// Returns space for a header followed by the compressed records, or `None` if compression is
    /// off or does not reduce the size.
    fn compress(&self) -> Result<Option<Vec<u8>>, BatchError> {
        if self.compression == Compression::None {
            return Ok(None);
        }
        let mut batch = Vec::with_capacity(self.buffer.len() / 2);
        batch.resize(HEADER_BYTES, 0);
        codec::compress(self.compression, &self.buffer[HEADER_BYTES..], &mut batch)?;
        Ok((batch.len() < self.buffer.len()).then_some(batch))
    }

    /// Takes the buffer's contents. A mostly unused buffer is copied and reused instead, so that a
    /// batch in flight does not hold much more memory than its length.
    fn take_buffer(&mut self) -> Bytes {
        if self.buffer.len() < self.buffer.capacity() / 2 {
            let batch = Bytes::copy_from_slice(&self.buffer);
            self.buffer.clear();
            return batch;
        }
        if self.buffer.len() <= BATCH_BYTES_MAX {
            self.capacity_bytes = self.capacity_bytes.max(self.buffer.len());
        }
        Bytes::from(std::mem::take(&mut self.buffer))
    }
}

/// Converts a length for varint encoding. Slices are never longer than `isize::MAX`.
#[inline]
fn length(bytes: usize) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

/// Returns the encoded size of a key or value, including its length prefix.
#[inline]
fn nullable_bytes(bytes: Option<&[u8]>) -> usize {
    match bytes {
        None => 1,
        Some(bytes) => varint::encoded_len(length(bytes.len())) + bytes.len(),
    }
}

/// Returns the encoded size of the header count and the headers.
#[inline]
fn headers_bytes(headers: &[(&str, Option<&[u8]>)]) -> usize {
    let header_bytes = |&(key, value): &(&str, Option<&[u8]>)| {
        nullable_bytes(Some(key.as_bytes())) + nullable_bytes(value)
    };
    varint::encoded_len(length(headers.len())) + headers.iter().map(header_bytes).sum::<usize>()
}
