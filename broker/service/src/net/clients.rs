//! Lists the clients that are connected to this node, for the console.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use highwater_wire::internal::ConnectedClient;
use parking_lot::Mutex;

/// What the connections of one client have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientIdentity {
    pub user: String,
    pub client_id: String,
    pub host: String,
    pub protocol: &'static str,
}

#[derive(Debug)]
struct Connections {
    count: u32,
    since_ms: i64,
}

/// The clients with an open connection. `limits.connections` bounds their number.
#[derive(Debug, Default)]
pub struct ConnectedClients(Mutex<BTreeMap<ClientIdentity, Connections>>);

/// A connection's entry in [`ConnectedClients`]. Dropping it removes the connection from the list.
#[derive(Debug, Default)]
pub struct ClientListing(OnceLock<(ClientIdentity, Arc<ConnectedClients>)>);

impl ConnectedClients {
    /// Returns the first `clients_max` clients, and the number of the others.
    pub fn list(&self, clients_max: usize) -> (Vec<ConnectedClient>, usize) {
        let clients = self.0.lock();
        let listed =
            clients.iter().take(clients_max).map(|(client, connections)| ConnectedClient {
                user: client.user.clone(),
                client_id: client.client_id.clone(),
                host: client.host.clone(),
                protocol: client.protocol.to_owned(),
                connections: connections.count,
                connected_at_ms: connections.since_ms,
            });
        (listed.collect(), clients.len().saturating_sub(clients_max))
    }
}

impl ClientListing {
    /// Lists the connection under the identity and at the time that `identify` returns. Only the
    /// first call has an effect, and later ones take no lock.
    pub(crate) fn enter(
        &self,
        clients: &Arc<ConnectedClients>,
        identify: impl FnOnce() -> (ClientIdentity, i64),
    ) {
        self.0.get_or_init(|| {
            let (identity, since_ms) = identify();
            let first = Connections { count: 0, since_ms };
            clients.0.lock().entry(identity.clone()).or_insert(first).count += 1;
            (identity, Arc::clone(clients))
        });
    }
}

impl Drop for ClientListing {
    fn drop(&mut self) {
        let Some((identity, clients)) = self.0.get() else { return };
        let mut clients = clients.0.lock();
        if let Some(connections) = clients.get_mut(identity) {
            connections.count -= 1;
            if connections.count == 0 {
                clients.remove(identity);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_is_listed_until_its_last_connection_closes() {
        let clients = Arc::<ConnectedClients>::default();
        let connect = |client_id: &str, now_ms| {
            let (user, host, client_id) = ("ada".into(), "::1".into(), client_id.into());
            let listing = ClientListing::default();
            let identity = ClientIdentity { user, client_id, host, protocol: "Kafka" };
            listing.enter(&clients, || (identity, now_ms));
            listing
        };
        let (first, second, other) = (connect("a", 1), connect("a", 2), connect("b", 3));
        first.enter(&clients, || unreachable!("it is listed already"));
        let (listed, unlisted) = clients.list(1);
        assert_eq!((listed[0].connections, listed[0].connected_at_ms, unlisted), (2, 1, 1));
        drop((first, other));
        assert_eq!(clients.list(1).0[0].connections, 1);
        drop(second);
        assert_eq!(clients.list(1), (Vec::new(), 0));
    }
}
