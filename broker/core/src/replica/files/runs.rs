//! Writes what ADR 129 keeps in the hard-state journal: the runs, and the marks on the replicas of
//! a directory that has gone back.

use std::io;
use std::sync::Arc;

use highwater_storage::{HardStateJournal, Runs, StorageError};
use tokio::sync::oneshot;

use super::checkpoint::ReplicaFiles;
use super::directories::unless_corrupt;
use super::staging::io;
use crate::replica::core::journal_key;
use crate::replica::engine::Engine;
use crate::replica::runtime::file_tasks::{FileTask, SharedJournal};

/// A change that a file thread makes durable, so that none outlasts the engine.
#[derive(Debug)]
pub(crate) enum JournalChange {
    Runs(Runs),
    /// Marks the replicas in these directories, and all others that have a hard state.
    MarkIncomplete(Vec<ReplicaFiles>),
}

impl JournalChange {
    pub(crate) fn store(self, journal: &SharedJournal) -> Result<(), StorageError> {
        match self {
            Self::Runs(runs) => write_and_sync(journal, |journal| journal.put_runs(&runs)),
            Self::MarkIncomplete(replicas) => {
                let mut keys = Vec::new();
                for files in replicas {
                    keys.extend(unless_corrupt(files.load_state())?.as_ref().map(journal_key));
                }
                write_and_sync(journal, |journal| journal.mark_all_incomplete(keys))
            }
        }
    }
}

fn write_and_sync(
    journal: &SharedJournal,
    write: impl FnOnce(&mut HardStateJournal) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    let point = {
        let mut journal = journal.lock();
        write(&mut journal)?;
        journal.sync_point()
    };
    // The file's next sync fails too, and stops the node.
    point.sync().map_err(io("sync", "hard-state-*.journal".as_ref()))
}

impl Engine {
    pub(crate) fn stored_runs(&self) -> Runs {
        self.inner.journal.lock().runs()
    }

    /// Durably replaces the runs.
    pub(crate) async fn store_runs(&self, runs: Runs) -> Result<(), StorageError> {
        self.change_journal(JournalChange::Runs(runs)).await
    }

    /// Takes the replicas of `groups` out of service, and durably keeps them and all other known
    /// ones from being opened again.
    pub(crate) async fn mark_incomplete(&self, groups: &[u64]) -> Result<(), StorageError> {
        futures::future::join_all(groups.iter().map(|it| self.take_out_of_service(*it))).await;
        let files =
            |group: &u64| ReplicaFiles::new(Arc::clone(self.disk()), &self.group_dir(*group));
        self.change_journal(JournalChange::MarkIncomplete(groups.iter().map(files).collect())).await
    }

    async fn change_journal(&self, change: JournalChange) -> Result<(), StorageError> {
        let (done, result) = oneshot::channel();
        self.inner.file_tasks.submit(0, FileTask::ChangeJournal(change, done));
        let stopped = || io("write to", &self.inner.config.dir)(io::Error::other("the node stops"));
        result.await.unwrap_or_else(|_| Err(stopped()))
    }
}
