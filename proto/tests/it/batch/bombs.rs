//! Tests decompression bombs and compressed data that declares a false size.

use std::io::Write;

use bytes::Bytes;
use highwater_proto::batch::{
    BATCH_BYTES_MAX, BatchError, BatchLimits, BatchView, Compression, DECOMPRESSED_BYTES_MAX,
    ValidateDepth, validate,
};

use super::batch_with_body;

const XERIAL_HEADER: &[u8] = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";

/// Wraps `body` in a batch, and asserts that validating and reading it fail with the same kind of
/// error.
fn rejection_error(compression: Compression, body: &[u8]) -> BatchError {
    let batch = batch_with_body(compression, 1, body);
    assert!(batch.len() <= BATCH_BYTES_MAX, "the bomb must pass the limit on encoded bytes");
    let rejected = validate(&batch, ValidateDepth::Structure, &BatchLimits::default()).unwrap_err();
    let view = BatchView::parse(Bytes::from(batch)).unwrap();
    let read_error = view.records().unwrap_err();
    assert_eq!(std::mem::discriminant(&rejected), std::mem::discriminant(&read_error));
    rejected
}

fn compress(compression: Compression, data: &[u8]) -> Vec<u8> {
    match compression {
        Compression::None => data.to_vec(),
        Compression::Gzip => {
            let level = flate2::Compression::fast();
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), level);
            encoder.write_all(data).unwrap();
            encoder.finish().unwrap()
        }
        Compression::Snappy => snap::raw::Encoder::new().compress_vec(data).unwrap(),
        Compression::Lz4 => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            encoder.write_all(data).unwrap();
            encoder.finish().unwrap()
        }
        Compression::Zstd => zstd::bulk::compress(data, 1).unwrap(),
    }
}

