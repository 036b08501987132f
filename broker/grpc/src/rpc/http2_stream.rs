//! Connects one HTTP/2 stream of a server to the bodies of its request and its response.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::{Response, header};
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use tonic::Status;
use tonic::body::Body;

/// How long a stream stays open after its response, if its request has not ended. h2 then resets it,
/// and HAProxy drops a status that it has not forwarded by the time of a reset.
const LINGER: Duration = Duration::from_millis(250);

/// Whether a request has been received completely.
#[derive(Clone)]
pub(super) struct RequestProgress(Arc<AtomicBool>);

/// The body of a request. Every reset is an error: a client that has crashed behind a proxy must
/// not seem to have finished its work.
pub(super) struct RequestBody {
    stream: RecvStream,
    progress: RequestProgress,
}

impl RequestBody {
    pub(super) fn new(stream: RecvStream) -> (Self, RequestProgress) {
        let progress = RequestProgress(Arc::default());
        (Self { stream, progress: progress.clone() }, progress)
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        self.progress.0.store(self.stream.is_end_stream(), Ordering::Relaxed);
    }
}

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = match ready!(self.stream.poll_data(context)) {
            Some(Ok(data)) => {
                // This fails only for more than was received.
                _ = self.stream.flow_control().release_capacity(data.len());
                Ok(Some(Frame::data(data)))
            }
            Some(Err(error)) => Err(error),
            None => ready!(self.stream.poll_trailers(context)).map(|it| it.map(Frame::trailers)),
        };
        // Not CANCELLED, which tonic takes for the end of the request.
        let broke_off = |error| Status::unavailable(format!("the request broke off: {error}"));
        Poll::Ready(frame.map_err(broke_off).transpose())
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }
}

/// Sends a response once it is ready. A reset by the client drops it.
pub(super) async fn respond(
    response: impl Future<Output = Result<Response<Body>, Infallible>>,
    mut responder: SendResponse<Bytes>,
    request: RequestProgress,
) {
    let Ok(response) = tokio::select! {
        biased;
        response = response => response,
        _ = poll_fn(|context| responder.poll_reset(context)) => return,
    };
    let (mut head, body) = response.into_parts();
    let is_empty = body.is_end_stream();
    if let Some(bytes) = body.size_hint().exact().filter(|_| !is_empty) {
        head.headers.entry(header::CONTENT_LENGTH).or_insert(bytes.into());
    }
    let head = Response::from_parts(head, ());
    let Ok(mut stream) = responder.send_response(head, is_empty) else { return };
    if !is_empty && let Err(error) = send_body(body, &mut stream).await {
        return stream.send_reset(error.reason().unwrap_or(Reason::INTERNAL_ERROR));
    }
    if !request.0.load(Ordering::Relaxed) {
        _ = tokio::time::timeout(LINGER, poll_fn(|context| stream.poll_reset(context))).await;
    }
}

/// Sends a body. It takes the next frame only once the client has room for some of it.
async fn send_body(mut body: Body, stream: &mut SendStream<Bytes>) -> Result<(), h2::Error> {
    loop {
        let frame = tokio::select! {
            biased;
            reason = poll_fn(|context| stream.poll_reset(context)) => return Err(reason?.into()),
            frame = body.frame() => frame,
        };
        let Some(frame) = frame else { return stream.send_data(Bytes::new(), true) };
        let data = match frame.map_err(|_| Reason::INTERNAL_ERROR)?.into_data() {
            Ok(data) => data,
            Err(trailers) => {
                return stream.send_trailers(trailers.into_trailers().unwrap_or_default());
            }
        };
        if body.is_end_stream() {
            return stream.send_data(data, true);
        }
        // h2 requests the rest by itself. An idle stream thus holds none of the connection's window.
        stream.reserve_capacity(data.len().min(1));
        while !data.is_empty() && stream.capacity() == 0 {
            poll_fn(|context| stream.poll_capacity(context)).await.ok_or(Reason::CANCEL)??;
        }
        stream.send_data(data, false)?;
    }
}
