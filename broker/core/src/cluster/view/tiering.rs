//! Which store the cluster uses, and which topics may have objects in it.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::TieringImage;

use super::TopicView;
use super::remote_ownership::Ownership;
use crate::cluster::topic_config::{self, TieringConfig, TopicConfig, TopicHistory};
use crate::error::BrokerError;
use crate::shared_map::SharedMap;

/// The metadata of tiered storage. Cheap to clone, and empty below feature level 7.
#[derive(Clone, Debug, Default)]
pub struct TieringCatalog {
    url: Option<Arc<str>>,
    /// The names of the topics that are or were tiered.
    topics: SharedMap<String, ()>,
    /// The names of the topics whose compaction was turned off.
    once_compacted: SharedMap<String, ()>,
    /// Deletion times by topic id. Only an entry here authorizes deleting all of a topic's objects.
    deleted_ms: SharedMap<String, i64>,
    recovered_ms: Option<i64>,
    ownership: Arc<Ownership>,
}

impl TieringCatalog {
    /// Returns the store's URL, from its first use until no topic can have objects in it.
    pub fn url(&self) -> Option<&str> {
        self.url.as_deref()
    }

    /// Returns the names of the topics that are or were tiered.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.topics.keys().map(String::as_str)
    }

    pub fn was_tiered(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// Returns the ids of deleted topics that may still have objects, with the times of deletion.
    pub fn deleted(&self) -> impl Iterator<Item = (&str, i64)> {
        self.deleted_ms.iter().map(|(id, time_ms)| (id.as_str(), *time_ms))
    }

    /// Returns the time of the last recovery of the metadata or of a tiered partition.
    pub fn recovered_ms(&self) -> Option<i64> {
        self.recovered_ms
    }

    /// Returns what the cluster knows about the claims to its objects.
    pub fn ownership(&self) -> &Arc<Ownership> {
        &self.ownership
    }

    pub(crate) fn ownership_mut(&mut self) -> &mut Ownership {
        Arc::make_mut(&mut self.ownership)
    }

    /// Rejects a configuration that conflicts with how `topic` has stored its records so far.
    pub fn check_change(
        &self,
        topic: &TopicView,
        changed: &BTreeMap<String, String>,
    ) -> Result<(), BrokerError> {
        let history = TopicHistory {
            was_tiered: self.was_tiered(&topic.name),
            was_compacted: self.once_compacted.contains_key(&topic.name),
        };
        topic_config::check_tiering_change(history, &topic.config, changed)
    }

    pub(crate) fn topic_configured(
        &mut self,
        name: &str,
        before: &BTreeMap<String, String>,
        after: &BTreeMap<String, String>,
    ) {
        if TieringConfig::read(after).is_enabled {
            self.topics.insert(name.to_owned(), ());
        }
        if TopicConfig::read(before).compact && !TopicConfig::read(after).compact {
            self.once_compacted.insert(name.to_owned(), ());
        }
    }

    pub(crate) fn topic_deleted(&mut self, topic: &TopicView, time_ms: i64) {
        self.once_compacted.remove(&topic.name);
        // Nothing is uploaded before the URL is recorded.
        if self.topics.remove(&topic.name).is_some() && self.url.is_some() {
            self.deleted_ms.insert(topic.id.clone(), time_ms);
        }
    }

    pub(crate) fn forget_topic(&mut self, id: &str) {
        self.deleted_ms.remove(id);
        self.release_unused_url();
    }

    pub(crate) fn record_url(&mut self, url: &str) -> Result<(), BrokerError> {
        if let Some(recorded) = self.url().filter(|recorded| *recorded != url) {
            let why = format!("the cluster's objects are in {recorded}, not in {url}");
            return Err(BrokerError::InvalidArgument { field: "remote.url".into(), why });
        }
        self.url = Some(url.into());
        self.release_unused_url();
        Ok(())
    }

    /// Lets a cluster that has no objects move to another store.
    fn release_unused_url(&mut self) {
        if self.topics.len() + self.deleted_ms.len() == 0 {
            self.url = None;
            self.ownership_mut().release_store();
        }
    }

    pub(crate) fn record_recovery(&mut self, time_ms: Option<i64>) {
        self.recovered_ms = self.recovered_ms.max(time_ms);
    }

    pub(crate) fn to_image(&self) -> Option<TieringImage> {
        let image = TieringImage {
            url: self.url().unwrap_or_default().to_owned(),
            topics: self.topics.keys().cloned().collect(),
            once_compacted: self.once_compacted.keys().cloned().collect(),
            deleted_ms: self.deleted_ms.iter().cloned().collect(),
            recovered_ms: self.recovered_ms,
            ownership: self.ownership.to_image(),
        };
        (image != TieringImage::default()).then_some(image)
    }

    pub(crate) fn from_image(image: TieringImage) -> Self {
        Self {
            url: (!image.url.is_empty()).then(|| image.url.as_str().into()),
            topics: image.topics.into_iter().map(|name| (name, ())).collect(),
            once_compacted: image.once_compacted.into_iter().map(|name| (name, ())).collect(),
            deleted_ms: image.deleted_ms.into_iter().collect(),
            recovered_ms: image.recovered_ms,
            ownership: Arc::new(image.ownership.map(Ownership::from_image).unwrap_or_default()),
        }
    }
}
