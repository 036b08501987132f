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
use crate::replica::runtime::file_tasks::{FileTask, JournalChange, SharedJournal};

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
        self.change_journal(move |journal| write_and_sync(journal, |it| it.put_runs(&runs))).await
    }

    /// Takes the replicas of `groups` out of service, and durably keeps them and all other known
    /// ones from being opened again.
    pub(crate) async fn mark_incomplete(&self, groups: &[u64]) -> Result<(), StorageError> {
        futures::future::join_all(groups.iter().map(|it| self.take_out_of_service(*it))).await;
        let files =
            |group: &u64| ReplicaFiles::new(Arc::clone(self.disk()), &self.group_dir(*group));
        let replicas: Vec<ReplicaFiles> = groups.iter().map(files).collect();
        let mark = move |journal: &SharedJournal| {
            let mut keys = Vec::new();
            for files in replicas {
                keys.extend(unless_corrupt(files.load_state())?.as_ref().map(journal_key));
            }
            write_and_sync(journal, |journal| journal.mark_all_incomplete(keys))
        };
        self.change_journal(mark).await
    }

    /// Runs `change` on a file thread, so that it cannot outlast the engine.
    async fn change_journal(
        &self,
        change: impl FnOnce(&SharedJournal) -> Result<(), StorageError> + Send + 'static,
    ) -> Result<(), StorageError> {
        let (done, result) = oneshot::channel();
        let task = move |journal: &SharedJournal| _ = done.send(change(journal));
        self.inner.file_tasks.submit(0, FileTask::ChangeJournal(JournalChange(Box::new(task))));
        let stopped = || io("write to", &self.inner.config.dir)(io::Error::other("the node stops"));
        result.await.unwrap_or_else(|_| Err(stopped()))
    }
}
