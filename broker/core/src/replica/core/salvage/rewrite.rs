//! Writes the replica that a survey has decided on.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{
    Compacted, EntryMeta, Hole, Log, LogStart, Piece, Source, StorageError, StoredEntry,
};
use highwater_wire::batch;
use highwater_wire::internal::{QueueChange, QueuesEntry, ReplicaCheckpoint};
use prost::Message as _;

use super::{LOSS_OFFSETS_MAX, Salvage, position_after};
use crate::replica::core::CoreConfig;
use crate::replica::core::state::PartitionState;
use crate::replica::envelope::{self, EntryKind};
use crate::replica::files::checkpoint::ReplicaFiles;
use crate::replica::files::staging::io;
use crate::replica::state::marker_entry::MarkerEntry;

/// A new log, and the state after its last entry.
struct Writer<'a> {
    log: Log,
    files: &'a ReplicaFiles,
    derived: PartitionState,
}

impl Salvage {
    /// Writes the replica to the configured directory, which must not exist. Its records below
    /// `remote_to` will be read from the object store.
    pub(crate) fn rewrite(
        &self,
        config: &CoreConfig,
        remote_to: u64,
        sources: &[Source<'_>],
    ) -> Result<(), StorageError> {
        let (dir, start) = (&config.dir, position_after(&self.start));
        // The digests describe the entries as they were, and a snapshot's fields are outdated.
        let derived =
            PartitionState { digests: Default::default(), ..PartitionState::restore(&self.start) };
        let checkpoint = ReplicaCheckpoint {
            index: self.start.index,
            term: self.start.term,
            next_offset: self.start.next_offset,
            applied_index: self.start.index,
            state_machine: self.start.state_machine.clone(),
            ..derived.to_partial_checkpoint()
        };
        let (log, ref files) = config.create_log(dir, start)?;
        files.store_checkpoint(&checkpoint)?;
        let mut holes = self.rewrite_compacted(config, start)?;

        let mut writer = Writer { log, files, derived };
        self.log.walk_filled(start, Some(self.end), sources, &mut |piece| {
            if piece.end().first_index > self.end.first_index {
                return Ok(ControlFlow::Break(()));
            }
            match piece {
                Piece::Entry(entry) if self.is_withheld(&entry) => writer.fill(&withheld(&entry)),
                Piece::Entry(entry) => writer.append(entry),
                Piece::Hole(hole) => {
                    holes.push(hole.indexes.clone());
                    writer.fill(&hole)
                }
            }
            .map(ControlFlow::Continue)
        })?;
        // The operator has agreed to the survey's losses, and to no others.
        let end = writer.end();
        if holes != self.holes
            || (end.first_index, end.next_offset) != (self.end.first_index, self.end.next_offset)
        {
            let detail = "the copies have changed since they were surveyed; try again".to_owned();
            return Err(StorageError::Corrupt {
                path: dir.clone(),
                index: end.first_index,
                detail,
            });
        }
        writer.restart_queues(&self.queues_from_end, self.state.log_start_offset)?;
        writer.sync()?;

        let mut state = self.state.clone();
        if let Some(pointer) = &mut state.remote {
            pointer.local_start_offset =
                pointer.local_start_offset.max(remote_to.min(pointer.end_offset));
        }
        files.store_state(&state)
    }

    fn is_withheld(&self, entry: &StoredEntry) -> bool {
        entry.meta.offset_span > 0 && self.withheld.contains(&entry.base_offset)
    }

    /// Returns the indexes of its holes.
    fn rewrite_compacted(
        &self,
        config: &CoreConfig,
        end: LogStart,
    ) -> Result<Vec<Range<u64>>, StorageError> {
        let Some(damaged) = &self.compacted else { return Ok(Vec::new()) };
        let (disk, open_sealed) = (Arc::clone(&config.disk), config.log.open_sealed.clone());
        let mut compacted = Compacted::open(disk, &config.dir, open_sealed)?;
        let mut writer = compacted.reader().writer(config.log.segment_bytes);
        let (mut append_time_ms, mut holes) = (0, Vec::new());
        damaged.walk(end, &mut |piece| {
            match piece {
                Piece::Entry(entry) => {
                    append_time_ms = entry.meta.append_time_ms;
                    writer.append(&entry)?;
                }
                Piece::Hole(hole) => {
                    losses(&hole, append_time_ms).try_for_each(|loss| writer.append(&loss))?;
                    holes.push(hole.indexes);
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        // The next compaction starts from the beginning, and finds the tombstones' horizons again.
        compacted.install(&mut writer.finish(end, 0, i64::MAX)?)?;
        Ok(holes)
    }
}

/// Returns the hole that replaces a withheld batch.
fn withheld(entry: &StoredEntry) -> Hole {
    let (index, term) = (entry.meta.index, entry.meta.term);
    Hole {
        indexes: index..index + 1,
        offsets: entry.base_offset..entry.end_offset(),
        term,
        kind: None,
    }
}

/// Returns the batches that occupy a hole's offsets, at its first indexes.
fn losses(hole: &Hole, append_time_ms: i64) -> impl Iterator<Item = StoredEntry> {
    let (Range { start, end }, term) = (hole.offsets.clone(), hole.term);
    let base_offsets =
        (0..).map(move |n| start + n * LOSS_OFFSETS_MAX).take_while(move |it| *it < end);
    hole.indexes.clone().zip(base_offsets).map(move |(index, base_offset)| {
        let offset_span =
            u32::try_from((end - base_offset).min(LOSS_OFFSETS_MAX)).unwrap_or(u32::MAX);
        let loss = batch::loss(offset_span);
        let stamp = envelope::stamp(&loss, base_offset, term);
        let kind = EntryKind::Batch as u8;
        let meta =
            EntryMeta { index, term, kind, offset_span, append_time_ms, max_timestamp_ms: -1 };
        StoredEntry { meta, base_offset, payload: [&stamp, &loss[stamp.len()..]].concat().into() }
    })
}

impl Writer<'_> {
    fn end(&self) -> LogStart {
        let (first_index, prev_term) = (self.log.last_index() + 1, self.log.last_term());
        LogStart { first_index, prev_term, next_offset: self.log.next_offset() }
    }

    fn append(&mut self, mut entry: StoredEntry) -> Result<(), StorageError> {
        let dir = self.files.dir();
        if let Some(mut marker) = MarkerEntry::of(&entry).map_err(|error| error.in_log(dir))? {
            // The transaction's first batches may be lost.
            let open = self.derived.transactions.get(marker.marker.producer.id).open;
            marker.first_offset = open.map(|open| open.first_offset);
            entry.payload = marker.encode_after(&entry.payload);
        }
        let rolls = self.log.will_roll(entry.payload.len());
        let base_offset = self.log.append(&entry.meta, &[&entry.payload])?;
        assert_eq!(base_offset, entry.base_offset, "a salvage must not change an offset");
        let applied = self.derived.apply(&entry.meta, base_offset, &entry.payload);
        applied.map_err(|error| error.in_log(dir))?;
        // An unsynced segment keeps its file open.
        if rolls { self.sync() } else { Ok(()) }
    }

    fn fill(&mut self, hole: &Hole) -> Result<(), StorageError> {
        losses(hole, self.derived.append_time_ms).try_for_each(|loss| self.append(loss))?;
        // The state refers to entries by their indexes.
        while self.log.last_index() + 1 < hole.indexes.end {
            self.append_control(EntryKind::NewLeader, hole.term, Bytes::new())?;
        }
        Ok(())
    }

    fn append_control(
        &mut self,
        kind: EntryKind,
        term: u64,
        payload: Bytes,
    ) -> Result<(), StorageError> {
        let meta = EntryMeta {
            index: self.log.last_index() + 1,
            term,
            kind: kind as u8,
            offset_span: 0,
            append_time_ms: self.derived.append_time_ms,
            max_timestamp_ms: i64::MIN,
        };
        self.append(StoredEntry { meta, base_offset: self.log.next_offset(), payload })
    }

    /// Starts the queues whose creation was lost at `offset`. They would otherwise start at the end
    /// of the log, and skip their messages.
    fn restart_queues(&mut self, ids: &[u64], offset: u64) -> Result<(), StorageError> {
        let start = QueueChange { start_offset: Some(offset), ..QueueChange::default() };
        let lost = ids.iter().filter(|id| !self.derived.queues.by_id.contains_key(id));
        let changes: BTreeMap<_, _> = lost.map(|id| (*id, start.clone())).collect();
        if changes.is_empty() {
            return Ok(());
        }
        let entry = QueuesEntry { changes, ..QueuesEntry::default() }.encode_to_vec();
        self.append_control(EntryKind::Queues, self.log.last_term(), entry.into())
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        let point = self.log.sync_point();
        point.sync().map_err(io("sync", self.files.dir()))?;
        self.log.mark_durable(&point);
        Ok(())
    }
}
