//! Counts schedules by paging through their list.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use highwater_wire::schedule::PAGE_MAX;
use highwater_wire::v1::{self, ScheduleState};

use super::{InspectionService, LOOKUP_TIMEOUT};
use crate::access::{Principal, Resource};
use crate::findings::{Count, Finding, Kind};

/// A schedule that has been due for this long is late. The shipped alert has the same threshold.
const LATE_MS: i64 = 60_000;
/// The most pages that one scan reads.
const PAGES_MAX: usize = 50;

impl InspectionService {
    /// Reports the late and the failed schedules of each topic that `principal` may see.
    pub(super) async fn schedule_findings(&self, principal: &Principal) -> Vec<Finding> {
        let mut tally = Tally { now_ms: self.clock.wall_ms(), counts: BTreeMap::new() };
        // A healthy cluster's scan ends at the first schedule.
        let is_complete = self.scan_schedules("", 1, |it, _| tally.add(it)).await;
        let mut findings = Vec::new();
        for ((kind, name), count) in tally.counts {
            let (topic, count) = (Resource::Topic(&name), Count::new(count, !is_complete));
            let predicate = match kind {
                Kind::SchedulesLate => format!("has {} over a minute late", count.of("schedule")),
                _ => format!("has {} that failed in the last day", count.of("schedule")),
            };
            if self.authorizer.may_see(principal, topic) {
                let finding = Finding::about(kind, topic, &predicate);
                findings.push(finding.count(count).command("schedule list --topic="));
            }
        }
        findings.extend(
            (!is_complete).then(|| Finding::unchecked(Resource::Cluster, "some schedules")),
        );
        findings
    }

    /// Counts a topic's pending schedules, and returns a phrase for them.
    pub(super) async fn pending_schedules(&self, topic: &str) -> (Count, String) {
        let (mut pending, mut recurring) = (0, 0);
        let scan = self.scan_schedules(topic, PAGE_MAX, |schedule, recurs| {
            if schedule.state() != ScheduleState::Failed {
                pending += 1;
                recurring += u64::from(recurs);
            }
            ControlFlow::Continue(())
        });
        let is_complete = scan.await;
        let count = Count::new(pending, !is_complete);
        let phrase = count.of("pending schedule");
        (count, if recurring == 0 { phrase } else { format!("{phrase} ({recurring} recurring)") })
    }

    /// Visits the schedules of `topic`, or all if it is empty, in the order of the time at which
    /// they are due or failed, with whether each recurs. Returns false if it had to give up.
    async fn scan_schedules(
        &self,
        topic: &str,
        first_page_size: u32,
        mut visit: impl FnMut(v1::Schedule, bool) -> ControlFlow<()> + Send,
    ) -> bool {
        let (topic, deadline) = (topic.to_owned(), self.schedules.deadline(Some(LOOKUP_TIMEOUT)));
        let mut request =
            v1::ScheduleServiceListRequest { topic, limit: first_page_size, ..Default::default() };
        // An occurrence between two pages moves its schedule into the later one.
        let mut recurring_ids = BTreeSet::new();
        let mut visit = |listed: v1::ListedSchedule| {
            let (schedule, recurs) =
                (listed.schedule.unwrap_or_default(), listed.recurring.is_some());
            let is_new = !recurs || recurring_ids.insert(schedule.id.clone());
            if is_new { visit(schedule, recurs) } else { ControlFlow::Continue(()) }
        };
        let scan = async {
            for _ in 0..PAGES_MAX {
                let list = v1::ListSchedulesRequest {
                    filter: Some(request.clone()),
                    ..Default::default()
                };
                let page = self.schedules.list(list, |_| true, deadline).await.ok()?;
                let has_stopped = page.schedules.into_iter().try_for_each(&mut visit).is_break();
                if has_stopped || page.next_page_token.is_empty() {
                    return Some(());
                }
                (request.page_token, request.limit) = (page.next_page_token, PAGE_MAX);
            }
            None
        };
        matches!(tokio::time::timeout(LOOKUP_TIMEOUT, scan).await, Ok(Some(())))
    }
}

/// The late and the failed schedules, by topic.
struct Tally {
    now_ms: i64,
    counts: BTreeMap<(Kind, String), u64>,
}

impl Tally {
    /// Stops at the first schedule that is not due yet.
    fn add(&mut self, schedule: v1::Schedule) -> ControlFlow<()> {
        let kind = match (schedule.state(), self.now_ms.saturating_sub(schedule.at_ms)) {
            (ScheduleState::Failed, _) => Kind::SchedulesFailed,
            (_, LATE_MS..) => Kind::SchedulesLate,
            (_, 0..) => return ControlFlow::Continue(()),
            _ => return ControlFlow::Break(()),
        };
        *self.counts.entry((kind, schedule.topic)).or_default() += 1;
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tally_counts_late_and_failed_schedules_until_one_is_in_the_future() {
        use ScheduleState::{Failed, Publishing, Scheduled};
        let mut tally = Tally { now_ms: 100_000, counts: BTreeMap::new() };
        let listed = [
            (Publishing, 0),
            (Scheduled, 40_000),
            (Scheduled, 99_000),
            (Failed, 900_000),
            (Scheduled, 100_001),
        ];
        let stops = listed.map(|(state, at_ms)| {
            tally.add(v1::Schedule { state: state.into(), at_ms, ..Default::default() }).is_break()
        });
        assert_eq!(stops, [false, false, false, false, true]);
        let counts: Vec<_> = tally.counts.into_iter().map(|((kind, _), it)| (kind, it)).collect();
        assert_eq!(counts, [(Kind::SchedulesLate, 2), (Kind::SchedulesFailed, 1)]);
    }
}
