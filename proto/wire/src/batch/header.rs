//! Decodes, encodes and rewrites the 61-byte batch header, without parsing any records.

use bytes::Bytes;

use super::{BatchError, Compression, HEADER_BYTES, MAGIC, checksum};

/// The end of the batch length field, from where that length is counted.
const LENGTH_END: usize = 12;
/// The batch length of a batch without records.
const BATCH_LENGTH_MIN: i32 = 49;
const _: () = assert!(BATCH_LENGTH_MIN as usize + LENGTH_END == HEADER_BYTES);
/// The position of the checksum, which covers everything from `CRC_COVERS_FROM` on.
const CRC_AT: usize = 17;
const CRC_COVERS_FROM: usize = 21;
const PRODUCER_AT: usize = 43;

const ATTRIBUTES_CODEC: i16 = 0b0000_0111;
const ATTRIBUTE_LOG_APPEND_TIME: i16 = 1 << 3;
const ATTRIBUTE_TRANSACTIONAL: i16 = 1 << 4;
const ATTRIBUTE_CONTROL: i16 = 1 << 5;
const ATTRIBUTE_DELETE_HORIZON: i16 = 1 << 6;

/// The header of a batch, decoded.
///
/// Invariant of every value that `read` returns: `magic` is 2, `batch_length` is at least 49,
/// `last_offset_delta` and `record_count` are not negative.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record; a client writes 0, the leader stamps it.
    pub base_offset: i64,
    /// The number of bytes after this field. The whole batch has 12 more.
    pub batch_length: i32,
    /// Leader epoch in which the batch was appended; a client writes -1, the leader stamps it.
    pub leader_epoch: i32,
    /// Format version, always 2.
    pub magic: i8,
    /// CRC-32C of everything after this field.
    pub crc: u32,
    /// Codec and flags.
    pub attributes: i16,
    /// Offset of the last record minus `base_offset`.
    pub last_offset_delta: i32,
    /// The base for the records' timestamp deltas, in milliseconds since the Unix epoch.
    pub base_timestamp_ms: i64,
    /// Largest timestamp among the records, in milliseconds since the Unix epoch.
    pub max_timestamp_ms: i64,
    /// The producer ID used for deduplication; -1 if the producer is not idempotent.
    pub producer_id: i64,
    /// Epoch of the producer; -1 without one.
    pub producer_epoch: i16,
    /// The producer's sequence number of the first record; -1 without a producer.
    pub base_sequence: i32,
    /// Number of records.
    pub record_count: i32,
}

impl BatchHeader {
    /// Decodes the header at the start of `bytes`, which need not contain exactly one batch.
    ///
    /// # Errors
    /// If there are fewer than 61 bytes, the format version is not 2, or a field violates this
    /// type's invariant. The checksum is not verified.
    pub fn read(bytes: &[u8]) -> Result<Self, BatchError> {
        let Some(fixed) = bytes.first_chunk::<HEADER_BYTES>() else {
            // A batch in an older format may be shorter, so report the format rather than the
            // length.
            return match bytes.get(16) {
                Some(&magic) if magic.cast_signed() != MAGIC => {
                    Err(BatchError::UnsupportedMagic(magic.cast_signed()))
                }
                _ => Err(BatchError::Truncated { have: bytes.len(), need: HEADER_BYTES }),
            };
        };
        let header = Self {
            base_offset: i64::from_be_bytes(field(fixed, 0)),
            batch_length: i32::from_be_bytes(field(fixed, 8)),
            leader_epoch: i32::from_be_bytes(field(fixed, 12)),
            magic: i8::from_be_bytes(field(fixed, 16)),
            crc: u32::from_be_bytes(field(fixed, CRC_AT)),
            attributes: i16::from_be_bytes(field(fixed, CRC_COVERS_FROM)),
            last_offset_delta: i32::from_be_bytes(field(fixed, 23)),
            base_timestamp_ms: i64::from_be_bytes(field(fixed, 27)),
            max_timestamp_ms: i64::from_be_bytes(field(fixed, 35)),
            producer_id: i64::from_be_bytes(field(fixed, PRODUCER_AT)),
            producer_epoch: i16::from_be_bytes(field(fixed, 51)),
            base_sequence: i32::from_be_bytes(field(fixed, 53)),
            record_count: i32::from_be_bytes(field(fixed, 57)),
        };
        header.check_invariant()?;
        Ok(header)
    }

