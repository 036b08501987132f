//! Zero-copy gRPC bodies for streaming calls. Deadlines, statuses and trailers are left to tonic.
//!
//! tonic encodes each message into one buffer and collects received data in another, which copies
//! every payload. Here an outgoing message is split into pieces: small fields are encoded into a
//! buffer, and large `bytes` fields are passed on without a copy. Incoming messages are decoded
//! from the pieces in which they arrived, and a field within one piece shares its memory. A payload
//! should therefore be sent in a single HTTP/2 frame, and frames may be large.
//!
//! The format follows <https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>: a
//! compression flag (always 0), a four-byte length, and the message.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::buf::UninitSlice;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body::Frame;
use prost::Message;
use tokio_stream::Stream;
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, Streaming};
use tonic::codegen::http::HeaderValue;
use tonic::codegen::{StdError, http};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Request, Response, Status};

/// The path of the streaming produce method.
pub const PRODUCE_STREAM: &str = "/highwater.v1.ProducerService/ProduceStream";
/// The path of the streaming produce method that accepts conditions.
pub const CONDITIONAL_STREAM: &str = "/highwater.v1.ConditionalProducerService/ProduceStream";
/// The path of the subscribe method.
pub const SUBSCRIBE: &str = "/highwater.v1.ConsumerService/Subscribe";
/// The path of the subscribe method that accepts a filter.
pub const FILTERED_SUBSCRIBE: &str = "/highwater.v1.FilteredConsumerService/Subscribe";
/// The path of the method through which a worker consumes a queue.
pub const WORK: &str = "/highwater.v1.QueueService/Work";
/// The path of the method that carries Raft messages between nodes.
pub const EXCHANGE: &str = "/highwater.internal.v1.RaftTransportService/Exchange";

/// A header of the response to `GetMetadata`, which only a broker that is not optimized sends.
#[doc(hidden)]
pub const UNOPTIMIZED_HEADER: &str = "highwater-unoptimized";

/// Fields below this size are copied, which is cheaper than a separate piece.
const PIECE_BYTES_MIN: usize = 4 << 10;
/// Ready messages are coalesced up to this size.
const COALESCE_BYTES: usize = 32 << 10;
/// A server frees a buffer that has held this much when its stream becomes idle. It may have
/// thousands of streams, and each would otherwise keep the memory of its largest response.
const RETAINED_BYTES_MAX: usize = 8 << 10;
/// Size of the prefix of each message: the compression flag and the length.
#[doc(hidden)]
pub const HEADER_BYTES: usize = 5;
const CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/grpc");

/// Encoded data that has not been sent yet.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct EncodeBuffer {
    finished: VecDeque<Bytes>,
    finished_bytes: usize,
    /// The open buffer, which follows `finished`.
    current: BytesMut,
    /// Whether `current` has grown beyond [`RETAINED_BYTES_MAX`].
    is_large: bool,
    /// What [`Self::bytes`] will be at the end of the message that is being encoded.
    message_end: usize,
}

impl EncodeBuffer {
    /// Adds a message with its header. Fails at 4 GiB or more, which the format cannot hold.
    pub fn encode(&mut self, message: &impl Message) -> Result<(), Status> {
        let bytes = u32::try_from(message.encoded_len())
            .map_err(|_| Status::internal("a message of more than 4 GiB cannot be sent"))?;
        self.put_u8(0);
        self.put_u32(bytes);
        self.message_end = self.bytes() + bytes as usize;
        message.encode_raw(self);
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.finished_bytes + self.current.len()
    }

    fn end_piece(&mut self) {
        if !self.current.is_empty() {
            self.finished_bytes += self.current.len();
            self.is_large |= self.current.len() > RETAINED_BYTES_MAX;
            self.finished.push_back(self.current.split().freeze());
        }
    }

    /// Takes the next piece to send.
    pub fn next_piece(&mut self) -> Option<Bytes> {
        if self.finished.is_empty() {
            self.end_piece();
        }
        let piece = self.finished.pop_front()?;
        self.finished_bytes -= piece.len();
        Some(piece)
    }
}

