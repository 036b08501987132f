//! Converts Raft messages between the raft crate's types and our wire types, without copying
//! payloads.
//!
//! It also rejects malformed or unexpected messages, some of which would make the raft crate panic.
//! It never parses bytes with rust-protobuf (RUSTSEC-2024-0437).

use highwater_storage::{CompactedManifest, CompactedSegment, LogStart};
use highwater_wire::internal::{
    RaftConfState, RaftEntry, RaftMessage, RaftSnapshot, RaftSnapshotMetadata,
};
use highwater_wire::{batch, internal};
use raft::eraftpb::{ConfState, Entry, EntryType, Message, MessageType, Snapshot};

use super::envelope::{self, EntryKind};
use super::state::fences::decode_claim;
use super::state::marker_entry::MarkerEntry;
use super::state::mirror::MirrorStatus;
use super::state::remote_pointer::decode_remote;

/// Maximum entries per message, far above what `max_size_per_msg` allows for the smallest entries.
const ENTRIES_MAX: usize = 1 << 17;

/// Larger terms and indexes must be forged: at one increment per nanosecond, reaching this takes a
/// century. The raft crate does not check for overflow.
const TERM_OR_INDEX_MAX: u64 = 1 << 62;

/// The message types accepted from peers. Local types and forwarded proposals are excluded: a
/// forwarded batch would get its offsets from the wrong node.
pub(super) const PEER_MESSAGE_TYPES: [MessageType; 10] = [
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgSnapshot,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgTimeoutNow,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
];

/// A message from a peer that must not reach the core.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("invalid raft message: {0}")]
pub(crate) struct InvalidMessage(String);

/// Converts a message to its wire form.
pub(crate) fn to_wire(mut message: Message) -> RaftMessage {
    let snapshot = message.has_snapshot().then(|| message.take_snapshot());
    let Message {
        msg_type,
        to,
        from,
        term,
        log_term,
        index,
        entries,
        commit,
        commit_term,
        request_snapshot,
        reject,
        reject_hint,
        context,
        priority,
        ..
    } = message;
    RaftMessage {
        msg_type: msg_type as i32,
        to,
        from,
        term,
        log_term,
        index,
        entries: entries.into_iter().map(entry_to_wire).collect(),
        commit,
        commit_term,
        snapshot: snapshot.map(snapshot_to_wire),
        request_snapshot,
        reject,
        reject_hint,
        context,
        priority,
    }
}

/// Validates a peer's message and converts it to raft's type. The core performs the checks that
/// need the replica's state.
pub(crate) fn from_wire(wire: RaftMessage) -> Result<Message, InvalidMessage> {
    let msg_type = message_type(wire.msg_type)?;
    // Raft treats a message with term 0 as local and skips all checks. Our logs have no entries of
    // term 0.
    if wire.term == 0 || (msg_type == MessageType::MsgAppend && wire.log_term == 0) {
        return Err(InvalidMessage(format!("{msg_type:?} without a term")));
    }
    let numbers = [
        wire.term,
        wire.log_term,
        wire.index,
        wire.commit,
        wire.commit_term,
        wire.request_snapshot,
        wire.reject_hint,
    ];
    if let Some(number) = numbers.into_iter().find(|number| *number > TERM_OR_INDEX_MAX) {
        return Err(InvalidMessage(format!(
            "{msg_type:?} has an out-of-range term or index: {number}"
        )));
    }
    if wire.entries.len() > ENTRIES_MAX {
        return Err(InvalidMessage(format!(
            "too many entries in one message: {}",
            wire.entries.len()
        )));
    }
    if msg_type != MessageType::MsgAppend && !wire.entries.is_empty() {
        return Err(InvalidMessage(format!("{msg_type:?} must not have entries")));
    }
    if (msg_type == MessageType::MsgSnapshot) != wire.snapshot.is_some() {
        return Err(InvalidMessage(format!("{msg_type:?} has a missing or unexpected snapshot")));
    }
    let mut entries = Vec::with_capacity(wire.entries.len());
    let mut expected = wire.index.saturating_add(1);
    let mut term = wire.log_term;
    for entry in wire.entries {
        let entry = entry_from_wire(entry)?;
        if entry.index != expected || entry.term < term || entry.term > wire.term {
            return Err(InvalidMessage(format!(
                "found entry {} of term {}, expected entry {expected} with a term from {term} to {}",
                entry.index, entry.term, wire.term
            )));
        }
        expected = expected.saturating_add(1);
        term = entry.term;
        entries.push(entry);
    }
    let mut message = Message {
        msg_type,
        to: wire.to,
        from: wire.from,
        term: wire.term,
        log_term: wire.log_term,
        index: wire.index,
        commit: wire.commit,
        commit_term: wire.commit_term,
        request_snapshot: wire.request_snapshot,
        reject: wire.reject,
        reject_hint: wire.reject_hint,
        context: wire.context,
        priority: wire.priority,
        ..Message::default()
    };
    message.set_entries(entries.into_iter().collect());
    if let Some(snapshot) = wire.snapshot {
        message.set_snapshot(snapshot_from_wire(snapshot)?);
    }
    Ok(message)
}

