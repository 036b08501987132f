//! Serves the admin socket, and forwards its calls to other nodes over the internal port.
//!
//! A call specifies its target node as described in [`highwater_proto::admin_socket`]. It is
//! forwarded as an opaque HTTP/2 stream, so every method works and flow control is end to end. The
//! receiving node never forwards it again.

use std::collections::HashMap;
use std::future::ready;
use std::sync::Arc;

use futures::{FutureExt, StreamExt, stream};
use highwater_proto::admin_socket::TARGET_NODE_KEY;
use highwater_transport::socket_path::PATH_BYTES_MAX;
use http::{HeaderMap, Request, Response, header};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use parking_lot::Mutex;
use tokio::net::UnixListener;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::dial::Dialer;
use super::failures::was_not_sent;
use super::sender::{self, Sender};
use crate::cluster::NodeId;
use crate::error::BrokerError;
use crate::net::{Connection, InFlight, accept_admin_socket, wait_until_set};
use crate::rpc::calls::{CallHandler, ResponseFuture};
use crate::rpc::listener_context::FORWARDING_LISTENER;
use crate::rpc::preface::HTTP2;
use crate::rpc::serve::serve;
use crate::rpc::{Http2Limits, Servers, status};
use crate::service::Service;

/// One connection to the admin socket.
#[derive(Clone)]
struct SocketConnection {
    connection: Connection,
    /// This client's connections to other nodes, with their addresses. If they were shared, one
    /// client that stops reading would exhaust the flow-control window for all.
    upstreams: Arc<Mutex<HashMap<NodeId, (String, Channel)>>>,
}

/// Routes the calls of the admin socket.
struct Router {
    service: Arc<Service>,
    dialer: Dialer,
    closing: watch::Receiver<bool>,
    /// Serves calls that target this node.
    local: CallHandler,
    /// Serves clients that specify no target, and so expect a path as the address of every node.
    untargeted: CallHandler,
}

impl Servers {
    /// Serves the admin socket until shutdown.
    pub(crate) async fn serve_administrators(self, socket: UnixListener) {
        let configured = self.service.config.admin_socket();
        let absolute = std::path::absolute(&configured).ok();
        let path = absolute.filter(|path| path.as_os_str().len() <= PATH_BYTES_MAX);
        let listener = format!("unix:{}", path.unwrap_or(configured).display());
        let router = Router {
            service: Arc::clone(&self.service),
            dialer: Dialer::new(self.tls.nodes.clone(), self.service.tasks.clone())
                .guarded_by(Arc::clone(&self.copy_guard)),
            closing: self.closing.clone(),
            local: self.client_services(FORWARDING_LISTENER),
            untargeted: self.client_services(&listener),
        };
        let handler: CallHandler = Arc::new(move |request| match router.route(request) {
            Ok(response) => response,
            Err(status) => ready(Ok(status.into_http())).boxed(),
        });
        let sockets = accept_admin_socket(socket, self.limits(), HTTP2);
        let sockets = sockets.map(|(connection, socket)| {
            (SocketConnection { connection, upstreams: Arc::default() }, socket)
        });
        let limits = self.service.config.limits.streams_per_connection;
        let limits = Http2Limits::new(limits, crate::env::memory_bytes());
        serve(sockets.boxed(), handler, limits, self.service.tasks.clone(), self.closing).await;
    }

    /// Wraps the internal services so that they also serve calls forwarded from other nodes' admin
    /// sockets.
    pub(in crate::rpc) fn with_forwarded_admin_calls(
        &self,
        internal: CallHandler,
        in_flight: Arc<InFlight>,
    ) -> CallHandler {
        let local = self.client_services(FORWARDING_LISTENER);
        let service = Arc::clone(&self.service);
        let connection = Connection::for_admin_socket(in_flight);
        Arc::new(move |mut request| {
            if !request.headers().contains_key(TARGET_NODE_KEY) {
                return internal(request);
            }
            if let Err(status) = admit(&service, &request) {
                return ready(Ok(status.into_http())).boxed();
            }
            request.extensions_mut().insert(connection.clone());
            local(request)
        })
    }
}

impl Router {
    fn route(&self, mut request: Request<Body>) -> Result<ResponseFuture, Status> {
        let socket = request.extensions_mut().remove::<SocketConnection>();
        let socket =
            socket.ok_or_else(|| Status::internal("the request has no connection information"))?;
        let handler = match target_node(request.headers())? {
            None => &self.untargeted,
            Some(node) if node == 0 || node == self.service.cluster().node_id() => &self.local,
            Some(node) => return self.forward(&socket, node, request),
        };
        request.extensions_mut().insert(socket.connection);
        Ok(handler(request))
    }

