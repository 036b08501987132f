//! The JSON views that `-o json` and `-o yaml` print.
//!
//! Scripts depend on these keys and types, so keys may be added but never changed or removed.
//! Snapshot tests check them. The views that the HTTP API has too are in
//! `highwater_client::views`; these modules fill them from the client's types.

mod access;
mod balance;
mod blocking;
mod group;
mod queue;
mod schema;
mod service;
mod transaction;

use std::collections::BTreeMap;

use highwater_client::balance::NodeCondition;
use highwater_client::views::record::{HeaderView, Text};
use highwater_client::views::topic::TopicSummaryView;
use highwater_client::{
    Ack, ClusterInfo, Event, Header, NodeDescription, PartitionDescription, PlannedMove,
    QuarantinedReplica, RebalancePlan, Record, TopicDescription, TopicListing, TopicOption,
};
use highwater_schemas::SchemaType;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::output::Format;

pub(crate) use access::{AuthView, ClientQuotaView, ExplanationView, QuotaView, credentials, user};
pub(crate) use balance::{BalanceView, CancellationView, ModeView};
pub(crate) use blocking::BlockingView;
pub(crate) use group::{GroupListView, GroupView, LagView, OffsetChangeView, ResetView};
pub(crate) use queue::{
    AgedView, HeldPartitionView, MessageView, QueueDescriptionView, QueueListView, QueueView,
    RedriveView, SeekView, browsed_message, dead_letter, preview_cell, stuck_message,
};
pub(crate) use schema::{
    RegisteredView, SchemaCheckView, SchemaDeletionView, SchemaImportView, SchemaSetting,
    SchemaSettingView, SchemaVersionView, SchemaView, SubjectView,
};
pub(crate) use service::{ChangeView, ResponseView, ServiceView, instance};
pub(crate) use transaction::transaction;

/// One record, as `consume` prints it.
#[derive(Debug, Serialize)]
pub(crate) struct RecordView<'a> {
    topic: &'a str,
    partition: u32,
    offset: i64,
    timestamp_ms: i64,
    key: Option<Content<'a>>,
    value: Option<Content<'a>>,
    headers: Vec<HeaderView<'a>>,
    /// Present if the key was decoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_schema_id: Option<i32>,
    /// Present if the value was decoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_schema_id: Option<i32>,
}

/// A key or value that was converted to JSON with its schema.
#[derive(Debug)]
pub(crate) struct Decoded {
    pub(crate) schema_id: i32,
    pub(crate) schema_type: SchemaType,
    pub(crate) json: String,
}

/// A record's key or value. Decoded data keeps the order of its fields.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Content<'a> {
    Text(Text<'a>),
    Json(Box<RawValue>),
    /// JSON text, which is written as nested YAML.
    Yaml(#[serde(serialize_with = "crate::yaml::transcode_json")] String),
}

impl Content<'_> {
    pub(crate) fn decoded(json: &str, format: Format) -> Self {
        let nested = match format {
            Format::Yaml => {
                serde_json::from_str::<serde_json::Value>(json).map(|_| Self::Yaml(json.to_owned()))
            }
            _ => RawValue::from_string(json.to_owned()).map(Self::Json),
        };
        // Some JSON cannot be converted, such as very deep nesting.
        nested.unwrap_or_else(|_| Self::Text(Text::Utf8(json.to_owned().into())))
    }
}

impl RecordView<'_> {
    /// Replaces the key and the value by their decoded forms, for output in `format`.
    pub(crate) fn decoded(
        mut self,
        key: Option<&Decoded>,
        value: Option<&Decoded>,
        format: Format,
    ) -> Self {
        self.key = key.map(|it| Content::decoded(&it.json, format)).or(self.key);
        self.value = value.map(|it| Content::decoded(&it.json, format)).or(self.value);
        self.key_schema_id = key.map(|it| it.schema_id);
        self.value_schema_id = value.map(|it| it.schema_id);
        self
    }
}

fn headers(headers: &[Header]) -> Vec<HeaderView<'_>> {
    headers.iter().map(|header| HeaderView::new(&header.key, header.value.as_ref())).collect()
}

impl<'a> From<&'a Event> for RecordView<'a> {
    fn from(event: &'a Event) -> Self {
        Self {
            topic: &event.topic,
            partition: event.partition,
            offset: event.offset,
            timestamp_ms: event.timestamp_ms,
            key: event.key.as_ref().map(|key| Content::Text(key.into())),
            value: event.value.as_ref().map(|value| Content::Text(value.into())),
            headers: headers(&event.headers),
            key_schema_id: None,
            value_schema_id: None,
        }
    }
}

/// An event of the input, as `produce --dry-run` prints it.
#[derive(Debug, Serialize)]
pub(crate) struct InputRecordView<'a> {
    line: u64,
    timestamp_ms: Option<i64>,
    key: Option<Text<'a>>,
    value: Option<Text<'a>>,
    headers: Vec<HeaderView<'a>>,
}

