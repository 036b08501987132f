//! Decides what may be deleted from a partition's log.
//!
//! The leader moves the log start offset to [`deletable_to`]. Each replica then drops the segments
//! before [`droppable_to`]. A feature that needs old records adds itself to [`Demands`].
//!
//! In a tiered partition, remote objects stand in for the segments that they cover, so each byte
//! counts once. Replicas drop segments up to the local start, which no demand holds back.

use highwater_remote::format::ListedObject;
use highwater_storage::SegmentInfo;

use crate::replica::core::UnstableTransaction;
use crate::replica::state::queues::QueueDemands;

/// The longest that retention waits for a transaction, unless the node is configured otherwise.
pub(crate) const TRANSACTION_WAIT_MS_DEFAULT: u32 = 3_600_000;

/// The unit of deletion: a segment of the log or the compacted part, or a remote object.
#[derive(Clone, Copy, Debug, Default)]
pub struct RetentionSegment {
    /// The offset after its records.
    pub end_offset: u64,
    /// Its size.
    pub bytes: u64,
    /// The timestamp from which its age is measured, if known.
    pub time_ms: Option<i64>,
}

impl From<&ListedObject> for RetentionSegment {
    fn from(object: &ListedObject) -> Self {
        let time_ms = Some(object.last_append_time_ms);
        Self { end_offset: object.end_offset, bytes: object.bytes, time_ms }
    }
}

/// Returns the part of the local `segments`, which begin at `base_offset`, that follows the remote
/// records. The active segment always remains. A partly uploaded one is prorated by its offsets.
pub(crate) fn not_uploaded(
    mut segments: Vec<RetentionSegment>,
    base_offset: u64,
    uploaded_to: u64,
) -> Vec<RetentionSegment> {
    let sealed = &segments[..segments.len().saturating_sub(1)];
    let uploaded = sealed.partition_point(|segment| segment.end_offset <= uploaded_to);
    let base_offset =
        segments.drain(..uploaded).next_back().map_or(base_offset, |it| it.end_offset);
    if let Some(first) = segments.first_mut().filter(|_| base_offset < uploaded_to) {
        let offsets_from = |offset| u128::from(first.end_offset.saturating_sub(offset));
        let bytes =
            u128::from(first.bytes) * offsets_from(uploaded_to) / offsets_from(base_offset).max(1);
        first.bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
    }
    segments
}

/// Held records are kept until the log has this multiple of its size limit.
const HOLD_FACTOR: u64 = 2;
/// The log size from which acknowledged records are deleted within a segment.
const ACKNOWLEDGED_BYTES_MIN: u64 = 1 << 20;

/// Everything that needs the log, whatever the retention settings.
#[derive(Debug, Default)]
pub struct Demands {
    pub high_watermark: u64,
    /// Oldest first.
    pub transactions: Vec<UnstableTransaction>,
    /// An older transaction has timed out, and only lacks its marker because its coordinator is
    /// unavailable. It must not fill the disk.
    pub transaction_wait_ms: u32,
    /// `None` if the wall clock is not trusted.
    pub now_ms: Option<i64>,
    pub queues: QueueDemands,
    /// The first offset that a queue with `retention=acknowledged` has not finished.
    pub unacknowledged_from: Option<u64>,
    /// In a dead-letter topic: the first offset at which a letter may be waiting.
    pub waiting_letters_from: Option<u64>,
    /// A mirrored partition deletes only what its source has deleted.
    pub is_mirroring: bool,
}

impl Demands {
    /// Returns the first offset that is needed.
    pub(crate) fn first_offset(&self) -> u64 {
        if self.is_mirroring {
            return 0;
        }
        let wait_ms = i64::from(self.transaction_wait_ms);
        let awaited = self.transactions.iter().map(|unstable| unstable.open).find(|open| {
            self.now_ms.is_none_or(|now_ms| now_ms.saturating_sub(open.started_at_ms) <= wait_ms)
        });
        let needed = [awaited.map(|open| open.first_offset), self.unacknowledged_from];
        needed.into_iter().flatten().fold(self.high_watermark, u64::min)
    }
}

