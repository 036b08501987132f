//! Another cluster's claim on this node's address and ID. See [`super::claims`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::cluster::NodeId;

#[derive(Debug, Default)]
pub(in crate::cluster) struct Claim {
    /// Whether `held` is set. Every request reads it.
    is_held: AtomicBool,
    /// The claiming cluster, the claimed ID, and when its claim ends.
    held: Mutex<Option<(String, NodeId, Duration)>>,
}

impl Claim {
    /// Returns why this node does not serve clients, and the way out, if it is claimed.
    #[inline]
    pub(in crate::cluster) fn reason(&self) -> Option<String> {
        if !self.is_held.load(Ordering::Relaxed) {
            return None;
        }
        self.held.lock().as_ref().map(|(cluster, node, _)| {
            format!(
                "this node has bootstrapped a new cluster, but cluster {cluster} has a member with \
                 its address and ID. To read the events that it has accepted, start it with another \
                 --internal-listen. To rejoin, start it with an empty data directory, --seeds and \
                 --node-id {node}, and run 'broker-cli cluster add-node {node}' on the other cluster"
            )
        })
    }

    pub(super) fn hold(&self, cluster_id: &str, node: NodeId, until: Duration) {
        let mut held = self.held.lock();
        self.is_held.store(true, Ordering::Relaxed);
        if held.replace((cluster_id.to_owned(), node, until)).is_none() {
            drop(held);
            tracing::error!("not serving clients: {}", self.reason().unwrap_or_default());
        }
    }

    pub(super) fn expire(&self, now: Duration) {
        let mut held = self.held.lock();
        if held.take_if(|(.., until)| *until <= now).is_some() {
            self.is_held.store(false, Ordering::Relaxed);
            tracing::info!("no other cluster claims this node any more");
        }
    }
}
