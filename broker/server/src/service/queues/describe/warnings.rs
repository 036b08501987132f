//! Warnings about queues: before a change to their topic, and in the cluster's health. Each names
//! only the queues that the caller may see.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::dependents::{Impact, unfinished_before};

use super::{Detail, summarize, total_counts};
use crate::access::{Principal, Resource};
use crate::cluster::topic_config::TopicConfig;
use crate::cluster::{QueueOrder, QueueRetention, QueueView};
use crate::service::queues::QueueService;

/// The most queues that get a health notice of one kind.
const NOTICES_MAX: usize = 20;

impl QueueService {
    fn visible_queues_of(&self, principal: &Principal, topic: &str) -> Vec<Arc<QueueView>> {
        let view = self.node.shared_view();
        let queues = view.topics.get(topic).into_iter().flat_map(|it| view.queues.of_topic(&it.id));
        queues
            .filter(|it| self.authorizer.may_see(principal, Resource::Queue(&it.name)))
            .cloned()
            .collect()
    }

    /// Describes what adding partitions to `topic` does to its queues.
    pub(crate) fn growth_warnings(&self, principal: &Principal, topic: &str) -> Vec<String> {
        let queues = self.visible_queues_of(principal, topic);
        let ordered = queues.iter().filter(|queue| queue.settings.order != QueueOrder::None);
        ordered.map(|queue| Impact::OrderBreaks(&queue.name).to_string()).collect()
    }

    /// Describes what deleting `topic` does to queues.
    pub(crate) async fn deletion_warnings(
        &self,
        principal: &Principal,
        topic: &str,
    ) -> Vec<String> {
        let queues = self.visible_queues_of(principal, topic);
        let described = self.describe_queues(&queues, Detail::Counts).await;
        let readers = queues.iter().zip(described.iter().map(summarize)).map(|(queue, summary)| {
            let counts = summary.counts.filter(|_| summary.partitions_missing == 0);
            let unfinished = counts
                .map(|it| it.ready + it.in_flight + it.delayed + it.dead_lettering + it.stuck);
            Impact::QueueStops(&queue.name, unfinished)
        });
        let writers = self.dead_letter_queues(principal, &BTreeSet::from([topic]));
        let writers = writers.values().flatten().map(|queue| Impact::DeadLettersStop(queue));
        readers.chain(writers).map(|impact| impact.to_string()).collect()
    }

    /// Describes what trimming partitions of `topic` to the offsets in `cuts` does to its queues.
    pub(crate) async fn trim_warnings(
        &self,
        principal: &Principal,
        topic: &str,
        cuts: &BTreeMap<u32, i64>,
    ) -> Vec<String> {
        let queues = self.visible_queues_of(principal, topic);
        let described = self.describe_queues(&queues, Detail::Progress).await;
        let warnings = queues.iter().zip(described).filter_map(|(queue, described)| {
            let lost = cuts.iter().map(|(partition, cut)| {
                let progress = described.partitions.get(*partition as usize)?.progress.as_ref()?;
                Some(unfinished_before(*cut, progress.end_offset, &progress.unfinished))
            });
            let lost: Option<u64> = lost.sum();
            (lost != Some(0)).then(|| Impact::MessagesExpire(&queue.name, lost).to_string())
        });
        warnings.collect()
    }

    /// Finds the queues that have stuck messages although they write dead letters, with the counts.
    pub(in crate::service) async fn unwritten_dead_letters(&self) -> Vec<(String, u64)> {
        let mut queues: Vec<_> = self.node.shared_view().queues.values().cloned().collect();
        queues.retain(|queue| queue.settings.dead_letter_target().is_some());
        let described = self.describe_queues(&queues, Detail::Counts).await;
        let stuck = described.iter().map(|it| total_counts(&it.partitions).stuck);
        let affected = queues.iter().zip(stuck).filter(|(_, stuck)| *stuck > 0);
        affected.map(|(queue, stuck)| (queue.name.clone(), stuck)).collect()
    }

    /// Returns health notices about `unwritten` dead letters, and about queues that compaction can
    /// overtake. They are not problems, because one application's queue must not block maintenance.
    pub(in crate::service) fn queue_notices(
        &self,
        principal: &Principal,
        unwritten: &[(String, u64)],
    ) -> Vec<String> {
        let view = self.node.shared_view();
        let is_visible = |queue: &str| self.authorizer.may_see(principal, Resource::Queue(queue));
        let stuck =
            unwritten.iter().filter(|(queue, _)| is_visible(queue)).map(|(queue, count)| {
                format!(
                    "queue '{queue}' has failed messages that are not in its dead-letter topic \
                 ({count} stuck): 'broker-cli queue stuck' shows why"
                )
            });
        let compacted = view.queues.values().filter(|queue| {
            queue.settings.retention == QueueRetention::Topic
                && queue.share_group().is_none()
                && view.topic_of(queue).is_some_and(|it| TopicConfig::read(&it.config).compact)
                && is_visible(&queue.name)
        });
        let compacted = compacted.map(|queue| {
            format!(
                "compaction can remove unfinished messages of queue '{0}': to keep them, run \
                 'broker-cli queue alter {0} --retention hold'",
                queue.name
            )
        });
        first_notices(stuck).into_iter().chain(first_notices(compacted)).collect()
    }
}

fn first_notices(mut all: impl Iterator<Item = String>) -> Vec<String> {
    let mut notices: Vec<String> = all.by_ref().take(NOTICES_MAX).collect();
    let others = all.count();
    notices.extend((others > 0).then(|| format!("other queues in the same state: {others}")));
    notices
}
