//! Creates dead-letter topics, and applies Kafka's rules to those of share groups (KIP-1191).

use std::collections::BTreeMap;

use highwater_wire::batch::LARGE_RECORD_BYTES_MAX;
use highwater_wire::dead_letter::retention_changes;

use crate::cluster::cluster_config::DEAD_LETTER_PREFIX;
use crate::cluster::forwarding::prerequisite_failed;
use crate::cluster::topic_config::{ACCEPTS_DEAD_LETTERS, TopicConfig, complete};
use crate::cluster::{Node, QueueRetention, QueueView, SharedView, TopicView};
use crate::error::BrokerError;

type Config = BTreeMap<String, String>;

/// How much larger than its original a dead letter may be, because of its headers.
const HEADER_BYTES_MAX: usize = 16 << 10;

/// Returns the settings that a topic with `config` lacks to hold the dead letters of `queue`.
pub fn missing_retention(queue: &QueueView, source: &TopicView, config: &Config) -> Config {
    let factor = if queue.settings.retention == QueueRetention::Hold { 2 } else { 1 };
    retention_changes(&complete(&source.config), factor, &complete(config))
}

/// Returns the settings of a queue's new dead-letter topic.
pub fn dead_letter_topic_config(queue: &QueueView, source: &TopicView) -> Config {
    let record_bytes = TopicConfig::read(&source.config).record_bytes_max as usize;
    let record_bytes = (record_bytes + HEADER_BYTES_MAX).min(LARGE_RECORD_BYTES_MAX);
    let mut config = missing_retention(queue, source, &Config::new());
    config.insert("max.message.bytes".to_owned(), record_bytes.to_string());
    config
}

/// Creates a topic that is as durable as `source`, keeps records as long, and accepts its largest
/// record. Succeeds if the topic exists.
pub async fn create_dead_letter_topic(
    node: &Node,
    name: &str,
    queue: &QueueView,
    source: &TopicView,
) -> Result<(), BrokerError> {
    let config = dead_letter_topic_config(queue, source);
    // With too few nodes for that many replicas, 0 selects the cluster's default.
    let replicas =
        source.partitions.first().and_then(|it| it.target_nodes().count().try_into().ok());
    let replicas = replicas.filter(|replicas| node.check_new_topic(name, 1, *replicas).is_ok());
    match node.create_assigned_topic(name, 1, replicas.unwrap_or(0), Vec::new(), config).await {
        Ok(_) | Err(BrokerError::TopicExists { .. }) => Ok(()),
        Err(error) => Err(prerequisite_failed(error)),
    }
}

/// Creates the dead-letter topic of a share group's queue, if the cluster's settings ask for that.
/// Returns the reason if the topic may not be used.
pub(super) async fn prepare_for_share_group(
    node: &Node,
    view: &SharedView,
    queue: &QueueView,
) -> Result<Option<String>, BrokerError> {
    let (name, settings) = (queue.settings.dead_letter_topic.as_str(), node.cluster_config());
    let prefix = settings.dead_letter_prefix();
    if !name.starts_with(prefix) {
        return Ok(Some(format!("topic '{name}' lacks the {DEAD_LETTER_PREFIX} '{prefix}'")));
    }
    if let Some(topic) = view.topics.get(name) {
        let rejects = topic.config.get(ACCEPTS_DEAD_LETTERS).is_some_and(|it| it == "false");
        return Ok(rejects.then(|| format!("topic '{name}' has {ACCEPTS_DEAD_LETTERS}=false")));
    }
    let source = view.topic_of(queue).filter(|_| settings.creates_dead_letter_topics());
    let Some(source) = source else { return Ok(None) };
    match create_dead_letter_topic(node, name, queue, source).await {
        Ok(()) => {
            tracing::info!(topic = name, queue = queue.name, "created a dead-letter topic");
            Ok(None)
        }
        Err(error) if error.is_retriable() => Err(error),
        Err(error) => Ok(Some(format!("cannot create topic '{name}': {error}"))),
    }
}
