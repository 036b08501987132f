//! Decides what a change of a queue's settings can destroy, and counts the affected messages.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use highwater_wire::internal::CountMessages;
use highwater_wire::internal::call_queue_request::Request;
use highwater_wire::internal::count_messages::Selection;

use super::routing::CONCURRENT_CALLS_MAX;
use super::{QueueService, select_partitions};
use crate::cluster::{OnFailure, QueueRetention, QueueSettings, QueueView};

/// The longest that a count waits for the partitions' leaders.
const COUNT_WAIT_MAX: Duration = Duration::from_secs(3);

/// A way in which new settings destroy events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::service) enum Risk {
    /// The filter passes over waiting messages.
    PassesOver,
    /// The topic deletes the events that its queues have finished.
    DeletesFinished,
    /// Unfinished messages are protected less from the topic's retention and compaction.
    ReleasesUnfinished,
    /// Messages that have failed this often are about to be dropped.
    Drops { failures_min: u32 },
    /// Waiting dead letters can no longer be redriven.
    AbandonsLetters,
}

impl Risk {
    /// Describes the loss for the log, as a predicate.
    pub(in crate::service) fn effect(self) -> &'static str {
        match self {
            Self::PassesOver => "passes over waiting events",
            Self::DeletesFinished => "deletes finished events",
            Self::ReleasesUnfinished => "stops holding unfinished events",
            Self::Drops { .. } => "may drop failing events",
            Self::AbandonsLetters => "leaves waiting dead letters behind",
        }
    }
}

/// Returns what changing a queue's settings from `old` to `new` can destroy.
pub(in crate::service) fn risks(old: &QueueSettings, new: &QueueSettings) -> Vec<Risk> {
    let mut risks = Vec::new();
    if new.filter.is_some() && new.filter != old.filter {
        risks.push(Risk::PassesOver);
    }
    match (old.retention, new.retention) {
        (QueueRetention::Topic | QueueRetention::Hold, QueueRetention::Acknowledged) => {
            risks.push(Risk::DeletesFinished);
        }
        (QueueRetention::Hold | QueueRetention::Acknowledged, QueueRetention::Topic)
        | (QueueRetention::Acknowledged, QueueRetention::Hold) => {
            risks.push(Risk::ReleasesUnfinished)
        }
        (QueueRetention::Topic, QueueRetention::Topic | QueueRetention::Hold)
        | (QueueRetention::Hold, QueueRetention::Hold)
        | (QueueRetention::Acknowledged, QueueRetention::Acknowledged) => {}
    }
    if new.on_failure == OnFailure::Drop {
        if old.on_failure != OnFailure::Drop {
            risks.push(Risk::Drops { failures_min: 1 });
        } else if new.max_deliveries < old.max_deliveries {
            risks.push(Risk::Drops { failures_min: new.max_deliveries.saturating_sub(1).max(1) });
        }
    }
    if old.dead_letter_target().is_some() && new.dead_letter_target() != old.dead_letter_target() {
        risks.push(Risk::AbandonsLetters);
    }
    risks
}

/// A number of messages.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::service) struct MessageCount {
    pub(in crate::service) known: u64,
    /// Whether some partition was not counted completely.
    pub(in crate::service) is_partial: bool,
}

impl MessageCount {
    /// Logs the loss, if there is one, for a protocol that cannot carry a warning.
    pub(in crate::service) fn log_loss(self, queue: &str, loss: &str) {
        let Self { known: messages, is_partial } = self;
        if messages > 0 || is_partial {
            tracing::warn!(queue, messages, is_lower_bound = is_partial, "{loss}");
        }
    }
}

impl QueueService {
    /// Counts the messages that a `risk` of the `new` settings affects. A change of the retention
    /// affects the topic's events instead, which this does not count.
    pub(in crate::service) async fn count_at_risk(
        &self,
        queue: &Arc<QueueView>,
        new: &QueueSettings,
        risk: Risk,
    ) -> MessageCount {
        let selection = match risk {
            Risk::PassesOver => {
                Selection::UnmatchedBy(new.filter.as_ref().map_or("", |it| it.as_str()).to_owned())
            }
            Risk::Drops { failures_min } => Selection::FailuresMin(failures_min),
            Risk::AbandonsLetters => {
                let mut counts = self.count_waiting_letters(std::slice::from_ref(queue)).await;
                let letters = counts.pop().flatten();
                return MessageCount { known: letters.unwrap_or(0), is_partial: letters.is_none() };
            }
            Risk::DeletesFinished | Risk::ReleasesUnfinished => return MessageCount::default(),
        };
        self.count_waiting(queue, None, selection).await
    }

