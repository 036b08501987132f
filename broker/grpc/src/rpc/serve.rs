//! Serves HTTP/2 on accepted sockets, with its limits, unary deadlines and graceful shutdown.
//!
//! It uses h2 directly. tonic's server has an executor that cannot be replaced (see
//! [`RepollOnce`](highwater_transport::tasks::RepollOnce)), and hyper's does not expose h2's budget
//! for small frames.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use h2::server::Builder;
use h2::{Ping, PingPong, Reason};
use http::{Request, Response};
use hyper::rt::Executor;
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;

use super::calls::{CallHandler, Calls};
use super::http2_stream::{RequestBody, respond};
use super::listener_context::deadline;
use super::peers::Wire;
use super::silence::{PING_INTERVAL, PING_TIMEOUT, SilenceTimer, TimedSocket};
use super::{FRAME_BYTES_MAX, HEADER_BYTES_MAX, Http2Limits};
use crate::env::Tasks;
use crate::net::{ConnectionStream, Socket, serve_each, wait_until_set};

/// h2 charges each unread frame that is smaller than 256 bytes the difference, and closes the
/// connection once a budget is used up. With this multiple of a stream's window, flow control stops
/// a client first, unless its frames are smaller than 29 bytes on average.
const SMALL_FRAME_BUDGET_FACTOR: usize = 8;
/// How much of a response may wait for the socket.
const SEND_BUFFER_BYTES_MAX: usize = 400 << 10;

/// Serves connections until `closing` is set, then stops accepting and lets open calls finish.
/// Dropping the future closes them immediately. `handler_for` builds each connection's handler.
pub(super) async fn serve<I: Send + 'static>(
    sockets: ConnectionStream<I>,
    handler_for: impl Fn(I, &Socket) -> CallHandler,
    limits: Http2Limits,
    tasks: Tasks,
    closing: watch::Receiver<bool>,
) {
    let shutdown = closing.clone();
    let serve = |(info, socket): (I, Socket)| {
        let handler = handler_for(info, &socket);
        serve_one(limits, tasks.clone(), Box::new(socket), handler, shutdown.clone())
    };
    serve_each(sockets, closing, serve).await;
}

/// Serves one HTTP/2 connection with plain HTTP routes instead of gRPC methods.
pub fn serve_http2(
    socket: Socket,
    routes: impl Into<Routes>,
    tasks: Tasks,
    closing: watch::Receiver<bool>,
) -> impl Future<Output = ()> {
    let handler = Calls::new(0).into_handler(routes.into());
    serve_one(Http2Limits::MONITORING, tasks, Box::new(socket), handler, closing)
}

fn settings(limits: Http2Limits) -> Builder {
    let mut http2 = Builder::new();
    http2
        .initial_window_size(limits.stream_window_bytes)
        .initial_connection_window_size(limits.connection_window_bytes)
        .data_frame_budget(SMALL_FRAME_BUDGET_FACTOR * limits.stream_window_bytes as usize)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_concurrent_streams(limits.streams_max)
        .max_send_buffer_size(SEND_BUFFER_BYTES_MAX);
    if let Some(resets_max) = limits.pending_resets_max {
        http2.max_pending_accept_reset_streams(resets_max);
    }
    http2
}

pub(super) async fn serve_one(
    limits: Http2Limits,
    tasks: Tasks,
    socket: Box<dyn Wire>,
    handler: CallHandler,
    mut closing: watch::Receiver<bool>,
) {
    let (timer, has_input) = (SilenceTimer::default(), Arc::<AtomicBool>::default());
    let socket = TimedSocket { socket, timer: timer.clone(), has_input: Arc::clone(&has_input) };
    let served = async {
        let mut connection = settings(limits).handshake(socket).await?;
        let pings = connection.ping_pong().expect("the pings are taken once");
        let mut is_silent = pin!(keep_alive(pings, &has_input).fuse());
        let mut is_closing = pin!(wait_until_set(&mut closing).fuse());
        loop {
            tokio::select! {
                biased;
                () = &mut is_closing => connection.graceful_shutdown(),
                () = &mut is_silent => connection.abrupt_shutdown(Reason::NO_ERROR),
                accepted = connection.accept() => {
                    let Some((request, responder)) = accepted.transpose()? else { break };
                    let (mut head, stream) = request.into_parts();
                    head.extensions.insert(timer.clone());
                    let (body, progress) = RequestBody::new(stream);
                    let request = Request::from_parts(head, Body::new(body));
                    let response = call_with_deadline(&handler, request);
                    tasks.execute(respond(response, responder, progress));
                }
            }
        }
        Ok::<(), h2::Error>(())
    };
    if let Err(error) = served.await {
        tracing::debug!(%error, "a connection closed with an error");
    }
}

/// Pings the client regularly, and completes once it has sent nothing until a ping's timeout. It
/// counts intervals, so that a pause of this node is not blamed on the client.
async fn keep_alive(mut pings: PingPong, has_input: &AtomicBool) {
    loop {
        tokio::time::sleep(PING_INTERVAL).await;
        let mut pong = pin!(pings.ping(Ping::opaque()));
        let mut silence = Duration::ZERO;
        loop {
            has_input.store(false, Ordering::Relaxed);
            match tokio::time::timeout(PING_INTERVAL, &mut pong).await {
                Ok(Ok(_)) => break,
                Ok(Err(_)) => return,
                // On a slow link, the acknowledgement waits behind the client's data.
                Err(_) if has_input.load(Ordering::Relaxed) => silence = Duration::ZERO,
                Err(_) => silence += PING_INTERVAL,
            }
            if silence >= PING_TIMEOUT {
                return;
            }
        }
    }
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
    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn unread_small_frames_may_fill_the_window() {
        const FRAME: [u8; 60] = [0; 60];
        let limits = Http2Limits::MONITORING;
        let (near, far) = tokio::io::duplex(1 << 20);
        let (server, client) = tokio::join!(
            settings(limits).handshake::<_, bytes::Bytes>(near),
            h2::client::handshake(far)
        );
        let (mut server, (mut client, connection)) = (server.unwrap(), client.unwrap());
        let request = Request::post("http://node/").body(()).unwrap();
        let (_response, mut stream) = client.send_request(request, false).unwrap();
        let frames = limits.stream_window_bytes as usize / FRAME.len();
        (1..=frames).for_each(|n| stream.send_data(FRAME[..].into(), n == frames).unwrap());
        let received = async {
            let (request, _responder) = server.accept().await.unwrap().unwrap();
            let mut body = request.into_body();
            while body.flow_control().used_capacity() < frames * FRAME.len() {
                assert!(server.accept().now_or_never().is_none(), "the connection was closed");
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = received => {}
            ended = connection => panic!("the connection ended: {ended:?}"),
        }
    }

    #[tokio::test]
    async fn hung_call_ends_at_its_deadline() {
        let hangs: CallHandler = Arc::new(|_| Box::pin(std::future::pending()));
        let call = Request::builder().header("grpc-timeout", "5m").body(Body::empty()).unwrap();
        let response = call_with_deadline(&hangs, call).await.unwrap();
        let status = Status::from_header_map(response.headers()).unwrap();
        assert_eq!(status.code(), Code::DeadlineExceeded);
    }
}
