//! Checks a compacted part for corruption, as `log/scrub.rs` does for the log.

use std::sync::Arc;

use super::{CompactedReader, CompactedSegment};
use crate::error::{IoContext, StorageError};
use crate::log::frame::{DecodedSegmentHeader, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::log::segment::Segment;
use crate::log::{Finding, ScrubStep};

impl CompactedReader {
    /// Checks about `bytes_max` bytes, starting at entry `from`: at least one frame, and at most
    /// one frame over the limit. Start with 0 and continue with `next_index`. Corruption is
    /// reported as a finding; an error means that a read failed.
    pub fn scrub(&self, from: u64, bytes_max: u64) -> Result<ScrubStep, StorageError> {
        self.read_with_retry(|state| {
            let mut step = ScrubStep::default();
            let mut next = from;
            for (info, segment) in state.infos().iter().zip(&state.segments) {
                if info.end_index <= next {
                    continue;
                }
                if step.bytes >= bytes_max && step.bytes > 0 {
                    step.next_index = Some(next);
                    return Ok(step);
                }
                next = next.max(info.first_index);
                next = match self.scrub_file(info, segment, next, bytes_max, &mut step) {
                    Ok(next) => next,
                    Err(StorageError::Corrupt { path, index, detail }) => {
                        step.findings.push(Finding { path, index, detail });
                        info.end_index
                    }
                    Err(error) => return Err(error),
                };
                if next < info.end_index {
                    step.next_index = Some(next);
                    return Ok(step);
                }
            }
            Ok(step)
        })
    }

    /// Checks one file from entry `from` on; returns the first entry that was not checked.
    fn scrub_file(
        &self,
        info: &CompactedSegment,
        segment: &Arc<Segment>,
        from: u64,
        bytes_max: u64,
        step: &mut ScrubStep,
    ) -> Result<u64, StorageError> {
        if from == info.first_index {
            let file = segment.file(&*self.shared.disk)?;
            let bytes = file.read(0, SEGMENT_HEADER_BYTES).io_context("read", &segment.path)?;
            if SegmentHeader::decode(&bytes) != DecodedSegmentHeader::Valid(segment.header) {
                return Err(StorageError::corrupt(&segment.path, from, "damaged segment header"));
            }
            step.bytes += SEGMENT_HEADER_BYTES as u64;
        }
        let mut frames = self.frames(info, segment, |points| points.before_index(from))?;
        while let Some(frame) = frames.next()? {
            let index = frame.header.meta.index;
            if index < from {
                continue;
            }
            step.bytes += frame.header.frame_bytes();
            frames.verified(frame)?;
            if step.bytes >= bytes_max {
                return Ok(index + 1);
            }
        }
        Ok(info.end_index)
    }
}
