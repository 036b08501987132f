//! Splits a compressed batch into parts that can be read independently.
//!
//! A compressed batch can only be decompressed from its start. A reader that fetches a few records
//! at a time splits it once, and then decompresses only the parts that it needs.

use std::ops::Range;

use bytes::Bytes;

use super::header::BatchHeader;
use super::record::RecordRef;
use super::varint::Cursor;
use super::{BatchError, BatchView, Compression, HEADER_BYTES, Records, codec};

/// A run of consecutive records from a batch. Parts exist only in memory.
#[derive(Clone, Debug)]
pub struct BatchPart {
    /// The batch's header, with the record count and last offset delta of this part.
    header: BatchHeader,
    /// The encoded records; an LZ4 block if `is_compressed`.
    data: Bytes,
    is_compressed: bool,
    decompressed_bytes: usize,
    max_timestamp_ms: i64,
}

impl BatchPart {
    /// The offset of the last record.
    pub fn last_offset(&self) -> i64 {
        self.header.base_offset.saturating_add(self.header.last_offset_delta.into())
    }

    /// The largest timestamp of its records, in milliseconds since the Unix epoch.
    pub fn max_timestamp_ms(&self) -> i64 {
        self.max_timestamp_ms
    }

    /// The size of the encoded records once decompressed, in bytes.
    pub fn decompressed_bytes(&self) -> usize {
        self.decompressed_bytes
    }

    /// The memory that the part occupies, in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.data.len()
    }

    /// Compresses the part with a fast codec. The result shares no memory with other parts.
    #[must_use]
    pub fn compressed(self) -> Self {
        if self.is_compressed {
            return self;
        }
        let data = Bytes::copy_from_slice(&lz4_flex::block::compress(&self.data));
        Self { data, is_compressed: true, ..self }
    }

    /// Returns the records, in order.
    ///
    /// # Errors
    /// If the part cannot be decompressed.
    pub fn records(&self) -> Result<Records, BatchError> {
        if !self.is_compressed {
            return Ok(Records::new(self.header, self.data.clone()));
        }
        match lz4_flex::block::decompress(&self.data, self.decompressed_bytes) {
            Ok(data) => Ok(Records::new(self.header, data.into())),
            Err(error) => Err(BatchError::Decompress {
                compression: Compression::Lz4,
                source: std::io::Error::other(error),
            }),
        }
    }
}

/// The records of a part while the batch is being split.
struct Span {
    bytes: Range<usize>,
    record_count: i32,
    last_offset_delta: i32,
    max_timestamp_delta: i64,
}

impl BatchView {
    /// Decompresses the records and splits them into parts of at most `part_bytes_max` bytes. A
    /// larger record gets its own part. The parts share one buffer.
    ///
    /// # Errors
    /// If the data is corrupt, a record is malformed, or the batch is compressed and decompresses
    /// to more than `decompressed_bytes_max` bytes.
    pub fn split(
        &self,
        part_bytes_max: usize,
        decompressed_bytes_max: usize,
    ) -> Result<Vec<BatchPart>, BatchError> {
        let header = *self.header();
        let encoded = self.bytes().slice(HEADER_BYTES..);
        let data = match header.compression()? {
            Compression::None => encoded,
            compression => {
                let mut data = codec::decompress(
                    compression,
                    &encoded,
                    decompressed_bytes_max,
                    codec::Source::Accepted,
                )?;
                data.shrink_to_fit();
                Bytes::from(data)
            }
        };
        let part = |span: Span| BatchPart {
            header: BatchHeader {
                record_count: span.record_count,
                last_offset_delta: span.last_offset_delta,
                ..header
            },
            decompressed_bytes: span.bytes.len(),
            data: data.slice(span.bytes),
            is_compressed: false,
            max_timestamp_ms: match header.is_log_append_time() {
                true => header.max_timestamp_ms,
                false => header.base_timestamp_ms.saturating_add(span.max_timestamp_delta),
            },
        };
        Ok(spans(&header, &data, part_bytes_max)?.into_iter().map(part).collect())
    }
}

