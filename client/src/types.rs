//! The types for administration and read positions, and their conversions from protobuf.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use highwater_wire::deletion::Deletion;
use highwater_wire::v1;

use crate::error::AdminError;
use crate::record::{Event, Header};

/// The position at which reading starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Start {
    /// At the first retained record.
    #[default]
    Earliest,
    /// After the last readable record, so that only new records are read.
    Latest,
    /// At the record with this offset.
    Offset(i64),
    /// At the first record whose timestamp is at or after this many milliseconds since the Unix
    /// epoch.
    Timestamp(i64),
}

impl From<Start> for v1::Position {
    fn from(start: Start) -> Self {
        use v1::position::{At, End};
        let at = match start {
            Start::Earliest => At::Start(v1::position::Start {}),
            Start::Latest => At::End(End {}),
            Start::Offset(offset) => At::Offset(offset),
            Start::Timestamp(timestamp_ms) => At::TimestampMs(timestamp_ms),
        };
        Self { at: Some(at) }
    }
}

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// The topic's name: at most 249 letters, digits, `.`, `_` and `-`.
    pub name: String,
    /// Number of partitions; 0 means 1.
    pub partitions: u32,
    /// Replicas of each partition; 0 means the cluster's default.
    pub replication_factor: u32,
    /// Configuration by key.
    pub config: BTreeMap<String, String>,
}

impl NewTopic {
    /// Describes a topic with the cluster's defaults.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// Sets the number of partitions.
    pub fn partitions(mut self, partitions: u32) -> Self {
        self.partitions = partitions;
        self
    }

    /// Sets the number of replicas of each partition.
    pub fn replication_factor(mut self, replicas: u32) -> Self {
        self.replication_factor = replicas;
        self
    }

    /// Sets a configuration key.
    pub fn config(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.config.insert(key.into(), value.into());
        self
    }
}

/// A summary of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicListing {
    /// Its name.
    pub name: String,
    /// Its id, which changes if the topic is deleted and re-created.
    pub id: String,
    /// Number of partitions.
    pub partitions: u32,
    /// Replicas of each partition.
    pub replication_factor: u32,
    /// Whether the replication factor follows the cluster's default as nodes join.
    pub follows_default_replicas: bool,
    /// Configuration that differs from the defaults.
    pub config: BTreeMap<String, String>,
}

/// The effect that a change of a topic would have.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicPlan {
    /// The topic after the change.
    pub topic: TopicListing,
    /// The records that the change would delete; `None` for a new topic.
    pub deletion: Option<Deletion>,
}

/// A topic with the state of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: String,
    /// Replicas of each partition.
    pub replication_factor: u32,
    /// Its partitions, by number.
    pub partitions: Vec<PartitionDescription>,
    /// Configuration: every key, defaults included.
    pub config: BTreeMap<String, String>,
}

impl TopicDescription {
    /// Returns the partitions whose leaders did not respond. Their offsets and sizes are unknown.
    pub fn unavailable_partitions(&self) -> Vec<u32> {
        self.partitions
            .iter()
            .filter(|partition| partition.offsets().is_none())
            .map(|partition| partition.partition)
            .collect()
    }

    /// Returns the number of retained offsets in all partitions, or `None` if any partition is
    /// unavailable.
    ///
    /// A compacted topic may hold fewer records than offsets.
    pub fn records(&self) -> Option<i64> {
        self.partitions
            .iter()
            .map(|partition| partition.offsets().map(|range| range.end - range.start))
            .sum()
    }
}

/// The health of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionState {
    /// Its leader did not respond.
    Unknown,
    /// All replicas are in sync.
    Healthy,
    /// It has a leader and a quorum, but a replica is lagging or offline.
    UnderReplicated,
    /// It has no leader.
    Leaderless,
    /// A replica found corrupt data and is waiting for repair.
    Quarantined,
}

impl std::fmt::Display for PartitionState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unknown => "unknown",
            Self::Healthy => "healthy",
            Self::UnderReplicated => "under-replicated",
            Self::Leaderless => "leaderless",
            Self::Quarantined => "quarantined",
        })
    }
}

