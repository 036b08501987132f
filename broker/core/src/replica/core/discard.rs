//! Drops old segments in two steps, so that producers never wait for the syncs. A background thread
//! first makes the new log start durable, and only then does the core remove the segments from the
//! log.
//!
//! The order is:
//! 1. The `replica` file with the log start offset and the remote pointer, and a checkpoint of the
//!    state before the first remaining entry, become durable.
//! 2. The log's own `start` file becomes durable.
//! 3. The segments leave the log.
//! 4. Their files are removed.

use std::path::PathBuf;
use std::sync::Arc;

use highwater_storage::{
    DiskFile, DiskReserve, DroppedSegments, LogReader, NewStart, StagedStart, StagedVersion,
    StorageError,
};
use highwater_wire::internal::{ReplicaCheckpoint, ReplicaState};

use super::remote::copy_start_to_checkpoint;
use super::{Core, Effects, Quarantine, rebuild};
use crate::findings::Kind;
use crate::replica::cleanup::deletion;
use crate::replica::files::checkpoint::ReplicaFiles;

/// The state that must be durable before segments are dropped.
#[derive(Debug)]
pub struct DiscardRequest {
    files: ReplicaFiles,
    reserve: Arc<DiskReserve>,
    log: LogReader,
    state: ReplicaState,
    /// The applied index. `state` reflects all entries up to it.
    applied: u64,
    /// `None` if no segment can be dropped yet and only the `replica` file needs updating.
    start: Option<NewStart>,
}

/// The result of storing a [`DiscardRequest`]: its segments can now be dropped.
#[derive(Debug)]
pub struct DurableDiscard {
    applied: u64,
    start: Option<(NewStart, ReplicaCheckpoint)>,
}

/// Segments that have left the log. Their files and older checkpoints still have to be removed.
#[derive(Debug)]
pub struct DiscardedSegments {
    files: ReplicaFiles,
    dropped: DroppedSegments,
    first_index: u64,
}

impl DiscardRequest {
    /// Makes the state durable, blocking on the disk. Pass the result to [`Core::discard`].
    pub fn store(self) -> Result<DurableDiscard, StorageError> {
        Self::store_together(&[&self]).map(|mut stored| stored.remove(0)).or_else(|error| {
            if !error.is_disk_full() {
                return Err(error);
            }
            // Dropping segments frees space, so the writes that it needs may use the disk reserve.
            self.reserve.release();
            Self::store_together(&[&self]).map(|mut stored| stored.remove(0))
        })
    }

    /// Stores the requests of several replicas with three shared syncs in total.
    pub(crate) fn store_all(discards: Vec<Self>) -> Vec<Result<DurableDiscard, StorageError>> {
        match Self::store_together(&discards.iter().collect::<Vec<_>>()) {
            Ok(stored) => stored.into_iter().map(Ok).collect(),
            // Retry individually to find out which replica fails.
            Err(_) => discards.into_iter().map(Self::store).collect(),
        }
    }

    /// Stores all requests, or returns the first error.
    fn store_together(discards: &[&Self]) -> Result<Vec<DurableDiscard>, StorageError> {
        let Some(disk) = discards.first().map(|discard| &**discard.files.disk()) else {
            return Ok(Vec::new());
        };
        let dirs: Vec<_> = discards.iter().map(|discard| discard.files.dir().to_owned()).collect();
        let sync = |files: &[Arc<dyn DiskFile>], dirs: &[PathBuf]| {
            disk.sync_many(files, dirs).map_err(|source| StorageError::Io {
                operation: "sync the new log start in",
                path: discards[0].files.dir().to_owned(),
                source,
            })
        };
        // This may read much of a log, so do it before staging, which blocks other writers of these
        // replicas' state.
        let checkpoints = discards.iter().map(|discard| discard.checkpoint());
        let checkpoints = checkpoints.collect::<Result<Vec<_>, _>>()?;
        let staged =
            discards.iter().map(|discard| discard.stage()).collect::<Result<Vec<_>, _>>()?;
        let files: Vec<_> = staged.iter().flat_map(StagedFiles::files).cloned().collect();
        sync(&files, &[])?;
        let mut starts = Vec::new();
        let mut states = Vec::new();
        for StagedFiles { mut state, start, .. } in staged {
            state.rename_into_place(disk)?;
            states.push(state);
            starts.extend(start);
        }
        // Move the log start only after the state and checkpoint that it depends on are durable.
        sync(&[], &dirs)?;
        drop(states);
        if !starts.is_empty() {
            starts.iter_mut().try_for_each(|start| start.rename_into_place(disk))?;
            sync(&[], &dirs)?;
        }
        let outcome =
            discards.iter().zip(checkpoints).map(|(discard, checkpoint)| DurableDiscard {
                applied: discard.applied,
                start: discard.start.clone().zip(checkpoint),
            });
        Ok(outcome.collect())
    }

    /// Returns the checkpoint before the first remaining entry. Its file exists afterwards, but may
    /// not be durable.
    fn checkpoint(&self) -> Result<Option<ReplicaCheckpoint>, StorageError> {
        let Self { files, log, applied, start, .. } = self;
        let Some(start) = start else { return Ok(None) };
        let before = start.first_index() - 1;
        let matches_log = |found: &ReplicaCheckpoint| log.term(before) == Some(found.term);
        if let Some(found) = files.load_checkpoint(before)?.filter(matches_log) {
            return Ok(Some(found));
        }
        let rebuilt = rebuild::state_after(before, files, log)?;
        let checkpoint = rebuilt.state.checkpoint(log, before, (*applied).min(before));
        files.write_checkpoint_unsynced(log, &checkpoint)?;
        Ok(Some(checkpoint))
    }