    fn check_invariant(&self) -> Result<(), BatchError> {
        if self.magic != MAGIC {
            return Err(BatchError::UnsupportedMagic(self.magic));
        }
        let invalid = |field, value: i32, problem| BatchError::InvalidField {
            field,
            value: i64::from(value),
            problem,
        };
        if self.batch_length < BATCH_LENGTH_MIN {
            return Err(invalid("batch length", self.batch_length, "the minimum is 49"));
        }
        if self.last_offset_delta < 0 {
            return Err(invalid("last offset delta", self.last_offset_delta, "it is negative"));
        }
        if self.record_count < 0 {
            return Err(invalid("record count", self.record_count, "it is negative"));
        }
        Ok(())
    }

    /// Encodes the header.
    pub fn to_bytes(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[0..8].copy_from_slice(&self.base_offset.to_be_bytes());
        bytes[8..12].copy_from_slice(&self.batch_length.to_be_bytes());
        bytes[12..16].copy_from_slice(&self.leader_epoch.to_be_bytes());
        bytes[16..17].copy_from_slice(&self.magic.to_be_bytes());
        bytes[17..21].copy_from_slice(&self.crc.to_be_bytes());
        bytes[21..23].copy_from_slice(&self.attributes.to_be_bytes());
        bytes[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        bytes[27..35].copy_from_slice(&self.base_timestamp_ms.to_be_bytes());
        bytes[35..43].copy_from_slice(&self.max_timestamp_ms.to_be_bytes());
        bytes[43..51].copy_from_slice(&self.producer_id.to_be_bytes());
        bytes[51..53].copy_from_slice(&self.producer_epoch.to_be_bytes());
        bytes[53..57].copy_from_slice(&self.base_sequence.to_be_bytes());
        bytes[57..61].copy_from_slice(&self.record_count.to_be_bytes());
        bytes
    }

    /// Returns the codec of the records.
    ///
    /// # Errors
    /// If the attributes specify an unknown codec.
    pub fn compression(&self) -> Result<Compression, BatchError> {
        match self.attributes & ATTRIBUTES_CODEC {
            0 => Ok(Compression::None),
            1 => Ok(Compression::Gzip),
            2 => Ok(Compression::Snappy),
            3 => Ok(Compression::Lz4),
            4 => Ok(Compression::Zstd),
            other => Err(BatchError::UnknownCompression(other)),
        }
    }

    /// Returns the set attribute bits that clients may not use: all except the codec.
    pub(super) fn attributes_forbidden_to_clients(&self) -> i16 {
        self.attributes & !ATTRIBUTES_CODEC
    }

    /// Returns the set attribute bits that no stored batch of records has: all except the codec, the
    /// log-append-time flag, the transactional bit and the delete horizon.
    pub(super) fn attributes_never_stored(&self) -> i16 {
        let flags = ATTRIBUTE_LOG_APPEND_TIME | ATTRIBUTE_TRANSACTIONAL | ATTRIBUTE_DELETE_HORIZON;
        self.attributes & !(ATTRIBUTES_CODEC | flags)
    }

    /// Whether the batch shows signs of compaction: offsets without a record, or a delete horizon.
    /// Clients cannot write such batches.
    pub fn is_compacted(&self) -> bool {
        self.record_count != self.last_offset_delta.saturating_add(1)
            || self.delete_horizon_ms().is_some()
    }

    /// Clears the log-append-time flag, which only a broker may set.
    pub(super) fn with_create_time(self) -> Self {
        Self { attributes: self.attributes & !ATTRIBUTE_LOG_APPEND_TIME, ..self }
    }

    /// Returns the header with its codec cleared.
    pub(super) fn without_compression(self) -> Self {
        Self { attributes: self.attributes & !ATTRIBUTES_CODEC, ..self }
    }

    /// Sets the log-append-time flag, and the time that all records then have.
    pub(super) fn with_append_time(self, append_time_ms: i64) -> Self {
        let attributes = self.attributes | ATTRIBUTE_LOG_APPEND_TIME;
        Self { attributes, max_timestamp_ms: append_time_ms, ..self }
    }

    /// Whether all records carry the time of the append (`max_timestamp_ms`) instead of their own.
    pub fn is_log_append_time(&self) -> bool {
        self.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & ATTRIBUTE_TRANSACTIONAL != 0
    }

    /// Sets or clears the flag that makes the batch part of a transaction.
    pub fn with_transactional(self, is_transactional: bool) -> Self {
        let flag = if is_transactional { ATTRIBUTE_TRANSACTIONAL } else { 0 };
        Self { attributes: self.attributes & !ATTRIBUTE_TRANSACTIONAL | flag, ..self }
    }

    /// Replaces the attributes with those of a marker.
    pub(super) fn into_control(self) -> Self {
        Self { attributes: ATTRIBUTE_TRANSACTIONAL | ATTRIBUTE_CONTROL, ..self }
    }

    /// Whether this is a control batch, whose records are markers rather than user data.
    pub fn is_control(&self) -> bool {
        self.attributes & ATTRIBUTE_CONTROL != 0
    }

    /// Returns the time after which the batch's tombstones may be removed, in milliseconds since
    /// the Unix epoch. Compaction stores it in the base timestamp, so the records' deltas are then
    /// relative to the horizon.
    pub fn delete_horizon_ms(&self) -> Option<i64> {
        (self.attributes & ATTRIBUTE_DELETE_HORIZON != 0).then_some(self.base_timestamp_ms)
    }

    /// Sets the flag that marks the base timestamp as the delete horizon.
    pub(super) fn with_delete_horizon(self) -> Self {
        Self { attributes: self.attributes | ATTRIBUTE_DELETE_HORIZON, ..self }
    }

    /// Whether the batch has a producer ID, and is therefore deduplicated.
    pub fn is_idempotent(&self) -> bool {
        self.producer_id >= 0
    }

    /// Returns the number of offsets that the batch occupies, at least 1.
    pub fn offset_span(&self) -> u32 {
        self.last_offset_delta.max(0).cast_unsigned() + 1
    }

    /// Offset of the last record.
    pub fn last_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta))
    }

    /// Returns the size of the whole batch, including this header.
    pub fn total_bytes(&self) -> usize {
        usize::try_from(self.batch_length).unwrap_or(0) + LENGTH_END
    }

    /// Sequence number of the last record; meaningful for idempotent batches only.
    pub fn last_sequence(&self) -> i32 {
        sequence_add(self.base_sequence, self.last_offset_delta.max(0).cast_unsigned())
    }
}

