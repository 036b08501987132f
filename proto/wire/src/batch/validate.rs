//! Validates a client's batch before the broker proposes it.
//!
//! Validation reads in place. It allocates only to decompress, bounded by the actual output and the
//! limits.

use super::header::{self, BatchHeader};
use super::record::RecordRef;
use super::transaction::Transactional;
use super::varint::Cursor;
use super::{
    BATCH_BYTES_MAX, BATCH_OVERHEAD_BYTES_MAX, BatchError, Compression, DECOMPRESSED_BYTES_MAX,
    HEADER_BYTES, LARGE_RECORD_BYTES_MAX, RECORD_BYTES_MAX, RECORD_HEADERS_MAX, RECORDS_MAX, codec,
};

/// How much of a batch to validate. Both levels verify the checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidateDepth {
    /// Only the header's fields and their consistency.
    Header,
    /// The header and every record, decompressing if necessary.
    Structure,
}

/// Limits on a batch. The defaults are the constants of this module, such as [`BATCH_BYTES_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchLimits {
    /// The maximum size of a record's key, value, header keys and header values together, in bytes.
    pub record_bytes_max: usize,
    /// The maximum encoded size of a batch, including its header, in bytes.
    pub batch_bytes_max: usize,
    /// The maximum size of the decompressed records, in bytes.
    pub decompressed_bytes_max: usize,
    /// The maximum number of records.
    pub records_max: u32,
    /// Whether every record must have a key, as in a compacted topic.
    pub keys_required: bool,
}

impl BatchLimits {
    /// The highest limits that a topic can have.
    pub const CEILING: Self = Self::for_records(LARGE_RECORD_BYTES_MAX);

    /// Returns the limits of a topic whose `max.message.bytes` is `record_bytes_max`. The batch
    /// limit exceeds its default only if one such record would not fit otherwise.
    pub const fn for_records(record_bytes_max: usize) -> Self {
        let one_record = record_bytes_max.saturating_add(BATCH_OVERHEAD_BYTES_MAX);
        Self {
            record_bytes_max,
            batch_bytes_max: if one_record > BATCH_BYTES_MAX {
                one_record
            } else {
                BATCH_BYTES_MAX
            },
            decompressed_bytes_max: DECOMPRESSED_BYTES_MAX,
            records_max: RECORDS_MAX,
            keys_required: false,
        }
    }
}

impl Default for BatchLimits {
    fn default() -> Self {
        Self::for_records(RECORD_BYTES_MAX)
    }
}

/// Checks that `bytes` is exactly one batch that a client may publish, and returns its header.
///
/// The base offset and the leader epoch are not checked, because the leader overwrites them.
///
/// # Errors
/// Returns the first problem found: a wrong length, format or checksum, a forbidden attribute,
/// inconsistent counts, or an exceeded limit.
///
/// [`ValidateDepth::Structure`] also rejects malformed records, offset deltas other than 0, 1, 2
/// and so on, header keys that are not UTF-8, a wrong max timestamp, and bytes after the last
/// record.
pub fn validate(
    bytes: &[u8],
    depth: ValidateDepth,
    limits: &BatchLimits,
) -> Result<BatchHeader, BatchError> {
    validate_as(bytes, depth, limits, Transactional::Forbidden)
}

pub(super) fn validate_as(
    bytes: &[u8],
    depth: ValidateDepth,
    limits: &BatchLimits,
    transactional: Transactional,
) -> Result<BatchHeader, BatchError> {
    check_size(bytes, limits)?;
    let header = header::read_checked(bytes)?;
    header.compression()?;
    check_header(&header, limits, transactional)?;
    if header.max_timestamp_ms < header.base_timestamp_ms {
        return Err(BatchError::InvalidField {
            field: "max timestamp",
            value: header.max_timestamp_ms,
            problem: "it is before the base timestamp",
        });
    }
    if depth == ValidateDepth::Structure {
        let actual = check_body(bytes, &header, limits, HeaderKeys::Utf8)?;
        if actual != header.max_timestamp_ms {
            let stated = header.max_timestamp_ms;
            return Err(BatchError::MaxTimestampMismatch { stated, actual });
        }
    }
    Ok(header)
}

/// Checks the encoded size. Call this first, so that an oversized batch is never checksummed.
pub(super) fn check_size(bytes: &[u8], limits: &BatchLimits) -> Result<(), BatchError> {
    let (bytes, bytes_max) = (bytes.len(), limits.batch_bytes_max);
    if bytes > bytes_max {
        return Err(BatchError::BatchTooLarge { bytes, bytes_max });
    }
    Ok(())
}

/// Whether header keys must be UTF-8.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeaderKeys {
    Utf8,
    AnyBytes,
}

/// Checks the records of a batch with a valid header, and returns their largest timestamp.
pub(super) fn check_body(
    bytes: &[u8],
    header: &BatchHeader,
    limits: &BatchLimits,
    keys: HeaderKeys,
) -> Result<i64, BatchError> {
    let encoded = &bytes[HEADER_BYTES..];
    match header.compression()? {
        Compression::None => check_records(encoded, header, limits, keys),
        compression => {
            let bytes_max = limits.decompressed_bytes_max;
            let data = codec::decompress(compression, encoded, bytes_max, codec::Source::Request)?;
            check_records(&data, header, limits, keys)
        }
    }
}

