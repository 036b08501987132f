//! The earlier filters under which a queue has kept its waiting messages (ADR 99).
//!
//! An event is a message if it matches the queue's filter, or a kept filter whose offsets include
//! it. A change that keeps messages adds the replaced filter for all unfinished offsets, and removes
//! only entries that no unfinished offset needs. So every unfinished message stays one.
//!
//! A change that discards messages adds the new filter as one that *discards*: at its offsets, an event
//! must match it too. Otherwise a later, wider filter would bring the events back.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_filter::DeliveryFilter;
use highwater_wire::v1;

use crate::error::BrokerError;

const KEPT_FILTERS_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
struct KeptFilter {
    /// `None` matches every event.
    filter: Option<DeliveryFilter>,
    /// By partition. Neither the map nor a range is empty.
    offsets: BTreeMap<u32, Range<u64>>,
    discards: bool,
}

/// A queue's kept filters, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptFilters(Vec<KeptFilter>);

impl KeptFilters {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the kept filters after the queue's filter has changed from `old` to `new`. `waiting`
    /// covers each partition's unfinished offsets; all earlier ones are finished.
    pub fn after_change(
        &self,
        old: Option<&DeliveryFilter>,
        new: Option<&DeliveryFilter>,
        waiting: &BTreeMap<u32, Range<u64>>,
    ) -> Result<Self, BrokerError> {
        if old == new {
            return Ok(self.clone());
        }
        let mut kept = self.0.clone();
        kept.push(KeptFilter { filter: old.cloned(), offsets: waiting.clone(), discards: false });
        // The new filter applies to every offset, so its own entry would add nothing.
        kept.retain(|entry| entry.discards || (new.is_some() && entry.filter.as_ref() != new));
        Self::still_needed(kept, waiting)
    }

    /// Returns the kept filters after the `waiting` messages that `new` does not match were discarded.
    pub fn after_discard(
        &self,
        new: Option<&DeliveryFilter>,
        waiting: &BTreeMap<u32, Range<u64>>,
    ) -> Result<Self, BrokerError> {
        let mut kept = self.0.clone();
        kept.retain(|entry| entry.discards && entry.filter.as_ref() != new);
        if new.is_some() {
            kept.push(KeptFilter {
                filter: new.cloned(),
                offsets: waiting.clone(),
                discards: true,
            });
        }
        Self::still_needed(kept, waiting)
    }

    /// Returns the kept filters after a seek, which brings discarded events back.
    pub fn after_seek(&self, only_partition: Option<u32>) -> Self {
        let mut kept = self.0.clone();
        for entry in kept.iter_mut().filter(|entry| entry.discards) {
            entry.offsets.retain(|partition, _| only_partition.is_some_and(|it| it != *partition));
        }
        kept.retain(|entry| !entry.offsets.is_empty());
        Self(kept)
    }

    pub fn has_discarded(&self) -> bool {
        self.0.iter().any(|entry| entry.discards)
    }

    fn still_needed(
        mut kept: Vec<KeptFilter>,
        waiting: &BTreeMap<u32, Range<u64>>,
    ) -> Result<Self, BrokerError> {
        for entry in &mut kept {
            entry.offsets.retain(|partition, range| {
                let first_unfinished = waiting.get(partition).map_or(0, |it| it.start);
                range.start.max(first_unfinished) < range.end
            });
        }
        kept.retain(|entry| !entry.offsets.is_empty());
        Self::within_limit(kept)
    }

    fn within_limit(kept: Vec<KeptFilter>) -> Result<Self, BrokerError> {
        if kept.len() <= KEPT_FILTERS_MAX {
            return Ok(Self(kept));
        }
        Err(invalid(format!(
            "a queue can keep the events of at most {KEPT_FILTERS_MAX} earlier filters; let \
             workers finish them, or discard them"
        )))
    }

    pub fn in_partition(&self, partition: u32) -> KeptRanges {
        let range =
            |it: &KeptFilter| Some((it.offsets.get(&partition)?.clone(), it.filter.clone()));
        let ranges = |discards| {
            self.0.iter().filter(|it| it.discards == discards).filter_map(range).collect()
        };
        KeptRanges { keeping: ranges(false), discarding: ranges(true) }
    }

    /// Validates filters from a request or a command.
    pub fn from_wire(filters: &[v1::KeptFilter]) -> Result<Self, BrokerError> {
        let mut kept = Vec::new();
        for wire in filters {
            let filter =
                DeliveryFilter::parse(&wire.filter).map_err(|why| invalid(why.to_string()))?;
            let mut offsets = Self::offsets_from_wire(&wire.offsets)?;
            offsets.retain(|_, range| !range.is_empty());
            if !offsets.is_empty() {
                kept.push(KeptFilter { filter, offsets, discards: wire.discards });
            }
        }
        Self::within_limit(kept)
    }

    pub fn to_wire(&self) -> Vec<v1::KeptFilter> {
        let to_wire = |kept: &KeptFilter| {
            let mut wire = v1::KeptFilter::default();
            kept.filter.as_ref().map_or("", DeliveryFilter::as_str).clone_into(&mut wire.filter);
            wire.offsets = Self::offsets_to_wire(&kept.offsets);
            wire.discards = kept.discards;
            wire
        };
        self.0.iter().map(to_wire).collect()
    }

