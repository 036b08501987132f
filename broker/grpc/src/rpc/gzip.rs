//! Decompresses the messages of gRPC requests, within the node's limits on memory and CPU time.
//!
//! See <https://github.com/grpc/grpc/blob/master/doc/compression.md>.

use std::future::{poll_fn, ready};
use std::io::Read;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use flate2::read::MultiGzDecoder;
use futures::{FutureExt, stream};
use highwater_wire::batch::{BatchError, LARGE_MESSAGE_BYTES_MAX};
use http::HeaderValue;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use tonic::Status;
use tonic::body::Body;

use super::calls::CallHandler;
use super::large_messages::PREFIX_BYTES;
use crate::budget::Decompressor;
use crate::env::Tasks;
use crate::error::BrokerError;
use crate::net::{Connection, RequestAdmission};

const ENCODING: &str = "grpc-encoding";
const ACCEPT_ENCODING: &str = "grpc-accept-encoding";

/// Wraps `handler`, which then gets the messages of a call with gzip uncompressed.
pub(super) fn with_gzip(
    decompressor: Arc<Decompressor>,
    tasks: Tasks,
    handler: CallHandler,
) -> CallHandler {
    Arc::new(move |mut request| {
        let Some(encoding) = request.headers().get(ENCODING) else { return handler(request) };
        if encoding != "gzip" && encoding != "identity" {
            let why = format!("the compression {encoding:?} is not supported; use gzip");
            return ready(Ok(advertise(Status::unimplemented(why).into_http()))).boxed();
        }
        if encoding == "gzip" {
            request.headers_mut().remove(ENCODING);
            let gate = request.extensions().get::<Connection>().and_then(|it| it.gate.clone());
            let path = request.uri().path().to_owned();
            let (decompressor, tasks) = (Arc::clone(&decompressor), tasks.clone());
            request = request.map(|body| {
                let (received, admission) = (BytesMut::new(), RequestAdmission::new(gate));
                Messages { body, received, admission, path, decompressor, tasks, next: None }
                    .into_body()
            });
        }
        handler(request).map(|response| response.map(advertise)).boxed()
    })
}

fn advertise(mut response: http::Response<Body>) -> http::Response<Body> {
    response.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("identity,gzip"));
    response
}

/// The messages of one request.
struct Messages {
    body: Body,
    received: BytesMut,
    admission: RequestAdmission,
    /// Calls of one method share their part of the decompressor.
    path: String,
    decompressor: Arc<Decompressor>,
    tasks: Tasks,
    /// The message whose prefix was returned last.
    next: Option<Message>,
}

enum Message {
    Plain(Bytes),
    Compressed { data: Bytes, bytes: usize },
}

impl Messages {
    fn into_body(self) -> Body {
        let frames = stream::try_unfold(self, async |mut messages| {
            Ok::<_, Status>(messages.next_piece().await?.map(|it| (Frame::data(it), messages)))
        });
        Body::new(StreamBody::new(frames))
    }

    /// Returns a prefix and its message in turns. So the reader can reject a large message, or wait
    /// for memory, before it is decompressed.
    async fn next_piece(&mut self) -> Result<Option<Bytes>, Status> {
        match self.next.take() {
            Some(Message::Plain(data)) => return Ok(Some(data)),
            Some(Message::Compressed { data, bytes }) => {
                return self.decompress(data, bytes).await.map(Some);
            }
            None => {}
        }
        let Some((flag, data)) = self.receive().await? else { return Ok(None) };
        let (bytes, message) = match (flag, data.last_chunk()) {
            (0, _) => (data.len(), Message::Plain(data)),
            (1, Some(trailer)) => {
                // RFC 1952, 2.3.1: ISIZE. Decompression verifies it.
                let bytes = u32::from_le_bytes(*trailer) as usize;
                (bytes, Message::Compressed { data, bytes })
            }
            _ => return Err(Status::internal("a message is neither uncompressed nor valid gzip")),
        };
        self.next = Some(message);
        let mut prefix = BytesMut::with_capacity(PREFIX_BYTES);
        prefix.put_u8(0);
        prefix.put_u32(u32::try_from(bytes).unwrap_or(u32::MAX));
        Ok(Some(prefix.freeze()))
    }

    /// Returns the next message as it was sent, with its compression flag.
    async fn receive(&mut self) -> Result<Option<(u8, Bytes)>, Status> {
        loop {
            let prefix = self.received.first_chunk::<PREFIX_BYTES>().copied();
            let [flag, length @ ..] = prefix.unwrap_or_default();
            let bytes = u32::from_be_bytes(length) as usize;
            if bytes > LARGE_MESSAGE_BYTES_MAX {
                return Err(Status::out_of_range(format!(
                    "a message of {bytes} bytes is too large: the limit is {LARGE_MESSAGE_BYTES_MAX}"
                )));
            }
            if self.received.len() >= PREFIX_BYTES + bytes {
                // The reader needs the share for the decompressed message.
                self.admission.mark_arrived();
                poll_fn(|context| self.admission.poll_admit(context, 0)).await;
                let message = self.received.split_to(PREFIX_BYTES + bytes).freeze();
                return Ok(Some((flag, message.slice(PREFIX_BYTES..))));
            }
            poll_fn(|context| self.admission.poll_admit(context, bytes)).await;
            match self.body.frame().await.transpose()? {
                Some(frame) => self.received.put(frame.into_data().unwrap_or_default()),
                None if self.received.is_empty() => return Ok(None),
                None => {
                    return Err(Status::internal("the stream ended in the middle of a message"));
                }
            }
        }
    }

    async fn decompress(&mut self, data: Bytes, bytes: usize) -> Result<Bytes, Status> {
        let compressed_bytes = data.len();
        let inflate = move |bytes_max: usize| {
            if bytes > bytes_max {
                return Err(BatchError::DecompressedTooLarge { bytes_max }.into());
            }
            let mut message = Vec::with_capacity(bytes);
            let read =
                MultiGzDecoder::new(&data[..]).take(bytes as u64 + 1).read_to_end(&mut message);
            Ok::<_, BrokerError>((read.ok() == Some(bytes)).then_some(message))
        };
        let inflated =
            self.decompressor.check_published(&self.tasks, &self.path, compressed_bytes, inflate);
        match inflated.await {
            Ok(Some(message)) => Ok(message.into()),
            Ok(None) => Err(Status::internal("a compressed message is not a valid gzip member")),
            Err(error) => Err(Status::resource_exhausted(error.to_string())),
        }
    }
}
