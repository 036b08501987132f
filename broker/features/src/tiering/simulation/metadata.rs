//! A stand-in for a cluster's metadata group, which applies the real changes of its ownership.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, ready};
use highwater_remote::MemoryStore;
use parking_lot::Mutex;

use crate::cluster::{Ownership, OwnershipChange};
use crate::error::BrokerError;
use crate::tiering::ownership::keeper::{ClaimHost, Keeper, KeeperConfig};

/// One cluster's committed metadata. A clone is a copy of its data directories.
#[derive(Clone, Default)]
pub(in crate::tiering) struct MetadataLog {
    pub(in crate::tiering) ownership: Arc<Ownership>,
    pub(in crate::tiering) index: u64,
}

impl MetadataLog {
    pub(in crate::tiering) fn recover(&mut self) {
        self.index += 1 << 32;
        Arc::make_mut(&mut self.ownership).record_recovery(self.index);
    }
}

/// What the simulation decides for a node before each poll.
#[derive(Clone, Copy, Default)]
pub(in crate::tiering) struct Conditions {
    pub(in crate::tiering) now: Duration,
    pub(in crate::tiering) wall_ms: i64,
    /// Whether the metadata group has no leader.
    pub(in crate::tiering) is_unavailable: bool,
    /// Whether a change is committed, but reported as failed.
    pub(in crate::tiering) loses_responses: bool,
}

/// One process's access to the metadata.
pub(in crate::tiering) struct MetadataClient {
    log: Arc<Mutex<MetadataLog>>,
    /// This node's copy, which lags.
    view: Mutex<Arc<Ownership>>,
    pub(in crate::tiering) conditions: Mutex<Conditions>,
}

impl MetadataClient {
    pub(in crate::tiering) fn new(log: &Arc<Mutex<MetadataLog>>) -> Self {
        let view = Mutex::new(Arc::clone(&log.lock().ownership));
        Self { log: Arc::clone(log), view, conditions: Mutex::default() }
    }

    pub(in crate::tiering) fn catch_up(&self) {
        *self.view.lock() = Arc::clone(&self.log.lock().ownership);
    }

    fn request(&self, change: Option<OwnershipChange>) -> Result<(), BrokerError> {
        let conditions = *self.conditions.lock();
        if let Some(change) = change.filter(|_| !conditions.is_unavailable) {
            let mut log = self.log.lock();
            log.index += 1;
            let index = log.index;
            Arc::make_mut(&mut log.ownership).apply(change, index, conditions.wall_ms);
        }
        if conditions.is_unavailable || conditions.loses_responses {
            return Err(BrokerError::NotReady { why: "no metadata leader".into() });
        }
        self.catch_up();
        Ok(())
    }
}

impl ClaimHost for MetadataClient {
    fn now(&self) -> Duration {
        self.conditions.lock().now
    }

    fn ownership(&self) -> Arc<Ownership> {
        Arc::clone(&self.view.lock())
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), BrokerError>> {
        Box::pin(ready(self.request(None)))
    }

    fn change(&self, change: OwnershipChange) -> BoxFuture<'_, Result<(), BrokerError>> {
        Box::pin(ready(self.request(Some(change))))
    }
}

/// How often the simulated nodes look for challenges.
pub(in crate::tiering) const CHECK_INTERVAL: Duration = Duration::from_millis(300);

/// Returns the keeper of a process in the cluster "cluster".
pub(in crate::tiering) fn keeper(
    store: &MemoryStore,
    node_id: u64,
    start_index: u64,
    seed: u64,
) -> Keeper {
    Keeper::new(KeeperConfig {
        store: Arc::new(store.clone()),
        cluster_id: "cluster".to_owned(),
        node_id,
        start_index,
        check_interval: CHECK_INTERVAL,
        seed,
    })
}