/// Checks the fields of a header that `BatchHeader::read` returned, against each other and the
/// limits.
pub(super) fn check_header(
    header: &BatchHeader,
    limits: &BatchLimits,
    transactional: Transactional,
) -> Result<(), BatchError> {
    let forbidden = match transactional {
        Transactional::Forbidden => header.attributes_forbidden_to_clients(),
        Transactional::Required if header.is_transactional() => {
            header.with_transactional(false).attributes_forbidden_to_clients()
        }
        Transactional::Required => {
            return Err(BatchError::InvalidField {
                field: "attributes",
                value: header.attributes.into(),
                problem: "a batch in a transaction must have the transactional bit",
            });
        }
    };
    if forbidden != 0 {
        return Err(BatchError::ForbiddenAttributes(forbidden));
    }
    let records = i64::from(header.record_count);
    if records == 0 {
        return Err(BatchError::Empty);
    }
    if records > i64::from(limits.records_max) {
        return Err(BatchError::TooManyRecords { records, records_max: limits.records_max });
    }
    let invalid = |field, value, problem| Err(BatchError::InvalidField { field, value, problem });
    if records != i64::from(header.offset_span()) {
        return invalid("record count", records, "it is not the last offset delta plus one");
    }
    check_producer(header)
}

/// Checks the producer ID, epoch and base sequence.
pub(super) fn check_producer(header: &BatchHeader) -> Result<(), BatchError> {
    let invalid = |field, value, problem| Err(BatchError::InvalidField { field, value, problem });
    if header.producer_id < -1 {
        return invalid(
            "producer id",
            header.producer_id,
            "it must be -1 (no producer) or non-negative",
        );
    }
    if header.is_transactional() && !header.is_idempotent() {
        return invalid("producer id", header.producer_id, "a transactional batch needs one");
    }
    if header.is_idempotent() {
        if header.producer_epoch < 0 {
            let epoch = i64::from(header.producer_epoch);
            return invalid(
                "producer epoch",
                epoch,
                "it must not be negative if a producer id is set",
            );
        }
        if header.base_sequence < 0 {
            let sequence = i64::from(header.base_sequence);
            return invalid(
                "base sequence",
                sequence,
                "it must not be negative if a producer id is set",
            );
        }
    }
    Ok(())
}

/// Checks decompressed records, and returns their largest timestamp.
fn check_records(
    data: &[u8],
    header: &BatchHeader,
    limits: &BatchLimits,
    keys: HeaderKeys,
) -> Result<i64, BatchError> {
    let mut cursor = Cursor::new(data);
    let mut max_timestamp_ms = i64::MIN;
    for index in 0..header.record_count.max(0).cast_unsigned() {
        let malformed = |problem| BatchError::InvalidRecord { index, problem };
        let record = RecordRef::read(&mut cursor).map_err(malformed)?;
        if record.attributes != 0 {
            return Err(malformed("it has unknown attribute bits"));
        }
        if i64::from(record.offset_delta) != i64::from(index) {
            return Err(malformed("its offset delta is not its position in the batch"));
        }
        if limits.keys_required && record.key.is_none() {
            return Err(malformed("it has no key, and the topic is compacted by key"));
        }
        let Some(timestamp_ms) = header.base_timestamp_ms.checked_add(record.timestamp_delta)
        else {
            return Err(malformed("its timestamp overflows"));
        };
        max_timestamp_ms = max_timestamp_ms.max(timestamp_ms);
        check_payload(index, record, limits.record_bytes_max, keys)?;
    }
    let extra = cursor.rest().len();
    if extra > 0 {
        return Err(BatchError::TrailingRecordBytes { extra });
    }
    Ok(max_timestamp_ms)
}

/// Checks the headers of a record, and its size.
#[inline]
fn check_payload(
    index: u32,
    record: RecordRef<'_>,
    bytes_max: usize,
    keys: HeaderKeys,
) -> Result<(), BatchError> {
    let mut bytes = record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
    let headers = record.headers.declared_count();
    if headers > RECORD_HEADERS_MAX {
        let headers = headers as usize;
        let headers_max = RECORD_HEADERS_MAX;
        return Err(BatchError::TooManyHeaders { index, headers, headers_max });
    }
    for header in record.headers {
        let malformed = |problem| BatchError::InvalidRecord { index, problem };
        let (key, value) = header.map_err(malformed)?;
        if keys == HeaderKeys::Utf8 && std::str::from_utf8(key).is_err() {
            return Err(malformed("a header key is not UTF-8"));
        }
        bytes += key.len() + value.map_or(0, <[u8]>::len);
    }
    if bytes > bytes_max {
        return Err(BatchError::RecordTooLarge { index, bytes, bytes_max });
    }
    Ok(())
}
