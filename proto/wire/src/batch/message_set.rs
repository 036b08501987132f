//! Converts between record batches and message sets, Kafka's formats 0 and 1.
//!
//! Clients that are configured for a Kafka before 0.11 send and expect message sets. They are never
//! stored.
//!
//! ```text
//! message: offset i64, size i32, CRC-32 u32 over the following fields, magic i8,
//!          attributes i8 (bits 0-2 codec), timestamp i64 (magic 1 only),
//!          key and value (each a length i32, -1 for null, then bytes)
//! ```
//!
//! The value of a compressed message is a whole message set, whose messages are uncompressed.

use std::borrow::Cow;

use bytes::{Buf, BufMut, Bytes};

use super::header::{self, BatchHeader};
use super::{BatchError, Compression, HEADER_BYTES, MAGIC, codec, varint};

/// The position of the magic byte, which is the same in every format.
const MAGIC_AT: usize = 16;
const CRC_AT: usize = 12;
const SIZE_AT: usize = 8;
const CODEC_BITS: i8 = 0b111;

/// The format of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageFormat {
    /// Magic 0, without timestamps.
    V0,
    /// Magic 1, since Kafka 0.10.
    V1,
}

impl MessageFormat {
    /// Returns the format of the first message in `records`, or `None` for anything else, such as
    /// a record batch.
    pub fn of(records: &[u8]) -> Option<Self> {
        match records.get(MAGIC_AT)? {
            0 => Some(Self::V0),
            1 => Some(Self::V1),
            _ => None,
        }
    }

    /// Returns the encoded size of a message, in bytes.
    pub fn message_bytes(self, key: Option<&[u8]>, value: Option<&[u8]>) -> usize {
        let overhead = match self {
            Self::V0 => 26,
            Self::V1 => 34,
        };
        overhead + key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len)
    }

    /// Appends an uncompressed message to `out`.
    pub fn write(
        self,
        offset: i64,
        timestamp_ms: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        out: &mut Vec<u8>,
    ) {
        let start = out.len();
        out.put_i64(offset);
        out.put_i32(length(self.message_bytes(key, value) - CRC_AT));
        let (crc, magic, attributes) = (0, i8::from(self == Self::V1), 0);
        out.put_u32(crc);
        out.put_i8(magic);
        out.put_i8(attributes);
        if self == Self::V1 {
            out.put_i64(timestamp_ms);
        }
        for bytes in [key, value] {
            out.put_i32(bytes.map_or(-1, |bytes| length(bytes.len())));
            out.put_slice(bytes.unwrap_or_default());
        }
        seal(&mut out[start..]);
    }
}

/// Converts a message set from a producer into one batch, which is compressed with the codec of
/// the first message. Messages without a timestamp get `now_ms`.
///
/// # Errors
/// If the set is empty, malformed or corrupt, or if its compressed messages together decompress to
/// more than `decompressed_bytes_max` bytes.
pub fn batch_from_message_set(
    mut set: &[u8],
    now_ms: i64,
    decompressed_bytes_max: usize,
) -> Result<Bytes, BatchError> {
    let mut records = RecordWriter { now_ms, ..RecordWriter::default() };
    let (mut compression, mut bytes_left) = (None, decompressed_bytes_max);
    while !set.is_empty() {
        let message = Message::read(&mut set, records.count)?;
        compression.get_or_insert(message.compression);
        if message.compression == Compression::None {
            records.push(&message)?;
            continue;
        }
        let decompressed = message.decompress(bytes_left).map_err(|error| match error {
            BatchError::DecompressedTooLarge { .. } => {
                BatchError::DecompressedTooLarge { bytes_max: decompressed_bytes_max }
            }
            error => error,
        })?;
        bytes_left -= decompressed.len();
        let mut inner = &decompressed[..];
        while !inner.is_empty() {
            let index = records.count;
            let message = Message::read(&mut inner, index)?;
            if message.compression != Compression::None {
                let problem = "a compressed message contains another";
                return Err(BatchError::InvalidRecord { index, problem });
            }
            records.push(&message)?;
        }
    }
    records.into_batch(compression.unwrap_or_default())
}

