//! One journal for the Raft hard states (term, vote, commit) of all replicas on a node.
//!
//! Two files alternate. Records are appended to the live one until it is full; then a snapshot is
//! written to the other, which becomes live. The current copy is never overwritten. Space is
//! preallocated, so a full disk cannot block an election. The journal also records how far each
//! replica's log was durable.

mod runs;
mod stored;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::disk::{Disk, DiskFile, Witness};
use crate::error::{IoContext, StorageError};
use crate::log::DurablePosition;
pub use runs::{Run, Runs};
pub use stored::{LogMark, StoredHardStates};

const FILE_NAMES: [&str; 2] = ["hard-state-a.journal", "hard-state-b.journal"];
/// The name must not match `hard-state*` or `*.journal`, or it would be copied with the journal.
const WITNESS_NAME: &str = "witness-hard-state";
/// The file magic. Its last byte is the format version.
const MAGIC: [u8; 8] = *b"HWHARD\0\x01";
const VERSION: u8 = MAGIC[7];
/// Larger generations and sequences are treated as corruption, so arithmetic on them cannot
/// overflow.
const NUMBER_MAX: u64 = u64::MAX >> 1;
/// File header layout, in bytes: magic 8, generation 8, checksum 4, zero 4.
const HEADER_BYTES: u64 = 24;
const RECORD_MAGIC: u32 = u32::from_le_bytes(*b"HWhs");
/// Record header layout, in bytes: magic 4, kind 1, zero 3, generation 8, sequence 8, durable
/// sequence 8, count 4, checksum 4.
const RECORD_HEADER_BYTES: usize = 40;
/// The size of one state: Raft group ID, term, vote and commit, 8 bytes each.
const STATE_BYTES: usize = 32;
/// Initial size of both files.
const FILE_BYTES_MIN: u64 = 1 << 20;
/// A Raft group's [`DurablePosition`] is stored as a pseudo-state under its ID with this bit set,
/// so that older releases preserve the record.
const DURABLE_POSITION_BIT: u64 = 1 << 62;
/// While a log awaits appends, its real position is stored under its ID with these bits set, and
/// its real commit index as that pseudo-state's vote.
const UNMARKED_BITS: u64 = DURABLE_POSITION_BIT | 1 << 61;
/// A new live file is allocated at least this multiple of its snapshot's size.
const CAPACITY_FACTOR: u64 = 4;

/// The generation and the sequence of a durable record.
type HardStateWitness = Witness<2>;

/// The state that Raft requires a replica to persist.
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub struct HardState {
    /// The latest term the replica has seen.
    pub term: u64,
    /// The Raft ID of the candidate that it voted for in that term, or 0.
    pub vote: u64,
    /// A lower bound of the commit index. It never exceeds the log's durable index.
    pub commit: u64,
}

/// A replica's commit index and durable log position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// The commit index, as in [`HardState`].
    pub commit: u64,
    /// The last durable entry of the replica's log.
    pub promised: Option<DurablePosition>,
}

/// Everything that the journal holds for a replica.
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub struct SavedState {
    /// The hard state, or `None` if the replica has never voted or seen a term.
    pub state: Option<HardState>,
    /// The last entry of the replica's log that is known to have been durable.
    pub promised: Option<DurablePosition>,
}

impl SavedState {
    /// Whether a [`LogMark`] keeps the replica from being opened.
    #[doc(hidden)]
    pub fn is_incomplete(&self) -> bool {
        self.promised == Some(DurablePosition::UNKNOWN)
    }
}

impl From<Option<HardState>> for SavedState {
    fn from(state: Option<HardState>) -> Self {
        Self { state, promised: None }
    }
}

/// The node's hard-state journal, and the single writer of its two files.
///
/// Invariant: the live file starts with a durable snapshot, and applying the records after it
/// yields `states`.
#[derive(Debug)]
pub struct HardStateJournal {
    dir: PathBuf,
    files: [Arc<dyn DiskFile>; 2],
    live: usize,
    generation: u64,
    /// Sequence of the last record.
    sequence: u64,
    /// The greatest sequence known to be durable; sync points raise it.
    durable_sequence: Arc<AtomicU64>,
    position: u64,
    states: BTreeMap<u64, HardState>,
    /// A write or a compaction failed, so replay might not reach a record that is appended to the
    /// live file. The next write must switch files.
    must_compact: bool,
    witness: Option<Arc<HardStateWitness>>,
}

