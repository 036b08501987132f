//! Client configuration: bootstrap addresses, TLS, credentials, timeouts and retries.

use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_wire::plaintext;
use highwater_wire::{pem, typed};
use tokio::time::Instant;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::breaker::BreakerPolicy;
use crate::connections::RoutingNotice;
use crate::credentials::{AuthHeader, Credentials};
use crate::env::Env;
use crate::error::ConnectError;
use crate::lost_events::LostEvents;

/// The default port of a broker's gRPC listener.
pub const DEFAULT_PORT: u16 = 7420;
/// The environment variable from which [`Client::from_env`](crate::Client::from_env) reads the
/// bootstrap addresses.
pub const SERVERS_VARIABLE: &str = "HIGHWATER_SERVERS";

/// The variables with the paths of PEM files: trusted CAs, the client certificate and its key.
const CA_FILE_VARIABLE: &str = "HIGHWATER_CA_FILE";
const CERT_FILE_VARIABLE: &str = "HIGHWATER_CERT_FILE";
const KEY_FILE_VARIABLE: &str = "HIGHWATER_KEY_FILE";
/// The variable that holds an API key.
const API_KEY_VARIABLE: &str = "HIGHWATER_API_KEY";
/// The variable with the path of a file that holds an API key or a token.
const API_KEY_FILE_VARIABLE: &str = "HIGHWATER_API_KEY_FILE";

/// Exponential backoff between retries. Each delay doubles up to the maximum, and jitter shortens
/// it by up to half.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The delay after the first failure.
    pub backoff_first: Duration,
    /// The maximum delay.
    pub backoff_max: Duration,
}

impl Default for RetryPolicy {
    /// 20 ms to 1 s.
    fn default() -> Self {
        Self { backoff_first: Duration::from_millis(20), backoff_max: Duration::from_secs(1) }
    }
}

impl RetryPolicy {
    /// Returns the delay after this many consecutive failures (1 for the first).
    pub(crate) fn backoff(&self, failures: u32, env: &Env) -> Duration {
        let doublings = failures.saturating_sub(1).min(16);
        env.jittered((self.backoff_first * (1 << doublings)).min(self.backoff_max))
    }
}

/// A client's settings.
#[derive(Clone, Debug)]
pub(crate) struct ClientConfig {
    pub(crate) bootstrap: Vec<String>,
    pub(crate) client_id: String,
    pub(crate) connect_timeout: Duration,
    pub(crate) request_timeout: Duration,
    pub(crate) metadata_age_max: Duration,
    pub(crate) retry: RetryPolicy,
    pub(crate) breaker: BreakerPolicy,
    pub(crate) seed: Option<u64>,
    pub(crate) registers_schemas: bool,
    /// `None` for plaintext connections.
    pub(crate) tls: Option<ClientTlsConfig>,
    /// The credentials sent with every call.
    pub(crate) authorization: Option<AuthHeader>,
    pub(crate) on_routing_notice: Option<fn(&RoutingNotice)>,
    pub(crate) on_lost_events: Option<fn(&LostEvents)>,
}

/// Builds a [`Client`](crate::Client).
///
/// ```no_run
/// # async fn run() -> Result<(), highwater_client::ConnectError> {
/// use std::time::Duration;
///
/// let client = highwater_client::Client::builder()
///     .servers("h1:7420,h2:7420")
///     .client_id("billing")
///     .request_timeout(Duration::from_secs(10))
///     .connect()
///     .await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct ClientBuilder {
    servers: String,
    tls: TlsFiles,
    credentials: Option<Credentials>,
    config: ClientConfig,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        let config = ClientConfig {
            bootstrap: Vec::new(),
            client_id: String::new(),
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(10),
            metadata_age_max: Duration::from_secs(30),
            retry: RetryPolicy::default(),
            breaker: BreakerPolicy::for_connections(),
            seed: None,
            registers_schemas: true,
            tls: None,
            authorization: None,
            on_routing_notice: None,
            on_lost_events: None,
        };
        let servers = format!("127.0.0.1:{DEFAULT_PORT}");
        Self { servers, tls: TlsFiles::default(), credentials: None, config }
    }
}

