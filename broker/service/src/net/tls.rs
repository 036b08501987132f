//! Builds TLS configurations from certificate and key files, and reloads them when the files
//! change.
//!
//! Also extracts the node or user that a certificate identifies.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_transport::http1::{crypto_provider, tls_config};
use highwater_wire::pem;
use parking_lot::{Mutex, RwLock};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme};
use tokio_rustls::{TlsAcceptor, TlsConnector, rustls};
use webpki::EndEntityCert;

use super::certificate_check::{AdvertisedHost, rejection_reasons};
use super::certificate_expiry::{not_after, outside_validity};
use crate::cluster::{NodeId, StartError};
use crate::config::{
    Config, DEFAULT_LISTENER, InternalTlsMode, InternalTlsSection, MirrorSource, TlsSection,
};
use crate::env::Tasks;
use crate::error::read_advice;
use crate::findings::{FindingBoard, Kind, Step, THIS_NODE};
use crate::metrics::Metrics;

/// The ALPN protocol ID of HTTP/2, which gRPC uses.
const ALPN_H2: &[u8] = b"h2";

/// The first byte of a TLS alert record (RFC 8446, section 5.1).
pub const TLS_ALERT_RECORD: u8 = 21;
/// The first byte of a TLS handshake record. The HTTP/2 preface starts with `P`.
pub(super) const TLS_HANDSHAKE_RECORD: u8 = 22;

/// The prefix of the URI subject alternative name that identifies a node. The node ID follows.
const NODE_URI: &str = "highwater://node/";

/// An unusable TLS file: its configuration key, and the problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFileError {
    key: &'static str,
    why: String,
}

impl fmt::Display for TlsFileError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.key, self.why)
    }
}

impl From<TlsFileError> for StartError {
    fn from(TlsFileError { key, why }: TlsFileError) -> Self {
        Self::Config { key, why }
    }
}

/// A file and the configuration key that specifies it.
#[derive(Clone, Debug)]
struct ConfiguredFile {
    key: &'static str,
    path: PathBuf,
}

/// A file and its PEM text.
type LoadedFile = (ConfiguredFile, Vec<u8>);

impl ConfiguredFile {
    fn new(key: &'static str, path: &Path) -> Self {
        Self { key, path: path.to_owned() }
    }

    fn unusable(&self, why: impl fmt::Display) -> TlsFileError {
        TlsFileError { key: self.key, why: format!("{} {why}", self.path.display()) }
    }

    fn read(&self) -> Result<Vec<u8>, TlsFileError> {
        std::fs::File::open(&self.path).and_then(highwater_wire::bounded::read_config).map_err(
            |error| {
                self.unusable(format_args!(
                    "cannot be read: {error}{}; specify a PEM file that the broker's user can read",
                    read_advice(&error)
                ))
            },
        )
    }

    fn load(self) -> Result<LoadedFile, TlsFileError> {
        self.read().map(|content| (self, content))
    }

    /// Parses the certificates in the file's `content`. Fails if there are none.
    fn certificates(&self, content: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
        let all = pem::certificates(content).map_err(|why| self.unusable(why))?;
        Ok(all.into_iter().map(|block| CertificateDer::from(block.der)).collect())
    }

    fn private_key(&self, content: &[u8]) -> Result<PrivateKeyDer<'static>, TlsFileError> {
        let key = pem::private_key(content).map_err(|why| self.unusable(why))?;
        // The library's error could contain key material.
        PrivateKeyDer::from_pem_slice(key.to_pem().as_bytes())
            .map_err(|_| self.unusable("holds an invalid private key"))
    }

    fn roots(&self, content: &[u8]) -> Result<Arc<RootCertStore>, TlsFileError> {
        let mut roots = RootCertStore::empty();
        for (number, certificate) in (1..).zip(self.certificates(content)?) {
            roots.add(certificate).map_err(|error| {
                self.unusable(format_args!(
                    "contains an invalid CA certificate (number {number} in the file): {error}"
                ))
            })?;
        }
        Ok(Arc::new(roots))
    }
}

