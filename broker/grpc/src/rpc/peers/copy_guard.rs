//! Keeps a node that runs a copy of a data directory away from the original's cluster (ADR 108).
//!
//! The copy has the original's IDs and knows its peers' addresses, so they would take it for that
//! node after a restart. What gives it away is that the original is still running.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use highwater_wire::internal::NodeImage;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use super::dial::Dialer;
use super::probe::ProbeError;
use super::routes::Route;
use crate::cluster::NodeId;

/// How long the address of a possible original may take to accept a connection. After a move it is
/// usually dead, and this delays the first connection to each peer.
const ACCEPT_TIMEOUT: Duration = Duration::from_millis(500);

/// What is known of the node at an address.
#[derive(Clone, Debug)]
enum Verdict {
    Peer,
    /// It is in the cluster of the original, which runs at this address.
    PeerOfOriginal(String),
}

/// Decides once for each address whether this broker may connect to it.
pub struct CopyGuard {
    /// Tells this broker from any other with the same data directory and address.
    pub(super) instance: u64,
    /// The ID of the data directory, once it is open.
    incarnation: watch::Sender<Option<String>>,
    /// By address and relay, because a relay may know another address for the same node ID. Final,
    /// so that a restart of the original does not let the copy in.
    verdicts: Mutex<HashMap<(String, Option<NodeId>), Verdict>>,
}

impl Default for CopyGuard {
    fn default() -> Self {
        let incarnation = watch::Sender::new(None);
        Self { instance: crate::env::random_seed(), incarnation, verdicts: Mutex::default() }
    }
}

impl CopyGuard {
    /// Connections wait until this is called.
    pub fn set_incarnation(&self, incarnation: String) {
        self.incarnation.send_replace(Some(incarnation));
    }

    /// Fails if the node at `address` takes another running process for this node. `dialer` must
    /// not be guarded, and must keep to the route of the connection, which goes through `relay`.
    pub(super) async fn check(
        &self,
        dialer: &Dialer,
        address: &str,
        relay: Option<NodeId>,
    ) -> io::Result<()> {
        let key = (address.to_owned(), relay);
        if !self.verdicts.lock().contains_key(&key)
            && let Some(verdict) = self.examine(dialer, address).await?
        {
            self.verdicts.lock().entry(key.clone()).or_insert(verdict);
        }
        let verdicts = self.verdicts.lock();
        for key in [key, (address.to_owned(), None)] {
            if let Some(Verdict::PeerOfOriginal(original)) = verdicts.get(&key) {
                return Err(io::Error::other(explain(original)));
            }
        }
        Ok(())
    }

    async fn examine(&self, dialer: &Dialer, address: &str) -> io::Result<Option<Verdict>> {
        let mut changes = self.incarnation.subscribe();
        let opened = changes.wait_for(Option::is_some).await.map(|it| it.clone());
        let incarnation = opened.ok().flatten().expect("the guard holds the sender");
        let peer = match dialer.probe(address, None).await {
            Ok((_, report)) => report,
            Err(error @ ProbeError::Silent) => return Err(io::Error::other(error)),
            // The caller's request fails likewise, and reports the cause.
            Err(_) => return Ok(None),
        };
        // A peer that does not know this directory rejects it anyway.
        let Some(own) = peer.members.iter().find(|node| node.incarnation == incarnation) else {
            return Ok(None);
        };
        let mut verdict = Verdict::Peer;
        if let Some(members) =
            self.members_of_original(&dialer.with_route(Route::direct()), own).await
        {
            let foreign = Verdict::PeerOfOriginal(own.internal_address.clone());
            // Another copy has the same record of this node, but is not where the original has it.
            let is_peer = |node: &NodeImage| {
                node.incarnation == peer.member.incarnation
                    && node.internal_address == peer.member.internal_address
            };
            if members.iter().any(is_peer) {
                verdict = foreign.clone();
            }
            let mut verdicts = self.verdicts.lock();
            if verdicts.values().all(|known| matches!(known, Verdict::Peer)) {
                tracing::warn!("{}", explain(&own.internal_address));
            }
            for node in members {
                verdicts.entry((node.internal_address, None)).or_insert_with(|| foreign.clone());
            }
        }
        Ok(Some(verdict))
    }

    /// Returns the members that another broker with this data directory reports, if one runs at the
    /// address in `own`.
    async fn members_of_original(
        &self,
        dialer: &Dialer,
        own: &NodeImage,
    ) -> Option<Vec<NodeImage>> {
        let address = &own.internal_address;
        timeout(ACCEPT_TIMEOUT, dialer.open_socket(address)).await.ok()?.ok()?;
        let (_, report) = dialer.probe(address, None).await.ok()?;
        let is_original =
            report.member.incarnation == own.incarnation && report.instance != Some(self.instance);
        is_original.then_some(report.members)
    }
}

fn explain(original: &str) -> String {
    format!(
        "this data directory is a copy of the node that is running at {original}, so it stays out \
         of that node's cluster; to run a copy of the cluster, list only the copies in --seeds; to \
         move the node, stop the original and restart this one"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Tasks;

    #[tokio::test]
    async fn relay_opens_no_way_to_a_peer_of_the_original() {
        let dialer = Dialer::new(None, Tasks::new(tokio::runtime::Handle::current()));
        let guard = CopyGuard::default();
        guard.verdicts.lock().extend([
            (("peer".to_owned(), None), Verdict::PeerOfOriginal("original".to_owned())),
            (("peer".to_owned(), Some(3)), Verdict::Peer),
        ]);
        for relay in [None, Some(3)] {
            let why = guard.check(&dialer, "peer", relay).await.unwrap_err().to_string();
            assert!(why.contains("is a copy of the node that is running at original"), "{why}");
        }
    }
}