impl ClientBuilder {
    /// Sets the bootstrap addresses. Default: `127.0.0.1:7420`.
    ///
    /// The value is a comma-separated list of `host:port`, optionally prefixed with `highwater://`,
    /// or with `https://` for TLS. One reachable address is enough, because the client discovers
    /// the other nodes. `unix:PATH` connects to a broker's admin socket.
    pub fn servers(mut self, servers: impl Into<String>) -> Self {
        self.servers = servers.into();
        self
    }

    /// Enables TLS and trusts only the CAs in this PEM file, instead of the system's.
    pub fn tls_ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.tls.ca = Some(path.into());
        self
    }

    /// Enables TLS and presents this client certificate. The certificate and its key are PEM files.
    pub fn tls_identity_files(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.tls.identity = Some((certificate.into(), key.into()));
        self
    }

    /// Authenticates with an API key, as printed by `broker-cli user key add`.
    pub fn api_key(mut self, key: impl Into<String>) -> Self {
        self.credentials = Some(Credentials::Key(key.into()));
        self
    }

    /// Authenticates with the API key or identity provider token in this file. The file is reread
    /// periodically, so renewed tokens take effect.
    pub fn api_key_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.credentials = Some(Credentials::KeyFile(path.into()));
        self
    }

    /// Authenticates with a user name and password.
    pub fn user(mut self, name: impl Into<String>, password: impl Into<String>) -> Self {
        self.credentials = Some(Credentials::User(name.into(), password.into()));
        self
    }

    /// Creates a builder from the environment variables that
    /// [`Client::from_env`](crate::Client::from_env) lists.
    pub fn from_env() -> Result<Self, ConnectError> {
        let read = |name| {
            let value = std::env::var(name).ok().map(|value| typed::value(&value).to_owned());
            value.filter(|value| !value.is_empty())
        };
        let mut builder = Self::default();
        if let Some(servers) = read(SERVERS_VARIABLE) {
            builder = builder.servers(servers);
        }
        if let Some(path) = read(CA_FILE_VARIABLE) {
            builder = builder.tls_ca_file(path);
        }
        if let Some(key) = read(API_KEY_VARIABLE) {
            builder = builder.api_key(key);
        } else if let Some(path) = read(API_KEY_FILE_VARIABLE) {
            builder = builder.api_key_file(path);
        }
        match (read(CERT_FILE_VARIABLE), read(KEY_FILE_VARIABLE)) {
            (None, None) => Ok(builder),
            (Some(certificate), Some(key)) => Ok(builder.tls_identity_files(certificate, key)),
            (certificate, key) => Err(ConnectError::InvalidOption {
                what: "tls identity",
                value: certificate.or(key).unwrap_or_default(),
                why: format!("set both {CERT_FILE_VARIABLE} and {KEY_FILE_VARIABLE}, or neither"),
            }),
        }
    }

    /// Sets a free-form id that identifies the client in broker logs and selects its quota, such as
    /// the service's name.
    pub fn client_id(mut self, client_id: impl Into<String>) -> Self {
        self.config.client_id = client_id.into();
        self
    }

    /// Sets how long `connect` keeps trying. It also limits each TCP connection attempt, up to 5 s.
    /// Default: 10 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.config.connect_timeout = timeout;
        self
    }

    /// Sets the timeout of an administrative call, including retries. Default: 10 s.
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.config.request_timeout = timeout;
        self
    }

    /// Sets how often consumers check for new partitions while nothing fails. Default: 30 s.
    pub fn metadata_age_max(mut self, age: Duration) -> Self {
        self.config.metadata_age_max = age;
        self
    }

    /// Sets whether publishing registers the [schema](crate::schema::EventSchema) of an event type.
    /// If false, the subject must already have it, or publishing fails with `UNKNOWN_SUBJECT` or
    /// `UNKNOWN_SCHEMA`. Default: true.
    pub fn auto_register_schemas(mut self, register: bool) -> Self {
        self.config.registers_schemas = register;
        self
    }

    /// Sets the policy of the circuit breaker that guards each broker address.
    /// [`Client::connections`](crate::Client::connections) returns their states.
    ///
    /// By default a breaker opens if, of at least three calls in ten seconds, half failed or 80%
    /// took 1.5 s or longer. It allows one probe after 250 ms. A slow unary call is not counted,
    /// because the broker may be waiting for another node.
    pub fn connection_breaker(mut self, policy: BreakerPolicy) -> Self {
        self.config.breaker = policy;
        self
    }

    /// Sets a function that receives each [`RoutingNotice`], which the client also logs. It must not
    /// block.
    pub fn on_routing_notice(mut self, report: fn(&RoutingNotice)) -> Self {
        self.config.on_routing_notice = Some(report);
        self
    }

    /// Sets a function that is called when a consumer or a fetch skips [`LostEvents`], which the
    /// client also logs. It must not block.
    pub fn on_lost_events(mut self, report: fn(&LostEvents)) -> Self {
        self.config.on_lost_events = Some(report);
        self
    }

    /// Sets the backoff between retries. Default: 20 ms doubling to 1 s, with jitter.
    pub fn retry_policy(mut self, policy: RetryPolicy) -> Self {
        self.config.retry = policy;
        self
    }

    /// Seeds the client's random choices, such as jitter, to make them repeatable.
    pub fn seed(mut self, seed: u64) -> Self {
        self.config.seed = Some(seed);
        self
    }

    /// Validates the settings and loads the files that they refer to.
    pub(crate) fn into_config(self) -> Result<ClientConfig, ConnectError> {
        let Self { servers, tls, credentials, mut config } = self;
        let (scheme, bootstrap) = parse_servers(&servers)?;
        config.bootstrap = bootstrap;
        config.tls = tls.load(scheme, &servers)?;
        config.authorization = credentials.map(AuthHeader::new).transpose()?;
        if config.has_plain_secret() {
            let checked = config.bootstrap.iter().try_for_each(|it| plaintext::check_secret(it));
            checked.map_err(|why| ConnectError::InvalidOption {
                what: "servers",
                value: servers,
                why,
            })?;
        }
        Ok(config)
    }
}

