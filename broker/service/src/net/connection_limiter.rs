//! Decides which connections a node admits, so that they stay within `limits.connections` and never
//! take the file descriptors that storage needs. [`FileShares`] divides those.

use std::collections::BTreeMap;
use std::fmt;
use std::os::fd::RawFd;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::env::Clock;
use crate::findings::{Kind, Step, THIS_NODE};
use crate::log_throttle::LogThrottle;
use crate::metrics::Metrics;
use crate::open_files::{self, FileDemand, FileShares};

/// The purpose of a connection, which selects its share of the descriptors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionKind {
    Client,
    Peer,
    Admin,
    Probe,
    /// An outgoing connection that forwards a client's calls to another node.
    Upstream,
    /// An outgoing connection to a mirror's source.
    Mirror,
}

impl ConnectionKind {
    /// The kinds that have descriptors of their own.
    const RESERVED: [Self; 3] = [Self::Peer, Self::Admin, Self::Probe];

    /// Whether `limits.connections` applies. It does so to each of these kinds separately.
    fn is_for_client(self) -> bool {
        matches!(self, Self::Client | Self::Upstream)
    }

    fn is_incoming(self) -> bool {
        !matches!(self, Self::Upstream | Self::Mirror)
    }

    fn reserved(self, shares: &FileShares) -> u64 {
        match self {
            Self::Client | Self::Upstream | Self::Mirror => 0,
            Self::Peer => shares.peers,
            Self::Admin | Self::Probe => shares.operators,
        }
    }
}

/// The limit that a rejected connection would have exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    Configured,
    OpenFiles { files_max: u64 },
}

impl fmt::Display for Limit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the broker has as many connections as ")?;
        match self {
            Self::Configured => formatter.write_str("limits.connections allows: raise it"),
            Self::OpenFiles { files_max } => write!(
                formatter,
                "its limit of {files_max} open files allows: raise it (ulimit -Hn, LimitNOFILE=)"
            ),
        }
    }
}

/// The number of open connections of each kind.
#[derive(Debug, Default)]
struct Counts([u64; ConnectionKind::Mirror as usize + 1]);

impl Counts {
    fn of(&self, kind: ConnectionKind) -> u64 {
        self.0[kind as usize]
    }

    /// The connections that have outgrown their reserved shares, and so use that of the clients.
    fn borrowed(&self, shares: &FileShares) -> u64 {
        let excess = |kind: ConnectionKind| self.of(kind).saturating_sub(kind.reserved(shares));
        ConnectionKind::RESERVED.into_iter().map(excess).sum()
    }

    fn in_client_share(&self, shares: &FileShares) -> u64 {
        let outgoing = self.of(ConnectionKind::Upstream) + self.of(ConnectionKind::Mirror);
        self.of(ConnectionKind::Client) + outgoing + self.borrowed(shares)
    }

    /// Whether another connection fits. `descriptors_above` is the number of descriptors between its
    /// own and the limit.
    fn has_room(&self, kind: ConnectionKind, shares: &FileShares, descriptors_above: u64) -> bool {
        if self.of(kind) < kind.reserved(shares) {
            return true;
        }
        // A flood on another listener must leave room for clients.
        let may_use_share = kind.is_for_client() || self.borrowed(shares) < shares.clients / 2;
        // The kernel assigns the lowest free descriptor, so a high one reveals files that are not
        // counted here: those of other brokers in the process, or of the program that embeds them.
        let leaves_working_files = descriptors_above >= shares.working;
        may_use_share && leaves_working_files && self.in_client_share(shares) < shares.clients
    }

    /// Whether connections must be closed because storage has grown. It may first take half of the
    /// working files, so that a small topic costs no client its connection.
    fn is_overdrawn(&self, shares: &FileShares) -> bool {
        self.in_client_share(shares) > shares.clients + shares.working / 2
    }
}

type Closer = Box<dyn FnOnce() + Send>;

struct Entry {
    kind: ConnectionKind,
    close: Option<Closer>,
}

/// Invariant: `counts` counts the entries of `open`.
#[derive(Default)]
struct State {
    /// `None` while the node recovers.
    demand: Option<FileDemand>,
    counts: Counts,
    /// By ID, and so from the oldest to the newest.
    open: BTreeMap<u64, Entry>,
    next_id: u64,
}

impl State {
    fn shares(&self, files_max: u64) -> FileShares {
        let shares = FileShares::new(files_max, self.demand.unwrap_or_default());
        match self.demand {
            Some(_) => shares,
            // The replicas may need any number of descriptors.
            None => FileShares { clients: 0, ..shares },
        }
    }

    fn insert(&mut self, kind: ConnectionKind) -> u64 {
        self.next_id += 1;
        self.counts.0[kind as usize] += 1;
        self.open.insert(self.next_id, Entry { kind, close: None });
        self.next_id
    }

    fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.open.remove(&id)?;
        self.counts.0[entry.kind as usize] -= 1;
        debug_assert_eq!(self.counts.0.iter().sum::<u64>(), self.open.len() as u64);
        Some(entry)
    }

    /// Removes the newest incoming connections in the clients' share until it is not overdrawn.
    fn remove_excess(&mut self, shares: &FileShares) -> Vec<Entry> {
        let mut removed = Vec::new();
        let mut below = u64::MAX;
        while self.counts.is_overdrawn(shares)
            && let Some((&id, &Entry { kind, .. })) = self.open.range(..below).next_back()
        {
            below = id;
            if kind.is_incoming() && self.counts.of(kind) > kind.reserved(shares) {
                removed.extend(self.remove(id));
            }
        }
        removed
    }
}

/// Counts the connections of all listeners of a node.
pub struct ConnectionLimiter {
    /// The value of `limits.connections`.
    clients_max: u64,
    metrics: Arc<Metrics>,
    log: LogThrottle,
    state: Mutex<State>,
}

impl fmt::Debug for ConnectionLimiter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ConnectionLimiter").finish_non_exhaustive()
    }
}

impl ConnectionLimiter {
    /// Creates a limiter that admits no clients until [`Self::follow`] is called.
    pub fn new(clients_max: u64, metrics: Arc<Metrics>, clock: Arc<dyn Clock>) -> Self {
        Self { clients_max, metrics, log: LogThrottle::new(clock), state: Mutex::default() }
    }

    /// Applies the node's current need for descriptors. The returned future applies its changes.
    pub fn follow(
        self: Arc<Self>,
        mut demand: watch::Receiver<FileDemand>,
    ) -> impl Future<Output = ()> {
        let current = *demand.borrow_and_update();
        self.set_demand(current);
        async move {
            while demand.changed().await.is_ok() {
                let current = *demand.borrow_and_update();
                self.set_demand(current);
            }
        }
    }

    fn set_demand(&self, demand: FileDemand) {
        let files_max = open_files::limit();
        let previous = self.state.lock().demand.replace(demand);
        let clients_max = |demand| FileShares::new(files_max, demand).clients;
        let was_enough = previous.is_none_or(|previous| clients_max(previous) >= self.clients_max);
        if was_enough && clients_max(demand) < self.clients_max {
            tracing::warn!(
                "the limit of {files_max} open files leaves room for {} client connections, but limits.connections is {}: raise the limit to {} (ulimit -Hn, LimitNOFILE=), or lower limits.connections",
                clients_max(demand),
                self.clients_max,
                demand.files_needed(self.clients_max),
            );
        }
        self.close_excess(files_max);
    }

    fn close_excess(&self, files_max: u64) {
        let removed = {
            let mut state = self.state.lock();
            let shares = state.shares(files_max);
            state.remove_excess(&shares)
        };
        for entry in removed {
            self.report(Limit::OpenFiles { files_max });
            if let Some(close) = entry.close {
                close();
            }
        }
    }

    /// Records why a client could not connect. It is a finding while that keeps happening.
    pub(super) fn record_failure(&self, cause: String) {
        let finding = Kind::ConnectionsRejected.of_cluster(cause);
        self.metrics.findings().record_failure(finding.remedy([Step::Reconfigure(THIS_NODE)]));
    }

    fn report(&self, limit: Limit) {
        self.metrics.connection_refused();
        self.record_failure(format!("it rejects connections: {limit}"));
        self.log.log(|refused| {
            tracing::warn!(
                refused,
                "rejecting connections: {limit}, or find the client that opens so many"
            );
        });
    }

    /// Counts a connection that was accepted as `descriptor`, or reports its rejection.
    pub(super) fn admit(
        self: &Arc<Self>,
        kind: ConnectionKind,
        descriptor: RawFd,
    ) -> Result<ConnectionPermit, Limit> {
        let files_max = open_files::limit();
        let descriptors_above = files_max.saturating_sub(u64::from(descriptor.unsigned_abs()) + 1);
        let mut state = self.state.lock();
        let limit = if kind.is_for_client() && state.counts.of(kind) >= self.clients_max {
            Limit::Configured
        } else if !state.counts.has_room(kind, &state.shares(files_max), descriptors_above) {
            Limit::OpenFiles { files_max }
        } else {
            return Ok(self.permit(state.insert(kind)));
        };
        drop(state);
        self.report(limit);
        Err(limit)
    }

    /// Counts a connection that will forward a client's calls. The error is human-readable.
    pub fn admit_upstream(self: &Arc<Self>) -> Result<ConnectionPermit, String> {
        // It has no descriptor yet.
        self.admit(ConnectionKind::Upstream, 0).map_err(|limit| limit.to_string())
    }

    /// Counts a connection to a mirror's source. It displaces a client if necessary.
    pub fn admit_mirror(self: &Arc<Self>) -> ConnectionPermit {
        let id = self.state.lock().insert(ConnectionKind::Mirror);
        self.close_excess(open_files::limit());
        self.permit(id)
    }

