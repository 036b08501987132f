//! Limits, counts and names of work queues that the broker and its clients share.

use std::time::Duration;

use crate::v1::{self, QueueMessageState, QueueOutcomes, QueuePartitionState};

/// The most receipts in one request, and the most messages in one response.
pub const RECEIPTS_MAX: usize = 10_000;
/// The most lost messages that a copy of a partition takes over. Their total must fit into an offset.
pub const UNREPORTED_MAX: u64 = 1 << 40;

/// Returns how long a message that may crash its worker keeps other messages from that worker, both
/// while it waits for the worker to become idle and while it runs. Any handler can hang.
pub fn isolation_window(lock: Duration) -> Duration {
    lock.min(Duration::from_secs(30))
}

/// Numbers of messages. The first seven and `filtered` add up to the offsets between the queue's
/// start and the high watermark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueCounts {
    /// Waiting for a worker.
    pub ready: u64,
    /// Locked by a worker.
    pub in_flight: u64,
    /// Waiting for the end of a backoff.
    pub delayed: u64,
    /// Being copied to the dead-letter topic.
    pub dead_lettering: u64,
    /// Failed, and kept until an operator retries or skips them.
    pub stuck: u64,
    /// Finished, including dead letters, dropped and purged messages, and offsets without an event.
    pub acknowledged: u64,
    /// Deleted by retention before they were finished.
    pub expired: u64,
    /// Copied to the dead-letter topic so far.
    pub dead_lettered: u64,
    /// Discarded by `on_failure=drop` so far.
    pub dropped: u64,
    /// Purged so far.
    pub purged: u64,
    /// Those of `acknowledged` that have an event, and were not dead-lettered, dropped or purged.
    pub succeeded: u64,
    /// Events that do not match the queue's filter.
    pub filtered: u64,
    /// Those of `ready` that the broker has not examined yet, and that may not be messages.
    pub unexamined: u64,
}

impl QueueCounts {
    /// Returns the number of messages that are neither acknowledged nor expired.
    pub fn unfinished(&self) -> u64 {
        self.ready + self.in_flight + self.delayed + self.dead_lettering + self.stuck
    }

    #[doc(hidden)]
    pub fn from_wire(wire: v1::QueueCounts, outcomes: Option<v1::QueueOutcomes>) -> Self {
        let outcomes = outcomes.unwrap_or_else(|| estimate_outcomes(&wire));
        Self {
            ready: wire.ready,
            in_flight: wire.in_flight,
            delayed: wire.delayed,
            dead_lettering: wire.dead_lettering,
            stuck: wire.stuck,
            acknowledged: wire.acknowledged,
            expired: wire.expired,
            dead_lettered: wire.dead_lettered,
            dropped: wire.dropped,
            purged: outcomes.purged,
            succeeded: outcomes.succeeded,
            filtered: outcomes.filtered,
            unexamined: outcomes.unexamined,
        }
    }

    #[doc(hidden)]
    pub fn plus(self, other: Self) -> Self {
        Self {
            ready: self.ready + other.ready,
            in_flight: self.in_flight + other.in_flight,
            delayed: self.delayed + other.delayed,
            dead_lettering: self.dead_lettering + other.dead_lettering,
            stuck: self.stuck + other.stuck,
            acknowledged: self.acknowledged + other.acknowledged,
            expired: self.expired + other.expired,
            dead_lettered: self.dead_lettered + other.dead_lettered,
            dropped: self.dropped + other.dropped,
            purged: self.purged + other.purged,
            succeeded: self.succeeded + other.succeeded,
            filtered: self.filtered + other.filtered,
            unexamined: self.unexamined + other.unexamined,
        }
    }
}

/// Returns the dead-letter topic of a queue whose settings name none.
pub fn default_dead_letter_topic(queue: &str) -> String {
    format!("{queue}.dead-letter")
}

/// Returns the name that users see for a partition's state.
pub fn state_name(state: QueuePartitionState) -> &'static str {
    match state {
        QueuePartitionState::Unspecified => "unknown",
        QueuePartitionState::Flowing => "flowing",
        QueuePartitionState::CaughtUp => "caught up",
        QueuePartitionState::NoWorkers => "no workers",
        QueuePartitionState::AllInFlight => "all in flight",
        QueuePartitionState::Delayed => "delayed until",
        QueuePartitionState::BlockedByKeys => "blocked by keys",
        QueuePartitionState::BlockedByTransaction => "blocked by transaction",
        QueuePartitionState::TooManyUnacknowledged => "too many unacknowledged",
        QueuePartitionState::WorkersReconnecting => "workers reconnecting",
        QueuePartitionState::Stuck => "stuck",
        QueuePartitionState::Stalled => "stalled",
        QueuePartitionState::Paused => "paused",
        QueuePartitionState::LeaderMissing => "leader missing",
    }
}

/// Returns the name that users see for a message's state.
pub fn message_state_name(state: QueueMessageState) -> &'static str {
    match state {
        QueueMessageState::Unspecified => "unknown",
        QueueMessageState::Ready => "ready",
        QueueMessageState::InFlight => "in_flight",
        QueueMessageState::Delayed => "delayed",
        QueueMessageState::DeadLettering => "dead_lettering",
        QueueMessageState::Stuck => "stuck",
    }
}

/// Derives a queue's outcomes from the counts of a broker before version 0.4.0. A message that
/// succeeded after a redrive then still counts as failed.
pub fn estimate_outcomes(counts: &v1::QueueCounts) -> QueueOutcomes {
    let failed = counts.dead_lettered.saturating_add(counts.dropped);
    QueueOutcomes {
        succeeded: counts.acknowledged.saturating_sub(failed),
        waiting_letters: (counts.dead_lettered == 0).then_some(0),
        ..QueueOutcomes::default()
    }
}

/// Returns whether a queue's name or its topic's name contains `text`, ignoring ASCII case.
pub fn matches_search(name: &str, topic: &str, text: &str) -> bool {
    let is_text = |part: &[u8]| part.eq_ignore_ascii_case(text.as_bytes());
    text.is_empty() || [name, topic].iter().any(|it| it.as_bytes().windows(text.len()).any(is_text))
}
