//! Makes appends durable, using group commit: the next batch accumulates while an fsync runs, and
//! for as long as the [`SyncPacer`] delays the next one.
//!
//! The hard-state journal is synced before the logs. Checkpoints go to the file threads once their
//! entries are durable. If the syncer is idle, a caller with a small write may sync inline.
//!
//! A failed fsync is never retried. The node stops instead, because the kernel may have marked the
//! unwritten pages clean.

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{SyncPoint, sync_group};
use parking_lot::{Condvar, Mutex};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::file_tasks::{FileTask, FileTasks, SharedJournal};
use super::id_map::IdMap;
use super::input::{GroupSyncPoint, INLINE_BYTES_MAX, Input, MaySync, Queue};
use super::sync_pacer::{Backlog, Delay, SyncPacer};
use crate::env::Clock;
use crate::locks::{Rank, RankedLock};
use crate::metrics::{Metrics, WriteStage};

/// The most Raft groups that a runtime thread syncs inline.
const INLINE_GROUPS_MAX: usize = 64;

/// The work that is queued for the next sync.
#[derive(Debug, Default)]
pub(crate) struct PendingSync {
    /// The `Ready` number and sync point of each group. A later point covers an earlier one.
    points: IdMap<(u64, SyncPoint)>,
    /// When the oldest of the points was requested.
    requested_at: Option<Duration>,
    journal: bool,
    /// Checkpoints of entries that this sync makes durable, by group.
    checkpoints: Vec<(u64, FileTask)>,
    /// Removed groups. Each sender is signalled once the group's files are no longer in use.
    removed: Vec<(u64, oneshot::Sender<()>)>,
    stop: bool,
    backlog: Backlog,
}

impl PendingSync {
    /// Whether the only work is to sync logs, which may be delayed or done inline.
    fn has_only_points(&self) -> bool {
        !self.journal && self.checkpoints.is_empty() && self.removed.is_empty() && !self.stop
    }

    fn is_empty(&self) -> bool {
        self.points.is_empty() && self.has_only_points()
    }

    /// Takes the sync points of the logs, ordered by group.
    pub(crate) fn take_points(&mut self) -> Vec<GroupSyncPoint> {
        let point = |(group, (number, point))| GroupSyncPoint { group, number, point };
        let mut points: Vec<_> = self.points.drain().map(point).collect();
        points.sort_unstable_by_key(|point| point.group);
        points
    }
}

/// The state that the syncer's thread shares with the threads that submit work.
#[derive(Debug, Default)]
struct State {
    pending: PendingSync,
    pacer: SyncPacer,
    /// Why the syncer's thread is waiting although there is work.
    delay: Option<Delay>,
    /// A sync is running on some thread. At most one runs at a time.
    running: bool,
    /// The number of syncs that have begun.
    begun: u64,
    /// A sync failed or was abandoned, so no further sync may run.
    is_aborted: bool,
}

impl State {
    /// Whether the syncer's thread has a reason to wake up.
    fn is_due(&self) -> bool {
        let is_delayed = |delay: Delay| {
            self.pending.has_only_points() && delay.applies_to(&self.pending.backlog)
        };
        !self.pending.is_empty() && !self.running && !self.delay.is_some_and(is_delayed)
    }

    fn next_delay(&self, now: Duration) -> Option<(Delay, Duration)> {
        self.pacer.delay(&self.pending.backlog, now).filter(|_| self.pending.has_only_points())
    }

    /// Takes the queued work and marks a sync as running.
    fn begin(&mut self) -> PendingSync {
        self.running = true;
        self.begun += 1;
        std::mem::take(&mut self.pending)
    }
}

/// The state that one worker iteration needs to make durable.
#[derive(Debug, Default)]
pub(crate) struct SyncRequest {
    pub(crate) points: Vec<GroupSyncPoint>,
    /// Hard states were put into the journal.
    pub(crate) journal: bool,
    /// Checkpoints to write once the points are durable, by group.
    pub(crate) checkpoints: Vec<(u64, FileTask)>,
    /// The appends that the points cover.
    pub(crate) backlog: Backlog,
    /// The monotonic time of the request.
    pub(crate) requested_at: Duration,
}

