//! The findings that a node has about itself. Any of its parts may post one.
//!
//! A finding here continues the words "node N: ".

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::v1;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Finding, Kind, Severity};

/// A failure is reported once it has recurred for this long.
const LASTING: Duration = Duration::from_secs(10);
/// A failure has ended if it does not recur within this time. A problem holds up maintenance, so it
/// gets less than a notice, whose task may retry only rarely.
const PROBLEM_QUIET: Duration = Duration::from_secs(15);
const NOTICE_QUIET: Duration = Duration::from_secs(60);

/// A failure that its task retries. Times are monotonic.
#[derive(Debug)]
struct Recurring {
    latest: Finding,
    first_at: Duration,
    last_at: Duration,
}

#[derive(Debug, Default)]
struct Posted {
    now: Duration,
    conditions: BTreeMap<Kind, Vec<Finding>>,
    failures: BTreeMap<Kind, Recurring>,
}

/// A node's own findings.
#[derive(Debug, Default)]
pub struct FindingBoard {
    posted: Mutex<Posted>,
    /// Counts the requests for a check that the node could start again.
    pub start_checks_requested: watch::Sender<u64>,
    /// The highest request that a finished check has followed.
    pub start_checks_done: watch::Sender<u64>,
}

impl FindingBoard {
    /// Replaces the findings of one kind, which stay until the next call.
    pub fn set(&self, kind: Kind, findings: impl IntoIterator<Item = Finding>) {
        let findings = findings.into_iter().collect();
        self.posted.lock().conditions.insert(kind, findings);
    }

    /// Records a failure that will be retried. It is a finding only while it keeps recurring.
    pub fn record_failure(&self, finding: Finding) {
        let Posted { now, failures, .. } = &mut *self.posted.lock();
        let first_at = failures.get(&finding.kind).map_or(*now, |it| it.first_at);
        failures.insert(finding.kind, Recurring { latest: finding, first_at, last_at: *now });
    }

    /// Sets the monotonic time, so that those who record failures need no clock.
    pub(crate) fn advance(&self, now: Duration) {
        let mut posted = self.posted.lock();
        posted.now = now;
        posted.failures.retain(|kind, it| {
            let is_problem = kind.severity() == Severity::Problem;
            now < it.last_at + if is_problem { PROBLEM_QUIET } else { NOTICE_QUIET }
        });
    }

    pub(crate) fn has(&self, kind: Kind) -> bool {
        self.posted.lock().conditions.get(&kind).is_some_and(|it| !it.is_empty())
    }

    pub(crate) fn current(&self) -> Vec<v1::HealthFinding> {
        let posted = self.posted.lock();
        let lasting = posted.failures.values().filter(|it| it.last_at >= it.first_at + LASTING);
        let all = posted.conditions.values().flatten().chain(lasting.map(|it| &it.latest));
        all.map(|finding| finding.message.clone()).collect()
    }

    /// Requests a check that the node could start again, and waits for it if anything makes them.
    pub(crate) async fn check_start(&self) {
        let mut request = 0;
        self.start_checks_requested.send_modify(|count| {
            *count += 1;
            request = *count;
        });
        if self.start_checks_requested.receiver_count() > 0 {
            _ = self.start_checks_done.subscribe().wait_for(|done| *done >= request).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_is_a_finding_only_while_it_keeps_recurring() {
        let board = FindingBoard::default();
        let at = |seconds: u64, fails: bool| {
            board.advance(Duration::from_secs(seconds));
            if fails {
                board.record_failure(Kind::ConnectionsRejected.of_cluster(seconds.to_string()));
            }
            Vec::from_iter(board.current().into_iter().map(|it| it.cause))
        };
        for (seconds, fails) in [(0, true), (14, false), (20, true), (29, true)] {
            assert_eq!(at(seconds, fails), [""; 0], "at {seconds} s");
        }
        assert_eq!(at(30, true), ["30"]);
        assert_eq!(at(44, false), ["30"]);
        assert_eq!(at(45, false), [""; 0]);
    }
}