/// A partition's state, as reported by its leader.
///
/// If no leader responded, `log_start_offset`, `high_watermark` and `size_bytes` are placeholders
/// set to 0, even if `leader` is set, and [`PartitionDescription::offsets`] returns `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDescription {
    /// Its number, from 0.
    pub partition: u32,
    /// Node id of the leader, if there is one.
    pub leader: Option<u64>,
    /// The leader epoch.
    pub epoch: u64,
    /// Node ids of the replicas; the first is the preferred leader.
    pub replicas: Vec<u64>,
    /// Node ids of the replicas that hold everything committed, or nearly so.
    pub in_sync: Vec<u64>,
    /// First retained offset.
    pub log_start_offset: i64,
    /// First offset that is not readable yet.
    pub high_watermark: i64,
    /// The size of the leader's log in bytes.
    pub size_bytes: u64,
    /// Its state.
    pub state: PartitionState,
    /// Replicas that are out of service because of their stored data.
    pub quarantined: Vec<QuarantinedReplica>,
}

impl PartitionDescription {
    /// Returns the range from the log start offset to the high watermark, or `None` if no leader
    /// responded.
    pub fn offsets(&self) -> Option<Range<i64>> {
        use PartitionState::{Healthy, Leaderless, Quarantined, UnderReplicated, Unknown};
        match self.state {
            Healthy | UnderReplicated | Quarantined => {
                Some(self.log_start_offset..self.high_watermark)
            }
            Leaderless | Unknown => None,
        }
    }
}

/// A replica that neither votes nor serves until it is repaired. Its data is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuarantinedReplica {
    /// Its node.
    pub node: u64,
    /// The human-readable cause.
    pub why: String,
    /// The human-readable progress of the repair; empty until it starts.
    pub repair: String,
}

/// A topic configuration key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicOption {
    /// The key, such as `retention.ms`.
    pub key: String,
    /// Its default.
    pub default_value: String,
    /// A human-readable description of the accepted values.
    pub bounds: String,
    /// A one-sentence description of its effect.
    pub description: String,
}

/// The identity and version of the broker that responded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerDescription {
    /// The cluster's id; empty until the cluster is bootstrapped.
    pub cluster_id: String,
    /// The broker's node id.
    pub node_id: u64,
    /// Its version.
    pub version: String,
    /// The cluster's feature level.
    pub feature_level: u32,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeDescription {
    /// Its id.
    pub id: u64,
    /// Its address for clients.
    pub address: String,
    /// Its address for other nodes.
    pub internal_address: String,
    /// Whether the responding node has recently received a message from it.
    pub alive: bool,
    /// Number of partitions it leads.
    pub leaders: u32,
    /// Number of replicas it holds.
    pub replicas: u32,
    /// Its version; empty if not known.
    pub version: String,
    /// Its membership state.
    pub state: NodeState,
    /// Its rack; empty if none is configured.
    pub rack: String,
}

/// The membership state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// The broker did not report a state.
    Unknown,
    /// The node is a regular member.
    Active,
    /// The node is being removed, and its replicas are moving to other nodes.
    Draining,
}

impl std::fmt::Display for NodeState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unknown => "unknown",
            Self::Active => "active",
            Self::Draining => "removing",
        })
    }
}

/// The moves that would balance the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebalancePlan {
    /// The partitions to move; empty if the cluster is balanced.
    pub moves: Vec<PlannedMove>,
    /// The number of moves that were started.
    pub started: u32,
}

/// A planned change of a partition's replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The current node ids, the preferred leader first.
    pub from: Vec<u64>,
    /// The planned node ids.
    pub to: Vec<u64>,
}

impl From<v1::RebalanceResponse> for RebalancePlan {
    fn from(plan: v1::RebalanceResponse) -> Self {
        let planned = |planned: v1::PlannedMove| PlannedMove {
            topic: planned.topic,
            partition: planned.partition,
            from: planned.from_node_ids,
            to: planned.to_node_ids,
        };
        Self { moves: plan.moves.into_iter().map(planned).collect(), started: plan.started }
    }
}

/// The cluster's nodes and size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The broker that responded.
    pub broker: BrokerDescription,
    /// Node id of the metadata group's leader, if there is one.
    pub metadata_leader: Option<u64>,
    /// All nodes, by id.
    pub nodes: Vec<NodeDescription>,
    /// Number of topics.
    pub topics: u32,
    /// Number of partitions.
    pub partitions: u32,
    /// Ids of removed nodes, which are never reused.
    pub removed_nodes: Vec<u64>,
}

