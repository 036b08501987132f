//! Serves HTTP/1.1 on accepted sockets, with read and write timeouts and graceful shutdown.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use futures::TryFutureExt;
use http::header::{CONNECTION, HeaderValue};
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tower::ServiceExt;

use crate::net::{Connection, ProtocolStart, Socket, run_http, wait_until_set};

/// How HTTP/1.1 connections are opened, and rejected at the connection limit.
pub const HTTP1: ProtocolStart = ProtocolStart {
    protocol: b"http/1.1",
    // The shortest possible request line.
    greeting_bytes: b"GET / HTTP/1.1\r\n".len(),
    rejection: |why| {
        let length = why.len() + 1;
        format!("HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{why}\n").into_bytes()
    },
};

/// How long a connection may go without a complete request head. It exceeds the 60 s for which
/// proxies keep idle connections, so that the broker never closes one that a proxy is about to use.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// How long a stopping node waits for another request on an idle connection. HTTP/1.1 can announce
/// the end of a connection only in a response, and closing it sooner could lose a request.
const LAST_REQUEST_WAIT: Duration = Duration::from_secs(2);
/// The size limit of a request's headers, and of the read buffer.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// How long a client may read nothing before it is disconnected. An unsent response keeps log data
/// in memory.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// Serves one connection. Each request gets `connection` as an extension.
///
/// Once `disconnecting` is set, the next response is the last and has `Connection: close`. Once
/// `closing` is set, only the current request is finished.
pub fn serve_http1(
    socket: Socket,
    connection: Option<Connection>,
    router: Router,
    mut disconnecting: watch::Receiver<bool>,
    mut closing: watch::Receiver<bool>,
) -> impl Future<Output = ()> {
    let is_last = disconnecting.clone();
    let handle_request = move |mut request: hyper::Request<Incoming>| {
        if let Some(connection) = &connection {
            request.extensions_mut().insert(connection.clone());
        }
        let is_last = is_last.clone();
        router.clone().oneshot(request.map(Body::new)).map_ok(move |mut response| {
            if *is_last.borrow() {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            response
        })
    };
    let shutdown = async move {
        wait_until_set(&mut disconnecting).await;
        _ = tokio::time::timeout(LAST_REQUEST_WAIT, wait_until_set(&mut closing)).await;
    };
    let mut http = Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
    let socket = TokioIo::new(WriteTimeoutSocket::new(socket));
    run_http(http.serve_connection(socket, service_fn(handle_request)), shutdown)
}

/// A socket whose writes fail once the peer has read nothing for too long.
struct WriteTimeoutSocket {
    socket: Socket,
    /// The timer that runs while a write is blocked.
    write_timer: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl WriteTimeoutSocket {
    fn new(socket: Socket) -> Self {
        Self { socket, write_timer: None }
    }

    fn write<T>(
        &mut self,
        context: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut Socket>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if let Poll::Ready(written) = write(Pin::new(&mut self.socket), context) {
            self.write_timer = None;
            return Poll::Ready(written);
        }
        let write_timer =
            self.write_timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(WRITE_TIMEOUT)));
        ready!(write_timer.as_mut().poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for WriteTimeoutSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}

impl AsyncWrite for WriteTimeoutSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |socket, context| socket.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |socket, context| socket.poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write(context, |socket, context| socket.poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write(context, |socket, context| socket.poll_shutdown(context))
    }
}
