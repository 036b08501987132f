//! Tiered storage: moving partitions' old records to an object store, and deleting them there.
//! docs/adr/0093-uploads-and-sweeps.md explains the design.
//!
//! [`uploader`] holds the protocol for one partition, and [`driver`] runs it on the leader.
//! [`deleted_topics`] runs on the metadata leader, and [`scrub`] looks for lost objects. Reads are
//! in `replica/`. The invariants are:
//!
//! - TS1: Every record from the log start offset on is local or in the committed manifest.
//! - TS2: No object in an existing topic's committed manifest is deleted.
//! - TS3: Local and remote reads return the same bytes, at every visibility.
//! - TS4: No store failure moves a reader, a queue or the log start offset.
//! - TS5: Of a cluster and its copies, only the owner changes the store, or relies on it to delete
//!   local records.
//! - TS6: What an uploader did not write itself outlives its last manifest by `delete_after_ms`.
//! - TS7: A recovered partition has every uploaded record that was not deleted, at its offset.

mod deleted_topics;
mod directory;
mod driver;
mod generations;
mod local_log;
mod ownership;
mod policy;
mod probes;
mod recovery;
mod retention;
mod scrub;
#[cfg(test)]
mod simulation;
mod status;
mod uploader;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_remote::format::FormatError;
use highwater_remote::{ErrorKind, Store, StoreError};
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use self::deleted_topics::Findings;
use self::driver::Driver;
use self::ownership::Claims;
pub use self::ownership::NOT_OWNER;
use self::policy::Policy;
use self::probes::Agreement;
use self::scrub::ScrubSlots;
pub use self::status::{CHECK_TIMEOUT, SAME_STORE_STEP};
use self::uploader::Slots;
use crate::backoff::Backoff;
use crate::cluster::peer::PeerCalls;
use crate::cluster::{GroupId, Node, SharedView};
use crate::env::{Clock, Tasks};
use crate::error::BrokerError;
use crate::log_throttle::LogThrottle;
use crate::metrics::Metrics;

/// The least time between two searches for led partitions, since views can change in bursts.
const RECONCILE_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// The wait after consecutive failures.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));
const LIST_DELAY_MIN: Duration = Duration::from_millis(100);
/// The longest that an orphan waits for the listing that finds it.
const LIST_DELAY_MAX: Duration = Duration::from_secs(3_600);
/// The least time between a node's warnings, since an outage makes all partitions fail.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A node's store, and how it is used.
pub struct TieringOptions {
    pub store: Arc<dyn Store>,
    /// The store's normalized URL.
    pub url: String,
    pub timing: Timing,
    /// The time between two background scrubs of a partition; `None` disables them.
    pub scrub_interval: Option<Duration>,
    pub seed: u64,
}

/// The node's settings that apply to all tiered partitions.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The longest that a record waits for others to fill an object.
    pub upload_wait_max: Duration,
    /// How long objects outlive their topic's deletion, a recovery, or a later leader's manifest.
    pub delete_after_ms: u64,
    pub retention_check: Duration,
}

impl Timing {
    /// Returns the time between listings, which are slow and billed.
    fn list_delay(&self) -> Duration {
        Duration::from_millis(self.delete_after_ms).clamp(LIST_DELAY_MIN, LIST_DELAY_MAX)
    }
}

/// Why an upload or a cleanup failed. All of these are retried.
#[derive(Debug, thiserror::Error)]
enum TieringError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Broker(#[from] BrokerError),
    #[error("cannot use {0}: {1}")]
    Format(String, FormatError),
    /// An operator has to act.
    #[error("{0}")]
    Blocked(String),
    #[error("{}", NOT_OWNER)]
    NotOwner,
}

impl From<TieringError> for BrokerError {
    fn from(error: TieringError) -> Self {
        match error {
            TieringError::Broker(error) => error,
            other => Self::RemoteUnavailable { why: other.to_string() },
        }
    }
}

impl TieringError {
    /// Returns an error with the same message, for another task.
    fn duplicate(&self) -> Self {
        match self {
            Self::Store(error) => Self::Store(error.clone()),
            other => Self::Blocked(other.to_string()),
        }
    }

    /// Whether the store responded, but not with what was written. A manifest of a later version is
    /// intact, and replacing it would let the sweep delete its objects.
    fn is_data_loss(&self) -> bool {
        matches!(
            self,
            Self::Format(_, FormatError::Checksum | FormatError::Malformed(_))
                | Self::Store(StoreError { kind: ErrorKind::NotFound, .. })
        )
    }
}

/// Tiered storage on one node. Cheap to clone.
#[derive(Clone)]
pub struct Tiering {
    node: Node,
    /// `None` if the node has no store.
    shared: Option<Arc<Shared>>,
}

