//! Keeps the memory of a response reserved until HTTP/2 has written it.
//!
//! Encoding copies a message, and the copy stays in the connection's buffers for as long as the
//! client does not read. The reservation therefore travels with the encoded frames.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::StreamExt;
use http_body::Frame;
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::{Response, Status};

use super::calls::ResponseStream;
use crate::budget::Reservation;

/// The reservation of the message that is being encoded. A response extension.
#[derive(Clone, Default)]
pub(super) struct ResponseMemory(Arc<Mutex<Option<Arc<Reservation>>>>);

impl ResponseMemory {
    /// Attaches `memory` to the frames that the body yields next.
    pub(super) fn set(&self, memory: Reservation) {
        *self.0.lock() = (!memory.is_empty()).then(|| Arc::new(memory));
    }
}

/// A unary response that holds `memory` until it is written.
pub(super) fn response<T>(message: T, memory: Reservation) -> Response<T> {
    let mut response = Response::new(message);
    if !memory.is_empty() {
        let response_memory = ResponseMemory::default();
        response_memory.set(memory);
        response.extensions_mut().insert(response_memory);
    }
    response
}

/// A streaming response in which each message holds its reservation until it is written.
pub(super) fn stream<T: 'static>(
    messages: ResponseStream<(T, Reservation)>,
) -> Response<ResponseStream<T>> {
    let response_memory = ResponseMemory::default();
    let encoding = response_memory.clone();
    let messages = messages.map(move |queued| {
        let (message, memory) = queued?;
        encoding.set(memory);
        Ok(message)
    });
    let mut response = Response::new(messages.boxed());
    response.extensions_mut().insert(response_memory);
    response
}

/// Wraps the body of a response that has a [`ResponseMemory`] extension.
pub(super) fn track(mut response: http::Response<Body>) -> http::Response<Body> {
    match response.extensions_mut().remove::<ResponseMemory>() {
        Some(response_memory) => {
            response.map(|body| Body::new(TrackedBody { body, response_memory }))
        }
        None => response,
    }
}

struct TrackedBody {
    body: Body,
    response_memory: ResponseMemory,
}

impl http_body::Body for TrackedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        let mut memory = self.response_memory.0.lock();
        match (polled, &*memory) {
            (Poll::Ready(Some(Ok(frame))), Some(memory)) => {
                Poll::Ready(Some(Ok(frame.map_data(|data| Arc::clone(memory).attach(data)))))
            }
            (polled, _) => {
                // All frames of the message have been handed over.
                *memory = None;
                polled
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