// SAFETY: every method with a memory-safety contract delegates to `BytesMut`, which upholds it.
// `put` has no such contract, and only decides whether bytes go into that buffer.
#[expect(unsafe_code, reason = "the trait is unsafe to implement")]
unsafe impl BufMut for EncodeBuffer {
    fn remaining_mut(&self) -> usize {
        self.current.remaining_mut()
    }

    unsafe fn advance_mut(&mut self, count: usize) {
        // SAFETY: the caller upholds the same contract for this method.
        unsafe { self.current.advance_mut(count) };
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        self.current.chunk_mut()
    }

    /// Keeps a large `bytes` field as its own piece. prost passes each such field in one call.
    fn put<T: Buf>(&mut self, mut source: T) {
        let bytes = source.remaining();
        if bytes < PIECE_BYTES_MIN {
            let is_full = self.current.capacity() - self.current.len() < bytes;
            if is_full && self.current.len() > RETAINED_BYTES_MAX {
                // The message has many small fields. Doubling would copy them again and again, and
                // leave up to half of the buffer unused.
                self.current.reserve(self.message_end - self.bytes());
            }
            self.current.put(source);
            return;
        }
        self.end_piece();
        self.finished_bytes += bytes;
        self.finished.push_back(source.copy_to_bytes(bytes));
    }

    fn put_slice(&mut self, source: &[u8]) {
        self.current.put_slice(source);
    }
}

/// An HTTP body that encodes a stream of messages. A server's body ends with status trailers.
struct MessageBody<S> {
    messages: Option<S>,
    pieces: EncodeBuffer,
    /// The final status, until it is sent.
    outcome: Option<Status>,
    is_server: bool,
}

impl<S> MessageBody<S> {
    fn new(messages: S, is_server: bool) -> Self {
        Self { messages: Some(messages), pieces: EncodeBuffer::default(), outcome: None, is_server }
    }
}

impl<S, M> http_body::Body for MessageBody<S>
where
    S: Stream<Item = Result<M, Status>> + Unpin,
    M: Message,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        while let Some(messages) = &mut this.messages
            && this.pieces.bytes() < COALESCE_BYTES
        {
            let encoded = match Pin::new(messages).poll_next(context) {
                Poll::Pending => break,
                Poll::Ready(Some(Ok(message))) => this.pieces.encode(&message),
                Poll::Ready(Some(Err(status))) => Err(status),
                Poll::Ready(None) => Err(Status::ok("")),
            };
            if let Err(status) = encoded {
                this.messages = None;
                this.outcome = Some(status);
            }
        }
        if let Some(piece) = this.pieces.next_piece() {
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        if this.messages.is_some() {
            if this.is_server && this.pieces.is_large {
                this.pieces = EncodeBuffer::default();
            }
            return Poll::Pending;
        }
        let end = match this.outcome.take() {
            Some(status) if this.is_server => {
                let mut trailers = http::HeaderMap::new();
                Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)))
            }
            Some(status) if status.code() != Code::Ok => Some(Err(status)),
            _ => None,
        };
        Poll::Ready(end)
    }
}

/// Received data that has not been decoded yet.
#[derive(Debug, Default)]
struct ReceiveBuffer {
    pieces: VecDeque<Bytes>,
    bytes: usize,
    /// The request's `grpc-encoding` header.
    encoding: Option<HeaderValue>,
}

impl ReceiveBuffer {
    fn clear(&mut self) {
        self.pieces.clear();
        self.bytes = 0;
    }

    fn push(&mut self, piece: Bytes) {
        if !piece.is_empty() {
            self.bytes += piece.len();
            self.pieces.push_back(piece);
        }
    }

    /// Returns the length of the next message, once its header has arrived.
    fn next_message_len(&self) -> Option<Result<usize, Status>> {
        let mut head = self.pieces.iter().flatten().copied();
        let (compressed, length) =
            (head.next()?, [head.next()?, head.next()?, head.next()?, head.next()?]);
        let length = u32::from_be_bytes(length) as usize;
        Some(match (compressed, &self.encoding) {
            (0, _) => Ok(length),
            (1, Some(encoding)) => Err(unknown_encoding(encoding)),
            (1, None) => Err(Status::internal("compressed message without a grpc-encoding header")),
            (flag, _) => Err(Status::internal(format!("invalid compression flag {flag}"))),
        })
    }

