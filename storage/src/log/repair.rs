//! Repairs a closed, corrupt log with entries from another replica.
//!
//! A damaged segment is rebuilt beside the old file. Intact frames are copied, and the rest become
//! [`Gap`]s that the caller fills. Repair never truncates durable entries or modifies a file in
//! place, and it keeps a copy of each damaged file.
//!
//! Supplied entries are validated with Raft's log matching property: two logs with an entry of the
//! same index and term are identical up to that entry. A gap followed by an intact entry therefore
//! accepts entries only from a log that also has that entry. A log whose tail is lost cannot be
//! repaired, because it is unknown how much more this node had acknowledged; the replica must be
//! replaced.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::frame::{
    DecodedSegmentHeader, FRAME_HEADER_BYTES, FrameHeader, PayloadChecksum, SEGMENT_HEADER_BYTES,
    SegmentHeader, frame_bytes, padding, segment_identity,
};
use super::options::LogOptions;
use super::scan::ScannedFrame;
use super::segment::{self, Cursor, parse_file_name};
use super::types::{DurableFloor, LogStart, StoredEntry};
use super::{index, recovery, start_file, summary};
use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StorageError};

/// The subdirectory that keeps copies of damaged files.
const DAMAGED_DIR: &str = "damaged";
/// Chunk size for copying.
const COPY_BYTES: u64 = 1 << 20;

/// Entries that are damaged or missing: `first_index..end_index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The index of the first entry.
    pub first_index: u64,
    /// The index after the last entry.
    pub end_index: u64,
}

/// Evidence from the source log, used to validate the entries supplied for a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The source's term at `end_index - 1`.
    pub last_term: Option<u64>,
    /// The source's term at `end_index`, the first entry after the gap.
    pub end_term: Option<u64>,
    /// The source's commit index.
    pub committed: u64,
}

/// The intact data after a gap. The supplied entries are validated against it.
#[derive(Clone, Copy, Debug)]
enum Anchor {
    /// An intact entry of this log, with its term and base offset.
    Entry { term: u64, base_offset: u64 },
    /// A segment whose header records the preceding term and offset.
    Segment(LogStart),
    /// A segment with a damaged header. Only committed entries are accepted.
    Unknown,
}

/// A repair in progress. If it is dropped, finished segments stay repaired and the rest are
/// unchanged.
#[derive(Debug)]
pub struct Repair {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    options: LogOptions,
    log_identity: u64,
    segments: Vec<SegmentFile>,
    /// Position of the current segment in `segments`.
    current: usize,
    /// The end of the segments before it.
    end: LogStart,
    /// The highest index that is known to have been durable.
    durable_index: u64,
    rebuild: Option<Rebuild>,
    gap: Option<(Gap, Anchor)>,
    repaired: u64,
}

/// A segment file, or a placeholder for a lost one.
#[derive(Debug)]
struct SegmentFile {
    path: PathBuf,
    sequence: u64,
    first_index: u64,
    header: Option<SegmentHeader>,
    is_lost: bool,
}

/// A segment that is being rebuilt.
#[derive(Debug)]
struct Rebuild {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    header: SegmentHeader,
    position: u64,
    end: LogStart,
    /// The old file, unless it is lost. The search for its next intact frame starts at
    /// `source_position`.
    source: Option<Arc<dyn DiskFile>>,
    source_position: u64,
}

