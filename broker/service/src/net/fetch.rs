//! HTTP requests that the broker sends, bounded in time and size.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use highwater_transport::http1::{self, Client};
use http::request::Builder;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri, header};
use tokio_rustls::rustls::ClientConfig;

use super::tls::{TlsFileError, source_tls, tls_trusting};
use super::url::redacted;
use crate::config::MirrorSource;

/// The default timeout of a request, and size limit of a response.
const TIMEOUT: Duration = Duration::from_secs(5);
const BYTES_MAX: usize = 256 << 10;
/// The `Accept` header. Kubernetes serves its keys only as `jwk-set+json` (RFC 7517, 8.5).
const ACCEPT: &str = "application/json, application/jwk-set+json";

/// An HTTP/1.1 client, for either `https://` or `http://` URLs.
pub struct Fetcher {
    client: Client,
    bytes_max: usize,
    timeout: Duration,
}

#[derive(Clone, Copy)]
pub enum Route {
    Direct,
    /// Through the proxy of `HTTPS_PROXY`, except to the hosts of `NO_PROXY`.
    ProxyOfEnvironment,
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct FetchError {
    why: String,
    /// `None` if no response arrived.
    pub status: Option<StatusCode>,
    /// The response's `Retry-After`, if it gives seconds.
    pub(crate) retry_after: Option<Duration>,
    /// Whether the response exceeds the client's size limit.
    pub(crate) is_too_large: bool,
}

impl From<String> for FetchError {
    fn from(why: String) -> Self {
        Self { why, status: None, retry_after: None, is_too_large: false }
    }
}

impl Fetcher {
    /// Creates a client that trusts the CAs in the file `ca_file`, or else the system's. `key`
    /// is that file's configuration key, for error messages.
    pub(crate) fn new(
        key: &'static str,
        ca_file: Option<&Path>,
        route: Route,
    ) -> Result<Self, TlsFileError> {
        Ok(Self::with_tls(Some(tls_trusting(key, ca_file)?), route))
    }

    /// A client for servers without TLS.
    pub(crate) fn plain() -> Self {
        Self::with_tls(None, Route::Direct)
    }

    /// A client for the schema registry of a mirror's source, with that source's certificates.
    pub(crate) fn for_registry(source: &MirrorSource, url: &str) -> Result<Self, TlsFileError> {
        let is_encrypted = url.parse::<Uri>().is_ok_and(|it| it.scheme_str() == Some("https"));
        let tls = is_encrypted.then(|| source_tls(&source.with_registry_cas())).transpose()?;
        Ok(Self::with_tls(tls, Route::Direct))
    }

    fn with_tls(tls: Option<ClientConfig>, route: Route) -> Self {
        let is_encrypted = tls.is_some();
        let client = Client::new(tls, |builder| {
            // Requests are too far apart for a connection to stay usable.
            let builder = builder.https_only(is_encrypted).pool_max_idle_per_host(0);
            match route {
                Route::Direct => builder.no_proxy(),
                Route::ProxyOfEnvironment => builder,
            }
        });
        Self { client, bytes_max: BYTES_MAX, timeout: TIMEOUT }
    }

    pub(crate) fn with_limits(self, bytes_max: usize, timeout: Duration) -> Self {
        Self { bytes_max, timeout, ..self }
    }

    /// Fetches a JSON document.
    pub async fn get(
        &self,
        address: &str,
        authorization: Option<&HeaderValue>,
    ) -> Result<Bytes, String> {
        self.fetch(address, authorization).await.map_err(|error| error.why)
    }

    /// Like [`Self::get`], for a caller that distinguishes between failures.
    pub async fn fetch(
        &self,
        address: &str,
        authorization: Option<&HeaderValue>,
    ) -> Result<Bytes, FetchError> {
        let mut request = Request::builder().method(Method::GET);
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        self.send(request, address, Bytes::new()).await
    }

    /// Sends a JSON document.
    pub(crate) async fn post(
        &self,
        address: &str,
        headers: &HeaderMap,
        document: Bytes,
    ) -> Result<Bytes, FetchError> {
        let request = Request::builder()
            .method(Method::POST)
            .header(header::CONTENT_TYPE, "application/json");
        let request = headers.iter().fold(request, |request, (name, it)| request.header(name, it));
        self.send(request, address, document).await
    }

    async fn send(
        &self,
        request: Builder,
        address: &str,
        body: Bytes,
    ) -> Result<Bytes, FetchError> {
        let timeout = self.timeout;
        let response = tokio::time::timeout(timeout, self.exchange(request, address, body)).await;
        let response =
            response.unwrap_or_else(|_| Err(format!("no response within {timeout:?}").into()));
        response
            .map_err(|error| FetchError { why: format!("{}: {error}", redacted(address)), ..error })
    }

    async fn exchange(
        &self,
        request: Builder,
        address: &str,
        body: Bytes,
    ) -> Result<Bytes, FetchError> {
        let request = request.uri(address).header(header::ACCEPT, ACCEPT).body(body);
        let request = request.map_err(|_| "is not a valid URL".to_owned())?;
        let response =
            self.client.send(request, self.bytes_max).await.map_err(|error| FetchError {
                is_too_large: matches!(error, http1::Error::TooLarge(_)),
                ..FetchError::from(error.to_string())
            })?;
        if response.status().is_success() {
            return Ok(response.into_body());
        }
        let seconds = response.headers().get(header::RETRY_AFTER);
        let seconds = seconds.and_then(|it| it.to_str().ok()?.parse().ok());
        Err(FetchError {
            why: format!("responded with status {}", response.status()),
            status: Some(response.status()),
            retry_after: seconds.map(Duration::from_secs),
            is_too_large: false,
        })
    }
}
