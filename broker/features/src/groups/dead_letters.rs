//! Naming conventions for dead-letter topics, and for the groups that track their redelivery.

use crate::cluster::SharedView;

use highwater_wire::dead_letter::TOPIC_SUFFIX as DEAD_LETTER_SUFFIX;
pub use highwater_wire::dead_letter::is_dead_letter_topic;

const REQUEUE_GROUP_SUFFIX: &str = ".returned";

/// Returns the consumer group whose workers write to `topic` by default.
pub fn group_of_dead_letter_topic(topic: &str) -> Option<&str> {
    topic.strip_suffix(DEAD_LETTER_SUFFIX)
}

/// Returns the group whose committed offsets record which dead letters of `topic` were redelivered.
pub fn requeue_group_of(topic: &str) -> String {
    format!("{topic}{REQUEUE_GROUP_SUFFIX}")
}

/// Returns the dead-letter topic of a group named by [`requeue_group_of`]; `None` for any other
/// group.
pub fn dead_letter_topic_of(group: &str) -> Option<&str> {
    tracked_topic(group).filter(|topic| is_dead_letter_topic(topic))
}

/// Like [`dead_letter_topic_of`], but also for a dead-letter topic with a name of its own.
pub(super) fn tracked_topic(group: &str) -> Option<&str> {
    group.strip_suffix(REQUEUE_GROUP_SUFFIX)
}

/// Whether a group's offsets must be kept as long as its dead-letter topic exists. Expiring them
/// would redeliver events twice.
pub(super) fn is_exempt_from_expiry(group: &str, view: &SharedView) -> bool {
    tracked_topic(group).is_some_and(|topic| view.topics.contains_key(topic))
}
