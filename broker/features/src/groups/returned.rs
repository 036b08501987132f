//! Records which dead letters of a partition were returned, in a committed offset (ADR 67).
//!
//! The offset is that of the first waiting letter, so any consumer can continue from it. Letters
//! that were returned out of order are listed in the offset's metadata: `returned 12 3+2` means
//! that after offset 12, three letters are waiting and the next two were returned. A last
//! word `EPOCH+0`, which older versions read as an empty range, holds the set's epoch.

use std::fmt::Write;
use std::ops::Range;

use super::options::METADATA_BYTES_MAX;
use super::{CommittedOffset, NewOffset};

const TAG: &str = "returned ";

/// The size up to which metadata may be planned to grow. The rest is a reserve for letters that
/// turn out to be rejected, and for concurrent requests.
pub const RETURNED_BYTES_MAX: usize = METADATA_BYTES_MAX * 3 / 4;

/// A set of offsets.
///
/// Invariant: the ranges are sorted, not empty, and neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReturnedOffsets {
    ranges: Vec<Range<i64>>,
    /// Part of the copies' idempotency keys; 0 if there is none yet. A reset of the group drops it,
    /// so that its letters can be returned again.
    pub epoch: u64,
}

impl ReturnedOffsets {
    /// Reads a committed offset. If another client wrote the metadata, or moved the offset since,
    /// only the offset counts.
    pub fn decode(offset: i64, metadata: &str) -> Self {
        let mut set = Self::default();
        set.insert(0..offset);
        if let Some(ranges) = listed_ranges(offset, metadata) {
            ranges.into_iter().for_each(|range| set.insert(range));
            let epoch = metadata.strip_suffix("+0").and_then(|it| it.rsplit(' ').next());
            set.epoch = epoch.and_then(|it| it.parse().ok()).unwrap_or(0);
        }
        set
    }

    /// Returns the offset to commit, and its metadata.
    pub fn encode(&self) -> (i64, String) {
        let offset = self.next_waiting(0);
        let (mut metadata, mut previous_end) = (format!("{TAG}{offset}"), offset);
        for range in self.ranges.iter().filter(|range| range.start > offset) {
            // Writing to a string cannot fail.
            let _ = write!(metadata, " {}+{}", range.start - previous_end, range.end - range.start);
            previous_end = range.end;
        }
        if self.epoch != 0 {
            let _ = write!(metadata, " {}+0", self.epoch);
        }
        (offset, metadata)
    }

    pub fn insert(&mut self, new: Range<i64>) {
        if new.is_empty() {
            return;
        }
        let first = self.ranges.partition_point(|range| range.end < new.start);
        let end = self.ranges.partition_point(|range| range.start <= new.end);
        let span = |all: Range<i64>, it: Range<i64>| all.start.min(it.start)..all.end.max(it.end);
        let merged = self.ranges.drain(first..end).fold(new, span);
        self.ranges.insert(first, merged);
    }

    pub fn ranges(&self) -> impl Iterator<Item = Range<i64>> {
        self.ranges.iter().cloned()
    }

    /// Returns the first offset from `offset` on that is not in the set.
    pub fn next_waiting(&self, offset: i64) -> i64 {
        let candidate = self.ranges.get(self.ranges.partition_point(|range| range.end <= offset));
        candidate.filter(|range| range.contains(&offset)).map_or(offset, |range| range.end)
    }

    /// Returns the parts of `log` that are not in the set.
    pub fn waiting_in(&self, log: &Range<i64>) -> Vec<Range<i64>> {
        let starts = [log.start].into_iter().chain(self.ranges.iter().map(|it| it.end));
        let ends = self.ranges.iter().map(|it| it.start).chain([log.end]);
        let between = starts.zip(ends).map(|(start, end)| start.max(log.start)..end.min(log.end));
        between.filter(|range| !range.is_empty()).collect()
    }
}

fn listed_ranges(offset: i64, metadata: &str) -> Option<Vec<Range<i64>>> {
    let mut words = metadata.strip_prefix(TAG)?.split(' ');
    let mut end = words.next()?.parse::<i64>().ok().filter(|base| *base == offset)?;
    let range = |word: &str| {
        let (waiting, returned) = word.split_once('+')?;
        let start = end.checked_add_unsigned(waiting.parse().ok()?)?;
        end = start.checked_add_unsigned(returned.parse().ok()?)?;
        Some(start..end)
    };
    words.map(range).collect()
}

