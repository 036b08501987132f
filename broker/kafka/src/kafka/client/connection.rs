//! A connection to one of a source's brokers: its handshakes, framing, timeouts and throttling.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use hyper_util::client::legacy::connect::HttpConnector;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::rustls::pki_types::ServerName;
use tower::Service;

use super::requests::{self, Api, Request};
use super::responses::{self, Decoded, Versions};
use super::{Reader, failures, sasl};
use crate::config::{MirrorSource, split_address};
use crate::env::{Clock, Tasks};
use crate::mirrors::source::{SourceError, SourceErrorKind as Kind, SourceResult};
use crate::net::{
    CachingResolver, ConnectionLimiter, ConnectionPermit, PlainOrTls, TLS_ALERT_RECORD, source_tls,
};

pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of each step of a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest that a source may send nothing while a response is due.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The longest transfer of one response, which holds memory that other connections need.
const TRANSFER_MAX: Duration = Duration::from_secs(180);
const THROTTLE_MAX: Duration = Duration::from_secs(300);
/// The size limit of a response. It fits the largest batch, or the metadata of 700,000 partitions.
pub(super) const RESPONSE_BYTES_MAX: usize = 32 << 20;
const HANDSHAKE_BYTES_MAX: usize = 64 << 10;
/// The memory for the lists of one decoded response.
const LIST_BYTES_MAX: usize = 16 << 20;

/// What it takes to connect to one source.
pub(super) struct Dialer {
    pub(super) config: MirrorSource,
    pub(super) cluster_id: Option<String>,
    pub(super) sockets: HttpConnector<CachingResolver>,
    pub(super) limiter: Arc<ConnectionLimiter>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) tasks: Tasks,
}

impl Dialer {
    async fn dial(&self, address: &str) -> SourceResult<PlainOrTls> {
        let invalid = || failures::unreachable(address, "it is not a valid address");
        let (host, _) = split_address(address).map_err(|_| invalid())?;
        let name = ServerName::try_from(host.to_owned()).map_err(|_| invalid())?;
        // The connector takes a URI, but only opens a socket.
        let uri: http::Uri = format!("http://{address}").parse().map_err(|_| invalid())?;
        let connecting = self.sockets.clone().call(uri);
        let socket = connecting
            .await
            .map_err(|error| failures::unreachable(address, failures::root_cause(&error)))?
            .into_inner();
        if !self.config.tls {
            return Ok(PlainOrTls::Plain(socket));
        }
        // Each connection reads the files, so a renewed certificate needs no restart.
        let config = self.config.clone();
        let connector = self
            .run_blocking(move || {
                source_tls(&config).map(Arc::new).map(tokio_rustls::TlsConnector::from)
            })
            .await?;
        let connector =
            connector.map_err(|error| SourceError::new(Kind::NotConfigured, error.to_string()))?;
        let stream = within(HANDSHAKE_TIMEOUT, address, connector.connect(name, socket)).await;
        let stream = stream.map_err(|error| with_hint(error, "check that it uses TLS"))?;
        Ok(PlainOrTls::Tls(Box::new(stream.into())))
    }

    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> SourceResult<T> {
        let result = self.tasks.run_blocking(work).await;
        result.map_err(|error| SourceError::new(Kind::Unavailable, error.to_string()))
    }
}

/// Has one request in flight at most. It must be dropped after an error or a cancelled call.
pub(super) struct Connection {
    pub(super) dialer: Arc<Dialer>,
    pub(super) address: String,
    stream: PlainOrTls,
    _permit: ConnectionPermit,
    versions: Versions,
    correlation_id: i32,
    /// The source ignores the connection until then (KIP-219).
    throttled_until: Duration,
    /// When to renew the SASL session (KIP-368).
    reauthenticate_at: Option<Duration>,
}

/// A response without its header.
pub(super) struct Response {
    pub(super) body: Bytes,
    pub(super) is_throttled: bool,
}

