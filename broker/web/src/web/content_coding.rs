//! The `Content-Encoding` of request bodies (RFC 9110, section 8.4).

use std::io::Read;

use axum::http::{HeaderMap, header};
use flate2::bufread::MultiGzDecoder;

use super::http_error::HttpError;
use crate::error::BrokerError;

/// The encoding of a request's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ContentCoding {
    Identity,
    Gzip,
}

impl ContentCoding {
    /// Reads `Content-Encoding`. Fails with 415 unless the body is plain, or compressed once with
    /// gzip.
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, HttpError> {
        let values = headers.get_all(header::CONTENT_ENCODING).iter();
        let names = values.flat_map(|value| value.to_str().unwrap_or("?").split(','));
        let mut coding = Self::Identity;
        for name in names {
            match name.trim().to_ascii_lowercase().as_str() {
                "" | "identity" => {}
                "gzip" | "x-gzip" if coding == Self::Identity => coding = Self::Gzip,
                _ => {
                    return Err(HttpError::unsupported_media_type(
                        "this Content-Encoding is not supported; compress the body once with \
                         gzip, or not at all",
                    ));
                }
            }
        }
        Ok(coding)
    }
}

/// Decompresses all members of a gzip body. Returns `None` as soon as they exceed `bytes_max`.
pub(super) fn gunzip(compressed: &[u8], bytes_max: usize) -> Result<Option<Vec<u8>>, BrokerError> {
    let mut bytes = Vec::new();
    let mut decoder = MultiGzDecoder::new(compressed).take(bytes_max as u64 + 1);
    decoder.read_to_end(&mut bytes).map_err(|error| BrokerError::InvalidArgument {
        field: "body".to_owned(),
        why: format!("is not valid gzip: {error}"),
    })?;
    Ok((bytes.len() <= bytes_max).then_some(bytes))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::write::GzEncoder;

    use super::*;

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn only_one_layer_of_gzip_is_supported() {
        let coding = |values: &[&str]| {
            let pairs = values.iter().map(|it| (header::CONTENT_ENCODING, it.parse().unwrap()));
            ContentCoding::of(&pairs.collect()).ok()
        };
        assert_eq!(coding(&[]), Some(ContentCoding::Identity));
        assert_eq!(coding(&["identity"]), Some(ContentCoding::Identity));
        assert_eq!(coding(&["GZip"]), Some(ContentCoding::Gzip));
        assert_eq!(coding(&["identity, x-gzip"]), Some(ContentCoding::Gzip));
        assert_eq!([coding(&["br"]), coding(&["gzip, br"]), coding(&["gzip", "gzip"])], [None; 3]);
    }

    #[test]
    fn limit_covers_all_members() {
        let body = [gzip(b"abc"), gzip(b"def")].concat();
        assert_eq!(gunzip(&body, 6).unwrap().as_deref(), Some(&b"abcdef"[..]));
        assert_eq!(gunzip(&body, 5).unwrap(), None);
    }

    #[test]
    fn truncated_or_damaged_body_is_rejected() {
        let body = gzip(b"an event");
        for length in 0..body.len() {
            assert!(gunzip(&body[..length], 100).is_err(), "{length} bytes");
        }
        let mut wrong_checksum = body.clone();
        wrong_checksum[body.len() - 5] ^= 1;
        assert!(gunzip(&wrong_checksum, 100).is_err());
        assert!(gunzip(&[&body[..], b"trailing bytes"].concat(), 100).is_err());
    }
}
