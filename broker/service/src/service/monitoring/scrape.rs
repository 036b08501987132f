//! Collects the metrics that are computed at scrape time.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use litemap::LiteMap;

use super::MonitoringService;
use crate::cluster::{GroupId, METADATA_GROUP};
use crate::metrics::{PartitionFigures, ReplicaFigures, ScrapeFigures, TransactionFigures};
use crate::replica::PartitionHandle;
use crate::service::partitions::describe::DescribeFor;
use crate::service::{Isolation, wire_offset};

/// The `topic` label of the metadata group's metrics.
const METADATA_TOPIC: &str = "__metadata";
/// How long a scrape waits for the transaction coordinators, before it reports none of theirs.
const COORDINATORS_WAIT_MAX: Duration = Duration::from_secs(2);

/// A partition's metric labels, and its target number of replicas.
#[derive(Clone, Copy)]
struct PartitionLabels<'a> {
    topic: &'a str,
    partition: u32,
    replicas: usize,
}

impl MonitoringService {
    /// Returns the current metrics of the node, its disk, its replicas, and the consumer groups and
    /// transactions that it coordinates.
    pub async fn scrape_metrics(self: &Arc<Self>) -> ScrapeFigures {
        self.refresh_health_metrics();
        let view = self.node.shared_view();
        let (group_lags, transactions, queues) = futures::join!(
            self.group_service.group_lags(),
            self.transaction_metrics(),
            self.queue_service.queue_metrics()
        );
        self.metrics.set_partition_figures(self.partition_metrics().await);
        self.metrics.set_queue_figures(queues);
        self.metrics.set_transaction_figures(transactions);
        let (disk, is_disk_full) = self.node.disk();
        self.metrics.forget_topics(|name| view.topics.contains_key(name));
        let topics = view.topics.values();
        let topics = topics.filter_map(|it| Some((it.partitions.first()?.group, it.name.as_str())));
        self.metrics.choose_own_series(
            topics.chain([(METADATA_GROUP, METADATA_TOPIC)]),
            view.queues.values().map(|queue| (queue.id, queue.name.as_str())),
        );
        self.metrics.set_cluster_figures(self.node.cluster_figures());
        self.metrics.set_access_unconfirmed(self.node.check_confirmed().is_err());
        let alive = view.nodes.keys().filter(|&&id| self.node.is_alive(id)).count();
        ScrapeFigures {
            ready: self.node.ready_state().ready,
            nodes_alive: alive as u64,
            nodes: view.nodes.len() as u64,
            service_instances: view.registry.len(),
            replicas: self.replica_metrics().await,
            disk,
            is_disk_full,
            group_lags,
        }
    }

    async fn partition_metrics(&self) -> PartitionFigures {
        let view = self.node.shared_view();
        let (mut labels, mut logs) = (Vec::new(), Vec::new());
        for topic in view.topics.values().filter(|topic| view.queues.receives_dead_letters(topic)) {
            for (placement, partition) in topic.partitions.iter().zip(0_u32..) {
                let leader = self.node.replica(placement.group).filter(PartitionHandle::is_leader);
                if let Some(log) = leader {
                    let offsets =
                        wire_offset(log.log_start_offset())..wire_offset(log.high_watermark());
                    labels.push((topic.name.clone(), partition));
                    logs.push((placement.group, offsets));
                }
            }
        }
        let measured =
            labels.into_iter().zip(self.partitions.measure(&logs, Isolation::Committed).await);
        let dead_letters =
            measured.filter_map(|((topic, partition), it)| Some((topic, partition, it?.records)));
        let missing = self.node.placement().topics_missing_replicas();
        PartitionFigures {
            missing_replicas: missing.iter().map(|it| it.partitions as u64).sum(),
            dead_letters: dead_letters.collect(),
        }
    }

