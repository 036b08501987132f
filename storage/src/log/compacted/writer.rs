//! Writes the files of a replacement for a compacted part.
//!
//! Readers do not see them until they are installed. They are removed if the replacement is
//! abandoned.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{CompactedManifest, CompactedSegment, Shared};
use crate::disk::DiskFile;
use crate::error::{IoContext, StorageError};
use crate::log::frame::{
    FrameHeader, PayloadChecksum, SEGMENT_HEADER_BYTES, SegmentHeader, mix, padding,
};
use crate::log::types::{LogStart, StoredEntry};

/// Size of the write buffer.
const BUFFER_BYTES: usize = 256 << 10;

/// Files that no manifest lists yet; removed on drop.
#[derive(Debug)]
pub(super) struct UnlistedFiles {
    shared: Arc<Shared>,
    paths: Vec<PathBuf>,
}

impl UnlistedFiles {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, paths: Vec::new() }
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Takes over the file with this number.
    pub(super) fn take_from(&mut self, other: &mut Self, number: u64) {
        let name = super::file_name(number);
        self.paths.extend(other.paths.extract_if(.., |path| path.ends_with(&name)));
    }

    /// Creates the next file.
    pub(super) fn create(&mut self) -> Result<NewFile, StorageError> {
        let (number, path) = self.shared.new_file()?;
        let file = self.shared.disk.create(&path, 0).io_context("create", &path)?;
        self.paths.push(path.clone());
        Ok(NewFile { number, path, file, bytes: 0, hasher: crc32fast::Hasher::new() })
    }
}

impl Drop for UnlistedFiles {
    fn drop(&mut self) {
        if self.shared.is_closed.load(Ordering::Acquire) {
            // The next `open` removes these files, and may already have reused their names.
            return;
        }
        for path in &self.paths {
            // Best effort: the next `open` removes leftovers.
            let _ = self.shared.disk.remove_file(path);
        }
    }
}

/// An append-only file without preallocation, and its running checksum.
#[derive(Debug)]
pub(super) struct NewFile {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    file: Arc<dyn DiskFile>,
    pub(super) bytes: u64,
    hasher: crc32fast::Hasher,
}

impl NewFile {
    pub(super) fn append(&mut self, data: &[u8]) -> Result<(), StorageError> {
        let end = self.bytes + data.len() as u64;
        self.file.allocate(end).io_context("allocate space in", &self.path)?;
        self.file.write_at(self.bytes, &[data]).io_context("write", &self.path)?;
        self.hasher.update(data);
        self.bytes = end;
        Ok(())
    }

    /// Syncs the file and returns its checksum.
    pub(super) fn finish(self) -> Result<u32, StorageError> {
        self.file.sync().io_context("sync", &self.path)?;
        Ok(self.hasher.finalize())
    }
}

/// Writes a new compacted part entry by entry, holding only a buffer and one entry in memory.
/// Dropping it before `finish` removes its files.
#[derive(Debug)]
pub struct CompactedWriter {
    files: UnlistedFiles,
    segment_bytes: u64,
    /// The version of the state that is being replaced.
    version: u64,
    sealed: Vec<CompactedSegment>,
    current: Option<NewSegment>,
}

#[derive(Debug)]
struct NewSegment {
    file: NewFile,
    identity: u64,
    buffer: Vec<u8>,
    /// `bytes` and `checksum` are set when the segment is sealed.
    info: CompactedSegment,
}

impl NewSegment {
    fn bytes(&self) -> u64 {
        self.file.bytes + self.buffer.len() as u64
    }

    fn flush(&mut self) -> Result<(), StorageError> {
        if !self.buffer.is_empty() {
            self.file.append(&self.buffer)?;
            self.buffer.clear();
        }
        Ok(())
    }
}

impl CompactedWriter {
    pub(super) fn new(shared: Arc<Shared>, segment_bytes: u64) -> Self {
        let version = shared.state().version;
        let files = UnlistedFiles::new(shared);
        Self { files, segment_bytes, version, sealed: Vec::new(), current: None }
    }

    /// Appends an entry, which must occupy at least one offset and come after the previous entry.
    pub fn append(&mut self, entry: &StoredEntry) -> Result<(), StorageError> {
        let payload = &entry.payload;
        let payload_len = u32::try_from(payload.len()).map_err(|_| {
            StorageError::PayloadTooLarge { bytes: payload.len() as u64, bytes_max: u32::MAX }
        })?;
        let mut segment = match self.current.take() {
            Some(full) if full.bytes() + payload.len() as u64 > self.segment_bytes => {
                self.seal(full)?;
                self.begin(entry)?
            }
            Some(segment) => segment,
            None => self.begin(entry)?,
        };
        let expected = segment.info.end_index;
        if entry.meta.index < expected || entry.base_offset < segment.info.end_offset {
            let got = entry.meta.index;
            return Err(StorageError::OutOfSequence { expected, got });
        }
        let header = FrameHeader {
            identity: segment.identity,
            meta: entry.meta,
            base_offset: entry.base_offset,
            payload_len,
            payload_sum: PayloadChecksum::of(&[payload]),
            durable_index: entry.meta.index,
        };
        segment.buffer.extend_from_slice(&header.encode());
        segment.buffer.extend_from_slice(payload);
        segment.buffer.extend_from_slice(padding(payload.len()));
        let info = &mut segment.info;
        info.end_index = entry.meta.index.saturating_add(1);
        info.end_offset = entry.end_offset();
        info.max_timestamp_ms = info.max_timestamp_ms.max(entry.meta.max_timestamp_ms);
        if segment.buffer.len() >= BUFFER_BYTES {
            segment.flush()?;
        }
        self.current = Some(segment);
        Ok(())
    }

