//! Reads certificates and private keys from PEM files, and explains what is wrong with one.
//!
//! Errors never quote a block's contents, which may be a private key. Certificates are not verified
//! here.

/// A PEM block, such as a certificate or a key.
#[derive(Clone, PartialEq, Eq)]
pub struct Block {
    /// The label after `BEGIN`, for example `CERTIFICATE`.
    pub label: String,
    /// The decoded contents.
    pub der: Vec<u8>,
}

/// Omits the contents, which may be secret.
impl std::fmt::Debug for Block {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Block({}, {} bytes)", self.label, self.der.len())
    }
}

impl Block {
    /// Returns the block as normalized PEM text.
    pub fn to_pem(&self) -> String {
        pem::encode(&pem::Pem::new(&self.label, self.der.clone()))
    }
}

/// Elliptic curves that the TLS library does not support, by their DER-encoded object identifiers.
const UNSUPPORTED_CURVES: [(&[u8], &str); 3] = [
    (&[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23], "P-521"),
    (&[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x0a], "secp256k1"),
    (&[0x06, 0x03, 0x2b, 0x65, 0x71], "Ed448"),
];

/// Returns every block in a file, in order. The list may be empty.
fn blocks(content: &[u8]) -> Result<Vec<Block>, String> {
    let (text, ..) = encoding_rs::UTF_8.decode(content);
    // The parser would read a block that is commented out, and take a blank line for the end of headers.
    let lines =
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let text = Vec::from_iter(lines).join("\n");
    if text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(ENCRYPTED_KEY_ERROR.to_owned());
    }
    // The parser's errors can quote the contents.
    let parsed = pem::parse_many(&text)
        .map_err(|_| "is damaged: a block is incomplete or contains invalid characters")?;
    // It also skips a block that lacks its first or last line.
    if ["-----BEGIN ", "-----END "].iter().any(|it| text.matches(it).count() != parsed.len()) {
        return Err("is truncated or damaged: a block lacks its BEGIN or END line".to_owned());
    }
    let block = |it: pem::Pem| Block { label: it.tag().to_owned(), der: it.into_contents() };
    Ok(parsed.into_iter().map(block).collect())
}

/// Returns the certificates in a file, of which there must be at least one. Keys and parameters are
/// skipped. Any other block is an error, so that it is not silently ignored. Errors are phrases such as
/// "is damaged: ...", which the caller prefixes with the file's name.
pub fn certificates(content: &[u8]) -> Result<Vec<Block>, String> {
    let mut found = Vec::new();
    let mut has_key = false;
    for (number, mut block) in (1..).zip(blocks(content)?) {
        match block.label.as_str() {
            "CERTIFICATE" | "X509 CERTIFICATE" => {
                "CERTIFICATE".clone_into(&mut block.label);
                if !is_complete_der(&block.der) {
                    return Err(format!(
                        "contains a truncated or damaged certificate (block {number}): copy it again"
                    ));
                }
                found.push(block);
            }
            "X509 CRL" => {
                return Err(format!(
                    "contains a revocation list, which is not supported: remove block {number}"
                ));
            }
            "TRUSTED CERTIFICATE" => {
                return Err(format!(
                    "contains a 'TRUSTED CERTIFICATE' (block {number}): convert it to a plain certificate with 'openssl x509'"
                ));
            }
            label if label.ends_with("KEY") => has_key = true,
            label if label.ends_with("PARAMETERS") => {}
            label => {
                return Err(format!(
                    "contains a '{label}' (block {number}) where a certificate is expected"
                ));
            }
        }
    }
    match (found.is_empty(), has_key) {
        (false, _) => Ok(found),
        (true, true) => Err("contains no certificate, only a key".to_owned()),
        (true, false) => Err(missing_block_error(content, "certificate", "x509")),
    }
}

/// Returns the first private key in a file. Errors have the same form as those of [`certificates`].
pub fn private_key(content: &[u8]) -> Result<Block, String> {
    let all = blocks(content)?;
    let is_usable = |block: &&Block| {
        matches!(block.label.as_str(), "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY")
    };
    let Some(key) = all.iter().find(is_usable) else {
        return Err(match all.first() {
            Some(_) if all.iter().any(|block| block.label == "ENCRYPTED PRIVATE KEY") => {
                ENCRYPTED_KEY_ERROR.to_owned()
            }
            Some(_) => "contains no private key in a supported format: use PEM (PKCS#8, PKCS#1 or SEC1) without a passphrase".to_owned(),
            None => missing_block_error(content, "private key", "pkey"),
        });
    };
    if !is_complete_der(&key.der) {
        return Err("contains a truncated or damaged private key: copy it again".to_owned());
    }
    for (identifier, curve) in UNSUPPORTED_CURVES {
        if key.der.windows(identifier.len()).any(|it| it == identifier) {
            return Err(format!(
                "contains a {curve} key, which is not supported: create a P-256, P-384, Ed25519 or RSA key, and a certificate for it"
            ));
        }
    }
    Ok(key.clone())
}

const ENCRYPTED_KEY_ERROR: &str = "contains a private key with a passphrase, which is not supported: remove the passphrase with 'openssl pkey -in FILE -out NEW'";

/// Returns the error for a file without any PEM block.
fn missing_block_error(content: &[u8], kind: &str, tool: &str) -> String {
    match content.first() {
        None => "is empty".to_owned(),
        // DER files start with a SEQUENCE tag.
        Some(0x30) => format!(
            "contains no {kind} in PEM format: it is a binary (DER) file; convert it with 'openssl {tool} -inform der -in FILE -out NEW'"
        ),
        Some(_) => format!("contains no {kind}: expected PEM, which starts with '-----BEGIN'"),
    }
}

