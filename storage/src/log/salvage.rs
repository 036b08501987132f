//! Reads what is intact of a closed log, however damaged it is. It modifies nothing.
//!
//! Every frame has its own position and checksums, so reading resumes at the next valid frame
//! header after any damage. What lies between two known positions is reported as a [`Hole`].

pub(crate) mod exchange;

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::frame::{
    DecodedSegmentHeader, FRAME_HEADER_BYTES, FrameHeader, SEGMENT_HEADER_BYTES, SegmentHeader,
    segment_identity,
};
use super::scan::ScannedFrame;
use super::segment::{self, Cursor, parse_file_name};
use super::types::{LogStart, StoredEntry};
use super::{index, recovery, start_file};
use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StorageError};

/// Consecutive entries that are damaged or missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hole {
    /// Their indexes. Never empty.
    pub indexes: Range<u64>,
    /// Their offsets.
    pub offsets: Range<u64>,
    /// A term that fits between those of the entries around them.
    pub term: u64,
    /// The kind of a single entry whose header has survived.
    pub kind: Option<u8>,
}

/// A part of a damaged log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// An entry that has passed its checksums.
    Entry(StoredEntry),
    /// Entries that have not.
    Hole(Hole),
}

impl Piece {
    /// Returns the position after this piece.
    pub fn end(&self) -> LogStart {
        match self {
            Self::Entry(entry) => LogStart {
                first_index: entry.meta.index + 1,
                prev_term: entry.meta.term,
                next_offset: entry.end_offset(),
            },
            Self::Hole(Hole { indexes, offsets, term, .. }) => {
                LogStart { first_index: indexes.end, prev_term: *term, next_offset: offsets.end }
            }
        }
    }
}

impl Hole {
    /// Returns the hole between two positions, if there is one.
    pub fn between(from: LogStart, to: LogStart) -> Option<Self> {
        (precedes(from, to) && from.first_index < to.first_index).then_some(Self {
            indexes: from.first_index..to.first_index,
            offsets: from.next_offset..to.next_offset,
            term: to.prev_term,
            kind: None,
        })
    }
}

/// Whether a log can have the position `later` at or after `earlier`.
fn precedes(earlier: LogStart, later: LogStart) -> bool {
    let entries = later.first_index.checked_sub(earlier.first_index);
    let offsets = later.next_offset.checked_sub(earlier.next_offset);
    earlier.prev_term <= later.prev_term
        && entries.zip(offsets).is_some_and(|(entries, offsets)| {
            offsets <= entries.saturating_mul(u64::from(u32::MAX))
        })
}

/// Receives the pieces of a log in order, and may end the walk.
pub type Visit<'a> = &'a mut dyn FnMut(Piece) -> Result<ControlFlow<()>, StorageError>;

/// The segments of a closed log that may be damaged.
#[derive(Debug)]
pub struct DamagedLog {
    disk: Arc<dyn Disk>,
    identity: Option<u64>,
    segments: Vec<SegmentFile>,
}

#[derive(Debug)]
struct SegmentFile {
    path: PathBuf,
    sequence: u64,
    first_index: u64,
    header: Option<SegmentHeader>,
    /// The identity of its frames, and the position of the first one that is left.
    contents: Option<(u64, LogStart)>,
}

