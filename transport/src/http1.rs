//! The HTTP/1.1 client of the broker and the CLI, with a limit on the size of responses.
//!
//! It follows no redirect, which could send the caller and its credentials to any address.

use std::convert::Infallible;
use std::error::Error as StdError;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response, header};
use http_body::Frame;
use http_body_util::StreamBody;
pub use reqwest::ClientBuilder;
use reqwest::{Body, Url};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

/// The size of the parts in which a request's body is handed to the connection.
const PART_BYTES: usize = 64 << 10;

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The server does not speak TLS, or its certificate is not trusted.
    #[error("TLS failed: {0}")]
    Tls(String),
    /// The response's body has more than this number of bytes.
    #[error("the response exceeds {0} bytes")]
    TooLarge(usize),
    /// The request cannot be sent as it is.
    #[error("{0}")]
    Invalid(String),
    /// The connection failed. Another attempt may succeed.
    #[error("{0}")]
    Connection(String),
}

impl From<reqwest::Error> for Error {
    /// Keeps only the root cause. The other messages add nothing but the URL, which may be secret.
    fn from(error: reqwest::Error) -> Self {
        let error = error.without_url();
        let mut cause: &dyn StdError = &error;
        // An I/O error's `source` skips the error that it wraps.
        while let Some(inner) = match cause.downcast_ref::<io::Error>() {
            Some(error) => error.get_ref().map(|it| it as &dyn StdError),
            None => cause.source(),
        } {
            cause = inner;
        }
        match cause.to_string() {
            why if cause.is::<rustls::Error>() => Self::Tls(why),
            why if error.is_builder() => Self::Invalid(why),
            why => Self::Connection(why),
        }
    }
}

/// Returns the cryptography for TLS. It is explicit, because rustls has no default in a program
/// whose other dependencies enable a second provider.
#[expect(deprecated, reason = "the post-quantum provider needs aws-lc, which deny.toml bans")]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Returns the TLS settings of a client that trusts these CAs.
pub fn tls_config(roots: impl Into<Arc<RootCertStore>>) -> ClientConfig {
    ClientConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}

/// A pool of connections.
#[derive(Clone, Debug)]
pub struct Client(reqwest::Client);

impl Client {
    /// Creates a client that uses the environment's proxy, unless `configure` turns that off.
    /// Without `tls`, it trusts no server's certificate.
    pub fn new(
        tls: Option<ClientConfig>,
        configure: impl FnOnce(ClientBuilder) -> ClientBuilder,
    ) -> Self {
        let builder = reqwest::Client::builder()
            .tls_backend_preconfigured(tls.unwrap_or_else(|| tls_config(RootCertStore::empty())))
            .redirect(reqwest::redirect::Policy::none())
            // Web application firewalls reject requests without one.
            .user_agent(concat!("highwater/", env!("CARGO_PKG_VERSION")));
        Self(configure(builder).build().expect("reqwest has our version of rustls"))
    }

    /// Sends a request for an absolute URL, and reads a response of at most `bytes_max`.
    pub async fn send(
        &self,
        request: Request<Bytes>,
        bytes_max: usize,
    ) -> Result<Response<Bytes>, Error> {
        self.send_with_progress(request, bytes_max, || {}).await
    }

    /// Like [`Self::send`], and calls `on_progress` for each part of either body.
    pub async fn send_with_progress(
        &self,
        request: Request<Bytes>,
        bytes_max: usize,
        on_progress: impl Fn() + Clone + Send + Sync + 'static,
    ) -> Result<Response<Bytes>, Error> {
        let (mut head, body) = request.into_parts();
        let url = Url::parse(&head.uri.to_string()).map_err(|it| Error::Invalid(it.to_string()))?;
        // A URL's parser resolves segments such as `..`, even if they are percent-encoded.
        let segments = |path: &str| path.split('/').filter(|it| !it.is_empty()).count();
        if segments(url.path()) != segments(head.uri.path()) {
            return Err(Error::Invalid("the path contains '.' or '..'".to_owned()));
        }
        let mut request = self.0.request(head.method, url);
        if !body.is_empty() {
            head.headers.insert(header::CONTENT_LENGTH, body.len().into());
            let on_progress = on_progress.clone();
            let parts = (0..body.len()).step_by(PART_BYTES).map(move |start| {
                on_progress();
                Ok::<_, Infallible>(Frame::data(
                    body.slice(start..body.len().min(start + PART_BYTES)),
                ))
            });
            request = request.body(Body::wrap(StreamBody::new(futures::stream::iter(parts))));
        }
        let mut response = request.headers(head.headers).send().await?;

        let announced =
            usize::try_from(response.content_length().unwrap_or(0)).unwrap_or(usize::MAX);
        // An error's status and headers matter more than its body.
        let too_large = |response: reqwest::Response| match response.status().is_success() {
            true => Err(Error::TooLarge(bytes_max)),
            false => Ok(Response::from(response).map(|_| Bytes::new())),
        };
        if announced > bytes_max {
            return too_large(response);
        }
        // Collecting the parts first would need twice the memory.
        let mut bytes = Vec::with_capacity(announced);
        while let Some(part) = response.chunk().await? {
            on_progress();
            if part.len() > bytes_max - bytes.len() {
                return too_large(response);
            }
            bytes.extend_from_slice(&part);
        }
        Ok(Response::from(response).map(|_| bytes.into()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    async fn get(url: String, bytes_max: usize) -> Result<Bytes, Error> {
        let request = Request::get(url).body(Bytes::new()).unwrap();
        Ok(Client::new(None, ClientBuilder::no_proxy).send(request, bytes_max).await?.into_body())
    }

    /// Reads a response that has `rest` after its status line.
    async fn read(rest: &str, bytes_max: usize) -> Result<Bytes, Error> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let respond = async move {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            let response = format!("HTTP/1.1 200 OK\r\n{rest}");
            lines.get_mut().write_all(response.as_bytes()).await.unwrap();
        };
        tokio::join!(get(url, bytes_max), respond).0
    }

    #[tokio::test]
    async fn path_is_never_changed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for path in ["a/../b", "a/%2E%2E/b", "a/./b", "a/.", "a/b/.."] {
            let url = format!("http://{}/{path}", listener.local_addr().unwrap());
            assert!(matches!(get(url, 0).await, Err(Error::Invalid(_))), "{path}");
        }
    }

    #[tokio::test]
    async fn body_must_be_complete_and_within_the_limit() {
        for rest in [
            "content-length: 3\r\n\r\nabc",
            "transfer-encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n",
        ] {
            assert_eq!(read(rest, 3).await.unwrap(), "abc");
            assert!(matches!(read(rest, 2).await, Err(Error::TooLarge(2))));
            assert!(matches!(read(&rest[..rest.len() - 1], 3).await, Err(Error::Connection(_))));
        }
    }
}
