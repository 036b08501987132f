//! The inputs that a group needs from its coordinator: its name, the time and the metadata.

use std::time::Duration;

use super::engine::Topic;
use crate::cluster::{GroupConfig, SharedView};

/// The metadata that groups depend on.
pub(super) trait Catalog {
    fn topic(&self, name: &str) -> Option<Topic>;

    fn topic_names(&self) -> Box<dyn Iterator<Item = &str> + '_>;

    /// Returns a number that changes whenever topics or permissions do.
    fn metadata_index(&self) -> u64;

    fn config_of(&self, _group: &str) -> GroupConfig {
        GroupConfig::default()
    }
}

impl Catalog for SharedView {
    fn topic(&self, name: &str) -> Option<Topic> {
        let topic = self.topics.get(name)?;
        let partitions = u32::try_from(topic.partitions.len()).ok()?;
        Some(Topic { id: topic.id.clone(), partitions })
    }

    fn topic_names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.topics.values().map(|topic| topic.name.as_str()))
    }

    fn metadata_index(&self) -> u64 {
        self.metadata_index
    }

    fn config_of(&self, group: &str) -> GroupConfig {
        self.group_config(group)
    }
}

/// The surroundings of one operation on a group.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    /// The group's name.
    pub(super) name: &'a str,
    pub(super) now: Duration,
    pub(super) catalog: &'a dyn Catalog,
}
