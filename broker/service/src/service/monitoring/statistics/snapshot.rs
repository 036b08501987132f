//! Merges the reports of all nodes into the statistics of the whole cluster.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{
    CoordinatedGroup, DeliveryRates, GetStatisticsRequest, GetStatisticsResponse, GroupPosition,
    LedPartition, ThroughputSample,
};
use highwater_wire::stall::STALL_MS;
use highwater_wire::v1;

use super::visible::Audiences;
use crate::cluster::{GroupId, NodeId, NodeView, QueueView, SharedView, TopicView};
use crate::groups::OFFSETS_TOPIC;
use crate::service::groups::lag::next_and_lag;
use crate::service::groups::reports::stuck_since_ms;
use crate::service::monitoring::MonitoringService;
use crate::service::partitions::backlog::{PartitionOffset, Unread};
use crate::service::{Backlog, Lag, Progress, Rate, Total};

/// Timeout for a node's report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The most event timestamps that one snapshot reads. Later snapshots read the others.
const TIMESTAMP_READS_MAX: usize = 128;
/// Timeout for those reads together.
const TIMESTAMP_TIMEOUT: Duration = Duration::from_millis(500);

/// The statistics of the whole cluster, before permissions are applied.
pub(super) struct Snapshot {
    /// Sorted by name. Their `consumed` is not filled in, since it depends on the visible groups.
    pub(super) topics: Vec<TopicStatistics>,
    /// Sorted by name.
    pub(super) groups: Vec<GroupStatistics>,
    /// Sorted by name.
    pub(super) queues: Vec<QueueStatistics>,
    /// Why groups may be missing.
    pub(super) missing_groups: Option<String>,
    /// The nodes that responded.
    pub(super) nodes: Vec<NodeStatistics>,
    /// The nodes that did not respond, or run a version without statistics.
    pub(super) silent_nodes: Vec<NodeId>,
    pub(super) clients: Vec<ClientStatistics>,
    /// Whether a node has more clients than it lists.
    pub(super) has_unlisted_clients: bool,
    pub(super) throughput: Throughput,
    pub(super) audiences: Audiences,
}

/// A topic's size and rates.
#[derive(Clone, Debug)]
pub struct TopicStatistics {
    pub topic: Arc<TopicView>,
    pub events: Total<i64>,
    /// The size of one replica of each partition.
    pub size_bytes: Total<u64>,
    pub published: Rate,
    /// The sum over its consumer groups and queues.
    pub consumed: Rate,
    /// Sent to readers of any protocol, whether or not they commit.
    pub read: Rate,
}

/// A queue's counts and rates.
#[derive(Clone, Debug)]
pub struct QueueStatistics {
    pub queue: Arc<QueueView>,
    pub summary: v1::QueueSummary,
    pub published: Rate,
    /// Finished successfully.
    pub consumed: Rate,
}

/// A consumer group's lag and rates.
#[derive(Clone, Debug)]
pub struct GroupStatistics {
    pub name: String,
    pub state: v1::GroupState,
    pub members: u32,
    /// Its backlog in each topic, sorted by name.
    pub topics: Vec<(String, Backlog)>,
    pub has_hidden_topics: bool,
}

impl GroupStatistics {
    /// The backlog in all topics together.
    pub fn backlog(&self) -> Backlog {
        let visible = self.topics.iter().map(|(_, backlog)| *backlog).sum();
        Backlog { is_partial: self.has_hidden_topics, ..visible }
    }

    pub fn progress(&self) -> Progress {
        self.backlog().progress(self.members > 0)
    }
}

/// A node's disk use and connections.
#[derive(Clone, Debug)]
pub struct NodeStatistics {
    pub id: NodeId,
    pub replica_bytes: u64,
    /// The free and the total bytes of its file system, if known.
    pub disk: Option<(u64, u64)>,
    pub clients: u64,
}

/// The connections that share a user, a client ID, an address and a protocol.
#[derive(Clone, Debug)]
pub struct ClientStatistics {
    pub client_id: String,
    /// Empty without authentication.
    pub user: String,
    pub host: String,
    pub protocol: String,
    pub connections: u64,
    pub connected_at_ms: i64,
    pub nodes: Vec<NodeId>,
}

/// The cluster's throughput in the last hour.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Throughput {
    /// One for each sample interval, oldest first.
    pub samples: Vec<ThroughputSample>,
    /// How many of the newest samples include every node that responded. A node forgets its samples
    /// when it restarts.
    pub complete_samples: usize,
}

type Reports = BTreeMap<NodeId, GetStatisticsResponse>;

/// Each partition's leader, and its report.
struct Leaders<'a> {
    view: &'a SharedView,
    reports: &'a Reports,
    by_raft_group: HashMap<GroupId, (NodeId, &'a LedPartition)>,
    /// What follows each lagging position.
    counts: HashMap<PartitionOffset, Unread>,
}

