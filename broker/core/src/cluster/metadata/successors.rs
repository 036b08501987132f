//! Remembers which topic has taken the name of a deleted one, and when (ADR 133).

use std::collections::BTreeMap;

use highwater_wire::internal::DeleteTopic;

use super::Metadata;
use super::replay;

/// The topic that now has the name of a deleted one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Successor {
    pub(crate) name: String,
    /// On the clock of the metadata leader.
    pub(crate) created_ms: i64,
}

impl Metadata {
    pub(crate) fn successor_of(&self, deleted_id: &str) -> Option<Successor> {
        let name = self.deleted_topic_ids.get(deleted_id)?.clone()?;
        let created_ms = *self.topic_creation_times_ms.get(&name)?;
        Some(Successor { name, created_ms })
    }

    pub(super) fn record_creation_time(&mut self, name: &str, time_ms: Option<i64>) {
        if self.feature_level >= replay::SUCCESSORS {
            self.topic_creation_times_ms.insert(name.to_owned(), time_ms.unwrap_or_default());
        }
    }

    pub(super) fn add_tombstone(&mut self, delete: &DeleteTopic) {
        let name = (self.feature_level >= replay::SUCCESSORS).then(|| delete.name.clone());
        self.deleted_topic_ids.insert(delete.id.clone(), name);
        self.topic_creation_times_ms.remove(&delete.name);
    }

    pub(super) fn deleted_topic_names(&self) -> BTreeMap<String, String> {
        let tombstones = self.deleted_topic_ids.iter().cloned();
        tombstones.filter_map(|(id, name)| Some((id, name?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successor_is_the_topic_that_has_the_name_now() {
        let delete = |id: &str| DeleteTopic { name: "orders".into(), id: id.into() };
        let mut metadata = Metadata { feature_level: replay::SUCCESSORS, ..Metadata::default() };
        metadata.record_creation_time("orders", Some(1));
        metadata.add_tombstone(&delete("first"));
        assert_eq!(metadata.successor_of("first"), None);
        metadata.record_creation_time("orders", Some(2));
        metadata.add_tombstone(&delete("second"));
        metadata.record_creation_time("orders", Some(3));
        let restored = Metadata::from_image(metadata.to_image());
        let third = Successor { name: "orders".into(), created_ms: 3 };
        assert_eq!(restored.successor_of("first"), Some(third));
    }

    #[test]
    fn older_feature_level_stores_neither_names_nor_times() {
        let mut metadata =
            Metadata { feature_level: replay::SUCCESSORS - 1, ..Metadata::default() };
        metadata.add_tombstone(&DeleteTopic { name: "orders".into(), id: "first".into() });
        metadata.record_creation_time("orders", Some(2));
        let image = metadata.to_image();
        assert!(image.deleted_topic_names.is_empty() && image.topic_creation_times_ms.is_empty());
    }
}
