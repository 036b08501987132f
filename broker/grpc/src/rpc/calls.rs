//! Routes gRPC method paths to handlers, and decodes and encodes their messages.
//!
//! tonic's generated servers instantiate the whole call machinery for each method, and make the
//! compiler check each time that the broker is `Send`: `cargo check` of this crate took 19 s
//! instead of 11. Here only message encoding and decoding is instantiated per method.

use std::collections::HashMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::{FutureExt, Stream};
use highwater_transport::any_message::{AnyMessage, RawCodec};
use highwater_transport::grpc;
use highwater_wire::batch::LARGE_MESSAGE_BYTES_MAX;
use prost::Message;
use tonic::body::Body;
use tonic::server::{Grpc, UnaryService};
use tonic::service::Routes;
use tonic::{Code, Request, Response, Status, Streaming};
use tower::ServiceExt;

use super::methods::{Method, Methods};
use super::{large_messages, response_memory};

/// The response stream of a streaming method.
pub(super) type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

pub(super) type ResponseFuture = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;
/// Serves a call whose request messages are limited to the given size.
type Call = dyn Fn(http::Request<Body>, usize) -> ResponseFuture + Send + Sync;

/// The handler of all calls on a port. It is type-erased, so the HTTP/2 server is compiled once.
pub(super) type CallHandler = Arc<dyn Fn(http::Request<Body>) -> ResponseFuture + Send + Sync>;

/// The methods of a server.
pub(super) struct Calls {
    bytes_max: usize,
    by_path: HashMap<&'static str, Box<Call>>,
    /// The method table. Callers also add the methods that generated tonic servers handle.
    pub(super) methods: Methods,
}

