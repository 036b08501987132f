//! The compacted part of a partition: immutable segments that precede the uncompacted log,
//! and are replaced atomically.
//!
//! The `compacted` directory holds the segments and a manifest that lists them. Frames have the
//! same format as in the log, but indexes and offsets have gaps. Unlisted files are removed. The
//! caller decides what to drop; this module never parses payloads or modifies the log.
//!
//! A replacement syncs the new files, then the directory, and then commits by writing the manifest.
//! The caller then drops the log's prefix. If a crash comes in between, the log starts before the
//! manifest's `end`, and the caller drops the prefix after the restart.

mod manifest;
mod receive;
mod salvage;
mod scrub;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::RwLock;

pub use manifest::{CompactedManifest, CompactedSegment};
pub use receive::{CompactedReceiver, FileRange};
pub use salvage::DamagedCompacted;
pub use writer::{CompactedWriter, StagedCompaction};

use super::frame::{DecodedSegmentHeader, SEGMENT_HEADER_BYTES, SegmentHeader};
use super::open_sealed::OpenSealed;
use super::options::LogOptions;
use super::scan::{ScannedFrame, SparseIndex, SparsePoint};
use super::segment::{Cursor, Segment};
use super::types::{LogStart, StoredEntry};
use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StorageError};

/// Subdirectory of the log's directory.
const DIR_NAME: &str = "compacted";
const EXTENSION: &str = "log";
/// Maximum attempts of a read whose files are replaced concurrently.
const READ_ATTEMPTS_MAX: usize = 10;

/// The single writer of a partition's compacted part.
///
/// Invariant: every segment in `state` is durable and listed in the durable manifest.
#[derive(Debug)]
pub struct Compacted {
    shared: Arc<Shared>,
    /// The names that `load` found and the manifest does not list.
    unlisted: Vec<String>,
}

/// Read size for verification.
const VERIFY_BYTES: u64 = 1 << 20;

/// Reads a compacted part. Cheap to clone; sees replacements immediately.
#[derive(Clone, Debug)]
pub struct CompactedReader {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The next file number. Numbers are not reused within a process.
    next_file: AtomicU64,
    state: RwLock<Arc<State>>,
    open: OpenSealed,
    /// The time of the last append to each listed segment that has been read for it, by file number
    /// and end offset. The manifest has only the records' own timestamps.
    append_times: RwLock<BTreeMap<(u64, u64), i64>>,
    /// Set when the `Compacted` is dropped. Staged replacements are then invalid and must not touch
    /// the directory.
    is_closed: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// Incremented by every replacement.
    version: u64,
    /// `None` before anything was compacted.
    manifest: Option<CompactedManifest>,
    /// In manifest order.
    segments: Vec<Arc<Segment>>,
}

impl State {
    fn infos(&self) -> &[CompactedSegment] {
        self.manifest.as_ref().map_or(&[], |manifest| &manifest.segments)
    }
}

impl Compacted {
    /// Opens the compacted part of the log in `log_dir`, which may not exist yet, and removes files
    /// that the manifest does not list. `open` limits the open files, like
    /// `LogOptions::open_sealed`.
    pub fn open(
        disk: Arc<dyn Disk>,
        log_dir: &Path,
        open: OpenSealed,
    ) -> Result<Self, StorageError> {
        let mut compacted = Self::load(disk, log_dir, open)?;
        compacted.remove_unlisted_files()?;
        Ok(compacted)
    }

