//! The node that a forwarded call names: checks the sender, and runs the call as its caller.

use std::collections::HashMap;
use std::future::ready;
use std::sync::Arc;

use futures::FutureExt;
use highwater_wire::admin_socket::TARGET_NODE_KEY;
use highwater_wire::responder::FORWARDER_HEADER;
use http::{Request, Uri};
use http_body_util::BodyExt;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;

use super::identity::ForwardedClient;
use super::{CLIENT_PATH_PREFIX, SILENT_TRAILER, not_forwarded, target_node, to_status};
use crate::cluster::NodeId;
use crate::config::DEFAULT_LISTENER;
use crate::net::{Caller, Connection, ForwardedConnection, InFlight, Socket};
use crate::rpc::Servers;
use crate::rpc::calls::{CallHandler, ResponseFuture};
use crate::rpc::guard::ForwardedCaller;
use crate::rpc::listener_context::FORWARDING_LISTENER;
use crate::rpc::peers::sender::Sender;
use crate::rpc::silence::SilenceTimer;
use crate::service::Service;

/// Routes the calls of the internal port.
struct Router {
    service: Arc<Service>,
    /// Serves the calls that nodes make themselves.
    internal: CallHandler,
    admin: CallHandler,
    admin_connection: Connection,
    /// The handlers of the client listeners, by name.
    listeners: HashMap<String, CallHandler>,
}

impl Servers {
    /// Returns the function that builds the handler for each connection to the internal port. It
    /// serves `internal`, and the calls that other nodes forward.
    pub(in crate::rpc) fn node_handlers(
        &self,
        internal: CallHandler,
        in_flight: Arc<InFlight>,
    ) -> impl Fn(Caller, &Socket) -> CallHandler + Send + Sync + use<> {
        let listeners = self.service.config.client_listeners().into_iter().map(|(name, ..)| {
            let handler = self.client_services(&name).handler;
            (name, handler)
        });
        let router = Arc::new(Router {
            service: Arc::clone(&self.service),
            internal,
            admin: self.client_services(FORWARDING_LISTENER).handler,
            admin_connection: Connection::for_admin_socket(in_flight),
            listeners: listeners.collect(),
        });
        let limits = self.limits();
        move |caller: Caller, socket: &Socket| -> CallHandler {
            let router = Arc::clone(&router);
            let connection = ForwardedConnection::new(socket, Arc::clone(&limits));
            Arc::new(move |mut request: Request<Body>| {
                request.extensions_mut().insert(caller);
                let routed = router.route(&connection, request);
                routed.unwrap_or_else(|status| ready(Ok(status.into_http())).boxed())
            })
        }
    }
}

impl Router {
    fn route(
        &self,
        connection: &ForwardedConnection,
        mut request: Request<Body>,
    ) -> Result<ResponseFuture, Status> {
        if request.extensions().get::<Caller>().is_none_or(|caller| caller.node.is_none()) {
            self.service
                .cluster()
                .check_plain_internal_call()
                .map_err(|error| to_status(&error))?;
        }
        if let Some(path) = request.uri().path().strip_prefix(CLIENT_PATH_PREFIX) {
            let uri = path.parse::<Uri>().map_err(|_| Status::unimplemented(""))?;
            *request.uri_mut() = uri;
            return self.serve_client(connection, request);
        }
        if !request.headers().contains_key(TARGET_NODE_KEY) {
            return Ok((self.internal)(request));
        }
        self.check_sender(&request)?;
        self.check_target(target_node(request.headers())?.unwrap_or_default())?;
        request.extensions_mut().insert(self.admin_connection.clone());
        Ok((self.admin)(request))
    }

    fn serve_client(
        &self,
        connection: &ForwardedConnection,
        mut request: Request<Body>,
    ) -> Result<ResponseFuture, Status> {
        let sender = self.check_sender(&request)?;
        let client = ForwardedClient::read(request.headers())
            .ok_or_else(|| Status::internal("the forwarded call has no valid caller"))?;
        self.check_target(client.target)?;
        // Otherwise a client that finds the listeners closed would take this node for a running one
        // that it cannot reach.
        if *self.service.cluster().watch_stopping().borrow() {
            return Err(not_forwarded(client.target, "it is stopping"));
        }
        let caller = client.principal();
        let connection = connection.as_client(caller.host());
        let connection = connection.map_err(|why| not_forwarded(client.target, &why))?;
        request.extensions_mut().insert(connection);
        request.extensions_mut().insert(ForwardedCaller(caller));

        let silence = request.extensions().get::<SilenceTimer>().cloned().unwrap_or_default();
        let request = request.map(|body| {
            Body::new(body.map_frame(move |frame| {
                if frame.trailers_ref().is_some_and(|it| it.contains_key(SILENT_TRAILER)) {
                    silence.mark_silent();
                }
                frame
            }))
        });
        // As for its clients' addresses, a node without the listener uses its default one.
        let handler = self.listeners.get(&client.listener);
        let handler = handler.unwrap_or_else(|| &self.listeners[DEFAULT_LISTENER]);
        let response = handler(request);
        Ok(async move {
            let mut response = response.await?;
            response.headers_mut().insert(FORWARDER_HEADER, sender.into());
            Ok(response)
        }
        .boxed())
    }

    /// Returns the node that sent a forwarded call, if it may vouch for the caller.
    fn check_sender(&self, request: &Request<Body>) -> Result<NodeId, Status> {
        let metadata = MetadataMap::from_headers(request.headers().clone());
        let head = tonic::Request::from_parts(metadata, request.extensions().clone(), ());
        let sender = Sender::from_request(&head);
        sender.check_member(&self.service.internals_for_node().node.shared_view())?;
        let is_certified = sender.certificate_node.is_some();
        let admitted = self.service.authentication().admit_forwarder(sender.node, is_certified);
        admitted.map_err(|error| to_status(&error))
    }

    fn check_target(&self, node: NodeId) -> Result<(), Status> {
        match node == self.service.cluster().node_id() {
            true => Ok(()),
            false => Err(not_forwarded(node, "another node is at its address")),
        }
    }
}