impl<'a> Leaders<'a> {
    /// If two nodes claim a partition, the later leader epoch wins.
    fn new(view: &'a SharedView, reports: &'a Reports) -> Self {
        let mut by_raft_group = HashMap::with_capacity(view.topics.partition_count());
        for (node, report) in reports {
            for led in &report.partitions {
                let known = by_raft_group.entry(led.group_id).or_insert((*node, led));
                if led.leader_epoch > known.1.leader_epoch {
                    *known = (*node, led);
                }
            }
        }
        Self { view, reports, by_raft_group, counts: HashMap::new() }
    }

    fn of(&self, position: &GroupPosition) -> Option<&'a LedPartition> {
        let placement = self.view.placement(&position.topic, position.partition)?;
        self.by_raft_group.get(&placement.group).map(|(_, led)| *led)
    }

    /// Returns the event that a group will consume next, and its lag.
    fn next_and_lag(&self, position: &GroupPosition) -> Option<(PartitionOffset, i64)> {
        let led = self.of(position)?;
        let offsets = led.log_start_offset..led.high_watermark;
        let (next, lag) = next_and_lag(position.committed_offset, &offsets)?;
        let next = (led.group_id, next);
        let lag = self.counts.get(&next).map_or(lag, |it| it.records);
        Some((next, i64::try_from(lag).unwrap_or(i64::MAX)))
    }

    /// Returns the high watermark for each position that is below it.
    fn unread_ranges(&self, positions: &[&GroupPosition]) -> BTreeMap<PartitionOffset, i64> {
        let range = |position: &&GroupPosition| {
            let (next, _) = self.next_and_lag(position).filter(|(_, lag)| *lag > 0)?;
            Some((next, self.of(position)?.high_watermark))
        };
        positions.iter().filter_map(range).collect()
    }

    fn topic(&self, topic: &Arc<TopicView>) -> TopicStatistics {
        let (mut events, mut size_bytes, mut published) =
            (Total::default(), Total::default(), Rate::default());
        for placement in &topic.partitions {
            let led = self.by_raft_group.get(&placement.group).map(|(_, led)| *led);
            events += Total::of(led.map(|led| led.high_watermark - led.log_start_offset));
            size_bytes += Total::of(led.map(|led| led.size_bytes));
            published += Rate::of(led.and_then(|led| led.events_per_s));
        }
        let read = self.delivery_rate(topic, |rates| {
            topic.partitions.iter().filter_map(|it| rates.read.get(&it.group)).sum()
        });
        let topic = Arc::clone(topic);
        TopicStatistics { topic, events, size_bytes, published, consumed: Rate::default(), read }
    }

    /// Adds up the nodes' shares of a rate. It is unknown in partitions whose leader reports none.
    fn delivery_rate(&self, topic: &TopicView, share: impl Fn(&DeliveryRates) -> f64) -> Rate {
        let of_leader =
            |group| self.reports.get(&self.by_raft_group.get(&group)?.0)?.deliveries.as_ref();
        let unknown = topic.partitions.iter().filter(|it| of_leader(it.group).is_none());
        let all = self.reports.values().filter_map(|it| it.deliveries.as_ref());
        let known = all.fold(0.0, |sum, rates| sum + share(rates));
        Rate { known, unknown_partitions: unknown.count() }
    }

    fn queue(&self, queue: Arc<QueueView>, summary: v1::QueueSummary) -> QueueStatistics {
        let topic = self.view.topics.get(&queue.topic).filter(|it| it.id == queue.topic_id);
        let share = |rates: &BTreeMap<u64, f64>| rates.get(&queue.id).copied().unwrap_or(0.0);
        let rates = topic.map(|topic| {
            let consumed = self.delivery_rate(topic, |it| share(&it.succeeded));
            (self.topic(topic).published, consumed)
        });
        let (published, consumed) = rates.unwrap_or_default();
        QueueStatistics { queue, summary, published, consumed }
    }

    fn group(
        &self,
        group: &CoordinatedGroup,
        timestamps: &HashMap<PartitionOffset, i64>,
        now_ms: i64,
    ) -> GroupStatistics {
        let backlog = |position: &GroupPosition| {
            let next = self.next_and_lag(position);
            let created_ms = next.and_then(|(next, _)| timestamps.get(&next));
            let lag_ms = created_ms.map(|created_ms| now_ms.saturating_sub(*created_ms).max(0));
            let GroupPosition { is_assigned, committed_at_ms, .. } = *position;
            let unread = next.and_then(|(next, _)| self.counts.get(&next));
            let Unread { held_back, held_since_ms, .. } = unread.copied().unwrap_or_default();
            let held_since_ms = held_since_ms.filter(|_| next.is_some_and(|(_, lag)| lag == 0));
            Backlog {
                lag: Lag::of(next.map(|(_, lag)| lag)),
                lag_ms: lag_ms.or(held_since_ms.map(|since| now_ms.saturating_sub(since).max(0))),
                held_back,
                held_since_ms,
                stuck_since_ms: lag_ms.and_then(|lag_ms| {
                    stuck_since_ms(group.state(), is_assigned, now_ms, committed_at_ms, lag_ms)
                }),
                is_partial: false,
                published: Rate::of(self.of(position).and_then(|led| led.events_per_s)),
                consumed: Rate::of(position.events_per_s),
            }
        };
        let by_topic = group.positions.chunk_by(|a, b| a.topic == b.topic);
        let topics = by_topic.map(|all| (all[0].topic.clone(), all.iter().map(backlog).sum()));
        let (name, topics) = (group.group.clone(), topics.collect());
        GroupStatistics {
            name,
            state: group.state(),
            members: group.members,
            topics,
            has_hidden_topics: false,
        }
    }

    /// Counts the partitions of the offsets topic whose groups are not in the reports.
    fn missing_coordinators(&self) -> usize {
        let Some(topic) = self.view.topics.get(OFFSETS_TOPIC) else { return 0 };
        let coordinator = |group| self.reports.get(&self.by_raft_group.get(&group)?.0);
        let coordinators = topic.partitions.iter().map(|placement| coordinator(placement.group));
        coordinators.filter(|report| !report.is_some_and(|it| it.has_all_groups)).count()
    }
}

