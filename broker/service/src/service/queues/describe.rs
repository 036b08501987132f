//! Reports on queues: their counts, workers and unfinished messages. A partition whose leader does
//! not respond is reported as such, instead of failing the request.

mod stalls;
mod statistics;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt, StreamExt};
use highwater_wire::internal::call_queue_request::Request;
use highwater_wire::internal::{CallQueueRequest, DescribeQueues, DescribedQueue};
use highwater_wire::queue::{estimate_outcomes, matches_search};
use highwater_wire::v1::{self, QueuePartitionState as State};

use super::routing::CONCURRENT_CALLS_MAX;
use super::{QueueService, count_or, select_partitions};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{NodeId, QueueId, QueueView};
use crate::error::BrokerError;
use crate::metrics::QueueFigures;
use crate::queues::{QueuePartition, Stall};
use crate::service::error::invalid;
use crate::service::{CallError, count};

const PAGE_MAX: usize = 1_000;
const STUCK_PAGE_DEFAULT: usize = 100;
const WORKERS_MAX: usize = 1_000;
/// How long a node waits for the partitions that it leads.
const PARTITIONS_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long a request waits for another node.
const NODE_WAIT_MAX: Duration = Duration::from_secs(3);

/// The states of partitions, from the one that most needs attention to the one that needs none.
const STATES_BY_URGENCY: [State; 13] = [
    State::LeaderMissing,
    State::Paused,
    State::Stalled,
    State::TooManyUnacknowledged,
    State::NoWorkers,
    State::BlockedByKeys,
    State::WorkersReconnecting,
    State::Flowing,
    State::AllInFlight,
    State::Delayed,
    State::BlockedByTransaction,
    State::Stuck,
    State::CaughtUp,
];

/// How much a description includes. Each level includes the earlier ones.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Detail {
    Counts,
    /// The workers, and the age of the oldest message.
    Workers,
    /// Which messages are finished, for a backup.
    Progress,
}

/// Adds up the partitions of a described queue.
pub(crate) fn summarize(described: &v1::QueueServiceGetResponse) -> v1::QueueSummary {
    v1::QueueSummary {
        queue: described.queue.clone(),
        ..summarize_partitions(&described.partitions)
    }
}

fn summarize_partitions(partitions: &[v1::QueuePartition]) -> v1::QueueSummary {
    let states = || partitions.iter().map(v1::QueuePartition::state);
    let state = STATES_BY_URGENCY.into_iter().find(|urgent| states().any(|it| it == *urgent));
    v1::QueueSummary {
        queue: None,
        counts: Some(total_counts(partitions)),
        partitions_missing: count(states().filter(|it| *it == State::LeaderMissing).count()),
        state: state.unwrap_or_default().into(),
    }
}

/// Like [`summarize`], with the outcomes.
pub fn status_of(described: &v1::DescribeQueueResponse) -> v1::QueueStatus {
    let parts = || described.outcomes.iter();
    let outcomes = v1::QueueOutcomes {
        succeeded: parts().map(|it| it.succeeded).sum(),
        purged: parts().map(|it| it.purged).sum(),
        filtered: parts().map(|it| it.filtered).sum(),
        unexamined: parts().map(|it| it.unexamined).sum(),
        waiting_letters: parts().map(|it| it.waiting_letters).sum(),
    };
    let summary = described.description.as_ref().map(summarize);
    v1::QueueStatus { summary, outcomes: Some(outcomes) }
}

fn total_counts(partitions: &[v1::QueuePartition]) -> v1::QueueCounts {
    let counts = partitions.iter().filter_map(|partition| partition.counts);
    counts.fold(v1::QueueCounts::default(), |sum, counts| v1::QueueCounts {
        ready: sum.ready + counts.ready,
        in_flight: sum.in_flight + counts.in_flight,
        delayed: sum.delayed + counts.delayed,
        dead_lettering: sum.dead_lettering + counts.dead_lettering,
        stuck: sum.stuck + counts.stuck,
        acknowledged: sum.acknowledged + counts.acknowledged,
        expired: sum.expired + counts.expired,
        dead_lettered: sum.dead_lettered + counts.dead_lettered,
        dropped: sum.dropped + counts.dropped,
    })
}