/// Returns the settings for external servers, which trust the CAs in a file, or else the system's.
pub(super) fn tls_trusting(
    key: &'static str,
    ca_file: Option<&Path>,
) -> Result<ClientConfig, TlsFileError> {
    let ca = ca_file.map(|path| ConfiguredFile::new(key, path).load()).transpose()?;
    Ok(tls_config(trusted_roots(key, ca)?))
}

/// Returns the settings for the brokers of a mirror's source.
pub fn source_tls(source: &MirrorSource) -> Result<ClientConfig, TlsFileError> {
    let load = |key: &'static str, path: &Option<PathBuf>| match source
        .inline_pem(key.trim_start_matches("mirrors.sources.NAME."))
    {
        Some((path, text)) => Ok(Some((ConfiguredFile::new(key, path), Vec::from(text)))),
        None => path.as_ref().map(|path| ConfiguredFile::new(key, path).load()).transpose(),
    };
    let key = "mirrors.sources.NAME.ca_file";
    let builder = ClientConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| TlsFileError { key, why: error.to_string() })?
        .with_root_certificates(trusted_roots(key, load(key, &source.ca_file)?)?);
    let certificate = load("mirrors.sources.NAME.cert_file", &source.cert_file)?;
    let key = load("mirrors.sources.NAME.key_file", &source.key_file)?;
    let (Some((certificate, chain)), Some((key, key_text))) = (certificate, key) else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = certificate.certificates(&chain)?;
    let client = builder.with_client_auth_cert(chain, key.private_key(&key_text)?);
    client.map_err(|error| unusable_pair(&certificate, &key, error))
}

fn unusable_pair(
    certificate: &ConfiguredFile,
    key: &ConfiguredFile,
    error: rustls::Error,
) -> TlsFileError {
    match error {
        rustls::Error::InconsistentKeys(_) => key.unusable(format_args!(
            "is not the key of the certificate in {}: use a matching pair",
            certificate.path.display()
        )),
        error => certificate.unusable(format_args!("cannot be used: {error}")),
    }
}

fn trusted_roots(
    key: &'static str,
    ca: Option<LoadedFile>,
) -> Result<Arc<RootCertStore>, TlsFileError> {
    let roots = match ca {
        Some((file, content)) => file.roots(&content)?,
        None => {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            Arc::new(roots)
        }
    };
    if roots.is_empty() {
        let why = "is required: this machine has no system CA certificates (ca-certificates)";
        return Err(TlsFileError { key, why: why.to_owned() });
    }
    Ok(roots)
}

/// The files of one TLS configuration.
#[derive(Clone, Debug)]
struct Files {
    certificate: ConfiguredFile,
    key: ConfiguredFile,
    ca: Option<ConfiguredFile>,
}

/// The contents of [`Files`].
#[derive(PartialEq, Eq)]
struct Contents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    ca: Option<Vec<u8>>,
}

impl Files {
    fn read(&self) -> Result<Contents, TlsFileError> {
        Ok(Contents {
            certificate: self.certificate.read()?,
            key: self.key.read()?,
            ca: self.ca.as_ref().map(ConfiguredFile::read).transpose()?,
        })
    }

    /// Returns the earliest expiry in the certificate's chain, in Unix seconds.
    fn expires_at(&self, contents: &Contents) -> Option<i64> {
        let chain = self.certificate.certificates(&contents.certificate).ok()?;
        chain.iter().filter_map(|link| not_after(link)).min()
    }

    /// Returns why every client rejects the certificate at this time, if it does.
    fn outside_validity(&self, contents: &Contents) -> Option<TlsFileError> {
        let chain = self.certificate.certificates(&contents.certificate).ok()?;
        Some(self.certificate.unusable(outside_validity(&chain, UnixTime::now())?))
    }

    /// Fails if a certificate that is not valid now would replace one that is.
    fn check_not_worse(&self, new: &Contents, old: &Contents) -> Result<(), TlsFileError> {
        let invalid = self.outside_validity(new).filter(|_| self.outside_validity(old).is_none());
        invalid.map_or(Ok(()), Err)
    }