/// The health of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterHealth {
    /// True if every node is alive and every partition has a leader and all its replicas in sync.
    pub healthy: bool,
    /// Human-readable descriptions of the problems; empty when healthy.
    pub problems: Vec<String>,
    /// Number of partitions without a leader.
    pub leaderless_partitions: u32,
    /// Number of partitions with a replica that is lagging or offline.
    pub under_replicated_partitions: u32,
    /// Ids of nodes that are not alive.
    pub dead_nodes: Vec<u64>,
    /// Human-readable descriptions of operations in progress, such as partition moves and node
    /// removals.
    pub in_progress: Vec<String>,
}

/// Addresses and partition leaders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterMetadata {
    /// The broker that responded.
    pub broker: BrokerDescription,
    /// All nodes, by id.
    pub nodes: Vec<NodeDescription>,
    /// The requested topics that exist.
    pub topics: Vec<TopicRouting>,
}

/// The leaders of a topic's partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicRouting {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: String,
    /// Its partitions, by number.
    pub partitions: Vec<PartitionRouting>,
    /// Largest record in bytes (`max.message.bytes`).
    pub record_bytes_max: u32,
}

/// The leader of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionRouting {
    /// Its number.
    pub partition: u32,
    /// Node id of the leader, if there is one.
    pub leader: Option<u64>,
    /// The leader epoch.
    pub epoch: u64,
}

/// The options of [`crate::Admin::fetch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchOptions {
    /// The start position.
    pub start: Start,
    /// The approximate maximum size of the result. At least one batch is returned.
    pub bytes_max: u32,
    /// The maximum number of records; 0 means no limit.
    pub records_max: u32,
    /// How long to wait for a first record; at most a minute.
    pub wait_max: Duration,
}

impl Default for FetchOptions {
    /// From the start, about 1 MiB, without waiting.
    fn default() -> Self {
        Self {
            start: Start::Earliest,
            bytes_max: 1 << 20,
            records_max: 0,
            wait_max: Duration::ZERO,
        }
    }
}

/// The result of [`crate::Admin::fetch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    /// The records, in order.
    pub events: Vec<Event>,
    /// The offset at which the next fetch should start. After an empty fetch from
    /// [`Start::Latest`], it is the offset after the last readable record.
    pub next_offset: i64,
    /// First offset that is not readable yet.
    pub high_watermark: i64,
    /// First retained offset.
    pub log_start_offset: i64,
    /// The leader epoch of the node that responded.
    pub leader_epoch: u64,
}

/// Converts a node id from the wire, where 0 means none.
fn optional_node_id(node_id: u64) -> Option<u64> {
    (node_id != 0).then_some(node_id)
}

/// Formats a list for a message: `partition 3`, `partitions 0, 3`. Long lists are truncated.
pub(crate) fn format_numbers(noun: &str, numbers: &[u32]) -> String {
    const NAMED_MAX: usize = 20;
    let named: Vec<String> = numbers.iter().take(NAMED_MAX).map(u32::to_string).collect();
    let named = named.join(", ");
    match numbers.len() {
        1 => format!("{noun} {named}"),
        ..=NAMED_MAX => format!("{noun}s {named}"),
        count => format!("{noun}s {named} and {} more", count - NAMED_MAX),
    }
}

/// Unwraps a required field of a response.
pub(crate) fn required<T>(part: Option<T>, what: &str) -> Result<T, AdminError> {
    part.ok_or_else(|| AdminError::Malformed { what: format!("the {what} is missing") })
}

impl From<NewTopic> for v1::TopicServiceCreateRequest {
    fn from(topic: NewTopic) -> Self {
        let NewTopic { name, partitions, replication_factor, config } = topic;
        Self { name, partitions, replication_factor, config: config.into_iter().collect() }
    }
}

impl From<v1::TopicSummary> for TopicListing {
    fn from(topic: v1::TopicSummary) -> Self {
        let v1::TopicSummary {
            name,
            id,
            partitions,
            replication_factor,
            follows_default_replicas,
            config,
        } = topic;
        Self {
            name,
            id,
            partitions,
            replication_factor,
            follows_default_replicas,
            config: config.into_iter().collect(),
        }
    }
}

