//! Tracks other replicas' transfer of the compacted segments, which a compaction pass interrupts.

use std::time::Duration;

/// How long after its last request a transfer counts as running. The receiver then needs the log.
const HOLD: Duration = Duration::from_secs(30);
/// Half the default interval between sweeps, so that a transfer mostly fetches new data.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(15);

/// The progress of the latest transfer. Times are monotonic.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    running_until: Duration,
    /// The greatest end offset of a file that was served to its end.
    served_to: u64,
    /// When a pass replaced files, unless the transfer passed `served_to` soon afterwards.
    set_back_at: Option<Duration>,
}

impl Transfer {
    /// Records a request. `finished` is the end offset of the file, if that was its last chunk.
    pub(crate) fn record_request(&mut self, now: Duration, finished: Option<u64>) {
        if !self.is_running(now) {
            *self = Self::default();
        }
        self.running_until = now + HOLD;
        if let Some(offset) = finished.filter(|offset| *offset > self.served_to) {
            self.served_to = offset;
            self.set_back_at.take_if(|at| now < *at + RECOVERY_TIME_MAX);
        }
    }

    pub(super) fn record_pass(&mut self, now: Duration) {
        self.set_back_at.get_or_insert(now);
    }

    pub(super) fn is_running(&self, now: Duration) -> bool {
        now < self.running_until
    }

    /// Whether the transfer has quickly made up for every pass, so that it ends despite more.
    pub(super) fn outpaces_passes(&self) -> bool {
        self.set_back_at.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn transfer_of_any_length_outpaces_passes_that_replace_little() {
        let mut transfer = Transfer::default();
        for second in 1..3_600 {
            transfer.record_request(at(second), Some(second));
            assert!(transfer.is_running(at(second)) && transfer.outpaces_passes());
            if second % 30 == 0 {
                transfer.record_pass(at(second));
            }
        }
    }

    #[test]
    fn transfer_that_repeats_much_is_left_alone_until_it_ends() {
        let mut transfer = Transfer::default();
        (1..=30).for_each(|second| transfer.record_request(at(second), Some(second)));
        transfer.record_pass(at(30));
        for second in 31..100 {
            transfer.record_request(at(second), Some(second - 30));
            assert!(!transfer.outpaces_passes());
        }
        assert!(!transfer.is_running(at(99) + HOLD));
        transfer.record_request(at(200), None);
        assert!(transfer.outpaces_passes(), "the next transfer starts afresh");
    }
}
