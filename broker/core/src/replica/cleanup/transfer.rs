//! Tracks other replicas' transfer of the compacted segments, which a compaction pass interrupts.

use std::time::Duration;

/// How long after its last advance a transfer counts as running. The receiver then needs the log.
const HOLD: Duration = Duration::from_secs(30);

/// How far a transfer has come. It only grows while the transfer is on course to end.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub(crate) struct TransferProgress {
    /// The passes that have interrupted it after it had made up for the earlier ones.
    pub(crate) setbacks: u64,
    /// The furthest [position](highwater_storage::CompactedSegment::position_at) that was served
    /// since the last pass.
    pub(crate) position: f64,
}

/// The state of the latest transfer. Times are monotonic.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    progress: TransferProgress,
    requested_at: Duration,
    running_until: Duration,
    /// When a pass replaced files, and the position by then, until the transfer has passed that again.
    setback: Option<(Duration, f64)>,
    undisturbed_until: Duration,
}

impl Transfer {
    /// Records a request for the bytes up to `position`.
    pub(crate) fn record_request(&mut self, now: Duration, position: f64) -> TransferProgress {
        if std::mem::replace(&mut self.requested_at, now) + HOLD <= now {
            (self.progress.position, self.setback) = (0.0, None);
        }
        if position > self.progress.position {
            (self.progress.position, self.running_until) = (position, now + HOLD);
            if let Some((at, _)) = self.setback.take_if(|(_, reached)| position > *reached) {
                self.undisturbed_until = now + (now - at);
            }
        }
        self.progress
    }

    pub(super) fn record_pass(&mut self, now: Duration) {
        let reached = std::mem::take(&mut self.progress.position);
        if !self.is_running(now) {
            self.setback = None;
        } else if self.setback.is_none() {
            self.setback = Some((now, reached));
            self.progress.setbacks += 1;
        }
    }

    pub(super) fn is_running(&self, now: Duration) -> bool {
        now < self.running_until
    }

    /// Whether the transfer has gained new data for as long as it took to make up for the last pass.
    /// If passes wait for that, it ends in at most twice the time.
    pub(super) fn has_outpaced_passes(&self, now: Duration) -> bool {
        self.setback.is_none() && self.undisturbed_until <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u32) -> Duration {
        Duration::from_secs(seconds as u64)
    }

    /// Copies one new offset a second, and repeats `repeated_per_s`, while every pass replaces all files
    /// as soon as it may. Returns the seconds until `end`, and the longest interval between passes.
    fn copy(end: f64, repeated_per_s: f64) -> (u32, u32) {
        let (mut transfer, mut progress) = (Transfer::default(), TransferProgress::default());
        let (mut position, mut reached, mut passed_at, mut longest) = (0.0_f64, 0.0_f64, 0, 0);
        for second in 1.. {
            position = (position + repeated_per_s).min(reached + 1.0).max(position + 1.0);
            reached = reached.max(position);
            let before =
                std::mem::replace(&mut progress, transfer.record_request(at(second), position));
            assert!(progress > before && transfer.is_running(at(second)));
            if position >= end {
                return (second, longest);
            }
            if second >= passed_at + 30 && transfer.has_outpaced_passes(at(second)) {
                transfer.record_pass(at(second));
                (position, longest, passed_at) = (0.0, longest.max(second - passed_at), second);
            }
        }
        unreachable!()
    }

    #[test]
    fn passes_do_not_wait_for_a_transfer_that_makes_up_quickly() {
        let (seconds, longest_interval) = copy(3_600.0, 1_000.0);
        assert!(seconds < 4_000 && longest_interval == 30, "{seconds}, {longest_interval}");
    }

    #[test]
    fn transfer_that_makes_up_slowly_ends_and_delays_no_pass_until_then() {
        let (seconds, longest_interval) = copy(3_600.0, 60.0);
        assert!(seconds <= 7_200 && longest_interval <= 122, "{seconds}, {longest_interval}");
    }

    #[test]
    fn receiver_that_keeps_failing_neither_advances_nor_holds_passes() {
        let mut transfer = Transfer::default();
        let mut request = |second| transfer.record_request(at(second), f64::from(second % 10));
        let first = (1..10).map(&mut request).next_back().unwrap();
        assert!((10..100).all(|second| request(second) == first));
        assert!(!transfer.is_running(at(100)));
        transfer.record_request(at(200), 1.0);
        assert!(transfer.is_running(at(200)), "the next transfer starts afresh");
    }
}