impl From<v1::Topic> for TopicDescription {
    fn from(topic: v1::Topic) -> Self {
        Self {
            name: topic.name,
            id: topic.id,
            replication_factor: topic.replication_factor,
            partitions: topic.partitions.into_iter().map(Into::into).collect(),
            config: topic.config.into_iter().collect(),
        }
    }
}

impl From<v1::Partition> for PartitionDescription {
    fn from(partition: v1::Partition) -> Self {
        let state = match partition.state() {
            v1::PartitionState::Unspecified => PartitionState::Unknown,
            v1::PartitionState::Healthy => PartitionState::Healthy,
            v1::PartitionState::UnderReplicated => PartitionState::UnderReplicated,
            v1::PartitionState::Leaderless => PartitionState::Leaderless,
            v1::PartitionState::Quarantined => PartitionState::Quarantined,
        };
        Self {
            partition: partition.partition,
            leader: optional_node_id(partition.leader),
            epoch: partition.epoch,
            replicas: partition.replicas,
            in_sync: partition.in_sync,
            log_start_offset: partition.log_start_offset,
            high_watermark: partition.high_watermark,
            size_bytes: partition.size_bytes,
            state,
            quarantined: partition
                .quarantined
                .into_iter()
                .map(|v1::QuarantinedReplica { node, why, repair }| QuarantinedReplica {
                    node,
                    why,
                    repair,
                })
                .collect(),
        }
    }
}

impl From<v1::TopicOption> for TopicOption {
    fn from(option: v1::TopicOption) -> Self {
        let v1::TopicOption { key, default_value, bounds, description } = option;
        Self { key, default_value, bounds, description }
    }
}

impl From<v1::BrokerInfo> for BrokerDescription {
    fn from(broker: v1::BrokerInfo) -> Self {
        let v1::BrokerInfo { cluster_id, node_id, version, feature_level } = broker;
        Self { cluster_id, node_id, version, feature_level }
    }
}

impl From<v1::Node> for NodeDescription {
    fn from(node: v1::Node) -> Self {
        let state = match node.state() {
            v1::NodeState::Unspecified => NodeState::Unknown,
            v1::NodeState::Active => NodeState::Active,
            v1::NodeState::Draining => NodeState::Draining,
        };
        Self {
            id: node.id,
            address: node.address,
            internal_address: node.internal_address,
            alive: node.alive,
            leaders: node.leaders,
            replicas: node.replicas,
            version: node.version,
            state,
            rack: node.rack,
        }
    }
}

impl From<v1::GetClusterResponse> for ClusterInfo {
    fn from(cluster: v1::GetClusterResponse) -> Self {
        Self {
            broker: cluster.broker.unwrap_or_default().into(),
            metadata_leader: optional_node_id(cluster.metadata_leader),
            nodes: cluster.nodes.into_iter().map(Into::into).collect(),
            topics: cluster.topics,
            partitions: cluster.partitions,
            removed_nodes: cluster.removed_nodes,
        }
    }
}

impl From<v1::GetHealthResponse> for ClusterHealth {
    fn from(health: v1::GetHealthResponse) -> Self {
        Self {
            healthy: health.healthy,
            problems: health.problems,
            leaderless_partitions: health.leaderless_partitions,
            under_replicated_partitions: health.under_replicated_partitions,
            dead_nodes: health.dead_nodes,
            in_progress: health.in_progress,
        }
    }
}

impl From<v1::GetMetadataResponse> for ClusterMetadata {
    fn from(metadata: v1::GetMetadataResponse) -> Self {
        Self {
            broker: metadata.broker.unwrap_or_default().into(),
            nodes: metadata.nodes.into_iter().map(Into::into).collect(),
            topics: metadata.topics.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<v1::TopicMetadata> for TopicRouting {
    fn from(topic: v1::TopicMetadata) -> Self {
        let partitions = topic.partitions.into_iter().map(|partition| PartitionRouting {
            partition: partition.partition,
            leader: optional_node_id(partition.leader),
            epoch: partition.leader_epoch,
        });
        Self {
            name: topic.name,
            id: topic.id,
            partitions: partitions.collect(),
            record_bytes_max: topic.record_bytes_max,
        }
    }
}

impl From<Header> for v1::Header {
    fn from(header: Header) -> Self {
        Self { key: header.key, value: header.value }
    }
}

impl From<v1::Header> for Header {
    fn from(header: v1::Header) -> Self {
        Self { key: header.key, value: header.value }
    }
}
