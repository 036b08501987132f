//! Decides whether a consumer group is catching up, and when it will be done.

use std::ops::AddAssign;

/// A group keeps up while its lag is at most this many seconds of new events. Committed offsets
/// trail by up to a commit interval, which is 5 seconds for Kafka's consumers.
const KEEPING_UP_S: f64 = 10.0;
/// Two rates count as equal if they differ by at most this share of the larger one.
const RATE_TOLERANCE: f64 = 0.05;

/// A sum over partitions, some of which may not have reported their part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Total<T> {
    /// The sum of the parts that are known.
    pub known: T,
    /// Partitions whose part is unknown.
    pub unknown_partitions: usize,
}

/// Uncommitted events.
pub type Lag = Total<i64>;
/// Events per second.
pub type Rate = Total<f64>;

impl<T: Default> Total<T> {
    /// The total of one partition.
    pub fn of(part: Option<T>) -> Self {
        Self { unknown_partitions: usize::from(part.is_none()), known: part.unwrap_or_default() }
    }

    /// Returns the sum if every part is known.
    pub fn complete(self) -> Option<T> {
        (self.unknown_partitions == 0).then_some(self.known)
    }
}

impl<T: AddAssign> AddAssign for Total<T> {
    fn add_assign(&mut self, other: Self) {
        self.known += other.known;
        self.unknown_partitions += other.unknown_partitions;
    }
}

/// The work that a group has left in some partitions, and how fast that changes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Backlog {
    pub lag: Lag,
    /// The age of the oldest uncommitted event, if it could be read.
    pub lag_ms: Option<i64>,
    /// Since when events have waited without a commit, in the partition that is stuck longest.
    pub stuck_since_ms: Option<i64>,
    /// An upper bound of the events that open transactions hide. `lag` does not include them.
    pub held_back: u64,
    /// When the oldest transaction began at which the group waits.
    pub held_since_ms: Option<i64>,
    /// Whether the group also reads topics that the caller may not see.
    pub is_partial: bool,
    pub published: Rate,
    /// How fast the committed offsets advance.
    pub consumed: Rate,
}

/// Where a group's lag is heading.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Progress {
    /// No event is known to be waiting, but the lag of some partition is unknown.
    Unknown,
    CaughtUp,
    /// Only the events of the last few seconds are uncommitted.
    KeepingUp,
    CatchingUp {
        done_in_ms: i64,
    },
    /// It consumes no faster than events arrive.
    NotCatchingUp,
    FallingBehind {
        events_per_s: f64,
    },
    /// It has members, but does not commit the events that wait in some partition.
    Stuck {
        since_ms: i64,
    },
    /// It has no members, and nothing commits the events that wait.
    Stopped {
        since_ms: i64,
    },
    /// It waits for an open transaction to end.
    HeldBack {
        since_ms: i64,
    },
    /// Events are waiting, and there is no trend yet.
    Behind,
}

impl AddAssign for Backlog {
    fn add_assign(&mut self, other: Self) {
        self.lag += other.lag;
        self.lag_ms = self.lag_ms.max(other.lag_ms);
        self.stuck_since_ms = self.stuck_since_ms.into_iter().chain(other.stuck_since_ms).min();
        self.held_back += other.held_back;
        self.held_since_ms = self.held_since_ms.into_iter().chain(other.held_since_ms).min();
        self.is_partial |= other.is_partial;
        self.published += other.published;
        self.consumed += other.consumed;
    }
}

impl std::iter::Sum for Backlog {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        let mut sum = Self::default();
        parts.for_each(|part| sum += part);
        sum
    }
}

impl Backlog {
    pub fn progress(&self, has_members: bool) -> Progress {
        // A group that follows a transactional producer waits briefly all the time.
        let is_brief = self.consumed.known > 0.0
            && self.lag_ms.is_some_and(|ms| ms as f64 <= KEEPING_UP_S * 1_000.0);
        if let (None, Some(since_ms), false) = (self.stuck_since_ms, self.held_since_ms, is_brief) {
            return Progress::HeldBack { since_ms };
        }
        match (self.stuck_since_ms, self.lag.complete()) {
            (Some(since_ms), _) if has_members => Progress::Stuck { since_ms },
            (Some(since_ms), _) => Progress::Stopped { since_ms },
            (None, Some(0)) if self.is_partial => Progress::Unknown,
            (None, _) if self.is_partial => Progress::Behind,
            (None, Some(0)) if self.held_back > 0 => Progress::KeepingUp,
            (None, Some(0)) => Progress::CaughtUp,
            (None, None) if self.lag.known == 0 => Progress::Unknown,
            (None, _) => self.trend(has_members).unwrap_or(Progress::Behind),
        }
    }