const CODECS: [Compression; 4] =
    [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

#[test]
fn every_codec_enforces_the_exact_decompression_limit() {
    let zeros = vec![0; DECOMPRESSED_BYTES_MAX + 1];
    for compression in CODECS {
        let error = rejection_error(compression, &compress(compression, &zeros));
        assert!(
            matches!(error, BatchError::DecompressedTooLarge { bytes_max: DECOMPRESSED_BYTES_MAX }),
            "{compression}: {error:?}"
        );
        // Exactly at the limit, the data decompresses, and then fails as a zero-length record.
        let batch = batch_with_body(compression, 1, &compress(compression, &zeros[1..]));
        let rejected = validate(&batch, ValidateDepth::Structure, &BatchLimits::default());
        assert!(matches!(rejected, Err(BatchError::InvalidRecord { .. })), "{compression}");
    }
}

#[test]
fn decompression_limit_applies_to_the_sum_of_snappy_blocks() {
    let block = compress(Compression::Snappy, &vec![0; 1 << 20]);
    let length = u32::try_from(block.len()).unwrap().to_be_bytes();
    let mut body = XERIAL_HEADER.to_vec();
    for _ in 0..33 {
        body.extend_from_slice(&length);
        body.extend_from_slice(&block);
    }
    let error = rejection_error(Compression::Snappy, &body);
    assert!(matches!(error, BatchError::DecompressedTooLarge { .. }), "{error:?}");
}

#[test]
fn concatenated_frames_do_not_get_around_the_limit() {
    let part = vec![0; DECOMPRESSED_BYTES_MAX / 2 + 1];
    for compression in [Compression::Gzip, Compression::Zstd] {
        let frame = compress(compression, &part);
        let error = rejection_error(compression, &[&frame[..], &frame[..]].concat());
        assert!(matches!(error, BatchError::DecompressedTooLarge { .. }), "{error:?}");
    }
    let frame = compress(Compression::Lz4, &part);
    let error = rejection_error(Compression::Lz4, &[&frame[..], &frame[..]].concat());
    assert!(matches!(error, BatchError::Decompress { .. }), "{error:?}");
}

#[test]
fn declared_sizes_are_not_trusted() {
    // Raw snappy blocks that declare 4 GiB - 1 and 1 MiB, and framed variants.
    let four_gib: &[u8] = &[0xff, 0xff, 0xff, 0xff, 0x0f, 0];
    let one_mib: &[u8] = &[0x80, 0x80, 0x40, 0];
    let framed = [XERIAL_HEADER, &[0, 0, 0, 4], one_mib].concat();
    let framed_length = [XERIAL_HEADER, &[0xff, 0xff, 0xff, 0xff], one_mib].concat();
    let cases: [(&[u8], &str); 5] = [
        (four_gib, "a snappy block declares an impossible size"),
        (one_mib, "a snappy block declares an impossible size"),
        (&framed, "a snappy block declares an impossible size"),
        (&framed_length, "a snappy block is truncated"),
        (&XERIAL_HEADER[..9], "the snappy header is truncated"),
    ];
    for (body, expected) in cases {
        match rejection_error(Compression::Snappy, body) {
            // The message shows that the block was rejected before allocating.
            BatchError::Decompress { source, .. } => assert_eq!(source.to_string(), expected),
            other => panic!("{expected}: {other:?}"),
        }
    }
    // Two zstd frames that hold one raw block of one byte. The first declares a content size of
    // 2^56 bytes, the second a window of more than a TiB.
    let magic: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
    let block: &[u8] = &[9, 0, 0, 7];
    let content_size = [magic, &[0xe0], &[0, 0, 0, 0, 0, 0, 0, 1], block].concat();
    let window = [magic, &[0x00, 0xff], block].concat();
    for body in [content_size, window] {
        let batch = batch_with_body(Compression::Zstd, 1, &body);
        let rejected = validate(&batch, ValidateDepth::Structure, &BatchLimits::default());
        assert!(rejected.is_err(), "{body:?}");
    }
    // An lz4 frame of one zero byte that states a content size of 2^56 bytes.
    let info = lz4_flex::frame::FrameInfo::new().content_size(Some(1));
    let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(&[0]).unwrap();
    let mut frame = encoder.finish().unwrap();
    frame[13] = 1;
    let error = rejection_error(Compression::Lz4, &frame);
    assert!(matches!(error, BatchError::Decompress { .. }), "{error:?}");
}

#[test]
fn lz4_frame_without_its_end_mark_is_rejected_but_stays_readable() {
    // One record without key, value and headers.
    let record = [12, 0, 0, 0, 1, 1, 0];
    for has_checksum in [false, true] {
        let info = lz4_flex::frame::FrameInfo::new().content_checksum(has_checksum);
        let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&record).unwrap();
        encoder.flush().unwrap();
        let frame = encoder.get_ref();
        let read = |body: &[u8]| {
            let view = BatchView::parse(batch_with_body(Compression::Lz4, 1, body).into())?;
            view.records()?.collect::<Result<Vec<_>, _>>()
        };
        let batch = batch_with_body(Compression::Lz4, 1, frame);
        let rejected = validate(&batch, ValidateDepth::Structure, &BatchLimits::default());
        assert!(matches!(rejected, Err(BatchError::Decompress { .. })), "{rejected:?}");
        assert_eq!(read(frame).unwrap().len(), 1);
        assert!(read(&frame[..frame.len() - 1]).is_err());
    }
}

#[test]
fn bytes_after_compressed_data_are_rejected() {
    // One record without key, value and headers.
    let record = [12, 0, 0, 0, 1, 1, 0];
    for compression in CODECS {
        let body = compress(compression, &record);
        let batch = batch_with_body(compression, 1, &body);
        validate(&batch, ValidateDepth::Structure, &BatchLimits::default()).unwrap();
        let error = rejection_error(compression, &[&body[..], b"x"].concat());
        assert!(matches!(error, BatchError::Decompress { .. }), "{compression}: {error:?}");
    }
}

#[test]
fn empty_compressed_data_is_rejected_by_every_codec() {
    for compression in CODECS {
        let batch = batch_with_body(compression, 1, b"");
        let rejected = validate(&batch, ValidateDepth::Structure, &BatchLimits::default());
        assert!(rejected.is_err(), "{compression}");
    }
}