struct Message<'a> {
    format: MessageFormat,
    compression: Compression,
    timestamp_ms: Option<i64>,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// Removes the first message from `set`. Its offset is ignored, because the leader assigns
    /// offsets.
    fn read(set: &mut &'a [u8], index: u32) -> Result<Self, BatchError> {
        let malformed = |problem| BatchError::InvalidRecord { index, problem };
        let truncated = || malformed("the message is truncated");
        let format = MessageFormat::of(set);
        *set = set.get(SIZE_AT..).ok_or_else(truncated)?;
        let mut fields = read_nullable(set).flatten().ok_or_else(truncated)?;
        let stated = fields.try_get_u32().map_err(|_| truncated())?;
        let computed = crc32(fields);
        if stated != computed {
            return Err(BatchError::ChecksumMismatch { stated, computed });
        }
        let magic = fields.try_get_i8().map_err(|_| truncated())?;
        let format = format.ok_or(BatchError::UnsupportedMagic(magic))?;
        let compression = match fields.try_get_i8().map_err(|_| truncated())? & CODEC_BITS {
            0 => Compression::None,
            1 => Compression::Gzip,
            2 => Compression::Snappy,
            3 => Compression::Lz4,
            // Zstandard requires format 2 (KIP-110).
            codec => return Err(BatchError::UnknownCompression(codec.into())),
        };
        let timestamp_ms = match format {
            MessageFormat::V0 => None,
            MessageFormat::V1 => Some(fields.try_get_i64().map_err(|_| truncated())?),
        };
        let key = read_nullable(&mut fields).ok_or_else(truncated)?;
        let value = read_nullable(&mut fields).ok_or_else(truncated)?;
        if !fields.is_empty() {
            return Err(malformed("bytes follow the message's value"));
        }
        let timestamp_ms = timestamp_ms.filter(|timestamp_ms| *timestamp_ms != -1);
        Ok(Self { format, compression, timestamp_ms, key, value })
    }

    fn decompress(&self, bytes_max: usize) -> Result<Vec<u8>, BatchError> {
        let mut data = Cow::Borrowed(self.value.unwrap_or_default());
        if (self.format, self.compression) == (MessageFormat::V0, Compression::Lz4) {
            repair_lz4_checksum(data.to_mut());
        }
        codec::decompress(self.compression, &data, bytes_max, codec::Source::Request)
    }
}

/// Removes a length and that many bytes from `input`. Returns `None` if they are malformed.
fn read_nullable<'a>(input: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match input.try_get_i32().ok()? {
        -1 => Some(None),
        length => input.split_off(..usize::try_from(length).ok()?).map(Some),
    }
}

/// Recomputes the checksum of an LZ4 frame's descriptor, which clients compute over the wrong bytes
/// in format 0 (KIP-57). The message's CRC has already covered the descriptor.
fn repair_lz4_checksum(frame: &mut [u8]) {
    const DESCRIPTOR_AT: usize = 4;
    const HAS_CONTENT_SIZE: u8 = 1 << 3;
    let Some(flags) = frame.get(DESCRIPTOR_AT) else { return };
    let checksum_at = DESCRIPTOR_AT + if flags & HAS_CONTENT_SIZE == 0 { 2 } else { 10 };
    if checksum_at < frame.len() {
        let hash = twox_hash::XxHash32::oneshot(0, &frame[DESCRIPTOR_AT..checksum_at]);
        frame[checksum_at] = hash.to_le_bytes()[1];
    }
}

/// Encodes messages as the records of a batch. Unlike `BatchBuilder`, it limits no sizes: limits
/// apply to the compressed batch, when the caller validates it.
#[derive(Default)]
struct RecordWriter {
    now_ms: i64,
    encoded: Vec<u8>,
    count: u32,
    base_timestamp_ms: i64,
    max_timestamp_ms: i64,
}