    fn forward(
        &self,
        socket: &SocketConnection,
        node: NodeId,
        request: Request<Body>,
    ) -> Result<ResponseFuture, Status> {
        let channel = self.upstream(socket, node)?;
        let (mut head, body) = request.into_parts();
        head.extensions.clear();
        head.headers.remove(header::AUTHORIZATION);
        let mut metadata = MetadataMap::from_headers(head.headers);
        sender::insert_identity(
            &mut metadata,
            &self.service.cluster().cluster_id(),
            self.service.cluster().node_id(),
        );
        head.headers = metadata.into_headers();
        let closing = self.closing.clone();
        let response = channel.oneshot(Request::from_parts(head, body));
        Ok(response.map(move |response| Ok(relay(node, response, closing))).boxed())
    }

    fn upstream(&self, socket: &SocketConnection, node: NodeId) -> Result<Channel, Status> {
        let address = self.service.cluster().node_view(node).map(|node| node.internal_address);
        let address = address
            .ok_or_else(|| not_forwarded(node, "it is not in this node's cluster metadata"))?;
        let mut upstreams = socket.upstreams.lock();
        if let Some((_, channel)) = upstreams.get(&node).filter(|(known, _)| *known == address) {
            return Ok(channel.clone());
        }
        let channel = self.dialer.channel(&address, Box::new(move |_| vec![node]));
        let channel = channel.map_err(|error| not_forwarded(node, &error.to_string()))?;
        upstreams.insert(node, (address, channel.clone()));
        Ok(channel)
    }
}

/// Checks a forwarded call on the node that receives it.
fn admit(service: &Service, request: &Request<Body>) -> Result<(), Status> {
    let metadata = MetadataMap::from_headers(request.headers().clone());
    let head = tonic::Request::from_parts(metadata, request.extensions().clone(), ());
    let sender = Sender::from_request(&head);
    sender.check_member(&service.internals_for_node().node.shared_view())?;
    let admitted = service
        .authentication()
        .admit_admin_call_for_node(sender.node, sender.certificate_node.is_some());
    admitted.map_err(|error| to_status(&error))?;
    match target_node(request.headers())? {
        Some(node) if node != service.cluster().node_id() => {
            Err(not_forwarded(node, "another node is at its address"))
        }
        _ => Ok(()),
    }
}

fn target_node(headers: &HeaderMap) -> Result<Option<NodeId>, Status> {
    let Some(value) = headers.get(TARGET_NODE_KEY) else { return Ok(None) };
    let node = value.to_str().ok().and_then(|text| text.parse().ok());
    node.map(Some).ok_or_else(|| {
        let (field, why) = (TARGET_NODE_KEY.to_owned(), "must be a node ID".to_owned());
        to_status(&BrokerError::InvalidArgument { field, why })
    })
}

/// Turns the outcome of a forwarded call into the response to the client.
fn relay(
    node: NodeId,
    response: Result<Response<Body>, tonic::transport::Error>,
    closing: watch::Receiver<bool>,
) -> Response<Body> {
    let response = match response.map_err(|error| Status::from_error(error.into())) {
        Ok(response) => response,
        Err(status) if was_not_sent(&status) => {
            return not_forwarded(node, status.message()).into_http();
        }
        Err(status) => return interrupted(node, status.message()).into_http(),
    };
    match Status::from_header_map(response.headers()).map(|status| status.code()) {
        Some(Code::Unimplemented) => {
            not_forwarded(node, "it runs an older version; use its own socket").into_http()
        }
        // The status is in the headers, so there is no body.
        Some(_) => response,
        None => response.map(|body| relay_body(node, body, closing)),
    }
}

/// Relays frames. If the other node fails or this one stops, the stream ends with a retriable
/// status instead of a reset.
fn relay_body(node: NodeId, body: Body, closing: watch::Receiver<bool>) -> Body {
    let frames = stream::unfold(Some((body, closing)), move |state| async move {
        let (mut body, mut closing) = state?;
        let frame = tokio::select! {
            frame = body.frame() => frame?.map_err(|status| interrupted(node, status.message())),
            () = wait_until_set(&mut closing) => Err(interrupted(node, "the socket's node is stopping")),
        };
        Some(match frame {
            Ok(frame) => (Ok(frame), Some((body, closing))),
            Err(status) => {
                let mut trailers = HeaderMap::new();
                (status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None)
            }
        })
    });
    Body::new(StreamBody::new(frames))
}

/// Builds the status for a call that did not reach `node`, and so had no effect.
fn not_forwarded(node: NodeId, why: &str) -> Status {
    let why = format!("cannot forward the call to node {node}: {why}");
    to_status(&BrokerError::NotReady { why })
}

/// Builds the status for a call that may have taken effect. It has no error details, so clients
/// treat it as a lost connection.
fn interrupted(node: NodeId, why: &str) -> Status {
    Status::unavailable(format!("the call to node {node} was interrupted: {why}"))
}

fn to_status(error: &BrokerError) -> Status {
    status::status(error, &|_| None)
}
