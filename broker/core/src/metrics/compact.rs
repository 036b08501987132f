//! Chooses the topics and queues that keep their own series with `metrics.compact`.
//!
//! Alerts add up a topic's or a queue's series over all nodes, and compare the sum with an earlier
//! one. So every node must choose the same names, and keep them: it chooses the oldest.

use std::collections::HashSet;

use super::Metrics;
use super::names::OTHER;
use crate::internal_topics::is_internal;

/// The default of `metrics.series_max` with `metrics.compact`. A topic, a dead-letter topic, a
/// group and a queue take up to 45 series together, and everything else about 2,000.
pub const COMPACT_SERIES_MAX: u32 = 60;

/// The ends of names by which the alert rules recognize dead letters.
const DEAD_LETTER_SUFFIX: &str = ".dead-letter";
pub(super) const RETURNED_SUFFIX: &str = ".dead-letter.returned";
/// Like [`OTHER`], for dead-letter topics.
const OTHER_DEAD_LETTERS: &str = "other.dead-letter";

/// The topics and queues that have their own series.
#[derive(Debug, Default)]
pub(super) struct OwnSeries {
    topics: HashSet<String>,
    queues: HashSet<String>,
    /// Whether there are others.
    pub(super) is_partial: bool,
}

impl OwnSeries {
    /// Returns the label of the series that include a topic.
    pub(super) fn topic<'a>(&self, name: &'a str) -> &'a str {
        if self.topics.contains(name) {
            name
        } else if name.ends_with(DEAD_LETTER_SUFFIX) {
            OTHER_DEAD_LETTERS
        } else {
            OTHER
        }
    }

    pub(super) fn has_queue(&self, name: &str) -> bool {
        self.queues.contains(name)
    }
}

impl Metrics {
    /// Chooses the topics and queues that compact metrics name. Each comes with a number that
    /// increases with the time of its creation, and is the same on all nodes.
    pub fn choose_own_series<'a>(
        &self,
        topics: impl Iterator<Item = (u64, &'a str)>,
        queues: impl Iterator<Item = (u64, &'a str)>,
    ) {
        let Some(own) = &self.compact else { return };
        let topics =
            topics.map(|(number, name)| (if is_internal(name) { 0 } else { number }, name));
        let (dead_letters, topics): (Vec<_>, Vec<_>) =
            topics.partition(|(_, name)| name.ends_with(DEAD_LETTER_SUFFIX));
        let mut is_partial = false;
        let mut oldest = |mut names: Vec<(u64, &str)>| -> HashSet<String> {
            is_partial |= names.len() > self.topics.series_max;
            names.sort_unstable();
            names.iter().take(self.topics.series_max).map(|(_, name)| (*name).to_owned()).collect()
        };
        let mut topics = oldest(topics);
        topics.extend(oldest(dead_letters));
        let queues = oldest(queues.collect());
        *own.lock() = OwnSeries { topics, queues, is_partial };
    }
}

#[cfg(test)]
mod tests;
