//! Finds the aborted transactions that overlap a range of offsets.
//!
//! The index has one part per log segment, which lists the transactions that the segment's markers
//! abort. A part is derived from committed entries alone, so truncation never affects it, and a
//! reader extends it as far as its own view reaches. The part of a sealed segment is saved in a
//! file. A missing or corrupt file only costs a scan of the segment's frames.
//!
//! The compacted part of a partition needs no index, because it holds no aborted records.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use highwater_storage::{LogReader, SegmentInfo, StorageError};
use highwater_wire::internal::{AbortedIndexFile, AbortedRange};
use parking_lot::Mutex;

use super::marker_entry::{MarkerEntry, is_marker};
use crate::replica::files::checkpoint::ReplicaFiles;

/// Payload bytes per step of a scan.
const SCAN_BYTES: u64 = 1 << 20;
/// Maximum parts whose lists stay in memory. The least recently used one is unloaded first.
const LOADED_PARTS_MAX: usize = 8;

/// The records of a transaction that was aborted: its producer's transactional batches from
/// `first_offset` to the marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: u64,
    pub(crate) marker_offset: u64,
}

/// A half-open range of offsets that contains all aborted transactions and their markers. Reads
/// outside of it do not use the index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AbortedSpan {
    pub start: u64,
    pub end: u64,
}

impl AbortedSpan {
    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }

    /// Extends the span by a transaction whose marker is the newest.
    pub(crate) fn include(&mut self, first_offset: u64, marker_offset: u64) {
        self.start = if self.is_empty() { first_offset } else { self.start.min(first_offset) };
        self.end = marker_offset + 1;
    }

    #[inline]
    pub(crate) fn overlaps(&self, offsets: &Range<u64>) -> bool {
        offsets.start < self.end && self.start < offsets.end
    }
}

/// The index of one replica. No other lock of the broker is taken while one of its locks is held.
#[derive(Debug)]
pub struct AbortedIndex {
    files: ReplicaFiles,
    log: LogReader,
    parts: Mutex<Parts>,
}

#[derive(Debug, Default)]
struct Parts {
    /// By the first index of their segment. Each has its own lock, so that a scan of an old segment
    /// does not delay the readers of another.
    by_first_index: BTreeMap<u64, Arc<Mutex<Part>>>,
    /// The parts that hold a list, least recently used first.
    loaded: VecDeque<u64>,
    /// The first index of the log when obsolete parts were last removed.
    pruned_to: u64,
    /// The segments before this index have been saved, or need no file.
    saved_to: u64,
}

/// What the first entries of a segment contain.
#[derive(Debug, Default)]
struct Part {
    /// The index after the last reflected entry; 0 before the part is first loaded.
    end_index: u64,
    /// Every transaction that begins below this offset ends before `end_index`.
    stable_offset: u64,
    /// The lowest first offset of the list, which is kept when the list is unloaded.
    first_offset_min: Option<u64>,
    /// In the order of the markers. Empty while unloaded.
    aborted: Vec<AbortedRange>,
    /// The `end_index` of the part's file; 0 if it has none.
    saved_end_index: u64,
}

impl AbortedIndex {
    pub fn new(files: ReplicaFiles, log: LogReader) -> Self {
        Self { files, log, parts: Mutex::default() }
    }

    /// Returns the aborted transactions that overlap `offsets`, by first offset. The offsets must
    /// lie in the log, and below the stable offset as of the entry at `committed_index`. Fails with
    /// `Compacted` if they have left the log.
    pub(crate) fn overlapping(
        &self,
        offsets: Range<u64>,
        span: AbortedSpan,
        committed_index: u64,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let segments = self.log.segments();
        if segments.first().is_none_or(|first| offsets.start < first.base_offset) {
            return Err(StorageError::Compacted { first_index: self.log.first_index() });
        }
        let from = offsets.start.max(span.start);
        let later = &segments[segments.partition_point(|segment| segment.end_offset <= from)..];
        let may_have_markers =
            |it: &&SegmentInfo| it.base_offset < span.end && it.first_index <= committed_index;
        let mut found = Vec::new();
        for segment in later.iter().take_while(may_have_markers) {
            let end_index = segment.end_index.min(committed_index + 1);
            let stable_offset = self.with_part(segment, |part| {
                let may_overlap = part.first_offset_min.is_some_and(|first| first < offsets.end);
                if part.end_index < end_index || may_overlap {
                    self.load(part, segment.first_index..end_index)?;
                    part.collect_overlapping(&offsets, &mut found);
                }
                Ok(part.stable_offset)
            })?;
            if stable_offset >= offsets.end {
                break;
            }
        }
        found.sort_unstable_by_key(|aborted| aborted.first_offset);
        Ok(found)
    }

