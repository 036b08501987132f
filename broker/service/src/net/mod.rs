//! Protocol-independent networking: sockets, TLS, connection limits and peer identity.

mod certificate_check;
mod certificate_expiry;
mod clients;
mod connection_limiter;
mod connection_slots;
mod fetch;
mod forwarded;
mod in_flight;
mod incoming;
mod large_requests;
mod peer_stages;
mod resolver;
mod serving;
mod tls;
pub mod url;
mod wire;

pub use certificate_check::explain_rejection;
pub use clients::{ClientIdentity, ClientListing, ConnectedClients};
pub use connection_limiter::{ConnectionLimiter, ConnectionPermit};
pub use connection_slots::{ConnectionCounts, ConnectionSlot};
pub use fetch::{FetchError, Fetcher, Route};
pub use forwarded::ForwardedConnection;
pub use in_flight::{ByteBudget, InFlight, InFlightPermit};
pub use incoming::{
    Caller, Connection, ConnectionLimits, ConnectionStream, ProtocolStart, Socket,
    accept_admin_socket, accept_clients, accept_nodes, accept_probes,
};
pub use large_requests::{LargeRequests, RequestAdmission};
pub use peer_stages::PeerStages;
pub use resolver::CachingResolver;
pub use serving::{run_http, serve_each};
pub use tls::certificate_warnings;
pub use tls::{Certificates, NodeTls, TLS_ALERT_RECORD, TlsFileError, source_tls};
pub use wire::{PlainOrTls, certified_node};

use tokio::sync::watch;

/// Completes when `flag` becomes true or its sender is dropped.
pub async fn wait_until_set(flag: &mut watch::Receiver<bool>) {
    let _ = flag.wait_for(|is_set| *is_set).await;
}
