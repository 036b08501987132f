//! Log recovery: finds the live segments, verifies them, and distinguishes a torn tail from
//! corruption.
//!
//! Pages reach the disk in any order, so an invalid frame may be a torn tail or corruption. The
//! frame is truncated as a torn tail unless there is evidence that its entry had been durable: the
//! caller's `DurableFloor`, or the durable index recorded in a later frame or segment header. With
//! such evidence it is corruption, and nothing is changed.
//!
//! One case goes undetected: a durable entry that is corrupted before its durability has been
//! recorded, either in the log or by the caller.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::frame::{
    DecodedSegmentHeader, FRAME_HEADER_BYTES, FrameHeader, SEGMENT_HEADER_BYTES, SegmentHeader,
    segment_identity,
};
use super::index;
use super::options::LogOptions;
use super::scan::Scan;
use super::segment::{self, Cursor, Segment, parse_file_name};
use super::spare::is_spare;
use super::state::State;
use super::summary::{self, SegmentSummary};
use super::types::{DurableFloor, LogStart, RecoveryReport};
use super::{ActiveSegment, Log, start_file};
use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StorageError};

/// Chunk size for rewriting the tail.
const COPY_BYTES: u64 = 1 << 20;

/// Clears leftovers from `dir` for a new log, and returns the sequence of its first segment.
pub(super) fn prepare_creation(disk: &dyn Disk, dir: &Path) -> Result<u64, StorageError> {
    let mut next_sequence = 1;
    let mut leftovers = Vec::new();
    for name in disk.list(dir).io_context("list", dir)? {
        let path = dir.join(&name);
        if let Some((sequence, _)) = parse_file_name(&name, "log") {
            let file = disk.open(&path, 1).io_context("open", &path)?;
            if read_header(&*file, &path)? != DecodedSegmentHeader::Blank {
                return Err(StorageError::AlreadyExists { dir: dir.to_path_buf() });
            }
            next_sequence = next_sequence.max(sequence.saturating_add(1));
            leftovers.push(path);
        } else if [start_file::FILE, summary::FILE].contains(&name.as_str())
            || is_spare(&name)
            || parse_file_name(&name, "index").is_some()
        {
            leftovers.push(path);
        }
    }
    for path in leftovers {
        disk.remove_file(&path).io_context("remove", &path)?;
    }
    disk.create_dir_all(dir).io_context("create directory", dir)?;
    Ok(next_sequence)
}

/// Syncs `dir`, its parent and its grandparent.
pub(super) fn sync_dir_and_parents(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    // Two levels up: a log's directory is commonly created together with its topic's.
    for dir in dir.ancestors().take(3) {
        disk.sync_dir(dir).io_context("sync directory", dir)?;
    }
    Ok(())
}

/// Implements `Log::open`.
pub(super) fn open(
    disk: Arc<dyn Disk>,
    dir: &Path,
    options: LogOptions,
    durable_floor: DurableFloor,
    is_dir_synced: bool,
) -> Result<(Log, RecoveryReport), StorageError> {
    let mut found = find_segments(&*disk, dir)?;
    let headers = found.candidates.iter().filter_map(|candidate| candidate.header);
    let durable_floor = durable_floor.required_last_index(dir, headers)?;
    let mut recovery = Recovery::new(&*disk, dir, &options, durable_floor);
    let torn_tail = recovery.check_segments(&found.candidates)?;
    if let (Some(_), Some(error)) = (torn_tail, found.summary_error.take()) {
        return Err(error);
    }
    recovery.rewrite_tail()?;
    let last_index = recovery.end().first_index - 1;
    if last_index < durable_floor {
        let detail = format!("the log ends at {last_index}, but {durable_floor} had been durable");
        return Err(StorageError::corrupt(dir, last_index + 1, detail));
    }
    if !is_dir_synced {
        disk.sync_dir(dir).io_context("sync directory", dir)?;
    }
    let (state, active) =
        recovery.build_state(torn_tail, found.log_identity, found.next_sequence)?;
    let next_sequence = found.next_sequence.max(active.segment.header.sequence + 1);
    recovery.write_rebuilt_indexes();
    let (report, summarized) = (recovery.report, recovery.summarized);
    remove_leftover_files(&*disk, dir, &found.names, &state);
    let mut log =
        Log::assemble(disk, dir, options, found.log_identity, active, next_sequence, state);
    log.summarized = summarized;
    log.summarize_if_due();
    Ok((log, report))
}