    /// Continues with a segment of the part that is being replaced, without copying it.
    pub fn keep(&mut self, segment: CompactedSegment) -> Result<(), StorageError> {
        if let Some(current) = self.current.take() {
            self.seal(current)?;
        }
        let (expected, got) =
            (self.sealed.last().map_or(0, |last| last.end_index), segment.first_index);
        if got < expected {
            return Err(StorageError::OutOfSequence { expected, got });
        }
        self.sealed.push(segment);
        Ok(())
    }

    fn begin(&mut self, first: &StoredEntry) -> Result<NewSegment, StorageError> {
        let file = self.files.create()?;
        let (first_index, base_offset) = (first.meta.index, first.base_offset);
        // Frames carry their segment's identity. Path and first offset together are unique on a
        // node.
        let path = file.path.as_os_str().as_encoded_bytes();
        let log_identity = path.iter().fold(base_offset, |hash, byte| mix(hash ^ u64::from(*byte)));
        let header = SegmentHeader {
            log_identity,
            sequence: file.number,
            start: LogStart {
                first_index: first_index.max(1),
                prev_term: first.meta.term,
                next_offset: base_offset,
            },
            durable_index: 0,
            resets: false,
            recycled: false,
        };
        let info = CompactedSegment {
            file: file.number,
            first_index,
            end_index: first_index,
            base_offset,
            end_offset: base_offset,
            bytes: SEGMENT_HEADER_BYTES as u64,
            checksum: 0,
            max_timestamp_ms: i64::MIN,
        };
        let buffer = header.encode().to_vec();
        Ok(NewSegment { file, identity: header.identity(), buffer, info })
    }

    fn seal(&mut self, mut segment: NewSegment) -> Result<(), StorageError> {
        segment.flush()?;
        let bytes = segment.file.bytes;
        let checksum = segment.file.finish()?;
        self.sealed.push(CompactedSegment { bytes, checksum, ..segment.info });
        Ok(())
    }

    /// Stages the entries so far as a replacement of everything before `offset`, so that its space
    /// is freed before the rest is written. The result must be installed before the writer stages
    /// another.
    ///
    /// `offset` is the end of a segment, and `end` is where the log continues. Returns `None` if
    /// they do not match the compacted part, which was then replaced concurrently.
    pub fn stage_prefix(
        &mut self,
        offset: u64,
        end: LogStart,
        next_horizon_ms: i64,
    ) -> Result<Option<StagedCompaction>, StorageError> {
        if let Some(segment) = self.current.take() {
            self.seal(segment)?;
        }
        let shared = Arc::clone(self.files.shared());
        shared.sync_dirs()?;
        let state = shared.state();
        let rest = state.infos().iter().filter(|info| info.end_offset > offset);
        let old = state.manifest.as_ref();
        let manifest = CompactedManifest {
            segments: self.sealed.iter().chain(rest).copied().collect(),
            end,
            // The rest may still hold superseded entries.
            cleaned_to: old.map_or(0, |old| old.cleaned_to),
            next_horizon_ms: old.map_or(i64::MAX, |old| old.next_horizon_ms).min(next_horizon_ms),
        };
        if state.version != self.version || !manifest.is_sound() {
            return Ok(None);
        }
        self.version += 1;
        let files = std::mem::replace(&mut self.files, UnlistedFiles::new(shared));
        Ok(Some(StagedCompaction { files, version: state.version, manifest }))
    }

    /// Makes the files durable and returns them as a staged replacement. Installing it drops every
    /// entry before `end` that was not appended.
    pub fn finish(
        mut self,
        end: LogStart,
        cleaned_to: u64,
        next_horizon_ms: i64,
    ) -> Result<StagedCompaction, StorageError> {
        if let Some(segment) = self.current.take() {
            self.seal(segment)?;
        }
        self.files.shared().sync_dirs()?;
        let manifest =
            CompactedManifest { segments: self.sealed, end, cleaned_to, next_horizon_ms };
        Ok(StagedCompaction { files: self.files, version: self.version, manifest })
    }
}

/// A durable replacement that is not installed yet. Dropping it removes its files.
#[derive(Debug)]
pub struct StagedCompaction {
    files: UnlistedFiles,
    version: u64,
    manifest: CompactedManifest,
}

impl StagedCompaction {
    pub(super) fn received(files: UnlistedFiles, manifest: CompactedManifest) -> Self {
        let version = files.shared().state().version;
        Self { files, version, manifest }
    }

    /// Returns the manifest that will be installed.
    pub fn manifest(&self) -> &CompactedManifest {
        &self.manifest
    }

    /// Returns false if another replacement was installed since this one started, in which case
    /// this one may lack entries.
    pub fn is_current(&self) -> bool {
        self.files.shared().state().version == self.version
    }

    pub(super) fn belongs_to(&self, shared: &Arc<Shared>) -> bool {
        Arc::ptr_eq(self.files.shared(), shared)
    }

    /// Keeps the files on drop, because the manifest now owns them.
    pub(super) fn keep_files(&mut self) {
        self.files.paths.clear();
    }
}