impl Calls {
    /// Creates an empty table with a size limit for requests that carry no batches.
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, by_path: HashMap::new(), methods: Methods::default() }
    }

    /// Adds a unary method.
    pub(super) fn unary<S, Req, Resp, F>(
        &mut self,
        path: &'static str,
        service: &S,
        method: impl Fn(S, Request<Req>) -> F + Send + Sync + 'static,
    ) -> &mut Method
    where
        S: Clone + Send + Sync + 'static,
        Req: Message + Default + 'static,
        Resp: Message + 'static,
        F: Future<Output = Result<Response<Resp>, Status>> + Send + 'static,
    {
        let service = service.clone();
        let method = move |request: Request<Bytes>| {
            let (metadata, extensions, message) = request.into_parts();
            let message = match Req::decode(message) {
                Ok(message) => message,
                Err(error) => return ready(Err(Status::internal(error.to_string()))).boxed(),
            };
            let request = Request::from_parts(metadata, extensions, message);
            let result = method(service.clone(), request);
            let encodable = |response: Response<Resp>| response.map(AnyMessage::new);
            result.map(move |result| result.map(encodable)).boxed()
        };
        self.add_unary(path, Unary(Arc::new(method)));
        self.methods.add(path, true)
    }

    /// Adds a unary method that decodes its own request. `too_large` returns the status of a
    /// request beyond the size limit.
    pub(super) fn encoded_unary<S, Resp, F>(
        &mut self,
        path: &'static str,
        service: &S,
        method: fn(S, Request<Bytes>) -> F,
        too_large: fn() -> Status,
    ) -> &mut Method
    where
        S: Clone + Send + Sync + 'static,
        Resp: Message + 'static,
        F: Future<Output = Result<Response<Resp>, Status>> + Send + 'static,
    {
        let service = service.clone();
        let method = Unary(Arc::new(move |request: Request<Bytes>| {
            let encodable = |response: Response<Resp>| response.map(AnyMessage::new);
            method(service.clone(), request).map(move |result| result.map(encodable)).boxed()
        }));
        // This is tonic's code for an oversized message, so the method must not use it.
        let replace =
            move |response: http::Response<Body>| match Status::from_header_map(response.headers())
            {
                Some(status) if status.code() == Code::OutOfRange => too_large().into_http(),
                _ => response,
            };
        let call = move |request, bytes_max| {
            let response = serve_unary(method.clone(), request, bytes_max);
            response.map(move |response| response.map(replace)).boxed()
        };
        self.add(path, Box::new(call));
        self.methods.add(path, true)
    }

    fn add_unary(&mut self, path: &'static str, method: Unary) {
        let call =
            move |request, bytes_max| serve_unary(method.clone(), request, bytes_max).boxed();
        self.add(path, Box::new(call));
    }

    /// Adds a server-streaming method.
    pub(super) fn server_stream<S, Req, Resp, F>(
        &mut self,
        path: &'static str,
        service: &S,
        method: fn(S, Request<Req>) -> F,
    ) -> &mut Method
    where
        S: Clone + Send + Sync + 'static,
        Req: Message + Default + 'static,
        Resp: Message + 'static,
        F: Future<Output = Result<Response<ResponseStream<Resp>>, Status>> + Send + 'static,
    {
        self.stream(path, service, move |service, request: Request<Streaming<Req>>| async move {
            let (metadata, extensions, mut messages) = request.into_parts();
            let message = messages.message().await?;
            let message = message.ok_or_else(|| Status::internal("the request is missing"))?;
            method(service, Request::from_parts(metadata, extensions, message)).await
        })
    }

    /// Adds a bidirectional streaming method. Large payloads are not copied.
    pub(super) fn stream<S, Req, Resp, F>(
        &mut self,
        path: &'static str,
        service: &S,
        method: impl Fn(S, Request<Streaming<Req>>) -> F + Copy + Send + Sync + 'static,
    ) -> &mut Method
    where
        S: Clone + Send + Sync + 'static,
        Req: Message + Default + 'static,
        Resp: Message + 'static,
        F: Future<Output = Result<Response<ResponseStream<Resp>>, Status>> + Send + 'static,
    {
        let service = service.clone();
        let call = move |request, bytes_max| {
            let service = service.clone();
            let response = grpc::serve(request, bytes_max, move |request| method(service, request));
            response.map(|response| response.map(response_memory::track)).boxed()
        };
        self.add(path, Box::new(call));
        self.methods.add(path, false)
    }

    fn add(&mut self, path: &'static str, call: Box<Call>) {
        self.by_path.insert(path, call);
    }

    /// Builds the handler, which falls back to `others` for unknown paths.
    pub(super) fn into_handler(self, others: Routes) -> CallHandler {
        let (Self { bytes_max, by_path, methods }, others) = (self, others.prepare());
        let with_method = |(path, call)| (path, (call, methods.find(path).copied()));
        let by_path: HashMap<&str, (Box<Call>, _)> = by_path.into_iter().map(with_method).collect();
        Arc::new(move |request| match by_path.get(request.uri().path()) {
            Some((call, Some(Method { carries_batches: true, is_unary, .. }))) => {
                let call = |request| call(request, LARGE_MESSAGE_BYTES_MAX);
                large_messages::admit(request, *is_unary, call)
            }
            Some((call, _)) => call(request, bytes_max),
            None => others.clone().oneshot(request).boxed(),
        })
    }
}

type UnaryFuture = BoxFuture<'static, Result<Response<AnyMessage>, Status>>;

/// A type-erased unary method.
#[derive(Clone)]
struct Unary(Arc<dyn Fn(Request<Bytes>) -> UnaryFuture + Send + Sync>);

impl UnaryService<Bytes> for Unary {
    type Response = AnyMessage;
    type Future = UnaryFuture;

    fn call(&mut self, request: Request<Bytes>) -> UnaryFuture {
        (self.0)(request)
    }
}

async fn serve_unary(
    method: Unary,
    request: http::Request<Body>,
    bytes_max: usize,
) -> Result<http::Response<Body>, Infallible> {
    let mut grpc = Grpc::new(RawCodec)
        .max_decoding_message_size(bytes_max)
        .max_encoding_message_size(LARGE_MESSAGE_BYTES_MAX.max(bytes_max));
    Ok(response_memory::track(grpc.unary(method, request).await))
}
