//! The body of the batch codec's fuzz target, shared with the test that replays its corpus.

use bytes::Bytes;
use highwater_wire::batch::{BatchLimits, BatchView, ValidateDepth, validate};

/// Panics if the codec accepts a batch that it then cannot read. The input is tried as it is, and
/// again with a corrected length, magic byte and checksum.
pub(crate) fn decode(data: &[u8]) {
    check(data);
    let mut sealed = data.to_vec();
    if sealed.len() < 61 {
        return;
    }
    let length = u32::try_from(sealed.len() - 12).unwrap_or(0);
    sealed[8..12].copy_from_slice(&length.to_be_bytes());
    sealed[16] = 2;
    let crc = crc32c::crc32c(&sealed[21..]);
    sealed[17..21].copy_from_slice(&crc.to_be_bytes());
    check(&sealed);
}

fn check(data: &[u8]) {
    // A small limit keeps decompression bombs cheap for the fuzzer.
    let limits = BatchLimits { decompressed_bytes_max: 64 << 10, ..BatchLimits::default() };
    let shallow = validate(data, ValidateDepth::Header, &limits);
    let deep = validate(data, ValidateDepth::Structure, &limits);
    if let Ok(header) = &deep {
        let shallow = shallow.expect("a fully valid batch has a valid header");
        assert_eq!(shallow.record_count, header.record_count);
    }
    let Ok(view) = BatchView::parse(Bytes::copy_from_slice(data)) else {
        assert!(deep.is_err(), "a valid batch can be viewed");
        return;
    };
    let Ok(records) = view.records() else {
        assert!(deep.is_err(), "a valid batch has records");
        return;
    };
    let count = records.take_while(Result::is_ok).count();
    if let Ok(header) = deep {
        assert_eq!(i64::try_from(count).ok(), Some(i64::from(header.record_count)));
    }
}
