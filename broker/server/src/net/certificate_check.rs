//! Predicts whether clients will accept the broker's certificate, and suggests fixes.
//!
//! The checks are those of the Rust client's verifier. They produce only warnings, because other
//! clients may be more lenient.

use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls;
use webpki::{EndEntityCert, Error, KeyUsage, anchor_from_trusted_cert};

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
    let algorithms = ring::default_provider().signature_verification_algorithms.all;
    let usage = KeyUsage::server_auth();
    let verified =
        parsed.verify_for_usage(algorithms, &anchors, intermediates, now, usage, None, None);
    let mut reasons = match verified {
        // A missing CA shows up as a bad signature if a certificate in the chain has the same name.
        Ok(_) | Err(Error::UnknownIssuer | Error::InvalidSignatureForPublicKey) => Vec::new(),
        Err(error) => vec![describe_error(&error)],
    };
    for AdvertisedHost { host, key } in hosts {
        let Ok(name) = ServerName::try_from(host.as_str()) else { continue };
        match parsed.verify_is_valid_for_subject_name(&name) {
            Err(Error::CertNotValidForName(names)) if names.presented.is_empty() => {
                reasons.push(
                    "has no subject alternative name, and clients ignore the common name: issue it with subjectAltName=DNS:HOST or IP:ADDRESS".to_owned(),
                );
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