impl Log {
    /// Like [`Self::peek_end`], and also returns the start.
    #[doc(hidden)]
    pub fn peek_range(disk: &dyn Disk, dir: &Path) -> Result<Range<LogStart>, StorageError> {
        let found = find_segments(disk, dir)?;
        let options = LogOptions::default();
        let mut recovery = Recovery::new(disk, dir, &options, 0);
        match (recovery.check_segments(&found.candidates)?, found.summary_error) {
            (Some(_), Some(error)) => Err(error),
            _ => {
                let end = recovery.end();
                Ok(recovery.intact.first().map_or(end, |first| first.header.start)..end)
            }
        }
    }
}

/// Returns the sequence and first index of each segment that is not superseded, in order.
pub(super) fn visible_segments(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Vec<(u64, u64)>, StorageError> {
    let candidates = find_segments(disk, dir)?.candidates;
    Ok(candidates.iter().map(|it| (it.sequence, it.first_index)).collect())
}

/// A segment file that may be part of the log.
struct Candidate {
    path: PathBuf,
    sequence: u64,
    /// The first index according to the file name. It matches the header, if there is one.
    first_index: u64,
    /// `None` if the summary covers the segment.
    file: Option<Arc<dyn DiskFile>>,
    /// `None` if the header was never written, or never reached the disk.
    header: Option<SegmentHeader>,
    /// The segment's entry in the summary, without the sparse index.
    summary: Option<Scan>,
}

impl Candidate {
    fn file(&self, disk: &dyn Disk) -> Result<Arc<dyn DiskFile>, StorageError> {
        match &self.file {
            Some(file) => Ok(Arc::clone(file)),
            None => open_unmapped(disk, &self.path),
        }
    }
}

/// Opens a file without mapping it. Pages read once in each of thousands of logs need not stay
/// mapped, and an unreadable page becomes an error instead of SIGBUS.
fn open_unmapped(disk: &dyn Disk, path: &Path) -> Result<Arc<dyn DiskFile>, StorageError> {
    disk.open(path, 0).io_context("open", path)
}

struct FoundSegments {
    candidates: Vec<Candidate>,
    log_identity: u64,
    next_sequence: u64,
    names: Vec<String>,
    /// Why the summary is unreadable. It might show that what looks like a torn tail is corruption.
    summary_error: Option<StorageError>,
}

/// Finds the segments that are not superseded by later ones, in order.
fn find_segments(disk: &dyn Disk, dir: &Path) -> Result<FoundSegments, StorageError> {
    let names = disk.list(dir).io_context("list", dir)?;
    let mut files: BTreeMap<u64, (u64, PathBuf)> = BTreeMap::new();
    for name in &names {
        if let Some((sequence, first_index)) = parse_file_name(name, "log")
            && files.insert(sequence, (first_index, dir.join(name))).is_some()
        {
            return Err(StorageError::corrupt(dir, first_index, "duplicate segment sequence"));
        }
    }
    let not_found = || StorageError::NotFound { dir: dir.to_path_buf() };
    let newest = *files.keys().next_back().ok_or_else(not_found)?;
    let start_sequence = start_file::read(disk, dir)?;
    let has_summary = names.iter().any(|name| name == summary::FILE);
    let (mut sealed, summary_error) = match has_summary.then(|| summary::read(disk, dir)) {
        Some(Ok(sealed)) => (sealed, None),
        Some(Err(error)) => (BTreeMap::new(), Some(error)),
        None => (BTreeMap::new(), None),
    };
    let mut all = Vec::new();
    for (sequence, (first_index, path)) in files.split_off(&start_sequence.unwrap_or(0)) {
        let known = sealed.remove(&sequence);
        all.push(match known.filter(|known| known.header.start.first_index == first_index) {
            Some(SegmentSummary { header, scan }) => {
                let (header, summary) = (Some(header), Some(scan));
                Candidate { path, sequence, first_index, file: None, header, summary }
            }
            None => open_candidate(disk, path, sequence, first_index)?,
        });
    }
    let log_identity = all.iter().rev().find_map(|c| c.header.map(|header| header.log_identity));
    let Some(log_identity) = log_identity else {
        return match start_sequence {
            None => Err(not_found()),
            Some(_) => Err(StorageError::corrupt(dir, 0, "all segments are missing")),
        };
    };
    let candidates = without_superseded(all, log_identity)?;
    let first = candidates.first().and_then(|first| first.header);
    let is_log_start =
        first.is_some_and(|first| first.resets || Some(first.sequence) == start_sequence);
    if !is_log_start {
        let index = candidates.first().map_or(0, |first| first.first_index);
        return Err(StorageError::corrupt(dir, index, "the first segment is missing"));
    }
    let next_sequence = newest.saturating_add(1);
    Ok(FoundSegments { candidates, log_identity, next_sequence, names, summary_error })
}

fn open_candidate(
    disk: &dyn Disk,
    path: PathBuf,
    sequence: u64,
    first_index: u64,
) -> Result<Candidate, StorageError> {
    let file = open_unmapped(disk, &path)?;
    let header = match read_header(&*file, &path)? {
        DecodedSegmentHeader::Valid(header)
            if header.sequence == sequence && header.start.first_index == first_index =>
        {
            Some(header)
        }
        DecodedSegmentHeader::Blank => None,
        // A recycled file whose new header was lost. If any new frame had been durable, the header
        // would have been too.
        DecodedSegmentHeader::Valid(header) if header.sequence < sequence => None,
        DecodedSegmentHeader::Newer(version) => {
            let version_max = SegmentHeader::VERSION_MAX;
            return Err(StorageError::UnsupportedVersion { path, version, version_max });
        }
        DecodedSegmentHeader::Valid(_) | DecodedSegmentHeader::Damaged => {
            return Err(StorageError::corrupt(&path, first_index, "damaged segment header"));
        }
    };
    Ok(Candidate { path, sequence, first_index, file: Some(file), header, summary: None })
}

pub(super) fn read_header(
    file: &dyn DiskFile,
    path: &Path,
) -> Result<DecodedSegmentHeader, StorageError> {
    let len = usize::try_from(file.len()).unwrap_or(usize::MAX).min(SEGMENT_HEADER_BYTES);
    let bytes = file.read(0, len).io_context("read", path)?;
    Ok(SegmentHeader::decode(&bytes))
}

/// Filters out hidden (superseded) segments. A segment hides all earlier segments' entries at or
/// after its first index, or all of their entries if it resets the log. A file without a header
/// hides nothing, since it is unknown whether a roll, a truncation or a reset created it.
fn without_superseded(
    all: Vec<Candidate>,
    log_identity: u64,
) -> Result<Vec<Candidate>, StorageError> {
    let mut visible: Vec<Candidate> = Vec::new();
    for candidate in all {
        if let Some(header) = candidate.header {
            if header.log_identity != log_identity {
                let index = candidate.first_index;
                return Err(StorageError::corrupt(
                    &candidate.path,
                    index,
                    "belongs to another log",
                ));
            }
            if header.resets {
                visible.clear();
            }
            visible.retain(|earlier| earlier.first_index < candidate.first_index);
        }
        visible.push(candidate);
    }
    Ok(visible)
}

/// A segment and its intact frames.
struct IntactSegment<'a> {
    candidate: &'a Candidate,
    header: SegmentHeader,
    scan: Scan,
}

