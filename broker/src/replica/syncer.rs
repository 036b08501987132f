//! Makes appends durable, using group commit without a timer: the next batch accumulates while an
//! fsync runs.
//!
//! The hard-state journal is synced before the logs. Checkpoints go to the file threads once their
//! entries are durable. If the syncer is idle, a caller with a small write may sync inline.
//!
//! A failed fsync is never retried. The node stops instead, because the kernel may have marked the
//! unwritten pages clean.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{SyncPoint, sync_group};
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use super::file_tasks::{FileTask, FileTasks, SharedJournal};
use super::input::{GroupSyncPoint, Input, MaySync, Queue};
use crate::env::Clock;
use crate::locks::{Rank, RankedLock};
use crate::metrics::Metrics;

/// Inline syncs are disabled while recent syncs take longer than this.
const INLINE_SYNC_LATENCY_MAX: Duration = Duration::from_millis(2);

/// The work that is queued for the next sync.
#[derive(Debug, Default)]
pub(super) struct PendingSync {
    /// The `Ready` number and sync point of each group. A later point covers an earlier one.
    points: BTreeMap<u64, (u64, SyncPoint)>,
    pub(super) journal: bool,
    /// Checkpoints of entries that this sync makes durable, by group.
    checkpoints: Vec<(u64, FileTask)>,
    /// Removed groups. Each sender is signalled once the group's files are no longer in use.
    removed: Vec<(u64, oneshot::Sender<()>)>,
    stop: bool,
    /// A sync is running on some thread. At most one runs at a time.
    running: bool,
    /// A sync failed or was abandoned, so no further sync may run.
    is_aborted: bool,
}

impl PendingSync {
    fn is_empty(&self) -> bool {
        self.points.is_empty()
            && !self.journal
            && self.checkpoints.is_empty()
            && self.removed.is_empty()
            && !self.stop
    }

    fn is_due(&self) -> bool {
        !self.is_empty() && !self.running
    }

    /// Takes the queued work and marks a sync as running.
    fn begin(&mut self) -> Self {
        std::mem::replace(self, Self { running: true, ..Self::default() })
    }

    /// Takes the sync points of the logs.
    pub(super) fn take_points(&mut self) -> Vec<GroupSyncPoint> {
        let point = |(group, (number, point))| GroupSyncPoint { group, number, point };
        std::mem::take(&mut self.points).into_iter().map(point).collect()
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
}

/// A worker's queue of pending syncs.
pub(crate) struct Syncer {
    pending: RankedLock<Mutex<PendingSync>>,
    arrived: Condvar,
    /// A decaying maximum of the sync latency.
    recent_latency: RankedLock<Mutex<Duration>>,
    journal: Arc<SharedJournal>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    file_tasks: FileTasks,
    /// Called once, with the reason, when the node must stop.
    fatal: Arc<dyn Fn(String) + Send + Sync>,
}

impl Syncer {
    pub(crate) fn new(
        journal: Arc<SharedJournal>,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
        file_tasks: FileTasks,
        fatal: Arc<dyn Fn(String) + Send + Sync>,
    ) -> Self {
        Self {
            pending: RankedLock::new(Rank::PendingSync, Mutex::default()),
            arrived: Condvar::new(),
            recent_latency: RankedLock::new(Rank::SyncLatency, Mutex::default()),
            journal,
            clock,
            metrics,
            file_tasks,
            fatal,
        }
    }

    /// Queues a request for the syncer's thread.
    pub(crate) fn submit(&self, request: SyncRequest) {
        let mut pending = self.pending.lock();
        for synced in request.points {
            pending.points.insert(synced.group, (synced.number, synced.point));
        }
        pending.journal |= request.journal;
        pending.checkpoints.extend(request.checkpoints);
        self.arrived.notify_one();
    }

    /// Drops a removed replica's pending sync. Signals `done` once it has no running sync or file
    /// task.
    pub(crate) fn remove(&self, group: u64, done: oneshot::Sender<()>) {
        let mut pending = self.pending.lock();
        if pending.is_aborted {
            // Its files are not in use. Dropping the sender wakes the caller.
            return;
        }
        pending.points.remove(&group);
        pending.removed.push((group, done));
        self.arrived.notify_one();
    }

    /// Stops the thread once the submitted work is done.
    pub(crate) fn stop(&self) {
        self.pending.lock().stop = true;
        self.arrived.notify_one();
    }

    /// Returns a permit to sync on the calling thread, which saves two thread handoffs. Returns
    /// `None` if another sync is running or queued, or if the disk is slow.
    pub(crate) fn try_begin_inline(self: &Arc<Self>) -> Option<InlineSyncPermit> {
        let mut pending = self.pending.lock();
        let is_busy = pending.running || pending.is_aborted || !pending.is_empty();
        if is_busy || *self.recent_latency.lock() > INLINE_SYNC_LATENCY_MAX {
            return None;
        }
        pending.running = true;
        Some(InlineSyncPermit { syncer: Arc::clone(self), is_done: false })
    }