    /// Decodes the next message, once all of it has arrived.
    fn decode<M: Message + Default>(&mut self, bytes_max: usize) -> Result<Option<M>, Status> {
        let Some(bytes) = self.next_message_len().transpose()? else { return Ok(None) };
        if bytes > bytes_max {
            let text = format!("a message of {bytes} bytes is too large: the limit is {bytes_max}");
            return Err(Status::resource_exhausted(text));
        }
        if self.bytes < HEADER_BYTES + bytes {
            return Ok(None);
        }
        self.advance(HEADER_BYTES);
        let mut message = Buf::take(&mut *self, bytes);
        let decoded = M::decode(&mut message);
        decoded
            .map(Some)
            .map_err(|error| Status::internal(format!("cannot decode the message: {error}")))
    }
}

impl Buf for ReceiveBuffer {
    fn remaining(&self) -> usize {
        self.bytes
    }

    fn chunk(&self) -> &[u8] {
        self.pieces.front().map_or(&[], |piece| piece)
    }

    fn advance(&mut self, mut count: usize) {
        self.bytes -= count;
        while let Some(front) = self.pieces.front_mut() {
            let consumed = count.min(front.len());
            front.advance(consumed);
            count -= consumed;
            if !front.is_empty() {
                return;
            }
            self.pieces.pop_front();
        }
    }

    fn copy_to_bytes(&mut self, bytes: usize) -> Bytes {
        let whole = self.pieces.front_mut().filter(|front| front.len() >= bytes);
        if let Some(shared) = whole.map(|front| front.slice(..bytes)) {
            self.advance(bytes);
            return shared;
        }
        let mut copy = BytesMut::with_capacity(bytes);
        copy.put(Buf::take(&mut *self, bytes));
        copy.freeze()
    }
}

/// Passes decoded messages to tonic's `Streaming` without a copy. For each one, the body yields an
/// empty message, and [`QueueDecoder`] substitutes the real one.
type Queue<M> = Arc<Mutex<VecDeque<M>>>;

fn lock_queue<M>(queue: &Queue<M>) -> MutexGuard<'_, VecDeque<M>> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}

struct DecodedBody<B, M> {
    body: B,
    received: ReceiveBuffer,
    bytes_max: usize,
    queue: Queue<M>,
}

impl<B, M> http_body::Body for DecodedBody<B, M>
where
    B: http_body::Body + Unpin,
    B::Error: Into<StdError>,
    M: Message + Default,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        loop {
            match this.received.decode(this.bytes_max) {
                Ok(Some(message)) => {
                    lock_queue(&this.queue).push_back(message);
                    let empty = Bytes::from_static(&[0; HEADER_BYTES]);
                    return Poll::Ready(Some(Ok(Frame::data(empty))));
                }
                Ok(None) => {}
                Err(status) => return Poll::Ready(Some(Err(status))),
            }
            let frame = match ready!(Pin::new(&mut this.body).poll_frame(context)) {
                Some(Ok(frame)) => frame,
                Some(Err(error)) => {
                    return Poll::Ready(Some(Err(Status::from_error(error.into()))));
                }
                None if this.received.has_remaining() => {
                    this.received.clear();
                    let status = Status::internal("the stream ended in the middle of a message");
                    return Poll::Ready(Some(Err(status)));
                }
                None => return Poll::Ready(None),
            };
            match frame.into_data() {
                Ok(mut data) => this.received.push(data.copy_to_bytes(data.remaining())),
                Err(frame) => {
                    return Poll::Ready(
                        frame.into_trailers().ok().map(|trailers| Ok(Frame::trailers(trailers))),
                    );
                }
            }
        }
    }
}

struct QueueDecoder<M>(Queue<M>);

impl<M> Decoder for QueueDecoder<M> {
    type Item = M;
    type Error = Status;

    fn decode(&mut self, _: &mut DecodeBuf<'_>) -> Result<Option<M>, Status> {
        Ok(lock_queue(&self.0).pop_front())
    }

    /// The default would allocate 8 KiB for each stream.
    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(HEADER_BYTES, COALESCE_BYTES)
    }
}

