//! Recovers a group that has lost its majority from this node's best copy, including copies that
//! were set aside.
//!
//! The caller decides whether recovery is allowed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{
    Compacted, Gap, HardState, Log, LogReader, LogStart, OpenSealed, Source, StorageError, Supply,
};
use highwater_wire::internal::{Conflict, CopyHistory, UploadsContinuation};

use super::core::{Core, CoreConfig, Salvage, SalvageContext, check_retained, joined_key};
use super::engine::{Engine, PartitionSettings, ReplicaError};
use super::files::checkpoint::ReplicaFiles;
use super::files::directories::{SET_ASIDE, intact_state, unless_corrupt};
use super::files::staging::{STAGING_PREFIX, clear, io};
use super::handle::PartitionHandle;
use super::runtime::input::{Input, Queue};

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
#[derive(Clone, Debug, Default)]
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
    /// Where the copy departs from a leader's log, if it does.
    pub(crate) conflict: Option<Conflict>,
    /// What can be saved of a damaged copy. The epoch, index and offset are then those of that.
    pub(crate) salvage: Option<Arc<Salvage>>,
}

impl ReplicaCopy {
    fn from_log(log: &LogReader) -> Self {
        let last_index = log.last_index();
        Self {
            leader_epoch: log.term(last_index).unwrap_or(0),
            last_index,
            end_offset: log.next_offset(),
            ..Self::default()
        }
    }

    fn ending_at(end: LogStart, set_aside: Option<PathBuf>) -> Self {
        let LogStart { first_index, prev_term: leader_epoch, next_offset: end_offset } = end;
        Self { leader_epoch, last_index: first_index - 1, end_offset, set_aside, ..Self::default() }
    }

    fn damaged(why: String, set_aside: Option<PathBuf>) -> Self {
        Self { damage: Some(why), set_aside, ..Self::default() }
    }

    /// Describes the replica in place, which is damaged.
    pub(crate) fn salvageable(why: String, salvage: Arc<Salvage>) -> Self {
        let intact = Self::ending_at(salvage.end(), None);
        Self { damage: Some(why), salvage: Some(salvage), ..intact }
    }

    /// Whether a group can be recovered from the copy.
    pub(crate) fn is_usable(&self) -> bool {
        self.damage.is_none() || self.salvage.is_some()
    }

    /// Returns a sort key. A higher-ranked copy has every acknowledged entry of a lower-ranked one.
    pub(crate) fn rank(&self) -> (bool, u64, u64, bool) {
        (self.is_usable(), self.leader_epoch, self.last_index, self.damage.is_none())
    }
}

impl PartitionHandle {
    /// Describes this replica's log for a comparison with the object store.
    pub fn copy_history(&self) -> CopyHistory {
        let members = self.members();
        let voters = members.nodes.iter().filter(|(replica, _)| members.voters.contains(replica));
        let log = &self.shared.reader.log;
        let last_epochs = log.epochs().into_iter().rev().take(EPOCHS_MAX);
        CopyHistory {
            voters: voters.map(|(replica, node)| (*replica, *node)).collect(),
            local_start_offset: log.start().next_offset.max(self.log_start_offset()),
            manifest_generation: self.remote_pointer().map_or(0, |it| it.manifest.generation),
            epoch_starts: last_epochs.map(|epoch| (epoch.term, epoch.base_offset)).collect(),
            conflict_offset: self.shared.conflict.get().map(|conflict| conflict.offset),
            store_conflict_offset: self.store_conflict(),
            salvage: None,
        }
    }

    /// Records the offset from which the uploader of `leader_epoch` has found records in the object
    /// store that this log lacks, if any.
    pub fn report_store_conflict(&self, leader_epoch: u64, offset: Option<u64>) {
        *self.shared.store_conflict.lock() = offset.map(|offset| (leader_epoch, offset));
    }

    /// Returns what was last reported so, in this leader epoch.
    pub fn store_conflict(&self) -> Option<u64> {
        let (leader_epoch, offset) = (*self.shared.store_conflict.lock())?;
        (leader_epoch == self.leader_epoch()).then_some(offset)
    }

