//! Drops a log's oldest segments in steps, so that the syncs can run on another thread while
//! appends continue.
//!
//! The order is fixed: store the start file, remove the segments from the log, then remove their
//! files.

use std::path::PathBuf;
use std::sync::Arc;

use super::Log;
use super::spare::RecycledFiles;
use super::state::{ListedSegment, Shared};
use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StorageError};
use crate::small_file::StagedVersion;

/// A pending advance of a log's start to a later segment.
#[derive(Clone, Debug)]
pub struct NewStart {
    shared: Arc<Shared>,
    dir: PathBuf,
    first: ListedSegment,
    /// Whether the new first segment is known to be durable. Recovery requires it to exist.
    is_durable: bool,
}

impl NewStart {
    /// Returns the index of the first entry that will remain.
    pub fn first_index(&self) -> u64 {
        self.first.info.first_index
    }

    /// Stages the new start and makes it durable, on the calling thread.
    fn store(&self) -> Result<(), StorageError> {
        let StagedStart { segment, start } = self.stage()?;
        if let Some(segment) = segment {
            segment.sync().io_context("sync", &self.first.segment.path)?;
        }
        start.store(&*self.shared.disk)
    }

    /// Stages the new start, on any thread, so that many logs can share the syncs.
    ///
    /// The caller syncs [`StagedStart::files`], calls [`StagedStart::rename_into_place`], and syncs
    /// the directory. Earlier segments are then ignored, even if they reappear after a crash.
    pub fn stage(&self) -> Result<StagedStart<'_>, StorageError> {
        let open = || self.first.segment.file(&*self.shared.disk);
        let segment = (!self.is_durable).then(open).transpose()?;
        let start = self.shared.stage_start(&self.dir, self.first.segment.header.sequence)?;
        Ok(StagedStart { segment, start })
    }
}

/// A new log start that is written but not yet durable.
#[derive(Debug)]
pub struct StagedStart<'a> {
    /// The new first segment, if it still needs a sync. Recovery requires it to exist.
    segment: Option<Arc<dyn DiskFile>>,
    start: StagedVersion<'a>,
}

impl StagedStart<'_> {
    /// Returns the files to sync before [`Self::rename_into_place`].
    pub fn files(&self) -> impl Iterator<Item = &Arc<dyn DiskFile>> {
        self.segment.iter().chain(self.start.file())
    }

    /// Renames the start file into place. Drop `self` only after the directory is synced.
    pub fn rename_into_place(&mut self, disk: &dyn Disk) -> Result<(), StorageError> {
        self.start.rename_into_place(disk)
    }
}

/// Segments that were dropped from the log, but whose files still exist.
#[derive(Debug)]
pub struct DroppedSegments {
    shared: Arc<Shared>,
    removed: Vec<ListedSegment>,
    spares: Option<RecycledFiles>,
    /// The minimum size of a segment whose file is worth recycling.
    spare_bytes_min: u64,
}

impl DroppedSegments {
    /// Returns the total size of the dropped segments.
    pub fn bytes(&self) -> u64 {
        self.removed.iter().map(|entry| entry.info.bytes).sum()
    }

    /// Keeps the files from being recycled, which would leave their contents on the disk.
    pub fn forbid_recycling(&mut self) {
        self.spares = None;
    }

    /// Removes the files, or recycles some that no reader holds. May run on any thread. Best
    /// effort: the next `open` removes leftovers.
    pub fn remove_files(self) {
        // Recycle only here, where the start file permanently excludes these files. Segments
        // dropped by a truncation or reset could become valid again if the new segment were lost.
        if let Some(pool) = &self.spares {
            self.shared.recycle_files(&self.removed, pool, self.spare_bytes_min);
        }
        self.shared.remove_files(&self.removed);
    }
}

impl Log {
    /// Returns the new log start that drops all sealed segments entirely below `first_index`, or
    /// `None` if there are none.
    ///
    /// Make it durable (see [`NewStart::stage`]), then pass it to [`Self::drop_before`]. Meanwhile
    /// the log may be appended to, rolled and reset, but not truncated at or before
    /// [`NewStart::first_index`].
    pub fn new_start(&self, first_index: u64) -> Option<NewStart> {
        let first = {
            let state = self.shared.state.read();
            let below = state.segments.partition_point(|entry| entry.info.end_index <= first_index);
            let count = below.min(state.segments.len() - 1);
            state.segments.get(count).filter(|_| count > 0)?.clone()
        };
        // A segment with a durable entry is itself durable.
        let is_durable = self.durable_index >= first.info.first_index;
        Some(NewStart {
            shared: Arc::clone(&self.shared),
            dir: self.dir.clone(),
            first,
            is_durable,
        })
    }

    /// Moves the log's start to a stored `NewStart`. Data that readers hold stays valid. Drops
    /// nothing if the log was reset in the meantime.
    pub fn drop_before(&mut self, start: &NewStart) -> DroppedSegments {
        let sequence = start.first.segment.header.sequence;
        let removed = {
            let mut state = self.shared.state.write();
            let older =
                state.segments.partition_point(|entry| entry.segment.header.sequence < sequence);
            match older.min(state.segments.len() - 1) {
                0 => Vec::new(),
                count => state.cut_prefix(count),
            }
        };
        debug_assert!(
            removed.is_empty() || self.first_index() == start.first_index(),
            "the log was truncated before its new start"
        );
        self.summarized = self.summarized.saturating_sub(removed.len());
        self.sealed_unsynced
            .retain(|(segment, _)| removed.iter().all(|e| !Arc::ptr_eq(&e.segment, segment)));
        DroppedSegments {
            shared: Arc::clone(&self.shared),
            removed,
            spares: self.options.spares.clone(),
            spare_bytes_min: self.options.segment_bytes / 2,
        }
    }

    /// Drops the sealed segments entirely below `first_index`, and returns their size. Blocks on
    /// syncs.
    ///
    /// The log then starts at the first remaining segment, so `first_index()` may be lower than
    /// requested.
    pub fn truncate_prefix(&mut self, first_index: u64) -> Result<u64, StorageError> {
        self.check_not_interrupted()?;
        let Some(start) = self.new_start(first_index) else { return Ok(0) };
        start.store()?;
        let dropped = self.drop_before(&start);
        let bytes = dropped.bytes();
        dropped.remove_files();
        Ok(bytes)
    }
}
