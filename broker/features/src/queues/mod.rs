//! Work queues: delivering a partition's messages one by one to competing workers.
//! docs/adr/0051-queue-state-in-the-log.md explains the design.
//!
//! [`machine`] holds the rules, and [`driver`] runs them on the leader of each partition that has
//! queues. [`Queues`] starts the drivers, and gives `service/` a [`QueuePartition`] to call. The
//! durable state is in `replica/state/queues.rs`, and the definitions are in `cluster/view/queues.rs`.

mod acquire;
mod dead_letters;
mod driver;
mod leader;
mod letter_log;
mod letter_topic;
mod machine;
mod mirrored;
mod partition;
mod pending_locks;
mod reader;
mod redrive;
#[cfg(test)]
mod simulation;
mod surveyor;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

pub use self::acquire::{AcquiredRange, Demand, Message, Sequel};
pub use self::dead_letters::{describe_letter, original_timestamp_ms};
use self::leader::Leader;
pub use self::letter_log::record_view;
pub use self::letter_topic::{
    create_dead_letter_topic, dead_letter_replicas, dead_letter_topic_config,
};
pub use self::machine::{
    Action, Availability, Disconnect, Holding, Loss, Outcome, Receipt, Selection, Settlement,
    Stall, Worker,
};
pub use self::partition::QueuePartition;
pub use self::pending_locks::PendingLocks;
pub use self::redrive::{letters_done, selected_letters};
use crate::cluster::peer::PeerCalls;
use crate::cluster::{GroupId, Node, QueueId, QueueView, SharedView, TopicView};
use crate::env::{Clock, Tasks};
use crate::error::{BrokerError, QueueErrorKind};
use crate::metrics::Metrics;

/// The backoff before a driver is started again.
const START_BACKOFF: Duration = Duration::from_millis(50);
/// The interval between searches for the state of queues that were deleted while their partition
/// had no leader.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);
/// The longest that a shutdown waits for the queues' last entries.
const STOP_WAIT_MAX: Duration = Duration::from_millis(500);

/// What the queues need from their node.
pub struct Dependencies {
    pub node: Node,
    pub calls: Arc<dyn PeerCalls>,
    pub clock: Arc<dyn Clock>,
    pub tasks: Tasks,
    pub metrics: Arc<Metrics>,
}

/// What the partitions of a queue on this node have to deliver.
#[derive(Debug, Default)]
pub struct Supply {
    /// The partitions with ready messages, or with a report of lost ones.
    pub ready: BTreeSet<u32>,
    /// Those with ready messages. Kafka's protocol cannot carry a report.
    pub with_messages: BTreeSet<u32>,
    /// Those with a message that may crash its worker, whether that is ready or locked.
    pub crash_suspects: BTreeSet<u32>,
}

type Readiness = watch::Sender<Supply>;

/// What a node's drivers share.
struct Shared {
    deps: Dependencies,
    readiness: Mutex<HashMap<QueueId, Readiness>>,
    driver_stopped: Notify,
}

impl Shared {
    fn readiness(&self, queue: QueueId) -> Readiness {
        self.readiness.lock().entry(queue).or_default().clone()
    }
}

/// The queues of the partitions that this node leads. Cheap to clone.
#[derive(Clone)]
pub struct Queues {
    shared: Arc<Shared>,
    leaders: Arc<Mutex<HashMap<GroupId, Arc<Leader>>>>,
}

impl Queues {
    pub fn start(deps: Dependencies) -> Self {
        let shared = Shared { deps, readiness: Mutex::default(), driver_stopped: Notify::new() };
        let queues = Self { shared: Arc::new(shared), leaders: Arc::default() };
        queues.shared.deps.tasks.spawn(queues.clone().follow_leadership());
        queues
    }

    /// Returns a queue in one partition, which this node must lead.
    pub fn partition(
        &self,
        queue: &QueueView,
        partition: u32,
    ) -> Result<QueuePartition, BrokerError> {
        let view = self.shared.deps.node.shared_view();
        let topic = view.topic_of(queue).ok_or_else(|| {
            let QueueView { name, topic, .. } = queue;
            QueueErrorKind::TopicDeleted
                .error(format!("the topic '{topic}' of queue '{name}' was deleted"))
        })?;
        let leader = self.leader(topic, partition)?;
        Ok(QueuePartition { leader, id: queue.id, metadata_index: view.metadata_index })
    }

