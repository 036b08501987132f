//! Creates dead-letter topics, and applies Kafka's rules to those of share groups (KIP-1191).

use std::collections::BTreeMap;

use highwater_wire::batch::LARGE_RECORD_BYTES_MAX;

use crate::cluster::cluster_config::DEAD_LETTER_PREFIX;
use crate::cluster::forwarding::prerequisite_failed;
use crate::cluster::topic_config::ACCEPTS_DEAD_LETTERS;
use crate::cluster::topic_config::TopicConfig;
use crate::cluster::{Node, QueueView, SharedView, TopicView};
use crate::error::BrokerError;

type Config = BTreeMap<String, String>;

/// Returns the settings of a new dead-letter topic. Its size limit is the ceiling, because its
/// source's limit can be raised later, and applies to Kafka's batches before decompression. It keeps
/// closed letters at least as long as its source keeps their events.
pub fn dead_letter_topic_config(source: Option<&TopicView>) -> Config {
    let mut config =
        Config::from([("max.message.bytes".to_owned(), LARGE_RECORD_BYTES_MAX.to_string())]);
    let kept_ms = |config: &Config| TopicConfig::read(config).retention_ms.unwrap_or(u64::MAX);
    if let Some(source) = source.filter(|it| kept_ms(&it.config) > kept_ms(&config)) {
        config.extend(
            source.config.get("retention.ms").map(|ms| ("retention.ms".to_owned(), ms.clone())),
        );
    }
    config
}

/// Returns the replication factor of a new dead-letter topic. 0 follows the cluster's default.
pub fn dead_letter_replicas(node: &Node, view: &SharedView, name: &str, source: &TopicView) -> u32 {
    let first = source.partitions.first().filter(|_| !view.follows_default_replicas(&source.name));
    let replicas = first.and_then(|it| it.target_nodes().count().try_into().ok());
    // The cluster may have lost nodes since the source was created.
    replicas.filter(|replicas| node.check_new_topic(name, 1, *replicas).is_ok()).unwrap_or(0)
}

/// Creates a topic that is as durable as `source`. Succeeds if the topic exists.
pub async fn create_dead_letter_topic(
    node: &Node,
    name: &str,
    source: &TopicView,
) -> Result<(), BrokerError> {
    let replicas = dead_letter_replicas(node, &node.shared_view(), name, source);
    match node
        .create_assigned_topic(
            name,
            1,
            replicas,
            Vec::new(),
            dead_letter_topic_config(Some(source)),
        )
        .await
    {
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
    match create_dead_letter_topic(node, name, source).await {
        Ok(()) => {
            tracing::info!(topic = name, queue = queue.name, "created a dead-letter topic");
            Ok(None)
        }
        Err(error) if error.is_retriable() => Err(error),
        Err(error) => Ok(Some(format!("cannot create topic '{name}': {error}"))),
    }
}