impl Connection {
    /// Connects, authenticates, and checks that the broker belongs to the expected cluster.
    pub(super) async fn open(dialer: &Arc<Dialer>, address: &str) -> SourceResult<Self> {
        let permit = dialer.limiter.admit_mirror();
        let stream = dialer.dial(address).await?;
        let mut connection = Self {
            dialer: Arc::clone(dialer),
            address: address.to_owned(),
            stream,
            _permit: permit,
            versions: Vec::new(),
            correlation_id: 0,
            throttled_until: Duration::ZERO,
            reauthenticate_at: None,
        };
        connection.versions = connection
            .exchange(&requests::api_versions(), responses::api_versions)
            .await
            .map_err(|error| {
                with_hint(error, "check that it is a Kafka listener, and its use of TLS")
            })?
            .map_err(|code| failures::from_code("list API versions", code))?;
        connection.check_supports(requests::FETCH)?;
        connection.authenticate().await?;
        connection.check_cluster().await?;
        Ok(connection)
    }

    async fn authenticate(&mut self) -> SourceResult<()> {
        let started = self.dialer.clock.monotonic();
        let lifetime = sasl::authenticate(self).await?;
        self.reauthenticate_at = lifetime.map(|it| started.saturating_add(it / 4 * 3));
        Ok(())
    }

