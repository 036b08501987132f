//! The active segment, which receives appends. It starts in a new or a recycled file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::frame::{SEGMENT_HEADER_BYTES, SegmentHeader};
use super::options::LogOptions;
use super::scan::SparseIndex;
use super::segment::{self, CreateFailure, Segment};
use super::spare::Spare;
use crate::disk::{Disk, DiskFile};

/// Tuning of `fill_ahead`: the largest frame that benefits, the bytes zeroed at a time, and the
/// segment size at which it starts. Tests use smaller values to match their segments.
const FILL_FOR_BYTES_MAX: u64 = 16 << 10;
const FILL_BYTES: u64 = if cfg!(test) { 700 } else { 256 << 10 };
const FILL_FROM_BYTES: u64 = if cfg!(test) { 300 } else { 16 << 10 };

/// The segment that receives appends.
#[derive(Debug)]
pub(super) struct ActiveSegment {
    pub(super) segment: Arc<Segment>,
    pub(super) file: Arc<dyn DiskFile>,
    /// The file position of the next frame.
    pub(super) position: u64,
    /// The file's blocks have been written up to here, if only with zeroes; see `fill_ahead`.
    pub(super) filled_to: u64,
    /// The size at which the segment rolls.
    pub(super) bytes_max: u64,
    pub(super) since_ms: Option<i64>,
}

impl ActiveSegment {
    pub(super) fn create(
        disk: &dyn Disk,
        dir: &Path,
        header: SegmentHeader,
        options: &LogOptions,
    ) -> Result<Self, CreateFailure> {
        let path = dir.join(segment::file_name(header.sequence, header.start.first_index));
        let file = segment::create_file(disk, &path, &header, options)?;
        Ok(Self::begin(path, file, 0, header, options))
    }

    pub(super) fn reuse(
        disk: &dyn Disk,
        dir: &Path,
        spare: Spare,
        header: SegmentHeader,
        options: &LogOptions,
    ) -> Result<Self, CreateFailure> {
        let path = dir.join(segment::file_name(header.sequence, header.start.first_index));
        let file = segment::reuse_file(disk, spare.path(), &path, &header, options)?;
        let filled_to = file.len();
        Ok(Self::begin(path, file, filled_to, header, options))
    }

    fn begin(
        path: PathBuf,
        file: Arc<dyn DiskFile>,
        filled_to: u64,
        header: SegmentHeader,
        options: &LogOptions,
    ) -> Self {
        let opened = Some((Arc::clone(&file), SparseIndex::default()));
        Self {
            segment: Arc::new(Segment::new(path, header, opened)),
            file,
            position: SEGMENT_HEADER_BYTES as u64,
            filled_to,
            bytes_max: options.segment_bytes,
            since_ms: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.position == SEGMENT_HEADER_BYTES as u64
    }

    /// Writes zeroes ahead of a frame that will end at `end`.
    ///
    /// Syncing a write to preallocated space also updates the file system's extent metadata, which
    /// costs two or three more sequential writes. Zeroing ahead pays that cost once for many small
    /// frames. Large frames and nearly empty logs do not benefit.
    pub(super) fn fill_ahead(&mut self, end: u64) {
        if end <= self.filled_to
            || end - self.position > FILL_FOR_BYTES_MAX
            || self.position < FILL_FROM_BYTES
        {
            return;
        }
        let to = (end + FILL_BYTES).min(self.file.len());
        self.file.fill(end, to - end);
        self.filled_to = to;
    }
}
