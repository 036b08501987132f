//! Validates and applies changes of a tiered partition's remote pointer.
//!
//! A `Remote` entry takes effect on commit, because it lets replicas drop segments. It names the
//! index of the entry whose pointer it replaces, and is ignored unless that pointer is current.
//!
//! A snapshot carries its sender's current pointer, which may be newer than the snapshot's entries:
//! an older one would not cover the records that the receiver never gets. The receiver ignores the
//! entries that led to that pointer, since they name older predecessors.

use std::ops::Range;

use bytes::Bytes;
use highwater_storage::{Log, LogStart};
use highwater_wire::internal::{RemoteEntry, RemotePointerImage, ReplicaCheckpoint, ReplicaState};
use prost::Message as _;
use raft::eraftpb::Entry;

use super::{Core, CoreResponse, Effects, RemoteChange};
use crate::error::BrokerError;
use crate::replica::state::remote_pointer::{RemotePointer, decode_remote};

impl Core {
    /// Returns the pointer as applied on this replica.
    pub fn remote_pointer(&self) -> Option<RemotePointer> {
        self.state.remote.map(RemotePointer::from_proto)
    }

    /// Returns the offset below which records are deleted or need not be local. After a snapshot,
    /// it may lie beyond the end of the log.
    pub(super) fn local_start_offset(&self) -> u64 {
        local_start_offset(self.state.log_start_offset, self.state.remote)
    }

    /// Returns the entry for a change, or `None` if its predecessor is not current.
    ///
    /// Fails if a retained record would be in neither tier. The check still holds when the entry is
    /// applied, because the log start only advances.
    #[cold]
    pub(super) fn remote_entry(&self, change: &RemoteChange) -> Result<Option<Bytes>, BrokerError> {
        if change.predecessor != self.remote_pointer() {
            return Ok(None);
        }
        let new = change.pointer.unwrap_or_default();
        let (start, end) = (new.start_offset, new.end_offset);
        let log_start = self.state.log_start_offset;
        let local_start = new.local_start_offset.max(log_start);
        let invalid = |why| Err(BrokerError::InvalidArgument { field: "pointer".to_owned(), why });
        if end > self.high_watermark {
            return invalid(format!("offsets {} to {end} are not committed", self.high_watermark));
        }
        if local_start < self.local_start_offset() {
            let current = self.local_start_offset();
            return invalid(format!("offsets {local_start} to {current} are no longer local"));
        }
        if local_start > log_start && (start > log_start || end < local_start) {
            return invalid(format!(
                "the manifest must cover offsets {log_start} to {local_start}, but has {start} to {end}"
            ));
        }
        let pointer = change.pointer.map(RemotePointer::to_proto);
        let entry = RemoteEntry { predecessor_index: self.state.remote_index, pointer };
        Ok(Some(entry.encode_to_vec().into()))
    }

    /// Applies a committed `Remote` entry. Segments are dropped only after the pointer is durable.
    #[cold]
    pub(super) fn apply_remote(&mut self, entry: &Entry, effects: &mut Effects) {
        let change = match decode_remote(&entry.data) {
            Ok(change) => change,
            Err(why) => return self.quarantine(format!("entry {}: {why}", entry.index)),
        };
        let is_current = change.predecessor_index == self.state.remote_index;
        if is_current {
            self.state.remote = change.pointer;
            self.state.remote_index = entry.index;
            self.state.applied_index = entry.index;
            self.state_unsaved = true;
            *self.shared_pointer.lock() = self.remote_pointer();
            self.begin_discard(effects);
        }
        self.waiters.respond_applied(entry.index, CoreResponse::RemoteChanged(is_current), effects);
    }
}

pub(super) fn local_start_offset(
    log_start_offset: u64,
    pointer: Option<RemotePointerImage>,
) -> u64 {
    pointer.map_or(0, |pointer| pointer.local_start_offset).max(log_start_offset)
}

/// Returns the offsets before `start` that were neither deleted nor evicted to the object store. A
/// replica that has any must have a compacted part.
pub(super) fn offsets_before_log(
    log_start_offset: u64,
    pointer: Option<RemotePointerImage>,
    start: LogStart,
) -> Option<Range<u64>> {
    let offsets = local_start_offset(log_start_offset, pointer)..start.next_offset;
    (!offsets.is_empty()).then_some(offsets)
}

/// Copies the log start offset and the pointer into a checkpoint, for use as a snapshot.
pub(super) fn copy_start_to_checkpoint(state: &ReplicaState, checkpoint: &mut ReplicaCheckpoint) {
    // If the real log start offset is higher, an entry after the checkpoint sets it.
    checkpoint.log_start_offset = state.log_start_offset.min(checkpoint.next_offset);
    checkpoint.remote = state.remote;
    checkpoint.remote_index = state.remote_index;
}

/// Adopts the log start offset and the pointer of a snapshot.
pub(super) fn copy_start_from_checkpoint(checkpoint: &ReplicaCheckpoint, state: &mut ReplicaState) {
    // An earlier snapshot may have brought a later log start.
    state.log_start_offset = state.log_start_offset.max(checkpoint.log_start_offset);
    state.remote = checkpoint.remote;
    state.remote_index = checkpoint.remote_index;
}

/// Limits a snapshot's pointer to a recovered log that never reached the pointer's entry. New
/// records will reuse the offsets after that log.
pub(super) fn limit_pointer_to_log(state: &mut ReplicaState, log: &Log) {
    if state.remote_index <= log.last_index() {
        return;
    }
    state.remote_index = log.last_index();
    if let Some(pointer) = &mut state.remote {
        pointer.end_offset = pointer.end_offset.min(log.next_offset());
        pointer.start_offset = pointer.start_offset.min(pointer.end_offset);
        pointer.local_start_offset = pointer.local_start_offset.min(log.start().next_offset);
    }
}
