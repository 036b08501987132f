//! The door for clients of Kafka: its protocol, over the same topics, groups and rules as every other door.
//!
//! Batches go into the log as they came, and out as they lie there: the format is the same. Owns: Kafka's frames, fields and codes. Never: a rule
//! of ours; [`service`](crate::service) has them.

mod acls;
mod admin;
mod apis;
mod configs;
mod connection;
mod consumer_groups;
mod errors;
mod fetch;
mod groups;
mod leader_epochs;
mod listing;
mod login;
mod metadata;
mod names;
mod offsets;
mod produce;
mod progress;
mod request;
mod sequences;
mod throttle;
mod topics;
mod users;
mod wire;

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::access::Principal;
use crate::config::{DEFAULT_LISTENER, KAFKA_PREFIX};
use crate::net::{
    Certificates, ConnectionLimits, InFlight, Opening, Seat, from_clients, serve_each,
};
use crate::service::{Allowed, NodeId, NodeView, QueuePosition, Service};
use connection::Connection;

/// Java's TLS says no protocol; who does means this one.
const OPENING: Opening = Opening {
    protocol: b"kafka",
    // The length of the first request, its API and version.
    greeting_bytes: 8,
    farewell: Vec::new,
};

/// One listener: what its connections share.
#[derive(Clone)]
pub(crate) struct Kafka {
    service: Arc<Service>,
    /// Who calls, on the connection that has this copy.
    caller: Principal,
    /// Its name among all listeners, so that clients are told addresses that they can reach.
    listener: String,
    /// Replaced together with `caller`.
    session: Arc<Session>,
    /// Whether a password may be said on its connection.
    takes_secrets: bool,
}

/// What a connection keeps for one principal.
#[derive(Default)]
struct Session {
    allowed: Mutex<Allowed>,
    fetch_position: QueuePosition,
}

/// Who is at the other end of a connection.
struct Client {
    host: Arc<str>,
    /// Its place among the connections of its user.
    seat: Arc<Seat>,
    /// Bounds what it publishes.
    in_flight: Arc<InFlight>,
    sequences: sequences::Sequences,
}

/// Serves clients that come through this listener, until closing.
pub(crate) async fn serve(
    service: Arc<Service>,
    listener: String,
    socket: TcpListener,
    limits: Arc<ConnectionLimits>,
    certificates: Certificates,
    closing: watch::Receiver<bool>,
) {
    let tls = certificates.clients.filter(|_| !service.config.is_plain(&listener));
    let caller = Principal::anonymous();
    let kafka = Arc::new(Kafka {
        service,
        listener,
        caller,
        session: Arc::default(),
        takes_secrets: false,
    });
    let until = closing.clone();
    let serve =
        |(info, socket)| Connection::new(Arc::clone(&kafka), info, socket).run(until.clone());
    serve_each(from_clients(socket, limits, tls, OPENING), closing, serve).await;
}

/// What callers do here, as the record of who did what calls it.
const CALL: &str = crate::service::KAFKA_CALL;

/// A node's id as the protocol has it; none if that has no room for it.
fn wire_id(node: NodeId) -> Option<i32> {
    i32::try_from(node).ok()
}

impl Kafka {
    /// Where clients of this listener reach a node: never at the address of another door.
    fn address_of(&self, node: &NodeView) -> Option<(String, i32)> {
        let default = || node.listeners.get(&format!("{KAFKA_PREFIX}{DEFAULT_LISTENER}"));
        let address = node.listeners.get(&self.listener).or_else(default)?;
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        Some((host.to_owned(), port.parse().ok()?))
    }
}