    /// Counts each queue's waiting dead letters; `None` if a leader did not report them.
    pub(in crate::service) async fn count_waiting_letters(
        &self,
        queues: &[Arc<QueueView>],
    ) -> Vec<Option<u64>> {
        let statuses = self.statuses(queues).await.into_iter();
        let counts =
            statuses.zip(queues).map(|(status, queue)| match queue.settings.dead_letter_target() {
                Some(_) => status.outcomes?.waiting_letters,
                None => Some(0),
            });
        counts.collect()
    }

    /// Counts the selected messages of one partition, or of all.
    pub(in crate::service) async fn count_waiting(
        &self,
        queue: &QueueView,
        partition: Option<u32>,
        selection: Selection,
    ) -> MessageCount {
        let partitions = self.queue_topic(queue).and_then(|it| select_partitions(&it, partition));
        // Without its topic or partition, a queue has no messages there.
        let partitions = partitions.unwrap_or_default();
        let (mut count, mut missing) = (MessageCount::default(), partitions.len());
        let request = &Request::Count(CountMessages { selection: Some(selection) });
        let call = move |partition: u32| self.call_partition(queue, partition, request).boxed();
        let calls =
            futures::stream::iter(partitions).map(call).buffer_unordered(CONCURRENT_CALLS_MAX);
        let mut responses = calls.take_until(tokio::time::sleep(COUNT_WAIT_MAX)).boxed();
        while let Some(response) = responses.next().await {
            if let Some(counted) = response.ok().and_then(|it| it.counted) {
                count.known += counted.count;
                missing -= usize::from(!counted.is_partial);
            }
        }
        MessageCount { is_partial: missing > 0, ..count }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_wire::deletion::DESTRUCTIVE_QUEUE_KEYS;

    use super::*;
    use crate::cluster::FEATURE_LEVEL;
    use crate::cluster::GroupConfig;

    /// For each destructive setting, a change from one value to another, and its risk.
    const DESTRUCTIVE: [(&str, &str, &str, Risk); 7] = [
        ("dead_letter_topic", "a", "b", Risk::AbandonsLetters),
        ("filter", "", "key=a", Risk::PassesOver),
        ("max_deliveries", "9", "3", Risk::Drops { failures_min: 2 }),
        ("on_failure", "dead-letter", "keep", Risk::AbandonsLetters),
        ("on_failure", "keep", "drop", Risk::Drops { failures_min: 1 }),
        ("retention", "topic", "acknowledged", Risk::DeletesFinished),
        ("retention", "hold", "topic", Risk::ReleasesUnfinished),
    ];

    /// These decide when a message is delivered, or whether an aborted event is.
    const HARMLESS: [&str; 8] = [
        "backoff",
        "backoff_max",
        "isolation",
        "lock",
        "lock_max",
        "order",
        "paused",
        "unacked_max",
    ];

    /// The keys of a group that set nothing in an existing queue.
    const HARMLESS_GROUP_KEYS: [&str; 6] = [
        "consumer.heartbeat.interval.ms",
        "consumer.session.timeout.ms",
        "errors.deadletterqueue.copy.record.enable",
        "share.auto.offset.reset",
        "share.heartbeat.interval.ms",
        "share.session.timeout.ms",
    ];

    fn settings(key: &str, value: &str) -> QueueSettings {
        let mut overrides = BTreeMap::from([(key.to_owned(), value.to_owned())]);
        if key == "max_deliveries" {
            overrides.insert("on_failure".to_owned(), "drop".to_owned());
        }
        QueueSettings::parse("jobs", "orders", &overrides).unwrap()
    }

    #[test]
    fn every_queue_setting_is_previewed_or_harmless() {
        for key in QueueSettings::defaults("jobs").to_map().into_keys() {
            let is_destructive = DESTRUCTIVE_QUEUE_KEYS.contains(&key.as_str());
            assert_ne!(is_destructive, HARMLESS.contains(&key.as_str()), "classify '{key}'");
            assert_eq!(is_destructive, DESTRUCTIVE.iter().any(|it| it.0 == key), "preview '{key}'");
        }
        for (key, old, new, risk) in DESTRUCTIVE {
            let (old, new) = (settings(key, old), settings(key, new));
            assert_eq!(risks(&old, &new), [risk], "{key}");
            assert_eq!(risks(&new, &new), [], "{key}");
        }
    }

    #[test]
    fn every_group_key_is_harmless_or_sets_queue_settings() {
        for key in GroupConfig::key_names() {
            let settings =
                GroupConfig::default().queue_settings_for([key].into_iter(), FEATURE_LEVEL);
            assert_eq!(settings.is_empty(), HARMLESS_GROUP_KEYS.contains(&key), "classify '{key}'");
        }
    }
}