/// Adds `records` to a sequence number, wrapping from `i32::MAX` to 0. Both arguments must be in
/// `0..=i32::MAX`.
pub fn sequence_add(sequence: i32, records: u32) -> i32 {
    let modulus = i64::from(i32::MAX) + 1;
    let sum = (i64::from(sequence) + i64::from(records)).rem_euclid(modulus);
    i32::try_from(sum).unwrap_or(0)
}

/// Reads the header, and checks that `bytes` is exactly one batch with a valid checksum.
pub(super) fn read_checked(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = read_whole(bytes)?;
    let computed = crc_of(bytes);
    if computed != header.crc {
        return Err(BatchError::ChecksumMismatch { stated: header.crc, computed });
    }
    Ok(header)
}

/// Reads the header of `bytes`, which must have the length of exactly one batch.
pub(super) fn read_whole(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = BatchHeader::read(bytes)?;
    let need = header.total_bytes();
    if bytes.len() < need {
        return Err(BatchError::Truncated { have: bytes.len(), need });
    }
    if bytes.len() > need {
        return Err(BatchError::TrailingBytes { extra: bytes.len() - need });
    }
    Ok(header)
}

/// Computes the checksum of `batch`, which must be at least a header long.
fn crc_of(batch: &[u8]) -> u32 {
    crc32c::crc32c(&batch[CRC_COVERS_FROM..])
}