impl IntactSegment<'_> {
    /// Returns the file position of the first entry after `index`. If that is the segment's first
    /// entry, returns 0 to include the header, which may not be durable either.
    fn position_after(&self, file: &Arc<dyn DiskFile>, index: u64) -> io::Result<u64> {
        if index < self.header.start.first_index {
            return Ok(0);
        }
        let from = self.scan.points.before_index(index).unwrap_or(SEGMENT_HEADER_BYTES as u64);
        let end = self.scan.info.bytes;
        let mut cursor = Cursor::new(Arc::clone(file), self.header.identity(), from, end);
        while let Some(frame) = cursor.next()? {
            if frame.header.meta.index > index {
                return Ok(frame.position);
            }
        }
        Ok(end)
    }
}

/// The first index of a torn tail.
#[derive(Clone, Copy)]
struct TornTail {
    index: u64,
}

struct Recovery<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    options: &'a LogOptions,
    durable_floor: u64,
    report: RecoveryReport,
    intact: Vec<IntactSegment<'a>>,
    /// Positions in `intact` of the segments that need an index file.
    rebuilt: Vec<usize>,
    /// Number of segments that the summary covered.
    summarized: usize,
}

impl<'a> Recovery<'a> {
    fn new(disk: &'a dyn Disk, dir: &'a Path, options: &'a LogOptions, durable_floor: u64) -> Self {
        Self {
            disk,
            dir,
            options,
            durable_floor,
            report: RecoveryReport::default(),
            intact: Vec::new(),
            rebuilt: Vec::new(),
            summarized: 0,
        }
    }

