//! Reads a log from any thread: by index, offset or time.
//!
//! A reader copies what it needs from the shared state and releases the lock before it touches a
//! segment. Entries are visible only once fully written, and are verified against their checksums
//! unless the caller opts out.

use std::io;
use std::sync::Arc;

use parking_lot::RwLock;

use super::frame::{FRAME_HEADER_BYTES, SEGMENT_HEADER_BYTES};
use super::index;
use super::scan::{ScannedFrame, SparseIndex};
use super::segment::{self, Cursor};
use super::state::{ListedSegment, Shared};
use super::types::{EntryMeta, Epoch, LogStart, SegmentInfo, StoredEntry};
use crate::disk::DiskFile;
use crate::error::{IoContext, StorageError};

/// Reads one log. Cheap to clone; sees appends immediately, and may outlive the `Log`.
#[derive(Clone, Debug)]
pub struct LogReader {
    shared: Arc<Shared>,
}

impl LogReader {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Returns the index of the first retained entry.
    #[inline]
    pub fn first_index(&self) -> u64 {
        self.shared.state.read().start.first_index
    }

    /// Returns the index of the last entry, or `first_index - 1` if the log is empty.
    #[inline]
    pub fn last_index(&self) -> u64 {
        self.shared.state.read().next_index - 1
    }

    /// The base offset of the next entry.
    #[inline]
    pub fn next_offset(&self) -> u64 {
        self.shared.state.read().next_offset
    }

    /// Bytes in use by all segments, headers included.
    pub fn size_bytes(&self) -> u64 {
        self.shared.state.read().size_bytes
    }