    fn permit(self: &Arc<Self>, id: u64) -> ConnectionPermit {
        ConnectionPermit(Eviction { limiter: Arc::clone(self), id })
    }
}

/// Counts a connection until it is dropped.
#[derive(Debug)]
pub struct ConnectionPermit(Eviction);

impl ConnectionPermit {
    pub(super) fn eviction(&self) -> Eviction {
        self.0.clone()
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let entry = self.0.limiter.state.lock().remove(self.0.id);
        // Outside the lock, because it may hold the last reference to a task.
        drop(entry);
    }
}

/// Lets the limiter close a connection whose descriptor storage needs.
#[derive(Clone, Debug)]
pub(super) struct Eviction {
    limiter: Arc<ConnectionLimiter>,
    id: u64,
}

impl Eviction {
    /// Moves the connection to the clients' share, or reports that it does not fit there.
    pub(super) fn count_as_client(&self) -> Result<(), Limit> {
        // A second entry holds the room until this one has moved.
        let _room = self.limiter.admit(ConnectionKind::Client, 0)?;
        let mut state = self.limiter.state.lock();
        let State { open, counts, .. } = &mut *state;
        if let Some(entry) = open.get_mut(&self.id) {
            counts.0[entry.kind as usize] -= 1;
            entry.kind = ConnectionKind::Client;
            counts.0[entry.kind as usize] += 1;
        }
        // Dropping the second entry takes the lock.
        drop(state);
        Ok(())
    }

    /// Sets the function that closes the connection. Calls it now if that is already due.
    pub(super) fn close_with(&self, close: impl FnOnce() + Send + 'static) {
        let mut state = self.limiter.state.lock();
        match state.open.get_mut(&self.id) {
            Some(entry) => entry.close = Some(Box::new(close)),
            None => {
                drop(state);
                close();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ConnectionKind::{Admin, Client, Mirror, Peer, Probe};
    use super::*;

    const SHARES: FileShares =
        FileShares { sealed_segments: 10, working: 20, peers: 6, operators: 4, clients: 40 };

    /// Opens connections until one is rejected, and returns their number.
    fn flood(state: &mut State, kind: ConnectionKind) -> u64 {
        let before = state.counts.of(kind);
        while state.counts.has_room(kind, &SHARES, u64::MAX) {
            state.insert(kind);
        }
        state.counts.of(kind) - before
    }

    #[test]
    fn flood_of_clients_leaves_the_reserved_shares() {
        let mut state = State::default();
        state.insert(Mirror);
        let admitted = [Client, Peer, Admin, Probe].map(|kind| flood(&mut state, kind));
        assert_eq!(admitted, [39, 6, 4, 4]);
    }

    #[test]
    fn floods_on_other_listeners_leave_half_of_the_client_share() {
        let mut state = State::default();
        let admitted = [Probe, Peer, Admin, Client].map(|kind| flood(&mut state, kind));
        assert_eq!(admitted, [4 + 20, 6, 4, 20]);
    }

    #[test]
    fn highest_descriptors_are_left_to_storage_and_the_reserved_shares() {
        let counts = Counts::default();
        assert!(counts.has_room(Client, &SHARES, 20) && !counts.has_room(Client, &SHARES, 19));
        assert!(counts.has_room(Peer, &SHARES, 0));
    }

    #[test]
    fn forwarding_is_limited_on_both_nodes_and_frees_the_share_of_peers() {
        let clock = Arc::new(crate::env::SystemClock::new());
        let limiter = Arc::new(ConnectionLimiter::new(1, Arc::new(Metrics::new()), clock));
        limiter.set_demand(FileDemand::default());
        let _upstream = limiter.admit_upstream().unwrap();
        assert!(limiter.admit_upstream().is_err());

        let [first, second] = [(); 2].map(|()| limiter.admit(Peer, 0).unwrap());
        first.eviction().count_as_client().unwrap();
        assert_eq!([Client, Peer].map(|kind| limiter.state.lock().counts.of(kind)), [1, 1]);
        assert_eq!(second.eviction().count_as_client(), Err(Limit::Configured));
        drop(first);
        second.eviction().count_as_client().unwrap();
    }

    #[test]
    fn growing_storage_displaces_the_newest_clients() {
        let mut state = State::default();
        for kind in [Client, Peer, Admin] {
            flood(&mut state, kind);
        }
        state.insert(Mirror);
        assert!(state.remove_excess(&FileShares { clients: 31, ..SHARES }).is_empty());
        assert_eq!(state.remove_excess(&FileShares { clients: 8, ..SHARES }).len(), 23);
        assert_eq!([Client, Peer, Admin, Mirror].map(|kind| state.counts.of(kind)), [17, 6, 4, 1]);
        assert!((1..=17).all(|id| state.open.contains_key(&id)));
    }
}