    /// Runs the syncer's thread until it is stopped or a sync fails on any thread.
    pub(crate) fn run(&self, inbox: &dyn Queue) {
        while let Some(mut pending) = self.take() {
            let synced = pending.take_points();
            if !self.try_sync(pending.journal, &synced) {
                return self.abort();
            }
            if !self.complete(synced, pending, inbox) {
                return;
            }
        }
    }

    /// Reports a completed sync to the worker. Returns false if the thread must stop.
    pub(super) fn complete(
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
        inbox.push_and_run(Input::Synced(synced), MaySync::No);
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
        let mut pending = self.pending.lock();
        while !pending.is_aborted && !pending.is_due() {
            pending.wait(&self.arrived);
        }
        (!pending.is_aborted).then(|| pending.begin())
    }

    /// Returns the next batch to sync, if any, without blocking.
    #[cfg(test)]
    pub(super) fn take_now(&self) -> Option<PendingSync> {
        let mut pending = self.pending.lock();
        (!pending.is_aborted && pending.is_due()).then(|| pending.begin())
    }

    /// Stops all syncing permanently and releases the waiters.
    fn abort(&self) {
        *self.pending.lock() = PendingSync { is_aborted: true, ..PendingSync::default() };
        self.arrived.notify_one();
    }

    /// Marks the running sync as finished.
    fn mark_idle(&self) {
        let mut pending = self.pending.lock();
        pending.running = false;
        if !pending.is_empty() {
            self.arrived.notify_one();
        }
    }

    /// Syncs the journal if requested, then the logs. Returns false if the node must stop.
    pub(super) fn try_sync(&self, journal: bool, points: &[GroupSyncPoint]) -> bool {
        let Err(error) = self.sync(journal, points) else { return true };
        // Retrying is unsafe ("fsyncgate"): the failed pages may already be marked clean.
        (self.fatal)(format!(
            "fsync failed: {error}. The node is stopping to avoid acknowledging writes that may be lost. Replace or repair the disk, then restart the node"
        ));
        false
    }

    fn sync(&self, journal: bool, points: &[GroupSyncPoint]) -> std::io::Result<()> {
        if journal {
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
        let elapsed = self.clock.monotonic() - started;
        self.metrics.sync_done(elapsed.as_secs_f64(), points.len());
        let mut recent_latency = self.recent_latency.lock();
        // Decay slowly, so that one slow sync disables inline syncs for a while.
        *recent_latency = elapsed.max(*recent_latency - *recent_latency / 8);
        Ok(())
    }
}

/// An exclusive permit to sync on the current thread. Dropping it without a successful sync stops
/// all syncing, because later writes may depend on the unsynced ones.
pub(crate) struct InlineSyncPermit {
    syncer: Arc<Syncer>,
    is_done: bool,
}

impl InlineSyncPermit {
    /// Syncs the logs. Returns false if the node must stop.
    pub(crate) fn sync(mut self, points: &[GroupSyncPoint]) -> bool {
        self.is_done = self.syncer.try_sync(false, points);
        self.is_done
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
    use crate::replica::inbox::Inbox;

    /// Starts a syncer thread. Returns the syncer, a channel that signals the thread's exit, and a
    /// point to sync.
    fn start(disk: &SimDisk) -> (Arc<Syncer>, mpsc::Receiver<()>, GroupSyncPoint) {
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
        let syncer = Syncer::new(journal, clock, Arc::default(), file_tasks, Arc::new(|_| {}));
        let syncer = Arc::new(syncer);
        let (end, exited) = mpsc::channel();
        let running = Arc::clone(&syncer);
        spawn_thread("sync", move || {
            running.run(&Inbox::default());
            let _ = end.send(());
        })
        .unwrap();
        (syncer, exited, GroupSyncPoint { group: 1, number: 1, point: log.sync_point() })
    }

    /// An embedded broker joins this thread on shutdown.
    #[test]
    fn thread_exits_after_a_failed_or_abandoned_inline_sync() {
        for fails in [true, false] {
            let disk = SimDisk::new(1);
            let (syncer, exited, synced) = start(&disk);
            let permit = syncer.try_begin_inline().expect("no other sync is running");
            assert!(syncer.try_begin_inline().is_none(), "one at a time");
            if fails {
                disk.fail_next(SimOp::Sync, std::io::ErrorKind::Other);
                assert!(!permit.sync(&[synced]));
            } else {
                // This simulates a panic before the sync.
                drop(permit);
            }
            let (done, removed) = oneshot::channel();
            syncer.remove(1, done);
            assert!(removed.blocking_recv().is_err(), "the waiter is released");
            syncer.stop();
            exited.recv_timeout(Duration::from_secs(60)).expect("the thread exits");
            assert!(syncer.try_begin_inline().is_none());
        }
    }

    #[test]
    fn thread_keeps_running_after_a_successful_inline_sync() {
        let (syncer, exited, synced) = start(&SimDisk::new(1));
        assert!(syncer.try_begin_inline().unwrap().sync(&[synced]));
        syncer.stop();
        exited.recv_timeout(Duration::from_secs(60)).expect("the thread stops on request");
    }
}