/// Writes `header` to the start of `batch`, filling in the length and checksum. `batch` must be at
/// least a header and at most `i32::MAX` bytes long, which the builder's limits ensure.
pub(super) fn seal(batch: &mut [u8], header: &BatchHeader) {
    let bytes_after_length = batch.len() - LENGTH_END;
    let batch_length =
        i32::try_from(bytes_after_length).expect("the batch size limit is below 2 GiB");
    batch[..HEADER_BYTES].copy_from_slice(&BatchHeader { batch_length, ..*header }.to_bytes());
    let crc = crc_of(batch);
    batch[CRC_AT..CRC_COVERS_FROM].copy_from_slice(&crc.to_be_bytes());
}

/// Writes `header` to the start of `batch`, which must be at least a header long, and adjusts the
/// batch's checksum without reading the records. Corrupt records therefore stay detectable.
pub(super) fn amend(batch: &mut [u8], header: &BatchHeader) {
    let old = *batch.first_chunk().expect("only validated batches are amended");
    let covered = |header: &[u8]| crc32c::crc32c(&header[CRC_COVERS_FROM..]);
    // A CRC is linear: the change in the batch's CRC is the change in the header's CRC, shifted
    // past the records.
    let change = covered(&old) ^ covered(&header.to_bytes());
    let crc = u32::from_be_bytes(field(&old, CRC_AT));
    let crc = checksum::combine(change, crc, batch.len() - HEADER_BYTES);
    batch[..HEADER_BYTES].copy_from_slice(&BatchHeader { crc, ..*header }.to_bytes());
}

/// Replaces the `stated` header of a batch with `corrected`. Copies the batch and recomputes its
/// checksum only if they differ.
pub(super) fn replace_header(
    batch: Bytes,
    stated: BatchHeader,
    corrected: BatchHeader,
) -> Result<(Bytes, BatchHeader), BatchError> {
    if corrected == stated {
        return Ok((batch, stated));
    }
    let mut copy = batch.to_vec();
    seal(&mut copy, &corrected);
    let header = BatchHeader::read(&copy)?;
    Ok((Bytes::from(copy), header))
}

/// Returns the CRC-32C of the whole of `batch` after its first bytes are replaced by `prefix`, from
/// [`stamped_prefix`].
///
/// The result is derived from the batch's own checksum without reading the records, so it does not
/// verify them.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn stamped_checksum(prefix: &[u8; 16], batch: &[u8]) -> u32 {
    let header = batch.first_chunk().expect("only validated batches are stamped");
    let crc = u32::from_be_bytes(field(header, CRC_AT));
    let front = [&prefix[..], &batch[prefix.len()..CRC_COVERS_FROM]];
    let front = front.iter().fold(0, |sum, part| crc32c::crc32c_append(sum, part));
    checksum::combine(front, crc, batch.len() - CRC_COVERS_FROM)
}

/// Returns the first 16 bytes of `batch` with the base offset and leader epoch filled in. The
/// checksum does not cover these fields, so the rest of the batch is unchanged.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn stamped_prefix(batch: &[u8], base_offset: i64, leader_epoch: i32) -> [u8; 16] {
    assert!(batch.len() >= HEADER_BYTES, "only a validated batch may be stamped");
    let mut prefix = [0; 16];
    prefix[0..8].copy_from_slice(&base_offset.to_be_bytes());
    prefix[8..12].copy_from_slice(&batch[8..12]);
    prefix[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
    prefix
}

/// Returns a copy of `batch` with a new producer ID, epoch, base sequence and checksum. A client
/// uses this for pending batches after it gets a new producer ID.
///
/// # Errors
/// If `batch` is not exactly one batch with a valid checksum, so that corruption is never hidden.
pub fn restamp_producer(
    batch: &[u8],
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
) -> Result<Bytes, BatchError> {
    let header = read_checked(batch)?;
    let mut copy = batch.to_vec();
    seal(&mut copy, &BatchHeader { producer_id, producer_epoch, base_sequence, ..header });
    Ok(Bytes::from(copy))
}

fn field<const N: usize>(header: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&header[at..at + N]);
    out
}
