//! Naming conventions for dead-letter topics, and for the groups that track their redelivery.

use crate::cluster::SharedView;

const GIVEN_UP: &str = ".dead-letter";
const RETURNS: &str = ".returned";

/// Whether `topic` is named as a dead-letter topic.
pub(crate) fn holds_dead_letters(topic: &str) -> bool {
    topic.ends_with(GIVEN_UP)
}

/// Returns the group whose committed offsets record which dead letters of `topic` were redelivered.
pub(crate) fn returns_of(topic: &str) -> String {
    format!("{topic}{RETURNS}")
}

/// Returns the dead-letter topic of a group named by [`returns_of`]; `None` for any other group.
pub(crate) fn dead_letter_topic_of(group: &str) -> Option<&str> {
    group.strip_suffix(RETURNS).filter(|topic| holds_dead_letters(topic))
}

/// Whether a group's offsets must be kept as long as its dead-letter topic exists. Expiring them
/// would redeliver events twice.
pub(super) fn outlives(group: &str, view: &SharedView) -> bool {
    dead_letter_topic_of(group).is_some_and(|topic| view.topics.contains_key(topic))
}
