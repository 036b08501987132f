//! Recovers a group that has lost its majority from this node's best copy, including copies that
//! were set aside.
//!
//! The caller decides whether recovery is allowed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{Compacted, HardState, Log, LogReader, LogStart, OpenSealed, StorageError};
use highwater_wire::internal::{CopyHistory, UploadsContinuation};

use super::core::{Core, check_retained, joined_key};
use super::engine::{Engine, PartitionSettings, ReplicaError};
use super::files::checkpoint::ReplicaFiles;
use super::files::directories::SET_ASIDE;
use super::files::staging::{STAGING_PREFIX, clear, io};
use super::handle::PartitionHandle;

/// Interval at which to poll for the end of a replay.
const REPLAY_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The most leader epochs in a [`CopyHistory`].
const EPOCHS_MAX: usize = 1_000;

/// Replaces a copy with the records in the object store.
pub(crate) struct Continuation {
    pub(crate) uploads: UploadsContinuation,
    /// Whether a mirror is the partition's only writer.
    pub(crate) is_mirrored: bool,
    /// The IDs of the queues that were created at the end of the log.
    pub(crate) queues_from_end: Vec<u64>,
}

/// A copy of a group's log on this node.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaCopy {
    /// The leader epoch of its last entry.
    pub(crate) leader_epoch: u64,
    pub(crate) last_index: u64,
    pub(crate) end_offset: u64,
    /// The reason why the copy is unusable, if it is.
    pub(crate) damage: Option<String>,
    /// The copy's directory, if it was set aside.
    pub(crate) set_aside: Option<PathBuf>,
    /// The copy is readable, but cannot serve because it may have lost its tail.
    pub(crate) is_incomplete: bool,
}

impl ReplicaCopy {
    fn from_log(log: &LogReader) -> Self {
        let last_index = log.last_index();
        Self {
            leader_epoch: log.term(last_index).unwrap_or(0),
            last_index,
            end_offset: log.next_offset(),
            damage: None,
            set_aside: None,
            is_incomplete: false,
        }
    }

    fn damaged(why: String, set_aside: Option<PathBuf>) -> Self {
        let damage = Some(why);
        Self {
            leader_epoch: 0,
            last_index: 0,
            end_offset: 0,
            damage,
            set_aside,
            is_incomplete: false,
        }
    }

    /// Returns a sort key. A higher-ranked copy has every acknowledged entry of a lower-ranked one.
    pub(crate) fn rank(&self) -> (bool, u64, u64) {
        (self.damage.is_none(), self.leader_epoch, self.last_index)
    }
}

impl PartitionHandle {
    /// Describes this replica's log for a comparison with the object store.
    #[doc(hidden)]
    pub fn copy_history(&self) -> CopyHistory {
        let log = &self.shared.reader.log;
        let last_epochs = log.epochs().into_iter().rev().take(EPOCHS_MAX);
        CopyHistory {
            local_start_offset: log.start().next_offset.max(self.log_start_offset()),
            manifest_generation: self.remote_pointer().map_or(0, |it| it.manifest.generation),
            epoch_starts: last_epochs.map(|epoch| (epoch.term, epoch.base_offset)).collect(),
        }
    }

    /// Waits until this replica has applied every entry that it knows to be committed.
    pub(crate) async fn wait_until_replayed(&self) {
        let committed = self.shared.view.borrow().committed_index;
        while self.shared.durable_applied_index() < committed {
            tokio::time::sleep(REPLAY_POLL_INTERVAL).await;
        }
    }
}

impl Engine {
    /// Returns all local copies of a group, best first. Blocks while it reads out-of-service logs,
    /// which it does not modify.
    pub(crate) fn copies(&self, group: u64) -> Result<Vec<ReplicaCopy>, StorageError> {
        let mut copies = Vec::new();
        match self.get(group) {
            Some(handle) => copies.push(match handle.quarantined() {
                Some(quarantine) => ReplicaCopy::damaged(quarantine.why, None),
                None => ReplicaCopy::from_log(&handle.shared.reader.log),
            }),
            None if !self.lacks_directory(group) => {
                let mut copy = self.inspect_copy(&self.group_dir(group), None)?;
                copy.is_incomplete = copy.damage.is_none()
                    && match self.journal_record(group) {
                        Ok(saved) => saved.state.is_some_and(|it| it.commit > copy.last_index),
                        Err(error) if error.is_corrupt() => false,
                        Err(error) => return Err(error),
                    };
                copies.push(copy);
            }
            None => {}
        }
        let parent = self.inner.config.dir.join(SET_ASIDE);
        let names = self.disk().list(&parent).map_err(io("list", &parent))?;
        let prefix = format!("{group}-");
        for name in names.iter().filter(|name| name.starts_with(&prefix)) {
            let dir = parent.join(name);
            copies.push(self.inspect_copy(&dir, Some(dir.clone()))?);
        }
        copies.sort_by_key(|copy| std::cmp::Reverse(copy.rank()));
        Ok(copies)
    }