    /// The segments, oldest first; the last one is active.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        self.shared.state.read().segments.iter().map(|entry| entry.info).collect()
    }

    /// Returns the last of [`Self::segments`], which receives the appends.
    pub fn active_segment(&self) -> Option<SegmentInfo> {
        self.shared.state.read().segments.back().map(|entry| entry.info)
    }

    /// Whether the active segment's file still has entries of an earlier segment.
    pub fn is_active_recycled(&self) -> bool {
        self.shared.state.read().segments.back().is_some_and(|entry| entry.segment.header.recycled)
    }

    /// Removes the files that the log keeps for future segments. Best effort: the next `open`
    /// removes leftovers.
    pub fn remove_spares(&self) {
        let spares = std::mem::take(&mut *self.shared.spares.lock());
        for spare in spares {
            let _ = self.shared.disk.remove_file_lazily(spare.path());
        }
    }

    /// The position of the first retained entry.
    pub fn start(&self) -> LogStart {
        self.shared.state.read().start
    }

    /// Returns the term of an entry, including the one just before the first, or `None` outside the
    /// log. Does no I/O.
    pub fn term(&self, index: u64) -> Option<u64> {
        self.shared.state.read().term(index)
    }

    /// Returns the log's leader epochs with their start positions, oldest first.
    pub fn epochs(&self) -> Vec<Epoch> {
        self.shared.state.read().epochs.clone()
    }

    /// Returns the offset after entry `index`, which may be the one just before the first. Returns
    /// `None` outside the log or if the frame is unreadable. Segment ends are in memory; other
    /// entries cost a scan of up to one index interval.
    pub fn end_offset(&self, index: u64) -> Option<u64> {
        let entry = {
            let state = self.shared.state.read();
            if index == state.start.first_index - 1 {
                return Some(state.start.next_offset);
            }
            if index < state.start.first_index || index >= state.next_index {
                return None;
            }
            if let Some(next) = state.recent_at_index(index + 1) {
                return Some(next.base_offset);
            }
            state.segments.get(state.segment_of_index(index))?.clone()
        };
        if index + 1 == entry.info.end_index {
            return Some(entry.info.end_offset);
        }
        let frame = self.frame_at(&entry, index).ok()?;
        Some(frame.header.end_offset())
    }

    /// Reads entries in `from..to`, up to `bytes_max` payload bytes, but at least one if there is
    /// any. Returns `Compacted` if `from` was dropped, and `Unavailable` if `to` exceeds the last
    /// index + 1.
    pub fn entries(
        &self,
        from: u64,
        to: u64,
        bytes_max: u64,
    ) -> Result<Vec<StoredEntry>, StorageError> {
        self.entries_verified_if(from, to, bytes_max, |_| true)
    }

    /// Like `entries`, but reads and verifies a payload only if `verify` returns true. This serves
    /// callers that need only the metadata of the other entries.
    pub fn entries_verified_if(
        &self,
        from: u64,
        to: u64,
        bytes_max: u64,
        verify: impl Fn(&EntryMeta) -> bool,
    ) -> Result<Vec<StoredEntry>, StorageError> {
        let recent;
        let segments = {
            let state = self.shared.state.read();
            if from < state.start.first_index {
                return Err(StorageError::Compacted { first_index: state.start.first_index });
            }
            if to > state.next_index {
                return Err(StorageError::Unavailable { last_index: state.next_index - 1 });
            }
            if from >= to {
                return Ok(Vec::new());
            }
            recent = state.recent_at_index(from);
            let first = state.segment_of_index(from);
            segments_to_read(
                state.segments.range(first..),
                |entry| entry.info.first_index < to,
                bytes_max,
            )
        };
        let mut out = Vec::new();
        let mut budget = Budget::new(bytes_max);
        let mut next = from;
        for entry in &segments {
            let mut frames = match recent {
                Some(frame) => FrameIter::new(entry, self.segment_file(entry)?, frame.position),
                None => self.frames(entry, |points| points.before_index(from))?,
            };
            while next < entry.info.end_index.min(to) {
                let frame = frames.next()?.ok_or_else(|| frames.missing_frame_error(next))?;
                if frame.header.meta.index < next {
                    continue;
                }
                if frame.header.meta.index != next {
                    return Err(frames.missing_frame_error(next));
                }
                if !budget.admits(&frame) {
                    return Ok(out);
                }
                let should_verify = verify(&frame.header.meta);
                out.push(if should_verify { frames.verified(frame)? } else { frame.into_entry() });
                next += 1;
            }
        }
        Ok(out)
    }

    /// Reads the entries that hold offsets in `from..to` and end at or before `to`, up to
    /// `bytes_max` payload bytes, but at least one if there is any.
    ///
    /// The first entry contains `from`. The result is empty if `from` is at or past the end, and
    /// `Compacted` if it was dropped.
    pub fn read_offsets(
        &self,
        from: u64,
        to: u64,
        bytes_max: u64,
    ) -> Result<Vec<StoredEntry>, StorageError> {
        let recent;
        let segments = {
            let state = self.shared.state.read();
            if from < state.start.next_offset {
                return Err(StorageError::Compacted { first_index: state.start.first_index });
            }
            if from >= to || from >= state.next_offset {
                return Ok(Vec::new());
            }
            recent = state.recent_at_offset(from);
            let first = state.segment_of_offset(from);
            segments_to_read(
                state.segments.range(first..),
                |entry| entry.info.base_offset < to,
                bytes_max,
            )
        };
        let mut out = Vec::new();
        let mut budget = Budget::new(bytes_max);
        for entry in segments.iter().filter(|entry| entry.info.base_offset < entry.info.end_offset)
        {
            let mut frames = match recent {
                Some(frame) => FrameIter::new(entry, self.segment_file(entry)?, frame.position),
                None => self.frames(entry, |points| points.before_offset(from))?,
            };
            while frames.next_index < entry.info.end_index {
                let frame =
                    frames.next()?.ok_or_else(|| frames.missing_frame_error(frames.next_index))?;
                let end_offset = frame.header.end_offset();
                if frame.header.meta.offset_span == 0 || end_offset <= from {
                    continue;
                }
                if end_offset > to || !budget.admits(&frame) {
                    return Ok(out);
                }
                out.push(frames.verified(frame)?);
            }
        }
        Ok(out)
    }

    /// Returns the first entry that has a record created at or after `timestamp_ms`. Returns `None`
    /// if there is none, or if that entry ends after `to_offset`.
    pub fn entry_at_time(
        &self,
        timestamp_ms: i64,
        to_offset: u64,
    ) -> Result<Option<StoredEntry>, StorageError> {
        self.entry_at_time_from(timestamp_ms, 0, to_offset)
    }

    /// Like `entry_at_time`, but considers only entries that end after `from_offset`.
    pub fn entry_at_time_from(
        &self,
        timestamp_ms: i64,
        from_offset: u64,
        to_offset: u64,
    ) -> Result<Option<StoredEntry>, StorageError> {
        let candidates: Vec<ListedSegment> = {
            let state = self.shared.state.read();
            let may_match = |entry: &&ListedSegment| {
                entry.info.max_timestamp_ms >= timestamp_ms
                    && entry.info.end_offset > from_offset
                    && entry.info.base_offset < entry.info.end_offset.min(to_offset)
            };
            // Two segments suffice: all matching entries of the first may lie before `from_offset`,
            // but the second lies entirely after that offset.
            state.segments.iter().filter(may_match).take(2).cloned().collect()
        };
        for entry in &candidates {
            let mut frames = self.frames(entry, |points| {
                points.before_time(timestamp_ms).max(points.before_offset(from_offset))
            })?;
            while frames.next_index < entry.info.end_index {
                let frame =
                    frames.next()?.ok_or_else(|| frames.missing_frame_error(frames.next_index))?;
                let meta = &frame.header.meta;
                if meta.offset_span > 0
                    && meta.max_timestamp_ms >= timestamp_ms
                    && frame.header.end_offset() > from_offset
                {
                    let entry = frames.verified(frame)?;
                    return Ok((entry.end_offset() <= to_offset).then_some(entry));
                }
            }
        }
        Ok(None)
    }

    /// Returns the frame with `index` from the segment `entry`, without verifying its payload.
    pub(super) fn frame_at(
        &self,
        entry: &ListedSegment,
        index: u64,
    ) -> Result<ScannedFrame, StorageError> {
        let mut frames = self.frames(entry, |points| points.before_index(index))?;
        loop {
            let frame = frames.next()?.ok_or_else(|| frames.missing_frame_error(index))?;
            if frame.header.meta.index == index {
                return Ok(frame);
            }
            if frame.header.meta.index > index {
                return Err(frames.missing_frame_error(index));
            }
        }
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Starts reading a segment at the position that `seek` picks from its sparse index.
    pub(super) fn frames<'a>(
        &self,
        entry: &'a ListedSegment,
        seek: impl Fn(&SparseIndex) -> Option<u64>,
    ) -> Result<FrameIter<'a>, StorageError> {
        let file = self.segment_file(entry)?;
        let points = match entry.segment.points() {
            Some(points) => points,
            None => self.load_points(entry, &file)?,
        };
        let position = seek(&points.read()).unwrap_or(SEGMENT_HEADER_BYTES as u64);
        Ok(FrameIter::new(entry, file, position))
    }

    /// Returns a segment's file, or `Compacted` if the segment was dropped in the meantime.
    pub(super) fn segment_file(
        &self,
        entry: &ListedSegment,
    ) -> Result<Arc<dyn DiskFile>, StorageError> {
        match entry.segment.file(&*self.shared.disk) {
            // Retention removed the segment concurrently.
            Err(StorageError::Io { source, .. })
                if entry.segment.is_retired() || source.kind() == std::io::ErrorKind::NotFound =>
            {
                Err(StorageError::Compacted { first_index: self.first_index() })
            }
            other => other,
        }
    }

    /// Loads a sealed segment's sparse index from its index file, or else rebuilds it from the
    /// frames.
    fn load_points(
        &self,
        entry: &ListedSegment,
        file: &Arc<dyn DiskFile>,
    ) -> Result<Arc<RwLock<SparseIndex>>, StorageError> {
        let segment = &entry.segment;
        self.shared.register_open_sealed(segment);
        self.shared.unload_index_before(segment);
        // The frames give the same result if the index file is unreadable.
        let from_file = index::read(&*self.shared.disk, &segment.index_path(), &segment.header)
            .unwrap_or(None)
            .filter(|scan| scan.info.end_index == entry.info.end_index);
        let points = match from_file {
            Some(scan) => scan.points,
            None => {
                let interval = self.shared.index_interval_bytes;
                let (end, end_index) = (entry.info.bytes, entry.info.end_index);
                let scan = segment::scan(file, &segment.header, end, end_index, u64::MAX, interval)
                    .io_context("read", &segment.path)?;
                // Only sealed, durable segments are ever closed, so the index file may be written.
                // Best effort: on failure the next reader scans again.
                if scan.info.end_index == end_index && !segment.is_retired() {
                    let path = segment.index_path();
                    let _ = index::write(&*self.shared.disk, &path, &segment.header, &scan);
                }
                scan.points
            }
        };
        Ok(segment.set_points(points))
    }
}

