//! The node that a client is connected to: serves each call, or sends it to its target.

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use futures::FutureExt;
use highwater_transport::socket_path::PATH_BYTES_MAX;
use highwater_wire::admin_socket::TARGET_NODE_KEY;
use highwater_wire::responder::FORWARDER_HEADER;
use http::request::Parts;
use http::{Request, Response, Uri, header};
use parking_lot::Mutex;
use tokio::net::UnixListener;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tower::ServiceExt;

use super::call::ForwardedCall;
use super::identity::ForwardedClient;
use super::{CLIENT_PATH_PREFIX, not_forwarded, target_node, to_status};
use crate::access::Principal;
use crate::cluster::NodeId;
use crate::error::BrokerError;
use crate::net::{Connection, ConnectionPermit, Socket, accept_admin_socket};
use crate::rpc::calls::{CallHandler, ResponseFuture};
use crate::rpc::listener_context::FORWARDING_LISTENER;
use crate::rpc::methods::Method;
use crate::rpc::peers::dial::Dialer;
use crate::rpc::peers::routes::Route;
use crate::rpc::peers::sender;
use crate::rpc::preface::HTTP2;
use crate::rpc::serve::serve;
use crate::rpc::silence::SilenceTimer;
use crate::rpc::{ClientServices, Http2Limits, Servers, responder};

/// One client connection's own connections to other nodes, at most one to each. If they were
/// shared, a client that stops reading would exhaust the flow-control window for all. The target
/// also applies its limits for one client connection to each of them.
type Upstreams = Mutex<HashMap<NodeId, Upstream>>;

#[derive(Clone)]
struct Upstream {
    address: String,
    route: Route,
    channel: Channel,
    /// `None` for the admin socket, which must work when clients have used up their share.
    permit: Option<Arc<ConnectionPermit>>,
}

/// Routes the calls of one listener.
struct Router {
    servers: Servers,
    dialer: Dialer,
    listener: String,
    /// Serves calls that name this node.
    targeted: ClientServices,
    /// Serves calls that name no node.
    untargeted: CallHandler,
}

impl Servers {
    /// Serves the admin socket until shutdown.
    pub async fn serve_administrators(self, socket: UnixListener) {
        let configured = self.service.config.admin_socket();
        let absolute = std::path::absolute(&configured).ok();
        let path = absolute.filter(|path| path.as_os_str().len() <= PATH_BYTES_MAX);
        let listener = format!("unix:{}", path.unwrap_or(configured).display());
        let mut router = Router::new(&self, FORWARDING_LISTENER);
        // Clients that name no node expect a path as the address of every node.
        router.untargeted = self.client_services(&listener).handler;
        let sockets = accept_admin_socket(socket, self.limits(), HTTP2);
        let (limits, tasks) = (self.client_http2_limits(), self.service.tasks.clone());
        serve(sockets, router.into_handlers(), limits, tasks, self.closing).await;
    }

    /// Returns the function that builds the handler for each connection to a client listener.
    pub(in crate::rpc) fn client_handlers(
        &self,
        listener: &str,
    ) -> impl Fn(Connection, &Socket) -> CallHandler + Send + Sync + use<> {
        Router::new(self, listener).into_handlers()
    }
}

impl Router {
    fn new(servers: &Servers, listener: &str) -> Self {
        let Http2Limits { stream_window_bytes, connection_window_bytes, .. } =
            servers.client_http2_limits();
        let dialer =
            servers.dialer.clone().with_windows(stream_window_bytes, connection_window_bytes);
        let targeted = servers.client_services(listener);
        let untargeted = Arc::clone(&targeted.handler);
        let (servers, listener) = (servers.clone(), listener.to_owned());
        Self { servers, dialer, listener, targeted, untargeted }
    }

    fn into_handlers(self) -> impl Fn(Connection, &Socket) -> CallHandler + Send + Sync + use<> {
        let router = Arc::new(self);
        move |connection: Connection, _: &Socket| -> CallHandler {
            let (router, upstreams) = (Arc::clone(&router), Arc::<Upstreams>::default());
            Arc::new(move |request| router.route(&connection, &upstreams, request))
        }
    }

    fn route(
        self: &Arc<Self>,
        connection: &Connection,
        upstreams: &Arc<Upstreams>,
        mut request: Request<Body>,
    ) -> ResponseFuture {
        let is_local = |node| node == 0 || node == self.servers.service.cluster().node_id();
        let handler = match target_node(request.headers()) {
            Ok(None) => &self.untargeted,
            Ok(Some(node)) if is_local(node) => &self.targeted.handler,
            Ok(Some(node)) => match self.targeted.methods.find(request.uri().path()).copied() {
                Some(method) => {
                    let (connection, upstreams) = (connection.clone(), Arc::clone(upstreams));
                    let router = Arc::clone(self);
                    return router.forward(connection, upstreams, node, method, request).boxed();
                }
                // Only the methods of clients may reach the internal port. This one is rejected.
                None => &self.targeted.handler,
            },
            Err(status) => return ready(Ok(status.into_http())).boxed(),
        };
        request.extensions_mut().insert(connection.clone());
        handler(request)
    }

    async fn forward(
        self: Arc<Self>,
        connection: Connection,
        upstreams: Arc<Upstreams>,
        node: NodeId,
        method: Method,
        request: Request<Body>,
    ) -> Result<Response<Body>, Infallible> {
        let forwarded = self.try_forward(&connection, &upstreams, node, method, request).await;
        let mut response = forwarded.unwrap_or_else(Status::into_http);
        let own_id = self.servers.service.cluster().node_id();
        response.headers_mut().insert(FORWARDER_HEADER, own_id.into());
        Ok(response)
    }

