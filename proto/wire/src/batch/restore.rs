//! Validates previously stored batches, for restoring a backup or mirroring a topic.
//!
//! Unlike a batch from a client, such a batch may have been compacted and have offsets without a
//! record. Records are never changed.

use bytes::Bytes;

use super::header::{self, BatchHeader};
use super::record::RecordRef;
use super::varint::{Cursor, Problem};
use super::{
    BatchError, BatchLimits, Compression, DECOMPRESSED_BYTES_MAX, HEADER_BYTES, MAGIC,
    RECORD_HEADERS_MAX, codec, validate,
};

/// Checks the header and the checksum of a previously stored batch.
///
/// # Errors
/// Returns the first problem found, as [`validate`](super::validate()) does.
pub fn check_stored(bytes: &[u8], limits: &BatchLimits) -> Result<BatchHeader, BatchError> {
    validate::check_size(bytes, limits)?;
    let header = header::read_checked(bytes)?;
    check_header(&header, limits)?;
    Ok(header)
}

fn check_header(header: &BatchHeader, limits: &BatchLimits) -> Result<(), BatchError> {
    header.compression()?;
    let forbidden = header.attributes_never_stored();
    if forbidden != 0 {
        return Err(BatchError::ForbiddenAttributes(forbidden));
    }
    let records = i64::from(header.record_count);
    if records > i64::from(limits.records_max) {
        return Err(BatchError::TooManyRecords { records, records_max: limits.records_max });
    }
    if records > i64::from(header.offset_span()) {
        let (field, problem) = ("record count", "it is larger than the number of offsets");
        return Err(BatchError::InvalidField { field, value: records, problem });
    }
    if header.is_transactional() && header.base_sequence == -1 {
        // A group coordinator writes a transaction's offsets without a sequence number.
        return validate::check_producer(&BatchHeader { base_sequence: 0, ..*header });
    }
    validate::check_producer(header)
}

/// Fully validates a previously stored batch, and returns the batch to restore with its header.
///
/// Any producer ID is removed, because it may now belong to another producer, whose events would be
/// mistaken for duplicates. So is the transactional bit, because no marker will follow. Removing
/// them requires a copy and a new checksum.
///
/// # Errors
/// Returns the first problem found, as [`validate`](super::validate()) does.
pub fn prepare_restore(
    batch: Bytes,
    limits: &BatchLimits,
) -> Result<(Bytes, BatchHeader), BatchError> {
    let stated = check_stored(&batch, limits)?;
    check_records(&batch, &stated, limits)?;
    header::replace_header(batch, stated, without_producer(stated))
}

/// Like [`prepare_restore`], but changes the header in place, and accepts any producer fields.
///
/// # Errors
/// Returns the first problem found, and leaves the batch unchanged.
pub fn prepare_in_place(batch: &mut [u8], limits: &BatchLimits) -> Result<BatchHeader, BatchError> {
    validate::check_size(batch, limits)?;
    let corrected = without_producer(header::read_checked(batch)?);
    check_header(&corrected, limits)?;
    check_records(batch, &corrected, limits)?;
    header::amend(batch, &corrected);
    BatchHeader::read(batch)
}

fn without_producer(header: BatchHeader) -> BatchHeader {
    let header = header.with_transactional(false);
    BatchHeader { producer_id: -1, producer_epoch: -1, base_sequence: -1, ..header }
}

/// Checks that readers can decode every record. It allocates only to decompress.
fn check_records(
    batch: &[u8],
    header: &BatchHeader,
    limits: &BatchLimits,
) -> Result<(), BatchError> {
    let decompressed;
    let data = match header.compression()? {
        Compression::None => &batch[HEADER_BYTES..],
        compression => {
            decompressed = codec::decompress(
                compression,
                &batch[HEADER_BYTES..],
                DECOMPRESSED_BYTES_MAX,
                codec::Source::Accepted,
            )?;
            &decompressed[..]
        }
    };
    let (mut cursor, mut last_delta) = (Cursor::new(data), -1);
    let bytes_max = limits.record_bytes_max;
    for index in 0..header.record_count.unsigned_abs() {
        let bytes = check_record(&mut cursor, header, &mut last_delta)
            .map_err(|problem| BatchError::InvalidRecord { index, problem })?;
        if bytes > bytes_max {
            return Err(BatchError::RecordTooLarge { index, bytes, bytes_max });
        }
    }
    match cursor.rest().len() {
        0 => Ok(()),
        extra => Err(BatchError::TrailingRecordBytes { extra }),
    }
}

/// Checks the next record, and returns the size of its key, value and headers.
fn check_record(
    cursor: &mut Cursor<'_>,
    header: &BatchHeader,
    last_delta: &mut i32,
) -> Result<usize, Problem> {
    let record = RecordRef::read(cursor)?;
    if record.offset_delta <= *last_delta || record.offset_delta > header.last_offset_delta {
        return Err("its offset is out of order or outside the batch");
    }
    *last_delta = record.offset_delta;
    header.base_offset.checked_add(record.offset_delta.into()).ok_or("its offset overflows")?;
    let timestamp_ms = header.base_timestamp_ms.checked_add(record.timestamp_delta);
    if timestamp_ms.is_none() && !header.is_log_append_time() {
        return Err("its timestamp overflows");
    }
    if record.headers.declared_count() > RECORD_HEADERS_MAX {
        return Err("it has too many headers");
    }
    let length = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    let mut bytes = length(record.key) + length(record.value);
    for header in record.headers {
        let (key, value) = header?;
        bytes += key.len() + length(value);
    }
    Ok(bytes)
}