impl Repair {
    /// Starts repairing a log that fails to open or contains damage. Reads the whole log.
    /// `durable_floor` is as for `Log::open`. Returns `Corrupt` if too little is left to repair it.
    pub fn begin(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: LogOptions,
        durable_floor: impl Into<DurableFloor>,
    ) -> Result<Self, StorageError> {
        let start_sequence = start_file::read(&*disk, dir)?;
        let mut all_segments = Vec::new();
        for (sequence, (first_index, path)) in segment_files(&*disk, dir)? {
            if sequence >= start_sequence.unwrap_or(0) {
                all_segments.push(read_segment_file(&*disk, path, sequence, first_index)?);
            }
        }
        let log_identity = all_segments.iter().rev().find_map(|p| p.header.map(|h| h.log_identity));
        let Some(log_identity) = log_identity else {
            return Err(StorageError::corrupt(dir, 0, "no segment has a readable header"));
        };
        let segments = without_superseded(&*disk, all_segments, log_identity)?;
        let first = segments.first().and_then(|first| first.header);
        let log_start =
            first.filter(|first| first.resets || Some(first.sequence) == start_sequence);
        let Some(first) = log_start else {
            let index = segments.first().map_or(0, |first| first.first_index);
            return Err(StorageError::corrupt(dir, index, "the first segment is missing"));
        };
        let headers = segments.iter().filter_map(|segment| segment.header);
        let floor = durable_floor.into().required_last_index(dir, headers)?;
        let durable_index = durable_index(&*disk, &segments, floor, log_identity)?;
        let mut repair = Self {
            disk,
            dir: dir.to_path_buf(),
            options,
            log_identity,
            segments,
            current: 0,
            end: first.start,
            durable_index,
            rebuild: None,
            gap: None,
            repaired: 0,
        };
        repair.advance()?;
        Ok(repair)
    }

    /// Returns the entries needed next, or `None` once the log is repaired and can be opened.
    pub fn gap(&self) -> Option<Gap> {
        self.gap.map(|(gap, _)| gap)
    }

    /// Returns the number of segments rebuilt so far.
    pub fn segments_repaired(&self) -> u64 {
        self.repaired
    }

    /// Supplies entries for the gap, in order from its start; they need not fill it.
    ///
    /// `origin` must be read from the source log after the entries, while it still holds them.
    /// Returns `Corrupt` if they are not the lost entries: the segment's rebuild may restart, and the
    /// caller should try another replica. If no gap is left after an error, the repair itself has
    /// failed, as [`Self::begin`] may.
    pub fn supply(&mut self, entries: &[StoredEntry], origin: Origin) -> Result<(), StorageError> {
        let Some((gap, anchor)) = self.gap else { return Ok(()) };
        // Validate every batch, since each may come from a different replica.
        let logs_match = match anchor {
            Anchor::Entry { term, .. } => origin.end_term == Some(term),
            Anchor::Segment(start) => origin.last_term == Some(start.prev_term),
            Anchor::Unknown => true,
        };
        if !logs_match {
            // Nothing was written, so the gaps that other replicas have filled stay filled.
            let detail =
                "the supplied entry comes from a log that does not match at the end of the gap";
            return Err(StorageError::corrupt(&self.dir, gap.first_index, detail));
        }
        let outcome = self.try_supply(gap, anchor, entries, origin);
        if let Err(StorageError::Corrupt { .. }) = &outcome {
            (self.rebuild, self.gap) = (None, None);
        }
        self.advance().and(outcome)
    }

    fn try_supply(
        &mut self,
        gap: Gap,
        anchor: Anchor,
        entries: &[StoredEntry],
        origin: Origin,
    ) -> Result<(), StorageError> {
        let Some(rebuild) = &mut self.rebuild else { return Ok(()) };
        let path = rebuild.path.clone();
        let mismatch = |index: u64, detail: &str| {
            Err(StorageError::corrupt(&path, index, format!("the supplied entry {detail}")))
        };
        for entry in entries {
            let (meta, end) = (&entry.meta, &rebuild.end);
            if meta.index != end.first_index || meta.index >= gap.end_index {
                return mismatch(meta.index, "is not the requested one");
            }
            if meta.term < end.prev_term || entry.base_offset != end.next_offset {
                return mismatch(meta.index, "does not follow the one before it");
            }
            if matches!(anchor, Anchor::Unknown) && meta.index > origin.committed {
                return mismatch(meta.index, "is not known to be committed");
            }
            rebuild.append_entry(entry)?;
        }
        let end = rebuild.end;
        if end.first_index < gap.end_index {
            self.gap = Some((Gap { first_index: end.first_index, ..gap }, anchor));
            return Ok(());
        }
        let connects = match anchor {
            Anchor::Entry { term, base_offset } => {
                end.prev_term <= term && end.next_offset == base_offset
            }
            Anchor::Segment(start) => end == start,
            Anchor::Unknown => true,
        };
        if !connects {
            return mismatch(gap.end_index - 1, "does not connect to the intact entry after it");
        }
        self.gap = None;
        Ok(())
    }

