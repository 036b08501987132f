//! Receives another replica's compacted segments chunk by chunk, and verifies their checksums.
//!
//! The caller does the networking: it fetches the chunks that the receiver requests.

use std::sync::Arc;

use super::writer::{NewFile, StagedCompaction, UnlistedFiles};
use super::{CompactedManifest, CompactedSegment, Shared, open_segment};
use crate::error::StorageError;

/// Receives the files of a manifest in order. Dropping it before `finish` removes them.
#[derive(Debug)]
pub struct CompactedReceiver {
    files: UnlistedFiles,
    remote: CompactedManifest,
    current: Option<NewFile>,
    /// The complete segments, with local file numbers.
    local: CompactedManifest,
    /// Files that an interrupted transfer has received, and that this one has not reached yet.
    kept: Vec<CompactedSegment>,
}

/// The next byte range to fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileRange {
    /// The file's number on the sending replica.
    pub file: u64,
    /// The first byte.
    pub from: u64,
    /// How many bytes are left in that file.
    pub bytes: u64,
}

impl CompactedReceiver {
    pub(super) fn new(shared: Arc<Shared>, remote: CompactedManifest) -> Self {
        let local = CompactedManifest { segments: Vec::new(), ..remote };
        Self { files: UnlistedFiles::new(shared), remote, current: None, local, kept: Vec::new() }
    }

    /// Takes the complete files of an interrupted transfer that are in this manifest too, and removes
    /// its other files.
    #[must_use]
    pub fn resume(mut self, mut interrupted: Self) -> Self {
        if !Arc::ptr_eq(self.files.shared(), interrupted.files.shared()) {
            return self;
        }
        for segment in interrupted.local.segments.into_iter().chain(interrupted.kept) {
            if self.remote.segments.iter().any(|remote| is_copy(&segment, remote)) {
                self.files.take_from(&mut interrupted.files, segment.file);
                self.kept.push(segment);
            }
        }
        self.skip_kept();
        self
    }

    fn skip_kept(&mut self) {
        while let Some(remote) = self.remote.segments.get(self.local.segments.len())
            && let Some(at) = self.kept.iter().position(|kept| is_copy(kept, remote))
        {
            self.local.segments.push(self.kept.swap_remove(at));
        }
    }

    /// Returns the sender's manifest.
    pub fn manifest(&self) -> &CompactedManifest {
        &self.remote
    }

    /// Returns the range to fetch next, or `None` when the transfer is complete.
    pub fn wanted(&self) -> Option<FileRange> {
        let info = self.remote.segments.get(self.local.segments.len())?;
        let from = self.current.as_ref().map_or(0, |file| file.bytes);
        Some(FileRange { file: info.file, from, bytes: info.bytes - from })
    }

    /// Returns the [position](CompactedSegment::position_at) of the wanted range.
    pub fn position(&self) -> f64 {
        let segment = self.remote.segments.get(self.local.segments.len()).zip(self.wanted());
        segment
            .map_or(self.remote.end.next_offset as f64, |(it, wanted)| it.position_at(wanted.from))
    }

    /// Returns how many bytes of the wanted range lie before `position`.
    #[expect(clippy::cast_possible_truncation, reason = "a share of a `u64`")]
    pub fn bytes_before(&self, position: f64) -> u64 {
        let Some(wanted) = self.wanted() else { return 0 };
        let (start, end) =
            (self.position(), self.remote.segments[self.local.segments.len()].end_offset);
        (wanted.bytes as f64 * ((position - start) / (end as f64 - start)).clamp(0.0, 1.0)) as u64
    }

    /// Writes `data`, which must be the range from `wanted` or a prefix of it. After an error the
    /// transfer cannot continue.
    pub fn take(&mut self, data: &[u8]) -> Result<(), StorageError> {
        let Some(wanted) = self.wanted() else { return Ok(()) };
        let info = self.remote.segments[self.local.segments.len()];
        let mut file = match self.current.take() {
            Some(file) => file,
            None => self.files.create()?,
        };
        if data.is_empty() || data.len() as u64 > wanted.bytes {
            let detail = format!("received {} bytes, expected 1 to {}", data.len(), wanted.bytes);
            return Err(StorageError::corrupt(&file.path, info.first_index, detail));
        }
        file.append(data)?;
        if file.bytes < info.bytes {
            self.current = Some(file);
            return Ok(());
        }
        let (number, path) = (file.number, file.path.clone());
        if file.finish()? != info.checksum {
            let detail = "the received file's checksum does not match the manifest";
            return Err(StorageError::corrupt(&path, info.first_index, detail));
        }
        let local_segment = CompactedSegment { file: number, ..info };
        let shared = self.files.shared();
        open_segment(&*shared.disk, &shared.dir, &local_segment)?;
        self.local.segments.push(local_segment);
        self.skip_kept();
        Ok(())
    }

    /// Makes the received files durable and returns them as a staged replacement.
    ///
    /// # Panics
    /// If the transfer is incomplete.
    pub fn finish(self) -> Result<StagedCompaction, StorageError> {
        assert!(self.wanted().is_none(), "the transfer is incomplete");
        self.files.shared().sync_dirs()?;
        Ok(StagedCompaction::received(self.files, self.local))
    }
}

/// Whether a local file has the contents of the sender's.
fn is_copy(local: &CompactedSegment, remote: &CompactedSegment) -> bool {
    CompactedSegment { file: remote.file, ..*local } == *remote
}
