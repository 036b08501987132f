//! The paths of the pages of topics, events and queues.

use super::text::url_encode;

/// Returns the path of a page or form of a topic.
pub(super) fn topic(name: &str, end: &str) -> String {
    format!("/topics/{}{end}", url_encode(name))
}

pub(super) fn event(topic_name: &str, partition: u32, offset: i64) -> String {
    topic(topic_name, &format!("/{partition}/{offset}"))
}

pub(super) fn queue(name: &str, end: &str) -> String {
    format!("/queues/{}{end}", url_encode(name))
}