/// The paths of the TLS files.
#[derive(Clone, Debug, Default)]
struct TlsFiles {
    ca: Option<PathBuf>,
    /// Certificate and key.
    identity: Option<(PathBuf, PathBuf)>,
}

impl TlsFiles {
    /// Loads the TLS configuration, or returns `None` if neither the scheme nor a file enables TLS.
    fn load(self, scheme: Scheme, servers: &str) -> Result<Option<ClientTlsConfig>, ConnectError> {
        let has_files = self.ca.is_some() || self.identity.is_some();
        match scheme {
            Scheme::Plain if has_files => {
                return Err(ConnectError::InvalidOption {
                    what: "servers",
                    value: servers.to_owned(),
                    why: "TLS files are configured, but http:// disables TLS; use https://"
                        .to_owned(),
                });
            }
            Scheme::None if !has_files => return Ok(None),
            Scheme::Plain => return Ok(None),
            Scheme::None | Scheme::Tls => {}
        }
        let mut tls = match &self.ca {
            Some(path) => ClientTlsConfig::new().ca_certificate(load_ca_certificates(path)?),
            None => system_roots()?,
        };
        if let Some((certificate, key)) = &self.identity {
            tls = tls.identity(load_identity(certificate, key)?);
        }
        // This only validates the configuration; it does not connect.
        match Endpoint::from_static("https://localhost").tls_config(tls.clone()) {
            Ok(_) => Ok(Some(tls)),
            Err(error) => Err(self.mismatch_error(&error)),
        }
    }