/// Wraps a body, and returns it with the matching decoder.
fn decoding_body<B, M>(
    body: B,
    bytes_max: usize,
    encoding: Option<HeaderValue>,
) -> (QueueDecoder<M>, DecodedBody<B, M>) {
    let queue = Queue::default();
    let decoder = QueueDecoder(Arc::clone(&queue));
    let received = ReceiveBuffer { encoding, ..ReceiveBuffer::default() };
    (decoder, DecodedBody { body, received, bytes_max, queue })
}

/// Returns the error for an unsupported compression. It lists the accepted encodings so that the
/// client can retry.
fn unknown_encoding(encoding: &HeaderValue) -> Status {
    let mut metadata = MetadataMap::new();
    metadata.insert("grpc-accept-encoding", MetadataValue::from_static("identity"));
    let text = format!("messages compressed with {encoding:?} are not supported");
    Status::with_metadata(Code::Unimplemented, text, metadata)
}

/// Opens a bidirectional stream to `path` (`/package.Service/Method`). Each response message is
/// limited to `bytes_max`.
pub async fn open<T, Q, A>(
    mut channel: T,
    path: &'static str,
    requests: impl Stream<Item = Q> + Send + Unpin + 'static,
    bytes_max: usize,
) -> Result<Streaming<A>, Status>
where
    T: GrpcService<Body>,
    T::ResponseBody: http_body::Body + Send + Unpin + 'static,
    <T::ResponseBody as http_body::Body>::Error: Into<StdError>,
    Q: Message + Send + Sync + 'static,
    A: Message + Default + Send + Sync + 'static,
{
    let status = |error: T::Error| Status::from_error(error.into());
    poll_fn(|context| channel.poll_ready(context)).await.map_err(status)?;
    let requests = tokio_stream::StreamExt::map(requests, Ok);
    let mut request = http::Request::new(Body::new(MessageBody::new(requests, false)));
    *request.method_mut() = http::Method::POST;
    *request.version_mut() = http::Version::HTTP_2;
    *request.uri_mut() = http::Uri::from_static(path);
    request.headers_mut().insert(http::header::TE, HeaderValue::from_static("trailers"));
    request.headers_mut().insert(http::header::CONTENT_TYPE, CONTENT_TYPE);
    let (head, body) = channel.call(request).await.map_err(status)?.into_parts();
    // A trailers-only response has its status in the headers.
    match Status::from_header_map(&head.headers) {
        Some(status) if status.code() != Code::Ok => Err(status),
        Some(_) => Ok(Streaming::new_empty(QueueDecoder(Queue::default()), body)),
        None => {
            let (decoder, body) = decoding_body(body, bytes_max, None);
            Ok(Streaming::new_response(decoder, body, head.status, None, None))
        }
    }
}

/// Serves a bidirectional streaming call with `method`. Each request message is limited to
/// `bytes_max`.
pub async fn serve<Req, Resp, S, F>(
    request: http::Request<Body>,
    bytes_max: usize,
    method: impl FnOnce(Request<Streaming<Req>>) -> F,
) -> Result<http::Response<Body>, Infallible>
where
    Req: Message + Default + Send + Sync + 'static,
    Resp: Message + Send + Sync + 'static,
    S: Stream<Item = Result<Resp, Status>> + Send + Unpin + 'static,
    F: Future<Output = Result<Response<S>, Status>>,
{
    let (head, body) = request.into_parts();
    let encoding = head.headers.get("grpc-encoding").cloned();
    let (decoder, body) = decoding_body(body, bytes_max, encoding);
    let messages = Streaming::new_request(decoder, body, None, None);
    let metadata = MetadataMap::from_headers(head.headers);
    let response = match method(Request::from_parts(metadata, head.extensions, messages)).await {
        Ok(response) => response,
        Err(status) => return Ok(status.into_http()),
    };
    let (metadata, messages, extensions) = response.into_parts();
    let mut response = http::Response::new(Body::new(MessageBody::new(messages, true)));
    *response.version_mut() = http::Version::HTTP_2;
    *response.headers_mut() = metadata.into_headers();
    response.headers_mut().insert(http::header::CONTENT_TYPE, CONTENT_TYPE);
    *response.extensions_mut() = extensions;
    Ok(response)
}

