//! Derives the settings of replicas from their topic's configuration.

use crate::cluster::metadata::Metadata;
use crate::cluster::node::Node;
use crate::cluster::topic_config::{self, TopicConfig};
use crate::cluster::view::TopicView;
use crate::internal_topics::is_internal;
use crate::replica::GainMin;
use crate::replica::{CompactionTriggers, ConfirmedSettings, PartitionSettings, SettingsRequest};

use tokio::sync::mpsc;

/// Returns the settings of a topic's replicas.
pub(crate) fn partition_settings(metadata: &Metadata, topic: &TopicView) -> PartitionSettings {
    let config = TopicConfig::read(&topic.config);
    let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
    // Only sealed segments are compacted, so the deadline for compaction also seals them.
    let lag_ms_max = topic_config::max_compaction_lag_ms(&topic.config).filter(|_| config.compact);
    // A mirrored topic follows its source's log start instead.
    let deletes = config.delete && !metadata.mirrors.is_read_only(&topic.name);
    PartitionSettings {
        retention_ms: config.retention_ms.filter(|_| deletes).map(signed),
        retention_bytes: config.retention_bytes.filter(|_| deletes),
        segment_bytes: config.segment_bytes,
        segment_ms: Some(signed(config.segment_ms).min(lag_ms_max.unwrap_or(i64::MAX))),
        compact: config.compact && !topic_config::is_cleanup_paused(&topic.config),
        delete_retention_ms: signed(config.delete_retention_ms),
        min_compaction_lag_ms: signed(config.min_compaction_lag_ms),
        has_dead_letters: metadata.queues.receives_dead_letters(topic),
    }
}

impl Node {
    /// Passes what [`PartitionSettings`] cannot hold to this node's replicas of a topic's `groups`.
    pub(crate) fn configure_replicas(
        &self,
        metadata: &Metadata,
        topic: &TopicView,
        groups: impl Iterator<Item = u64>,
    ) {
        let gain_min =
            if topic.name == "__scheduled" { GainMin::AnyRecord } else { GainMin::Worthwhile };
        let triggers = CompactionTriggers {
            dirty_ratio_min: topic_config::dirty_ratio_min(&topic.config),
            lag_ms_max: topic_config::max_compaction_lag_ms(&topic.config),
            gain_min: (is_internal(&topic.name) && TopicConfig::read(&topic.config).compact)
                .then_some(gain_min),
            erases: false,
        };
        for replica in groups.filter_map(|group| self.engine().get(group)) {
            replica.set_compaction_triggers(triggers);
            replica.set_writable(!metadata.mirrors.is_read_only(&topic.name));
        }
    }

    /// Sets the longest that retention waits for an open transaction.
    pub fn set_transaction_wait_ms(&self, wait_ms: u32) {
        self.engine().set_transaction_wait_ms(wait_ms);
    }

    /// Lets retention delete events for as long as the replicas' settings are confirmed.
    async fn renew_retention(&self) {
        let confirmation = &self.inner.confirmation;
        let mut configured = self.inner.replicas.configured_index.subscribe();
        loop {
            confirmation.renewed.notified().await;
            // In this order, so that the index covers the confirmation.
            let (deadline, index) = (confirmation.expires_at(), self.metadata().applied_index);
            if configured.wait_for(|configured| *configured >= index).await.is_ok() {
                self.engine().set_retention_deadline(deadline);
            }
        }
    }

    /// Keeps retention and compaction to confirmed settings, until the node stops.
    pub(crate) async fn settings_loop(self, mut requests: mpsc::Receiver<SettingsRequest>) {
        let work = async {
            while let Some(SettingsRequest { group, response }) = requests.recv().await {
                if self.confirm_metadata().await.is_ok()
                    && let metadata = self.metadata()
                    && let Some((topic, ..)) = metadata.topics.locate(group)
                {
                    let queues = metadata.queues.of_topic(&topic.id).iter();
                    let holding = queues.filter(|queue| queue.holds_topic());
                    let holding_queues = holding.map(|queue| queue.id).collect();
                    let settings = partition_settings(&metadata, topic);
                    // The compactor may have stopped.
                    let _ = response.send(ConfirmedSettings { settings, holding_queues });
                }
            }
        };
        tokio::select! {
            () = work => {}
            () = self.renew_retention() => {}
            () = self.inner.cancel.cancelled() => {}
        }
    }
}
