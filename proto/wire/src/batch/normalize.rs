//! Validates batches from Kafka clients, and normalizes their headers. Records are never changed.

use bytes::Bytes;

use super::header::{self, BatchHeader};
use super::transaction::Transactional;
use super::validate::{self, HeaderKeys};
use super::{BatchError, BatchLimits};

/// Validates a batch from a Kafka client, and returns the batch to store with its header.
///
/// Unlike [`validate`](super::validate()), this accepts header keys that are not UTF-8. It also
/// corrects a wrong max timestamp (some clients leave it at -1) and clears the log-append-time
/// flag. Either change requires a copy and a new checksum. All other batches are returned
/// unchanged.
///
/// # Errors
/// Returns the first problem found, as [`validate`](super::validate()) does.
pub fn validate_and_normalize(
    batch: Bytes,
    limits: &BatchLimits,
) -> Result<(Bytes, BatchHeader), BatchError> {
    normalize_as(batch, limits, Transactional::Forbidden)
}

pub(super) fn normalize_as(
    batch: Bytes,
    limits: &BatchLimits,
    transactional: Transactional,
) -> Result<(Bytes, BatchHeader), BatchError> {
    validate::check_size(&batch, limits)?;
    let stated = header::read_checked(&batch)?;
    let corrected = stated.with_create_time();
    corrected.compression()?;
    validate::check_header(&corrected, limits, transactional)?;
    let max_timestamp_ms = validate::check_body(&batch, &corrected, limits, HeaderKeys::AnyBytes)?;
    let corrected = BatchHeader { max_timestamp_ms, ..corrected };
    header::replace_header(batch, stated, corrected)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, BatchView, Compression, ValidateDepth, validate};

    fn batch(compression: Compression) -> Bytes {
        let mut builder = BatchBuilder::new(compression);
        for timestamp_ms in [7_000, 9_000, 8_000] {
            builder.push(timestamp_ms, Some(b"k"), Some(b"v"), &[("h", None)]).unwrap();
        }
        builder.build().unwrap()
    }

    /// Returns a copy of `batch` with a modified header and a matching checksum.
    fn with_header(batch: &Bytes, change: impl FnOnce(&mut BatchHeader)) -> Bytes {
        let mut header = BatchHeader::read(batch).unwrap();
        change(&mut header);
        let mut bytes = batch.to_vec();
        header::seal(&mut bytes, &header);
        bytes.into()
    }

    #[test]
    fn valid_batch_is_returned_without_a_copy() {
        for compression in Compression::ALL {
            let batch = batch(compression);
            let (normalized, header) =
                validate_and_normalize(batch.clone(), &BatchLimits::default()).unwrap();
            assert_eq!(normalized.as_ptr(), batch.as_ptr());
            assert_eq!(header, BatchHeader::read(&batch).unwrap());
        }
    }

    #[test]
    fn wrong_max_timestamp_and_append_time_flag_are_corrected() {
        for compression in [Compression::None, Compression::Lz4] {
            let corrected = batch(compression);
            let unset = with_header(&corrected, |header| header.max_timestamp_ms = -1);
            let append_time = with_header(&corrected, |header| header.attributes |= 1 << 3);
            for wrong in [unset, append_time] {
                assert!(
                    validate(&wrong, ValidateDepth::Structure, &BatchLimits::default()).is_err()
                );
                let (normalized, header) =
                    validate_and_normalize(wrong, &BatchLimits::default()).unwrap();
                assert_eq!(normalized, corrected, "the batches must be identical");
                assert_eq!(header.max_timestamp_ms, 9_000);
                let view = BatchView::parse(normalized).unwrap();
                let timestamps = view.records().unwrap().map(|record| record.unwrap().timestamp_ms);
                assert_eq!(timestamps.collect::<Vec<_>>(), [7_000, 9_000, 8_000]);
            }
        }
    }

    #[test]
    fn transactional_corrupt_and_oversized_batches_are_rejected() {
        let corrected = batch(Compression::None);
        for flag in [1 << 4, 1 << 5] {
            let flagged = with_header(&corrected, |header| header.attributes |= flag);
            let error = validate_and_normalize(flagged, &BatchLimits::default()).unwrap_err();
            assert!(matches!(error, BatchError::ForbiddenAttributes(_)), "{error}");
        }
        let mut damaged = corrected.to_vec();
        damaged[70] ^= 1;
        let error = validate_and_normalize(damaged.into(), &BatchLimits::default()).unwrap_err();
        assert!(matches!(error, BatchError::ChecksumMismatch { .. }), "{error}");
        let small = BatchLimits { batch_bytes_max: 80, ..BatchLimits::default() };
        assert!(matches!(
            validate_and_normalize(corrected, &small),
            Err(BatchError::BatchTooLarge { .. })
        ));
    }
}
