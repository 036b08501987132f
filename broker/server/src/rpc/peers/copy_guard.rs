//! Keeps a node that runs a copy of a data directory away from the original's cluster (ADR 108).
//!
//! The copy has the original's IDs and knows its peers' addresses, so they would take it for that
//! node after a restart. What gives it away is that the original is still running.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use highwater_proto::internal::NodeImage;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use super::dial::Dialer;
use super::probe::ProbeError;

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
pub(crate) struct CopyGuard {
    /// Tells this broker from any other with the same data directory and address.
    pub(super) instance: u64,
    /// The ID of the data directory, once it is open.
    incarnation: watch::Sender<Option<String>>,
    /// Final, so that a restart of the original does not let the copy in.
    verdicts: Mutex<HashMap<String, Verdict>>,
}

impl CopyGuard {
    pub(crate) fn new() -> Self {
        let incarnation = watch::Sender::new(None);
        Self { instance: crate::env::random_seed(), incarnation, verdicts: Mutex::default() }
    }

    /// Connections wait until this is called.
    pub(crate) fn set_incarnation(&self, incarnation: String) {
        self.incarnation.send_replace(Some(incarnation));
    }

    /// Fails if the node at `address` takes another running process for this node. `dialer` must
    /// not be guarded.
    pub(super) async fn check(&self, dialer: &Dialer, address: &str) -> io::Result<()> {
        if !self.verdicts.lock().contains_key(address) {
            self.examine(dialer, address).await?;
        }
        match self.verdicts.lock().get(address) {
            Some(Verdict::PeerOfOriginal(original)) => Err(io::Error::other(explain(original))),
            Some(Verdict::Peer) | None => Ok(()),
        }
    }

    async fn examine(&self, dialer: &Dialer, address: &str) -> io::Result<()> {
        let mut changes = self.incarnation.subscribe();
        let opened = changes.wait_for(Option::is_some).await.map(|it| it.clone());
        let incarnation = opened.ok().flatten().expect("the guard holds the sender");
        let peer = match dialer.probe(address, None).await {
            Ok((_, report)) => report,
            Err(error @ ProbeError::Silent) => return Err(io::Error::other(error)),
            // The caller's request fails likewise, and reports the cause.
            Err(_) => return Ok(()),
        };
        // A peer that does not know this directory rejects it anyway.
        let Some(own) = peer.members.iter().find(|node| node.incarnation == incarnation) else {
            return Ok(());
        };
        let mut verdict = Verdict::Peer;
        if let Some(members) = self.members_of_original(dialer, own).await {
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
                verdicts.entry(node.internal_address).or_insert_with(|| foreign.clone());
            }
        }
        self.verdicts.lock().entry(address.to_owned()).or_insert(verdict);
        Ok(())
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
