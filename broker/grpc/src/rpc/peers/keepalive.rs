//! Notices that a connection between nodes has stopped delivering (ADR 77).
//!
//! Each end of each connection applies one rule: it gives up after six seconds without input. Any
//! byte counts, so a slow network differs from a silent one.

use std::io;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior};

pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// A connection fails after this many intervals without input. Counting them, instead of the time,
/// keeps a pause of this node from being blamed on its peer.
const SILENT_INTERVALS_MAX: u32 = 6;
pub(super) const SILENCE_MAX: Duration = INTERVAL.saturating_mul(SILENT_INTERVALS_MAX);

/// Logs that a connection which this node has opened has failed for its silence.
pub(super) fn warn_of_silence(address: &str) {
    tracing::warn!(
        address,
        "a connection to a peer has delivered nothing for {SILENCE_MAX:?}; replacing it"
    );
}

pub(super) struct Keepalive {
    interval: Interval,
    /// The intervals that have ended since the last input.
    silent_intervals: u32,
}

impl Keepalive {
    pub(super) fn new() -> Self {
        let mut interval = tokio::time::interval(INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { interval, silent_intervals: 0 }
    }

    pub(super) fn record_input(&mut self) {
        self.silent_intervals = 0;
    }

    /// Waits for the end of an interval, and returns whether it had input. Fails if the peer has
    /// been silent for too long.
    pub(super) fn poll_interval(&mut self, context: &mut Context<'_>) -> Poll<io::Result<bool>> {
        ready!(self.interval.poll_tick(context));
        self.silent_intervals += 1;
        if self.silent_intervals > SILENT_INTERVALS_MAX {
            let why = format!("the peer has sent nothing for {SILENCE_MAX:?}");
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, why)));
        }
        Poll::Ready(Ok(self.silent_intervals == 1))
    }
}