    /// Builds the server configuration. With a CA file, peers must present a certificate from that
    /// CA.
    fn server(&self, contents: &Contents) -> Result<ServerConfig, TlsFileError> {
        let provider = crypto_provider();
        let roots = match (&self.ca, &contents.ca) {
            (Some(file), Some(content)) => Some((file, file.roots(content)?)),
            _ => None,
        };
        let chain = self.certificate.certificates(&contents.certificate)?;
        let key = self.key.private_key(&contents.key)?;
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| self.certificate.unusable(error))?;
        let builder = match roots {
            None => builder.with_no_client_auth(),
            Some((file, roots)) => {
                let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
                builder.with_client_cert_verifier(verifier.map_err(|error| file.unusable(error))?)
            }
        };
        let mut server = builder
            .with_single_cert(chain, key)
            .map_err(|error| unusable_pair(&self.certificate, &self.key, error))?;
        server.alpn_protocols = vec![ALPN_H2.to_vec()];
        Ok(server)
    }
}

/// A value that is built from files and rebuilt when they change. Invalid files leave it unchanged.
struct Reloadable<T> {
    files: Files,
    build_value: fn(&Files, &Contents) -> Result<T, TlsFileError>,
    current: RwLock<T>,
    last: Mutex<LastReload>,
}

/// The state that the next reload compares the files with.
struct LastReload {
    /// The contents from which the current value was built.
    contents: Contents,
    /// Why the last reload failed, if it did.
    last_error: Option<TlsFileError>,
}

impl<T: Clone> Reloadable<T> {
    fn load(
        files: Files,
        build_value: fn(&Files, &Contents) -> Result<T, TlsFileError>,
    ) -> Result<Self, TlsFileError> {
        let contents = files.read()?;
        let current = RwLock::new(build_value(&files, &contents)?);
        Ok(Self {
            files,
            build_value,
            current,
            last: Mutex::new(LastReload { contents, last_error: None }),
        })
    }

    fn current(&self) -> T {
        self.current.read().clone()
    }

    /// Returns the expiry of the certificate in use.
    fn expires_at(&self) -> Option<i64> {
        self.files.expires_at(&self.last.lock().contents)
    }

    fn outside_validity(&self) -> Option<TlsFileError> {
        self.files.outside_validity(&self.last.lock().contents)
    }

    /// Reloads the files if they have changed. Rejected files are retried every time, because a
    /// certificate may become valid later.
    fn reload(&self, validate: impl FnOnce(&T) -> Result<(), TlsFileError>) -> Reload {
        let mut last = self.last.lock();
        let contents = match self.files.read() {
            Ok(contents) if contents == last.contents => {
                last.last_error = None;
                return Reload::Unchanged;
            }
            read => read,
        };
        let built = contents.and_then(|contents| {
            let built = (self.build_value)(&self.files, &contents)?;
            validate(&built)?;
            self.files.check_not_worse(&contents, &last.contents)?;
            Ok((built, contents))
        });
        match built {
            Ok((built, contents)) => {
                *self.current.write() = built;
                *last = LastReload { contents, last_error: None };
                Reload::Changed(self.files.certificate.path.clone())
            }
            Err(why) => {
                let is_new = last.last_error.as_ref() != Some(&why);
                last.last_error = Some(why.clone());
                Reload::Rejected { why, is_new }
            }
        }
    }
}

/// The outcome of a reload.
enum Reload {
    Unchanged,
    /// The new files are in use. Holds the certificate's path.
    Changed(PathBuf),
    /// The files are invalid and the old value stays in use. `is_new` is false if the last reload
    /// failed in the same way.
    Rejected {
        why: TlsFileError,
        is_new: bool,
    },
}

/// A node's TLS configurations. They track their files while [`Certificates::reload_forever`] runs.
#[derive(Clone)]
pub struct Certificates {
    /// For client connections; `None` without TLS.
    pub clients: Option<Arc<ClientTls>>,
    /// For connections between nodes; `None` without TLS.
    pub nodes: Option<Arc<NodeTls>>,
}

impl Certificates {
    /// Reads the configured files.
    pub fn load(config: &Config) -> Result<Self, TlsFileError> {
        // Mirrors read their files for each connection, but a mistake should stop the start.
        for source in config.mirrors.sources.values().filter(|it| it.tls || it.ca_file.is_some()) {
            source_tls(source)?;
        }
        for source in config.mirrors.sources.values().filter(|it| it.schemas_ca_file.is_some()) {
            let key = "mirrors.sources.NAME.schemas_ca_file";
            if let Some(path) = source.with_registry_cas().ca_file {
                tls_trusting(key, Some(&path))?;
            }
        }
        Ok(Self { clients: ClientTls::load(config)?, nodes: NodeTls::load(config)? })
    }

