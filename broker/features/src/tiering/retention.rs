//! Applies retention limits to a partition's objects, without keeping its manifest in memory.

use highwater_remote::format::ListedObject;

use super::policy::Retention;
use crate::replica::{Demands, RetentionSegment, deletable_to};

/// Consecutive objects, merged into groups of 1, 2, 4 and so on.
///
/// A group expires with its last object, so nothing is deleted early. Each deletion leads to a new
/// outline, and the exact offset is reached in a logarithmic number of rounds.
#[derive(Debug, Default)]
pub(super) struct Outline(Vec<RetentionSegment>);

impl Outline {
    pub(super) fn new(mut objects: &[ListedObject]) -> Self {
        let mut groups = Vec::new();
        while !objects.is_empty() {
            let (group, rest) = objects.split_at(objects.len().min(1 << groups.len()));
            groups.push(RetentionSegment {
                end_offset: group[group.len() - 1].end_offset,
                bytes: group.iter().map(|object| object.bytes).sum(),
                time_ms: group.iter().map(|object| object.last_append_time_ms).max(),
            });
            objects = rest;
        }
        Self(groups)
    }

    /// Returns the end of the groups that are beyond `limits`, or 0. `later_bytes` is the size of
    /// the records after the last object.
    pub(super) fn expired_to(&self, limits: Retention, later_bytes: u64, demands: &Demands) -> u64 {
        let later = RetentionSegment { end_offset: u64::MAX, bytes: later_bytes, time_ms: None };
        let segments: Vec<_> = self.0.iter().copied().chain([later]).collect();
        let is_too_old = |segment: &RetentionSegment| {
            let (Some(time_ms), Some(age_ms)) = (segment.time_ms, limits.ms) else { return false };
            let expiry_ms = time_ms.saturating_add_unsigned(age_ms);
            demands.now_ms.is_some_and(|now_ms| now_ms > expiry_ms)
        };
        let expired_to = deletable_to(&segments, limits.bytes, is_too_old, demands);
        assert!(
            expired_to <= self.0.last().map_or(0, |group| group.end_offset),
            "records that are not uploaded would be deleted (TS1)"
        );
        expired_to
    }

    /// Panics unless the groups ascend, and the last one ends at `end_offset`.
    #[cfg(test)]
    pub(super) fn check_invariants(&self, end_offset: u64) {
        assert!(self.0.is_sorted_by(|a, b| a.end_offset < b.end_offset));
        assert!(self.0.last().is_none_or(|group| group.end_offset == end_offset));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies `limits` to 1,000 objects of one offset, byte and millisecond each, and five later
    /// bytes. Returns the first retained offset.
    fn retained_from(limits: Retention, now_ms: Option<i64>) -> u64 {
        let object = |at: u32| ListedObject {
            end_offset: u64::from(at) + 1,
            bytes: 1,
            last_append_time_ms: at.into(),
            ..ListedObject::default()
        };
        let objects: Vec<_> = (0..1_000).map(object).collect();
        let demands = Demands { high_watermark: 1_005, now_ms, ..Demands::default() };
        (0..10).fold(0_u64, |start, _| {
            let outline = Outline::new(&objects[usize::try_from(start).unwrap()..]);
            assert!(outline.0.len() <= 10);
            start.max(outline.expired_to(limits, 5, &demands))
        })
    }

    #[test]
    fn few_rounds_reach_the_exact_limit() {
        for kept in [0, 1, 2, 333, 999, 1_000] {
            let by_size = Retention { ms: None, bytes: Some(kept + 5) };
            assert_eq!(retained_from(by_size, None), 1_000 - kept);
            let by_age = Retention { ms: Some(kept), bytes: None };
            assert_eq!(retained_from(by_age, Some(1_000)), 1_000 - kept);
            assert_eq!(retained_from(by_age, None), 0, "the clock is not trusted");
        }
    }

    /// Returns an outline of objects with ten offsets and ten bytes each.
    fn outline(times_ms: &[i64]) -> Outline {
        let objects = (1..).zip(times_ms).map(|(number, time_ms)| ListedObject {
            end_offset: 10 * number,
            bytes: 10,
            last_append_time_ms: *time_ms,
            ..ListedObject::default()
        });
        Outline::new(&Vec::from_iter(objects))
    }

    fn demands_at(now_ms: i64) -> Demands {
        Demands { high_watermark: 100, now_ms: Some(now_ms), ..Demands::default() }
    }

    const BY_AGE: Retention = Retention { ms: Some(100), bytes: None };

    #[test]
    fn group_expires_with_its_newest_object_and_after_all_earlier_groups() {
        assert_eq!(outline(&[0, 50, 0]).expired_to(BY_AGE, 0, &demands_at(150)), 10);
        assert_eq!(outline(&[0, 50, 0]).expired_to(BY_AGE, 0, &demands_at(151)), 30);
        assert_eq!(outline(&[50, 0, 0]).expired_to(BY_AGE, 0, &demands_at(150)), 0);
    }

    #[test]
    fn records_that_are_not_uploaded_never_expire() {
        let keep_nothing = Retention { ms: Some(0), bytes: Some(0) };
        let demands = Demands { high_watermark: u64::MAX, ..demands_at(1_000) };
        assert_eq!(outline(&[]).expired_to(keep_nothing, 500, &demands), 0);
        assert_eq!(outline(&[0]).expired_to(keep_nothing, 500, &demands), 10);
    }

    #[test]
    fn queue_that_holds_records_lifts_the_age_limit_and_doubles_the_size_limit() {
        let expired_to = |limits, later_bytes, now_ms, held_from| {
            let mut demands = demands_at(now_ms);
            demands.queues.held_from = Some(held_from);
            outline(&[0]).expired_to(limits, later_bytes, &demands)
        };
        assert_eq!(expired_to(BY_AGE, 0, 101, 10), 10, "the queue has finished the object");
        assert_eq!(expired_to(BY_AGE, 0, 1_000_000, 9), 0);
        let by_size = Retention { ms: None, bytes: Some(100) };
        assert_eq!(expired_to(by_size, 199, 0, 9), 0);
        assert_eq!(expired_to(by_size, 200, 0, 9), 10);
    }

    #[test]
    fn objects_that_all_queues_have_passed_expire_without_a_limit() {
        for (passed_to, expected) in [(9, 0), (10, 10), (29, 10), (30, 30)] {
            let mut demands = demands_at(0);
            demands.queues.passed_to = Some(passed_to);
            assert_eq!(outline(&[0; 3]).expired_to(Retention::default(), 0, &demands), expected);
        }
    }

    #[test]
    fn needed_records_outlast_the_limits() {
        for (demands, expected) in [
            (Demands { unacknowledged_from: Some(29), ..demands_at(1_000) }, 10),
            (Demands { unacknowledged_from: Some(30), ..demands_at(1_000) }, 30),
            (Demands { is_mirroring: true, ..demands_at(1_000) }, 0),
        ] {
            assert_eq!(outline(&[0; 3]).expired_to(BY_AGE, 0, &demands), expected);
        }
    }
}
