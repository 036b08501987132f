//! The leader memory for the offsets of a backlog that are not messages of the queue.
//! `exclude.rs` has the rules.
//!
//! The nearest are *listed*. Those after them are only *counted*, in a bounded number of blocks, and
//! are read a second time once the list has room.

use std::collections::VecDeque;
use std::ops::{Add, Range, Sub};

use crate::replica::OffsetSet;

/// The list stops growing at this many ranges, which is about its number of messages.
pub(super) const LISTED_RANGES_MAX: usize = 4_096;
const BLOCKS_MAX: usize = 256;

/// Why an offset is not a message of the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queues) enum Exclusion {
    /// Its event does not match the queue's filter.
    Filtered,
    /// It is a transaction's marker, or an aborted record.
    Gap,
    /// Compaction has removed it. It may have been a message, so it counts as expired.
    Compacted,
    /// A salvage has given it up. It counts as expired, and a worker is told.
    Lost,
}

/// What a read knows about the offsets in which it found no event.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queues) struct Missing {
    /// Whether they are a salvaged gap.
    pub(in crate::queues) is_lost: bool,
    /// The offset below which compaction may have removed events.
    pub(in crate::queues) compacted_end: u64,
}

/// The number of offsets with each [`Exclusion`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) filtered: u64,
    pub(super) gaps: u64,
    pub(super) compacted: u64,
    pub(super) lost: u64,
}

impl Tally {
    pub(super) fn total(self) -> u64 {
        self.filtered + self.gaps + self.removed()
    }

    /// Counts the offsets that may have been messages.
    pub(super) fn removed(self) -> u64 {
        self.compacted + self.lost
    }

    fn combine(self, other: Self, operation: fn(u64, u64) -> u64) -> Self {
        Self {
            filtered: operation(self.filtered, other.filtered),
            gaps: operation(self.gaps, other.gaps),
            compacted: operation(self.compacted, other.compacted),
            lost: operation(self.lost, other.lost),
        }
    }

    /// Estimates the tally of `part` out of the `whole` offsets that this one covers.
    fn share(self, part: u64, whole: u64) -> Self {
        let whole = u128::from(whole.max(self.total()).max(1));
        let scale =
            |count| u64::try_from(u128::from(count) * u128::from(part) / whole).unwrap_or(count);
        Self {
            filtered: scale(self.filtered),
            gaps: scale(self.gaps),
            compacted: scale(self.compacted),
            lost: scale(self.lost),
        }
    }
}

impl Add for Tally {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }
}

impl Sub for Tally {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }
}

/// A set of excluded offsets. Invariant: the other sets are disjoint parts of `all`.
#[derive(Debug, Default)]
pub(in crate::queues) struct Exclusions {
    all: OffsetSet,
    gaps: OffsetSet,
    compacted: OffsetSet,
    lost: OffsetSet,
}

impl Exclusions {
    /// Adds offsets that are not in the set.
    pub(in crate::queues) fn insert(&mut self, offsets: Range<u64>, why: Exclusion) {
        debug_assert!(self.all.within(offsets.clone()).next().is_none(), "{offsets:?} overlap");
        self.all.insert(offsets.clone());
        match why {
            Exclusion::Filtered => {}
            Exclusion::Gap => self.gaps.insert(offsets),
            Exclusion::Compacted => self.compacted.insert(offsets),
            Exclusion::Lost => self.lost.insert(offsets),
        }
    }

    /// Adds offsets without an event. Compaction spares the messages of a queue that has always held
    /// them.
    pub(in crate::queues) fn insert_missing(
        &mut self,
        offsets: Range<u64>,
        missing: Missing,
        has_always_held: bool,
    ) {
        if missing.is_lost {
            return self.insert(offsets, Exclusion::Lost);
        }
        let compacted_end = if has_always_held { 0 } else { missing.compacted_end };
        let boundary = compacted_end.clamp(offsets.start, offsets.end);
        self.insert(offsets.start..boundary, Exclusion::Compacted);
        self.insert(boundary..offsets.end, Exclusion::Gap);
    }

    pub(in crate::queues) fn range_count(&self) -> usize {
        let parts = [&self.gaps, &self.compacted, &self.lost].map(OffsetSet::range_count);
        self.all.range_count().max(parts.iter().sum())
    }

    /// Counts the excluded among `offsets`.
    pub(in crate::queues) fn count_within(&self, offsets: Range<u64>) -> u64 {
        self.tally(offsets).total()
    }

    fn sets(&mut self) -> [&mut OffsetSet; 4] {
        [&mut self.all, &mut self.gaps, &mut self.compacted, &mut self.lost]
    }

    pub(super) fn tally(&self, offsets: Range<u64>) -> Tally {
        let count = |set: &OffsetSet| set.within(offsets.clone()).map(|it| it.end - it.start).sum();
        let [all, gaps, compacted, lost]: [u64; 4] =
            [&self.all, &self.gaps, &self.compacted, &self.lost].map(count);
        Tally { filtered: all - gaps - compacted - lost, gaps, compacted, lost }
    }
}

/// Consecutive offsets that are counted.
#[derive(Debug)]
struct Block {
    offsets: Range<u64>,
    tally: Tally,
}

