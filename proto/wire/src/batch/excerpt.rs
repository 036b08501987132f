//! Extracts a smaller batch from a stored one, for a reader whose quota does not cover the whole
//! batch.

use bytes::Bytes;

use super::compact::RawRecords;
use super::header::{self, BatchHeader, sequence_add};
use super::{BatchView, Compression, HEADER_BYTES};

impl BatchView {
    /// Returns a batch of the records from `offset` on, as many as fit into `bytes_max` but at
    /// least one. Each record keeps its offset, timestamp and sequence number. The last excerpt
    /// ends where this batch does, even if compaction has removed its last records.
    ///
    /// Returns `None` if the batch is compressed, a control batch or malformed, or if it has no
    /// record from `offset` on.
    pub fn excerpt(&self, offset: i64, bytes_max: usize) -> Option<Bytes> {
        let old = *self.header();
        if old.compression().ok()? != Compression::None || old.is_control() {
            return None;
        }
        let base_offset = offset.max(old.base_offset);
        let skipped = i32::try_from(base_offset.checked_sub(old.base_offset)?).ok()?;
        let mut batch = vec![0; HEADER_BYTES];
        let mut new = BatchHeader { base_offset, record_count: 0, ..old };
        new.last_offset_delta = old.last_offset_delta.checked_sub(skipped)?;
        let (mut max_timestamp_ms, mut last_delta) = (i64::MIN, 0);
        for record in RawRecords::new(&old, &self.bytes()[HEADER_BYTES..]) {
            let mut record = record.ok()?;
            if record.summary.offset < base_offset {
                continue;
            }
            if new.record_count > 0 && batch.len() + record.encoded.len() > bytes_max {
                new.last_offset_delta = last_delta;
                break;
            }
            record.offset_delta -= skipped;
            record.write_with_timestamp(record.timestamp_delta, &mut batch);
            let timestamp_ms = old.base_timestamp_ms.checked_add(record.timestamp_delta)?;
            max_timestamp_ms = max_timestamp_ms.max(timestamp_ms);
            last_delta = record.offset_delta;
            new.record_count += 1;
        }
        if new.record_count == 0 {
            return None;
        }
        if !old.is_log_append_time() {
            new.max_timestamp_ms = max_timestamp_ms;
        }
        if old.base_sequence >= 0 {
            new.base_sequence = sequence_add(old.base_sequence, skipped.unsigned_abs());
        }
        header::seal(&mut batch, &new);
        Some(batch.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::batch::{BatchBuilder, Compacted, stamped_prefix};

    const BASE_OFFSET: i64 = 1_000;

    fn stored(compression: Compression, records: &[(i64, usize, bool)]) -> BatchView {
        let mut builder = BatchBuilder::new(compression);
        builder.set_producer(7, 1, i32::MAX - 3);
        for &(timestamp_ms, bytes, _) in records {
            let headers = [("name", Some(&b"value"[..]))];
            builder.push(timestamp_ms, Some(b"key"), Some(&vec![1; bytes]), &headers).unwrap();
        }
        let mut batch = builder.build().unwrap().to_vec();
        let prefix = stamped_prefix(&batch, BASE_OFFSET, 5);
        batch[..prefix.len()].copy_from_slice(&prefix);
        BatchView::parse(batch.into()).unwrap()
    }

    proptest! {
        #[test]
        fn consecutive_excerpts_hold_the_same_records(
            records in prop::collection::vec((0..1_000_000_i64, 0..300_usize, prop::bool::weighted(0.9)), 1..200),
            bytes_max in 0..5_000_usize,
        ) {
            let whole = stored(Compression::None, &records);
            let mut is_kept = records.iter().map(|record| record.2);
            let whole = match whole.compact(|_| is_kept.next().unwrap(), None).unwrap() {
                Compacted::Rebuilt(batch) => BatchView::parse(batch).unwrap(),
                Compacted::Unchanged | Compacted::Empty => whole,
            };
            let (mut offset, mut found) = (BASE_OFFSET, Vec::new());
            while offset <= whole.header().last_offset() {
                let part = BatchView::parse(whole.excerpt(offset, bytes_max).unwrap()).unwrap();
                let header = *part.header();
                prop_assert!(part.bytes().len() <= bytes_max || header.record_count == 1);
                prop_assert_eq!(header.base_offset, offset);
                prop_assert_eq!(&part.bytes()[12..16], &whole.bytes()[12..16], "the leader epoch");
                found.extend(part.records().unwrap().map(Result::unwrap));
                offset = header.last_offset() + 1;
                if offset > whole.header().last_offset() {
                    prop_assert_eq!(header.last_sequence(), whole.header().last_sequence());
                }
            }
            prop_assert_eq!(found, whole.records().unwrap().map(Result::unwrap).collect::<Vec<_>>());
            prop_assert_eq!(whole.excerpt(offset, bytes_max), None);
        }
    }

    #[test]
    fn excerpt_of_a_compressed_batch_is_none() {
        assert_eq!(stored(Compression::Lz4, &[(1, 10_000, true); 2]).excerpt(BASE_OFFSET, 1), None);
    }
}
