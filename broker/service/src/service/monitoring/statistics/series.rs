//! Keeps this node's share of the last hour of each topic's, group's and queue's measures.
//!
//! A series that has been zero for the whole hour takes no memory.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use highwater_wire::internal::{Measure, Series};

/// An hour of samples.
const SAMPLES_MAX: usize = 240;
/// The most series that a node keeps. Each takes up to 1 KiB.
const SERIES_MAX: usize = 32_768;

/// What a series describes. Topics and queues are identified by ID, because names can be reused.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Owner {
    Topic(String),
    /// The names of a consumer group and of one of its topics, which a user may not see.
    Group(String, String),
    Queue(u64),
}

/// The measures that are not zero at one time. NaN stands for an unknown value.
#[derive(Clone, Default)]
pub(super) struct Sample(HashMap<(Owner, Measure), f64>);

impl Sample {
    pub(super) fn add(&mut self, owner: Owner, measure: Measure, value: f64) {
        if value != 0.0 {
            *self.0.entry((owner, measure)).or_default() += value;
        }
    }
}

/// Invariant: every series ends at the newest sample, and does not start with a zero.
#[derive(Default)]
pub(super) struct SeriesStore {
    series: BTreeMap<(Owner, Measure), VecDeque<f32>>,
    samples: usize,
    /// How many of the newest samples lost no value to [`SERIES_MAX`].
    complete_samples: usize,
}

impl SeriesStore {
    /// Appends a sample.
    pub(super) fn push(&mut self, sample: Sample) {
        self.samples = SAMPLES_MAX.min(self.samples + 1);
        self.complete_samples = SAMPLES_MAX.min(self.complete_samples + 1);
        self.series.values_mut().for_each(|values| values.push_back(0.0));
        self.replace_newest(sample);
    }

    #[expect(clippy::cast_possible_truncation, reason = "seven digits are enough for a chart")]
    pub(super) fn replace_newest(&mut self, Sample(mut sample): Sample) {
        self.series.retain(|key, values| {
            values.pop_back();
            values.push_back(sample.remove(key).unwrap_or(0.0) as f32);
            while values.len() > SAMPLES_MAX || values.front() == Some(&0.0) {
                values.pop_front();
            }
            !values.is_empty()
        });
        let room = SERIES_MAX - self.series.len();
        if sample.len() > room {
            self.complete_samples = 0;
        }
        let new = sample.into_iter().take(room);
        self.series.extend(new.map(|(key, value)| (key, [value as f32].into())));
    }

    pub(super) fn get(&self, owner: &Owner, measure: Measure) -> Series {
        let stored = self.series.get(&(owner.clone(), measure));
        let absent = (stored.map_or(0, VecDeque::len)..self.samples).rev();
        let absent = absent.map(|age| if age < self.complete_samples { 0.0 } else { f32::NAN });
        let values = absent.chain(stored.into_iter().flatten().copied()).collect();
        let topic = if let Owner::Group(_, topic) = owner { topic.clone() } else { String::new() };
        Series { measure: measure.into(), values, topic }
    }

    /// Returns the topics in which a consumer group has series.
    pub(super) fn topics_of(&self, group: &str) -> BTreeSet<&str> {
        let first = (Owner::Group(group.to_owned(), String::new()), Measure::Unspecified);
        let topics = self.series.range(first..).map_while(|((owner, _), _)| match owner {
            Owner::Group(name, topic) if name == group => Some(topic.as_str()),
            _ => None,
        });
        topics.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(queues: std::ops::Range<u64>, value: f64) -> Sample {
        let mut sample = Sample::default();
        queues.for_each(|id| sample.add(Owner::Queue(id), Measure::Ready, value));
        sample
    }

    #[test]
    fn series_covers_an_hour_and_is_dropped_once_it_is_all_zero() {
        let mut store = SeriesStore::default();
        [0.0, 3.0, 0.0, 1.0].into_iter().for_each(|value| store.push(sample(0..1, value)));
        store.replace_newest(sample(0..1, 2.0));
        assert_eq!(store.get(&Owner::Queue(0), Measure::Ready).values, [0.0, 3.0, 0.0, 2.0]);
        (0..SAMPLES_MAX).for_each(|_| store.push(Sample::default()));
        assert_eq!(store.get(&Owner::Queue(0), Measure::Ready).values, [0.0; SAMPLES_MAX]);
        assert!(store.series.is_empty());
    }

    #[test]
    fn series_beyond_the_limit_is_unknown() {
        let (mut store, limit) = (SeriesStore::default(), SERIES_MAX as u64);
        store.push(sample(0..limit, 1.0));
        store.push(sample(0..limit + 1, 2.0));
        assert_eq!(store.get(&Owner::Queue(0), Measure::Ready).values, [1.0, 2.0]);
        assert!(store.get(&Owner::Queue(limit), Measure::Ready).values[1].is_nan());
    }
}