/// A worker's queue of pending syncs.
pub(crate) struct Syncer {
    state: RankedLock<Mutex<State>>,
    arrived: Condvar,
    journal: Arc<SharedJournal>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    file_tasks: FileTasks,
    /// Limits the runtime threads that all of the node's syncers block together.
    inline_syncs: Arc<Semaphore>,
    /// Called once, with the reason, when the node must stop.
    fatal: Arc<dyn Fn(String) + Send + Sync>,
}

impl Syncer {
    pub(crate) fn new(
        journal: Arc<SharedJournal>,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
        file_tasks: FileTasks,
        inline_syncs: Arc<Semaphore>,
        fatal: Arc<dyn Fn(String) + Send + Sync>,
    ) -> Self {
        Self {
            state: RankedLock::new(Rank::PendingSync, Mutex::default()),
            arrived: Condvar::new(),
            journal,
            clock,
            metrics,
            file_tasks,
            inline_syncs,
            fatal,
        }
    }

    /// Queues a request. If the calling thread may block, the disk is fast and idle, and little is
    /// queued, returns a permit to sync on that thread, which saves two thread handoffs.
    pub(crate) fn submit(
        self: &Arc<Self>,
        request: SyncRequest,
        may_sync: MaySync,
    ) -> Option<InlineSyncPermit> {
        let mut state = self.state.lock();
        let is_idle = !state.running && !state.is_aborted && !state.is_due();
        let pending = &mut state.pending;
        pending.points.reserve(request.points.len());
        for synced in request.points {
            pending.requested_at.get_or_insert(request.requested_at);
            pending.points.insert(synced.group, (synced.number, synced.point));
        }
        pending.journal |= request.journal;
        pending.checkpoints.extend(request.checkpoints);
        pending.backlog.add(request.backlog);
        if may_sync == MaySync::Yes
            && is_idle
            && pending.has_only_points()
            && pending.backlog.bytes <= INLINE_BYTES_MAX as u64
            && pending.points.len() <= INLINE_GROUPS_MAX
            && state.pacer.allows_inline()
            && let Ok(thread) = Arc::clone(&self.inline_syncs).try_acquire_owned()
        {
            let pending = state.begin();
            let syncer = Arc::clone(self);
            return Some(InlineSyncPermit { syncer, pending, is_done: false, _thread: thread });
        }
        self.wake_if_due(&state);
        None
    }

    fn wake_if_due(&self, state: &State) {
        if state.is_due() {
            self.arrived.notify_one();
        }
    }

    /// Drops a removed replica's pending sync. Signals `done` once it has no running sync or file
    /// task.
    pub(crate) fn remove(&self, group: u64, done: oneshot::Sender<()>) {
        let mut state = self.state.lock();
        if state.is_aborted {
            // Its files are not in use. Dropping the sender wakes the caller.
            return;
        }
        state.pending.points.remove(&group);
        state.pending.removed.push((group, done));
        self.wake_if_due(&state);
    }

    /// Returns the number of the sync that is running, if one is.
    pub(crate) fn running(&self) -> Option<u64> {
        let state = self.state.lock();
        state.running.then_some(state.begun)
    }

    /// Returns the number of syncs that have begun.
    pub(crate) fn begun(&self) -> u64 {
        self.state.lock().begun
    }

    /// Stops the thread once the submitted work is done.
    pub(crate) fn stop(&self) {
        self.state.lock().pending.stop = true;
        self.arrived.notify_one();
    }

    /// Runs the syncer's thread until it is stopped or a sync fails on any thread.
    pub(crate) fn run(&self, inbox: &dyn Queue) {
        while let Some(mut pending) = self.take() {
            let Some(synced) = self.try_sync(&mut pending) else { return self.abort() };
            if !self.complete(synced, pending, inbox) {
                return;
            }
        }
    }

    /// Reports a completed sync to the worker. Returns false if the thread must stop.
    pub(crate) fn complete(
        &self,
        synced: Vec<GroupSyncPoint>,
        pending: PendingSync,
        inbox: &dyn Queue,
    ) -> bool {
        // Queue the checkpoints first, because reporting the sync commits entries, and applying
        // those may drop the segments that the checkpoints cover.
        for (group, checkpoint) in pending.checkpoints {
            self.file_tasks.submit(group, checkpoint);
        }
        inbox.push_and_run(Input::Synced(synced));
        for (group, done) in pending.removed {
            self.file_tasks.submit(group, FileTask::Barrier(done));
        }
        if !pending.stop {
            self.mark_idle();
        }
        !pending.stop
    }

