//! Stops a node: gracefully, after it has transferred its leaderships, or at once.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};

use super::node::Node;
use crate::env::spawn_thread;

/// Interval between checks that leadership has been transferred during shutdown.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The transfer of a partition with queues first waits for their locks to be stored.
const CONCURRENT_TRANSFERS_MAX: usize = 64;

impl Node {
    /// Stops gracefully: reports not ready, transfers leadership, drains appends, syncs, and stops
    /// the threads.
    pub async fn stop(&self) {
        self.stop_after(Box::pin(std::future::ready(()))).await;
    }

    /// Transfers the leaderships of a node that has announced its stop, while it still serves
    /// everything. Gives up after half of `shutdown_ms_max`; [`Node::stop`] then continues.
    pub async fn transfer_leaderships_early(&self) {
        debug_assert!(self.is_stop_announced(), "other nodes would transfer them back");
        let timeout = Duration::from_millis(self.inner.config.shutdown_ms_max / 2);
        if !self.is_stopping() {
            _ = tokio::time::timeout(timeout, self.hand_over_leaderships()).await;
        }
    }

    /// Like [`Node::stop`], but keeps forwarding requests after it has transferred its
    /// leaderships, until `drained` completes. `shutdown_ms_max` limits both together.
    pub async fn stop_after(&self, drained: BoxFuture<'_, ()>) {
        self.announce_stop();
        if self.inner.stopping.send_replace(true) {
            return;
        }
        let hand_over = async {
            self.hand_over_leaderships().await;
            drained.await;
            // The node may have won an election meanwhile.
            self.hand_over_leaderships().await;
        };
        let shutdown_timeout = Duration::from_millis(self.inner.config.shutdown_ms_max);
        if tokio::time::timeout(shutdown_timeout, hand_over).await.is_err() {
            tracing::warn!(
                "stopping before all leaderships were transferred and all requests had finished \
                 (node.shutdown_ms_max); the other nodes may hold elections"
            );
        }
        self.inner.cancel.cancel();
        self.inner.deps.streams.close();
        let engine = self.engine().clone();
        if self.inner.deps.tasks.run_blocking(move || engine.stop()).await.is_err() {
            tracing::error!("the engine did not stop cleanly");
        }
        self.inner.membership.unlock();
    }

    /// Stops the node's threads and unlocks its directory without transferring leadership. Blocks.
    pub fn abandon(&self) {
        self.inner.cancel.cancel();
        self.inner.deps.streams.close();
        self.engine().stop();
        self.inner.membership.unlock();
    }

    /// Like [`Node::abandon`], but does not wait. Does nothing if the node has stopped, or after a
    /// fatal fault, because stopping the threads writes to the disk.
    pub fn abandon_in_background(&self) {
        if self.inner.cancel.is_cancelled() || self.inner.fault.borrow().is_some() {
            return;
        }
        let node = self.clone();
        if let Err(error) = spawn_thread("abandon", move || node.abandon()) {
            tracing::error!(%error, "cannot stop the threads of a dropped broker");
        }
    }

    /// Transfers leadership of every group that has a replica on another node.
    async fn hand_over_leaderships(&self) {
        while self.shared_view().nodes.len() > 1 {
            let replicas = self.engine().all().into_iter().map(|(_, replica)| replica);
            let led: Vec<_> =
                replicas.filter(|replica| replica.is_leader() && replica.has_peers()).collect();
            if led.is_empty() {
                return;
            }
            // An error means that no follower can take over yet. Retry until the deadline.
            let transfers = stream::iter(led)
                .for_each_concurrent(CONCURRENT_TRANSFERS_MAX, |replica| async move {
                    _ = replica.transfer_leadership(0).await
                });
            transfers.boxed().await;
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
    }
}
