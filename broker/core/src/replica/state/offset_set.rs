//! A set of offsets whose size depends on its number of ranges, not on its number of offsets.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

/// A set of offsets. Invariant: its ranges are not empty, and neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetSet {
    /// The start of each range, by its end.
    starts: BTreeMap<u64, u64>,
    len: u64,
}

impl OffsetSet {
    /// Returns the number of offsets.
    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn range_count(&self) -> usize {
        self.starts.len()
    }

    pub fn first(&self) -> Option<u64> {
        self.starts.first_key_value().map(|(_, start)| *start)
    }

    /// Returns the offset after the last one, or 0.
    pub fn end(&self) -> u64 {
        self.starts.last_key_value().map_or(0, |(end, _)| *end)
    }

    pub fn contains(&self, offset: u64) -> bool {
        self.ending_after(offset).next().is_some_and(|range| range.start <= offset)
    }

    /// Returns the lowest offset from `offset` on that is not in the set.
    pub fn next_absent(&self, offset: u64) -> u64 {
        let around = self.ending_after(offset).next().filter(|range| range.start <= offset);
        around.map_or(offset, |range| range.end)
    }

    pub fn ranges(&self) -> impl Iterator<Item = Range<u64>> + '_ {
        self.ending_after(0)
    }

    /// Returns the parts of `bounds` that are in the set.
    pub fn within(&self, bounds: Range<u64>) -> impl Iterator<Item = Range<u64>> + '_ {
        self.ending_after(bounds.start)
            .map(move |range| range.start.max(bounds.start)..range.end.min(bounds.end))
            .take_while(|range| !range.is_empty())
    }

    /// Panics if the type's invariant is violated, or the length is wrong.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn check_invariants(&self) {
        let bounds = self.starts.iter().flat_map(|(end, start)| [start, end]);
        assert!(bounds.is_sorted_by(|a, b| a < b), "{self:?}");
        assert_eq!(self.ranges().map(|range| range.end - range.start).sum::<u64>(), self.len);
    }

    fn ending_after(&self, offset: u64) -> impl Iterator<Item = Range<u64>> + '_ {
        self.starts.range((Excluded(offset), Unbounded)).map(|(end, start)| *start..*end)
    }

    pub fn insert(&mut self, mut range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        while let Some((&end, &start)) = self.starts.range(range.start..).next()
            && start <= range.end
        {
            self.starts.remove(&end);
            self.len -= end - start;
            range = range.start.min(start)..range.end.max(end);
        }
        self.len += range.end - range.start;
        self.starts.insert(range.end, range.start);
    }

    pub fn remove(&mut self, range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        while let Some((&end, &start)) =
            self.starts.range((Excluded(range.start), Unbounded)).next()
            && start < range.end
        {
            match end > range.end {
                true => self.starts.insert(end, range.end),
                false => self.starts.remove(&end),
            };
            if start < range.start {
                self.starts.insert(range.start, start);
            }
            self.len -= end.min(range.end) - start.max(range.start);
        }
    }

    /// Encodes each range as its distance from the previous one and its length, which are small
    /// numbers in a dense set.
    pub fn encode(&self) -> Vec<u64> {
        let mut previous_end = 0;
        let pair = |range: Range<u64>| {
            [range.start - std::mem::replace(&mut previous_end, range.end), range.end - range.start]
        };
        self.ranges().flat_map(pair).collect()
    }

    /// Returns the ranges of an encoded set. Malformed input yields valid ranges too.
    pub fn decode(encoded: &[u64]) -> impl Iterator<Item = Range<u64>> + '_ {
        encoded.as_chunks().0.iter().scan(0_u64, |end, &[gap, length]| {
            let start = end.saturating_add(gap);
            *end = start.saturating_add(length);
            Some(start..*end)
        })
    }
}

impl FromIterator<Range<u64>> for OffsetSet {
    fn from_iter<I: IntoIterator<Item = Range<u64>>>(ranges: I) -> Self {
        let mut set = Self::default();
        ranges.into_iter().for_each(|range| set.insert(range));
        set
    }
}

impl From<Range<u64>> for OffsetSet {
    fn from(range: Range<u64>) -> Self {
        std::iter::once(range).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn offset_set_behaves_like_a_set_of_single_offsets(
            steps in prop::collection::vec((any::<bool>(), 0..40_u64, 0..8_u64), 0..40)
        ) {
            let (mut set, mut model) = (OffsetSet::default(), BTreeSet::new());
            for (inserts, start, len) in steps {
                let range = start..start + len;
                let within: Vec<u64> = set.within(range.clone()).flatten().collect();
                prop_assert_eq!(within, model.range(range.clone()).copied().collect::<Vec<_>>());
                prop_assert_eq!(set.contains(start), model.contains(&start));
                prop_assert_eq!(Some(set.next_absent(start)), (start..99).find(|it| !model.contains(it)));
                if inserts {
                    set.insert(range.clone());
                    model.extend(range);
                } else {
                    set.remove(range.clone());
                    model.retain(|offset| !range.contains(offset));
                }
                prop_assert_eq!(set.len(), model.len() as u64);
                prop_assert_eq!(&set, &model.iter().map(|it| *it..it + 1).collect::<OffsetSet>());
                prop_assert_eq!(&set, &OffsetSet::decode(&set.encode()).collect::<OffsetSet>());
            }
        }
    }
}
