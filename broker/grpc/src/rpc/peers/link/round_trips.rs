//! Measures a link's round-trip time with pings, which wait behind its data as Raft messages do.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The keepalive intervals that the median covers. One pause that a link survives is less than half.
const INTERVALS: usize = 16;

#[derive(Default)]
pub(super) struct RoundTrips {
    /// When the pings without a response were sent, oldest first.
    awaited: VecDeque<Instant>,
    /// The longest round trip that has ended in this interval.
    longest: Duration,
    /// The longest wait in each of the last intervals, latest first.
    history: [Duration; INTERVALS],
}

impl RoundTrips {
    /// Starts an interval, in which the caller sends one ping.
    pub(super) fn record_ping(&mut self) {
        let waited = self.awaited.front().map_or(Duration::ZERO, Instant::elapsed);
        self.history.rotate_right(1);
        self.history[0] = std::mem::take(&mut self.longest).max(waited);
        #[expect(clippy::disallowed_methods, reason = "the keepalive follows Tokio's clock")]
        self.awaited.push_back(Instant::now());
    }

    pub(super) fn record_pong(&mut self) {
        let took = self.awaited.pop_front().map_or(Duration::ZERO, |sent| sent.elapsed());
        self.longest = self.longest.max(took);
    }

    pub(super) fn median(&self) -> Duration {
        let mut history = self.history;
        *history.select_nth_unstable(INTERVALS / 2).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::peers::keepalive::{INTERVAL, SILENCE_MAX};

    async fn ping(round_trips: &mut RoundTrips, count: u64, response_after: Option<Duration>) {
        for _ in 0..count {
            round_trips.record_ping();
            if let Some(time) = response_after {
                tokio::time::advance(time).await;
                round_trips.record_pong();
            }
            tokio::time::advance(INTERVAL - response_after.unwrap_or_default()).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn median_follows_a_lasting_delay_but_not_one_pause() {
        let (fast, slow) = (Duration::from_millis(1), Duration::from_millis(600));
        let mut round_trips = RoundTrips::default();
        ping(&mut round_trips, 20, Some(fast)).await;
        ping(&mut round_trips, SILENCE_MAX.as_secs(), None).await;
        (0..SILENCE_MAX.as_secs()).for_each(|_| round_trips.record_pong());
        ping(&mut round_trips, 2, Some(fast)).await;
        assert_eq!(round_trips.median(), fast);
        ping(&mut round_trips, 9, Some(slow)).await;
        assert_eq!(round_trips.median(), slow);
        ping(&mut round_trips, 10, Some(fast)).await;
        assert_eq!(round_trips.median(), fast);
        // Behind a backlog, no response arrives at all.
        ping(&mut round_trips, 9, None).await;
        assert!(round_trips.median() >= INTERVAL);
    }
}