    /// Reloads the files periodically, forever. Changes apply only to new connections.
    pub async fn reload_forever(self, interval: Duration, tasks: Tasks, metrics: Arc<Metrics>) {
        if self.clients.is_none() && self.nodes.is_none() {
            std::future::pending::<()>().await;
        }
        self.warn();
        loop {
            self.export_expiry(&metrics);
            tokio::time::sleep(interval).await;
            let certificates = self.clone();
            // Reading files blocks.
            let Ok(reloads) = tasks.run_blocking(move || certificates.reload()).await else {
                continue;
            };
            metrics.set_tls_files_refused(
                reloads.iter().any(|reload| matches!(reload, Reload::Rejected { .. })),
            );
            for reload in reloads {
                match reload {
                    Reload::Unchanged | Reload::Rejected { is_new: false, .. } => {}
                    Reload::Changed(path) => {
                        tracing::info!(certificate = %path.display(), "new certificates are in use");
                        self.warn();
                    }
                    Reload::Rejected { why, is_new: true } => {
                        tracing::error!(%why, "new certificates cannot be used; the old ones remain in use");
                    }
                }
            }
        }
    }

    /// Reports the certificates in use that clients or nodes reject.
    pub fn post_findings(&self, board: &FindingBoard) {
        let clients = self.clients.as_ref().and_then(|tls| tls.server.outside_validity());
        let nodes = self.nodes.as_ref().and_then(|tls| tls.configs.outside_validity());
        // The other reasons depend on the client, such as the name by which it connects.
        let valid = self.clients.iter().filter(|_| clients.is_none());
        let warnings = valid.flat_map(|tls| tls.rejection_reasons());
        let describe = |kind: Kind, why: String| {
            kind.of_cluster(format!("its certificate: {why}"))
                .remedy([Step::Reconfigure(THIS_NODE)])
        };
        board.set(
            Kind::CertificateWarning,
            warnings.map(|why| describe(Kind::CertificateWarning, why)),
        );
        let invalid = clients.into_iter().chain(nodes);
        let invalid = invalid.map(|why| describe(Kind::CertificateInvalid, why.to_string()));
        board.set(Kind::CertificateInvalid, invalid.map(|it| it.needs_operator(true)));
    }

    /// Fails if a start with `config` would give clients a worse certificate than the one in use.
    pub fn check_successor(&self, config: &Config) -> Result<(), String> {
        let is_valid =
            self.clients.as_ref().is_none_or(|tls| tls.server.outside_validity().is_none());
        let next = ClientTls::load(config).map_err(|error| error.to_string())?;
        let invalid = next.filter(|_| is_valid).and_then(|tls| tls.server.outside_validity());
        invalid.map_or(Ok(()), |why| Err(why.to_string()))
    }

    /// Logs the reasons for which clients would reject the certificate.
    fn warn(&self) {
        for warning in self.clients.iter().flat_map(|tls| tls.rejection_reasons()) {
            tracing::warn!("{warning}");
        }
    }

    fn export_expiry(&self, metrics: &Metrics) {
        let clients = self.clients.as_ref().and_then(|tls| tls.server.expires_at());
        let nodes = self.nodes.as_ref().and_then(|tls| tls.configs.expires_at());
        for (port, end) in [("clients", clients), ("nodes", nodes)] {
            if let Some(end) = end {
                metrics.set_tls_certificate_expires(port, end);
            }
        }
    }

    fn reload(&self) -> Vec<Reload> {
        let clients = self.clients.as_ref().map(|tls| tls.server.reload(|_| Ok(())));
        let nodes = self.nodes.as_ref().map(|tls| tls.reload());
        clients.into_iter().chain(nodes).collect()
    }
}

/// The TLS configuration for client connections.
pub struct ClientTls {
    server: Reloadable<Arc<ServerConfig>>,
    /// The hosts that are advertised to clients.
    advertised: Vec<AdvertisedHost>,
}