fn message_type(number: i32) -> Result<MessageType, InvalidMessage> {
    PEER_MESSAGE_TYPES
        .into_iter()
        .find(|known| *known as i32 == number)
        .ok_or_else(|| InvalidMessage(format!("message type {number} is not accepted from peers")))
}

fn entry_to_wire(entry: Entry) -> RaftEntry {
    RaftEntry {
        entry_type: entry.entry_type as i32,
        term: entry.term,
        index: entry.index,
        data: entry.data,
        context: entry.context,
    }
}

fn entry_from_wire(wire: RaftEntry) -> Result<Entry, InvalidMessage> {
    let entry_type =
        [EntryType::EntryNormal, EntryType::EntryConfChange, EntryType::EntryConfChangeV2]
            .into_iter()
            .find(|known| *known as i32 == wire.entry_type)
            .ok_or_else(|| InvalidMessage(format!("unknown entry type {}", wire.entry_type)))?;
    let entry = Entry {
        entry_type,
        term: wire.term,
        index: wire.index,
        data: wire.data,
        context: wire.context,
        ..Entry::default()
    };
    let parsed = envelope::parse(&entry, 0).map_err(|error| InvalidMessage(error.to_string()))?;
    if parsed.meta.kind == EntryKind::Batch as u8 {
        // Network checksums are weak, and this replica may one day hold the only copy.
        batch::check_stored(&entry.data, &batch::BatchLimits::CEILING)
            .map_err(|error| InvalidMessage(format!("entry {}: {error}", entry.index)))?;
    } else if parsed.meta.kind == EntryKind::Marker as u8 {
        MarkerEntry::decode(entry.index, &entry.data)
            .map_err(|error| InvalidMessage(error.to_string()))?;
    } else if parsed.meta.kind == EntryKind::Fence as u8 {
        decode_claim(entry.index, &entry.data)
            .map_err(|error| InvalidMessage(error.to_string()))?;
    } else if parsed.meta.kind == EntryKind::RetireRelays as u8 {
        super::state::queue_relays::decode_retired(&entry.data).map_err(InvalidMessage)?;
    } else if parsed.meta.kind == EntryKind::Mirror as u8 {
        MirrorStatus::decode(&entry.data).map_err(InvalidMessage)?;
    } else if parsed.meta.kind == EntryKind::Remote as u8 {
        decode_remote(&entry.data).map_err(InvalidMessage)?;
    } else if parsed.meta.kind == EntryKind::Queues as u8 {
        super::state::queues::decode_entry(entry.index, &entry.data)
            .map_err(|error| InvalidMessage(error.to_string()))?;
    }
    Ok(entry)
}

