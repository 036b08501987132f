//! The active segment, which receives appends. It starts in a new or a recycled file.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::frame::{FrameHeader, SEGMENT_HEADER_BYTES, SegmentHeader, padding};
use super::options::LogOptions;
use super::scan::SparseIndex;
use super::segment::{self, CreateFailure, Segment};
use super::spare::Spare;
use crate::disk::{Disk, DiskFile};

/// The segment that receives appends.
#[derive(Debug)]
pub(super) struct ActiveSegment {
    pub(super) segment: Arc<Segment>,
    pub(super) file: Arc<dyn DiskFile>,
    /// The file position of the next frame.
    pub(super) position: u64,
    /// Frames before this position add no point to the sparse index.
    pub(super) next_point_at: u64,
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
        Ok(Self::begin(path, file, header, options))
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
        Ok(Self::begin(path, file, header, options))
    }

    fn begin(
        path: PathBuf,
        file: Arc<dyn DiskFile>,
        header: SegmentHeader,
        options: &LogOptions,
    ) -> Self {
        let opened = Some((Arc::clone(&file), SparseIndex::default()));
        Self {
            segment: Arc::new(Segment::new(path, header, opened)),
            file,
            position: SEGMENT_HEADER_BYTES as u64,
            next_point_at: 0,
            bytes_max: options.segment_bytes,
            since_ms: None,
        }
    }

    /// Writes a frame at `position`, and leaves it to the caller to advance that.
    pub(super) fn write_frame(
        &self,
        header: &FrameHeader,
        payload: &[&[u8]],
        may_buffer: bool,
    ) -> io::Result<()> {
        let head = header.encode();
        let parts = [&[&head[..]], payload, &[padding(header.payload_len as usize)]].concat();
        match may_buffer {
            true => self.file.write_behind(self.position, &parts),
            false => self.file.write_at(self.position, &parts),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.position == SEGMENT_HEADER_BYTES as u64
    }
}
