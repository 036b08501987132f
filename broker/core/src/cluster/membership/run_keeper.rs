//! Stores a node's runs, and gives up its replicas if its directory has gone back (ADR 129).

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_storage::{Runs, StorageError};
use highwater_wire::feature_level;

use super::runs::directory_id;
use crate::cluster::node::Node;
use crate::env::random_seed;

/// A restored directory goes unnoticed if it lacks only about two of these intervals.
const STORE_INTERVAL: Duration = Duration::from_millis(250);

/// The only writer of a node's runs.
pub(crate) struct RunKeeper<'a> {
    node: &'a Node,
    stored: Runs,
    /// The engine's number of syncs when the runs were last stored.
    syncs: u64,
    has_given_up_replicas: bool,
}

impl<'a> RunKeeper<'a> {
    pub(crate) fn new(node: &'a Node) -> Self {
        Self { node, stored: Runs::default(), syncs: 0, has_given_up_replicas: false }
    }

    /// Runs until the node stops.
    pub(crate) async fn run(&mut self) {
        let (node, runs) = (self.node, &self.node.inner.runs);
        let mut members_at = 0;
        loop {
            self.resolve().await;
            let metadata = node.metadata();
            if node.is_caught_up() && members_at != metadata.applied_index {
                members_at = metadata.applied_index;
                let nodes = node.inner.addresses.nodes(&metadata);
                let members: BTreeSet<u64> =
                    nodes.values().map(|it| directory_id(&it.incarnation)).collect();
                runs.retain_peers(|directory| members.contains(&directory));
            }
            // No peer can remember a single node.
            if node.shared_view().nodes.len() > 1 {
                self.store().await;
            }
            _ = tokio::time::timeout(STORE_INTERVAL, runs.changed.notified()).await;
        }
    }

    async fn store(&mut self) {
        let (runs, syncs) = (&self.node.inner.runs, self.node.engine().syncs_begun());
        let next = runs.next(syncs != self.syncs);
        if next == self.stored {
            return;
        }
        match self.write(next.clone()).await {
            Ok(()) => {
                runs.set_stored(&next);
                (self.stored, self.syncs) = (next, syncs);
            }
            Err(error) => tracing::debug!(%error, "cannot store this node's progress; will retry"),
        }
    }

    async fn write(&self, mut runs: Runs) -> Result<(), StorageError> {
        if self.node.feature_level() < feature_level::PEER_RUNS {
            runs.peers.values_mut().for_each(|runs| _ = runs.drain(..runs.len() - 1));
        }
        self.node.engine().store_runs(runs).await
    }

    /// Returns once the node may take part in Raft, as far as peers have contradicted its directory.
    pub(crate) async fn resolve(&mut self) {
        while self.node.inner.runs.has_gone_back() {
            // A second time, another copy is running. The two must not displace each other for ever.
            if self.has_given_up_replicas {
                self.exit().await;
                return std::future::pending().await;
            }
            match self.give_up_replicas().await {
                Ok(()) => self.has_given_up_replicas = true,
                Err(error) => {
                    tracing::error!(%error, "cannot mark the replicas as incomplete; will retry");
                    tokio::time::sleep(STORE_INTERVAL).await;
                }
            }
        }
    }

    /// Marks every replica as incomplete, and begins a new run. Its registration then replaces them,
    /// along with those that the directory has never had.
    async fn give_up_replicas(&mut self) -> Result<(), StorageError> {
        tracing::error!(
            "this node's data directory is an old copy: other nodes knew it at a later point. Its \
             replicas may lack acknowledged events, so they are rebuilt from the others; see \
             'broker-cli cluster health'"
        );
        let (node, inner) = (self.node, &self.node.inner);
        inner.membership.set_registered(false);
        let engine = node.engine().clone();
        let groups = node.run_blocking(move || engine.groups_on_disk()).await?;
        inner.replicas.mark_incomplete(&groups).await?;

        let next = inner.runs.next_after_going_back(random_seed());
        let (shared, boot_counter) = (node.clone(), next.floor + 1);
        self.write(next.clone()).await?;
        // A start takes the counter from the runs, if this fails.
        if let Err(error) =
            node.run_blocking(move || shared.inner.membership.set_boot_counter(boot_counter)).await
        {
            tracing::warn!(%error, "cannot store the new boot counter");
        }
        inner.runs.set_stored(&next);
        inner.membership.set_registered(false);
        self.stored = next;
        Ok(())
    }

    /// Fails the node, and resets its boot counter on disk. Rejected starts increment the counter
    /// too, so a copy that a supervisor keeps restarting would otherwise overtake the current one.
    async fn exit(&self) {
        let node = self.node.clone();
        let reset = self.node.run_blocking(move || node.inner.membership.set_boot_counter(0));
        if let Err(error) = reset.await {
            tracing::warn!(%error, "cannot reset the boot counter of this old copy");
        }
        self.node.fail_data_dir_mismatch(&format!(
            "the data directory of node {} is an old copy: the node has since run on another copy. \
             Start only that copy; if it is lost, move this one away and run 'broker-cli cluster \
             add-node {0}'. Do not delete this one: it may have events that the other lacks",
            self.node.id()
        ));
    }
}
