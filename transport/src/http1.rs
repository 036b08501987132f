//! An HTTP/1.1 client connection, with or without TLS.
//!
//! It spawns no task, and has no timeout of its own. It follows no redirect, which could send the
//! caller and its credentials to any address.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, Fuse, FutureExt};
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The server does not speak TLS, or its certificate is not trusted.
    #[error("TLS failed: {0}")]
    Tls(String),
    /// The response's body has more than this number of bytes.
    #[error("the response exceeds {0} bytes")]
    TooLarge(usize),
    /// The connection failed. Another attempt may succeed.
    #[error("{0}")]
    Connection(String),
}

impl Error {
    /// Returns the error of a failed connection.
    pub fn connection(cause: impl ToString) -> Self {
        Self::Connection(cause.to_string())
    }
}

/// Returns the cryptography for TLS. It is explicit, because rustls has no default in a program
/// whose other dependencies enable a second provider.
#[expect(deprecated, reason = "the post-quantum provider needs aws-lc, which deny.toml bans")]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Returns a connector that trusts these CAs.
pub fn tls_connector(roots: Arc<RootCertStore>) -> Result<TlsConnector, rustls::Error> {
    let config = ClientConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()).into())
}

/// A socket, encrypted or not.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection that carries one request at a time.
pub struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// Moves the connection's data. It is polled only during a request.
    driver: Fuse<BoxFuture<'static, ()>>,
}

impl Connection {
    /// Starts HTTP on a socket. `tls` includes the host that the certificate must be valid for.
    pub async fn open(
        socket: TcpStream,
        tls: Option<(&TlsConnector, &str)>,
    ) -> Result<Self, Error> {
        socket.set_nodelay(true).map_err(Error::connection)?;
        Self::over(socket, tls).await
    }

    /// Starts HTTP on any byte stream, as [`Self::open`] does on a socket.
    pub async fn over(
        socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        tls: Option<(&TlsConnector, &str)>,
    ) -> Result<Self, Error> {
        let stream: Box<dyn Stream> = match tls {
            None => Box::new(socket),
            Some((connector, host)) => {
                let name = ServerName::try_from(host.to_owned());
                let name = name.map_err(|error| Error::Tls(error.to_string()))?;
                let stream = connector.connect(name, socket).await;
                Box::new(stream.map_err(|error| match error.kind() {
                    io::ErrorKind::InvalidData => Error::Tls(error.to_string()),
                    _ => Error::connection(error),
                })?)
            }
        };
        let (sender, driver) = handshake(TokioIo::new(stream)).await.map_err(Error::connection)?;
        // The driver's error also fails the request, which reports it.
        Ok(Self { sender, driver: driver.map(drop).boxed().fuse() })
    }

    /// Sends a request, and returns once the response's headers have arrived.
    pub async fn send(&mut self, request: Request<Bytes>) -> Result<Response<Incoming>, Error> {
        let response = async {
            self.sender.ready().await?;
            self.sender.send_request(request.map(Full::new)).await
        };
        drive(&mut self.driver, response).await.map_err(Error::connection)
    }

    /// Reads the body of the last response.
    pub async fn read(&mut self, mut body: Incoming, bytes_max: usize) -> Result<Bytes, Error> {
        let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        if announced > bytes_max {
            return Err(Error::TooLarge(bytes_max));
        }
        // Collecting the frames first would need twice the memory.
        let mut bytes = Vec::with_capacity(announced);
        while let Some(frame) = drive(&mut self.driver, body.frame()).await {
            let Ok(data) = frame.map_err(Error::connection)?.into_data() else { continue };
            if data.len() > bytes_max - bytes.len() {
                return Err(Error::TooLarge(bytes_max));
            }
            bytes.extend_from_slice(&data);
        }
        Ok(bytes.into())
    }

    /// Whether the connection can carry no further request.
    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

/// Polls `driver` until `work` is done, which can be after the connection has closed.
async fn drive<T>(driver: &mut Fuse<BoxFuture<'static, ()>>, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    std::future::poll_fn(|context| {
        _ = driver.poll_unpin(context);
        work.as_mut().poll(context)
    })
    .await
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Reads a response that has `rest` after its status line.
    async fn read(rest: &str, bytes_max: usize) -> Result<Bytes, Error> {
        let (socket, mut server) = tokio::io::duplex(1 << 10);
        let mut connection = Connection::over(socket, None).await?;
        let respond = async move {
            server.read_u8().await.unwrap();
            server.write_all(format!("HTTP/1.1 200 OK\r\n{rest}").as_bytes()).await.unwrap();
        };
        let (response, ()) = tokio::join!(connection.send(Request::default()), respond);
        connection.read(response?.into_body(), bytes_max).await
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
