//! Keeps the latest status of each node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use highwater_wire::internal::NodeStatus;
use parking_lot::Mutex;

use super::stability::Stability;
use crate::cluster::NodeId;
use crate::replica::SetAsideSizes;

#[derive(Default)]
pub(crate) struct StatusBoard {
    /// The fields of this node's status that take a system call, or many locks.
    pub(super) measured: Mutex<NodeStatus>,
    pub(super) is_disk_stalled: AtomicBool,
    pub(super) received: Mutex<BTreeMap<NodeId, Arc<NodeStatus>>>,
    pub(crate) stability: Mutex<Stability>,
    pub(crate) set_aside: Mutex<SetAsideSizes>,
    /// Whether this run has founded the cluster. Founders are equal, so none is on probation.
    pub(crate) has_founded: AtomicBool,
    pub(super) lacks_store: AtomicBool,
    pub(super) used_listeners: Mutex<BTreeSet<String>>,
}

impl StatusBoard {
    pub(crate) fn record(&self, node: NodeId, status: NodeStatus) {
        self.received.lock().insert(node, Arc::new(status));
    }
}
