//! Keeps the node's need for file descriptors current, so that connections leave room for it.

use tokio::sync::watch;

use super::node::Node;
use crate::open_files::{self, FileDemand};

impl Node {
    /// Returns the node's need for descriptors. It rises before new replicas are opened.
    pub fn file_demand(&self) -> watch::Receiver<FileDemand> {
        self.inner.replicas.file_demand.subscribe()
    }

    /// Returns what the node would need with this many replicas.
    pub(super) fn file_demand_with(&self, replicas: usize) -> FileDemand {
        let peers = self.metadata().nodes.len().saturating_sub(1);
        FileDemand::new(replicas, peers, self.engine().ticks().len())
    }

    /// Divides the descriptors again, for a total of this many replicas.
    pub(super) fn reserve_files_for(&self, replicas: usize) {
        let demand = self.file_demand_with(replicas);
        self.engine().open_sealed().set_segments_max(open_files::sealed_segments_max(demand));
        let update = |current: &mut FileDemand| std::mem::replace(current, demand) != demand;
        self.inner.replicas.file_demand.send_if_modified(update);
    }
}
