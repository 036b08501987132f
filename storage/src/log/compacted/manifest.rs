//! The manifest, which lists a log's compacted segments and where the uncompacted log starts.
//!
//! A new manifest switches to a new set of segments in one atomic step.

use std::path::Path;

use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::types::LogStart;
use crate::small_file::{read_small_file, write_small_file};

pub(super) const FILE_NAME: &str = "manifest";
const MAGIC: [u8; 8] = *b"HWCOMPCT";
const VERSION: u32 = 1;
const WORDS_FIXED: usize = 6;
const WORDS_SEGMENT: usize = 8;

/// One immutable file of a compacted part. Ranges are half-open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactedSegment {
    /// The file's number in its directory.
    pub file: u64,
    /// The index of its first entry.
    pub first_index: u64,
    /// The index after its last entry.
    pub end_index: u64,
    /// Offset of its first entry.
    pub base_offset: u64,
    /// The offset after its last entry.
    pub end_offset: u64,
    /// The number of bytes of the file that are used, including the header.
    pub bytes: u64,
    /// CRC-32 of those bytes.
    pub checksum: u32,
    /// The latest create time of its records, in Unix milliseconds.
    pub max_timestamp_ms: i64,
}

impl CompactedSegment {
    /// Interpolates the offset at `byte`. Unlike a byte count, it keeps its meaning when compaction
    /// replaces files.
    pub fn position_at(&self, byte: u64) -> f64 {
        let offsets = (self.end_offset - self.base_offset) as f64;
        self.base_offset as f64 + offsets * (byte as f64 / self.bytes as f64)
    }
}

/// The list of a compacted part's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactedManifest {
    /// The files, in order. Indexes and offsets may have gaps within and between them.
    pub segments: Vec<CompactedSegment>,
    /// The end of the compacted part, which is the start of the uncompacted log.
    pub end: LogStart,
    /// The offset up to which superseded entries have been dropped. Set by the caller.
    pub cleaned_to: u64,
    /// The time at which compaction can drop more even without new appends, or `i64::MAX` for
    /// never. Set by the caller.
    pub next_horizon_ms: i64,
}

impl CompactedManifest {
    /// Total size of all files.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().fold(0, |sum, segment| sum.saturating_add(segment.bytes))
    }

    /// Returns whether the segments are ordered and consistent with `end`. Manifests from other
    /// nodes must be validated too.
    pub fn is_sound(&self) -> bool {
        let (mut index, mut offset) = (1, 0);
        for segment in &self.segments {
            let is_ordered = segment.first_index >= index
                && segment.end_index > segment.first_index
                && segment.base_offset >= offset
                && segment.end_offset > segment.base_offset
                && segment.bytes > crate::log::frame::SEGMENT_HEADER_BYTES as u64;
            if !is_ordered {
                return false;
            }
            (index, offset) = (segment.end_index, segment.end_offset);
        }
        self.end.first_index >= index
            && self.end.next_offset >= offset
            && self.cleaned_to <= self.end.next_offset
    }

    /// Writes the manifest atomically and durably.
    pub(super) fn store(&self, disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        let mut words = vec![
            self.end.first_index,
            self.end.prev_term,
            self.end.next_offset,
            self.cleaned_to,
            self.next_horizon_ms.cast_unsigned(),
            self.segments.len() as u64,
        ];
        debug_assert_eq!(words.len(), WORDS_FIXED);
        for segment in &self.segments {
            words.extend([
                segment.file,
                segment.first_index,
                segment.end_index,
                segment.base_offset,
                segment.end_offset,
                segment.bytes,
                u64::from(segment.checksum),
                segment.max_timestamp_ms.cast_unsigned(),
            ]);
        }
        let body: Vec<u8> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
        write_small_file(disk, &dir.join(FILE_NAME), MAGIC, VERSION, &body)
    }

    /// Reads the manifest in `dir`; `None` if there is none.
    pub(super) fn load(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, StorageError> {
        let path = dir.join(FILE_NAME);
        let Some((_, body)) = read_small_file(disk, &path, MAGIC, VERSION)? else {
            return Ok(None);
        };
        let words: Vec<u64> =
            body.as_chunks::<8>().0.iter().map(|w| u64::from_le_bytes(*w)).collect();
        let manifest = Self::from_words(&words).filter(Self::is_sound);
        manifest
            .map(Some)
            .ok_or_else(|| StorageError::corrupt(&path, 0, "cannot decode the manifest"))
    }

    fn from_words(words: &[u64]) -> Option<Self> {
        let (fixed, rest) = words.split_first_chunk::<WORDS_FIXED>()?;
        let (segments, left) = rest.as_chunks::<WORDS_SEGMENT>();
        if !left.is_empty() || segments.len() as u64 != fixed[5] {
            return None;
        }
        let segment = |words: &[u64; WORDS_SEGMENT]| {
            Some(CompactedSegment {
                file: words[0],
                first_index: words[1],
                end_index: words[2],
                base_offset: words[3],
                end_offset: words[4],
                bytes: words[5],
                checksum: u32::try_from(words[6]).ok()?,
                max_timestamp_ms: words[7].cast_signed(),
            })
        };
        Some(Self {
            segments: segments.iter().map(segment).collect::<Option<_>>()?,
            end: LogStart { first_index: fixed[0], prev_term: fixed[1], next_offset: fixed[2] },
            cleaned_to: fixed[3],
            next_horizon_ms: fixed[4].cast_signed(),
        })
    }
}