    async fn try_forward(
        &self,
        connection: &Connection,
        upstreams: &Upstreams,
        node: NodeId,
        method: Method,
        request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        let (service, is_admin) = (&self.servers.service, connection.is_admin_socket);
        let (mut head, body) = request.into_parts();
        let stopping = service.cluster().watch_stopping();
        if !is_admin {
            let caller = self.authenticate(connection, &head, method).await;
            let caller = caller.map_err(|error| to_status(&error))?;
            if *stopping.borrow() {
                return Err(not_forwarded(node, "the forwarding node is stopping"));
            }
            mark_as_client_call(&mut head, &caller, &self.listener, node)
                .ok_or_else(|| Status::internal("cannot encode the caller's identity"))?;
        }
        let silence = head.extensions.remove::<SilenceTimer>().unwrap_or_default();
        head.extensions.clear();
        head.headers.remove(header::AUTHORIZATION);
        let mut metadata = MetadataMap::from_headers(head.headers);
        let cluster = service.cluster();
        sender::replace_identity(&mut metadata, &cluster.cluster_id(), cluster.node_id());
        head.headers = metadata.into_headers();

        let Upstream { channel, permit, .. } = self.upstream(upstreams, node, is_admin)?;
        if !method.is_unary {
            silence.start(&service.clock);
        }
        // A client's streams end early, so that it moves to another node while this one can still
        // finish its unary calls.
        let ending =
            if is_admin || method.is_unary { self.servers.closing.clone() } else { stopping };
        let forwarded =
            ForwardedCall { node, silence, ending, tasks: service.tasks.clone(), _permit: permit };
        let body = if method.is_unary { body } else { forwarded.request_body(body) };
        let response = channel.oneshot(Request::from_parts(head, body)).await;
        let response = response.map_err(|error| forwarded.failure(error))?;

        let has_arrived = response.headers().contains_key(FORWARDER_HEADER);
        if !is_admin && !has_arrived {
            // The target still counts the connection as a node's, and so it must not linger.
            upstreams.lock().remove(&node);
        }
        match Status::from_header_map(response.headers()).map(|status| status.code()) {
            // The status is in the headers, so there is no body.
            Some(_) => Ok(response),
            None => Ok(response.map(|body| forwarded.response_body(body))),
        }
    }

    /// Authenticates a client's call. The target authorizes it and applies the quotas.
    async fn authenticate(
        &self,
        connection: &Connection,
        head: &Parts,
        method: Method,
    ) -> Result<Principal, BrokerError> {
        let service = &self.servers.service;
        responder::check_cluster(service, &head.headers)?;
        let authorization = head.headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok());
        let authentication = service.authentication();
        let caller =
            authentication.identify_request(connection, authorization, method.name).await?;
        // Also for a health check: a caller without credentials must not cause connections.
        if authentication.must_authenticate(&caller, connection.is_stranger) {
            authentication.admit(&caller, connection.is_stranger)?;
        }
        Ok(caller)
    }

    fn upstream(
        &self,
        upstreams: &Upstreams,
        node: NodeId,
        is_admin: bool,
    ) -> Result<Upstream, Status> {
        let address = self.servers.service.cluster().node_view(node).map(|it| it.internal_address);
        let address = address
            .ok_or_else(|| not_forwarded(node, "it is not in this node's cluster metadata"))?;
        let mut upstreams = upstreams.lock();
        let is_current = |known: &&Upstream| known.address == address && !known.route.is_replaced();
        if let Some(known) = upstreams.get(&node).filter(is_current) {
            return Ok(known.clone());
        }
        let permit = (!is_admin).then(|| self.servers.limits.connections.admit_upstream());
        let permit = permit.transpose().map_err(|why| not_forwarded(node, &why))?.map(Arc::new);
        let channel = self.dialer.channel(&address, Box::new(move |_| vec![node]));
        let channel = channel.map_err(|error| not_forwarded(node, &error.to_string()))?;
        let route = self.dialer.routes().to(&address);
        let upstream = Upstream { address, route, channel, permit };
        upstreams.insert(node, upstream.clone());
        Ok(upstream)
    }
}

/// Replaces the marker of an administrator's call with those of a client's.
fn mark_as_client_call(
    head: &mut Parts,
    caller: &Principal,
    listener: &str,
    node: NodeId,
) -> Option<()> {
    head.headers.remove(TARGET_NODE_KEY);
    head.uri = format!("{CLIENT_PATH_PREFIX}{}", head.uri.path()).parse::<Uri>().ok()?;
    ForwardedClient::new(caller, listener, node)?.write(&mut head.headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A released node runs any call with the target header as an administrator's.
    #[test]
    fn client_call_loses_the_target_header_and_its_path() {
        let request = Request::post("http://lb/highwater.v1.AccessService/ListUsers?x")
            .header(TARGET_NODE_KEY, 2)
            .header(TARGET_NODE_KEY, 3);
        let (mut head, ()) = request.body(()).unwrap().into_parts();
        mark_as_client_call(&mut head, &Principal::anonymous(), "default", 2).unwrap();
        assert!(!head.headers.contains_key(TARGET_NODE_KEY));
        assert_eq!(head.uri, "/forwarded/highwater.v1.AccessService/ListUsers");
    }
}