    async fn transaction_metrics(&self) -> TransactionFigures {
        let open = tokio::time::timeout(COORDINATORS_WAIT_MAX, self.transactions.open_here()).await;
        let open = open.unwrap_or_default().into_iter();
        let open = open.map(|it| (it.name, Duration::from_millis(it.open_ms.unwrap_or_default())));
        let unstable = |group: GroupId| {
            let handle = self.node.replica(group)?;
            // The stable offset is read last, so that an append in between adds no distance.
            let distance = handle.high_watermark().saturating_sub(handle.stable_offset());
            (distance > 0 && handle.status().is_leader).then_some(distance)
        };
        let view = self.node.shared_view();
        let unstable_offsets = view.topics.values().filter_map(|topic| {
            let offsets: u64 = topic.partitions.iter().filter_map(|it| unstable(it.group)).sum();
            (offsets > 0).then(|| (topic.name.clone(), offsets))
        });
        TransactionFigures { open: open.collect(), unstable_offsets: unstable_offsets.collect() }
    }

    /// Returns the metrics of each replica on this node.
    async fn replica_metrics(&self) -> Vec<ReplicaFigures> {
        let view = self.node.shared_view();
        let mut names: HashMap<GroupId, PartitionLabels<'_>> = HashMap::new();
        for topic in view.topics.values() {
            for (placement, partition) in topic.partitions.iter().zip(0_u32..) {
                let replicas = placement.replicas.len();
                names.insert(
                    placement.group,
                    PartitionLabels { topic: &topic.name, partition, replicas },
                );
            }
        }
        let metadata = self.node.replica(METADATA_GROUP);
        if let Some(handle) = &metadata {
            let replicas = handle.members().voters.len();
            names.insert(
                METADATA_GROUP,
                PartitionLabels { topic: METADATA_TOPIC, partition: 0, replicas },
            );
        }
        let metadata = metadata.map(|handle| (METADATA_GROUP, handle));
        let in_service: LiteMap<GroupId, PartitionHandle> =
            metadata.into_iter().chain(self.node.replicas()).collect();
        let led = self
            .partitions
            .led_partitions_here(in_service.keys().copied(), DescribeFor::Health)
            .await;
        let in_sync: HashMap<GroupId, usize> =
            led.into_iter().map(|(group, state)| (group, state.in_sync.len())).collect();
        let (copies, states) = (self.node.background_copies(), self.node.replica_states());
        // A leader vouches for no replica while the members change, or just after its election.
        // While moves keep causing both, also count the replicas that were last announced in sync.
        let announced = |group: GroupId| {
            let (.., partition) = view.topics.locate(group)?;
            let all = partition.replicas.iter().chain(&partition.target).map(|(_, node)| *node);
            let in_sync = all.filter(|node| states.is_in_sync(partition, *node));
            let is_affected = !copies.is_empty() || !partition.target.is_empty();
            is_affected.then(|| in_sync.collect::<HashSet<_>>().len())
        };
        // A Raft group without a topic is about to be deleted.
        let figures = in_service.iter().filter_map(|(group, handle)| {
            let labels = names.get(group)?;
            let in_sync =
                in_sync.get(group).map(|&count| count.max(announced(*group).unwrap_or(0)));
            let mut figures = replica_metrics(*labels, handle, in_sync);
            if let Some(copying) = copies.get(group) {
                figures.follower_lag_entries.retain(|(node, _)| !copying.contains(node));
            }
            Some(figures)
        });
        let mut figures: Vec<ReplicaFigures> = figures.collect();
        for (group, _) in self.node.repairs().quarantined_replicas() {
            let Some(PartitionLabels { topic, partition, .. }) = names.get(&group) else {
                continue;
            };
            if !in_service.contains_key(&group) {
                figures.push(ReplicaFigures {
                    topic: (*topic).to_owned(),
                    partition: *partition,
                    is_quarantined: true,
                    ..Default::default()
                });
            }
        }
        figures
    }
}

fn replica_metrics(
    labels: PartitionLabels<'_>,
    handle: &PartitionHandle,
    in_sync: Option<usize>,
) -> ReplicaFigures {
    let status = handle.status();
    ReplicaFigures {
        topic: labels.topic.to_owned(),
        partition: labels.partition,
        is_leader: status.is_leader,
        leader_epoch: status.leader_epoch,
        log_start_offset: status.log_start_offset,
        high_watermark: status.high_watermark,
        log_end_offset: status.log_end_offset,
        size_bytes: status.size_bytes,
        is_quarantined: status.quarantined.is_some(),
        follower_lag_entries: status.lag_entries,
        replicas: in_sync.map(|in_sync| (labels.replicas, in_sync)),
    }
}
