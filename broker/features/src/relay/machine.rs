//! The relay's state on a source's leader. It has no clock and does no I/O: the caller stores each
//! changed [`Route`] in its own log, within one leader epoch.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::batch::{BatchBuilder, BatchLimits, Compression, sequence_add};

use crate::backoff::Backoff;
use crate::cluster::GroupId;
use crate::replica::RELAY_EPOCH;

/// The maximum number of records in an intent.
pub(crate) const INTENT_RECORDS_MAX: usize = 1_000;
/// The maximum size of an intent's records, unless it has only one.
pub(crate) const INTENT_BYTES_MAX: usize = 1 << 20;
/// The backoff between attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(250));
/// An intent is reported once its attempts have failed for this long, which outlasts an election.
const STALLED_AFTER: Duration = Duration::from_secs(5);

/// What a source stores for one target. `T` identifies a record in the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route<T> {
    pub(crate) producer_id: i64,
    /// The sequence number of the intent's first record, or of the next intent's.
    pub(crate) first_sequence: i32,
    /// Empty while the route is idle.
    pub(crate) intent: Vec<T>,
}

impl<T> Route<T> {
    /// Returns a builder for the intent's batch. It must get one record for each of the intent's,
    /// or the target would not recognise a repetition.
    pub(crate) fn batch_builder(&self, compression: Compression) -> BatchBuilder {
        let mut builder = BatchBuilder::new(compression);
        builder.set_topic_limits(BatchLimits::CEILING);
        // A new epoch would reset the sequence numbers, and so defeat deduplication.
        builder.set_producer(self.producer_id, RELAY_EPOCH, self.first_sequence);
        builder
    }
}

/// The result of one attempt to append a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The target has committed the batch, in this attempt or an earlier one.
    Committed,
    /// The target's confirmed leader expects another sequence number. Either the sender has been
    /// deposed and can store nothing, or `cluster recover` has truncated one of the logs.
    SequenceLost { expected: i32 },
    /// The batch may have been appended, and must be sent again.
    Unavailable,
    /// The target has reached a limit. The batch must be sent again.
    Overloaded,
}

/// What an attempt changed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress<T> {
    /// These records are in the target. The route is idle, and must be stored.
    Delivered(Vec<T>),
    /// The route must be stored before the next attempt.
    Renumbered,
    Unchanged,
}

/// The attempts to send one intent.
#[derive(Debug)]
struct Attempts {
    /// The monotonic time of the next attempt, or `None` while one is in flight.
    next_at: Option<Duration>,
    backoff: Backoff,
    /// When the first attempt failed, and how the last one did.
    failure: Option<(Duration, Outcome)>,
}

impl Default for Attempts {
    fn default() -> Self {
        Self { next_at: Some(Duration::ZERO), backoff: BACKOFF, failure: None }
    }
}

/// A source's routes, by the Raft group of their target.
///
/// Invariant: `attempts` has an entry for exactly the routes that have an intent. One intent per
/// target keeps every repetition within the target's deduplication window.
#[derive(Debug)]
pub(crate) struct Relay<T> {
    routes: BTreeMap<GroupId, Route<T>>,
    attempts: BTreeMap<GroupId, Attempts>,
}

impl<T> Default for Relay<T> {
    fn default() -> Self {
        Self { routes: BTreeMap::new(), attempts: BTreeMap::new() }
    }
}

impl<T> Relay<T> {
    /// Applies a stored route. Its intent will be sent, whether or not an earlier leader did so.
    pub(crate) fn restore(&mut self, target: GroupId, route: Route<T>) {
        match route.intent.is_empty() {
            true => self.attempts.remove(&target),
            false => self.attempts.insert(target, Attempts::default()),
        };
        self.routes.insert(target, route);
    }

    pub(crate) fn route(&self, target: GroupId) -> Option<&Route<T>> {
        self.routes.get(&target)
    }

    pub(crate) fn routes(&self) -> impl Iterator<Item = (GroupId, &Route<T>)> {
        self.routes.iter().map(|(target, route)| (*target, route))
    }

    pub(crate) fn is_idle(&self, target: GroupId) -> bool {
        !self.attempts.contains_key(&target)
    }

    /// Starts an intent for an idle target. The target does not apply its topic's rules, so the
    /// caller must have checked the records.
    pub(crate) fn begin(&mut self, target: GroupId, producer_id: i64, intent: Vec<T>) {
        assert!(self.is_idle(target), "a target has one intent at a time");
        assert!((1..=INTENT_RECORDS_MAX).contains(&intent.len()));
        let previous = self.route(target).filter(|route| route.producer_id == producer_id);
        let first_sequence = previous.map_or(0, |route| route.first_sequence);
        self.restore(target, Route { producer_id, first_sequence, intent });
    }

