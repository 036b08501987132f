//! The gRPC front end: a server for each client listener, a server for other nodes, and the client
//! that calls other nodes.
//!
//! All use of tonic in this crate is here. The broker's rules are in [`crate::service`].

mod access;
mod acls;
mod ask;
mod backup;
mod balance;
mod calls;
mod clusters;
mod consume;
mod dry_run;
mod groups;
mod guard;
mod gzip;
mod health;
mod http2_stream;
mod inspection;
mod large_messages;
mod listener_context;
mod membership;
mod methods;
mod mirrors;
mod observe;
mod peers;
mod preface;
mod produce;
mod produce_stream;
mod public_methods;
mod pubsub;
mod queues;
mod reflection;
mod registry;
mod remote;
mod responder;
mod response_memory;
mod schedules;
mod schemas;
mod serve;
mod silence;
mod status;
mod subscribe;
mod topics;
mod transactions;
mod work;

use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::{Request, Status};
use tonic_health::pb::health_server::HealthServer;

pub use peers::{CopyGuard, Dialer, GrpcPeerCalls, GrpcPeerStreams, Preflight};
pub use preface::HTTP2_PREFACE;
pub use serve::serve_http2;

use crate::access::Principal;
use crate::env;
use crate::log_throttle::LogThrottle;
use crate::net::{
    ByteBudget, Certificates, Connection, ConnectionLimiter, ConnectionLimits, LargeRequests,
    accept_clients, accept_nodes, wait_until_set,
};
use crate::service::Service;
use calls::{CallHandler, Calls};
use guard::with_authentication;
use health::HealthReporter;
use listener_context::ListenerContext;
use methods::{Admission, Methods};
use observe::Observer;
use preface::HTTP2;
use reflection::with_reflection;
use serve::serve;

/// The HTTP/2 receive window of one stream.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// The HTTP/2 receive window of one connection.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// The minimum window, so that a typical batch does not need many round trips.
const WINDOW_BYTES_MIN: u32 = 256 << 10;
/// A window is at most 1/N of memory, because a slow disk fills the windows of all connections.
const WINDOW_MEMORY_DIVISOR: u64 = 1024;
/// The floor of the memory-based limit on bytes in flight, so that a few full batches fit. A larger
/// batch is in flight alone.
const NODE_BYTES_MIN: u64 = 16 << 20;
/// Batches in flight use at most 1/N of memory, regardless of the configuration.
const IN_FLIGHT_MEMORY_DIVISOR: u64 = 4;
/// The largest accepted HTTP/2 frame. A typical batch fits into one, so it needs no reassembly.
const FRAME_BYTES_MAX: u32 = 2 << 20;
/// The size limit of a header block. It has room for the largest token of an identity provider.
const HEADER_BYTES_MAX: u32 = 64 << 10;
/// The size limit of a client's request, unless it carries batches.
const MESSAGE_BYTES_MAX: usize = 8 << 20;
/// The message size limit between nodes.
const INTERNAL_MESSAGE_BYTES_MAX: usize = 32 << 20;

// A node must be able to forward every request that it accepts.
const _: () = assert!(highwater_wire::batch::LARGE_MESSAGE_BYTES_MAX <= INTERNAL_MESSAGE_BYTES_MAX);

// A partition's snapshot is one message, which also lists its members and compacted segments.
const _: () = assert!(2 * crate::service::STATE_BYTES_MAX <= INTERNAL_MESSAGE_BYTES_MAX);

/// The HTTP/2 limits of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Http2Limits {
    streams_max: u32,
    stream_window_bytes: u32,
    connection_window_bytes: u32,
    /// With more streams that were reset before they were accepted, the connection is closed as a
    /// rapid reset attack (CVE-2023-44487). `None` selects h2's default.
    pending_resets_max: Option<usize>,
}

impl Http2Limits {
    /// The limits for the health and metrics endpoints, whose requests have no body.
    const MONITORING: Self = Self {
        streams_max: 200,
        stream_window_bytes: WINDOW_BYTES_MIN,
        connection_window_bytes: WINDOW_BYTES_MIN,
        pending_resets_max: None,
    };

    /// Scales the windows to `memory_bytes`. `None` selects the largest.
    fn new(streams_max: u32, memory_bytes: Option<u64>) -> Self {
        let part = memory_bytes.map_or(u64::MAX, |bytes| bytes / WINDOW_MEMORY_DIVISOR);
        let part = u32::try_from(part).unwrap_or(u32::MAX).max(WINDOW_BYTES_MIN);
        Self {
            streams_max,
            stream_window_bytes: part.min(STREAM_WINDOW_BYTES),
            connection_window_bytes: part.min(CONNECTION_WINDOW_BYTES),
            pending_resets_max: None,
        }
    }

