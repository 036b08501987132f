//! Explains a failure to connect if the address belongs to another of the broker's listeners.
//!
//! Ports can be configured and mapped, so a listener is recognized by its response. The probes run
//! only after connecting has failed, and carry no credentials.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use highwater_client::{Refusal, reason};
use highwater_transport::http1::{Client, ClientBuilder};
use http::{Request, header};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;

use crate::failure::Failure;
use crate::profile::Profile;
use crate::tls;

/// The time limit for all probes of one address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The body with which the metrics listener responds to `/livez`.
const ALIVE: &[u8] = b"alive\n";
/// The start of the Content-Security-Policy of the console's responses, including its errors.
const CONSOLE_POLICY: &str = "default-src 'none'; script-src 'self'";
/// A Kafka request: its length, ApiVersions (18), version 0, a correlation ID and a client ID. It is
/// as long as the HTTP/2 preface, so a gRPC listener does not wait for more.
const API_VERSIONS: &[u8; 24] = b"\0\0\0\x14\0\x12\0\0port\0\x0abroker-cli";
const CORRELATION_ID: &[u8] = b"port";

const HINT: &str = "use the gRPC port (listen.client, 7420 by default), which the broker logs \
    after 'clients on' when it is ready";

/// A listener that does not serve gRPC clients.
#[derive(Clone, Copy, Debug)]
enum Listener {
    Internal,
    Metrics,
    Web,
    SchemaRegistry,
    Kafka,
    /// Any other HTTP server.
    Foreign,
}

impl Listener {
    fn with_default_port(address: &str) -> Option<Self> {
        match address.rsplit_once(':')?.1 {
            "7421" => Some(Self::Internal),
            "7422" => Some(Self::Metrics),
            "7424" => Some(Self::Web),
            "8081" => Some(Self::SchemaRegistry),
            "9092" => Some(Self::Kafka),
            _ => None,
        }
    }

    fn description(self) -> &'static str {
        match self {
            Self::Internal => "the port for traffic between nodes",
            Self::Metrics => "the port for health checks and metrics",
            Self::Web => "the port of the console and the HTTP API",
            Self::SchemaRegistry => "the port of the schema registry",
            Self::Kafka => "the port for Kafka clients",
            Self::Foreign => "another HTTP server",
        }
    }
}

/// Rewrites `failure` if one of the addresses in `attempts` has the wrong port.
pub(crate) async fn explain(
    failure: Failure,
    attempts: &[(String, Refusal)],
    profile: &Profile,
) -> Failure {
    let tls = profile.uses_tls().then(|| tls::config(profile.ca_file.as_deref(), "--ca-file"));
    let tls = tls.and_then(Result::ok);
    let probes = attempts.iter().map(|(address, error)| identify(address, error, tls.as_ref()));
    let listeners = join_all(probes).await;
    if listeners.iter().all(Option::is_none) {
        // The probes cannot reach a listener that requires a client certificate, or that is down.
        let guess = attempts.iter().find_map(|(address, _)| {
            let usual = Listener::with_default_port(address)?.description();
            Some(format!("by default, {address} is {usual}, and the gRPC port is 7420"))
        });
        return guess.into_iter().fold(failure, Failure::and_hint);
    }
    let causes =
        attempts.iter().zip(listeners).map(|((address, error), listener)| match listener {
            Some(listener @ Listener::Internal) => {
                format!("{address} is {}, or another gRPC service", listener.description())
            }
            Some(listener) => format!("{address} is {}", listener.description()),
            None => format!("{address}: {}", error.message),
        });
    failure.with_message(causes.collect::<Vec<_>>().join("; ")).hint(HINT)
}

async fn identify(address: &str, error: &Refusal, tls: Option<&ClientConfig>) -> Option<Listener> {
    if address.starts_with("unix:")
        || !matches!(error.reason(), reason::CONNECTION | reason::UNIMPLEMENTED)
    {
        return None;
    }
    match timeout(PROBE_TIMEOUT, probe(address, tls)).await.ok()? {
        // It may be a proxy for the right port, whose own error is more useful.
        Some(Listener::Foreign) => None,
        // The listener serves only gRPC, but not the methods for clients.
        None if error.reason() == reason::UNIMPLEMENTED => Some(Listener::Internal),
        listener => listener,
    }
}

async fn probe(address: &str, tls: Option<&ClientConfig>) -> Option<Listener> {
    // A listener can be unencrypted although the gRPC port is not.
    for tls in tls.map(Some).into_iter().chain([None]) {
        if let Some(listener) = probe_http(address, tls).await {
            return Some(listener);
        }
        if let Some(listener) = probe_kafka(address, tls).await {
            return Some(listener);
        }
    }
    None
}

async fn probe_http(address: &str, tls: Option<&ClientConfig>) -> Option<Listener> {
    let scheme = if tls.is_some() { "https" } else { "http" };
    let request = Request::get(format!("{scheme}://{address}/livez")).body(Bytes::new()).ok()?;
    let client = Client::new(tls.cloned(), ClientBuilder::no_proxy);
    let (head, body) = client.send(request, RESPONSE_BYTES_MAX).await.ok()?.into_parts();
    let has_header = |name: header::HeaderName, start: &str| {
        head.headers.get(name).is_some_and(|value| value.as_bytes().starts_with(start.as_bytes()))
    };
    if has_header(header::CONTENT_TYPE, "application/vnd.schemaregistry") {
        return Some(Listener::SchemaRegistry);
    }
    if has_header(header::CONTENT_SECURITY_POLICY, CONSOLE_POLICY) {
        return Some(Listener::Web);
    }
    Some(if body == ALIVE { Listener::Metrics } else { Listener::Foreign })
}

async fn probe_kafka(address: &str, tls: Option<&ClientConfig>) -> Option<Listener> {
    let mut stream = open(address, tls).await?;
    stream.write_all(API_VERSIONS).await.ok()?;
    stream.flush().await.ok()?;
    let mut length_and_id = [0; 8];
    stream.read_exact(&mut length_and_id).await.ok()?;
    length_and_id.ends_with(CORRELATION_ID).then_some(Listener::Kafka)
}

/// A socket, encrypted or not.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

async fn open(address: &str, tls: Option<&ClientConfig>) -> Option<Box<dyn Stream>> {
    let socket = TcpStream::connect(address).await.ok()?;
    let Some(tls) = tls else { return Some(Box::new(socket)) };
    let host = address.rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned();
    let connector = TlsConnector::from(std::sync::Arc::new(tls.clone()));
    Some(Box::new(connector.connect(host.try_into().ok()?, socket).await.ok()?))
}