    /// Like [`Self::open`], but removes nothing. If the manifest was lost, the files that it listed
    /// may be the only copy of their records, and only the caller can tell that from a first
    /// compaction that a crash interrupted.
    #[doc(hidden)]
    pub fn load(
        disk: Arc<dyn Disk>,
        log_dir: &Path,
        open: OpenSealed,
    ) -> Result<Self, StorageError> {
        let dir = log_dir.join(DIR_NAME);
        let manifest = CompactedManifest::load(&*disk, &dir)?;
        let mut names = disk.list(&dir).io_context("list", &dir)?;
        let last_file = names.iter().filter_map(|name| parse_file_name(name)).max();
        let next_file = last_file.unwrap_or(0).saturating_add(1);
        let infos = manifest.as_ref().map_or(&[][..], |manifest| &manifest.segments);
        let segments = infos
            .iter()
            .map(|info| open_segment(&*disk, &dir, info))
            .collect::<Result<Vec<_>, StorageError>>()?;
        let is_listed = |file: u64| infos.iter().any(|segment| segment.file == file);
        names.retain(|name| {
            name != manifest::FILE_NAME && !parse_file_name(name).is_some_and(is_listed)
        });
        let has_manifest = manifest.is_some();
        let state = State { version: 0, manifest, segments };
        let shared = Shared {
            disk,
            dir,
            next_file: AtomicU64::new(next_file),
            state: RwLock::new(Arc::new(state)),
            open,
            append_times: RwLock::default(),
            is_closed: AtomicBool::new(false),
        };
        if has_manifest {
            // A process crash may have left the manifest's directory entry unsynced, and the log is
            // about to drop the entries that the manifest covers.
            shared.sync_dirs()?;
        }
        Ok(Self { shared: Arc::new(shared), unlisted: names })
    }

    /// Removes the files that the manifest did not list when it was loaded.
    #[doc(hidden)]
    pub fn remove_unlisted_files(&mut self) -> Result<(), StorageError> {
        for name in std::mem::take(&mut self.unlisted) {
            let path = self.shared.dir.join(name);
            self.shared.disk.remove_file(&path).io_context("remove", &path)?;
        }
        Ok(())
    }

    /// Returns a reader, which can also stage replacements.
    pub fn reader(&self) -> CompactedReader {
        CompactedReader { shared: Arc::clone(&self.shared) }
    }

    /// Returns the manifest, or `None` if nothing was compacted.
    pub fn manifest(&self) -> Option<CompactedManifest> {
        self.shared.state().manifest.clone()
    }

    /// Returns where the uncompacted log starts, or `None` if nothing was compacted.
    pub fn end(&self) -> Option<LogStart> {
        self.shared.state().manifest.as_ref().map(|manifest| manifest.end)
    }

    /// Verifies every file against its checksum in the manifest. Returns `Corrupt` at the first
    /// mismatch.
    pub fn verify(&self) -> Result<(), StorageError> {
        let shared = &self.shared;
        for info in shared.state().infos() {
            let path = shared.dir.join(file_name(info.file));
            let file = shared.disk.open(&path, 0).io_context("open", &path)?;
            if checksum(&*file, &path, info.bytes)? != info.checksum {
                let detail = "its checksum does not match the manifest";
                return Err(StorageError::corrupt(&path, info.first_index, detail));
            }
        }
        Ok(())
    }

    /// Returns whether `staged` belongs to this instance and no other replacement was installed
    /// since.
    pub fn accepts(&self, staged: &StagedCompaction) -> bool {
        staged.belongs_to(&self.shared) && staged.is_current()
    }

    /// Installs a staged replacement, atomically and durably. Data that readers hold stays valid.
    /// After an error the call can be retried, and the replacement may take effect on reopening.
    pub fn install(&mut self, staged: &mut StagedCompaction) -> Result<(), StorageError> {
        let shared = &self.shared;
        assert!(
            staged.belongs_to(shared),
            "the replacement was staged for a different compacted part"
        );
        let manifest = staged.manifest().clone();
        let old = shared.state();
        let files = old.infos().iter().map(|info| info.file);
        let mut replaced: BTreeMap<_, _> = files.zip(&old.segments).collect();
        let open = |info: &CompactedSegment| match replaced.remove(&info.file) {
            Some(kept) => Ok(Arc::clone(kept)),
            None => open_segment(&*shared.disk, &shared.dir, info),
        };
        let segments = manifest.segments.iter().map(open).collect::<Result<Vec<_>, _>>()?;
        // Even if the write fails, the manifest may list these files from here on.
        staged.keep_files();
        manifest.store(&*shared.disk, &shared.dir)?;
        let new = State { version: old.version + 1, manifest: Some(manifest), segments };
        *shared.state.write() = Arc::new(new);
        shared.open.unregister(replaced.values().copied());
        for segment in replaced.values() {
            segment.retire();
            // Best effort: the manifest no longer lists the file, so `open` removes it.
            let _ = shared.disk.remove_file_lazily(&segment.path);
        }
        Ok(())
    }
}