    /// Advances to the next gap, or to the end of the log.
    fn advance(&mut self) -> Result<(), StorageError> {
        while self.gap.is_none() && self.current < self.segments.len() {
            if self.rebuild.is_none() && self.check_intact()? {
                self.current += 1;
                continue;
            }
            if self.rebuild.is_none() {
                self.rebuild = Some(self.begin_rebuild()?);
            }
            self.gap = self.copy_intact()?;
            if self.gap.is_none() {
                self.finish_rebuild()?;
                self.current += 1;
            }
        }
        Ok(())
    }

    /// Returns the segment after the current one.
    fn successor(&self) -> Option<&SegmentFile> {
        self.segments.get(self.current + 1)
    }

    /// Returns whether the current segment has all its entries, and advances `end` if so.
    fn check_intact(&mut self) -> Result<bool, StorageError> {
        let segment = &self.segments[self.current];
        let (Some(header), Some(file)) = (&segment.header, segment.open(&*self.disk)?) else {
            return Ok(false);
        };
        if header.start != self.end {
            return Ok(false);
        }
        let limit = self.successor().map_or(u64::MAX, |next| next.first_index);
        let interval = self.options.index_interval_bytes;
        let scan = segment::scan(&file, header, file.len(), limit, 0, interval)
            .io_context("read", &segment.path)?;
        let end = LogStart {
            first_index: scan.info.end_index,
            prev_term: scan.last_term,
            next_offset: scan.info.end_offset,
        };
        let has_sequence_gap =
            self.successor().is_some_and(|next| next.sequence > segment.sequence + 1);
        if end.first_index < limit
            && has_sequence_gap
            && segment::is_blank_from(&*file, scan.info.bytes).io_context("read", &segment.path)?
        {
            // The next segment's file is missing.
            let sequence = segment.sequence + 1;
            let name = segment::file_name(sequence, end.first_index);
            let lost = SegmentFile {
                path: self.dir.join(name),
                sequence,
                first_index: end.first_index,
                header: None,
                is_lost: true,
            };
            self.end = end;
            self.segments.insert(self.current + 1, lost);
            return Ok(true);
        }
        let is_intact = match self.successor() {
            Some(next) => {
                scan.info.end_index == next.first_index
                    && next.header.is_none_or(|next| {
                        next.start.prev_term == scan.last_term
                            && next.start.next_offset == scan.info.end_offset
                    })
            }
            None => scan.info.end_index > self.durable_index,
        };
        if is_intact {
            self.end = end;
        }
        Ok(is_intact)
    }

    fn begin_rebuild(&self) -> Result<Rebuild, StorageError> {
        let segment = &self.segments[self.current];
        if segment.first_index != self.end.first_index {
            let detail = "it does not continue the segment before it";
            return Err(StorageError::corrupt(&segment.path, segment.first_index, detail));
        }
        let header = SegmentHeader {
            log_identity: self.log_identity,
            sequence: segment.sequence,
            start: self.end,
            durable_index: segment.header.map_or(self.end.first_index - 1, |h| h.durable_index),
            resets: segment.header.is_some_and(|header| header.resets),
            recycled: false,
        };
        let path = segment.path.with_extension("repair");
        if self.disk.try_exists(&path).io_context("look up", &path)? {
            self.disk.remove_file(&path).io_context("remove", &path)?;
        }
        let source = segment.open(&*self.disk)?;
        let len = source.as_ref().map_or(0, |source| source.len());
        // The old file may have been written under a larger segment size limit.
        let segment_bytes = self.options.segment_bytes.max(len);
        let options = LogOptions { segment_bytes, ..self.options.clone() };
        let file = segment::create_file(&*self.disk, &path, &header, &options)
            .map_err(|failure| failure.error)?;
        file.allocate(len.max(file.len())).io_context("allocate space in", &path)?;
        let begin = SEGMENT_HEADER_BYTES as u64;
        Ok(Rebuild {
            path,
            file,
            header,
            position: begin,
            end: self.end,
            source,
            source_position: begin,
        })
    }