impl ClientTls {
    fn load(config: &Config) -> Result<Option<Arc<Self>>, TlsFileError> {
        let TlsSection { cert_file, key_file, client_ca_file, .. } = &config.tls;
        let (Some(certificate), Some(key)) = (cert_file, key_file) else { return Ok(None) };
        let files = Files {
            certificate: ConfiguredFile::new("tls.cert_file", certificate),
            key: ConfiguredFile::new("tls.key_file", key),
            ca: client_ca_file.as_ref().map(|it| ConfiguredFile::new("tls.client_ca_file", it)),
        };
        let build_value = |files: &Files, contents: &Contents| files.server(contents).map(Arc::new);
        Ok(Some(Arc::new(Self {
            server: Reloadable::load(files, build_value)?,
            advertised: advertised_hosts(config),
        })))
    }

    /// Returns the reasons for which clients would reject the certificate in use.
    fn rejection_reasons(&self) -> Vec<String> {
        let file = &self.server.files.certificate;
        let chain = file.certificates(&self.server.last.lock().contents.certificate);
        let reasons =
            rejection_reasons(&chain.unwrap_or_default(), &self.advertised, UnixTime::now());
        reasons.into_iter().map(|why| file.unusable(why).to_string()).collect()
    }

    /// Returns an acceptor with the current certificate that offers `protocol` through ALPN.
    pub(super) fn acceptor(&self, protocol: &'static [u8]) -> TlsAcceptor {
        let current = self.server.current();
        if current.alpn_protocols.iter().any(|known| known == protocol) {
            return TlsAcceptor::from(current);
        }
        let mut other = (*current).clone();
        other.alpn_protocols = vec![protocol.to_vec()];
        TlsAcceptor::from(Arc::new(other))
    }
}

/// Returns the hosts that the TLS listeners advertise, as far as they are known before binding.
fn advertised_hosts(config: &Config) -> Vec<AdvertisedHost> {
    let encrypted =
        config.client_listeners().into_iter().filter(|(name, ..)| !config.is_plain(name));
    let mut advertised: Vec<AdvertisedHost> = Vec::new();
    for (name, bind, advertise, bind_key) in encrypted {
        let key = match (&advertise, name.as_str()) {
            (None, _) => bind_key,
            (Some(_), DEFAULT_LISTENER) => "listen.advertise".to_owned(),
            (Some(_), name) => format!("listeners.{name}.advertise"),
        };
        let address = advertise.unwrap_or(bind);
        let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        if !advertised.iter().any(|known| known.host == host) {
            advertised.push(AdvertisedHost { host, key });
        }
    }
    advertised
}

/// Returns human-readable reasons for which clients would reject the configured certificate. Empty
/// if TLS is off or the certificate cannot be loaded.
pub fn certificate_warnings(config: &Config) -> Vec<String> {
    let clients = ClientTls::load(config).ok().flatten();
    clients.map(|clients| clients.rejection_reasons()).unwrap_or_default()
}

/// Mutual TLS between nodes. Each side presents a certificate from the cluster's CA that contains
/// its node ID.
pub struct NodeTls {
    node: NodeId,
    mode: InternalTlsMode,
    configs: Reloadable<NodeConfigs>,
}

/// This node's server and client configurations.
#[derive(Clone)]
struct NodeConfigs {
    /// The node ID in the certificate.
    node: NodeId,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl NodeTls {
    pub fn load(config: &Config) -> Result<Option<Arc<Self>>, TlsFileError> {
        let InternalTlsSection { cert_file, key_file, ca_file } = &config.internal_tls;
        let (Some(certificate), Some(key), Some(ca)) = (cert_file, key_file, ca_file) else {
            return Ok(None);
        };
        let files = Files {
            certificate: ConfiguredFile::new("internal_tls.cert_file", certificate),
            key: ConfiguredFile::new("internal_tls.key_file", key),
            ca: Some(ConfiguredFile::new("internal_tls.ca_file", ca)),
        };
        let configs = Reloadable::load(files, Files::configs)?;
        Ok(Some(Arc::new(Self {
            node: configs.current().node,
            mode: config.internal_tls_mode,
            configs,
        })))
    }

    fn reload(&self) -> Reload {
        self.configs.reload(|configs| match configs.node == self.node {
            true => Ok(()),
            false => Err(self.configs.files.certificate.unusable(format_args!(
                "belongs to node {}, but this is node {}",
                configs.node, self.node
            ))),
        })
    }

    /// This node's ID, according to its certificate.
    pub fn node(&self) -> NodeId {
        self.node
    }

    pub fn mode(&self) -> InternalTlsMode {
        self.mode
    }

    /// Returns an acceptor with the current certificate.
    pub fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.configs.current().server)
    }

    /// Returns a connector with the current certificate.
    pub fn connector(&self) -> TlsConnector {
        TlsConnector::from(self.configs.current().client)
    }
}