    /// Checks the segments in order, up to the first invalid entry.
    fn check_segments(
        &mut self,
        candidates: &'a [Candidate],
    ) -> Result<Option<TornTail>, StorageError> {
        for (at, candidate) in candidates.iter().enumerate() {
            let later = &candidates[at + 1..];
            let Some(header) = candidate.header else {
                match self.check_headerless(candidate, later)? {
                    None => continue,
                    torn_tail => return Ok(torn_tail),
                }
            };
            if at > 0 && header.start != self.end() {
                // The previous segment ends too early, or is not this one's predecessor.
                let end = self.end().first_index;
                // A mismatch at the same index is corruption only between consecutive segments. If
                // a segment between them was lost, it may have hidden the frame of a failed append,
                // and that frame now causes the mismatch.
                let last = self.intact.last().map_or(0, |last| last.header.sequence);
                if header.start.first_index == end && candidate.sequence == last + 1 {
                    let detail = "does not continue the segment before it";
                    return Err(StorageError::corrupt(&candidate.path, end, detail));
                }
                return self
                    .classify_invalid_entry(end, &candidates[at..], None, &candidate.path)
                    .map(Some);
            }
            let successor = later.iter().find_map(|later| later.header);
            if let Some(torn_tail) = self.check_segment(candidate, header, successor, later)? {
                return Ok(Some(torn_tail));
            }
        }
        Ok(None)
    }

    /// Checks a file without a header. The missing header is corruption if the file held durable
    /// entries; otherwise a crash interrupted its creation.
    fn check_headerless(
        &mut self,
        candidate: &Candidate,
        later: &[Candidate],
    ) -> Result<Option<TornTail>, StorageError> {
        let end = self.end().first_index;
        let first_index = candidate.first_index;
        let log_identity = self.intact.first().map_or(0, |first| first.header.log_identity);
        let identity = segment_identity(log_identity, candidate.sequence);
        let recorded_durable_index =
            segment::max_recorded_durable_index(&*candidate.file(self.disk)?, identity, 0)
                .io_context("read", &candidate.path)?;
        // After a roll, frames may survive without their header. After a truncation they cannot,
        // because the header was synced before any were written.
        if recorded_durable_index >= Some(first_index)
            || (recorded_durable_index.is_some() && first_index < end)
        {
            let detail = "the segment header is missing";
            return Err(StorageError::corrupt(&candidate.path, first_index, detail));
        }
        if recorded_durable_index.is_none() && first_index <= end {
            return Ok(None);
        }
        self.classify_invalid_entry(end, later, None, &candidate.path).map(Some)
    }