impl<'a> InputRecordView<'a> {
    pub(crate) fn new(line: u64, record: &'a Record) -> Self {
        Self {
            line,
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_ref().map(Into::into),
            value: record.value.as_ref().map(Into::into),
            headers: headers(&record.headers),
        }
    }
}

/// An acknowledgement, as `produce` prints it.
#[derive(Debug, Serialize)]
pub(crate) struct AckView<'a> {
    topic: &'a str,
    partition: u32,
    offset: i64,
    epoch: u64,
    duplicate: bool,
    acks: String,
}

impl<'a> AckView<'a> {
    pub(crate) fn new(topic: &'a str, ack: &Ack) -> Self {
        Self {
            topic,
            partition: ack.partition,
            offset: ack.offset,
            epoch: ack.epoch,
            duplicate: ack.duplicate,
            acks: ack.reached.to_string(),
        }
    }
}

/// One topic, as `topic describe` prints it.
#[derive(Debug, Serialize)]
pub(crate) struct TopicView {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) partitions: Vec<PartitionView>,
    pub(crate) config: BTreeMap<String, String>,
    /// The mirror that makes the topic read-only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mirror: Option<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct PartitionView {
    pub(crate) partition: u32,
    pub(crate) leader: Option<u64>,
    pub(crate) epoch: u64,
    pub(crate) replicas: Vec<u64>,
    pub(crate) in_sync: Vec<u64>,
    /// Null if no leader responded, as are the other offsets and `size_bytes`.
    pub(crate) log_start_offset: Option<i64>,
    pub(crate) high_watermark: Option<i64>,
    /// Where committed reads stop: the high watermark, unless a transaction is open.
    pub(crate) stable_offset: Option<i64>,
    pub(crate) size_bytes: Option<u64>,
    /// Earlier offsets are only in the object store.
    pub(crate) local_start_offset: Option<i64>,
    pub(crate) remote_bytes: Option<u64>,
    pub(crate) state: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) held_by: Option<BlockingView>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) quarantined: Vec<QuarantinedView>,
}

/// A quarantined replica of a partition.
#[derive(Debug, Serialize)]
pub(crate) struct QuarantinedView {
    pub(crate) node: u64,
    pub(crate) why: String,
    pub(crate) repair: String,
}

impl From<QuarantinedReplica> for QuarantinedView {
    fn from(replica: QuarantinedReplica) -> Self {
        let QuarantinedReplica { node, why, repair } = replica;
        Self { node, why, repair }
    }
}

