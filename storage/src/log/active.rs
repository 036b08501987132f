//! The active segment, which receives appends. It starts in a new or a recycled file.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::frame::{FRAME_HEADER_BYTES, FrameHeader, SEGMENT_HEADER_BYTES, SegmentHeader, padding};
use super::options::LogOptions;
use super::scan::SparseIndex;
use super::segment::{self, CreateFailure, Segment};
use super::spare::Spare;
use crate::disk::{Disk, DiskFile};

/// The smallest unit that a disk writes atomically.
const SECTOR_BYTES: u64 = 512;
/// How much of a recycled file is checked and overwritten at once.
const ERASE_BYTES: usize = 1 << 20;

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
    /// The segment was reopened in a recycled file, where recovery cannot tell the remains of a
    /// torn frame header from stale data.
    pub(super) may_have_torn_headers: bool,
    /// The segment was reopened on a full disk. If the file is a copy, a write within its length
    /// may then fail, so none may be buffered.
    pub(super) may_lack_space: bool,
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
            may_have_torn_headers: false,
            may_lack_space: false,
        }
    }

    /// Whether writing `header` at `position` could revive a frame that an earlier power loss tore.
    ///
    /// Headers at the same position begin with the same bytes. If only the second sector of the old
    /// header reached the disk, and only the first of the new one does, the two form the old header.
    #[inline]
    pub(super) fn could_revive_torn_frame(&self, header: &FrameHeader) -> io::Result<bool> {
        if !self.may_have_torn_headers {
            return Ok(false);
        }
        let boundary = self.position.next_multiple_of(SECTOR_BYTES);
        let end = self.position + FRAME_HEADER_BYTES as u64;
        if boundary == self.position || boundary >= end || end > self.file.len() {
            return Ok(false);
        }
        let rest_len = usize::try_from(end - boundary).map_err(io::Error::other)?;
        let mut mixed = header.encode();
        mixed[FRAME_HEADER_BYTES - rest_len..]
            .copy_from_slice(&self.file.read(boundary, rest_len)?);
        Ok(FrameHeader::decode(&mixed, header.identity).is_some_and(|old| old != *header))
    }

    /// Ensures that the part of the file between `position` and `end` has space allocated.
    #[inline]
    pub(super) fn reallocate_to(&mut self, end: u64) -> io::Result<()> {
        if self.may_lack_space {
            self.file.reallocate(self.position..end)?;
            self.may_lack_space = end < self.file.len();
        }
        Ok(())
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
        match may_buffer && !self.may_lack_space {
            true => self.file.write_behind(self.position, &parts),
            false => self.file.write_at(self.position, &parts),
        }
    }

    /// Zeroes what a recycled file still has of an earlier segment. No append may follow, because the
    /// journal could replay the zeros over it. Best effort: the log is intact either way, and the
    /// file expires in its turn.
    pub(super) fn erase_stale_tail(&self) {
        if !self.segment.header.recycled || self.may_lack_space {
            return;
        }
        let _ = (self.position..self.file.len()).step_by(ERASE_BYTES).try_for_each(|from| {
            let rest = usize::try_from(self.file.len() - from).unwrap_or(usize::MAX);
            let zeros = vec![0; rest.min(ERASE_BYTES)];
            if self.file.read(from, zeros.len())? == zeros {
                return Ok(());
            }
            self.file.write_at(from, &[&zeros])
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.position == SEGMENT_HEADER_BYTES as u64
    }
}