    fn check_segment(
        &mut self,
        candidate: &'a Candidate,
        header: SegmentHeader,
        successor: Option<SegmentHeader>,
        later: &[Candidate],
    ) -> Result<Option<TornTail>, StorageError> {
        let limit = successor.map_or(u64::MAX, |successor| successor.start.first_index);
        // Like an index file, a summary entry proves that the segment is durable up to the recorded
        // end.
        if let Some(scan) = &candidate.summary
            && scan.info.end_index == limit
        {
            self.intact.push(IntactSegment { candidate, header, scan: scan.clone() });
            self.summarized += 1;
            return Ok(None);
        }
        let file = candidate.file(self.disk)?;
        let index_path = candidate.path.with_extension("index");
        let (from_file, index_error) =
            match successor.map(|_| index::read(self.disk, &index_path, &header)) {
                Some(Ok(scan)) => (scan, None),
                Some(Err(error)) => (None, Some(error)),
                None => (None, None),
            };
        if let Some(scan) = from_file.filter(|scan| scan.info.end_index == limit) {
            // The index file exists, so everything up to its end is durable.
            let is_complete = scan.info.bytes <= file.len();
            self.intact.push(IntactSegment { candidate, header, scan });
            if !is_complete {
                let detail = "the file is shorter than its length in the index file";
                return Err(StorageError::corrupt(
                    &candidate.path,
                    header.start.first_index,
                    detail,
                ));
            }
            return Ok(None);
        }
        let scan = self.scan(&file, candidate, &header, limit)?;
        let (end_index, end_position) = (scan.info.end_index, scan.info.bytes);
        self.report.frames_checked += scan.frames;
        if successor.is_some() {
            self.rebuilt.push(self.intact.len());
        }
        self.intact.push(IntactSegment { candidate, header, scan });
        if end_index == limit {
            return Ok(None);
        }
        if let Some(error) = index_error {
            // The index file might show that the missing entries had been durable.
            return Err(error);
        }
        reject_unknown_frame(&*file, candidate, &header, end_position)?;
        let blank = if header.recycled {
            // A recycled file has stale data after its last frame. The tail is torn only if that
            // data includes a frame of this segment.
            segment::max_recorded_durable_index(&*file, header.identity(), end_position)
                .map(|recorded| recorded.is_none())
        } else {
            segment::is_blank_from(&*file, end_position)
        };
        let blank = blank.io_context("read", &candidate.path)?;
        if blank && successor.is_none() {
            return Ok(None);
        }
        let damaged_at = Some((candidate, header.identity(), end_position));
        self.classify_invalid_entry(end_index, later, damaged_at, &candidate.path).map(Some)
    }

    fn scan(
        &self,
        file: &Arc<dyn DiskFile>,
        candidate: &Candidate,
        header: &SegmentHeader,
        limit: u64,
    ) -> Result<Scan, StorageError> {
        let verify_from = self.durable_floor.saturating_add(1);
        let interval = self.options.index_interval_bytes;
        segment::scan(file, header, file.len(), limit, verify_from, interval)
            .io_context("read", &candidate.path)
    }

    /// Rewrites and syncs the entries that are not known to be durable. A sync alone is not enough:
    /// after a failed sync, unwritten pages stay marked clean, even for the next process.
    fn rewrite_tail(&self) -> Result<(), StorageError> {
        let recorded = self
            .intact
            .iter()
            .map(|intact| intact.scan.recorded_durable_index.max(intact.header.durable_index));
        let durable = recorded.fold(self.durable_floor, u64::max);
        for intact in self.intact.iter().filter(|intact| intact.scan.info.end_index > durable + 1) {
            let path = &intact.candidate.path;
            let file = intact.candidate.file(self.disk)?;
            let mut position = intact.position_after(&file, durable).io_context("read", path)?;
            while position < intact.scan.info.bytes {
                let len = (intact.scan.info.bytes - position).min(COPY_BYTES);
                let len = usize::try_from(len).unwrap_or(usize::MAX);
                let bytes = file.read(position, len).io_context("read", path)?;
                file.write_at(position, &[&bytes]).io_context("write", path)?;
                position += bytes.len() as u64;
            }
            file.sync().io_context("sync", path)?;
        }
        Ok(())
    }

