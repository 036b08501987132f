//! Compresses and decompresses the records of a batch.
//!
//! Decompression enforces a limit on the output, and grows its buffer with the actual output
//! instead of trusting the size that the input declares.

use std::io::{self, Read, Write};

use super::{BatchError, Compression};

/// The header that Kafka's clients write before Snappy blocks: the magic, version 1, and minimum
/// compatible version 1.
const XERIAL_HEADER: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
const XERIAL_MAGIC_BYTES: usize = 8;
/// The uncompressed size of a Snappy block in Kafka's Java client.
const XERIAL_BLOCK_BYTES: usize = 32 << 10;
/// Snappy's maximum expansion ratio: a 3-byte element yields at most 64 bytes.
const SNAPPY_EXPANSION_MAX: usize = 22;
const LZ4_FRAME_MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();
/// Zstandard's default level.
const ZSTD_LEVEL: i32 = 3;
/// The error code for an output buffer that is too small, which is part of zstd's stable interface
/// (`ZSTD_error_dstSize_tooSmall`).
const ZSTD_OUTPUT_TOO_SMALL: usize = 0_usize.wrapping_sub(70);

/// Appends `data`, compressed, to `out`.
pub(super) fn compress(
    compression: Compression,
    data: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), BatchError> {
    let outcome = match compression {
        Compression::None => {
            out.extend_from_slice(data);
            Ok(())
        }
        Compression::Gzip => compress_gzip(data, out),
        Compression::Snappy => compress_snappy(data, out),
        Compression::Lz4 => compress_lz4(data, out),
        Compression::Zstd => compress_zstd(data, out),
    };
    outcome.map_err(|source| BatchError::Compress { compression, source })
}

fn compress_gzip(data: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let mut encoder = flate2::write::GzEncoder::new(out, flate2::Compression::default());
    encoder.write_all(data)?;
    encoder.finish()?;
    Ok(())
}

fn compress_snappy(data: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.extend_from_slice(&XERIAL_HEADER);
    let mut encoder = snap::raw::Encoder::new();
    for block in data.chunks(XERIAL_BLOCK_BYTES) {
        let length_at = out.len();
        let block_at = length_at + 4;
        out.resize(block_at + snap::raw::max_compress_len(block.len()), 0);
        let bytes = encoder.compress(block, &mut out[block_at..])?;
        out.truncate(block_at + bytes);
        let length = u32::try_from(bytes).map_err(io::Error::other)?;
        out[length_at..block_at].copy_from_slice(&length.to_be_bytes());
    }
    Ok(())
}

fn compress_lz4(data: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
    // Kafka's Java client reads independent blocks only.
    let info = FrameInfo::new().block_mode(BlockMode::Independent).block_size(BlockSize::Max64KB);
    let mut encoder = FrameEncoder::with_frame_info(info, out);
    encoder.write_all(data)?;
    encoder.finish()?;
    Ok(())
}

fn compress_zstd(data: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let start = out.len();
    out.resize(start + zstd::zstd_safe::compress_bound(data.len()), 0);
    let bytes = zstd::bulk::compress_to_buffer(data, &mut out[start..], ZSTD_LEVEL)?;
    out.truncate(start + bytes);
    Ok(())
}

/// Where a batch comes from.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Source {
    /// A producer's request, which has not been validated.
    Request,
    /// A broker has accepted it. Up to version 0.6.0, an LZ4 frame could lack its end mark.
    Accepted,
}

/// Decompresses `data`.
///
/// # Errors
/// If it is corrupt, has trailing bytes, or decompresses to more than `bytes_max` bytes.
pub(super) fn decompress(
    compression: Compression,
    data: &[u8],
    bytes_max: usize,
    source: Source,
) -> Result<Vec<u8>, BatchError> {
    let out = match compression {
        Compression::None => Ok((data.len() <= bytes_max).then(|| data.to_vec())),
        Compression::Gzip => {
            let mut out = Vec::new();
            let read =
                read_bounded(flate2::bufread::MultiGzDecoder::new(data), bytes_max, &mut out);
            read.map(|fits| fits.then_some(out))
        }
        Compression::Snappy => decompress_snappy(data, bytes_max),
        Compression::Lz4 => decompress_lz4(data, bytes_max, source),
        Compression::Zstd => decompress_zstd(data, bytes_max),
    };
    out.map_err(|source| BatchError::Decompress { compression, source })?
        .ok_or(BatchError::DecompressedTooLarge { bytes_max })
}

