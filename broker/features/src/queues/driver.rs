//! The task that runs one partition's queues during one leader epoch. It loads their state, follows
//! the metadata and the log, keeps time, and writes the machine's entries and dead letters.
//!
//! An idle driver sends nothing, so a partition whose messages only wait may sleep (ADR 12).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use highwater_wire::internal::QueuesEntry;
use highwater_wire::v1::{self, position::At};

use super::leader::{Leader, Resources, Running};
use super::machine::{Definition, Definitions, Machine, RelayResult, Takeover};
use super::{dead_letters, surveyor};
use crate::cluster::{QueueId, QueueRetention, QueueStart, QueueView, SharedView};
use crate::error::BrokerError;
use crate::replica::TransferNotice;

/// The backoff after the partition has rejected an entry, or a starting offset was not found.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// After this long without a read, a queue's cached records are dropped.
const CACHE_IDLE: Duration = Duration::from_secs(1);
/// The longest that the driver sleeps.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// The result of the driver's I/O.
enum Event {
    Committed {
        entry: QueuesEntry,
        started: Duration,
        append_time_ms: i64,
    },
    Relayed(QueueId, RelayResult),
    Surveyed(QueueId),
    /// The offset at which a new queue starts, or `None` if the queue was deleted meanwhile.
    Located(QueueId, Option<u64>),
}

/// Runs until the leader's epoch ends, the partition has no queues, or the node stops.
pub(super) async fn run(leader: Arc<Leader>, previous: Option<Arc<Leader>>) {
    if let Some(previous) = previous {
        // It withdraws this partition from the ready ones when it stops.
        _ = previous.progress.subscribe().wait_for(|it| it.has_stopped).await;
    }
    let mut replica = leader.handle.watch_replica_view();
    let deposed = async {
        _ = replica.wait_for(|view| !view.is_leader || view.term != leader.epoch).await;
    };
    tokio::select! {
        () = leader.deps().node.stopped() => {}
        () = deposed => {}
        Err(error) = Driver::run(&leader) => {
            let (topic, partition) = (&leader.topic, leader.partition);
            tracing::debug!(topic, partition, %error, "the queues of a partition stopped");
        }
    }
    let mut running = leader.running.lock();
    for resources in running.take().iter().flat_map(|running| running.resources.values()) {
        leader.publish_supply(resources, None);
    }
    leader.progress.send_modify(|progress| progress.has_stopped = true);
    leader.shared.driver_stopped.notify_one();
}

struct Driver<'a> {
    leader: &'a Arc<Leader>,
    /// The entry that is being written, the relays' steps and the surveys.
    in_progress: FuturesUnordered<BoxFuture<'a, Result<Event, BrokerError>>>,
    /// Transfers that wait for the hand-off.
    transfers: Vec<TransferNotice>,
    /// The queues whose survey is in progress.
    surveying: BTreeSet<QueueId>,
    /// The queues whose start is being looked up in the remote store.
    locating: BTreeSet<QueueId>,
}