#[cfg(test)]
mod tests {
    use highwater_wire::v1::{self, produce_stream_request::Message as Kind};

    use super::*;

    fn batch(request_id: u64, payload: &Bytes) -> v1::ProduceStreamRequest {
        let batch = v1::ProduceBatch {
            request_id,
            topic: "orders".into(),
            partition: 7,
            batch: payload.clone(),
            timeout_ms: 1_000,
            ..Default::default()
        };
        v1::ProduceStreamRequest { message: Some(Kind::Batch(batch)) }
    }

    /// Encodes the messages into one buffer, as a reference.
    fn expected(messages: &[v1::ProduceStreamRequest]) -> Vec<u8> {
        let mut all = Vec::new();
        for message in messages {
            let encoded = message.encode_to_vec();
            all.push(0);
            all.extend(u32::try_from(encoded.len()).unwrap().to_be_bytes());
            all.extend(encoded);
        }
        all
    }

    #[test]
    fn encoding_matches_prost_without_copying_large_payloads() {
        for bytes in [0, 1, PIECE_BYTES_MIN - 1, PIECE_BYTES_MIN, 1 << 20] {
            let payload = Bytes::from(vec![9; bytes]);
            let messages = [batch(1, &payload), batch(2, &payload)];
            let mut pieces = EncodeBuffer::default();
            messages.iter().for_each(|message| pieces.encode(message).unwrap());
            let expected = expected(&messages);
            assert_eq!(pieces.bytes(), expected.len());
            let found: Vec<Bytes> = std::iter::from_fn(|| pieces.next_piece()).collect();
            assert_eq!(found.concat(), expected);
            assert_eq!(pieces.bytes(), 0);
            let shared = found.iter().filter(|piece| piece.as_ptr() == payload.as_ptr()).count();
            assert_eq!(shared, if bytes < PIECE_BYTES_MIN { 0 } else { 2 }, "{bytes}");
        }
    }

    #[test]
    fn message_of_many_small_fields_gets_a_buffer_of_its_size() {
        let record = v1::Record { value: Some(vec![9; 1_000].into()), ..Default::default() };
        let message = v1::ProduceRequest { records: vec![record; 600], ..Default::default() };
        let mut pieces = EncodeBuffer::default();
        pieces.encode(&message).unwrap();
        assert_eq!(pieces.current.capacity(), HEADER_BYTES + message.encoded_len());
        assert_eq!(pieces.next_piece().unwrap()[HEADER_BYTES..], message.encode_to_vec());
    }

    #[test]
    fn decoding_handles_any_split_and_does_not_copy_contiguous_payloads() {
        let payload =
            Bytes::from((0..40_000_u32).map(|at| at.to_le_bytes()[0]).collect::<Vec<_>>());
        let messages =
            [batch(1, &payload), v1::ProduceStreamRequest::default(), batch(2, &payload)];
        let all = Bytes::from(expected(&messages));
        for piece_bytes in [1, 3, 4, 5, 6, 7, 1_000, 39_999, 50_000, all.len()] {
            let mut received = ReceiveBuffer::default();
            let mut found = Vec::new();
            for at in (0..all.len()).step_by(piece_bytes) {
                received.push(all.slice(at..all.len().min(at + piece_bytes)));
                while let Some(message) =
                    received.decode::<v1::ProduceStreamRequest>(1 << 20).unwrap()
                {
                    found.push(message);
                }
            }
            assert_eq!(found, messages, "in pieces of {piece_bytes}");
            assert_eq!(received.remaining(), 0);
            let Some(Kind::Batch(first)) = &found[0].message else { panic!("a batch") };
            let is_shared = all.as_ptr_range().contains(&first.batch.as_ptr());
            assert_eq!(is_shared, piece_bytes >= 50_000, "in pieces of {piece_bytes}");
        }
    }