/// Collects segments while `wanted` holds, until they are certain to hold more than `bytes_max`
/// payload bytes.
fn segments_to_read<'a>(
    segments: impl Iterator<Item = &'a ListedSegment>,
    wanted: impl Fn(&ListedSegment) -> bool,
    bytes_max: u64,
) -> Vec<ListedSegment> {
    let mut out: Vec<ListedSegment> = Vec::new();
    let mut payload_bytes_min = 0_u64;
    for entry in segments {
        // The read may start at the end of the first segment, so its size is not counted.
        if !wanted(entry) || (out.len() > 1 && payload_bytes_min > bytes_max) {
            break;
        }
        if !out.is_empty() {
            // A lower bound on its payload bytes.
            let frames = entry.info.end_index - entry.info.first_index;
            let headers = SEGMENT_HEADER_BYTES as u64 + frames * (FRAME_HEADER_BYTES as u64 + 8);
            payload_bytes_min += entry.info.bytes.saturating_sub(headers);
        }
        out.push(entry.clone());
    }
    out
}

/// Counts payload bytes; always admits the first entry.
struct Budget {
    left: u64,
    first: bool,
}

impl Budget {
    fn new(bytes_max: u64) -> Self {
        Self { left: bytes_max, first: true }
    }

    fn admits(&mut self, frame: &ScannedFrame) -> bool {
        let bytes = u64::from(frame.header.payload_len);
        let admitted = self.first || bytes <= self.left;
        self.first = false;
        self.left = self.left.saturating_sub(bytes);
        admitted
    }
}