impl RecordWriter {
    fn push(&mut self, message: &Message<'_>) -> Result<(), BatchError> {
        let timestamp_ms = message.timestamp_ms.unwrap_or(self.now_ms);
        if self.count == 0 {
            (self.base_timestamp_ms, self.max_timestamp_ms) = (timestamp_ms, timestamp_ms);
        }
        let base_timestamp_ms = self.base_timestamp_ms;
        let timestamp_delta = timestamp_ms
            .checked_sub(base_timestamp_ms)
            .ok_or(BatchError::TimestampOutOfRange { timestamp_ms, base_timestamp_ms })?;
        let nullable_length =
            |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| i64::from(length(bytes.len())));
        let (key, value) = (message.key.unwrap_or_default(), message.value.unwrap_or_default());
        // A zero varint is also the single zero byte of the record's attributes.
        let (attributes, offset_delta, header_count) = (0, i64::from(self.count), 0);
        let fields: [(i64, &[u8]); 6] = [
            (attributes, &[]),
            (timestamp_delta, &[]),
            (offset_delta, &[]),
            (nullable_length(message.key), key),
            (nullable_length(message.value), value),
            (header_count, &[]),
        ];
        let sizes = fields.map(|(number, bytes)| varint::encoded_len(number) + bytes.len());
        self.write(length(sizes.iter().sum()).into(), &[]);
        for (number, bytes) in fields {
            self.write(number, bytes);
        }
        self.max_timestamp_ms = self.max_timestamp_ms.max(timestamp_ms);
        self.count += 1;
        Ok(())
    }

    /// Writes a varint, followed by `bytes`.
    fn write(&mut self, number: i64, bytes: &[u8]) {
        varint::push(number, &mut self.encoded);
        self.encoded.put_slice(bytes);
    }

    fn into_batch(self, compression: Compression) -> Result<Bytes, BatchError> {
        if self.count == 0 {
            return Err(BatchError::Empty);
        }
        let mut batch = vec![0; HEADER_BYTES];
        codec::compress(compression, &self.encoded, &mut batch)?;
        let record_count = self.count.cast_signed();
        let header = BatchHeader {
            base_offset: 0,
            batch_length: 0,
            leader_epoch: -1,
            magic: MAGIC,
            crc: 0,
            attributes: compression.bits(),
            last_offset_delta: record_count - 1,
            base_timestamp_ms: self.base_timestamp_ms,
            max_timestamp_ms: self.max_timestamp_ms,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            record_count,
        };
        header::seal(&mut batch, &header);
        Ok(batch.into())
    }
}

/// Fills in the checksum of an encoded message.
fn seal(message: &mut [u8]) {
    let crc = crc32(&message[MAGIC_AT..]);
    message[CRC_AT..MAGIC_AT].copy_from_slice(&crc.to_be_bytes());
}

fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

