//! Checks a batch's timestamps against a topic's limits, and replaces them with the append time.

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::compact::RawRecords;
use super::header::{self, BatchHeader};
use super::{BatchError, BatchLimits, Compression, HEADER_BYTES, codec};

/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

/// Checks that every record of a validated batch either has no timestamp or has one in `allowed`.
///
/// # Errors
/// For the first timestamp outside `allowed`, or if the records exceed `limits` when decompressed.
pub fn check_timestamps(
    batch: &[u8],
    allowed: &RangeInclusive<i64>,
    limits: &BatchLimits,
) -> Result<(), BatchError> {
    let header = BatchHeader::read(batch)?;
    // Validation has verified the max timestamp, so only a lower bound requires the records.
    if *allowed.start() == i64::MIN && header.max_timestamp_ms <= *allowed.end() {
        return Ok(());
    }
    let decompressed;
    let data = match header.compression()? {
        Compression::None => &batch[HEADER_BYTES..],
        compression => {
            let bytes_max = limits.decompressed_bytes_max;
            decompressed = codec::decompress(
                compression,
                &batch[HEADER_BYTES..],
                bytes_max,
                codec::Source::Accepted,
            )?;
            &decompressed[..]
        }
    };
    // A client's base offset is arbitrary, and must not make the records' offsets overflow.
    let header = BatchHeader { base_offset: 0, ..header };
    for (index, record) in (0..).zip(RawRecords::new(&header, data)) {
        let timestamp_ms = header.base_timestamp_ms.saturating_add(record?.timestamp_delta);
        if timestamp_ms != NO_TIMESTAMP && !allowed.contains(&timestamp_ms) {
            let is_too_early = timestamp_ms < *allowed.start();
            let limit_ms = if is_too_early { *allowed.start() } else { *allowed.end() };
            return Err(BatchError::TimestampNotAllowed { index, timestamp_ms, limit_ms });
        }
    }
    Ok(())
}

/// Returns a copy of a validated batch in which every record has the timestamp `append_time_ms`.
/// `header` is the batch's header. Only the header changes, so compressed records stay as they are.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn stamp_append_time(batch: &[u8], header: &BatchHeader, append_time_ms: i64) -> Bytes {
    let mut copy = batch.to_vec();
    header::amend(&mut copy, &header.with_append_time(append_time_ms));
    copy.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, BatchView, prepare_restore};

    fn batch(compression: Compression, timestamps: &[i64]) -> Bytes {
        let mut builder = BatchBuilder::new(compression);
        builder.set_producer(7, 1, 40);
        for timestamp_ms in timestamps {
            builder.push(*timestamp_ms, Some(b"k"), Some(&[7; 200]), &[]).unwrap();
        }
        builder.build().unwrap()
    }

    #[test]
    fn first_record_outside_the_range_is_reported() {
        for compression in Compression::ALL {
            let batch = batch(compression, &[50, NO_TIMESTAMP, 40, 60]);
            let check = |allowed| match check_timestamps(&batch, &allowed, &BatchLimits::default())
            {
                Err(BatchError::TimestampNotAllowed { index, limit_ms, .. }) => {
                    Some((index, limit_ms))
                }
                outcome => outcome.map(|()| None).unwrap(),
            };
            assert_eq!(check(40..=60), None);
            assert_eq!(check(i64::MIN..=60), None);
            assert_eq!(check(41..=59), Some((2, 41)));
            assert_eq!(check(i64::MIN..=59), Some((3, 59)));
        }
    }

    #[test]
    fn stamped_batch_is_valid_and_can_be_restored() {
        for compression in Compression::ALL {
            let batch = batch(compression, &[50, 9_000, 40]);
            let stamped = stamp_append_time(&batch, &BatchHeader::read(&batch).unwrap(), 777);
            assert_eq!(stamped[HEADER_BYTES..], batch[HEADER_BYTES..]);
            assert_eq!(BatchView::parse(stamped.clone()).unwrap().header().producer_id, 7);
            let (restored, _) = prepare_restore(stamped, &BatchLimits::default()).unwrap();
            let records = BatchView::parse(restored).unwrap().records().unwrap();
            assert!(records.map(|record| record.unwrap().timestamp_ms).eq([777; 3]));
        }
    }

    #[test]
    fn stamping_does_not_hide_corruption() {
        let mut batch = batch(Compression::None, &[50]).to_vec();
        batch[100] ^= 1;
        let stamped = stamp_append_time(&batch, &BatchHeader::read(&batch).unwrap(), 777);
        assert!(matches!(BatchView::parse(stamped), Err(BatchError::ChecksumMismatch { .. })));
    }
}