    /// Waits for the next batch to sync. Returns `None` once syncing has been aborted.
    fn take(&self) -> Option<PendingSync> {
        let mut state = self.state.lock();
        loop {
            while !state.is_aborted && !state.is_due() {
                state.wait(&self.arrived);
            }
            if let Some((delay, timeout)) = state.next_delay(self.clock.monotonic()) {
                state.delay = Some(delay);
                state.wait_while_for(&self.arrived, |it| !it.is_aborted && !it.is_due(), timeout);
                state.delay = None;
                let backlog = state.pending.backlog;
                state.pacer.record_delay(delay, &backlog);
            }
            if state.is_aborted {
                return None;
            }
            // An inline sync may have taken the work during the delay.
            if state.is_due() {
                return Some(state.begin());
            }
        }
    }

    /// Returns the next batch to sync, if any, without blocking.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn take_now(&self) -> Option<PendingSync> {
        let mut state = self.state.lock();
        state.delay = state.next_delay(self.clock.monotonic()).map(|(delay, _)| delay);
        (!state.is_aborted && state.is_due()).then(|| state.begin())
    }

    /// Stops all syncing permanently and releases the waiters.
    fn abort(&self) {
        *self.state.lock() = State { is_aborted: true, ..State::default() };
        self.arrived.notify_one();
    }

    /// Marks the running sync as finished.
    fn mark_idle(&self) {
        let mut state = self.state.lock();
        state.running = false;
        self.wake_if_due(&state);
    }

    /// Syncs the journal if requested, then the logs. Returns the points that are now durable, or
    /// `None` if the node must stop.
    pub(crate) fn try_sync(&self, pending: &mut PendingSync) -> Option<Vec<GroupSyncPoint>> {
        let points = pending.take_points();
        let Err(error) = self.sync(pending, &points) else { return Some(points) };
        // Retrying is unsafe ("fsyncgate"): the failed pages may already be marked clean.
        (self.fatal)(format!(
            "fsync failed: {error}. The node is stopping to avoid acknowledging writes that may be lost. Replace or repair the disk, then restart the node"
        ));
        None
    }

    fn sync(&self, pending: &PendingSync, points: &[GroupSyncPoint]) -> std::io::Result<()> {
        if pending.journal {
            // A term must be durable no later than the entries of that term.
            let point = self.journal.lock().sync_point();
            point.sync()?;
        }
        if points.is_empty() {
            return Ok(());
        }
        let started = self.clock.monotonic();
        let points: Vec<SyncPoint> = points.iter().map(|synced| synced.point.clone()).collect();
        sync_group(&points)?;
        let now = self.clock.monotonic();
        self.metrics.sync_done((now - started).as_secs_f64(), points.len());
        let requested_at = pending.requested_at.unwrap_or(started);
        self.metrics.write_stage(WriteStage::SyncWait, requested_at, started);
        self.metrics.write_stage(WriteStage::Sync, started, now);
        let mut state = self.state.lock();
        let in_flight = pending.backlog.entries + state.pending.backlog.entries;
        state.pacer.record_sync(now - started, in_flight, now);
        Ok(())
    }
}

/// An exclusive permit to sync on the current thread. Dropping it without a successful sync stops
/// all syncing, because later writes may depend on the unsynced ones.
pub(crate) struct InlineSyncPermit {
    syncer: Arc<Syncer>,
    pending: PendingSync,
    is_done: bool,
    _thread: OwnedSemaphorePermit,
}

impl InlineSyncPermit {
    /// Syncs the logs. Returns the points that are now durable, or `None` if the node must stop.
    pub(crate) fn sync(mut self) -> Option<Vec<GroupSyncPoint>> {
        let synced = self.syncer.try_sync(&mut self.pending);
        self.is_done = synced.is_some();
        synced
    }
}