impl Drop for Compacted {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::Release);
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        // No reader is left. An open file would keep its space after the log is deleted.
        self.open.unregister(self.state.get_mut().segments.iter());
    }
}

/// Opens a segment and checks its length and header, but not its checksum.
fn open_segment(
    disk: &dyn Disk,
    dir: &Path,
    info: &CompactedSegment,
) -> Result<Arc<Segment>, StorageError> {
    let path = dir.join(file_name(info.file));
    let corrupt = |detail: &str| StorageError::corrupt(&path, info.first_index, detail);
    if !disk.try_exists(&path).io_context("look up", &path)? {
        return Err(corrupt("the file is listed in the manifest but missing"));
    }
    let file = disk.open(&path, 0).io_context("open", &path)?;
    if file.len() < info.bytes {
        return Err(corrupt("the file is shorter than its length in the manifest"));
    }
    let bytes = file.read(0, SEGMENT_HEADER_BYTES).io_context("read", &path)?;
    match SegmentHeader::decode(&bytes) {
        DecodedSegmentHeader::Valid(header) => Ok(Arc::new(Segment::new(path, header, None))),
        DecodedSegmentHeader::Newer(version) => Err(StorageError::UnsupportedVersion {
            path,
            version,
            version_max: SegmentHeader::VERSION_MAX,
        }),
        DecodedSegmentHeader::Blank | DecodedSegmentHeader::Damaged => {
            Err(corrupt("damaged segment header"))
        }
    }
}

/// Computes the checksum of a file's first `bytes`, as the manifest has it.
fn checksum(file: &dyn DiskFile, path: &Path, bytes: u64) -> Result<u32, StorageError> {
    let mut hasher = crc32fast::Hasher::new();
    let mut from = 0;
    while from < bytes {
        let chunk_len = (bytes - from).min(VERIFY_BYTES);
        let len = usize::try_from(chunk_len).unwrap_or(usize::MAX);
        hasher.update(&file.read(from, len).io_context("read", path)?);
        from += chunk_len;
    }
    Ok(hasher.finalize())
}

fn file_name(file: u64) -> String {
    format!("{file:020}.{EXTENSION}")
}

fn parse_file_name(name: &str) -> Option<u64> {
    let (number, extension) = name.split_once('.')?;
    let digits = number.len() == 20 && number.bytes().all(|byte| byte.is_ascii_digit());
    (digits && extension == EXTENSION).then(|| number.parse().ok())?
}

impl Shared {
    fn state(&self) -> Arc<State> {
        Arc::clone(&self.state.read())
    }

    /// Allocates a file number and path, and creates the directory if needed.
    fn new_file(&self) -> Result<(u64, PathBuf), StorageError> {
        if self.is_closed.load(Ordering::Acquire) {
            return Err(io::Error::from(io::ErrorKind::NotFound)).io_context("add to", &self.dir);
        }
        if !self.disk.try_exists(&self.dir).io_context("look up", &self.dir)? {
            self.disk.create_dir_all(&self.dir).io_context("create", &self.dir)?;
        }
        let file = self.next_file.fetch_add(1, Ordering::Relaxed);
        Ok((file, self.dir.join(file_name(file))))
    }

    /// Syncs the directory and its parent.
    fn sync_dirs(&self) -> Result<(), StorageError> {
        if !self.disk.try_exists(&self.dir).io_context("look up", &self.dir)? {
            self.disk.create_dir_all(&self.dir).io_context("create", &self.dir)?;
        }
        for dir in [Some(&*self.dir), self.dir.parent()].into_iter().flatten() {
            self.disk.sync_dir(dir).io_context("sync directory", dir)?;
        }
        Ok(())
    }
}

impl CompactedReader {
    /// Returns the manifest, or `None` if nothing was compacted.
    pub fn manifest(&self) -> Option<CompactedManifest> {
        self.shared.state().manifest.clone()
    }

    /// Returns the offset at which the compacted part ends, or 0 if nothing was compacted.
    pub fn end_offset(&self) -> u64 {
        self.shared.state().manifest.as_ref().map_or(0, |manifest| manifest.end.next_offset)
    }

