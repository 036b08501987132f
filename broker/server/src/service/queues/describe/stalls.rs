//! Finds the queues that have ready messages and make no progress, and explains what they wait for.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::DescribedQueue;
use highwater_wire::stall::STALL_MS;
use highwater_wire::v1::{self, QueuePartitionState as State};

use super::{Detail, summarize};
use crate::access::{Principal, Resource};
use crate::cluster::QueueView;
use crate::queues::Stall;
use crate::service::queues::QueueService;

/// Consumer groups count as stuck after the same time.
const STALL_MIN: Duration = Duration::from_millis(STALL_MS.unsigned_abs());

/// Returns the lack of progress in the partitions of one node's report.
pub(super) fn stall_of(report: &DescribedQueue) -> Stall {
    if report.partitions.is_empty() {
        return Stall::NONE;
    }
    let [waiting, idle] = [report.waiting_ms, report.idle_ms].map(Duration::from_millis);
    Stall { waiting, idle, is_probing: report.is_probing }
}

/// Includes a partition's lack of progress in a report that does not list the partition yet.
pub(super) fn add_partition(report: &mut DescribedQueue, stall: Stall) {
    let Stall { waiting, idle, is_probing } = stall_of(report).merge(stall);
    report.is_probing = is_probing;
    [report.waiting_ms, report.idle_ms] =
        [waiting, idle].map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
}

/// The state and the counts of a queue's partitions.
pub(in crate::service) struct Backlog {
    pub(in crate::service) partitions: Vec<v1::QueuePartition>,
    /// If the queue has stalled: a clause without a subject, which explains why.
    pub(in crate::service) stall: Option<String>,
}

impl QueueService {
    /// Describes each queue's backlog, without checking permissions.
    pub(in crate::service) async fn describe_backlogs(
        &self,
        queues: &[Arc<QueueView>],
    ) -> Vec<Backlog> {
        let reports = self.collect_reports(queues, Detail::Counts, false).await;
        let describe = |(queue, reports): (&Arc<QueueView>, Vec<DescribedQueue>)| {
            let stall = reports.iter().map(stall_of).fold(Stall::NONE, Stall::merge);
            let described = self.merge_reports(queue, reports).description.unwrap_or_default();
            let stall = explain(&described, stall);
            Backlog { partitions: described.partitions, stall }
        };
        queues.iter().zip(reports).map(describe).collect()
    }

    /// Returns the [`Backlog::stall`] of a queue, if `principal` may see it.
    pub(crate) async fn explain_stall(&self, principal: &Principal, name: &str) -> Option<String> {
        let is_visible = self.authorizer.may_see(principal, Resource::Queue(name));
        let queue = self.queue(name, 0).ok().filter(|_| is_visible)?;
        self.describe_backlogs(&[queue]).await.pop()?.stall
    }
}

/// Explains a stall, unless it is short, or another finding has its cause.
fn explain(queue: &v1::QueueServiceGetResponse, stall: Stall) -> Option<String> {
    let (summary, stalled_for) = (summarize(queue), stall.duration());
    let v1::QueueCounts { ready, in_flight, .. } = summary.counts?;
    if stalled_for < STALL_MIN || ready == 0 {
        return None;
    }
    let blocked = queue.partitions.iter().find_map(|it| Some((it.partition, it.blocking_offset?)));
    let blocker = blocked.map_or_else(
        || "an earlier event".to_owned(),
        |(partition, offset)| format!("offset {offset} of partition {partition}"),
    );
    let cause = match summary.state() {
        State::LeaderMissing | State::Paused | State::BlockedByTransaction => return None,
        State::NoWorkers if in_flight == 0 => return None,
        _ if stall.is_probing => "its subscribers miss their acknowledgement deadlines".to_owned(),
        State::BlockedByKeys => {
            format!("they wait for {blocker} to be finished, to keep their order")
        }
        State::TooManyUnacknowledged => {
            format!("it has reached unacked_max, and waits for {blocker} to be finished")
        }
        _ if in_flight > 0 => {
            format!("its workers hold {in_flight} unsettled, and take no new ones")
        }
        _ => "its workers are connected, but finish none".to_owned(),
    };
    let seconds = stalled_for.as_secs();
    Some(format!("has made no progress for {seconds} s with {ready} ready: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_is_explained_unless_it_is_short_or_has_its_own_finding() {
        let long = Stall { waiting: STALL_MIN, ..Stall::NONE };
        let cause = |state: State, in_flight, stall| {
            let partition = v1::QueuePartition {
                state: state.into(),
                counts: Some(v1::QueueCounts { ready: 3, in_flight, ..Default::default() }),
                blocking_offset: Some(7),
                ..Default::default()
            };
            let queue =
                v1::QueueServiceGetResponse { partitions: vec![partition], ..Default::default() };
            explain(&queue, stall).unwrap_or_default()
        };
        assert_eq!(
            cause(State::Flowing, 2, long),
            "has made no progress for 35 s with 3 ready: its workers hold 2 unsettled, and take no new ones"
        );
        assert!(cause(State::Flowing, 0, long).ends_with("connected, but finish none"));
        assert!(cause(State::BlockedByKeys, 1, long).contains("offset 7 of partition 0"));
        assert_eq!(cause(State::Flowing, 2, Stall { idle: STALL_MIN / 2, ..long }), "");
        assert!(
            cause(State::Flowing, 1, Stall { is_probing: true, ..long }).ends_with("deadlines")
        );
        assert_eq!(cause(State::NoWorkers, 0, long), "");
    }
}