    async fn check_cluster(&mut self) -> SourceResult<()> {
        let request = requests::metadata(Some(&[]));
        let found = match self.call(&request, responses::metadata).await {
            Err(error) if self.dialer.config.user.is_none() => {
                return Err(with_hint(error, "if it requires SASL, set user and password"));
            }
            result => result?.cluster_id,
        };
        let address = &self.address;
        match &self.dialer.cluster_id {
            _ if found.is_empty() => {
                Err(SourceError::new(Kind::Unavailable, format!("{address} has no cluster ID yet")))
            }
            Some(expected) if *expected != found => Err(SourceError::new(
                Kind::OtherCluster,
                format!(
                    "{address} has the cluster ID {found}, but the mirror's source has {expected}"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Fails unless the broker supports `api`. The error lists all that it lacks.
    pub(super) fn check_supports(&self, api: Api) -> SourceResult<()> {
        let Some(first) = self.describe_lack(api) else { return Ok(()) };
        let others = requests::REQUIRED.into_iter().filter(|other| other.key != api.key);
        let lacks: Vec<String> =
            [first].into_iter().chain(others.filter_map(|it| self.describe_lack(it))).collect();
        let message = format!(
            "{} does not support {}; a source needs the API versions of Kafka 3.1 or later, so upgrade it, or copy its topics with MirrorMaker 2",
            self.address,
            lacks.join(", ")
        );
        Err(SourceError::new(Kind::Unsupported, message))
    }

    fn describe_lack(&self, Api { name, key, version, .. }: Api) -> Option<String> {
        match self.versions.iter().find(|(known, _)| *known == key) {
            Some((_, range)) if range.contains(&version) => None,
            Some((_, range)) => Some(format!(
                "{name} version {version} (only {} to {})",
                range.start(),
                range.end()
            )),
            None => Some(format!("{name} version {version}")),
        }
    }

    pub(super) async fn call<T>(
        &mut self,
        request: &Request,
        decode: fn(&mut Reader) -> Decoded<T>,
    ) -> SourceResult<T> {
        self.check_supports(request.api)?;
        self.ready().await?;
        self.exchange(request, decode).await
    }

    /// Waits until the source no longer throttles the connection, and renews its session if due.
    pub(super) async fn ready(&mut self) -> SourceResult<()> {
        let throttle = self.throttled_until.saturating_sub(self.dialer.clock.monotonic());
        if !throttle.is_zero() {
            tokio::time::sleep(throttle).await;
        }
        if self.reauthenticate_at.is_some_and(|at| at <= self.dialer.clock.monotonic()) {
            self.authenticate().await?;
        }
        Ok(())
    }

    /// Sends a request at once, and decodes its response.
    pub(super) async fn exchange<T>(
        &mut self,
        request: &Request,
        decode: fn(&mut Reader) -> Decoded<T>,
    ) -> SourceResult<T> {
        let api = request.api;
        let bytes = self.send(request).await?;
        let bytes_max = if api.is_handshake { HANDSHAKE_BYTES_MAX } else { RESPONSE_BYTES_MAX };
        if bytes > bytes_max {
            return Err(self.too_large(api, bytes));
        }
        let Response { body, .. } = self.receive(api, bytes).await?;
        decode(&mut reader(api, body)).map_err(|why| self.invalid(api, why))
    }

    /// Sends a request, and returns the size that its response declares.
    pub(super) async fn send(&mut self, request: &Request) -> SourceResult<usize> {
        self.correlation_id = self.correlation_id.checked_add(1).unwrap_or(0);
        let (frame, stream) = (request.frame(self.correlation_id), &mut self.stream);
        let timeout = if request.api.is_handshake { HANDSHAKE_TIMEOUT } else { SILENCE_MAX };
        let sending = async move {
            stream.write_all(&frame).await?;
            stream.flush().await?;
            stream.read_u32().await
        };
        let bytes = within(timeout, &self.address, sending).await?;
        if self.versions.is_empty() && bytes.to_be_bytes()[0] == TLS_ALERT_RECORD {
            let message = format!("{} requires TLS: set tls = true", self.address);
            return Err(SourceError::new(Kind::Authentication, message));
        }
        Ok(bytes as usize)
    }

    /// Reads `bytes` of a response into one allocation.
    pub(super) async fn receive(&mut self, api: Api, bytes: usize) -> SourceResult<Response> {
        assert!(bytes <= RESPONSE_BYTES_MAX, "the caller checks the size");
        let deadline = self.dialer.clock.monotonic() + TRANSFER_MAX;
        let mut frame = BytesMut::with_capacity(bytes).limit(bytes);
        while frame.has_remaining_mut() {
            if self.dialer.clock.monotonic() > deadline {
                let why = format!("a response took more than {TRANSFER_MAX:?}");
                return Err(failures::unreachable(&self.address, why));
            }
            if within(SILENCE_MAX, &self.address, self.stream.read_buf(&mut frame)).await? == 0 {
                return Err(failures::unreachable(&self.address, "it closed the connection"));
            }
        }
        let frame = reader(api, frame.into_inner().freeze());
        self.read_header(api, frame).map_err(|why| self.invalid(api, why))
    }

    fn read_header(&mut self, api: Api, mut frame: Reader) -> Decoded<Response> {
        if frame.i32()? != self.correlation_id {
            return Err(super::ProtocolError("it belongs to another request"));
        }
        frame.tags()?;
        let throttle_ms = if api.is_handshake { 0 } else { frame.i32()? };
        let throttle = Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0));
        self.throttled_until = self.dialer.clock.monotonic() + throttle.min(THROTTLE_MAX);
        Ok(Response { body: frame.take(frame.remaining())?, is_throttled: throttle_ms > 0 })
    }

    pub(super) fn invalid(&self, api: Api, why: impl std::fmt::Display) -> SourceError {
        failures::invalid(&self.address, format_args!("{why} ({})", api.name))
    }

    pub(super) fn too_large(&self, api: Api, bytes: usize) -> SourceError {
        self.invalid(api, format_args!("its {bytes} bytes exceed the limit"))
    }
}

pub(super) fn reader(api: Api, bytes: Bytes) -> Reader {
    Reader::new(bytes, !api.is_handshake).with_list_bytes_max(LIST_BYTES_MAX)
}

async fn within<T>(
    timeout: Duration,
    address: &str,
    io: impl Future<Output = std::io::Result<T>>,
) -> SourceResult<T> {
    match tokio::time::timeout(timeout, io).await {
        Ok(result) => result.map_err(|error| failures::from_io(address, &error)),
        Err(_) => Err(failures::unreachable(address, format!("no response within {timeout:?}"))),
    }
}

/// Adds the likely cause. A broker that expects another protocol usually just disconnects.
fn with_hint(error: SourceError, hint: &str) -> SourceError {
    match error.kind {
        Kind::Unreachable | Kind::InvalidResponse => {
            SourceError::new(error.kind, format!("{error}; {hint}"))
        }
        _ => error,
    }
}