    /// Returns [`CompactedManifest::cleaned_to`], or 0 if nothing was compacted.
    pub fn cleaned_to(&self) -> u64 {
        self.shared.state().manifest.as_ref().map_or(0, |manifest| manifest.cleaned_to)
    }

    /// Total size of all files.
    pub fn size_bytes(&self) -> u64 {
        self.shared.state().manifest.as_ref().map_or(0, CompactedManifest::bytes)
    }

    /// Begins a replacement of all segments.
    pub fn writer(&self, segment_bytes: u64) -> CompactedWriter {
        CompactedWriter::new(Arc::clone(&self.shared), segment_bytes)
    }

    /// Starts receiving the segments in another replica's manifest.
    pub fn receiver(&self, remote: CompactedManifest) -> CompactedReceiver {
        CompactedReceiver::new(Arc::clone(&self.shared), remote)
    }

    /// Reads a chunk of a file for another replica. Returns `None` if the manifest does not list
    /// the file, or `from` is past its end.
    pub fn read_file(
        &self,
        file: u64,
        from: u64,
        bytes_max: u64,
    ) -> Result<Option<Bytes>, StorageError> {
        let state = self.shared.state();
        let listed = state.infos().iter().zip(&state.segments).find(|(info, _)| info.file == file);
        let Some((info, segment)) = listed.filter(|(info, _)| from < info.bytes) else {
            return Ok(None);
        };
        let bytes = usize::try_from(bytes_max.min(info.bytes - from)).unwrap_or(usize::MAX);
        match segment.file(&*self.shared.disk) {
            Ok(file) => {
                self.shared.open.register(segment);
                file.read(from, bytes).map(Some).io_context("read", &segment.path)
            }
            Err(_) if segment.is_retired() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads the entries that end after offset `from` and at or before `to`, up to `bytes_max`
    /// payload bytes. Returns at least one entry if there is any.
    pub fn read_offsets(
        &self,
        from: u64,
        to: u64,
        bytes_max: u64,
    ) -> Result<Vec<StoredEntry>, StorageError> {
        self.read_with_retry(|state| {
            let infos = state.infos();
            let first = infos.partition_point(|info| info.end_offset <= from);
            let (mut out, mut left) = (Vec::new(), bytes_max);
            for (info, segment) in infos.iter().zip(&state.segments).skip(first) {
                let mut frames = self.frames(info, segment, |points| points.before_offset(from))?;
                while let Some(frame) = frames.next()? {
                    if frame.header.end_offset() <= from {
                        continue;
                    }
                    let bytes = u64::from(frame.header.payload_len);
                    if frame.header.end_offset() > to || (bytes > left && !out.is_empty()) {
                        return Ok(out);
                    }
                    left = left.saturating_sub(bytes);
                    out.push(frames.verified(frame)?);
                }
                if left == 0 {
                    break;
                }
            }
            Ok(out)
        })
    }

    /// Returns when a segment's last entry was appended to the log, in Unix milliseconds. That is
    /// unknown until [`Self::load_append_times`] has run.
    pub fn last_append_time_ms(&self, segment: &CompactedSegment) -> Option<i64> {
        self.shared.append_times.read().get(&(segment.file, segment.end_offset)).copied()
    }

    /// Reads the last entry of each segment whose append time is not known yet.
    ///
    /// # Errors
    /// If a segment cannot be read.
    pub fn load_append_times(&self) -> Result<(), StorageError> {
        let times = self.read_with_retry(|state| {
            let mut times = BTreeMap::new();
            for (info, segment) in state.infos().iter().zip(&state.segments) {
                let mut time_ms = self.last_append_time_ms(info);
                if time_ms.is_none() {
                    let last = info.end_offset.saturating_sub(1);
                    let mut frames =
                        self.frames(info, segment, |points| points.before_offset(last))?;
                    while let Some(frame) = frames.next()? {
                        time_ms = Some(frame.header.meta.append_time_ms);
                    }
                }
                times.extend(time_ms.map(|time_ms| ((info.file, info.end_offset), time_ms)));
            }
            Ok(times)
        })?;
        *self.shared.append_times.write() = times;
        Ok(())
    }

    /// The first entry whose greatest create time is at least `timestamp_ms`; `None` if there is
    /// none.
    pub fn entry_at_time(&self, timestamp_ms: i64) -> Result<Option<StoredEntry>, StorageError> {
        self.entry_at_time_from(timestamp_ms, 0)
    }

    /// Like `entry_at_time`, but considers only entries that end after offset `from`.
    pub fn entry_at_time_from(
        &self,
        timestamp_ms: i64,
        from: u64,
    ) -> Result<Option<StoredEntry>, StorageError> {
        self.read_with_retry(|state| {
            for (info, segment) in state.infos().iter().zip(&state.segments) {
                if info.max_timestamp_ms < timestamp_ms || info.end_offset <= from {
                    continue;
                }
                let mut frames = self.frames(info, segment, |points| {
                    points.before_time(timestamp_ms).max(points.before_offset(from))
                })?;
                while let Some(frame) = frames.next()? {
                    let matches_time = frame.header.meta.max_timestamp_ms >= timestamp_ms;
                    if matches_time && frame.header.end_offset() > from {
                        return frames.verified(frame).map(Some);
                    }
                }
            }
            Ok(None)
        })
    }

    /// Runs `read`, and retries if it failed while the segments were being replaced.
    fn read_with_retry<T>(
        &self,
        read: impl Fn(&State) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let mut attempts = 0;
        loop {
            let state = self.shared.state();
            let outcome = read(&state);
            attempts += 1;
            if outcome.is_ok()
                || attempts == READ_ATTEMPTS_MAX
                || self.shared.state().version == state.version
            {
                return outcome;
            }
        }
    }

    fn frames<'a>(
        &self,
        info: &'a CompactedSegment,
        segment: &'a Arc<Segment>,
        seek: impl Fn(&SparseIndex) -> Option<u64>,
    ) -> Result<FrameIter<'a>, StorageError> {
        let file = segment.file(&*self.shared.disk)?;
        self.shared.open.register(segment);
        let begin = SEGMENT_HEADER_BYTES as u64;
        let frames_at = |position| {
            let cursor = Cursor::new(Arc::clone(&file), segment.identity(), position, info.bytes);
            FrameIter { info, segment, cursor }
        };
        let points = match segment.points() {
            Some(points) => points,
            None => segment.set_points(frames_at(begin).points()?),
        };
        let position = seek(&points.read()).unwrap_or(begin);
        Ok(frames_at(position))
    }
}