/// Removes the offsets from `end` on, if `committed` is a set of returned letters. After a recovery,
/// new letters get those offsets.
pub(super) fn truncate(committed: &mut CommittedOffset, end: i64) {
    if listed_ranges(committed.offset, &committed.metadata).is_none() {
        return;
    }
    let mut set = ReturnedOffsets::decode(committed.offset, &committed.metadata);
    set.ranges.retain_mut(|range| {
        range.end = range.end.min(end);
        !range.is_empty()
    });
    (committed.offset, committed.metadata) = set.encode();
}

/// If `new` is a set of returned letters, adds those of `known` to it. The coordinator does this, so
/// that concurrent requests on different nodes do not undo each other.
pub(super) fn merge(new: &mut NewOffset, known: &CommittedOffset) {
    if new.topic_id != known.topic_id || listed_ranges(new.offset, &new.metadata).is_none() {
        return;
    }
    let mut set = ReturnedOffsets::decode(new.offset, &new.metadata);
    let known = ReturnedOffsets::decode(known.offset, &known.metadata);
    known.ranges.into_iter().for_each(|range| set.insert(range));
    if known.epoch != 0 {
        set.epoch = known.epoch;
    }
    (new.offset, new.metadata) = set.encode();
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn foreign_or_outdated_metadata_is_ignored() {
        assert_eq!(ReturnedOffsets::decode(12, "returned 12 3+2").ranges, [0..12, 15..17]);
        let overflow = "returned 12 9223372036854775807+1";
        for metadata in ["", "note", "returned 11 3+2", "returned 12 3+2 -1+1", overflow] {
            assert_eq!(ReturnedOffsets::decode(12, metadata).encode(), (12, "returned 12".into()));
        }
    }

    #[test]
    fn recovery_forgets_the_returned_letters_that_it_lost() {
        for (end, expected) in [(16, "returned 12 3+1 7+0"), (10, "returned 10 7+0")] {
            let mut committed = CommittedOffset {
                offset: 12,
                topic_id: "id".into(),
                metadata: "returned 12 3+2 7+0".into(),
                committed_at_ms: 0,
                leader_epoch: None,
                recovery_epoch: 0,
                mirror_round: None,
            };
            truncate(&mut committed, end);
            assert_eq!((committed.offset, &*committed.metadata), (end.min(12), expected));
        }
    }

    proptest! {
            /// Each commit comes from a writer that has seen none of the others.
            #[test]
            fn merged_commits_agree_with_a_plain_set(
                commits in prop::collection::vec(prop::collection::vec((0..30_i64, 0..5_i64), 0..4), 1..6),
                log_start in 0..20_i64,
            ) {
                let mut model = BTreeSet::new();
                let mut stored = CommittedOffset {
                    offset: 0,
                    topic_id: "id".into(),
                    metadata: String::new(),
                    committed_at_ms: 0,
                    leader_epoch: None,
                    recovery_epoch: 0,
    mirror_round: None,
                };
                for ranges in commits {
                    let mut set = ReturnedOffsets::default();
                    for (start, length) in ranges {
                        set.insert(start..start + length);
                        model.extend(start..start + length);
                    }
                    let (offset, metadata) = set.encode();
                    let (topic, topic_id) = ("t".into(), "id".into());
                    let mut new =
                        NewOffset { topic, topic_id, partition: 0, offset, metadata, leader_epoch: None };
                    merge(&mut new, &stored);
                    (stored.offset, stored.metadata) = (new.offset, new.metadata);
                }
                let set = ReturnedOffsets::decode(stored.offset, &stored.metadata);
                let next_waiting = |from: i64| (from..99).find(|it| !model.contains(it));
                prop_assert_eq!(Some(stored.offset), next_waiting(0));
                for offset in 0..40 {
                    prop_assert_eq!(Some(set.next_waiting(offset)), next_waiting(offset));
                }
                let waiting = (log_start..25).filter(|it| !model.contains(it)).count();
                prop_assert_eq!(set.waiting_in(&(log_start..25)).into_iter().flatten().count(), waiting);
            }
        }
}
