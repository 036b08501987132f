//! The HTTP transport of the S3 client.
//!
//! A request has no overall deadline, which a large object on a slow link would miss. It fails when
//! no byte has moved for [`STALL_TIMEOUT`].

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_transport::http1::{self, Client};
use http::header::HOST;
use http::{HeaderValue, Request, Response};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_rustls::rustls::RootCertStore;

use super::clock_skew::ClockSkew;
use super::errors::{element, printable};
use crate::{ErrorKind, StoreError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Firewalls forget idle connections silently, and a request on one would stall.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// Creates the transports to the store and to the source of machine credentials.
#[derive(Debug)]
pub(super) struct Connector {
    client: Client,
    skew: Arc<ClockSkew>,
}

impl Connector {
    pub(super) fn new(roots: RootCertStore, skew: Arc<ClockSkew>) -> Self {
        let client = Client::new(Some(http1::tls_config(roots)), |builder| {
            builder.no_proxy().connect_timeout(CONNECT_TIMEOUT).pool_idle_timeout(IDLE_TIMEOUT)
        });
        Self { client, skew }
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http =
            options.get_config_value(&ClientConfigKey::AllowHttp).as_deref() == Some("true");
        let (client, skew) = (self.client.clone(), Arc::clone(&self.skew));
        Ok(HttpClient::new(Transport { client, skew, allows_http }))
    }
}

#[derive(Debug)]
struct Transport {
    client: Client,
    skew: Arc<ClockSkew>,
    allows_http: bool,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Http(#[from] http1::Error),
    #[error("no response for {} seconds", STALL_TIMEOUT.as_secs())]
    Stalled,
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let misconfigured =
            |why: String| HttpError::new(HttpErrorKind::Unknown, StoreError::config(why));
        let (mut head, body) = request.into_parts();
        let url = head.uri.clone();
        let server = url.authority().map_or("", |authority| authority.as_str());
        if !self.allows_http && url.scheme_str() != Some("https") {
            return Err(misconfigured(format!("the URL of {server} must start with https://")));
        }
        // A signature with a corrected time covers the headers that the request has here.
        let host =
            HeaderValue::from_str(server).map_err(|error| misconfigured(error.to_string()))?;
        head.headers.insert(HOST, host);
        // The payload is a single buffer, so collecting it copies nothing.
        let request = Request::from_parts(head, HttpResponseBody::new(body).bytes().await?);
        let response = self.skew.send(request, |request| self.send(request)).await;
        let response = response.map_err(|failure| match failure {
            Failure::Http(http1::Error::Tls(_)) => {
                misconfigured(format!("{server}: {failure}; check the endpoint and the CA file"))
            }
            Failure::Http(http1::Error::Invalid(why)) => misconfigured(format!("{server}: {why}")),
            // Retried for every method: `Store` allows a write to be repeated.
            _ => HttpError::new(
                HttpErrorKind::Request,
                StoreError::new(ErrorKind::Unavailable, format!("{server}: {failure}")),
            ),
        })?;
        if response.status().is_redirection()
            && let Some(region) = response.headers().get("x-amz-bucket-region")
        {
            let region = printable(region.to_str().unwrap_or_default());
            return Err(misconfigured(format!("the bucket is in {region}; set that region")));
        }
        let is_listing = url.query().is_some_and(|it| it.split('&').any(|it| it == "list-type=2"));
        if is_listing && response.status().is_success() {
            check_listing(response.body())
                .map_err(|why| misconfigured(format!("{server} {why}")))?;
        }
        Ok(response.map(HttpResponseBody::from))
    }
}

/// Rejects the responses that `object_store` would take for an empty or a complete listing: any
/// other document, and a truncated listing without a continuation token.
fn check_listing(body: &[u8]) -> Result<(), &'static str> {
    let xml = String::from_utf8_lossy(body);
    let has_token = element(&xml, "NextContinuationToken").is_some_and(|it| !it.trim().is_empty());
    match element(&xml, "IsTruncated").map(str::trim) {
        Some("true") if !has_token => Err(
            "sent a truncated listing without a continuation token; the store must support ListObjectsV2",
        ),
        None if !xml.contains("ListBucketResult") => {
            Err("did not send a listing; check that the endpoint is the S3 API's")
        }
        _ => Ok(()),
    }
}

impl Transport {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Failure> {
        let progress = Arc::new(Notify::new());
        let signal = Arc::clone(&progress);
        let exchange = self
            .client
            .send_with_progress(request, RESPONSE_BYTES_MAX, move || signal.notify_one());
        let stall = async { while timeout(STALL_TIMEOUT, progress.notified()).await.is_ok() {} };
        tokio::select! {
            biased;
            response = exchange => Ok(response?),
            () = stall => Err(Failure::Stalled),
        }
    }
}
