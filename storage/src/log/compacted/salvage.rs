//! Reads what is intact of a compacted part, as `log/salvage.rs` does for the log.
//!
//! Indexes and offsets have gaps here anyway, so a hole is reported only where bytes are damaged.
//! Compaction may have removed some of its offsets before.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{CompactedManifest, CompactedSegment, DIR_NAME, checksum, file_name, parse_file_name};
use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, StorageError};
use crate::log::frame::{SEGMENT_HEADER_BYTES, padding};
use crate::log::salvage::{self, Frames, Hole, Piece, Visit};
use crate::log::types::LogStart;

/// The files of a closed compacted part that may be damaged.
#[derive(Debug)]
pub struct DamagedCompacted {
    disk: Arc<dyn Disk>,
    /// In the order of their offsets.
    files: Vec<File>,
    /// `None` if the manifest is missing, damaged or outdated.
    end: Option<LogStart>,
}

#[derive(Debug)]
struct File {
    path: PathBuf,
    listed: Option<CompactedSegment>,
}

/// The position of a walk, and whether it has passed damaged bytes since the last entry.
struct Walk<'a> {
    at: LogStart,
    has_passed_damage: bool,
    visit: Visit<'a>,
}

impl DamagedCompacted {
    /// Finds the files of the log in `log_dir`, whose segments begin at `log_start`.
    pub fn open(
        disk: Arc<dyn Disk>,
        log_dir: &Path,
        log_start: Option<LogStart>,
    ) -> Result<Self, StorageError> {
        let dir = log_dir.join(DIR_NAME);
        let names = disk.list(&dir).io_context("list", &dir)?;
        let numbers: Vec<u64> = names.iter().filter_map(|name| parse_file_name(name)).collect();
        let manifest = match CompactedManifest::load(&*disk, &dir) {
            Err(error) if error.is_corrupt() => None,
            loaded => loaded?,
        };
        // If it leaves something out, files that it does not list may have that.
        let is_outdated = |CompactedManifest { segments, end, .. }: &CompactedManifest| {
            let is_listed = |number: &u64| segments.iter().any(|it| it.file == *number);
            let lacks_entries = segments.iter().any(|it| !numbers.contains(&it.file))
                || log_start.is_some_and(|start| start.first_index > end.first_index);
            lacks_entries && !numbers.iter().all(is_listed)
        };
        if let Some(manifest) = manifest.filter(|manifest| !is_outdated(manifest)) {
            let file = |it: &CompactedSegment| File {
                path: dir.join(file_name(it.file)),
                listed: Some(*it),
            };
            let files = manifest.segments.iter().map(file).collect();
            return Ok(Self { disk, files, end: Some(manifest.end) });
        }
        // Files of an interrupted replacement may overlap the others. Either version of an entry is
        // a correct result of compaction.
        let mut files = Vec::new();
        for number in numbers {
            let path = dir.join(file_name(number));
            let first = match frames(&*disk, &path, None)? {
                Some(mut frames) => frames.next().io_context("read", &path)?,
                None => None,
            };
            files.extend(first.map(|frame| (frame.header.base_offset, number, path)));
        }
        files.sort_unstable();
        let files = files.into_iter().map(|(.., path)| File { path, listed: None }).collect();
        Ok(Self { disk, files, end: None })
    }

    /// Returns where the manifest says that the log starts, if it can be used.
    pub fn end(&self) -> Option<LogStart> {
        self.end
    }

    /// Whether there is neither a manifest nor a file with entries.
    pub fn is_absent(&self) -> bool {
        self.end.is_none() && self.files.is_empty()
    }

    /// Forgets the files that are known to end at or before `offset`.
    pub fn skip_to(&mut self, offset: u64) {
        self.files.retain(|file| file.listed.is_none_or(|it| it.end_offset > offset));
    }

    /// Visits the entries and holes before `end`, in order.
    pub fn walk(&self, end: LogStart, visit: Visit<'_>) -> Result<(), StorageError> {
        let at = LogStart { first_index: 1, prev_term: 0, next_offset: 0 };
        let mut walk = Walk { at, has_passed_damage: false, visit };
        for file in &self.files {
            if self.walk_file(file, end, &mut walk)?.is_break() {
                return Ok(());
            }
        }
        walk.skip_to(end.first_index, end.next_offset).map(drop)
    }

