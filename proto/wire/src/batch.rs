//! Reads, validates and builds record batches in Kafka's format version 2 ("magic 2").
//!
//! All input is untrusted: parsing never panics, and no allocation is sized only by a length or
//! count that the input declares.
//!
//! ```text
//! byte  0  base offset            i64   stamped by the leader, outside the checksum
//!       8  batch length           i32   bytes after this field
//!      12  leader epoch           i32   stamped by the leader, outside the checksum
//!      16  magic                  i8    2
//!      17  CRC-32C                u32   over everything from byte 21 on
//!      21  attributes             i16   bits 0-2 codec, 3 append time, 4 transactional,
//!                                       5 control, 6 delete horizon
//!      23  last offset delta      i32
//!      27  base timestamp         i64   ms
//!      35  max timestamp          i64   ms
//!      43  producer id            i64   -1: none
//!      51  producer epoch         i16
//!      53  base sequence          i32
//!      57  record count           i32
//!      61  records, compressed together with the codec
//!
//! record: length varint, attributes i8, timestamp delta varlong, offset delta varint,
//!         key and value (each a length varint, -1 for null, then bytes),
//!         header count varint, headers (key and value encoded like the record's)
//! ```
//!
//! Numbers are big-endian; varints are zig-zag encoded.

mod builder;
mod checksum;
mod codec;
mod compact;
mod excerpt;
mod header;
mod message_set;
mod normalize;
mod record;
mod restore;
mod schemas;
mod split;
mod subset;
#[cfg(test)]
mod tests;
mod timestamps;
mod transaction;
mod validate;
mod varint;
mod view;

pub use builder::BatchBuilder;
pub use compact::{CompactRecord, Compacted};
pub use header::{BatchHeader, restamp_producer, sequence_add, stamped_checksum, stamped_prefix};
pub use message_set::{MessageFormat, batch_from_message_set};
pub use normalize::validate_and_normalize;
pub use record::{RecordEnvelope, RecordView};
pub use restore::{check_stored, gap, is_loss, loss, prepare_in_place, prepare_restore};
pub use schemas::SchemaMismatch;
pub use split::BatchPart;
pub use subset::BatchSubset;
pub use timestamps::{check_timestamps, stamp_append_time};
pub use transaction::{
    MARKER_BATCH_BYTES, MarkerBatch, gap_marker, marks_loss, validate_and_normalize_transactional,
    validate_transactional, without_transaction,
};
pub use validate::{BatchLimits, ValidateDepth, validate};
pub use view::{BatchView, Records};

/// The size of a batch header, in bytes.
pub const HEADER_BYTES: usize = 61;
/// The maximum number of records in a batch.
pub const RECORDS_MAX: u32 = 1_000_000;
/// The maximum size of a batch's decompressed records, in bytes.
pub const DECOMPRESSED_BYTES_MAX: usize = 32 << 20;
/// The default limit on a record's key, value, header keys and header values together, in bytes.
pub const RECORD_BYTES_MAX: usize = 1 << 20;
/// The default limit on a batch's encoded size, including its header and after any compression, in
/// bytes.
pub const BATCH_BYTES_MAX: usize = 4 << 20;
/// The largest record in any topic, and so the highest value of `max.message.bytes`, in bytes.
pub const LARGE_RECORD_BYTES_MAX: usize = 20 << 20;
/// The largest encoded batch in any topic, in bytes.
pub const LARGE_BATCH_BYTES_MAX: usize = LARGE_RECORD_BYTES_MAX + BATCH_OVERHEAD_BYTES_MAX;
/// The size limit of a gRPC message that carries records, in bytes.
pub const LARGE_MESSAGE_BYTES_MAX: usize = 24 << 20;
/// The maximum number of headers on a record. A header takes as little as two bytes on the wire,
/// but far more memory in a reader.
pub const RECORD_HEADERS_MAX: u32 = 4096;
/// The magic byte of the only supported format.
pub const MAGIC: i8 = 2;

