//! Protocol-independent networking: sockets, TLS, connection limits and peer identity.

mod certificate_check;
mod certificate_expiry;
mod connection_slots;
mod fetch;
mod in_flight;
mod incoming;
mod log_throttle;
mod proxy;
mod resolver;
mod serving;
mod single_log_throttle;
mod tls;
pub(crate) mod url;
mod wire;

pub(crate) use connection_slots::{ConnectionCounts, ConnectionSlot};
pub(crate) use fetch::{FetchError, Fetcher};
pub(crate) use in_flight::{ByteBudget, InFlight, InFlightPermit};
pub(crate) use incoming::{
    Accepted, Caller, Connection, ConnectionLimits, ProtocolStart, Socket, from_administrators,
    from_clients, from_nodes, from_probes,
};
pub(crate) use log_throttle::KeyedLogThrottle;
pub(crate) use resolver::CachingResolver;
pub(crate) use serving::{run_http, serve_each};
pub(crate) use single_log_throttle::LogThrottle;
pub use tls::certificate_warnings;
pub(crate) use tls::{Certificates, NodeTls, TlsFileError};
pub(crate) use wire::PlainOrTls;

use tokio::sync::watch;

/// Completes when `switch` becomes true or its sender is dropped.
pub(crate) async fn turned_on(switch: &mut watch::Receiver<bool>) {
    let _ = switch.wait_for(|is_on| *is_on).await;
}
