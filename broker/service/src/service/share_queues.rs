//! Finds the queue through which a share group reads a topic, for the authorizer and `share/`.

use std::sync::Arc;

use crate::cluster::{QueueView, SharedView, TopicView};

pub(super) fn own_queue_name(group: &str, topic: &TopicView) -> String {
    format!("{group}:{}", topic.name)
}

/// Returns the queue `GROUP:TOPIC`, which belongs to the group and is deleted with it.
pub(super) fn own_queue(
    view: &SharedView,
    group: &str,
    topic: &TopicView,
) -> Option<Arc<QueueView>> {
    queue_named(view, &own_queue_name(group, topic), topic)
}

/// Returns the topic's queue that is named like the group, or else the group's own.
pub(super) fn find_queue(
    view: &SharedView,
    group: &str,
    topic: &TopicView,
) -> Option<Arc<QueueView>> {
    // A group that is named `OTHER:TOPIC` must not reach the queue of the group `OTHER`.
    let native = queue_named(view, group, topic).filter(|queue| queue.share_group().is_none());
    native.or_else(|| own_queue(view, group, topic))
}

fn queue_named(view: &SharedView, name: &str, topic: &TopicView) -> Option<Arc<QueueView>> {
    view.queues.get(name).filter(|queue| queue.topic_id == topic.id).cloned()
}
