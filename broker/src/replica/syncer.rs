//! What makes appends durable: group commit without a timer.
//!
//! Owns: the order journal, then logs, and the thread that does it; checkpoints are left to `chores` once what they speak of is durable. While one sync runs, the next group gathers.
//! Whoever has little to sync while nothing else is synced does it without the thread. Never: retries a failed
//! sync; the node stops instead, since pages that failed to reach the disk may be marked clean.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{SyncPoint, sync_group};
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use super::file_tasks::{FileTask, FileTasks, SharedJournal};
use super::input::{Input, MaySync, Queue, Synced};
use crate::env::Clock;
use crate::locks::{Ordered, Rank};
use crate::metrics::Metrics;

/// A disk that takes longer than this keeps only its own thread waiting.
const SYNC_HERE_MAX: Duration = Duration::from_millis(2);

/// What waits for the next sync.
#[derive(Debug, Default)]
pub(super) struct Gathered {
    /// By group; a later point covers an earlier one.
    points: BTreeMap<u64, (u64, SyncPoint)>,
    pub(super) journal: bool,
    /// Checkpoints of what this makes durable, by group.
    checkpoints: Vec<(u64, FileTask)>,
    /// Groups that are gone: nothing of them is touched any more once this is answered.
    removed: Vec<(u64, oneshot::Sender<()>)>,
    stop: bool,
    /// A sync is running, on whatever thread. There is never a second one.
    running: bool,
    /// One has failed, or was given up: nothing is synced any more.
    has_ended: bool,
}

impl Gathered {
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

    /// Takes all of it to be synced; the next group gathers.
    fn begin(&mut self) -> Self {
        std::mem::replace(self, Self { running: true, ..Self::default() })
    }

    /// The logs among it.
    pub(super) fn take_points(&mut self) -> Vec<Synced> {
        let point = |(group, (number, point))| Synced { group, number, point };
        std::mem::take(&mut self.points).into_iter().map(point).collect()
    }
}

/// What one burst of a worker wants made durable.
#[derive(Debug, Default)]
pub(crate) struct SyncRequest {
    pub(crate) points: Vec<Synced>,
    /// Hard states were put into the journal.
    pub(crate) journal: bool,
    /// To be left once the points are durable, by group.
    pub(crate) checkpoints: Vec<(u64, FileTask)>,
}

/// What waits for the disk, and the means to sync it.
pub(crate) struct Syncer {
    gathered: Ordered<Mutex<Gathered>>,
    arrived: Condvar,
    /// How long syncs take of late.
    recent: Ordered<Mutex<Duration>>,
    journal: Arc<SharedJournal>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    chores: FileTasks,
    /// Called once, with the reason, when the node must stop.
    fatal: Arc<dyn Fn(String) + Send + Sync>,
}

impl Syncer {
    pub(crate) fn new(
        journal: Arc<SharedJournal>,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
        chores: FileTasks,
        fatal: Arc<dyn Fn(String) + Send + Sync>,
    ) -> Self {
        Self {
            gathered: Ordered::new(Rank::Gathered, Mutex::default()),
            arrived: Condvar::new(),
            recent: Ordered::new(Rank::Recent, Mutex::default()),
            journal,
            clock,
            metrics,
            chores,
            fatal,
        }
    }

    /// Has the syncer's thread make these durable.
    pub(crate) fn submit(&self, request: SyncRequest) {
        let mut gathered = self.gathered.lock();
        for synced in request.points {
            gathered.points.insert(synced.group, (synced.number, synced.point));
        }
        gathered.journal |= request.journal;
        gathered.checkpoints.extend(request.checkpoints);
        self.arrived.notify_one();
    }

    /// A replica is gone; answered when no sync of it is running or waiting, and none of its chores.
    pub(crate) fn remove(&self, group: u64, done: oneshot::Sender<()>) {
        let mut gathered = self.gathered.lock();
        if gathered.has_ended {
            // Nothing of it is touched: whoever waits is told by the sender being dropped.
            return;
        }
        gathered.points.remove(&group);
        gathered.removed.push((group, done));
        self.arrived.notify_one();
    }

    /// Ends the thread after what has been submitted.
    pub(crate) fn stop(&self) {
        self.gathered.lock().stop = true;
        self.arrived.notify_one();
    }

    /// Lets a thread that has little to sync do it itself, which spares two hand-overs, if nothing else is synced or waits to be, and the disk
    /// answers quickly.
    pub(crate) fn begin_here(self: &Arc<Self>) -> Option<SyncHere> {
        let mut gathered = self.gathered.lock();
        let is_busy = gathered.running || gathered.has_ended || !gathered.is_empty();
        if is_busy || *self.recent.lock() > SYNC_HERE_MAX {
            return None;
        }
        gathered.running = true;
        Some(SyncHere { syncer: Arc::clone(self), is_done: false })
    }

    /// The thread: runs until stopped or until a sync fails, on whatever thread.
    pub(crate) fn run(&self, inbox: &dyn Queue) {
        while let Some(mut gathered) = self.take() {
            let synced = gathered.take_points();
            if !self.try_sync(gathered.journal, &synced) {
                return self.end();
            }
            if !self.tell(synced, gathered, inbox) {
                return;
            }
        }
    }

