//! Decides whether the wall clock can be trusted, since deletion by age is irreversible.
//!
//! The clock is compared with its own history and with other nodes' clocks. A real-time clock may
//! be wrong until it is synchronized, and a restored machine's clock is behind by the time that it
//! was suspended.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::env::Clock;
use crate::metrics::Metrics;

/// Clocks within this distance are considered to agree. Retention is not expected to need finer
/// precision.
pub(super) const CLOCK_SKEW_MAX_MS: i64 = 3_600_000;
/// Without peers, a clock that jumped forward is trusted after this long, which gives an operator
/// time to correct it.
const TRUST_DELAY_WITHOUT_PEERS: Duration = Duration::from_secs(24 * 3_600);
/// How long a peer's clock reading remains valid.
const PEER_READING_TTL: Duration = Duration::from_secs(60);

/// A wall clock that detects forward jumps.
#[derive(Debug)]
pub(super) struct WallClock {
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    state: Mutex<State>,
}

/// Clock readings, stored as offsets from this process's monotonic time. An offset stays constant
/// unless the clock is set.
#[derive(Debug, Default)]
struct State {
    trusted_ms: Option<i64>,
    /// When the untrusted jump was seen, and the offset after it.
    untrusted_jump: Option<(Duration, i64)>,
    /// The receive time and offset of each peer's last reading.
    peers: HashMap<u64, (Duration, i64)>,
}

impl WallClock {
    pub(super) fn new(clock: Arc<dyn Clock>, metrics: Arc<Metrics>) -> Self {
        Self { clock, metrics, state: Mutex::default() }
    }

    /// Records a peer's clock reading. 0 means that it sent none.
    pub(super) fn record_peer(&self, node: u64, wall_ms: i64) {
        if wall_ms != 0 {
            let now = self.clock.monotonic();
            self.state.lock().peers.insert(node, (now, clock_offset_ms(wall_ms, now)));
        }
    }

    /// Returns the wall-clock time, or `None` if it may be too far ahead: it is ahead of at least
    /// half of the peers, or there are no peers and it has recently jumped. A clock that is behind
    /// is harmless, because it deletes nothing early.
    pub(super) fn now_ms(&self) -> Option<i64> {
        let (now, wall_ms) = (self.clock.monotonic(), self.clock.wall_ms());
        let mut state = self.state.lock();
        let is_trusted = state.is_trusted(now, clock_offset_ms(wall_ms, now));
        let was_trusted = state.untrusted_jump.is_none();
        if is_trusted {
            state.trusted_ms = Some(clock_offset_ms(wall_ms, now));
            state.untrusted_jump = None;
        } else if was_trusted {
            state.untrusted_jump = Some((now, clock_offset_ms(wall_ms, now)));
        }
        drop(state);
        if is_trusted != was_trusted {
            self.metrics.set_clock_untrusted(!is_trusted);
            match is_trusted {
                true => {
                    tracing::info!("the clock is trusted again; deletion by age resumes")
                }
                false => tracing::warn!(
                    "this machine's clock is more than an hour ahead of the expected time; deletion by age is paused until the other nodes' clocks agree"
                ),
            }
        }
        is_trusted.then_some(wall_ms)
    }
}

impl State {
    fn is_trusted(&mut self, now: Duration, own: i64) -> bool {
        self.peers
            .retain(|_, (received_at, _)| now.saturating_sub(*received_at) <= PEER_READING_TTL);
        let is_far_ahead_of = |from: i64| own.saturating_sub(from) > CLOCK_SKEW_MAX_MS;
        if !self.peers.is_empty() {
            let ahead_of = self.peers.values().filter(|(_, other)| is_far_ahead_of(*other)).count();
            return ahead_of * 2 < self.peers.len();
        }
        if !self.trusted_ms.is_some_and(is_far_ahead_of) {
            return true;
        }
        match self.untrusted_jump {
            Some((since, to)) if own.abs_diff(to) <= CLOCK_SKEW_MAX_MS.unsigned_abs() => {
                now.saturating_sub(since) >= TRUST_DELAY_WITHOUT_PEERS
            }
            // Another jump restarts the waiting period.
            _ => {
                self.untrusted_jump = self.untrusted_jump.map(|_| (now, own));
                false
            }
        }
    }
}

fn clock_offset_ms(wall_ms: i64, now: Duration) -> i64 {
    wall_ms.saturating_sub(i64::try_from(now.as_millis()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    const YEAR_MS: i64 = 365 * 24 * HOUR_MS;

    #[derive(Debug, Default)]
    struct ManualClock {
        monotonic_ms: AtomicU64,
        error_ms: AtomicI64,
    }

    impl Clock for ManualClock {
        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.monotonic_ms.load(Relaxed))
        }

        fn wall_ms(&self) -> i64 {
            let elapsed = i64::try_from(self.monotonic().as_millis()).unwrap();
            1_700_000_000_000 + elapsed + self.error_ms.load(Relaxed)
        }
    }

    impl ManualClock {
        fn advance(&self, time: Duration) {
            self.monotonic_ms.fetch_add(u64::try_from(time.as_millis()).unwrap(), Relaxed);
        }
    }

    fn new() -> (Arc<ManualClock>, WallClock) {
        let clock = Arc::new(ManualClock::default());
        (Arc::clone(&clock), WallClock::new(clock, Arc::default()))
    }

    #[test]
    fn without_peers_a_forward_jump_is_trusted_after_a_day() {
        let (clock, wall) = new();
        assert!(wall.now_ms().is_some());
        clock.error_ms.store(HOUR_MS / 2, Relaxed);
        assert!(wall.now_ms().is_some(), "a half-hour correction is accepted");
        clock.error_ms.store(YEAR_MS, Relaxed);
        assert_eq!(wall.now_ms(), None);
        clock.error_ms.store(0, Relaxed);
        assert_eq!(wall.now_ms(), Some(clock.wall_ms()));
        clock.error_ms.store(YEAR_MS, Relaxed);
        assert_eq!(wall.now_ms(), None);
        clock.advance(TRUST_DELAY_WITHOUT_PEERS / 2);
        clock.error_ms.store(2 * YEAR_MS, Relaxed);
        assert_eq!(wall.now_ms(), None);
        clock.advance(TRUST_DELAY_WITHOUT_PEERS / 2);
        assert_eq!(wall.now_ms(), None, "the second jump restarts the wait");
        clock.advance(TRUST_DELAY_WITHOUT_PEERS / 2);
        assert_eq!(wall.now_ms(), Some(clock.wall_ms()));
    }

    #[test]
    fn peer_clocks_decide_when_available() {
        let (clock, wall) = new();
        let report_peers = |error_ms: [i64; 2]| {
            let correct = clock.wall_ms() - clock.error_ms.load(Relaxed);
            (2..).zip(error_ms).for_each(|(node, wrong)| wall.record_peer(node, correct + wrong));
        };
        // The clock is wrong from the start, before it is synchronized.
        clock.error_ms.store(YEAR_MS, Relaxed);
        report_peers([0, 0]);
        assert_eq!(wall.now_ms(), None);
        report_peers([YEAR_MS, 0]);
        assert_eq!(wall.now_ms(), None, "a tie is not enough");
        // All machines were suspended together.
        report_peers([YEAR_MS, YEAR_MS]);
        assert!(wall.now_ms().is_some());
        clock.error_ms.store(0, Relaxed);
        assert!(wall.now_ms().is_some(), "a clock that is behind is harmless");
    }
}
