//! A partition's state machine during one leader epoch, shared by its driver and all requests.
//!
//! Requests call the machine directly, under a lock that is never held across I/O. So they continue
//! while an entry is synced, and need no round trip through the driver's task.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::machine::{Holding, LetterIndex, Machine, Queue, Worker};
use super::reader::Reader;
use super::{Dependencies, Readiness, Shared};
use crate::cluster::{QueueId, TopicView};
use crate::coordinator::Now;
use crate::error::{BrokerError, QueueErrorKind};
use crate::replica::{PartitionHandle, ReplicaView};

/// The longest that a request waits for a new leader, or a new queue, to start.
const START_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest that a request waits for its changes to commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// What a queue has on a leader besides its part of the machine.
pub(super) struct Resources {
    pub(super) readiness: Readiness,
    /// Also lets one request at a time choose messages, so that they do not choose the same.
    pub(super) reader: tokio::sync::Mutex<Reader>,
    /// Held by every operation that reads or closes dead letters.
    pub(super) redrive: tokio::sync::Mutex<LetterIndex>,
    /// Held during a step of the survey, so that two tasks do not read the same records.
    pub(super) surveying: tokio::sync::Mutex<()>,
}

/// A loaded partition.
pub(super) struct Running {
    pub(super) machine: Machine,
    /// Has an entry for each of the machine's queues.
    pub(super) resources: BTreeMap<QueueId, Arc<Resources>>,
    /// The queues that the machine does not have yet, because their start is being looked up.
    pub(super) starting: BTreeSet<QueueId>,
    /// When the driver next wakes by itself.
    pub(super) wakes_at: Duration,
}

/// How far the driver has come. It also notifies of changes that these fields do not show.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    pub(super) entries_committed: u64,
    pub(super) has_stopped: bool,
}

/// The result of a call to a queue.
pub(super) struct Called<T> {
    pub(super) value: T,
    /// The entry that completes all changes up to the call.
    pub(super) awaited_entry: u64,
}

/// The leader of one partition's queues.
pub(super) struct Leader {
    pub(super) shared: Arc<Shared>,
    pub(super) topic: String,
    pub(super) topic_id: String,
    pub(super) partition: u32,
    pub(super) handle: PartitionHandle,
    pub(super) epoch: u64,
    /// `None` before the partition is loaded, and after the driver has stopped.
    pub(super) running: Mutex<Option<Running>>,
    pub(super) progress: watch::Sender<Progress>,
    pub(super) wake_driver: Notify,
}

impl Leader {
    pub(super) fn new(
        shared: Arc<Shared>,
        topic: &TopicView,
        partition: u32,
        handle: PartitionHandle,
    ) -> Self {
        Self {
            shared,
            topic: topic.name.clone(),
            topic_id: topic.id.clone(),
            partition,
            epoch: handle.leader_epoch(),
            handle,
            running: Mutex::default(),
            progress: watch::Sender::default(),
            wake_driver: Notify::new(),
        }
    }

    pub(super) fn deps(&self) -> &Dependencies {
        &self.shared.deps
    }

    pub(super) fn now(&self) -> Now {
        let clock = &self.deps().clock;
        Now { monotonic: clock.monotonic(), wall_ms: clock.wall_ms() }
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.progress.borrow().has_stopped
    }

    pub(super) fn is_current(&self) -> bool {
        self.leading_view().is_ok() && !self.has_stopped()
    }

    /// Returns the replica's view, if it still leads in this epoch.
    pub(super) fn leading_view(&self) -> Result<ReplicaView, BrokerError> {
        let view = self.handle.replica_view();
        if view.is_leader && view.term == self.epoch { Ok(view) } else { Err(self.not_leader()) }
    }

    pub(super) fn not_leader(&self) -> BrokerError {
        BrokerError::NotLeader { leader: self.deps().node.leader_of(self.handle.group()) }
    }

    pub(super) fn new_reader(&self) -> Reader {
        Reader::new(self.handle.clone(), self.topic.clone(), self.deps().tasks.clone())
    }

    /// Calls the machine with the current time and log. Returns `None` unless it is loaded.
    pub(super) fn with_running<T>(
        &self,
        call: impl FnOnce(&mut Running) -> T,
    ) -> Result<Option<T>, BrokerError> {
        let mut running = self.running.lock();
        // Both are read under the lock, so that the machine never sees either go backwards.
        let (view, now) = (self.leading_view()?, self.now());
        Ok(running.as_mut().map(|running| {
            running.machine.observe(now, (&view).into());
            call(running)
        }))
    }

    /// Calls a queue, if it accepts requests. Otherwise returns `call`, to be tried again after
    /// [`Self::wait_until_started`].
    pub(super) fn try_call<T, F: FnOnce(&mut Queue) -> T>(
        &self,
        id: QueueId,
        call: F,
    ) -> Result<Result<Called<T>, F>, BrokerError> {
        let mut running = self.running.lock();
        let (view, now) = (self.leading_view()?, self.now());
        let Some(running) = running.as_mut() else {
            return if self.has_stopped() { Err(self.not_leader()) } else { Ok(Err(call)) };
        };
        let machine = &mut running.machine;
        if machine.is_handing_off() {
            return Err(BrokerError::NotLeader { leader: None });
        }
        machine.observe(now, (&view).into());
        let (is_resuming, is_known) = (machine.is_resuming(), machine.metadata_index() >= id);
        let value = match machine.queue(id) {
            Some(queue) if queue.is_started() && !is_resuming => call(queue),
            None if is_known && !running.starting.contains(&id) => {
                return Err(QueueErrorKind::Unknown.error("the queue was deleted"));
            }
            _ => return Ok(Err(call)),
        };
        self.follow_call(running, id);
        Ok(Ok(Called { value, awaited_entry: running.machine.awaited_entry() }))
    }

