//! Finds the queues whose messages are not being handled.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::shell;
use highwater_wire::stall::STALL_MS;
use highwater_wire::v1::{self, QueuePartitionState as State};

use super::groups::letter_finding;
use crate::access::Resource;
use crate::cluster::{QueueId, QueueView};
use crate::findings::Step;
use crate::findings::{Count, Finding, Kind};
use crate::service::inspection::InspectionService;
use crate::service::{Isolation, Statistics};

/// How long expired messages are reported. Failed schedules are listed for as long.
const EXPIRY_REPORTED_FOR: Duration = Duration::from_secs(24 * 60 * 60);

/// Each queue's number of expired messages, and when this node first saw that number. A queue
/// stores only the total, which would otherwise be reported forever.
#[derive(Default)]
pub(in crate::service::inspection) struct Expiries(HashMap<QueueId, (String, u64, Duration)>);

impl Expiries {
    /// Records a queue's total, and returns whether it has grown recently.
    fn observe(&mut self, id: QueueId, name: &str, expired: u64, now: Duration) -> bool {
        if expired == 0 {
            return false;
        }
        let (_, known, seen_at) = self.0.entry(id).or_insert_with(|| (name.to_owned(), 0, now));
        if expired > *known {
            *seen_at = now;
        }
        *known = expired;
        now < *seen_at + EXPIRY_REPORTED_FOR
    }
}

impl InspectionService {
    pub(super) async fn queue_findings(&self, statistics: &Statistics) -> Vec<Finding> {
        let (view, now) = (self.node.shared_view(), self.clock.monotonic());
        let exists = |id: QueueId, name: &str| view.queues.get(name).is_some_and(|it| it.id == id);
        self.expiries.lock().0.retain(|id, (name, ..)| exists(*id, name));
        let (mut findings, mut with_letters, mut with_backlog) =
            (Vec::new(), Vec::new(), Vec::new());
        for it in statistics.queues.iter().filter(|it| exists(it.queue.id, &it.queue.name)) {
            let (queue, counts) = (&it.queue, it.summary.counts.unwrap_or_default());
            if view.topic_of(queue).is_none() {
                let predicate =
                    "has lost its topic: delete the queue, and create it again if needed";
                let resource = Resource::Queue(&queue.name);
                findings.push(Finding::about(Kind::QueueWithoutTopic, resource, predicate));
                continue;
            }
            // Its backlog is the source cluster's.
            if view.mirrors.is_read_only(&queue.topic) {
                continue;
            }
            let has_expired = it.summary.partitions_missing == 0
                && self.expiries.lock().observe(queue.id, &queue.name, counts.expired, now);
            findings.extend(assess(&queue.name, &it.summary, has_expired));
            if queue.settings.dead_letter_target().is_some() && it.summary.partitions_missing == 0 {
                with_letters.push(Arc::clone(queue));
            }
            if it.summary.state() != State::CaughtUp {
                with_backlog.push(Arc::clone(queue));
            }
        }
        let (waiting, stalled) = futures::join!(
            self.queue_service.count_waiting_letters(&with_letters),
            self.backlog_findings(&with_backlog)
        );
        for (queue, waiting) in with_letters.iter().zip(waiting) {
            let finding = letter_finding(
                Kind::QueueDeadLetters,
                Resource::Queue(&queue.name),
                waiting.into(),
            );
            findings.extend(finding.map(|it| it.command("queue dead-letters")));
        }
        findings.extend(stalled);
        findings
    }

    /// Reports the queues that make no progress, that hold events beyond their retention, or that
    /// wait at a transaction which has been open for unusually long.
    async fn backlog_findings(&self, queues: &[Arc<QueueView>]) -> Vec<Finding> {
        let view = self.node.shared_view();
        let report = |kind, name: &str, predicate: &str| {
            Finding::about(kind, Resource::Queue(name), predicate).command("queue describe")
        };
        let (mut findings, mut names, mut ranges) = (Vec::new(), Vec::new(), Vec::new());
        let described = self.queue_service.describe_backlogs(queues).await;
        for (queue, backlog) in queues.iter().zip(described) {
            findings.extend(backlog.stall.map(|it| report(Kind::QueueStalled, &queue.name, &it)));
            if backlog.held_bytes > 0 {
                findings.push(held_events(queue, backlog.held_bytes));
            }
            for it in backlog.partitions {
                if it.state() == State::BlockedByTransaction
                    && let Some(placement) = view.placement(&queue.topic, it.partition)
                {
                    names.push(&queue.name);
                    ranges.push((placement.group, 0..0));
                }
            }
        }
        let backlogs = self.partitions.measure(&ranges, Isolation::Committed).await;
        let stalled_before_ms = self.clock.wall_ms() - STALL_MS;
        let blocked = names.into_iter().zip(backlogs).filter_map(|(name, backlog)| {
            (backlog?.held_by?.started_at_ms <= stalled_before_ms).then_some(name)
        });
        let mut blocked: Vec<&String> = blocked.collect();
        blocked.dedup();
        let predicate = "is blocked by an open transaction";
        findings.extend(blocked.into_iter().map(|it| report(Kind::QueueBlocked, it, predicate)));
        findings
    }
}

