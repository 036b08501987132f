//! Distinguishes a stream that its client has half-closed from one that was reset.
//!
//! A reset with NO_ERROR or CANCEL ends a request's body without an error. A subscriber that has
//! crashed behind a proxy would then seem to have finished its work.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::Frame;
use tonic::Status;
use tonic::body::Body;

/// Wraps a request's body, so that it fails with UNAVAILABLE unless the client ends it.
pub(super) fn report(body: Body) -> Body {
    Body::new(StrictBody(body))
}

struct StrictBody(Body);

impl http_body::Body for StrictBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(match ready!(Pin::new(&mut self.0).poll_frame(context)) {
            Some(Ok(frame)) => Some(Ok(frame)),
            None if self.0.is_end_stream() => None,
            None | Some(Err(_)) => Some(Err(Status::unavailable("the stream was reset"))),
        })
    }
}
