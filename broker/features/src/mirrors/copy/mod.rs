//! Copies records from a mirror's source into the partitions that this node leads
//! (docs/adr/0090-copying-records-from-a-source.md).
//!
//! [`PartitionCopy`] holds the rules. [`Copier`] follows the metadata, and gives each mirror's
//! partitions to a [`router`], which divides them among one [`fetcher`] for each source broker. A
//! task ends when the channel from its parent closes.

mod appends;
mod batches;
mod destination;
mod fetcher;
mod partition;
mod router;
mod slots;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use self::destination::Destination;
pub use self::partition::{Need, PartitionCopy, Progress, Step};
use super::source::Sources;
use crate::cluster::{GroupId, MirrorState, MirroredTopic, Node, SharedView};
use crate::env::{Clock, Tasks};

/// The memory of a node's fetch responses, from their arrival until their batches are committed.
const FETCHED_BYTES_MAX: usize = 32 << 20;
/// The shortest interval between passes over the mirrored partitions. Elections come in bursts.
const PASS_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// The longest interval. A replica can come into service without a change of the metadata.
const PASS_INTERVAL_MAX: Duration = Duration::from_secs(2);

type Destinations = Vec<Arc<Destination>>;

/// A node's share of the copying.
#[derive(Debug)]
pub struct Copier {
    node: Node,
    sources: Arc<dyn Sources>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    memory: Arc<Semaphore>,
    destinations: Mutex<BTreeMap<GroupId, Arc<Destination>>>,
}

impl Copier {
    pub fn start(
        node: Node,
        sources: Arc<dyn Sources>,
        clock: Arc<dyn Clock>,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let (memory, destinations) =
            (Arc::new(Semaphore::new(FETCHED_BYTES_MAX)), Mutex::default());
        let copier =
            Arc::new(Self { node, sources, clock, tasks: tasks.clone(), memory, destinations });
        tasks.spawn(Arc::clone(&copier).follow_metadata());
        copier
    }

    /// Returns a partition's progress, if this node leads and copies it.
    pub fn progress(&self, group: GroupId) -> Option<Progress> {
        let destination = Arc::clone(self.destinations.lock().get(&group)?);
        destination.is_active().then(|| destination.progress(self.clock.monotonic()))
    }

    async fn follow_metadata(self: Arc<Self>) {
        let mut views = self.node.watch_shared_view();
        let mut routers = HashMap::new();
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            self.update_destinations(&view);
            self.update_routers(&view, &mut routers);
            let has_mirrors = !view.mirrors.is_empty();
            if has_mirrors {
                tokio::time::sleep(PASS_INTERVAL_MIN).await;
            }
            tokio::select! {
                () = self.node.stopped() => break,
                Ok(()) = views.changed() => {}
                () = tokio::time::sleep(PASS_INTERVAL_MAX), if has_mirrors => {}
            }
        }
        self.destinations.lock().clear();
    }

    /// Finds the partitions that this node must copy, and retires the others.
    fn update_destinations(&self, view: &SharedView) {
        let (mut old, mut new) = (self.destinations.lock().clone(), BTreeMap::new());
        for mirrored in view.mirrors.topics() {
            if mirrored.state == MirrorState::Mirroring {
                let destinations = self.destinations_of(view, mirrored, &mut old);
                new.extend(
                    destinations
                        .into_iter()
                        .map(|destination| (destination.handle.group(), destination)),
                );
            }
        }
        old.values().for_each(|destination| destination.retire());
        *self.destinations.lock() = new;
    }

    /// Returns a topic's partitions that this node leads. Unchanged ones are taken from `old`.
    fn destinations_of(
        &self,
        view: &SharedView,
        mirrored: &Arc<MirroredTopic>,
        old: &mut BTreeMap<GroupId, Arc<Destination>>,
    ) -> Destinations {
        let Some(topic) = view.topics.get(mirrored.name.as_str()) else { return Vec::new() };
        // This fails while the node's metadata cannot be trusted.
        if self.node.topic(&topic.name, &topic.id).is_err() {
            return Vec::new();
        }
        let delete_retention_ms = destination::delete_retention_ms(topic);
        let mut destinations = Vec::new();
        for (index, placement) in (0..).zip(&topic.partitions) {
            let Ok(handle) = self.node.route_partition(topic, &mirrored.topic_id, index) else {
                continue;
            };
            let destination = match old.get(&placement.group).cloned() {
                Some(known) if known.is_for(&handle) => {
                    old.remove(&placement.group);
                    known
                }
                _ => {
                    let destination =
                        Arc::new(Destination::new(Arc::clone(mirrored), index, handle));
                    self.tasks.spawn(Arc::clone(&destination).claim_log(self.node.clone()));
                    destination
                }
            };
            destination.set_delete_retention_ms(delete_retention_ms);
            destinations.push(destination);
        }
        destinations
    }

    /// `routers` are keyed by a mirror's name and its source's cluster ID.
    fn update_routers(
        self: &Arc<Self>,
        view: &SharedView,
        routers: &mut HashMap<(String, String), watch::Sender<Destinations>>,
    ) {
        let mut wanted = HashMap::new();
        for mirror in view.mirrors.values() {
            let is_copied = |it: &&Arc<Destination>| it.topic.mirror == mirror.name;
            let destinations: Destinations =
                self.destinations.lock().values().filter(is_copied).cloned().collect();
            if !destinations.is_empty() {
                wanted
                    .insert((mirror.name.clone(), mirror.source_cluster_id.clone()), destinations);
            }
        }
        assign(routers, wanted, |(mirror, cluster_id), destinations| {
            let routing = router::run(
                Arc::clone(self),
                mirror.clone(),
                cluster_id.clone(),
                destinations.clone(),
            );
            self.tasks.spawn(until_closed(destinations, routing));
        });
    }
}

/// Sends each task its work. It starts the tasks of new keys, and ends those without work.
fn assign<K: Eq + std::hash::Hash, T: PartialEq>(
    tasks: &mut HashMap<K, watch::Sender<T>>,
    wanted: HashMap<K, T>,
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
        () = async { while channel.changed().await.is_ok() {} } => {}
        () = work => {}
    }
}

/// The delay before the next attempt, which doubles after each failure.
#[derive(Debug, Default)]
struct Backoff {
    failures: u32,
}

impl Backoff {
    const MIN: Duration = Duration::from_millis(100);
    const DOUBLINGS_MAX: u32 = 5;

    fn after_failure(&mut self) -> Duration {
        let delay = Self::MIN * (1 << self.failures);
        self.failures = (self.failures + 1).min(Self::DOUBLINGS_MAX);
        delay
    }
}
