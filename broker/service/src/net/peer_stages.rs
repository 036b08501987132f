//! Remembers how each other node uses TLS, as learned when connecting to it.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::cluster::NodeId;
use crate::config::TlsStage;

/// The last known stage of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerStage {
    pub stage: TlsStage,
    /// Whether the node is ready only while authorization is enforced.
    pub needs_authorization: bool,
    /// False if the node did not respond to the latest connection attempt.
    pub is_current: bool,
}

/// The stages of the nodes that have responded since this node started. A stage changes only with
/// a restart, which makes this node reconnect.
#[derive(Debug, Default)]
pub struct PeerStages {
    by_node: Mutex<BTreeMap<NodeId, PeerStage>>,
}

impl PeerStages {
    /// Records the result of a connection attempt; `None` if the node did not respond.
    pub fn record(&self, node: NodeId, stage: Option<TlsStage>, needs_authorization: bool) {
        let mut by_node = self.by_node.lock();
        if let Some(stage) = stage {
            by_node.insert(node, PeerStage { stage, needs_authorization, is_current: true });
        } else if let Some(known) = by_node.get_mut(&node) {
            known.is_current = false;
        }
    }

    /// Forgets the nodes that have left the cluster.
    pub fn retain(&self, is_peer: impl Fn(&NodeId) -> bool) {
        self.by_node.lock().retain(|node, _| is_peer(node));
    }

    pub(crate) fn snapshot(&self) -> BTreeMap<NodeId, PeerStage> {
        self.by_node.lock().clone()
    }
}