    /// Copies consecutive intact frames from the old file. Returns the first gap, if any.
    fn copy_intact(&mut self) -> Result<Option<(Gap, Anchor)>, StorageError> {
        let segment = &self.segments[self.current];
        let next = self.segments.get(self.current + 1);
        let Some(rebuild) = &mut self.rebuild else { return Ok(None) };
        let limit = next.map_or(u64::MAX, |next| next.first_index);
        let gap =
            |first_index, end_index, anchor| Ok(Some((Gap { first_index, end_index }, anchor)));
        loop {
            let next_index = rebuild.end.first_index;
            let frame = match &rebuild.source {
                Some(source) if next_index < limit => {
                    next_intact(source, rebuild, limit).io_context("read", &segment.path)?
                }
                _ => None,
            };
            match frame {
                Some(frame) if frame.header.meta.index == next_index => {
                    rebuild.append_frame(&frame)?;
                    rebuild.source_position = frame.end_position();
                }
                // Damage past the durable index is a torn tail, which needs no repair.
                Some(frame) if next.is_some() || next_index <= self.durable_index => {
                    let (term, base_offset) = (frame.header.meta.term, frame.header.base_offset);
                    rebuild.source_position = frame.position;
                    return gap(
                        next_index,
                        frame.header.meta.index,
                        Anchor::Entry { term, base_offset },
                    );
                }
                _ => {
                    return match next {
                        Some(next) if next_index < limit => {
                            let known = next.header.map(|header| header.start);
                            gap(next_index, limit, known.map_or(Anchor::Unknown, Anchor::Segment))
                        }
                        None if next_index <= self.durable_index => {
                            let last = self.durable_index;
                            let detail = format!(
                                "the end of the log is lost; it had been durable up to {last}"
                            );
                            Err(StorageError::corrupt(&segment.path, next_index, detail))
                        }
                        _ => Ok(None),
                    };
                }
            }
        }
    }

    /// Replaces the old file with the rebuilt one, and keeps a copy of the old one.
    fn finish_rebuild(&mut self) -> Result<(), StorageError> {
        let Some(rebuild) = self.rebuild.take() else { return Ok(()) };
        let segment = &self.segments[self.current];
        let successor = self.successor().and_then(|next| next.header);
        if successor.is_some_and(|next| next.start != rebuild.end) {
            let detail = "the next segment does not continue it";
            return Err(StorageError::corrupt(&segment.path, rebuild.end.first_index, detail));
        }
        rebuild.file.sync().io_context("sync", &rebuild.path)?;
        if let Some(old) = &rebuild.source {
            self.save_damaged_copy(old, &segment.path)?;
        }
        // The index file and the summary describe the old segment and are treated as proof of its
        // durability, so remove them first.
        for derived in [segment.path.with_extension("index"), self.dir.join(summary::FILE)] {
            if self.disk.try_exists(&derived).io_context("look up", &derived)? {
                self.disk.remove_file(&derived).io_context("remove", &derived)?;
                self.disk.sync_dir(&self.dir).io_context("sync directory", &self.dir)?;
            }
        }
        self.disk
            .rename(&rebuild.path, &segment.path)
            .io_context("rename into place", &segment.path)?;
        self.disk.sync_dir(&self.dir).io_context("sync directory", &self.dir)?;
        self.end = rebuild.end;
        self.repaired += 1;
        Ok(())
    }