    fn trend(&self, has_members: bool) -> Option<Progress> {
        let lag = self.lag.complete()? as f64;
        let (published, consumed) = (self.published.complete()?, self.consumed.complete()?);
        let gain = consumed - published;
        if consumed > 0.0 && lag <= published * KEEPING_UP_S {
            Some(Progress::KeepingUp)
        } else if gain.abs() <= published.max(consumed) * RATE_TOLERANCE {
            (consumed > 0.0).then_some(Progress::NotCatchingUp)
        } else if gain > 0.0 {
            #[expect(clippy::cast_possible_truncation, reason = "an estimate; the cast saturates")]
            let done_in_s = (lag / gain).ceil() as i64;
            Some(Progress::CatchingUp { done_in_ms: done_in_s.saturating_mul(1_000) })
        } else if has_members {
            Some(Progress::FallingBehind { events_per_s: -gain })
        } else {
            // Its last member has just left, or its clients commit without joining.
            (consumed > 0.0).then_some(Progress::NotCatchingUp)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backlog(lag: i64, published: f64, consumed: f64) -> Backlog {
        Backlog {
            lag: Lag::of(Some(lag)),
            published: Rate::of(Some(published)),
            consumed: Rate::of(Some(consumed)),
            ..Backlog::default()
        }
    }

    #[test]
    fn progress_follows_from_the_lag_and_both_rates() {
        for (lag, published, consumed, expected) in [
            (0, 100.0, 0.0, Progress::CaughtUp),
            (400, 100.0, 70.0, Progress::KeepingUp),
            (6_000, 100.0, 200.0, Progress::CatchingUp { done_in_ms: 60_000 }),
            (5, 0.0, 2.0, Progress::CatchingUp { done_in_ms: 3_000 }),
            (6_000, 100.0, 102.0, Progress::NotCatchingUp),
            (6_000, 100.0, 60.0, Progress::FallingBehind { events_per_s: 40.0 }),
            (10, 100.0, 0.0, Progress::FallingBehind { events_per_s: 100.0 }),
            (10, 0.0, 0.0, Progress::Behind),
        ] {
            assert_eq!(backlog(lag, published, consumed).progress(true), expected);
        }
    }

    #[test]
    fn group_without_members_is_not_falling_behind() {
        let progress = |consumed| backlog(6_000, 100.0, consumed).progress(false);
        assert_eq!(progress(0.0), Progress::Behind);
        assert_eq!(progress(60.0), Progress::NotCatchingUp);
        assert_eq!(progress(200.0), Progress::CatchingUp { done_in_ms: 60_000 });
    }

    #[test]
    fn group_at_an_open_transaction_is_never_caught_up() {
        let progress = |lag_ms, consumed| {
            let (lag_ms, held_since_ms) = (Some(lag_ms), Some(7));
            Backlog { lag_ms, held_back: 3, held_since_ms, ..backlog(0, 9.0, consumed) }
                .progress(true)
        };
        assert_eq!(progress(100, 9.0), Progress::KeepingUp);
        assert_eq!(progress(100, 0.0), Progress::HeldBack { since_ms: 7 });
        assert_eq!(progress(60_000, 9.0), Progress::HeldBack { since_ms: 7 });
    }

    #[test]
    fn unknown_partition_prevents_an_estimate() {
        let unknown = Backlog { lag: Lag::of(None), ..Backlog::default() };
        let with_unknown = |known| [known, unknown].into_iter().sum::<Backlog>().progress(true);
        assert_eq!(with_unknown(backlog(0, 0.0, 0.0)), Progress::Unknown);
        assert_eq!(with_unknown(backlog(6_000, 100.0, 200.0)), Progress::Behind);
        let unmeasured = Backlog { published: Rate::of(None), ..backlog(6_000, 0.0, 200.0) };
        assert_eq!(unmeasured.progress(true), Progress::Behind);
    }

    #[test]
    fn one_stuck_partition_outweighs_the_progress_of_the_others() {
        let stuck = |since_ms| Backlog { stuck_since_ms: Some(since_ms), ..backlog(1, 0.0, 0.0) };
        let sum: Backlog = [backlog(6_000, 100.0, 200.0), stuck(9), stuck(7)].into_iter().sum();
        assert_eq!(sum.progress(true), Progress::Stuck { since_ms: 7 });
        assert_eq!(sum.progress(false), Progress::Stopped { since_ms: 7 });
    }
}
