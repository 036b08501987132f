//! The envelope that accompanies each entry, and the conversion between Raft entries and stored
//! frames.
//!
//! The envelope is stored in `Entry.context` as 20 little-endian bytes: version u8, kind u8,
//! reserved u16 (0), append time i64 (ms since the Unix epoch), base offset u64. Entries that raft
//! itself creates (a new leader's first) have no envelope and no data.

use std::path::Path;

use bytes::{BufMut, Bytes, BytesMut};
use highwater_storage::{EntryMeta, StorageError, StoredEntry};
use highwater_wire::batch::{self, BatchHeader};
use raft::eraftpb::{Entry, EntryType};

const VERSION: u8 = 1;
const ENVELOPE_BYTES: usize = 20;

/// The kind of an entry. The discriminant is the frame's kind on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryKind {
    /// A record batch, which occupies one offset per record.
    Batch = 1,
    /// A new leader's first entry.
    NewLeader = 2,
    /// A membership change.
    Members = 3,
    /// Moves the start of the log.
    AdvanceLogStart = 4,
    /// A command for the metadata state machine.
    Command = 5,
    /// A writer's claim of a fence.
    Fence = 6,
    /// Changes the state of the partition's queues.
    Queues = 7,
    /// Commits or aborts a transaction, and occupies one offset.
    Marker = 8,
    /// Forgets the relays of deleted queues.
    RetireRelays = 9,
    /// Sets the status of the partition's mirror.
    Mirror = 10,
    /// Replaces the pointer to the partition's remote records.
    Remote = 11,
}

impl EntryKind {
    pub(crate) fn from_number(number: u8) -> Option<Self> {
        Some(match number {
            1 => Self::Batch,
            2 => Self::NewLeader,
            3 => Self::Members,
            4 => Self::AdvanceLogStart,
            5 => Self::Command,
            6 => Self::Fence,
            7 => Self::Queues,
            8 => Self::Marker,
            9 => Self::RetireRelays,
            10 => Self::Mirror,
            11 => Self::Remote,
            _ => return None,
        })
    }
}

/// The decoded envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Envelope {
    pub(crate) kind: EntryKind,
    pub(crate) append_time_ms: i64,
    /// The offset of the first record, or of the next record for kinds without records.
    pub(crate) base_offset: u64,
}

/// A malformed entry from a peer or from the log.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("entry {index} is malformed: {why}")]
pub(crate) struct MalformedEntry {
    pub(crate) index: u64,
    pub(crate) why: String,
}

impl MalformedEntry {
    /// Converts the error to corruption of the log in `dir`.
    pub(crate) fn in_log(self, dir: &Path) -> StorageError {
        StorageError::Corrupt { path: dir.to_owned(), index: self.index, detail: self.why }
    }
}

impl Envelope {
    #[inline]
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(ENVELOPE_BYTES);
        out.put_u8(VERSION);
        out.put_u8(self.kind as u8);
        out.put_u16_le(0);
        out.put_i64_le(self.append_time_ms);
        out.put_u64_le(self.base_offset);
        out.freeze()
    }

    #[inline]
    fn decode(bytes: &[u8]) -> Result<Self, String> {
        let Ok(fixed) = <&[u8; ENVELOPE_BYTES]>::try_from(bytes) else {
            return Err(format!("its envelope has {} bytes, not {ENVELOPE_BYTES}", bytes.len()));
        };
        if fixed[0] != VERSION {
            return Err(format!("envelope version {} is not supported by this broker", fixed[0]));
        }
        let Some(kind) = EntryKind::from_number(fixed[1]) else {
            return Err(format!("entry kind {} is not supported by this broker", fixed[1]));
        };
        let mut time = [0; 8];
        time.copy_from_slice(&fixed[4..12]);
        let mut offset = [0; 8];
        offset.copy_from_slice(&fixed[12..20]);
        Ok(Self {
            kind,
            append_time_ms: i64::from_le_bytes(time),
            base_offset: u64::from_le_bytes(offset),
        })
    }
}

