//! A cache of the registry's responses, for each topic.

use std::any::TypeId;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::metadata::Metadata;

/// The number of topics, and of entries for one topic, at which the cache starts over.
const ENTRIES_MAX: usize = 10_000;

/// The bytes that precede the values of each event type.
pub(crate) type PrefixCache = TopicCache<TypeId, Vec<u8>>;

/// Caches values that are derived from schema IDs.
///
/// An ID never changes its meaning, unless the brokers restart without their data. The topic then
/// has a new ID too, so a topic's entries are dropped when its ID changes.
#[derive(Debug)]
pub(crate) struct TopicCache<K, V>(Mutex<HashMap<String, Entries<K, V>>>);

#[derive(Debug)]
struct Entries<K, V> {
    /// `None` until the client has looked up the topic.
    topic_id: Option<String>,
    cells: HashMap<K, Arc<OnceCell<V>>>,
}

impl<K, V> Default for TopicCache<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash, V> TopicCache<K, V> {
    /// Returns the cell for `key`, through which concurrent callers share one request.
    pub(super) fn cell(&self, metadata: &Metadata, topic: &str, key: K) -> Arc<OnceCell<V>> {
        let view = metadata.cached(topic);
        let mut topics = self.0.lock();
        let entries = match topics.get_mut(topic) {
            Some(entries) => entries,
            None => {
                if topics.len() >= ENTRIES_MAX {
                    topics.clear();
                }
                let entries = Entries { topic_id: None, cells: HashMap::new() };
                topics.entry(topic.to_owned()).or_insert(entries)
            }
        };
        if let Some(view) = view.filter(|view| entries.topic_id.as_ref() != Some(&view.id))
            && entries.topic_id.replace(view.id.clone()).is_some()
        {
            entries.cells.clear();
        }
        if entries.cells.len() >= ENTRIES_MAX {
            entries.cells.clear();
        }
        Arc::clone(entries.cells.entry(key).or_default())
    }
}
