//! Finds the queues that have ready messages and make no progress, and explains what they wait for.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::DescribedQueue;
use highwater_wire::stall::STALL_MS;
use highwater_wire::v1::{self, QueuePartitionState as State};

use super::{Detail, summarize_partitions};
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
    /// What the queue keeps from its topic's retention and compaction.
    pub(in crate::service) held_bytes: u64,
}

impl QueueService {
    /// Describes each queue's backlog, without checking permissions.
    pub(in crate::service) async fn describe_backlogs(
        &self,
        queues: &[Arc<QueueView>],
    ) -> Vec<Backlog> {
        let reports = self.collect_reports(queues, Detail::Counts, false).await;
        let describe = |(queue, reports): (&Arc<QueueView>, Vec<DescribedQueue>)| {
            let held_bytes = reports.iter().map(|report| report.held_bytes).sum();
            let (described, stall) = self.merge_reports(queue, reports);
            Backlog {
                partitions: described.description.unwrap_or_default().partitions,
                stall,
                held_bytes,
            }
        };
        queues.iter().zip(reports).map(describe).collect()
    }

    /// Returns the [`Backlog::stall`] of a queue, if `principal` may see it.
    pub async fn explain_stall(&self, principal: &Principal, name: &str) -> Option<String> {
        let is_visible = self.authorizer.may_see(principal, Resource::Queue(name));
        let queue = self.queue(name, 0).ok().filter(|_| is_visible)?;
        self.describe_backlogs(&[queue]).await.pop()?.stall
    }
}

/// If the queue has stalled, sets that state in its partitions with ready messages, and returns why.
pub(super) fn mark_stalled(
    queue: &QueueView,
    partitions: &mut [v1::QueuePartition],
    stall: Stall,
) -> Option<String> {
    // The default of `lock_max` says nothing about how long a job takes.
    let settings = &queue.settings;
    let job_max =
        if queue.overrides.contains_key("lock_max") { settings.lock_max } else { settings.lock };
    if stall.duration() < STALL_MIN.max(job_max) {
        return None;
    }
    let cause = explain(partitions, stall)?;
    for partition in
        partitions.iter_mut().filter(|it| it.counts.is_some_and(|counts| counts.ready > 0))
    {
        partition.set_state(State::Stalled);
    }
    Some(cause)
}

/// Explains a stall, unless another finding has its cause.
fn explain(partitions: &[v1::QueuePartition], stall: Stall) -> Option<String> {
    let summary = summarize_partitions(partitions);
    let v1::QueueCounts { ready, in_flight, .. } = summary.counts?;
    if ready == 0 {
        return None;
    }
    let blocked = partitions.iter().find_map(|it| Some((it.partition, it.blocking_offset?)));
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
    let seconds = stall.duration().as_secs();
    Some(format!("has made no progress for {seconds} s with {ready} ready: {cause}"))
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::QueueImage;

    use super::*;
    use crate::cluster::FEATURE_LEVEL;

    fn queue(key: &str, value: &str) -> QueueView {
        let (name, topic, settings) =
            ("jobs".into(), "orders".into(), [(key.into(), value.into())].into());
        QueueView::new(QueueImage { name, topic, settings, ..Default::default() }, FEATURE_LEVEL)
            .unwrap()
    }

    #[test]
    fn queue_stalls_only_after_the_time_that_it_allows_a_job() {
        for key in ["lock", "lock_max"] {
            let is_stalled = |minutes| {
                let counts = Some(v1::QueueCounts { ready: 3, in_flight: 1, ..Default::default() });
                let partition = v1::QueuePartition {
                    state: State::Flowing.into(),
                    counts,
                    ..Default::default()
                };
                let stall = Stall { waiting: Duration::from_mins(minutes), ..Stall::NONE };
                mark_stalled(&queue(key, "10m"), &mut [partition], stall).is_some()
            };
            assert_eq!([9, 10].map(is_stalled), [false, true], "{key}");
        }
    }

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
            let mut partitions = [partition];
            let cause = mark_stalled(&queue("lock", "30s"), &mut partitions, stall);
            assert_eq!(partitions[0].state() == State::Stalled, cause.is_some());
            cause.unwrap_or_default()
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