fn held_events(queue: &QueueView, bytes: u64) -> Finding {
    let QueueView { name, topic, .. } = queue;
    let predicate =
        format!("keeps {bytes} bytes of topic '{topic}' from its retention or compaction");
    let release = shell::command("queue alter", name, " --retention topic");
    let delete = shell::command("queue delete", name, "");
    Finding::about(Kind::QueueHoldsEvents, Resource::Queue(name), &predicate)
.advise(format!("let its workers finish the events; or give them up with 'broker-cli {release}' or 'broker-cli {delete}'"))
.remedy([Step::Run(&release)])
.remedy([Step::Run(&delete)])
.command("queue describe")
}

fn assess(name: &str, summary: &v1::QueueSummary, has_expired: bool) -> Vec<Finding> {
    let (queue, counts) = (Resource::Queue(name), summary.counts.unwrap_or_default());
    let is_partial = summary.partitions_missing > 0;
    let mut findings = Vec::new();
    let mut report = |kind, count: u64, verb: &str, noun: &str| {
        if count > 0 {
            let count = Count::new(count, is_partial);
            let command = if kind == Kind::QueueStuck { "queue stuck" } else { "queue describe" };
            let predicate = format!("{verb} {}", count.of(noun));
            findings.push(Finding::about(kind, queue, &predicate).count(count).command(command));
        }
    };
    report(Kind::QueueStuck, counts.stuck, "has", "stuck event");
    match summary.state() {
        // Busy workers do not poll the other partitions.
        State::NoWorkers if counts.in_flight == 0 => {
            report(Kind::QueueWithoutWorkers, counts.ready, "has no workers for", "ready event");
        }
        State::Paused => report(Kind::QueuePaused, counts.ready, "is paused with", "ready event"),
        _ => {}
    }
    if has_expired {
        report(Kind::MessagesExpired, counts.expired, "has so far lost", "expired event");
    }
    if is_partial {
        let partitions = Count::new(summary.partitions_missing.into(), false).of("partition");
        findings.push(Finding::unchecked(queue, &format!("{partitions} of {queue}")));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(state: State, counts: v1::QueueCounts) -> Vec<String> {
        let summary = v1::QueueSummary {
            counts: Some(counts),
            partitions_missing: (state == State::LeaderMissing).into(),
            state: state.into(),
            queue: None,
        };
        assess("q", &summary, true).into_iter().map(|it| it.message.text()).collect()
    }

    #[test]
    fn each_kind_of_trouble_is_reported_with_its_count() {
        let ready = v1::QueueCounts { ready: 7, ..Default::default() };
        assert!(texts(State::Flowing, ready).is_empty());
        assert!(texts(State::NoWorkers, v1::QueueCounts { in_flight: 1, ..ready }).is_empty());
        assert_eq!(texts(State::Paused, ready), ["queue 'q' is paused with 7 ready events"]);
        assert_eq!(
            texts(State::NoWorkers, v1::QueueCounts { stuck: 1, expired: 2, ..ready }),
            [
                "queue 'q' has 1 stuck event",
                "queue 'q' has no workers for 7 ready events",
                "queue 'q' has so far lost 2 expired events"
            ]
        );
        assert_eq!(
            texts(State::LeaderMissing, v1::QueueCounts { stuck: 2, ..ready }),
            [
                "queue 'q' has at least 2 stuck events",
                "1 partition of queue 'q' could not be checked"
            ]
        );
    }

    #[test]
    fn expired_messages_are_reported_for_a_day_after_each_increase() {
        let mut expiries = Expiries::default();
        let reported = [(0, 0), (5, 1), (5, 24), (5, 25), (6, 26)].map(|(total, hour)| {
            expiries.observe(1, "q", total, Duration::from_secs(hour * 3_600))
        });
        assert_eq!(reported, [false, true, true, false, true]);
    }
}
