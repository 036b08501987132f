//! Serves HTTP/2 on accepted sockets, with its limits, unary deadlines and graceful shutdown.
//!
//! tonic's server is not used because its executor cannot be replaced: see
//! [`RepollOnce`](highwater_transport::tasks::RepollOnce).

use std::convert::Infallible;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;

use super::calls::{CallHandler, Calls};
use super::listener_context::deadline;
use super::silence::{PING_INTERVAL, PING_TIMEOUT, SilenceTimer, TimedSocket};
use super::{FRAME_BYTES_MAX, HEADER_BYTES_MAX, Http2Limits};
use crate::env::Tasks;
use crate::net::{ConnectionStream, Socket, run_http, serve_each, wait_until_set};

/// Serves connections until `closing` is set, then stops accepting and lets open calls finish.
/// Dropping the future closes them immediately. `handler_for` builds each connection's handler.
pub(super) async fn serve<I: Send + 'static>(
    sockets: ConnectionStream<I>,
    handler_for: impl Fn(I, &Socket) -> CallHandler,
    limits: Http2Limits,
    tasks: Tasks,
    closing: watch::Receiver<bool>,
) {
    let http2 = settings(limits, tasks);
    let shutdown = closing.clone();
    let serve = |(info, socket): (I, Socket)| {
        let handler = handler_for(info, &socket);
        serve_one(&http2, socket, handler, shutdown.clone())
    };
    serve_each(sockets, closing, serve).await;
}

/// Serves one HTTP/2 connection with plain HTTP routes instead of gRPC methods.
pub(crate) fn serve_http2(
    socket: Socket,
    routes: impl Into<Routes>,
    tasks: Tasks,
    closing: watch::Receiver<bool>,
) -> impl Future<Output = ()> {
    let http2 = settings(Http2Limits::MONITORING, tasks);
    serve_one(&http2, socket, Calls::new(0).into_handler(routes.into()), closing)
}

fn settings(limits: Http2Limits, tasks: Tasks) -> Builder<Tasks> {
    let mut http2 = Builder::new(tasks);
    http2
        .timer(TokioTimer::new())
        .initial_stream_window_size(limits.stream_window_bytes)
        .initial_connection_window_size(limits.connection_window_bytes)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_concurrent_streams(limits.streams_max)
        .max_pending_accept_reset_streams(limits.pending_resets_max)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    http2
}

fn serve_one(
    http2: &Builder<Tasks>,
    socket: Socket,
    handler: CallHandler,
    mut closing: watch::Receiver<bool>,
) -> impl Future<Output = ()> + use<> {
    let timer = SilenceTimer::default();
    let socket = TimedSocket { socket, timer: timer.clone() };
    let call = move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(timer.clone());
        call_with_deadline(&handler, request.map(Body::new))
    };
    let shutdown = async move { wait_until_set(&mut closing).await };
    run_http(http2.serve_connection(TokioIo::new(socket), service_fn(call)), shutdown)
}

/// Runs a call under its deadline. For a stream, this covers only the response headers.
fn call_with_deadline(
    handler: &CallHandler,
    request: Request<Body>,
) -> impl Future<Output = Result<Response<Body>, Infallible>> + use<> {
    let timeout = deadline(request.headers());
    let response = handler(request);
    async move {
        let Some(timeout) = timeout else { return response.await };
        let expired =
            |_| Ok(Status::deadline_exceeded("the call's deadline has passed").into_http());
        tokio::time::timeout(timeout, response).await.unwrap_or_else(expired)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn hung_call_ends_at_its_deadline() {
        let hangs: CallHandler = Arc::new(|_| Box::pin(std::future::pending()));
        let call = Request::builder().header("grpc-timeout", "5m").body(Body::empty()).unwrap();
        let response = call_with_deadline(&hangs, call).await.unwrap();
        let status = Status::from_header_map(response.headers()).unwrap();
        assert_eq!(status.code(), Code::DeadlineExceeded);
    }
}
