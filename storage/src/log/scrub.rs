//! Scrubbing: finds corruption in sealed segments before a read or a restart does.
//!
//! The caller sets the pace and acts on the findings. Reads go through the page cache, so
//! corruption under a cached page shows only after eviction.

use std::path::PathBuf;

use super::frame::{DecodedSegmentHeader, SEGMENT_HEADER_BYTES, SegmentHeader};
use super::reader::LogReader;
use super::state::ListedSegment;
use crate::error::{IoContext, StorageError};

/// Corruption in a sealed, durable segment. Quarantine and repair it; never truncate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The damaged file.
    pub path: PathBuf,
    /// The first damaged entry. The rest of the segment was not checked.
    pub index: u64,
    /// A description of the damage.
    pub detail: String,
}

/// The result of one scrub step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubStep {
    /// The index at which the next step starts, or `None` once all sealed segments are checked.
    pub next_index: Option<u64>,
    /// Bytes that were read, headers included.
    pub bytes: u64,
    /// The corruption found.
    pub findings: Vec<Finding>,
}

impl LogReader {
    /// Checks about `bytes_max` bytes of sealed segments, starting at entry `from`: at least one
    /// frame, and at most one frame over the limit. Start with 0 and continue with `next_index`.
    /// Corruption is reported as a finding; an error means that a read failed.
    pub fn scrub(&self, from: u64, bytes_max: u64) -> Result<ScrubStep, StorageError> {
        let mut step = ScrubStep::default();
        let mut next = from;
        while let Some(entry) = self.sealed_segment(next) {
            next = next.max(entry.info.first_index);
            if step.bytes >= bytes_max && step.bytes > 0 {
                step.next_index = Some(next);
                return Ok(step);
            }
            next = match self.scrub_segment(&entry, next, bytes_max, &mut step) {
                Ok(next) => next,
                // Retention removed the segment concurrently.
                Err(StorageError::Compacted { .. }) => entry.info.end_index,
                Err(StorageError::Corrupt { path, index, detail }) => {
                    step.findings.push(Finding { path, index, detail });
                    entry.info.end_index
                }
                Err(error) => return Err(error),
            };
        }
        Ok(step)
    }

    /// Returns the sealed segment that holds entry `index`, or the first one if that entry was
    /// dropped.
    fn sealed_segment(&self, index: u64) -> Option<ListedSegment> {
        let state = self.shared().state.read();
        let sealed = state.segments.len().checked_sub(1)?;
        let at = state.segment_of_index(index);
        state.segments.get(at).filter(|_| at < sealed).cloned()
    }

    /// Checks one segment from entry `from` on; returns the first entry that was not checked.
    fn scrub_segment(
        &self,
        entry: &ListedSegment,
        from: u64,
        bytes_max: u64,
        step: &mut ScrubStep,
    ) -> Result<u64, StorageError> {
        if from == entry.info.first_index {
            self.scrub_header(entry)?;
            step.bytes += SEGMENT_HEADER_BYTES as u64;
        }
        let mut frames = self.frames(entry, |points| points.before_index(from))?;
        let mut next = from;
        while next < entry.info.end_index {
            let frame = frames.next()?.ok_or_else(|| frames.missing_frame_error(next))?;
            let index = frame.header.meta.index;
            if index < next {
                continue;
            }
            if index > next {
                return Err(frames.missing_frame_error(next));
            }
            step.bytes += frame.header.frame_bytes();
            frames.verified(frame)?;
            next += 1;
            if step.bytes >= bytes_max {
                break;
            }
        }
        Ok(next)
    }

    fn scrub_header(&self, entry: &ListedSegment) -> Result<(), StorageError> {
        let segment = &entry.segment;
        let file = self.segment_file(entry)?;
        let bytes = file.read(0, SEGMENT_HEADER_BYTES).io_context("read", &segment.path)?;
        if SegmentHeader::decode(&bytes) == DecodedSegmentHeader::Valid(segment.header) {
            return Ok(());
        }
        let index = entry.info.first_index;
        Err(StorageError::corrupt(&segment.path, index, "damaged segment header"))
    }
}