    fn walk_file(
        &self,
        File { path, listed }: &File,
        end: LogStart,
        walk: &mut Walk<'_>,
    ) -> Result<ControlFlow<()>, StorageError> {
        let (end_index, end_offset) = match listed {
            Some(it) => (it.end_index.min(end.first_index), it.end_offset.min(end.next_offset)),
            None => (end.first_index, end.next_offset),
        };
        if let Some(it) = listed {
            walk.at.first_index = walk.at.first_index.max(it.first_index);
            walk.at.next_offset = walk.at.next_offset.max(it.base_offset);
        }
        let mut position = SEGMENT_HEADER_BYTES as u64;
        let mut bytes = listed.map_or(u64::MAX, |it| it.bytes);
        if let Some(mut frames) = frames(&*self.disk, path, listed.as_ref())? {
            bytes = listed.map_or(frames.file_bytes(), |it| it.bytes);
            while let Some(frame) = frames.next().io_context("read", path)? {
                let (index, offset) = (frame.header.meta.index, frame.header.base_offset);
                let follows_damage = frame.position != position;
                position = frame.end_position();
                if index < walk.at.first_index || offset < walk.at.next_offset {
                    continue;
                }
                walk.has_passed_damage |= follows_damage;
                if index >= end_index || frame.header.end_offset() > end_offset {
                    continue;
                }
                if walk.skip_to(index, offset)?.is_break()
                    || walk.visit(salvage::verified(frame))?.is_break()
                {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
        walk.has_passed_damage |= position != bytes;
        match listed {
            Some(_) => walk.skip_to(end_index, end_offset),
            // The next file's first entry limits the hole.
            None => Ok(ControlFlow::Continue(())),
        }
    }
}

impl Walk<'_> {
    fn visit(&mut self, piece: Piece) -> Result<ControlFlow<()>, StorageError> {
        self.at = piece.end();
        (self.visit)(piece)
    }

    /// Reports the damage that was passed as a hole up to the given position.
    fn skip_to(&mut self, index: u64, offset: u64) -> Result<ControlFlow<()>, StorageError> {
        let is_damaged = std::mem::take(&mut self.has_passed_damage);
        let to = LogStart { first_index: index, next_offset: offset, ..self.at };
        match Hole::between(self.at, to).filter(|hole| is_damaged && !hole.offsets.is_empty()) {
            Some(hole) => self.visit(Piece::Hole(hole)),
            None => Ok(ControlFlow::Continue(())),
        }
    }
}

/// Returns the frames of a file, unless it is missing, shows no segment identity, or is not the one
/// that was `listed`.
fn frames(
    disk: &dyn Disk,
    path: &Path,
    listed: Option<&CompactedSegment>,
) -> Result<Option<Frames>, StorageError> {
    if !disk.try_exists(path).io_context("look up", path)? {
        return Ok(None);
    }
    let file = salvage::open(disk, path)?;
    let identity = match (salvage::read_header(&*file, path)?, listed) {
        (Some(header), Some(listed)) if is_other_file(&file, path, header.identity(), listed)? => {
            None
        }
        (Some(header), _) => Some(header.identity()),
        (None, _) => salvage::first_frame_identity(&*file).io_context("read", path)?,
    };
    Ok(identity.map(|identity| Frames::new(file, identity)))
}

/// Whether a file lacks the `listed` checksum without any damage to explain that.
fn is_other_file(
    file: &Arc<dyn DiskFile>,
    path: &Path,
    identity: u64,
    listed: &CompactedSegment,
) -> Result<bool, StorageError> {
    if file.len() >= listed.bytes && checksum(&**file, path, listed.bytes)? == listed.checksum {
        return Ok(false);
    }
    let mut frames = Frames::new(Arc::clone(file), identity);
    let (mut position, mut end_offset) = (SEGMENT_HEADER_BYTES as u64, 0);
    while let Some(frame) = frames.next().io_context("read", path)? {
        let is_intact = frame.position == position && frame.payload_is_intact();
        (position, end_offset) = (frame.end_position(), frame.header.end_offset());
        if !is_intact || position > file.len() {
            return Ok(false);
        }
        // No frame's checksum covers its padding.
        let bytes = padding(frame.payload.len()).len();
        let padding = file.read(position - bytes as u64, bytes).io_context("read", path)?;
        if padding.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
    }
    let is_cut = position < listed.bytes && end_offset < listed.end_offset;
    Ok(position == file.len() && !is_cut)
}