/// What a node's tasks share.
struct Shared {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    metrics: Arc<Metrics>,
    options: TieringOptions,
    random: Mutex<SmallRng>,
    slots: Arc<Slots>,
    scrub_slots: ScrubSlots,
    drivers: Mutex<BTreeMap<GroupId, Driver>>,
    /// Held while the URL is being recorded, so that only one driver proposes it.
    recording_url: tokio::sync::Mutex<()>,
    claims: Claims,
    agreement: tokio::sync::Mutex<Agreement>,
    warnings: LogThrottle,
    findings: Mutex<Findings>,
}

impl Tiering {
    /// Starts the background tasks, if the node has a store.
    pub fn start(
        node: Node,
        calls: Arc<dyn PeerCalls>,
        clock: Arc<dyn Clock>,
        tasks: Tasks,
        metrics: Arc<Metrics>,
        options: Option<TieringOptions>,
    ) -> Self {
        let Some(options) = options else { return Self { node, shared: None } };
        let shared = Arc::new(Shared {
            node: node.clone(),
            warnings: LogThrottle::with_interval(Arc::clone(&clock), WARNING_INTERVAL),
            calls,
            clock,
            tasks,
            metrics,
            random: Mutex::new(SmallRng::seed_from_u64(options.seed)),
            options,
            slots: Arc::default(),
            scrub_slots: ScrubSlots::default(),
            drivers: Mutex::default(),
            recording_url: tokio::sync::Mutex::default(),
            claims: Claims::default(),
            agreement: tokio::sync::Mutex::default(),
            findings: Mutex::default(),
        });
        shared.tasks.spawn(Arc::clone(&shared).run());
        Self { node, shared: Some(shared) }
    }

    /// Returns the URL of this node's store.
    pub fn url(&self) -> Option<&str> {
        self.shared.as_ref().map(|shared| shared.options.url.as_str())
    }
}

impl Shared {
    async fn run(self: Arc<Self>) {
        tokio::select! {
            () = self.node.stopped() => {}
            () = self.follow_leadership() => {}
            () = ownership::run(&self) => {}
            () = deleted_topics::run(&self) => {}
            () = scrub::run(&self) => {}
        }
        self.drivers.lock().clear();
    }

    async fn follow_leadership(self: &Arc<Self>) {
        let mut views = self.node.watch_shared_view();
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            // A node that is replaying the metadata would apply retention settings of the past.
            let is_complete = self.node.is_caught_up() && self.reconcile(&view);
            self.update_gauges();
            tokio::time::sleep(RECONCILE_INTERVAL_MIN).await;
            if is_complete {
                _ = tokio::time::timeout(self.options.timing.retention_check, views.changed())
                    .await;
            }
        }
    }

    /// Keeps a driver for each tiered partition that this node leads. Returns false if one has to
    /// wait until its leader is established.
    fn reconcile(self: &Arc<Self>, view: &SharedView) -> bool {
        let mut drivers = self.drivers.lock();
        let mut previous = std::mem::take(&mut *drivers);
        let mut is_complete = true;
        for topic in view.tiering.topics().filter_map(|name| view.topics.get(name)) {
            let policy = Arc::new(Policy::new(topic, view));
            for (partition, group) in (0..).zip(topic.partitions.iter().map(|it| it.group)) {
                if view.leaders.get(&group).is_none_or(|(node, _)| *node != self.node.id()) {
                    continue;
                }
                let driver = previous.remove(&group).filter(Driver::is_current).or_else(|| {
                    let handle = self.node.replica(group)?;
                    Driver::start(self, handle, &topic.id, partition, &policy)
                });
                match driver {
                    Some(driver) => {
                        driver.set_policy(&policy);
                        drivers.insert(group, driver);
                    }
                    None => is_complete = false,
                }
            }
        }
        is_complete
    }

    /// Fails if the cluster's objects are in another store than this node's.
    fn check_url(&self) -> Result<(), TieringError> {
        let (view, own) = (self.node.shared_view(), &self.options.url);
        match view.tiering.url() {
            Some(recorded) if recorded != own => Err(TieringError::Blocked(format!(
                "remote.url is {own}, but the cluster's objects are in {recorded}; correct it and \
                 restart the node"
            ))),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_or_unreachable_manifest_is_not_lost() {
        let format = |error| TieringError::Format(String::new(), error).is_data_loss();
        let store = |kind| TieringError::Store(StoreError::new(kind, "")).is_data_loss();
        assert!(format(FormatError::Checksum) && store(ErrorKind::NotFound));
        assert!(!format(FormatError::Version(2)));
        assert!(!store(ErrorKind::Denied) && !store(ErrorKind::NoBucket));
    }
}