    /// Returns a receiver of what a queue has to deliver on this node. It counts as a connected
    /// worker.
    pub fn watch_ready(&self, queue: QueueId) -> watch::Receiver<Supply> {
        self.shared.readiness(queue).subscribe()
    }

    /// Returns what a worker holds of a queue on this node. It visits every lock.
    pub fn holding_of(&self, queue: QueueId, worker: &Worker) -> Holding {
        let leaders: Vec<_> = self.leaders.lock().values().cloned().collect();
        let holdings = leaders.iter().filter_map(|leader| leader.holding_of(queue, worker));
        holdings.max().unwrap_or(Holding::Nothing)
    }

    /// Reports that a worker is gone from all of a queue's partitions on this node.
    pub fn disconnect(&self, queue: QueueId, worker: &Worker, how: Disconnect) {
        let leaders: Vec<_> = self.leaders.lock().values().cloned().collect();
        leaders.iter().for_each(|leader| leader.notify(queue, |it| it.disconnect(worker, how)));
    }

    /// Stops granting stored locks, and waits until the logs have exactly those that were granted.
    pub async fn prepare_to_stop(&self) {
        let leaders: Vec<_> = self.leaders.lock().values().cloned().collect();
        let prepared = futures::future::join_all(leaders.iter().map(|it| it.prepare_to_stop()));
        _ = tokio::time::timeout(STOP_WAIT_MAX, prepared).await;
    }

    /// Returns a partition's leader, and starts its driver if none runs in the current epoch.
    fn leader(&self, topic: &TopicView, partition: u32) -> Result<Arc<Leader>, BrokerError> {
        let (_, handle) = self.shared.deps.node.route(&topic.name, &topic.id, partition)?;
        let mut leaders = self.leaders.lock();
        let previous = leaders.get(&handle.group());
        if let Some(current) = previous.filter(|leader| leader.is_current()) {
            return Ok(Arc::clone(current));
        }
        let leader = Arc::new(Leader::new(Arc::clone(&self.shared), topic, partition, handle));
        let previous = leaders.insert(leader.handle.group(), Arc::clone(&leader));
        self.shared.deps.tasks.spawn(driver::run(Arc::clone(&leader), previous));
        Ok(leader)
    }

    /// Starts a driver as soon as this node leads a partition with queues, so that starting
    /// offsets, timeouts and dead letters do not wait for a request.
    async fn follow_leadership(self) {
        let Dependencies { node, clock, .. } = &self.shared.deps;
        let mut views = node.watch_shared_view();
        let mut sweep_at = clock.monotonic() + SWEEP_INTERVAL;
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            self.leaders.lock().retain(|_, leader| !leader.has_stopped());
            self.shared
                .readiness
                .lock()
                .retain(|_, it| it.receiver_count() + it.sender_count() > 1);
            if clock.monotonic() >= sweep_at {
                sweep_at = clock.monotonic() + SWEEP_INTERVAL;
                self.sweep(&view);
            }
            let wait = if self.start_drivers(&view) { SWEEP_INTERVAL } else { START_BACKOFF };
            tokio::select! {
                () = node.stopped() => return,
                Ok(()) = views.changed() => {}
                () = self.shared.driver_stopped.notified() => tokio::time::sleep(START_BACKOFF).await,
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Returns whether every partition with queues that this node leads now has a driver.
    fn start_drivers(&self, view: &SharedView) -> bool {
        let own = self.shared.deps.node.id();
        let first_queues =
            view.queues.topic_ids().filter_map(|id| view.queues.of_topic(id).first());
        let mut are_all_running = true;
        for topic in first_queues.filter_map(|queue| view.topic_of(queue)) {
            for (partition, placement) in (0..).zip(&topic.partitions) {
                if view.leaders.get(&placement.group).is_some_and(|(id, _)| *id == own) {
                    are_all_running &= self.leader(topic, partition).is_ok();
                }
            }
        }
        are_all_running
    }

    /// Starts a driver wherever a log has queues. The state of deleted ones may hold back retention.
    fn sweep(&self, view: &SharedView) {
        for (group, handle) in self.shared.deps.node.replicas() {
            let replica = handle.replica_view();
            if replica.is_leader
                && replica.has_queues
                && let Some((topic, partition, _)) = view.topics.locate(group)
            {
                // The next sweep tries again.
                _ = self.leader(topic, partition);
            }
        }
    }
}