    /// The limits for other nodes. They get the largest windows, because they are few and their
    /// messages are read promptly. One connection carries the calls of many clients, all of which
    /// may disconnect at once.
    fn for_nodes(streams_max: u32) -> Self {
        let streams_max = streams_max.max(2 * peers::LINKS_PER_CONNECTION_MAX);
        Self { pending_resets_max: Some(streams_max as usize), ..Self::new(streams_max, None) }
    }
}

/// The services that one listener offers to clients.
struct ClientServices {
    handler: CallHandler,
    methods: Arc<Methods>,
}

/// The gRPC servers of one broker, with their shared state and shutdown signal.
#[derive(Clone)]
pub struct Servers {
    service: Arc<Service>,
    limits: Arc<ConnectionLimits>,
    is_serving: watch::Sender<bool>,
    closing: watch::Receiver<bool>,
    tls: Certificates,
    copy_guard: Arc<CopyGuard>,
    dialer: Dialer,
}

impl Servers {
    /// Creates the servers without starting them. Setting `closing`, or dropping its sender, stops
    /// all servers and peer streams.
    pub fn new(
        service: Arc<Service>,
        connections: Arc<ConnectionLimiter>,
        tls: Certificates,
        copy_guard: Arc<CopyGuard>,
        dialer: Dialer,
        closing: watch::Receiver<bool>,
    ) -> Self {
        let config = &service.config.limits;
        let memory = env::memory_bytes().map_or(u64::MAX, |bytes| bytes / IN_FLIGHT_MEMORY_DIVISOR);
        let node_bytes = config.in_flight_bytes.min(memory.max(NODE_BYTES_MIN));
        if node_bytes < config.in_flight_bytes {
            let (configured, used) = (config.in_flight_bytes, node_bytes);
            tracing::info!(
                configured,
                used,
                "limits.in_flight_bytes exceeds a quarter of the memory; using a lower limit"
            );
        }
        let in_flight = Arc::new(ByteBudget::new(node_bytes));
        let large_requests =
            LargeRequests::new(node_bytes / 2, Arc::clone(&in_flight), service.tasks.clone());
        let limits = ConnectionLimits {
            connections,
            connection_bytes_max: config.in_flight_bytes_per_connection,
            node_bytes: in_flight,
            large_requests: Arc::new(large_requests),
            metrics: Arc::clone(&service.metrics),
            handshake_log: LogThrottle::new(Arc::clone(&service.clock)),
        };
        let (is_serving, limits) = (watch::Sender::new(false), Arc::new(limits));
        Self { service, limits, is_serving, closing, tls, copy_guard, dialer }
    }

    /// Returns the connection limits shared by all protocols.
    pub fn limits(&self) -> Arc<ConnectionLimits> {
        Arc::clone(&self.limits)
    }

    /// Sets the status that `grpc.health.v1` reports for all services.
    pub fn set_serving(&self, is_serving: bool) {
        let changes = |now: &mut bool| std::mem::replace(now, is_serving) != is_serving;
        self.is_serving.send_if_modified(changes);
    }

    /// Serves the client listener with this name until `disconnecting` is set.
    pub async fn serve_clients(
        self,
        listener: String,
        socket: TcpListener,
        disconnecting: watch::Receiver<bool>,
    ) {
        let tls = self.tls.clients.clone().filter(|_| !self.service.config.is_plain(&listener));
        let sockets = accept_clients(socket, self.limits(), tls, HTTP2);
        let (handlers, limits) = (self.client_handlers(&listener), self.client_http2_limits());
        serve(sockets, handlers, limits, self.service.tasks.clone(), disconnecting).await;
    }

    fn client_http2_limits(&self) -> Http2Limits {
        Http2Limits::new(self.service.config.limits.streams_per_connection, env::memory_bytes())
    }