/// Merges workers of the same name, and sorts them by it.
fn merge_workers(workers: impl Iterator<Item = v1::QueueWorker>) -> Vec<v1::QueueWorker> {
    let mut by_name: BTreeMap<String, u64> = BTreeMap::new();
    workers.for_each(|worker| *by_name.entry(worker.name).or_default() += worker.in_flight);
    let merged = by_name.into_iter().map(|(name, in_flight)| v1::QueueWorker { name, in_flight });
    merged.take(WORKERS_MAX).collect()
}

impl QueueService {
    pub async fn get(
        &self,
        principal: &Principal,
        request: v1::QueueServiceGetRequest,
    ) -> Result<v1::QueueServiceGetResponse, CallError> {
        self.authorizer.authorize_queue_overview(principal, &request.name)?;
        let queue = self.find_queue(&request.name, 0).await?;
        if request.definition_only {
            let queue = Some(self.queue_message(&queue));
            return Ok(v1::QueueServiceGetResponse { queue, ..Default::default() });
        }
        let detail = if request.with_progress { Detail::Progress } else { Detail::Workers };
        Ok(self.describe_queues(&[queue], detail).await.pop().unwrap_or_default())
    }

    pub async fn describe(
        &self,
        principal: &Principal,
        request: v1::DescribeQueueRequest,
    ) -> Result<v1::DescribeQueueResponse, CallError> {
        self.authorizer.authorize_queue_overview(principal, &request.name)?;
        let queue = self.find_queue(&request.name, 0).await?;
        Ok(self
            .describe_with_outcomes(&[queue], Detail::Workers, true)
            .await
            .pop()
            .unwrap_or_default())
    }

    pub async fn list(
        &self,
        principal: &Principal,
        request: v1::QueueServiceListRequest,
    ) -> Result<v1::QueueServiceListResponse, CallError> {
        let request = v1::SearchQueuesRequest { text: String::new(), list: Some(request) };
        let page = self.search(principal, request).await?;
        let queues = page.queues.into_iter().filter_map(|it| it.summary).collect();
        Ok(v1::QueueServiceListResponse { queues, has_more: page.has_more })
    }

    pub async fn search(
        &self,
        principal: &Principal,
        request: v1::SearchQueuesRequest,
    ) -> Result<v1::SearchQueuesResponse, CallError> {
        self.authorizer.check_authenticated(principal)?;
        let (text, request) = (request.text, request.list.unwrap_or_default());
        let count_max = count_or(request.count_max, PAGE_MAX, PAGE_MAX)?;
        let view = self.node.shared_member_view()?;
        let selected = view.queues.values().filter(|queue| {
            queue.name > request.after
                && (request.topic.is_empty() || queue.topic == request.topic)
                && matches_search(&queue.name, &queue.topic, &text)
                && self.authorizer.may_see(principal, Resource::Queue(&queue.name))
        });
        let mut page: Vec<Arc<QueueView>> = selected.take(count_max + 1).cloned().collect();
        let has_more = page.len() > count_max;
        page.truncate(count_max);
        let queues = if request.with_counts {
            self.statuses(&page).await
        } else {
            let definitions = page.iter().map(|queue| Some(self.queue_message(queue)));
            let summaries =
                definitions.map(|queue| v1::QueueSummary { queue, ..Default::default() });
            summaries.map(|it| v1::QueueStatus { summary: Some(it), outcomes: None }).collect()
        };
        Ok(v1::SearchQueuesResponse { queues, has_more })
    }

    /// Returns the statuses of those of the named queues that exist and are visible, in order.
    pub async fn statuses_by_name(
        &self,
        principal: &Principal,
        names: &[&str],
    ) -> Vec<v1::QueueStatus> {
        let queues = names.iter().filter_map(|name| self.queue(name, 0).ok());
        let mut queues: Vec<_> = queues.collect();
        queues.retain(|queue| self.authorizer.may_see(principal, Resource::Queue(&queue.name)));
        self.statuses(&queues).await
    }

