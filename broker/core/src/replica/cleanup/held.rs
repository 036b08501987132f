//! Measures what unfinished messages and waiting dead letters keep from retention and compaction.

use std::ops::Range;
use std::sync::atomic::Ordering;

use super::deletion::{Demands, RetentionSegment, deletable_to};
use super::retention::retained_segments;
use crate::replica::runtime::published::SharedState;
use crate::replica::{PartitionHandle, PartitionSettings};

/// A queue is reported once it has held back compaction for this long.
const COMPACTION_DELAY_MS: i64 = 24 * 3_600_000;

impl SharedState {
    /// Returns the first offset that a waiting dead letter may need, if the topic has letters.
    pub(crate) fn held_letters(&self, settings: &PartitionSettings) -> Option<u64> {
        settings.has_dead_letters.then(|| self.waiting_letters_from.load(Ordering::Acquire))
    }
}

impl PartitionHandle {
    /// Returns the bytes that a hold on the offsets from `from` on keeps beyond the topic's
    /// retention, or has kept from compaction for a day.
    pub fn held_bytes(&self, from: u64, now_ms: i64) -> u64 {
        self.overdue(from, now_ms, COMPACTION_DELAY_MS).iter().map(|segment| segment.bytes).sum()
    }

    /// Returns the offsets that would be deleted or compacted if none of their dead letters were
    /// waiting. Letters wait in other partitions' state, so they stay held until
    /// [`Self::release_letters`] is called.
    pub fn overdue_letters(&self, now_ms: i64) -> Option<Range<u64>> {
        let settings = *self.shared.settings.lock();
        let from = self.shared.held_letters(&settings)?.max(self.log_start_offset());
        // The leader decides on retention, but every replica compacts by itself.
        if !settings.compact && !self.is_leader() {
            return None;
        }
        let end = match self.remote_pointer() {
            // Only the uploader knows the age of single objects.
            Some(_) => self.high_watermark(),
            None => self.overdue(from, now_ms, 0).last()?.end_offset.min(self.high_watermark()),
        };
        (from < end).then_some(from..end)
    }

    /// Records that no dead letter below `offset` is waiting.
    pub fn release_letters(&self, offset: u64) {
        self.shared.waiting_letters_from.fetch_max(offset, Ordering::AcqRel);
    }

    fn overdue(&self, from: u64, now_ms: i64, compaction_delay_ms: i64) -> Vec<RetentionSegment> {
        let (settings, reader) = (*self.shared.settings.lock(), &self.shared.reader);
        let segments = retained_segments(reader, self.remote_pointer(), self.log_start_offset());
        let is_older = |segment: &RetentionSegment, age_ms: i64| {
            segment.time_ms.is_some_and(|time_ms| now_ms.saturating_sub(time_ms) > age_ms)
        };
        let is_too_old = |segment: &RetentionSegment| {
            settings.retention_ms.is_some_and(|ms| is_older(segment, ms))
        };
        let unheld = Demands { high_watermark: self.high_watermark(), ..Demands::default() };
        let expired_to = deletable_to(&segments, settings.retention_bytes, is_too_old, &unheld);
        let lag_ms = settings.min_compaction_lag_ms.saturating_add(compaction_delay_ms);
        let is_overdue = |segment: &RetentionSegment| {
            segment.end_offset <= expired_to || (settings.compact && is_older(segment, lag_ms))
        };
        let sealed = &segments[..segments.len().saturating_sub(1)];
        let held = sealed.iter().filter(|segment| segment.end_offset > from && is_overdue(segment));
        held.copied().collect()
    }
}
