//! The batches of transactions: records with the transactional bit, and the control batches
//! (markers) that commit or abort them (KIP-98).

use bytes::Bytes;

use super::header::{self, BatchHeader};
use super::record::RecordRef;
use super::restore::{LOSS_TIMESTAMP, is_loss};
use super::varint::Cursor;
use super::{
    BatchBuilder, BatchError, BatchLimits, Compression, HEADER_BYTES, ValidateDepth, normalize,
    validate,
};

/// The size of a marker's control batch, in bytes.
pub const MARKER_BATCH_BYTES: usize = 78;

/// The key of a marker's record: version 0 and the marker's type, each an `i16`.
const ABORT_KEY: [u8; 4] = [0, 0, 0, 0];
const COMMIT_KEY: [u8; 4] = [0, 0, 0, 1];

/// Whether a client's batch must have the transactional bit, or must not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transactional {
    Required,
    Forbidden,
}

/// Like [`validate`](super::validate()) at [`ValidateDepth::Structure`], for a batch that belongs
/// to a transaction.
///
/// # Errors
/// As for `validate`, and if the batch lacks the transactional bit or a producer ID.
pub fn validate_transactional(
    bytes: &[u8],
    limits: &BatchLimits,
) -> Result<BatchHeader, BatchError> {
    validate::validate_as(bytes, ValidateDepth::Structure, limits, Transactional::Required)
}

/// Like [`validate_and_normalize`](super::validate_and_normalize), for a batch that belongs to a
/// transaction.
///
/// # Errors
/// As for [`validate_transactional`].
pub fn validate_and_normalize_transactional(
    batch: Bytes,
    limits: &BatchLimits,
) -> Result<(Bytes, BatchHeader), BatchError> {
    normalize::normalize_as(batch, limits, Transactional::Required)
}

/// Clears a batch's transactional bit. Copies the batch only if the bit is set.
///
/// # Errors
/// If `batch` does not start with a valid header.
pub fn without_transaction(batch: Bytes) -> Result<Bytes, BatchError> {
    let header = BatchHeader::read(&batch)?;
    if !header.is_transactional() {
        return Ok(batch);
    }
    let mut copy = batch.to_vec();
    header::amend(&mut copy, &header.with_transactional(false));
    Ok(copy.into())
}

/// Returns a marker at the last offset of `batch`, if that has no records. It commits no producer's
/// transaction, so its only effect is to move a Kafka consumer past those offsets.
pub fn gap_marker(batch: &[u8]) -> Option<Bytes> {
    let gap = BatchHeader::read(batch).ok().filter(|header| header.record_count == 0)?;
    let marker =
        MarkerBatch { producer_id: -1, producer_epoch: -1, is_commit: true, coordinator_epoch: 0 };
    let timestamp_ms = if is_loss(batch) { LOSS_TIMESTAMP } else { gap.max_timestamp_ms };
    let mut marker = Vec::from(marker.encode(timestamp_ms));
    let prefix = header::stamped_prefix(&marker, gap.last_offset(), gap.leader_epoch);
    marker[..prefix.len()].copy_from_slice(&prefix);
    Some(marker.into())
}

/// Whether `header` is that of a [`loss`](super::loss), or of the [`gap_marker`] for one.
pub fn marks_loss(header: &BatchHeader) -> bool {
    header.base_timestamp_ms == LOSS_TIMESTAMP && (header.record_count == 0 || header.is_control())
}

/// The contents of a control batch that ends a producer's transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerBatch {
    /// The ID of the transaction's producer.
    pub producer_id: i64,
    /// The producer's epoch from this marker on.
    pub producer_epoch: i16,
    /// Whether the transaction is committed. Otherwise it is aborted.
    pub is_commit: bool,
    /// The epoch of the coordinator that ended the transaction.
    pub coordinator_epoch: i32,
}

impl MarkerBatch {
    /// Encodes the marker as a batch of [`MARKER_BATCH_BYTES`], with base offset 0.
    pub fn encode(&self, timestamp_ms: i64) -> Bytes {
        let key = if self.is_commit { COMMIT_KEY } else { ABORT_KEY };
        // The value starts with its version, 0.
        let mut value = [0; 6];
        value[2..].copy_from_slice(&self.coordinator_epoch.to_be_bytes());
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(self.producer_id, self.producer_epoch, -1);
        let pushed = builder.push(timestamp_ms, Some(&key), Some(&value), &[]);
        let built = pushed.and_then(|()| builder.build());
        let built = built.and_then(|batch| Ok((BatchHeader::read(&batch)?, Vec::from(batch))));
        let (header, mut batch) = built.expect("one small record is within every limit");
        header::seal(&mut batch, &header.into_control());
        batch.into()
    }