    /// Classifies a missing or invalid entry `index`: corruption if there is evidence that it had
    /// been durable, otherwise a torn tail.
    fn classify_invalid_entry(
        &self,
        index: u64,
        later: &[Candidate],
        damaged_at: Option<(&Candidate, u64, u64)>,
        path: &Path,
    ) -> Result<TornTail, StorageError> {
        let corrupt = |evidence: &str| {
            let detail =
                format!("no valid frame, but {evidence} shows that the entry had been durable");
            Err(StorageError::corrupt(path, index, detail))
        };
        if self.durable_floor >= index {
            return corrupt("the saved durable position");
        }
        if let Some((candidate, identity, position)) = damaged_at {
            let file = candidate.file(self.disk)?;
            let recorded_durable_index =
                segment::max_recorded_durable_index(&*file, identity, position)
                    .io_context("read", &candidate.path)?;
            if recorded_durable_index >= Some(index) {
                return corrupt("a later frame");
            }
        }
        for candidate in later {
            let Some(header) = candidate.header else { continue };
            if candidate.summary.is_some() {
                return corrupt("the summary of a later segment");
            }
            let file = candidate.file(self.disk)?;
            let begin = SEGMENT_HEADER_BYTES as u64;
            let recorded_durable_index =
                segment::max_recorded_durable_index(&*file, header.identity(), begin)
                    .io_context("read", &candidate.path)?;
            if header.durable_index >= index || recorded_durable_index >= Some(index) {
                return corrupt("a later segment");
            }
            if index::read(self.disk, &candidate.path.with_extension("index"), &header)?.is_some() {
                return corrupt("a later segment's index file");
            }
        }
        Ok(TornTail { index })
    }

    /// Returns the end of the intact entries found so far.
    fn end(&self) -> LogStart {
        match self.intact.last() {
            None => LogStart { first_index: 1, prev_term: 0, next_offset: 0 },
            Some(last) => LogStart {
                first_index: last.scan.info.end_index,
                prev_term: last.scan.last_term,
                next_offset: last.scan.info.end_offset,
            },
        }
    }

    /// Builds the log's state. After a torn tail it starts a new segment, which durably hides the
    /// old bytes before anything replaces them.
    fn build_state(
        &mut self,
        torn_tail: Option<TornTail>,
        log_identity: u64,
        sequence: u64,
    ) -> Result<(State, ActiveSegment), StorageError> {
        let start = self.end();
        let mut new_segment = None;
        if let Some(TornTail { index }) = torn_tail {
            self.report.cut_from = Some(index);
            // A segment without intact entries is hidden entirely.
            self.intact.retain(|intact| intact.scan.info.first_index < start.first_index);
            self.rebuilt.retain(|at| *at + 1 < self.intact.len());
            let resets = self.intact.is_empty();
            let durable_index = start.first_index - 1;
            let header = SegmentHeader {
                log_identity,
                sequence,
                start,
                durable_index,
                resets,
                recycled: false,
            };
            let active = ActiveSegment::create(self.disk, self.dir, header, self.options)
                .map_err(|failure| failure.error)?;
            active.file.sync().io_context("sync", &active.segment.path)?;
            self.disk.sync_dir(self.dir).io_context("sync directory", self.dir)?;
            self.rebuilt.extend(self.intact.len().checked_sub(1));
            new_segment = Some(active);
        }
        let first = self.intact.first().map_or(start, |first| first.header.start);
        let mut state = State::new(first);
        state.segments = VecDeque::with_capacity(self.intact.len() + 1);
        let mut active = None;
        for (at, intact) in self.intact.iter().enumerate() {
            if at + 1 == self.intact.len() && new_segment.is_none() {
                let reopened = self.activate(intact)?;
                state.push_segment(Arc::clone(&reopened.segment), &intact.scan);
                active = Some(reopened);
            } else {
                let path = intact.candidate.path.clone();
                let segment = Arc::new(Segment::new(path, intact.header, None));
                state.push_segment(segment, &intact.scan);
            }
        }
        if let Some(new_segment) = new_segment {
            state.push_segment(Arc::clone(&new_segment.segment), &Scan::empty(start));
            return Ok((state, new_segment));
        }
        let missing = || StorageError::NotFound { dir: self.dir.to_path_buf() };
        Ok((state, active.ok_or_else(missing)?))
    }

