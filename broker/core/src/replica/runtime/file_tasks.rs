//! Background threads for slow file work: writing checkpoints and log starts, and removing old
//! segments.
//!
//! Each group's tasks run in order on one thread. Producers and readers never wait for them. The
//! queues are bounded by the replicas: each has at most one discard in progress, and one checkpoint
//! per sealed segment.

use std::fmt;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};

use highwater_storage::{HardStateJournal, LogReader, ReplicaProgress};
use highwater_wire::internal::ReplicaCheckpoint;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::input::{Input, Queue};
use crate::locks::RankedLock;
use crate::replica::core::{DiscardRequest, DiscardedSegments};
use crate::replica::files::checkpoint::ReplicaFiles;

/// Number of threads. They mostly wait for the disk, since removing a file can take milliseconds.
const THREADS: usize = 4;
/// Limit on the tasks per batch. Each keeps a few files open, and removing a replica waits for the
/// batch.
const BATCH_MAX: usize = 32;

/// The hard-state journal, shared by the workers, the syncers and the file threads.
pub(crate) type SharedJournal = RankedLock<Mutex<HardStateJournal>>;

/// A function that writes to the journal, and reports the result itself.
pub(crate) struct JournalChange(pub(crate) Box<dyn FnOnce(&SharedJournal) + Send>);

impl fmt::Debug for JournalChange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JournalChange")
    }
}

/// A background file operation.
#[derive(Debug)]
pub(crate) enum FileTask {
    /// Write a checkpoint of a durable entry.
    Checkpoint(ReplicaFiles, LogReader, Box<ReplicaCheckpoint>),
    /// Store the state needed to drop a group's segments, then notify its worker.
    Discard { group: u64, discard: Box<DiscardRequest>, worker: Arc<dyn Queue> },
    /// Record the progress of replicas in the journal, by journal key.
    RecordProgress(Vec<(u64, ReplicaProgress)>),
    /// Change the journal.
    ChangeJournal(JournalChange),
    /// Remove files that are no longer used.
    Remove(DiscardedSegments),
    /// Signal the sender once all earlier tasks are done.
    Barrier(oneshot::Sender<()>),
    /// Stop the thread.
    Stop,
}

/// The queues of the file threads. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct FileTasks(Arc<[Sender<FileTask>]>);

impl FileTasks {
    /// Creates the queues. Pass each receiver to [`run`] on its own thread.
    pub(crate) fn new() -> (Self, Vec<Receiver<FileTask>>) {
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..THREADS).map(|_| mpsc::channel()).unzip();
        (Self(senders.into()), receivers)
    }

    /// Queues a task for a group. After shutdown the task is dropped, and the next start cleans up.
    pub(crate) fn submit(&self, group: u64, task: FileTask) {
        if let Some(thread) = usize::try_from(group).ok().and_then(|n| self.0.get(n % THREADS)) {
            let _ = thread.send(task);
        }
    }

    /// Stops the threads once their queued tasks are done.
    pub(crate) fn stop(&self) {
        self.0.iter().for_each(|thread| drop(thread.send(FileTask::Stop)));
    }
}

/// Runs a file thread until it is stopped. Queued tasks are batched so that concurrent discards
/// share their fsyncs. Otherwise a busy node would fall behind and its logs would grow.
pub(crate) fn run(
    tasks: &Receiver<FileTask>,
    journal: &SharedJournal,
    fatal: &(dyn Fn(String) + Send + Sync),
) {
    while let Ok(first) = tasks.recv() {
        let batch = std::iter::once(first).chain(tasks.try_iter().take(BATCH_MAX));
        if !run_batch(batch, journal, fatal) {
            return;
        }
    }
}

/// Runs a batch of tasks. Returns false if the thread must stop.
pub(crate) fn run_batch(
    tasks: impl Iterator<Item = FileTask>,
    journal: &SharedJournal,
    fatal: &(dyn Fn(String) + Send + Sync),
) -> bool {
    let mut discards = Discards::default();
    for task in tasks {
        match task {
            FileTask::Checkpoint(files, log, checkpoint) => {
                // A failure is harmless: recovery can use an older checkpoint and replay more of
                // the log.
                if let Err(error) = files.write_checkpoint_unsynced(&log, &checkpoint) {
                    tracing::warn!(%error, "a checkpoint could not be written");
                }
            }
            FileTask::Discard { group, discard, worker } => discards.add(group, *discard, worker),
            FileTask::RecordProgress(reached) => {
                if let Err(error) = record_progress(journal, &reached) {
                    fatal(format!("the hard-state journal cannot be synced: {error}"));
                    return false;
                }
            }
            FileTask::ChangeJournal(change) => change.0(journal),
            FileTask::Remove(discarded) => discarded.remove_files(),
            FileTask::Barrier(done) => {
                discards.store();
                let _ = done.send(());
            }
            FileTask::Stop => {
                discards.store();
                return false;
            }
        }
    }
    discards.store();
    true
}

/// Durably records the progress of replicas. On error the node must stop, because a later fsync
/// would not report the lost writes.
fn record_progress(
    journal: &SharedJournal,
    reached: &[(u64, ReplicaProgress)],
) -> std::io::Result<()> {
    let point = {
        let mut journal = journal.lock();
        if let Err(error) = journal.record_progress(reached) {
            // Nothing depends on this record, and the next interval retries.
            tracing::warn!(%error, "cannot record log progress in the hard-state journal");
        }
        journal.sync_point()
    };
    point.sync()
}

/// Pending discard requests with their groups and workers. A replica waits for the result before it
/// sends another, so each appears once.
#[derive(Default)]
struct Discards(Vec<(u64, Arc<dyn Queue>, DiscardRequest)>);

impl Discards {
    fn add(&mut self, group: u64, discard: DiscardRequest, worker: Arc<dyn Queue>) {
        if self.0.iter().any(|(other, ..)| *other == group) {
            // The replica was removed and recreated, so keep the two requests in order.
            self.store();
        }
        self.0.push((group, worker, discard));
    }

    /// Stores all requests and sends the results to their workers.
    fn store(&mut self) {
        let split = |(group, worker, discard)| ((group, worker), discard);
        let (requesters, discards): (Vec<_>, _) = self.0.drain(..).map(split).unzip();
        for ((group, worker), stored) in
            requesters.into_iter().zip(DiscardRequest::store_all(discards))
        {
            let stored = stored.map(Box::new);
            worker.push_and_run(Input::Discard { group, stored });
        }
    }
}