/// Converts the length of a record or one of its fields, which is far below `i32::MAX`.
fn length(bytes: usize) -> i32 {
    i32::try_from(bytes).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::MessageFormat::{V0, V1};
    use super::*;
    use crate::batch::{BatchLimits, BatchView, ValidateDepth, validate};

    const NOW_MS: i64 = 5_000;

    fn plain(format: MessageFormat) -> Vec<u8> {
        let mut set = Vec::new();
        format.write(0, 9_000, Some(b"k"), Some(b"one"), &mut set);
        format.write(0, -1, None, Some(b""), &mut set);
        format.write(0, 1_000, Some(b""), None, &mut set);
        set
    }

    fn wrapper(format: MessageFormat, compression: Compression, value: &[u8]) -> Vec<u8> {
        let mut message = Vec::new();
        format.write(0, 0, None, Some(value), &mut message);
        message[MAGIC_AT + 1] = compression.bits().to_le_bytes()[0];
        seal(&mut message);
        message
    }

    fn compressed(format: MessageFormat, compression: Compression, set: &[u8]) -> Vec<u8> {
        let mut value = Vec::new();
        codec::compress(compression, set, &mut value).unwrap();
        wrapper(format, compression, &value)
    }

    fn convert(set: &[u8]) -> Result<Bytes, BatchError> {
        batch_from_message_set(set, NOW_MS, 1 << 20)
    }

    #[test]
    fn messages_keep_their_keys_values_timestamps_and_codec() {
        let codecs = [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4];
        for (format, timestamps) in [(V0, [NOW_MS; 3]), (V1, [9_000, NOW_MS, 1_000])] {
            for compression in codecs {
                let set = match compression {
                    Compression::None => plain(format),
                    _ => compressed(format, compression, &plain(format)),
                };
                let batch = convert(&set.repeat(2)).unwrap();
                let header = validate(&batch, ValidateDepth::Structure, &BatchLimits::default());
                assert_eq!(header.unwrap().compression().unwrap(), compression);
                let records = BatchView::parse(batch).unwrap().records().unwrap();
                let records = records.map(Result::unwrap);
                let found: Vec<_> = records.map(|it| (it.timestamp_ms, it.key, it.value)).collect();
                let expected = [
                    (timestamps[0], Some("k".into()), Some("one".into())),
                    (timestamps[1], None, Some(Bytes::new())),
                    (timestamps[2], Some(Bytes::new()), None),
                ];
                assert_eq!(found, [expected.clone(), expected].concat(), "{format:?}");
            }
        }
    }

    #[test]
    fn wrong_lz4_descriptor_checksum_is_accepted_only_in_format_0() {
        for format in [V0, V1] {
            let mut frame = Vec::new();
            codec::compress(Compression::Lz4, &plain(format), &mut frame).unwrap();
            // The checksum follows the magic, two bytes of flags and the content size.
            frame[14] ^= 0xff;
            assert_eq!(convert(&wrapper(format, Compression::Lz4, &frame)).is_ok(), format == V0);
        }
    }

    #[test]
    fn decompression_limit_covers_all_messages_together() {
        let set = compressed(V1, Compression::Gzip, &plain(V1)).repeat(2);
        let bytes = 2 * plain(V1).len();
        batch_from_message_set(&set, NOW_MS, bytes).unwrap();
        let error = batch_from_message_set(&set, NOW_MS, bytes - 1).unwrap_err();
        assert!(matches!(error, BatchError::DecompressedTooLarge { .. }), "{error}");
    }

    #[test]
    fn corrupt_truncated_nested_and_empty_sets_are_rejected() {
        let mut corrupt = plain(V1);
        corrupt[20] ^= 1;
        assert!(matches!(convert(&corrupt), Err(BatchError::ChecksumMismatch { .. })));
        let truncated = convert(plain(V1).split_last().unwrap().1);
        assert!(matches!(truncated, Err(BatchError::InvalidRecord { index: 2, .. })));
        let gzip = |set: &[u8]| compressed(V1, Compression::Gzip, set);
        let nested = convert(&gzip(&gzip(&plain(V1))));
        assert!(matches!(nested, Err(BatchError::InvalidRecord { index: 0, .. })));
        assert!(matches!(convert(&gzip(&[])), Err(BatchError::Empty)));
        let zstd = convert(&compressed(V1, Compression::Zstd, &plain(V1)));
        assert!(matches!(zstd, Err(BatchError::UnknownCompression(4))));
    }

    proptest! {
        #[test]
        fn mutated_message_is_rejected_or_becomes_a_valid_batch(at in 0..38_usize, byte: u8) {
            let mut message = Vec::new();
            V1.write(0, 9_000, Some(b"k"), Some(b"one"), &mut message);
            message[at] = byte;
            seal(&mut message);
            if let Ok(batch) = convert(&message) {
                validate(&batch, ValidateDepth::Structure, &BatchLimits::default()).unwrap();
            }
        }
    }
}
