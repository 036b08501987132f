//! Applies the node's limit on large requests to the messages of a gRPC call.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt;
use http_body::Frame;
use parking_lot::Mutex;
use tonic::Status;
use tonic::body::Body;

use super::calls::ResponseFuture;
use crate::net::{Connection, RequestAdmission};

/// The size of a message's prefix: the compression flag and the length.
pub(super) const PREFIX_BYTES: usize = 5;

/// Runs `call` with a body that reads a large message only once it is admitted.
pub(super) fn admit(
    request: http::Request<Body>,
    is_unary: bool,
    call: impl FnOnce(http::Request<Body>) -> ResponseFuture,
) -> ResponseFuture {
    let gate = request.extensions().get::<Connection>().and_then(|it| it.gate.clone());
    let admission = Arc::new(Mutex::new(RequestAdmission::new(gate)));
    // A unary call drops its body before the handler runs, so the response keeps the share.
    let share = Arc::clone(&admission);
    let request = request.map(|body| {
        let framing = Framing::default();
        Body::new(AdmittedBody { body, framing, admission, is_unary, is_complete: false })
    });
    call(request).inspect(move |_| drop(share)).boxed()
}

struct AdmittedBody {
    body: Body,
    framing: Framing,
    admission: Arc<Mutex<RequestAdmission>>,
    is_unary: bool,
    /// Whether the only message of a unary call has arrived.
    is_complete: bool,
}

impl http_body::Body for AdmittedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        if !this.is_complete {
            ready!(this.admission.lock().poll_admit(context, this.framing.message_bytes));
        }
        let frame = ready!(Pin::new(&mut this.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && frame.data_ref().is_some_and(|data| this.framing.advance(data))
        {
            this.admission.lock().mark_arrived();
            this.is_complete = this.is_unary;
        }
        Poll::Ready(frame)
    }
}

/// Tracks the message boundaries in a body.
#[derive(Debug, Default)]
struct Framing {
    prefix: [u8; PREFIX_BYTES],
    prefix_bytes: usize,
    /// The size of the incomplete message; 0 until its prefix is complete.
    message_bytes: usize,
    missing_bytes: usize,
}

impl Framing {
    /// Advances over `data`, and returns whether a message ended in it.
    fn advance(&mut self, mut data: &[u8]) -> bool {
        let mut has_ended = false;
        loop {
            if self.prefix_bytes < PREFIX_BYTES {
                let part;
                (part, data) = data.split_at(data.len().min(PREFIX_BYTES - self.prefix_bytes));
                self.prefix[self.prefix_bytes..][..part.len()].copy_from_slice(part);
                self.prefix_bytes += part.len();
                if self.prefix_bytes < PREFIX_BYTES {
                    return has_ended;
                }
                let [_compressed, length @ ..] = self.prefix;
                self.message_bytes = u32::from_be_bytes(length) as usize;
                self.missing_bytes = self.message_bytes;
            }
            let Some(rest) = data.get(self.missing_bytes..) else {
                self.missing_bytes -= data.len();
                return has_ended;
            };
            (*self, data, has_ended) = (Self::default(), rest, true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boundaries_are_found_wherever_frames_end() {
        let body = b"\0\0\0\0\x03abc\0\0\0\0\0\0\0\0\0\x09defg";
        for cut in 0..=body.len() {
            let mut framing = Framing::default();
            assert_eq!(framing.advance(&body[..cut]), cut >= 8, "{cut}");
            assert_eq!(framing.advance(&body[cut..]), cut < 13, "{cut}");
            assert_eq!((framing.message_bytes, framing.missing_bytes), (9, 5), "{cut}");
        }
    }
}
