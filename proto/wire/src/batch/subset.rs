//! Builds a batch from the records of a stored one, for a reader with a filter or another format.

use bytes::Bytes;

use super::header::{self, BatchHeader};
use super::{BatchError, BatchView, HEADER_BYTES, RecordView, varint};

/// An uncompressed batch under construction. Like a compacted batch, it keeps the base offset, the
/// leader epoch and the producer of the stored one. It ends with its last record.
#[derive(Debug)]
pub struct BatchSubset {
    header: BatchHeader,
    bytes: Vec<u8>,
}

impl BatchSubset {
    /// Starts an empty subset of the batch with this header.
    pub fn new(stored: &BatchHeader) -> Self {
        let header = BatchHeader { record_count: 0, max_timestamp_ms: i64::MIN, ..*stored };
        Self { header: header.without_compression(), bytes: Vec::new() }
    }

    /// Adds a record of the stored batch, which must follow those added so far.
    pub fn push(&mut self, record: &RecordView) {
        let header = &mut self.header;
        let offset_delta = record.offset.saturating_sub(header.base_offset);
        header.last_offset_delta = i32::try_from(offset_delta).unwrap_or(i32::MAX);
        header.max_timestamp_ms = header.max_timestamp_ms.max(record.timestamp_ms);
        header.record_count += 1;
        let timestamp_delta = record.timestamp_ms.wrapping_sub(header.base_timestamp_ms);
        let header_count = length(record.headers.len());
        let fields = [record.key.as_deref(), record.value.as_deref()];
        let headers =
            record.headers.iter().flat_map(|(name, value)| [Some(&name[..]), value.as_deref()]);
        let numbers = fields.into_iter().chain(headers.clone()).map(nullable_length);
        let numbers = numbers.chain([timestamp_delta, offset_delta, header_count]);
        let body = 1 + numbers.map(varint::encoded_len).sum::<usize>() + record.payload_bytes();

        let out = &mut self.bytes;
        out.resize(out.len().max(HEADER_BYTES), 0);
        varint::push(length(body), out);
        // A record's attributes are unused.
        out.push(0);
        varint::push(timestamp_delta, out);
        varint::push(offset_delta, out);
        fields.into_iter().for_each(|field| push_nullable(field, out));
        varint::push(header_count, out);
        headers.for_each(|field| push_nullable(field, out));
    }

    /// Returns the batch, or `None` if it has no records.
    pub fn finish(mut self) -> Option<Bytes> {
        (!self.bytes.is_empty()).then(|| {
            header::seal(&mut self.bytes, &self.header);
            self.bytes.shrink_to_fit();
            self.bytes.into()
        })
    }
}

impl BatchView {
    /// Returns an uncompressed copy in which `convert` has replaced each record's key and value.
    /// It covers the same offsets. A control batch is returned as it is.
    ///
    /// # Errors
    /// As for [`BatchView::records`], and if a record is malformed.
    #[doc(hidden)]
    pub fn convert_records(
        &self,
        convert: impl Fn(Option<Bytes>, Option<Bytes>) -> (Option<Bytes>, Option<Bytes>),
    ) -> Result<Bytes, BatchError> {
        if self.header().is_control() {
            return Ok(self.bytes().clone());
        }
        let mut copy = BatchSubset::new(self.header());
        for record in self.records()? {
            let record = record?;
            let (key, value) = convert(record.key, record.value);
            copy.push(&RecordView { key, value, ..record });
        }
        // If compaction removed the last records, a reader must still move past their offsets.
        copy.header.last_offset_delta = self.header().last_offset_delta;
        Ok(copy.finish().unwrap_or_else(|| self.bytes().clone()))
    }
}

fn length(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

fn nullable_length(field: Option<&[u8]>) -> i64 {
    field.map_or(-1, |bytes| length(bytes.len()))
}

fn push_nullable(field: Option<&[u8]>, out: &mut Vec<u8>) {
    varint::push(nullable_length(field), out);
    out.extend_from_slice(field.unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::batch::{BatchBuilder, Compacted, Compression};

    #[test]
    fn converted_batch_keeps_its_producer_and_the_offsets_that_were_compacted() {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(7, 1, 0);
        builder.set_transactional(true);
        (0..3).for_each(|time_ms| builder.push(time_ms, Some(b"key"), None, &[]).unwrap());
        let stored = BatchView::parse(builder.build().unwrap()).unwrap();
        let Ok(Compacted::Rebuilt(stored)) = stored.compact(|it| it.offset == 1, Some(99)) else {
            panic!("one record remains");
        };
        let swapped = BatchView::parse(stored).unwrap().convert_records(|key, value| (value, key));
        let swapped = BatchView::parse(swapped.unwrap()).unwrap();
        let header = swapped.header();
        assert_eq!(
            (header.last_offset(), header.producer_id, header.is_transactional()),
            (2, 7, true)
        );
        let record = swapped.records().unwrap().next().unwrap().unwrap();
        assert_eq!((record.offset, record.timestamp_ms, record.value), (1, 1, Some("key".into())));
    }

    proptest! {
        #[test]
        fn subset_holds_exactly_the_selected_records(
            compression in prop::sample::select(&Compression::ALL[..]),
            records in prop::collection::vec((0..100_000_i64, 0..300_usize, any::<bool>()), 1..90),
        ) {
            let mut builder = BatchBuilder::new(compression);
            for &(timestamp_ms, bytes, is_wanted) in &records {
                let headers = [("null", None), ("wanted", is_wanted.then_some(&b"yes"[..]))];
                builder.push(timestamp_ms, None, Some(&vec![7; bytes]), &headers).unwrap();
            }
            let stored = BatchView::parse(builder.build().unwrap()).unwrap();
            let (mut subset, mut all) = (BatchSubset::new(stored.header()), stored.records().unwrap());
            while let Some(record) = all.next_where(|it| it.headers().any(|it| it.1.is_some())) {
                subset.push(&record.unwrap());
            }
            let read = |batch: BatchView| Vec::from_iter(batch.records().unwrap().map(Result::unwrap));
            let mut expected = read(stored);
            expected.retain(|it| it.headers[1].1.is_some());
            let found = subset.finish().map(|batch| read(BatchView::parse(batch).unwrap()));
            prop_assert_eq!(found, Some(expected).filter(|it| !it.is_empty()));
        }
    }
}