    /// Makes the group elect a leader in an epoch above `leader_epoch`, and waits for that.
    pub(crate) async fn raise_epoch(&self, leader_epoch: u64) {
        let mut view = self.shared.view.subscribe();
        self.inbox.push(Input::RaiseTerm { group: self.shared.group, term: leader_epoch });
        _ = view.wait_for(|now| now.term > leader_epoch && now.leader != 0).await;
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
            Some(handle) => copies.push(match (handle.quarantined(), self.conflict_of(group)) {
                (Some(quarantine), None) => ReplicaCopy::damaged(quarantine.why, None),
                (_, conflict) => {
                    ReplicaCopy { conflict, ..ReplicaCopy::from_log(&handle.shared.reader.log) }
                }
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

    /// Returns the conflict for which a group's replica is quarantined.
    pub(crate) fn conflict_of(&self, group: u64) -> Option<Conflict> {
        self.get(group)?.shared.conflict.get().copied()
    }

    /// Reads what a damaged replica still has of another one's `gap`. Blocks.
    pub(crate) fn supply(
        &self,
        group: u64,
        gap: Gap,
        bytes_max: u64,
    ) -> Result<Supply, StorageError> {
        let mut supply = self.open_damaged_log(&self.group_dir(group))?.supply(gap, bytes_max)?;
        if let Supply::Entries(_, origin) = &mut supply {
            let saved = unless_corrupt(self.journal_record(group).map(|saved| saved.state))?;
            origin.committed = saved.map_or(0, |state| state.commit);
        }
        Ok(supply)
    }

    /// Surveys a replica that has failed. Blocks while it reads all of it.
    pub(crate) fn survey(
        &self,
        context: &SalvageContext,
        sources: &[Source<'_>],
    ) -> Result<Salvage, StorageError> {
        let mut dir = self.group_dir(context.group);
        let saved = match intact_state(self.disk(), &dir)? {
            Some(_) => unless_corrupt(self.journal_record(context.group).map(Some))?,
            None => None,
        };
        // The `replica` file has the key of the record, but may be what is damaged.
        let key = context.joined_replica.map_or(context.group, joined_key);
        let saved = saved.unwrap_or_else(|| self.inner.journal.lock().saved(key));
        if self.is_of_other_topic(&dir, &context.topic_id)? {
            // Nothing in it may be used.
            dir.push("none");
        }
        let files = self.files_in(&dir);
        Salvage::survey(&files, &saved, context, sources)
    }

    /// Whether a whole directory, and not only its `replica` file, is another topic's. Two histories
    /// of the metadata may have given the same group ID to different partitions.
    pub(crate) fn is_of_other_topic(
        &self,
        dir: &Path,
        topic_id: &str,
    ) -> Result<bool, StorageError> {
        if intact_state(self.disk(), dir)?.is_none_or(|state| state.topic_id == topic_id) {
            return Ok(false);
        }
        let named = self.files_in(dir).named_logs()?;
        Ok(named.iter().all(|identity| *identity == named[0]))
    }

    /// Describes one of [`Self::copies`] for a comparison with the object store. Blocks.
    pub(crate) fn history_of(&self, group: u64, copy: &ReplicaCopy) -> CopyHistory {
        if let Some(handle) = self.get(group).filter(|_| copy.set_aside.is_none()) {
            return handle.copy_history();
        }
        let dir = copy.set_aside.clone().unwrap_or_else(|| self.group_dir(group));
        // Without the file, the copy is assumed to have all records and to know of no upload, which
        // can only make the recovery more cautious.
        let stored = || self.files_in(&dir).load_state().ok().flatten();
        let salvaged = copy.salvage.as_ref().map(|salvage| salvage.state().clone());
        let state = salvaged.or_else(stored).unwrap_or_default();
        let pointer = state.remote.unwrap_or_default();
        CopyHistory {
            local_start_offset: pointer.local_start_offset.max(state.log_start_offset),
            manifest_generation: pointer.generation,
            salvage: copy.salvage.as_ref().map(|salvage| salvage.report().clone()),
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
            Ok(end) => Ok(ReplicaCopy::ending_at(end, set_aside)),
            Err(error @ StorageError::Io { .. }) => Err(error),
            Err(error) => Ok(ReplicaCopy::damaged(error.to_string(), set_aside)),
        }
    }

    /// Returns the end of the copy in `dir`. Fails if it lacks its state, its checkpoint or the
    /// records before its log, because it would then fail to open after a recovery.
    fn peek_end(&self, dir: &Path) -> Result<LogStart, StorageError> {
        let log = Log::peek_range(&**self.disk(), dir)?;
        let files = self.files_in(dir);
        let compacted = Compacted::load(Arc::clone(self.disk()), dir, OpenSealed::default())?;
        check_retained(&files, &files.require_state()?, &compacted, log.start)?;
        let before = log.start.first_index - 1;
        // Only an open log knows the terms of its entries.
        let has_term = |index, term| index > before || term == log.start.prev_term;
        files.start_checkpoint(before, log.end.first_index - 1, has_term)?;
        Ok(log.end)
    }

    /// Makes the `best` local copy the sole member of its group, with ID `replica`. It will lead in
    /// a term above `leader_epoch`. With a `continuation`, a successor of the copy becomes that
    /// member. The group must be out of service, and the caller must then open the replica.
    pub(crate) async fn recover_as_sole_member(
        &self,
        group: u64,
        best: &ReplicaCopy,
        (replica, leader_epoch): (u64, u64),
        continuation: Option<Continuation>,
    ) -> Result<(), ReplicaError> {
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
        let staging = self.staging_dir(group);
        clear(&**self.disk(), &staging)?;
        Core::write_continuation(&config, commit, &staging, (replica, self.node()), &continuation)?;
        // Only some of the store's objects have been verified, so the copy's records may yet be needed.
        if best.end_offset > 0 {
            self.set_aside(group).await?;
        } else {
            self.remove(group).await?;
        }
        self.store_hard_state(replica, state)?;
        Ok(self.move_into_place(&staging, group)?)
    }

    /// Writes what is intact of a damaged copy next to the copies that were set aside, and returns
    /// it as one of them. Its records below `remote_to` will be read from the object store. Blocks.
    pub(crate) fn rewrite(
        &self,
        group: u64,
        salvage: &Salvage,
        settings: &PartitionSettings,
        remote_to: u64,
        sources: &[Source<'_>],
    ) -> Result<ReplicaCopy, ReplicaError> {
        let (disk, staging) = (&**self.disk(), self.staging_dir(group));
        let space = disk.space(&self.groups_dir()).ok().flatten();
        if let Some(space) = space.filter(|space| space.free_bytes < salvage.bytes()) {
            return Err(ReplicaError::State(format!(
                "salvaging the replica needs {} free bytes on its disk, which has {}",
                salvage.bytes(),
                space.free_bytes
            )));
        }
        clear(disk, &staging)?;
        let config = CoreConfig { dir: staging.clone(), ..self.core_config(group, settings, None) };
        if let Err(error) = salvage.rewrite(&config, remote_to, sources) {
            clear(disk, &staging)?;
            return Err(error.into());
        }
        // A start clears staging directories, and the damaged copy is about to be moved.
        let to = self.move_aside(&staging, &format!("{group}-salvaged"))?;
        Ok(self.inspect_copy(&to, Some(to.clone()))?)
    }

    pub(super) fn files_in(&self, dir: &Path) -> ReplicaFiles {
        ReplicaFiles::new(Arc::clone(self.disk()), dir)
    }

    fn staging_dir(&self, group: u64) -> PathBuf {
        self.groups_dir().join(format!("{STAGING_PREFIX}{group}"))
    }

    /// The hard state must be durable before a replica takes its new ID.
    fn store_hard_state(&self, replica: u64, state: HardState) -> Result<(), StorageError> {
        let mut journal = self.inner.journal.lock();
        journal.put(&[(joined_key(replica), state)])?;
        journal.sync_point().sync().map_err(io("sync the hard state in", &self.inner.config.dir))
    }

    fn move_into_place(&self, from: &Path, group: u64) -> Result<(), StorageError> {
        let to = self.group_dir(group);
        let failed = || io("move a directory to", &to);
        self.disk().rename(from, &to).map_err(failed())?;
        for dir in [to.parent(), from.parent()].into_iter().flatten() {
            self.disk().sync_dir(dir).map_err(failed())?;
        }
        Ok(())
    }
}