    fn save_damaged_copy(&self, old: &Arc<dyn DiskFile>, path: &Path) -> Result<(), StorageError> {
        let dir = self.dir.join(DAMAGED_DIR);
        self.disk.create_dir_all(&dir).io_context("create directory", &dir)?;
        let copy_path = dir.join(path.file_name().unwrap_or_default());
        if self.disk.try_exists(&copy_path).io_context("look up", &copy_path)? {
            self.disk.remove_file(&copy_path).io_context("remove", &copy_path)?;
        }
        let copy = self.disk.create(&copy_path, 0).io_context("create", &copy_path)?;
        copy.allocate(old.len()).io_context("allocate space in", &copy_path)?;
        let mut from = 0;
        while from < old.len() {
            let chunk_len = (old.len() - from).min(COPY_BYTES);
            let len = usize::try_from(chunk_len).unwrap_or(usize::MAX);
            let bytes = old.read(from, len).io_context("read", path)?;
            copy.write_at(from, &[&bytes]).io_context("write", &copy_path)?;
            from += chunk_len;
        }
        copy.sync().io_context("sync", &copy_path)?;
        self.disk.sync_dir(&dir).io_context("sync directory", &dir)?;
        self.disk.sync_dir(&self.dir).io_context("sync directory", &self.dir)
    }
}

impl Rebuild {
    fn append_frame(&mut self, frame: &ScannedFrame) -> Result<(), StorageError> {
        self.append(&frame.header, &frame.payload)
    }

    fn append_entry(&mut self, entry: &StoredEntry) -> Result<(), StorageError> {
        let payload_len = u32::try_from(entry.payload.len()).map_err(|_| {
            StorageError::PayloadTooLarge { bytes: entry.payload.len() as u64, bytes_max: u32::MAX }
        })?;
        let header = FrameHeader {
            identity: self.header.identity(),
            meta: entry.meta,
            base_offset: entry.base_offset,
            payload_len,
            payload_sum: PayloadChecksum::of(&[&entry.payload]),
            // A lower bound is always safe.
            durable_index: self.header.durable_index,
        };
        self.append(&header, &entry.payload)
    }

    fn append(&mut self, header: &FrameHeader, payload: &[u8]) -> Result<(), StorageError> {
        let end = self.position + frame_bytes(payload.len() as u64);
        if end > self.file.len() {
            self.file.allocate(end).io_context("allocate space in", &self.path)?;
        }
        self.file
            .write_at(self.position, &[&header.encode(), payload, padding(payload.len())])
            .io_context("write", &self.path)?;
        self.position = end;
        self.end = LogStart {
            first_index: header.meta.index + 1,
            prev_term: header.meta.term,
            next_offset: header.end_offset(),
        };
        Ok(())
    }
}

/// Returns the old file's next intact frame that is consistent with `rebuild.end` and has an index
/// below `limit`.
fn next_intact(
    file: &Arc<dyn DiskFile>,
    rebuild: &Rebuild,
    limit: u64,
) -> std::io::Result<Option<ScannedFrame>> {
    let identity = rebuild.header.identity();
    let mut position = rebuild.source_position;
    while position + FRAME_HEADER_BYTES as u64 <= file.len() {
        let mut cursor = Cursor::new(Arc::clone(file), identity, position, file.len());
        if let Some(frame) = cursor.next()? {
            let (meta, end) = (&frame.header.meta, &rebuild.end);
            let follows = meta.index >= end.first_index
                && meta.index < limit
                && meta.term >= end.prev_term
                && frame.header.base_offset >= end.next_offset
                && (meta.index > end.first_index || frame.header.base_offset == end.next_offset);
            if follows && frame.payload_is_intact() {
                return Ok(Some(frame));
            }
        }
        match segment::next_header(&**file, identity, position + 8)? {
            Some((next, _)) => position = next,
            None => return Ok(None),
        }
    }
    Ok(None)
}