/// Iterates over a segment's frames, and reports errors with the segment's path.
pub(super) struct FrameIter<'a> {
    entry: &'a ListedSegment,
    cursor: Cursor,
    /// The index of the next expected entry; 0 until the first frame is read.
    next_index: u64,
}

impl<'a> FrameIter<'a> {
    fn new(entry: &'a ListedSegment, file: Arc<dyn DiskFile>, position: u64) -> Self {
        let cursor = Cursor::new(file, entry.segment.identity(), position, entry.info.bytes);
        Self { entry, cursor, next_index: 0 }
    }

    /// Returns the next frame, or `None` if it is missing or invalid.
    pub(super) fn next(&mut self) -> Result<Option<ScannedFrame>, StorageError> {
        let frame = match self.cursor.next() {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
            other => other.io_context("read", &self.entry.segment.path)?,
        };
        let frame = frame
            .filter(|frame| self.next_index == 0 || frame.header.meta.index == self.next_index);
        if let Some(frame) = &frame {
            self.next_index = frame.header.meta.index.saturating_add(1);
        }
        Ok(frame)
    }

    /// Verifies a frame's payload checksum and returns its entry.
    pub(super) fn verified(&self, frame: ScannedFrame) -> Result<StoredEntry, StorageError> {
        if !frame.payload_is_intact() {
            return Err(StorageError::corrupt(
                &self.entry.segment.path,
                frame.header.meta.index,
                "wrong payload checksum",
            ));
        }
        Ok(frame.into_entry())
    }

    pub(super) fn missing_frame_error(&self, index: u64) -> StorageError {
        let index = index.max(self.entry.info.first_index);
        let detail = format!("no valid frame at byte {}", self.cursor.position());
        StorageError::corrupt(&self.entry.segment.path, index, detail)
    }
}