/// The maximum encoding overhead of a record: its fixed fields and two lengths for each header.
const RECORD_OVERHEAD_BYTES_MAX: usize = 40 + 10 * RECORD_HEADERS_MAX as usize;
/// An upper bound on what a batch adds to the size of a single record.
const BATCH_OVERHEAD_BYTES_MAX: usize = 64 << 10;

const _: () = {
    assert!(RECORD_OVERHEAD_BYTES_MAX + HEADER_BYTES <= BATCH_OVERHEAD_BYTES_MAX);
    assert!(RECORD_BYTES_MAX + BATCH_OVERHEAD_BYTES_MAX <= BATCH_BYTES_MAX);
    assert!(LARGE_BATCH_BYTES_MAX <= DECOMPRESSED_BYTES_MAX);
    assert!(LARGE_BATCH_BYTES_MAX + (1 << 20) <= LARGE_MESSAGE_BYTES_MAX);
    // `RECORDS_MAX` records of the minimum size must fit into a batch.
    assert!(RECORDS_MAX as usize * record::RECORD_ENCODED_BYTES_MIN <= DECOMPRESSED_BYTES_MAX);
    // The format stores lengths and counts as `i32`.
    assert!(DECOMPRESSED_BYTES_MAX <= i32::MAX as usize && RECORDS_MAX <= i32::MAX as u32);
};