impl Files {
    /// Builds the server and client configurations for connections between nodes.
    fn configs(&self, contents: &Contents) -> Result<NodeConfigs, TlsFileError> {
        let server = self.server(contents)?;
        let chain = self.certificate.certificates(&contents.certificate)?;
        let key = self.key.private_key(&contents.key)?;
        let roots = match (&self.ca, &contents.ca) {
            (Some(file), Some(content)) => file.roots(content)?,
            // Unreachable: TLS between nodes always has a CA file.
            _ => Arc::new(RootCertStore::empty()),
        };
        let unusable = |error: rustls::Error| {
            self.certificate.unusable(format_args!("would be rejected by other nodes: {error}"))
        };
        let Some((leaf, intermediates)) = chain.split_first() else {
            return Err(self.certificate.unusable("holds no certificate"));
        };
        let node = node_of(leaf).map_err(|why| self.certificate.unusable(why))?;
        let verifier = NodeVerifier { roots: Arc::clone(&roots), provider: crypto_provider() };
        // Fail early on what other nodes would reject, in the server role and in the client role.
        verifier.verify_chain(leaf, intermediates, UnixTime::now()).map_err(unusable)?;
        WebPkiClientVerifier::builder_with_provider(roots, crypto_provider())
            .build()
            .map_err(|error| self.certificate.unusable(error))?
            .verify_client_cert(leaf, intermediates, UnixTime::now())
            .map_err(unusable)?;
        let mut client = ClientConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_auth_cert(chain, key)
            .map_err(unusable)?;
        client.alpn_protocols = vec![ALPN_H2.to_vec()];
        // A node is identified by its certificate, not by its host name.
        client.enable_sni = false;
        Ok(NodeConfigs { node, server: Arc::new(server), client: Arc::new(client) })
    }
}

/// Returns the node ID in a certificate. The error completes a sentence whose subject is the
/// certificate.
pub(super) fn node_of(certificate: &CertificateDer<'_>) -> Result<NodeId, String> {
    let parsed = EndEntityCert::try_from(certificate)
        .map_err(|error| format!("is not a valid certificate: {error:?}"))?;
    let ids = parsed.valid_uri_names().filter_map(|uri| uri.strip_prefix(NODE_URI)?.parse().ok());
    let ids: Vec<NodeId> = ids.filter(|id| *id != 0).collect();
    match ids[..] {
        [id] => Ok(id),
        [] => Err(format!("names no node: it needs the subject alternative name URI:{NODE_URI}ID")),
        _ => Err("names more than one node".to_owned()),
    }
}

/// The prefix of the URI subject alternative name that identifies a user.
const USER_URI: &str = "highwater://user/";

/// Returns the user that a certificate identifies. A certificate that names no user, or several,
/// only authorizes the connection. The client may then authenticate with any other credential.
pub(super) fn user_of(certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = EndEntityCert::try_from(certificate).ok()?;
    let mut names = parsed.valid_uri_names().filter_map(|uri| uri.strip_prefix(USER_URI));
    let name = names.next().filter(|name| !name.is_empty())?;
    names.next().is_none().then(|| name.to_owned())
}

/// Accepts any certificate from a trusted CA that contains a node ID. The dialer checks the ID
/// itself: addresses may change, and a node that bootstraps or joins a cluster does not yet know
/// which node has which address.
#[derive(Debug)]
struct NodeVerifier {
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

impl NodeVerifier {
    fn verify_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            algorithms,
        )
    }
}

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify_chain(certificate, intermediates, now)?;
        node_of(certificate)
            .map_err(|why| rustls::Error::General(format!("the peer's certificate {why}")))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
