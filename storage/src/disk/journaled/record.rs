//! The append journal's format: a header with the generation, then one record per group sync. A
//! record holds a table of *pieces* (byte ranges of data files), followed by their bytes.
//!
//! Records are aligned to 8 bytes. A half is read up to its first invalid record. A later valid
//! record with the same salt proves that the invalid one had been durable and is corrupt. Each
//! generation has a new random salt, so neither a stale record nor an event payload can pass for a
//! current record.
//!
//! The header is stored twice, in separate blocks, and is written only after the files that older
//! records cover are synced in place. A copy fits in one sector, so a power loss leaves its old or
//! its new version. Only the first write can leave no valid copy, and the file then starts with
//! zeroes.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;

use crate::disk::DiskFile;
use crate::error::{IoContext, StorageError};

/// The highest valid generation: unreachable in practice, and low enough that incrementing cannot
/// overflow.
pub(super) const GENERATION_MAX: u64 = 1 << 62;
/// Header layout, in bytes: magic 8, version 4, checksum 4, generation 8, salt 8.
const HEADER_BYTES: usize = 32;
const HEADERS_AT: [usize; 2] = [0, 4096];
/// Position of the first record.
pub(super) const FIRST_RECORD: usize = 8192;
/// A half is created with `FIRST_RECORD` bytes, and grows to multiples of this size.
pub(super) const STEP_BYTES: u64 = 1 << 20;
/// No longer than the headers, so that a half without records is found to be empty.
static ZEROES: [u8; FIRST_RECORD] = [0; FIRST_RECORD];
const MAGIC: [u8; 8] = *b"HWAPPEND";
const VERSION: u32 = 1;
const RECORD_MAGIC: [u8; 4] = *b"HWap";
/// Record header layout, in bytes: magic 4, checksum 4 (of everything after it), salt 8, sequence
/// 8, count 4, zero 4, body length 8.
const RECORD_HEADER_BYTES: usize = 40;
/// Piece header layout, in bytes: offset 8, length 4, path length 4. The path follows.
const PIECE_HEADER_BYTES: usize = 16;
const ALIGNMENT: usize = 8;
static PAGE: [u8; 4096] = [0; 4096];

/// Identifies one use of a half.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HalfId {
    /// Higher in the newer half.
    pub(super) generation: u64,
    /// A random value that every record of this generation repeats.
    pub(super) salt: u64,
}

impl HalfId {
    pub(super) fn new(generation: u64) -> Self {
        // The standard library's only source of unpredictable numbers.
        Self { generation, salt: RandomState::new().hash_one(generation) }
    }
}

/// A byte range of one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Piece<'a> {
    /// Relative to the journal's directory.
    pub(super) path: &'a Path,
    pub(super) offset: u64,
    pub(super) bytes: &'a [u8],
}

/// The valid records of a half.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// 0 if the half has no header.
    pub(super) generation: u64,
    pub(super) salt: u64,
    /// The end of the last valid record.
    pub(super) position: u64,
    /// The file ends before it shows that no record follows.
    pub(super) may_have_continued: bool,
    bytes: Bytes,
    records: Vec<Record>,
}

impl Contents {
    /// Returns the length of the file.
    pub(super) fn len(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// Returns whether records may be cut off at a length that the journal never gives a half. A
    /// power loss can undo a half's growth, but only to an earlier length.
    pub(super) fn is_truncated(&self) -> bool {
        let is_regular = self.len() == FIRST_RECORD as u64 || self.len().is_multiple_of(STEP_BYTES);
        self.may_have_continued && !is_regular
    }

    /// Returns the bytes of one of [`Self::pieces`] without copying them.
    pub(super) fn bytes_of(&self, piece: &Piece<'_>) -> Bytes {
        self.bytes.slice_ref(piece.bytes)
    }

    /// Returns the pieces in the order in which they were synced.
    pub(super) fn pieces(&self) -> impl Iterator<Item = Piece<'_>> {
        let decode =
            |record: &Record| decode_pieces(&self.bytes[record.body.clone()], record.count);
        self.records.iter().flat_map(decode)
    }
}

/// Durably empties a half by writing a new header, which invalidates its records.
pub(super) fn begin(file: &dyn DiskFile, id: HalfId) -> io::Result<()> {
    let mut header = [0; HEADER_BYTES];
    header[..8].copy_from_slice(&MAGIC);
    header[8..12].copy_from_slice(&VERSION.to_le_bytes());
    header[16..24].copy_from_slice(&id.generation.to_le_bytes());
    header[24..].copy_from_slice(&id.salt.to_le_bytes());
    let checksum = header_checksum(&header);
    header[12..16].copy_from_slice(&checksum.to_le_bytes());
    file.allocate(FIRST_RECORD as u64)?;
    for position in HEADERS_AT {
        file.write_at(position as u64, &[&header])?;
    }
    file.sync()
}

fn header_checksum(header: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&header[..12]);
    hasher.update(&header[16..]);
    hasher.finalize()
}