    /// Returns the intents that are not in flight, each with the monotonic time at which its
    /// backoff ends.
    pub(crate) fn unsent(&self) -> impl Iterator<Item = (GroupId, &Route<T>, Duration)> {
        self.attempts
            .iter()
            .filter_map(|(target, it)| Some((*target, self.route(*target)?, it.next_at?)))
    }

    /// Explains why an intent has been failing for long, if one has. It is still repeated, because
    /// an earlier attempt may have succeeded.
    pub(crate) fn stall_reason(&self, now: Duration) -> Option<&'static str> {
        let mut failures = self.attempts.values().filter_map(|it| it.failure);
        Some(match failures.find(|(since, _)| now >= *since + STALLED_AFTER)? {
            (_, Outcome::Overloaded) => "the target partition is overloaded or has too many relays",
            _ => "the target partition is unavailable or its disk is full",
        })
    }

    /// Marks an intent as in flight. Its route must be committed.
    pub(crate) fn start_attempt(&mut self, target: GroupId) {
        if let Some(attempts) = self.attempts.get_mut(&target) {
            attempts.next_at = None;
        }
    }

    /// Applies the outcome of the attempt in flight.
    pub(crate) fn finish_attempt(
        &mut self,
        now: Duration,
        target: GroupId,
        outcome: Outcome,
    ) -> Progress<T> {
        let (Some(route), Some(attempts)) =
            (self.routes.get_mut(&target), self.attempts.get_mut(&target))
        else {
            return Progress::Unchanged;
        };
        attempts.next_at = Some(now + attempts.backoff.next_delay());
        match outcome {
            Outcome::Committed => {
                let records = u32::try_from(route.intent.len()).unwrap_or(u32::MAX);
                route.first_sequence = sequence_add(route.first_sequence, records);
                self.attempts.remove(&target);
                Progress::Delivered(std::mem::take(&mut route.intent))
            }
            Outcome::SequenceLost { expected } => {
                route.first_sequence = expected;
                Progress::Renumbered
            }
            Outcome::Unavailable | Outcome::Overloaded => {
                attempts.failure.get_or_insert((now, outcome)).1 = outcome;
                Progress::Unchanged
            }
        }
    }

    /// Forgets a target that was deleted, and returns its intent.
    pub(crate) fn remove(&mut self, target: GroupId) -> Vec<T> {
        self.attempts.remove(&target);
        self.routes.remove(&target).map(|route| route.intent).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1);

    fn attempt(relay: &mut Relay<char>, target: GroupId, outcome: Outcome) -> Progress<char> {
        relay.start_attempt(target);
        assert!(relay.unsent().all(|(other, ..)| other != target));
        relay.finish_attempt(NOW, target, outcome)
    }

    fn first_sequence(relay: &Relay<char>, target: GroupId) -> i32 {
        relay.route(target).unwrap().first_sequence
    }

    #[test]
    fn sequence_numbers_count_the_records_of_each_target_and_producer() {
        let mut relay = Relay::default();
        relay.begin(1, 70, vec!['a', 'b']);
        assert_eq!(attempt(&mut relay, 1, Outcome::Committed), Progress::Delivered(vec!['a', 'b']));
        relay.begin(1, 70, vec!['c']);
        relay.begin(2, 70, vec!['d']);
        assert_eq!((first_sequence(&relay, 1), first_sequence(&relay, 2)), (2, 0));
        attempt(&mut relay, 1, Outcome::Committed);
        relay.begin(1, 71, vec!['e']);
        assert_eq!(first_sequence(&relay, 1), 0);
    }

    #[test]
    fn a_failed_attempt_keeps_the_intent_and_backs_off() {
        let mut relay = Relay::default();
        relay.begin(1, 70, vec!['a']);
        let stored = relay.route(1).cloned().unwrap();
        for backoff_ms in [5, 10, 20, 40, 80, 160, 250, 250] {
            assert_eq!(attempt(&mut relay, 1, Outcome::Unavailable), Progress::Unchanged);
            let next_at = NOW + Duration::from_millis(backoff_ms);
            assert_eq!(relay.unsent().collect::<Vec<_>>(), [(1, &stored, next_at)]);
        }
    }

    #[test]
    fn an_intent_continues_at_the_sequence_number_of_a_truncated_target() {
        let mut relay = Relay::default();
        relay.restore(1, Route { producer_id: 70, first_sequence: 9, intent: vec!['a'] });
        let lost = Outcome::SequenceLost { expected: 4 };
        assert_eq!(attempt(&mut relay, 1, lost), Progress::Renumbered);
        attempt(&mut relay, 1, Outcome::Committed);
        assert_eq!(first_sequence(&relay, 1), 5);
    }

    #[test]
    fn the_outcome_for_a_removed_target_is_ignored() {
        let mut relay = Relay::default();
        relay.begin(1, 70, vec!['a']);
        relay.start_attempt(1);
        assert_eq!(relay.remove(1), ['a']);
        assert_eq!(relay.finish_attempt(NOW, 1, Outcome::Committed), Progress::Unchanged);
    }
}