impl DamagedLog {
    /// Finds the segments in `dir`, which need not exist. `witnesses` are the log identities that
    /// other files name. Fails only if a read does, or if a newer release has written a segment.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, witnesses: &[u64]) -> Result<Self, StorageError> {
        let first_sequence = match start_file::read(&*disk, dir) {
            Err(error) if error.is_corrupt() => None,
            read => read?,
        };
        let mut all = Vec::new();
        for name in disk.list(dir).io_context("list", dir)? {
            let Some((sequence, first_index)) = parse_file_name(&name, "log") else { continue };
            let path = dir.join(name);
            let header = read_header(&*open(&*disk, &path)?, &path)?
                .filter(|it| (it.sequence, it.start.first_index) == (sequence, first_index));
            all.push(SegmentFile { path, sequence, first_index, header, contents: None });
        }
        all.retain(|segment| Some(segment.sequence) >= first_sequence);
        all.sort_unstable_by_key(|segment| segment.sequence);
        let log_identity = log_identity(&*disk, &all, witnesses)?;
        let mut segments: Vec<SegmentFile> = Vec::new();
        for mut segment in all {
            segment.find_contents(&*disk, log_identity)?;
            // As in recovery, a segment hides earlier ones. One without any frame may be the
            // leftover of a crash, and hides nothing.
            if segment.contents.is_none() {
                continue;
            }
            if segment.header.is_some_and(|header| header.resets) {
                segments.clear();
            }
            segments.retain(|earlier| earlier.first_index < segment.first_index);
            segments.push(segment);
        }
        Ok(Self { disk, identity: log_identity, segments })
    }

    /// Returns the log's identity, unless no file shows it.
    pub fn identity(&self) -> Option<u64> {
        self.identity
    }

    /// Returns the first position that the segments show, unless nothing is left of them.
    pub fn start(&self) -> Option<LogStart> {
        Some(self.segments.first()?.contents?.1)
    }

    /// Forgets the segments that end at or before `offset`.
    pub fn skip_to(&mut self, offset: u64) {
        let starts_before =
            |it: &&SegmentFile| it.contents.is_some_and(|(_, start)| start.next_offset <= offset);
        let count = self.segments.iter().take_while(starts_before).count();
        self.segments.drain(..count.saturating_sub(1));
    }

    /// Visits the log from `from` on, without leaving out an index or an offset. Entries after the
    /// last intact frame header leave no trace.
    pub fn walk(&self, from: LogStart, visit: Visit<'_>) -> Result<(), StorageError> {
        self.walk_segments(&self.segments, from, visit)
    }

    fn walk_segments(
        &self,
        segments: &[SegmentFile],
        mut end: LogStart,
        visit: Visit<'_>,
    ) -> Result<(), StorageError> {
        for (at, segment) in segments.iter().enumerate() {
            let Some((identity, start)) = segment.contents else { continue };
            let next = segments.get(at + 1);
            if let Some(hole) = Hole::between(end, start) {
                end = start;
                if visit(Piece::Hole(hole))?.is_break() {
                    return Ok(());
                }
            }
            let mut frames = Frames::new(open(&*self.disk, &segment.path)?, identity);
            while let Some(frame) = frames.next().io_context("read", &segment.path)? {
                let (before, after) = positions(&frame.header);
                // The next segment may have replaced this one's last entries.
                let is_replaced = next.is_some_and(|next| {
                    after.first_index > next.first_index
                        || next.contents.is_some_and(|(_, start)| !precedes(after, start))
                });
                if is_replaced || !precedes(end, before) {
                    continue;
                }
                // The hole's entries may be older than this one's term.
                let hole = Hole::between(end, LogStart { prev_term: end.prev_term, ..before });
                end = after;
                for piece in hole.map(Piece::Hole).into_iter().chain([verified(frame)]) {
                    if visit(piece)?.is_break() {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }
}

impl SegmentFile {
    fn find_contents(&mut self, disk: &dyn Disk, log: Option<u64>) -> Result<(), StorageError> {
        if let Some(header) = self.header {
            let is_own = Some(header.log_identity) == log;
            self.contents = is_own.then_some((header.identity(), header.start));
            self.header = self.header.filter(|_| is_own);
            return Ok(());
        }
        let file = open(disk, &self.path)?;
        let identity = match log {
            Some(log) => Some(segment_identity(log, self.sequence)),
            None => first_frame_identity(&*file).io_context("read", &self.path)?,
        };
        let Some(identity) = identity else { return Ok(()) };
        let first = Frames::new(file, identity).next().io_context("read", &self.path)?;
        // A recycled file may have only the frames of its earlier life.
        let first = first.filter(|frame| frame.header.meta.index >= self.first_index);
        self.contents = first.map(|frame| (identity, positions(&frame.header).0));
        Ok(())
    }
}

/// Returns the identity that most headers, index files and `witnesses` have. A file with another
/// one was copied from another log.
fn log_identity(
    disk: &dyn Disk,
    segments: &[SegmentFile],
    witnesses: &[u64],
) -> Result<Option<u64>, StorageError> {
    let mut votes: BTreeMap<u64, (usize, u64)> = BTreeMap::new();
    witnesses.iter().for_each(|identity| votes.entry(*identity).or_default().0 += 1);
    for segment in segments {
        let Some(header) = &segment.header else { continue };
        let has_index = index::read(disk, &segment.path.with_extension("index"), header)?.is_some();
        let (count, newest) = votes.entry(header.log_identity).or_default();
        (*count, *newest) = (*count + 1 + usize::from(has_index), segment.sequence);
    }
    Ok(votes.into_iter().max_by_key(|(_, votes)| *votes).map(|(identity, _)| identity))
}

/// Returns the positions before and after a frame. The term before it is unknown, so both have its
/// own.
fn positions(header: &FrameHeader) -> (LogStart, LogStart) {
    let (first_index, prev_term) = (header.meta.index, header.meta.term);
    let before = LogStart { first_index, prev_term, next_offset: header.base_offset };
    let first_index = first_index.saturating_add(1);
    (before, LogStart { first_index, prev_term, next_offset: header.end_offset() })
}

/// Returns a frame's entry, or a hole if its payload is damaged.
pub(super) fn verified(frame: ScannedFrame) -> Piece {
    if frame.payload_is_intact() {
        return Piece::Entry(frame.into_entry());
    }
    let (before, after) = positions(&frame.header);
    Piece::Hole(Hole {
        indexes: before.first_index..after.first_index,
        offsets: before.next_offset..after.next_offset,
        term: after.prev_term,
        kind: Some(frame.header.meta.kind),
    })
}

/// Opens a file without mapping it, so that an unreadable page is an error instead of SIGBUS.
pub(super) fn open(disk: &dyn Disk, path: &Path) -> Result<Arc<dyn DiskFile>, StorageError> {
    disk.open(path, 0).io_context("open", path)
}

/// Returns a segment's header, unless it is damaged.
pub(super) fn read_header(
    file: &dyn DiskFile,
    path: &Path,
) -> Result<Option<SegmentHeader>, StorageError> {
    match recovery::read_header(file, path)? {
        DecodedSegmentHeader::Valid(header) => Ok(Some(header)),
        DecodedSegmentHeader::Blank | DecodedSegmentHeader::Damaged => Ok(None),
        DecodedSegmentHeader::Newer(version) => {
            let (path, version_max) = (path.to_owned(), SegmentHeader::VERSION_MAX);
            Err(StorageError::UnsupportedVersion { path, version, version_max })
        }
    }
}

/// Returns the segment identity in a file's first frame, if that has a valid header.
pub(super) fn first_frame_identity(file: &dyn DiskFile) -> std::io::Result<Option<u64>> {
    if file.len() < (SEGMENT_HEADER_BYTES + FRAME_HEADER_BYTES) as u64 {
        return Ok(None);
    }
    Ok(FrameHeader::identity_of(&file.read(SEGMENT_HEADER_BYTES as u64, FRAME_HEADER_BYTES)?))
}

/// Iterates over the frames of a file that have a valid header, and passes over everything else.
pub(super) struct Frames {
    file: Arc<dyn DiskFile>,
    identity: u64,
    cursor: Cursor,
}

impl Frames {
    pub(super) fn new(file: Arc<dyn DiskFile>, identity: u64) -> Self {
        let cursor =
            Cursor::new(Arc::clone(&file), identity, SEGMENT_HEADER_BYTES as u64, file.len());
        Self { file, identity, cursor }
    }

    pub(super) fn file_bytes(&self) -> u64 {
        self.file.len()
    }

    /// Returns the next frame. One that the end of the file has cut has no payload.
    pub(super) fn next(&mut self) -> std::io::Result<Option<ScannedFrame>> {
        if let Some(frame) = self.cursor.next()? {
            return Ok(Some(frame));
        }
        let position = self.cursor.position();
        if position + FRAME_HEADER_BYTES as u64 <= self.file.len() {
            let header = self.file.read(position, FRAME_HEADER_BYTES)?;
            if FrameHeader::unknown_version(&header, self.identity).is_some() {
                return Err(std::io::Error::other("a newer release has written it"));
            }
        }
        let found = segment::next_header(&*self.file, self.identity, position)?;
        let Some((position, header)) = found else { return Ok(None) };
        let end = self.file.len();
        self.cursor = Cursor::new(Arc::clone(&self.file), self.identity, position, end);
        if let Some(frame) = self.cursor.next()? {
            return Ok(Some(frame));
        }
        self.cursor = Cursor::new(Arc::clone(&self.file), self.identity, end, end);
        Ok(Some(ScannedFrame { position, header, payload: bytes::Bytes::new() }))
    }
}