/// Returns the size of a record that holds `pieces`.
pub(super) fn encoded_len(pieces: &[Piece<'_>]) -> u64 {
    let len =
        |piece: &Piece<'_>| PIECE_HEADER_BYTES + piece.path.as_os_str().len() + piece.bytes.len();
    let body: usize = pieces.iter().map(len).sum();
    (RECORD_HEADER_BYTES + body).next_multiple_of(ALIGNMENT) as u64
}

/// Returns the checksum of the pieces' bytes.
pub(super) fn checksum<'a>(pieces: impl IntoIterator<Item = Piece<'a>>) -> crc32fast::Hasher {
    let mut hasher = crc32fast::Hasher::new();
    pieces.into_iter().for_each(|piece| hasher.update(piece.bytes));
    hasher
}

/// Writes a record; not yet durable. `checksums` cover consecutive runs of all its pieces.
pub(super) fn write(
    file: &dyn DiskFile,
    position: u64,
    salt: u64,
    sequence: u64,
    pieces: &[Piece<'_>],
    checksums: impl IntoIterator<Item = crc32fast::Hasher>,
) -> io::Result<()> {
    debug_assert!(position >= FIRST_RECORD as u64 && position.is_multiple_of(ALIGNMENT as u64));
    let row_len = |piece: &Piece<'_>| PIECE_HEADER_BYTES + piece.path.as_os_str().len();
    let mut table = Vec::with_capacity(pieces.iter().map(row_len).sum());
    for piece in pieces {
        let path = piece.path.as_os_str().as_encoded_bytes();
        table.extend(piece.offset.to_le_bytes());
        table.extend(u32::try_from(piece.bytes.len()).map_err(io::Error::other)?.to_le_bytes());
        table.extend(u32::try_from(path.len()).map_err(io::Error::other)?.to_le_bytes());
        table.extend(path);
    }
    let body = table.len() + pieces.iter().map(|piece| piece.bytes.len()).sum::<usize>();
    let mut header = [0; RECORD_HEADER_BYTES];
    header[..4].copy_from_slice(&RECORD_MAGIC);
    header[8..16].copy_from_slice(&salt.to_le_bytes());
    header[16..24].copy_from_slice(&sequence.to_le_bytes());
    let count = u32::try_from(pieces.len()).map_err(io::Error::other)?;
    header[24..28].copy_from_slice(&count.to_le_bytes());
    header[32..40].copy_from_slice(&(body as u64).to_le_bytes());
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&header[8..]);
    hasher.update(&table);
    checksums.into_iter().for_each(|checksum| hasher.combine(&checksum));
    header[4..8].copy_from_slice(&hasher.finalize().to_le_bytes());
    let mut parts: Vec<&[u8]> = Vec::with_capacity(3 + pieces.len());
    parts.extend([&header[..], &table[..]]);
    parts.extend(pieces.iter().map(|piece| piece.bytes));
    // The kernel would first read a partly overwritten page that is no longer cached.
    let end = position + (RECORD_HEADER_BYTES + body) as u64;
    debug_assert_eq!(end.next_multiple_of(ALIGNMENT as u64), position + encoded_len(pieces));
    let padding = end.next_multiple_of(PAGE.len() as u64).min(file.len()).saturating_sub(end);
    parts.push(&PAGE[..usize::try_from(padding).map_err(io::Error::other)?]);
    file.write_at(position, &parts)
}

/// Returns a position from which a half has only zeroes.
pub(super) fn written_end(file: &dyn DiskFile) -> io::Result<u64> {
    let mut end = file.len();
    while end > 0 {
        let start = end.saturating_sub(ZEROES.len() as u64);
        let block = file.read(start, usize::try_from(end - start).unwrap_or(ZEROES.len()))?;
        if block != ZEROES[..block.len()] {
            break;
        }
        end = start;
    }
    Ok(end)
}

pub(super) fn zero(file: &dyn DiskFile, range: Range<u64>) -> io::Result<()> {
    range.clone().step_by(ZEROES.len()).try_for_each(|position| {
        let rest = usize::try_from(range.end - position).unwrap_or(usize::MAX);
        file.write_at(position, &[&ZEROES[..rest.min(ZEROES.len())]])
    })
}

/// Reads a half. Returns `Corrupt` if a record that had been durable is damaged.
pub(super) fn read(file: &dyn DiskFile, path: &Path) -> Result<Contents, StorageError> {
    let len = usize::try_from(file.len()).unwrap_or(usize::MAX);
    let bytes = file.read(0, len).io_context("read", path)?;
    let Some(id) = read_half_id(&bytes, path)? else { return Ok(Contents::default()) };
    let mut records = Vec::new();
    let (mut position, mut sequence) = (FIRST_RECORD, 0);
    while let Some(record) = record_at(&bytes, position, id.salt)
        && record.sequence == sequence
    {
        position = record.body.end.next_multiple_of(ALIGNMENT);
        records.push(record);
        sequence += 1;
    }
    let mut later = (position..bytes.len()).step_by(ALIGNMENT);
    if later.any(|at| record_at(&bytes, at, id.salt).is_some_and(|it| it.sequence > sequence)) {
        let detail = "a record is damaged, and a later one shows that it had been durable";
        return Err(corrupt(path, sequence, detail));
    }
    Ok(Contents {
        generation: id.generation,
        salt: id.salt,
        position: position as u64,
        may_have_continued: ends_within_record(&bytes, position, id.salt),
        bytes,
        records,
    })
}