impl MonitoringService {
    /// Returns a new snapshot, and the number of items that it covers.
    pub(super) async fn take_snapshot(&self) -> (Snapshot, usize) {
        let view = self.node.shared_view();
        let requests =
            view.nodes.values().map(|node| self.request_report(node, Default::default()));
        let queues: Vec<_> = view.queues.values().cloned().collect();
        let (reports, summaries) =
            futures::join!(join_all(requests), self.queue_service.count_everywhere(&queues));
        let reports: Reports = reports.into_iter().flatten().collect();
        let mut leaders = Leaders::new(&view, &reports);
        // A group that has just moved may appear in two reports.
        let groups = reports.values().flat_map(|report| &report.groups);
        let groups: BTreeMap<&str, &CoordinatedGroup> =
            groups.map(|group| (group.group.as_str(), group)).collect();
        let positions: Vec<&GroupPosition> = groups.values().flat_map(|it| &it.positions).collect();
        leaders.counts = self.partitions.count_records(leaders.unread_ranges(&positions)).await;
        let timestamps = self.next_event_timestamps(&leaders, &positions).await;
        let now_ms = self.clock.wall_ms();
        let missing_groups = match leaders.missing_coordinators() {
            0 if self.node.is_caught_up() => None,
            0 => Some("this node is still catching up with the cluster's metadata".to_owned()),
            missing => Some(format!(
                "no coordinator responded for {missing} of the partitions of {OFFSETS_TOPIC}; a \
                 node is down, or runs a version without statistics"
            )),
        };
        let queues = queues.into_iter().zip(summaries);
        let snapshot = Snapshot {
            queues: queues.map(|(queue, summary)| leaders.queue(queue, summary)).collect(),
            topics: view.topics.values().map(|topic| leaders.topic(topic)).collect(),
            groups: groups.values().map(|it| leaders.group(it, &timestamps, now_ms)).collect(),
            missing_groups,
            nodes: reports.iter().map(|(id, report)| node(*id, report)).collect(),
            silent_nodes: view
                .nodes
                .keys()
                .copied()
                .filter(|it| !reports.contains_key(it))
                .collect(),
            clients: clients(&reports),
            has_unlisted_clients: reports.values().any(|report| report.unlisted_clients > 0),
            throughput: throughput(&reports),
            audiences: Audiences::default(),
        };
        *self.monitor.timestamps.lock() = timestamps;
        let items = view.topics.partition_count()
            + positions.len()
            + snapshot.queues.len()
            + snapshot.clients.len();
        (snapshot, items)
    }

    pub(in crate::service::monitoring) async fn request_report(
        &self,
        node: &NodeView,
        request: GetStatisticsRequest,
    ) -> Option<(NodeId, GetStatisticsResponse)> {
        let report = if node.id == self.node.id() {
            self.statistics_here(request).await
        } else if self.node.is_alive(node.id) {
            let report = self.calls.get_statistics(&node.internal_address, request);
            tokio::time::timeout(REPORT_TIMEOUT, report).await.ok()?.ok()?
        } else {
            return None;
        };
        Some((node.id, report))
    }