    /// Tells the worker what is durable now. False if nothing follows.
    pub(super) fn tell(&self, synced: Vec<Synced>, gathered: Gathered, inbox: &dyn Queue) -> bool {
        // First, for what is committed by this may let the segments go that they speak of.
        for (group, checkpoint) in gathered.checkpoints {
            self.chores.leave(group, checkpoint);
        }
        inbox.push_and_work(Input::Synced(synced), MaySync::No);
        for (group, done) in gathered.removed {
            self.chores.leave(group, FileTask::Say(done));
        }
        if !gathered.stop {
            self.rest();
        }
        !gathered.stop
    }

    /// What is to be synced next; `None` at the end.
    fn take(&self) -> Option<Gathered> {
        let mut gathered = self.gathered.lock();
        while !gathered.has_ended && !gathered.is_due() {
            gathered.wait(&self.arrived);
        }
        (!gathered.has_ended).then(|| gathered.begin())
    }

    /// The same for who does not wait.
    #[cfg(test)]
    pub(super) fn take_now(&self) -> Option<Gathered> {
        let mut gathered = self.gathered.lock();
        (!gathered.has_ended && gathered.is_due()).then(|| gathered.begin())
    }

    /// Nothing is synced any more, and nobody waits for it.
    fn end(&self) {
        *self.gathered.lock() = Gathered { has_ended: true, ..Gathered::default() };
        self.arrived.notify_one();
    }

    /// No sync is running any more.
    fn rest(&self) {
        let mut gathered = self.gathered.lock();
        gathered.running = false;
        if !gathered.is_empty() {
            self.arrived.notify_one();
        }
    }

    /// False if the node must stop.
    pub(super) fn try_sync(&self, journal: bool, points: &[Synced]) -> bool {
        let Err(error) = self.sync(journal, points) else { return true };
        // The error page says why this is not retried: RELIABILITY, "fsyncgate".
        (self.fatal)(format!(
            "fsync failed: {error}. The node stops, so that it acknowledges nothing that may be lost. Replace or repair the disk, then start again"
        ));
        false
    }

    fn sync(&self, journal: bool, points: &[Synced]) -> std::io::Result<()> {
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
        let took = self.clock.monotonic() - started;
        self.metrics.sync_done(took.as_secs_f64(), points.len());
        let mut recent = self.recent.lock();
        // A slow one is remembered for some time.
        *recent = took.max(*recent - *recent / 8);
        Ok(())
    }
}

/// The right to sync on the thread that holds this: nobody else does meanwhile. Let go without a sync that succeeded, it ends all syncing: what
/// comes later may rest on what should have become durable.
pub(crate) struct SyncHere {
    syncer: Arc<Syncer>,
    is_done: bool,
}

impl SyncHere {
    /// Makes these durable. False if the node must stop.
    pub(crate) fn sync(mut self, points: &[Synced]) -> bool {
        self.is_done = self.syncer.try_sync(false, points);
        self.is_done
    }
}

impl Drop for SyncHere {
    fn drop(&mut self) {
        if self.is_done { self.syncer.rest() } else { self.syncer.end() }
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

    /// A syncer with its thread, whose end is told, and something to sync.
    fn start(disk: &SimDisk) -> (Arc<Syncer>, mpsc::Receiver<()>, Synced) {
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
        let (chores, _) = FileTasks::new();
        let journal = Arc::new(Ordered::new(Rank::Journal, Mutex::new(journal)));
        let clock = Arc::new(SystemClock::new());
        let syncer = Syncer::new(journal, clock, Arc::default(), chores, Arc::new(|_| {}));
        let syncer = Arc::new(syncer);
        let (end, ended) = mpsc::channel();
        let running = Arc::clone(&syncer);
        spawn_thread("sync", move || {
            running.run(&Inbox::default());
            let _ = end.send(());
        })
        .unwrap();
        (syncer, ended, Synced { group: 1, number: 1, point: log.sync_point() })
    }

    /// A broker in somebody else's process waits for this thread when it stops.
    #[test]
    fn the_thread_ends_after_a_sync_on_another_one_that_failed_or_never_came() {
        for fails in [true, false] {
            let disk = SimDisk::new(1);
            let (syncer, ended, synced) = start(&disk);
            let here = syncer.begin_here().expect("nothing else is synced");
            assert!(syncer.begin_here().is_none(), "one at a time");
            if fails {
                disk.fail_next(SimOp::Sync, std::io::ErrorKind::Other);
                assert!(!here.sync(&[synced]));
            } else {
                // As by a panic on the way to it.
                drop(here);
            }
            let (done, removed) = oneshot::channel();
            syncer.remove(1, done);
            assert!(removed.blocking_recv().is_err(), "nobody waits for it in vain");
            syncer.stop();
            ended.recv_timeout(Duration::from_secs(60)).expect("the thread ends");
            assert!(syncer.begin_here().is_none());
        }
    }

    #[test]
    fn after_one_that_succeeded_the_thread_goes_on() {
        let (syncer, ended, synced) = start(&SimDisk::new(1));
        assert!(syncer.begin_here().unwrap().sync(&[synced]));
        syncer.stop();
        ended.recv_timeout(Duration::from_secs(60)).expect("it was asked to end");
    }
}
