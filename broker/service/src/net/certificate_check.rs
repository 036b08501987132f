//! Predicts whether clients will accept the broker's certificate, and suggests fixes.
//!
//! The checks are those of the Rust client's verifier. They produce only warnings, because other
//! clients may be more lenient. The same advice applies if a mirror rejects its source's certificate.

use super::certificate_expiry::outside_validity;
use highwater_transport::http1::crypto_provider;
use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls;
use webpki::{EndEntityCert, Error, KeyUsage, anchor_from_trusted_cert};

const NO_ALTERNATIVE_NAME: &str = "has no subject alternative name, and clients ignore the common name: issue it with subjectAltName=DNS:HOST or IP:ADDRESS";

/// A host that is advertised to clients, with the configuration key that sets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AdvertisedHost {
    pub(super) host: String,
    pub(super) key: String,
}

/// Returns the reasons for which clients would reject this chain. Each completes a sentence that
/// starts with the certificate's path.
pub(super) fn rejection_reasons(
    chain: &[CertificateDer<'_>],
    hosts: &[AdvertisedHost],
    now: UnixTime,
) -> Vec<String> {
    let Some((leaf, intermediates)) = chain.split_first() else { return Vec::new() };
    let parsed = match EndEntityCert::try_from(leaf) {
        Ok(parsed) => parsed,
        Err(error) => return vec![describe_error(&error)],
    };
    // The clients' trusted CAs are unknown here, so only the chain's consistency is checked.
    let anchors: Vec<_> =
        chain.iter().filter_map(|link| anchor_from_trusted_cert(link).ok()).collect();
    let algorithms = crypto_provider().signature_verification_algorithms.all;
    let usage = KeyUsage::server_auth();
    let verified =
        parsed.verify_for_usage(algorithms, &anchors, intermediates, now, usage, None, None);
    let mut reasons = match verified {
        // A missing CA shows up as a bad signature if a certificate in the chain has the same name.
        // The verifier does not check the dates of an anchor.
        Ok(_) | Err(Error::UnknownIssuer | Error::InvalidSignatureForPublicKey) => {
            Vec::from_iter(outside_validity(chain, now))
        }
        Err(error) => vec![describe_error(&error)],
    };
    for AdvertisedHost { host, key } in hosts {
        let Ok(name) = ServerName::try_from(host.as_str()) else { continue };
        match parsed.verify_is_valid_for_subject_name(&name) {
            Err(Error::CertNotValidForName(names)) if names.presented.is_empty() => {
                reasons.push(NO_ALTERNATIVE_NAME.to_owned());
                break;
            }
            Err(_) => reasons.push(format!(
                "is not valid for {host}, which {key} advertises to clients: issue it for that host too, or advertise another host"
            )),
            Ok(()) => {}
        }
    }
    reasons
}

/// Explains a failed handshake, if the server's certificate has to be issued differently. The result
/// completes a sentence that starts with the certificate.
pub fn explain_rejection(error: &rustls::Error) -> Option<String> {
    let rustls::Error::InvalidCertificate(error) = error else { return None };
    match error {
        CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty() => {
            Some(NO_ALTERNATIVE_NAME.to_owned())
        }
        CertificateError::Other(other) => match other.0.downcast_ref::<Error>()? {
            error @ (Error::UnsupportedCertVersion | Error::CaUsedAsEndEntity) => {
                Some(describe_error(error))
            }
            _ => None,
        },
        _ => None,
    }
}

/// Describes a problem that does not depend on the host name.
fn describe_error(error: &Error) -> String {
    match error {
        Error::CaUsedAsEndEntity => "is a CA certificate (CA:TRUE, the default of 'openssl req -x509'), which clients reject from a server: add -addext basicConstraints=critical,CA:FALSE, or sign another certificate with it".to_owned(),
        Error::CertExpired { .. } => "has expired, so clients reject it: issue a new one".to_owned(),
        Error::CertNotValidYet { .. } => "is not valid yet, so clients reject it: check this machine's clock".to_owned(),
        Error::UnsupportedCertVersion => "is not an X.509 version 3 certificate, which clients require: issue it with a subjectAltName".to_owned(),
        Error::RequiredEkuNotFoundContext(_) => {
            "is not meant for servers: issue it with extendedKeyUsage=serverAuth, or without that field".to_owned()
        }
        error => format!("would be rejected by clients: {error:?}"),
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair};

    use super::*;

    fn advertised(host: &str) -> AdvertisedHost {
        AdvertisedHost { host: host.to_owned(), key: "listen.advertise".to_owned() }
    }

    /// Returns what a client explains about a self-signed certificate for `localhost`.
    fn explanation(names: Vec<String>, version: u8) -> Option<String> {
        use rustls::client::danger::ServerCertVerifier;
        /// The DER encoding of the field `version`, without its value.
        const VERSION_FIELD: [u8; 4] = [0xa0, 3, 2, 1];
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(rcgen::DnType::CommonName, "localhost");
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let mut roots = rustls::RootCertStore::empty();
        roots.add(certificate.der().clone()).unwrap();
        let mut der = certificate.der().to_vec();
        let field = der.windows(4).position(|bytes| bytes == VERSION_FIELD).unwrap();
        der[field + 4] = version - 1;
        let verifier = rustls::client::WebPkiServerVerifier::builder_with_provider(
            roots.into(),
            crypto_provider(),
        );
        let (name, now) = (ServerName::try_from("localhost").unwrap(), UnixTime::now());
        let verified =
            verifier.build().unwrap().verify_server_cert(&der.into(), &[], &name, &[], now);
        explain_rejection(&verified.unwrap_err())
    }

    #[test]
    fn old_certificate_of_a_server_is_explained() {
        assert!(explanation(Vec::new(), 1).unwrap().contains("not an X.509 version 3"));
        assert_eq!(explanation(Vec::new(), 3).unwrap(), NO_ALTERNATIVE_NAME);
        assert_eq!(explanation(vec!["other".to_owned()], 3), None);
    }

    fn reasons_for(hosts: &[&str], change: impl FnOnce(&mut CertificateParams)) -> String {
        let mut params = CertificateParams::new(vec!["broker-1".to_owned()]).unwrap();
        change(&mut params);
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let hosts: Vec<_> = hosts.iter().map(|host| advertised(host)).collect();
        rejection_reasons(&[certificate.der().clone()], &hosts, UnixTime::now()).join("; ")
    }

    #[test]
    fn each_problem_is_reported_with_its_fix() {
        assert_eq!(reasons_for(&["broker-1"], |_| ()), "");
        let reasons = reasons_for(&["broker-1", "10.0.0.7"], |_| ());
        assert!(reasons.contains("is not valid for 10.0.0.7, which listen.advertise"), "{reasons}");
        let reasons = reasons_for(&["broker-1"], |params| params.subject_alt_names.clear());
        assert!(reasons.contains("subjectAltName=DNS:HOST"), "{reasons}");
        let reasons = reasons_for(&["broker-1"], |params| {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        });
        assert!(reasons.contains("CA:FALSE"), "{reasons}");
        let reasons =
            reasons_for(&["broker-1"], |it| it.not_after = rcgen::date_time_ymd(2020, 1, 1));
        assert!(reasons.contains("has expired"), "{reasons}");
        let reasons =
            reasons_for(&["broker-1"], |it| it.not_before = rcgen::date_time_ymd(2999, 1, 1));
        assert!(reasons.contains("not valid yet"), "{reasons}");
        let reasons = reasons_for(&["broker-1"], |params| {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        });
        assert!(reasons.contains("serverAuth"), "{reasons}");
    }

    #[test]
    fn chain_may_omit_its_ca() {
        let ca = CertificateParams::new(Vec::new()).unwrap();
        let ca = rcgen::CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap();
        let params = CertificateParams::new(vec!["broker-1".to_owned()]).unwrap();
        let certificate = params.signed_by(&KeyPair::generate().unwrap(), &ca).unwrap();
        let chain = [certificate.der().clone()];
        assert_eq!(rejection_reasons(&chain, &[advertised("broker-1")], UnixTime::now()), [""; 0]);
    }
}
