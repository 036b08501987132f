//! A test CA that writes certificates and keys to files.

use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose,
    SanType,
};

/// A CA. Its root certificate is stored in `file`.
pub(crate) struct TestCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
    pub(crate) file: PathBuf,
}

/// The paths of a certificate and its private key.
#[derive(Clone)]
pub(crate) struct CertificateFiles {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

impl TestCa {
    pub(crate) fn new(dir: &Path, name: &str) -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let file = dir.join(format!("{name}.pem"));
        std::fs::write(&file, issuer.pem()).unwrap();
        Self { issuer, file }
    }

    /// Issues a certificate for `sans`, replacing the files of any earlier one with this name.
    pub(crate) fn issue(&self, dir: &Path, name: &str, sans: &[SanType]) -> CertificateFiles {
        self.issue_until(dir, name, sans, 4096)
    }

    /// Like `issue`, for a certificate that expires at the start of `year`.
    pub(crate) fn issue_until(
        &self,
        dir: &Path,
        name: &str,
        sans: &[SanType],
        year: i32,
    ) -> CertificateFiles {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        params.distinguished_name.push(DnType::CommonName, name);
        params.subject_alt_names = sans.to_vec();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let issued = CertificateFiles {
            certificate: dir.join(format!("{name}-cert.pem")),
            key: dir.join(format!("{name}-key.pem")),
        };
        std::fs::write(&issued.certificate, certificate.pem()).unwrap();
        std::fs::write(&issued.key, key.serialize_pem()).unwrap();
        issued
    }
}

/// Returns the SANs of a node certificate: the loopback names and the node's URI.
pub(crate) fn node(id: u64) -> Vec<SanType> {
    let uri = format!("highwater://node/{id}");
    local().into_iter().chain([SanType::URI(uri.as_str().try_into().unwrap())]).collect()
}

/// Returns the loopback SANs that tests connect to.
pub(crate) fn local() -> Vec<SanType> {
    vec![
        SanType::IpAddress(std::net::Ipv4Addr::LOCALHOST.into()),
        SanType::DnsName("localhost".try_into().unwrap()),
    ]
}
