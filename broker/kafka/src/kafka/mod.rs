//! The Kafka protocol front end, over the same topics, groups and permissions as gRPC and HTTP.
//!
//! The log stores Kafka's batch format, so batches pass through unchanged. This module handles
//! frames, fields and error codes; the broker's rules are in [`service`](crate::service).

mod acls;
mod admin;
mod apis;
pub mod client;
mod committed_offsets;
mod configs;
mod connection;
mod consumer_group_describe;
mod consumer_groups;
mod errors;
mod features;
mod fetch;
mod group_admin;
mod groups;
mod inventory;
mod leader_epochs;
mod metadata;
mod offsets;
mod produce;
mod quorum;
mod quotas;
mod reassignments;
mod rejection_log;
mod request;
mod sasl;
mod sequences;
mod share;
mod software;
mod throttle;
mod topic_key;
mod topic_partitions;
mod topics;
mod transaction_admin;
mod transaction_offsets;
mod transactions;
mod users;
mod wire;

use std::sync::Arc;

use highwater_transport::tasks::RepollOnce;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::access::Principal;
use crate::config::{DEFAULT_LISTENER, KAFKA_PREFIX};
use crate::log_throttle::LogThrottle;
use crate::net::{
    Certificates, ConnectionLimits, ConnectionSlot, InFlight, ProtocolStart, accept_clients,
    serve_each,
};
use crate::service::{
    NodeId, NodeView, PollConnection, PublishCache, QueuePosition, Service, ShareConnection,
};
use connection::Connection;

/// The start of a Kafka connection. Java clients send no ALPN protocol; clients that do must send
/// `kafka`.
const PROTOCOL_START: ProtocolStart = ProtocolStart {
    protocol: b"kafka",
    // The length of the first request, its API and version.
    greeting_bytes: 8,
    rejection: |_| Vec::new(),
};

/// The state of a Kafka listener. Each connection has a copy with its own principal.
#[derive(Clone)]
pub struct Kafka {
    service: Arc<Service>,
    /// The principal of the connection that owns this copy.
    caller: Principal,
    /// The listener's name, which selects the addresses advertised to its clients.
    listener: String,
    /// The state cached for `caller`, which is reset when the caller changes.
    session: Arc<Session>,
    /// Whether the connection may carry passwords and tokens.
    accepts_secrets: bool,
    /// Shared by the listener's connections.
    rejection_log: Arc<LogThrottle>,
}

/// Per-connection state that is valid for one principal only.
#[derive(Default)]
struct Session {
    publish_cache: Mutex<PublishCache>,
    fetch_position: QueuePosition,
    polls: PollConnection,
}

/// Per-connection client state.
struct Client {
    host: Arc<str>,
    /// The connection's slot in the user's connection quota.
    slot: Arc<ConnectionSlot>,
    /// Limits the connection's publishes in flight.
    in_flight: Arc<InFlight>,
    sequences: sequences::Sequences,
    software: Mutex<software::ClientSoftware>,
    /// Ends the connection's share sessions when it closes.
    share: ShareConnection,
}

/// Serves a Kafka listener until `closing` is set.
pub async fn serve(
    service: Arc<Service>,
    listener: String,
    socket: TcpListener,
    limits: Arc<ConnectionLimits>,
    certificates: Certificates,
    closing: watch::Receiver<bool>,
) {
    let tls = certificates.clients.filter(|_| !service.config.is_plain(&listener));
    let caller = Principal::anonymous();
    let rejection_log = Arc::new(LogThrottle::new(Arc::clone(&service.clock)));
    let kafka = Arc::new(Kafka {
        service,
        listener,
        caller,
        session: Arc::default(),
        accepts_secrets: false,
        rejection_log,
    });
    let shutdown = closing.clone();
    let serve = |(info, socket)| {
        kafka.service.cluster().record_listener_use(&kafka.listener);
        // The task wakes itself when it completes its own appends.
        RepollOnce::new(Connection::new(Arc::clone(&kafka), info, socket).run(shutdown.clone()))
    };
    serve_each(accept_clients(socket, limits, tls, PROTOCOL_START), closing, serve).await;
}

/// The call name in audit records.
const CALL: &str = crate::service::KAFKA_CALL;

/// Converts a node id to Kafka's `i32`, if it fits.
fn wire_id(node: NodeId) -> Option<i32> {
    i32::try_from(node).ok()
}

/// Converts a broker ID from a request. A negative one becomes an ID that no node has.
fn node_id(id: i32) -> NodeId {
    NodeId::try_from(id).unwrap_or(0)
}

fn write_node_ids(nodes: &[NodeId], out: &mut wire::Writer) {
    let ids: Vec<i32> = nodes.iter().copied().filter_map(wire_id).collect();
    out.list(ids, wire::Writer::i32);
}

impl Kafka {
    /// Returns a node's address on this listener, falling back to the node's default Kafka
    /// listener.
    fn address_of(&self, node: &NodeView) -> Option<(String, i32)> {
        let default = || node.listeners.get(&format!("{KAFKA_PREFIX}{DEFAULT_LISTENER}"));
        let address = node.listeners.get(&self.listener).or_else(default)?;
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        Some((host.to_owned(), port.parse().ok()?))
    }
}