impl Block {
    /// Returns the tally of its part of `offsets`, which is an estimate unless that is all or none.
    fn share(&self, offsets: &Range<u64>) -> Tally {
        let Range { start, end } = self.offsets;
        self.tally.share(end.min(offsets.end).saturating_sub(start.max(offsets.start)), end - start)
    }
}

/// What the leader has learned by reading a queue's backlog.
///
/// Invariant: `listed` ends at or before `listed_end`, where the blocks begin without a gap.
#[derive(Debug, Default)]
pub(super) struct Survey {
    listed: Exclusions,
    listed_end: u64,
    blocks: VecDeque<Block>,
}

impl Survey {
    /// Returns the offset below which every unfinished offset is a message, or is listed.
    pub(super) fn listed_end(&self) -> u64 {
        self.listed_end
    }

    pub(super) fn counted_end(&self) -> u64 {
        self.blocks.back().map_or(self.listed_end, |block| block.offsets.end)
    }

    /// Returns the listed offsets.
    pub(super) fn excluded(&self) -> &OffsetSet {
        &self.listed.all
    }

    /// Counts the listed events among `offsets` that do not match.
    pub(super) fn listed_filtered(&self, offsets: Range<u64>) -> u64 {
        self.listed.tally(offsets).filtered
    }

    pub(super) fn is_empty(&self) -> bool {
        self.excluded().is_empty() && self.blocks.is_empty()
    }

    pub(super) fn has_lost(&self) -> bool {
        !self.listed.lost.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.listed.range_count() >= LISTED_RANGES_MAX
    }

    /// Extends the list to `end`, with those of `found` that are in `wanted`.
    pub(super) fn list(&mut self, end: u64, mut found: Exclusions, wanted: &OffsetSet) {
        debug_assert!(self.listed_end < end && wanted.end() <= end, "the list must grow to {end}");
        self.advance(end, |block| found.tally(block.offsets.clone()));
        for (listed, found) in self.listed.sets().into_iter().zip(found.sets()) {
            for range in wanted.ranges() {
                found.within(range).for_each(|it| listed.insert(it));
            }
        }
    }

    /// Extends the list to `end` without reading, because those offsets no longer matter.
    pub(super) fn skip_to(&mut self, end: u64) {
        self.advance(end, |block| block.share(&(0..end)));
    }

    /// Removes the offsets before `end` from the blocks. `removed` tallies those of one block.
    fn advance(&mut self, end: u64, removed: impl FnOnce(&Block) -> Tally) {
        if end <= self.listed_end {
            return;
        }
        self.listed_end = end;
        self.blocks.retain(|block| block.offsets.end > end);
        if let Some(first) = self.blocks.front_mut() {
            (first.tally, first.offsets.start) = (first.tally - removed(first), end);
        }
    }

    /// Extends the blocks to `end`.
    pub(super) fn count(&mut self, end: u64, found: &Exclusions) {
        let offsets = self.counted_end()..end;
        debug_assert!(!offsets.is_empty(), "the blocks must grow to {end}");
        self.blocks.push_back(Block { tally: found.tally(offsets.clone()), offsets });
        // Merging the smallest pair keeps the blocks about equal, and so limits an estimate's error.
        let blocks = &mut self.blocks;
        if blocks.len() > BLOCKS_MAX
            && let Some(at) = (1..blocks.len())
                .min_by_key(|&it| blocks[it].offsets.end - blocks[it - 1].offsets.start)
            && let Some(second) = blocks.remove(at)
        {
            let first = &mut blocks[at - 1];
            (first.offsets.end, first.tally) = (second.offsets.end, first.tally + second.tally);
        }
    }

    /// Removes offsets from the list.
    pub(super) fn forget(&mut self, offsets: Range<u64>) {
        self.listed.sets().into_iter().for_each(|set| set.remove(offsets.clone()));
    }

    /// Counts the excluded among `offsets`.
    pub(super) fn tally(&self, offsets: &OffsetSet) -> Tally {
        offsets.ranges().fold(Tally::default(), |sum, range| {
            let blocks = self.blocks.iter().take_while(|block| block.offsets.start < range.end);
            blocks.fold(sum + self.listed.tally(range.clone()), |sum, it| sum + it.share(&range))
        })
    }

    /// Panics if the survey violates an invariant.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        let Exclusions { all, gaps, compacted, lost } = &self.listed;
        let union: OffsetSet = [gaps, compacted, lost].iter().flat_map(|it| it.ranges()).collect();
        assert!(is_subset(&union, all));
        assert_eq!(union.len(), gaps.len() + compacted.len() + lost.len());
        assert!(all.end() <= self.listed_end);
        assert!(self.blocks.len() <= BLOCKS_MAX);
        let mut end = self.listed_end;
        for Block { offsets, .. } in &self.blocks {
            assert!(offsets.start == end && !offsets.is_empty(), "{offsets:?} follow {end}");
            end = offsets.end;
        }
    }
}

#[cfg(test)]
pub(super) fn is_subset(part: &OffsetSet, whole: &OffsetSet) -> bool {
    part.ranges().all(|range| whole.next_absent(range.start) >= range.end)
}