/// A handle for syncing all states written before it was taken.
#[derive(Clone, Debug)]
pub struct JournalSyncPoint {
    file: Arc<dyn DiskFile>,
    sequence: u64,
    durable_sequence: Arc<AtomicU64>,
    generation: u64,
    witness: Option<Arc<HardStateWitness>>,
}

impl JournalSyncPoint {
    /// Blocks until everything written before this point is durable. After an error durability is
    /// unknown, and the caller must stop.
    pub fn sync(&self) -> io::Result<()> {
        if self.durable_sequence.load(Ordering::Acquire) >= self.sequence {
            return Ok(());
        }
        self.file.sync().inspect_err(|_| self.witness.iter().for_each(|it| it.freeze()))?;
        self.durable_sequence.fetch_max(self.sequence, Ordering::AcqRel);
        if let Some(witness) = &self.witness {
            witness.advance([self.generation, self.sequence]);
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RecordKind {
    /// The states of all Raft groups.
    Snapshot = 1,
    Put = 2,
    Remove = 3,
}

impl RecordKind {
    fn from_byte(byte: u8) -> Option<Self> {
        [Self::Snapshot, Self::Put, Self::Remove].into_iter().find(|kind| *kind as u8 == byte)
    }
}

impl HardStateJournal {
    /// Opens or creates the journal in `dir`, which must exist, and returns the state of every Raft
    /// group.
    ///
    /// The returned states are durable. A torn tail is ignored. Damage to durable records is
    /// `Corrupt`, because the node's votes are then unknown.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
    ) -> Result<(Self, BTreeMap<u64, HardState>), StorageError> {
        let journal = StoredHardStates::read(&*disk, dir)?.open(&*disk)?;
        let states = groups(&journal.states).map(|group| (group, journal.states[&group])).collect();
        Ok((journal, states))
    }

    /// Records every sync in the journal's witness from now on, so that
    /// [`StoredHardStates::is_stale`] detects an older copy.
    #[doc(hidden)]
    pub fn keep_witness(&mut self, disk: &dyn Disk) -> Result<(), StorageError> {
        assert!(!self.must_compact, "the generation may not be durable");
        let progress = [self.generation, self.durable_sequence.load(Ordering::Acquire)];
        let witness = HardStateWitness::begin(disk, &self.dir.join(WITNESS_NAME), progress)?;
        self.witness = Some(Arc::new(witness));
        Ok(())
    }

    /// Invalidates anything after the tail that was read, and makes records that were only in the
    /// page cache durable.
    fn switch_files_at_start(&mut self) -> Result<(), StorageError> {
        if self.generation > 0 {
            // If this header is only in the page cache, the other file is the only durable copy.
            self.write_header(self.live)?;
        }
        self.compact()?;
        // Generation 3 distinguishes a complete journal from an interrupted creation.
        while self.generation < 3 {
            self.compact()?;
        }
        Ok(())
    }

    /// Allocates the space of both files again, which a copy of them may lack.
    #[doc(hidden)]
    pub fn reallocate(&self) -> Result<(), StorageError> {
        self.files.iter().enumerate().try_for_each(|(at, file)| {
            file.reallocate(0..file.len()).io_context("allocate space in", &self.path(at))
        })
    }

    /// Records new states in one write; not yet durable. After an error nothing was recorded, and
    /// the call can be retried.
    pub fn put(&mut self, states: &[(u64, HardState)]) -> Result<(), StorageError> {
        if states.is_empty() {
            return Ok(());
        }
        self.write(RecordKind::Put, states)?;
        self.states.extend(states.iter().copied());
        Ok(())
    }

    /// Records the Raft groups' commit indexes and durable log positions where they have advanced;
    /// not yet durable. Terms and votes are unchanged. Groups without a hard state are skipped:
    /// they have acknowledged nothing, or were removed.
    pub fn record_progress(
        &mut self,
        progress: &[(u64, ReplicaProgress)],
    ) -> Result<(), StorageError> {
        let mut updates = Vec::new();
        for (group, ReplicaProgress { commit, promised }) in progress {
            let Some(state) = self.get(*group) else { continue };
            if *commit > state.commit {
                updates.push((*group, HardState { commit: *commit, ..state }));
            }
            if let Some(promised) = promised
                && self.saved(*group).promised.is_none_or(|known| known < *promised)
            {
                let (term, commit) = (promised.sequence, promised.index);
                updates.push((*group | DURABLE_POSITION_BIT, HardState { term, vote: 0, commit }));
            }
        }
        self.put(&updates)
    }

    /// Removes a Raft group; not yet durable.
    pub fn remove(&mut self, group: u64) -> Result<(), StorageError> {
        self.remove_keys(vec![group, group | DURABLE_POSITION_BIT, group | UNMARKED_BITS])
    }

    fn remove_keys(&mut self, mut keys: Vec<u64>) -> Result<(), StorageError> {
        keys.retain(|key| self.states.contains_key(key));
        if keys.is_empty() {
            return Ok(());
        }
        let tombstones: Vec<_> = keys.iter().map(|key| (*key, HardState::default())).collect();
        self.write(RecordKind::Remove, &tombstones)?;
        for key in keys {
            self.states.remove(&key);
        }
        Ok(())
    }

    /// Returns a Raft group's latest hard state, durable or not.
    pub fn get(&self, group: u64) -> Option<HardState> {
        self.states.get(&group).copied()
    }

    /// Returns a Raft group's latest hard state and log position, durable or not.
    pub fn saved(&self, group: u64) -> SavedState {
        saved(&self.states, group)
    }

    /// Returns a handle for syncing all states written so far.
    pub fn sync_point(&self) -> JournalSyncPoint {
        JournalSyncPoint {
            file: Arc::clone(&self.files[self.live]),
            sequence: self.sequence,
            durable_sequence: Arc::clone(&self.durable_sequence),
            generation: self.generation,
            // A failed compaction leaves numbers that the live file does not have.
            witness: self.witness.clone().filter(|_| !self.must_compact),
        }
    }

    /// Panics unless a restart would load the current states. For tests: it reads the live file.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        let (file, path) = (&*self.files[self.live], self.path(self.live));
        let generation = read_generation(file, &path).expect("the live file has a header");
        let stored = load(file, &path, generation, self.position).expect("the live file is intact");
        assert_eq!(stored.states, self.states);
        assert!(self.durable_sequence.load(Ordering::Acquire) <= self.sequence);
        if !self.must_compact {
            assert_eq!((generation, stored.sequence), (self.generation, self.sequence));
        }
    }

    fn write(&mut self, kind: RecordKind, states: &[(u64, HardState)]) -> Result<(), StorageError> {
        let bytes = (RECORD_HEADER_BYTES + states.len() * STATE_BYTES) as u64;
        if self.must_compact || self.position + bytes > self.files[self.live].len() {
            self.compact()?;
            let path = self.path(self.live);
            // Only a put with many new groups can exceed the space after a snapshot.
            self.files[self.live]
                .allocate(self.position + bytes)
                .io_context("allocate space in", &path)?;
        }
        let record = self.record(kind, states, self.sequence + 1);
        debug_assert!(kind != RecordKind::Snapshot, "replay stops at a second snapshot");
        debug_assert!(!self.must_compact && record.len() as u64 == bytes);
        let written = self.files[self.live].write_at(self.position, &[&record]);
        if written.is_err() {
            self.must_compact = true;
        }
        written.io_context("write", &self.path(self.live))?;
        self.sequence += 1;
        self.position += bytes;
        Ok(())
    }

    fn record(&self, kind: RecordKind, states: &[(u64, HardState)], sequence: u64) -> Vec<u8> {
        let durable = self.durable_sequence.load(Ordering::Acquire);
        // Otherwise replay would report a torn tail as corruption.
        debug_assert!(durable < sequence);
        encode_record(kind, states, self.generation, sequence, durable)
    }

    /// Durably writes a snapshot to the other file and makes that file live.
    fn compact(&mut self) -> Result<(), StorageError> {
        let next = 1 - self.live;
        let path = self.path(next);
        let file = Arc::clone(&self.files[next]);
        let states: Vec<(u64, HardState)> = self.states.iter().map(|(g, s)| (*g, *s)).collect();
        let generation = self.generation + 1;
        let sequence = self.sequence + 1;
        let record = encode_record(RecordKind::Snapshot, &states, generation, sequence, 0);
        let position = HEADER_BYTES + record.len() as u64;
        let capacity = HEADER_BYTES + record.len() as u64 * CAPACITY_FACTOR;
        file.allocate(capacity.max(FILE_BYTES_MIN)).io_context("allocate space in", &path)?;
        // Advance the generation and sequence before writing, so that the data of a failed attempt
        // cannot be mistaken for that of the next.
        self.generation = generation;
        self.sequence = sequence;
        self.must_compact = true;
        file.write_at(HEADER_BYTES, &[&record]).io_context("write", &path)?;
        file.sync().io_context("sync", &path)?;
        // Write the header last: it marks this file as the newer one.
        self.write_header(next)?;
        self.live = next;
        self.position = position;
        self.must_compact = false;
        self.durable_sequence.fetch_max(sequence, Ordering::AcqRel);
        if let Some(witness) = &self.witness {
            witness.advance([generation, sequence]);
        }
        Ok(())
    }

    /// Durably writes the current generation to a file's header.
    fn write_header(&self, at: usize) -> Result<(), StorageError> {
        let (file, path) = (&self.files[at], self.path(at));
        file.write_at(0, &[&encode_header(self.generation)]).io_context("write", &path)?;
        file.sync().io_context("sync", &path)
    }

    fn path(&self, at: usize) -> PathBuf {
        self.dir.join(FILE_NAMES[at])
    }
}

fn encode_header(generation: u64) -> [u8; 24] {
    let mut bytes = [0; 24];
    bytes[0..8].copy_from_slice(&MAGIC);
    bytes[8..16].copy_from_slice(&generation.to_le_bytes());
    let crc = crc32fast::hash(&bytes[..16]);
    bytes[16..20].copy_from_slice(&crc.to_le_bytes());
    bytes
}

fn groups(states: &BTreeMap<u64, HardState>) -> impl Iterator<Item = u64> {
    states.keys().copied().filter(|key| key & DURABLE_POSITION_BIT == 0)
}

fn saved(states: &BTreeMap<u64, HardState>, group: u64) -> SavedState {
    let promised = states.get(&(group | DURABLE_POSITION_BIT));
    let promised =
        promised.map(|stored| DurablePosition { sequence: stored.term, index: stored.commit });
    SavedState { state: states.get(&group).copied(), promised }
}

/// Reads a file's generation, or 0 if its header was never written. The header fits in one sector
/// and cannot be torn, so an invalid one is corruption.
fn read_generation(file: &dyn DiskFile, path: &Path) -> Result<u64, StorageError> {
    if file.len() < HEADER_BYTES {
        return Ok(0);
    }
    let bytes = file.read(0, 24).io_context("read", path)?;
    if bytes.iter().all(|byte| *byte == 0) {
        return Ok(0);
    }
    let generation = u64_at(&bytes, 8);
    let version = bytes[7];
    let intact = u32_at(&bytes, 16) == crc32fast::hash(&bytes[..16]);
    if intact && bytes[..7] == MAGIC[..7] && version > VERSION {
        return Err(StorageError::UnsupportedVersion {
            path: path.to_path_buf(),
            version: version.into(),
            version_max: VERSION.into(),
        });
    }
    let is_in_range = (1..=NUMBER_MAX).contains(&generation);
    if !is_in_range || bytes[..] != encode_header(generation) {
        return Err(StorageError::corrupt(path, 0, "damaged journal header"));
    }
    Ok(generation)
}

fn encode_record(
    kind: RecordKind,
    states: &[(u64, HardState)],
    generation: u64,
    sequence: u64,
    durable_sequence: u64,
) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(RECORD_HEADER_BYTES + states.len() * STATE_BYTES);
    bytes.extend_from_slice(&RECORD_MAGIC.to_le_bytes());
    bytes.extend_from_slice(&[kind as u8, 0, 0, 0]);
    bytes.extend_from_slice(&generation.to_le_bytes());
    bytes.extend_from_slice(&sequence.to_le_bytes());
    bytes.extend_from_slice(&durable_sequence.to_le_bytes());
    // The count cannot overflow: `u32::MAX` groups would not fit into a node's memory.
    let count = u32::try_from(states.len()).unwrap_or(u32::MAX);
    bytes.extend_from_slice(&count.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    for (group, state) in states {
        for word in [*group, state.term, state.vote, state.commit] {
            bytes.extend_from_slice(&word.to_le_bytes());
        }
    }
    let crc = record_checksum(&bytes);
    bytes[36..40].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Checksums a record, excluding its checksum field.
fn record_checksum(record: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&record[..36]);
    hasher.update(&record[RECORD_HEADER_BYTES..]);
    hasher.finalize()
}

/// A decoded record.
struct Record {
    kind: RecordKind,
    sequence: u64,
    durable_sequence: u64,
    states: Vec<(u64, HardState)>,
    bytes: usize,
}

fn decode_record(bytes: &[u8], generation: u64) -> Option<Record> {
    let header = bytes.get(..RECORD_HEADER_BYTES)?;
    if u32_at(header, 0) != RECORD_MAGIC || u64_at(header, 8) != generation {
        return None;
    }
    let kind = RecordKind::from_byte(header[4])?;
    let count = usize::try_from(u32_at(header, 32)).ok()?;
    let len = count.checked_mul(STATE_BYTES)?.checked_add(RECORD_HEADER_BYTES)?;
    let record = bytes.get(..len)?;
    if u32_at(header, 36) != record_checksum(record) || u64_at(header, 16) > NUMBER_MAX {
        return None;
    }
    let states = record[RECORD_HEADER_BYTES..]
        .as_chunks::<STATE_BYTES>()
        .0
        .iter()
        .map(|state| {
            let (term, vote) = (u64_at(state, 8), u64_at(state, 16));
            (u64_at(state, 0), HardState { term, vote, commit: u64_at(state, 24) })
        })
        .collect();
    Some(Record {
        kind,
        sequence: u64_at(header, 16),
        durable_sequence: u64_at(header, 24),
        states,
        bytes: len,
    })
}

/// The result of replaying a file.
#[derive(Debug, Default)]
struct ReplayResult {
    sequence: u64,
    states: BTreeMap<u64, HardState>,
}

/// Replays the first `len` bytes of a file.
fn load(
    file: &dyn DiskFile,
    path: &Path,
    generation: u64,
    len: u64,
) -> Result<ReplayResult, StorageError> {
    let len = usize::try_from(len).map_err(|_| StorageError::corrupt(path, 0, "too large"))?;
    let mut bytes = file.read(0, len).io_context("read", path)?;
    if file.len() < FILE_BYTES_MIN {
        // Opening extends a short file with zeroes, which may complete its last record.
        bytes = [&bytes[..], &[0; STATE_BYTES]].concat().into();
    }
    let mut at = 24;
    // The snapshot was synced before the header was written, so it cannot be torn.
    let snapshot = decode_record(&bytes[at..], generation)
        .filter(|record| record.kind == RecordKind::Snapshot)
        .ok_or_else(|| StorageError::corrupt(path, 0, "damaged snapshot of hard states"))?;
    let mut loaded = ReplayResult { sequence: snapshot.sequence, states: BTreeMap::new() };
    loaded.states.extend(snapshot.states);
    at += snapshot.bytes;
    while let Some(record) = decode_record(&bytes[at..], generation).filter(|record| {
        record.sequence == loaded.sequence + 1 && record.kind != RecordKind::Snapshot
    }) {
        loaded.sequence = record.sequence;
        at += record.bytes;
        match record.kind {
            RecordKind::Remove => record.states.iter().for_each(|(group, _)| {
                loaded.states.remove(group);
            }),
            RecordKind::Put | RecordKind::Snapshot => loaded.states.extend(record.states),
        }
    }
    // Unsynced records can reach the disk in any order. The gap is corruption only if a later
    // record shows that it had been durable.
    let (words, _) = bytes[at..].as_chunks::<8>();
    // Most of the file is blank.
    for (number, _) in words.iter().enumerate().filter(|(_, word)| **word != [0; 8]) {
        let record = decode_record(&bytes[at + 8 * number..], generation);
        if record.is_some_and(|record| record.durable_sequence > loaded.sequence) {
            let detail = format!("hard states after record {} are damaged", loaded.sequence);
            return Err(StorageError::corrupt(path, 0, detail));
        }
    }
    Ok(loaded)
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    bytes[at..].first_chunk().map_or(0, |chunk| u32::from_le_bytes(*chunk))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    bytes[at..].first_chunk().map_or(0, |chunk| u64::from_le_bytes(*chunk))
}

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;

#[cfg(test)]
mod tests;