    pub(in crate::service) async fn statuses(
        &self,
        queues: &[Arc<QueueView>],
    ) -> Vec<v1::QueueStatus> {
        self.describe_with_outcomes(queues, Detail::Counts, true)
            .await
            .iter()
            .map(status_of)
            .collect()
    }

    /// Returns the visible queues that write their dead letters to `topic`.
    pub fn dead_letter_queues(&self, principal: &Principal, topic: &str) -> Vec<Arc<QueueView>> {
        let mut queues = self.node.shared_view().letter_queues(topic);
        queues.retain(|queue| self.authorizer.may_see(principal, Resource::Queue(&queue.name)));
        queues
    }

    /// Whether a letter in `topic` is one that a redrive returns, given the `queue` and the `origin`
    /// topic in its headers. The queue need not be visible, since the letter names it.
    pub fn is_letter_of_queue(
        &self,
        principal: &Principal,
        topic: &str,
        queue: &str,
        origin: &str,
    ) -> bool {
        let view = self.node.shared_view();
        view.queues.get(queue).is_some_and(|queue| {
            queue.settings.dead_letter_target() == Some(topic)
                && view.topic_of(queue).is_some_and(|it| it.name == origin)
                && self.authorizer.may_see(principal, Resource::Topic(topic))
        })
    }

    pub(in crate::service) async fn describe_unchecked(
        &self,
        queue: &Arc<QueueView>,
    ) -> v1::QueueServiceGetResponse {
        self.describe_queues(std::slice::from_ref(queue), Detail::Workers)
            .await
            .pop()
            .unwrap_or_default()
    }

    async fn describe_queues(
        &self,
        queues: &[Arc<QueueView>],
        detail: Detail,
    ) -> Vec<v1::QueueServiceGetResponse> {
        let described = self.describe_with_outcomes(queues, detail, false).await;
        described.into_iter().filter_map(|it| it.description).collect()
    }

    /// Describes queues with one call to each node that knows something about them.
    async fn describe_with_outcomes(
        &self,
        queues: &[Arc<QueueView>],
        detail: Detail,
        with_letters: bool,
    ) -> Vec<v1::DescribeQueueResponse> {
        let reports = self.collect_reports(queues, detail, with_letters).await;
        let merge = |(queue, reports): (&Arc<QueueView>, _)| self.merge_reports(queue, reports).0;
        queues.iter().zip(reports).map(merge).collect()
    }

    /// Returns the nodes' reports on each queue.
    async fn collect_reports(
        &self,
        queues: &[Arc<QueueView>],
        detail: Detail,
        with_letters: bool,
    ) -> Vec<Vec<DescribedQueue>> {
        let mut nodes: BTreeSet<NodeId> = BTreeSet::new();
        for topic in queues.iter().filter_map(|queue| self.queue_topic(queue).ok()) {
            nodes.extend(self.live_leaders(&topic));
        }
        if detail == Detail::Workers {
            // A request waits on the node that received it, which need not be a leader.
            nodes.extend(self.cluster.live_nodes());
        }
        let request =
            Some(Request::Describe(DescribeQueues { with_letters, ..selection(queues, detail) }));
        let call = &CallQueueRequest { request, ..CallQueueRequest::default() };
        let calls = nodes.into_iter().map(|node| async move {
            let response = tokio::time::timeout(NODE_WAIT_MAX, self.call_node(node, call.clone()));
            response.await.ok().and_then(Result::ok).map(|it| it.described).unwrap_or_default()
        });
        let mut reports = join_all(calls).await;
        let parts = |queue: &Arc<QueueView>| {
            reports.iter_mut().filter_map(|report| report.remove(&queue.id)).collect()
        };
        queues.iter().map(parts).collect()
    }

