//! Decides what may be deleted from a partition's log.
//!
//! The leader moves the log start offset to [`deletable_to`]. Each replica then drops the segments
//! before [`droppable_to`]. A feature that needs old records adds itself to [`Demands`].

use highwater_storage::SegmentInfo;

use super::core::UnstableTransaction;

/// The longest that retention waits for a transaction, unless the node is configured otherwise.
pub(crate) const TRANSACTION_WAIT_MS_DEFAULT: u32 = 3_600_000;

/// A segment of the log or the compacted part, as the unit of deletion.
#[derive(Debug, Default)]
pub(super) struct RetentionSegment {
    pub(super) first_index: u64,
    pub(super) end_offset: u64,
    pub(super) bytes: u64,
    /// The timestamp from which its age is measured, if known.
    pub(super) time_ms: Option<i64>,
}

/// Everything that needs the log, whatever the retention settings.
#[derive(Debug)]
pub(super) struct Demands {
    pub(super) high_watermark: u64,
    /// Oldest first.
    pub(super) transactions: Vec<UnstableTransaction>,
    /// An older transaction has timed out, and only lacks its marker because its coordinator is
    /// unavailable. It must not fill the disk.
    pub(super) transaction_wait_ms: u32,
    /// `None` if the wall clock is not trusted.
    pub(super) now_ms: Option<i64>,
}

impl Demands {
    /// Returns the first offset that is needed.
    pub(super) fn first_offset(&self) -> u64 {
        let wait_ms = i64::from(self.transaction_wait_ms);
        let awaited = self.transactions.iter().map(|unstable| unstable.open).find(|open| {
            self.now_ms.is_none_or(|now_ms| now_ms.saturating_sub(open.started_at_ms) <= wait_ms)
        });
        awaited.map_or(u64::MAX, |open| open.first_offset).min(self.high_watermark)
    }
}

/// Returns the offset below which retention may delete records: the end of the segments that are
/// beyond the size limit or too old, and that nothing needs. The last of `segments` is the active
/// one, which is never deleted.
pub(super) fn deletable_to(
    segments: &[RetentionSegment],
    bytes_max: Option<u64>,
    mut is_too_old: impl FnMut(&RetentionSegment) -> bool,
    demands: &Demands,
) -> u64 {
    let needed_from = demands.first_offset();
    let mut rest: u64 = segments.iter().map(|segment| segment.bytes).sum();
    let sealed = &segments[..segments.len().saturating_sub(1)];
    let deleted = sealed.iter().take_while(|segment| {
        // Delete a segment for size only if the remainder still reaches the limit.
        rest -= segment.bytes;
        let is_over_size = bytes_max.is_some_and(|bytes_max| rest >= bytes_max);
        (is_too_old(segment) || is_over_size) && segment.end_offset <= needed_from
    });
    deleted.last().map_or(0, |segment| segment.end_offset)
}

/// Returns the index before which a replica may drop the log's `segments`, if it may drop any.
/// `compacted_to` is the index at which the compacted part ends.
pub(super) fn droppable_to(
    segments: &[SegmentInfo],
    log_start_offset: u64,
    compacted_to: Option<u64>,
    applied_index: u64,
) -> Option<u64> {
    let sealed = &segments[..segments.len().saturating_sub(1)];
    let obsolete = sealed.iter().take_while(|segment| {
        // The log must continue where the compacted part ends, regardless of the log start offset.
        // The next compaction moves that boundary.
        let is_obsolete = match compacted_to {
            Some(compacted_to) => segment.end_index <= compacted_to,
            None => segment.end_offset <= log_start_offset,
        };
        is_obsolete && segment.end_index <= applied_index + 1
    });
    obsolete.last().map(|segment| segment.end_index)
}