    /// Decodes `bytes`, which must be exactly one control batch.
    ///
    /// # Errors
    /// If the checksum is wrong, or the batch is anything but a commit or abort marker.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let header = header::read_checked(bytes)?;
        let malformed = |problem| BatchError::InvalidRecord { index: 0, problem };
        let is_marker = header == header.into_control()
            && header.is_idempotent()
            && (header.record_count, header.last_offset_delta) == (1, 0)
            && bytes.len() == MARKER_BATCH_BYTES;
        if !is_marker {
            return Err(malformed("its batch is not a transaction marker"));
        }
        let record =
            RecordRef::read(&mut Cursor::new(&bytes[HEADER_BYTES..])).map_err(malformed)?;
        let is_commit = match record.key {
            Some(key) if key == COMMIT_KEY => true,
            Some(key) if key == ABORT_KEY => false,
            _ => return Err(malformed("its key is neither a commit nor an abort")),
        };
        let Some(&[0, 0, a, b, c, d]) = record.value else {
            return Err(malformed("its value is not a coordinator epoch"));
        };
        Ok(Self {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            is_commit,
            coordinator_epoch: i32::from_be_bytes([a, b, c, d]),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{
        BatchView, Compacted, check_stored, prepare_restore, stamp_append_time, validate,
        validate_and_normalize,
    };

    const MARKER: MarkerBatch =
        MarkerBatch { producer_id: 7, producer_epoch: 3, is_commit: true, coordinator_epoch: 258 };

    fn batch(producer_id: i64, base_sequence: i32, is_transactional: bool) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::Lz4);
        builder.set_producer(producer_id, 0, base_sequence);
        builder.set_transactional(is_transactional);
        for key in [b"a", b"b"] {
            builder.push(5, Some(key), Some(&[7; 200]), &[]).unwrap();
        }
        builder.build().unwrap()
    }

    #[test]
    fn marker_has_kafkas_layout_and_round_trips() {
        let bytes = MARKER.encode(1_700_000_000_000);
        let header = BatchHeader::read(&bytes).unwrap();
        assert_eq!((header.attributes, header.base_sequence), (0x30, -1));
        assert_eq!(bytes[HEADER_BYTES..], [32, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 1, 2, 0]);
        for marker in [MARKER, MarkerBatch { is_commit: false, ..MARKER }] {
            assert_eq!(MarkerBatch::parse(&marker.encode(0)).unwrap(), marker);
        }
    }

    #[test]
    fn records_and_corrupt_markers_are_not_markers() {
        MarkerBatch::parse(&batch(7, 0, true)).unwrap_err();
        let bytes = MARKER.encode(0);
        for at in 16..bytes.len() {
            let mut corrupt = bytes.to_vec();
            corrupt[at] ^= 1;
            MarkerBatch::parse(&corrupt).unwrap_err();
            MarkerBatch::parse(&bytes[..at]).unwrap_err();
        }
    }

    #[test]
    fn each_kind_of_batch_passes_only_its_own_validation() {
        let limits = BatchLimits::default();
        // Whether it is valid outside a transaction, inside one, and in a log.
        for (batch, expected) in [
            (batch(7, 0, false), [true, false, true]),
            (batch(7, 0, true), [false, true, true]),
            (batch(7, -1, true), [false, false, true]),
            (batch(7, -1, false), [false; 3]),
            (batch(-1, -1, true), [false; 3]),
            (MARKER.encode(0), [false; 3]),
        ] {
            let native = [
                validate(&batch, ValidateDepth::Structure, &limits).is_ok(),
                validate_transactional(&batch, &limits).is_ok(),
                check_stored(&batch, &limits).is_ok(),
            ];
            let kafka = [
                validate_and_normalize(batch.clone(), &limits).is_ok(),
                validate_and_normalize_transactional(batch.clone(), &limits).is_ok(),
                prepare_restore(batch, &limits).is_ok(),
            ];
            assert_eq!((native, kafka), (expected, expected));
        }
    }

    #[test]
    fn stamping_and_compaction_keep_the_bit_and_restore_clears_it() {
        let original = batch(7, 0, true);
        let stamped = stamp_append_time(&original, &BatchHeader::read(&original).unwrap(), 9);
        let compacted = BatchView::parse(stamped).unwrap().compact(|it| it.offset == 1, None);
        let Ok(Compacted::Rebuilt(compacted)) = compacted else { panic!("{compacted:?}") };
        assert!(BatchHeader::read(&compacted).unwrap().is_transactional());
        let (_, restored) = prepare_restore(compacted, &BatchLimits::default()).unwrap();
        assert!(!restored.is_transactional());
        assert_eq!(without_transaction(original).unwrap(), batch(7, 0, false));
    }
}