impl From<PartitionDescription> for PartitionView {
    fn from(partition: PartitionDescription) -> Self {
        let offsets = partition.offsets();
        Self {
            partition: partition.partition,
            leader: partition.leader,
            epoch: partition.epoch,
            replicas: partition.replicas,
            in_sync: partition.in_sync,
            log_start_offset: offsets.as_ref().map(|offsets| offsets.start),
            high_watermark: offsets.as_ref().map(|offsets| offsets.end),
            stable_offset: offsets.as_ref().map(|offsets| offsets.end),
            held_by: None,
            local_start_offset: offsets.as_ref().map(|offsets| offsets.start),
            remote_bytes: offsets.as_ref().map(|_| 0),
            size_bytes: offsets.map(|_| partition.size_bytes),
            state: partition.state.to_string(),
            quarantined: partition.quarantined.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<TopicDescription> for TopicView {
    fn from(topic: TopicDescription) -> Self {
        Self {
            name: topic.name,
            id: topic.id,
            partitions: topic.partitions.into_iter().map(Into::into).collect(),
            config: topic.config,
            mirror: None,
        }
    }
}

/// One line of `topic list`.
#[derive(Debug, Serialize)]
pub(crate) struct TopicListView {
    #[serde(flatten)]
    pub(crate) topic: TopicSummaryView,
    /// The size of one replica of each partition. Null if a leader did not respond.
    pub(crate) size_bytes: Option<u64>,
    /// The size of a tiered topic in the object store. Null if a leader did not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) remote_bytes: Option<Option<u64>>,
    /// The mirror that makes the topic read-only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mirror: Option<String>,
}

impl From<TopicListing> for TopicListView {
    fn from(topic: TopicListing) -> Self {
        let TopicListing { name, id, partitions, replication_factor, config, .. } = topic;
        let topic = TopicSummaryView { name, id, partitions, replication_factor, config };
        Self { topic, size_bytes: None, remote_bytes: None, mirror: None }
    }
}

/// One line of `topic options`.
#[derive(Debug, Serialize)]
pub(crate) struct OptionView {
    pub(crate) key: String,
    pub(crate) default: String,
    pub(crate) bounds: String,
    pub(crate) description: String,
}

impl From<TopicOption> for OptionView {
    fn from(option: TopicOption) -> Self {
        Self {
            key: option.key,
            default: option.default_value,
            bounds: option.bounds,
            description: option.description,
        }
    }
}

/// The output of `topic trim`.
#[derive(Debug, Serialize)]
pub(crate) struct TrimView {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) log_start_offset: i64,
}

/// The output of `cluster info`.
#[derive(Debug, Serialize)]
pub(crate) struct ClusterView {
    pub(crate) cluster_id: String,
    pub(crate) version: String,
    pub(crate) feature_level: u32,
    pub(crate) metadata_leader: Option<u64>,
    pub(crate) nodes: usize,
    pub(crate) nodes_alive: usize,
    pub(crate) topics: u32,
    pub(crate) partitions: u32,
}

impl From<ClusterInfo> for ClusterView {
    fn from(cluster: ClusterInfo) -> Self {
        Self {
            nodes: cluster.nodes.len(),
            nodes_alive: cluster.nodes.iter().filter(|node| node.alive).count(),
            cluster_id: cluster.broker.cluster_id,
            version: cluster.broker.version,
            feature_level: cluster.broker.feature_level,
            metadata_leader: cluster.metadata_leader,
            topics: cluster.topics,
            partitions: cluster.partitions,
        }
    }
}

/// One line of `cluster members`.
#[derive(Debug, Serialize)]
pub(crate) struct NodeView {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) internal_address: String,
    pub(crate) alive: bool,
    pub(crate) leaders: u32,
    pub(crate) replicas: u32,
    pub(crate) version: String,
    pub(crate) state: String,
    pub(crate) rack: String,
    #[serde(flatten)]
    pub(crate) condition: ConditionView,
}

/// A node's vote, disk and drain. Null stands for unknown.
#[derive(Debug, Default, Serialize)]
pub(crate) struct ConditionView {
    pub(crate) voter: Option<bool>,
    pub(crate) disk_free_bytes: Option<u64>,
    pub(crate) disk_capacity_bytes: Option<u64>,
    pub(crate) disk_stalled: Option<bool>,
    pub(crate) drained: Option<bool>,
    /// Also null if the node is not drained.
    pub(crate) drained_until_ms: Option<i64>,
}

impl From<&NodeCondition> for ConditionView {
    fn from(node: &NodeCondition) -> Self {
        let reports_disk = node.is_disk_stalled || node.disk_free_bytes.is_some();
        Self {
            voter: Some(node.is_voter),
            disk_free_bytes: node.disk_free_bytes,
            disk_capacity_bytes: node.disk_capacity_bytes,
            disk_stalled: reports_disk.then_some(node.is_disk_stalled),
            drained: Some(node.drained_until_ms.is_some()),
            drained_until_ms: node.drained_until_ms,
        }
    }
}

impl NodeView {
    /// Returns the view of a removed node, for which only the ID is known.
    pub(crate) fn removed(id: u64) -> Self {
        Self {
            id,
            address: String::new(),
            internal_address: String::new(),
            alive: false,
            leaders: 0,
            replicas: 0,
            version: String::new(),
            state: "removed".to_owned(),
            rack: String::new(),
            condition: (&NodeCondition::default()).into(),
        }
    }
}

impl From<NodeDescription> for NodeView {
    fn from(node: NodeDescription) -> Self {
        Self {
            id: node.id,
            address: node.address,
            internal_address: node.internal_address,
            alive: node.alive,
            leaders: node.leaders,
            replicas: node.replicas,
            version: node.version,
            state: node.state.to_string(),
            rack: node.rack,
            condition: ConditionView::default(),
        }
    }
}

/// The output of `cluster rebalance`.
#[derive(Debug, Serialize)]
pub(crate) struct PlanView {
    pub(crate) moves: Vec<MoveView>,
    pub(crate) started: u32,
}

/// A planned reassignment of one partition.
#[derive(Debug, Serialize)]
pub(crate) struct MoveView {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) from: Vec<u64>,
    pub(crate) to: Vec<u64>,
}

impl From<RebalancePlan> for PlanView {
    fn from(plan: RebalancePlan) -> Self {
        let view =
            |PlannedMove { topic, partition, from, to }| MoveView { topic, partition, from, to };
        Self { moves: plan.moves.into_iter().map(view).collect(), started: plan.started }
    }
}

/// The output of `cluster transfer-leader`.
#[derive(Debug, Serialize)]
pub(crate) struct LeaderView {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) leader: u64,
}

/// One line of `profile list`.
#[derive(Debug, Serialize)]
pub(crate) struct ProfileView {
    pub(crate) name: String,
    pub(crate) servers: String,
    /// Whether it is the default profile.
    pub(crate) current: bool,
    /// Whether commands use it, given the environment's variables.
    pub(crate) in_use: bool,
}

/// The output of `version`.
#[derive(Debug, Serialize)]
pub(crate) struct VersionView {
    pub(crate) version: &'static str,
    pub(crate) commit: &'static str,
}

#[cfg(test)]
mod tests;
