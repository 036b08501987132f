//! Keeps the latest status of each node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use highwater_wire::internal::NodeStatus;
use parking_lot::Mutex;

use crate::cluster::NodeId;

#[derive(Default)]
pub(crate) struct StatusBoard {
    /// The fields of this node's status that take a system call.
    pub(super) measured: Mutex<NodeStatus>,
    pub(super) is_disk_stalled: AtomicBool,
    pub(super) received: Mutex<BTreeMap<NodeId, Arc<NodeStatus>>>,
    /// The last monotonic time at which a node had been silent for long enough to be replaced.
    pub(super) overdue_at: Mutex<BTreeMap<NodeId, Duration>>,
}

impl StatusBoard {
    pub(crate) fn record(&self, node: NodeId, status: NodeStatus) {
        self.received.lock().insert(node, Arc::new(status));
    }
}