/// Returns an empty batch that occupies `offsets` offsets, which must be in `1..=i32::MAX`.
pub fn gap(offsets: u32) -> Bytes {
    // -1 means no timestamp, as in Kafka.
    empty_batch(offsets, -1)
}

/// The base timestamp that marks a [`loss`]. An empty batch has no other use for the field.
pub(super) const LOSS_TIMESTAMP: i64 = -2;

/// Returns a [`gap`] that stands for events which were lost, rather than deleted on purpose.
pub fn loss(offsets: u32) -> Bytes {
    empty_batch(offsets, LOSS_TIMESTAMP)
}

/// Whether `batch` is a [`loss`].
#[inline]
pub fn is_loss(batch: &[u8]) -> bool {
    batch.len() == HEADER_BYTES
        && BatchHeader::read(batch).is_ok_and(|header| header.base_timestamp_ms == LOSS_TIMESTAMP)
}

fn empty_batch(offsets: u32, base_timestamp_ms: i64) -> Bytes {
    let mut bytes = vec![0; HEADER_BYTES];
    let last_offset_delta = i32::try_from(offsets.saturating_sub(1)).unwrap_or(i32::MAX - 1);
    let header = BatchHeader {
        base_offset: 0,
        batch_length: 0,
        leader_epoch: -1,
        magic: MAGIC,
        crc: 0,
        attributes: 0,
        last_offset_delta,
        base_timestamp_ms,
        // Lookups by time skip this batch.
        max_timestamp_ms: -1,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        record_count: 0,
    };
    header::seal(&mut bytes, &header);
    Bytes::from(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, BatchView, Compacted, Compression, ValidateDepth, validate};

    fn stored(compression: Compression) -> BatchView {
        let mut builder = BatchBuilder::new(compression);
        builder.set_producer(7, 1, 40);
        for key in [b"a", b"b", b"c", b"d"] {
            builder.push(9_000, Some(key), Some(&[7; 100]), &[]).unwrap();
        }
        BatchView::parse(builder.build().unwrap()).unwrap()
    }

    #[test]
    fn compacted_batch_is_restored_without_its_producer() {
        for compression in [Compression::None, Compression::Zstd] {
            let whole = stored(compression);
            for horizon in [None, Some(20_000)] {
                let kept = |offset| offset == 1 || offset == 2;
                let compacted = whole.compact(|record| kept(record.offset), horizon).unwrap();
                let Compacted::Rebuilt(compacted) = compacted else { panic!("{compacted:?}") };
                let limits = BatchLimits::default();
                validate(&compacted, ValidateDepth::Structure, &limits).unwrap_err();
                let (restored, header) = prepare_restore(compacted.clone(), &limits).unwrap();
                assert!(header.is_compacted() && !header.is_idempotent());
                assert_eq!((header.record_count, header.offset_span()), (2, 4));
                let records = |batch: Bytes| -> Vec<_> {
                    let view = BatchView::parse(batch).unwrap();
                    view.records().unwrap().map(Result::unwrap).collect()
                };
                assert_eq!(records(restored.clone()), records(compacted));
                assert_eq!(
                    prepare_restore(restored.clone(), &limits).unwrap().0.as_ptr(),
                    restored.as_ptr()
                );
            }
        }
    }

    #[test]
    fn preparing_in_place_gives_the_same_batch() {
        let limits = BatchLimits::default();
        for compression in Compression::ALL {
            let batch = stored(compression).bytes().clone();
            let mut changed = batch.to_vec();
            let header = prepare_in_place(&mut changed, &limits).unwrap();
            assert_eq!((Bytes::from(changed), header), prepare_restore(batch, &limits).unwrap());
        }
    }

    #[test]
    fn gap_occupies_offsets_and_has_no_records() {
        for offsets in [1, 500, i32::MAX.unsigned_abs()] {
            let (gap, header) = prepare_restore(gap(offsets), &BatchLimits::default()).unwrap();
            assert_eq!((header.offset_span(), header.record_count), (offsets, 0));
            assert!(header.is_compacted());
            assert_eq!(BatchView::parse(gap).unwrap().records().unwrap().count(), 0);
        }
    }

    #[test]
    fn inconsistent_headers_and_transaction_flags_are_rejected() {
        let whole = stored(Compression::None);
        let restore_with = |change: fn(&mut BatchHeader)| {
            let mut header = *whole.header();
            change(&mut header);
            let mut bytes = whole.bytes().to_vec();
            header::seal(&mut bytes, &header);
            prepare_restore(bytes.into(), &BatchLimits::default()).map(|(_, header)| header)
        };
        restore_with(|header| header.last_offset_delta = 9).unwrap();
        restore_with(|header| header.last_offset_delta = 2).unwrap_err();
        restore_with(|header| header.record_count = 3).unwrap_err();
        // Transactional and control batches.
        restore_with(|header| header.attributes |= 1 << 5).unwrap_err();
    }
}
