//! Implements the raft crate's `Storage` trait over the segment log. It only reads; the core does
//! the appending.

mod tail;

use std::cell::RefCell;

use bytes::Bytes;
use highwater_storage::{CompactedReader, EntryMeta, HardState, LogReader, StorageError};
use highwater_wire::internal::ReplicaCheckpoint;
use prost::Message;
use raft::eraftpb::{self, ConfState, Entry, Snapshot};
use raft::{GetEntriesContext, RaftState};

pub(crate) use self::tail::LogTail;
use super::convert;
use super::envelope::{EntryKind, to_raft_entry};

/// Maximum bytes of entries per read.
const FETCH_BYTES_MAX: u64 = 8 << 20;

/// Raft's read-only view of a replica's storage. The core keeps its fields up to date.
pub(crate) struct RaftLog {
    pub(crate) reader: LogReader,
    pub(crate) tail: LogTail,
    pub(crate) compacted: CompactedReader,
    pub(crate) members: ConfState,
    /// The hard state at startup, used only by `initial_state`.
    pub(crate) hard_state: HardState,
    /// The snapshot for followers that are behind the log start.
    pub(crate) snapshot: ReplicaCheckpoint,
    /// The error of a failed read. It cannot always be returned to raft, so the core checks this
    /// after every call and quarantines the replica.
    pub(crate) read_error: RefCell<Option<String>>,
}

impl RaftLog {
    /// Returns the checkpoint for a snapshot. A group that was recovered from an empty replica has
    /// its checkpoint at index 0, which raft cannot send. Entry 1 is its first leader's empty
    /// entry, so the same state is valid there.
    fn checkpoint_to_send(&self) -> ReplicaCheckpoint {
        let checkpoint = self.snapshot.clone();
        match self.reader.term(1).filter(|_| checkpoint.index == 0) {
            Some(term) => ReplicaCheckpoint { index: 1, term, applied_index: 1, ..checkpoint },
            None => checkpoint,
        }
    }

    fn record_read_error(&self, error: &StorageError) -> raft::Error {
        *self.read_error.borrow_mut() = Some(error.to_string());
        raft::Error::Store(raft::StorageError::LogTemporarilyUnavailable)
    }
}

impl raft::Storage for RaftLog {
    #[expect(clippy::needless_update, reason = "raft-proto's version has more fields")]
    fn initial_state(&self) -> raft::Result<RaftState> {
        let hard_state = eraftpb::HardState {
            term: self.hard_state.term,
            vote: self.hard_state.vote,
            commit: self.hard_state.commit,
            ..Default::default()
        };
        Ok(RaftState::new(hard_state, self.members.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let is_sent = context.can_async();
        if !is_sent && let Some(placeholders) = self.tail.batch_placeholders(low..high) {
            return Ok(placeholders);
        }
        if low == 1 && is_sent {
            // A new replica needs a snapshot to learn the membership: see `checkpoint_to_send`.
            return Err(raft::Error::Store(raft::StorageError::Compacted));
        }
        let bytes_max = max_size.into().unwrap_or(u64::MAX).min(FETCH_BYTES_MAX);
        // Verify checksums, except for batches that are only being applied. Their payload is not
        // used, and checksumming it again would take a sixteenth of a loaded broker's time.
        let verify = |meta: &EntryMeta| is_sent || meta.kind != EntryKind::Batch as u8;
        match self.reader.entries_verified_if(low, high, bytes_max, verify) {
            Ok(stored) => Ok(stored.iter().map(to_raft_entry).collect()),
            Err(StorageError::Compacted { .. }) => {
                Err(raft::Error::Store(raft::StorageError::Compacted))
            }
            // The raft crate handles "temporarily unavailable" only when sending entries, and
            // panics elsewhere. An empty result is harmless until the core sees the error.
            Err(error) => {
                let unavailable = self.record_read_error(&error);
                if is_sent { Err(unavailable) } else { Ok(Vec::new()) }
            }
        }
    }

    #[inline]
    fn term(&self, index: u64) -> raft::Result<u64> {
        let term = self.tail.term(index).or_else(|| self.reader.term(index));
        debug_assert_eq!(term, self.reader.term(index));
        term.ok_or_else(|| {
            let reason = if index + 1 < self.reader.first_index() {
                raft::StorageError::Compacted
            } else {
                raft::StorageError::Unavailable
            };
            raft::Error::Store(reason)
        })
    }

    #[inline]
    fn first_index(&self) -> raft::Result<u64> {
        debug_assert_eq!(self.tail.first_index(), self.reader.first_index());
        Ok(self.tail.first_index())
    }

    #[inline]
    fn last_index(&self) -> raft::Result<u64> {
        debug_assert_eq!(self.tail.last_index(), self.reader.last_index());
        Ok(self.tail.last_index())
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        if self.snapshot.index < request_index {
            return Err(raft::Error::Store(raft::StorageError::SnapshotTemporarilyUnavailable));
        }
        let manifest = self.compacted.manifest();
        if manifest.as_ref().is_some_and(|m| m.end.first_index != self.snapshot.index + 1) {
            // The log's prefix is about to be dropped. Until it is, the manifest and the checkpoint
            // do not match.
            return Err(raft::Error::Store(raft::StorageError::SnapshotTemporarilyUnavailable));
        }
        let compacted = manifest.as_ref().map(convert::manifest_to_wire);
        let checkpoint = ReplicaCheckpoint { compacted, ..self.checkpoint_to_send() };
        let mut snapshot =
            Snapshot { data: checkpoint.encode_to_vec().into(), ..Default::default() };
        let metadata = snapshot.mut_metadata();
        metadata.index = checkpoint.index;
        metadata.term = checkpoint.term;
        let members = self
            .snapshot
            .members
            .as_ref()
            .map_or_else(|| self.members.clone(), convert::members_from_wire);
        metadata.set_conf_state(members);
        Ok(snapshot)
    }
}

/// Decodes a snapshot built by [`RaftLog::snapshot`], and checks it against its metadata.
pub(crate) fn decode_snapshot(snapshot: &Snapshot) -> Result<ReplicaCheckpoint, String> {
    let checkpoint = ReplicaCheckpoint::decode(Bytes::clone(&snapshot.data))
        .map_err(|error| format!("the snapshot cannot be decoded: {error}"))?;
    let metadata = snapshot.get_metadata();
    if (checkpoint.index, checkpoint.term) != (metadata.index, metadata.term) {
        return Err(format!(
            "snapshot has index {} and term {}, but its metadata has {} and {}",
            checkpoint.index, checkpoint.term, metadata.index, metadata.term
        ));
    }
    Ok(checkpoint)
}