impl Drop for InlineSyncPermit {
    fn drop(&mut self) {
        if self.is_done { self.syncer.mark_idle() } else { self.syncer.abort() }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::mpsc;

    use highwater_storage::{
        Disk, EntryMeta, HardStateJournal, Log, LogOptions, LogStart, SimDisk, SimOp,
    };

    use super::*;
    use crate::env::{SystemClock, spawn_thread};
    use crate::replica::runtime::inbox::Inbox;

    /// Starts a syncer thread. Returns the syncer, a channel that signals the thread's exit, and a
    /// point to sync.
    fn start(
        disk: &SimDisk,
        inline_syncs: Arc<Semaphore>,
    ) -> (Arc<Syncer>, mpsc::Receiver<()>, GroupSyncPoint) {
        let dir = Path::new("data");
        disk.create_dir_all(dir).unwrap();
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let (journal, _) = HardStateJournal::open(Arc::clone(&disk), dir).unwrap();
        let start = LogStart { first_index: 1, prev_term: 0, next_offset: 0 };
        let mut log = Log::create(disk, &dir.join("log"), start, LogOptions::default()).unwrap();
        let meta = EntryMeta {
            index: 1,
            term: 1,
            kind: 1,
            offset_span: 0,
            append_time_ms: 0,
            max_timestamp_ms: 0,
        };
        log.append(&meta, &[b"entry"]).unwrap();
        let (file_tasks, _) = FileTasks::new();
        let journal = Arc::new(RankedLock::new(Rank::Journal, Mutex::new(journal)));
        let clock = Arc::new(SystemClock::new());
        let syncer =
            Syncer::new(journal, clock, Arc::default(), file_tasks, inline_syncs, Arc::new(|_| {}));
        let syncer = Arc::new(syncer);
        let (end, exited) = mpsc::channel();
        let running = Arc::clone(&syncer);
        spawn_thread("sync", move || {
            running.run(&Inbox::new(Arc::new(SystemClock::new()), Arc::default()));
            let _ = end.send(());
        })
        .unwrap();
        (syncer, exited, GroupSyncPoint { group: 1, number: 1, point: log.sync_point() })
    }

    fn begin_inline(syncer: &Arc<Syncer>, point: GroupSyncPoint) -> Option<InlineSyncPermit> {
        syncer.submit(SyncRequest { points: vec![point], ..SyncRequest::default() }, MaySync::Yes)
    }

    /// An embedded broker joins this thread on shutdown.
    #[test]
    fn thread_exits_after_a_failed_or_abandoned_inline_sync() {
        for fails in [true, false] {
            let disk = SimDisk::new(1);
            let (syncer, exited, synced) = start(&disk, Semaphore::new(2).into());
            let copy = || GroupSyncPoint { point: synced.point.clone(), ..synced };
            let permit = begin_inline(&syncer, copy()).expect("no other sync is running");
            assert!(begin_inline(&syncer, copy()).is_none(), "one at a time");
            if fails {
                disk.fail_next(SimOp::Sync, std::io::ErrorKind::Other);
                assert!(permit.sync().is_none());
            } else {
                // This simulates a panic before the sync.
                drop(permit);
            }
            let (done, removed) = oneshot::channel();
            syncer.remove(1, done);
            assert!(removed.blocking_recv().is_err(), "the waiter is released");
            syncer.stop();
            exited.recv_timeout(Duration::from_secs(60)).expect("the thread exits");
            assert!(begin_inline(&syncer, synced).is_none());
        }
    }

    #[test]
    fn syncers_of_a_node_block_one_runtime_thread_at_a_time() {
        let shared = Arc::new(Semaphore::new(1));
        let [first, second, third] =
            [1, 2, 3].map(|seed| start(&SimDisk::new(seed), Arc::clone(&shared)));
        let permit = begin_inline(&first.0, first.2).unwrap();
        assert!(begin_inline(&second.0, second.2).is_none());
        permit.sync().unwrap();
        assert!(begin_inline(&third.0, third.2).is_some());
        [first.0, second.0, third.0].iter().for_each(|syncer| syncer.stop());
    }

    #[test]
    fn thread_keeps_running_after_a_successful_inline_sync() {
        let (syncer, exited, synced) = start(&SimDisk::new(1), Semaphore::new(1).into());
        assert_eq!(begin_inline(&syncer, synced).unwrap().sync().unwrap().len(), 1);
        syncer.stop();
        exited.recv_timeout(Duration::from_secs(60)).expect("the thread stops on request");
    }
}