    /// Reopens the last segment for appending.
    fn activate(&self, intact: &IntactSegment<'_>) -> Result<ActiveSegment, StorageError> {
        let path = intact.candidate.path.clone();
        let position = intact.scan.info.bytes;
        // Map it at full capacity, since it will grow.
        let file =
            self.disk.open(&path, segment::capacity(self.options)).io_context("open", &path)?;
        let reallocated = file.reallocate(position..file.len());
        let may_lack_space = match reallocated.io_context("allocate space in", &path) {
            Ok(()) => false,
            // The log must still open, to be read and to be deleted.
            Err(error) if error.is_disk_full() => true,
            Err(error) => return Err(error),
        };
        let opened = Some((Arc::clone(&file), intact.scan.points.clone()));
        Ok(ActiveSegment {
            segment: Arc::new(Segment::new(path, intact.header, opened)),
            next_point_at: 0,
            file,
            position,
            bytes_max: self.options.segment_bytes,
            since_ms: intact.scan.first_append_time_ms,
            may_have_torn_headers: intact.header.recycled,
            may_lack_space,
        })
    }

    /// Writes the missing index files, now that everything is durable. Best effort: the next `open`
    /// retries.
    fn write_rebuilt_indexes(&mut self) {
        for at in &self.rebuilt {
            let Some(intact) = self.intact.get(*at) else { continue };
            let path = intact.candidate.path.with_extension("index");
            if index::write(self.disk, &path, &intact.header, &intact.scan).is_ok() {
                self.report.index_files_rebuilt += 1;
            }
        }
    }
}

/// Fails if a newer release wrote the frame at `position`. Such a frame is not damaged and must not
/// be truncated.
fn reject_unknown_frame(
    file: &dyn DiskFile,
    candidate: &Candidate,
    header: &SegmentHeader,
    position: u64,
) -> Result<(), StorageError> {
    let left = file.len().saturating_sub(position);
    let len = usize::try_from(left).unwrap_or(usize::MAX).min(FRAME_HEADER_BYTES);
    let bytes = file.read(position, len).io_context("read", &candidate.path)?;
    match FrameHeader::unknown_version(&bytes, header.identity()) {
        None => Ok(()),
        Some(version) => Err(StorageError::UnsupportedVersion {
            path: candidate.path.clone(),
            version,
            version_max: FrameHeader::VERSION_MAX,
        }),
    }
}

/// Removes hidden segments, orphaned index files and spares. Best effort: leftovers are ignored.
fn remove_leftover_files(disk: &dyn Disk, dir: &Path, names: &[String], state: &State) {
    let kept: HashSet<u64> = state.segments.iter().map(|e| e.segment.header.sequence).collect();
    for name in names {
        let parsed = parse_file_name(name, "log").or_else(|| parse_file_name(name, "index"));
        if parsed.is_some_and(|(sequence, _)| !kept.contains(&sequence)) || is_spare(name) {
            let _ = disk.remove_file(&dir.join(name));
        }
    }
}