    /// Combines the nodes' reports on a queue. If it has stalled, this also returns why.
    fn merge_reports(
        &self,
        queue: &QueueView,
        reports: Vec<DescribedQueue>,
    ) -> (v1::DescribeQueueResponse, Option<String>) {
        let stall = reports.iter().map(stalls::stall_of).fold(Stall::NONE, Stall::merge);
        let (view, queue) = (queue, self.queue_message(queue));
        let missing = |partition| v1::QueuePartition {
            partition,
            state: State::LeaderMissing.into(),
            counts: Some(v1::QueueCounts::default()),
            ..Default::default()
        };
        let mut partitions: Vec<v1::QueuePartition> =
            (0..queue.partition_count).map(missing).collect();
        let mut outcomes = vec![v1::QueueOutcomes::default(); partitions.len()];
        let mut workers = Vec::new();
        for report in reports {
            workers.extend(report.workers);
            for reported in report.partitions {
                // A deposed leader may still report, but its successor has at least as much.
                if let Some(known) = partitions.get_mut(reported.partition as usize)
                    && reported.high_watermark >= known.high_watermark
                {
                    let estimate = || estimate_outcomes(&reported.counts.unwrap_or_default());
                    outcomes[reported.partition as usize] =
                        report.outcomes.get(&reported.partition).copied().unwrap_or_else(estimate);
                    *known = reported;
                }
            }
        }
        let cause = stalls::mark_stalled(view, &mut partitions, stall);
        let workers = merge_workers(workers.into_iter());
        let description = v1::QueueServiceGetResponse { queue: Some(queue), partitions, workers };
        (v1::DescribeQueueResponse { description: Some(description), outcomes }, cause)
    }

    /// Describes queues in the partitions that this node leads.
    pub(in crate::service) async fn describe_here(
        &self,
        request: DescribeQueues,
    ) -> BTreeMap<QueueId, DescribedQueue> {
        let mut described: BTreeMap<QueueId, DescribedQueue> = BTreeMap::new();
        let mut calls = Vec::new();
        for (name, &id) in &request.queues {
            let Ok(queue) = self.queue(name, id) else { continue };
            let Ok(topic) = self.queue_topic(&queue) else { continue };
            for partition in self.partitions_led(&topic) {
                let Ok(led) = self.queues.partition(&queue, partition) else { continue };
                calls.push(describe_partition(led, &request).map(move |it| (id, it)).boxed());
            }
            let idle = |name: Arc<str>| v1::QueueWorker { name: name.to_string(), in_flight: 0 };
            let connected = self.queue_workers.names(id).into_iter().map(idle);
            described.entry(id).or_default().workers.extend(connected);
        }
        let calls = futures::stream::iter(calls).buffer_unordered(CONCURRENT_CALLS_MAX);
        let mut calls = calls.take_until(tokio::time::sleep(PARTITIONS_WAIT_MAX)).boxed();
        while let Some((id, result)) = calls.next().await {
            let Ok(DescribedPartition { partition, outcomes, workers, handled, stall, held_bytes }) =
                result
            else {
                continue;
            };
            let report = described.entry(id).or_default();
            stalls::add_partition(report, stall);
            report.held_bytes += held_bytes;
            let leader_node_id = self.node.id();
            report.handled.insert(partition.partition, handled);
            report.outcomes.insert(partition.partition, outcomes);
            report.partitions.push(v1::QueuePartition { leader_node_id, ..partition });
            report.workers.extend(workers);
        }
        for report in described.values_mut() {
            let workers = std::mem::take(&mut report.workers).into_iter();
            report.workers = merge_workers(workers.filter(|_| request.with_details));
        }
        described
    }

