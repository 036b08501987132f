//! Rewrites a damaged replica from what is intact, when no other replica can repair it (ADR 131).
//!
//! A survey reads the whole copy, asks the other copies for what it lacks, and decides what is kept.
//! The rewrite goes to a new directory, and keeps every index and offset: what is lost becomes a loss
//! batch, which readers can tell from the gaps of compaction. The metadata keeps only its intact
//! prefix, because a later command may depend on a lost one.

mod rewrite;
mod transactions;

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{
    Compacted, DamagedCompacted, DamagedLog, Hole, LogStart, OpenSealed, Piece, SavedState, Source,
    StorageError, StoredEntry,
};
use highwater_wire::internal::{AdvanceLogStart, ReplicaCheckpoint, ReplicaState, SalvageSurvey};
use highwater_wire::v1::LostOffsets;
use prost::Message as _;

use self::transactions::Outcomes;
use super::open::{INITIAL_INDEX, INITIAL_TERM, durable_floor};
use super::remote::local_start_offset;
use crate::replica::envelope::EntryKind;
use crate::replica::files::checkpoint::ReplicaFiles;
use crate::replica::state::remote_pointer::decode_remote;
use crate::replica::unless_corrupt;

/// The most offsets of one loss batch.
const LOSS_OFFSETS_MAX: u64 = i32::MAX as u64;

/// What the node knows about a replica, apart from its directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct SalvageContext {
    pub(crate) group: u64,
    pub(crate) node: u64,
    /// The ID of the node's replica, if that joined the group after its creation.
    pub(crate) joined_replica: Option<u64>,
    /// Empty for the metadata group.
    pub(crate) topic_id: String,
    pub(crate) partition: u32,
    /// The metadata's first snapshot, if the node was among the initial members.
    pub(crate) bootstrap: Option<Bytes>,
    /// The IDs of the queues that were created at the end of the log.
    pub(crate) queues_from_end: Vec<u64>,
}

/// The survey of a damaged copy, which must not change while this exists.
#[derive(Debug)]
pub(crate) struct Salvage {
    log: DamagedLog,
    compacted: Option<DamagedCompacted>,
    /// The state before the first entry of the new log.
    start: ReplicaCheckpoint,
    /// The `replica` file after the last entry.
    state: ReplicaState,
    end: LogStart,
    /// The indexes that are missing from the compacted part and the log, in order.
    holes: Vec<Range<u64>>,
    /// The base offsets of the batches that are withheld.
    withheld: BTreeSet<u64>,
    queues_from_end: Vec<u64>,
    report: SalvageSurvey,
    bytes: u64,
    needs_rewrite: bool,
}

fn position_after(checkpoint: &ReplicaCheckpoint) -> LogStart {
    let ReplicaCheckpoint { index, term, next_offset, .. } = *checkpoint;
    LogStart { first_index: index + 1, prev_term: term, next_offset }
}

fn empty_checkpoint(start: LogStart) -> ReplicaCheckpoint {
    let LogStart { first_index, prev_term: term, next_offset } = start;
    ReplicaCheckpoint { index: first_index - 1, term, next_offset, ..ReplicaCheckpoint::default() }
}

/// Appends `offsets` to ascending ranges.
fn add_offsets(ranges: &mut Vec<LostOffsets>, offsets: Range<u64>) {
    let (start, end) = (offsets.start.cast_signed(), offsets.end.cast_signed());
    match ranges.last_mut() {
        _ if start >= end => {}
        Some(last) if last.end == start => last.end = end,
        _ => {
            let range = LostOffsets { start, end };
            ranges.push(range);
        }
    }
}