/// Whether `der` is exactly one complete DER sequence.
fn is_complete_der(der: &[u8]) -> bool {
    let [0x30, first, rest @ ..] = der else { return false };
    match usize::from(*first) {
        length @ 0..=0x7f => rest.len() == length,
        size @ 0x81..=0x84 => rest.split_at_checked(size - 0x80).is_some_and(|(size, contents)| {
            size.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)) == contents.len()
        }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A minimal DER sequence that stands in for a certificate.
    const DER: [u8; 5] = [0x30, 3, 2, 1, 5];
    const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nMAMCAQU=\n-----END CERTIFICATE-----";
    const KEY: &str = "-----BEGIN PRIVATE KEY-----\nMAMCAQc=\n-----END PRIVATE KEY-----\n";

    fn count(content: impl AsRef<[u8]>) -> usize {
        let found = certificates(content.as_ref()).unwrap();
        assert!(found.iter().all(|block| block.der == DER), "{found:?}");
        found.len()
    }

    fn error_for(content: impl AsRef<[u8]>) -> String {
        certificates(content.as_ref()).unwrap_err()
    }

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn certificates_are_found_in_any_encoding_and_layout() {
        let two = format!("{CERTIFICATE}\n{CERTIFICATE}\n");
        let joined = format!("{CERTIFICATE}{CERTIFICATE}");
        for variant in [
            two.clone(),
            joined,
            format!("\u{feff}{two}"),
            format!("{CERTIFICATE}\n\u{feff}{CERTIFICATE}"),
            two.replace('\n', "\r\n"),
            two.replace('\n', "\r"),
            two.replace('\n', " "),
            two.replace('\n', ""),
            two.replace('\n', "\n\n  \t"),
            two.replace("MAMCAQU=", "MAMC\nAQU="),
            format!("subject=CN = one\n{CERTIFICATE}\nBag Attributes\n{CERTIFICATE}\n{KEY}"),
            two.replace("CERTIFICATE", "X509 CERTIFICATE"),
        ] {
            assert_eq!(count(&variant), 2, "{variant:?}");
        }
        assert_eq!(count(utf16(&two, u16::to_le_bytes)), 2);
        assert_eq!(count(utf16(&two, u16::to_be_bytes)), 2);
        let commented = format!("#{}\n{CERTIFICATE}", CERTIFICATE.replace('\n', "\n# "));
        assert_eq!(count(commented), 1);
    }

    #[test]
    fn invalid_certificate_files_get_specific_errors() {
        for (content, expected_error) in [
            (String::new(), "is empty"),
            ("hello".to_owned(), "contains no certificate"),
            (KEY.to_owned(), "only a key"),
            (format!("{CERTIFICATE}{}", &CERTIFICATE[..40]), "lacks its BEGIN or END"),
            (CERTIFICATE[28..].to_owned(), "lacks its BEGIN or END"),
            (format!("{CERTIFICATE}\n{}", &CERTIFICATE[28..]), "lacks its BEGIN or END"),
            (CERTIFICATE.replace("MAMC", "MA?C"), "invalid characters"),
            (CERTIFICATE.replace("MAMCAQU=", "MAMC"), "damaged certificate (block 1)"),
            (CERTIFICATE.replace("CERTIFICATE", "TRUSTED CERTIFICATE"), "openssl x509"),
            (format!("{CERTIFICATE}{}", CERTIFICATE.replace("CERTIFICATE", "X509 CRL")), "block 2"),
        ] {
            let error = error_for(&content);
            assert!(error.contains(expected_error), "{content}: {error}");
        }
        assert!(error_for(DER).contains("-inform der"));
    }

    #[test]
    fn first_private_key_is_returned_and_unusable_keys_get_specific_errors() {
        let key = |content: &str| private_key(content.as_bytes());
        assert_eq!(key(&format!("{CERTIFICATE}{KEY}")).unwrap().to_pem().replace("\r", ""), KEY);
        assert!(key(CERTIFICATE).unwrap_err().contains("no private key"));
        let encrypted = KEY.replace("PRIVATE", "ENCRYPTED PRIVATE");
        assert!(key(&encrypted).unwrap_err().contains("passphrase"));
        let old = KEY.replace("KEY-----\nM", "KEY-----\nProc-Type: 4,ENCRYPTED\n\nM");
        assert!(key(&old).unwrap_err().contains("passphrase"));
        // A sequence that contains the curve's object identifier.
        let p521 = KEY.replace("MAMCAQc=", "MAcGBSuBBAAj");
        assert!(key(&p521).unwrap_err().contains("P-521"));
    }

    #[test]
    fn errors_never_quote_the_contents() {
        let secret = "c2VjcmV0c2VjcmV0";
        let key = KEY.replace("MAMCAQc=", secret);
        for damaged in [
            key.clone(),
            key.replace("-----END", "----END"),
            key.replace("-----\nc", "c"),
            key.replace(secret, &format!("{secret}!")),
            key.replace("PRIVATE KEY-----\n", ""),
            secret.to_owned(),
        ] {
            let key = format!("{:?}", private_key(damaged.as_bytes()));
            let error = format!("{key} {:?}", certificates(damaged.as_bytes()));
            assert!(!error.contains(&secret[..8]), "{error}");
        }
    }
}
