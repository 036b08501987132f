//! Copies records from a mirror's source into the partitions that this node leads
//! (docs/adr/0090-copying-records-from-a-source.md).
//!
//! [`PartitionCopy`] holds the rules. [`Copier`] gives each mirror's partitions to a [`router`],
//! which divides them among one [`fetcher`] for each source broker. A task ends when the channel
//! from its parent closes.
//!
//! The simulator runs everything except [`host`], on a paused tokio clock. For its seeds to replay,
//! every `select!` must be `biased`, and no effect may depend on the order of a hash map.

mod appends;
mod batches;
mod comparison;
mod destination;
mod fetcher;
pub(super) mod host;
mod pace;
mod partition;
mod router;
mod slots;
mod tail;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::MirrorPartitionReport;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use self::destination::Destination;
use self::host::{Host, NodeHost};
pub use self::partition::{Need, PartitionCopy, Progress, Step};
pub use self::tail::Tail;
use super::source::Sources;
use crate::backoff::Backoff;
use crate::cluster::{GroupId, MirrorView, MirroredTopic, Node};
use crate::env::{Clock, Tasks};
use crate::replica::PartitionHandle;

/// The memory of a node's fetch responses, from their arrival until their batches are committed.
const FETCHED_BYTES_MAX: usize = 32 << 20;
/// The backoff after a failure of a partition, a connection or a metadata request.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_millis(3_200));

type Destinations = Vec<Arc<Destination>>;

/// A partition that this node leads and must copy.
pub(super) struct LedPartition {
    pub(super) mirror: Arc<MirrorView>,
    pub(super) topic: Arc<MirroredTopic>,
    pub(super) index: u32,
    pub(super) handle: PartitionHandle,
    /// `None` if the topic is not compacted.
    pub(super) delete_retention_ms: Option<u64>,
}

/// A node's share of the copying.
#[derive(Debug)]
pub struct Copier {
    host: Arc<dyn Host>,
    sources: Arc<dyn Sources>,
    clock: Arc<dyn Clock>,
    memory: Arc<Semaphore>,
    destinations: Mutex<BTreeMap<GroupId, Arc<Destination>>>,
    /// By a mirror's name and its source's cluster ID.
    routers: Mutex<BTreeMap<(String, String), watch::Sender<Destinations>>>,
}

impl Copier {
    pub fn start(
        node: Node,
        sources: Arc<dyn Sources>,
        clock: Arc<dyn Clock>,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let host = Arc::new(NodeHost { node: node.clone(), tasks: tasks.clone() });
        let copier = Self::new(host, sources, clock);
        tasks.spawn(host::follow_metadata(node, Arc::clone(&copier)));
        copier
    }

    pub(super) fn new(
        host: Arc<dyn Host>,
        sources: Arc<dyn Sources>,
        clock: Arc<dyn Clock>,
    ) -> Arc<Self> {
        Arc::new(Self {
            host,
            sources,
            clock,
            memory: Arc::new(Semaphore::new(FETCHED_BYTES_MAX)),
            destinations: Mutex::default(),
            routers: Mutex::default(),
        })
    }

    /// Returns a partition's progress, if this node leads and copies it.
    pub fn progress(&self, group: GroupId) -> Option<Progress> {
        let destination = Arc::clone(self.destinations.lock().get(&group)?);
        destination.is_active().then(|| destination.progress(self.clock.monotonic()))
    }

    /// Compares a partition's last records with the source again, unless that has begun for this
    /// ticket or a higher one. [`is_compared`] tells from a later report whether they are equal.
    pub fn compare(&self, group: GroupId, ticket: u64) {
        if let Some(destination) = self.destinations.lock().get(&group) {
            destination.request_comparison(ticket);
        }
    }

    /// Copies these partitions from now on, and retires the others.
    pub(super) fn update(self: &Arc<Self>, partitions: Vec<LedPartition>) {
        let mut old = self.destinations.lock().clone();
        let mut new = BTreeMap::new();
        let mut by_mirror = BTreeMap::<_, Destinations>::new();
        for LedPartition { mirror, topic, index, handle, delete_retention_ms } in partitions {
            let group = handle.group();
            let destination = match old.get(&group).cloned() {
                Some(known) if known.is_for(&handle) => {
                    old.remove(&group);
                    known
                }
                _ => {
                    let destination = Arc::new(Destination::new(topic, index, handle));
                    self.host.spawn(Box::pin(Arc::clone(&destination).claim_log()));
                    destination
                }
            };
            destination.set_delete_retention_ms(delete_retention_ms);
            let key = (mirror.name.clone(), mirror.source_cluster_id.clone());
            by_mirror.entry(key).or_default().push(Arc::clone(&destination));
            let duplicate = new.insert(group, destination);
            debug_assert!(duplicate.is_none(), "Raft group {group} has two partitions");
        }
        old.values().for_each(|destination| destination.retire());
        *self.destinations.lock() = new;
        assign(&mut self.routers.lock(), by_mirror, |(mirror, cluster_id), destinations| {
            let routing = router::run(
                Arc::clone(self),
                mirror.clone(),
                cluster_id.clone(),
                destinations.clone(),
            );
            self.host.spawn(Box::pin(until_closed(destinations, routing)));
        });
    }

    /// Checks that each partition belongs to the running router of its mirror, and to no other.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        let mut unrouted = self.destinations.lock().clone();
        for ((mirror, _), router) in &*self.routers.lock() {
            assert!(!router.is_closed(), "the router of mirror '{mirror}' has exited");
            assert!(!router.borrow().is_empty(), "the router of mirror '{mirror}' has no work");
            for destination in &*router.borrow() {
                assert_eq!(destination.topic.mirror, *mirror);
                assert_eq!(
                    unrouted.remove(&destination.handle.group()).as_ref(),
                    Some(destination)
                );
                destination.check_invariants();
            }
        }
        assert!(unrouted.is_empty(), "partitions without a router: {:?}", unrouted.keys());
    }
}

/// Whether a report has offsets of the source that were read after the comparison for `ticket` found
/// the copy equal. A leader of a version that cannot compare is only required to have offsets.
pub fn is_compared(report: &MirrorPartitionReport, ticket: u64) -> bool {
    report.failure.is_none()
        && report.source_end_offset.is_some()
        && report.compared_ticket.is_none_or(|compared| compared >= ticket)
}

/// Sends each task its work. It starts the tasks of new keys, and ends those without work.
fn assign<K: Ord, T: PartialEq>(
    tasks: &mut BTreeMap<K, watch::Sender<T>>,
    wanted: BTreeMap<K, T>,
    start: impl Fn(&K, watch::Receiver<T>),
) {
    tasks.retain(|key, task| wanted.contains_key(key) && !task.is_closed());
    for (key, work) in wanted {
        match tasks.get(&key) {
            Some(task) if *task.borrow() == work => {}
            Some(task) => _ = task.send_replace(work),
            None => {
                let (sender, receiver) = watch::channel(work);
                start(&key, receiver);
                tasks.insert(key, sender);
            }
        }
    }
}

async fn until_closed<T>(mut channel: watch::Receiver<T>, work: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = async { while channel.changed().await.is_ok() {} } => {}
        () = work => {}
    }
}