/// Returns the offset below which retention may delete records: the end of the segments that are
/// beyond the size limit, too old or passed by all queues, and that nothing needs. The last of
/// `segments` is the active one, which is never deleted. Unfinished messages and waiting letters
/// are *held*: they do not expire by age, and by size only at [`HOLD_FACTOR`] times the limit.
pub fn deletable_to(
    segments: &[RetentionSegment],
    bytes_max: Option<u64>,
    mut is_too_old: impl FnMut(&RetentionSegment) -> bool,
    demands: &Demands,
) -> u64 {
    let needed_from = demands.first_offset();
    let held_from = demands.queues.held_from.into_iter().chain(demands.waiting_letters_from).min();
    let mut rest: u64 = segments.iter().map(|segment| segment.bytes).sum();
    let sealed = &segments[..segments.len().saturating_sub(1)];
    let deleted = sealed.iter().take_while(|segment| {
        // Delete a segment for size only if the remainder still reaches the limit.
        rest -= segment.bytes;
        let is_held = held_from.is_some_and(|from| segment.end_offset > from);
        let factor = if is_held { HOLD_FACTOR } else { 1 };
        let is_over_size = bytes_max.is_some_and(|it| rest >= it.saturating_mul(factor));
        let is_passed = demands.queues.passed_to.is_some_and(|to| segment.end_offset <= to);
        ((!is_held && is_too_old(segment)) || is_over_size || is_passed)
            && segment.end_offset <= needed_from
    });
    deleted.last().map_or(0, |segment| segment.end_offset)
}

/// Returns the offset below which all queues have finished and `retention=acknowledged` deletes,
/// even within a segment. Otherwise a drained queue would keep its active segment.
///
/// A small log is left alone until its first deletion. After that, a follower may hold a large
/// segment that ends just after the log start offset, because replicas roll independently.
pub(crate) fn acknowledged_to(
    segments: &[RetentionSegment],
    log_start_offset: u64,
    demands: &Demands,
) -> u64 {
    let bytes: u64 = segments.iter().map(|segment| segment.bytes).sum();
    let is_worthwhile = log_start_offset > 0 || bytes >= ACKNOWLEDGED_BYTES_MIN;
    demands
        .queues
        .passed_to
        .filter(|_| is_worthwhile)
        .map_or(0, |to| to.min(demands.first_offset()))
}

/// Returns the index before which a replica may drop the log's `segments`, if it may drop any.
/// `compacted_to` is the index at which the compacted part ends.
pub(crate) fn droppable_to(
    segments: &[SegmentInfo],
    local_start_offset: u64,
    compacted_to: Option<u64>,
    applied_index: u64,
) -> Option<u64> {
    let sealed = &segments[..segments.len().saturating_sub(1)];
    let obsolete = sealed.iter().take_while(|segment| {
        // The log must continue where the compacted part ends, regardless of the log start offset.
        // The next compaction moves that boundary.
        let is_obsolete = match compacted_to {
            Some(compacted_to) => segment.end_index <= compacted_to,
            None => segment.end_offset <= local_start_offset,
        };
        is_obsolete && segment.end_index <= applied_index + 1
    });
    obsolete.last().map(|segment| segment.end_index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of ten segments, of one offset and one byte each, are deleted. The age of a
    /// segment is the number of segments after it.
    fn deleted(bytes_max: Option<u64>, age_max: Option<u64>, queues: QueueDemands) -> u64 {
        let segment = |end_offset| RetentionSegment { end_offset, bytes: 1, ..Default::default() };
        let segments: Vec<_> = (1..=10).map(segment).collect();
        let is_too_old = |segment: &RetentionSegment| {
            age_max.is_some_and(|age_max| 10 - segment.end_offset >= age_max)
        };
        let demands = Demands { high_watermark: 10, queues, ..Demands::default() };
        deletable_to(&segments, bytes_max, is_too_old, &demands)
    }

    #[test]
    fn uploaded_bytes_are_not_counted_again() {
        let rest = |uploaded_to| {
            let segment = |end_offset| RetentionSegment { end_offset, bytes: 100, time_ms: None };
            let rest = not_uploaded([20, 30, 40].map(segment).into(), 10, uploaded_to);
            rest.iter().map(|it| it.bytes).collect::<Vec<_>>()
        };
        assert_eq!(rest(5), [100, 100, 100]);
        assert_eq!(rest(14), [60, 100, 100]);
        assert_eq!(rest(20), [100, 100]);
        assert_eq!(rest(39), [10]);
        assert_eq!(rest(40), [0]);
    }

    #[test]
    fn hold_keeps_unfinished_messages_at_any_age_and_up_to_twice_the_size() {
        for (held_from, by_size, by_age) in
            [(None, 7, 7), (Some(9), 7, 7), (Some(5), 5, 5), (Some(0), 4, 0)]
        {
            let queues = QueueDemands { held_from, passed_to: None };
            assert_eq!(deleted(Some(3), None, queues), by_size, "{held_from:?}");
            assert_eq!(deleted(None, Some(3), queues), by_age, "{held_from:?}");
        }
    }

    #[test]
    fn acknowledged_segments_are_deleted_early_and_other_queues_do_not_delay_retention() {
        let passed = |to| QueueDemands { held_from: None, passed_to: Some(to) };
        assert_eq!(deleted(None, None, passed(4)), 4);
        assert_eq!(deleted(None, None, passed(10)), 9);
        assert_eq!(deleted(Some(3), None, passed(4)), 7);
    }
}
