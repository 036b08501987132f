//! The paths of the pages of topics, events, queues, mirrors, schedules and subjects.

use super::text::url_encode;

/// Returns the path of a page or form of a topic.
pub(in crate::web) fn topic(name: &str, end: &str) -> String {
    format!("/topics/{}{end}", url_encode(name))
}

pub(in crate::web) fn event(topic_name: &str, partition: u32, offset: i64) -> String {
    topic(topic_name, &format!("/{partition}/{offset}"))
}

pub(in crate::web) fn queue(name: &str, end: &str) -> String {
    format!("/queues/{}{end}", url_encode(name))
}

pub(in crate::web) fn mirror(name: &str, end: &str) -> String {
    format!("/mirrors/{}{end}", url_encode(name))
}

/// Returns the URL of a schedule's page or form. Like a subject's name, the ID is a parameter.
pub(in crate::web) fn schedule(id: &str, topic: &str, end: &str) -> String {
    format!("/schedule{end}?id={}&topic={}", url_encode(id), url_encode(topic))
}

/// Returns the URL of a subject's page. The name is a parameter, because it can contain slashes,
/// which some proxies decode in a path.
pub(in crate::web) fn subject(name: &str) -> String {
    format!("/schemas/subject?name={}", url_encode(name))
}

pub(in crate::web) fn schema_version(subject_name: &str, version: i32) -> String {
    format!("{}&version={version}", subject(subject_name))
}

pub(in crate::web) fn schema_diff(subject_name: &str, from: i32, to: i32) -> String {
    format!("/schemas/diff?name={}&from={from}&to={to}", url_encode(subject_name))
}
