//! Releases results in order within a lane, and in completion order across lanes.
//!
//! A produce stream has one lane per partition, so that a slow partition does not delay the
//! responses of others.

use std::collections::BTreeMap;

/// The results that are pending or wait for an earlier one, by lane and sequence number.
///
/// Invariant: the first result of each lane is pending.
pub struct OrderedLanes<K, T>(BTreeMap<(K, u64), Option<T>>);

impl<K: Clone + Ord, T> Default for OrderedLanes<K, T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Clone + Ord, T> OrderedLanes<K, T> {
    /// Announces a result. Sequence numbers must increase within a lane.
    pub fn reserve(&mut self, lane: K, sequence: u64) {
        self.0.insert((lane, sequence), None);
    }

    /// Stores an announced result, and moves those that no longer wait for another to `released`.
    pub fn complete(&mut self, lane: K, sequence: u64, result: T, released: &mut impl Extend<T>) {
        self.0.insert((lane.clone(), sequence), Some(result));
        let mut first = (lane, 0);
        while let Some(((lane, sequence), Some(_))) = self.0.range(&first..).next()
            && *lane == first.0
        {
            first.1 = *sequence;
            released.extend(self.0.remove(&first).flatten());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lanes(names: &str) -> OrderedLanes<char, u64> {
        let mut ordered = OrderedLanes::default();
        names.chars().zip(0..).for_each(|(lane, sequence)| ordered.reserve(lane, sequence));
        ordered
    }

    fn complete(ordered: &mut OrderedLanes<char, u64>, lane: char, sequence: u64) -> Vec<u64> {
        let mut released = Vec::new();
        ordered.complete(lane, sequence, sequence, &mut released);
        released
    }

    #[test]
    fn results_of_a_lane_keep_their_order() {
        let mut ordered = lanes("aaaa");
        assert!(complete(&mut ordered, 'a', 1).is_empty());
        assert!(complete(&mut ordered, 'a', 3).is_empty());
        assert_eq!(complete(&mut ordered, 'a', 0), [0, 1]);
        assert_eq!(complete(&mut ordered, 'a', 2), [2, 3]);
        assert!(ordered.0.is_empty());
    }

    #[test]
    fn slow_lane_does_not_block_other_lanes() {
        let mut ordered = lanes("bac");
        assert_eq!(complete(&mut ordered, 'c', 2), [2]);
        assert_eq!(complete(&mut ordered, 'a', 1), [1]);
        assert_eq!(complete(&mut ordered, 'b', 0), [0]);
    }
}