/// Returns whether a half ends within the record at `position`, or within the space for its header.
fn ends_within_record(bytes: &[u8], position: usize, salt: u64) -> bool {
    match bytes.get(position..).and_then(|rest| rest.split_at_checked(RECORD_HEADER_BYTES)) {
        Some((header, rest)) => body_len(header, salt).is_some_and(|len| len > rest.len()),
        None => true,
    }
}

fn corrupt(path: &Path, sequence: u64, detail: &str) -> StorageError {
    let advice = "Keep this file: it may hold the node's only copy of its latest events. See \"A journal is damaged or missing\" in the runbook";
    StorageError::corrupt(path, sequence, format!("{detail}. {advice}"))
}

/// Reads a half's ID. Returns `None` if the half is blank.
fn read_half_id(bytes: &[u8], path: &Path) -> Result<Option<HalfId>, StorageError> {
    let mut found = None;
    for position in HEADERS_AT {
        let header = bytes.get(position..).and_then(|rest| rest.get(..HEADER_BYTES));
        let is_valid = |header: &&[u8]| {
            header[..8] == MAGIC && le_u32(&header[12..]) == header_checksum(header)
        };
        let Some(header) = header.filter(is_valid) else { continue };
        let version = le_u32(&header[8..]);
        if version != VERSION {
            let path = path.to_path_buf();
            return Err(StorageError::UnsupportedVersion { path, version, version_max: VERSION });
        }
        let id = HalfId { generation: le_u64(&header[16..]), salt: le_u64(&header[24..]) };
        if id.generation > GENERATION_MAX {
            let detail = format!("invalid journal generation {}", id.generation);
            return Err(StorageError::corrupt(path, 0, detail));
        }
        // If the copies differ, power failed between the two writes. The older generation was
        // already checkpointed.
        if found.is_none_or(|other: HalfId| other.generation < id.generation) {
            found = Some(id);
        }
    }
    if found.is_none() && bytes.iter().take(HEADER_BYTES).any(|byte| *byte != 0) {
        return Err(corrupt(path, 0, "both copies of the header are damaged"));
    }
    Ok(found)
}

#[derive(Debug)]
struct Record {
    sequence: u64,
    count: u32,
    body: Range<usize>,
}

/// Returns the body length in a record's header, if that belongs to the generation with `salt`.
fn body_len(header: &[u8], salt: u64) -> Option<usize> {
    if header[..4] != RECORD_MAGIC || le_u64(&header[8..]) != salt {
        return None;
    }
    usize::try_from(le_u64(&header[32..])).ok()
}

/// Decodes the record at `position`, if it is valid.
fn record_at(bytes: &[u8], position: usize, salt: u64) -> Option<Record> {
    let header = bytes.get(position..)?.get(..RECORD_HEADER_BYTES)?;
    let begin = position + RECORD_HEADER_BYTES;
    let end = begin.checked_add(body_len(header, salt)?)?;
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&header[8..]);
    hasher.update(bytes.get(begin..end)?);
    (hasher.finalize() == le_u32(&header[4..])).then(|| Record {
        sequence: le_u64(&header[16..]),
        count: le_u32(&header[24..]),
        body: begin..end,
    })
}

/// Decodes the pieces of a valid record. Malformed pieces, which no release writes, are omitted.
fn decode_pieces(body: &[u8], count: u32) -> Vec<Piece<'_>> {
    let mut rest = body;
    let mut table = Vec::new();
    for _ in 0..count {
        let Some((header, after)) = rest.split_at_checked(PIECE_HEADER_BYTES) else { break };
        let (offset, len, path_len) = (le_u64(header), le_u32(&header[8..]), le_u32(&header[12..]));
        let Some((path, after)) = after.split_at_checked(path_len as usize) else { break };
        table.push((offset, len as usize, path));
        rest = after;
    }
    let mut pieces = Vec::with_capacity(table.len());
    for (offset, len, path) in table {
        let (Ok(path), Some((bytes, after))) = (str::from_utf8(path), rest.split_at_checked(len))
        else {
            break;
        };
        pieces.push(Piece { path: Path::new(path), offset, bytes });
        rest = after;
    }
    pieces
}

fn le_u32(bytes: &[u8]) -> u32 {
    bytes.first_chunk().map_or(0, |chunk| u32::from_le_bytes(*chunk))
}

fn le_u64(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |chunk| u64::from_le_bytes(*chunk))
}