    /// Builds the error for files that are valid individually but do not match each other.
    fn mismatch_error(&self, error: &dyn std::error::Error) -> ConnectError {
        let identity = self.identity.iter().flat_map(|(certificate, key)| [certificate, key]);
        let paths: Vec<String> =
            self.ca.iter().chain(identity).map(|path| path.display().to_string()).collect();
        ConnectError::InvalidOption {
            what: "tls files",
            value: paths.join(", "),
            why: format!("cannot be used: {}", with_causes(error)),
        }
    }
}

/// Loads the system's trusted CAs. Minimal container images have none.
fn system_roots() -> Result<ClientTlsConfig, ConnectError> {
    let tls = ClientTlsConfig::new().with_native_roots();
    match Endpoint::from_static("https://localhost").tls_config(tls.clone()) {
        Ok(_) => Ok(tls),
        Err(error) => Err(ConnectError::InvalidOption {
            what: "tls files",
            value: "system CA store".to_owned(),
            why: format!(
                "{}; specify the brokers' CA ({CA_FILE_VARIABLE}), or install the ca-certificates package",
                with_causes(&error)
            ),
        }),
    }
}

/// Loads every certificate in a file as a trusted CA.
fn load_ca_certificates(path: &Path) -> Result<Certificate, ConnectError> {
    let blocks = pem::certificates(&read_file(path)?).map_err(|why| file_error(path, why))?;
    Ok(Certificate::from_pem(concatenate(&blocks)))
}

/// Loads a certificate chain and its key.
fn load_identity(certificate: &Path, key: &Path) -> Result<Identity, ConnectError> {
    let chain = pem::certificates(&read_file(certificate)?);
    let chain = chain.map_err(|why| file_error(certificate, why))?;
    let key_block = pem::private_key(&read_file(key)?).map_err(|why| file_error(key, why))?;
    Ok(Identity::from_pem(concatenate(&chain), key_block.to_pem()))
}

fn concatenate(blocks: &[pem::Block]) -> String {
    blocks.iter().map(pem::Block::to_pem).collect()
}

/// Reads a file. If that fails, retries with the path normalized, for example with `~` expanded.
fn read_file(path: &Path) -> Result<Vec<u8>, ConnectError> {
    let read =
        |path: &Path| std::fs::File::open(path).and_then(highwater_wire::bounded::read_config);
    read(path).or_else(|error| {
        let home = std::env::var_os("HOME");
        let expanded = path.to_str().and_then(|text| typed::path(text, home.as_deref()).ok());
        let expanded =
            expanded.filter(|expanded| expanded != path).and_then(|expanded| read(&expanded).ok());
        expanded.ok_or_else(|| file_error(path, format!("{error}; specify a readable PEM file")))
    })
}

/// Builds the error for an unusable file. `why` must not quote the file's contents.
fn file_error(path: &Path, why: String) -> ConnectError {
    ConnectError::InvalidOption { what: "tls file", value: path.display().to_string(), why }
}

/// Formats an error with its chain of sources.
fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |error| error.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// The address prefix of a broker's admin socket.
pub(crate) const SOCKET_PREFIX: &str = "unix:";

/// The scheme of an address list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scheme {
    /// No scheme, or `highwater://`: TLS is used if a TLS file is configured.
    None,
    /// `http://`
    Plain,
    /// `https://`
    Tls,
}