impl<'a> Driver<'a> {
    /// Returns only to stop, with the reason.
    async fn run(leader: &'a Arc<Leader>) -> Result<std::convert::Infallible, BrokerError> {
        let mut transfers = leader.handle.watch_transfers();
        let mut replica = leader.handle.watch_replica_view();
        let mut views = leader.deps().node.watch_shared_view();
        let mut driver = Self {
            leader,
            in_progress: FuturesUnordered::new(),
            transfers: Vec::new(),
            surveying: BTreeSet::new(),
            locating: BTreeSet::new(),
        };
        driver.load().await?;
        driver.follow_metadata(BTreeMap::new()).await?;
        let mut event = None;
        loop {
            let due = driver.with_running(|driver, running| {
                driver.apply(&mut running.machine, event.take());
                driver.due_surveys(&mut running.machine)
            })?;
            due.into_iter().for_each(|id| driver.start_survey(id));
            let wait = driver.with_running(Self::step)??;
            tokio::select! {
                Some(done) = driver.in_progress.next() => match done? {
                    Event::Located(id, offset) => {
                        driver.locating.remove(&id);
                        let located = BTreeMap::from_iter(offset.map(|offset| (id, offset)));
                        driver.follow_metadata(located).await?;
                    }
                    other => event = Some(other),
                },
                () = leader.wake_driver.notified() => {}
                Ok(()) = replica.changed() => {}
                Ok(()) = views.changed() => driver.follow_metadata(BTreeMap::new()).await?,
                Some(notice) = transfers.recv() => {
                    driver.transfers.retain(|notice| !notice.is_closed());
                    driver.transfers.push(notice);
                    driver.with_running(|_, running| running.machine.begin_hand_off())?;
                }
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    fn with_running<T>(
        &mut self,
        call: impl FnOnce(&mut Self, &mut Running) -> T,
    ) -> Result<T, BrokerError> {
        let leader = self.leader;
        leader.with_running(|running| call(self, running))?.ok_or_else(|| leader.not_leader())
    }

    async fn load(&mut self) -> Result<(), BrokerError> {
        let Leader { handle, epoch, .. } = &**self.leader;
        let established =
            handle.watch_replica_view().wait_for(|it| it.is_established_leader).await.is_ok();
        if !established {
            return Err(self.leader.not_leader());
        }
        // An earlier driver in this epoch has left no entry in flight, so all of this is committed.
        let stored = handle.queue_states().await?;
        let node = &self.leader.deps().node;
        while !node.is_caught_up() || node.shared_view().metadata_index < stored.metadata_index {
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
        let previous = handle.epoch_end(epoch.saturating_sub(1))?;
        let takeover = Takeover {
            raft_group: handle.group(),
            leader_epoch: *epoch,
            previous_epoch: previous.leader_epoch,
            offset: previous.end_offset,
            is_time_disputed: node.trusted_time_ms().is_err(),
        };
        let mut definitions = self.definitions(&node.shared_view());
        // Requests for queues that are not in the log yet must wait for `follow_metadata`.
        definitions.metadata_index = stored.metadata_index;
        let log = (&self.leader.leading_view()?).into();
        let machine = Machine::new(stored, &definitions, takeover, self.leader.now(), log);
        let starting = definitions.by_id.keys().copied().collect();
        let mut running =
            Running { machine, resources: BTreeMap::new(), starting, wakes_at: Duration::ZERO };
        self.update_resources(&mut running);
        *self.leader.running.lock() = Some(running);
        Ok(())
    }

    fn definitions(&self, view: &SharedView) -> Definitions {
        let is_mirrored = view.mirrors.is_read_only(&self.leader.topic);
        let definition = |queue: &Arc<QueueView>| {
            let (name, mut settings) = (queue.name.clone(), queue.settings.clone());
            // The source cluster delivers a mirrored topic's messages, and decides what to delete.
            settings.is_paused |= is_mirrored;
            if is_mirrored && settings.retention == QueueRetention::Acknowledged {
                settings.retention = QueueRetention::Hold;
            }
            let kept = queue.kept_filters.in_partition(self.leader.partition);
            let share_group = queue.share_group().map(Into::into);
            (queue.id, Definition { name, settings, kept, share_group })
        };
        let by_id = view.queues.of_topic(&self.leader.topic_id).iter().map(definition).collect();
        Definitions {
            metadata_index: view.metadata_index,
            feature_level: view.feature_level,
            by_id,
        }
    }

    /// Starts new queues, deletes old ones, and applies changed settings. `start_offsets` has those
    /// that were already looked up.
    async fn follow_metadata(
        &mut self,
        mut start_offsets: BTreeMap<QueueId, u64>,
    ) -> Result<(), BrokerError> {
        let view = self.leader.deps().node.shared_view();
        let known = self.with_running(|_, running| running.machine.queue_ids())?;
        for queue in view.queues.of_topic(&self.leader.topic_id) {
            let (leader, id) = (self.leader, queue.id);
            if known.contains(&id) || self.locating.contains(&id) || start_offsets.contains_key(&id)
            {
                continue;
            }
            let is_timed = matches!(queue.start_in(leader.partition), QueueStart::Timestamp(_));
            if is_timed && !leader.leading_view()?.remote_offsets().is_empty() {
                // The other queues must not wait for the remote store.
                let queue = Arc::clone(queue);
                let locate =
                    async move { Ok(Event::Located(id, start_offset(leader, &queue).await?)) };
                self.in_progress.push(Box::pin(locate));
                self.locating.insert(id);
            } else if let Some(offset) = start_offset(leader, queue).await? {
                start_offsets.insert(id, offset);
            }
        }
        let definitions = self.definitions(&view);
        self.with_running(|driver, running| {
            running.machine.configure(&definitions, &start_offsets);
            running.starting.clone_from(&driver.locating);
            driver.update_resources(running);
        })?;
        self.leader.progress.send_modify(|_| {});
        Ok(())
    }

    fn update_resources(&self, running: &mut Running) {
        let (leader, ids) = (self.leader, running.machine.queue_ids());
        for (_, deleted) in running.resources.extract_if(.., |id, _| !ids.contains(id)) {
            leader.publish_supply(&deleted, None);
        }
        for id in ids {
            running.resources.entry(id).or_insert_with(|| {
                let (readiness, reader) = (leader.shared.readiness(id), leader.new_reader().into());
                let (redrive, surveying) = Default::default();
                Arc::new(Resources { readiness, reader, redrive, surveying })
            });
        }
    }

    fn apply(&mut self, machine: &mut Machine, event: Option<Event>) {
        match event {
            Some(Event::Committed { entry, started, append_time_ms }) => {
                machine.confirm_leadership(started);
                machine.committed(&entry, append_time_ms);
                let committed = machine.entries_committed();
                self.leader.progress.send_modify(|progress| progress.entries_committed = committed);
            }
            Some(Event::Relayed(id, result)) => {
                if let Some(queue) = machine.queue(id) {
                    queue.finish_relay_step(result);
                }
            }
            Some(Event::Surveyed(id)) => _ = self.surveying.remove(&id),
            Some(Event::Located(..)) | None => {}
        }
    }

    fn due_surveys(&self, machine: &mut Machine) -> Vec<QueueId> {
        let (mut ids, remote) =
            (machine.queue_ids(), self.leader.handle.replica_view().remote_offsets());
        ids.retain(|id| {
            !self.surveying.contains(id)
                && machine.queue(*id).is_some_and(|it| surveyor::is_due(it, &remote))
        });
        ids
    }

    /// Examines a few new events at once, so that those that do not match wake no worker. A longer
    /// survey continues as a task, which ends at its next step if the driver stops.
    fn start_survey(&mut self, id: QueueId) {
        let mut survey = surveyor::run(Arc::clone(self.leader), id).boxed();
        if (&mut survey).now_or_never().is_none() {
            let task = self.leader.deps().tasks.spawn(survey);
            self.surveying.insert(id);
            self.in_progress.push(Box::pin(task.map(move |_| Ok(Event::Surveyed(id)))));
        }
    }

    /// Advances the machine, and starts its I/O. Returns how long the driver may sleep.
    fn step(&mut self, running: &mut Running) -> Result<Duration, BrokerError> {
        let (leader, machine) = (self.leader, &mut running.machine);
        if machine.is_empty() && self.locating.is_empty() {
            return Err(BrokerError::NotReady { why: "the partition has no queues".into() });
        }
        if machine.has_handed_off() {
            self.transfers.clear();
        }
        machine.tick();
        if let Some(entry) = machine.take_entry() {
            self.in_progress.push(Box::pin(write(leader, entry)));
        }
        let now = leader.now().monotonic;
        running.wakes_at = now + SLEEP_MAX;
        for id in running.machine.queue_ids() {
            if let Some(queue) = running.machine.queue(id)
                && let Some(step) = queue.take_relay_step()
            {
                let step = dead_letters::perform(leader, queue, step);
                self.in_progress.push(Box::pin(async move { Ok(Event::Relayed(id, step.await)) }));
            }
            leader.publish_readiness(running, id);
        }
        let deadline = running.machine.next_deadline();
        let deadline = deadline.into_iter().chain(drop_idle_caches(running, now));
        running.wakes_at = deadline.fold(running.wakes_at, Duration::min);
        Ok(running.wakes_at.saturating_sub(now))
    }
}

/// Frees the records that idle queues have cached. Returns when to do so again, if at all.
fn drop_idle_caches(running: &Running, now: Duration) -> Option<Duration> {
    let next =
        running.resources.values().filter_map(|resources| match resources.reader.try_lock() {
            Ok(mut reader) => reader.drop_cache_if_idle(now, CACHE_IDLE),
            Err(_in_use) => Some(now + CACHE_IDLE),
        });
    next.min()
}

/// Returns the offset at which a new queue starts, unless it is deleted before that is known.
async fn start_offset(leader: &Leader, queue: &QueueView) -> Result<Option<u64>, BrokerError> {
    let view = leader.leading_view()?;
    let visibility = super::machine::visibility(&queue.settings);
    let position = match queue.start_in(leader.partition) {
        QueueStart::Earliest => return Ok(Some(view.log_start_offset)),
        QueueStart::Latest => return Ok(Some(visibility.end_offset(&view))),
        QueueStart::Offset(at) => {
            return Ok(Some(at.min(view.high_watermark).max(view.log_start_offset)));
        }
        QueueStart::Timestamp(time_ms) => v1::Position { at: Some(At::TimestampMs(time_ms)) },
    };
    // A driver must not stop while it leads: the next one in this epoch would not know its locks.
    loop {
        match leader.handle.resolve_visible(&position, visibility).await {
            Ok(offset) => return Ok(Some(offset)),
            Err(error) => tracing::debug!(%error, "cannot find a queue's start; will retry"),
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
        if leader
            .deps()
            .node
            .shared_view()
            .queues
            .get(&queue.name)
            .is_none_or(|it| it.id != queue.id)
        {
            return Ok(None);
        }
    }
}

/// Writes an entry. A rejection, as on a full disk or during a transfer, may be temporary.
async fn write(leader: &Leader, entry: QueuesEntry) -> Result<Event, BrokerError> {
    loop {
        let started = leader.now().monotonic;
        match async { leader.handle.append_queues(&entry, leader.epoch)?.await }.await {
            Ok(appended) => {
                let append_time_ms = appended.append_time_ms;
                return Ok(Event::Committed { entry, started, append_time_ms });
            }
            Err(error @ BrokerError::OutcomeUnknown { .. }) => return Err(error),
            Err(error) => tracing::debug!(%error, "cannot store changes to queues; will retry"),
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}
