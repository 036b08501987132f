//! A log of send failures, so that `flush` reports them to every clone of a producer.

use std::collections::VecDeque;

use parking_lot::Mutex;

use crate::error::SendError;

/// The most failures kept. At most one is added between two flushes, so this is rarely reached.
const ENTRIES_MAX: usize = 64;

/// The failure log. Each reader remembers the failure count at its last read.
#[derive(Debug, Default)]
pub(crate) struct Failures(Mutex<Log>);

#[derive(Debug, Default)]
struct Log {
    /// The total number of failures.
    count: u64,
    /// The highest count that any reader has seen.
    seen: u64,
    /// Each reader's first unseen failure, with its 1-based number, oldest first.
    entries: VecDeque<(u64, SendError)>,
}

impl Failures {
    /// Records a failure.
    pub(crate) fn record(&self, error: &SendError) {
        let mut log = self.0.lock();
        log.count += 1;
        // Only each reader's first unseen failure is needed. If no reader has seen the last kept
        // failure, every reader reaches that one or an earlier one first, so the new failure need
        // not be kept.
        if log.entries.back().is_some_and(|(number, _)| *number > log.seen) {
            return;
        }
        if log.entries.len() == ENTRIES_MAX {
            log.entries.pop_front();
        }
        let number = log.count;
        log.entries.push_back((number, error.clone()));
    }

    /// Returns the total number of failures.
    pub(crate) fn count(&self) -> u64 {
        self.0.lock().count
    }

    /// Returns the first failure after the first `seen` ones, and the current count.
    pub(crate) fn first_after(&self, seen: u64) -> (Option<SendError>, u64) {
        let mut log = self.0.lock();
        let first = log.entries.iter().find(|(number, _)| *number > seen);
        let first = first.map(|(_, error)| error.clone());
        log.seen = log.count;
        (first, log.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record_too_large(failures: &Failures, bytes: usize) {
        failures.record(&SendError::TooLarge { bytes, bytes_max: 0 });
    }

    fn first_after(failures: &Failures, seen: &mut u64) -> Option<usize> {
        let (first, count) = failures.first_after(*seen);
        *seen = count;
        match first? {
            SendError::TooLarge { bytes, .. } => Some(bytes),
            other => panic!("{other}"),
        }
    }

    #[test]
    fn each_reader_gets_the_first_failure_since_its_last_read() {
        let failures = Failures::default();
        let (mut one, mut two) = (0, 0);
        assert_eq!(first_after(&failures, &mut one), None);
        (1..=3).for_each(|number| record_too_large(&failures, number));
        assert_eq!(first_after(&failures, &mut one), Some(1));
        assert_eq!(first_after(&failures, &mut one), None);
        (4..=9).for_each(|number| record_too_large(&failures, number));
        assert_eq!(first_after(&failures, &mut one), Some(4));
        assert_eq!(first_after(&failures, &mut two), Some(1));
        assert_eq!(
            (first_after(&failures, &mut one), first_after(&failures, &mut two)),
            (None, None)
        );
        assert_eq!(failures.0.lock().entries.len(), 2, "only first unseen failures are stored");
    }
}