    #[test]
    fn decode_errors_use_the_standard_grpc_codes() {
        let decode_error = |head: &'static [u8], encoding: Option<&'static str>| {
            let encoding = encoding.map(HeaderValue::from_static);
            let mut received = ReceiveBuffer { encoding, ..ReceiveBuffer::default() };
            received.push(Bytes::from_static(head));
            received.decode::<v1::ProduceStreamRequest>(1 << 20).unwrap_err()
        };
        let cases: [(&[u8], Option<&str>, Code); 5] = [
            // The length exceeds the limit.
            (&[0, 0xff, 0xff, 0xff, 0xff], None, Code::ResourceExhausted),
            (&[1, 0, 0, 0, 0], Some("gzip"), Code::Unimplemented),
            (&[1, 0, 0, 0, 0], None, Code::Internal),
            (&[2, 0, 0, 0, 0], Some("gzip"), Code::Internal),
            // A truncated field.
            (&[0, 0, 0, 0, 1, 0x0a], None, Code::Internal),
        ];
        for (head, encoding, code) in cases {
            assert_eq!(decode_error(head, encoding).code(), code, "{head:?} {encoding:?}");
        }
        let status = decode_error(&[1, 0, 0, 0, 0], Some("gzip"));
        assert_eq!(status.metadata().get("grpc-accept-encoding").unwrap(), "identity");
        assert!(status.message().contains("gzip"), "{status}");
    }

    #[tokio::test]
    async fn messages_round_trip_through_a_body() {
        let sent = [batch(1, &Bytes::from(vec![3; 100_000])), batch(2, &Bytes::new())];
        let body = MessageBody::new(tokio_stream::iter(sent.clone().map(Ok)), true);
        let (decoder, body) = decoding_body(Body::new(body), 1 << 20, None);
        let status = http::StatusCode::OK;
        let mut stream =
            Streaming::<v1::ProduceStreamRequest>::new_response(decoder, body, status, None, None);
        for message in sent {
            assert_eq!(stream.message().await.unwrap(), Some(message));
        }
        assert_eq!(stream.message().await.unwrap(), None);
        let oversized = Body::new(MessageBody::new(
            tokio_stream::iter([Ok(batch(1, &Bytes::from(vec![3; 9_000])))]),
            false,
        ));
        let (decoder, body) = decoding_body(oversized, 8_000, None);
        let mut stream =
            Streaming::<v1::ProduceStreamRequest>::new_request(decoder, body, None, None);
        assert_eq!(stream.message().await.unwrap_err().code(), Code::ResourceExhausted);
    }

    async fn collect(
        body: impl http_body::Body<Data = Bytes, Error = Status>,
    ) -> (Vec<Bytes>, Result<Option<http::HeaderMap>, Status>) {
        let mut body = std::pin::pin!(body);
        let mut data = Vec::new();
        loop {
            match poll_fn(|context| body.as_mut().poll_frame(context)).await {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(piece) => data.push(piece),
                    Err(frame) => return (data, Ok(frame.into_trailers().ok())),
                },
                Some(Err(status)) => return (data, Err(status)),
                None => return (data, Ok(None)),
            }
        }
    }

    #[tokio::test]
    async fn only_a_server_body_ends_with_status_trailers() {
        let one = batch(1, &Bytes::from_static(b"x"));
        let responses = vec![Ok(one.clone()), Err(Status::not_found("gone"))];
        let messages = tokio_stream::iter(responses.clone());
        let (data, end) = collect(MessageBody::new(messages, true)).await;
        assert_eq!(
            data.concat(),
            expected(std::slice::from_ref(&one)),
            "messages before the error are sent"
        );
        let status = Status::from_header_map(&end.unwrap().unwrap()).unwrap();
        assert_eq!((status.code(), status.message()), (Code::NotFound, "gone"));
        let messages = tokio_stream::iter(vec![Ok(one.clone()), Ok(one.clone())]);
        let (data, end) = collect(MessageBody::new(messages, true)).await;
        assert_eq!(data.len(), 1, "small messages are coalesced");
        assert_eq!(end.unwrap().unwrap()["grpc-status"], "0");
        let (_, end) = collect(MessageBody::new(tokio_stream::iter(responses), false)).await;
        assert_eq!(end.unwrap_err().code(), Code::NotFound);
        let messages = tokio_stream::iter(vec![Ok(one)]);
        let (_, end) = collect(MessageBody::new(messages, false)).await;
        assert_eq!(end.unwrap(), None);
    }
}
