//! Searches the names of the topics that one principal may see.
//!
//! Visiting and authorizing every topic would dominate the time of a list's page, so that is done
//! once for each principal and version of the metadata.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::access::Principal;
use crate::cluster::SharedView;
use crate::service::{TopicView, is_internal};

/// The most principals whose indexes are kept.
const INDEXES_MAX: usize = 8;
/// Follows each name in the index. No topic's name contains it.
const SEPARATOR: char = '\n';

/// The visible topics, by name.
pub struct TopicIndex {
    /// All names, in lowercase.
    names: String,
    topics: Vec<IndexedTopic>,
}

/// A topic, with copies of what searches and sorts read, which spare them a cache miss each.
pub struct IndexedTopic {
    pub view: Arc<TopicView>,
    pub partitions: usize,
    is_internal: bool,
    name_end: usize,
}

impl TopicIndex {
    pub(super) fn new<'a>(topics: impl Iterator<Item = &'a Arc<TopicView>>) -> Self {
        let mut index = Self { names: String::new(), topics: Vec::new() };
        for topic in topics {
            index.names.push_str(&topic.name);
            index.names.push(SEPARATOR);
            index.topics.push(IndexedTopic {
                view: Arc::clone(topic),
                partitions: topic.partitions.len(),
                is_internal: is_internal(&topic.name),
                name_end: index.names.len(),
            });
        }
        index.names.make_ascii_lowercase();
        index
    }

    /// Returns the topics whose names contain `part` in any case, by name.
    pub fn search(&self, part: &str, with_internal: bool) -> Vec<&IndexedTopic> {
        if part.contains(SEPARATOR) {
            return Vec::new();
        }
        let part = part.to_ascii_lowercase();
        let mut matches = self.names.match_indices(&part).map(|(at, _)| at).peekable();
        let mut has_match = |topic: &IndexedTopic| {
            std::iter::from_fn(|| matches.next_if(|at| *at < topic.name_end)).count() > 0
        };
        let found = self.topics.iter().filter(|topic| part.is_empty() || has_match(topic));
        found.filter(|topic| with_internal || !topic.is_internal).collect()
    }
}

/// The most recently built indexes.
#[derive(Default)]
pub(super) struct TopicIndexes(Mutex<VecDeque<Entry>>);

struct Entry {
    /// Any change of topics or permissions replaces the view.
    view: Weak<SharedView>,
    principal: Principal,
    index: Arc<TopicIndex>,
}

impl TopicIndexes {
    pub(super) fn get_or_build(
        &self,
        view: &Arc<SharedView>,
        principal: &Principal,
        build: impl FnOnce() -> TopicIndex,
    ) -> Arc<TopicIndex> {
        let view = Arc::downgrade(view);
        let is_wanted = |it: &&Entry| it.view.ptr_eq(&view) && it.principal == *principal;
        if let Some(entry) = self.0.lock().iter().find(is_wanted) {
            return Arc::clone(&entry.index);
        }
        let index = Arc::new(build());
        let mut entries = self.0.lock();
        entries.retain(|it| it.view.ptr_eq(&view));
        entries.truncate(INDEXES_MAX - 1);
        entries.push_front(Entry { view, principal: principal.clone(), index: Arc::clone(&index) });
        index
    }
}