    /// Describes one of [`Self::copies`] for a comparison with the object store. Blocks.
    pub(crate) fn history_of(&self, group: u64, copy: &ReplicaCopy) -> CopyHistory {
        if let Some(handle) = self.get(group).filter(|_| copy.set_aside.is_none()) {
            return handle.copy_history();
        }
        let dir = copy.set_aside.clone().unwrap_or_else(|| self.group_dir(group));
        // Without the file, the copy is assumed to have all records and to know of no upload, which
        // can only make the recovery more cautious.
        let state = ReplicaFiles::new(Arc::clone(self.disk()), &dir).load_state();
        let state = state.ok().flatten().unwrap_or_default();
        let pointer = state.remote.unwrap_or_default();
        CopyHistory {
            local_start_offset: pointer.local_start_offset.max(state.log_start_offset),
            manifest_generation: pointer.generation,
            ..CopyHistory::default()
        }
    }

    /// Fails after an I/O error: the copy may be the best one, and must not be passed over.
    fn inspect_copy(
        &self,
        dir: &Path,
        set_aside: Option<PathBuf>,
    ) -> Result<ReplicaCopy, StorageError> {
        match self.peek_end(dir) {
            Ok(end) => Ok(ReplicaCopy {
                leader_epoch: end.prev_term,
                last_index: end.first_index - 1,
                end_offset: end.next_offset,
                damage: None,
                set_aside,
                is_incomplete: false,
            }),
            Err(error @ StorageError::Io { .. }) => Err(error),
            Err(error) => Ok(ReplicaCopy::damaged(error.to_string(), set_aside)),
        }
    }

    /// Returns the end of the copy in `dir`. Fails if it lacks its state, its checkpoint or the
    /// records before its log, because it would then fail to open after a recovery.
    fn peek_end(&self, dir: &Path) -> Result<LogStart, StorageError> {
        let log = Log::peek_range(&**self.disk(), dir)?;
        let files = ReplicaFiles::new(Arc::clone(self.disk()), dir);
        let compacted = Compacted::load(Arc::clone(self.disk()), dir, OpenSealed::default())?;
        check_retained(&files, &files.require_state()?, &compacted, log.start)?;
        let before = log.start.first_index - 1;
        // Only an open log knows the terms of its entries.
        let has_term = |index, term| index > before || term == log.start.prev_term;
        files.start_checkpoint(before, log.end.first_index - 1, has_term)?;
        Ok(log.end)
    }

    /// Makes the best local copy the sole member of its group, with ID `replica`. It will lead in a
    /// term above `leader_epoch`. With a `continuation`, a successor of the copy becomes that member.
    /// The caller must then open the replica.
    pub(crate) async fn recover_as_sole_member(
        &self,
        group: u64,
        replica: u64,
        leader_epoch: u64,
        continuation: Option<Continuation>,
    ) -> Result<(), ReplicaError> {
        self.take_out_of_service(group).await;
        let best = self.copies(group)?.into_iter().find(|copy| copy.damage.is_none());
        let Some(best) = best else {
            return Err(ReplicaError::State("this node has no readable copy of the log".into()));
        };
        if let Some(from) = &best.set_aside {
            if !self.lacks_directory(group) {
                self.set_aside(group).await?;
            }
            self.move_into_place(from, group)?;
        }
        let saved = self.journal_record(group)?.state.unwrap_or_default();
        // If the best copy has lost its tail, it is unknown how much of the rest is durable.
        let commit = if saved.commit > best.last_index { 0 } else { saved.commit };
        let term = leader_epoch.max(best.leader_epoch).max(saved.term);
        let state = HardState { term, vote: 0, commit };
        let config = self.core_config(group, &PartitionSettings::default(), None);
        let Some(continuation) = continuation else {
            self.store_hard_state(replica, state)?;
            return Ok(Core::make_sole_member(&config, commit, replica, self.node())?);
        };
        // Until the last step, a crash leaves only the fenced copy, and the recovery can be repeated.
        let staging = self.groups_dir().join(format!("{STAGING_PREFIX}{group}"));
        clear(&**self.disk(), &staging)?;
        Core::write_continuation(&config, commit, &staging, (replica, self.node()), &continuation)?;
        // The store's objects have not been verified, so the copy's records may yet be needed.
        if best.end_offset > 0 {
            self.set_aside(group).await?;
        } else {
            self.remove(group).await?;
        }
        self.store_hard_state(replica, state)?;
        Ok(self.move_into_place(&staging, group)?)
    }

    /// The hard state must be durable before a replica takes its new ID.
    fn store_hard_state(&self, replica: u64, state: HardState) -> Result<(), StorageError> {
        let mut journal = self.inner.journal.lock();
        journal.put(&[(joined_key(replica), state)])?;
        journal.sync_point().sync().map_err(io("sync the hard state in", &self.inner.config.dir))
    }

    fn move_into_place(&self, from: &Path, group: u64) -> Result<(), StorageError> {
        let to = self.group_dir(group);
        let failed = |source| StorageError::Io {
            operation: "move a directory to",
            path: to.clone(),
            source,
        };
        self.disk().rename(from, &to).map_err(failed)?;
        for dir in [to.parent(), from.parent()].into_iter().flatten() {
            self.disk().sync_dir(dir).map_err(failed)?;
        }
        Ok(())
    }
}