    pub async fn list_stuck(
        &self,
        principal: &Principal,
        request: v1::QueueServiceListStuckRequest,
    ) -> Result<v1::QueueServiceListStuckResponse, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Queue(&request.queue))?;
        let queue = &self.find_queue(&request.queue, 0).await?;
        let count_max = count_or(request.count_max, STUCK_PAGE_DEFAULT, PAGE_MAX)?;
        let states: BTreeSet<i32> = request.states.iter().copied().collect();
        let is_valid = |state: &i32| *state != 0 && v1::QueueMessageState::try_from(*state).is_ok();
        if !states.iter().all(is_valid) {
            return Err(invalid("states", "contains an unknown state").into());
        }
        let mut partitions = select_partitions(&*self.queue_topic(queue)?, request.partition)?;
        partitions.retain(|it| request.after.is_none_or(|after| *it >= after.partition));
        let states = states.into_iter().collect();
        let list =
            v1::QueueServiceListStuckRequest { count_max: count(count_max + 1), states, ..request };
        let list = &Request::ListUnfinished(list);
        let call = move |partition: u32| {
            let call = self.call_leader(queue, partition, list.clone());
            tokio::time::timeout(NODE_WAIT_MAX, call).map(move |it| (partition, it)).boxed()
        };
        let mut calls =
            futures::stream::iter(partitions).map(call).buffered(CONCURRENT_CALLS_MAX).boxed();
        let mut page = v1::QueueServiceListStuckResponse::default();
        while !page.has_more
            && let Some((partition, response)) = calls.next().await
        {
            match response {
                Ok(Ok(response)) => page.messages.extend(response.unfinished),
                Ok(Err(error)) if !error.is_transient() => return Err(error),
                _ => page.partitions_missing.push(partition),
            }
            page.has_more = page.messages.len() > count_max;
        }
        page.messages.truncate(count_max);
        // Keys are content, and errors often quote it.
        if !self.authorizer.is_allowed(principal, Operation::READ, Resource::Topic(&queue.topic)) {
            for message in &mut page.messages {
                (message.key, message.reason) = (None, String::new());
            }
        }
        Ok(page)
    }

    /// Returns the figures of the queues in the partitions that this node leads.
    pub(in crate::service) async fn queue_metrics(&self) -> Vec<QueueFigures> {
        let queues: Vec<Arc<QueueView>> =
            self.node.shared_view().queues.values().cloned().collect();
        let mut described = self.describe_here(selection(&queues, Detail::Workers)).await;
        let now_ms = self.clock.wall_ms();
        let figures = queues.iter().filter_map(|queue| {
            let report = described.remove(&queue.id)?;
            let stall = stalls::stall_of(&report);
            let DescribedQueue { mut partitions, outcomes, held_bytes, .. } = report;
            stalls::mark_stalled(queue, &mut partitions, stall);
            let oldest_ms = partitions.iter().filter_map(|it| it.oldest_timestamp_ms).min();
            let age_ms = oldest_ms.and_then(|it| u64::try_from(now_ms.saturating_sub(it)).ok());
            (!partitions.is_empty()).then(|| QueueFigures {
                queue: queue.name.clone(),
                counts: total_counts(&partitions),
                filtered: outcomes.values().map(|it| it.filtered).sum(),
                states: partitions.iter().map(v1::QueuePartition::state).collect(),
                oldest_age: Duration::from_millis(age_ms.unwrap_or(0)),
                stalled_for: stall.duration(),
                held_bytes,
            })
        });
        figures.collect()
    }
}

/// One partition's share of a [`DescribedQueue`].
struct DescribedPartition {
    partition: v1::QueuePartition,
    outcomes: v1::QueueOutcomes,
    workers: Vec<v1::QueueWorker>,
    handled: u64,
    stall: Stall,
    held_bytes: u64,
}

async fn describe_partition(
    led: QueuePartition,
    request: &DescribeQueues,
) -> Result<DescribedPartition, BrokerError> {
    let (mut partition, outcomes, workers) =
        led.describe(request.with_details, request.with_letters).await?;
    if request.with_progress {
        partition.progress = Some(led.progress().await?);
    }
    let (handled, stall) = (led.handled().await?, led.stall().await?);
    let held_bytes = led.held_bytes().await?;
    Ok(DescribedPartition { partition, outcomes, workers, handled, stall, held_bytes })
}

fn selection(queues: &[Arc<QueueView>], detail: Detail) -> DescribeQueues {
    let queues = queues.iter().map(|queue| (queue.name.clone(), queue.id)).collect();
    DescribeQueues {
        queues,
        with_details: detail >= Detail::Workers,
        with_progress: detail >= Detail::Progress,
        with_letters: false,
    }
}