fn spans(header: &BatchHeader, data: &[u8], bytes_max: usize) -> Result<Vec<Span>, BatchError> {
    let mut cursor = Cursor::new(data);
    let mut spans: Vec<Span> = Vec::new();
    for index in 0..header.record_count.max(0).cast_unsigned() {
        let malformed = |problem| BatchError::InvalidRecord { index, problem };
        let start = data.len() - cursor.rest().len();
        let record = RecordRef::read(&mut cursor).map_err(malformed)?;
        let end = data.len() - cursor.rest().len();
        let previous = spans.last().map_or(-1, |span| span.last_offset_delta);
        if record.offset_delta <= previous || record.offset_delta > header.last_offset_delta {
            return Err(malformed("its offset is out of order or outside the batch"));
        }
        match spans.last_mut().filter(|span| end - span.bytes.start <= bytes_max) {
            Some(span) => {
                span.bytes.end = end;
                span.record_count += 1;
                span.last_offset_delta = record.offset_delta;
                span.max_timestamp_delta = span.max_timestamp_delta.max(record.timestamp_delta);
            }
            None => spans.push(Span {
                bytes: start..end,
                record_count: 1,
                last_offset_delta: record.offset_delta,
                max_timestamp_delta: record.timestamp_delta,
            }),
        }
    }
    match cursor.rest().len() {
        0 => Ok(spans),
        extra => Err(BatchError::TrailingRecordBytes { extra }),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::batch::{BatchBuilder, Compacted, DECOMPRESSED_BYTES_MAX, RecordView};

    fn batch(compression: Compression, records: &[(i64, usize)]) -> BatchView {
        let mut builder = BatchBuilder::new(compression);
        for &(timestamp_ms, bytes) in records {
            builder.push(timestamp_ms, Some(b"k"), Some(&vec![7; bytes]), &[("h", None)]).unwrap();
        }
        BatchView::parse(builder.build().unwrap()).unwrap()
    }

    fn all(records: Result<Records, BatchError>) -> Vec<RecordView> {
        records.unwrap().map(Result::unwrap).collect()
    }

    proptest! {
        #[test]
        fn parts_hold_exactly_the_records_of_the_batch(
            compression in prop::sample::select(&Compression::ALL[..]),
            records in prop::collection::vec((0..1_000_i64, 0..400_usize), 1..30),
            part_bytes_max in 1..1_000_usize,
            keep_every in 1..4_i64,
        ) {
            let mut view = batch(compression, &records);
            let compacted = view.compact(|record| record.offset % keep_every == 0, None).unwrap();
            if let Compacted::Rebuilt(bytes) = compacted {
                view = BatchView::parse(bytes).unwrap();
            }
            let mut joined = Vec::new();
            for part in view.split(part_bytes_max, DECOMPRESSED_BYTES_MAX).unwrap() {
                let records = all(part.records());
                prop_assert!(records.len() == 1 || part.decompressed_bytes() <= part_bytes_max);
                prop_assert_eq!(records.last().unwrap().offset, part.last_offset());
                let newest = records.iter().map(|record| record.timestamp_ms).max();
                prop_assert_eq!(newest, Some(part.max_timestamp_ms()));
                prop_assert_eq!(&all(part.compressed().records()), &records);
                joined.extend(records);
            }
            prop_assert_eq!(joined, all(view.records()));
        }
    }

    #[test]
    fn splitting_stops_at_the_decompression_limit() {
        for compression in Compression::ALL.into_iter().filter(|codec| *codec != Compression::None)
        {
            let error = batch(compression, &[(0, 10_000)]).split(100, 5_000).unwrap_err();
            assert!(matches!(error, BatchError::DecompressedTooLarge { bytes_max: 5_000 }));
        }
    }
}