/// The metadata of a Raft entry that is needed to store it.
pub(crate) struct ParsedEntry {
    pub(crate) meta: EntryMeta,
    /// `None` for entries that raft created.
    pub(crate) envelope: Option<Envelope>,
    /// Header of the batch, for [`EntryKind::Batch`].
    pub(crate) header: Option<BatchHeader>,
}

/// Parses an entry's envelope and batch header. Entries that raft created get
/// `append_time_floor_ms` as their append time.
pub(crate) fn parse(
    entry: &Entry,
    append_time_floor_ms: i64,
) -> Result<ParsedEntry, MalformedEntry> {
    let malformed = |why: String| MalformedEntry { index: entry.index, why };
    let mut meta = EntryMeta {
        index: entry.index,
        term: entry.term,
        kind: EntryKind::NewLeader as u8,
        offset_span: 0,
        append_time_ms: append_time_floor_ms,
        max_timestamp_ms: i64::MIN,
    };
    if entry.context.is_empty() {
        let kind = match entry.entry_type {
            EntryType::EntryNormal if entry.data.is_empty() => EntryKind::NewLeader,
            EntryType::EntryNormal => return Err(malformed("data without an envelope".into())),
            EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => EntryKind::Members,
        };
        meta.kind = kind as u8;
        return Ok(ParsedEntry { meta, envelope: None, header: None });
    }
    let envelope = Envelope::decode(&entry.context).map_err(malformed)?;
    meta.kind = envelope.kind as u8;
    meta.append_time_ms = envelope.append_time_ms;
    let is_members = entry.entry_type != EntryType::EntryNormal;
    if is_members != (envelope.kind == EntryKind::Members) {
        return Err(malformed(format!(
            "envelope kind {:?} does not match the entry type",
            envelope.kind
        )));
    }
    let mut header = None;
    if envelope.kind == EntryKind::Batch {
        let read = BatchHeader::read(&entry.data).map_err(|error| malformed(error.to_string()))?;
        if read.total_bytes() != entry.data.len() {
            return Err(malformed("the length in its batch header does not match its data".into()));
        }
        meta.offset_span = read.offset_span();
        meta.max_timestamp_ms = read.max_timestamp_ms;
        header = Some(read);
    } else if envelope.kind == EntryKind::Marker {
        if entry.data.len() < batch::MARKER_BATCH_BYTES {
            return Err(malformed("it is shorter than a marker's control batch".into()));
        }
        // It keeps the lowest max timestamp, so that lookups by time pass over it.
        meta.offset_span = 1;
    }
    Ok(ParsedEntry { meta, envelope: Some(envelope), header })
}

/// Returns whether an entry has a valid envelope of kind `Batch`.
pub(crate) fn is_batch(entry: &Entry) -> bool {
    Envelope::decode(&entry.context).is_ok_and(|envelope| envelope.kind == EntryKind::Batch)
}

/// Converts a stored frame to a Raft entry. This is the inverse of [`parse`].
pub(crate) fn to_raft_entry(stored: &StoredEntry) -> Entry {
    let mut entry = Entry {
        term: stored.meta.term,
        index: stored.meta.index,
        data: stored.payload.clone(),
        ..Entry::default()
    };
    if let Some(kind) = EntryKind::from_number(stored.meta.kind) {
        if kind == EntryKind::Members {
            entry.entry_type = EntryType::EntryConfChangeV2;
        }
        if kind != EntryKind::NewLeader {
            let envelope = Envelope {
                kind,
                append_time_ms: stored.meta.append_time_ms,
                base_offset: stored.base_offset,
            };
            entry.context = envelope.encode();
        }
    }
    entry
}

/// Returns the first 16 bytes of a batch, with the base offset and leader epoch filled in. The rest
/// of the batch is stored unchanged.
pub(crate) fn stamp(data: &[u8], base_offset: u64, term: u64) -> [u8; 16] {
    let base_offset = i64::try_from(base_offset).unwrap_or(i64::MAX);
    // Kafka's field is an `i32`, so it gets the term's low 31 bits. The frame stores all 64.
    let epoch = (term & 0x7fff_ffff) as i32;
    batch::stamped_prefix(data, base_offset, epoch)
}
