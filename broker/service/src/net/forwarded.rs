//! The state of a connection on which another node forwards the calls of one of its clients.

use std::sync::Arc;

use parking_lot::Mutex;

use super::connection_limiter::Eviction;
use super::incoming::{Connection, ConnectionLimits, Socket};

/// A connection to the internal port, which becomes a client's with its first forwarded call.
#[derive(Debug)]
pub struct ForwardedConnection {
    limits: Arc<ConnectionLimits>,
    entry: Eviction,
    client: Mutex<Option<Connection>>,
}

impl ForwardedConnection {
    pub fn new(socket: &Socket, limits: Arc<ConnectionLimits>) -> Self {
        Self { limits, entry: socket.eviction(), client: Mutex::default() }
    }

    /// Returns the state that a direct connection from `host` would have. From then on the
    /// connection counts towards `limits.connections`, and leaves the nodes' share to them. The
    /// error is human-readable.
    pub fn as_client(&self, host: &str) -> Result<Connection, String> {
        let mut client = self.client.lock();
        if let Some(connection) = &*client {
            return Ok(connection.clone());
        }
        self.entry.count_as_client().map_err(|limit| limit.to_string())?;
        // No secret is sent on it, so it need not count as private.
        Ok(client.insert(Connection::for_client(host, false, &self.limits)).clone())
    }
}
