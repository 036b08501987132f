//! Reads a certificate's expiry date from its DER encoding. Validation is left to rustls.

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{Reader, SliceReader, Tag, Tagged};
use tokio_rustls::rustls::pki_types::UnixTime;

/// Returns a certificate's `notAfter` (RFC 5280, 4.1) in Unix seconds, or `None` if it is
/// malformed.
pub(super) fn not_after(certificate: &[u8]) -> Option<i64> {
    validity_bound(certificate, 1)
}

/// Says why a chain is not valid at `now`, if one of its certificates is not (RFC 5280, 6.1.3). The
/// result completes a sentence that starts with its path.
pub(super) fn outside_validity(chain: &[impl AsRef<[u8]>], now: UnixTime) -> Option<String> {
    let now = now.as_secs().cast_signed();
    (1..).zip(chain).find_map(|(number, link)| {
        let problem = if now < validity_bound(link.as_ref(), 0)? {
            "is not valid yet, so it is rejected: check this machine's clock"
        } else if now > not_after(link.as_ref())? {
            "has expired, so it is rejected: issue a new one"
        } else {
            return None;
        };
        Some(match number {
            1 => problem.to_owned(),
            _ => format!("has a chain whose certificate {number} {problem}"),
        })
    })
}

/// Returns the start (0) or the end (1) of a certificate's validity.
fn validity_bound(certificate: &[u8], position: usize) -> Option<i64> {
    let certificate = elements(certificate).next()?;
    let signed = elements(certificate.value()).next()?;
    // The sequences before the validity are the signature algorithm and the issuer.
    let validity = elements(signed.value()).filter(|it| it.tag() == Tag::Sequence).nth(2)?;
    let time = elements(validity.value()).nth(position)?;
    let since_epoch = match time.tag() {
        Tag::UtcTime => time.decode_as::<UtcTime>().ok()?.to_unix_duration(),
        _ => time.decode_as::<GeneralizedTime>().ok()?.to_unix_duration(),
    };
    since_epoch.as_secs().try_into().ok()
}

/// Yields consecutive elements, up to the first that is malformed.
fn elements(bytes: &[u8]) -> impl Iterator<Item = AnyRef<'_>> {
    let mut reader = SliceReader::new(bytes).ok();
    std::iter::from_fn(move || reader.as_mut()?.decode().ok())
}

#[cfg(test)]
mod tests {
    use super::not_after;

    fn certificate(year: i32, month: u8, day: u8) -> Vec<u8> {
        let mut params = rcgen::CertificateParams::new(vec!["broker".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, month, day);
        let key = rcgen::KeyPair::generate().unwrap();
        params.self_signed(&key).unwrap().der().to_vec()
    }

    #[test]
    fn expiry_is_parsed_in_both_date_formats() {
        // Expected values are from `date -u -d YYYY-MM-DD +%s`.
        let cases = [
            ((1999, 12, 31), 946_598_400),
            ((2024, 2, 29), 1_709_164_800),
            ((2049, 12, 31), 2_524_521_600),
            ((2050, 1, 1), 2_524_608_000),
            ((2100, 3, 1), 4_107_542_400),
        ];
        for ((year, month, day), end) in cases {
            assert_eq!(not_after(&certificate(year, month, day)), Some(end), "{year}");
        }
    }

    #[test]
    fn malformed_certificate_has_no_expiry() {
        let whole = certificate(2030, 1, 1);
        assert_eq!(not_after(b""), None);
        assert_eq!(not_after(b"-----BEGIN CERTIFICATE-----"), None);
        // No truncation or corrupted byte may cause a panic.
        for length in 0..whole.len() {
            assert_eq!(not_after(&whole[..length]), None);
        }
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 0xff;
            not_after(&changed);
        }
    }
}