/// An iterator over the frames of one compacted segment.
struct FrameIter<'a> {
    info: &'a CompactedSegment,
    segment: &'a Segment,
    cursor: Cursor,
}

impl FrameIter<'_> {
    /// Returns the next frame, or `None` at the end. An invalid frame is corruption, because the
    /// whole file had been durable.
    fn next(&mut self) -> Result<Option<ScannedFrame>, StorageError> {
        if self.cursor.position() == self.info.bytes {
            return Ok(None);
        }
        let path = &self.segment.path;
        let frame = self.cursor.next().io_context("read", path)?;
        let detail = || format!("no valid frame at byte {}", self.cursor.position());
        frame.map(Some).ok_or_else(|| StorageError::corrupt(path, self.info.first_index, detail()))
    }

    fn verified(&self, frame: ScannedFrame) -> Result<StoredEntry, StorageError> {
        let meta = frame.header.meta;
        if !frame.payload_is_intact() {
            let detail = "wrong payload checksum";
            return Err(StorageError::corrupt(&self.segment.path, meta.index, detail));
        }
        Ok(StoredEntry { meta, base_offset: frame.header.base_offset, payload: frame.payload })
    }

    /// Builds the sparse index from the frames.
    fn points(mut self) -> Result<SparseIndex, StorageError> {
        let interval = LogOptions::default().index_interval_bytes;
        let mut points = SparseIndex::default();
        let mut max_timestamp_before_ms = i64::MIN;
        while let Some(frame) = self.next()? {
            let meta = &frame.header.meta;
            let point = SparsePoint {
                position: frame.position,
                index: meta.index,
                base_offset: frame.header.base_offset,
                max_timestamp_before_ms,
            };
            points.add_if_due(interval, frame.position, point);
            max_timestamp_before_ms = max_timestamp_before_ms.max(meta.max_timestamp_ms);
        }
        Ok(points)
    }
}