fn segment_files(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<BTreeMap<u64, (u64, PathBuf)>, StorageError> {
    let names = disk.list(dir).io_context("list", dir)?;
    Ok(names
        .iter()
        .filter_map(|name| {
            let (sequence, first_index) = parse_file_name(name, "log")?;
            Some((sequence, (first_index, dir.join(name))))
        })
        .collect())
}

impl SegmentFile {
    fn open(&self, disk: &dyn Disk) -> Result<Option<Arc<dyn DiskFile>>, StorageError> {
        if self.is_lost {
            return Ok(None);
        }
        disk.open(&self.path, 1).io_context("open", &self.path).map(Some)
    }
}

fn read_segment_file(
    disk: &dyn Disk,
    path: PathBuf,
    sequence: u64,
    first_index: u64,
) -> Result<SegmentFile, StorageError> {
    let file = disk.open(&path, 1).io_context("open", &path)?;
    let header = match recovery::read_header(&*file, &path)? {
        DecodedSegmentHeader::Valid(header) => {
            Some(header).filter(|h| h.sequence == sequence && h.start.first_index == first_index)
        }
        DecodedSegmentHeader::Blank | DecodedSegmentHeader::Damaged => None,
        DecodedSegmentHeader::Newer(version) => {
            let version_max = SegmentHeader::VERSION_MAX;
            return Err(StorageError::UnsupportedVersion { path, version, version_max });
        }
    };
    Ok(SegmentFile { path, sequence, first_index, header, is_lost: false })
}

/// Returns the segments that are part of the log. As in recovery, a segment hides all earlier
/// entries at or after its first index. Unlike in recovery, this also applies to a segment with a
/// damaged header.
fn without_superseded(
    disk: &dyn Disk,
    all_segments: Vec<SegmentFile>,
    log_identity: u64,
) -> Result<Vec<SegmentFile>, StorageError> {
    let mut visible: Vec<SegmentFile> = Vec::new();
    for segment in all_segments {
        if segment.header.is_none() && was_never_created(disk, &segment, log_identity)? {
            continue;
        }
        // Nothing here shows which of them was copied from elsewhere.
        if segment.header.is_some_and(|header| header.log_identity != log_identity) {
            let detail = "it and the last segment belong to different logs";
            return Err(StorageError::corrupt(&segment.path, segment.first_index, detail));
        }
        if segment.header.is_some_and(|header| header.resets) {
            visible.clear();
        }
        visible.retain(|earlier| earlier.first_index < segment.first_index);
        visible.push(segment);
    }
    Ok(visible)
}

/// Returns whether a crash left this file blank.
fn was_never_created(
    disk: &dyn Disk,
    segment: &SegmentFile,
    log_identity: u64,
) -> Result<bool, StorageError> {
    let Some(file) = segment.open(disk)? else { return Ok(true) };
    let identity = segment_identity(log_identity, segment.sequence);
    let frames = segment::max_recorded_durable_index(&*file, identity, 0)
        .io_context("read", &segment.path)?;
    let blank = segment::is_blank_from(&*file, 0).io_context("read", &segment.path)?;
    Ok(frames.is_none() && blank)
}

/// Returns the highest index that any evidence shows to have been durable.
fn durable_index(
    disk: &dyn Disk,
    segments: &[SegmentFile],
    floor: u64,
    log_identity: u64,
) -> Result<u64, StorageError> {
    let mut durable = floor;
    for (at, segment) in segments.iter().enumerate() {
        let Some(header) = &segment.header else { continue };
        durable = durable.max(header.durable_index);
        if let Some(scan) = index::read(disk, &segment.path.with_extension("index"), header)? {
            // The index file may predate a truncation; the next segment shows the real end.
            let end = segments.get(at + 1).map_or(u64::MAX, |next| next.first_index);
            durable = durable.max(scan.info.end_index.min(end) - 1);
        }
    }
    if let Some(last) = segments.last()
        && let Some(file) = last.open(disk)?
    {
        let identity = segment_identity(log_identity, last.sequence);
        let recorded_durable_index = segment::max_recorded_durable_index(&*file, identity, 0)
            .io_context("read", &last.path)?;
        durable = durable.max(recorded_durable_index.unwrap_or(0));
    }
    Ok(durable)
}