    fn stage(&self) -> Result<StagedFiles<'_>, StorageError> {
        let checkpoint = |start: &NewStart| self.files.checkpoint_file(start.first_index() - 1);
        Ok(StagedFiles {
            state: self.files.stage_state(&self.state)?,
            start: self.start.as_ref().map(NewStart::stage).transpose()?,
            checkpoint: self.start.as_ref().map(checkpoint).transpose()?,
        })
    }
}

/// One replica's files, written but not yet fsynced.
struct StagedFiles<'a> {
    state: StagedVersion<'a>,
    start: Option<StagedStart<'a>>,
    checkpoint: Option<Arc<dyn DiskFile>>,
}

impl StagedFiles<'_> {
    fn files(&self) -> impl Iterator<Item = &Arc<dyn DiskFile>> {
        let start_files = self.start.iter().flat_map(StagedStart::files);
        self.state.file().into_iter().chain(&self.checkpoint).chain(start_files)
    }
}

impl DiscardedSegments {
    /// Removes the files. If a crash brings any back, they precede the log start and are ignored.
    pub(crate) fn remove_files(self) {
        self.dropped.remove_files();
        let first_index = self.first_index;
        if let Err(error) = self.files.remove_checkpoints(|index| index + 1 < first_index) {
            tracing::warn!(%error, "old checkpoints could not be removed");
        }
    }
}

impl Core {
    /// Seals the active segment and discards what is obsolete. This frees space, so it may use the
    /// disk reserve.
    pub(crate) fn seal(&mut self, effects: &mut Effects) {
        if self.quarantined.is_some() || self.machine.is_some() {
            return;
        }
        let roll =
            |core: &mut Self| core.roll(effects).and_then(|()| core.log.leave_recycled_file());
        if let Err(error) = self.retry_with_reserve(roll) {
            effects.fail(
                Kind::LogMaintenanceFailing,
                self.group,
                "a segment could not be rolled",
                &error,
            );
        }
        self.begin_discard(effects);
    }

    /// Starts discarding sealed segments that lie entirely below the local start or have been
    /// compacted. The driver stores [`Effects::discard`] and then calls [`Self::discard`]. Does
    /// nothing while a discard is in progress.
    pub(crate) fn begin_discard(&mut self, effects: &mut Effects) {
        if self.discarding.is_some() || self.quarantined.is_some() {
            return;
        }
        let local_start = self.local_start_offset();
        let applied = self.raw.raft.raft_log.applied.max(self.state.applied_index);
        let compacted_to = self.compacted.end().map(|end| end.first_index);
        let unneeded_to =
            self.recent_keys.needed_from().map_or(applied, |(index, _)| applied.min(index - 1));
        let first_index =
            deletion::droppable_to(&self.log.segments(), local_start, compacted_to, unneeded_to);
        // A state machine's log is truncated when it is checkpointed instead.
        let first_index = first_index.filter(|_| self.machine.is_none());
        let start = first_index.and_then(|first_index| self.log.new_start(first_index));
        if start.is_none() && !self.state_unsaved {
            return;
        }
        self.discarding = Some(self.log.first_index());
        let discard = DiscardRequest {
            files: self.files.clone(),
            reserve: Arc::clone(&self.reserve),
            log: self.log.reader(),
            state: self.state.clone(),
            applied,
            start,
        };
        if first_index.is_some_and(|first_index| first_index > applied) {
            // The log would start with a segment that a new leader may still truncate, or replace
            // while it is empty. Discard synchronously, so that neither can happen during the
            // discard. Blocking is acceptable because such a log is nearly idle.
            self.discard(discard.store(), effects);
        } else {
            effects.discard = Some(Box::new(discard));
        }
    }

    /// Completes a discard by dropping its segments. If storing failed, the next retention check
    /// retries.
    pub fn discard(&mut self, stored: Result<DurableDiscard, StorageError>, effects: &mut Effects) {
        let first_index_at_start = self.discarding.take();
        if self.quarantined.is_some() {
            return;
        }
        if first_index_at_start != Some(self.log.first_index()) {
            // A snapshot replaced the log in the meantime, so the result is stale.
            return self.begin_discard(effects);
        }
        let DurableDiscard { applied, start } = match stored {
            Ok(stored) => stored,
            Err(error) if error.is_corrupt() => {
                let why = format!("old segments cannot be dropped: {error}");
                self.enter_quarantine(Quarantine { why, is_damage: true });
                return self.advance(effects);
            }
            Err(error) => {
                effects.fail(
                    Kind::LogMaintenanceFailing,
                    self.group,
                    "old segments could not be dropped",
                    &error,
                );
                return;
            }
        };
        self.stored_applied = self.stored_applied.max(applied);
        self.state_unsaved = self.state.applied_index > self.stored_applied;
        if let Some((start, checkpoint)) = start {
            let mut checkpoint = self.with_members(checkpoint);
            copy_start_to_checkpoint(&self.state, &mut checkpoint);
            self.raw.mut_store().snapshot = checkpoint;
            let base_offset =
                |core: &Self| core.log.segments().first().map_or(0, |it| it.base_offset);
            let is_trimmed = base_offset(self) < self.state.trimmed_to;
            let mut dropped = self.shorten_log(|log| log.drop_before(&start));
            // Only what has expired may wait to be overwritten. Compaction removes newer records.
            if is_trimmed
                || (self.compacted.end().is_some() && base_offset(self) > self.local_start_offset())
            {
                dropped.forbid_recycling();
            }
            effects.discarded.push(DiscardedSegments {
                files: self.files.clone(),
                dropped,
                first_index: start.first_index(),
            });
        }
        // More segments may have become obsolete in the meantime.
        self.begin_discard(effects);
    }
}