    pub(crate) fn offsets_from_wire(
        offsets: &BTreeMap<u32, v1::KeptOffsets>,
    ) -> Result<BTreeMap<u32, Range<u64>>, BrokerError> {
        let mut ranges = BTreeMap::new();
        for (&partition, &v1::KeptOffsets { start, end, .. }) in offsets {
            if start < 0 || end < start {
                return Err(invalid(format!("{start}..{end} is not a valid range of offsets")));
            }
            ranges.insert(partition, start.cast_unsigned()..end.cast_unsigned());
        }
        Ok(ranges)
    }

    pub fn offsets_to_wire(ranges: &BTreeMap<u32, Range<u64>>) -> BTreeMap<u32, v1::KeptOffsets> {
        let mut offsets = BTreeMap::<u32, v1::KeptOffsets>::new();
        for (partition, range) in ranges {
            let wire = offsets.entry(*partition).or_default();
            (wire.start, wire.end) = (range.start.cast_signed(), range.end.cast_signed());
        }
        offsets
    }
}

fn invalid(why: String) -> BrokerError {
    BrokerError::InvalidArgument { field: "setting 'filter'".to_owned(), why }
}

/// The kept filters of one partition, with their offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptRanges {
    keeping: Vec<FilteredRange>,
    discarding: Vec<FilteredRange>,
}

type FilteredRange = (Range<u64>, Option<DeliveryFilter>);

impl KeptRanges {
    /// Returns whether the event at `offset` is a message of a queue whose filter is `current`.
    /// `matches` applies a filter to that event.
    pub fn is_message(
        &self,
        current: Option<&DeliveryFilter>,
        offset: u64,
        matches: impl Fn(&DeliveryFilter) -> bool,
    ) -> bool {
        let applies = |(offsets, _): &&FilteredRange| offsets.contains(&offset);
        let admits = |(_, filter): &FilteredRange| filter.as_ref().is_none_or(&matches);
        self.discarding.iter().filter(applies).all(admits)
            && (current.is_none_or(&matches) || self.keeping.iter().filter(applies).any(admits))
    }

    /// Returns whether some events are not messages of a queue whose filter is `current`.
    pub fn filters(&self, current: Option<&DeliveryFilter>) -> bool {
        current.is_some() || !self.discarding.is_empty()
    }

    /// Returns the offsets in which every event is a message, because the queue had no filter.
    pub fn unfiltered(&self) -> impl Iterator<Item = Range<u64>> + '_ {
        self.keeping
            .iter()
            .filter(|(_, filter)| filter.is_none() && self.discarding.is_empty())
            .map(|(offsets, _)| offsets.clone())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn filter(text: &str) -> Option<DeliveryFilter> {
        DeliveryFilter::parse(text).unwrap()
    }

    #[test]
    fn number_of_kept_filters_is_limited_until_their_messages_are_finished() {
        let numbered = |number: usize| filter(&format!("key={number}"));
        let change = |kept: &KeptFilters, number: usize, waiting: Range<u64>| {
            let (old, new) = (numbered(number), numbered(number + 1));
            kept.after_change(old.as_ref(), new.as_ref(), &[(0, waiting)].into())
        };
        let mut kept = KeptFilters::default();
        for number in 0..KEPT_FILTERS_MAX {
            kept = change(&kept, number, 0..5).unwrap();
        }
        let error = change(&kept, KEPT_FILTERS_MAX, 4..9).unwrap_err();
        assert!(error.to_string().contains("at most 16 earlier filters"), "{error}");
        assert_eq!(change(&kept, KEPT_FILTERS_MAX, 5..9).unwrap().0.len(), 1);
    }

    proptest! {
        #[test]
        fn change_keeps_every_unfinished_message_and_no_later_event(
            steps in prop::collection::vec(
                (prop::sample::select(&["", "key=a", "key=b", "key!=c"][..]), 0..4_u64, 0..4_u64),
                1..12,
            )
        ) {
            let is_message = |kept: &KeptFilters, current: Option<&DeliveryFilter>, offset, key: &str| {
                let matches = |it: &DeliveryFilter| it.matches(Some(key.as_bytes()), std::iter::empty());
                kept.in_partition(0).is_message(current, offset, matches)
            };
            let (mut kept, mut current, mut waiting) = (KeptFilters::default(), None, 0..0);
            for (text, published, finished) in steps {
                waiting.end += published;
                waiting.start = waiting.end.min(waiting.start + finished);
                let new = filter(text);
                let next = kept.after_change(current.as_ref(), new.as_ref(), &[(0, waiting.clone())].into());
                let next = next.unwrap();
                for key in ["a", "b", "c"] {
                    for offset in waiting.clone() {
                        let was_message = is_message(&kept, current.as_ref(), offset, key);
                        prop_assert!(!was_message || is_message(&next, new.as_ref(), offset, key));
                    }
                    prop_assert_eq!(
                        is_message(&next, new.as_ref(), waiting.end, key),
                        is_message(&KeptFilters::default(), new.as_ref(), waiting.end, key)
                    );
                }
                prop_assert_eq!(&KeptFilters::from_wire(&next.to_wire()).unwrap(), &next);
                (kept, current) = (next, new);
            }
        }
    }
}
