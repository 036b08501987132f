//! A node's configuration under the names of Kafka's broker settings.
//!
//! Only settings that have a counterpart here are reported, each with the value that applies.

use std::collections::BTreeMap;

use super::{ConfigChange, ConfigService, cluster, invalid_resource};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster::GroupConfig;
use crate::cluster::cluster_config::{BROKER_KEYS, BROKERS};
use crate::config::{Config, KAFKA_PREFIX};
use crate::error::BrokerError;
use crate::service::topic_config::ValueKind::{Boolean, Int, List, Long, Short, Text};
use crate::service::topic_config::{self, Setting, TopicConfig, ValueKind};
use crate::service::{NodeView, count};

/// A setting's name, type and value.
type Row = (&'static str, ValueKind, String);

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

impl ConfigService {
    /// Returns the node that a broker resource names.
    pub(super) fn configured_node(&self, id: &str) -> Result<NodeView, BrokerError> {
        let node = id.parse().ok().and_then(|node| self.cluster.node_view(node));
        node.ok_or_else(|| invalid_resource(format!("there is no broker '{id}'")))
    }

    /// Returns the settings of the node with this ID, sorted by name. An empty ID stands for all
    /// nodes, which share only what was set at run time.
    pub(super) fn broker_settings(&self, id: &str) -> Result<Vec<Setting>, BrokerError> {
        let mut settings = self.cluster_settings(BROKERS);
        if id.is_empty() {
            settings.retain(|it| it.is_set);
            return Ok(settings);
        }
        let node = self.configured_node(id)?;
        let nodes = count(self.node.shared_view().nodes.len());
        let replicas = self.config.topics.default_replication_factor.min(nodes);
        let mut defaults = fixed(replicas);
        let mut actual = defaults.clone();
        actual.extend(identity(&node));
        // Another node's configuration is unknown here. Clients send such requests to that node.
        if node.id == self.node.id() {
            actual.extend(configured(&self.config, nodes));
            defaults.extend(configured(&Config::default(), nodes));
        }
        let setting = |(name, kind, value): Row| {
            let default = defaults.iter().find(|row| row.0 == name).map(|row| row.2.clone());
            let is_set = default.as_ref() != Some(&value);
            let default = default.map(|default| (name, default));
            Setting { name: name.to_owned(), value, default, is_set, kind, description: "" }
        };
        settings.extend(actual.into_iter().map(setting));
        settings.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(settings)
    }

    /// Changes the settings of the node with this ID, or of all nodes if it is empty. Changes
    /// nothing if a value is invalid.
    pub(super) async fn alter_broker(
        &self,
        principal: &Principal,
        id: &str,
        mut change: ConfigChange,
        validate_only: bool,
    ) -> Result<(), BrokerError> {
        let operation = Operation::ALTER_CONFIGS;
        let node = self.authorizer.authorize_admin(principal, operation, Resource::Cluster).await?;
        let mut planned = None;
        if id.is_empty() {
            planned = cluster::plan(&node, BROKERS, change.split_off(&BROKER_KEYS)).await?;
        }
        let keeps_rates = validate_only || change.is_empty();
        self.alter_rates(principal, &node, id, change, keeps_rates).await?;
        if let Some(planned) = planned.filter(|_| !validate_only) {
            self.apply_cluster_config(principal, &node, planned).await?;
        }
        Ok(())
    }
}

/// The settings that distinguish a node from the others. They have no defaults.
fn identity(node: &NodeView) -> Vec<Row> {
    let listeners = node.listeners.iter().filter_map(|(name, address)| {
        Some(format!("{}://{address}", name.strip_prefix(KAFKA_PREFIX)?.to_uppercase()))
    });
    let mut rows = vec![
        row("advertised.listeners", List, listeners.collect::<Vec<_>>().join(",")),
        row("broker.id", Int, node.id),
        row("node.id", Int, node.id),
        row("process.roles", List, "broker,controller"),
    ];
    rows.extend((!node.rack.is_empty()).then(|| row("broker.rack", Text, &node.rack)));
    rows
}

fn row(name: &'static str, kind: ValueKind, value: impl ToString) -> Row {
    (name, kind, value.to_string())
}

/// The settings that are the same on every node, mostly the defaults of a topic with `replicas`
/// replicas.
fn fixed(replicas: u32) -> Vec<Row> {
    let topic = TopicConfig::read(&BTreeMap::new());
    let retention_ms = topic.retention_ms.unwrap_or_default();
    let group = GroupConfig::default();
    let mut rows = vec![
        row("delete.topic.enable", Boolean, true),
        row("group.coordinator.rebalance.protocols", List, "classic,consumer,share"),
        row("group.share.heartbeat.interval.ms", Int, group.heartbeat_interval().as_millis()),
        row("group.share.record.lock.duration.ms", Int, group.lock().as_millis()),
        row("group.share.session.timeout.ms", Int, group.session_timeout().as_millis()),
        row("log.cleaner.enable", Boolean, true),
        row("log.cleaner.threads", Int, 1),
        row("log.retention.hours", Int, retention_ms / HOUR_MS),
        row("log.retention.ms", Long, retention_ms),
        row("log.roll.hours", Int, topic.segment_ms / HOUR_MS),
        row("log.roll.ms", Long, topic.segment_ms),
        row("remote.log.storage.system.enable", Boolean, false),
    ];
    let topic_settings = topic_config::settings(&BTreeMap::new(), replicas).into_iter();
    rows.extend(
        topic_settings.filter_map(|it| it.default.map(|(name, value)| (name, it.kind, value))),
    );
    rows
}

/// The settings that follow from a node's configuration, in a cluster of `nodes` nodes.
fn configured(config: &Config, nodes: u32) -> Vec<Row> {
    let Config { cluster, groups, kafka, limits, storage, topics, transactions, .. } = config;
    let session_timeout = config.to_group_options().consumer_session_timeout;
    let interval = GroupConfig::default().consumer_interval(session_timeout);
    let internal_replicas = groups.offsets_replication_factor.min(nodes);
    vec![
        row("auto.create.topics.enable", Boolean, kafka.auto_create_topics),
        row("auto.leader.rebalance.enable", Boolean, cluster.leader_balance_ms > 0),
        row("default.replication.factor", Int, topics.default_replication_factor.min(nodes)),
        row("group.consumer.heartbeat.interval.ms", Int, interval.as_millis()),
        row("group.consumer.max.size", Int, groups.members),
        row("group.consumer.session.timeout.ms", Int, session_timeout.as_millis()),
        row("group.initial.rebalance.delay.ms", Int, kafka.first_rebalance_ms),
        row("group.max.size", Int, groups.members),
        row("group.share.max.size", Int, groups.members),
        row("leader.imbalance.check.interval.seconds", Long, cluster.leader_balance_ms / 1_000),
        row("log.cleaner.backoff.ms", Long, topics.retention_check_ms),
        row("log.cleaner.dedupe.buffer.size", Long, storage.compaction_map_bytes),
        row("log.dirs", Text, config.node.data_dir.display()),
        row("log.retention.check.interval.ms", Long, topics.retention_check_ms),
        row("max.connections", Int, limits.connections),
        row("num.partitions", Int, topics.default_partitions),
        row(
            "offsets.retention.minutes",
            Int,
            groups.offsets_retention_ms.map_or(i32::MAX as u64, |ms| ms / MINUTE_MS),
        ),
        row("offsets.topic.num.partitions", Int, groups.offsets_partitions),
        row("offsets.topic.replication.factor", Short, internal_replicas),
        row("transaction.max.timeout.ms", Int, transactions.timeout_ms_max),
        row("transaction.state.log.min.isr", Int, internal_replicas / 2 + 1),
        row("transaction.state.log.num.partitions", Int, transactions.partitions),
        row("transaction.state.log.replication.factor", Short, internal_replicas),
        row("transactional.id.expiration.ms", Int, transactions.names_retention_ms),
    ]
}
