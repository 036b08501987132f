//! Reads a certificate's expiry date from its DER encoding. Validation is left to rustls.

const SEQUENCE: u8 = 0x30;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
/// The tag `[0]` of the version field, which X.509 v1 certificates lack.
const VERSION: u8 = 0xa0;

/// Returns a certificate's `notAfter` (RFC 5280, 4.1) in Unix seconds, or `None` if it is
/// malformed.
pub(super) fn not_after(certificate: &[u8]) -> Option<i64> {
    let (mut outer, _) = expect(certificate, SEQUENCE)?;
    let mut fields = take(&mut outer, SEQUENCE)?;
    if fields.first() == Some(&VERSION) {
        take(&mut fields, VERSION)?;
    }
    // Skip the serial number, signature algorithm and issuer.
    for _ in 0..3 {
        element(fields).map(|(_, _, rest)| fields = rest)?;
    }
    let mut validity = take(&mut fields, SEQUENCE)?;
    element(validity).map(|(_, _, rest)| validity = rest)?;
    let (kind, date, _) = element(validity)?;
    parse_time(kind, date)
}

/// Splits off the first element of `der`, and returns its tag, its content and the remaining bytes.
fn element(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&tag, rest) = der.split_first()?;
    let (&first, rest) = rest.split_first()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        // Long form: the next bytes hold the length. Certificates need at most three.
        0x81..=0x83 => {
            let (bytes, rest) = rest.split_at_checked(usize::from(first - 0x80))?;
            (bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((tag, content, rest))
}

fn expect(der: &[u8], expected: u8) -> Option<(&[u8], &[u8])> {
    element(der).filter(|(tag, _, _)| *tag == expected).map(|(_, content, rest)| (content, rest))
}

/// Returns the content of the next element, which must have this tag, and advances `der` past it.
fn take<'a>(der: &mut &'a [u8], expected: u8) -> Option<&'a [u8]> {
    let (content, rest) = expect(der, expected)?;
    *der = rest;
    Some(content)
}

/// Parses the two date formats of certificates: `YYMMDDHHMMSSZ` until 2049, then `YYYYMMDDHHMMSSZ`.
fn parse_time(kind: u8, date: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(date).ok()?.strip_suffix('Z')?;
    let (year, text) = match kind {
        UTC_TIME => {
            let (year, text) = text.split_at_checked(2)?;
            let year: i64 = year.parse().ok()?;
            (year + if year < 50 { 2000 } else { 1900 }, text)
        }
        GENERALIZED_TIME => {
            let (year, text) = text.split_at_checked(4)?;
            (year.parse().ok()?, text)
        }
        _ => return None,
    };
    if text.len() != 10 || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let part = |at: usize| text[at..at + 2].parse::<i64>().ok();
    let days = days_since_1970(year, part(0)?, part(2)?);
    Some(((days * 24 + part(4)?) * 60 + part(6)?) * 60 + part(8)?)
}

/// Returns the days from 1970-01-01 to a Gregorian date. Years are counted from March, which puts
/// the leap day last.
fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    let year = if month <= 2 { year - 1 } else { year };
    let months_since_march = (month + 9) % 12;
    let day_of_year = (153 * months_since_march + 2) / 5 + day - 1;
    year * 365 + year / 4 - year / 100 + year / 400 + day_of_year - 719_468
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