    /// Publishes what a call changed, and wakes the driver if it has work.
    fn follow_call(&self, running: &mut Running, id: QueueId) {
        let deadline = running.machine.queue(id).and_then(|queue| queue.next_deadline());
        if running.machine.has_entry() || deadline.is_some_and(|at| at < running.wakes_at) {
            self.wake_driver.notify_one();
        }
        self.publish_readiness(running, id);
    }

    pub(super) fn publish_readiness(&self, running: &mut Running, id: QueueId) {
        if let Some(resources) = running.resources.get(&id) {
            self.publish_supply(resources, running.machine.queue(id).map(|queue| &*queue));
        }
    }

    /// Publishes what a queue has to deliver in this partition. `None` withdraws the partition.
    pub(super) fn publish_supply(&self, resources: &Resources, queue: Option<&Queue>) {
        let update = |partitions: &mut BTreeSet<u32>, is_member: bool| match is_member {
            true => partitions.insert(self.partition),
            false => partitions.remove(&self.partition),
        };
        let has_messages = queue.is_some_and(Queue::is_ready);
        let is_ready = has_messages || queue.is_some_and(Queue::has_loss);
        let has_suspects = queue.is_some_and(Queue::has_crash_suspects);
        resources.readiness.send_if_modified(|supply| {
            update(&mut supply.ready, is_ready)
                | update(&mut supply.with_messages, has_messages)
                | update(&mut supply.crash_suspects, has_suspects)
        });
    }

    /// Calls a queue once it accepts requests.
    pub(super) async fn call<T>(
        &self,
        id: QueueId,
        mut call: impl FnOnce(&mut Queue) -> T,
    ) -> Result<Called<T>, BrokerError> {
        loop {
            match self.try_call(id, call)? {
                Ok(called) => return Ok(called),
                Err(returned) => call = returned,
            }
            self.wait_until_started(id, 0).await?;
        }
    }

    /// Waits until a queue accepts requests, with settings at least as recent as `metadata_index`.
    pub(super) async fn wait_until_started(
        &self,
        id: QueueId,
        metadata_index: u64,
    ) -> Result<Arc<Resources>, BrokerError> {
        let mut progress = self.progress.subscribe();
        let current = |running: &mut Running| {
            let is_current = running.machine.metadata_index() >= metadata_index;
            running.resources.get(&id).filter(|_| is_current).cloned()
        };
        let started = async {
            loop {
                if self.try_call(id, |_| ())?.is_ok()
                    && let Some(resources) = self.with_running(current)?.flatten()
                {
                    return Ok(resources);
                }
                progress.changed().await.map_err(|_| self.not_leader())?;
            }
        };
        tokio::time::timeout(START_TIMEOUT, started).await.unwrap_or_else(|_| {
            let why = format!("partition {} has not started the queue yet", self.partition);
            Err(BrokerError::NotReady { why })
        })
    }

    /// Waits until the machine has applied an entry, and with it all earlier ones.
    pub(super) async fn wait_for_commit(&self, entry: u64) -> Result<(), BrokerError> {
        let mut progress = self.progress.subscribe();
        let ended = progress.wait_for(|it| it.entries_committed >= entry || it.has_stopped);
        match tokio::time::timeout(COMMIT_TIMEOUT, ended).await {
            Ok(Ok(progress)) if progress.entries_committed >= entry => Ok(()),
            Ok(_) => Err(BrokerError::OutcomeUnknown { why: "the partition's leader changed" }),
            Err(_) => Err(BrokerError::OutcomeUnknown { why: "the partition cannot commit" }),
        }
    }

    /// Confirms leadership unless the lease is valid. A busy queue's commits keep it valid.
    pub(super) async fn renew_lease(&self) -> Result<(), BrokerError> {
        if self.with_running(|running| running.machine.has_lease())? == Some(true) {
            return Ok(());
        }
        let started = self.now().monotonic;
        self.handle.read_index().await?;
        let has_lease = self.with_running(|running| {
            running.machine.confirm_leadership(started);
            running.machine.has_lease()
        })?;
        match has_lease {
            Some(true) => Ok(()),
            Some(false) => {
                let why = "the partition's replicas are slow to confirm its leader".to_owned();
                Err(BrokerError::NotReady { why })
            }
            None => Err(self.not_leader()),
        }
    }

    pub(super) fn holding_of(&self, id: QueueId, worker: &Worker) -> Option<Holding> {
        let holding = |running: &mut Running| Some(running.machine.queue(id)?.holding_of(worker));
        self.with_running(holding).ok()??
    }

    pub(super) async fn prepare_to_stop(&self) {
        let prepared = self.with_running(|Running { machine, .. }| {
            machine.prepare_to_stop();
            machine.awaited_entry()
        });
        if let Ok(Some(entry)) = prepared {
            self.wake_driver.notify_one();
            _ = self.wait_for_commit(entry).await;
        }
    }

    /// Reports an event that concerns a queue's leader memory, even if the queue accepts no requests.
    pub(super) fn notify(&self, id: QueueId, call: impl FnOnce(&mut Queue)) {
        // A former leader's memory no longer matters.
        _ = self.with_running(|running| {
            if let Some(queue) = running.machine.queue(id) {
                call(queue);
                self.follow_call(running, id);
            }
        });
    }
}