/// Parses an address list into `host:port` strings. Accepts whitespace, a trailing comma or
/// newline, and a scheme on the first address or on each.
fn parse_servers(servers: &str) -> Result<(Scheme, Vec<String>), ConnectError> {
    let invalid = |why: &str| ConnectError::InvalidOption {
        what: "servers",
        value: without_passwords(servers),
        why: why.to_owned(),
    };
    let list = typed::value(servers).trim_end_matches(|c: char| c == ',' || c.is_whitespace());
    if let Some(path) = list.strip_prefix(SOCKET_PREFIX) {
        let path = path.trim_prefix("//");
        return match path.is_empty() {
            true => Err(invalid("specify the socket's path, for example unix:DIR/admin.sock")),
            false => Ok((Scheme::None, vec![format!("{SOCKET_PREFIX}{path}")])),
        };
    }
    let mut scheme = None;
    let mut addresses = Vec::new();
    for part in list.split(',').map(str::trim) {
        let (explicit, part) = split_scheme(part).map_err(|why| invalid(&why))?;
        let first = *scheme.get_or_insert(explicit.unwrap_or(Scheme::None));
        if explicit.is_some_and(|explicit| explicit != first) {
            return Err(invalid("all addresses must use the same scheme"));
        }
        let part = part.trim_end_matches('/');
        if part.is_empty() {
            return Err(invalid("an address is empty; use host:port,host:port"));
        }
        if part.contains('@') {
            return Err(invalid("an address must not contain a user name or password"));
        }
        let address = with_port(part).ok_or_else(|| {
            invalid(&format!("'{part}' is not a valid address; use host:port or [v6]:port"))
        })?;
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    Ok((scheme.unwrap_or(Scheme::None), addresses))
}

/// Splits an address into its scheme, if any, and the rest.
fn split_scheme(address: &str) -> Result<(Option<Scheme>, &str), String> {
    let Some((scheme, rest)) = address.split_once("://") else { return Ok((None, address)) };
    match scheme.to_ascii_lowercase().as_str() {
        "highwater" => Ok((Some(Scheme::None), rest)),
        "http" => Ok((Some(Scheme::Plain), rest)),
        "https" => Ok((Some(Scheme::Tls), rest)),
        _ => Err(format!(
            "unknown scheme '{scheme}'; use highwater://host:port,host:port, or https:// for TLS"
        )),
    }
}

/// Redacts everything before an `@` in each address, for use in errors.
fn without_passwords(servers: &str) -> String {
    let redacted = servers.split(',').map(|part| match part.rsplit_once('@') {
        Some((_, host)) => format!("...@{host}"),
        None => part.to_owned(),
    });
    redacted.collect::<Vec<_>>().join(",")
}

/// Normalizes `host` or `host:port` to `host:port`. Returns `None` for anything else.
fn with_port(part: &str) -> Option<String> {
    let (host, port) = match part.strip_prefix('[') {
        Some(v6) => {
            let (inside, rest) = v6.split_once(']')?;
            inside.parse::<std::net::Ipv6Addr>().ok()?;
            (&part[..inside.len() + 2], rest.strip_prefix(':'))
        }
        None => match part.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (part, None),
        },
    };
    let port = match port {
        Some(port) => port.parse::<u16>().ok().filter(|port| *port != 0)?,
        None => DEFAULT_PORT,
    };
    let is_valid_host = !host.is_empty()
        && (host.starts_with('[')
            || host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_')));
    is_valid_host.then(|| format!("{host}:{port}"))
}

/// Counts consecutive failures to schedule retries.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// Records a failure and returns when to retry.
    pub(crate) fn record_failure(&mut self, policy: &RetryPolicy, env: &Env) -> Instant {
        self.failures = self.failures.saturating_add(1);
        env.now() + policy.backoff(self.failures, env)
    }

    /// Returns the number of failures since the last success.
    pub(crate) fn failures(&self) -> u32 {
        self.failures
    }

    /// Resets the backoff.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_lists_parse_with_and_without_scheme_and_ports() {
        let read = |text: &str| parse_servers(text).unwrap().1;
        assert_eq!(read("highwater://h1:7420,h2:7421"), ["h1:7420", "h2:7421"]);
        assert_eq!(read("h1, h2:1 ,h1"), ["h1:7420", "h2:1"]);
        assert_eq!(read("http://127.0.0.1:9/"), ["127.0.0.1:9"]);
        assert_eq!(read("[::1]:5,[::1]"), ["[::1]:5", "[::1]:7420"]);
        let (scheme, addresses) = parse_servers("https://h1:1,https://h2:2,h3:3").unwrap();
        assert_eq!((scheme, addresses.len()), (Scheme::Tls, 3));
        assert_eq!(parse_servers("highwater://h").unwrap().0, Scheme::None);
        assert!(parse_servers("http://h1,https://h2").is_err());
        assert_eq!(read("unix:data/admin.sock"), ["unix:data/admin.sock"]);
        assert_eq!(read("unix:///data/admin.sock"), ["unix:/data/admin.sock"]);
        assert!(parse_servers("unix:").is_err());
    }

    #[test]
    fn address_lists_tolerate_whitespace_quotes_and_case() {
        for text in [
            " h1 , h2 ",
            "h1,h2,",
            "h1,h2\r\n",
            "\"h1,h2\"",
            "highwater://h1,highwater://h2/",
            "HTTP://h1,http://h2",
        ] {
            assert_eq!(parse_servers(text).unwrap().1, ["h1:7420", "h2:7420"], "{text:?}");
        }
        assert_eq!(parse_servers("HTTPS://h1").unwrap().0, Scheme::Tls);
    }

    #[test]
    fn password_in_an_address_is_redacted() {
        for text in ["https://ann:secret@h1:7420", "h1,ann:secret@h2", "x y,ann:se@cret@h2"] {
            let error = parse_servers(text).unwrap_err().to_string();
            assert!(!error.contains("ecret") && !error.contains("ann"), "{error}");
        }
    }

    #[test]
    fn missing_invalid_or_unused_tls_files_are_reported() {
        let read = |tls: TlsFiles, scheme| tls.load(scheme, "h:1").map(|tls| tls.is_some());
        let with_ca = |path: &std::path::Path| TlsFiles { ca: Some(path.into()), identity: None };
        assert!(!read(TlsFiles::default(), Scheme::None).unwrap());
        assert!(!read(TlsFiles::default(), Scheme::Plain).unwrap());
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("nowhere.pem");
        let error = read(with_ca(&missing), Scheme::None).unwrap_err().to_string();
        assert!(error.contains("nowhere.pem"), "{error}");
        let nonsense = dir.path().join("nonsense.pem");
        std::fs::write(&nonsense, "not PEM").unwrap();
        let identity = Some((nonsense.clone(), nonsense.clone()));
        let error = read(TlsFiles { ca: None, identity }, Scheme::Tls).unwrap_err().to_string();
        assert!(error.contains("nonsense.pem"), "{error}");
        let error = read(with_ca(&nonsense), Scheme::Plain).unwrap_err().to_string();
        assert!(error.contains("https://"), "{error}");
        // A file without a certificate is an error, not an empty set of CAs.
        for (content, why) in [
            (&b""[..], "is empty"),
            (&[0x30, 3, 2, 1, 5], "-inform der"),
            (b"-----BEGIN PRIVATE KEY-----\nMAMCAQc=\n-----END PRIVATE KEY-----\n", "only a key"),
        ] {
            std::fs::write(&nonsense, content).unwrap();
            let error = read(with_ca(&nonsense), Scheme::None).unwrap_err().to_string();
            assert!(error.contains("nonsense.pem") && error.contains(why), "{error}");
        }
    }

    #[test]
    fn invalid_address_lists_are_rejected() {
        for bad in
            ["", "h1:", "h1:x", "h1:0", "h1:70000", "kafka://h1", "a,,b", "[::1", "h 1:3", "::1"]
        {
            let error = parse_servers(bad).unwrap_err();
            assert_eq!(error.reason(), "INVALID_ARGUMENT", "{bad}");
        }
    }

    #[tokio::test]
    async fn backoff_doubles_up_to_the_maximum_with_at_most_half_jitter() {
        let env = Env::new(tokio::runtime::Handle::current(), Some(1));
        let policy = RetryPolicy::default();
        for (failures, longest_ms) in [(1, 20), (2, 40), (4, 160), (7, 1000), (400, 1000)] {
            let wait = policy.backoff(failures, &env);
            let longest = Duration::from_millis(longest_ms);
            assert!(wait <= longest && wait >= longest / 2, "{failures}: {wait:?}");
        }
    }
}