    /// Returns the timestamps of the events that lagging groups will consume next. A position that
    /// has not moved is not read again.
    async fn next_event_timestamps(
        &self,
        leaders: &Leaders<'_>,
        positions: &[&GroupPosition],
    ) -> HashMap<PartitionOffset, i64> {
        let (mut timestamps, mut unread) = (HashMap::new(), Vec::new());
        let previous = self.monitor.timestamps.lock().clone();
        for position in positions {
            let Some((next, lag @ 1..)) = leaders.next_and_lag(position) else { continue };
            match previous.get(&next) {
                Some(timestamp_ms) => _ = timestamps.insert(next, *timestamp_ms),
                None => unread.push((next, lag, *position)),
            }
        }
        // First the positions that may be stuck, then the largest lags.
        let stalled_before_ms = self.clock.wall_ms() - STALL_MS;
        unread.sort_by_key(|(_, lag, it)| (it.committed_at_ms > stalled_before_ms, Reverse(*lag)));
        unread.truncate(TIMESTAMP_READS_MAX);
        let unread = unread.into_iter().map(|(next, _, it)| (next, (&*it.topic, it.partition)));
        let unread = unread.collect();
        timestamps.extend(self.group_service.read_timestamps(unread, TIMESTAMP_TIMEOUT).await);
        timestamps
    }
}

fn node(id: NodeId, report: &GetStatisticsResponse) -> NodeStatistics {
    let disk = (report.disk_free_bytes, report.disk_total_bytes);
    NodeStatistics {
        id,
        replica_bytes: report.replica_bytes,
        disk: (report.disk_total_bytes > 0).then_some(disk),
        clients: report.clients.len() as u64 + report.unlisted_clients,
    }
}

/// Merges each client's connections to all nodes. Those with a client ID come first.
fn clients(reports: &Reports) -> Vec<ClientStatistics> {
    let mut merged = BTreeMap::new();
    for (node, report) in reports {
        for it in &report.clients {
            let key = (it.client_id.is_empty(), &it.client_id, &it.user, &it.host, &it.protocol);
            let client = merged.entry(key).or_insert_with(|| ClientStatistics {
                client_id: it.client_id.clone(),
                user: it.user.clone(),
                host: it.host.clone(),
                protocol: it.protocol.clone(),
                connections: 0,
                connected_at_ms: it.connected_at_ms,
                nodes: Vec::new(),
            });
            client.connections += u64::from(it.connections);
            client.connected_at_ms = client.connected_at_ms.min(it.connected_at_ms);
            client.nodes.push(*node);
        }
    }
    merged.into_values().collect()
}

/// Adds up the nodes' samples, aligned at the newest.
fn throughput(reports: &Reports) -> Throughput {
    let lengths = || reports.values().map(|report| report.throughput.len());
    let mut samples = vec![ThroughputSample::default(); lengths().max().unwrap_or(0)];
    for report in reports.values() {
        for (sum, sample) in samples.iter_mut().rev().zip(report.throughput.iter().rev()) {
            sum.published_per_s += sample.published_per_s;
            sum.consumed_per_s += sample.consumed_per_s;
        }
    }
    Throughput { samples, complete_samples: lengths().min().unwrap_or(0) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throughput_of_a_restarted_node_counts_for_the_newest_samples() {
        let sample = |published_per_s| ThroughputSample { published_per_s, consumed_per_s: 0.0 };
        let report = |rates: &[f64]| GetStatisticsResponse {
            throughput: rates.iter().copied().map(sample).collect(),
            ..Default::default()
        };
        let reports = Reports::from([(1, report(&[1.0, 2.0, 3.0])), (2, report(&[10.0]))]);
        let samples = [1.0, 2.0, 13.0].map(sample).into();
        assert_eq!(throughput(&reports), Throughput { samples, complete_samples: 1 });
    }

    #[test]
    fn deposed_leader_is_ignored_and_a_partition_without_a_report_is_unknown() {
        let report = |leader_epoch, high_watermark| GetStatisticsResponse {
            partitions: vec![LedPartition {
                group_id: 1,
                leader_epoch,
                high_watermark,
                events_per_s: Some(2.0),
                ..Default::default()
            }],
            ..Default::default()
        };
        let reports = Reports::from([(1, report(4, 70)), (2, report(5, 90)), (3, report(3, 50))]);
        let partitions =
            [1, 2].map(|group| crate::cluster::PartitionView { group, ..Default::default() });
        let (name, id, config) = Default::default();
        let topic = Arc::new(TopicView { name, id, partitions: partitions.into(), config });
        let topic = Leaders::new(&SharedView::default(), &reports).topic(&topic);
        assert_eq!(topic.events, Total { known: 90, unknown_partitions: 1 });
        assert_eq!(topic.published, Total { known: 2.0, unknown_partitions: 1 });
    }
}