    /// Builds the client-facing services for the listener with this name.
    fn client_services(&self, listener: &str) -> ClientServices {
        let context = ListenerContext::new(Arc::clone(&self.service), listener);
        let mut calls = Calls::new(MESSAGE_BYTES_MAX);
        pubsub::register_methods(&mut calls, &context);
        pubsub::subscribe::register_methods(&mut calls, &context, peers::GrpcWorkLinks::new(self));
        produce::register_methods(&mut calls, &context);
        consume::register_methods(&mut calls, &context);
        topics::register_methods(&mut calls, &context);
        backup::register_methods(&mut calls, &context);
        groups::register_methods(&mut calls, &context);
        clusters::register_methods(&mut calls, &context);
        balance::register_methods(&mut calls, &context);
        access::register_methods(&mut calls, &context);
        acls::register_methods(&mut calls, &context);
        registry::register_methods(&mut calls, &context);
        transactions::register_methods(&mut calls, &context);
        dry_run::register_methods(&mut calls, &context);
        inspection::register_methods(&mut calls, &context);
        mirrors::register_methods(&mut calls, &context);
        remote::register_methods(&mut calls, &context);
        schedules::register_methods(&mut calls, &context);
        schemas::register_methods(&mut calls, &context);
        queues::register_methods(&mut calls, &context);
        ask::register_methods(&mut calls, &context);
        let services = calls.methods.services();
        let health =
            HealthServer::new(HealthReporter { is_serving: self.is_serving.subscribe(), services });
        // tonic's generated servers handle these.
        calls.methods.add("/grpc.health.v1.Health/Check", true).admit(Admission::Open);
        calls.methods.add("/grpc.health.v1.Health/Watch", false).admit(Admission::Open);
        calls.methods.add("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", false);
        calls.methods.add("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", false);
        let methods = Arc::new(calls.methods.clone());
        let observer = Observer {
            metrics: Arc::clone(&self.service.metrics),
            clock: Arc::clone(&self.service.clock),
            traces: Arc::clone(&self.service.traces),
            methods: Arc::clone(&methods),
        };
        let handler = with_reflection(calls.into_handler(Routes::new(health)));
        let decompressor = Arc::clone(&self.service.decompressor);
        let handler = gzip::with_gzip(decompressor, self.service.tasks.clone(), handler);
        let handler = with_authentication(context, Arc::clone(&methods), handler);
        ClientServices { handler: observer.instrument(handler), methods }
    }

    /// Serves other nodes until shutdown.
    pub async fn serve_nodes(self, socket: TcpListener) {
        let context =
            ListenerContext::new(Arc::clone(&self.service), crate::config::DEFAULT_LISTENER);
        let node_bytes = Arc::clone(&self.limits.node_bytes);
        let in_flight = Arc::new(context.service.produce().forwarded_in_flight(node_bytes));
        let closing = self.closing.clone();
        let mut calls = Calls::new(INTERNAL_MESSAGE_BYTES_MAX);
        let copy_guard = Arc::clone(&self.copy_guard);
        peers::NodeService { context, in_flight: Arc::clone(&in_flight), copy_guard }
            .register_methods(&mut calls);
        let raft =
            peers::RaftTransport::new(Arc::clone(&self.service), Arc::clone(&in_flight), closing);
        raft.clone().register_methods(&mut calls);
        peers::GrpcWorkLinks::new(&self).register_methods(&mut calls);
        peers::RelayService::new(&self).register_methods(&mut calls);
        let handlers = self.node_handlers(calls.into_handler(Routes::default()), in_flight);
        let sockets = accept_nodes(socket, self.limits(), self.tls.nodes, HTTP2);
        let limits = Http2Limits::for_nodes(self.service.config.limits.streams_per_connection);
        let serve = |(caller, socket): (crate::net::Caller, _)| {
            let (raft, handler) = (raft.clone(), handlers(caller, &socket));
            let (tasks, closing) = (self.service.tasks.clone(), self.closing.clone());
            let cluster = Arc::clone(self.service.cluster());
            async move {
                let is_plain = caller.node.is_none();
                // HTTP/2 rejects each call, and so can say why.
                let rest = if is_plain && cluster.check_plain_internal_call().is_err() {
                    Some(socket)
                } else {
                    tokio::select! {
                        rest = raft.serve_if_link(caller, socket) => rest,
                        () = cluster.closed_to_plain_calls(), if is_plain => None,
                    }
                };
                if let Some(socket) = rest {
                    let socket = peers::with_http2_keepalive(Box::new(socket), None);
                    serve::serve_one(limits, tasks, socket, handler, closing).await;
                }
            }
        };
        crate::net::serve_each(sockets, self.closing.clone(), serve).await;
    }
}

/// Returns the connection that a request arrived on.
fn connection_of<T>(request: &Request<T>) -> Result<Connection, Status> {
    let connection = request.extensions().get::<Connection>();
    connection.cloned().ok_or_else(|| Status::internal("the request has no connection information"))
}

/// Returns the authenticated caller of a request.
fn caller_of<T>(request: &Request<T>) -> Result<Principal, Status> {
    let caller = request.extensions().get::<Principal>();
    caller.cloned().ok_or_else(|| Status::internal("the request has no authenticated caller"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_scale_with_memory() {
        let windows = |memory: Option<u64>| {
            let limits = Http2Limits::new(1, memory);
            (limits.stream_window_bytes, limits.connection_window_bytes)
        };
        assert_eq!(windows(None), (4 << 20, 16 << 20));
        assert_eq!(windows(Some(64 << 30)), (4 << 20, 16 << 20));
        assert_eq!(windows(Some(512 << 20)), (512 << 10, 512 << 10));
        assert_eq!(windows(Some(1 << 20)), (WINDOW_BYTES_MIN, WINDOW_BYTES_MIN));
    }
}