fn invalid_data(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Reads to the end, or returns false beyond `bytes_max` bytes. Allocates only as data arrives.
fn read_bounded(reader: impl Read, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<bool> {
    Ok(reader.take(bytes_max as u64 + 1).read_to_end(out)? <= bytes_max)
}

fn decompress_lz4(data: &[u8], bytes_max: usize, source: Source) -> io::Result<Option<Vec<u8>>> {
    // The decoder would also accept the legacy LZ4 format, which Kafka never used.
    if !data.starts_with(&LZ4_FRAME_MAGIC) {
        return Err(invalid_data("not an lz4 frame"));
    }
    let mut decoder = lz4_flex::frame::FrameDecoder::new(data);
    let mut out = Vec::new();
    match read_bounded(&mut decoder, bytes_max, &mut out) {
        Ok(false) => Ok(None),
        Ok(true) if decoder.get_ref().is_empty() => Ok(Some(out)),
        Ok(true) => Err(invalid_data("bytes follow the lz4 frame")),
        // If more than the end mark is missing, so are records that the batch's header counts.
        Err(error)
            if error.kind() == io::ErrorKind::UnexpectedEof && source == Source::Accepted =>
        {
            Ok(Some(out))
        }
        Err(error) => Err(error),
    }
}

/// Decompresses in one shot, because streaming would allocate a window of the size that the frame
/// requests.
fn decompress_zstd(data: &[u8], bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
    let mut capacity = data.len().saturating_mul(8).max(4096).min(bytes_max);
    loop {
        let mut out = Vec::with_capacity(capacity);
        match zstd::zstd_safe::decompress(&mut out, data) {
            // The vector may have more capacity than requested.
            Ok(bytes) => return Ok((bytes <= bytes_max).then_some(out)),
            Err(ZSTD_OUTPUT_TOO_SMALL) if capacity == bytes_max => return Ok(None),
            // Growing by a factor of four keeps the discarded work below a third of the total.
            Err(ZSTD_OUTPUT_TOO_SMALL) => capacity = capacity.saturating_mul(4).min(bytes_max),
            Err(code) => return Err(invalid_data(zstd::zstd_safe::get_error_name(code))),
        }
    }
}

fn decompress_snappy(data: &[u8], bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
    let mut out = Vec::new();
    if !data.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]) {
        let fits = append_snappy_block(data, bytes_max, &mut out)?;
        return Ok(fits.then_some(out));
    }
    let mut rest =
        data.get(XERIAL_HEADER.len()..).ok_or(invalid_data("the snappy header is truncated"))?;
    while !rest.is_empty() {
        let (length, remainder) =
            rest.split_first_chunk().ok_or(invalid_data("a snappy length is truncated"))?;
        let length = u32::from_be_bytes(*length) as usize;
        let (block, remainder) = remainder
            .split_at_checked(length)
            .ok_or(invalid_data("a snappy block is truncated"))?;
        if !append_snappy_block(block, bytes_max, &mut out)? {
            return Ok(None);
        }
        rest = remainder;
    }
    Ok(Some(out))
}

/// Decompresses one raw block and appends it to `out`. Returns false if `out` would exceed
/// `bytes_max`.
fn append_snappy_block(block: &[u8], bytes_max: usize, out: &mut Vec<u8>) -> io::Result<bool> {
    let declared = snap::raw::decompress_len(block)?;
    if declared > block.len().saturating_mul(SNAPPY_EXPANSION_MAX) {
        return Err(invalid_data("a snappy block declares an impossible size"));
    }
    let start = out.len();
    if declared > bytes_max - start {
        return Ok(false);
    }
    out.resize(start + declared, 0);
    let bytes = snap::raw::Decoder::new().decompress(block, &mut out[start..])?;
    out.truncate(start + bytes);
    Ok(true)
}
