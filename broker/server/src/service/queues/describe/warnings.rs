//! What queues contribute to the cluster's health, and to the reports of `inspection`.

use std::sync::Arc;

use highwater_wire::shell;
use highwater_wire::v1;

use super::Detail;
use crate::access::{Principal, Resource};
use crate::cluster::topic_config::TopicConfig;
use crate::cluster::{QueueRetention, QueueView};
use crate::service::queues::QueueService;

/// The most queues that get a health notice.
const NOTICES_MAX: usize = 20;

impl QueueService {
    /// Returns the state and the counts of each queue's partitions, and which messages are finished,
    /// without checking permissions.
    pub(in crate::service) async fn describe_progress(
        &self,
        queues: &[Arc<QueueView>],
    ) -> Vec<v1::QueueServiceGetResponse> {
        self.describe_queues(queues, Detail::Progress).await
    }

    /// Returns health notices about the visible queues that compaction can overtake. They are not
    /// problems, because one application's queue must not block maintenance.
    pub(in crate::service) fn queue_notices(&self, principal: &Principal) -> Vec<String> {
        let view = self.node.shared_view();
        let compacted = view.queues.values().filter(|queue| {
            queue.settings.retention == QueueRetention::Topic
                && queue.share_group().is_none()
                && view.topic_of(queue).is_some_and(|it| TopicConfig::read(&it.config).compact)
                && self.authorizer.may_see(principal, Resource::Queue(&queue.name))
        });
        let compacted = compacted.map(|queue| {
            format!(
                "compaction can remove unfinished events of queue '{}': to keep them, run '{}'",
                queue.name,
                shell::command("broker-cli queue alter", &queue.name, " --retention hold")
            )
        });
        first_notices(compacted)
    }
}

fn first_notices(mut all: impl Iterator<Item = String>) -> Vec<String> {
    let mut notices: Vec<String> = all.by_ref().take(NOTICES_MAX).collect();
    let others = all.count();
    notices.extend((others > 0).then(|| format!("other queues in the same state: {others}")));
    notices
}
