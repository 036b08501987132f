//! Issues the TLS certificates of a cluster, for `broker-cli cluster init` and `dev-certs`.

use std::time::{Duration, SystemTime};

pub use rcgen::Error;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};

/// How far the clocks of other machines may be behind.
const CLOCK_SKEW_MAX: Duration = Duration::from_hours(1);

/// A certificate and its private key, in PEM format.
pub struct Identity {
    /// May be public.
    pub certificate: String,
    /// Not encrypted.
    pub key: String,
}

/// The period for which a certificate is issued.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    /// The time of issue.
    pub from: SystemTime,
    /// The length of the period.
    pub days: u32,
}

/// What a certificate identifies.
#[derive(Clone, Copy, Debug)]
pub enum Holder<'a> {
    /// The node with this ID, to other nodes.
    Node(u64),
    /// A server on loopback and under these host names or addresses, to clients.
    Server(&'a [String]),
    /// A client that is no particular user.
    Client,
}

/// A CA that signs certificates directly.
pub struct Authority(Issuer<'static, KeyPair>);

impl Authority {
    /// Creates the self-signed certificate and the key of a new CA.
    pub fn generate(name: &str, validity: Validity) -> Result<Identity, Error> {
        let key = KeyPair::generate()?;
        let certificate = with_validity(authority_params(name), validity).self_signed(&key)?;
        Ok(Identity { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Opens the CA that [`Self::generate`] has created under this `name`.
    pub fn open(name: &str, key: &str) -> Result<Self, Error> {
        Ok(Self(Issuer::new(authority_params(name), KeyPair::from_pem(key)?)))
    }

    /// Issues a certificate for a new key.
    pub fn issue(
        &self,
        name: &str,
        holder: Holder<'_>,
        validity: Validity,
    ) -> Result<Identity, Error> {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let mut params = with_validity(params(name), validity);
        (params.subject_alt_names, params.extended_key_usages) = match holder {
            Holder::Node(id) => {
                let uri = SanType::URI(format!("highwater://node/{id}").try_into()?);
                (vec![uri], vec![ServerAuth, ClientAuth])
            }
            Holder::Server(hosts) => {
                let loopback = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
                (
                    CertificateParams::new([&loopback, hosts].concat())?.subject_alt_names,
                    vec![ServerAuth],
                )
            }
            Holder::Client => (Vec::new(), vec![ClientAuth]),
        };
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Python's `ssl` rejects a certificate without it.
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.0)?;
        Ok(Identity { certificate: certificate.pem(), key: key.serialize_pem() })
    }
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, format!("highwater {name}"));
    params
}

fn authority_params(name: &str) -> CertificateParams {
    let mut params = params(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn with_validity(
    mut params: CertificateParams,
    Validity { from, days }: Validity,
) -> CertificateParams {
    params.not_before = (from - CLOCK_SKEW_MAX).into();
    params.not_after = (from + Duration::from_hours(24) * days).into();
    params
}