    /// Saves the part of the oldest sealed and committed segment that lacks a file, and removes
    /// those of segments that have left the log. Returns whether to call it again. Blocks on the
    /// disk, and must be called by one thread only.
    pub(crate) fn save_next(
        &self,
        span: AbortedSpan,
        committed_index: u64,
    ) -> Result<bool, StorageError> {
        if span.is_empty() {
            return Ok(false);
        }
        self.prune()?;
        let saved_to = self.parts.lock().saved_to;
        let segments = self.log.segments();
        // Segments after the span are saved too: the next abort extends the span over them, and
        // they would be cold by then.
        let mut sealed = segments.iter().take(segments.len().saturating_sub(1));
        let next = sealed.find(|it| it.end_index > saved_to && it.end_offset > span.start);
        let Some(segment) = next.filter(|it| it.end_index <= committed_index + 1) else {
            return Ok(false);
        };
        self.with_part(segment, |part| {
            if part.saved_end_index < segment.end_index {
                self.load(part, segment.first_index..segment.end_index)?;
            }
            // Loading may have found a complete file.
            if part.saved_end_index < segment.end_index {
                self.save(part, segment.first_index)?;
            }
            Ok(())
        })?;
        self.parts.lock().saved_to = segment.end_index;
        Ok(true)
    }

    fn prune(&self) -> Result<(), StorageError> {
        let first_index = self.log.first_index();
        if self.parts.lock().pruned_to < first_index {
            self.files.remove_aborted_before(first_index)?;
            let mut parts = self.parts.lock();
            parts.by_first_index = parts.by_first_index.split_off(&first_index);
            parts.pruned_to = first_index;
        }
        Ok(())
    }

    /// Calls `call` with a segment's part, and then enforces [`LOADED_PARTS_MAX`].
    fn with_part<T>(
        &self,
        segment: &SegmentInfo,
        call: impl FnOnce(&mut Part) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let key = segment.first_index;
        let shared = Arc::clone(self.parts.lock().by_first_index.entry(key).or_default());
        let mut part = shared.lock();
        let outcome = call(&mut part);
        if part.aborted.is_empty() {
            return outcome;
        }
        drop(part);
        let mut parts = self.parts.lock();
        parts.loaded.retain(|other| *other != key);
        parts.loaded.push_back(key);
        let is_full = parts.loaded.len() > LOADED_PARTS_MAX;
        let oldest = parts.loaded.pop_front_if(|_| is_full);
        let oldest = oldest.and_then(|oldest| parts.by_first_index.get(&oldest).cloned());
        drop(parts);
        if let Some(oldest) = oldest {
            oldest.lock().aborted = Vec::new();
        }
        outcome
    }

    /// Makes `part` list the aborted transactions of at least the entries at `indexes`, which must
    /// be committed and start a segment.
    fn load(&self, part: &mut Part, indexes: Range<u64>) -> Result<(), StorageError> {
        let is_unloaded = part.aborted.is_empty() && part.first_offset_min.is_some();
        if part.end_index == 0 || is_unloaded {
            // A file from another log has a different term at its last index.
            let matches_log = |file: &AbortedIndexFile| {
                file.first_index == indexes.start && self.log.term(file.index) == Some(file.term)
            };
            let saved = self.files.load_aborted(indexes.start)?;
            *part = match saved.filter(matches_log) {
                Some(saved) => Part::from(saved),
                None => Part { end_index: indexes.start, ..Part::default() },
            };
        }
        while part.end_index < indexes.end {
            let (from, to) = (part.end_index, indexes.end);
            for entry in self.log.entries_verified_if(from, to, SCAN_BYTES, is_marker)? {
                let marker = MarkerEntry::of(&entry);
                if let Some(marker) = marker.map_err(|error| error.in_log(self.files.dir()))? {
                    part.record(&marker, entry.base_offset);
                }
                part.end_index = entry.meta.index + 1;
            }
        }
        Ok(())
    }

    fn save(&self, part: &mut Part, first_index: u64) -> Result<(), StorageError> {
        let index = part.end_index - 1;
        // Without a term, the segment has left the log.
        if let Some(term) = self.log.term(index) {
            let (stable_offset, aborted) = (part.stable_offset, part.aborted.clone());
            let file = AbortedIndexFile { index, term, stable_offset, aborted, first_index };
            self.files.write_aborted_unsynced(&file)?;
            part.saved_end_index = part.end_index;
        }
        Ok(())
    }
}

impl Part {
    fn record(&mut self, entry: &MarkerEntry, marker_offset: u64) {
        let stable_offset = entry.stable_offset;
        self.stable_offset = stable_offset;
        if let Some(first_offset) = entry.aborted_from() {
            let producer_id = entry.marker.producer.id;
            let range = AbortedRange { producer_id, first_offset, marker_offset, stable_offset };
            self.aborted.push(range);
            self.first_offset_min = self.first_offset_min.into_iter().chain([first_offset]).min();
        }
    }

    fn collect_overlapping(&self, offsets: &Range<u64>, found: &mut Vec<AbortedTransaction>) {
        let first = self.aborted.partition_point(|range| range.marker_offset < offsets.start);
        for range in &self.aborted[first..] {
            let AbortedRange { producer_id, first_offset, marker_offset, stable_offset } = *range;
            if first_offset < offsets.end {
                found.push(AbortedTransaction { producer_id, first_offset, marker_offset });
            }
            if stable_offset >= offsets.end {
                return;
            }
        }
    }
}

impl From<AbortedIndexFile> for Part {
    fn from(file: AbortedIndexFile) -> Self {
        Self {
            end_index: file.index + 1,
            stable_offset: file.stable_offset,
            first_offset_min: file.aborted.iter().map(|range| range.first_offset).min(),
            aborted: file.aborted,
            saved_end_index: file.index + 1,
        }
    }
}