/// How the records of a batch are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// gzip.
    Gzip,
    /// Snappy. Written in the framing of Kafka's Java client; read in that framing or as a raw
    /// block.
    Snappy,
    /// LZ4 frame.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl Compression {
    /// Every codec, for tests and listings.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Returns the codec's number in a batch's attributes.
    fn bits(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    /// Returns the codec's name, as used by the topic setting `compression.type`.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

impl std::fmt::Display for Compression {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// An error from parsing, validating or building a batch.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BatchError {
    /// The input ends before the batch does.
    #[error("the batch is truncated: {have} bytes, but at least {need} are needed")]
    Truncated {
        /// The number of bytes available.
        have: usize,
        /// The number of bytes required.
        need: usize,
    },
    /// The input continues after the batch.
    #[error("{extra} bytes follow the batch; send exactly one batch")]
    TrailingBytes {
        /// The number of bytes after the batch.
        extra: usize,
    },
    /// The format version is not 2.
    #[error("record batch format (magic) {0} is not supported, only 2 is")]
    UnsupportedMagic(i8),
    /// The checksum does not match the bytes.
    #[error("checksum mismatch: the header has {stated:#010x}, but the data has {computed:#010x}")]
    ChecksumMismatch {
        /// The checksum in the header.
        stated: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
    /// The codec number is unknown.
    #[error("unknown compression codec {0}")]
    UnknownCompression(i16),
    /// An attribute bit is unknown, or may not be set by clients.
    #[error("attribute bits {0:#06x} may not be set by a client")]
    ForbiddenAttributes(i16),
    /// A header field has an invalid value.
    #[error("{field} {value} is not valid: {problem}")]
    InvalidField {
        /// The field's name.
        field: &'static str,
        /// The field's value.
        value: i64,
        /// Why the value is invalid.
        problem: &'static str,
    },
    /// A record is malformed.
    #[error("record {index} is malformed: {problem}")]
    InvalidRecord {
        /// Position of the record in the batch, from 0.
        index: u32,
        /// How the record is malformed.
        problem: &'static str,
    },
    /// The batch continues after its last record.
    #[error("{extra} bytes follow the last record")]
    TrailingRecordBytes {
        /// The number of bytes after the last record.
        extra: usize,
    },
    /// The header's max timestamp is not the largest timestamp of the records.
    #[error("max timestamp mismatch: the header has {stated}, but the records have {actual}")]
    MaxTimestampMismatch {
        /// The max timestamp in the header.
        stated: i64,
        /// The largest timestamp among the records.
        actual: i64,
    },
    /// A timestamp's delta from the batch's base timestamp overflows.
    #[error("timestamp {timestamp_ms} is too far from the batch's first, {base_timestamp_ms}")]
    TimestampOutOfRange {
        /// The record's timestamp.
        timestamp_ms: i64,
        /// The batch's base timestamp.
        base_timestamp_ms: i64,
    },
    /// A record's timestamp is further from the broker's clock than its topic allows.
    #[error(
        "record {index} has timestamp {timestamp_ms}, but {} allows none {} {limit_ms}",
        if .timestamp_ms < .limit_ms { "message.timestamp.before.max.ms" } else { "message.timestamp.after.max.ms" },
        if .timestamp_ms < .limit_ms { "before" } else { "after" }
    )]
    TimestampNotAllowed {
        /// Position of the record in the batch, from 0.
        index: u32,
        /// The record's timestamp.
        timestamp_ms: i64,
        /// The allowed timestamp that is nearest to it.
        limit_ms: i64,
    },
    /// A record's value does not identify a schema that its topic accepts.
    #[error("record {index} {why}")]
    SchemaNotAllowed {
        /// Position of the record in the batch, from 0.
        index: u32,
        /// What is wrong, and what to do.
        why: String,
    },
    /// A record is larger than the limit.
    #[error("record {index} has {bytes} bytes, more than the {bytes_max} allowed")]
    RecordTooLarge {
        /// Position of the record in the batch, from 0.
        index: u32,
        /// Bytes of key, value and headers.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// A record has more headers than the limit.
    #[error("record {index} has {headers} headers, more than the {headers_max} allowed")]
    TooManyHeaders {
        /// Position of the record in the batch, from 0.
        index: u32,
        /// The number of headers on the record.
        headers: usize,
        /// The limit.
        headers_max: u32,
    },
    /// The batch is larger than the limit.
    #[error("the batch has {bytes} bytes, more than the {bytes_max} allowed")]
    BatchTooLarge {
        /// The size of the batch.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// The batch has more records than the limit.
    #[error("the batch has {records} records, more than the {records_max} allowed")]
    TooManyRecords {
        /// The number of records in the batch.
        records: i64,
        /// The limit.
        records_max: u32,
    },
    /// The decompressed records exceed the limit.
    #[error("the batch decompresses to more than the {bytes_max} bytes allowed")]
    DecompressedTooLarge {
        /// The limit.
        bytes_max: usize,
    },
    /// The records cannot be decompressed.
    #[error("the batch's {compression} data is damaged")]
    Decompress {
        /// The codec.
        compression: Compression,
        /// The codec's error.
        source: std::io::Error,
    },
    /// The records could not be compressed.
    #[error("compressing the batch with {compression} failed")]
    Compress {
        /// The codec.
        compression: Compression,
        /// The codec's error.
        source: std::io::Error,
    },
    /// The batch has no records.
    #[error("a batch needs at least one record")]
    Empty,
}

impl BatchError {
    /// Returns the position in the batch of the record that is at fault, if a single one is.
    pub fn record_index(&self) -> Option<u32> {
        match self {
            Self::InvalidRecord { index, .. }
            | Self::TimestampNotAllowed { index, .. }
            | Self::SchemaNotAllowed { index, .. }
            | Self::RecordTooLarge { index, .. }
            | Self::TooManyHeaders { index, .. } => Some(*index),
            _ => None,
        }
    }

    /// Whether the error is an exceeded limit rather than malformed input, so that smaller records
    /// or batches may be accepted.
    pub fn is_over_limit(&self) -> bool {
        matches!(
            self,
            Self::RecordTooLarge { .. }
                | Self::TooManyHeaders { .. }
                | Self::BatchTooLarge { .. }
                | Self::TooManyRecords { .. }
                | Self::DecompressedTooLarge { .. }
        )
    }
}