fn snapshot_to_wire(snapshot: Snapshot) -> RaftSnapshot {
    let metadata = snapshot.get_metadata();
    RaftSnapshot {
        metadata: Some(RaftSnapshotMetadata {
            conf_state: Some(members_to_wire(metadata.get_conf_state())),
            index: metadata.index,
            term: metadata.term,
        }),
        data: snapshot.data,
    }
}

fn snapshot_from_wire(wire: RaftSnapshot) -> Result<Snapshot, InvalidMessage> {
    let metadata = wire.metadata.unwrap_or_default();
    let is_out_of_range = |number: u64| number == 0 || number > TERM_OR_INDEX_MAX;
    if is_out_of_range(metadata.index) || is_out_of_range(metadata.term) {
        return Err(InvalidMessage(format!(
            "snapshot has an out-of-range index or term: index {}, term {}",
            metadata.index, metadata.term
        )));
    }
    let members = metadata
        .conf_state
        .as_ref()
        .map(members_from_wire)
        .filter(|members| !members.voters.is_empty())
        .ok_or_else(|| InvalidMessage("snapshot without members".into()))?;
    let mut snapshot = Snapshot { data: wire.data, ..Snapshot::default() };
    snapshot.mut_metadata().index = metadata.index;
    snapshot.mut_metadata().term = metadata.term;
    snapshot.mut_metadata().set_conf_state(members);
    Ok(snapshot)
}

pub(crate) fn members_to_wire(members: &ConfState) -> RaftConfState {
    RaftConfState {
        voters: members.voters.clone(),
        learners: members.learners.clone(),
        voters_outgoing: members.voters_outgoing.clone(),
        learners_next: members.learners_next.clone(),
        auto_leave: members.auto_leave,
    }
}

#[expect(clippy::needless_update, reason = "raft-proto's version has more fields")]
pub(crate) fn members_from_wire(wire: &RaftConfState) -> ConfState {
    ConfState {
        voters: wire.voters.clone(),
        learners: wire.learners.clone(),
        voters_outgoing: wire.voters_outgoing.clone(),
        learners_next: wire.learners_next.clone(),
        auto_leave: wire.auto_leave,
        ..ConfState::default()
    }
}
/// Converts a manifest to the form used in snapshots.
pub(crate) fn manifest_to_wire(manifest: &CompactedManifest) -> internal::CompactedManifest {
    let segment = |segment: &CompactedSegment| internal::CompactedSegment {
        file: segment.file,
        first_index: segment.first_index,
        end_index: segment.end_index,
        base_offset: segment.base_offset,
        end_offset: segment.end_offset,
        bytes: segment.bytes,
        checksum: segment.checksum,
        max_timestamp_ms: segment.max_timestamp_ms,
    };
    internal::CompactedManifest {
        segments: manifest.segments.iter().map(segment).collect(),
        end_index: manifest.end.first_index,
        prev_term: manifest.end.prev_term,
        end_offset: manifest.end.next_offset,
        cleaned_to: manifest.cleaned_to,
        next_horizon_ms: manifest.next_horizon_ms,
    }
}

/// Converts a manifest from a snapshot. Validate the result with [`CompactedManifest::is_sound`].
pub(crate) fn manifest_from_wire(wire: &internal::CompactedManifest) -> CompactedManifest {
    let segment = |segment: &internal::CompactedSegment| CompactedSegment {
        file: segment.file,
        first_index: segment.first_index,
        end_index: segment.end_index,
        base_offset: segment.base_offset,
        end_offset: segment.end_offset,
        bytes: segment.bytes,
        checksum: segment.checksum,
        max_timestamp_ms: segment.max_timestamp_ms,
    };
    CompactedManifest {
        segments: wire.segments.iter().map(segment).collect(),
        end: LogStart {
            first_index: wire.end_index,
            prev_term: wire.prev_term,
            next_offset: wire.end_offset,
        },
        cleaned_to: wire.cleaned_to,
        next_horizon_ms: wire.next_horizon_ms,
    }
}
