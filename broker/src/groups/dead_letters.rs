//! Names that have to do with events which services have given up.

use crate::cluster::SharedView;

const GIVEN_UP: &str = ".dead-letter";
const RETURNS: &str = ".returned";

/// Whether events that were given up go to this topic, by its name.
pub(crate) fn holds_dead_letters(topic: &str) -> bool {
    topic.ends_with(GIVEN_UP)
}

/// The group whose progress says which events of a dead-letter topic were put back.
pub(crate) fn returns_of(topic: &str) -> String {
    format!("{topic}{RETURNS}")
}

/// The inverse of [`returns_of`]; `None` for any other group.
pub(crate) fn dead_letter_topic_of(group: &str) -> Option<&str> {
    group.strip_suffix(RETURNS).filter(|topic| holds_dead_letters(topic))
}

/// Whether a group's progress stays for as long as the topic that it is about: forgotten, events would go back a second time.
pub(super) fn outlives(group: &str, view: &SharedView) -> bool {
    dead_letter_topic_of(group).is_some_and(|topic| view.topics.contains_key(topic))
}
