//! Attributes a failure to its event or to an outage, when too few events arrive for the circuit
//! breaker to open.
//!
//! An event is at fault if it fails while others succeed, or while no other event is failing. If
//! several fail and none succeeds, a dependency is probably down, and the failures do not count
//! against the events.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use parking_lot::Mutex;

/// Tracks which events are failing. Events that succeed take no lock.
#[derive(Debug, Default)]
pub(super) struct FailureAttribution {
    /// A logical clock.
    now: AtomicU64,
    /// When an event last succeeded.
    last_success: AtomicU64,
    /// The time of the first failure of each failing event in progress.
    failing: Mutex<BTreeSet<u64>>,
}

/// The failure state of one event in progress.
#[derive(Debug)]
pub(super) struct TrackedEvent<'a> {
    /// The logical time of the event's first failure.
    since: Option<u64>,
    /// The logical time of its latest failure.
    latest: Option<u64>,
    attribution: &'a FailureAttribution,
}

impl FailureAttribution {
    /// Starts tracking an event.
    pub(super) fn track(&self) -> TrackedEvent<'_> {
        TrackedEvent { since: None, latest: None, attribution: self }
    }

    fn next(&self) -> u64 {
        self.now.fetch_add(1, SeqCst) + 1
    }
}

impl TrackedEvent<'_> {
    /// Records that the event was handled.
    pub(super) fn record_success(&self) {
        self.attribution.last_success.fetch_max(self.attribution.next(), SeqCst);
    }

    /// Returns whether an event has succeeded since this one last failed.
    pub(super) fn has_seen_success_since_failure(&self) -> bool {
        self.latest.is_some_and(|latest| self.attribution.last_success.load(SeqCst) > latest)
    }

    /// Records a failure. Returns true if the event is at fault.
    pub(super) fn record_failure(&mut self) -> bool {
        let mut failing = self.attribution.failing.lock();
        let now = *self.latest.insert(self.attribution.next());
        let since = *self.since.get_or_insert(now);
        failing.insert(since);
        failing.len() == 1 || self.attribution.last_success.load(SeqCst) > since
    }
}

impl Drop for TrackedEvent<'_> {
    fn drop(&mut self) {
        if let Some(since) = self.since {
            self.attribution.failing.lock().remove(&since);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_that_fails_alone_or_among_successes_is_at_fault() {
        let attribution = FailureAttribution::default();
        let mut bad = attribution.track();
        assert!(bad.record_failure() && bad.record_failure());
        let good = attribution.track();
        good.record_success();
        assert!(bad.record_failure());
    }

    #[test]
    fn events_that_fail_together_are_not_at_fault_until_another_is_handled() {
        let attribution = FailureAttribution::default();
        let (mut one, mut two) = (attribution.track(), attribution.track());
        assert!(one.record_failure(), "no other event is failing yet");
        assert!(!two.record_failure() && !one.record_failure());
        attribution.track().record_success();
        assert!(two.record_failure() && one.record_failure());
        drop(two);
        let mut three = attribution.track();
        assert!(!three.record_failure(), "no event has succeeded since it failed");
        drop(one);
        assert!(three.record_failure(), "no other event is failing now");
    }
}