impl Salvage {
    /// Reads the copy that has `files`. `saved` is its record in the hard-state journal.
    pub(crate) fn survey(
        files: &ReplicaFiles,
        saved: &SavedState,
        context: &SalvageContext,
        sources: &[Source<'_>],
    ) -> Result<Self, StorageError> {
        let named = files.named_logs()?;
        let log = DamagedLog::open(Arc::clone(files.disk()), files.dir(), &named)?;
        let files = &files.clone().of_log(log.identity());
        let stored = own_state(files, context)?;
        let has_foreign_file = named.iter().any(|named| Some(*named) != log.identity());
        let needs_rewrite =
            stored.is_none() || has_foreign_file || has_damaged_compacted_part(files)?;
        let state = stored.unwrap_or_else(|| ReplicaState {
            group_id: context.group,
            topic_id: context.topic_id.clone(),
            partition: context.partition,
            ..ReplicaState::default()
        });
        let floor = durable_floor(saved, &state);
        let recorded = floor.committed.max(floor.promised.map_or(0, |it| it.index));
        // That position lags the log, so it proves nothing about a log that is gone altogether.
        let durable_index =
            if recorded == 0 || log.start().is_none() { u64::MAX } else { recorded };
        let mut checkpoints = Vec::new();
        for index in files.checkpoints()? {
            checkpoints.extend(files.load_checkpoint(index)?.filter(|it| it.index == index));
        }
        let start =
            LogStart { first_index: INITIAL_INDEX + 1, prev_term: INITIAL_TERM, next_offset: 0 };
        let mut salvage = Self {
            log,
            compacted: None,
            start: empty_checkpoint(start),
            state,
            end: start,
            holes: Vec::new(),
            withheld: BTreeSet::new(),
            queues_from_end: context.queues_from_end.clone(),
            report: SalvageSurvey::default(),
            bytes: 0,
            needs_rewrite,
        };
        if context.topic_id.is_empty() {
            salvage.survey_metadata(files, checkpoints, context, durable_index, sources)?;
        } else {
            salvage.survey_partition(files, &checkpoints, durable_index, sources)?;
        }
        salvage.needs_rewrite |= salvage.report.lacks_tail;
        salvage.check_invariants();
        Ok(salvage)
    }

    pub(crate) fn with_unread_nodes(mut self, nodes: Vec<u64>) -> Self {
        self.report.unread_node_ids = nodes;
        self
    }

    pub(crate) fn report(&self) -> &SalvageSurvey {
        &self.report
    }

    /// Returns the end of the salvaged log.
    pub(crate) fn end(&self) -> LogStart {
        self.end
    }

    /// Returns the state that the salvaged replica starts with.
    pub(crate) fn state(&self) -> &ReplicaState {
        &self.state
    }

    /// Whether the survey has found damage that opening the copy does not.
    pub(crate) fn needs_rewrite(&self) -> bool {
        self.needs_rewrite
    }

    /// Returns about how much space the rewrite needs.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    fn survey_metadata(
        &mut self,
        files: &ReplicaFiles,
        mut checkpoints: Vec<ReplicaCheckpoint>,
        context: &SalvageContext,
        durable_index: u64,
        sources: &[Source<'_>],
    ) -> Result<(), StorageError> {
        checkpoints.retain(|checkpoint| !checkpoint.state_machine.is_empty());
        match (checkpoints.pop(), &context.bootstrap) {
            (Some(newest), _) => self.start = newest,
            (None, Some(bootstrap)) => self.start.state_machine = bootstrap.clone(),
            (None, None) => {
                let detail = "no snapshot of the metadata is left".to_owned();
                return Err(StorageError::Corrupt { path: files.dir().into(), index: 0, detail });
            }
        }
        let (mut end, report) = (position_after(&self.start), &mut self.report);
        report.last_append_time_ms = self.start.append_time_ms;
        self.log.walk(end, &mut |piece| {
            self.needs_rewrite |= matches!(piece, Piece::Hole(_));
            Ok(ControlFlow::Continue(()))
        })?;
        self.log.walk_filled(end, None, sources, &mut |piece| {
            let Piece::Entry(entry) = &piece else {
                report.lacks_tail = true;
                return Ok(ControlFlow::Break(()));
            };
            report.last_append_time_ms = report.last_append_time_ms.max(entry.meta.append_time_ms);
            end = piece.end();
            Ok(ControlFlow::Continue(()))
        })?;
        report.lacks_tail |= durable_index >= end.first_index;
        self.end = end;
        self.state.applied_index = self.start.index;
        Ok(())
    }

    fn survey_partition(
        &mut self,
        files: &ReplicaFiles,
        checkpoints: &[ReplicaCheckpoint],
        durable_index: u64,
        sources: &[Source<'_>],
    ) -> Result<(), StorageError> {
        let disk = Arc::clone(files.disk());
        let compacted = DamagedCompacted::open(disk, files.dir(), self.log.start())?;
        let checkpointed = checkpoints.last().map(position_after);
        let first = self.log.start().or(checkpointed).or(compacted.end()).unwrap_or(self.end);
        // The log start decides where the new log begins, and so what the other copies must supply.
        let mut end = first;
        self.log.walk(first, &mut |piece| {
            end = piece.end();
            match piece {
                Piece::Entry(entry) => apply_control_entry(&mut self.state, &entry),
                Piece::Hole(_) => self.needs_rewrite = true,
            }
            Ok(ControlFlow::Continue(()))
        })?;
        // A checkpoint may outlast its segment, and keeps those offsets from being used again.
        self.end = checkpointed.filter(|it| Hole::between(end, *it).is_some()).unwrap_or(end);
        self.needs_rewrite |= self.end != end;
        self.report.lacks_tail = durable_index >= self.end.first_index;
        self.choose_start(first, checkpoints, compacted);

        let (start, mut outcomes) = (position_after(&self.start), Outcomes::default());
        let mut holes = self.survey_compacted(start)?;
        self.log.walk_filled(start, Some(self.end), sources, &mut |piece| {
            outcomes.record(&piece);
            match piece {
                Piece::Entry(entry) => {
                    self.bytes += entry.payload.len() as u64;
                    apply_control_entry(&mut self.state, &entry);
                }
                Piece::Hole(hole) => holes.push(hole),
            }
            Ok(ControlFlow::Continue(()))
        })?;
        let state = &mut self.state;
        state.log_start_offset = state.log_start_offset.min(self.end.next_offset);
        state.applied_index = self.end.first_index - 1;
        let retained = local_start_offset(state.log_start_offset, state.remote);
        for Hole { indexes, offsets, .. } in holes {
            self.holes.push(indexes);
            add_offsets(&mut self.report.damaged, offsets.start.max(retained)..offsets.end);
        }
        for offsets in outcomes.unknown(self.report.lacks_tail) {
            self.withheld.insert(offsets.start);
            add_offsets(&mut self.report.withheld, offsets.start.max(retained)..offsets.end);
        }
        self.report.uploaded_to = state.remote.map_or(0, |pointer| pointer.end_offset);
        Ok(())
    }

    /// Starts the new log early enough to account for every retained offset. `first` is the first
    /// position of which the segments have a trace.
    fn choose_start(
        &mut self,
        first: LogStart,
        checkpoints: &[ReplicaCheckpoint],
        compacted: DamagedCompacted,
    ) {
        let retained = local_start_offset(self.state.log_start_offset, self.state.remote);
        let needs_compacted = compacted.end().is_some() || retained < first.next_offset;
        self.compacted = Some(compacted).filter(|it| needs_compacted && !it.is_absent());
        let start = match self.compacted.as_ref().map(DamagedCompacted::end) {
            Some(Some(end)) if Hole::between(end, first).is_some() => end,
            None if retained < first.next_offset => {
                let entries = (first.next_offset - retained).div_ceil(LOSS_OFFSETS_MAX);
                let first_index = first.first_index.saturating_sub(entries).max(1);
                LogStart { first_index, next_offset: retained, ..first }
            }
            Some(_) | None => first,
        };
        let fits = |checkpoint: &&ReplicaCheckpoint| {
            let at = position_after(checkpoint);
            let is_same =
                (at.first_index, at.next_offset) == (start.first_index, start.next_offset);
            let is_earlier = self.compacted.is_none()
                && at.next_offset <= start.next_offset
                && Hole::between(at, first).is_some();
            (is_same && at.prev_term <= first.prev_term) || is_earlier
        };
        self.start = match checkpoints.iter().rfind(fits) {
            Some(checkpoint) => checkpoint.clone(),
            None => {
                // The log has only the changes of these, and replaying them again does no harm.
                let later = checkpoints.iter().find(|it| it.index >= start.first_index);
                let (queues, mirror) = later.map(|it| (it.queues.clone(), it.mirror)).unzip();
                let (queues, mirror) = (queues.flatten(), mirror.flatten());
                ReplicaCheckpoint { queues, mirror, ..empty_checkpoint(start) }
            }
        };
    }

    /// Returns the holes in the compacted part, which ends at `end`.
    fn survey_compacted(&mut self, end: LogStart) -> Result<Vec<Hole>, StorageError> {
        let (mut holes, bytes) = (Vec::new(), &mut self.bytes);
        if let Some(compacted) = &self.compacted {
            compacted.walk(end, &mut |piece| {
                match piece {
                    Piece::Entry(entry) => *bytes += entry.payload.len() as u64,
                    Piece::Hole(hole) => holes.push(hole),
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(holes)
    }

    fn check_invariants(&self) {
        assert!(self.start.index < self.end.first_index, "the log must not end before its start");
        assert!(self.state.applied_index < self.end.first_index);
        for ranges in [&self.report.damaged, &self.report.withheld] {
            assert!(ranges.is_sorted_by(|a, b| a.end < b.start), "{ranges:?}");
            assert!(ranges.last().is_none_or(|it| it.end.unsigned_abs() <= self.end.next_offset));
        }
    }
}

/// Loads the `replica` file, unless it is damaged or another replica's.
fn own_state(
    files: &ReplicaFiles,
    context: &SalvageContext,
) -> Result<Option<ReplicaState>, StorageError> {
    let is_own = |state: &ReplicaState| {
        (state.group_id, &state.topic_id) == (context.group, &context.topic_id)
            && state.nodes.get(&state.replica_id).is_none_or(|owner| *owner == context.node)
    };
    Ok(unless_corrupt(files.load_state())?.filter(is_own))
}

fn has_damaged_compacted_part(files: &ReplicaFiles) -> Result<bool, StorageError> {
    let compacted = Compacted::load(Arc::clone(files.disk()), files.dir(), OpenSealed::default());
    Ok(unless_corrupt(compacted.and_then(|it| it.verify()).map(Some))?.is_none())
}

/// Applies an entry that the `replica` file may not reflect, because that may be old or new. The
/// log always retains the last entry that has moved its start.
fn apply_control_entry(state: &mut ReplicaState, entry: &StoredEntry) {
    match EntryKind::from_number(entry.meta.kind) {
        Some(EntryKind::AdvanceLogStart) => {
            let advance = AdvanceLogStart::decode(entry.payload.clone()).unwrap_or_default();
            let offset = advance.log_start_offset.min(entry.base_offset);
            state.log_start_offset = state.log_start_offset.max(offset);
        }
        Some(EntryKind::Remote) => {
            // A later predecessor than the known one was lost, or has left the log.
            let change = decode_remote(&entry.payload).ok();
            if let Some(change) = change.filter(|it| it.predecessor_index >= state.remote_index) {
                (state.remote, state.remote_index) = (change.pointer, entry.meta.index);
            }
        }
        _ => {}
    }
}
